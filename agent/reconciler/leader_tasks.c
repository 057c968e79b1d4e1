/* The tasks that write the leader's decisions. Each command carries the leader's Raft term. */
#include <stdlib.h>
#include <string.h>

#include "agent/reconciler/acl_setup.h"
#include "agent/reconciler/tasks.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "registry/operator/autopilot.h"
#include "registry/selection/last_resort_expiry.h"
#include "registry/snapshot/snapshot.h"

enum {
    FAILED_SERVER_INTERVAL_MS = 1000, /* a server that is cut off may still accept registrations */
    DEADLINE_INTERVAL_MS = 500,       /* while a task waits for a deadline */
    POSTPONE_MS = 10000,              /* after no server could accept a failed server's instances */
    STEPS_MAX = 64,                   /* of reconcile_plan() in one run */
    COMMANDS_MAX = 1024               /* of one loop; the rest waits for the next run */
};

/* Proposes and frees @command. */
static int propose_decision(struct task_context *c,
                            struct buf *command,
                            struct reg_result *result,
                            struct errmsg *e)
{
    const int rc = propose_and_wait(&c->leader.proposer, command, result, e);
    buf_fini(command);
    return rc;
}

static bool autopilot_equal(const struct reg_autopilot *a, const struct reg_autopilot *b)
{
    return a->cleanup_dead_servers == b->cleanup_dead_servers &&
           a->disable_upgrade_migration == b->disable_upgrade_migration &&
           a->last_contact_threshold_ns == b->last_contact_threshold_ns &&
           a->server_stabilization_ns == b->server_stabilization_ns &&
           a->max_trailing_logs == b->max_trailing_logs && a->min_quorum == b->min_quorum &&
           slice_eq(a->redundancy_zone_tag, b->redundancy_zone_tag) &&
           slice_eq(a->upgrade_version_tag, b->upgrade_version_tag);
}

/* The defaults have a ModifyIndex of 1. The command requires that index, so the first writer wins.
 */
int task_autopilot(struct task_context *c, struct errmsg *e)
{
    if (c->autopilot_stored) {
        return 0;
    }
    const struct config_autopilot *settings = &c->config.autopilot;
    const struct reg_autopilot configured = {
        .cleanup_dead_servers = settings->cleanup_dead_servers,
        .disable_upgrade_migration = settings->disable_upgrade_migration,
        .last_contact_threshold_ns = settings->last_contact_threshold_ns,
        .server_stabilization_ns = settings->server_stabilization_ns,
        .max_trailing_logs = (uint64_t)settings->max_trailing_logs,
        .min_quorum = (uint64_t)settings->min_quorum,
        .redundancy_zone_tag = slice_str(settings->redundancy_zone_tag),
        .upgrade_version_tag = slice_str(settings->upgrade_version_tag),
    };
    struct reg_autopilot stored;
    reg_read_begin(c->reader);
    reg_autopilot_get(c->reader, &stored);
    const bool needed = stored.modify_index == 1 && !autopilot_equal(&configured, &stored);
    reg_read_end(c->reader);
    int rc = 0;
    if (needed) {
        struct buf command = BUF_INIT;
        log_debug("agent.server", "Storing the configured Autopilot settings: reason=unset");
        reg_command_autopilot(&command, &configured, true, 1);
        rc = propose_decision(c, &command, NULL, e);
    }
    c->autopilot_stored = rc == 0;
    return rc;
}

/* As in Consul, the configured management token is created after an election and after a restore.
 * A deleted token is not created again, from FEATURE_REVOKED_TOKENS on. */
static int initialize_acls(struct task_context *c, struct acl_agreed mode, struct errmsg *e)
{
    reg_read_begin(c->reader);
    const uint64_t restored_index = reg_restored_index(c->reader);
    reg_read_end(c->reader);
    const bool token_is_due = c->management_token.leader_since_ms != c->leader_since_ms ||
                              c->management_token.restored_index != restored_index;
    /* A server without ACL settings carries "deny" into a restored state, but never "allow". */
    if (c->acl_mode.told && (c->config.acl_enabled == CONFIG_ON || !c->acl_mode.allow)) {
        mode.told = true;
        mode.allow = c->acl_mode.allow;
    }
    const int rc = acl_setup_cluster(&c->config, &c->options.sealer, &mode, token_is_due, c->reader,
                                     &c->leader.proposer, e);
    if (rc == 0) {
        c->management_token.leader_since_ms = c->leader_since_ms;
        c->management_token.restored_index = restored_index;
    }
    return rc == E_BUSY ? 0 : rc; /* Consul owns the tokens during a migration */
}

int task_acl(struct task_context *c, struct errmsg *e)
{
    const struct acl_agreed configured = acl_setup_agreed(&c->view);
    const int mode = c->acl_mode.on ? 2 + c->acl_mode.allow : configured.told;
    if (mode != c->logged_acl_mode) {
        c->logged_acl_mode = mode;
        acl_setup_tell(&c->config, &c->acl_mode, configured.told);
    }
    /* A leader without ACL settings initializes ACLs for the servers that have them. */
    const bool enabled =
        c->config.acl_enabled == CONFIG_ON || (c->config.acl_enabled == CONFIG_UNSET && mode != 0);
    return enabled && c->leader_since_ms != 0 ? initialize_acls(c, configured, e) : 0;
}

int task_maintenance(struct task_context *c, struct errmsg *e)
{
    int rc = 0;
    for (unsigned i = 0; rc == 0 && i < COMMANDS_MAX; i++) {
        struct buf command = BUF_INIT;
        struct reg_result result = {.payload = NULL};
        if (!reg_maintenance_over(c->reader, &c->maintenance, c->wall_ns, &command)) {
            break;
        }
        rc = propose_decision(c, &command, &result, e);
        free(result.payload);
        if (rc == 0) {
            log_info("agent.server", "Disabled maintenance mode at its scheduled end time");
        }
    }
    return rc;
}

uint64_t task_maintenance_interval_ms(const struct task_context *c)
{
    return c->maintenance.next_ns != 0 ? DEADLINE_INTERVAL_MS : TASK_INTERVAL_MS;
}

/* Moves the cluster-owned instances of a failed server to the other servers. */
static int move_instances(struct task_context *c,
                          const struct reconcile_step *step,
                          bool *changed,
                          struct errmsg *e)
{
    struct reg_result result = {.ok = true};
    int rc = 0;
    *changed = false;
    for (unsigned i = 0; i < COMMANDS_MAX && rc == 0 && result.ok; i++) {
        struct buf command = BUF_INIT;
        if (!reconcile_rehome(&command, c->reader, &c->view, step)) {
            break;
        }
        rc = propose_decision(c, &command, &result, e);
        *changed = *changed || (rc == 0 && result.changed);
    }
    if (rc == 0 && !*changed) {
        c->postponed_move.until_ms = clock_mono_ms() + POSTPONE_MS;
        memcpy(c->postponed_move.node, step->node, sizeof step->node);
    }
    return rc;
}

static int apply_server_step(struct task_context *c,
                             const struct reconcile_step *step,
                             struct errmsg *e)
{
    static const char *const messages[] = {
        [RECONCILE_PASSING] = "member joined, marking health alive",
        [RECONCILE_CRITICAL] = "member failed, marking health critical",
        [RECONCILE_REMOVE] = "deregistering member",
        [RECONCILE_REHOME] = "member failed, moving its cluster-owned instances",
    };
    if (step->act == RECONCILE_REHOME && clock_mono_ms() < c->postponed_move.until_ms &&
        strcmp(c->postponed_move.node, step->node) == 0) {
        return 0;
    }
    log_debug("agent.server", "Catalog differs from the membership: member=%s act=%s reason=%s",
              step->node, reconcile_act_name(step->act), step->reason);
    bool changed = true;
    int rc;
    if (step->act == RECONCILE_REHOME) {
        rc = move_instances(c, step, &changed, e);
    } else {
        struct buf command = BUF_INIT;
        reconcile_command(&command, step);
        rc = propose_decision(c, &command, NULL, e);
    }
    if (rc != 0) {
        err_prefix(e, "cannot update the health of %s", step->node);
    } else if (changed) {
        log_info("agent.server", "%s: member=%s", messages[step->act], step->node);
    }
    return rc;
}

static uint64_t task_without_address_ms(const struct task_context *c)
{
    struct address_monitor *monitor = c->options.address_monitor;
    const uint64_t since_ms = monitor == NULL ? 0 : address_monitor_status(monitor).missing_ms;
    return since_ms == 0 ? 0 : clock_mono_ms() - since_ms + 1; /* 0 means that it is present */
}

/* An error skips the remaining steps of that server, which are consecutive. Its node therefore
 * never becomes critical before its instances have moved. */
int task_servers(struct task_context *c, struct errmsg *e)
{
    struct reconcile_step steps[STEPS_MAX];
    const struct reconcile_times times = {
        .led_ms = clock_mono_ms() - c->leader_since_ms,
        .failure_timeout_ms = (uint64_t)(c->config.failure_timeout_ns / 1000000),
        .without_address_ms = task_without_address_ms(c),
    };
    c->lacked_address = times.without_address_ms != 0;
    const unsigned count = reconcile_plan(c->reader, &c->view, times, steps, STEPS_MAX);
    const char *skipped = "";
    int error = 0;
    for (unsigned i = 0; i < count && !propose_is_unavailable(error); i++) {
        const int rc = strcmp(steps[i].node, skipped) == 0 ? 0 : apply_server_step(c, &steps[i], e);
        if (rc != 0) {
            error = rc;
            skipped = steps[i].node;
        }
    }
    return error;
}

uint64_t task_servers_interval_ms(const struct task_context *c)
{
    if (c->lacked_address || task_without_address_ms(c) != 0) {
        return FAILED_SERVER_INTERVAL_MS;
    }
    for (unsigned i = 0; i < c->view.n; i++) {
        if (c->view.servers[i].status == REG_SERVER_FAILED || c->view.servers[i].unavailable) {
            return FAILED_SERVER_INTERVAL_MS;
        }
    }
    return TASK_INTERVAL_MS;
}

/* No check has a stored failure below FEATURE_LAST_RESORT, so there is no command either. */
int task_last_resort(struct task_context *c, struct errmsg *e)
{
    struct buf command = BUF_INIT;
    const uint64_t index = reg_published_index(c->options.store);
    reg_read_begin(c->reader);
    const bool is_due =
        last_resort_expiry_command(c->reader, index, c->wall_ns / 1000000, &command);
    reg_read_end(c->reader);
    return is_due ? propose_decision(c, &command, NULL, e) : 0;
}

int task_imported_checks(struct task_context *c, struct errmsg *e)
{
    return imported_checks_expire(&c->imported, c->reader, &c->leader.proposer, c->wall_ns, e);
}

uint64_t task_imported_checks_interval_ms(const struct task_context *c)
{
    return imported_checks_pending(&c->imported) ? DEADLINE_INTERVAL_MS : TASK_INTERVAL_MS;
}
