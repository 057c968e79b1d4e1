#include "api/endpoints/ownership.h"

#include "api/endpoints/common.h"
#include "base/net/url.h"

/* ---- Addresses ---- */

/* A loopback address means a different machine on each server, unless the servers use one too. */
bool ownership_is_cluster_address(const struct api_req *r, struct slice address)
{
    const struct slice own = slice_str(r->server->address == NULL ? "" : r->server->address);
    const bool is_local = slice_ieq(address, own) || slice_ieq(address, handler_node(r)) ||
                          slice_ieq(address, SLICE_LIT("localhost")) ||
                          (url_is_loopback(address) && !url_is_loopback(own));
    return r->server->cluster_owned && address.len > 0 && !is_local;
}

/* 127.0.0.1 is local even if the servers use other loopback addresses, because the kernel chooses
 * it as the source of every connection to them. */
bool ownership_is_remote_client(const struct api_req *r, struct slice client)
{
    return ownership_is_cluster_address(r, client) && !slice_is(client, "127.0.0.1");
}

bool ownership_is_at_client(struct api_req *r, const struct reg_service *service)
{
    return service->origin == REG_ORIGIN_CLUSTER && reg_same_ip(service->address, api_client(r));
}

struct resolver_caller ownership_caller(struct api_req *r)
{
    const bool cluster_owned = r->server->cluster_owned;
    return (struct resolver_caller){.node = handler_node(r),
                                    .address = cluster_owned ? api_client(r) : slice_of(NULL, 0),
                                    .acl = r->acl,
                                    .is_write = r->method != API_GET,
                                    .cluster_owned = cluster_owned};
}

/* ---- Requests that name a node ---- */

/* Each server registers the service "consul" on its node. */
static bool ownership_runs_server(struct reg_reader *reader, struct slice node)
{
    struct reg_service service;
    return reg_service_find(reader, node, SLICE_LIT("consul"), &service) &&
           service.origin == REG_ORIGIN_SYSTEM;
}

bool ownership_is_server_node(struct api_req *r, struct slice node)
{
    if (!r->server->cluster_owned) {
        return false;
    }
    reg_read_begin(r->reader);
    const bool is_server = ownership_runs_server(r->reader, node);
    reg_read_end(r->reader);
    return is_server;
}

void ownership_locate_service(struct api_req *r,
                              struct slice *node,
                              struct slice id,
                              struct slice address)
{
    if (!r->server->cluster_owned) {
        return;
    }
    struct reg_service service;
    reg_read_begin(r->reader);
    if (reg_owned_find_nearest(r->reader, *node, id, address, &service) &&
        !slice_ieq(service.node, *node) &&
        (address.len == 0 || slice_eq(address, service.address))) {
        *node = api_copy(r, service.node);
    }
    reg_read_end(r->reader);
}

void ownership_locate_check(struct api_req *r, struct slice *node, struct slice check_id)
{
    if (!r->server->cluster_owned) {
        return;
    }
    struct reg_check check;
    reg_read_begin(r->reader);
    if (!reg_check_find(r->reader, *node, check_id, &check) &&
        ownership_runs_server(r->reader, *node) &&
        reg_owned_find_check(r->reader, check_id, r->acl, &check)) {
        *node = api_copy(r, check.node);
    }
    reg_read_end(r->reader);
}

/* ---- The read barrier ---- */

bool ownership_may_lag(const struct api_req *r)
{
    return r->server->cluster_owned && !r->has_passed_barrier && !api_is_fresh(r);
}

void ownership_await_barrier(struct api_req *r, api_call_fn then)
{
    r->has_passed_barrier = true;
    api_await_fresh(r, false, then);
}

void ownership_try_barrier(struct api_req *r, api_call_fn then)
{
    r->has_passed_barrier = true;
    api_try_fresh(r, then);
}
