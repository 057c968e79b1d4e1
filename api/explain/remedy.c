/* Suggests a fix for each kind of failing check: a sentence, and a command that can be copied. */
#include <string.h>

#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "base/duration.h"
#include "base/net/host.h"
#include "base/net/http_client.h"
#include "base/net/url.h"
#include "base/text/json.h"
#include "base/text/shell.h"
#include "registry/catalog/maintenance.h"
#include "registry/kv/kube_heartbeat.h"
#include "registry/query/members.h"

enum { BASE_URL_MAX = 600 }; /* bytes of ?here */

/* The servers do not know where a client agent listens. */
#define CLIENT_AGENT_URL "http://127.0.0.1:8500"

/* ---- commands ---- */

const char *remedy_quote(struct api_req *r, struct slice text)
{
    struct buf *b = api_buf(r);
    shell_quote(b, text);
    return handler_printf(r, "%.*s", SLICE_ARGS(*b));
}

static const char *json_quote(struct api_req *r, struct slice text)
{
    struct json j = json_to(api_buf(r));
    json_str(&j, text);
    return handler_printf(r, "%.*s", SLICE_ARGS(*j.b));
}

/* Returns the base URL of a server that is configured like this one. */
static const char *base_url(struct api_req *r, struct slice host, uint16_t port)
{
    const bool v6 = memchr(host.p, ':', host.len) != NULL;
    return handler_printf(r, "%s://%s%.*s%s:%u", r->server->local.https ? "https" : "http",
                          v6 ? "[" : "", SLICE_ARGS(host), v6 ? "]" : "", (unsigned)port);
}

static struct slice local_host(const struct api_req *r)
{
    return slice_str(r->server->local.host != NULL ? r->server->local.host : "127.0.0.1");
}

/* Returns the base URL of this server: the caller's from ?here, or that for a shell on this host.
 */
static const char *own_url(struct api_req *r)
{
    struct slice here;
    if (api_param(r, "here", &here) && here.len <= BASE_URL_MAX &&
        (slice_starts(here, SLICE_LIT("http://")) || slice_starts(here, SLICE_LIT("https://")))) {
        return handler_printf(r, "%.*s", SLICE_ARGS(here));
    }
    return base_url(r, local_host(r), r->server->local.port);
}

/* Returns the base URL of a server that accepts updates of @check: any server for a check that the
 * cluster owns, and otherwise the server of its node. Extends the fix if the URL has conditions. */
static const char *agent_url(struct api_req *r,
                             const struct reg_check *check,
                             struct explain_result *out)
{
    struct reg_service s;
    if (reg_node_is_client_agent(r->reader, check->node)) {
        out->fix = handler_printf(r, "%s Run this command on node %.*s.", out->fix,
                                  SLICE_ARGS(check->node));
        return CLIENT_AGENT_URL;
    }
    if (slice_ieq(check->node, slice_str(r->server->node)) ||
        (reg_service_find(r->reader, check->node, check->service_id, &s) &&
         s.origin == REG_ORIGIN_CLUSTER)) {
        return own_url(r);
    }
    struct slice host = local_host(r);
    struct reg_node node;
    const bool local_only = slice_is(host, "127.0.0.1") || slice_is(host, "::1");
    if (local_only || !reg_node_find(r->reader, check->node, &node) || node.address.len == 0) {
        out->fix = handler_printf(r, "%s Run this command on node %.*s.", out->fix,
                                  SLICE_ARGS(check->node));
    } else {
        host = host_of(node.address);
    }
    /* Servers announce their HTTP port to each other, but not their HTTPS port. */
    struct explain *query = r->user;
    query->cluster = query->cluster != NULL ? query->cluster : handler_cluster(r);
    const struct reg_cluster_view *cluster = query->cluster;
    for (const struct reg_server *x = cluster->servers; x < cluster->servers + cluster->n; x++) {
        if (slice_ieq(check->node, slice_str(x->name)) && !reg_server_replaced(cluster, x) &&
            x->http_port != 0 && !r->server->local.https) {
            return base_url(r, host, x->http_port);
        }
    }
    out->fix = handler_printf(r, "%s Change the port if that node uses another one.", out->fix);
    return base_url(r, host, r->server->local.port);
}

/* The command reads the token and the certificates from the shell's environment. */
static const char *curl(struct api_req *r, const char *method, const char *base, struct slice path)
{
    static const char certificates[] =
        " ${CONSUL_CACERT:+--cacert \"$CONSUL_CACERT\"}"
        " ${CONSUL_CLIENT_CERT:+--cert \"$CONSUL_CLIENT_CERT\" --key \"$CONSUL_CLIENT_KEY\"}";
    const bool https = strncmp(base, "https", 5) == 0;
    const bool has_token = r->who != NULL && handler_sent_token(r);
    return handler_printf(
        r, "curl%s %s%s%s", method,
        remedy_quote(r, slice_str(handler_printf(r, "%s%.*s", base, SLICE_ARGS(path)))),
        https ? certificates : "", has_token ? " -H \"X-Consul-Token: $CONSUL_HTTP_TOKEN\"" : "");
}

const char *remedy_get(struct api_req *r, struct slice path)
{
    return curl(r, "", own_url(r), path);
}

static const char *curl_put(struct api_req *r, const char *path, const char *body)
{
    return handler_printf(r, "%s -d %s", curl(r, " -X PUT", own_url(r), slice_str(path)),
                          remedy_quote(r, slice_str(body)));
}

/* ---- checks ---- */

static struct slice check_name(const struct reg_check *check)
{
    return check->name.len > 0 ? check->name : check->check_id;
}

static const char *describe_recovery(struct api_req *r, const struct reg_check *check)
{
    struct buf *text = api_buf(r);
    buf_printf(text, "The instance is healthy %swhen check \"%.*s\" passes",
               reg_check_has_not_run(check) ? "" : "again ", SLICE_ARGS(check_name(check)));
    if (check->probe.success_before_passing > 1) {
        buf_printf(text, " %d times in a row", (int)check->probe.success_before_passing);
    }
    if (check->probe.kind == REG_PROBE_TTL) {
        buf_add_str(text, "; the application must update the check at least every ");
        duration_format(text, check->probe.ttl_ns);
    } else if (check->interval.len > 0 && !slice_is(check->interval, "0s")) {
        buf_printf(text, "; the check runs every %.*s", SLICE_ARGS(check->interval));
    }
    /* Shorten a duration such as "1h0m0s" to "1h". */
    while (buf_ok(text) && text->p[text->len - 2] == '0' &&
           (text->p[text->len - 3] == 'h' || text->p[text->len - 3] == 'm')) {
        text->len -= 2;
    }
    return handler_printf(r, "%.*s.", SLICE_ARGS(*text));
}

/* Splits a target of the form "host:port" or "host:port/service". Returns false for other forms. */
static bool split_target(struct slice target, struct slice *host, uint16_t *port)
{
    const char *slash = target.len == 0 ? NULL : memchr(target.p, '/', target.len);
    target.len = slash == NULL ? target.len : (size_t)(slash - target.p);
    return url_hostport_split(target, host, port, NULL) == 0;
}

/* A command for a loopback address can succeed on the reader's host although the check fails. */
static void note_loopback(struct api_req *r,
                          const struct reg_check *check,
                          struct slice host,
                          struct explain_result *out)
{
    if (url_is_loopback(host) && !reg_check_has_not_run(check)) {
        out->fix = handler_printf(
            r,
            "%s The check connects to %.*s, which is the server or agent that runs it. An "
            "application on another host must use its own address in the registration and the "
            "check. Run this command on the instance's node.",
            out->fix, SLICE_ARGS(host));
    }
}

static const char *connect_command(struct api_req *r,
                                   const struct reg_check *check,
                                   struct explain_result *out)
{
    struct slice host;
    uint16_t port;
    if (!split_target(check->probe.target, &host, &port)) {
        return "";
    }
    note_loopback(r, check, host, out);
    return handler_printf(r, "nc -vz%s %s %u", check->probe.kind == REG_PROBE_UDP ? "u" : "",
                          remedy_quote(r, host), (unsigned)port);
}

static void fix_probe(struct api_req *r, const struct reg_check *check, struct explain_result *out)
{
    struct buf *text = api_buf(r);
    struct url url;
    out->fix = describe_recovery(r, check);
    switch ((enum reg_probe_kind)check->probe.kind) {
        case REG_PROBE_HTTP:
            if (url_parse(check->probe.target, &url, NULL) == 0) {
                note_loopback(r, check, url.host, out);
            }
            url_show(text, check->probe.target);
            out->command = handler_printf(r, "curl -i %s", remedy_quote(r, buf_slice(text)));
            break;
        case REG_PROBE_TTL:
            buf_add_str(text, "/v1/agent/check/pass/");
            http_escape_path(text, check->check_id);
            out->command = curl(r, " -X PUT", agent_url(r, check, out), buf_slice(text));
            break;
        case REG_PROBE_TCP:
        case REG_PROBE_UDP:
        case REG_PROBE_GRPC:
        case REG_PROBE_H2PING:
            out->command = connect_command(r, check, out);
            break;
        case REG_PROBE_OS_SERVICE:
            out->command =
                handler_printf(r, "systemctl status %s", remedy_quote(r, check->probe.target));
            break;
        case REG_PROBE_NONE:
        case REG_PROBE_SCRIPT:
        case REG_PROBE_ALIAS:
        case REG_PROBE_DOCKER:
            break; /* the output of the check is the only information */
    }
}

/* No server runs @check: it follows a session, or its client sets the status. */
static void fix_external(struct api_req *r,
                         const struct reg_check *check,
                         struct explain_result *out)
{
    const char *node = json_quote(r, check->node);
    if (slice_is(check->type, "session") && slice_is(check->check_id, KUBE_EXPIRY_CHECK)) {
        out->fix =
            "The instances of this Kubernetes cluster have expired, because no sync has worked for "
            "the time in -expire-after. They return when a sync works again.";
        out->command = "rollcall kubernetes status";
        return;
    }
    if (slice_is(check->type, "session")) {
        out->fix = handler_printf(
            r,
            "The instance is healthy again when a session named \"%.*s\" exists on node %.*s. The "
            "application that held the session must create it again.",
            SLICE_ARGS(check->probe.target), SLICE_ARGS(check->node));
        out->command = curl_put(r, "/v1/session/create",
                                handler_printf(r, "{\"Node\":%s,\"Name\":%s}", node,
                                               json_quote(r, check->probe.target)));
        return;
    }
    if (slice_is(check->type, "kubernetes-readiness")) {
        out->fix =
            "The check follows the readiness of pods in Kubernetes. If they are ready, "
            "check the sync.";
        out->command = "rollcall kubernetes status";
        return;
    }
    out->fix = handler_printf(r,
                              "No server runs check \"%.*s\". The client that registered the check "
                              "must set its status to passing.",
                              SLICE_ARGS(check_name(check)));
    out->command = curl_put(
        r, "/v1/catalog/register",
        handler_printf(r,
                       "{\"Node\":%s,\"SkipNodeUpdate\":true,\"Check\":{\"CheckID\":%s,\"Name\":%s,"
                       "\"ServiceID\":%s,\"Status\":\"passing\"}}",
                       node, json_quote(r, check->check_id), json_quote(r, check->name),
                       json_quote(r, check->service_id)));
}

/* A client agent runs @check. The servers know its type, but not its target. */
static void fix_client_check(struct api_req *r,
                             const struct reg_check *check,
                             struct explain_result *out)
{
    const bool is_ttl = slice_is(check->type, "ttl");
    struct buf *path = api_buf(r);
    buf_add_str(path, is_ttl ? "/v1/agent/check/pass/" : "/v1/agent/checks");
    if (is_ttl) {
        http_escape_path(path, check->check_id);
    }
    out->fix =
        handler_printf(r, "%s The client agent of the instance %s.", describe_recovery(r, check),
                       is_ttl ? "waits for the application's heartbeats" : "runs the check");
    out->command = curl(r, is_ttl ? " -X PUT" : "", agent_url(r, check, out), buf_slice(path));
}

static void fix_client_agent(struct api_req *r, struct slice node, struct explain_result *out)
{
    out->fix = handler_printf(r,
                              "The instance is included again when the client agent on node %.*s "
                              "is running and can reach a server on port %u. If the node is "
                              "permanently gone, remove it.",
                              SLICE_ARGS(node), (unsigned)r->server->server_port);
    out->command = handler_printf(r, "rollcall force-leave %s", remedy_quote(r, node));
}

static void fix_node(struct api_req *r, struct slice node, struct explain_result *out)
{
    struct reg_service server;
    const struct acl *acl = reg_read_as(r->reader, NULL); /* agent/members shows this too */
    const bool is_server = reg_service_find(r->reader, node, SLICE_LIT("consul"), &server) &&
                           server.origin == REG_ORIGIN_SYSTEM;
    (void)reg_read_as(r->reader, acl);
    out->fix = handler_printf(r,
                              "The instance is included again when node %.*s %s. If the node is "
                              "permanently gone, remove it.",
                              SLICE_ARGS(node),
                              is_server ? "and its server are running" : "is reported alive");
    out->command = is_server ? handler_printf(r, "rollcall force-leave %s", remedy_quote(r, node))
                             : curl_put(r, "/v1/catalog/deregister",
                                        handler_printf(r, "{\"Node\":%s}", json_quote(r, node)));
}

static void fix_maintenance(struct api_req *r,
                            const struct reg_check *check,
                            struct explain_result *out)
{
    if (check->service_id.len > 0) {
        out->fix = "Disable maintenance mode for the instance.";
        out->command =
            handler_printf(r, "rollcall maint -disable -service=%s -node=%s -period=%s",
                           remedy_quote(r, check->service_id), remedy_quote(r, check->node),
                           remedy_quote(r, reg_maintenance_selector(check)));
    } else if (check->origin == REG_ORIGIN_CATALOG &&
               !slice_is(check->check_id, "_node_maintenance")) {
        out->fix = "Disable maintenance mode for the node.";
        out->command =
            curl_put(r, "/v1/catalog/deregister",
                     handler_printf(r, "{\"Node\":%s,\"CheckID\":%s}", json_quote(r, check->node),
                                    json_quote(r, check->check_id)));
    } else {
        out->fix = "Disable maintenance mode for the node.";
        out->command =
            handler_printf(r, "rollcall maint -disable -node=%s", remedy_quote(r, check->node));
    }
}

void remedy_for_check(struct api_req *r, struct explain_result *out)
{
    const struct reg_condition *c = &out->condition;
    const bool on_client = reg_node_is_client_agent(r->reader, c->by.node);
    if (c->state == REG_IS_AWAY && on_client) {
        fix_client_agent(r, c->by.node, out);
    } else if (c->state == REG_IS_AWAY) {
        fix_node(r, c->by.node, out);
    } else if (c->state == REG_IS_MAINTAINED) {
        fix_maintenance(r, &c->by, out);
    } else if (on_client && reg_origin_is_agent(c->by.origin)) {
        fix_client_check(r, &c->by, out);
    } else if (c->by.probe.kind == REG_PROBE_NONE) {
        fix_external(r, &c->by, out);
    } else {
        fix_probe(r, &c->by, out);
    }
}
