/* Changes the phase of a live migration in the state machine. */
#include "registry/core/index.h"
#include "registry/operator/migration.h"

/* Stores @next as the successor of @previous. */
static void migration_advance(struct reg *r,
                              const struct reg_migration *previous,
                              struct reg_migration next)
{
    const int64_t now_ms = r->wall_ns / 1000000;
    const struct migration_rules *before = migration_rules_of(previous->phase);
    const struct migration_rules *after = migration_rules_of(next.phase);
    next.version = previous->version + 1;
    next.since_ms = next.phase == previous->phase ? previous->since_ms : now_ms;
    next.held_since_ms = before->holds_writes ? previous->held_since_ms : now_ms;
    next.pause_ms = previous->pause_ms;
    if (before->holds_writes) {
        next.pause_ms = now_ms > next.held_since_ms ? (uint64_t)(now_ms - next.held_since_ms) : 0;
    }
    /* Cached responses and the leases of sessions depend on these rules. */
    r->all_changed = r->all_changed || before->reads_from_consul != after->reads_from_consul ||
                     before->rejects_writes != after->rejects_writes;
    migration_store(r, &next);
    index_touch(r, REG_W_AGENT, SLICE_LIT(MIGRATION_WATCH_NAME));
}

void migration_set(struct reg *r, const struct reg_migration *next, struct reg_result *out)
{
    struct reg_migration current;
    migration_load(r->tx, &current);
    if (current.version != next->version) {
        result_fail(out, E_BUSY, "The state of the migration has just changed; try again");
        return;
    }
    migration_advance(r, &current, *next);
    if (current.phase == MIGRATION_OFF) {
        migration_store_report(r, &(struct reg_migration_report){.synced_ms = 0});
    }
}

void migration_complete_take_over(struct reg *r)
{
    struct reg_migration current;
    migration_load(r->tx, &current);
    struct reg_migration next = current;
    next.phase = MIGRATION_TAKEN_OVER;
    migration_advance(r, &current, next);
}

uint8_t migration_stored_phase(struct reg *r)
{
    struct reg_migration state = {.phase = MIGRATION_OFF};
    migration_load(r->tx, &state);
    return state.phase;
}

bool migration_rejects_restore(struct reg *r, bool is_take_over, struct reg_result *out)
{
    const uint8_t phase = migration_stored_phase(r);
    if (is_take_over && phase != MIGRATION_TAKE_OVER_COPY) {
        result_fail(out, E_CANCELED, "the take-over was canceled");
    } else if (!is_take_over && migration_rules_of(phase)->rejects_writes) {
        result_fail(out, E_CANCELED, "Rollcall follows Consul; run `rollcall follow stop` first");
    }
    return out->status != 0;
}
