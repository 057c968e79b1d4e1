/* `lock` is held only briefly, so serving loops can take it. `build_lock` is held during a build,
 * so that concurrent requests for one snapshot build it once. */
#include "api/console/health/health_cache.h"

#include "api/console/health/departures.h"
#include "api/console/health/intervals.h"
#include "base/clock.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"
#include "registry/snapshot/snapshot.h"

enum {
    HISTORICAL_MAX = 8,
    IDLE_MS = 60000,
    SCRAPE_IDLE_MS = 300000,   /* Prometheus needs a sample at least this often */
    DIFF_DECODE_MAX = 100000,  /* changes; more would take longer than reading every instance */
    FLAPPING_DECODE_MAX = 5000 /* changes; the next build continues with older changes */
};

struct health_cache {
    pthread_mutex_t lock, build_lock;
    struct health_snapshot *snapshots[1 + HISTORICAL_MAX]; /* the current snapshot is the first */
    unsigned next_historical;                              /* the slot to replace */
    _Atomic uint64_t used_ms, historical_ms, scraped_ms;   /* the last request of each kind, or 0 */
    struct transition_cache transitions;
};

struct health_cache *health_cache_new(void)
{
    struct health_cache *cache = calloc(1, sizeof *cache);
    if (cache != NULL) {
        pthread_mutex_init(&cache->lock, NULL);
        pthread_mutex_init(&cache->build_lock, NULL);
        pthread_mutex_init(&cache->transitions.lock, NULL);
    }
    return cache;
}

void health_cache_expire(struct health_cache *cache, uint64_t now_ms)
{
    if (now_ms <= cache->historical_ms + IDLE_MS) {
        return;
    }
    const bool keeps_current =
        now_ms <= cache->used_ms + IDLE_MS ||
        (cache->scraped_ms != 0 && now_ms <= cache->scraped_ms + SCRAPE_IDLE_MS);
    pthread_mutex_lock(&cache->lock);
    for (int i = keeps_current ? 1 : 0; i <= HISTORICAL_MAX; i++) {
        health_snapshot_unref(cache->snapshots[i]);
        cache->snapshots[i] = NULL;
    }
    pthread_mutex_unlock(&cache->lock);
    if (!keeps_current) {
        transition_cache_clear(&cache->transitions);
    }
}

void health_cache_note_scrape(struct health_cache *cache)
{
    if (cache != NULL) {
        cache->scraped_ms = clock_mono_ms();
    }
}

void health_cache_free(struct health_cache *cache)
{
    if (cache != NULL) {
        health_cache_expire(cache, UINT64_MAX);
        pthread_mutex_destroy(&cache->transitions.lock);
        pthread_mutex_destroy(&cache->lock);
        pthread_mutex_destroy(&cache->build_lock);
        free(cache);
    }
}

struct transition_cache *health_cache_transitions(struct health_cache *cache)
{
    cache->used_ms = clock_mono_ms();
    return &cache->transitions;
}

/* Return a reference to the usable snapshot that is nearest to the index of @rd, or NULL. *@exact
 * is set if no check or instance changed between the two indexes. */
static struct health_snapshot *find_nearest(struct health_cache *cache,
                                            struct reg_reader *rd,
                                            bool rough,
                                            bool *exact)
{
    const struct slice all = {NULL, 0};
    const uint64_t index = reg_read_index(rd);
    const uint64_t checks = reg_index(rd, REG_W_CHECKS, all);
    const uint64_t instances = reg_index(rd, REG_W_INSTANCES, all);
    const uint64_t restored = reg_restored_index(rd);
    struct health_snapshot *nearest = NULL;
    uint64_t best = UINT64_MAX;
    pthread_mutex_lock(&cache->lock);
    for (int i = 0; i <= HISTORICAL_MAX; i++) {
        struct health_snapshot *s = cache->snapshots[i];
        if (s == NULL || (s->rough && !rough)) {
            continue;
        }
        const bool same = s->index >= MAX(checks, instances) && s->index <= index;
        const uint64_t distance = same ? 0 : MAX(s->index, index) - MIN(s->index, index);
        /* A restore replaces the catalog without transitions. */
        if (distance < best && (same || MIN(s->index, index) >= restored)) {
            nearest = s;
            best = distance;
        }
    }
    nearest = nearest != NULL ? health_snapshot_ref(nearest) : NULL;
    pthread_mutex_unlock(&cache->lock);
    *exact = best == 0;
    return nearest;
}

static bool add_flapping(struct health_cache *cache,
                         const struct health_query *q,
                         struct health_snapshot *snapshot)
{
    const struct transition_query window = {
        .after = reg_index_at(q->rd, q->ms - FLAPPING_WINDOW_MS),
        .upto = snapshot->index,
        .decode_max = FLAPPING_DECODE_MAX,
        .status_changes_min = FLAPPING_CHANGES};
    struct reg_history history;
    reg_history(q->rd, &history);
    struct transitions transitions;
    const bool ok = transitions_load(&transitions, &cache->transitions, q->store, &window);
    if (ok) {
        flapping_find(&transitions, &snapshot->flapping);
        snapshot->flapping_complete =
            transitions.complete || transitions.start_ms <= history.from_ms;
    }
    transitions_fini(&transitions);
    return ok && buf_ok(&snapshot->flapping);
}

/* Build and cache the snapshot. @base can be NULL. */
static struct health_snapshot *build(struct health_cache *cache,
                                     const struct health_query *q,
                                     const struct health_snapshot *base,
                                     bool rough)
{
    const uint64_t index = reg_read_index(q->rd);
    struct transitions diff = {0};
    bool has_diff = false;
    if (base != NULL) {
        const struct transition_query between = {.after = MIN(base->index, index),
                                                 .upto = MAX(base->index, index),
                                                 .decode_max = DIFF_DECODE_MAX};
        has_diff =
            transitions_load(&diff, &cache->transitions, q->store, &between) && diff.complete;
    }
    struct health_snapshot *snapshot =
        health_snapshot_new(q->rd, base, has_diff ? &diff : NULL, rough);
    /* Without a transition, no instance starts to flap. */
    const bool stays_calm = has_diff && diff.list.len == 0 && base->index < index &&
                            base->flapping_complete && base->flapping.len == 0;
    transitions_fini(&diff);
    if (snapshot == NULL || !departures_read(snapshot, q->rd, base, q->ms) ||
        (!stays_calm && !add_flapping(cache, q, snapshot))) {
        health_snapshot_unref(snapshot);
        return NULL;
    }
    snapshot->flapping_complete = snapshot->flapping_complete || stays_calm;
    pthread_mutex_lock(&cache->lock);
    const unsigned slot =
        reg_read_is_historical(q->rd) ? 1 + cache->next_historical++ % HISTORICAL_MAX : 0;
    health_snapshot_unref(cache->snapshots[slot]);
    cache->snapshots[slot] = health_snapshot_ref(snapshot);
    pthread_mutex_unlock(&cache->lock);
    return snapshot;
}

struct health_snapshot *health_cache_get(struct health_cache *cache,
                                         const struct health_query *query,
                                         bool may_build)
{
    if (cache == NULL) {
        return health_snapshot_new(query->rd, NULL, NULL, false);
    }
    /* All requests share the current snapshot, so it is never rough. */
    const bool rough = query->rough && reg_read_is_historical(query->rd);
    bool exact;
    cache->used_ms = clock_mono_ms();
    if (reg_read_is_historical(query->rd)) {
        cache->historical_ms = cache->used_ms;
    }
    struct health_snapshot *nearest = find_nearest(cache, query->rd, rough, &exact);
    if (exact) {
        return nearest;
    }
    health_snapshot_unref(nearest);
    if (!may_build) {
        return NULL;
    }
    pthread_mutex_lock(&cache->build_lock);
    nearest = find_nearest(cache, query->rd, rough, &exact);
    struct health_snapshot *snapshot =
        exact ? health_snapshot_ref(nearest) : build(cache, query, nearest, rough);
    pthread_mutex_unlock(&cache->build_lock);
    health_snapshot_unref(nearest);
    return snapshot;
}
