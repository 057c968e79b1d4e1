/* The reconciler's tasks and the state that they share. Only this folder includes this header.
 *
 * A task proposes only what differs, so it is safe to repeat. It returns 0, or an error that @e
 * explains. One task runs at a time. */
#ifndef AGENT_RECONCILER_TASKS_H_
#define AGENT_RECONCILER_TASKS_H_

#include "agent/reconciler/imported_checks.h"
#include "agent/reconciler/propose.h"
#include "agent/reconciler/reconcile.h"
#include "agent/reconciler/reconciler.h"
#include "registry/acl/acl_mode.h"
#include "registry/catalog/maintenance.h"

/* A task runs at least this often, for differences that no subscription reports. */
enum { TASK_INTERVAL_MS = 5000 };

struct task_context {
    struct reconciler_options options;
    struct config config; /* a shallow copy */
    struct reg_reader *reader;

    /* The reconciler refreshes these fields before each task. */
    struct reg_cluster_view view;
    struct leader_proposer leader; /* for the decisions of the leader of view.term */
    uint64_t leader_since_ms;      /* 0 on a follower */
    int64_t wall_ns;               /* without unconfirmed jumps; see registry/core/age.h */
    struct acl_agreed acl_mode;    /* keeps the default policy if a restored state has none */

    /* Each of the following belongs to one task. */
    struct {
        bool logged;
        bool conflict_reported;
        uint64_t conflict_since_ms; /* 0: no other server has this node name */
    } node;
    struct {
        uint64_t
            node_index; /* CreateIndex of the node that they were written to; 0 after a reload */
        bool complete;
        bool written[CONFIG_ITEMS_MAX];
    } definitions;
    int logged_acl_mode;
    bool autopilot_stored;
    bool lacked_address; /* in the last run of task_servers() */
    struct {
        uint64_t leader_since_ms;
        uint64_t restored_index;
    } management_token; /* the values at which the token was last created or found */
    struct {
        char node[sizeof((struct reconcile_step *)0)->node];
        uint64_t until_ms;
    } postponed_move;
    struct reg_maintenance maintenance;
    struct imported_checks imported;
};

/* local_tasks.c: the tasks of every server. */

/* Writes this server's node, its service "consul" and its serfHealth check. */
int task_node(struct task_context *c, struct errmsg *e);
/* Writes the services and checks of the configuration files. */
int task_definitions(struct task_context *c, struct errmsg *e);
/* Restores the registrations of clients if the node was removed while this server was down. */
int task_registrations(struct task_context *c, struct errmsg *e);
/* Continues the import of a Consul agent's registrations, which reports its own errors. */
int task_import(struct task_context *c, struct errmsg *e);

/* leader_tasks.c: the tasks that write only on the leader. */

/* Stores the configured Autopilot settings, unless the cluster has settings. */
int task_autopilot(struct task_context *c, struct errmsg *e);
/* Logs a change of the cluster's ACL mode. On the leader, it also initializes ACLs. */
int task_acl(struct task_context *c, struct errmsg *e);
/* Ends maintenance at its scheduled time. */
int task_maintenance(struct task_context *c, struct errmsg *e);
/* Updates the serfHealth check of each server, and moves the instances of failed servers. */
int task_servers(struct task_context *c, struct errmsg *e);
/* Fails the checks from a Consul snapshot that no agent has taken over in time. */
int task_imported_checks(struct task_context *c, struct errmsg *e);
/* Expires the stored failures of checks whose instances the last resort must no longer use. */
int task_last_resort(struct task_context *c, struct errmsg *e);

/* These return the current interval of their task, which is shorter while it waits. */
uint64_t task_maintenance_interval_ms(const struct task_context *c);
uint64_t task_servers_interval_ms(const struct task_context *c);
uint64_t task_imported_checks_interval_ms(const struct task_context *c);

#endif
