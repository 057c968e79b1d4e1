#include "api/agent/listing.h"

#include "api/endpoints/common.h"
#include "api/endpoints/ownership.h"
#include "base/hash.h"
#include "registry/query/visibility.h"

bool listing_is_by_host(struct api_req *r)
{
    return r->server->lists_by_host && ownership_is_cluster_address(r, api_client(r));
}

bool listing_awaits_store(struct api_req *r, api_call_fn then)
{
    const bool waits = listing_is_by_host(r) && ownership_may_lag(r);
    if (waits) {
        ownership_try_barrier(r, then);
    }
    return waits;
}

void listing_begin(struct api_req *r, struct listing *listing)
{
    listing->host = listing_is_by_host(r) ? api_client(r) : slice_of(NULL, 0);
    listing->node = handler_node(r);
    listing->skips_own = false;
    listing->keys = (struct hash_map){0};
    listing->has_receivers = listing->host.len == 0 && reg_received_any(r->reader);
    reg_received_begin(r->reader, &listing->received, handler_node(r));
    if (listing->host.len > 0) {
        reg_owned_at(r->reader, &listing->it, listing->host);
    } else {
        reg_node_services(r->reader, &listing->it, handler_node(r));
    }
}

static bool listing_omits(const struct listing *listing, const struct reg_service *own)
{
    return listing->has_receivers && reg_receiver_of(listing->it.rd, own).len > 0;
}

bool listing_omits_check(const struct listing *listing, const struct reg_check *check)
{
    struct reg_service own;
    return listing->has_receivers && check->service_id.len > 0 &&
           slice_ieq(check->node, listing->node) &&
           reg_service_find(listing->it.rd, check->node, check->service_id, &own) &&
           listing_omits(listing, &own);
}

static bool listing_selects(void *arg, struct slice node, const struct reg_service *service)
{
    const struct listing *listing = arg;
    (void)node;
    return listing->host.len > 0
               ? service->origin == REG_ORIGIN_CLUSTER
               : reg_origin_is_agent(service->origin) && !listing_omits(listing, service);
}

/* With reg_read_select(), an instance outside the list does not count as hidden by ACLs. */
static bool listing_next_own(struct listing *listing, struct reg_service *service)
{
    bool found = false;
    reg_read_select(listing->it.rd, listing_selects, listing);
    while (!found && reg_instances_next_on_any_node(&listing->it, service)) {
        found = listing_selects(listing, service->node, service);
    }
    reg_read_select(listing->it.rd, NULL, NULL);
    return found;
}

/* An ID is a key in the response, so an instance on this node hides a received one. */
static bool listing_next_received(struct listing *listing, struct reg_service *service)
{
    struct reg_service own;
    while (listing->has_receivers && reg_received_next(&listing->received, service)) {
        if (!reg_service_find(listing->it.rd, listing->node, service->id, &own) ||
            listing_omits(listing, &own)) {
            return true;
        }
    }
    return false;
}

bool listing_next(struct listing *listing, struct reg_service *service)
{
    listing->skips_own = listing->skips_own || !listing_next_own(listing, service);
    return !listing->skips_own || listing_next_received(listing, service);
}

void listing_end(struct listing *listing)
{
    reg_received_end(&listing->received);
    reg_iter_end(&listing->it);
    hash_map_fini(&listing->keys);
}

bool listing_claim_key(struct listing *listing, struct slice id)
{
    return !listing->skips_own || hash_map_put(&listing->keys, hash64(HASH64_INIT, id), 0) ||
           listing->keys.failed;
}

struct slice listing_id(const struct listing *listing, struct slice id)
{
    return listing->host.len > 0 ? shared_id_plain(id, listing->host) : id;
}
