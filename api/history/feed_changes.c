/* Each change is told as it was then: the reader goes back to it (reg_changelog_read_after()). */
#include "api/history/feed.h"
#include "registry/acl/visibility.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/service_names.h"
#include "registry/history/changelog.h"
#include "registry/snapshot/snapshot.h"

enum {
    TOLD = 32,        /* instances that are told once for a change, whatever it wrote of them */
    LINES_MAX = 2000, /* of one change, and instances of its node: some 20 ms each */
    ROWS_MAX = 10000
};

struct teller {
    struct list *targets;
    struct reg_reader *rd; /* shows what was after the change that is told */
    uint64_t index;        /* of the change that is told; 0: none */
    uint64_t told[TOLD];
    unsigned n_told;
    unsigned lines;
    bool full; /* a target takes no further change */
    struct buf object;
    int rc;
};

/* ---- one change ---- */

static void teller_end(struct teller *x)
{
    if (x->index == 0) {
        return;
    }
    for (struct list *l = x->targets->next; l != x->targets; l = l->next) {
        struct feed_target *t = container_of(l, struct feed_target, link);
        feed_end_if_open(t, x->index);
        x->full = x->full || t->full;
    }
    x->index = 0;
}

/* What follows belongs to the change @index. */
static void teller_begin(struct teller *x, uint64_t index)
{
    if (x->index == index) {
        return;
    }
    teller_end(x);
    x->index = index;
    x->n_told = x->lines = 0;
}

/* False: the change has told of this already. */
static bool teller_note(struct teller *x, struct slice node, struct slice id)
{
    uint64_t hash = 14695981039346656037u; /* FNV-1a; one that is equal by chance is told twice */
    for (size_t i = 0; i < node.len; i++) {
        hash = (hash ^ (unsigned char)slice_lower(node.p[i])) * 1099511628211u;
    }
    hash = hash * 1099511628211u;
    for (size_t i = 0; i < id.len; i++) {
        hash = (hash ^ (unsigned char)id.p[i]) * 1099511628211u;
    }
    for (unsigned i = 0; i < x->n_told; i++) {
        if (x->told[i] == hash) {
            return false;
        }
    }
    if (x->n_told < TOLD) {
        x->told[x->n_told++] = hash;
    }
    return true;
}

/* ---- instances ---- */

/* Send @t a line of its own, based only on the checks that it can see. */
static void tell_instance_filtered(struct teller *x,
                                   struct feed_target *t,
                                   const struct reg_service *s)
{
    struct buf object = BUF_INIT;
    struct reg_condition c;
    const struct acl *as = reg_read_as(x->rd, t->acl);
    reg_condition(x->rd, s, &c);
    feed_put_instance(&object, x->rd, s, &c);
    (void)reg_read_as(x->rd, as);
    feed_add(t, buf_slice(&object));
    t->out->failed = t->out->failed || !buf_ok(&object);
    buf_fini(&object);
}

static void tell_instance(struct teller *x, const struct reg_service *s, bool exists)
{
    struct reg_condition c = {.checked = false};
    buf_reset(&x->object);
    for (struct list *l = x->targets->next; l != x->targets; l = l->next) {
        struct feed_target *t = container_of(l, struct feed_target, link);
        if (!feed_wants_instance(t, s)) {
            continue;
        }
        if (x->object.len == 0 && exists) {
            reg_condition(x->rd, s, &c);
            feed_put_instance(&x->object, x->rd, s, &c);
        } else if (x->object.len == 0) {
            feed_put_instance_gone(&x->object, s);
        }
        x->lines++;
        /* A check keeps its service name when another service reuses the instance ID. */
        if (c.checked && !reg_check_is_visible(t->acl, &c.by)) {
            tell_instance_filtered(x, t, s);
            continue;
        }
        feed_add(t, buf_slice(&x->object));
        t->out->failed = t->out->failed || !buf_ok(&x->object);
    }
}

static void on_instance_id(struct teller *x, struct slice node, struct slice id)
{
    struct reg_service s;
    if (teller_note(x, node, id) && reg_service_find(x->rd, node, id, &s)) {
        tell_instance(x, &s, true);
    }
}

static void on_service(struct teller *x, const struct reg_change *c)
{
    const struct reg_service *was = &c->before.service;
    const struct reg_service *is = &c->after.service;
    if (c->existed && (!c->exists || !slice_ieq(was->name, is->name))) {
        tell_instance(x, was, false);
    }
    if (c->exists) {
        on_instance_id(x, is->node, is->id);
    }
}

/* All on the node, for which something of the node itself has changed: @living: whether it lives;
 * @address: where it is. */
static void on_all_of_node(struct teller *x, struct slice node, bool living, bool address)
{
    struct reg_iter it;
    struct reg_service s;
    unsigned rows = 0;
    reg_node_services(x->rd, &it, node);
    while (reg_node_services_next(&it, &s) && x->rc == 0) {
        const bool concerned =
            address ? s.address.len == 0 : living || s.origin != REG_ORIGIN_CLUSTER;
        if (concerned) {
            tell_instance(x, &s, true);
        }
        x->rc = x->lines > LINES_MAX || ++rows > ROWS_MAX ? E_TOOBIG : 0;
    }
    reg_iter_end(&it);
}

/* ---- nodes, checks, keys ---- */

static void on_node_name(struct teller *x, struct slice name)
{
    struct reg_node n;
    if (!teller_note(x, name, slice_of(NULL, 0)) || !reg_node_find(x->rd, name, &n)) {
        return;
    }
    buf_reset(&x->object);
    for (struct list *l = x->targets->next; l != x->targets; l = l->next) {
        struct feed_target *t = container_of(l, struct feed_target, link);
        if (feed_wants_node(t, name)) {
            if (x->object.len == 0) {
                feed_put_node(&x->object, x->rd, &n);
            }
            feed_add(t, buf_slice(&x->object));
        }
    }
}

static void on_node(struct teller *x, const struct reg_change *c)
{
    if (c->exists) {
        on_node_name(x, c->after.node.name);
        if (c->existed && !slice_eq(c->before.node.address, c->after.node.address)) {
            on_all_of_node(x, c->after.node.name, false, true);
        }
        return;
    }
    buf_reset(&x->object);
    feed_put_node_gone(&x->object, c->before.node.name);
    for (struct list *l = x->targets->next; l != x->targets; l = l->next) {
        struct feed_target *t = container_of(l, struct feed_target, link);
        if (feed_wants_node(t, c->before.node.name)) {
            feed_add(t, buf_slice(&x->object));
        }
    }
}

/* Does a check that says @b instead of @a make any difference? Most changes are of outputs that
 * nobody is shown. */
static bool says_the_same(const struct reg_check *a, const struct reg_check *b)
{
    const enum reg_state state = reg_state_of_check(b);
    return reg_state_of_check(a) == state && slice_eq(a->service_id, b->service_id) &&
           slice_ieq(a->service_name, b->service_name) &&
           (state == REG_IS_PASSING || slice_eq(reg_check_line(a), reg_check_line(b)));
}

static void on_check(struct teller *x, const struct reg_change *c)
{
    const struct reg_check *k = c->exists ? &c->after.check : &c->before.check;
    if (c->existed && c->exists && says_the_same(&c->before.check, k)) {
        return;
    }
    if (c->existed && c->exists && !slice_eq(c->before.check.service_id, k->service_id)) {
        on_instance_id(x, k->node, c->before.check.service_id);
    }
    if (k->service_id.len > 0) {
        on_instance_id(x, k->node, k->service_id);
    } else {
        on_node_name(x, k->node);
        on_all_of_node(x, k->node, slice_is(k->check_id, "serfHealth"), false);
    }
}

static void on_key(struct teller *x, const struct reg_change *c)
{
    const struct reg_kv *e = c->exists ? &c->after.kv : &c->before.kv;
    buf_reset(&x->object);
    for (struct list *l = x->targets->next; l != x->targets; l = l->next) {
        struct feed_target *t = container_of(l, struct feed_target, link);
        if (!feed_wants_key(t, e->key)) {
            continue;
        }
        if (x->object.len == 0 && c->exists) {
            feed_put_key(&x->object, e);
        } else if (x->object.len == 0) {
            feed_put_key_gone(&x->object, e->key);
        }
        feed_add(t, buf_slice(&x->object));
        t->out->failed = t->out->failed || !buf_ok(&x->object);
    }
}

static void on_change(struct teller *x, const struct reg_change *c)
{
    switch (c->kind) {
        case REG_KIND_NODE:
            on_node(x, c);
            break;
        case REG_KIND_SERVICE:
            on_service(x, c);
            break;
        case REG_KIND_CHECK:
            on_check(x, c);
            break;
        case REG_KIND_KV:
            on_key(x, c);
            break;
    }
}

/* ---- all of them ---- */

/* What somebody among them follows. */
static unsigned feed_kinds(const struct list *targets)
{
    unsigned kinds = 0;
    for (const struct list *l = targets->next; l != targets; l = l->next) {
        const struct feed_query *q =
            &container_of((struct list *)(uintptr_t)l, struct feed_target, link)->query;
        kinds |= q->keys ? 1u << REG_KIND_KV : 0;
        kinds |= q->catalog || q->service.len > 0
                     ? 1u << REG_KIND_NODE | 1u << REG_KIND_SERVICE | 1u << REG_KIND_CHECK
                     : 0;
    }
    return kinds;
}

int feed_tell(struct list *targets,
              struct reg_reader *rd,
              uint64_t from,
              unsigned changes,
              uint64_t *upto)
{
    struct teller x = {.targets = targets, .rd = rd, .object = BUF_INIT};
    struct reg_history h;
    struct reg_change c;
    unsigned n = 0;
    reg_history(rd, &h);
    *upto = reg_read_index(rd);
    if (h.from_index == 0 || from < h.from_index || from < reg_restored_index(rd)) {
        return E_NOTFOUND;
    }
    struct reg_changelog *s = reg_changelog_forward(rd, from);
    reg_changelog_filter_kinds(s, feed_kinds(targets));
    while (x.rc == 0 && reg_changelog_next(s, &c)) {
        const uint64_t previous = x.index;
        teller_begin(&x, c.index);
        if ((n++ >= changes || x.full) && c.index != previous) {
            *upto = previous; /* all of that change was told */
            break;
        }
        reg_changelog_read_after(s);
        on_change(&x, &c);
    }
    teller_end(&x);
    reg_changelog_end(s);
    buf_fini(&x.object);
    return x.rc == 0 && reg_changelog_lag(rd) ? E_AGAIN : x.rc;
}
