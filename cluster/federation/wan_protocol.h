/* The messages between servers of different datacenters, after the connection is authenticated.
 *
 *     dialer                                  acceptor
 *     HELLO ─────────────────────────────────►
 *           ◄───────────────────────────────── WELCOME or REFUSED
 *     HEARTBEAT (empty) ─────────────────────►
 *           ◄───────────────────────────────── HEARTBEAT with a struct wan_status
 *     CALL ──────────────────────────────────►
 *           ◄───────────────────────────────── RESPONSE (acl_diff.h, *_protocol.h)
 *     FORGET "node.datacenter" ──────────────►
 *
 * HELLO and WELCOME both have a struct wan_hello, and then the feature version of the sender's
 * cluster as a u8, which the previous release omits. A tunnel sends the same HELLO, and receives
 * tunnel_welcome(). A decoder returns 0 or E_PROTO. It validates all names, and ignores trailing
 * bytes, so that a later version can append fields. */
#ifndef CLUSTER_FEDERATION_WAN_PROTOCOL_H_
#define CLUSTER_FEDERATION_WAN_PROTOCOL_H_

#include "cluster/connection.h"
#include "registry/federation.h"

struct wan_hello {
    struct reg_wan_server server;
    uint8_t cluster[AGENT_CLUSTER_ID];
};
void wan_hello_encode(struct buf *out, const struct wan_hello *hello);
/* Decodes a HELLO or WELCOME. Returns E_OUTDATED if its version is below the floor. */
int wan_hello_decode(struct slice payload, struct wan_hello *out);
/* Decodes the next item of a list. Returns false at its end, or if it is malformed. */
bool wan_hello_next(struct rd *in, struct wan_hello *out);

/* The lists are omitted if they have not changed on this connection. */
struct wan_status {
    bool has_leader;
    bool is_leader;
    bool has_lists;
    struct slice cluster_names; /* the servers of the sender's datacenter, by buf_put_bytes() */
    struct slice servers;       /* those that the sender reaches, by wan_server_encode() */
    /* These three fields are omitted from the end while they are empty: */
    struct slice removals;   /* by wan_removals_encode() */
    struct slice identities; /* the servers with a confirmed cluster ID, by wan_hello_encode() */
    /* The index of the state that stale reads get. It is 0 if the sender has not caught up since
     * its start, or is stopping. */
    uint64_t stale_index;
    struct reg_acl_replication acl_replication; /* `running` only if the sender replicates */
};
void wan_status_encode(struct buf *out, const struct wan_status *message);
/* The slices of @message point into @in. */
int wan_status_decode(struct slice in, struct wan_status *message);

void wan_server_encode(struct buf *out, const struct reg_wan_server *message);
/* Decodes the next server of a list. Returns false at its end. @in fails if it is malformed. */
bool wan_server_next(struct rd *in, struct reg_wan_server *out);

/* Sends @response. Returns 0, E_CONN, E_FULL or E_NOMEM. */
int wan_respond(struct cluster_conn *conn, const struct agent_response *response);

#endif
