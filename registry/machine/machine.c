/* Applies a log entry in three phases: entry_begin(), its commands, and entry_end(). The order of
 * all steps decides the stored rows and the state hash, so changing it requires a new feature
 * version. */
#include "registry/machine/machine.h"

#include <stdlib.h>

#include "base/clock_boot.h"
#include "base/log/log.h"
#include "registry/acl/acl_rows.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/warmup.h"
#include "registry/core/age.h"
#include "registry/core/log_clock.h"
#include "registry/gc/budget.h"
#include "registry/history/history_writer.h"
#include "registry/kv/apply_kv.h"
#include "registry/kv/sessions.h"
#include "registry/machine/collector.h"
#include "registry/machine/command_type.h"
#include "registry/machine/write_scope.h"
#include "registry/prepared/prepared.h"
#include "registry/routes/routes.h"
#include "registry/routes/routes_state.h"
#include "registry/snapshot/restore.h"

static void entry_begin(struct reg *r, const struct reg_batch *batch, uint64_t raft_index)
{
    r->wall_ns = batch->wall_ns;
    r->feature_version = batch->feature_version;
    clock_step(r, batch, raft_index);
    history_entry_begin(r, batch->elapsed * REG_STEP_NS);
    routes_begin_entry(r);
    gc_budget_reset(r);
}

/* Applies one command with the next registry index. Returns 0, or E_CORRUPT if it does not decode.
 * A command that is rejected has its error in @out. */
static int command_apply(struct reg *r, const struct reg_command *command, struct reg_result *out)
{
    const char *missing;
    const uint64_t touches = r->touches;
    r->state.index = migration_command_index(command, r->state.index + 1);
    r->tombstone_seq = 0;
    history_command(r, command->author);
    *out = (struct reg_result){.ok = true, .index = r->state.index};

    if (command_load(r, command, &missing) != 0) {
        return E_CORRUPT;
    }
    if (missing != NULL) {
        result_fail(out, E_INVAL, "cannot store %s", missing);
    } else if (!migration_rejects(r, out) && !write_scope_rejects(r, command->scope, out)) {
        command_type_of(command->type)->apply(r, r->decoded, out);
    }
    sessions_settle(r);

    out->changed = r->touches != touches;
    if (command->type == REG_CMD_RESTORE_END && out->changed) {
        cluster_events_add_restore(r, command->author);
    }
    state_hash_command(&r->state.hash, command->type, out);
    return 0;
}

/* Does the work that all commands of the entry share. Garbage collection comes first, because it
 * can change a check, and the notifications for that are not stored. */
static void entry_end(struct reg *r)
{
    gc_step(r);
    sessions_settle(r);
    prepared_orphans_start(r);
    catalog_settle(r);
    warmup_settle(r);
    routes_settle(r);
    kv_expire(r);
    acl_reap(r);
    restore_reap(r);
    feature_version_store(r);
    history_entry_end(r);
}

void reg_apply(struct reg *r,
               uint64_t raft_index,
               uint64_t raft_term,
               struct slice entry,
               struct reg_result *results,
               unsigned results_max,
               unsigned *n)
{
    struct reg_batch batch;
    struct reg_command command;
    *n = 0;
    if (raft_index <= r->state.raft_index) {
        return; /* the data file is ahead of the replay of the log */
    }
    restore_before_entry(r, entry);
    store_begin(r);
    state_hash_entry(&r->state.hash, r->state.raft_index, raft_index, raft_term, entry);
    r->raft_term = raft_term;

    int rc = reg_batch_open(entry, &batch);
    if (rc == 0 && batch.feature_version < FEATURE_FLOOR) {
        rc = E_OUTDATED;
    }
    if (rc == 0) {
        entry_begin(r, &batch, raft_index);
    }
    for (; rc == 0 && (rc = reg_batch_next(&batch, &command)) == 0; ++*n) {
        struct reg_result unwanted;
        rc = command_apply(r, &command, *n < results_max ? &results[*n] : &unwanted);
        if (*n >= results_max) {
            free(unwanted.payload);
        }
    }
    if (rc != E_EOF) {
        log_fatal("registry", "Cannot apply a log entry, exiting: raft_index=%llu error=%s",
                  (unsigned long long)raft_index, err_text(rc));
    }
    entry_end(r);
    r->state.raft_index = raft_index;
    r->state.raft_term = raft_term;
}

bool reg_clock_tick_due(struct reg *r, struct buf *cmd)
{
    const bool due = clock_boot_ms() >= atomic_load(&r->last_entry_ms) + REG_CLOCK_TICK_MS;
    if (due) {
        gc_command_noop(cmd);
    }
    return due;
}

bool reg_gc_due(struct reg *r, struct buf *cmd)
{
    const bool due = atomic_load(&r->published_lag);
    if (due) {
        gc_command_noop(cmd);
    }
    return due;
}
