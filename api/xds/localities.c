/* Clients ignore the weights of endpoints, and their cost grows with the square of the localities.
 * The endpoints of equal weight therefore share a locality, which has the sum of their weights.
 *
 * The localities of a priority are numbered by falling size. Go and Java reconnect to an endpoint
 * whose locality changes, and this order keeps most endpoints in the first one.
 *
 * Endpoints are sorted by a hash of their address. All agents then write the same bytes, and any
 * prefix is a fair sample. */
#include "api/xds/localities.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/hash.h"
#include "base/vector.h"

struct locality {
    const struct xds_endpoint *first;
    size_t count;
};

static int number_order(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static struct slice endpoint_ip(const struct xds_endpoint *endpoint)
{
    return slice_of((const char *)endpoint->ip.bytes, endpoint->ip.len);
}

static int address_order(const struct xds_endpoint *a, const struct xds_endpoint *b)
{
    if (a->hash != b->hash) {
        return number_order(a->hash, b->hash);
    }
    return a->port != b->port ? a->port - b->port : slice_cmp(endpoint_ip(a), endpoint_ip(b));
}

static int endpoint_order_by_address(const void *left, const void *right)
{
    const struct xds_endpoint *a = left;
    const struct xds_endpoint *b = right;
    const int order = address_order(a, b);
    return order != 0 ? order : number_order(a->tier, b->tier);
}

static int endpoint_order_by_tier(const void *left, const void *right)
{
    const struct xds_endpoint *a = left;
    const struct xds_endpoint *b = right;
    return a->tier != b->tier ? number_order(a->tier, b->tier) : address_order(a, b);
}

static int endpoint_order_by_weight(const void *left, const void *right)
{
    const struct xds_endpoint *a = left;
    const struct xds_endpoint *b = right;
    return a->tier == b->tier && a->weight != b->weight ? number_order(b->weight, a->weight)
                                                        : endpoint_order_by_tier(a, b);
}

static int locality_order(const void *left, const void *right)
{
    const struct locality *a = left;
    const struct locality *b = right;
    return a->first->tier == b->first->tier && a->count != b->count
               ? number_order(b->count, a->count)
               : endpoint_order_by_weight(a->first, b->first);
}

/* Merges the endpoints that have the same address. The lowest tier takes precedence. Returns the
 * new count. */
static size_t endpoints_merge(struct xds_endpoint *endpoints, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const uint64_t seed = hash64_mix(HASH64_INIT + endpoints[i].port);
        endpoints[i].hash = hash64_mix(hash64(seed, endpoint_ip(&endpoints[i])));
    }
    qsort(endpoints, count, sizeof *endpoints, endpoint_order_by_address);
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || address_order(&endpoints[kept - 1], &endpoints[i]) != 0) {
            endpoints[kept++] = endpoints[i];
        } else if (endpoints[kept - 1].tier == endpoints[i].tier) {
            endpoints[kept - 1].weight += endpoints[i].weight;
        }
    }
    return kept;
}

void xds_localities_vacate(struct xds_localities *out, unsigned priority, unsigned count)
{
    out->n_used = MAX(out->n_used, count);
    for (unsigned number = count; number < MIN(out->n_used, count + XDS_VACANCIES_MAX); number++) {
        xds_body_add_vacancy(out->vacancies, priority, number);
    }
}

static void localities_write(struct xds_localities *out, const struct locality *list, size_t count)
{
    unsigned priority = 0;
    unsigned number = 0;
    for (size_t i = 0; i < count; i++) {
        const struct xds_endpoint *first = list[i].first;
        const uint32_t weight = first->weight * (uint32_t)list[i].count;
        const size_t start = xds_body_begin_locality(out->body, priority, number++, weight);
        for (size_t k = 0; k < list[i].count; k++) {
            xds_body_add_endpoint(out->body, first[k].ip, first[k].port);
        }
        xds_body_end_locality(out->body, start);
        if (i + 1 == count || list[i + 1].first->tier != first->tier) {
            xds_localities_vacate(out, priority++, number);
            number = 0;
        }
    }
}

unsigned xds_localities_encode(struct xds_localities *out,
                               struct xds_endpoint *endpoints,
                               size_t count)
{
    count = endpoints_merge(endpoints, count);
    if (count > XDS_ENDPOINTS_MAX) {
        qsort(endpoints, count, sizeof *endpoints, endpoint_order_by_tier);
        count = XDS_ENDPOINTS_MAX;
    }
    qsort(endpoints, count, sizeof *endpoints, endpoint_order_by_weight);
    VECTOR(struct locality) list = {0};
    for (size_t i = 0; i < count && buf_ok(out->body); i++) {
        const struct xds_endpoint *at = &endpoints[i];
        const struct locality next = {.first = at, .count = 1};
        if (i > 0 && at[-1].tier == at->tier && at[-1].weight == at->weight) {
            list.items[list.len - 1].count++;
        } else if (!vector_push(&list, &next)) {
            out->body->failed = true;
        }
    }
    if (list.len > 0) {
        qsort(list.items, list.len, sizeof *list.items, locality_order);
    }
    localities_write(out, list.items, list.len);
    vector_fini(&list);
    return (unsigned)count;
}
