/* Builds snapshots. A changed service keeps the base's instances, except those that have
 * transitions and those that are not passing, whose output can change without a transition. */
#include "api/console/health/health_snapshot.h"

#include "api/console/health/departures.h"
#include "api/console/health/summary.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"

/* ---- texts ---- */

static struct slice service_text_at(struct slice text, uint32_t offset)
{
    struct rd in = rd_of(slice_from(text, offset));
    const uint16_t len = rd_u16(&in);
    return rd_raw(&in, len);
}

static struct slice text_after(struct slice text, uint32_t offset)
{
    return service_text_at(
        text, offset + (uint32_t)(sizeof(uint16_t) + service_text_at(text, offset).len));
}

/* Returns the offset. */
static uint32_t text_add(struct buf *text, struct slice s)
{
    const uint32_t offset = (uint32_t)text->len;
    const uint16_t len = (uint16_t)MIN(s.len, UINT16_MAX);
    buf_put_u16(text, len);
    buf_add(text, s.p, len);
    return offset;
}

struct slice health_instance_node(const struct health_service *s, const struct health_instance *x)
{
    return service_text_at(s->text, x->node_text);
}

struct slice health_instance_reason(const struct health_service *s, const struct health_instance *x)
{
    return text_after(s->text, x->node_text);
}

struct slice health_instance_id(const struct health_service *s, const struct health_instance *x)
{
    return service_text_at(s->text, x->id_text);
}

int64_t health_instance_since(struct reg_reader *rd, const struct health_instance *x)
{
    return x->since_ms != 0 ? x->since_ms : reg_time_of(rd, x->index);
}

/* ---- one service ---- */

struct builder {
    struct buf instances, text, scratch;
    uint32_t node_text; /* of the previous instance */
};

/* Adjacent instances mostly have the same node and reason, which are then stored once. */
static void builder_add(struct builder *b,
                        struct health_instance x,
                        struct slice node,
                        struct slice id,
                        struct slice reason)
{
    const struct slice text = buf_slice(&b->text);
    if (b->instances.len == 0 || !slice_eq(service_text_at(text, b->node_text), node) ||
        !slice_eq(text_after(text, b->node_text), reason)) {
        b->node_text = text_add(&b->text, node);
        (void)text_add(&b->text, reason); /* found by text_after() */
    }
    x.node_text = b->node_text;
    x.id_text = text_add(&b->text, id);
    buf_add(&b->instances, &x, sizeof x);
}

/* Add the instance @s, or with an empty ID the node s->node, in the condition @c. */
static void builder_add_condition(struct builder *b,
                                  const struct reg_service *s,
                                  const struct reg_condition *c,
                                  bool unmonitored)
{
    const bool passing = c->state == REG_IS_PASSING;
    const struct health_instance x = {
        .hash = health_instance_hash(s->node, s->id),
        .node_hash = health_name_hash(s->node),
        .index = c->index,
        .since_ms = c->since_ms,
        .state = (uint8_t)c->state,
        .cluster_owned = s->origin == REG_ORIGIN_CLUSTER,
        .unchecked = !c->checked,
        .unmonitored = unmonitored,
        .recovered = passing && c->checked && c->index > MAX(c->by.create_index, s->create_index),
        .inherited =
            !passing && c->by.service_name.len > 0 && !slice_ieq(c->by.service_name, s->name)};
    builder_add(b, x, s->node, s->id, passing ? c->why : summary_of_check(&c->by, &b->scratch));
}

/* Every node of an agent has serfHealth, which does not notice the failure of a service. */
static bool is_health_check(const struct reg_check *check)
{
    return check_scope_of(check) != SCOPE_LIVENESS && !reg_is_maintenance(check);
}

/* Ends @it. */
static bool has_health_check(struct reg_iter *it)
{
    struct reg_check check;
    bool found = false;
    while (!found && reg_checks_next(it, &check)) {
        found = is_health_check(&check);
    }
    reg_iter_end(it);
    return found;
}

/* Returns true if no check would notice a failure of @s. The service "consul" needs none. */
static bool is_unmonitored(struct reg_reader *rd,
                           const struct reg_service *s,
                           const struct reg_condition *c)
{
    if (s->origin == REG_ORIGIN_SYSTEM || (c->checked && is_health_check(&c->by))) {
        return false;
    }
    struct reg_iter it;
    reg_instance_checks(rd, &it, s->node, s->id);
    if (has_health_check(&it)) {
        return false;
    }
    reg_host_checks(rd, &it, s);
    return !has_health_check(&it);
}

static void builder_read_instance(struct builder *b,
                                  struct reg_reader *rd,
                                  const struct reg_service *s)
{
    struct reg_condition c;
    reg_condition(rd, s, &c);
    builder_add_condition(b, s, &c, is_unmonitored(rd, s, &c));
}

/* Free the builder's memory. Returns NULL if memory is exhausted. */
static struct health_service *builder_finish(struct builder *b, struct slice key, struct slice name)
{
    const uint32_t key_text = text_add(&b->text, key);
    const uint32_t name_text = text_add(&b->text, name);
    const bool ok = buf_ok(&b->text) && buf_ok(&b->instances) && b->text.len <= UINT32_MAX;
    struct health_service *s = ok ? malloc(sizeof *s + b->instances.len + b->text.len) : NULL;
    if (s != NULL) {
        char *text = (char *)s->instances + b->instances.len;
        if (b->instances.len > 0) {
            memcpy(s->instances, b->instances.p, b->instances.len);
        }
        memcpy(text, b->text.p, b->text.len);
        atomic_init(&s->refs, 1);
        s->n = (uint32_t)(b->instances.len / sizeof s->instances[0]);
        s->text = slice_of(text, b->text.len);
        s->key = service_text_at(s->text, key_text);
        s->name = service_text_at(s->text, name_text);
    }
    buf_fini(&b->instances);
    buf_fini(&b->text);
    buf_fini(&b->scratch);
    return s;
}

struct health_service *health_service_read(struct reg_reader *rd, struct slice key)
{
    struct builder b = {0};
    struct slice name = {NULL, 0};
    struct reg_iter it;
    struct reg_service s;
    reg_instances_keyed(rd, &it, key);
    while (reg_instances_next(&it, &s)) {
        name = name.len > 0 ? name : s.name;
        builder_read_instance(&b, rd, &s);
    }
    struct health_service *service = builder_finish(&b, key, name);
    reg_iter_end(&it);
    return service;
}

struct health_service *health_service_of_one(const struct reg_service *instance,
                                             struct health_instance state,
                                             struct slice reason)
{
    struct builder b = {0};
    struct reg_service_key key;
    builder_add(&b, state, instance->node, instance->id, reason);
    return builder_finish(&b, reg_service_key(&key, instance->name), instance->name);
}

static struct health_service *service_ref(struct health_service *s)
{
    atomic_fetch_add(&s->refs, 1);
    return s;
}

void health_service_unref(struct health_service *s)
{
    if (s != NULL && atomic_fetch_sub(&s->refs, 1) == 1) {
        free(s);
    }
}

/* ---- deriving a snapshot from its base ---- */

struct derivation {
    struct reg_reader *rd;
    const struct health_snapshot *base;
    const struct transitions *diff;
    bool rough;
};

/* Return true if the transitions of @subject require an instance that is passing in the base to be
 * read again. A rough snapshot only needs to know whether a check fails at the other end. */
static bool is_affected(const struct derivation *d, uint64_t subject)
{
    const struct transition *t = transitions_newest(d->diff, subject);
    if (t == NULL || !d->rough) {
        return t != NULL;
    }
    int failures[CHECK_SCOPES] = {0};
    for (; t != NULL; t = transition_older(t)) {
        failures[t->scope] += (t->to != REG_IS_PASSING) - (t->from != REG_IS_PASSING);
    }
    return failures[SCOPE_INSTANCE] != 0 || failures[SCOPE_LIVENESS] != 0 ||
           failures[SCOPE_NODE] != 0;
}

static bool needs_read(const struct derivation *d, const struct health_instance *x)
{
    if (x->state != REG_IS_PASSING || d->diff->list.len == 0) {
        return x->state != REG_IS_PASSING;
    }
    return is_affected(d, x->hash) || (d->diff->has_node_checks && is_affected(d, x->node_hash));
}

/* Update the service @old of the base, whose set of instances has not changed. */
static struct health_service *update_service(const struct derivation *d, struct health_service *old)
{
    uint32_t unchanged = 0;
    while (unchanged < old->n && !needs_read(d, &old->instances[unchanged])) {
        unchanged++;
    }
    if (unchanged == old->n) {
        return service_ref(old);
    }
    struct builder b = {0};
    for (uint32_t i = 0; i < old->n; i++) {
        const struct health_instance *x = &old->instances[i];
        const struct slice node = health_instance_node(old, x);
        const struct slice id = health_instance_id(old, x);
        struct reg_service s;
        if (i < unchanged || !needs_read(d, x)) {
            builder_add(&b, *x, node, id, slice_of(NULL, 0));
        } else if (reg_service_find(d->rd, node, id, &s)) {
            builder_read_instance(&b, d->rd, &s);
        }
    }
    return builder_finish(&b, old->key, old->name);
}

static int compare_key(const void *key, const void *service)
{
    return slice_cmp(*(const struct slice *)key, (*(struct health_service *const *)service)->key);
}

static struct health_service *find_key(const struct health_snapshot *snapshot, struct slice key)
{
    struct health_service *const *found =
        snapshot == NULL || snapshot->n == 0
            ? NULL
            : bsearch(&key, snapshot->services, snapshot->n, sizeof *found, compare_key);
    return found != NULL ? *found : NULL;
}

static struct health_service *derive_service(const struct derivation *d,
                                             const struct reg_service_name *name,
                                             struct health_service *old)
{
    if (old != NULL && name->changed <= MIN(d->base->index, reg_read_index(d->rd))) {
        return service_ref(old);
    }
    if (old != NULL && d->diff != NULL && !transitions_change_members(d->diff, old->name)) {
        return update_service(d, old);
    }
    return health_service_read(d->rd, name->key);
}

enum { PREFETCHED = 4 };

/* Return the service @key of @base, or NULL. The keys of successive calls must increase. */
static struct health_service *find_next_key(const struct health_snapshot *base,
                                            uint32_t *next,
                                            struct slice key)
{
    if (base != NULL && *next + 2 * PREFETCHED < base->n) { /* each service is an allocation */
        __builtin_prefetch(base->services[*next + 2 * PREFETCHED]);
        __builtin_prefetch(base->services[*next + PREFETCHED]->key.p);
    }
    for (; base != NULL && *next < base->n; ++*next) {
        const int order = slice_cmp(base->services[*next]->key, key);
        if (order >= 0) {
            return order == 0 ? base->services[(*next)++] : NULL;
        }
    }
    return NULL;
}

static bool derive_services(const struct derivation *d, struct health_snapshot *snapshot)
{
    VECTOR(struct health_service *) services = {0};
    struct reg_iter it;
    struct reg_service_name name;
    uint32_t next = 0;
    bool ok = true;
    reg_service_names(d->rd, &it);
    while (ok && reg_service_names_next(&it, &name)) {
        struct health_service *s =
            derive_service(d, &name, find_next_key(d->base, &next, name.key));
        ok = s != NULL && (s->n == 0 || vector_push(&services, &s));
        if (!ok || s->n == 0) {
            health_service_unref(s);
        }
    }
    reg_iter_end(&it);
    snapshot->services = services.items;
    snapshot->n = (uint32_t)services.len;
    return ok;
}

static void builder_read_node(struct builder *b, struct reg_reader *rd, struct slice name)
{
    struct reg_condition c;
    reg_node_condition(rd, name, &c);
    if (c.state != REG_IS_PASSING) {
        builder_add_condition(b, &(struct reg_service){.node = name}, &c, false);
    }
}

static struct health_service *derive_nodes(const struct derivation *d)
{
    struct builder b = {0};
    if (d->base != NULL && d->diff != NULL && !d->diff->has_node_checks) {
        const struct health_service *old = d->base->nodes;
        for (uint32_t i = 0; i < old->n; i++) {
            builder_read_node(&b, d->rd, health_instance_node(old, &old->instances[i]));
        }
    } else {
        struct reg_iter it;
        struct reg_node node;
        reg_nodes(d->rd, &it);
        while (reg_nodes_next(&it, &node)) {
            builder_read_node(&b, d->rd, node.name);
        }
        reg_iter_end(&it);
    }
    return builder_finish(&b, slice_of(NULL, 0), slice_of(NULL, 0));
}

struct health_snapshot *health_snapshot_new(struct reg_reader *rd,
                                            const struct health_snapshot *base,
                                            const struct transitions *diff,
                                            bool rough)
{
    const struct derivation d = {rd, base, diff, rough};
    struct health_snapshot *snapshot = malloc(sizeof *snapshot);
    if (snapshot == NULL) {
        return NULL;
    }
    *snapshot = (struct health_snapshot){
        .refs = 1, .index = reg_read_index(rd), .rough = rough && base != NULL};
    const struct acl *acl = reg_read_as(rd, NULL);
    snapshot->nodes = derive_nodes(&d);
    const bool ok = snapshot->nodes != NULL && derive_services(&d, snapshot);
    (void)reg_read_as(rd, acl); /* returns NULL */
    if (!ok) {
        health_snapshot_unref(snapshot);
        return NULL;
    }
    return snapshot;
}

struct health_snapshot *health_snapshot_ref(struct health_snapshot *snapshot)
{
    atomic_fetch_add(&snapshot->refs, 1);
    return snapshot;
}

void health_snapshot_unref(struct health_snapshot *snapshot)
{
    if (snapshot == NULL || atomic_fetch_sub(&snapshot->refs, 1) != 1) {
        return;
    }
    for (uint32_t i = 0; i < snapshot->n; i++) {
        health_service_unref(snapshot->services[i]);
    }
    for (uint32_t i = 0; i < snapshot->n_departures; i++) {
        health_service_unref(snapshot->departures[i].service);
    }
    free(snapshot->departures);
    health_service_unref(snapshot->nodes);
    buf_fini(&snapshot->flapping);
    free(snapshot->services);
    free(snapshot);
}

const struct health_service *health_snapshot_find(const struct health_snapshot *snapshot,
                                                  struct slice name)
{
    struct reg_service_key key;
    return find_key(snapshot, reg_service_key(&key, name));
}
