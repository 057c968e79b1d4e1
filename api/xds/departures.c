/* An update builds the next state beside the previous one. It adds the departures in the order of
 * their importance, so the limit drops the oldest ones. */
#include "api/xds/departures.h"

#include "base/hash.h"

static struct slice address_bytes(const struct xds_address *address)
{
    return slice_of((const char *)address->ip.bytes, address->ip.len);
}

struct xds_address xds_address_of(struct ip ip, uint16_t port)
{
    struct xds_address address = {.ip = ip, .port = port};
    address.hash = hash64_mix(hash64(hash64_mix(HASH64_INIT + port), address_bytes(&address)));
    return address;
}

int xds_address_compare(const struct xds_address *a, const struct xds_address *b)
{
    if (a->hash != b->hash) {
        return a->hash < b->hash ? -1 : 1;
    }
    if (a->port != b->port) {
        return a->port - b->port;
    }
    return slice_cmp(address_bytes(a), address_bytes(b));
}

static int address_order(const void *left, const void *right)
{
    return xds_address_compare(left, right);
}

/* Sorts @addresses, and removes repetitions. */
static void addresses_sort(struct xds_addresses *addresses)
{
    struct xds_address *items = addresses->list.items;
    if (addresses->list.len == 0) {
        return;
    }
    qsort(items, addresses->list.len, sizeof *items, address_order);
    size_t kept = 1;
    for (size_t i = 1; i < addresses->list.len; i++) {
        if (xds_address_compare(&items[kept - 1], &items[i]) != 0) {
            items[kept++] = items[i];
        }
    }
    addresses->list.len = kept;
}

static bool addresses_contain(const struct xds_addresses *sorted, const struct xds_address *address)
{
    return sorted->list.len > 0 && bsearch(address, sorted->list.items, sorted->list.len,
                                           sizeof *address, address_order) != NULL;
}

/* Adds @address unless it passes, is listed or exceeds the limit. Returns false without memory. */
static bool xds_departures_add(struct xds_departures *departures,
                               const struct xds_address *address,
                               uint64_t since_s)
{
    if (departures->recent.len == XDS_DEPARTURES_MAX ||
        addresses_contain(&departures->passing, address)) {
        return true;
    }
    for (size_t i = 0; i < departures->recent.len; i++) {
        if (xds_address_compare(&departures->recent.items[i].address, address) == 0) {
            return true;
        }
    }
    const struct xds_departure departure = {.address = *address, .since_s = since_s};
    return vector_push(&departures->recent, &departure);
}

bool xds_departures_update(struct xds_departures *departures,
                           struct xds_addresses *passing,
                           const struct xds_addresses *former,
                           uint64_t now_s)
{
    struct xds_departures next = {.passing = *passing};
    bool has_memory = true;
    *passing = (struct xds_addresses){0};
    addresses_sort(&next.passing);
    for (size_t i = 0; has_memory && i < departures->passing.list.len; i++) {
        has_memory = xds_departures_add(&next, &departures->passing.list.items[i], now_s);
    }
    for (size_t i = 0; has_memory && i < departures->recent.len; i++) {
        const struct xds_departure *earlier = &departures->recent.items[i];
        if (now_s - earlier->since_s < XDS_DEPARTURE_RETENTION_S) {
            has_memory = xds_departures_add(&next, &earlier->address, earlier->since_s);
        }
    }
    for (size_t i = 0; has_memory && i < former->list.len; i++) {
        has_memory = xds_departures_add(&next, &former->list.items[i], now_s);
    }
    if (!has_memory) {
        xds_departures_fini(&next);
        return false;
    }
    xds_departures_fini(departures);
    *departures = next;
    return true;
}

size_t xds_departures_size(const struct xds_departures *departures)
{
    return departures->passing.list.capacity * sizeof(struct xds_address) +
           departures->recent.capacity * sizeof(struct xds_departure);
}

void xds_departures_fini(struct xds_departures *departures)
{
    vector_fini(&departures->passing.list);
    vector_fini(&departures->recent);
}
