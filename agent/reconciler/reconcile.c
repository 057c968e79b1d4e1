/* Servers and nodes are matched by Raft id, which follows from the node id. The leader knows the
 * Raft id of every server in the configuration, but the name only of a server that introduced
 * itself. */
#include "agent/reconciler/reconcile.h"

#include <string.h>

#include "agent/reconciler/raft_id.h"
#include "registry/catalog/restore_pending.h"
#include "registry/cluster_session.h"
#include "registry/command.h"

static const struct slice check_id = {"serfHealth", 10};

struct texts {
    const char *status;
    const char *output;
};
static const struct texts texts[] = {
    [RECONCILE_PASSING] = {"passing", "Agent alive and reachable"},
    [RECONCILE_CRITICAL] = {"critical", "Agent not live or unreachable"},
};

static const struct reg_server *reconcile_find_server(const struct reg_cluster_view *view,
                                                      uint64_t raft_id)
{
    for (unsigned i = 0; i < view->n; i++) {
        if (view->servers[i].raft_id == raft_id) {
            return &view->servers[i];
        }
    }
    return NULL;
}

/* Does a living server have this name? */
static bool reconcile_name_taken(const struct reg_cluster_view *view, struct slice name)
{
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if ((s->self || s->status == REG_SERVER_ALIVE) && slice_ieq(name, slice_str(s->name))) {
            return true;
        }
    }
    return false;
}

/* What the catalog should say of a server. */
struct verdict {
    bool due; /* false: leave it as it is, for now */
    enum reconcile_act act;
    const char *reason;
};

static uint64_t reconcile_grace_ms(struct reconcile_times times)
{
    return times.failure_timeout_ms > RECONCILE_SESSION_GRACE_MS ? times.failure_timeout_ms
                                                                 : RECONCILE_SESSION_GRACE_MS;
}

static struct verdict reconcile_judge(const struct reg_server *s, uint64_t led_ms)
{
    if (s == NULL) {
        const bool is_gone = led_ms >= RECONCILE_UNKNOWN_MS;
        return (struct verdict){led_ms >= RECONCILE_UNHEARD_MS,
                                is_gone ? RECONCILE_REMOVE : RECONCILE_CRITICAL, "unknown"};
    }
    if (s->self) {
        return (struct verdict){true, RECONCILE_PASSING, "self"};
    }
    switch (s->status) {
        case REG_SERVER_NONE:
            return (struct verdict){led_ms >= RECONCILE_UNHEARD_MS, RECONCILE_CRITICAL, "unheard"};
        case REG_SERVER_ALIVE:
            return (struct verdict){true, RECONCILE_PASSING, "alive"};
        case REG_SERVER_LEAVING: /* still there */
            return (struct verdict){true, RECONCILE_PASSING, "leaving"};
        case REG_SERVER_FAILED: /* without a name: it was never heard, and perhaps had no time */
            return (struct verdict){s->name[0] != '\0' || led_ms >= RECONCILE_UNHEARD_MS,
                                    RECONCILE_CRITICAL, "failed"};
        case REG_SERVER_LEFT:
            return (struct verdict){true, RECONCILE_REMOVE, "left"};
    }
    return (struct verdict){false, RECONCILE_PASSING, ""};
}

static bool reconcile_is_linked_to_health(const struct reg_session *session)
{
    return reg_list_has(session->node_checks, check_id, false);
}

/* Returns true while a failed server may still return in time to keep the sessions that are linked
 * to its serfHealth check. */
static bool reconcile_spares_sessions(struct reg_reader *rd,
                                      const struct reg_server *s,
                                      struct slice node,
                                      struct reconcile_times times)
{
    if (s == NULL || (s->status != REG_SERVER_FAILED && s->status != REG_SERVER_NONE)) {
        return false;
    }
    /* A server that the leader has never heard has been silent at least since the election. */
    const bool may_return = s->last_contact_ms > 0 ? s->last_contact_ms < reconcile_grace_ms(times)
                                                   : times.led_ms < times.failure_timeout_ms;
    return may_return && reg_node_has_session(rd, node, reconcile_is_linked_to_health);
}

/* Returns true if @node has cluster-owned instances or sessions. */
static bool reconcile_needs_rehome(struct reg_reader *rd, struct slice node)
{
    return reg_owned_any(rd, node) || reg_node_has_session(rd, node, reg_session_is_movable);
}

/* Returns true if a restore added the server node @node, which the cluster did not have. */
static bool reconcile_is_restored(struct reg_reader *rd, struct slice node)
{
    struct reg_check c;
    return reg_check_find(rd, node, check_id, &c) && reg_check_is_pending(&c);
}

/* Does the catalog say so already? */
static bool reconcile_is_stored(struct reg_reader *rd, struct slice node, enum reconcile_act act)
{
    struct reg_check c;
    return act != RECONCILE_REMOVE && reg_check_find(rd, node, check_id, &c) &&
           slice_eq(c.status, slice_str(texts[act].status)) &&
           slice_eq(c.output, slice_str(texts[act].output));
}

static void reconcile_add_step(struct reconcile_step *step,
                               enum reconcile_act act,
                               struct slice node,
                               const char *reason)
{
    step->act = act;
    step->reason = reason;
    memcpy(step->node, node.p, node.len);
    step->node[node.len] = '\0';
}

const char *reconcile_act_name(enum reconcile_act act)
{
    switch (act) {
        case RECONCILE_PASSING:
            return "passing";
        case RECONCILE_CRITICAL:
            return "critical";
        case RECONCILE_REMOVE:
            return "remove";
        case RECONCILE_REHOME:
            return "rehome";
    }
    return "";
}

/* Returns true if @s is alive but refuses heartbeats, so that its instances have to move. Right
 * after an election, its report may still date from the time without a leader. */
static bool reconcile_is_unavailable(const struct reg_server *s, uint64_t led_ms)
{
    return s != NULL && !s->self && s->status == REG_SERVER_ALIVE && s->unavailable &&
           led_ms >= RECONCILE_UNAVAILABLE_MS;
}

/* Moves the steps that mark a server as passing to the front, because the other steps can move
 * instances to that server. */
static void reconcile_put_passing_first(struct reconcile_step *steps, unsigned n)
{
    for (unsigned i = 0, first = 0; i < n; i++) {
        if (steps[i].act == RECONCILE_PASSING) {
            const struct reconcile_step step = steps[i];
            memmove(&steps[first + 1], &steps[first], (i - first) * sizeof step);
            steps[first++] = step;
        }
    }
}

unsigned reconcile_plan(struct reg_reader *rd,
                        const struct reg_cluster_view *view,
                        struct reconcile_times times,
                        struct reconcile_step *steps,
                        unsigned max)
{
    struct reg_iter it;
    struct reg_service service;
    struct reg_node node;
    unsigned n = 0;
    reg_read_begin(rd);
    reg_instances(rd, &it, SLICE_LIT("consul"));
    while (n < max && reg_instances_next(&it, &service)) {
        if (service.origin != REG_ORIGIN_SYSTEM || !reg_node_find(rd, service.node, &node) ||
            node.name.len >= sizeof steps->node) {
            continue;
        }
        const struct reg_server *s = reconcile_find_server(view, raft_id_of(node.id));
        struct verdict v = reconcile_judge(s, times.led_ms);
        /* Only a single voter stays the leader without its address. Its node keeps its status
         * during the grace period, so a restart does not make it passing. */
        if (s != NULL && s->self && times.without_address_ms != 0) {
            const bool is_due = times.without_address_ms >= reconcile_grace_ms(times);
            v = (struct verdict){is_due, RECONCILE_CRITICAL, "address"};
        }
        if (reconcile_is_unavailable(s, times.led_ms) && reg_owned_any(rd, node.name)) {
            reconcile_add_step(&steps[n++], RECONCILE_REHOME, node.name, "unavailable");
            continue;
        }
        if (s != NULL && s->name[0] != '\0' && !slice_ieq(node.name, slice_str(s->name))) {
            v.due = false; /* it has another name now, and renames its node itself */
        }
        if (s == NULL && reconcile_is_restored(rd, node.name)) {
            v = (struct verdict){true, RECONCILE_REMOVE, "restored"};
        }
        /* A server that nobody knows, while another one lives under its name: the entry comes from
         * a restored archive, say. Only a dead holder lets go of a name; the other server then
         * takes over the node with all that is registered there. */
        if (s == NULL && reconcile_name_taken(view, node.name)) {
            v = (struct verdict){true, RECONCILE_CRITICAL, "succeeded"};
        }
        if (v.due && v.act != RECONCILE_PASSING && reconcile_needs_rehome(rd, node.name)) {
            reconcile_add_step(&steps[n++], RECONCILE_REHOME, node.name, v.reason);
        }
        if (v.due && n < max && !reconcile_is_stored(rd, node.name, v.act) &&
            !reconcile_spares_sessions(rd, s, node.name, times)) {
            reconcile_add_step(&steps[n++], v.act, node.name, v.reason);
        }
    }
    reg_iter_end(&it);
    reg_read_end(rd);
    reconcile_put_passing_first(steps, n);
    return n;
}

void reconcile_command(struct buf *b, const struct reconcile_step *s)
{
    struct slice node = slice_str(s->node);
    if (s->act == RECONCILE_REMOVE) {
        reg_command_deregister(b, &(struct reg_deregister){.node = node});
        return;
    }
    const struct reg_check c = {
        .node = node,
        .check_id = check_id,
        .name = SLICE_LIT("Serf Health Status"),
        .status = slice_str(texts[s->act].status),
        .output = slice_str(texts[s->act].output),
        .origin = REG_ORIGIN_SYSTEM,
    };
    const struct reg_register r = {.node.name = node, .checks = &c, .n_checks = 1};
    reg_command_register(b, &r);
}

/* The servers that may host the instances of @gone. */
static struct reg_list reconcile_live_servers(struct buf *b,
                                              struct reg_reader *rd,
                                              const struct reg_cluster_view *view,
                                              struct slice gone)
{
    struct reg_iter it;
    struct reg_service service;
    struct reg_node node;
    struct reg_list_builder lb;
    reg_list_begin(&lb, b);
    reg_read_begin(rd);
    reg_instances(rd, &it, SLICE_LIT("consul"));
    while (reg_instances_next(&it, &service)) {
        if (service.origin != REG_ORIGIN_SYSTEM || slice_ieq(service.node, gone) ||
            !reg_node_find(rd, service.node, &node)) {
            continue;
        }
        const struct reg_server *s = reconcile_find_server(view, raft_id_of(node.id));
        if (s != NULL && (s->self || (s->status == REG_SERVER_ALIVE && !s->unavailable))) {
            reg_list_add(&lb, node.name);
        }
    }
    reg_iter_end(&it);
    reg_read_end(rd);
    return reg_list_end(&lb);
}

bool reconcile_rehome(struct buf *b,
                      struct reg_reader *rd,
                      const struct reg_cluster_view *view,
                      const struct reconcile_step *s)
{
    struct buf names = BUF_INIT;
    struct slice node = slice_str(s->node);
    const struct reg_rehome c = {.node = node,
                                 .to = reconcile_live_servers(&names, rd, view, node)};
    bool any = buf_ok(&names) && reg_list_count(c.to) > 0;
    if (any) {
        reg_command_rehome(b, &c);
    }
    buf_fini(&names);
    return any;
}
