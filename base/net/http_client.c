/* Creates clients from their settings, and turns a call into requests. http_failover.c selects the
 * server of each request, and http_exchange.c performs it. */
#include "base/net/http_client.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/escape.h"
#include "base/net/http_environment.h"
#include "base/net/http_failover.h"
#include "base/net/http_response.h"

/* ---- settings ---- */

/* Parses a comma-separated list. @https applies to the addresses without a scheme. */
static int addresses_parse(struct http_addresses *to,
                           const char *list,
                           bool https,
                           struct errmsg *e)
{
    char *copy = strdup(list);
    char *rest = copy;
    int rc = copy != NULL ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    while (rc == 0 && rest != NULL) {
        char *item = strsep(&rest, ",");
        item += strspn(item, " ");
        item[strcspn(item, " ")] = '\0';
        if (to->n == HTTP_ADDRESSES_MAX) {
            rc = err_set(e, E_TOOBIG, "more than %d addresses", (int)HTTP_ADDRESSES_MAX);
        } else if (item[0] != '\0') {
            rc = http_address_parse(&to->items[to->n++], slice_str(item), https, e);
        }
    }
    if (rc == 0 && to->n == 0) {
        rc = err_set(e, E_INVAL, "address %s: expected host:port", list);
    }
    free(copy);
    return rc;
}

static bool addresses_use_https(const struct http_addresses *to)
{
    for (unsigned i = 0; i < to->n; i++) {
        if (to->items[i].https) {
            return true;
        }
    }
    return false;
}

static int addresses_read_environment(struct http_addresses *to, struct errmsg *e)
{
    int rc = 0;
    to->warning = http_environment_warning();
    for (unsigned i = 0; rc == 0 && i < to->n; i++) {
        rc = http_environment_user(&to->items[i], e);
    }
    if (rc == 0 && proxies_from_environment(&to->proxies) != 0) {
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return rc;
}

static const char *flag_or_variable(const char *flag, const char *variable)
{
    return flag != NULL ? flag : http_environment(variable);
}

static int client_init_credentials(struct http_client *client,
                                   const struct http_flag_values *flags,
                                   struct errmsg *e)
{
    struct credentials_settings settings = {.token = flags->token, .token_file = flags->token_file};
    http_environment_select_token(&settings);
    if (!addresses_use_https(client->to)) {
        return credentials_new(&client->credentials, &settings, e);
    }
    settings.tls = flags->tls_files;
    settings.borrowed_tls = flags->tls;
    if (settings.tls != NULL || settings.borrowed_tls != NULL) {
        return credentials_new(&client->credentials, &settings, e);
    }
    const struct tls_settings tls = {
        .ca_file = flag_or_variable(flags->ca_file, "CACERT"),
        .ca_path = flag_or_variable(flags->ca_path, "CAPATH"),
        .cert_file = flag_or_variable(flags->client_cert, "CLIENT_CERT"),
        .key_file = flag_or_variable(flags->client_key, "CLIENT_KEY"),
        .verify_outgoing = !http_environment_is("HTTP_SSL_VERIFY", false),
        .unverified = http_environment_is("HTTP_SSL_VERIFY", false),
    };
    if ((tls.cert_file == NULL) != (tls.key_file == NULL)) {
        return err_set(e, E_INVAL,
                       "a client certificate and its private key must be given together "
                       "(-client-cert and -client-key)");
    }
    client->tls_name = flag_or_variable(flags->tls_server_name, "TLS_SERVER_NAME");
    settings.tls = &tls;
    return credentials_new(&client->credentials, &settings, e);
}

int http_client_init(struct http_client *client,
                     const struct http_flag_values *flags,
                     struct errmsg *e)
{
    *client = (struct http_client){.to = calloc(1, sizeof *client->to),
                                   .datacenter = flags->datacenter,
                                   .stale = flags->stale,
                                   .at = flags->at};
    if (client->to == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const char *list = flag_or_variable(flags->address, "HTTP_ADDR");
    int rc = addresses_parse(client->to, list != NULL ? list : "localhost:8500",
                             !flags->plain && http_environment_is("HTTP_SSL", true), e);
    if (rc == 0 && !flags->plain) {
        rc = addresses_read_environment(client->to, e);
    }
    rc = rc == 0 ? client_init_credentials(client, flags, e) : rc;
    if (rc != 0) {
        http_client_fini(client);
    }
    return rc;
}

int http_client_init_url(struct http_client *client,
                         struct slice url,
                         const struct credentials_settings *credentials,
                         struct errmsg *e)
{
    static const struct credentials_settings none = {.token = NULL};
    *client = (struct http_client){.to = calloc(1, sizeof *client->to)};
    if (client->to == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    client->to->n = 1;
    int rc = http_address_parse_url(&client->to->items[0], url, e);
    if (rc == 0) {
        rc = credentials_new(&client->credentials, credentials != NULL ? credentials : &none, e);
    }
    if (rc != 0) {
        http_client_fini(client);
    }
    return rc;
}

int http_client_copy(struct http_client *to, const struct http_client *from, struct errmsg *e)
{
    struct http_addresses *addresses = malloc(sizeof *addresses);
    *to = (struct http_client){.to = addresses};
    if (addresses == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    *addresses = *from->to;
    addresses->warning = NULL; /* only the original prints it */
    if (proxies_copy(&addresses->proxies, &from->to->proxies) != 0) {
        http_client_fini(to);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    *to = *from;
    to->to = addresses;
    to->credentials = credentials_ref(from->credentials);
    return 0;
}

void http_client_fini(struct http_client *client)
{
    if (client->to != NULL) {
        proxies_fini(&client->to->proxies);
    }
    free(client->to);
    client->to = NULL;
    credentials_unref(client->credentials);
    client->credentials = NULL;
}

void http_client_url(const struct http_client *client, struct buf *out)
{
    const struct http_address *address = &client->to->items[client->to->at];
    if (address->host[0] != '/') {
        buf_printf(out, strchr(address->host, ':') != NULL ? "%s://[%s]:%s%s" : "%s://%s:%s%s",
                   address->https ? "https" : "http", address->host, address->port, address->path);
    }
}

/* ---- error messages ---- */

/* Clients compare some of Consul's error texts, so the server cannot add the remedy. */
const char *http_cure(struct http_answer *answer)
{
    static const struct {
        int status;
        const char *text; /* the beginning of the body */
        const char *cure;
    } rows[] = {
        {401, "ACL support disabled",
         ": to enable ACLs, set acl { enabled = true } in the configuration of each server"},
        {403, "ACL not found: the auth method",
         ": check its name with rollcall acl auth-method list"},
        {403, "ACL not found",
         ": the token does not exist or has expired; check CONSUL_HTTP_TOKEN and -token"},
        {404, "Invalid URL path", ": the agent is Consul, or the address has a wrong path"},
        {410, "History is not retained", ": choose a later time"},
        {500, "No cluster leader",
         ": a quorum of the servers must be running and able to reach each other; list them with "
         "rollcall members. Until then, only -stale reads work, at servers that have joined"},
        {500, "No path to datacenter",
         ": the datacenter is unknown or unreachable; check its name with rollcall catalog "
         "datacenters, and its servers with rollcall members -wan"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (answer->status == rows[i].status &&
            slice_starts(buf_slice(&answer->body), slice_str(rows[i].text))) {
            return rows[i].cure;
        }
    }
    if (answer->status == 400 && answer->body.len == 0) {
        return ": check that the key or name contains no tab, line break or other control "
               "character";
    }
    if (answer->status != 403 || answer->rights.missing[0] == '\0') {
        return "";
    }
    enum { FRAME_MAX = 96 }; /* bytes of an error message besides the body and the rule */
    if (strcmp(answer->rights.missing, HTTP_RULE_TOO_LONG) == 0 ||
        answer->body.len + strlen(answer->rights.missing) + FRAME_MAX > ERRMSG_SIZE) {
        return ": the token needs " HTTP_RULE_TOO_LONG;
    }
    (void)snprintf(answer->cure, sizeof answer->cure, ": the token needs this rule: %s",
                   answer->rights.missing);
    return answer->cure;
}

/* Returns true for Consul's list of errors, "2 errors occurred:", which has a line for each. In any
 * other error body a line feed is part of a quoted name. */
static bool is_error_list(struct slice body)
{
    size_t digits = 0;
    while (digits < body.len && body.p[digits] >= '0' && body.p[digits] <= '9') {
        digits++;
    }
    return digits > 0 && slice_starts(slice_from(body, digits), SLICE_LIT(" error"));
}

const char *http_status_label(const struct http_client *client)
{
    return client->consul_errors ? "Unexpected response code:" : "HTTP";
}

/* Returns 0 for the status 200. Otherwise it moves the body into @e, and returns E_INVAL. */
static int answer_require_ok(const struct http_client *client,
                             struct http_answer *answer,
                             struct errmsg *e)
{
    if (answer->status == 200) {
        return 0;
    }
    struct buf *text = &answer->body;
    while (text->len > 0 && strchr(" \r\n", text->p[text->len - 1]) != NULL) {
        text->len--;
    }
    const struct slice body = slice_of(text->p, text->len < ERRMSG_SIZE ? text->len : ERRMSG_SIZE);
    struct buf reason = BUF_INIT;
    escape_add(&reason, body, is_error_list(body) ? ESCAPE_LINES : ESCAPE_FIELD);
    buf_add_char(&reason, '\0');
    const int rc = err_set(e, E_INVAL, "%s %d (%s)%s", http_status_label(client), answer->status,
                           buf_ok(&reason) ? reason.p : "", http_cure(answer));
    buf_fini(&reason);
    buf_fini(text);
    return rc;
}

/* ---- calls ---- */

static int client_call(const struct http_client *client,
                       const struct http_request *request,
                       struct http_answer *answer,
                       struct errmsg *e)
{
    answer->body.max = client->response_max > 0 ? client->response_max : HTTP_ANSWER_MAX;
    if (client->at != NULL && strcmp(request->method, "GET") != 0) {
        return err_set(e, E_INVAL, "-at cannot be used with a write: history is read-only");
    }
    if (client->warn != NULL && client->to->warning != NULL) {
        (void)client->warn("Warning: %s", client->to->warning);
        client->to->warning = NULL;
    }
    const int rc = http_failover_request(client, request, answer, e);
    if (rc != 0 && client->hint != NULL && e != NULL) {
        const char *hint = client->hint(rc, e->text);
        const size_t len = strlen(e->text); /* a very long URL truncates the hint */
        (void)snprintf(e->text + len, sizeof e->text - len, "%s", hint);
    }
    return rc;
}

int http_call(const struct http_client *client,
              const char *method,
              const char *path,
              struct slice body,
              struct http_answer *answer,
              struct errmsg *e)
{
    const struct http_request request = {.method = method, .path = path, .body = body};
    *answer = (struct http_answer){.body = BUF_INIT};
    return client_call(client, &request, answer, e);
}

int http_call_ok(const struct http_client *client,
                 const char *method,
                 const char *path,
                 struct slice body,
                 struct http_answer *answer,
                 struct errmsg *e)
{
    const int rc = http_call(client, method, path, body, answer, e);
    return rc == 0 ? answer_require_ok(client, answer, e) : rc;
}

int http_transfer(const struct http_client *client,
                  const char *method,
                  const char *path,
                  const struct http_transfer *transfer,
                  struct http_answer *answer,
                  struct errmsg *e)
{
    const struct http_request request = {.method = method, .path = path};
    *answer = (struct http_answer){.body = BUF_INIT, .transfer = transfer};
    const int rc = client_call(client, &request, answer, e);
    return rc == 0 ? answer_require_ok(client, answer, e) : rc;
}
