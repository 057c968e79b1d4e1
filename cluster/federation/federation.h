/* A server's connections to the servers of other datacenters.
 *
 * All functions run on the thread of the agent listener, which accepts these connections too. Other
 * threads use federation_port(). A server that knows no other datacenter runs no timer, except
 * while it asks the servers of its cluster for other datacenters after its start. */
#ifndef CLUSTER_FEDERATION_FEDERATION_H_
#define CLUSTER_FEDERATION_FEDERATION_H_

#include "cluster/connection.h"
#include "registry/acl/acl_book.h"
#include "registry/core/store.h"
#include "registry/federation.h"
#include "registry/shared_barrier.h"

struct federation;

/* The part of the options that comes from the configuration. */
struct federation_settings {
    struct reg_wan_server self;
    const char *const *join; /* retry_join_wan */
    size_t n_join;
    const char *data_dir;                    /* NULL: the known servers are not saved */
    const char *primary_datacenter;          /* NULL: this one */
    bool replaces_own_acls;                  /* acl.replace_with_primary */
    const char *const *fallback_datacenters; /* route_fallback.datacenters */
    size_t n_fallback_datacenters;
    const char *const *fallback_services; /* route_fallback.services; none: all */
    size_t n_fallback_services;
    bool starts_alone;   /* it bootstraps a cluster, and has no address of another local server */
    bool has_server_key; /* encrypt_servers */
    bool imports_routes; /* route_imports */
    bool translates;     /* translate_wan_addrs */
};

/* The access to the local state, for the thread of the loop. */
struct federation_state {
    struct acl_config *acl;  /* NULL: ACLs are off */
    struct acl_book *tokens; /* likewise */
    struct reg *store;
    struct reg_reader *reader;
    struct reg_proposer *proposer;
    struct reg_read_barrier *read_barrier;
    struct shared_barrier *barrier; /* for default reads */
    struct queue *replies;
};

/* All pointers are borrowed until federation_free(). */
struct federation_options {
    struct federation_settings settings;
    struct federation_state state;
    uv_loop_t *loop;
    const struct cluster_trust *trust;
    struct reg_cluster *cluster;
    /* Passes a tunnel to a serving thread. Returns 0 if it took ownership. */
    int (*adopt_tunnel)(void *arg, struct reg_tunnel *tunnel);
    void *adopt_arg;
    /* Wakes the loop. Any thread calls it. */
    void (*wake)(void *arg);
    void *wake_arg;
};

/* Returns NULL without memory. */
struct federation *federation_new(const struct federation_options *options);
/* Takes ownership of an authenticated connection with a WAN purpose. */
void federation_accept(struct federation *federation,
                       struct cluster_conn *conn,
                       enum cluster_purpose purpose);
/* Acts on the events of this loop iteration. Call it before each wait of the loop. */
void federation_update(struct federation *federation);
/* Closes all connections, and cancels all requests. */
void federation_stop(struct federation *federation);
/* Returns true if no proposal or keyring operation is in flight. */
bool federation_is_idle(const struct federation *federation);
/* Frees a stopped federation after its loop has ended. NULL is allowed. */
void federation_free(struct federation *federation);

/* Returns the interface for other threads, which lives as long as @federation. */
struct reg_federation *federation_port(struct federation *federation);

#endif
