/* All writes precede all removals, so that a request always finds its old or its new route.
 * sync_order.h describes the exceptions. */
#include "cli/sync/reconciler.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/escape.h"
#include "base/vector.h"
#include "cli/command.h"
#include "cli/request.h"

enum { RETRY_MIN_MS = 250, RETRY_MAX_MS = 60000 };

static int reconciler_no_memory(struct errmsg *e)
{
    return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

int reconciler_init(struct reconciler *r, struct errmsg *e)
{
    r->pending = json_object();
    r->rejected = json_object();
    r->surplus = json_object();
    r->services = json_object();
    const bool ok = sync_order_init(&r->order) && r->pending != NULL && r->rejected != NULL &&
                    r->surplus != NULL && r->services != NULL;
    return ok ? 0 : reconciler_no_memory(e);
}

void reconciler_fini(struct reconciler *r)
{
    json_decref(r->wanted);
    json_decref(r->partial);
    json_decref(r->pending);
    json_decref(r->rejected);
    json_decref(r->surplus);
    json_decref(r->services);
    sync_order_fini(&r->order);
}

size_t reconciler_pending(const struct reconciler *r)
{
    return json_object_size(r->pending);
}

size_t reconciler_rejected(const struct reconciler *r)
{
    return json_object_size(r->rejected);
}

const char *reconciler_rejection(const struct reconciler *r)
{
    return object_str(json_object_iter_value(json_object_iter(r->rejected)), "reason");
}

bool reconciler_has_all_instances(const struct reconciler *r)
{
    for (void *it = json_object_iter(r->rejected); it != NULL;
         it = json_object_iter_next(r->rejected, it)) {
        const json_t *wanted = json_object_get(r->wanted, json_object_iter_key(it));
        if (wanted == NULL || json_object_get(wanted, r->driver->instances) != NULL) {
            return false;
        }
    }
    return true;
}

uint64_t reconciler_retry_at_ms(const struct reconciler *r)
{
    uint64_t first_ms = UINT64_MAX;
    for (void *it = json_object_iter(r->rejected); it != NULL;
         it = json_object_iter_next(r->rejected, it)) {
        const uint64_t at_ms = (uint64_t)object_int(json_object_iter_value(it), "retry_at_ms");
        first_ms = MIN(first_ms, at_ms);
    }
    return first_ms;
}

/* ---- finding differences ---- */

/* Add @key to @set, with the stage of @object. */
static bool mark_object(const struct reconciler *r,
                        json_t *set,
                        const char *key,
                        const json_t *object)
{
    return json_object_set_new(set, key, json_integer(r->driver->stage(key, object))) == 0;
}

/* Mark the objects of @objects that @others lacks or has in another form. */
static bool mark_differences(struct reconciler *r, json_t *objects, const json_t *others)
{
    for (void *it = json_object_iter(objects); it != NULL;
         it = json_object_iter_next(objects, it)) {
        const char *key = json_object_iter_key(it);
        const json_t *object = json_object_iter_value(it);
        if (!sync_order_note(r, key, object)) {
            return false;
        }
        if (json_equal(object, json_object_get(others, key))) {
            continue;
        }
        sync_order_invalidate(r, key);
        if (!mark_object(r, r->pending, key, object)) {
            return false;
        }
    }
    return true;
}

/* Remove the keys of unwanted objects from @set, so that the gateway keeps these objects. */
static void cancel_removals(const struct reconciler *r, json_t *set)
{
    void *next = NULL;
    for (void *it = json_object_iter(set); it != NULL; it = next) {
        next = json_object_iter_next(set, it);
        if (json_object_get(r->wanted, json_object_iter_key(it)) == NULL) {
            (void)json_object_del(set, json_object_iter_key(it)); /* it is present */
        }
    }
}

int reconciler_configure(struct reconciler *r, json_t *config, struct errmsg *e)
{
    json_t *partial = json_incref(json_object_get(config, "partial"));
    (void)json_object_del(config, "partial"); /* it is usually absent */
    json_t *objects = json_object();
    int rc =
        objects != NULL ? r->driver->split(r->api, config, objects, e) : reconciler_no_memory(e);
    if (rc == 0 && reconciler_pending(r) + reconciler_rejected(r) == 0 &&
        json_object_size(r->surplus) == 0) {
        sync_order_reset(r);
    }
    /* The new form is marked last, because its stage decides. */
    if (rc == 0 && r->wanted != NULL &&
        !(mark_differences(r, r->wanted, objects) && mark_differences(r, objects, r->wanted))) {
        rc = reconciler_no_memory(e);
    }
    if (rc != 0) {
        json_decref(partial);
        json_decref(objects);
        return rc;
    }
    json_decref(r->wanted);
    r->wanted = objects;
    if (partial != NULL && !json_equal(partial, r->partial)) {
        cancel_removals(r, r->pending);
        cancel_removals(r, r->rejected);
    }
    json_decref(r->partial);
    r->partial = partial;
    return 0;
}

struct scan {
    struct reconciler *r;
    json_t *matching; /* the keys of the objects that need no write */
    void (*progress)(void *arg);
    void *arg;
};

static bool count_route(struct reconciler *r, const char *service, bool surplus)
{
    const json_t *counts = json_object_get(r->services, service);
    const json_int_t routes = json_integer_value(json_array_get(counts, 0)) + 1;
    const json_int_t lost = json_integer_value(json_array_get(counts, 1)) + (surplus ? 1 : 0);
    return json_object_set_new(r->services, service, json_pack("[II]", routes, lost)) == 0;
}

static int on_stored_object(void *arg, const char *key, json_t *stored, struct errmsg *e)
{
    struct scan *scan = arg;
    struct reconciler *r = scan->r;
    bool ok = true;
    if (r->driver->owns(r->api, stored)) {
        json_t *wanted = json_object_get(r->wanted, key);
        const char *service = r->driver->service(key, stored);
        if (wanted == NULL) {
            ok = mark_object(r, r->surplus, key, stored);
        } else if (r->driver->matches(r->api, wanted, stored)) {
            ok = json_object_set_new(scan->matching, key, json_true()) == 0;
        }
        ok = ok && sync_order_note(r, key, stored) &&
             (service == NULL || count_route(r, service, wanted == NULL));
    }
    if (scan->progress != NULL) {
        scan->progress(scan->arg);
    }
    return ok ? 0 : reconciler_no_memory(e);
}

int reconciler_scan(struct reconciler *r, void (*progress)(void *arg), void *arg, struct errmsg *e)
{
    struct scan scan = {r, json_object(), progress, arg};
    (void)json_object_clear(r->surplus); /* both are objects */
    (void)json_object_clear(r->services);
    int rc = r->driver->scan(r->api, on_stored_object, &scan, e);
    for (void *it = json_object_iter(r->wanted); rc == 0 && it != NULL;
         it = json_object_iter_next(r->wanted, it)) {
        const char *key = json_object_iter_key(it);
        const bool differs = json_object_get(scan.matching, key) == NULL &&
                             json_object_get(r->rejected, key) == NULL;
        if (!sync_order_note(r, key, json_object_iter_value(it)) ||
            (differs && !mark_object(r, r->pending, key, json_object_iter_value(it)))) {
            rc = reconciler_no_memory(e);
        }
    }
    json_decref(scan.matching);
    return rc;
}

bool reconciler_loses(const struct reconciler *r, unsigned percent, char *text, size_t size)
{
    for (void *it = json_object_iter(r->services); it != NULL;
         it = json_object_iter_next(r->services, it)) {
        const json_int_t routes = json_integer_value(json_array_get(json_object_iter_value(it), 0));
        const json_int_t lost = json_integer_value(json_array_get(json_object_iter_value(it), 1));
        if (lost * 100 > routes * percent) {
            (void)snprintf(text, size, "%.100s loses %lld of its %lld routes",
                           json_object_iter_key(it), lost, routes);
            return true;
        }
    }
    return false;
}

int reconciler_prune(struct reconciler *r, struct errmsg *e)
{
    for (void *it = json_object_iter(r->surplus); r->partial == NULL && it != NULL;
         it = json_object_iter_next(r->surplus, it)) {
        const char *key = json_object_iter_key(it);
        if (json_object_get(r->wanted, key) == NULL && json_object_get(r->rejected, key) == NULL &&
            json_object_set(r->pending, key, json_object_iter_value(it)) != 0) {
            return reconciler_no_memory(e);
        }
    }
    return 0;
}

/* ---- writing ---- */

/* Print a change with the names of the changed fields. Their values may be secret. */
static void print_change(const char *action, const char *key, json_t *wanted, json_t *stored)
{
    struct buf fields = BUF_INIT;
    struct buf line = BUF_INIT;
    for (void *it = json_object_iter(wanted); stored != NULL && it != NULL;
         it = json_object_iter_next(wanted, it)) {
        const char *name = json_object_iter_key(it);
        const bool holds_hash = strcmp(name, "labels") == 0 || strcmp(name, "tags") == 0;
        if (!holds_hash &&
            !sync_json_contains(json_object_get(stored, name), json_object_iter_value(it))) {
            buf_printf(&fields, "%s%s", fields.len == 0 ? ": " : ", ", name);
        }
    }
    escape_line(&line, "%s %s%.*s", action, key, SLICE_ARGS(fields));
    (void)cli_print(&line); /* a closed output must not stop the updates */
    buf_fini(&line);
    buf_fini(&fields);
}

static int reconciler_write(struct reconciler *r, const char *key, json_t *stored, struct errmsg *e)
{
    json_t *wanted = json_object_get(r->wanted, key);
    if (stored != NULL && !r->driver->owns(r->api, stored)) {
        return err_set(e, E_INVAL,
                       "the gateway has an object with this ID that %s does not own; delete or "
                       "rename that object",
                       r->api->owner);
    }
    if (stored != NULL && r->driver->matches(r->api, wanted, stored)) {
        return 0;
    }
    const int rc = r->dry_run ? 0 : r->driver->write(r->api, key, wanted, stored, e);
    if (rc == 0 && stored == NULL) {
        r->created++;
        print_change(r->dry_run ? "Would create" : "Created", key, NULL, NULL);
    } else if (rc == 0) {
        r->updated++;
        print_change(r->dry_run ? "Would update" : "Updated", key, wanted, stored);
    }
    return rc;
}

static bool has_same_conditions(const struct reconciler *r, json_t *wanted, json_t *stored)
{
    bool same = true;
    for (const char *const *name = r->driver->route_conditions; same && *name != NULL; name++) {
        json_t *value = json_object_get(wanted, *name);
        same = sync_json_contains(json_object_get(stored, *name), value ? value : json_null());
    }
    return same;
}

/* Return the key of a rejected new route for the same requests as the open route @stored, or NULL.
 * Only an open replacement qualifies, because a protected one must close the path. */
static const char *rejected_replacement(const struct reconciler *r, const char *key, json_t *stored)
{
    const int stage = r->driver->stage(key, stored);
    for (void *it = json_object_iter(r->rejected);
         stage == r->driver->open_route_stage && it != NULL;
         it = json_object_iter_next(r->rejected, it)) {
        const json_t *entry = json_object_iter_value(it);
        json_t *wanted = json_object_get(r->wanted, json_object_iter_key(it));
        if (wanted != NULL && object_int(entry, "stage") == stage &&
            json_is_true(json_object_get(entry, "new")) && has_same_conditions(r, wanted, stored)) {
            return json_object_iter_key(it);
        }
    }
    return NULL;
}

static int remove_object(struct reconciler *r, const char *key, json_t *stored, struct errmsg *e)
{
    if (stored == NULL || !r->driver->owns(r->api, stored)) {
        return 0;
    }
    const char *replacement = rejected_replacement(r, key, stored);
    if (replacement != NULL) {
        return err_set(e, E_INVAL, "it stays until the gateway accepts %.200s", replacement);
    }
    const int rc = r->dry_run ? 0 : r->driver->remove(r->api, key, stored, e);
    if (rc == 0) {
        r->deleted++;
        print_change(r->dry_run ? "Would delete" : "Deleted", key, NULL, NULL);
    }
    return rc;
}

/* Schedule the retry of an object that the gateway rejected, and print a new reason. */
static int reject_object(struct reconciler *r,
                         const char *key,
                         json_t *stage,
                         bool is_new,
                         struct errmsg *e)
{
    const json_t *previous = json_object_get(r->rejected, key);
    json_int_t pause_ms = MIN(2 * object_int(previous, "pause_ms"), RETRY_MAX_MS);
    err_prefix(e, "%s", key);
    if (strcmp(object_str(previous, "reason"), e->text) != 0) {
        (void)cli_error("Error updating %s", e->text);
    }
    pause_ms = MAX(pause_ms, RETRY_MIN_MS);
    json_t *entry = json_pack("{sOsbsosIsI}", "stage", stage, "new", is_new, "reason",
                              json_string_nocheck(e->text), "pause_ms", pause_ms, "retry_at_ms",
                              (json_int_t)clock_mono_ms() + pause_ms);
    return json_object_set_new(r->rejected, key, entry) == 0 ? 0 : reconciler_no_memory(e);
}

static int reconcile_object(struct reconciler *r,
                            const char *key,
                            json_t *stage,
                            enum order_pass pass,
                            struct errmsg *e)
{
    json_t *stored = NULL;
    int rc = r->driver->read(r->api, key, &stored, e);
    rc = rc == 0 ? sync_order_admit(r, key, stored, pass, e) : rc;
    if (rc == 0) {
        const unsigned changes = r->created + r->updated + r->deleted;
        rc = json_object_get(r->wanted, key) != NULL ? reconciler_write(r, key, stored, e)
                                                     : remove_object(r, key, stored, e);
        /* A blocker may have taken the place of a route that is rejected for the first time. */
        const bool has_changed = rc == E_INVAL ? json_object_get(r->rejected, key) == NULL
                                               : changes != r->created + r->updated + r->deleted;
        if (rc == 0 || rc == E_INVAL) {
            sync_order_done(r, key, stored, has_changed);
        }
    }
    const bool is_new = stored == NULL;
    json_decref(stored);
    if (rc == 0 && json_object_del(r->rejected, key) == 0 && is_new) {
        r->may_unblock = true;
    }
    return rc == E_INVAL ? reject_object(r, key, stage, is_new, e) : rc;
}

/* Process and remove the entries of @set, a map of stages, that have @stage and belong to @pass.
 * Returns E_AGAIN if later stages must wait, or at the deadline. */
static int apply_stage(struct reconciler *r,
                       json_t *set,
                       enum order_pass pass,
                       int stage,
                       uint64_t deadline_ms,
                       struct errmsg *e)
{
    const bool writing = pass == PASS_WRITE || pass == PASS_ARRIVE;
    bool deferred = false;
    void *next = NULL;
    for (void *it = json_object_iter(set); it != NULL; it = next) {
        const char *key = json_object_iter_key(it);
        next = json_object_iter_next(set, it);
        if (json_integer_value(json_object_iter_value(it)) != stage ||
            (json_object_get(r->wanted, key) != NULL) != writing ||
            !sync_order_selects(r, key, pass)) {
            continue;
        }
        const int rc = reconcile_object(r, key, json_object_iter_value(it), pass, e);
        deferred = deferred || rc == E_AGAIN;
        if (rc == 0) {
            (void)json_object_del(set, key); /* it is present */
        } else if (rc != E_AGAIN && rc != E_BUSY) {
            return rc;
        }
        if (clock_mono_ms() >= deadline_ms) {
            return E_AGAIN;
        }
    }
    return deferred ? E_AGAIN : 0;
}

/* Objects are written in ascending order of their stages, and removed in descending order. */
static int apply_set(struct reconciler *r, json_t *set, uint64_t deadline_ms, struct errmsg *e)
{
    int rc = sync_order_begin(r, e);
    for (int pass = PASS_WRITE; rc == 0 && pass <= PASS_REMOVE; pass++) {
        if (pass == PASS_REMOVE) {
            sync_order_end(r);
        }
        for (int step = 0; rc == 0 && step < SYNC_STAGES; step++) {
            const int stage = pass == PASS_WRITE ? step : SYNC_STAGES - 1 - step;
            rc = apply_stage(r, set, (enum order_pass)pass, stage, deadline_ms, e);
        }
    }
    return rc == E_AGAIN ? 0 : rc;
}

/* Retry the rejected objects that are due at @now_ms. */
static int retry_rejected(struct reconciler *r,
                          uint64_t now_ms,
                          uint64_t deadline_ms,
                          struct errmsg *e)
{
    json_t *due = json_object();
    int rc = 0;
    for (void *it = json_object_iter(r->rejected); rc == 0 && it != NULL;
         it = json_object_iter_next(r->rejected, it)) {
        const json_t *entry = json_object_iter_value(it);
        if ((uint64_t)object_int(entry, "retry_at_ms") <= now_ms &&
            json_object_set(due, json_object_iter_key(it), json_object_get(entry, "stage")) != 0) {
            rc = reconciler_no_memory(e);
        }
    }
    rc = rc == 0 ? apply_set(r, due, deadline_ms, e) : rc;
    json_decref(due);
    return rc;
}

/* Make the rejected objects due that may have waited for a rejected new object. */
static void hasten_removals(struct reconciler *r)
{
    for (void *it = json_object_iter(r->rejected); r->may_unblock && it != NULL;
         it = json_object_iter_next(r->rejected, it)) {
        if (json_object_get(r->wanted, json_object_iter_key(it)) == NULL ||
            json_object_get(r->order.prepared, json_object_iter_key(it)) != NULL) {
            json_t *retry_at_ms = json_object_get(json_object_iter_value(it), "retry_at_ms");
            (void)json_integer_set(retry_at_ms, 0); /* it is an integer */
        }
    }
    r->may_unblock = false;
}

int reconciler_apply(struct reconciler *r, uint64_t deadline_ms, struct errmsg *e)
{
    const uint64_t start_ms = clock_mono_ms();
    int rc = apply_set(r, r->pending, deadline_ms, e);
    if (rc == 0 && reconciler_pending(r) == 0 && clock_mono_ms() < deadline_ms) {
        rc = retry_rejected(r, start_ms, deadline_ms, e);
    }
    hasten_removals(r);
    return rc;
}
