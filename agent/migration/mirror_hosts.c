/* Decides which cluster has a host that both of them list.
 *
 * A host belongs to Rollcall while its Rollcall agent runs. If that agent has failed and Consul's
 * agent runs, the member is removed, so that the next comparison mirrors the host. A Rollcall agent
 * that returns claims the node again. */
#include "agent/migration/migrator_private.h"
#include "base/clock.h"
#include "base/log/log.h"

/* Consul lists an agent that was killed as running until gossip has detected the failure. */
enum { HOSTS_CONFLICT_MS = 30000 };

/* Marks a time in mirror.contested if Consul has listed its agent since before the move. */
#define HOSTS_LISTED_BEFORE_MOVE (UINT64_C(1) << 63)

static bool hosts_consul_agent_runs(const struct rj_value *node)
{
    struct buf text = BUF_INIT;
    struct rj_value check;
    bool runs = false;
    for (struct rj_iter checks = mirror_member_items(node, "Checks");
         !runs && rj_next(&checks, NULL, &check);) {
        runs = slice_is(mirror_member_text(&check, "CheckID", &text), REG_SERF_HEALTH) &&
               slice_is(mirror_member_text(&check, "Status", &text), "passing");
    }
    buf_fini(&text);
    return runs;
}

static bool hosts_rollcall_agent_has_failed(struct reg_reader *reader, struct slice name)
{
    struct reg_node node;
    struct reg_member member;
    reg_read_begin(reader);
    const bool has_failed = reg_node_find(reader, name, &node) &&
                            reg_member_read(reader, &node, &member) &&
                            member.status == REG_SERVER_FAILED;
    reg_read_end(reader);
    return has_failed;
}

/* The leader keeps an agent that has connected again meanwhile. */
static void hosts_remove_member(struct reg_members *members, struct slice name)
{
    struct queue replies;
    struct list received;
    struct reg_leader_call call = {.reply.to = &replies};
    queue_init(&replies, 1, NULL, NULL);
    list_init(&received);
    list_init(&call.reply.link);
    const int rc = members->force_leave(members, &call, name, true);
    if (rc == 0) {
        (void)queue_wait(&replies, &received); /* the call has the status */
    }
    if (rc == 0 && call.status == 0) { /* after an error, the next pass tries again */
        log_warn(MIGRATION_LOG,
                 "A moved host runs Consul's agent again, so it is mirrored again: node=%.*s",
                 SLICE_ARGS(name));
    }
    queue_fini(&replies);
    buf_fini(&call.request);
    buf_fini(&call.response);
}

void mirror_examine_member(struct mirror_pass *pass,
                           struct slice name,
                           const struct rj_value *node,
                           struct hash_map *contested)
{
    struct migrator *m = pass->migrator;
    if (!hosts_consul_agent_runs(node)) {
        return;
    }
    const uint64_t key = reg_watch_key(REG_W_NODE, name);
    const uint64_t *known = hash_map_find(&m->mirror.contested, key);
    const bool was_mirrored = hash_map_find(&m->mirror.settled_nodes, key) != NULL;
    const uint64_t entry =
        known != NULL ? *known : clock_mono_ms() | (was_mirrored ? HOSTS_LISTED_BEFORE_MOVE : 0);
    const bool is_lasting =
        clock_mono_ms() - (entry & ~HOSTS_LISTED_BEFORE_MOVE) >= HOSTS_CONFLICT_MS;
    const bool may_be_gone = (entry & HOSTS_LISTED_BEFORE_MOVE) != 0 && !is_lasting;
    const bool is_take_over = pass->mode != MIRROR_BOTH_WAYS;
    struct errmsg e;
    (void)hash_map_put(contested, key, entry); /* without memory, the time starts again */
    if (!may_be_gone && hosts_rollcall_agent_has_failed(m->reader, name)) {
        hosts_remove_member(m->options.members, name);
        (void)err_set(&e, 0,
                      "the host %.*s runs Consul's agent again. Move it with `rollcall follow "
                      "move-host`",
                      SLICE_ARGS(name));
        mirror_note_difference(pass, is_take_over ? &e : &(struct errmsg){""});
    } else if (is_take_over || is_lasting) {
        (void)err_set(&e, 0,
                      "both clusters list a running agent on the host %.*s, and Rollcall ignores "
                      "Consul's. Stop one of them, and wait until its cluster has noticed that",
                      SLICE_ARGS(name));
        mirror_note_difference(pass, &e);
    }
}
