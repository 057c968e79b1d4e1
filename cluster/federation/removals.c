/* An encoded list has a u64 key and a u64 time for each removal. */
#include "cluster/federation/removals.h"

#include "base/hash.h"

uint64_t wan_server_key(const struct reg_wan_server *server)
{
    const uint64_t datacenter = hash64_mix(hash64(HASH64_INIT, slice_str(server->datacenter)));
    return hash64(datacenter, slice_str(server->name));
}

void wan_removals_add(struct wan_removals *removals, struct wan_removal removal)
{
    struct wan_removal *replaced = NULL;
    bool is_known = false;
    for (unsigned i = 0; !is_known && i < removals->count; i++) {
        struct wan_removal *item = &removals->items[i];
        is_known = item->server == removal.server;
        if (is_known || replaced == NULL || item->at_ms < replaced->at_ms) {
            replaced = item;
        }
    }
    if (!is_known && removals->count < WAN_REMOVALS_MAX) {
        removals->items[removals->count++] = removal;
    } else if (replaced != NULL && replaced->at_ms < removal.at_ms) {
        *replaced = removal;
    }
}

bool wan_removals_contain(const struct wan_removals *removals, uint64_t server)
{
    for (unsigned i = 0; i < removals->count; i++) {
        if (removals->items[i].server == server) {
            return true;
        }
    }
    return false;
}

uint64_t wan_removals_take(struct wan_removals *removals, uint64_t server)
{
    for (unsigned i = 0; i < removals->count; i++) {
        const struct wan_removal found = removals->items[i];
        if (found.server == server) {
            removals->items[i] = removals->items[--removals->count];
            return found.at_ms;
        }
    }
    return 0;
}

void wan_removals_encode(struct buf *out, const struct wan_removals *removals)
{
    for (unsigned i = 0; i < removals->count; i++) {
        buf_put_u64(out, removals->items[i].server);
        buf_put_u64(out, removals->items[i].at_ms);
    }
}

bool wan_removal_next(struct rd *in, struct wan_removal *out)
{
    if (rd_left(in) < 2 * sizeof(uint64_t)) {
        return false;
    }
    out->server = rd_u64(in);
    out->at_ms = rd_u64(in) & INT64_MAX;
    return true;
}
