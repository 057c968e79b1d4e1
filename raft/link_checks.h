/* Checks whether a restarted server could reconnect, and reports rejected connections. For raft/
 * only. The functions run on the core thread.
 *
 * An open connection outlives the certificate, key and firewall rule that allowed it. Each server
 * therefore repeats its handshake with the other members: periodically, after a change of its own
 * credentials, and for each REG_CLUSTER_VERIFY. It reports the failures as its own problems, which
 * the other servers collect (problem_exchange.c). */
#ifndef RAFT_LINK_CHECKS_H_
#define RAFT_LINK_CHECKS_H_

#include <uv.h>

#include "base/list.h"
#include "registry/cluster.h"

struct incoming_call;
struct repl;

enum { LINK_CHECKS_TIMEOUT_MS = 4000 }; /* of one server's part of a verification */

struct link_checks {
    uint64_t step_ms;             /* the time of the next report */
    uint64_t credentials_version; /* changes with the certificates and the keyring */
    uint64_t outdated_ms;         /* a handshake that began earlier must be repeated */
    struct list verifications;    /* that wait for this server's handshakes */
    unsigned n_verifications;
    uv_work_t reread;
    bool is_rereading;
    uint64_t reread_ms; /* the start of the last check of the certificate files */
};

void link_checks_init(struct repl *repl);
/* Starts the handshakes that are due, and reports the problems. Cancels the verifications if the
 * server is stopping. */
void link_checks_step(struct repl *repl);

/* Carries out REG_CLUSTER_VERIFY. Each member checks its changed certificates and configuration,
 * and then repeats its handshakes. The reply is 0 if all succeeded, E_CONN if not, or E_FULL. */
void link_checks_start(struct repl *repl, struct reg_cluster_req *request);
int link_checks_serve(struct repl *repl, struct incoming_call *call);

/* Sets `rejection` of @view, and adds the last error to the problem of each unreachable server.
 * Call it after all problems were added. */
void link_checks_explain(const struct repl *repl, struct reg_cluster_view *view);

#endif
