/* Maintenance is a critical check that nobody probes (docs/internals/consul.md 3.5): `_node_maintenance`
 * or `_service_maintenance:<id>`, its reason in Notes. Switching on what is on, or off what is off,
 * changes nothing.
 *
 * "This node" is the caller's host, where its agent would be in Consul. If the cluster has
 * instances at the caller's address, these are meant, one after the other, by
 * `_node_maintenance:<id>`; else this server, and what lives and dies with it. */
#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/handlers.h"
#include "registry/catalog/maintenance.h"
#include "registry/client_agent.h"

/* ?enable= as a boolean. False: the request was answered. */
static bool wanted(struct api_req *r, bool *enable)
{
    struct slice v;
    if (!api_param(r, "enable", &v)) {
        api_reply_error(r, 400, "Missing value for enable: add ?enable=true or ?enable=false");
        return false;
    }
    if (!handler_bool(v, enable)) {
        api_reply_error(r, 400, "Invalid value for enable: \"%.*s\"",
                        v.len > 128 ? 128 : (int)v.len, v.len == 0 ? "" : v.p);
        return false;
    }
    return true;
}

/* What is wanted; r->user. */
struct wish {
    struct slice service; /* the id as the caller says it; empty: this server's node */
    const char *check;    /* id of the check; of a service's its beginning, the service's follows */
    const char *name;     /* of the check */
    const char *otherwise; /* the reason if none was given */
    bool enable;
    bool warned;
    bool of_host;   /* for all instances of the caller's host: @service is one of them ... */
    struct rd rest; /* ... and these come next, each id behind its length */
};

static void set_maintenance(struct api_req *r);

/* Go on with the next instance of the caller's host; false: there is none. */
static bool take_next(struct api_req *r, struct wish *w)
{
    if (rd_left(&w->rest) == 0) {
        return false;
    }
    w->service = rd_bytes(&w->rest);
    r->repeats = 0;
    return true;
}

static void on_set(struct api_req *r, int status, const struct reg_result *result)
{
    struct wish *w = r->user;
    bool nothing =
        status == 0 && (result->status == E_NOTFOUND || (result->status == 0 && !result->ok));
    if (nothing && owned_moved(r, set_maintenance)) {
        return;
    }
    if (status == 0 && (nothing || result->status == 0) && take_next(r, w)) {
        set_maintenance(r);
    } else {
        handler_on_empty(r, status, result);
    }
}

static void maintenance_put(struct api_req *r, struct reg_check *c, struct slice host)
{
    const struct wish *w = r->user;
    if (!api_param(r, "reason", &c->notes) || c->notes.len == 0) {
        c->notes = slice_str(w->otherwise);
    }
    c->name = slice_str(w->name);
    c->status = SLICE_LIT("critical");
    c->type = SLICE_LIT("maintenance");
    c->origin = REG_ORIGIN_AGENT;
    c->probe.kind = REG_PROBE_NONE;
    struct reg_register reg = {
        .flags = REG_REG_CHECK_SERVICE, .node.name = host, .checks = c, .n_checks = 1};
    if (slice_ieq(host, handler_node(r))) {
        handler_to_own_node(r, &reg);
    }
    api_log_as(r, "Entered maintenance mode", "check", c->check_id);
    handler_register(r, &reg, on_set);
}

/* Returns true if enabling maintenance must replace @check, which has its ID. A restored Consul
 * snapshot has such checks without an owner, and `services import` first registers a TTL check.
 * A period of x/maintenance can end earlier, and the state machine moves it to another ID. */
static bool maintenance_is_placeholder(const struct reg_check *check)
{
    return check->probe.kind == REG_PROBE_TTL || check->origin == REG_ORIGIN_CATALOG ||
           reg_maintenance_until(check) != 0 || reg_maintenance_period(check).len > 0;
}

/* Adds a warning if the instance stays in maintenance without the check @ended, or else if that
 * check is a period of x/maintenance. */
static void maintenance_warn_of_others(struct api_req *r,
                                       struct slice host,
                                       const struct reg_check *ended)
{
    struct wish *w = r->user;
    struct reg_iter it;
    struct reg_check other;
    reg_instance_checks(r->reader, &it, host, ended->service_id);
    while (!w->warned && reg_checks_next(&it, &other)) {
        if (reg_maintenance_period(&other).len > 0 && !slice_eq(other.check_id, ended->check_id)) {
            w->warned = true;
            api_set_header(r, "X-Definition-Warnings",
                           SLICE_LIT("the instance stays in maintenance, because it has another "
                                     "period: end that in the console or with /v1/x/maintenance"));
        }
    }
    reg_iter_end(&it);
    if (!w->warned && reg_check_find(r->reader, host, ended->check_id, &other) &&
        reg_maintenance_period(&other).len > 0) {
        w->warned = true;
        api_set_header(r, "X-Definition-Warnings",
                       SLICE_LIT("this ends a maintenance period that was started in the console or "
                                 "with /v1/x/maintenance"));
    }
}

/* Make the check exist or not, on this node or where its service lives. False: the request is under
 * way or answered; true: all is so already. */
static bool maintenance_is_set(struct api_req *r, const struct wish *w)
{
    struct slice id = w->service;
    struct slice host = handler_node(r);
    if (id.len > 0 && (!authorize_agent_service(r, &id, &host) ||
                       (!w->of_host && owned_ambiguous(r, w->service, host, id)))) {
        return false;
    }
    if (host.len == 0) {
        if (!w->of_host && !owned_not_found(r, set_maintenance)) {
            handler_unknown_service(r, id);
        }
        return w->of_host; /* it has gone meanwhile */
    }
    struct buf *check_id = api_buf(r);
    buf_add_str(check_id, w->check);
    buf_add_slice(check_id, id);
    struct reg_check c = {.check_id = buf_slice(check_id), .service_id = id};
    struct reg_check was;
    reg_read_begin(r->reader);
    bool is = reg_check_find(r->reader, host, c.check_id, &was) &&
              !(w->enable && maintenance_is_placeholder(&was));
    if (!w->enable) {
        maintenance_warn_of_others(r, host, &c);
    }
    reg_read_end(r->reader);
    if (is == w->enable) {
        return true;
    }
    if (w->enable) {
        maintenance_put(r, &c, host);
    } else {
        struct reg_deregister d = {.node = host, .check_id = c.check_id};
        api_log_as(r, "Left maintenance mode", "check", c.check_id);
        handler_deregister(r, &d, on_set);
    }
    return false;
}

static void set_maintenance(struct api_req *r)
{
    struct wish *w = r->user;
    while (maintenance_is_set(r, w)) {
        if (!take_next(r, w)) {
            api_reply_empty(r);
            return;
        }
    }
}

/* Returns true if @then runs after the store has caught up. A client agent must know of maintenance
 * that the console has just changed, but it also works without servers. */
static bool maintenance_awaits_store(struct api_req *r, api_call_fn then)
{
    struct reg_client *client = r->server->client;
    if (client == NULL || r->repeats > 0 || !client->status(client).connected) {
        return owned_behind(r, then);
    }
    r->repeats++;
    api_try_fresh(r, then);
    return true;
}

void agent_node_maintenance(struct api_req *r)
{
    if (handler_refuse_duplicate_name(r) || maintenance_awaits_store(r, agent_node_maintenance)) {
        return;
    }
    struct wish *w = api_alloc(r, sizeof *w);
    *w = (struct wish){
        .check = "_node_maintenance",
        .name = "Node Maintenance Mode",
        .otherwise =
            "Maintenance mode is enabled for this node, but no reason was provided. This "
            "is a default message."};
    r->user = w;
    struct slice ids;
    if (!wanted(r, &w->enable) || !owned_ids_of_client(r, &ids)) {
        return;
    }
    w->rest = rd_of(ids);
    w->of_host = take_next(r, w);
    if (w->of_host) {
        w->check = "_node_maintenance:";
    } else if (api_allowed(r, ACL_NODE, handler_node(r), ACL_WRITE)) {
        owned_tell_host(r);
    } else {
        return;
    }
    set_maintenance(r);
}

void agent_service_maintenance(struct api_req *r)
{
    struct wish *w = api_alloc(r, sizeof *w);
    *w = (struct wish){
        .service = r->tail,
        .check = "_service_maintenance:",
        .name = "Service Maintenance Mode",
        .otherwise =
            "Maintenance mode is enabled for this service, but no reason was provided. "
            "This is a default message."};
    r->user = w;
    if (r->tail.len == 0) {
        api_reply_error(r, 400, "Missing service ID");
    } else if (wanted(r, &w->enable) && !maintenance_awaits_store(r, set_maintenance)) {
        set_maintenance(r);
    }
}
