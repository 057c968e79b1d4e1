/* A pool reads the state of its datacenter for each request, for each new tunnel, and once a
 * second. It is freed when its datacenter has been removed and its last request has ended. */
#include "api/http/forward/datacenter_pool.h"

#include <stdlib.h>

/* Consul's clients compare the beginning. */
#define DATACENTER_NOT_LEARNED                                                                  \
    "Remote DC has no server currently reachable: this server has not learned the datacenters " \
    "of its cluster yet; try again"

struct datacenter_pool {
    struct datacenter_pool *next;
    struct tunnel_source source;
    struct forwarder *forwarder;
};

bool datacenter_is_federated(const struct request *r)
{
    return reg_federation_is_used(r->pub.server->federation);
}

/* Returns false if the datacenter is no longer known. */
static bool datacenter_pool_refresh(struct datacenter_pool *pool)
{
    forwarder_reset(pool->forwarder, tunnel_source_generation(&pool->source));
    return !pool->source.is_removed;
}

static struct datacenter_pool *datacenter_pool_get(struct api_loop *a,
                                                   const struct reg_datacenter *datacenter)
{
    struct datacenter_pool *pool = a->datacenter_pools;
    while (pool != NULL && strcmp(pool->source.datacenter.name, datacenter->name) != 0) {
        pool = pool->next;
    }
    if (pool == NULL) {
        pool = must(calloc(1, sizeof *pool));
        pool->next = a->datacenter_pools;
        pool->source.federation = a->server->federation;
        pool->forwarder = must(forwarder_new(a, &pool->source));
        a->datacenter_pools = pool;
    }
    pool->source.datacenter = *datacenter;
    forwarder_reset(pool->forwarder, datacenter->generation);
    return pool;
}

bool datacenter_forward(struct request *r, struct slice name, struct forward_external *external)
{
    struct reg_federation *federation = r->pub.server->federation;
    struct reg_datacenter datacenter;
    const bool is_learning = reg_federation_is_learning(federation);
    if (federation == NULL || !federation->find(federation, name, &datacenter)) {
        forward_reject(r, external, 500, is_learning ? DATACENTER_NOT_LEARNED : DATACENTER_UNKNOWN);
        return false;
    }
    return forward_start_with(datacenter_pool_get(r->loop, &datacenter)->forwarder, r, external);
}

/* A failing request can add a pool at the head of the list. */
void datacenter_pools_tick(struct api_loop *a)
{
    for (struct datacenter_pool *pool = a->datacenter_pools; pool != NULL; pool = pool->next) {
        (void)datacenter_pool_refresh(pool); /* the next loop asks again */
        forwarder_tick(pool->forwarder);
    }
    for (struct datacenter_pool **at = &a->datacenter_pools; *at != NULL;) {
        struct datacenter_pool *pool = *at;
        if (forwarder_is_idle(pool->forwarder) && !datacenter_pool_refresh(pool)) {
            *at = pool->next;
            forwarder_free(pool->forwarder);
            free(pool);
        } else {
            at = &pool->next;
        }
    }
}

void datacenter_pools_stop(struct api_loop *a)
{
    for (struct datacenter_pool *pool = a->datacenter_pools; pool != NULL; pool = pool->next) {
        forwarder_stop(pool->forwarder);
    }
}

void datacenter_pools_free(struct api_loop *a)
{
    while (a->datacenter_pools != NULL) {
        struct datacenter_pool *pool = a->datacenter_pools;
        a->datacenter_pools = pool->next;
        forwarder_free(pool->forwarder);
        free(pool);
    }
}
