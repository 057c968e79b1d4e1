/* Services stand by key, as the store yields them, so two pictures are compared in one pass. Of a
 * service that has changed only those instances are looked at again that have, or do not pass: what
 * these say may be another text. */
#include "api/console/health/health_snapshot.h"

#include <stdlib.h>

#include "api/console/health/between.h"
#include "api/console/health/health_service.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"
#include "registry/snapshot/snapshot.h"

/* Walks through the services of another picture beside those of the store. */
struct neighbour {
    const struct health_snapshot *p; /* NULL: there is none of use */
    uint32_t at;
    uint64_t same; /* what has not changed since this index is the same in both */
    const struct between *between;
    bool rough; /* may the new one be, and is that quicker? */
};

static struct neighbour neighbour_of(struct reg_reader *rd,
                                     const struct health_snapshot *near,
                                     const struct between *between,
                                     bool rough)
{
    const uint64_t now = reg_read_index(rd);
    /* A restore makes another past, and what is rough there would be so here. */
    if (near == NULL || near->index < reg_restored_index(rd) || (near->rough && !rough)) {
        return (struct neighbour){.p = NULL};
    }
    return (struct neighbour){.p = near,
                              .same = near->index < now ? near->index : now,
                              .between = between,
                              .rough = rough && reg_read_is_historical(rd)};
}

/* The service @key there; NULL: it has none. Keys rise from call to call. */
static struct health_service *neighbour_find(struct neighbour *n, struct slice key)
{
    int order = -1;
    while (n->p != NULL && n->at < n->p->n &&
           (order = slice_cmp(n->p->services[n->at]->key, key)) < 0) {
        n->at++;
    }
    return order == 0 ? n->p->services[n->at] : NULL;
}

static bool passes(const struct turn *t)
{
    return t == NULL || t->worst == REG_IS_PASSING;
}

/* Is it enough to copy @x? *@c is the copy. */
static bool follow_is_known(const struct neighbour *n,
                            const struct health_instance *x,
                            struct health_instance *c)
{
    const struct turn *own = between_find(n->between, x->id);
    const struct turn *node = between_find(n->between, x->node);
    *c = *x;
    if (x->state != REG_IS_PASSING || !passes(own) || !passes(node)) {
        return false;
    }
    if (own == NULL && node == NULL) {
        return true;
    }
    c->index = 0;
    c->since_ms = 0;
    return n->rough;
}

static void follow_instance(struct service_maker *m,
                            struct reg_reader *rd,
                            const struct neighbour *n,
                            const struct health_service *was,
                            const struct health_instance *x)
{
    struct health_instance copy;
    struct reg_service s;
    if (follow_is_known(n, x, &copy)) {
        service_maker_keep(m, &copy);
    } else if (reg_service_find(rd, health_instance_node(was, x), health_instance_id(was, x), &s)) {
        service_maker_look(m, rd, &s);
    }
}

/* The service that was @was in the other picture, and has the same instances. */
static struct health_service *follow(struct reg_reader *rd,
                                     const struct neighbour *n,
                                     const struct health_service *was,
                                     bool *ok)
{
    struct service_maker m = SERVICE_MAKER_INIT;
    struct health_service *made = NULL;
    struct reg_iter it;
    struct reg_service first;
    reg_instances_keyed(rd, &it, was->key);
    const bool any = reg_instances_next(&it, &first);
    if (any) {
        service_maker_take(&m, was);
        for (uint32_t i = 0; i < was->n; i++) {
            follow_instance(&m, rd, n, was, &was->instances[i]);
        }
        made = service_maker_end(&m, was->key, &first);
    }
    reg_iter_end(&it);
    *ok = made != NULL || !any;
    return made;
}

/* With a reference. NULL with *@ok: there is none; else without memory. */
static struct health_service *picture_service_at(struct reg_reader *rd,
                                                 struct neighbour *n,
                                                 const struct reg_service_name *name,
                                                 bool *ok)
{
    struct health_service *was = neighbour_find(n, name->key);
    if (was != NULL && name->changed <= n->same) {
        (void)atomic_fetch_add(&was->refs, 1); /* what it was does not matter */
        return was;
    }
    const struct turn *t = was == NULL || n->between == NULL
                               ? NULL
                               : between_find(n->between, health_name_hash(was->name));
    if (was != NULL && n->between != NULL && (t == NULL || !t->moved) &&
        !health_service_is_spent(was)) {
        return follow(rd, n, was, ok);
    }
    return health_service_new(rd, name->key, ok);
}

/* Gather in @list, an array of pointers. False: no memory. */
static bool picture_gather(struct reg_reader *rd, struct neighbour *near, struct buf *list)
{
    struct reg_iter it;
    struct reg_service_name name;
    bool ok = true;
    reg_service_names(rd, &it);
    while (ok && reg_service_names_next(&it, &name)) {
        struct health_service *s = picture_service_at(rd, near, &name, &ok);
        if (s != NULL) {
            buf_add(list, &s, sizeof s);
            if (!buf_ok(list)) {
                health_service_unref(s);
                ok = false;
            }
        }
    }
    reg_iter_end(&it);
    return ok;
}

/* With the references in @list. */
static struct health_snapshot *picture_of(const struct buf *list, uint64_t index)
{
    struct health_snapshot *p = malloc(sizeof *p + list->len);
    if (p == NULL) {
        return NULL;
    }
    *p = (struct health_snapshot){
        .refs = 1, .index = index, .n = (uint32_t)(list->len / sizeof p->services[0])};
    if (p->n > 0) {
        memcpy(p->services, list->p, list->len);
    }
    for (uint32_t i = 0; i < p->n; i++) {
        p->instances += p->services[i]->n;
    }
    return p;
}

struct health_snapshot *health_snapshot_new(struct reg_reader *rd,
                                            const struct health_snapshot *near,
                                            const struct between *between,
                                            bool rough)
{
    struct buf list = BUF_INIT;
    struct neighbour n = neighbour_of(rd, near, between, rough);
    const struct acl *as = reg_read_as(rd, NULL);
    const bool whole = picture_gather(rd, &n, &list);
    (void)reg_read_as(rd, as);
    struct health_snapshot *p = whole ? picture_of(&list, reg_read_index(rd)) : NULL;
    if (p != NULL) {
        p->rough = n.p != NULL && (near->rough || (between != NULL && n.rough));
    }
    for (size_t i = 0; p == NULL && i < list.len / sizeof p->services[0]; i++) {
        health_service_unref(((struct health_service **)(void *)list.p)[i]);
    }
    buf_fini(&list);
    return p;
}

struct health_snapshot *health_snapshot_new_of(struct reg_reader *rd, struct slice name)
{
    struct buf list = BUF_INIT;
    struct reg_service_key room;
    bool ok;
    const struct acl *as = reg_read_as(rd, NULL);
    struct health_service *s = health_service_new(rd, reg_service_key(&room, name), &ok);
    (void)reg_read_as(rd, as);
    if (s != NULL) {
        buf_add(&list, &s, sizeof s);
    }
    struct health_snapshot *p = ok && buf_ok(&list) ? picture_of(&list, reg_read_index(rd)) : NULL;
    if (p == NULL && s != NULL) {
        health_service_unref(s);
    }
    buf_fini(&list);
    return p;
}

struct health_snapshot *health_snapshot_ref(struct health_snapshot *p)
{
    (void)atomic_fetch_add(&p->refs, 1); /* what it was does not matter */
    return p;
}

void health_snapshot_unref(struct health_snapshot *p)
{
    if (p == NULL || atomic_fetch_sub(&p->refs, 1) != 1) {
        return;
    }
    for (uint32_t i = 0; i < p->n; i++) {
        health_service_unref(p->services[i]);
    }
    free(p->flaps);
    free(p);
}

static int picture_by_key(const void *key, const void *service)
{
    return slice_cmp(*(const struct slice *)key, (*(struct health_service *const *)service)->key);
}

const struct health_service *health_snapshot_find(const struct health_snapshot *p,
                                                  struct slice name)
{
    struct reg_service_key room;
    const struct slice key = reg_service_key(&room, name);
    struct health_service *const *found =
        bsearch(&key, p->services, p->n, sizeof p->services[0], picture_by_key);
    return found == NULL ? NULL : *found;
}

size_t health_snapshot_size(const struct health_snapshot *p)
{
    size_t bytes = sizeof *p;
    for (uint32_t i = 0; i < p->n; i++) {
        bytes += sizeof p->services[i] + health_service_size(p->services[i]);
    }
    return bytes;
}
