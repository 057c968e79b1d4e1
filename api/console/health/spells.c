/* Changes are sorted by check. Between two of them a check was in one state; before the first, and
 * behind the last, it was as these say. Who has not changed is as it is now. */
#include "api/console/health/spells.h"

#include <stdlib.h>

#include "api/console/health/health_cache.h"
#include "api/console/health/health_request.h"
#include "api/console/health/view.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"

int spell_order(const void *a, const void *b)
{
    const struct spell *x = a;
    const struct spell *y = b;
    return (x->of > y->of) - (x->of < y->of);
}

static void add_spell(struct buf *to, const struct spell_query *q, struct spell s)
{
    s.from_ms = s.from_ms > q->from_ms ? s.from_ms : q->from_ms;
    s.to_ms = s.to_ms < q->to_ms ? s.to_ms : q->to_ms;
    const bool counts = s.state != REG_IS_PASSING && s.state != REG_IS_MAINTAINED;
    if (counts && s.from_ms <= s.to_ms) {
        buf_add(to, &s, sizeof s);
    }
}

/* What one check went through: @c are its @n changes, the newest first. The state before the
 * oldest change is assumed from @known_ms on. */
static void add_spells(struct buf *to,
                       const struct spell_query *q,
                       int64_t known_ms,
                       const struct trail_change *c,
                       size_t n)
{
    struct spell s = {
        .of = c->instance != 0 ? c->instance : c->node, .service = c->service, .to_ms = q->to_ms};
    for (size_t i = 0; i < n && (i == 0 || c[i].index != 0); i++) {
        s.state = (enum reg_state)c[i].to;
        s.from_ms = c[i].ms;
        add_spell(to, q, s);
        s.to_ms = c[i].ms;
        s.state = (enum reg_state)c[i].from;
    }
    if (c->index != 0) { /* before the first that is known */
        s.from_ms = known_ms;
        add_spell(to, q, s);
    }
}

/* ---- what there is ---- */

/* Append the changes in the queried time. If history has older changes than the trail, *@known_ms
 * is the start of the trail. Otherwise it is the start of the query. */
static bool spells_changes(struct api_req *r,
                           const struct spell_query *q,
                           struct buf *out,
                           int64_t *known_ms)
{
    const uint64_t last = reg_read_index(r->reader);
    struct trail *trail = health_cache_trail(r->server->pictures);
    if (trail == NULL || !trail_lock(trail, r->server->store, q->from_ms)) {
        return false;
    }
    for (size_t i = 0; i < trail_count(trail) && trail_at(trail, i)->ms >= q->from_ms; i++) {
        if (trail_at(trail, i)->index <= last) {
            buf_add(out, trail_at(trail, i), sizeof(struct trail_change));
        }
    }
    const int64_t begin_ms = trail_begin_ms(trail);
    trail_unlock(trail);
    *known_ms = trail_has(trail, 0) ? q->from_ms : begin_ms;
    return true;
}

/* All checks that do not pass at the moment of the read, as changes with the index 0: they matter
 * where no other tells of the check. */
static void take_present(struct reg_reader *rd, struct buf *out)
{
    static const char *const states[] = {"critical", "warning"};
    const struct acl *as = reg_read_as(rd, NULL); /* who may see what follows later */
    for (int i = 0; i < 2; i++) {
        struct reg_iter it;
        struct reg_check c;
        reg_state_checks(rd, &it, slice_str(states[i]));
        while (reg_checks_next(&it, &c)) {
            const bool bound = c.service_id.len > 0;
            const struct trail_change x = {
                .ms = reg_since_of(&c).ms,
                .check = trail_check_id(&c),
                .instance = bound ? health_instance_hash(c.node, c.service_id) : 0,
                .node = health_name_hash(c.node),
                .service = bound ? health_name_hash(c.service_name) : 0,
                .to = (uint8_t)reg_state_of_check(&c)};
            buf_add(out, &x, sizeof x);
        }
        reg_iter_end(&it);
    }
    (void)reg_read_as(rd, as);
}

/* By check, the newest first. */
static int newest_of_check(const void *a, const void *b)
{
    const struct trail_change *x = a;
    const struct trail_change *y = b;
    return x->check != y->check ? (x->check > y->check) - (x->check < y->check)
                                : (x->index < y->index) - (x->index > y->index);
}

/* ---- who sees it ---- */

static int by_number(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a;
    const uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* Collect the sorted hashes of all visible instances and of their service names. */
static void take_seen(struct api_req *r, struct buf *out)
{
    const struct health_snapshot *p = health_request_snapshot(r);
    for (uint32_t i = 0; i < p->n; i++) {
        const struct health_service *s = p->services[i];
        const uint64_t name = health_name_hash(s->name);
        const size_t before = out->len;
        for (uint32_t k = 0; k < s->n; k++) {
            const struct health_instance *x = &s->instances[k];
            if (view_includes(r->acl, s, x)) {
                buf_add(out, &x->id, sizeof x->id);
            }
        }
        if (out->len > before) {
            buf_add(out, &name, sizeof name);
        }
    }
    if (out->len > sizeof(uint64_t)) {
        qsort(out->p, out->len / sizeof(uint64_t), sizeof(uint64_t), by_number);
    }
}

/* Leave only what the caller sees. */
static void keep_seen(struct api_req *r, struct buf *spells)
{
    struct buf *seen = api_buf(r);
    take_seen(r, seen);
    struct spell *s = (struct spell *)(void *)spells->p;
    const size_t ids = seen->len / sizeof s->of;
    size_t n = 0;
    for (size_t i = 0; i < spells->len / sizeof *s; i++) {
        if (ids > 0 && bsearch(&s[i].of, seen->p, ids, sizeof s->of, by_number) != NULL &&
            bsearch(&s[i].service, seen->p, ids, sizeof s->of, by_number) != NULL) {
            s[n++] = s[i];
        }
    }
    spells->len = n * sizeof *s;
}

bool spells_of(struct api_req *r, const struct spell_query *q, struct buf *out)
{
    struct buf *changes = api_buf(r);
    struct buf *nodes = api_buf(r); /* spells of nodes */
    const uint64_t service = health_name_hash(q->service);
    int64_t known_ms;
    if (!spells_changes(r, q, changes, &known_ms)) {
        return false;
    }
    take_present(r->reader, changes);
    struct trail_change *c = (struct trail_change *)(void *)changes->p;
    const size_t n = buf_ok(changes) ? changes->len / sizeof *c : 0;
    if (n > 1) {
        qsort(c, n, sizeof *c, newest_of_check);
    }
    for (size_t i = 0, end; i < n; i = end) {
        for (end = i + 1; end < n && c[end].check == c[i].check;) {
            end++;
        }
        if (c[i].check != 0 && c[i].instance == 0) {
            add_spells(nodes, q, known_ms, &c[i], end - i);
        } else if (c[i].check != 0 && (q->service.len == 0 || c[i].service == service)) {
            add_spells(out, q, known_ms, &c[i], end - i);
        }
    }
    if (nodes->len > 0) {
        qsort(nodes->p, nodes->len / sizeof(struct spell), sizeof(struct spell), spell_order);
        spells_inherit(health_request_snapshot(r), c, n, q, nodes, out);
    }
    if (r->acl != NULL) {
        keep_seen(r, out);
    }
    if (out->len > sizeof(struct spell)) {
        qsort(out->p, out->len / sizeof(struct spell), sizeof(struct spell), spell_order);
    }
    return buf_ok(changes) && buf_ok(nodes) && buf_ok(out);
}
