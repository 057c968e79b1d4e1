/* GET /v1/agent/services, /v1/agent/service/ and /v1/agent/checks. */
#include <stdio.h>
#include <string.h>

#include "api/agent/handlers.h"
#include "api/agent/listing.h"
#include "api/agent/live_checks.h"
#include "api/endpoints/common.h"
#include "api/endpoints/ownership.h"
#include "api/json/content_hash.h"
#include "api/json/filter/filter_types.h"
#include "api/json/render.h"
#include "registry/catalog/imported_check.h"
#include "registry/catalog/maintenance.h"
#include "registry/query/visibility.h"

/* ---- The list of instances ---- */

void agent_services_find(struct api_req *r, struct api_resource *res)
{
    if (!handler_filter_ok(r, res, &filter_type_service)) {
        return;
    }
    if (listing_is_by_host(r)) {
        res->index = reg_index(r->reader, REG_W_INSTANCES, slice_of(NULL, 0));
        handler_watch(res, REG_W_INSTANCES, slice_of(NULL, 0));
    } else {
        res->index = reg_index(r->reader, REG_W_NODE, handler_node(r));
        handler_watch(res, REG_W_AGENT, handler_node(r));
        if (reg_received_any(r->reader)) {
            handler_watch(res, REG_W_INSTANCES, slice_of(NULL, 0));
        }
    }
}

void agent_services_render(struct api_req *r, struct buf *out)
{
    const struct filter *filter = handler_filter(r, &filter_type_service, NULL);
    struct json j = json_to(out);
    struct listing listing;
    struct reg_service service;
    json_obj(&j);
    listing_begin(r, &listing);
    while (listing_next(&listing, &service)) {
        service.id = listing_id(&listing, service.id);
        if ((filter == NULL || filter_match(filter, &service)) &&
            listing_claim_key(&listing, service.id)) {
            json_key_slice(&j, service.id);
            render_agent_service(&j, handler_datacenter(r), &service, slice_of(NULL, 0));
        }
    }
    listing_end(&listing);
    json_obj_end(&j);
}

/* ---- One instance ---- */

static void agent_service_not_found(struct api_req *r, struct api_resource *res)
{
    struct buf *text = api_buf(r);
    buf_add_str(text, "unknown service ID: ");
    buf_add_slice(text, r->tail);
    buf_add_char(text, '\0');
    res->status = 404;
    res->error = buf_ok(text) ? text->p : "unknown service ID";
}

/* Leaves the instance in r->user for the render function, which runs in the same transaction. */
void agent_service_find(struct api_req *r, struct api_resource *res)
{
    handler_watch(res, REG_W_AGENT, handler_node(r));
    /* The response to a blocking query would be wrong for the next query with the same hash. */
    res->private_body = api_flag(r, "hash");

    const struct resolver_caller caller = ownership_caller(r);
    struct reg_service *service = api_alloc(r, sizeof *service);
    (void)reg_read_as(r->reader, NULL); /* an unreadable instance returns 403, not 404 */
    if (resolver_find_service(r->reader, &caller, r->tail, service, NULL) == TARGET_MISSING) {
        agent_service_not_found(r, res);
        return;
    }
    if (!api_find_allowed(res, api_denial_stored(r, ACL_SERVICE, service->name, ACL_READ))) {
        return;
    }
    if (!slice_ieq(service->node, handler_node(r))) {
        handler_watch(res, REG_W_AGENT, api_copy(r, service->node));
    }
    if (r->server->cluster_owned && !ownership_is_at_client(r, service)) {
        /* The caller's host may register the ID through any server. */
        handler_watch(res, REG_W_INSTANCES, slice_of(NULL, 0));
    }
    res->index = content_hash_service(service);
    r->user = service;
}

void agent_service_render(struct api_req *r, struct buf *out)
{
    const struct reg_service *service = r->user;
    struct json j = json_to(out);
    char hash[17];
    (void)snprintf(hash, sizeof hash, "%llx", (unsigned long long)content_hash_service(service));
    render_agent_service(&j, handler_datacenter(r), service, slice_str(hash));
    api_set_header(r, "X-Consul-Contenthash", slice_str(hash));
}

/* ---- The list of checks ---- */

/* r->user points to it while the list is rendered. */
struct check_list {
    struct reg_probe_req live;
    const struct filter *filter; /* may be NULL */
};

/* Writes the checks of @it, and ends it. Returns true if ACLs have hidden a check. */
static bool agent_checks_write(struct api_req *r,
                               struct listing *listing,
                               struct reg_iter *it,
                               struct json *j)
{
    const struct check_list *list = r->user;
    struct reg_check check;
    bool has_hidden = false;
    while (reg_checks_next(it, &check)) {
        struct reg_check own;
        const bool is_shadowed = listing->skips_own && /* an ID is a key in the response */
                                 reg_check_find(r->reader, listing->node, check.check_id, &own) &&
                                 !listing_omits_check(listing, &own);
        if (is_shadowed || listing_omits_check(listing, &check) ||
            !reg_check_is_local(r->reader, &check) || reg_check_lacks_definition(&check)) {
            continue;
        }
        if (!reg_check_is_visible_on_any_node(r->acl, &check)) {
            has_hidden = true;
            continue;
        }
        live_checks_apply(r, &list->live, &check);
        check.check_id = listing_id(listing, check.check_id);
        check.service_id = listing_id(listing, check.service_id);
        if ((list->filter == NULL || filter_match(list->filter, &check)) &&
            listing_claim_key(listing, check.check_id)) {
            json_key_slice(j, check.check_id);
            render_check(j, &check, true);
        }
    }
    reg_iter_end(it);
    return has_hidden;
}

static void agent_checks_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct listing listing;
    struct reg_iter checks;
    bool has_hidden = false;
    (void)reg_read_as(r->reader, NULL); /* agent_checks_write() applies the agent's weaker rule */
    json_obj(&j);
    listing_begin(r, &listing);
    if (listing.host.len == 0) {
        reg_node_checks(r->reader, &checks, handler_node(r)); /* this includes the node checks */
        has_hidden = agent_checks_write(r, &listing, &checks, &j);
        listing.skips_own = true;
    }
    for (struct reg_service service; listing_next(&listing, &service);) {
        reg_instance_checks(r->reader, &checks, service.node, service.id);
        has_hidden = agent_checks_write(r, &listing, &checks, &j) || has_hidden;
    }
    listing_end(&listing);
    json_obj_end(&j);
    if (has_hidden && !r->who->anonymous) {
        api_set_header(r, "X-Consul-Results-Filtered-By-Acls", SLICE_LIT("true"));
    }
}

static bool agent_checks_exist(struct api_req *r)
{
    struct reg_iter it;
    struct reg_check check;
    bool found = false;
    reg_read_begin(r->reader);
    reg_node_checks(r->reader, &it, handler_node(r));
    while (!found && reg_checks_next(&it, &check)) {
        found = reg_check_is_local(r->reader, &check);
    }
    reg_iter_end(&it);
    reg_read_end(r->reader);
    return found;
}

/* Returns the text of a 400 for the filter's @error, or NULL. Consul always reports a syntax error,
 * which starts with a position such as "1:2". It reports an unknown field only if there is a check
 * to filter, and then omits the prefix. */
static const char *agent_checks_filter_error(struct api_req *r, const char *error)
{
    const char *reason = error + strlen(HANDLER_FILTER_PREFIX);
    if (*reason >= '1' && *reason <= '9') {
        return error;
    }
    return agent_checks_exist(r) ? reason : NULL;
}

static void on_live_checks(struct api_req *r, struct reg_probe_req *live)
{
    const char *error;
    struct check_list *list = api_alloc(r, sizeof *list);
    list->live = *live;
    list->filter = handler_filter(r, &filter_type_check, &error);
    error = error == NULL ? NULL : agent_checks_filter_error(r, error);
    if (error != NULL) {
        api_reply_error(r, 400, "%s", error);
        return;
    }
    live_checks_sort(&list->live);
    r->user = list;
    api_reply_render(r, agent_checks_render);
}

void agent_checks_get(struct api_req *r)
{
    if (!listing_awaits_store(r, agent_checks_get)) {
        live_checks_request(r, on_live_checks);
    }
}
