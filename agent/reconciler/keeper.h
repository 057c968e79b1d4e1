/* Keeps the catalog true, on a thread of its own.
 *
 * It writes this server's own entries, and the services and checks of its configuration files.
 * While this server leads, it also writes how every server is (the check serfHealth).
 *
 * Own entries are written as soon as there is a leader, and again when they vanish or differ. The
 * definitions of files are written then, at keeper_update(), and again when the node itself had to
 * be written anew (it was deregistered, or another state was restored). A single definition that
 * somebody deregistered stays away until the next reload, as in Consul: they wanted it gone. What
 * clients had registered here is put back when the node left the catalog while this server was
 * away.
 *
 * The keeper uses interfaces only: the proposer, the cluster's view, readers of the store. It looks
 * four times a second whether something changed, so the catalog is true again within a second. */
#ifndef AGENT_KEEPER_H_
#define AGENT_KEEPER_H_

#include "agent/config/config.h"
#include "agent/reconciler/registrations.h"
#include "base/err.h"
#include "registry/cluster.h"
#include "registry/port.h"
#include "registry/store.h"

struct keeper;

struct keeper_options {
    const struct config *config; /* finished; what it points to is borrowed until keeper_update() */
    const char *node_id;         /* these are borrowed until keeper_stop() */
    const char *address;         /* advertised */
    struct reg *store;
    struct reg_proposer *proposer;
    struct reg_cluster *cluster;
    /* On the keeper's thread, once: another server that is alive has our name, and thus our place
     * in the catalog. @at is its address. NULL: only the log tells. */
    void (*on_twin)(const char *at);
    /* What clients had registered here; taken over if keeper_new() succeeds. NULL: nothing. */
    struct registrations *registrations;
    /* Called in each pass once the store is current and has this server's node. May be NULL. */
    void (*on_registered)(void *arg);
    void *arg;
    struct reg_read_barrier *read_barrier; /* NULL: the store is always fresh */
    struct acl_sealer sealer;              /* of the token that the configuration has made */
};

/* No thread runs yet. E_NOMEM, E_FULL (no reader left): @e says so. */
int keeper_new(struct keeper **out, const struct keeper_options *o, struct errmsg *e);

/* Compare the catalog once and write what differs, on this thread, and wait for the log. 0;
 * E_NOTLEADER: there is no leader now, nothing was done; or what a proposal ended with, @e says
 * which. Passes wait for each other, so it may be called while the keeper's own thread runs; until
 * keeper_start() has returned, only from one thread. */
int keeper_pass(struct keeper *k, struct errmsg *e);

/* From now on a thread does it. E_NOMEM: keeper_stop() all the same. */
int keeper_start(struct keeper *k, struct errmsg *e);

/* From now on @config (finished, borrowed as above) is what counts, with the node's name as it was;
 * write it, on this thread, and wait. When this returns, nobody uses the earlier one any more. On
 * an error, which @e explains, it counts all the same, and the thread tries again. */
int keeper_update(struct keeper *k, const struct config *config, struct errmsg *e);

/* End the thread and free. Waits for a proposal that is under way. NULL is fine. */
void keeper_stop(struct keeper *k);

#endif
