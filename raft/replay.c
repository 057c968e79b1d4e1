/* A store that is opened goes back to its last checkpoint, while clients may have seen more. What
 * they saw was committed, so it stays committed: the own log has it, and no leader is asked. The
 * library applies these entries once more, later; the store passes over them. */
#include "raft/core.h"

#include <inttypes.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "registry/disk/disk.h"
#include "registry/machine/machine.h"

void replay_shown(struct repl *repl)
{
    struct reg *store = repl->options.store;
    uint64_t began_ms = clock_mono_ms();
    uint64_t from;
    uint64_t term;
    size_t bytes = 0;
    reg_applied(store, &from, &term);
    uint64_t last = reg_shown_index(store);
    const struct raft_entry *en;
    for (uint64_t i = from + 1; i <= last && (en = io_loaded(&repl->io, i)) != NULL; i++) {
        unsigned n;
        if (en->type != RAFT_COMMAND) {
            continue;
        }
        reg_apply(store, i, en->term, slice_of(en->buf.base, en->buf.len), NULL, 0, &n);
        bytes += en->buf.len;
        if (bytes >= FSM_TXN_BYTES) {
            reg_commit(store);
            bytes = 0;
        }
    }
    reg_commit(store);
    if (last > from) {
        log_info("raft", "Replayed the Raft log: from=%" PRIu64 " to=%" PRIu64 " ms=%" PRIu64,
                 from + 1, last, clock_mono_ms() - began_ms);
    }
}
