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
    const struct picture *p; /* NULL: there is none of use */
    uint32_t at;
    uint64_t same; /* what has not changed since this index is the same in both */
    const struct between *between;
    bool rough; /* may the new one be, and is that quicker? */
};

static struct neighbour neighbour_of(struct reg_reader *rd,
                                     const struct picture *near,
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
                              .rough = rough && reg_reads_past(rd)};
}

/* The service @key there; NULL: it has none. Keys rise from call to call. */
static struct picture_service *neighbour_find(struct neighbour *n, struct slice key)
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
                            const struct picture_instance *x,
                            struct picture_instance *c)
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
                            const struct picture_service *was,
                            const struct picture_instance *x)
{
    struct picture_instance copy;
    struct reg_service s;
    if (follow_is_known(n, x, &copy)) {
        service_maker_keep(m, &copy);
    } else if (reg_service_find(rd, picture_node_name(was, x), picture_instance_id(was, x), &s)) {
        service_maker_look(m, rd, &s);
    }
}

/* The service that was @was in the other picture, and has the same instances. */
static struct picture_service *follow(struct reg_reader *rd,
                                      const struct neighbour *n,
                                      const struct picture_service *was,
                                      bool *ok)
{
    struct service_maker m = SERVICE_MAKER_INIT;
    struct picture_service *made = NULL;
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
static struct picture_service *picture_service_at(struct reg_reader *rd,
                                                  struct neighbour *n,
                                                  const struct reg_service_name *name,
                                                  bool *ok)
{
    struct picture_service *was = neighbour_find(n, name->key);
    if (was != NULL && name->changed <= n->same) {
        (void)atomic_fetch_add(&was->refs, 1); /* what it was does not matter */
        return was;
    }
    const struct turn *t = was == NULL || n->between == NULL
                               ? NULL
                               : between_find(n->between, picture_node(was->name));
    if (was != NULL && n->between != NULL && (t == NULL || !t->moved) &&
        !picture_service_is_spent(was)) {
        return follow(rd, n, was, ok);
    }
    return picture_service_new(rd, name->key, ok);
}

/* Gather in @list, an array of pointers. False: no memory. */
static bool picture_gather(struct reg_reader *rd, struct neighbour *near, struct buf *list)
{
    struct reg_iter it;
    struct reg_service_name name;
    bool ok = true;
    reg_service_names(rd, &it);
    while (ok && reg_service_names_next(&it, &name)) {
        struct picture_service *s = picture_service_at(rd, near, &name, &ok);
        if (s != NULL) {
            buf_add(list, &s, sizeof s);
            if (!buf_ok(list)) {
                picture_service_unref(s);
                ok = false;
            }
        }
    }
    reg_iter_end(&it);
    return ok;
}

/* With the references in @list. */
static struct picture *picture_of(const struct buf *list, uint64_t index)
{
    struct picture *p = malloc(sizeof *p + list->len);
    if (p == NULL) {
        return NULL;
    }
    *p = (struct picture){
        .refs = 1, .index = index, .n = (uint32_t)(list->len / sizeof p->services[0])};
    if (p->n > 0) {
        memcpy(p->services, list->p, list->len);
    }
    for (uint32_t i = 0; i < p->n; i++) {
        p->instances += p->services[i]->n;
    }
    return p;
}

struct picture *picture_new(struct reg_reader *rd,
                            const struct picture *near,
                            const struct between *between,
                            bool rough)
{
    struct buf list = BUF_INIT;
    struct neighbour n = neighbour_of(rd, near, between, rough);
    const struct acl *as = reg_read_as(rd, NULL);
    const bool whole = picture_gather(rd, &n, &list);
    (void)reg_read_as(rd, as);
    struct picture *p = whole ? picture_of(&list, reg_read_index(rd)) : NULL;
    if (p != NULL) {
        p->rough = n.p != NULL && (near->rough || (between != NULL && n.rough));
    }
    for (size_t i = 0; p == NULL && i < list.len / sizeof p->services[0]; i++) {
        picture_service_unref(((struct picture_service **)(void *)list.p)[i]);
    }
    buf_fini(&list);
    return p;
}

struct picture *picture_new_of(struct reg_reader *rd, struct slice name)
{
    struct buf list = BUF_INIT;
    struct reg_service_key room;
    bool ok;
    const struct acl *as = reg_read_as(rd, NULL);
    struct picture_service *s = picture_service_new(rd, reg_service_key(&room, name), &ok);
    (void)reg_read_as(rd, as);
    if (s != NULL) {
        buf_add(&list, &s, sizeof s);
    }
    struct picture *p = ok && buf_ok(&list) ? picture_of(&list, reg_read_index(rd)) : NULL;
    if (p == NULL && s != NULL) {
        picture_service_unref(s);
    }
    buf_fini(&list);
    return p;
}

struct picture *picture_ref(struct picture *p)
{
    (void)atomic_fetch_add(&p->refs, 1); /* what it was does not matter */
    return p;
}

void picture_unref(struct picture *p)
{
    if (p == NULL || atomic_fetch_sub(&p->refs, 1) != 1) {
        return;
    }
    for (uint32_t i = 0; i < p->n; i++) {
        picture_service_unref(p->services[i]);
    }
    free(p->flaps);
    free(p);
}

static int picture_by_key(const void *key, const void *service)
{
    return slice_cmp(*(const struct slice *)key, (*(struct picture_service *const *)service)->key);
}

const struct picture_service *picture_find(const struct picture *p, struct slice name)
{
    struct reg_service_key room;
    const struct slice key = reg_service_key(&room, name);
    struct picture_service *const *found =
        bsearch(&key, p->services, p->n, sizeof p->services[0], picture_by_key);
    return found == NULL ? NULL : *found;
}

size_t picture_size(const struct picture *p)
{
    size_t bytes = sizeof *p;
    for (uint32_t i = 0; i < p->n; i++) {
        bytes += sizeof p->services[i] + picture_service_size(p->services[i]);
    }
    return bytes;
}
