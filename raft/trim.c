/* A snapshot trims the log. It includes a checkpoint, so no acknowledged write depends on the
 * removed entries. libraft takes snapshots only after it has applied an entry, so this server
 * proposes empty entries meanwhile. */
#include "raft/trim.h"

#include <sys/param.h>

#include "raft/core.h"
#include "registry/history/history.h"

enum {
    NOOP_INTERVAL_MS = 100,
    FOLLOWER_WAIT_MS = 60000 /* after this, a follower that lags needs a state transfer */
};

void trim_request(struct repl *repl, uint64_t first)
{
    repl->trim.first = MAX(repl->trim.first, first);
    repl->trim.requested_ms = core_now_ms(repl);
}

bool trim_is_pending(const struct repl *repl)
{
    return repl->trim.first != 0 || machine_trim_is_due(&repl->machine) || repl->io.puts > 0;
}

static void trim_on_noop(struct reg_reply *reply)
{
    struct trim *trim = container_of(reply, struct trim, noop.reply);
    buf_fini(&trim->noop.cmd);
    trim->is_noop_busy = false;
}

static void trim_propose_noop(struct repl *repl)
{
    struct trim *trim = &repl->trim;
    const uint64_t now_ms = core_now_ms(repl);
    if (trim->is_noop_busy || now_ms < trim->noop_ms) {
        return;
    }
    trim->noop_ms = now_ms + NOOP_INTERVAL_MS;
    trim->noop =
        (struct reg_proposal){.reply = {.to = &repl->propose.remote, .done = trim_on_noop}};
    list_init(&trim->noop.reply.link);
    reg_command_history(&trim->noop.cmd, &(struct reg_history_op){.verb = REG_HISTORY_NOOP});
    trim->is_noop_busy = buf_ok(&trim->noop.cmd) && propose_push(&repl->proposer, &trim->noop) == 0;
    if (!trim->is_noop_busy) {
        buf_fini(&trim->noop.cmd);
    }
}

/* Returns true if this server leads, and a running follower still needs the entries. Trimming them
 * would force a state transfer, or restart one that is in progress. */
static bool trim_waits_for_follower(struct repl *repl)
{
    if (!core_leads(repl) || core_now_ms(repl) >= repl->trim.requested_ms + FOLLOWER_WAIT_MS) {
        return false;
    }
    for (unsigned i = 0; i < repl->view.n; i++) {
        const struct reg_server *server = &repl->view.servers[i];
        if (!server->self && server->configured && server->status == REG_SERVER_ALIVE &&
            server->last_index < repl->trim.first) {
            return true;
        }
    }
    return false;
}

void trim_step(struct repl *repl)
{
    struct trim *trim = &repl->trim;
    if (!repl->running || repl->io.puts > 0 || repl->install.busy) {
        return;
    }
    const bool lacks_entry = raft_last_applied(&repl->raft) < trim->first;
    if (trim->first != 0 && !lacks_entry && !trim_waits_for_follower(repl)) {
        machine_trim(&repl->machine, trim->first);
        trim->first = 0;
    }
    if (lacks_entry || machine_trim_is_due(&repl->machine)) {
        trim_propose_noop(repl);
    }
}
