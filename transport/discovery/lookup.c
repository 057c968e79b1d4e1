/* The selection from too many addresses is a reservoir sample. */
#include "transport/discovery/lookup.h"

#include <string.h>

#include "base/rand.h"

void discovery_result_add(struct discovery_result *result, const struct discovery_address *address)
{
    for (unsigned i = 0; i < result->count; i++) {
        const struct discovery_address *other = &result->addresses[i];
        if (other->port == address->port && strcmp(other->ip, address->ip) == 0) {
            return;
        }
    }
    result->found++;
    if (result->count < DISCOVERY_ADDRESSES_MAX) {
        result->addresses[result->count++] = *address;
        return;
    }
    uint32_t slot;
    rand_bytes(&slot, sizeof slot);
    slot %= result->found;
    if (slot < DISCOVERY_ADDRESSES_MAX) {
        result->addresses[slot] = *address;
    }
    if (result->status == 0) {
        result->status = err_set(&result->why, E_TOOBIG,
                                 "there are more than %d addresses, so each attempt uses a random "
                                 "selection; list only the servers",
                                 DISCOVERY_ADDRESSES_MAX);
    }
}
