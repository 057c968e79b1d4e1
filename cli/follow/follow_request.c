/* Requests to /v1/operator/migration. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/clock.h"
#include "base/duration.h"
#include "cli/follow/follow.h"

enum { POLL_NS = 20000000, RETRY_NS = 100000000, OUTAGE_MS = 30000, TIMEOUT_MAX_S = 3600 };

#define SECOND_NS INT64_C(1000000000)

static void follow_sleep(long ns)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = ns}, NULL); /* less does no harm */
}

int follow_say(const char *format, ...)
{
    char text[2 * ERRMSG_SIZE];
    struct buf line = BUF_INIT;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments); /* a longer text is cut */
    va_end(arguments);
    buf_printf(&line, "%s\n", text);
    const int status = cli_print(&line);
    buf_fini(&line);
    return status;
}

/* ---- flags ---- */

int follow_connect(struct http_client *consul,
                   struct http_flag_values flags,
                   const char *url,
                   struct errmsg *e)
{
    flags.address = url;
    if (flags.token == NULL && flags.token_file == NULL) {
        const char *token = getenv("CONSUL_HTTP_TOKEN");
        flags.token = token == NULL ? "" : token;
    }
    return http_client_init(consul, &flags, e);
}

static void follow_set(json_t *body, const char *key, const char *value)
{
    if (value != NULL) {
        (void)json_object_set_new(body, key, json_string(value)); /* the server reports a gap */
    }
}

bool follow_add_settings(json_t *body, const struct follow_values *values, const char *url)
{
    const struct http_flag_values *flags = &values->consul;
    const char *const files[] = {flags->ca_file, flags->client_cert, flags->client_key};
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (files[i] != NULL && files[i][0] != '/') {
            return cli_error("Each Rollcall server reads %s, so give an absolute path", files[i]) ==
                   0;
        }
    }
    /* This client only reads the token, because the certificates are on the servers. */
    const struct http_flag_values token = {
        .token = flags->token, .token_file = flags->token_file, .plain = true};
    struct http_client reader;
    struct errmsg e = {""};
    if (follow_connect(&reader, token, "http://localhost", &e) != 0) {
        return cli_error("Error reading the Consul token: %s", e.text) == 0;
    }
    follow_set(body, "Consul", url);
    follow_set(body, "Token", reader.token);
    follow_set(body, "CAFile", flags->ca_file);
    follow_set(body, "ClientCert", flags->client_cert);
    follow_set(body, "ClientKey", flags->client_key);
    follow_set(body, "TLSServerName", flags->tls_server_name);
    (void)json_object_set_new(body, "SkipUnknown",
                              json_boolean(values->skip_unknown)); /* likewise */
    http_client_fini(&reader);
    return true;
}

bool follow_parse_timeout(const char *text, unsigned *seconds)
{
    int64_t ns = 0;
    if (text == NULL) {
        return true;
    }
    if (duration_parse(slice_str(text), &ns) != 0 || ns < SECOND_NS ||
        ns > TIMEOUT_MAX_S * SECOND_NS) {
        return cli_error("-timeout must be a duration from 1s to 1h, such as 30s") == 0;
    }
    *seconds = (unsigned)(ns / SECOND_NS);
    return true;
}

/* ---- requests ---- */

/* Returns E_AGAIN if the action may have been stored, or can succeed later. */
static int follow_act_once(struct follow_watch *watch,
                           const char *path,
                           const char *body,
                           struct errmsg *e)
{
    struct http_answer response;
    int rc = http_call(watch->client, "PUT", path, slice_str(body), &response, e);
    if (rc != 0) {
        return watch->status != NULL || rc == E_EOF ? E_AGAIN : rc;
    }
    if (response.status == 200) {
        json_t *result =
            json_loadb(response.body.len > 0 ? response.body.p : "", response.body.len, 0, NULL);
        watch->version = (uint64_t)object_int(result, "Version");
        json_decref(result);
    } else if (response.status == 404) {
        rc = err_set(e, E_NOTFOUND,
                     "the agent cannot follow Consul. Set -http-addr to a current Rollcall agent");
    } else {
        rc = response.status == 409 ? E_BUSY : E_INVAL;
        rc = err_set(e, response.status >= 500 ? E_AGAIN : rc, "%.*s%s", SLICE_ARGS(response.body),
                     http_cure(&response));
    }
    buf_fini(&response.body);
    return rc;
}

int follow_act(struct follow_watch *watch, const char *action, json_t *body, struct errmsg *e)
{
    char path[64];
    char *text = json_dumps(body, JSON_COMPACT);
    json_decref(body);
    if (text == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    (void)snprintf(path, sizeof path, FOLLOW_PATH "/%s", action); /* the names are short */
    const uint64_t until_ms = clock_mono_ms() + OUTAGE_MS;
    bool may_be_stored = false;
    int rc;
    while ((rc = follow_act_once(watch, path, text, e)) == E_AGAIN && clock_mono_ms() < until_ms) {
        may_be_stored = true;
        follow_sleep(RETRY_NS);
    }
    explicit_bzero(text, strlen(text));
    free(text);
    return rc == E_BUSY && may_be_stored ? 0 : rc;
}

int follow_poll(struct follow_watch *watch, struct errmsg *e)
{
    const uint64_t until_ms = clock_mono_ms() + OUTAGE_MS;
    for (long pause_ns = POLL_NS;; pause_ns = RETRY_NS) {
        json_t *status = NULL;
        follow_sleep(pause_ns);
        int rc = answer_get(watch->client, FOLLOW_PATH, &status, e);
        if (rc == 0 && (uint64_t)object_int(status, "Version") >= watch->version) {
            json_decref(watch->status);
            watch->status = status;
            return 0;
        }
        json_decref(status);
        if (clock_mono_ms() >= until_ms) {
            rc = rc != 0 ? rc : err_set(e, E_TIMEOUT, "the agent has an outdated state");
            err_prefix(
                e, "the leader continues the step; run `rollcall follow status` for its result");
            return rc;
        }
    }
}

bool follow_is_in(const struct follow_watch *watch, const char *phase)
{
    return strcmp(object_str(watch->status, "Phase"), phase) == 0;
}

int follow_await_mirror(struct follow_watch *watch, uint64_t limit_ms, struct errmsg *e)
{
    const uint64_t until_ms = clock_mono_ms() + limit_ms;
    int rc = follow_poll(watch, e);
    const long long version = object_int(watch->status, "Version");
    while (rc == 0) {
        const json_t *mirror = json_object_get(watch->status, "Mirror");
        const char *error = object_str(watch->status, "Error");
        const bool is_current = object_int(mirror, "Version") >= version;
        if (is_current && object_int(mirror, "Differences") == 0 && error[0] == '\0') {
            break;
        }
        if (clock_mono_ms() >= until_ms) {
            return err_set(e, E_TIMEOUT, "%s",
                           error[0] != '\0' ? error : "the clusters still differ");
        }
        follow_sleep(RETRY_NS);
        rc = follow_poll(watch, e);
    }
    return rc;
}
