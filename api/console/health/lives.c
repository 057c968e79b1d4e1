/* Which instances were on a node, and when: the trail says who came and went, the picture who is
 * there. Both are sorted by instance, the newest first: what was there at the end, or went, was
 * there since the last time that it came before. */
#include <stdlib.h>

#include "api/console/health/health_snapshot.h"
#include "api/console/health/spells.h"
#include "api/console/health/trail.h"

static void add_present_life(struct buf *to, uint64_t service, const struct health_instance *x)
{
    const struct trail_change c = {
        .index = UINT64_MAX, .instance = x->id, .node = x->node, .service = service};
    buf_add(to, &c, sizeof c);
}

static int by_instance(const void *a, const void *b)
{
    const struct trail_change *x = a;
    const struct trail_change *y = b;
    return x->instance != y->instance ? (x->instance > y->instance) - (x->instance < y->instance)
                                      : (x->index < y->index) - (x->index > y->index);
}

/* @x was on its node from @from_ms to @to_ms: add what the node went through then. */
static void live_through(const struct trail_change *x,
                         int64_t from_ms,
                         int64_t to_ms,
                         const struct buf *nodes,
                         struct buf *out)
{
    const struct spell *s = (const struct spell *)(const void *)nodes->p;
    const size_t n = nodes->len / sizeof *s;
    size_t low = 0;
    for (size_t high = n; low < high;) {
        const size_t half = low + (high - low) / 2;
        if (s[half].of < x->node) {
            low = half + 1;
        } else {
            high = half;
        }
    }
    for (; low < n && s[low].of == x->node; low++) {
        struct spell own = s[low];
        own.of = x->instance;
        own.service = x->service;
        own.from_ms = own.from_ms > from_ms ? own.from_ms : from_ms;
        own.to_ms = own.to_ms < to_ms ? own.to_ms : to_ms;
        if (own.from_ms <= own.to_ms) {
            buf_add(out, &own, sizeof own);
        }
    }
}

void spells_inherit(const struct health_snapshot *p,
                    const struct trail_change *changes,
                    size_t n,
                    const struct spell_query *q,
                    const struct buf *nodes,
                    struct buf *out)
{
    struct buf list = BUF_INIT;
    const uint64_t service = health_name_hash(q->service);
    for (uint32_t i = 0; i < p->n; i++) {
        const uint64_t name = health_name_hash(p->services[i]->name);
        for (uint32_t k = 0; k < p->services[i]->n; k++) {
            add_present_life(&list, name, &p->services[i]->instances[k]);
        }
    }
    for (size_t i = 0; i < n && changes[i].check == 0; i++) { /* they come first */
        buf_add(&list, &changes[i], sizeof changes[i]);
    }
    struct trail_change *c = (struct trail_change *)(void *)list.p;
    const size_t count = buf_ok(&list) ? list.len / sizeof *c : 0;
    if (count > 1) {
        qsort(c, count, sizeof *c, by_instance);
    }
    for (size_t i = 0; i < count; i++) {
        const bool there = c[i].kind != TRAIL_CAME; /* before this change, or now */
        const bool known = i + 1 < count && c[i + 1].instance == c[i].instance;
        if (there && (q->service.len == 0 || c[i].service == service)) {
            live_through(&c[i], known ? c[i + 1].ms : q->from_ms,
                         c[i].index == UINT64_MAX ? q->to_ms : c[i].ms, nodes, out);
        }
    }
    out->failed = out->failed || !buf_ok(&list);
    buf_fini(&list);
}
