/* A sentence and a command for each kind of check. */
#include "api/explain/remedy.h"

#include <string.h>

#include "base/duration.h"
#include "base/net/http_client.h"
#include "base/net/url.h"
#include "base/text/json.h"

enum { HERE_MAX = 600 /* bytes of what ?here= may say */ };

/* ---- commands ---- */

void remedy_word(struct buf *b, struct slice s)
{
    buf_add_char(b, '\'');
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] == '\'') {
            buf_add_str(b, "'\\''");
        } else {
            buf_add_char(b, (unsigned char)s.p[i] < ' ' ? ' ' : s.p[i]);
        }
    }
    buf_add_char(b, '\'');
}

/* Is it an address that needs no quotes, and begins as one? */
static bool remedy_is_url(struct slice s)
{
    if (s.len > HERE_MAX ||
        (!slice_starts(s, SLICE_LIT("http://")) && !slice_starts(s, SLICE_LIT("https://")))) {
        return false;
    }
    for (size_t i = 0; i < s.len; i++) {
        const char c = slice_lower(s.p[i]);
        if (!(c >= 'a' && c <= 'z') && !(c >= '0' && c <= '9') &&
            (c == '\0' || strchr("-._~:/[]%", c) == NULL)) {
            return false;
        }
    }
    return true;
}

/* Where the caller said that it reaches this server; else as a shell on this machine does. */
static void remedy_here(const struct api_req *r, struct buf *b)
{
    const struct api_here *here = &r->server->here;
    const char *host = here->host == NULL ? "127.0.0.1" : here->host;
    struct slice said;
    if (api_param(r, "here", &said) && remedy_is_url(said)) {
        buf_add_slice(b, said);
    } else {
        buf_printf(b, strchr(host, ':') != NULL ? "%s://[%s]:%u" : "%s://%s:%u",
                   here->https ? "https" : "http", host, (unsigned)here->port);
    }
}

static void remedy_curl_at(const struct api_req *r,
                           struct buf *b,
                           const char *method,
                           struct slice server,
                           const char *path)
{
    buf_printf(b, "curl%s%s '", method == NULL ? "" : " -X ", method == NULL ? "" : method);
    buf_add_slice(b, server);
    buf_printf(b, "%s'", path);
    if (slice_starts(server, SLICE_LIT("https"))) {
        buf_add_str(b, " ${CONSUL_CACERT:+--cacert \"$CONSUL_CACERT\"}");
    }
    if (r->who != NULL && r->token.len > 0) {
        buf_add_str(b, " -H \"X-Consul-Token: $CONSUL_HTTP_TOKEN\"");
    }
}

void remedy_curl(struct api_req *r, struct buf *b, const char *method, const char *path)
{
    struct buf *here = api_buf(r);
    remedy_here(r, here);
    remedy_curl_at(r, b, method, buf_slice(here), path);
}

/* Where @c may be spoken of. What belongs to the cluster any server knows, all else the agent of
 * its node alone. Where that has no address for others it takes a shell on its machine, and @text
 * says so. */
static struct slice remedy_agent(struct api_req *r, const struct reg_check *c, struct buf *text)
{
    const struct api_here *here = &r->server->here;
    const char *host = here->host == NULL ? "127.0.0.1" : here->host;
    struct buf *b = api_buf(r);
    struct reg_node n;
    struct reg_service s;
    if (slice_ieq(c->node, slice_str(r->server->node)) ||
        (reg_service_find(r->reader, c->node, c->service_id, &s) &&
         s.origin == REG_ORIGIN_CLUSTER)) {
        remedy_here(r, b);
        return buf_slice(b);
    }
    if (strcmp(host, "127.0.0.1") == 0 || strcmp(host, "::1") == 0 ||
        !reg_node_find(r->reader, c->node, &n) || n.address.len == 0) {
        buf_add_str(text, " Run this command on node ");
        buf_add_slice(text, c->node);
        buf_add_char(text, '.');
        n.address = slice_str(host);
    }
    const bool v6 = memchr(n.address.p, ':', n.address.len) != NULL;
    buf_printf(b, v6 ? "%s://[%.*s]:%u" : "%s://%.*s:%u", here->https ? "https" : "http",
               (int)n.address.len, n.address.p, (unsigned)here->port);
    return buf_slice(b);
}

void remedy_body(struct buf *b, struct slice json)
{
    buf_add_str(b, " -d ");
    remedy_word(b, json);
}

/* PUT @path with the members @name[i]: @value[i]. */
static void remedy_put(struct api_req *r,
                       struct buf *b,
                       const char *path,
                       const char *const names[],
                       const struct slice values[],
                       unsigned n)
{
    struct buf *body = api_buf(r);
    struct json j = json_to(body);
    json_obj(&j);
    for (unsigned i = 0; i < n; i++) {
        json_key(&j, names[i]);
        json_str(&j, values[i]);
    }
    json_obj_end(&j);
    remedy_curl(r, b, "PUT", path);
    remedy_body(b, buf_slice(body));
}

/* ---- what each kind of check needs ---- */

/* Removes trailing zero units from the duration that ends @text: "1h0m0s" becomes "1h". */
static void remedy_trim_duration(struct buf *text)
{
    while (buf_ok(text) && text->len > 3 && text->p[text->len - 2] == '0' &&
           (text->p[text->len - 3] == 'h' || text->p[text->len - 3] == 'm')) {
        text->len -= 2;
    }
}

static void remedy_when_passes(const struct reg_check *c, struct buf *text)
{
    buf_add_str(text, "The instance is healthy again when check \"");
    buf_add_slice(text, c->name.len > 0 ? c->name : c->check_id);
    buf_add_str(text, "\" passes");
    if (c->probe.success_before_passing > 1) {
        buf_printf(text, " %d times in a row", (int)c->probe.success_before_passing);
    }
    if (c->probe.kind == REG_PROBE_TTL) {
        buf_add_str(text, "; the application must update the check at least every ");
        duration_format(text, c->probe.ttl_ns);
        remedy_trim_duration(text);
    } else if (c->interval.len > 0 && !slice_is(c->interval, "0s")) {
        buf_add_str(text, "; the check runs every ");
        buf_add_slice(text, c->interval);
        remedy_trim_duration(text);
    }
    buf_add_str(text, ".");
}

static void remedy_for_session(struct api_req *r, const struct reg_check *c, struct remedy *out)
{
    static const char *const names[] = {"Node", "Name"};
    buf_add_str(out->text, "The instance is healthy again when a session named \"");
    buf_add_slice(out->text, c->probe.target);
    buf_add_str(out->text, "\" exists on node ");
    buf_add_slice(out->text, c->node);
    buf_add_str(out->text, ". The application that held the session must create it again.");
    remedy_put(r, out->command, "/v1/session/create", names,
               (const struct slice[]){c->node, c->probe.target}, 2);
}

/* Nobody probes it: who registered it says how it is. */
static void remedy_for_reported(struct api_req *r, const struct reg_check *c, struct remedy *out)
{
    struct buf *body = api_buf(r);
    struct json j = json_to(body);
    buf_add_str(out->text, "No server runs check \"");
    buf_add_slice(out->text, c->name.len > 0 ? c->name : c->check_id);
    buf_add_str(out->text,
                "\". The client that registered the check must set its status to passing.");
    json_obj(&j);
    json_put_str(&j, "Node", c->node);
    json_put_bool(&j, "SkipNodeUpdate", true);
    json_key(&j, "Check");
    json_obj(&j);
    json_put_str(&j, "CheckID", c->check_id);
    json_put_str(&j, "Name", c->name);
    json_put_str(&j, "ServiceID", c->service_id);
    json_put_cstr(&j, "Status", "passing");
    json_obj_end(&j);
    json_obj_end(&j);
    remedy_curl(r, out->command, "PUT", "/v1/catalog/register");
    remedy_body(out->command, buf_slice(body));
}

static void remedy_for_address(const struct reg_check *c, struct remedy *out)
{
    struct slice host;
    uint16_t port;
    struct slice target = c->probe.target;
    const char *slash = target.len == 0 ? NULL : memchr(target.p, '/', target.len);
    target.len = slash == NULL ? target.len : (size_t)(slash - target.p);
    if (url_hostport_split(target, &host, &port, NULL) == 0) {
        buf_printf(out->command, "nc -vz%s ", c->probe.kind == REG_PROBE_UDP ? "u" : "");
        remedy_word(out->command, host);
        buf_printf(out->command, " %u", (unsigned)port);
    }
}

static void remedy_for_probe(struct api_req *r, const struct reg_check *c, struct remedy *out)
{
    struct buf *b = api_buf(r);
    if (c->probe.kind == REG_PROBE_NONE && slice_is(c->type, "session")) {
        remedy_for_session(r, c, out);
        return;
    }
    if (c->probe.kind == REG_PROBE_NONE) {
        remedy_for_reported(r, c, out);
        return;
    }
    remedy_when_passes(c, out->text);
    switch ((enum reg_probe_kind)c->probe.kind) {
        case REG_PROBE_HTTP:
            url_show(b, c->probe.target);
            buf_add_str(out->command, "curl -i ");
            remedy_word(out->command, buf_slice(b));
            break;
        case REG_PROBE_TTL:
            buf_add_str(b, "/v1/agent/check/pass/");
            http_escape_path(b, c->check_id);
            buf_add_char(b, '\0');
            remedy_curl_at(r, out->command, "PUT", remedy_agent(r, c, out->text),
                           buf_ok(b) ? b->p : "");
            break;
        case REG_PROBE_TCP:
        case REG_PROBE_UDP:
        case REG_PROBE_GRPC:
        case REG_PROBE_H2PING:
            remedy_for_address(c, out);
            break;
        case REG_PROBE_OS_SERVICE:
            buf_add_str(out->command, "systemctl status ");
            remedy_word(out->command, c->probe.target);
            break;
        case REG_PROBE_NONE:
        case REG_PROBE_SCRIPT:
        case REG_PROBE_ALIAS:
        case REG_PROBE_DOCKER:
            break; /* what the check says is all that there is */
    }
}

/* ---- what is above checks ---- */

static void remedy_for_machine(struct api_req *r, const struct reg_service *s, struct remedy *out)
{
    static const char *const names[] = {"Node"};
    struct reg_service server;
    const struct acl *as = reg_read_as(r->reader, NULL); /* agent/members shows this, too */
    const bool is_server = reg_service_find(r->reader, s->node, SLICE_LIT("consul"), &server) &&
                           server.origin == REG_ORIGIN_SYSTEM;
    (void)reg_read_as(r->reader, as);
    buf_add_str(out->text, "The instance is included again when node ");
    buf_add_slice(out->text, s->node);
    buf_add_str(out->text, is_server ? " and its server are running" : " is reported alive");
    buf_add_str(out->text, ". If the node is permanently gone, remove it.");
    if (is_server) {
        buf_add_str(out->command, "rollcall force-leave ");
        remedy_word(out->command, s->node);
    } else {
        remedy_put(r, out->command, "/v1/catalog/deregister", names,
                   (const struct slice[]){s->node}, 1);
    }
}

/* An agent's own is for the agent to end; only it knows which node is meant. */
static void remedy_for_maintenance(struct api_req *r, const struct reg_check *c, struct remedy *out)
{
    static const char *const names[] = {"Node", "CheckID"};
    if (c->service_id.len > 0) {
        struct buf *body = api_buf(r);
        struct json j = json_to(body);
        buf_add_str(out->text, "Disable maintenance mode for the instance.");
        json_obj(&j);
        json_put_str(&j, "Service", c->service_name);
        json_key(&j, "IDs");
        json_arr(&j);
        json_str(&j, c->service_id);
        json_arr_end(&j);
        json_put_bool(&j, "Enable", false);
        json_obj_end(&j);
        remedy_curl(r, out->command, "PUT", "/v1/x/maintenance");
        remedy_body(out->command, buf_slice(body));
        return;
    }
    buf_add_str(out->text, "Disable maintenance mode for the node");
    if (c->origin == REG_ORIGIN_CATALOG) {
        buf_add_str(out->text, ".");
        remedy_put(r, out->command, "/v1/catalog/deregister", names,
                   (const struct slice[]){c->node, c->check_id}, 2);
    } else {
        buf_printf(out->text, " through the agent API of %.*s.", (int)c->node.len, c->node.p);
        buf_add_str(out->command, "rollcall maint -disable -http-addr=");
        remedy_word(out->command, remedy_agent(r, c, out->text));
    }
}

void remedy_for_check(struct api_req *r,
                      const struct reg_service *s,
                      const struct reg_condition *c,
                      struct remedy *out)
{
    switch (c->state) {
        case REG_IS_AWAY:
            remedy_for_machine(r, s, out);
            break;
        case REG_IS_MAINTAINED:
            remedy_for_maintenance(r, &c->by, out);
            break;
        case REG_IS_CRITICAL:
        case REG_IS_WARNING:
            remedy_for_probe(r, &c->by, out);
            break;
        case REG_IS_PASSING:
        case REG_STATES:
            break;
    }
}
