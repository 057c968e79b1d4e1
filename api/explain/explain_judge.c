/* First the verdicts, which are cheap and made for each instance; then the words, for those that
 * are shown. */
#include "api/explain/explain.h"

#include <string.h>

#include "api/console/gateways.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_render.h"
#include "api/history/author_name.h"
#include "base/clock.h"
#include "base/net/url.h"
#include "base/text/labels.h"
#include "registry/acl/acl_book.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_mode.h"
#include "registry/acl/visibility.h"
#include "registry/catalog/ports.h"
#include "registry/catalog/warmup.h"
#include "registry/history/changelog.h"
#include "registry/history/history.h"

/* ---- whose answer ---- */

/* The accessor of the token by which this server answers DNS. */
static struct slice explain_dns_accessor(struct api_req *r)
{
    char room[ACL_SECRET_MAX + 1];
    unsigned char hash[REG_ACL_HASH];
    struct reg_acl system;
    struct reg_acl token;
    const struct slice secret = acl_own_get(r->server->acl, ACL_OWN_DNS, room);
    if (secret.len == 0) {
        return SLICE_LIT(ACL_ANONYMOUS_ID);
    }
    if (!reg_acl_find(r->reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system)) {
        return slice_of(NULL, 0);
    }
    acl_secret_hash(system.secret, secret, hash);
    explicit_bzero(room, sizeof room);
    return reg_acl_find_secret(r->reader, hash, &token) ? token.id : slice_of(NULL, 0);
}

bool explain_rights(struct explain *x)
{
    struct api_req *r = x->r;
    struct slice accessor = {NULL, 0};
    struct reg_acl token;
    const bool asked = api_param(r, "accessor", &accessor) && accessor.len > 0;
    if (r->server->acl == NULL || (!asked && x->as != EXPLAIN_DNS)) {
        return true;
    }
    const struct acl_mode mode = acl_mode(r->reader, r->server->acl);
    if (!mode.on) {
        return true;
    }
    accessor = asked ? accessor : explain_dns_accessor(r);
    const bool known = reg_acl_find(r->reader, REG_ACL_TOKEN, accessor, &token);
    x->judges_rights = true;
    x->seer_name = !acl_may(r->acl, ACL_ACL, slice_of(NULL, 0), ACL_READ) ? SLICE_LIT("dns")
                   : known && token.description.len > 0                   ? token.description
                                                                          : accessor;
    x->seer = acl_of_accessor(r->reader, accessor, slice_str(r->server->datacenter), mode.allow,
                              clock_wall_ns());
    x->seer = x->seer != NULL ? x->seer : api_no_rights(r);
    return known || !asked;
}

/* ---- verdicts ---- */

static bool explain_bars(const struct explain *x, const struct reg_service *s)
{
    struct reg_iter it;
    reg_host_checks(x->r->reader, &it, s);
    if (reg_checks_bar(&it, x->only_passing)) {
        return true;
    }
    reg_instance_checks(x->r->reader, &it, s->node, s->id);
    return reg_checks_bar(&it, x->only_passing);
}

static enum explain_stage explain_stage_of(enum reg_state state)
{
    return state == REG_IS_AWAY         ? STAGE_ALIVE
           : state == REG_IS_MAINTAINED ? STAGE_MAINTENANCE
                                        : STAGE_CHECKS;
}

static struct slice explain_address(const struct explain *x, const struct reg_service *s)
{
    struct reg_node n;
    return s->address.len > 0                         ? s->address
           : reg_node_find(x->r->reader, s->node, &n) ? n.address
                                                      : slice_of(NULL, 0);
}

/* Can DNS be asked for the service, and tell where @s is? A name is one label there. */
static bool explain_is_in_dns(const struct explain *x, const struct reg_service *s)
{
    uint8_t labels[LABELS_MAX + 1];
    const struct slice address = explain_address(x, s);
    return x->service.len <= LABELS_EACH_MAX && memchr(x->service.p, '.', x->service.len) == NULL &&
           labels_encode(address, labels, LABELS_MAX) > 0;
}

bool explain_gateway(struct explain *x, struct slice name)
{
    struct api_req *r = x->r;
    struct buf *key = api_buf(r);
    struct reg_kv e;
    struct gateway_record g;
    buf_add_str(key, GATEWAY_PREFIX);
    buf_add_slice(key, name);
    const struct acl *as = reg_read_as(r->reader, NULL); /* reports are no keys of the caller */
    const bool known = acl_may(r->acl, ACL_SERVICE, name, ACL_READ) &&
                       reg_kv_find(r->reader, buf_slice(key), &e) && gateway_record_read(&e, &g);
    (void)reg_read_as(r->reader, as);
    x->gateway = known ? name : x->gateway;
    x->format = known ? slice_of(g.raw[REPORT_FORMAT].p + 1, g.raw[REPORT_FORMAT].len - 2) : name;
    return known || route_format_is_known(name);
}

static void explain_gather_routes(struct explain *x)
{
    struct buf *list = api_buf(x->r);
    struct reg_iter it;
    struct explain_route each;
    reg_routes(x->r->reader, &it, x->service);
    while (reg_routes_next(&it, &each.route)) {
        each.objection = route_render_objection(x->r, x->format, &each.route);
        buf_add(list, &each, sizeof each);
    }
    reg_iter_end(&it);
    x->routes = (const struct explain_route *)(const void *)list->p;
    x->n_routes = buf_ok(list) ? (unsigned)(list->len / sizeof each) : 0;
}

static void explain_gather_late(struct explain *x)
{
    const int64_t now_ns = clock_wall_ns();
    struct buf *list = api_buf(x->r);
    struct reg_iter it;
    struct gateway_record g;
    unsigned seen = 0;
    const struct acl *as = reg_read_as(x->r->reader, NULL); /* reports are no keys of the caller */
    reg_kvs(x->r->reader, &it, SLICE_LIT(GATEWAY_PREFIX), slice_of(NULL, 0));
    while (gateway_record_next(&it, &seen, now_ns, &g)) {
        if (gateway_record_state(&g, now_ns) != GATEWAY_CURRENT &&
            (x->gateway.len == 0 || slice_eq(x->gateway, g.name)) &&
            acl_may(x->r->acl, ACL_SERVICE, g.name, ACL_READ)) {
            buf_add(list, &g, sizeof g);
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(x->r->reader, as);
    x->late = (const struct gateway_record *)(const void *)list->p;
    x->n_late = buf_ok(list) ? (unsigned)(list->len / sizeof g) : 0;
}

void explain_gateways(struct explain *x)
{
    explain_gather_routes(x);
    if (!reg_read_is_historical(x->r->reader)) { /* of the past nothing is known of them */
        explain_gather_late(x);
    }
}

/* Why @route does not lead to @s, with its *@port; NULL: it does. */
static const char *explain_misses(const struct explain_route *e,
                                  const struct reg_service *s,
                                  int32_t *port)
{
    const struct reg_route *route = &e->route;
    *port = s->port;
    return route->subset.len > 0 && !reg_list_has(s->tags, route->subset, false)
               ? "the route requires a tag that the instance does not have (subset)"
           : route->port.len > 0 && !reg_ports_find(s, route->port, port)
               ? "the instance does not have the named port that the route requires (port)"
               : e->objection;
}

/* Looks for a route that leads to @s, and to which gateways can be told the way: the first stage
 * that none passes; STAGES: there is one. */
static enum explain_stage explain_judge_routes(const struct explain *x, const struct reg_service *s)
{
    struct route_backend b = {.address = explain_address(x, s), .port = s->port};
    enum explain_stage stage = route_backend_is_reachable(&b) ? STAGE_ROUTE : STAGE_TOLD;
    for (unsigned i = 0; i < x->n_routes; i++) {
        if (explain_misses(&x->routes[i], s, &b.port) == NULL) {
            if (route_backend_is_reachable(&b)) {
                return STAGES;
            }
            stage = STAGE_TOLD;
        }
    }
    return stage;
}

/* A gateway that still runs a configuration from before @s came to be in answers, or changed there;
 * NULL: there is none. */
static const struct gateway_record *explain_lagging(const struct explain *x,
                                                    const struct reg_service *s)
{
    struct reg_condition c;
    if (x->n_late == 0) {
        return NULL;
    }
    reg_condition(x->r->reader, s, &c);
    const uint64_t changed = c.index > s->modify_index ? c.index : s->modify_index;
    for (unsigned i = 0; i < x->n_late; i++) {
        uint64_t index = 0;
        if (handler_uint(x->late[i].raw[REPORT_INDEX], &index) && index < changed) {
            return &x->late[i];
        }
    }
    return NULL;
}

static enum explain_stage explain_judge_gateway(const struct explain *x,
                                                const struct reg_service *s)
{
    const enum explain_stage stage = explain_judge_routes(x, s);
    return stage == STAGES && explain_lagging(x, s) != NULL ? STAGE_GATEWAY : stage;
}

enum explain_stage explain_judge(const struct explain *x, const struct reg_service *s)
{
    if (explain_bars(x, s)) {
        struct reg_condition c;
        reg_condition(x->r->reader, s, &c);
        return explain_stage_of(c.state);
    }
    if (x->tag.len > 0 && !reg_list_has(s->tags, x->tag, x->as != EXPLAIN_GATEWAY)) {
        return STAGE_TAG;
    }
    if (x->judges_rights && !reg_instance_is_visible(x->seer, s->name, s->node)) {
        return STAGE_SEEN;
    }
    if (x->as == EXPLAIN_DNS && !explain_is_in_dns(x, s)) {
        return STAGE_TOLD;
    }
    return x->as == EXPLAIN_GATEWAY ? explain_judge_gateway(x, s) : STAGES;
}

/* ---- words ---- */

static void explain_tell_tags(const struct explain *x,
                              const struct reg_service *s,
                              struct explain_reason *out)
{
    struct rd it = reg_list_iter(s->tags);
    struct slice tag;
    const char *before = "the instance has the tags ";
    while (reg_list_next(&it, &tag)) {
        buf_add_str(out->why, before);
        buf_add_slice(out->why, tag);
        before = ", ";
    }
    buf_add_str(out->why, out->why->len == 0 ? "the instance has no tags" : "");
    buf_add_str(out->remedy.text,
                "Query without the tag, or register the instance with the tag \"");
    buf_add_slice(out->remedy.text, x->tag);
    buf_add_str(out->remedy.text, x->as == EXPLAIN_GATEWAY ? "\" (case-sensitive)." : "\".");
}

static void explain_tell_rights(const struct explain *x,
                                const struct reg_service *s,
                                struct explain_reason *out)
{
    const bool of_service = !acl_may(x->seer, ACL_SERVICE, s->name, ACL_READ);
    struct buf *rule = out->remedy.command;
    buf_printf(out->why, "token \"%.*s\" lacks read permission on %s %.*s", (int)x->seer_name.len,
               x->seer_name.len == 0 ? "" : x->seer_name.p, of_service ? "service" : "node",
               (int)(of_service ? s->name.len : s->node.len), of_service ? s->name.p : s->node.p);
    buf_add_str(out->remedy.text, "Add this rule to a policy of that token.");
    buf_add_str(rule, of_service ? "service \"" : "node \"");
    buf_add_slice(rule, of_service ? s->name : s->node);
    buf_add_str(rule, "\" { policy = \"read\" }");
}

static void explain_tell_address(const struct explain *x,
                                 const struct reg_service *s,
                                 struct explain_reason *out)
{
    const struct slice address = explain_address(x, s);
    if (x->as == EXPLAIN_DNS &&
        (x->service.len > LABELS_EACH_MAX || memchr(x->service.p, '.', x->service.len) != NULL)) {
        buf_add_str(
            out->why,
            "DNS cannot resolve a service name that contains dots or is longer than 63 bytes");
        buf_add_str(
            out->remedy.text,
            "Register the service with a name of letters, digits and \"-\", or use the HTTP API.");
    } else if (address.len == 0) {
        buf_add_str(out->why, "neither the instance nor its node has an address");
        buf_add_str(out->remedy.text, "Register the instance with an Address.");
    } else if (x->as == EXPLAIN_GATEWAY && s->port <= 0) {
        buf_add_str(out->why, "the instance has no port");
        buf_add_str(out->remedy.text, "Register the instance with a Port.");
    } else {
        buf_printf(out->why, "address \"%.*s\" is neither an IP address nor a host name",
                   (int)(address.len < 128 ? address.len : 128), address.p);
        buf_add_str(out->remedy.text, "Register the instance with an Address such as 10.0.0.5.");
    }
}

static void explain_tell_route(const struct explain *x,
                               const struct reg_service *s,
                               struct explain_reason *out)
{
    if (x->n_routes == 0) {
        buf_add_str(out->why, "the service publishes no route");
        buf_add_str(out->remedy.text,
                    "Add a route to the service metadata, such as \"route-web\": \"GET /web/*\".");
        return;
    }
    int32_t port;
    const struct reg_route *route = &x->routes[0].route;
    buf_add_str(out->why, "route ");
    buf_add_slice(out->why, route->path);
    buf_add_str(out->why,
                route->match == ROUTE_PREFIX ? "* cannot be used: " : " cannot be used: ");
    buf_add_str(out->why, explain_misses(&x->routes[0], s, &port));
    buf_add_str(out->remedy.text,
                "Change the route, or the options that generate the gateway configuration.");
    buf_add_str(out->remedy.command, "rollcall routes list -service=");
    remedy_word(out->remedy.command, x->service);
}

static void explain_tell_gateway(const struct explain *x,
                                 const struct reg_service *s,
                                 struct explain_reason *out)
{
    const struct gateway_record *g = explain_lagging(x, s);
    if (g == NULL) {
        return;
    }
    const enum gateway_state state = gateway_record_state(g, clock_wall_ns());
    buf_add_slice(out->why, g->name);
    buf_add_str(out->why, " ");
    gateways_tell_fault(g, clock_wall_ns(), out->why);
    if (state == GATEWAY_WAITING) {
        buf_add_str(out->remedy.text,
                    "The gateway applies the configuration after the delay. To apply it "
                    "immediately, release the gateway.");
        buf_add_str(out->remedy.command, "rollcall routes release ");
        remedy_word(out->remedy.command, g->name);
        return;
    }
    buf_add_str(
        out->remedy.text,
        state == GATEWAY_REFUSED
            ? "Fix the error that the gateway reports. The gateway retries at the next change."
            : "Check that the gateway is running.");
    buf_add_str(out->remedy.command, "rollcall routes gateways");
}

static bool explain_is_here(struct slice address)
{
    return url_is_loopback(address) || slice_is(address, "0.0.0.0") || slice_is(address, "::");
}

/* It is in the answer, and clients may wonder all the same. */
static void explain_tell_doubt(const struct explain *x,
                               const struct reg_service *s,
                               struct explain_reason *out)
{
    const struct slice address = explain_address(x, s);
    const unsigned step = reg_warmup_step(x->r->reader, s);
    if (address.len == 0) {
        buf_add_str(out->why,
                    "clients cannot connect: neither the instance nor its node has an address");
        buf_add_str(out->remedy.text, "Register the instance with an Address.");
    } else if (explain_is_here(address) && !explain_is_here(slice_str(x->r->server->address))) {
        buf_printf(out->why, "address %.*s is local, so each client connects to its own host",
                   (int)address.len, address.p);
        buf_add_str(out->remedy.text,
                    "Register the instance with an address that other hosts can reach.");
    } else if (x->as != EXPLAIN_HTTP && step < WARMUP_STEPS) {
        buf_printf(out->why, "warming up: the instance has %u/%d of its weight", step,
                   (int)WARMUP_STEPS);
        buf_add_str(out->remedy.text, "No action is needed: the weight increases automatically.");
    }
}

/* Who says so, unless a prober does. */
static void explain_add_author(const struct explain *x, const struct reg_check *c, struct buf *out)
{
    struct reg_change change;
    if (c->probe.kind == REG_PROBE_NONE && reg_check_since(x->r->reader, c, &change)) {
        buf_add_slice(out, author_name(x->r, &change.by));
    }
}

void explain_tell(const struct explain *x,
                  const struct reg_service *s,
                  enum explain_stage stage,
                  struct explain_reason *out)
{
    struct reg_condition c;
    reg_condition(x->r->reader, s, &c);
    *out = (struct explain_reason){.why = api_buf(x->r),
                                   .by = api_buf(x->r),
                                   .remedy = {api_buf(x->r), api_buf(x->r)},
                                   .since_ms = reg_condition_since(x->r->reader, &c),
                                   .state = c.state};
    switch (stage) {
        case STAGE_ALIVE:
        case STAGE_MAINTENANCE:
        case STAGE_CHECKS:
            buf_add_slice(out->why, c.why);
            explain_add_author(x, &c.by, out->by);
            remedy_for_check(x->r, s, &c, &out->remedy);
            return;
        case STAGE_TAG:
            explain_tell_tags(x, s, out);
            break;
        case STAGE_SEEN:
            explain_tell_rights(x, s, out);
            break;
        case STAGE_TOLD:
            explain_tell_address(x, s, out);
            break;
        case STAGE_ROUTE:
            explain_tell_route(x, s, out);
            break;
        case STAGE_GATEWAY:
            explain_tell_gateway(x, s, out);
            break;
        case STAGE_REGISTERED:
        case STAGES:
            explain_tell_doubt(x, s, out);
            return;
    }
    out->since_ms = reg_time_of(x->r->reader, s->modify_index);
}
