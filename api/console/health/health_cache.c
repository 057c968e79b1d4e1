/* Two locks: `lock` for moments only, so that loops can take it; `making` for as long as a picture
 * is made, so that several who want the same wait for one. */
#include "api/console/health/health_cache.h"

#include <pthread.h>
#include <stdlib.h>

#include "api/console/health/between.h"
#include "base/clock.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"

enum { PICTURES_PAST = 8, PICTURES_REST_MS = 60000 };

struct health_cache {
    pthread_mutex_t lock, making;
    /* The newest of now, and those of the past that were made last. NULL: there is none. */
    struct health_snapshot *kept[1 + PICTURES_PAST];
    unsigned next; /* of the past, to be replaced */
    uint64_t request_time_ms;
    struct trail *trail;
};

struct health_cache *health_cache_new(void)
{
    struct health_cache *ps = calloc(1, sizeof *ps);
    struct trail *trail = trail_new();
    if (ps == NULL || trail == NULL) {
        free(ps);
        trail_free(trail);
        return NULL;
    }
    ps->trail = trail;
    pthread_mutex_init(&ps->lock, NULL);
    pthread_mutex_init(&ps->making, NULL);
    return ps;
}

static void pictures_drop(struct health_cache *ps)
{
    for (int i = 0; i <= PICTURES_PAST; i++) {
        health_snapshot_unref(ps->kept[i]);
        ps->kept[i] = NULL;
    }
}

void health_cache_free(struct health_cache *ps)
{
    if (ps != NULL) {
        pictures_drop(ps);
        trail_free(ps->trail);
        pthread_mutex_destroy(&ps->lock);
        pthread_mutex_destroy(&ps->making);
        free(ps);
    }
}

void health_cache_expire(struct health_cache *ps, uint64_t now_ms)
{
    pthread_mutex_lock(&ps->lock);
    const bool rests = now_ms > ps->request_time_ms + PICTURES_REST_MS;
    if (rests) {
        pictures_drop(ps);
    }
    pthread_mutex_unlock(&ps->lock);
    if (rests) {
        trail_forget(ps->trail); /* outside: somebody may have it locked for long */
    }
}

struct trail *health_cache_trail(struct health_cache *ps)
{
    return ps == NULL ? NULL : ps->trail;
}

/* Nothing that a picture shows has changed from @first to @last. */
struct span {
    uint64_t first, last;
};

static struct span span_of(struct reg_reader *rd)
{
    static const enum reg_watch_kind shown[] = {REG_W_CHECKS, REG_W_INSTANCES};
    struct span s = {0, reg_read_index(rd)};
    for (size_t i = 0; i < sizeof shown / sizeof shown[0]; i++) {
        const uint64_t index = reg_index(rd, shown[i], slice_of(NULL, 0));
        s.first = index > s.first ? index : s.first;
    }
    return s;
}

static uint64_t pictures_distance(const struct health_snapshot *p, uint64_t index)
{
    return p->index > index ? p->index - index : index - p->index;
}

/* The picture of @s, or else *@near, the nearest; both to be unreferenced. */
static struct health_snapshot *pictures_find(struct health_cache *ps,
                                             struct span s,
                                             bool rough,
                                             struct health_snapshot **near)
{
    struct health_snapshot *found = NULL;
    pthread_mutex_lock(&ps->lock);
    ps->request_time_ms = clock_mono_ms();
    for (int i = 0; found == NULL && i <= PICTURES_PAST; i++) {
        struct health_snapshot *p = ps->kept[i];
        if (p == NULL || (p->rough && !rough)) {
            continue;
        }
        if (p->index >= s.first && p->index <= s.last) {
            found = health_snapshot_ref(p);
        } else if (near != NULL && (*near == NULL || pictures_distance(p, s.last) <
                                                         pictures_distance(*near, s.last))) {
            health_snapshot_unref(*near);
            *near = health_snapshot_ref(p);
        }
    }
    pthread_mutex_unlock(&ps->lock);
    return found;
}

static void pictures_keep(struct health_cache *ps, struct health_snapshot *p, bool past)
{
    pthread_mutex_lock(&ps->lock);
    const unsigned place = past ? 1 + ps->next : 0;
    ps->next = (ps->next + past) % PICTURES_PAST;
    health_snapshot_unref(ps->kept[place]);
    ps->kept[place] = health_snapshot_ref(p);
    pthread_mutex_unlock(&ps->lock);
}

/* From @near, which may be NULL. */
static struct health_snapshot *pictures_make(struct health_cache *ps,
                                             const struct health_cache_moment *m,
                                             const struct health_snapshot *near)
{
    struct between b = {.at = NULL};
    const bool told =
        near != NULL && between_of(ps->trail, m->store, near->index, reg_read_index(m->rd), &b);
    struct health_snapshot *p = health_snapshot_new(m->rd, near, told ? &b : NULL, m->rough);
    between_free(&b);
    if (p != NULL) {
        p->flaps = flaps_of(ps->trail, m->store, m->rd, m->ms, &p->n_flaps);
        pictures_keep(ps, p, reg_read_is_historical(m->rd));
    }
    return p;
}

struct health_snapshot *health_cache_get(struct health_cache *ps,
                                         const struct health_cache_moment *m,
                                         bool may_wait)
{
    if (ps == NULL) {
        return health_snapshot_new(m->rd, NULL, NULL, false);
    }
    const struct span s = span_of(m->rd);
    const bool rough = m->rough && reg_read_is_historical(m->rd); /* that of now is for all */
    struct health_snapshot *p = pictures_find(ps, s, rough, NULL);
    if (p != NULL || !may_wait) {
        return p;
    }
    struct health_snapshot *near = NULL;
    pthread_mutex_lock(&ps->making);
    p = pictures_find(ps, s, rough, &near);
    p = p != NULL ? p : pictures_make(ps, m, near);
    pthread_mutex_unlock(&ps->making);
    health_snapshot_unref(near);
    return p;
}

struct health_snapshot *health_cache_get_of(struct health_cache *ps,
                                            const struct health_cache_moment *m,
                                            struct slice name)
{
    struct health_snapshot *p = health_snapshot_new_of(m->rd, name);
    if (p != NULL && ps != NULL) {
        pthread_mutex_lock(&ps->lock);
        ps->request_time_ms = clock_mono_ms();
        pthread_mutex_unlock(&ps->lock);
        p->flaps = flaps_of(ps->trail, m->store, m->rd, m->ms, &p->n_flaps);
    }
    return p;
}
