/* Runs the background tasks that keep the catalog consistent with this server and, on the leader,
 * with the cluster. The table in reconciler.c lists them.
 *
 * Each task has its own error and retry time, so a failing task does not stop the others. A failure
 * appears in the log and in the metric rollcall.task.failing. */
#ifndef AGENT_RECONCILER_RECONCILER_H_
#define AGENT_RECONCILER_RECONCILER_H_

#include "agent/address/address_monitor.h"
#include "agent/reconciler/registrations.h"
#include "agent/settings/config.h"
#include "base/err.h"
#include "registry/cluster.h"
#include "registry/core/store.h"
#include "registry/port.h"

struct reconciler;

/* Unless stated otherwise, the pointers are borrowed until reconciler_stop(). */
struct reconciler_options {
    const struct config *config; /* its contents are borrowed until reconciler_reload() */
    const char *node_id;
    const char *address;                     /* the advertised address */
    struct address_monitor *address_monitor; /* NULL: the address is never lost */
    struct reg *store;
    struct reg_proposer *proposer;
    struct reg_cluster *cluster;
    /* Called once if the live server at @address has this server's node name. May be NULL. */
    void (*on_name_conflict)(const char *address);
    /* Owned by the reconciler if reconciler_new() succeeds. May be NULL. */
    struct registrations *registrations;
    /* Called periodically once the store is current and has this server's node. May be NULL. */
    void (*import)(void *arg);
    void *arg;
    struct reg_read_barrier *read_barrier; /* NULL: the store is always current */
    struct acl_sealer sealer;              /* for the configured management token */
};

/* Creates a reconciler without starting its thread. Returns 0, or an error that @e explains. */
int reconciler_new(struct reconciler **out, const struct reconciler_options *o, struct errmsg *e);

/* Runs all tasks on the calling thread. Returns E_NOTLEADER without a leader, or the first error of
 * a task that must succeed before the server starts serving. */
int reconciler_run(struct reconciler *r, struct errmsg *e);

/* Starts the thread. Returns 0 or E_NOMEM. */
int reconciler_start(struct reconciler *r, struct errmsg *e);

/* Replaces the configuration with @config, which has the same node name, and runs all tasks on the
 * calling thread. Returns the first error in writing the configuration to the catalog. @config
 * replaces the earlier one also after an error, and the thread retries. */
int reconciler_reload(struct reconciler *r, const struct config *config, struct errmsg *e);

/* Waits for the running task, ends the thread and frees @r, which may be NULL. */
void reconciler_stop(struct reconciler *r);

#endif
