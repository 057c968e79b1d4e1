/* Evaluates the stages of explain.h for an instance, and describes the first stage that fails. */
#include <string.h>

#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "api/gateways/formats/formats.h"
#include "api/gateways/route_address.h"
#include "base/clock.h"
#include "base/net/host.h"
#include "base/net/url.h"
#include "base/text/labels.h"
#include "registry/acl/acl_rules.h"
#include "registry/catalog/warmup.h"
#include "registry/dns_settings.h"
#include "registry/history/history.h"
#include "registry/ports.h"
#include "registry/query/visibility.h"
#include "registry/routes/route_admission.h"
#include "registry/routes/route_pool.h"
#include "registry/zones/zone.h"

#define NO_ADDRESS "neither the instance nor its node has an address"

enum { ADDRESS_SHOWN_MAX = 128 };

/* ---- evaluation ---- */

/* Returns why the route of @entry waits, or else its previous objection. The routes come in the
 * order of @claims, whose search continues at *@next. */
static const char *explain_claim_objection(struct api_req *r,
                                           const struct claim_list *claims,
                                           unsigned *next,
                                           const struct explain_route *entry)
{
    while (route_is_active(r, &entry->route) && *next < claims->n) {
        const unsigned i = (*next)++;
        if (!slice_eq(claims->routes[i].id, entry->route.id) ||
            !slice_ieq(claims->routes[i].service, entry->route.service)) {
            continue;
        }
        if (claims->verdicts[i].state != CLAIM_WAITING) {
            break;
        }
        struct buf *text = api_buf(r);
        claim_list_describe(text, claims, i, r->acl);
        return handler_printf(r, "the route %.*s", SLICE_ARGS(buf_slice(text)));
    }
    return entry->objection;
}

void explain_load_gateways(struct explain *x)
{
    struct buf *routes = api_buf(x->r);
    struct explain_route each = {.objection = NULL};
    const struct route_table *table = route_table(x->r);
    const struct claim_list *claims = table != NULL ? &table->claims : &(struct claim_list){.n = 0};
    unsigned next = 0;
    struct reg_iter it;
    reg_routes(x->r->reader, &it, x->service);
    while (reg_routes_next(&it, &each.route)) {
        each.objection = route_is_active(x->r, &each.route)
                             ? route_decide(&each.route, format_find(x->format), &x->options).reason
                             : "the route is imported, and the setting route_imports is off";
        each.objection = explain_claim_objection(x->r, claims, &next, &each);
        buf_add(routes, &each, sizeof each);
    }
    reg_iter_end(&it);
    x->routes = (void *)routes->p;
    x->n_routes = (unsigned)(routes->len / sizeof each);

    /* Only the present state of gateways is known. */
    struct gateway_record *all = NULL;
    const unsigned n = reg_read_is_historical(x->r->reader) ? 0 : gateways_visible(x->r, &all);
    x->gateways = all;
    if (n > 0) {
        x->due = gateway_due_of(x->r->reader, clock_wall_ns());
    }
    for (unsigned i = 0; i < n; i++) {
        if (gateway_record_state(&all[i], x->due) != GATEWAY_CURRENT &&
            (x->gateway.len == 0 || slice_eq(x->gateway, all[i].name))) {
            all[x->n_gateways++] = all[i];
        }
    }
}

const struct explain_route *explain_first_alike(const struct explain *x,
                                                const struct explain_route *entry)
{
    const struct explain_route *same = x->routes;
    while (!slice_eq(same->route.subset, entry->route.subset) ||
           !slice_eq(same->route.port, entry->route.port) ||
           same->route.is_partial != entry->route.is_partial ||
           (entry->route.is_partial && !slice_eq(same->route.pool, entry->route.pool))) {
        same++;
    }
    return same;
}

static bool checks_exclude(const struct explain *x, const struct reg_service *s)
{
    const bool only_passing =
        x->interface != EXPLAIN_DNS || x->r->server->dns_settings->only_passing;
    struct reg_iter it;
    reg_host_checks(x->r->reader, &it, s);
    if (reg_checks_bar(&it, only_passing)) {
        return true;
    }
    reg_instance_checks(x->r->reader, &it, s->node, s->id);
    return reg_checks_bar(&it, only_passing);
}

static bool is_dns_label(struct slice name)
{
    return name.len <= LABELS_EACH_MAX && memchr(name.p, '.', name.len) == NULL;
}

/* Returns why a route does not lead to @s, or NULL. Sets @port to the port that the route uses. */
static const char *route_obstacle(const struct explain *x,
                                  const struct explain_route *entry,
                                  const struct reg_service *s,
                                  int32_t *port)
{
    const struct reg_route *route = &entry->route;
    *port = s->port;
    if (route->subset.len > 0 && !reg_list_has(s->tags, route->subset, false)) {
        return "the route requires a tag that the instance does not have (subset)";
    }
    if (route->port.len > 0 && !reg_ports_find(s, route->port, port)) {
        return "the instance does not have the named port that the route requires (port)";
    }
    if (route->is_partial && !route_pool_has(route->pool, s)) {
        return "the route is imported from the tags of other instances";
    }
    struct route_admission admission = route_admission_read(x->r->reader, s->name);
    if (!route_admits_instance(&admission, s)) {
        return "the service's routes lack a protection that the instance publishes; see "
               "/v1/routes/errors";
    }
    return entry->objection;
}

/* An instance needs a route with a usable address, and no gateway may still run a configuration
 * from before the last change of the instance or its health. */
static enum explain_stage gateway_stage(const struct explain *x, struct explain_result *out)
{
    struct route_backend backend = {.address = out->address, .port = out->service->port};
    enum explain_stage stage = route_backend_is_reachable(&backend) ? STAGE_ROUTE : STAGE_ADDRESS;
    for (unsigned i = 0; i < x->n_routes && stage != STAGE_RETURNED; i++) {
        const struct explain_route *entry = &x->routes[i];
        if (route_obstacle(x, entry, out->service, &backend.port) != NULL) {
            continue;
        }
        if (!route_backend_is_reachable(&backend)) {
            stage = stage >= STAGE_SPLIT ? stage : STAGE_ADDRESS;
        } else {
            const enum explain_stage reached = explain_selection_stage(&entry->selection, out);
            stage = reached > stage ? reached : stage;
        }
    }
    for (unsigned i = 0; i < x->n_gateways && stage == STAGE_RETURNED; i++) {
        uint64_t index;
        out->gateway = &x->gateways[i];
        if (slice_to_u64(out->gateway->raw[REPORT_INDEX], UINT64_MAX, &index) &&
            (index < out->condition.index || index < out->service->modify_index ||
             index < x->split_index)) {
            stage = STAGE_GATEWAY;
        }
    }
    return stage;
}

static enum explain_stage first_failed_stage(const struct explain *x, struct explain_result *out)
{
    const struct reg_service *s = out->service;
    uint8_t labels[LABELS_MAX + 1];
    if (checks_exclude(x, s) && !explain_is_last_resort(x, s)) {
        return out->condition.state == REG_IS_AWAY         ? STAGE_ALIVE
               : out->condition.state == REG_IS_MAINTAINED ? STAGE_MAINTENANCE
                                                           : STAGE_CHECKS;
    }
    if (x->tag.len > 0 && !reg_list_has(s->tags, x->tag, x->interface != EXPLAIN_GATEWAY)) {
        return STAGE_TAG;
    }
    if (!reg_instance_is_visible(x->acl, s->name, s->node)) {
        return STAGE_ACL;
    }
    if (x->interface == EXPLAIN_DNS &&
        (!is_dns_label(x->service) || labels_encode(out->address, labels, LABELS_MAX) == 0)) {
        return STAGE_ADDRESS;
    }
    return x->interface == EXPLAIN_GATEWAY ? gateway_stage(x, out)
                                           : explain_selection_stage(&x->selection, out);
}

struct explain_result explain_evaluate(const struct explain *x, const struct reg_service *s)
{
    struct explain_result out = {
        .service = s, .address = host_of(s->address), .fix = "", .command = ""};
    struct reg_node node;
    if ((out.address.len == 0 || x->zone_aware) && reg_node_find(x->r->reader, s->node, &node)) {
        out.address = out.address.len > 0 ? out.address : host_of(node.address);
        out.zone = zone_of_instance(s, &node);
    }
    reg_condition(x->r->reader, s, &out.condition);
    out.stage = first_failed_stage(x, &out);
    return out;
}

/* ---- descriptions ---- */

static void describe_stage(struct explain_result *out, const char *why, const char *fix)
{
    out->why = slice_str(why);
    out->fix = fix;
}

static void describe_tags(const struct explain *x, struct explain_result *out)
{
    struct buf *why = api_buf(x->r);
    struct slice tag;
    for (struct rd it = reg_list_iter(out->service->tags); reg_list_next(&it, &tag);) {
        buf_printf(why, "%s%.*s", why->len == 0 ? "the instance has the tags " : ", ",
                   SLICE_ARGS(tag));
    }
    out->why = why->len > 0 ? buf_slice(why) : SLICE_LIT("the instance has no tags");
    out->fix = handler_printf(
        x->r, "Query without the tag, or register the instance with the tag \"%.*s\"%s.",
        SLICE_ARGS(x->tag), x->interface == EXPLAIN_GATEWAY ? " (case-sensitive)" : "");
}

static void describe_denial(const struct explain *x, struct explain_result *out)
{
    const struct reg_service *s = out->service;
    const bool service_allowed = acl_may(x->acl, ACL_SERVICE, s->name, ACL_READ);
    const struct acl_rule rule = {.resource = service_allowed ? ACL_NODE : ACL_SERVICE,
                                  .name = service_allowed ? s->node : s->name,
                                  .access = ACL_READ};
    const char *lack = handler_printf(x->r, "lacks read permission on %s %.*s",
                                      acl_resource_name(rule.resource), SLICE_ARGS(rule.name));
    if (x->dns_problem != NULL) {
        /* A rule for the anonymous or default token would also apply to HTTP clients. */
        describe_stage(out, handler_printf(x->r, "DNS has no valid token and %s", lack),
                       x->dns_problem);
        out->command = "rollcall acl set-agent-token dns \"$DNS_TOKEN\"";
        return;
    }
    struct buf *text = api_buf(x->r);
    acl_rule_format(&rule, text);
    if (!service_allowed && !acl_may(x->acl, ACL_NODE, s->node, ACL_READ)) {
        buf_add_char(text, ' ');
        acl_rule_format(
            &(struct acl_rule){.resource = ACL_NODE, .name = s->node, .access = ACL_READ}, text);
    }
    describe_stage(out, handler_printf(x->r, "token \"%.*s\" %s", SLICE_ARGS(x->token_name), lack),
                   "Add this rule to a policy of that token.");
    out->command = handler_printf(x->r, "%.*s", SLICE_ARGS(*text));
}

static void describe_address(const struct explain *x, struct explain_result *out)
{
    if (x->interface == EXPLAIN_DNS && !is_dns_label(x->service)) {
        describe_stage(
            out, "DNS cannot resolve a service name that contains dots or is longer than 63 bytes",
            "Register the service with a name of letters, digits and \"-\", or use the HTTP API.");
    } else if (out->address.len == 0) {
        describe_stage(out, NO_ADDRESS, "Register the instance with an Address.");
    } else if (x->interface == EXPLAIN_GATEWAY && out->service->port <= 0) {
        describe_stage(out, "the instance has no port", "Register the instance with a Port.");
    } else {
        const int shown =
            out->address.len < ADDRESS_SHOWN_MAX ? (int)out->address.len : ADDRESS_SHOWN_MAX;
        describe_stage(
            out,
            handler_printf(x->r, "address \"%.*s\" is neither an IP address nor a host name", shown,
                           out->address.p),
            "Register the instance with an Address such as 10.0.0.5.");
    }
}

static void describe_route(const struct explain *x, struct explain_result *out)
{
    if (x->n_routes == 0) {
        describe_stage(
            out, "the service publishes no route",
            "Add a route to the service metadata, such as \"route-web\": \"GET /web/*\".");
        return;
    }
    int32_t port;
    const struct reg_route *route = &x->routes[0].route;
    describe_stage(out,
                   handler_printf(x->r, "route %.*s%s cannot be used: %s", SLICE_ARGS(route->path),
                                  route->match == ROUTE_PREFIX ? "*" : "",
                                  route_obstacle(x, &x->routes[0], out->service, &port)),
                   "Change the route, or the options that generate the gateway configuration.");
    out->command =
        handler_printf(x->r, "rollcall routes list -service=%s", remedy_quote(x->r, x->service));
}

static void describe_gateway(const struct explain *x, struct explain_result *out)
{
    const struct gateway_record *gateway = out->gateway;
    const enum gateway_state state = gateway_record_state(gateway, x->due);
    describe_stage(out,
                   handler_printf(x->r, "%.*s %s", SLICE_ARGS(gateway->name),
                                  gateways_problem(x->r, gateway, state)),
                   "Check that the gateway is running.");
    out->command = "rollcall routes gateways";
    if (state == GATEWAY_REFUSED) {
        out->fix =
            "Fix the error that the gateway reports. The gateway retries at the next change.";
    } else if (state == GATEWAY_WAITING) {
        out->fix =
            "The gateway applies the configuration after the delay. To apply it immediately, "
            "release the gateway.";
        out->command =
            handler_printf(x->r, "rollcall routes release %s", remedy_quote(x->r, gateway->name));
    }
}

static bool stage_is_local(struct slice address)
{
    return url_is_loopback(address) || slice_is(address, "0.0.0.0") || slice_is(address, "::");
}

static void describe_returned(const struct explain *x, struct explain_result *out)
{
    const unsigned step = reg_warmup_step(x->r->reader, out->service);
    if (out->address.len == 0) {
        describe_stage(out, "clients cannot connect: " NO_ADDRESS,
                       "Register the instance with an Address.");
    } else if (explain_is_last_resort(x, out->service)) {
        out->why = slice_str(handler_printf(x->r, "last resort, because no instance passes: %.*s",
                                            SLICE_ARGS(out->condition.why)));
        remedy_for_check(x->r, out);
    } else if (stage_is_local(out->address) && !stage_is_local(slice_str(x->r->server->address))) {
        describe_stage(
            out,
            handler_printf(x->r, "address %.*s is local, so each client connects to its own host",
                           SLICE_ARGS(out->address)),
            "Register the instance with an address that other hosts can reach.");
    } else if (x->interface != EXPLAIN_HTTP && step < WARMUP_STEPS) {
        describe_stage(out,
                       handler_printf(x->r, "warming up: the instance has %u/%d of its weight",
                                      step, (int)WARMUP_STEPS),
                       "No action is needed: the weight increases automatically.");
    }
}

void explain_describe(const struct explain *x, struct explain_result *out)
{
    if (out->stage <= STAGE_CHECKS) {
        out->why = out->condition.why;
        remedy_for_check(x->r, out);
        return;
    }
    static void (*const describers[])(const struct explain *x, struct explain_result *out) = {
        [STAGE_TAG] = describe_tags,          [STAGE_ACL] = describe_denial,
        [STAGE_ADDRESS] = describe_address,   [STAGE_ROUTE] = describe_route,
        [STAGE_GATEWAY] = describe_gateway,   [STAGE_RETURNED] = describe_returned,
        [STAGE_ZONE] = explain_describe_zone, [STAGE_SPLIT] = explain_describe_split};
    describers[out->stage](x, out);
}
