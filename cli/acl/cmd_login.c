/* login, logout: a token for one of another issuer, and its end. */
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/text/text_file.h"
#include "cli/acl/acl.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/input.h"

struct login_values {
    const char *method, *type, *bearer, *sink;
    struct flag_list meta;
};

static const struct flag login_flags[] = {
    {"method", FLAG_STRING, offsetof(struct login_values, method), "name",
     "Name of the auth method. Required."},
    {"type", FLAG_STRING, offsetof(struct login_values, type), "type",
     "Accepted for Consul compatibility; has no effect."},
    {"bearer-token-file", FLAG_STRING, offsetof(struct login_values, bearer), "path",
     "File that contains the external JWT. Required."},
    {"token-sink-file", FLAG_STRING, offsetof(struct login_values, sink), "path",
     "File to write the new token's secret to. Required."},
    {"meta", FLAG_LIST, offsetof(struct login_values, meta), "name=value",
     "Metadata to add to the token's description; may be repeated."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int keep_secret(const char *path, const char *secret)
{
    FILE *f = fopen(path, "we");
    bool good = f != NULL && fputs(secret, f) >= 0 && fflush(f) == 0 &&
                durable_sync_file(fileno(f), path) == 0;
    good = (f == NULL || fclose(f) == 0) && good;
    return good ? 0 : cli_error("Cannot write '%s': %s", path, strerror(errno));
}

/* Sends the login request. Retries after 1, 2 and 4 seconds while the server is temporarily unable
 * to process it. Errors are those of http_call_ok(). */
static int post_login(const struct http_client *client,
                      struct slice body,
                      struct http_answer *a,
                      struct errmsg *e)
{
    enum { DELAY_MAX_S = 4 };
    for (unsigned delay_s = 1;; delay_s *= 2) {
        int rc = http_call_ok(client, "POST", "/v1/acl/login", body, a, e);
        if (rc == 0 || (a->status != 503 && a->status != 429) || delay_s > DELAY_MAX_S) {
            return rc;
        }
        (void)cli_error("Warning: login failed, retrying in %us: %s", delay_s, e->text);
        (void)sleep(delay_s); /* a shorter delay is harmless */
    }
}

static int login_run(struct cli_call *call)
{
    const struct login_values *v = call->values;
    struct errmsg e = {""};
    struct http_answer a;
    struct buf bearer = BUF_INIT;
    if (v->method == NULL || v->bearer == NULL || v->sink == NULL) {
        return cli_usage_error(call, "Missing -method, -bearer-token-file or -token-sink-file");
    }
    int rc = input_file(v->bearer, &bearer, &e);
    if (rc == 0 && (rc = text_file_decode(&bearer, &e)) != 0) {
        err_prefix(&e, "Cannot read %s", v->bearer);
    }
    buf_add_char(&bearer, '\0');
    if (rc != 0 || !buf_ok(&bearer)) {
        buf_fini(&bearer);
        return cli_error("%s", rc != 0 ? e.text : err_text(E_NOMEM));
    }
    bearer.p[strcspn(bearer.p, " \r\n")] = '\0';
    json_t *o = json_pack("{s:s,s:s}", "AuthMethod", v->method, "BearerToken", bearer.p);
    acl_set_pairs(o, "Meta", &v->meta);
    char *body = json_dumps(o, 0);
    rc = post_login(&call->client, slice_str(body), &a, &e);
    json_decref(o);
    free(body);
    explicit_bzero(bearer.p, bearer.len);
    buf_fini(&bearer);
    if (rc != 0) {
        return cli_error("Error logging in: %s", e.text);
    }
    json_t *token = input_json(buf_slice(&a.body), NULL);
    buf_fini(&a.body);
    rc = keep_secret(v->sink, object_str(token, "SecretID"));
    json_decref(token);
    return rc;
}

const struct cli_command cli_login = {
    .name = "login",
    .args = "[options]",
    .synopsis = "Exchange an external JWT for an ACL token",
    .help =
        "Sends an external JWT, such as a Kubernetes service account token, to an auth method and "
        "writes the resulting ACL token to a file. If the server returns 503 or 429, for example "
        "because it cannot fetch the issuer's keys, the command retries after 1, 2 and 4 seconds.",
    .example = "rollcall login -method=ci -bearer-token-file=job.jwt -token-sink-file=token",
    .flags = login_flags,
    .values_size = sizeof(struct login_values),
    .http = true,
    .query = true,
    .run = login_run,
};

static int logout_run(struct cli_call *call)
{
    struct errmsg e;
    struct http_answer a;
    if (http_call_ok(&call->client, "POST", "/v1/acl/logout", slice_str(""), &a, &e) != 0) {
        return cli_error("Error destroying token: %s", e.text);
    }
    buf_fini(&a.body);
    return 0;
}

const struct cli_command cli_logout = {
    .name = "logout",
    .args = "[options]",
    .synopsis = "Delete a token that was created by login",
    .help =
        "Deletes the token that authenticates this request. The token must have been created by "
        "`rollcall login`.",
    .example = "rollcall logout -token-file=token",
    .http = true,
    .query = true,
    .run = logout_run,
};
