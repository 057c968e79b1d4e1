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

struct pictures {
    pthread_mutex_t lock, making;
    /* The newest of now, and those of the past that were made last. NULL: there is none. */
    struct picture *kept[1 + PICTURES_PAST];
    unsigned next; /* of the past, to be replaced */
    uint64_t asked_ms;
    struct trail *trail;
};

struct pictures *pictures_new(void)
{
    struct pictures *ps = calloc(1, sizeof *ps);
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

static void pictures_drop(struct pictures *ps)
{
    for (int i = 0; i <= PICTURES_PAST; i++) {
        picture_unref(ps->kept[i]);
        ps->kept[i] = NULL;
    }
}

void pictures_free(struct pictures *ps)
{
    if (ps != NULL) {
        pictures_drop(ps);
        trail_free(ps->trail);
        pthread_mutex_destroy(&ps->lock);
        pthread_mutex_destroy(&ps->making);
        free(ps);
    }
}

void pictures_tidy(struct pictures *ps, uint64_t now_ms)
{
    pthread_mutex_lock(&ps->lock);
    const bool rests = now_ms > ps->asked_ms + PICTURES_REST_MS;
    if (rests) {
        pictures_drop(ps);
    }
    pthread_mutex_unlock(&ps->lock);
    if (rests) {
        trail_forget(ps->trail); /* outside: somebody may have it locked for long */
    }
}

struct trail *pictures_trail(struct pictures *ps)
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

static uint64_t pictures_distance(const struct picture *p, uint64_t index)
{
    return p->index > index ? p->index - index : index - p->index;
}

/* The picture of @s, or else *@near, the nearest; both to be unreferenced. */
static struct picture *pictures_find(struct pictures *ps,
                                     struct span s,
                                     bool rough,
                                     struct picture **near)
{
    struct picture *found = NULL;
    pthread_mutex_lock(&ps->lock);
    ps->asked_ms = clock_mono_ms();
    for (int i = 0; found == NULL && i <= PICTURES_PAST; i++) {
        struct picture *p = ps->kept[i];
        if (p == NULL || (p->rough && !rough)) {
            continue;
        }
        if (p->index >= s.first && p->index <= s.last) {
            found = picture_ref(p);
        } else if (near != NULL && (*near == NULL || pictures_distance(p, s.last) <
                                                         pictures_distance(*near, s.last))) {
            picture_unref(*near);
            *near = picture_ref(p);
        }
    }
    pthread_mutex_unlock(&ps->lock);
    return found;
}

static void pictures_keep(struct pictures *ps, struct picture *p, bool past)
{
    pthread_mutex_lock(&ps->lock);
    const unsigned place = past ? 1 + ps->next : 0;
    ps->next = (ps->next + past) % PICTURES_PAST;
    picture_unref(ps->kept[place]);
    ps->kept[place] = picture_ref(p);
    pthread_mutex_unlock(&ps->lock);
}

/* From @near, which may be NULL. */
static struct picture *pictures_make(struct pictures *ps,
                                     const struct pictures_moment *m,
                                     const struct picture *near)
{
    struct between b = {.at = NULL};
    const bool told =
        near != NULL && between_of(ps->trail, m->store, near->index, reg_read_index(m->rd), &b);
    struct picture *p = picture_new(m->rd, near, told ? &b : NULL, m->rough);
    between_free(&b);
    if (p != NULL) {
        p->flaps = flaps_of(ps->trail, m->store, m->rd, m->ms, &p->n_flaps);
        pictures_keep(ps, p, reg_reads_past(m->rd));
    }
    return p;
}

struct picture *pictures_get(struct pictures *ps, const struct pictures_moment *m, bool may_wait)
{
    if (ps == NULL) {
        return picture_new(m->rd, NULL, NULL, false);
    }
    const struct span s = span_of(m->rd);
    const bool rough = m->rough && reg_reads_past(m->rd); /* that of now is for all */
    struct picture *p = pictures_find(ps, s, rough, NULL);
    if (p != NULL || !may_wait) {
        return p;
    }
    struct picture *near = NULL;
    pthread_mutex_lock(&ps->making);
    p = pictures_find(ps, s, rough, &near);
    p = p != NULL ? p : pictures_make(ps, m, near);
    pthread_mutex_unlock(&ps->making);
    picture_unref(near);
    return p;
}

struct picture *pictures_get_of(struct pictures *ps,
                                const struct pictures_moment *m,
                                struct slice name)
{
    struct picture *p = picture_new_of(m->rd, name);
    if (p != NULL && ps != NULL) {
        pthread_mutex_lock(&ps->lock);
        ps->asked_ms = clock_mono_ms();
        pthread_mutex_unlock(&ps->lock);
        p->flaps = flaps_of(ps->trail, m->store, m->rd, m->ms, &p->n_flaps);
    }
    return p;
}
