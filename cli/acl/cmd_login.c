/* login exchanges an external JWT for an ACL token, and logout deletes that token. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/net/http_environment.h"
#include "cli/acl/acl.h"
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
     "File to write the new token's secret to. Only its owner can read a new file. Required."},
    {"meta", FLAG_LIST, offsetof(struct login_values, meta), "name=value",
     "Metadata to add to the token's description; may be repeated."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Creates the missing directories of @path. An existing file keeps its mode. */
static int save_secret(char *path, const char *secret)
{
    for (char *slash = strchr(path, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)durable_mkdir(path, 0755); /* open() reports a missing directory */
        *slash = '/';
    }
    const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    bool good = fd >= 0 && dprintf(fd, "%s", secret) >= 0 && durable_sync_file(fd, path) == 0;
    good = (fd < 0 || close(fd) == 0) && good;
    return good ? 0 : cli_error("Cannot write '%s': %s", path, strerror(errno));
}

/* Retries after 1, 2 and 4 seconds while the server is temporarily unable to process the login. */
static bool login_try(struct cli_request *q)
{
    enum { DELAY_MAX_S = 4 };
    for (unsigned delay_s = 1; !cli_try(q); delay_s *= 2) {
        if ((q->response.status != 503 && q->response.status != 429) || delay_s > DELAY_MAX_S) {
            return false;
        }
        (void)cli_error("Warning: login failed, retrying in %us: %s", delay_s, q->error.text);
        (void)sleep(delay_s); /* a shorter delay is harmless */
    }
    return true;
}

/* Ignores a token file that is also the sink, because it can be empty or missing before a login. */
static bool login_prepare(struct cli_call *call, struct http_flag_values *http)
{
    const struct login_values *v = call->values;
    struct credentials_settings settings = {.token = http->token, .token_file = http->token_file};
    http_environment_select_token(&settings);
    if (settings.token != NULL || settings.token_file == NULL || v->sink == NULL) {
        return true;
    }
    struct stat file;
    struct stat sink;
    if (strcmp(settings.token_file, v->sink) == 0 ||
        (stat(settings.token_file, &file) == 0 && stat(v->sink, &sink) == 0 &&
         file.st_dev == sink.st_dev && file.st_ino == sink.st_ino)) {
        http->token = "";
    }
    return true;
}

static int login_run(struct cli_call *call)
{
    const struct login_values *v = call->values;
    if (v->method == NULL || v->bearer == NULL || v->sink == NULL) {
        return cli_usage_error(call, "Missing -method, -bearer-token-file or -token-sink-file");
    }
    struct errmsg e = {""};
    struct buf *file = cli_buf(call);
    if (input_text_file(v->bearer, 0, file, &e) != 0) {
        return cli_error("%s", e.text);
    }
    char *bearer = cli_string(file);
    bearer += strspn(bearer, " \t\r\n");
    bearer[strcspn(bearer, " \t\r\n")] = '\0';
    if (bearer[0] == '\0') {
        return cli_error("Error loading bearer token file '%s': the file is empty", v->bearer);
    }
    json_t *body =
        cli_own(call, json_pack("{s:s,s:s}", "AuthMethod", v->method, "BearerToken", bearer));
    acl_set_pairs(body, "Meta", &v->meta);
    struct cli_request *q = cli_request(call, "POST", "/v1/acl/login");
    q->body = slice_str(cli_encode(call, body, 0));
    if (!login_try(q)) {
        return cli_error("Error logging in: %s", q->error.text);
    }
    return save_secret(cli_sprintf(call, "%s", v->sink), object_str(cli_json(q), "SecretID"));
}

const struct cli_command cli_login = {
    .name = "login",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Exchange an external JWT for an ACL token",
    .help =
        "Sends an external JWT, such as a Kubernetes service account token, to an auth method and "
        "writes the resulting ACL token to a file. If the server returns 503 or 429, for example "
        "because it cannot fetch the issuer's keys, the command retries after 1, 2 and 4 seconds.",
    .example = "rollcall login -method=ci -bearer-token-file=job.jwt -token-sink-file=token",
    .flags = login_flags,
    .values_size = sizeof(struct login_values),
    .api = CLI_QUERY_API,
    .run = login_run,
    .prepare = login_prepare,
};

static int logout_run(struct cli_call *call)
{
    return cli_send(cli_request(call, "POST", "/v1/acl/logout"), "Error destroying token") ? 0 : 1;
}

const struct cli_command cli_logout = {
    .name = "logout",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Delete a token that was created by login",
    .help =
        "Deletes the token that authenticates this request. The token must have been created by "
        "`rollcall login`.",
    .example = "rollcall logout -token-file=token",
    .api = CLI_QUERY_API,
    .run = logout_run,
};
