/* A transition is an object with these members:
 *
 *     "before", "after"   the descriptions of the stored and the wanted routes; read when needed
 *     "prepared"          true once step 2 is complete
 *     "refusal"           why step 3 is not possible
 *
 * An upstream belongs to a group if an object of that group refers to it. It also waits for a group
 * that has one of its new addresses, because services can share an imported route. */
#include "cli/sync/sync_order.h"

#include <stdio.h>

#include "api/gateways/route_name.h"
#include "base/clock.h"
#include "base/vector.h"
#include "cli/object.h"
#include "cli/sync/reconciler.h"
#include "cli/sync/route_change.h"

enum {
    GROUP_LENGTH_MAX = 31, /* a shortened ID keeps this many characters */
    ORDER_KEY_SIZE = 1300
};

struct group {
    char name[GROUP_LENGTH_MAX + 1];
};

static int order_no_memory(struct errmsg *e)
{
    return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static struct group order_group(const char *key)
{
    struct group group;
    const char *name = strchr(key, '/') + 1;
    (void)snprintf(group.name, sizeof group.name, "%.*s", (int)strcspn(name, "."), name);
    return group;
}

static bool order_is_route(const char *key)
{
    return slice_starts(slice_str(key), SLICE_LIT("routes/"));
}

static bool order_is_upstream(const char *key)
{
    return slice_starts(slice_str(key), SLICE_LIT("upstreams/"));
}

static bool order_is_protected(const struct reconciler *r, const char *key, const json_t *object)
{
    return object != NULL && order_is_route(key) &&
           r->driver->stage(key, object) != r->driver->open_route_stage;
}

static json_t *order_transition(const struct reconciler *r, const char *key)
{
    const char *awaited = json_string_value(json_object_get(r->order.waiting, key));
    return json_object_get(r->order.transitions, awaited != NULL ? awaited : order_group(key).name);
}

static bool order_is_awaited(const struct reconciler *r, const char *group)
{
    const char *key;
    json_t *awaited;
    json_object_foreach(r->order.waiting, key, awaited)
    {
        if (strcmp(json_string_value(awaited), group) == 0) {
            return true;
        }
    }
    return false;
}

/* Starts the transition of @group, unless it has one. Returns false without memory. */
static bool order_start(struct reconciler *r, const char *group)
{
    return json_object_get(r->order.transitions, group) != NULL ||
           json_object_set_new(r->order.transitions, group, json_object()) == 0;
}

bool sync_order_init(struct sync_order *order)
{
    *order = (struct sync_order){json_object(),
                                 json_object(),
                                 json_object(),
                                 json_object(),
                                 json_object(),
                                 json_object(),
                                 0};
    return order->restricted != NULL && order->changed != NULL && order->transitions != NULL &&
           order->waiting != NULL && order->prepared != NULL && order->busy != NULL;
}

void sync_order_fini(struct sync_order *order)
{
    json_decref(order->restricted);
    json_decref(order->changed);
    json_decref(order->transitions);
    json_decref(order->waiting);
    json_decref(order->prepared);
    json_decref(order->busy);
}

bool sync_order_note(struct reconciler *r, const char *key, const json_t *object)
{
    return !order_is_protected(r, key, object) ||
           json_object_set(r->order.restricted, order_group(key).name, json_true()) == 0;
}

void sync_order_reset(struct reconciler *r)
{
    (void)json_object_clear(r->order.restricted); /* it is an object */
}

/* Forgets which routes of @group are prepared. */
static void order_forget(struct reconciler *r, const char *group)
{
    const char *key;
    json_t *value;
    void *next;
    json_object_foreach_safe(r->order.prepared, next, key, value)
    {
        if (order_is_route(key) && strcmp(order_group(key).name, group) == 0) {
            (void)json_object_del(r->order.prepared, key); /* it is present */
        }
    }
}

void sync_order_invalidate(struct reconciler *r, const char *key)
{
    json_t *transition = order_transition(r, key);
    (void)json_object_del(r->order.prepared, key); /* it is usually absent */
    if (order_is_route(key) && json_object_size(transition) > 0) {
        (void)json_object_clear(transition);
        order_forget(r, order_group(key).name);
    }
}

json_t *sync_order_rejected_services(const struct reconciler *r, json_t *known)
{
    json_t *services = json_object();
    struct buf key = BUF_INIT;
    bool ok = services != NULL;
    for (void *it = json_object_iter(r->rejected); ok && it != NULL;
         it = json_object_iter_next(r->rejected, it)) {
        const struct group group = order_group(json_object_iter_key(it));
        ok = json_object_set(services, group.name, json_true()) == 0;
    }
    for (void *it = json_object_iter(known); ok && it != NULL;
         it = json_object_iter_next(known, it)) {
        const char *service = json_object_iter_key(it);
        buf_reset(&key);
        buf_add_str(&key, "routes/");
        route_service_name(&key, slice_str(service));
        buf_add_char(&key, '\0');
        ok = buf_ok(&key) && (json_object_get(services, order_group(key.p).name) == NULL ||
                              json_object_set(services, service, json_true()) == 0);
    }
    buf_fini(&key);
    if (!ok) {
        json_decref(services);
    }
    return ok ? services : NULL;
}

/* ---- loading times ---- */

/* Without memory, the next step only comes earlier. */
static void order_stamp(struct reconciler *r, const char *group, const char *kind)
{
    if (json_object_get(r->order.changed, group) == NULL) {
        (void)json_object_set_new(r->order.changed, group, json_object());
    }
    (void)json_object_set_new(json_object_get(r->order.changed, group), kind,
                              json_integer((json_int_t)clock_mono_ms()));
}

/* Returns true if the gateway may not have loaded the last change of this @kind yet. */
static bool order_is_loading(const struct reconciler *r, const char *group, const char *kind)
{
    const json_t *changed_ms = json_object_get(json_object_get(r->order.changed, group), kind);
    return changed_ms != NULL && !r->dry_run &&
           (json_int_t)clock_mono_ms() <
               MAX(json_integer_value(changed_ms), r->order.recovered_ms) +
                   r->driver->loading_ms(r->api);
}

void sync_order_note_outage(struct reconciler *r, uint64_t outage_ms)
{
    if (r->driver->recovery_ms != NULL) {
        const uint64_t end_ms = clock_mono_ms() + r->driver->recovery_ms(outage_ms);
        r->order.recovered_ms = MAX(r->order.recovered_ms, (json_int_t)end_ms);
    }
}

/* ---- instances ---- */

static void order_address(const json_t *instance, char address[ORDER_KEY_SIZE])
{
    (void)snprintf(address, ORDER_KEY_SIZE, "%s%s %lld", object_str(instance, "target"),
                   object_str(instance, "host"), object_int(instance, "port"));
}

/* Adds the addresses of @upstream to @set, with @value. Returns false without memory. */
static bool order_add_addresses(const struct reconciler *r,
                                const json_t *upstream,
                                json_t *set,
                                json_t *value)
{
    const json_t *instances = json_object_get(upstream, r->driver->instances);
    bool ok = set != NULL;
    for (size_t i = 0; ok && i < json_array_size(instances); i++) {
        char address[ORDER_KEY_SIZE];
        order_address(json_array_get(instances, i), address);
        ok = json_object_set(set, address, value) == 0;
    }
    return ok;
}

struct instance_change {
    json_t *staying; /* a new array; NULL without memory */
    bool arrives, leaves;
    const char *group; /* a busy group that the upstream depends on, or NULL */
};

/* An upstream that begins to use discovery can get any instance. */
static struct instance_change order_compare(const struct reconciler *r,
                                            const char *key,
                                            const json_t *stored)
{
    const json_t *wanted = json_object_get(json_object_get(r->wanted, key), r->driver->instances);
    json_t *known = json_object();
    struct instance_change change = {
        .staying = json_array(), .group = json_string_value(json_object_get(r->order.busy, key))};
    bool ok = order_add_addresses(r, stored, known, json_true());
    change.arrives = wanted == NULL && json_object_get(stored, r->driver->instances) != NULL;
    for (size_t i = 0; ok && i < json_array_size(wanted); i++) {
        char address[ORDER_KEY_SIZE];
        order_address(json_array_get(wanted, i), address);
        if (json_object_get(known, address) != NULL) {
            ok = json_array_append(change.staying, json_array_get(wanted, i)) == 0;
            continue;
        }
        change.arrives = true;
        if (change.group == NULL) {
            change.group = json_string_value(json_object_get(r->order.busy, address));
        }
    }
    change.leaves = json_array_size(change.staying) < json_object_size(known);
    json_decref(known);
    if (!ok) {
        json_decref(change.staying);
        change.staying = NULL;
    }
    return change;
}

/* Performs step 1. The rejection of a setting is reported when the upstream is written in full. */
static int order_shrink(struct reconciler *r,
                        const char *key,
                        json_t *stored,
                        json_t *staying,
                        struct errmsg *e)
{
    json_t *smaller = json_copy(json_object_get(r->wanted, key));
    const int rc = json_object_set(smaller, r->driver->instances, staying) == 0
                       ? r->driver->write(r->api, key, smaller, stored, e)
                       : order_no_memory(e);
    json_decref(smaller);
    return rc == E_INVAL ? 0 : rc;
}

static int order_admit_upstream(struct reconciler *r,
                                const char *key,
                                json_t *stored,
                                struct errmsg *e)
{
    struct sync_order *order = &r->order;
    const struct instance_change change = order_compare(r, key, stored);
    int rc = change.staying != NULL ? 0 : order_no_memory(e);
    (void)json_object_del(order->waiting, key); /* it is usually absent */
    if (rc == 0 && change.group != NULL && (change.arrives || change.leaves) &&
        !order_start(r, change.group)) {
        rc = order_no_memory(e);
    }
    if (rc == 0 && change.group != NULL && change.arrives) {
        if (change.leaves && json_array_size(change.staying) > 0 && !r->dry_run) {
            rc = order_shrink(r, key, stored, change.staying, e);
            order_stamp(r, change.group, "instances");
        }
        const bool ok = json_object_set_new(order->waiting, key, json_string(change.group)) == 0 &&
                        (rc != 0 || json_object_set(order->prepared, key, json_true()) == 0);
        rc = rc != 0 ? rc : ok ? E_BUSY : order_no_memory(e);
    }
    json_decref(change.staying);
    return rc;
}

/* ---- the start and the end of transitions ---- */

/* Adds the restricted groups with a route in @set, a map of stages, to @groups. */
static bool order_add_groups(const struct reconciler *r, json_t *set, json_t *groups)
{
    const char *key;
    json_t *value;
    json_object_foreach(set, key, value)
    {
        const struct group group = order_group(key);
        if (order_is_route(key) && json_object_get(r->order.restricted, group.name) != NULL &&
            json_object_set_new(groups, group.name, json_string(group.name)) != 0) {
            return false;
        }
    }
    return true;
}

static bool order_find_busy(struct reconciler *r, const json_t *groups)
{
    const char *key;
    json_t *object;
    json_object_foreach(r->wanted, key, object)
    {
        char upstream[ORDER_KEY_SIZE];
        json_t *group = json_object_get(groups, order_group(key).name);
        if (group == NULL) {
            continue;
        }
        (void)snprintf(upstream, sizeof upstream, "upstreams/%s",
                       object_str(object, r->driver->upstream_reference));
        if (json_object_get(r->order.busy, upstream) == NULL &&
            (json_object_set(r->order.busy, upstream, group) != 0 ||
             !order_add_addresses(r, json_object_get(r->wanted, upstream), r->order.busy, group))) {
            return false;
        }
    }
    return true;
}

/* Ends the transitions for which no upstream waits, once the gateway has loaded their instances. */
static void order_end_transitions(struct reconciler *r)
{
    const char *key;
    json_t *value;
    void *next;
    json_object_foreach_safe(r->order.waiting, next, key, value)
    {
        if (json_object_get(r->wanted, key) == NULL) {
            (void)json_object_del(r->order.waiting, key); /* it is present */
        }
    }
    json_object_foreach_safe(r->order.transitions, next, key, value)
    {
        if (!order_is_awaited(r, key)) {
            (void)json_object_del(value, "refusal"); /* it is usually absent */
            if (json_object_get(value, "prepared") != NULL &&
                !order_is_loading(r, key, "instances")) {
                order_forget(r, key);
                (void)json_object_del(r->order.transitions, key);
            }
        }
    }
}

int sync_order_begin(struct reconciler *r, struct errmsg *e)
{
    order_end_transitions(r);
    json_t *groups = json_object();
    bool ok = order_add_groups(r, r->pending, groups) && order_add_groups(r, r->rejected, groups);
    const char *group;
    json_t *times;
    void *next;
    json_object_foreach_safe(r->order.changed, next, group, times)
    {
        const bool has_left = order_is_loading(r, group, "instances");
        if (has_left && json_object_get(groups, group) != NULL) {
            ok = ok && order_start(r, group);
        }
        if (order_is_loading(r, group, "routes")) {
            ok = ok && json_object_set_new(groups, group, json_string(group)) == 0;
        } else if (!has_left) {
            (void)json_object_del(r->order.changed, group); /* it is present */
        }
    }
    (void)json_object_clear(r->order.busy); /* it is an object */
    ok = ok && (json_object_size(groups) == 0 || order_find_busy(r, groups));
    json_decref(groups);
    return ok ? 0 : order_no_memory(e);
}

void sync_order_end(struct reconciler *r)
{
    const char *group;
    json_t *transition;
    json_object_foreach(r->order.transitions, group, transition)
    {
        (void)json_object_set(transition, "prepared", json_true()); /* else the passes repeat */
    }
}

/* ---- routes ---- */

/* Returns a new description of @route, or NULL if @route is NULL or there is no memory. */
static json_t *order_describe(const struct reconciler *r, const char *key, json_t *route)
{
    json_t *description = route != NULL ? r->driver->describe(r->api, route) : NULL;
    json_t *conditions = json_object();
    bool ok = json_object_set_new(description, "conditions", conditions) == 0 &&
              json_object_set(description, "protected",
                              json_boolean(order_is_protected(r, key, route))) == 0;
    for (const char *const *name = r->driver->route_conditions; ok && *name != NULL; name++) {
        json_t *value = json_object_get(route, *name);
        ok = value == NULL || json_is_null(value) || json_object_set(conditions, *name, value) == 0;
    }
    if (!ok) {
        json_decref(description);
    }
    return ok ? description : NULL;
}

/* Appends the stored routes of @group that have a key in @set to @routes. */
static int order_read_routes(struct reconciler *r,
                             const char *group,
                             json_t *set,
                             json_t *routes,
                             struct errmsg *e)
{
    int rc = 0;
    for (void *it = json_object_iter(set); rc == 0 && it != NULL;
         it = json_object_iter_next(set, it)) {
        const char *key = json_object_iter_key(it);
        json_t *stored = NULL;
        if (order_is_route(key) && strcmp(order_group(key).name, group) == 0) {
            rc = r->driver->read(r->api, key, &stored, e);
        }
        if (rc == 0 && stored != NULL && r->driver->owns(r->api, stored) &&
            json_array_append_new(routes, order_describe(r, key, stored)) != 0) {
            rc = order_no_memory(e);
        }
        json_decref(stored);
    }
    return rc;
}

static int order_survey(struct reconciler *r,
                        const char *group,
                        json_t *transition,
                        struct errmsg *e)
{
    json_t *before = json_array();
    json_t *after = json_array();
    int rc = order_read_routes(r, group, r->pending, before, e);
    rc = rc == 0 ? order_read_routes(r, group, r->rejected, before, e) : rc;
    const char *key;
    json_t *route;
    json_object_foreach(r->wanted, key, route)
    {
        if (rc == 0 && order_is_route(key) && strcmp(order_group(key).name, group) == 0) {
            json_t *description = order_describe(r, key, route);
            const bool is_stored = json_object_get(r->pending, key) == NULL &&
                                   json_object_get(r->rejected, key) == NULL;
            if (json_array_append_new(after, description) != 0 ||
                (is_stored && json_array_append(before, description) != 0)) {
                rc = order_no_memory(e);
            }
        }
    }
    if (rc == 0 && (json_object_set(transition, "before", before) != 0 ||
                    json_object_set(transition, "after", after) != 0)) {
        rc = order_no_memory(e);
    }
    json_decref(before);
    json_decref(after);
    return rc;
}

int sync_order_prune_exposing(struct reconciler *r, struct errmsg *e)
{
    json_t *surveys = json_object(); /* by group */
    int rc = 0;
    for (void *it = json_object_iter(r->surplus); rc == 0 && it != NULL;
         it = json_object_iter_next(r->surplus, it)) {
        const char *key = json_object_iter_key(it);
        const struct group group = order_group(key);
        if (!order_is_route(key) || json_object_get(r->order.restricted, group.name) == NULL ||
            json_object_get(r->wanted, key) != NULL || json_object_get(r->rejected, key) != NULL) {
            continue;
        }
        if (json_object_get(surveys, group.name) == NULL) {
            rc = json_object_set_new(surveys, group.name, json_object()) == 0
                     ? order_survey(r, group.name, json_object_get(surveys, group.name), e)
                     : order_no_memory(e);
        }
        json_t *stored = NULL;
        rc = rc != 0 ? rc : r->driver->read(r->api, key, &stored, e);
        json_t *route = order_describe(r, key, stored);
        const json_t *wanted = json_object_get(json_object_get(surveys, group.name), "after");
        if (rc == 0 && stored != NULL &&
            (route == NULL ||
             (route_change_exposes(route, wanted) &&
              json_object_set(r->pending, key, json_object_iter_value(it)) != 0))) {
            rc = order_no_memory(e);
        }
        json_decref(route);
        json_decref(stored);
    }
    json_decref(surveys);
    return rc;
}

/* The copy is an unwanted route, so step 4 or the next scan removes it. */
static int order_copy(struct reconciler *r,
                      const char *key,
                      json_t *stored,
                      const json_t *description,
                      bool blocks,
                      struct errmsg *e)
{
    char hash[SYNC_HASH_SIZE];
    char copy[ORDER_KEY_SIZE];
    if (sync_json_hash(description, hash) != 0) {
        return order_no_memory(e);
    }
    (void)snprintf(copy, sizeof copy, "routes/%s..previous-%s", order_group(key).name, hash);
    if (json_object_set_new(r->pending, copy, json_integer(r->driver->stage(key, stored))) != 0 ||
        json_object_set(r->order.prepared, copy, json_true()) != 0) {
        return order_no_memory(e);
    }
    return r->driver->copy(r->api, copy, stored, blocks, e);
}

static int order_perform(struct reconciler *r,
                         const char *key,
                         json_t *stored,
                         const json_t *description,
                         unsigned actions,
                         struct errmsg *e)
{
    int rc = 0;
    if ((actions & (ACTION_COPY | ACTION_COPY_BLOCKER)) != 0) {
        rc = order_copy(r, key, stored, description, (actions & ACTION_COPY) == 0, e);
    }
    if (rc == 0 && (actions & (ACTION_BLOCK_STORED | ACTION_BLOCK_WANTED)) != 0) {
        json_t *form = actions & ACTION_BLOCK_STORED ? stored : json_object_get(r->wanted, key);
        rc = r->driver->block(r->api, key, form, stored, e);
    }
    if (rc == 0 && (actions & ACTION_REMOVE) != 0) {
        rc = r->driver->remove(r->api, key, stored, e);
    }
    order_stamp(r, order_group(key).name, "routes");
    return rc;
}

/* Performs step 2 for one route. */
static int order_prepare_route(struct reconciler *r,
                               const char *key,
                               json_t *stored,
                               json_t *transition,
                               struct errmsg *e)
{
    json_t *wanted = json_object_get(r->wanted, key);
    int rc = json_object_get(transition, "after") == NULL
                 ? order_survey(r, order_group(key).name, transition, e)
                 : 0;
    json_t *from = order_describe(r, key, stored);
    json_t *to = order_describe(r, key, wanted);
    if (rc == 0 && ((from == NULL && stored != NULL) || (to == NULL && wanted != NULL))) {
        rc = order_no_memory(e);
    }
    const unsigned actions = route_change_actions(from, to, json_object_get(transition, "before"),
                                                  json_object_get(transition, "after"));
    /* The instances that need this route are not in the gateway yet, so it needs no blocker. */
    if (rc == 0 && (actions & ACTION_COMPLETE) != 0 && order_is_protected(r, key, wanted) &&
        r->driver->prepare != NULL && order_is_awaited(r, order_group(key).name) && !r->dry_run) {
        rc = r->driver->prepare(r->api, wanted, e);
    }
    if (rc == 0 && (actions & ~(unsigned)ACTION_COMPLETE) != 0 && !r->dry_run) {
        rc = order_perform(r, key, stored, from, actions, e);
    }
    json_decref(from);
    json_decref(to);
    if (rc != 0 || (actions & ACTION_COMPLETE) != 0) {
        return rc;
    }
    return json_object_set(r->order.prepared, key, json_true()) == 0 ? E_BUSY : order_no_memory(e);
}

/* Outside of a transition, a protected route that moves keeps a copy while another protected route
 * is to be written, because that route may take over its requests. */
static int order_admit_move(struct reconciler *r, const char *key, json_t *stored, struct errmsg *e)
{
    json_t *wanted = json_object_get(r->wanted, key);
    if (r->dry_run || !order_is_protected(r, key, stored) || !order_is_protected(r, key, wanted)) {
        return 0;
    }
    json_t *from = order_describe(r, key, stored);
    json_t *to = order_describe(r, key, wanted);
    int rc = from != NULL && to != NULL ? 0 : order_no_memory(e);
    const bool moves =
        rc == 0 && !json_is_true(json_object_get(from, "blocker")) &&
        !json_equal(json_object_get(from, "conditions"), json_object_get(to, "conditions"));
    for (void *it = json_object_iter(r->pending); moves && it != NULL;
         it = json_object_iter_next(r->pending, it)) {
        const char *other = json_object_iter_key(it);
        if (strcmp(other, key) != 0 &&
            strcmp(order_group(other).name, order_group(key).name) == 0 &&
            order_is_protected(r, other, json_object_get(r->wanted, other))) {
            rc = order_copy(r, key, stored, from, false, e);
            break;
        }
    }
    json_decref(from);
    json_decref(to);
    return rc == E_INVAL ? 0 : rc; /* the gateway may still accept the route itself */
}

/* Returns 0 if the rejected route @key leaves no request with fewer restrictions than it needs. */
static int order_check_rejected(struct reconciler *r,
                                const char *key,
                                const json_t *transition,
                                struct errmsg *e)
{
    json_t *wanted = json_object_get(r->wanted, key);
    json_t *stored = NULL;
    int rc = r->driver->read(r->api, key, &stored, e);
    json_t *from = r->driver->owns(r->api, stored) ? order_describe(r, key, stored) : NULL;
    json_t *to = order_describe(r, key, wanted);
    if (rc == 0 && order_is_protected(r, key, wanted)) {
        rc = route_change_is_covered(from, to) ? 0
                                               : r->driver->block(r->api, key, wanted, stored, e);
    } else if (rc == 0 && route_change_exposes(from, json_object_get(transition, "after"))) {
        rc = E_INVAL;
    }
    json_decref(from);
    json_decref(to);
    json_decref(stored);
    return rc;
}

/* Returns 0 if step 3 is possible for the waiting upstream @upstream. */
static int order_admit_arrival(struct reconciler *r, const char *upstream, struct errmsg *e)
{
    const char *group = object_str(r->order.waiting, upstream);
    json_t *transition = order_transition(r, upstream);
    if (order_is_loading(r, group, "routes")) {
        return E_BUSY;
    }
    (void)json_object_del(transition, "refusal"); /* it is usually absent */
    int rc = 0;
    for (void *it = json_object_iter(r->rejected); rc == 0 && it != NULL && !r->dry_run;
         it = json_object_iter_next(r->rejected, it)) {
        const char *key = json_object_iter_key(it);
        if (!order_is_route(key) || strcmp(order_group(key).name, group) != 0 ||
            json_object_get(r->order.prepared, key) != NULL) {
            continue;
        }
        rc = json_object_get(transition, "after") == NULL ? order_survey(r, group, transition, e)
                                                          : 0;
        rc = rc == 0 ? order_check_rejected(r, key, transition, e) : rc;
        if (rc == E_INVAL) {
            (void)err_set(e, rc, "it waits until the gateway accepts the change of %.200s", key);
            if (json_object_set_new(transition, "refusal", json_string(e->text)) != 0) {
                rc = order_no_memory(e);
            }
        }
    }
    return rc;
}

/* ---- passes ---- */

/* Returns true if a transition is in progress, and is not stopped by a refusal. */
static bool order_is_active(const struct reconciler *r)
{
    const char *group;
    json_t *transition;
    json_object_foreach(r->order.transitions, group, transition)
    {
        if (json_object_get(transition, "refusal") == NULL) {
            return true;
        }
    }
    return false;
}

/* Removals wait for all transitions, because a request may move to a route of another service. */
bool sync_order_selects(const struct reconciler *r, const char *key, enum order_pass pass)
{
    const json_t *transition = order_transition(r, key);
    const bool is_prepared = json_object_get(r->order.prepared, key) != NULL;
    switch (pass) {
        case PASS_WRITE:
            return !is_prepared ||
                   (order_is_route(key) && json_object_get(transition, "refusal") != NULL);
        case PASS_RETIRE:
            return transition != NULL && order_is_route(key) && !is_prepared;
        case PASS_ARRIVE:
            return json_object_get(r->order.waiting, key) != NULL;
        case PASS_REMOVE:
            return !order_is_active(r);
    }
    return false;
}

int sync_order_admit(struct reconciler *r,
                     const char *key,
                     json_t *stored,
                     enum order_pass pass,
                     struct errmsg *e)
{
    json_t *transition = order_transition(r, key);
    if (pass == PASS_ARRIVE) {
        return order_admit_arrival(r, key, e);
    }
    if (stored != NULL && !r->driver->owns(r->api, stored)) {
        return 0;
    }
    if (order_is_upstream(key) && pass == PASS_WRITE) {
        return stored != NULL ? order_admit_upstream(r, key, stored, e) : 0;
    }
    if (transition == NULL) {
        return order_admit_move(r, key, stored, e);
    }
    if (!order_is_route(key) && pass == PASS_WRITE) {
        return 0;
    }
    if (pass == PASS_REMOVE || json_object_get(r->order.prepared, key) != NULL) {
        return err_set(e, E_INVAL, "%s", object_str(transition, "refusal"));
    }
    return order_prepare_route(r, key, stored, transition, e);
}

void sync_order_done(struct reconciler *r, const char *key, json_t *stored, bool has_changed)
{
    const struct group own = order_group(key);
    (void)json_object_del(r->order.prepared, key); /* it is usually absent */
    if (order_is_route(key) && has_changed &&
        json_object_get(r->order.restricted, own.name) != NULL) {
        order_stamp(r, own.name, "routes");
    }
    if (order_is_upstream(key) && json_object_get(r->wanted, key) != NULL) {
        const struct instance_change change = order_compare(r, key, stored);
        if (change.leaves) {
            order_stamp(r, change.group != NULL ? change.group : own.name, "instances");
        }
        json_decref(change.staying);
        (void)json_object_del(r->order.waiting, key); /* it is usually absent */
    }
}
