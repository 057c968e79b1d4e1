/* Creates the subsystems, connects them, and opens the files of the store. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock_boot.h"
#include "base/log/log.h"
#include "registry/catalog/catalog_state.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/instance_groups.h"
#include "registry/catalog/warmup.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/storage_state.h"
#include "registry/gc/budget.h"
#include "registry/history/history_writer.h"
#include "registry/kv/kv_state.h"
#include "registry/lookups/demand_parts.h"
#include "registry/machine/collector.h"
#include "registry/machine/commands.h"
#include "registry/machine/machine.h"
#include "registry/recent_log.h"
#include "registry/routes/routes_state.h"
#include "registry/snapshot/snapshot_state.h"

static const struct store_hooks hooks = {
    .collect_row = gc_collect_row,
    .set_check_status = apply_check_status,
    .before_commit = storage_before_commit,
    .on_reader_close = demand_leave,
};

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
    r->decoded = reg_decoded_new();
    return r->decoded != NULL && r->storage != NULL && r->history != NULL && r->gc != NULL &&
           r->catalog != NULL && r->kv != NULL && r->routes != NULL && r->snapshot != NULL &&
           r->demand != NULL && r->recent_instances != NULL && r->recent_keys != NULL &&
           r->instance_groups != NULL;
}

static void store_free(struct reg *r)
{
    storage_state_free(r->storage); /* its reader ends before the tables */
    free(r->history);
    free(r->gc);
    catalog_state_free(r->catalog);
    kv_state_free(r->kv);
    routes_state_free(r->routes);
    snapshot_state_free(r->snapshot);
    demand_free(r->demand);
    recent_log_free(r->recent_instances);
    recent_log_free(r->recent_keys);
    instance_groups_free(r->instance_groups);
    if (r->cache != NULL) {
        r->cache_hooks->free(r->cache);
    }
    reg_decoded_free(r->decoded);
    tables_unref(r->tables);
    pthread_mutex_destroy(&r->readers_lock);
    pthread_mutex_destroy(&r->tables_lock);
    pthread_mutex_destroy(&r->hash_lock);
    turn_fini(&r->turn);
    buf_fini(&r->hashes);
    buf_fini(&r->keys);
    buf_fini(&r->scratch);
    buf_fini(&r->instance_name);
    buf_fini(&r->changed_nodes.text);
    free(r->dir);
    free(r);
}

/* Loads the state row of an existing file, or initializes that of a new one. */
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
        r->state.index = 1; /* the first command gets 2, so 1 means an empty store */
        state_hash_init(&r->state.hash);
    }
    feature_version_load(r, tx);
    warmup_load(r, tx);
    history_load(r, tx);
    tx_read_end(tx);
    tx_read_free(tx);
    if (rc != 0) {
        return err_set(e, rc,
                       "the state in \"%s\" was written by an incompatible version of Rollcall",
                       r->dir);
    }
    return 0;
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

int reg_open(struct reg **out, const struct reg_options *o, struct errmsg *e)
{
    struct reg *r = calloc(1, sizeof *r);
    if (r == NULL) {
        return err_set(e, E_NOMEM, "out of memory");
    }
    r->hooks = &hooks;
    list_init(&r->readers);
    list_init(&r->check_listeners);
    pthread_mutex_init(&r->readers_lock, NULL);
    pthread_mutex_init(&r->tables_lock, NULL);
    pthread_mutex_init(&r->hash_lock, NULL);
    turn_init(&r->turn);
    r->dir = strdup(o->dir);
    int rc = r->dir == NULL || !create_subsystems(r, o) ? err_set(e, E_NOMEM, "out of memory")
                                                        : open_state(r, e);
    if (rc != 0) {
        store_free(r);
        return rc;
    }
    atomic_store(&r->last_entry_ms, clock_boot_ms());
    atomic_store(&r->published_acls, r->state.index);
    store_publish(r);
    atomic_store(&r->published, r->state.index);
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
    store_free(r);
}
