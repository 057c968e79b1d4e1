/* The writer's turn: entries are applied into one LMDB transaction, then committed, announced and
 * published, in that order:
 *
 *     commit ─► inbox of every reader ─► published index ─► wake the readers that wait for it
 *
 * A reader that sees the published index finds the changes in its inbox; a reader that subscribes
 * late looks at the published index again. So no wake-up is lost and no cached answer is stale. */
#include "registry/core/store.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "registry/cache/cache_state.h"
#include "registry/catalog/addresses.h"
#include "registry/catalog/catalog_state.h"
#include "registry/catalog/instance_groups.h"
#include "registry/catalog/rows.h"
#include "registry/catalog/uptime.h"
#include "registry/catalog/warmup.h"
#include "registry/core/reader_state.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/storage_state.h"
#include "registry/gc/budget.h"
#include "registry/gc/gc_state.h"
#include "registry/gc/orphans.h"
#include "registry/history/cluster_event.h"
#include "registry/history/history_writer.h"
#include "registry/kv/kv_state.h"
#include "registry/lookups/demand_parts.h"
#include "registry/machine/write_scope.h"
#include "registry/recent_log.h"
#include "registry/routes/routes.h"
#include "registry/routes/routes_state.h"
#include "registry/snapshot/restore.h"
#include "registry/snapshot/snapshot_state.h"

/* The state row of a fresh or existing file. */
static int load_state(struct reg *r, struct errmsg *e)
{
    struct tx *tx = tx_read_new(r->tables);
    if (tx == NULL) {
        return err_set(e, E_FULL, "no reader slot left in the state file");
    }
    tx_read_begin(tx);
    struct slice v;
    int rc = 0;
    if (tx_get(tx, T_META, state_key, &v)) {
        rc = state_decode(v, &r->state);
    } else {
        r->state.index = 1; /* the first command is number 2: an index of 1 means "nothing yet" */
        state_hash_init(&r->state.hash);
    }
    rules_load(r, tx);
    warmup_load(r, tx);
    tx_read_end(tx);
    tx_read_free(tx);
    if (rc != 0) {
        return err_set(e, rc,
                       "the state in \"%s\" was written by an incompatible version of Rollcall",
                       r->dir);
    }
    return 0;
}

void derived_renew(struct tables *t)
{
    addresses_ensure(t);
    rows_rebuild_mirrors(t);
    routes_ensure(t);
    history_validate(t);
    tables_sum(t);
}

static bool create_subsystems(struct reg *r, const struct reg_options *o)
{
    r->storage = storage_state_new(o);
    r->history = history_state_new(o);
    r->gc = gc_state_new();
    r->catalog = catalog_state_new();
    r->kv = kv_state_new();
    r->routes = routes_state_new();
    r->snapshot = snapshot_state_new();
    r->demand = demand_new();
    r->recent_instances = recent_log_new();
    r->recent_keys = recent_log_new();
    r->instance_groups = instance_groups_new();
    return r->storage != NULL && r->history != NULL && r->gc != NULL && r->catalog != NULL &&
           r->kv != NULL && r->routes != NULL && r->snapshot != NULL && r->demand != NULL &&
           r->recent_instances != NULL && r->recent_keys != NULL && r->instance_groups != NULL;
}

static int open_state(struct reg *r, struct errmsg *e)
{
    int rc = storage_open(r, e);
    if (rc != 0) {
        return rc;
    }
    rc = load_state(r, e);
    if (rc != 0) {
        return rc;
    }
    return storage_finish_open(r, e);
}

static void free_reg(struct reg *r)
{
    storage_state_free(r->storage); /* its reader ends before the tables */
    free(r->history);
    gc_state_free(r->gc);
    catalog_state_free(r->catalog);
    kv_state_free(r->kv);
    routes_state_free(r->routes);
    snapshot_state_free(r->snapshot);
    demand_free(r->demand);
    recent_log_free(r->recent_instances);
    recent_log_free(r->recent_keys);
    instance_groups_free(r->instance_groups);
    cache_state_free(r->cache);
    tables_unref(r->tables);
    pthread_mutex_destroy(&r->readers_lock);
    pthread_mutex_destroy(&r->tables_lock);
    pthread_mutex_destroy(&r->hash_lock);
    turn_fini(&r->turn);
    buf_fini(&r->hashes);
    buf_fini(&r->keys);
    buf_fini(&r->scratch);
    free(r->dir);
    free(r);
}

int reg_open(struct reg **out, const struct reg_options *o, struct errmsg *e)
{
    struct reg *r = calloc(1, sizeof *r);
    if (r == NULL) {
        return err_set(e, E_NOMEM, "out of memory");
    }
    list_init(&r->readers);
    pthread_mutex_init(&r->readers_lock, NULL);
    pthread_mutex_init(&r->tables_lock, NULL);
    pthread_mutex_init(&r->hash_lock, NULL);
    turn_init(&r->turn);
    r->dir = strdup(o->dir);
    int rc = r->dir == NULL || !create_subsystems(r, o) ? err_set(e, E_NOMEM, "out of memory")
                                                        : open_state(r, e);
    if (rc != 0) {
        free_reg(r);
        return rc;
    }
    state_hash_publish(r);
    atomic_store(&r->published, r->state.index);
    gc_publish_lag(r, state_lags(&r->state));
    *out = r;
    return 0;
}

void reg_close(struct reg *r, bool clean)
{
    struct errmsg e;
    if (r == NULL) {
        return;
    }
    assert(list_empty(&r->readers));
    assert(r->tx == NULL);
    if (clean && checkpoint_make(r, &e) != 0) {
        log_warn("registry",
                 "Cannot write the final checkpoint, the next start will be slower: error=\"%s\"",
                 e.text);
    }
    free_reg(r);
}

void reg_applied(const struct reg *r, uint64_t *raft_index, uint64_t *raft_term)
{
    *raft_index = r->state.raft_index;
    *raft_term = r->state.raft_term;
}

uint64_t reg_published_index(const struct reg *r)
{
    return atomic_load(&r->published);
}

static void apply_decoded(struct reg *r,
                          const struct reg_decoded *c,
                          uint64_t raft_term,
                          struct reg_result *out)
{
    switch ((enum reg_command_type)c->type) {
        case REG_CMD_REGISTER:
            apply_register(r, &c->reg, out);
            break;
        case REG_CMD_DEREGISTER:
            apply_deregister(r, &c->dereg, out);
            break;
        case REG_CMD_CHECK_STATUS:
            apply_check_status(r, &c->status, out);
            break;
        case REG_CMD_KV:
            apply_kv(r, &c->kv, out);
            break;
        case REG_CMD_SESSION:
            apply_session(r, &c->session, out);
            break;
        case REG_CMD_EVENT:
            apply_event(r, &c->event, out);
            break;
        case REG_CMD_COORD:
            apply_coord(r, &c->coord, out);
            break;
        case REG_CMD_SUPERSEDE:
            apply_supersede(r, &c->supersede, out);
            break;
        case REG_CMD_AUTOPILOT:
            apply_autopilot(r, &c->autopilot, out);
            break;
        case REG_CMD_STATE_HASH:
            apply_state_hash(r, &c->claim);
            break;
        case REG_CMD_RESTORE_BEGIN:
        case REG_CMD_RESTORE_ROWS:
        case REG_CMD_RESTORE_END:
            apply_restore(r, (enum reg_command_type)c->type, &c->restore, out);
            break;
        case REG_CMD_TXN:
            apply_txn(r, &c->txn, out);
            break;
        case REG_CMD_PREPARED:
            apply_prepared(r, &c->prepared, out);
            break;
        case REG_CMD_ACL:
            apply_acl(r, &c->acl, out);
            break;
        case REG_CMD_HISTORY:
            apply_history(r, &c->history, out);
            cluster_events_expire(r);
            break;
        case REG_CMD_ELECTION:
            apply_election(r, &c->election, raft_term);
            break;
        case REG_CMD_MIGRATION:
            apply_migration(r, &c->migration, out);
            break;
        case REG_CMD_MOVE:
            apply_move(r, &c->move, out);
            break;
        case REG_CMD_UPTIME:
            apply_uptime(r, c->uptime_step_max_ms);
            break;
        case REG_CMD_REHOME:
            apply_rehome(r, &c->rehome, out);
            break;
    }
}

/* One command. A body that does not decode is E_CORRUPT: the caller ends the process. */
static int apply_command(struct reg *r,
                         uint8_t type,
                         struct slice body,
                         struct slice scope,
                         uint64_t raft_term,
                         struct reg_result *out)
{
    int rc = reg_decode(&r->decoded, type, body);
    const char *lacks = rc == 0 ? reg_decoded_lacks(&r->decoded) : NULL;
    if (lacks != NULL) {
        result_fail(out, E_INVAL, "cannot store %s", lacks);
    } else if (rc == 0 && !migration_rejects(r, &r->decoded, out) &&
               !write_scope_rejects(r, scope, out)) {
        apply_decoded(r, &r->decoded, raft_term, out);
    }
    return rc;
}

void store_begin(struct reg *r)
{
    if (r->tx == NULL) {
        turn_take(&r->turn);
        r->tx = tx_write_begin(r->tables);
        tx_set_lag(r->tx, state_lags(&r->state));
    }
}

/* The entry's commands are applied: what is done once for all of them. To sweep a row may change a
 * check, which others have to hear of in the same entry, as nothing of that is stored. */
static void settle(struct reg *r)
{
    if (r->rules >= FEATURE_LAZY_DERIVED_DATA) {
        gc_step(r);
        sessions_settle(r);
    }
    prepared_orphans_start(r);
    catalog_settle(r);
    warmup_settle(r);
    if (r->rules < FEATURE_LAZY_DERIVED_DATA) {
        gc_step(r);
    }
    routes_settle(r);
}

void reg_apply(struct reg *r,
               uint64_t raft_index,
               uint64_t raft_term,
               struct slice entry,
               struct reg_result *results,
               unsigned results_max,
               unsigned *n)
{
    *n = 0;
    if (raft_index <= r->state.raft_index) {
        return; /* the live file is ahead of the log's replay */
    }
    restore_before_entry(r, entry);
    store_begin(r);
    state_hash_entry(&r->state.hash, r->state.raft_index, raft_index, raft_term, entry);
    struct reg_batch batch;
    int rc = reg_batch_open(entry, &batch);
    r->wall_ns = rc == 0 ? batch.wall_ns : 0;
    r->rules = rc == 0 ? batch.rules : 0;
    if (rc == 0) {
        clock_step(r, &batch, raft_index);
        history_entry_begin(r, batch.passed * REG_STEP_NS);
        routes_begin_entry(r);
        gc_entry_begin(r);
    }
    uint8_t type;
    struct slice body;
    while (rc == 0 && (rc = reg_batch_next(&batch, &type, &body)) == 0) {
        struct reg_result unwanted;
        struct reg_result *out = *n < results_max ? &results[*n] : &unwanted;
        r->state.index = migration_command_index(type, body, r->state.index + 1);
        history_command(r, batch.by);
        r->tomb_seq = 0;
        out->status = 0;
        out->ok = true;
        out->index = r->state.index;
        out->text[0] = '\0';
        out->payload = NULL;
        out->payload_len = 0;
        uint64_t touches = r->touches;
        rc = apply_command(r, type, body, batch.scope, raft_term, out);
        sessions_settle(r);
        out->changed = r->touches != touches;
        if (type == REG_CMD_RESTORE_END && out->changed) {
            cluster_events_add_restore(r, batch.by);
        }
        state_hash_command(&r->state.hash, type, out);
        if (out == &unwanted) {
            free(unwanted.payload);
        }
        ++*n;
    }
    if (rc != E_EOF) {
        log_fatal("registry", "Cannot apply a log entry, exiting: raft_index=%llu error=%s",
                  (unsigned long long)raft_index, err_text(rc));
    }
    settle(r);
    apply_reap(r);
    acl_reap(r);
    restore_reap(r);
    routes_read_again(r, rules_note(r));
    history_entry_end(r);
    r->state.raft_index = raft_index;
    r->state.raft_term = raft_term;
}

/* The touched keys as one block of memory; the accumulators are empty afterwards. */
static struct reg_changes *take_changes(struct reg *r)
{
    struct reg_changes *c = malloc(sizeof *c + r->hashes.len + r->keys.len);
    if (c == NULL || !buf_ok(&r->hashes) || !buf_ok(&r->keys)) {
        log_fatal("registry", "Out of memory while notifying watchers of a commit");
    }
    char *hashes = (char *)(c + 1);
    char *keys = hashes + r->hashes.len;
    if (r->hashes.len > 0) {
        memcpy(hashes, r->hashes.p, r->hashes.len);
    }
    if (r->keys.len > 0) {
        memcpy(keys, r->keys.p, r->keys.len);
    }
    atomic_init(&c->refs, 1);
    c->index = r->state.index;
    c->n_hashes = (unsigned)(r->hashes.len / sizeof(uint64_t));
    c->hashes = (const uint64_t *)(const void *)hashes;
    c->keys = slice_of(keys, r->keys.len);
    c->all = r->all;
    buf_reset(&r->hashes);
    buf_reset(&r->keys);
    r->all = false;
    return c;
}

void store_reset_recent(struct reg *r)
{
    recent_log_reset(r->recent_instances);
    recent_log_reset(r->recent_keys);
}

void store_commit_recent(struct reg *r)
{
    recent_log_commit(r->recent_instances);
    recent_log_commit(r->recent_keys);
}

void reg_commit(struct reg *r)
{
    if (r->tx == NULL) {
        return;
    }
    buf_reset(&r->scratch);
    state_encode(&r->scratch, &r->state, reg_rules(r));
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "state row");
    tx_put(r->tx, T_META, state_key, buf_slice(&r->scratch));
    storage_before_commit(r);
    if (r->all) {
        store_reset_recent(r);
    }
    tx_write_commit(r->tx);
    store_commit_recent(r);
    r->tx = NULL;
    turn_give(&r->turn);
    state_hash_publish(r);
    gc_publish_lag(r, state_lags(&r->state));
    struct reg_changes *c = take_changes(r);
    readers_announce(r, c);
    reg_changes_unref(c);
}
