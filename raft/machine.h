/* The state machine as the library sees it: `struct raft_fsm`, and when to take snapshots.
 *
 * Entries that commit go into the ring of the state-machine thread (fsm.h). A snapshot is only a
 * token that names the last command in it; the state itself is the store's durable checkpoint,
 * which machine_checkpoint() makes. Core thread only, but for machine_checkpoint(). */
#ifndef RAFT_MACHINE_H_
#define RAFT_MACHINE_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "raft/fsm.h"
#include "raft/guard/guard.h"
#include "raft/log/compat.h"
#include "raft/log/io_uv.h"

enum { MACHINE_PATIENCE = 16 };

struct machine {
    struct raft_fsm raft_fsm; /* for raft_init() */
    struct fsm fsm;           /* started and stopped by the owner */
    /* Private. */
    struct machine_options {
        struct reg *store;
        struct raft *raft;
        const struct guard *guard;
        const struct io *io;
        uint64_t snapshot_bytes;
        uint64_t snapshot_entries;
        uint64_t trailing_bytes;
        /* The entry @index is about to be applied: if this server proposed it, its proposals (left
         * to the machine) and their number. NULL otherwise. */
        struct list *(*claim)(void *arg, uint64_t index, unsigned *n);
        /* Is a state being sent, behind which the log is still needed? Then snapshots, which trim
         * the log, wait for up to MACHINE_PATIENCE times as much log. The state is made durable
         * meanwhile by reclaim.h. */
        bool (*sending)(void *arg);
        void (*on_snapshot)(void *arg); /* the log is about to be trimmed */
        void *arg;
    } options;
    struct snapshot_token last_command; /* the newest one in the ring */
    uint64_t since_bytes;               /* applied since the last snapshot */
    uint64_t since_entries;
    uint64_t trim_to; /* see machine_trim(); 0: no trim is due */
};

/* Prepare @machine->raft_fsm. Everything in @options is borrowed. */
void machine_init(struct machine *machine, const struct machine_options *options);

/* Let the library take a snapshot when our own thresholds say so, not before. To be called once,
 * after raft_init(). */
void machine_steer_snapshots(struct machine *machine);

/* Take a snapshot after the next applied entry, and remove the entries before @first from the log.
 * The entry @first must have been applied. */
void machine_trim(struct machine *machine, uint64_t first);
/* Return whether the snapshot that machine_trim() requested has not started yet. */
bool machine_trim_is_due(const struct machine *machine);

/* On a helper thread: make the store durable at least up to the token's entry. */
int machine_checkpoint(struct machine *machine,
                       const struct snapshot_token *token,
                       struct errmsg *e);

#endif
