/* README.md lists the keys of each change, and describes how to add one. */
#include "registry/catalog/write/keys.h"

#include <assert.h>

static const struct slice whole_table = {NULL, 0};

static void keys_add(struct watch_keys *keys,
                     enum reg_watch_kind kind,
                     struct slice name,
                     enum watch_effect effect)
{
    assert(keys->n < WATCH_KEYS_MAX);
    keys->key[keys->n++] = (struct watch_key){.kind = kind, .effect = effect, .name = name};
}

/* ---- checks ---- */

/* Adds the lists that contain @check. A list that the check leaves can become empty. */
static void keys_add_check_lists(struct watch_keys *keys,
                                 const struct check_change *change,
                                 const struct reg_check *check)
{
    const bool moves = change->cause == CHANGE_MOVE;
    const bool leaves = check == change->before && !moves;
    const enum watch_effect effect = leaves ? WATCH_RAISE_OR_DROP : WATCH_RAISE;
    keys_add(keys, REG_W_CHECKS, whole_table, WATCH_RAISE);
    if (moves) {
        keys_add(keys, REG_W_NODE_CHECKS, change->before->node, WATCH_RAISE);
    }
    keys_add(keys, REG_W_NODE_CHECKS, check->node, WATCH_RAISE);
    keys_add(keys, REG_W_STATE_CHECKS, check->status, effect);
    if (check->service_id.len > 0) {
        keys_add(keys, REG_W_SERVICE_CHECKS, check->service_name, effect);
    }
}

/* Adds the services whose health depends on @check. */
static void keys_add_check_services(struct watch_keys *keys,
                                    const struct check_change *change,
                                    const struct reg_check *check)
{
    const struct slice instance =
        check == change->before ? change->instance_before : change->instance_after;
    if (check->service_id.len == 0) {
        keys_add(keys, REG_W_SERVICE, check->node, WATCH_SERVICES_OF_NODE);
    } else if (instance.len == 0) {
        keys_add(keys, REG_W_SERVICE, check->service_name, WATCH_RAISE_IF_EXISTS);
    } else if (slice_ieq(instance, check->service_name)) {
        keys_add(keys, REG_W_SERVICE, instance, WATCH_RAISE);
    } else {
        keys_add(keys, REG_W_SERVICE, check->service_name, WATCH_RAISE_IF_EXISTS);
        keys_add(keys, REG_W_SERVICE, instance, WATCH_RAISE);
    }
}

/* Adds the status and the service that an existing check leaves. */
static void keys_add_previous_check(struct watch_keys *keys, const struct check_change *change)
{
    const struct reg_check *before = change->before;
    const struct reg_check *after = change->after;
    if (!slice_eq(before->status, after->status)) {
        keys_add(keys, REG_W_STATE_CHECKS, before->status, WATCH_RAISE_OR_DROP);
    }
    const bool same_instance = slice_eq(before->service_id, after->service_id);
    if (same_instance && slice_ieq(before->service_name, after->service_name)) {
        return;
    }
    keys_add_check_lists(keys, change, before);
    keys_add_check_services(keys, change, before);
}

/* Returns true if the checks differ at most in their status and output. */
static bool keys_same_definition(const struct reg_check *a, const struct reg_check *b)
{
    struct reg_check definition = *a;
    definition.status = b->status;
    definition.output = b->output;
    return reg_check_same(&definition, b);
}

void check_change_keys(const struct check_change *change, struct watch_keys *out)
{
    assert(change->before != NULL || (change->after != NULL && change->cause != CHANGE_MOVE));
    const struct reg_check *check = change->after != NULL ? change->after : change->before;
    const bool replaces = change->before != NULL && change->after != NULL;
    out->n = out->n_early = 0;

    /* The probe thread watches REG_W_AGENT. It needs each new definition, and each status that it
     * did not write. */
    if (change->cause == CHANGE_OVERWRITE) {
        keys_add(out, REG_W_AGENT, check->node, WATCH_TOUCH);
    }
    keys_add_check_lists(out, change, check);
    if (change->cause == CHANGE_MOVE || change->cause == CHANGE_HANDOVER) {
        return; /* the instance or server that moves has the other keys */
    }
    keys_add_check_services(out, change, check);
    if (replaces) {
        keys_add_previous_check(out, change);
    }
    if (change->cause != CHANGE_REFRESH &&
        (!replaces || !keys_same_definition(change->before, change->after))) {
        keys_add(out, REG_W_AGENT, check->node, WATCH_TOUCH);
    }
}

/* ---- instances ---- */

bool instance_change_renames(const struct instance_change *change)
{
    return change->before != NULL && change->after != NULL &&
           !slice_ieq(change->before->name, change->after->name);
}

/* Returns true if the list of service names and their tags may change. */
static bool keys_service_list_changes(const struct instance_change *change)
{
    const struct reg_service *before = change->before;
    const struct reg_service *after = change->after;
    if (before != NULL && after != NULL) {
        return !slice_eq(before->name, after->name) || !slice_eq(before->tags.raw, after->tags.raw);
    }
    return change->is_only_instance || reg_list_count((after != NULL ? after : before)->tags) > 0;
}

/* Adds the service of @instance, and the lists of all services. */
static void keys_add_service(struct watch_keys *keys,
                             const struct instance_change *change,
                             const struct reg_service *instance)
{
    const bool is_gone = instance == change->before && change->is_only_instance;
    keys_add(keys, REG_W_INSTANCES, whole_table, WATCH_RAISE);
    keys_add(keys, REG_W_SERVICE, instance->name, is_gone ? WATCH_DROP : WATCH_RAISE);
    if (keys_service_list_changes(change)) {
        keys_add(keys, REG_W_SERVICES, whole_table, WATCH_RAISE);
    }
}

void instance_change_keys(const struct instance_change *change, struct watch_keys *out)
{
    assert(change->before != NULL || (change->after != NULL && change->cause != CHANGE_MOVE));
    const struct reg_service *instance = change->after != NULL ? change->after : change->before;
    const bool moves = change->cause == CHANGE_MOVE;
    out->n = out->n_early = 0;

    if (instance_change_renames(change)) {
        keys_add_service(out, change, change->before);
        out->n_early = out->n;
    }
    if (change->cause != CHANGE_HANDOVER) { /* the deregistration of the original has these keys */
        keys_add_service(out, change, instance);
    }
    if (moves) {
        keys_add(out, REG_W_NODE, change->before->node, WATCH_RAISE);
    }
    keys_add(out, REG_W_NODE, instance->node, WATCH_RAISE);
    if (moves) {
        keys_add(out, REG_W_AGENT, change->before->node, WATCH_TOUCH);
    }
    keys_add(out, REG_W_AGENT, instance->node, WATCH_TOUCH);
}

/* ---- nodes ---- */

void node_change_keys(const struct node_change *change, struct watch_keys *out)
{
    const bool exists = change->after != NULL;
    const struct slice name = exists ? change->after->name : change->before->name;
    out->n = out->n_early = 0;

    keys_add(out, REG_W_NODES, whole_table, WATCH_RAISE);
    keys_add(out, REG_W_NODE, name, exists ? WATCH_RAISE : WATCH_DROP);
    if (!exists && change->cause == CHANGE_COMMAND) {
        /* The command has already deleted the node's instances and checks. */
        keys_add(out, REG_W_NODE_CHECKS, name, WATCH_DROP);
        keys_add(out, REG_W_AGENT, name, WATCH_TOUCH);
    } else if (change->cause != CHANGE_MOVE) {
        keys_add(out, REG_W_SERVICE, name, WATCH_SERVICES_OF_NODE);
    }
}
