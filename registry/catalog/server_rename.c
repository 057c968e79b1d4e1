/* A renamed server keeps the instances, checks and sessions that it owns.
 *
 * The server repeats its registration until the rename is complete. Each command moves a batch to
 * the new node, and the last one moves the rest and deletes the old node. Until then the old node
 * has the server's ID, and the new node has none. */
#include "registry/catalog/commands.h"
#include "registry/catalog/owned_move.h"
#include "registry/catalog/write/writer.h"
#include "registry/gc/resume_cursor.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"

enum {
    RENAME_MOVE_MAX = 256, /* instances that one batch moves */
    RENAME_SCAN_MAX = 4096 /* instances that it examines */
};

static const struct slice none = {NULL, 0};

/* ---- batches ---- */

struct rename_batch {
    struct buf ids;     /* of the instances to move */
    struct buf last_id; /* of the last instance that was examined */
    unsigned n_ids;
    unsigned n_examined;
    bool is_limited;
    bool has_more;
};

/* Adds @instance to the batch, if the server owns it. Returns false if the batch is full. */
static bool rename_examine(void *arg, const struct reg_service *instance)
{
    struct rename_batch *batch = arg;
    batch->has_more = batch->is_limited &&
                      (batch->n_ids == RENAME_MOVE_MAX || batch->n_examined == RENAME_SCAN_MAX);
    if (batch->has_more) {
        return false;
    }
    batch->n_examined++;
    buf_reset(&batch->last_id);
    buf_add_slice(&batch->last_id, instance->id);
    if (reg_origin_is_agent(instance->origin)) {
        buf_put_bytes(&batch->ids, instance->id);
        batch->n_ids++;
    }
    return true;
}

/* Collects the instances of @node that follow the ID @after. */
static void rename_collect(struct reg *r,
                           struct slice node,
                           struct slice after,
                           struct rename_batch *batch)
{
    rows_each_service(r, node, after, rename_examine, batch);
    stored_must(buf_ok(&batch->ids) && buf_ok(&batch->last_id) ? 0 : E_NOMEM, "list of instances");
}

/* Moves the instances of @batch whose ID is free on the node @to. */
static void rename_move_batch(struct reg *r,
                              struct slice from,
                              struct slice to,
                              const struct rename_batch *batch)
{
    for (struct rd it = rd_of(buf_slice(&batch->ids)); rd_left(&it) > 0;) {
        const struct slice id = rd_bytes(&it);
        struct reg_service existing;
        if (!rows_find_service(r, to, id, &existing)) {
            owned_move_instance(r, from, to, id);
        }
    }
}

static void rename_batch_fini(struct rename_batch *batch)
{
    buf_fini(&batch->ids);
    buf_fini(&batch->last_id);
}

/* ---- the last command ---- */

static void rename_move_node_checks(struct reg *r, struct slice from, struct slice to)
{
    struct buf ids = BUF_INIT;
    rows_instance_check_ids(r, from, none, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        const struct slice id = rd_bytes(&it);
        struct reg_check check;
        if (rows_find_check(r, from, id, &check) && reg_origin_is_agent(check.origin)) {
            owned_move_check(r, from, to, id);
            sessions_follow_check(r, from, to, id);
        }
    }
    buf_fini(&ids);
}

void server_rename_finish(struct reg *r, struct slice from, struct slice to)
{
    struct rename_batch rest = {.ids = BUF_INIT, .last_id = BUF_INIT};
    rename_collect(r, from, none, &rest);
    rename_move_batch(r, from, to, &rest);
    rename_batch_fini(&rest);
    sessions_rename(r, from, to);
    rename_move_node_checks(r, from, to);
}

/* ---- the earlier commands ---- */

/* Creates @node without its ID, unless it exists. */
static void rename_create_node(struct reg *r, const struct reg_node *node)
{
    struct reg_node existing;
    if (!rows_find_node(r, node->name, &existing)) {
        struct reg_node created = *node;
        created.id = none;
        created.create_index = r->state.index;
        catalog_write_node(r, (struct node_change){.after = &created, .cause = CHANGE_MOVE});
    }
}

/* Moves the next instances of @from to the node @to, or else its next cluster-owned sessions.
 * Returns false if so few are left that the caller can finish the rename. */
static bool rename_move_next(struct reg *r, struct slice from, const struct reg_node *to)
{
    struct rename_batch batch = {.ids = BUF_INIT, .last_id = BUF_INIT, .is_limited = true};
    struct buf cursor = BUF_INIT;
    rename_collect(r, from, resume_cursor_get(r, RESUME_RENAME, from, &cursor), &batch);
    bool has_more = batch.has_more;
    if (has_more) {
        rename_create_node(r, to);
        rename_move_batch(r, from, to->name, &batch);
        resume_cursor_put(r, RESUME_RENAME, from, buf_slice(&batch.last_id));
    } else if (sessions_rename_batch(r, from, to->name)) {
        rename_create_node(r, to);
        has_more = true;
    }
    buf_fini(&cursor);
    rename_batch_fini(&batch);
    return has_more;
}

/* The server @from changed its name again while its entries were moving to the node @abandoned.
 * Moves them on to @to, and deletes @abandoned unless it has other instances. Returns true if this
 * needs another command. */
static bool rename_redirect(struct reg *r,
                            struct slice from,
                            struct slice abandoned,
                            const struct reg_node *to)
{
    if (rename_move_next(r, abandoned, to)) {
        return true;
    }
    rename_create_node(r, to);
    server_rename_finish(r, abandoned, to->name);
    if (rows_count_services(r, abandoned, 1) == 0) {
        catalog_drop_node(r, abandoned);
    }
    resume_cursor_put(r, RESUME_RENAME, abandoned, none);
    resume_cursor_put(r, RESUME_RENAME_TARGET, from, none);
    return false;
}

bool server_rename_step(struct reg *r, const struct reg_node *node)
{
    struct reg_node before;
    if (!rows_find_node_by_id(r, node->id, &before)) {
        return false;
    }
    struct buf old_name = BUF_INIT;
    struct buf cursor = BUF_INIT;
    buf_add_slice(&old_name, before.name);
    stored_must(buf_ok(&old_name) ? 0 : E_NOMEM, "name of a node");
    const struct slice from = buf_slice(&old_name);
    const struct slice target = resume_cursor_get(r, RESUME_RENAME_TARGET, from, &cursor);

    bool has_more = false;
    if (target.len > 0 && !slice_ieq(target, node->name)) {
        has_more = rename_redirect(r, from, target, node);
    }
    if (!has_more && !slice_ieq(from, node->name)) {
        has_more = rename_move_next(r, from, node);
        if (has_more) {
            resume_cursor_put(r, RESUME_RENAME_TARGET, from, node->name);
        }
    }
    buf_fini(&cursor);
    buf_fini(&old_name);
    return has_more;
}
