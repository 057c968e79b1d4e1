/* Two arrays: what came since the trail was begun, oldest first, and what was before, newest first;
 * so it grows at both ends. */
#include "api/console/health/trail.h"

#include <pthread.h>
#include <stdlib.h>

#include "api/console/health/health_snapshot.h"
#include "registry/catalog/service_names.h"
#include "registry/history/changelog.h"
#include "registry/snapshot/snapshot.h"

enum {
    TRAIL_SOON = 30000, /* changes: to read them takes no longer than to look at everything */
    TRAIL_SOME = 5000   /* ... no longer than a person waits for */
};

struct trail {
    pthread_mutex_t lock;
    struct buf since, before; /* struct trail_change */
    uint64_t top, bottom; /* it has all changes behind `bottom`, up to `top`; 0: it has not begun */
    int64_t bottom_ms;
    uint64_t floor; /* nothing is remembered of what was before this one */
};

struct trail *trail_new(void)
{
    struct trail *t = calloc(1, sizeof *t);
    if (t != NULL) {
        pthread_mutex_init(&t->lock, NULL);
    }
    return t;
}

static void trail_empty(struct trail *t)
{
    buf_fini(&t->since);
    buf_fini(&t->before);
    t->top = t->bottom = 0;
}

void trail_free(struct trail *t)
{
    if (t != NULL) {
        trail_empty(t);
        pthread_mutex_destroy(&t->lock);
        free(t);
    }
}

void trail_forget(struct trail *t)
{
    pthread_mutex_lock(&t->lock);
    trail_empty(t);
    pthread_mutex_unlock(&t->lock);
}

/* ---- reading it ---- */

static size_t length(const struct buf *b)
{
    return b->len / sizeof(struct trail_change);
}

size_t trail_count(const struct trail *t)
{
    return length(&t->since) + length(&t->before);
}

const struct trail_change *trail_at(const struct trail *t, size_t i)
{
    const size_t n = length(&t->since);
    const struct buf *b = i < n ? &t->since : &t->before;
    return &((const struct trail_change *)(const void *)b->p)[i < n ? n - 1 - i : i - n];
}

size_t trail_find(const struct trail *t, uint64_t index)
{
    size_t low = 0;
    for (size_t high = trail_count(t); low < high;) {
        const size_t half = low + (high - low) / 2;
        if (trail_at(t, half)->index > index) {
            low = half + 1;
        } else {
            high = half;
        }
    }
    return low;
}

int64_t trail_begin_ms(const struct trail *t)
{
    return t->bottom_ms;
}

uint64_t trail_begin_index(const struct trail *t)
{
    return t->bottom;
}

/* ---- growing ---- */

uint64_t trail_check_id(const struct reg_check *c)
{
    return health_instance_hash(c->node, c->check_id) + health_name_hash(c->service_name);
}

static void trail_add_transition(struct buf *to,
                                 const struct reg_change *c,
                                 const struct reg_check *k,
                                 enum reg_state from,
                                 enum reg_state now)
{
    const bool bound = k->service_id.len > 0;
    const struct trail_change x = {
        .index = c->index,
        .ms = c->ms,
        .check = trail_check_id(k),
        .instance = bound ? health_instance_hash(k->node, k->service_id) : 0,
        .node = health_name_hash(k->node),
        .service = bound ? health_name_hash(k->service_name) : 0,
        .kind = TRAIL_CHECK,
        .from = (uint8_t)from,
        .to = (uint8_t)now};
    buf_add(to, &x, sizeof x);
}

static void trail_add_check(struct buf *to, const struct reg_change *c)
{
    const struct reg_check *was = &c->before.check;
    const struct reg_check *is = &c->after.check;
    const enum reg_state from = c->existed ? reg_state_of_check(was) : REG_IS_PASSING;
    const enum reg_state now = c->exists ? reg_state_of_check(is) : REG_IS_PASSING;
    if (c->existed && c->exists && slice_ieq(was->service_name, is->service_name)) {
        if (from != now) {
            trail_add_transition(to, c, is, from, now);
        }
        return;
    }
    if (c->existed) {
        trail_add_transition(to, c, was, from, REG_IS_PASSING);
    }
    if (c->exists) {
        trail_add_transition(to, c, is, REG_IS_PASSING, now);
    }
}

static void trail_add_life(struct buf *to,
                           const struct reg_change *c,
                           const struct reg_service *s,
                           enum trail_kind kind)
{
    const struct trail_change x = {.index = c->index,
                                   .ms = c->ms,
                                   .instance = health_instance_hash(s->node, s->id),
                                   .node = health_name_hash(s->node),
                                   .service = health_name_hash(s->name),
                                   .kind = (uint8_t)kind};
    buf_add(to, &x, sizeof x);
}

/* Who takes another name goes, and comes. */
static void trail_add_instance(struct buf *to, const struct reg_change *c)
{
    const struct reg_service *was = &c->before.service;
    const struct reg_service *is = &c->after.service;
    if (c->existed && c->exists && slice_ieq(was->name, is->name)) {
        return;
    }
    if (c->existed) {
        trail_add_life(to, c, was, TRAIL_WENT);
    }
    if (c->exists) {
        trail_add_life(to, c, is, TRAIL_CAME);
    }
}

/* Add @c if it matters. */
static void trail_add(struct buf *to, const struct reg_change *c)
{
    if (c->kind == REG_KIND_CHECK) {
        trail_add_check(to, c);
    } else if (c->kind == REG_KIND_SERVICE) {
        trail_add_instance(to, c);
    }
}

static void trail_go_on(struct trail *t, struct reg_reader *rd)
{
    struct reg_change c;
    struct reg_changelog *s = reg_changelog_forward(rd, t->top);
    while (reg_changelog_next(s, &c)) {
        trail_add(&t->since, &c);
    }
    reg_changelog_end(s);
    t->top = reg_read_index(rd);
}

/* Drop the oldest changes above TRAIL_MAX. Changes with the same index are dropped together.
 * Trimming `since` moves memory, so it is halved to make that rare. */
static void trail_trim(struct trail *t)
{
    if (trail_count(t) <= TRAIL_MAX) {
        return;
    }
    const size_t recent = length(&t->since);
    const struct trail_change *cut = trail_at(t, recent > TRAIL_MAX ? TRAIL_MAX / 2 : TRAIL_MAX);
    t->bottom = cut->index;
    t->bottom_ms = cut->ms;
    const size_t keep = trail_find(t, t->bottom);
    if (keep >= recent) {
        t->before.len = (keep - recent) * sizeof *cut;
        return;
    }
    buf_fini(&t->before);
    t->since.len = keep * sizeof *cut;
    memmove(t->since.p, t->since.p + (recent - keep) * sizeof *cut, t->since.len);
}

/* Where it is to reach: behind the change @index, or with 0 behind @from_ms; by @most changes. */
struct trail_goal {
    uint64_t index;
    int64_t from_ms;
    size_t most;
};

/* Back to the change @index, which was at @ms, by @most changes, and what else one of them did. */
static void trail_go_back(struct trail *t,
                          struct reg_reader *rd,
                          uint64_t index,
                          int64_t ms,
                          size_t most)
{
    struct reg_change c;
    struct reg_changelog *s = reg_changelog_backward(rd, t->bottom);
    uint64_t last = t->bottom; /* that was read */
    int64_t last_ms = t->bottom_ms;
    bool more = reg_changelog_next(s, &c);
    for (size_t n = 0; more && c.index > index && (n < most || c.index == last); n++) {
        if (c.index != last && trail_count(t) >= TRAIL_MAX) {
            break; /* one row can add two changes */
        }
        last = c.index;
        last_ms = c.ms;
        trail_add(&t->before, &c);
        more = reg_changelog_next(s, &c);
    }
    const bool whole = !more || c.index <= index;
    t->bottom = whole ? index : last - 1;
    t->bottom_ms = whole ? ms : last_ms;
    reg_changelog_end(s);
}

static void trail_reach(struct trail *t, struct reg_reader *rd, const struct trail_goal *g)
{
    struct reg_history h;
    reg_history(rd, &h);
    const uint64_t now = reg_read_index(rd);
    t->floor = h.from_index;
    const bool none = h.from_index == 0; /* what has happened since is not known, either */
    if (none || t->top < reg_restored_index(rd) || t->top < h.from_index || t->top == 0) {
        trail_empty(t);
        t->top = t->bottom = now;
        t->bottom_ms = reg_time_of(rd, now);
    }
    if (none) {
        return;
    }
    if (t->top < now) {
        trail_go_on(t, rd);
        trail_trim(t);
    }
    const bool all = g->index == 0 && g->from_ms <= h.from_ms;
    const int64_t ms = all ? h.from_ms : g->from_ms;
    uint64_t index = all ? h.from_index : g->index != 0 ? g->index : reg_index_at(rd, ms);
    index = index > h.from_index ? index : h.from_index;
    const size_t room = trail_count(t) < TRAIL_MAX ? TRAIL_MAX - trail_count(t) : 0;
    if (index < t->bottom && room > 0) {
        trail_go_back(t, rd, index, g->index == 0 ? ms : reg_time_of(rd, index),
                      g->most < room ? g->most : room);
    }
}

static bool trail_lock_for(struct trail *t, struct reg *store, const struct trail_goal *g)
{
    struct reg_reader *rd;
    if (reg_reader_open(store, NULL, NULL, &rd) != 0) {
        return false;
    }
    pthread_mutex_lock(&t->lock);
    reg_read_begin(rd);
    trail_reach(t, rd, g);
    reg_read_end(rd);
    reg_reader_close(rd);
    const bool whole = buf_ok(&t->since) && buf_ok(&t->before);
    if (!whole) {
        trail_empty(t);
        pthread_mutex_unlock(&t->lock);
    }
    return whole;
}

bool trail_lock(struct trail *t, struct reg *store, int64_t from_ms)
{
    return trail_lock_for(t, store, &(struct trail_goal){.from_ms = from_ms, .most = TRAIL_MAX});
}

bool trail_lock_soon(struct trail *t, struct reg *store, int64_t from_ms)
{
    return trail_lock_for(t, store, &(struct trail_goal){.from_ms = from_ms, .most = TRAIL_SOME});
}

bool trail_lock_behind(struct trail *t, struct reg *store, uint64_t index)
{
    return trail_lock_for(t, store, &(struct trail_goal){.index = index, .most = TRAIL_MAX});
}

bool trail_has(struct trail *t, uint64_t index)
{
    pthread_mutex_lock(&t->lock);
    const bool has = t->bottom != 0 && (t->bottom <= index || t->bottom <= t->floor);
    pthread_mutex_unlock(&t->lock);
    return has;
}

bool trail_is_near(struct trail *t, const struct reg *store, uint64_t index)
{
    pthread_mutex_lock(&t->lock);
    const uint64_t from = t->bottom != 0 ? t->bottom : reg_published_index(store);
    pthread_mutex_unlock(&t->lock);
    return from <= index || from - index < TRAIL_SOON;
}

void trail_read(struct reg_reader *rd, int64_t from_ms, struct buf *out)
{
    struct reg_change c;
    struct reg_changelog *s = reg_changelog_backward(rd, reg_read_index(rd));
    for (unsigned i = 0; i < TRAIL_SOME && reg_changelog_next(s, &c) && c.ms >= from_ms; i++) {
        trail_add(out, &c);
    }
    reg_changelog_end(s);
}

void trail_unlock(struct trail *t)
{
    pthread_mutex_unlock(&t->lock);
}
