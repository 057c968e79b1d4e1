/* The agent's services: those that were registered at this node, through its own endpoints. Lists
 * show these; by its id what the cluster owns is found wherever it lives (cluster_owned.c). */
#include <stdio.h>

#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/client_address.h"
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/identity.h"
#include "api/json/content_hash.h"
#include "api/json/filter/filter_types.h"
#include "api/json/render.h"

/* ---- reading ---- */

void agent_services_find(struct api_req *r, struct api_resource *res)
{
    if (!handler_filter_ok(r, res, &filter_type_service)) {
        return;
    }
    if (own_is_by_host(r)) {
        res->index = reg_index(r->reader, REG_W_INSTANCES, slice_of(NULL, 0));
        handler_watch(res, REG_W_INSTANCES, slice_of(NULL, 0));
    } else {
        res->index = reg_index(r->reader, REG_W_NODE, handler_node(r));
        handler_watch(res, REG_W_AGENT, handler_node(r));
    }
}

void agent_services_render(struct api_req *r, struct buf *out)
{
    const struct filter *f = handler_filter(r, &filter_type_service, NULL);
    struct json j = json_to(out);
    struct own_services own;
    struct reg_service s;
    json_obj(&j);
    own_services(r, &own);
    while (own_services_next(&own, &s)) {
        s.id = own_said(&own, s.id);
        if (f == NULL || filter_match(f, &s)) {
            json_key_slice(&j, s.id);
            render_agent_service(&j, handler_datacenter(r), &s, slice_of(NULL, 0));
        }
    }
    reg_iter_end(&own.it);
    json_obj_end(&j);
}

void agent_service_find(struct api_req *r, struct api_resource *res)
{
    struct reg_service s;
    handler_watch(res, REG_W_AGENT, handler_node(r));
    /* A body that was waited for is not one for the next who waits with the same hash. */
    res->private_body = api_flag(r, "hash");
    if (owned_service(r, r->tail, &s)) {
        if (!api_find_allowed(res, api_denial_stored(r, ACL_SERVICE, s.name, ACL_READ))) {
            return;
        }
        if (!slice_ieq(s.node, handler_node(r))) {
            handler_watch(res, REG_W_AGENT, api_copy(r, s.node));
        }
        if (r->server->cluster_owned && !owned_is_of_client(r, &s)) {
            handler_watch(res, REG_W_INSTANCES, slice_of(NULL, 0)); /* its own may come anywhere */
        }
        res->index = content_hash_service(&s);
        return;
    }
    struct buf *text = api_buf(r);
    buf_add_str(text, "unknown service ID: ");
    buf_add_slice(text, r->tail);
    buf_add_char(text, '\0');
    res->status = 404;
    res->error = buf_ok(text) ? text->p : "unknown service ID";
}

void agent_service_render(struct api_req *r, struct buf *out)
{
    struct reg_service s;
    char hash[17];
    struct json j = json_to(out);
    if (!owned_service(r, r->tail, &s)) {
        return; /* within the same bracket it was there */
    }
    (void)snprintf(hash, sizeof hash, "%llx", (unsigned long long)content_hash_service(&s));
    render_agent_service(&j, handler_datacenter(r), &s, slice_str(hash));
    api_set_header(r, "X-Consul-Contenthash", slice_str(hash));
}

/* ---- registering ---- */

static bool wants_replaced(const struct api_req *r)
{
    struct slice v;
    return api_param(r, "replace-existing-checks", &v) && (v.len == 0 || slice_is(v, "true"));
}

/* What was sent, for the case that it has to be sent again. */
struct registration {
    struct reg_register c;
    unsigned sent;         /* how often */
    struct slice replaced; /* address of an entry that it replaces; empty: none */
};

/* Another host took an id after the look at it; or there are more checks to replace than one
 * command may. The bound is for others who go on adding such. */
static void on_registered(struct api_req *r, int status, const struct reg_result *result)
{
    enum { PARTS_MAX = 100000 };
    struct registration *sent = r->user;
    bool taken = status == 0 && result->status == E_BUSY;
    if (status == 0 && result->status == 0 && !result->ok && ++sent->sent < PARTS_MAX) {
        handler_register(r, &sent->c, on_registered);
        return;
    }
    if (status == 0 && result->status == 0 && sent->replaced.len > 0) {
        identity_log_replacement(&sent->c.service, sent->replaced);
    }
    if (!taken || !owned_moved(r, agent_service_register)) {
        handler_on_empty(r, status, result);
    }
}

void agent_service_register(struct api_req *r)
{
    struct define_service *d = api_alloc(r, sizeof *d);
    struct advice a = {.reap_min_ns = r->server->reap_min_ns};
    if (handler_refuse_duplicate_name(r) || !handler_decode(r, &define_service_request, d) ||
        !client_address_fill(r, d, &a)) {
        return;
    }
    d->name = d->name.len > 0 ? d->name : d->returned_name;
    struct decode_memory m = handler_memory(r);
    struct define_rules rules = {.scripts = r->server->scripts_remote};
    struct define_error e;
    struct reg_check *checks = NULL;
    struct reg_register c = {.flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS};
    handler_to_own_node(r, &c);
    if (define_agent_service(&m, &rules, d, &c.service, &checks, &c.n_checks, &e) != 0) {
        handler_refuse(r, &e);
        return;
    }
    if (owned_is(r, c.service.address)) {
        if (owned_behind(r, agent_service_register)) {
            return; /* it may have one by this id already, or not any more */
        }
        c.service.origin = REG_ORIGIN_CLUSTER;
    }
    const bool moves =
        r->server->client != NULL || (r->server->cluster_owned && c.service.address.len > 0);
    c.flags |= moves ? REG_REG_MOVE : 0;
    c.flags |= wants_replaced(r) ? REG_REG_REPLACE_CHECKS : 0;
    c.flags |= identity_is_unique(r, &c.service) ? REG_REG_UNIQUE_ID : 0;
    c.checks = checks;
    client_address_rewrite_checks(r, &c.service, checks, c.n_checks, &a);
    owned_tell_apart(r, &c, checks, &a);
    struct slice replaced;
    if (!authorize_change(r, authorize_agent_register(r, &c)) ||
        !authorize_change(r, identity_authorize_ids(r, &c, &replaced))) {
        return;
    }
    /* The servers may still reject the registration of a client agent. */
    api_log_as(r, r->server->client != NULL ? "Saved service" : "Synced service", "service",
               c.service.id);
    if (r->user == NULL) { /* else it was told */
        handler_tell_route_errors(r, &c.service);
        handler_advise_on(&a, &c);
        for (unsigned i = 0; c.service.origin == REG_ORIGIN_CLUSTER && i < c.n_checks; i++) {
            advise_far_target(&a, &checks[i], &c.service, handler_node(r));
        }
    }
    handler_tell_advice(r, &a);
    struct registration *sent = api_alloc(r, sizeof *sent);
    sent->c = c;
    sent->replaced = replaced;
    r->user = sent;
    handler_register(r, &c, on_registered);
}

static void on_deregistered(struct api_req *r, int status, const struct reg_result *result)
{
    bool nothing = status == 0 && result->status == 0 && !result->ok;
    if (status == 0 && result->status == 0 && result->ok && r->user != NULL) {
        identity_warn_of_removal(r->user);
    }
    if (!nothing || !owned_moved(r, agent_service_deregister)) {
        handler_on_empty(r, status, result);
    }
}

void agent_service_deregister(struct api_req *r)
{
    struct slice host;
    struct slice id = r->tail;
    if (owned_behind(r, agent_service_deregister)) {
        return;
    }
    if (!authorize_agent_service(r, &id, &host) || owned_ambiguous(r, r->tail, host, id)) {
        return;
    }
    if (host.len > 0) {
        struct reg_deregister c = {.node = host, .service_id = id};
        api_log_as(r, "Deregistered service", "service", id);
        r->user = identity_foreign_removal(r, host, id);
        handler_deregister(r, &c, on_deregistered);
    } else if (!owned_not_found(r, agent_service_deregister)) {
        handler_unknown_service(r, r->tail);
    }
}
