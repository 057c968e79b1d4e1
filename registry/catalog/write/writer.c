/* Each write removes the old row from the secondary indexes, stores the new row, and announces the
 * keys. The order of these steps must not change for a released feature version. */
#include "registry/catalog/write/writer.h"

#include <assert.h>

#include "registry/catalog/write/announce.h"
#include "registry/catalog/write/rows.h"
#include "registry/check_failure.h"
#include "registry/feature.h"

/* Announces all keys but the early ones. */
static void writer_announce(struct reg *r, const struct watch_keys *keys)
{
    announce_keys(r, keys->key + keys->n_early, keys->n - keys->n_early);
}

/* ---- nodes ---- */

bool catalog_write_node(struct reg *r, struct node_change change)
{
    const struct reg_node *before = change.before;
    if (change.after == NULL) {
        rows_drop_node(r, before);
    } else if (before != NULL && reg_node_same(before, change.after)) {
        return false;
    } else {
        struct reg_node after = *change.after;
        after.modify_index = r->state.index;
        if (before != NULL && !slice_ieq(before->id, after.id)) {
            rows_unindex_node(r, before);
        }
        rows_put_node(r, &after);
    }
    if (change.on_stored != NULL) {
        change.on_stored(r, &change);
    }
    struct watch_keys keys;
    node_change_keys(&change, &keys);
    writer_announce(r, &keys);
    return true;
}

/* ---- instances ---- */

/* Returns instance_change.is_only_instance. Call it after the old row has left the index of service
 * names, and before the new row enters it. It reads that index only if a key needs the result. */
static bool writer_is_only_instance(struct reg *r, const struct instance_change *change)
{
    if (change->before == NULL) {
        return change->cause == CHANGE_COMMAND && reg_list_count(change->after->tags) == 0 &&
               !rows_any_instance(r, change->after->name);
    }
    return (change->after == NULL || instance_change_renames(change)) &&
           !rows_any_instance(r, change->before->name);
}

bool catalog_write_instance(struct reg *r, struct instance_change change)
{
    assert(change.before != NULL || (change.after != NULL && change.cause != CHANGE_MOVE));
    const struct reg_service *before = change.before;
    if (before != NULL && change.after != NULL && reg_service_same(before, change.after)) {
        return false;
    }
    if (change.after == NULL || change.cause == CHANGE_MOVE) {
        rows_drop_service(r, before);
    } else if (instance_change_renames(&change)) {
        rows_unindex_service(r, before);
    }

    struct watch_keys keys;
    change.is_only_instance = writer_is_only_instance(r, &change);
    instance_change_keys(&change, &keys);
    announce_keys(r, keys.key, keys.n_early);

    if (change.after != NULL) {
        struct reg_service after = *change.after;
        after.modify_index = r->state.index;
        rows_put_service(r, &after);
    }
    if (change.on_stored != NULL) {
        change.on_stored(r, &change, change.arg);
    }
    writer_announce(r, &keys);
    return true;
}

/* ---- checks ---- */

static bool writer_relocates(const struct check_change *change)
{
    return change->cause == CHANGE_MOVE || change->cause == CHANGE_HANDOVER;
}

/* Sets the ModifyIndex of @check, and encodes the time of its last status change in @storage. That
 * encoding is relative to the ModifyIndex, so it changes even if the status does not. */
static void writer_stamp_check(const struct reg *r,
                               const struct check_change *change,
                               struct reg_check *check,
                               char storage[REG_SINCE_SIZE])
{
    struct reg_since since;
    if (change->cause == CHANGE_REFRESH && r->cache != NULL) {
        return; /* a client agent shows the servers' index */
    }
    if (change->cause == CHANGE_REFRESH || writer_relocates(change)) {
        since = reg_since_of(check);
    } else {
        check->since = slice_of(NULL, 0);
        const struct reg_check *before = change->before;
        const struct reg_since now = {.index = r->state.index, .ms = r->wall_ns / 1000000};
        const bool same_status = before != NULL && slice_eq(before->status, check->status);
        since = same_status ? reg_since_of(before) : now;
        const bool marks_failure = r->cache == NULL && /* a client agent copies the servers' mark */
                                   r->feature_version >= FEATURE_LAST_RESORT &&
                                   !change->expires_failure;
        since.failure =
            (uint8_t)(marks_failure ? check_failure_after(before, check) : FAILURE_UNMARKED);
    }
    check->modify_index = r->state.index;
    if (since.index != 0) {
        reg_since_set(check, since, storage);
    }
}

static void writer_store_check(struct reg *r, const struct check_change *change)
{
    assert(change->before != NULL || (change->after != NULL && change->cause != CHANGE_MOVE));
    if (change->after == NULL || change->cause == CHANGE_MOVE) {
        rows_drop_check(r, change->before);
    } else if (change->before != NULL) {
        rows_unindex_check(r, change->before, change->after);
    }
    if (change->after != NULL) {
        char storage[REG_SINCE_SIZE];
        struct reg_check after = *change->after;
        writer_stamp_check(r, change, &after, storage);
        rows_put_check(r, &after);
    }
}

/* Returns the name of the instance of @check, or an empty slice. It is valid until the next call.
 */
static struct slice writer_instance_name(struct reg *r, const struct reg_check *check)
{
    struct reg_service instance;
    buf_reset(&r->instance_name);
    if (check->service_id.len > 0 &&
        rows_find_service(r, check->node, check->service_id, &instance)) {
        buf_add_slice(&r->instance_name, instance.name);
        stored_must(buf_ok(&r->instance_name) ? 0 : E_NOMEM, "name of a service");
    }
    return buf_slice(&r->instance_name);
}

/* Completes the instance names of @change. A registration or a refresh has set that of @after. */
static void writer_find_instances(struct reg *r, struct check_change *change)
{
    const struct reg_check *before = change->before;
    if (before == NULL || writer_relocates(change)) {
        return;
    }
    if (change->cause == CHANGE_RESULT) {
        change->instance_before = change->instance_after = writer_instance_name(r, before);
    } else if (change->after != NULL && slice_eq(before->service_id, change->after->service_id)) {
        change->instance_before = change->instance_after;
    } else {
        change->instance_before = writer_instance_name(r, before);
    }
}

static bool writer_apply_check(struct reg *r, struct check_change change)
{
    if (change.before != NULL && change.after != NULL && !change.expires_failure &&
        reg_check_same(change.before, change.after)) {
        return false;
    }
    if (change.cause == CHANGE_REFRESH && !txn_goes_on(r, STEPS_DELETE)) {
        return false;
    }
    struct watch_keys keys;
    writer_store_check(r, &change);
    writer_find_instances(r, &change);
    check_change_keys(&change, &keys);
    writer_announce(r, &keys);
    return true;
}

/* Applies @change with the name and tags of @instance in the new row. */
static bool writer_apply_with_copies(struct reg *r,
                                     struct check_change change,
                                     const struct reg_service *instance)
{
    struct reg_check after = *change.after;
    after.service_name = instance->name;
    after.service_tags = reg_check_tags(instance->tags);
    change.after = &after;
    change.instance_after = instance->name;
    return writer_apply_check(r, change);
}

bool catalog_write_check(struct reg *r, struct check_change change)
{
    const struct reg_check *after = change.after;
    const bool is_registered =
        after != NULL && (change.cause == CHANGE_COMMAND || change.cause == CHANGE_OVERWRITE);
    struct buf record = BUF_INIT;
    struct reg_service instance;
    const bool has_copies =
        is_registered && after->service_id.len > 0 &&
        rows_keep_service(r, after->node, after->service_id, &record, &instance);
    const bool changed =
        has_copies ? writer_apply_with_copies(r, change, &instance) : writer_apply_check(r, change);
    buf_fini(&record);
    return changed;
}

void catalog_write_copies(struct reg *r, struct slice node, struct slice id)
{
    struct buf instance_record = BUF_INIT;
    struct buf check_record = BUF_INIT;
    struct buf ids = BUF_INIT;
    struct reg_service instance;
    if (rows_keep_service(r, node, id, &instance_record, &instance)) {
        rows_first_instance_check_ids(r, &instance, REG_CHECKS_MAX, &ids);
    }
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        struct reg_check check;
        /* A client agent changes only its own checks. The servers send the others. */
        if (rows_keep_check(r, node, rd_bytes(&it), &check_record, &check) &&
            (r->cache == NULL || reg_origin_is_agent(check.origin))) {
            const struct check_change change = {
                .before = &check, .after = &check, .cause = CHANGE_REFRESH};
            (void)writer_apply_with_copies(r, change, &instance); /* most are current */
        }
    }
    buf_fini(&ids);
    buf_fini(&check_record);
    buf_fini(&instance_record);
}
