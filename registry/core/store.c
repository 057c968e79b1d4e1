/* A commit has four steps, in this order:
 *
 *     commit ─► inbox of every reader ─► published index ─► wake the readers
 *
 * A reader that sees the published index finds the changes in its inbox. A reader that subscribes
 * late reads the published index again. No wake-up is therefore lost, and no cached response is
 * stale. */
#include "registry/core/store.h"

#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "registry/core/reader_state.h"
#include "registry/recent_log.h"

struct tables *reg_tables_ref(struct reg *r)
{
    pthread_mutex_lock(&r->tables_lock);
    struct tables *t = tables_ref(r->tables);
    pthread_mutex_unlock(&r->tables_lock);
    return t;
}

struct tx *reg_read_tx_new(struct reg *r)
{
    struct tables *t = reg_tables_ref(r);
    struct tx *tx = tx_read_new(t);
    tables_unref(t);
    return tx;
}

uint8_t reg_feature_version(const struct reg *r)
{
    return (uint8_t)atomic_load(&r->published_version);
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

uint64_t reg_acl_change_index(const struct reg *r)
{
    return atomic_load(&r->published_acls);
}

void store_begin(struct reg *r)
{
    if (r->tx == NULL) {
        turn_take(&r->turn);
        r->tx = tx_write_begin(r->tables);
        tx_set_lag(r->tx, state_lags(&r->state));
    }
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

bool txn_goes_on(struct reg *r, uint32_t steps)
{
    if (!r->in_txn) {
        return true;
    }
    r->txn_steps += steps;
    return r->txn_steps <= STEPS_MAX;
}

void store_publish(struct reg *r)
{
    state_hash_publish(r);
    atomic_store(&r->published_lag, state_lags(&r->state));
}

/* Moves the touched keys into one allocation. */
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
    c->all = r->all_changed;
    buf_reset(&r->hashes);
    buf_reset(&r->keys);
    r->all_changed = false;
    return c;
}

void reg_commit(struct reg *r)
{
    if (r->tx == NULL) {
        return;
    }
    buf_reset(&r->scratch);
    state_encode(&r->scratch, &r->state);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "state row");
    tx_put(r->tx, T_META, state_key, buf_slice(&r->scratch));
    r->hooks->before_commit(r);
    if (r->all_changed) {
        store_reset_recent(r);
    }
    tx_write_commit(r->tx);
    store_commit_recent(r);
    r->tx = NULL;
    turn_give(&r->turn);
    store_publish(r);
    struct reg_changes *c = take_changes(r);
    readers_announce(r, c);
    reg_changes_unref(c);
}
