/* The library takes a snapshot after a number of entries. Here bytes count, too: so its threshold
 * is always set to "now" or "never". */
#include "raft/machine.h"

#include <assert.h>
#include <inttypes.h>

#include "base/log/log.h"
#include "registry/disk/disk.h"

enum { THRESHOLD_NEVER = 1u << 30 /* entries: our own thresholds come first */ };

/* Behind a state that is being sent more of the log is needed: as much as may come meanwhile, and
 * no more than may lie beside a state of that size. */
static uint64_t machine_patience(const struct machine *machine)
{
    enum { LEAST = 2, PART = 4 };
    const uint64_t bytes = machine->options.snapshot_bytes;
    struct reg_space space;
    reg_space(machine->options.store, &space);
    const uint64_t more = LEAST * bytes + space.used / PART;
    return more < MACHINE_PATIENCE * bytes ? more : MACHINE_PATIENCE * bytes;
}

static bool machine_snapshot_due(const struct machine *machine)
{
    const struct machine_options *o = &machine->options;
    const bool sending = o->sending(o->arg);
    return machine->since_entries / (sending ? MACHINE_PATIENCE : 1) >= o->snapshot_entries ||
           (machine->since_bytes >= o->snapshot_bytes &&
            (!sending || machine->since_bytes >= machine_patience(machine)));
}

void machine_steer_snapshots(struct machine *machine)
{
    bool due = machine_trim_is_due(machine) || machine_snapshot_due(machine);
    raft_set_snapshot_threshold(machine->options.raft, due ? 1 : THRESHOLD_NEVER);
}

void machine_trim(struct machine *machine, uint64_t first)
{
    assert(first <= raft_last_applied(machine->options.raft));
    machine->trim_to = first > machine->trim_to ? first : machine->trim_to;
    machine_steer_snapshots(machine);
}

bool machine_trim_is_due(const struct machine *machine)
{
    return machine->trim_to != 0;
}

static int on_fsm_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    struct machine *machine = fsm->data;
    *result = NULL;
    /* The library counts it as applied after this call, in 0.15 and in 0.22. */
    uint64_t index = raft_last_applied(machine->options.raft) + 1;
    uint64_t term = entrymap_term(&machine->options.io->entries, index);
    assert(term > 0);
    unsigned n = 0;
    struct list *proposals = machine->options.claim(machine->options.arg, index, &n);
    fsm_push(&machine->fsm, index, term, slice_of(buf->base, buf->len), proposals, n);
    machine->last_command = (struct snapshot_token){index, term};
    machine->since_bytes += entrymap_size(&machine->options.io->entries, index);
    machine->since_entries++;
    machine_steer_snapshots(machine);
    return 0;
}

static int on_fsm_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *n_bufs)
{
    struct machine *machine = fsm->data;
    if (!guard_may_snapshot(machine->options.guard)) {
        return RAFT_BUSY;
    }
    *bufs = raft_malloc(sizeof **bufs);
    char *token = raft_malloc(SNAPSHOT_TOKEN);
    if (*bufs == NULL || token == NULL) {
        raft_free(*bufs);
        raft_free(token);
        return RAFT_BUSY;
    }
    machine->options.on_snapshot(machine->options.arg);
    snapshot_token_encode(token, &machine->last_command);
    (*bufs)[0] = (struct raft_buffer){token, SNAPSHOT_TOKEN};
    *n_bufs = 1;
    uint64_t keep =
        entrymap_fit(&machine->options.io->entries, raft_last_applied(machine->options.raft),
                     machine->options.trailing_bytes);
    if (machine_trim_is_due(machine)) {
        const uint64_t allowed = raft_last_applied(machine->options.raft) - machine->trim_to + 1;
        keep = keep < allowed ? keep : allowed;
        machine->trim_to = 0;
    }
    /* 0 would mean "drop the whole log". */
    raft_set_snapshot_trailing(machine->options.raft, keep > 0 ? (unsigned)keep : 1);
    /* Counting begins anew even if the snapshot fails: that spaces the attempts. */
    machine->since_bytes = 0;
    machine->since_entries = 0;
    machine_steer_snapshots(machine);
    return 0;
}

/* At start-up repl_start() has checked the token already. */
static int on_fsm_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    struct machine *machine = fsm->data;
    struct snapshot_token token;
    uint64_t applied = fsm_committed(&machine->fsm);
    if (snapshot_token_decode(slice_of(buf->base, buf->len), &token) != 0 ||
        token.index > applied) {
        log_fatal("raft",
                  "The Raft log was compacted beyond the last applied entry, exiting. Restore the "
                  "data directory from a backup, or delete it so that this server rejoins the "
                  "cluster: applied=%" PRIu64,
                  applied);
    }
    machine->last_command = token;
    raft_free(buf->base);
    return 0;
}

int machine_checkpoint(struct machine *machine,
                       const struct snapshot_token *token,
                       struct errmsg *e)
{
    fsm_wait(&machine->fsm, token->index);
    uint64_t index = 0;
    uint64_t term = 0;
    int rc = reg_checkpoint(machine->options.store, &index, &term, e);
    assert(rc != 0 || index >= token->index);
    return rc;
}

void machine_init(struct machine *machine, const struct machine_options *options)
{
    machine->options = *options;
    machine->raft_fsm = (struct raft_fsm){
        .version = 1,
        .data = machine,
        .apply = on_fsm_apply,
        .snapshot = on_fsm_snapshot,
        .restore = on_fsm_restore,
    };
}
