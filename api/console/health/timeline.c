/* The changes that matter are sorted by check. For an instance those of its checks, and of its
 * node's, are laid into one row by time; going along, the worst of all its checks is how it was. */
#include "api/console/health/timeline.h"

#include <stdlib.h>

#include "api/console/health/health_cache.h"
#include "api/history/author_name.h"
#include "registry/catalog/service_names.h"
#include "registry/history/changelog.h"

enum { LANE_CHECKS_MAX = 16 /* of an instance, that have changed */ };

struct timelines {
    const struct trail_change *at; /* by check, then index */
    size_t n;
    int64_t from_ms;
};

static int lane_order(const void *a, const void *b)
{
    const struct trail_change *x = a;
    const struct trail_change *y = b;
    return x->check != y->check ? (x->check > y->check) - (x->check < y->check)
                                : (x->index > y->index) - (x->index < y->index);
}

const struct timelines *timelines_of(struct api_req *r,
                                     int64_t from_ms,
                                     struct slice service,
                                     struct slice node)
{
    struct trail *trail = health_cache_trail(r->server->pictures);
    struct buf *list = api_buf(r);
    const uint64_t last = reg_read_index(r->reader);
    const uint64_t of_service = health_name_hash(service);
    const uint64_t of_node = health_name_hash(node);
    if (trail == NULL || !trail_lock(trail, r->server->store, from_ms)) {
        return NULL;
    }
    for (size_t i = 0; i < trail_count(trail) && trail_at(trail, i)->ms >= from_ms; i++) {
        const struct trail_change *c = trail_at(trail, i);
        if (c->index <= last &&
            (c->instance == 0 || service.len == 0 || c->service == of_service) &&
            (node.len == 0 || c->node == of_node)) {
            buf_add(list, c, sizeof *c);
        }
    }
    struct timelines *l = api_alloc(r, sizeof *l);
    l->from_ms = from_ms > trail_begin_ms(trail) ? from_ms : trail_begin_ms(trail);
    trail_unlock(trail);
    l->n = buf_ok(list) ? list->len / sizeof *l->at : 0;
    if (l->n > 1) {
        qsort(list->p, l->n, sizeof *l->at, lane_order);
    }
    l->at = (const struct trail_change *)(const void *)list->p;
    return l;
}

/* ---- one instance ---- */

/* A check as we go along. */
struct lane_check {
    const struct trail_change *next, *end;
    enum reg_state state;
};

struct lane_checks {
    struct lane_check at[LANE_CHECKS_MAX];
    unsigned n;
    enum reg_state rest; /* the worst of those that have not changed */
};

/* The changes of the check @check: the first, or NULL, and how many. */
static size_t lane_find(const struct timelines *l, uint64_t check, const struct trail_change **out)
{
    size_t low = 0;
    for (size_t high = l->n; low < high;) {
        const size_t half = low + (high - low) / 2;
        if (l->at[half].check < check) {
            low = half + 1;
        } else {
            high = half;
        }
    }
    size_t n = 0;
    while (low + n < l->n && l->at[low + n].check == check) {
        n++;
    }
    *out = n > 0 ? &l->at[low] : NULL;
    return n;
}

static void lane_take(struct lane_checks *c, const struct timelines *l, struct reg_iter *it)
{
    struct reg_check k;
    while (reg_checks_next(it, &k)) {
        const struct trail_change *first;
        const size_t n = lane_find(l, trail_check_id(&k), &first);
        if (n > 0 && c->n < LANE_CHECKS_MAX) {
            c->at[c->n++] = (struct lane_check){first, first + n, (enum reg_state)first->from};
        } else if (reg_state_of_check(&k) > c->rest) {
            c->rest = reg_state_of_check(&k);
        }
    }
    reg_iter_end(it);
}

static enum reg_state lane_worst(const struct lane_checks *c)
{
    enum reg_state worst = c->rest;
    for (unsigned i = 0; i < c->n; i++) {
        worst = c->at[i].state > worst ? c->at[i].state : worst;
    }
    return worst;
}

/* Take the next change of all; NULL: that was the last one. */
static const struct trail_change *lane_step(struct lane_checks *c)
{
    struct lane_check *first = NULL;
    for (unsigned i = 0; i < c->n; i++) {
        struct lane_check *x = &c->at[i];
        if (x->next < x->end && (first == NULL || x->next->index < first->next->index)) {
            first = x;
        }
    }
    if (first == NULL) {
        return NULL;
    }
    first->state = (enum reg_state)first->next->to;
    return first->next++;
}

struct lane_turn {
    const struct trail_change *by; /* NULL: how it was when the time began */
    enum reg_state state;
};

/* The last turns, oldest first; returns how many. */
static unsigned lane_turns(struct lane_checks *c, struct lane_turn out[TIMELINE_STEPS_MAX])
{
    unsigned n = 1;
    out[0] = (struct lane_turn){NULL, lane_worst(c)};
    for (const struct trail_change *x = lane_step(c); x != NULL; x = lane_step(c)) {
        const enum reg_state state = lane_worst(c);
        if (state == out[n - 1].state) {
            continue;
        }
        if (n == TIMELINE_STEPS_MAX) {
            memmove(out, out + 1, (TIMELINE_STEPS_MAX - 1) * sizeof *out);
            n--;
        }
        out[n++] = (struct lane_turn){x, state};
    }
    return n;
}

/* ---- as text ---- */

static void put_turn(struct json *j,
                     int64_t ms,
                     enum reg_state s,
                     struct slice why,
                     struct slice by)
{
    json_arr(j);
    json_i64(j, ms);
    json_u64(j, s);
    json_str(j, why);
    json_str(j, by);
    json_arr_end(j);
}

/* What the check said by the change @x, and whose doing it was. */
static void put_told(struct api_req *r, struct json *j, const struct lane_turn *t)
{
    struct reg_change c;
    struct reg_changelog *s = reg_changelog_forward(r->reader, t->by->index - 1);
    bool found = false;
    while (!found && reg_changelog_next(s, &c) && c.index == t->by->index) {
        const struct reg_check *k = c.exists ? &c.after.check : &c.before.check;
        found = c.kind == REG_KIND_CHECK && trail_check_id(k) == t->by->check;
    }
    const struct slice none = {NULL, 0};
    put_turn(j, t->by->ms, t->state, found && c.exists ? reg_check_line(&c.after.check) : none,
             found ? author_name(r, &c.by) : none);
    reg_changelog_end(s);
}

void timeline_write(struct api_req *r,
                    const struct timelines *l,
                    const struct reg_service *s,
                    const struct reg_condition *now,
                    struct json *j)
{
    struct lane_checks c = {.n = 0};
    struct lane_turn turns[TIMELINE_STEPS_MAX];
    struct reg_iter it;
    const struct slice none = {NULL, 0};
    unsigned n = 1;
    if (l != NULL) {
        reg_host_checks(r->reader, &it, s);
        lane_take(&c, l, &it);
        reg_instance_checks(r->reader, &it, s->node, s->id);
        lane_take(&c, l, &it);
        n = lane_turns(&c, turns);
    }
    json_arr(j);
    if (n == 1) {
        put_turn(j, reg_condition_since(r->reader, now), now->state, now->why, none);
    }
    for (unsigned i = 0; n > 1 && i < n; i++) {
        if (turns[i].by == NULL) {
            put_turn(j, l->from_ms, turns[i].state, none, none);
        } else {
            put_told(r, j, &turns[i]);
        }
    }
    json_arr_end(j);
}
