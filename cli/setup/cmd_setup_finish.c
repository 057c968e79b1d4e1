/* setup finish: creates the first tokens of a new cluster, and checks its servers. */
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/net/ip.h"
#include "cli/setup/setup_file.h"
#include "cli/setup/setup_probe.h"
#include "cli/setup/setup_secrets.h"
#include "cli/setup/setup_site.h"
#include "cli/setup/setup_token.h"
#include "cli/wait.h"

enum {
    RETRY_US = 250 * 1000,
    FIRST_PROGRESS_MS = 3000,
    PROGRESS_MS = 10000,
    STATUS_DELAY_MS = 15000
};

struct finish_values {
    struct setup_site site;
    const char *token_out;
    const char *timeout;
};

static const struct flag finish_flags[] = {
    {"token-out", FLAG_STRING, offsetof(struct finish_values, token_out), "path",
     "File for the secret of the operator token. The default is `operator.token`."},
    {"timeout", FLAG_STRING, offsetof(struct finish_values, timeout), "duration",
     "Maximum time to wait for the servers. The default is 2m."},
    SETUP_SITE_FLAG,
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

enum finish_result { FINISH_DONE, FINISH_PENDING, FINISH_FAILED };

struct finish {
    struct cli_call *call;
    const struct config *config;
    uint64_t deadline_ms;
    const json_t *servers;
    const char *operator_secret;
    struct buf *reasons; /* why the last attempt is pending; a line for each reason */
    const char *advice;  /* for those reasons; NULL: a server is unreachable */
};

/* Repeats @attempt until it is done, has printed an error, or the time is up. */
static bool finish_wait(struct finish *finish,
                        const char *goal,
                        enum finish_result (*attempt)(struct finish *finish))
{
    const size_t mark = cli_mark(finish->call);
    for (uint64_t progress_ms = clock_mono_ms() + FIRST_PROGRESS_MS;; (void)usleep(RETRY_US)) {
        buf_reset(finish->reasons);
        finish->advice = NULL;
        const enum finish_result result = attempt(finish);
        cli_release(finish->call, mark);
        if (result != FINISH_PENDING) {
            return result == FINISH_DONE;
        }
        const uint64_t now_ms = clock_mono_ms();
        if (now_ms >= finish->deadline_ms && finish->advice != NULL) {
            return cli_fail("Timed out waiting for %s:%s\n%s", goal, cli_string(finish->reasons),
                            finish->advice);
        }
        if (now_ms >= finish->deadline_ms) {
            return cli_fail(
                "Timed out waiting for %s:%s\n"
                "Check that each server runs, and that no firewall blocks the ports "
                "%d, %d and %d. `journalctl -u rollcall` shows a server's log. Then "
                "repeat this command.",
                goal, cli_string(finish->reasons), (int)finish->config->port_server,
                (int)finish->config->port_https, (int)finish->config->port_dns);
        }
        if (now_ms >= progress_ms) {
            (void)cli_error("Waiting for %s:%s%s%s", goal, cli_string(finish->reasons),
                            finish->advice != NULL ? "\n" : "",
                            finish->advice != NULL ? finish->advice : "");
            progress_ms = now_ms + PROGRESS_MS;
        }
    }
}

/* Servers that share a leader have the same keys, so they come from the same `setup init`. */
static enum finish_result finish_report_other_ca(struct buf *addresses, bool has_leader)
{
    (void)cli_error(
        "These servers have a certificate from a CA that this host's ca_file lacks:%s\n%s"
        "A server that has missed a step of a CA rotation, or was rebuilt from an older file, "
        "needs no reset. On a server with the current CA, run `rollcall setup invite -server`. On "
        "the outdated one, which can be this host, pass that file to `rollcall setup server "
        "-replace`.",
        cli_string(addresses),
        has_leader ? ""
                   : "If the cluster is new, the hosts were set up with different files from "
                     "`rollcall setup init`. Choose "
                     "one file, and run `rollcall setup server` with it on each server. Where the "
                     "file differs, that command prints how to reset the host.\n");
    return FINISH_FAILED;
}

/* Without a leader, the HTTPS ports of the join addresses show which server is the cause. */
static enum finish_result finish_diagnose_servers(struct finish *finish)
{
    struct buf *other_ca = cli_buf(finish->call);
    for (size_t i = 0; i < finish->config->retry_join.n; i++) {
        struct slice port;
        const struct slice host =
            host_port_split(slice_str(finish->config->retry_join.items[i]), &port);
        if (ip_version(host) == 0) {
            continue;
        }
        const char *ip = cli_sprintf(finish->call, "%.*s", (int)host.len, host.p);
        struct errmsg e;
        const int rc = setup_probe_https(finish->config, ip, NULL, &e);
        if (rc == E_DENIED) {
            buf_printf(other_ca, " %s", ip);
        } else if (rc != 0) {
            buf_printf(finish->reasons, "\n  %s: %s", ip, e.text);
        }
    }
    return other_ca->len > 0 ? finish_report_other_ca(other_ca, false) : FINISH_PENDING;
}

static enum finish_result finish_try_leader(struct finish *finish)
{
    struct cli_request *q = cli_request(finish->call, "GET", "/v1/status/ready");
    cli_param_if(q, true, "leader");
    q->any_status = true;
    q->client.token = ""; /* the token may not exist yet */
    if (cli_try(q) && q->response.status == 200) {
        return FINISH_DONE;
    }
    buf_printf(finish->reasons, "\n  this server: %s",
               q->rc != 0 ? q->error.text : object_str(cli_json(q), "Reason"));
    return finish_diagnose_servers(finish);
}

/* The leader creates the initial management token shortly after its election. With another token,
 * the command does not need it, and it may have been deleted. */
static enum finish_result finish_try_initial_token(struct finish *finish)
{
    const struct finish_values *v = finish->call->values;
    const char *secret = finish->config->acl_management;
    if (!v->site.uses_initial_token || setup_token_find_accessor(finish->call, secret) != NULL) {
        return FINISH_DONE;
    }
    buf_add_str(finish->reasons,
                "\n  the servers do not accept acl.tokens.initial_management. If you "
                "have deleted that token, pass another as -token-file");
    return FINISH_PENDING;
}

static enum finish_result finish_try_servers(struct finish *finish)
{
    struct buf *other_ca = cli_buf(finish->call);
    for (size_t i = 0; i < json_array_size(finish->servers); i++) {
        const char *ip = object_str(json_array_get(finish->servers, i), "IP");
        struct errmsg e;
        const int rc = setup_probe_https(finish->config, ip, finish->operator_secret, &e);
        if (rc == E_DENIED) {
            buf_printf(other_ca, " %s", ip);
        } else if (rc != 0) {
            buf_printf(finish->reasons, "\n  %s: HTTPS: %s", ip, e.text);
        }
        if (finish->config->port_dns > 0 && setup_probe_dns(finish->config, ip, &e) != 0) {
            buf_printf(finish->reasons, "\n  %s: DNS: %s", ip, e.text);
        }
    }
    if (other_ca->len > 0) {
        return finish_report_other_ca(other_ca, true);
    }
    if (strstr(cli_string(finish->reasons), "x509:") != NULL) {
        finish->advice =
            "On a server with an x509 error, run `rollcall tls cert renew "
            "-additional-ipaddress=ADDRESS` "
            "with its address above. If the certificate is not yet valid or has expired, also "
            "check the clocks. Then repeat this command.";
    } else if (strstr(cli_string(finish->reasons), "REFUSED") != NULL) {
        finish->advice = SETUP_DNS_TOKEN_ADVICE;
    }
    return finish->reasons->len == 0 ? FINISH_DONE : FINISH_PENDING;
}

static bool finish_create_dns_token(struct cli_call *call, const char *secret)
{
    const json_t *token = cli_own(
        call, json_pack("{s:s,s:s,s:[{s:s}]}", "Description", "DNS (rollcall setup)", "SecretID",
                        secret, "TemplatedPolicies", "TemplateName", "builtin/dns"));
    struct cli_request *q = cli_request(call, "PUT", "/v1/acl/token");
    q->body = slice_str(cli_encode(call, token, 0));
    if (cli_try(q)) {
        return cli_println("Created the DNS token") == 0;
    }
    return setup_token_find_accessor(call, secret) != NULL /* from a concurrent run */
               ? cli_println("Kept the DNS token") == 0
               : setup_site_fail(q, "Error creating the DNS token");
}

/* In a new cluster, and after a restore from another cluster, no server resolves names. If one
 * does, this host's secret has been replaced and revoked, and must not become valid again. */
static enum finish_result finish_try_dns_token(struct finish *finish)
{
    const char *secret = setup_site_dns_token(finish->call);
    if (secret == NULL) {
        return FINISH_FAILED;
    }
    if (secret[0] == '\0') {
        return FINISH_DONE; /* the servers have a token from elsewhere, or the DNS check fails */
    }
    if (setup_token_find_accessor(finish->call, secret) != NULL) {
        return cli_println("Kept the DNS token") == 0 ? FINISH_DONE : FINISH_FAILED;
    }
    for (size_t i = 0; finish->config->port_dns > 0 && i < json_array_size(finish->servers); i++) {
        const char *ip = object_str(json_array_get(finish->servers, i), "IP");
        struct errmsg e;
        if (setup_probe_dns(finish->config, ip, &e) == 0) {
            buf_printf(
                finish->reasons,
                "\n  the servers reject this host's acl.tokens.dns, but %s has a valid token", ip);
            finish->advice =
                "This command does not recreate a revoked token. " SETUP_DNS_TOKEN_ADVICE;
            return FINISH_PENDING; /* that server may be about to apply a restore */
        }
    }
    return finish_create_dns_token(finish->call, secret) ? FINISH_DONE : FINISH_FAILED;
}

/* Returns the token with which the command runs, or NULL. */
static const char *finish_own_token(struct cli_call *call)
{
    struct buf *text = cli_buf(call);
    return credentials_add_token(call->client.credentials, "", "", text) && buf_ok(text)
               ? cli_sprintf(call, "%.*s", SLICE_ARGS(buf_slice(text)))
               : NULL;
}

/* Returns the secret of the operator token, or NULL after an error. @text is the content of @path,
 * or NULL if that file does not exist. */
static const char *finish_ensure_operator_token(struct cli_call *call,
                                                const char *path,
                                                const char *text)
{
    const struct slice saved = slice_trim(slice_str(text), " \t\r\n");
    const char *known = cli_sprintf(call, "%.*s", (int)saved.len, saved.len > 0 ? saved.p : "");
    const json_t *wanted =
        cli_own(call, json_pack("{s:s,s:[{s:s}]}", "Description", "Operator (rollcall setup)",
                                "Policies", "ID", SETUP_MANAGEMENT_POLICY));
    struct setup_token token;
    /* The servers may not return the secret, but the command often runs with the operator token. */
    if (!setup_token_ensure(call, wanted, saved.len > 0 ? known : finish_own_token(call), &token) ||
        cli_println("%s the operator token %s", token.is_new ? "Created" : "Kept",
                    token.accessor) != 0) {
        return NULL;
    }
    if (strcmp(known, token.secret) == 0) {
        return cli_println("Kept %s", path) == 0 ? token.secret : NULL;
    }
    if (saved.len > 0) {
        (void)cli_error(
            "-token-out: %s already exists, and does not have this token. Move it away "
            "or choose another file, and repeat this command.",
            path);
        return NULL;
    }
    const char *line = cli_sprintf(call, "%s\n", token.secret);
    return setup_file_write(path, slice_str(line), 0600, SETUP_OWN_GROUP) &&
                   cli_println("Wrote %s", path) == 0
               ? token.secret
               : NULL;
}

/* Warns if `rollcall status` lists problems. Those of the first election remain for a few seconds
 * after they have ended, so the function first waits for an empty list. */
static void finish_warn_of_problems(struct cli_call *call)
{
    const uint64_t deadline_ms = clock_mono_ms() + STATUS_DELAY_MS;
    struct cli_request *q = cli_get(call, "/v1/x/status");
    size_t count = 0;
    q->is_auxiliary = true;
    for (; clock_mono_ms() < deadline_ms; (void)usleep(RETRY_US)) {
        const bool has_response = cli_try(q);
        count = json_array_size(json_object_get(q->json, "Problems"));
        if (has_response && count == 0 &&
            json_array_size(json_object_get(q->json, "UncheckedServers")) == 0) {
            return;
        }
    }
    if (count > 0) {
        (void)cli_error("Warning: `rollcall status` lists %zu problem%s.", count,
                        count == 1 ? "" : "s");
    } else {
        (void)cli_error("Warning: the status is unknown: %s",
                        q->rc != 0 ? q->error.text : "a server has not reported its problems");
    }
}

static int finish_print_result(const struct finish *finish, const char *path)
{
    struct cli_call *call = finish->call;
    for (size_t i = 0; i < json_array_size(finish->servers); i++) {
        const json_t *server = json_array_get(finish->servers, i);
        buf_printf(&call->out, "Checked HTTPS%s on %s (%s)\n",
                   finish->config->port_dns > 0 ? " and DNS" : "", object_str(server, "Node"),
                   object_str(server, "IP"));
    }
    if (cli_flush(call) != 0) {
        return 1;
    }
    finish_warn_of_problems(call);
    buf_printf(&call->out,
               "\nThe setup is finished. The token in %s has every permission, so store it in your "
               "password manager.\n"
               "Next, check the cluster, add a client agent, or create an application's "
               "credentials:\n\n"
               "    rollcall status -token-file=%s\n"
               "    rollcall setup invite -node=NAME\n"
               "    rollcall setup app -service=NAME\n",
               path, setup_shell_word(call, path));
    return cli_flush(call);
}

static int setup_finish_run(struct cli_call *call)
{
    const struct finish_values *v = call->values;
    const char *path = v->token_out != NULL ? v->token_out : "operator.token";
    const char *text;
    int64_t timeout_ns;
    if (!cli_wait_parse(call, "-timeout", v->timeout != NULL ? v->timeout : "2m", &timeout_ns) ||
        !setup_file_read_output(call, "-token-out", path, &text)) {
        return 1;
    }
    const char *ca = setup_site_trusted_ca(call);
    if (ca == NULL || cli_println("%s", setup_fingerprint_line(call, ca)) != 0) {
        return 1;
    }
    struct finish finish = {.call = call,
                            .config = v->site.config,
                            .deadline_ms = clock_mono_ms() + (uint64_t)timeout_ns / 1000000,
                            .reasons = cli_buf(call)};
    const bool is_done =
        finish_wait(&finish, "a leader", finish_try_leader) &&
        finish_wait(&finish, "the ACL system", finish_try_initial_token) &&
        (finish.servers = setup_site_servers(call)) != NULL &&
        finish_wait(&finish, "the DNS token", finish_try_dns_token) &&
        (finish.operator_secret = finish_ensure_operator_token(call, path, text)) != NULL &&
        finish_wait(&finish, "HTTPS and DNS", finish_try_servers);
    return is_done ? finish_print_result(&finish, path) : 1;
}

const struct cli_command cli_setup_finish = {
    .name = "setup finish",
    .synopsis = "Create the first tokens, and check the servers",
    .help =
        "Finishes the setup of a new cluster. It waits for a leader, creates the DNS token, and "
        "writes the secret of an operator token, which has every permission, to a file. It then "
        "checks HTTPS and DNS on every server. Run it once, as root on any server.\n\n"
        "You can repeat the command, also on another server: it creates no second token. Without a "
        "token in a flag or a variable, it uses the server's `acl.tokens.initial_management`.",
    .example = "rollcall setup finish -token-out=operator.token",
    .flags = finish_flags,
    .values_size = sizeof(struct finish_values),
    .api = CLI_AGENT_API,
    .prepare = setup_site_prepare,
    .run = setup_finish_run,
};
