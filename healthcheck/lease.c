/* A hash table of leases, each with its timer in the schedule of the thread. Ids match in any case,
 * as the registry's do. */
#include "healthcheck/lease.h"

#include <stdlib.h>

#include "base/err.h"
#include "base/hash.h"
#include "base/list.h"

enum { ID_SIZE = 36 };
#define AGAIN_NS ((uint64_t)1000000000) /* until an end that did not come is asked for again */

struct hc_lease {
    struct hash_node node;
    struct hc_leases *set;
    uint64_t ttl_ns;
    uint64_t generation; /* of the list that had it last */
    uint64_t stalled_ns; /* set->stalled_ns() when the timer was set */
    bool over;
    struct hc_timer timer;
    size_t id_len;
    char id[ID_SIZE]; /* lower case */
};

void hc_leases_init(struct hc_leases *set,
                    struct hc_schedule *schedule,
                    void (*expired)(struct hc_leases *set, struct slice id))
{
    *set = (struct hc_leases){.schedule = schedule, .expired = expired, .generation = 1};
}

static struct slice id_of(const struct hc_lease *lease)
{
    return slice_of(lease->id, lease->id_len);
}

/* @id in lower case in @out; an empty slice when it is longer than a uuid. */
static struct slice fold(struct slice id, char out[ID_SIZE])
{
    if (id.len > ID_SIZE) {
        return slice_of(NULL, 0);
    }
    for (size_t i = 0; i < id.len; i++) {
        out[i] = slice_lower(id.p[i]);
    }
    return slice_of(out, id.len);
}

static struct hc_lease *lease_find(const struct hc_leases *set, struct slice id)
{
    const uint64_t hash = hash64(HASH64_INIT, id);
    HASH_TABLE_MATCHES(node, &set->by_id, hash) {
        struct hc_lease *lease = container_of(node, struct hc_lease, node);
        if (slice_eq(id_of(lease), id)) {
            return lease;
        }
    }
    return NULL;
}

static uint64_t leases_stalled_ns(struct hc_leases *set, uint64_t now_ns)
{
    return set->stalled_ns == NULL ? 0 : set->stalled_ns(set, now_ns);
}

static void on_due(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc_lease *lease = container_of(timer, struct hc_lease, timer);
    const uint64_t extension_ns = hc_stall_extension(
        &lease->stalled_ns, leases_stalled_ns(lease->set, now_ns), 2 * lease->ttl_ns);
    if (extension_ns > 0 && !lease->over) {
        hc_schedule_set(lease->set->schedule, &lease->timer, now_ns + extension_ns);
        return;
    }
    lease->over = true;
    hc_schedule_set(lease->set->schedule, &lease->timer, now_ns + AGAIN_NS);
    lease->set->expired(lease->set, id_of(lease));
}

static void restart(struct hc_lease *lease, uint64_t now_ns)
{
    lease->stalled_ns = leases_stalled_ns(lease->set, now_ns);
    hc_schedule_set(lease->set->schedule, &lease->timer, now_ns + 2 * lease->ttl_ns);
}

/* Drop the leases that are not of @generation; 0: all. */
static void drop_others(struct hc_leases *set, uint64_t generation)
{
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&set->by_id, &cursor)) != NULL;) {
        struct hc_lease *lease = container_of(node, struct hc_lease, node);
        if (lease->generation != generation) {
            hash_table_remove(&set->by_id, node);
            hc_schedule_clear(set->schedule, &lease->timer);
            free(lease);
        }
    }
}

void hc_leases_fini(struct hc_leases *set)
{
    drop_others(set, 0);
    hash_table_fini(&set->by_id);
}

void hc_leases_begin(struct hc_leases *set)
{
    set->generation++;
}

int hc_leases_keep(struct hc_leases *set, struct slice id, int64_t ttl_ns, uint64_t now_ns)
{
    char text[ID_SIZE];
    struct slice folded = fold(id, text);
    if (folded.len == 0 || ttl_ns <= 0) {
        return E_INVAL;
    }
    struct hc_lease *lease = lease_find(set, folded);
    if (lease == NULL) {
        lease = calloc(1, sizeof *lease);
        if (lease == NULL) {
            return E_NOMEM;
        }
        lease->set = set;
        lease->ttl_ns = (uint64_t)ttl_ns;
        lease->id_len = folded.len;
        memcpy(lease->id, folded.p, folded.len);
        hc_timer_init(&lease->timer, on_due);
        hash_table_insert(&set->by_id, &lease->node, hash64(HASH64_INIT, folded));
        restart(lease, now_ns);
    }
    lease->generation = set->generation;
    return 0;
}

void hc_leases_end(struct hc_leases *set)
{
    drop_others(set, set->generation);
}

int hc_leases_renew(struct hc_leases *set, struct slice id, uint64_t now_ns)
{
    char text[ID_SIZE];
    struct hc_lease *lease = lease_find(set, fold(id, text));
    if (lease == NULL || lease->over) {
        return E_NOTFOUND;
    }
    restart(lease, now_ns);
    return 0;
}
