/* A critical serfHealth check removes all instances of its node from results, so the node's other
 * checks can stay. On a server's node, serfHealth belongs to the server, and each imported check
 * has to fail by itself. */
#include "agent/reconciler/imported_checks.h"

#include "agent/reconciler/propose.h"
#include "base/log/log.h"
#include "base/vector.h"
#include "registry/catalog/imported_check.h"
#include "registry/core/age.h"
#include "registry/query/members.h"
#include "registry/snapshot/snapshot.h"

enum { COMMANDS_MAX = 256 }; /* for each call, so that the leader's other work is not delayed */

/* Appends the commands for the expired checks to @commands, each as buf_put_bytes() writes it.
 * Records in @state when the checks must be read again. */
static void imported_find_expired(struct imported_checks *state,
                                  struct reg_reader *reader,
                                  struct reg_now now,
                                  struct buf *commands)
{
    state->next_until_ms = INT64_MAX;
    state->next_clock_ms = INT64_MAX;
    unsigned count = 0;
    struct buf command = BUF_INIT;
    struct reg_iter checks;
    struct reg_check check;
    reg_all_checks(reader, &checks);
    while (count < COMMANDS_MAX && reg_checks_next(&checks, &check)) {
        const struct reg_import_grace grace = reg_check_import_grace(&check);
        if (grace.until_ms == 0 || reg_status_of(check.status) == REG_CRITICAL ||
            !(slice_is(check.check_id, REG_SERF_HEALTH) ||
              reg_node_is_server(reader, check.node))) {
            continue;
        }
        const bool has_deadline = reg_deadline_applies(grace.deadline, now);
        if (has_deadline && grace.deadline.end_ms > now.clock_ms) {
            state->next_clock_ms = MIN(state->next_clock_ms, grace.deadline.end_ms);
            continue;
        }
        if (!has_deadline && grace.until_ms > now.wall_ns / 1000000) {
            state->next_until_ms = MIN(state->next_until_ms, grace.until_ms);
            continue;
        }
        buf_reset(&command);
        reg_command_check_status(
            &command, &(struct reg_check_status){.node = check.node,
                                                 .check_id = check.check_id,
                                                 .status = SLICE_LIT("critical"),
                                                 .output = SLICE_LIT(REG_IMPORTED_EXPIRED_OUTPUT),
                                                 .create_index = check.create_index,
                                                 .modify_index = check.modify_index});
        commands->failed = commands->failed || !buf_ok(&command);
        buf_put_bytes(commands, buf_slice(&command));
        count++;
    }
    reg_iter_end(&checks);
    buf_fini(&command);
    state->next_clock_ms = count > 0 ? 0 : state->next_clock_ms;
}

static int imported_propose_all(struct reg_proposer *proposer,
                                struct slice commands,
                                struct errmsg *e)
{
    struct buf command = BUF_INIT;
    unsigned count = 0;
    int rc = 0;
    for (struct rd all = rd_of(commands); rc == 0 && rd_left(&all) > 0;) {
        buf_reset(&command);
        buf_add_slice(&command, rd_bytes(&all));
        rc = propose_and_wait(proposer, &command, NULL, e);
        count += rc == 0;
        if (rc == E_BUSY || rc == E_NOTFOUND) { /* an agent has just replaced or removed it */
            rc = 0;
        }
    }
    buf_fini(&command);
    if (count > 0) {
        log_warn("agent.server",
                 "Checks from a Consul snapshot are now critical, because no agent has taken them "
                 "over. Start Rollcall on their hosts, or deregister the nodes: checks=%u",
                 count);
    }
    return rc;
}

int imported_checks_expire(struct imported_checks *state,
                           struct reg_reader *reader,
                           struct reg_proposer *proposer,
                           int64_t wall_ns,
                           struct errmsg *e)
{
    struct buf commands = BUF_INIT;
    reg_read_begin(reader);
    const uint64_t restored_index = reg_restored_index(reader);
    const int64_t now_ms = wall_ns / 1000000;
    const struct reg_now now = reg_now(reader, wall_ns);
    if (restored_index != state->restored_index ||
        (restored_index != 0 &&
         (now_ms >= state->next_until_ms || now.clock_ms >= state->next_clock_ms))) {
        state->restored_index = restored_index;
        imported_find_expired(state, reader, now, &commands);
    }
    reg_read_end(reader);
    const int rc = buf_ok(&commands) ? imported_propose_all(proposer, buf_slice(&commands), e)
                                     : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&commands);
    return rc;
}
