/* Requests to /v1/operator/migration. */
#include <stdarg.h>
#include <stdlib.h>
#include <time.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/net/http_environment.h"
#include "cli/follow/follow.h"

enum { POLL_NS = 20000000, RETRY_NS = 100000000, OUTAGE_MS = 30000, TIMEOUT_MAX_S = 3600 };

#define SECOND_NS INT64_C(1000000000)

static void follow_sleep(long ns)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = ns}, NULL); /* less does no harm */
}

/* ---- flags ---- */

/* Returns the fixed token for Consul, or NULL if the token is in a file. */
static const char *follow_consul_token(const struct http_flag_values *flags)
{
    if (flags->token != NULL || flags->token_file != NULL) {
        return flags->token;
    }
    const char *token = getenv("CONSUL_HTTP_TOKEN");
    return token == NULL ? "" : token;
}

int follow_connect(struct http_client *consul,
                   struct http_flag_values flags,
                   const char *url,
                   struct errmsg *e)
{
    flags.address = url;
    flags.token = follow_consul_token(&flags);
    const int rc = http_client_init(consul, &flags, e);
    consul->on_credentials_error = cli_credentials_warning;
    return rc;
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
    const char *fixed = follow_consul_token(flags);
    char *token = NULL;
    struct errmsg e = {""};
    if (http_environment_token(fixed, flags->token_file, &token, &e) != 0) {
        return cli_error("Error reading the Consul token: %s", e.text) == 0;
    }
    object_set_str(body, "Consul", url);
    object_set_str(body, "Token", token);
    object_set_str(body, "CAFile", flags->ca_file);
    object_set_str(body, "ClientCert", flags->client_cert);
    object_set_str(body, "ClientKey", flags->client_key);
    object_set_str(body, "TLSServerName", flags->tls_server_name);
    (void)json_object_set_new(body, "SkipUnknown",
                              json_boolean(values->skip_unknown)); /* the server reports a gap */
    free(token);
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

static void follow_watch_free(void *pointer)
{
    struct follow_watch *watch = pointer;
    json_decref(watch->status);
    free(watch);
}

struct follow_watch *follow_watch_new(struct cli_call *call)
{
    struct follow_watch *watch = cli_alloc(call, sizeof *watch, follow_watch_free);
    watch->call = call;
    return watch;
}

/* Returns E_AGAIN if the action may have been stored, or can succeed later. */
static int follow_act_once(struct follow_watch *watch, struct cli_request *q, struct errmsg *e)
{
    if (cli_perform(q, e) != 0) {
        return watch->status != NULL || q->rc == E_EOF ? E_AGAIN : q->rc;
    }
    const int status = q->response.status;
    if (status == 200) {
        watch->version = (uint64_t)object_int(cli_json(q), "Version");
        return 0;
    }
    if (status == 404) {
        return err_set(e, E_NOTFOUND,
                       "the agent cannot follow Consul. Set -http-addr to a Rollcall agent");
    }
    const int rc = status == 409 ? E_BUSY : E_INVAL;
    return err_set(e, status >= 500 ? E_AGAIN : rc, "%.*s%s", SLICE_ARGS(q->response.body),
                   http_cure(&q->response));
}

int follow_act(struct follow_watch *watch, const char *action, const json_t *body, struct errmsg *e)
{
    if (body == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const size_t mark = cli_mark(watch->call);
    struct cli_request *q = cli_request(watch->call, "PUT", FOLLOW_PATH "/%s", action);
    q->body = slice_str(cli_encode(watch->call, body, JSON_COMPACT));
    q->any_status = true;
    const uint64_t until_ms = clock_mono_ms() + OUTAGE_MS;
    bool may_be_stored = false;
    int rc;
    while ((rc = follow_act_once(watch, q, e)) == E_AGAIN && clock_mono_ms() < until_ms) {
        may_be_stored = true;
        follow_sleep(RETRY_NS);
    }
    cli_release(watch->call, mark);
    return rc == E_BUSY && may_be_stored ? 0 : rc;
}

int follow_poll(struct follow_watch *watch, struct errmsg *e)
{
    const uint64_t until_ms = clock_mono_ms() + OUTAGE_MS;
    const size_t mark = cli_mark(watch->call);
    for (long pause_ns = POLL_NS;; pause_ns = RETRY_NS) {
        follow_sleep(pause_ns);
        struct cli_request *q = cli_get(watch->call, FOLLOW_PATH);
        if (cli_try(q) && (uint64_t)object_int(q->json, "Version") >= watch->version) {
            json_decref(watch->status);
            watch->status = json_incref(q->json);
            cli_release(watch->call, mark);
            return 0;
        }
        if (clock_mono_ms() >= until_ms) {
            return err_set(
                e, q->rc != 0 ? q->rc : E_TIMEOUT,
                "the leader may continue the step; run `rollcall follow status` for its result: %s",
                q->rc != 0 ? q->error.text : "the agent has an outdated state");
        }
        cli_release(watch->call, mark);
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
