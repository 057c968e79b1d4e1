/* Checks that the agent could connect again with its present certificate and CAs.
 *
 * An open connection outlives a certificate that was replaced or revoked, and a CA that was
 * removed. The probe therefore repeats the handshake with the agent's server, and reports a
 * rejection as a problem. All functions run on the connection thread. */
#ifndef CLUSTER_CLIENT_HANDSHAKE_PROBE_H_
#define CLUSTER_CLIENT_HANDSHAKE_PROBE_H_

#include "cluster/tunnel_opener.h"

/* It starts as zero. */
struct handshake_probe {
    /* Private. */
    struct cluster_conn *conn; /* NULL: no handshake is in progress */
    uint64_t generation;       /* of the control connection; 0: there is none */
    uint64_t tls_version;      /* of the last handshake */
    uint64_t due_ms;
};

/* Begins a handshake if one is due. @target is NULL without a control connection. @agents is the
 * number of client agents in the datacenter. Call it at least once a second while connected. */
void handshake_probe_update(struct handshake_probe *probe,
                            uv_loop_t *loop,
                            const struct cluster_trust *trust,
                            const struct tunnel_target *target,
                            uint32_t agents);
/* Ends the handshake that is in progress, if there is one. */
void handshake_probe_stop(struct handshake_probe *probe);

#endif
