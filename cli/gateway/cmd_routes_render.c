/* routes render, which renders once or keeps a gateway up to date (gateway_watch.h). */
#include <string.h>

#include "api/gateways/formats/formats.h"
#include "cli/child_posix.h"
#include "cli/gateway/gateway_flags.h"
#include "cli/gateway/gateway_watch.h"
#include "cli/gateway/own_config.h"
#include "cli/request.h"
#include "cli/terminal.h"

struct render_values {
    const char *service, *gateway, *endpoints, *listen, *auth_by, *unprotected,
        *upstream_ca_file; /* parameters */
    const char *zone, *trusted_proxies, *stream_close_delay;
    const char *merge, *out, *check, *timeout, *share, *after;
    bool watch;
};

#define ROW(flag, kind, member, value, help) \
    {flag, FLAG_##kind, offsetof(struct render_values, member), value, help}

static const struct flag render_flags[] = {
    ROW("service", STRING, service, "name", "Render only the routes of this service."),
    ROW("gateway",
        STRING,
        gateway,
        "name",
        "Omit routes whose \"gateway\" label names another gateway. With -watch, this is also the "
        "name in status reports, where the default is the host name."),
    ROW("endpoints",
        STRING,
        endpoints,
        "{discovery|inline}",
        "With inline (default), the configuration lists the healthy instances. With discovery, the "
        "gateway looks up instances itself."),
    ROW("listen",
        STRING,
        listen,
        "address",
        "Listen address of the gateway, for formats that contain one. For nginx, this flag adds "
        "the server block, and accepts several addresses separated by commas."),
    ROW("auth-by",
        STRING,
        auth_by,
        "name",
        "Authentication mechanism for protected routes. The guide of each gateway describes the "
        "value."),
    ROW("unprotected",
        STRING,
        unprotected,
        "{deny|serve}",
        "Handling of routes with auth=required that the gateway cannot authenticate. deny "
        "(default) returns 403. Use serve if a proxy in front of the gateway authenticates "
        "requests."),
    ROW("trusted-proxies",
        STRING,
        trusted_proxies,
        "{none|addresses}",
        "Comma-separated IP addresses or CIDR ranges of the proxies whose X-Forwarded-For, "
        "X-Forwarded-Proto and X-Forwarded-Host the gateway accepts. The default is none. Only "
        "nginx, HAProxy, Caddy and Envoy use this flag."),
    ROW("stream-close-delay",
        STRING,
        stream_close_delay,
        "{auto|duration}",
        "For Caddy 2.7 or later: how long WebSockets stay open after a change. auto (default) "
        "selects 1h if the caddy program in PATH supports the setting. With 0s, a change closes "
        "them."),
    ROW("upstream-ca-file",
        STRING,
        upstream_ca_file,
        "file",
        "CA file with which the gateway verifies HTTPS upstreams. The default is the gateway's "
        "system CAs."),
    ROW("zone",
        STRING,
        zone,
        "name",
        "Zone of the gateway, for zone-aware services. An empty value turns the preference off. "
        "The default is the zone that the server assigns to this host."),
    ROW("merge",
        STRING,
        merge,
        "file",
        "File with your own routes and other configuration for APISIX or Kong. The output has the "
        "entries of both. The file is YAML for apisix-yaml, and otherwise JSON."),
    ROW("out", STRING, out, "file", "File to replace atomically. The default is standard output."),
    ROW("check",
        STRING,
        check,
        "{auto|none|command}",
        "Shell command that validates the new file. If it fails, the previous file is kept. {} "
        "expands to the path of the new file; without {}, the new file is put in place before the "
        "command runs. auto selects a built-in check for caddy, envoy, haproxy, kong or nginx, "
        "and is their default if there is a COMMAND."),
    ROW("timeout",
        STRING,
        timeout,
        "duration",
        "Timeout for the check and for COMMAND. The default is 2m."),
    ROW("watch",
        BOOL,
        watch,
        NULL,
        "Keep running. When the configuration changes, rewrite the file and run COMMAND, at most "
        "once per second. A change of a traffic split does not wait for that second."),
    ROW("share",
        STRING,
        share,
        "percent",
        "With -watch: delay a change that removes more than this share of a service's routes until "
        "another gateway has run it. Gateways without this flag apply changes first."),
    ROW("after",
        STRING,
        after,
        "duration",
        "With -share: how long another gateway must have run the change. The default is 5m."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Returns the value of ?stream_close_delay= for @flag, or NULL. Caddy rejects unknown settings, and
 * a custom build may have no version number, so "auto" validates a small configuration. */
static const char *resolve_stream_close_delay(const char *flag)
{
    enum { TIMEOUT_S = 120 };
    if (flag != NULL && strcmp(flag, "auto") != 0) {
        return flag;
    }
    char probe[] =
        "echo '{\"apps\":{\"http\":{\"servers\":{\"probe\":{\"routes\":[{\"handle\":"
        "[{\"handler\":\"reverse_proxy\",\"stream_close_delay\":1}]}]}}}}}' | "
        "caddy validate --config -";
    char shell[] = "/bin/sh";
    char option[] = "-c";
    char *const args[] = {shell, option, probe};
    const struct child c = {.args = args, .n_args = 3, .input = -1};
    struct buf output = BUF_INIT;
    struct errmsg e;
    const int rc = child_run(&c, TIMEOUT_S, &output, &e);
    buf_fini(&output);
    if (rc != 0 && flag != NULL) { /* the limit websocket_reload describes the default */
        (void)cli_error(
            "Warning: -stream-close-delay=auto found no Caddy 2.7 or later in PATH, so "
            "every change closes all WebSockets.");
    }
    return rc == 0 ? "1h" : NULL;
}

/* Returns the request for the rendering. A watch adds the parameters of a blocking query. */
static struct cli_request *render_request(struct cli_call *call)
{
    const struct render_values *v = call->values;
    struct cli_request *q = cli_request(call, "GET", "/v1/routes/render/%s?", call->args[0]);
    cli_param(q, "service", v->service);
    cli_param(q, "gateway", v->gateway);
    cli_param(q, "endpoints", v->endpoints);
    cli_param(q, "listen", v->listen);
    cli_param(q, "auth_by", v->auth_by);
    cli_param(q, "unprotected", v->unprotected);
    if (v->upstream_ca_file != NULL && v->upstream_ca_file[0] != '\0') {
        cli_param(q, "ca_file", v->upstream_ca_file);
    }
    cli_param(q, "trusted_proxies", v->trusted_proxies);
    if (strcmp(call->args[0], "caddy") == 0) {
        cli_param(q, "stream_close_delay", resolve_stream_close_delay(v->stream_close_delay));
    }
    cli_param(q, "zone", v->zone);
    cli_param_if(q, strcmp(call->args[0], "nginx") == 0, "resolves_names");
    return q;
}

/* ---- flags ---- */

/* Fills @f from -out, -check and -timeout. Returns false after it has printed an error. */
static bool render_parse_check(struct cli_call *call, struct gateway_file *f)
{
    const struct render_values *v = call->values;
    const char *check = v->check;
    if (check == NULL && call->n_args > 1) {
        check = gateway_check_of(call->args[0]);
    } else if (check != NULL && strcmp(check, "auto") == 0) {
        check = gateway_check_of(call->args[0]);
        if (check == NULL) {
            (void)cli_error(
                "-check=auto supports caddy, envoy, haproxy, kong and nginx, but not %s",
                call->args[0]);
            return false;
        }
    }
    f->path = v->out;
    f->is_polled = slice_starts(slice_str(call->args[0]), SLICE_LIT("apisix"));
    f->check = check != NULL && *check != '\0' && strcmp(check, "none") != 0 ? check : NULL;
    f->limit_s = gateway_flag_seconds("timeout", v->timeout, 120);
    return f->limit_s > 0;
}

/* Returns 0, or 1 after it has printed an error. */
static int check_usage(struct cli_call *call)
{
    const struct render_values *v = call->values;
    if (call->n_args == 0) {
        return cli_usage_error(call, "Expected a format, such as nginx or traefik");
    }
    if (call->n_args > 1 && call->args[1][0] == '-' && strcmp(call->args[1], "--") != 0) {
        /* The option would be run as COMMAND. Its value is not shown, because it may be a token. */
        return cli_error("Options must come before the format: move %.*s before %s",
                         (int)strcspn(call->args[1], "="), call->args[1], call->args[0]);
    }
    if (v->out == NULL && (v->watch || v->check != NULL || call->n_args > 1)) {
        return cli_usage_error(call, "-watch, -check and COMMAND require -out");
    }
    if (v->merge != NULL && !own_config_supports(call->args[0])) {
        return cli_usage_error(call, "-merge supports only the formats for APISIX and Kong");
    }
    if (v->stream_close_delay != NULL && strcmp(call->args[0], "caddy") != 0) {
        return cli_usage_error(call, "-stream-close-delay supports only the format caddy");
    }
    return 0;
}

/* ---- running ---- */

static int render_print(struct cli_request *q, struct gateway_limits *limits)
{
    const struct render_values *v = q->call->values;
    struct buf *text = &q->response.body;
    struct errmsg e;
    if (route_feed_render(q, NULL, NULL, &e) != 0 || own_config_merge(v->merge, text, &e) != 0) {
        return cli_error("Error rendering routes: %s", e.text);
    }
    limits->is_preview = terminal_width() > 0;
    gateway_limits_print(limits, &q->response);
    /* A gateway needs the exact bytes. */
    return limits->is_preview ? cli_print(text) : cli_print_raw(text);
}

static int render_run(struct cli_call *call)
{
    const struct render_values *v = call->values;
    if (check_usage(call) != 0) {
        return 1;
    }
    struct cli_request *q = render_request(call);
    struct gateway_watch w = {
        .query = q,
        .feed = {.call = call,
                 .format = call->args[0],
                 .service = v->service,
                 .gateway = v->gateway,
                 .own_file = v->merge,
                 .lists_instances = format_lists_instances(call->args[0], v->endpoints)},
        .limits = {.format = call->args[0], .endpoints = v->endpoints},
        .command = call->args + 1,
        .n_command = call->n_args - 1};
    if (!render_parse_check(call, &w.file) ||
        !gateway_flag_share(v->share, v->after, &w.feed.hold)) {
        return 1;
    }
    struct errmsg e;
    int status;
    if (v->out == NULL) {
        status = render_print(q, &w.limits);
    } else if (gateway_file_open(&w.file, &e) != 0) {
        status = cli_error("Error writing routes: %s", e.text);
    } else {
        status = v->watch ? gateway_watch_forever(&w) : gateway_watch_once(&w);
    }
    gateway_file_close(&w.file);
    return status;
}

const struct cli_command cli_routes_render = {
    .name = "routes render",
    .args = "[options] FORMAT [COMMAND...]",
    .max_args = CLI_UNLIMITED, /* check_usage() checks for the format */
    .synopsis = "Generate a gateway configuration from the routes",
    .help =
        "Generates the configuration for a gateway. FORMAT is apisix-json, apisix-yaml, caddy, "
        "envoy, haproxy, kong, kong-expressions, nginx, openapi, prometheus-sd or traefik. With "
        "-out, COMMAND runs after the file is written, typically to reload the gateway. With "
        "-watch, the command also reports the gateway's status, which `routes gateways` shows. The "
        "gateway's known limits, and the route features that the configuration lacks, are printed "
        "to standard error. The limits are omitted if the configuration is printed to a terminal.",
    .example = "rollcall routes render -listen=:80 -out=routes.conf nginx",
    .flags = render_flags,
    .values_size = sizeof(struct render_values),
    .api = CLI_QUERY_API,
    .long_running = true,
    .run = render_run,
};
