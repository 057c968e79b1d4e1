/* Each second the leader passes through the table of shared IDs, and handles the entries that are
 * due in batches:
 *
 *     probe the entries -> probe a successor of each silent entry -> step the timers -> remove
 *
 * A removal names the index at which its batch began, so any later registration, heartbeat or
 * maintenance of the entry cancels it. */
#include "agent/reconciler/stale_entries.h"

#include <stdlib.h>
#include <sys/param.h>

#include "agent/reconciler/liveness.h"
#include "agent/reconciler/propose.h"
#include "agent/reconciler/shared_ids.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "base/worker.h"
#include "registry/catalog/superseded.h"

enum {
    PASS_INTERVAL_MS = 1000,
    LISTED_GRACE_MS = 600000, /* long enough for a reboot or a slow start */
    BATCH_MAX = 64,           /* the prober's limit for concurrent address probes */
    LOAD_PAUSE = 50           /* loading the table takes at most one part in so many of the time */
};

struct batch {
    size_t count;
    size_t positions[BATCH_MAX];
    struct liveness results[BATCH_MAX];
};

struct stale_entries {
    struct stale_entries_options options;
    struct reg_reader *reader;
    struct shared_ids table;
    uint64_t loaded_index; /* index of the instances when the table was loaded; 0: load again */
    uint64_t load_after_ms;
    uint64_t term; /* in which the timers are valid */
    uint64_t stalled_ms;
    struct batch candidates;
    struct batch successors;
    struct worker worker;
};

/* Returns true if this server may decide. A stall discards the results of the current batch. An
 * election also restarts the grace periods, because nothing was observed in the meantime. */
static bool may_decide(struct stale_entries *s)
{
    const struct reg_proposer_status status = reg_proposer_status(s->options.proposer);
    const bool is_new_term = status.term != s->term;
    const bool continuous = !is_new_term && status.stalls.total_ms == s->stalled_ms;
    s->term = status.term;
    s->stalled_ms = status.stalls.total_ms;
    for (size_t i = 0; is_new_term && i < s->table.count; i++) {
        s->table.entries[i].timers.silent_since_ms = 0;
    }
    return continuous && status.leads && !worker_is_stopping(&s->worker);
}

static void load_if_changed(struct stale_entries *s)
{
    const uint64_t began_ms = clock_mono_ms();
    if (began_ms < s->load_after_ms) {
        return;
    }
    reg_read_begin(s->reader);
    const uint64_t index = reg_index(s->reader, REG_W_INSTANCES, slice_of(NULL, 0));
    if (index != s->loaded_index && shared_ids_load(&s->table, s->reader) == 0) {
        s->loaded_index = index;
        s->load_after_ms = began_ms + (clock_mono_ms() - began_ms) * LOAD_PAUSE;
    }
    reg_read_end(s->reader);
}

/* Determines which entries of @batch respond. */
static void probe_batch(struct stale_entries *s, struct batch *batch, bool are_candidates)
{
    struct reg_service service;
    reg_read_begin(s->reader);
    for (size_t i = 0; i < batch->count; i++) {
        const struct shared_entry *entry = &s->table.entries[batch->positions[i]];
        if (shared_ids_find(&s->table, entry, s->reader, &service) &&
            (!are_candidates || reg_registered_index(s->reader, &service) == entry->registered)) {
            liveness_read(&batch->results[i], s->reader, &service, !s->options.discard_output);
        } else { /* a move or a repeated registration does not change the index of instances */
            batch->results[i] = (struct liveness){.state = LIVENESS_UNKNOWN};
            s->loaded_index = 0;
        }
    }
    reg_read_end(s->reader);
    liveness_probe(batch->results, batch->count, s->options.prober);
}

static void note_failures(struct stale_entries *s, const struct batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        s->table.entries[batch->positions[i]].timers.failed =
            batch->results[i].state != LIVENESS_RESPONDS;
    }
}

/* Adds @position to @batch unless it is there. Returns its slot. */
static size_t batch_add(struct batch *batch, size_t position)
{
    size_t slot = 0;
    while (slot < batch->count && batch->positions[slot] != position) {
        slot++;
    }
    batch->positions[slot] = position;
    batch->count += slot == batch->count;
    return slot;
}

/* Encodes the removal of @old into @command, and its description for the log into @fields. */
static void encode_removal(const struct stale_entries *s,
                           const struct reg_service *old,
                           const struct reg_service *successor,
                           uint64_t decided_index,
                           struct buf *command,
                           struct buf *fields)
{
    struct buf note = BUF_INIT;
    const struct reg_supersede removal = {old->node, old->id, successor->node, successor->id,
                                          decided_index};
    buf_printf(
        &note, REG_SUPERSEDED_NOTE " %.*s no longer responds, and the ID is registered at %.*s",
        (int)old->address.len, old->address.p, (int)successor->address.len, successor->address.p);
    reg_command_supersede(command, &removal);
    reg_command_sign(command, &(struct reg_author){.server = slice_str(s->options.node),
                                                   .note = buf_slice(&note)});
    buf_printf(fields, "service=%.*s old_address=%.*s new_address=%.*s", (int)old->id.len,
               old->id.p, (int)old->address.len, old->address.p, (int)successor->address.len,
               successor->address.p);
    buf_fini(&note);
}

static void remove_stale_entry(struct stale_entries *s,
                               struct leader_proposer *leader,
                               size_t position,
                               size_t successor_position,
                               uint64_t decided_index)
{
    struct buf command = BUF_INIT;
    struct buf fields = BUF_INIT;
    struct reg_service old;
    struct reg_service successor;
    struct reg_result result;
    reg_read_begin(s->reader);
    const bool found =
        shared_ids_find(&s->table, &s->table.entries[position], s->reader, &old) &&
        shared_ids_find(&s->table, &s->table.entries[successor_position], s->reader, &successor);
    if (found) {
        encode_removal(s, &old, &successor, decided_index, &command, &fields);
    }
    reg_read_end(s->reader);
    /* If the command fails, the next probe decides again. */
    if (found && buf_ok(&fields) &&
        propose_and_wait(&leader->proposer, &command, &result, NULL) == 0 && result.ok) {
        log_info("agent",
                 "Deregistered a superseded instance whose address no longer responds: %.*s",
                 (int)fields.len, fields.p);
    }
    buf_fini(&fields);
    buf_fini(&command);
}

/* Returns true if the entry at @position is stale. @is_silent means that its successor responds and
 * it does not. Lookups omit a critical entry, so it stays as long as a failed agent's node. */
static bool step_timers(struct stale_entries *s, size_t position, bool is_silent, bool is_critical)
{
    const uint64_t timeout_ms = s->options.reconnect_timeout_ms;
    return shared_timers_step(&s->table.entries[position].timers, is_silent,
                              is_critical ? timeout_ms : MIN(timeout_ms, (uint64_t)LISTED_GRACE_MS),
                              clock_mono_ms());
}

static void run_batch(struct stale_entries *s)
{
    struct batch *candidates = &s->candidates;
    struct batch *successors = &s->successors;
    const uint64_t decided_index = reg_published_index(s->options.store);
    size_t slots[BATCH_MAX] = {0};
    struct leader_proposer leader;
    leader_proposer_init(&leader, s->options.proposer, s->term);
    probe_batch(s, candidates, true);
    note_failures(s, candidates);
    successors->count = 0;
    for (size_t i = 0; i < candidates->count; i++) {
        if (candidates->results[i].state == LIVENESS_SILENT) {
            slots[i] =
                batch_add(successors, shared_ids_successor(&s->table, candidates->positions[i]));
        }
    }
    probe_batch(s, successors, false);
    note_failures(s, successors);
    for (size_t i = 0; i < candidates->count && may_decide(s); i++) {
        const struct liveness *result = &candidates->results[i];
        const bool is_silent = result->state == LIVENESS_SILENT && !result->exempt &&
                               successors->results[slots[i]].state == LIVENESS_RESPONDS;
        if (step_timers(s, candidates->positions[i], is_silent, result->is_critical)) {
            remove_stale_entry(s, &leader, candidates->positions[i],
                               successors->positions[slots[i]], decided_index);
        }
    }
}

static void run_pass(struct stale_entries *s)
{
    struct batch *batch = &s->candidates;
    load_if_changed(s);
    for (size_t next = 0; next < s->table.count && may_decide(s);) {
        const uint64_t now_ms = clock_mono_ms();
        for (batch->count = 0; next < s->table.count && batch->count < BATCH_MAX; next++) {
            const struct shared_entry *entry = &s->table.entries[next];
            if (entry->newest != next && entry->timers.probe_due_ms <= now_ms) {
                batch->positions[batch->count++] = next;
            }
        }
        run_batch(s);
    }
}

static uint64_t stale_entries_step(struct worker *worker)
{
    struct stale_entries *s = container_of(worker, struct stale_entries, worker);
    reg_reader_sync(s->reader);
    if (may_decide(s)) {
        run_pass(s);
    }
    return clock_mono_ms() + PASS_INTERVAL_MS;
}

int stale_entries_start(struct stale_entries **out,
                        const struct stale_entries_options *options,
                        struct errmsg *e)
{
    struct stale_entries *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    s->options = *options;
    const int rc = reg_reader_open(options->store, NULL, NULL, &s->reader);
    if (rc != 0) {
        free(s);
        return err_set(e, rc, "cannot open a store reader: %s", err_text(rc));
    }
    worker_init(&s->worker, stale_entries_step);
    if (worker_start(&s->worker, "stale-entries") != 0) {
        stale_entries_stop(s);
        return err_set(e, E_NOMEM, "cannot start the thread that removes stale entries");
    }
    *out = s;
    return 0;
}

void stale_entries_stop(struct stale_entries *s)
{
    if (s == NULL) {
        return;
    }
    worker_stop(&s->worker);
    shared_ids_fini(&s->table);
    reg_reader_close(s->reader);
    free(s);
}
