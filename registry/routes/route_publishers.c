/* Keeps an instance_index for each of the large services whose routes were merged last. */
#include "registry/routes/route_publishers.h"

#include "base/hash.h"
#include "registry/recent_log.h"
#include "registry/routes/route_publish.h"
#include "registry/routes/routes_private.h"

/* A merge reads at most 65,536 instances (READ_MAX in route_merge.c). */
enum { INDEXED_MIN = 64, INDEXED_MAX = 65536 };

void route_publishers_summarize(const struct reg_service *instance, uint64_t values[3])
{
    values[PUBLISHED_HASH] = route_published(instance);
    values[PUBLISHED_INDEX] = instance->create_index;
    values[PUBLISHED_TAGS] = hash64(0, instance->tags.raw);
}

static void publishers_summarize(void *arg, const struct reg_service *instance, uint64_t values[3])
{
    (void)arg;
    route_publishers_summarize(instance, values);
}

static void publishers_release(struct publishing_service *service)
{
    instance_index_fini(&service->index);
    service->prefix.len = 0;
    service->used_index = 0;
}

/* Returns the slot of @prefix, or else the least recently used one. */
static struct publishing_service *publishers_slot(struct reg *r, struct slice prefix)
{
    struct publishing_service *services = r->routes->publishers.services;
    struct publishing_service *oldest = services;
    for (size_t i = 0; i < ROUTE_PUBLISHERS_SERVICES; i++) {
        if (slice_eq(key_slice(&services[i].prefix), prefix)) {
            return &services[i];
        }
        oldest = services[i].used_index < oldest->used_index ? &services[i] : oldest;
    }
    return oldest;
}

const struct instance_index *route_publishers_find(struct reg *r, struct slice prefix)
{
    struct publishing_service *service = publishers_slot(r, prefix);
    /* With `all`, this transaction has writes that the log of recent writes does not describe. */
    if (r->all_changed || !slice_eq(key_slice(&service->prefix), prefix)) {
        return NULL;
    }
    const struct instance_source source = {.store = r,
                                           .tx = r->tx,
                                           .position = recent_log_end(r->recent_instances),
                                           .prefix = prefix,
                                           .rows_max = INDEXED_MAX,
                                           .summarize = publishers_summarize};
    service->used_index = r->state.index;
    const bool current = instance_index_update(&service->index, &source) ||
                         instance_index_build(&service->index, &source);
    if (!current || service->index.rows.len < INDEXED_MIN / 2) {
        publishers_release(service);
        return NULL;
    }
    return &service->index;
}

void route_publishers_note_scan(struct reg *r, struct slice prefix, size_t count)
{
    if (count < INDEXED_MIN || count >= INDEXED_MAX) {
        return;
    }
    struct publishing_service *service = publishers_slot(r, prefix);
    publishers_release(service);
    memcpy(service->prefix.p, prefix.p, prefix.len);
    service->prefix.len = prefix.len;
    service->used_index = r->state.index;
}

void route_publishers_fini(struct route_publishers *publishers)
{
    for (size_t i = 0; i < ROUTE_PUBLISHERS_SERVICES; i++) {
        publishers_release(&publishers->services[i]);
    }
}
