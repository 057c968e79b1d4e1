/* Each request uses a new connection of the command line's HTTP client. */
#include "cli/sync/admin_api.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/escape.h"
#include "cli/input.h"
#include "cli/output.h"

enum { ADMIN_TIMEOUT_S = 15, ADMIN_PATH_SIZE = 2048, REASON_MAX = 320 };

/* Reads a key that cannot change, from standard input or the environment, as a C string. */
static int admin_read_fixed_key(const char *file, struct buf *key, struct errmsg *e)
{
    int rc = 0;
    if (file != NULL) {
        rc = input_text_file(file, 0, key, e);
    } else {
        buf_add_slice(key, slice_str(getenv("ROLLCALL_ADMIN_KEY")));
    }
    while (key->len > 0 && (unsigned char)key->p[key->len - 1] <= ' ') {
        key->len--;
    }
    for (size_t i = 0; rc == 0 && i < key->len; i++) {
        if ((unsigned char)key->p[i] < ' ') {
            rc = err_set(e, E_INVAL, "the admin key must be one line of text");
        }
    }
    if (rc == 0 && key->len == 0 && file != NULL) {
        rc = err_set(e, E_INVAL, "the key file %s is empty", file);
    }
    buf_add_char(key, '\0');
    return rc == 0 && !buf_ok(key) ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : rc;
}

/* @key is NULL if the key is in a file. */
static int open_client(struct admin_api *api,
                       const struct admin_options *options,
                       const char *key,
                       struct errmsg *e)
{
    const struct tls_settings tls = {.ca_file = options->ca_file,
                                     .cert_file = options->cert_file,
                                     .key_file = options->cert_key_file,
                                     .verify_outgoing = true};
    if ((tls.cert_file == NULL) != (tls.key_file == NULL)) {
        return err_set(e, E_INVAL, "-admin-client-cert and -admin-client-key must be set together");
    }
    const struct slice url = slice_str(options->url);
    const bool https = slice_starts(url, SLICE_LIT("https://"));
    if (!https && !slice_starts(url, SLICE_LIT("http://"))) {
        return err_set(e, E_INVAL, "-admin-url must begin with http:// or https://");
    }
    if (strpbrk(options->url, ", ?#") != NULL) {
        return err_set(e, E_INVAL, "-admin-url must be one URL, without a query");
    }
    const char *host = strstr(options->url, "://") + strlen("://");
    const char *path = host + strcspn(host, "/");
    if (path[-1] == ':') {
        return err_set(e, E_INVAL, "-admin-url needs a port after the colon");
    }
    const struct credentials_settings credentials = {.token = key,
                                                     .token_file = options->key_file,
                                                     .format = CREDENTIALS_API_KEY,
                                                     .tls = https ? &tls : NULL};
    return http_client_init_url(&api->client, url, &credentials, e);
}

int admin_api_init(struct admin_api *api, const struct admin_options *options, struct errmsg *e)
{
    *api = (struct admin_api){.facts = json_object()};
    const bool is_fixed = options->key_file == NULL || strcmp(options->key_file, "-") == 0;
    struct buf key = BUF_INIT;
    int rc = is_fixed ? admin_read_fixed_key(options->key_file, &key, e) : 0;
    if (rc == 0) {
        rc = open_client(api, options, key.p, e);
    }
    buf_fini(&key);
    buf_printf(&api->key_prefix, "%s: ", options->key_header);
    buf_add_char(&api->key_prefix, '\0');
    if (rc == 0 && (!buf_ok(&api->key_prefix) || api->facts == NULL)) {
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    api->client.token_prefix = api->key_prefix.p;
    api->client.headers = "Content-Type: application/json\r\n";
    api->client.on_credentials_error = cli_credentials_warning;
    api->client.progress_s = ADMIN_TIMEOUT_S;
    return rc;
}

void admin_api_fini(struct admin_api *api)
{
    http_client_fini(&api->client);
    buf_fini(&api->key_prefix);
    json_decref(api->facts);
}

/* Append the reason in an error response, without the admin key. Other members of a JSON body are
 * omitted, because they can repeat the request with its secrets. */
static void admin_add_reason(struct slice key,
                             const struct http_answer *answer,
                             const json_t *body,
                             struct buf *out)
{
    static const char *const members[] = {"error_msg", "message"};
    struct slice reason = buf_slice(&answer->body);
    if (slice_starts(reason, SLICE_LIT("{"))) {
        reason = SLICE_LIT("no readable reason");
    }
    for (size_t i = 0; i < sizeof members / sizeof members[0]; i++) {
        if (json_is_string(json_object_get(body, members[i]))) {
            reason = slice_str(json_string_value(json_object_get(body, members[i])));
        }
    }
    struct buf text = BUF_INIT;
    while (reason.len > 0 && text.len < REASON_MAX && buf_ok(&text)) {
        const bool secret = key.len > 0 && slice_starts(reason, key);
        buf_add_slice(&text, secret ? SLICE_LIT("[hidden]") : slice_of(reason.p, 1));
        reason = slice_from(reason, secret ? key.len : 1);
    }
    escape_add(out, buf_slice(&text), ESCAPE_FIELD);
    buf_fini(&text);
}

/* Convert a response with an error status. */
static int status_error(struct slice key,
                        const char *method,
                        const struct http_answer *answer,
                        const json_t *body,
                        struct errmsg *e)
{
    /* A plugin can raise an exception for one object, and a proxy can forbid one. */
    const int status = answer->status;
    const bool failed_write =
        strcmp(method, "GET") != 0 &&
        (status == 500 || (status / 100 == 4 && status != 401 && status != 408 && status != 429));
    int rc = E_IO;
    const char *hint = "";
    if (answer->status == 404) {
        rc = E_NOTFOUND;
    } else if (answer->status == 400 || answer->status == 409 || answer->status == 413 ||
               failed_write) {
        rc = E_INVAL;
    } else if (answer->status == 401 || answer->status == 403) {
        rc = E_DENIED;
        hint =
            "; check the key in -admin-key-file or ROLLCALL_ADMIN_KEY, and that the Admin API "
            "allows this host";
    }
    struct buf text = BUF_INIT;
    admin_add_reason(key, answer, body, &text);
    (void)err_set(e, rc, "the Admin API returned %d (%.*s)%s", answer->status, SLICE_ARGS(text),
                  hint);
    buf_fini(&text);
    return rc;
}

/* Return true if the result of a request can mean an outage. */
static bool admin_is_inconclusive(int rc, const struct http_answer *answer)
{
    return rc != 0 || answer->status > 500;
}

static bool admin_probe_works(const struct admin_api *api)
{
    struct http_answer answer = {.status = 0};
    struct errmsg ignored;
    const int rc = http_call(&api->client, "GET", api->probe, slice_str(""), &answer, &ignored);
    buf_fini(&answer.body);
    return rc == 0 && answer.status == 200;
}

/* Sends a request, and stores the key that it used in @key, to hide it in error messages. */
static int admin_send(const struct admin_api *api,
                      const char *method,
                      const char *path,
                      const char *body,
                      struct http_answer *answer,
                      struct buf *key,
                      struct errmsg *e)
{
    const int rc = http_call(&api->client, method, path, slice_str(body), answer, e);
    buf_reset(key);
    (void)credentials_add_token(api->client.credentials, "", "", key); /* there may be none */
    if (rc == 0 && !buf_ok(key)) {
        buf_fini(&answer->body);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return rc;
}

int admin_api_call(const struct admin_api *api,
                   const char *method,
                   const json_t *body,
                   json_t **response,
                   struct errmsg *e,
                   const char *format,
                   ...)
{
    char path[ADMIN_PATH_SIZE];
    va_list arguments;
    va_start(arguments, format);
    const int length = vsnprintf(path, sizeof path, format, arguments);
    va_end(arguments);
    if (length < 0 || length >= ADMIN_PATH_SIZE) {
        return err_set(e, E_INVAL, "the path is longer than %d bytes", ADMIN_PATH_SIZE - 1);
    }
    char *text = body != NULL ? json_dumps(body, JSON_COMPACT | JSON_REAL_PRECISION(15)) : NULL;
    if (body != NULL && text == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    struct http_answer answer = {.status = 0};
    struct buf key = BUF_INIT;
    const uint64_t timeout_at_ms = clock_mono_ms() + (ADMIN_TIMEOUT_S * 1000ULL);
    int rc = admin_send(api, method, path, text, &answer, &key, e);
    /* One object can look like an outage: APISIX returns 503 if it is too large for etcd. A timeout
     * is not repeated. */
    bool rejected = false;
    if (strcmp(method, "GET") != 0 && admin_is_inconclusive(rc, &answer) &&
        clock_mono_ms() < timeout_at_ms && admin_probe_works(api)) {
        buf_fini(&answer.body);
        rc = admin_send(api, method, path, text, &answer, &key, e);
        rejected = admin_is_inconclusive(rc, &answer) && admin_probe_works(api);
    }
    free(text);
    if (rc != 0) {
        buf_fini(&key);
        return rejected ? E_INVAL : E_CONN; /* the client's own codes have other meanings */
    }
    json_t *parsed = NULL;
    if (answer.body.len > 0) {
        parsed = json_loadb(answer.body.p, answer.body.len, JSON_ALLOW_NUL, NULL);
    }
    if (answer.status / 100 != 2) {
        rc = status_error(buf_slice(&key), method, &answer, parsed, e);
    } else if (answer.body.len > 0 && parsed == NULL) {
        rc = err_set(e, E_PROTO, "the response to %s %s is not JSON; check -admin-url", method,
                     path);
    } else if (response != NULL) {
        *response = json_incref(parsed);
    }
    json_decref(parsed);
    buf_fini(&key);
    buf_fini(&answer.body);
    return rejected ? E_INVAL : rc;
}
