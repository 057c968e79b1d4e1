/* Keeps the cluster from being Settled while a server's certificate chain has expired.
 *
 * Existing connections outlive their certificates, so such a cluster looks healthy. A server that
 * restarts could not connect to the affected server, or to any if it is affected itself. */
#include "base/tls/tls_expiry.h"
#include "base/tls/tls_identity.h"
#include "raft/core.h"

enum { CERTIFICATES_CHECK_MS = 5000 };

void certificates_step(struct repl *repl)
{
    struct tls_identity *tls = repl->options.trust.tls;
    const uint64_t now_ms = core_now_ms(repl);
    if (tls == NULL || now_ms < repl->certificates.check_ms) {
        return;
    }
    const struct tls_rules rules = tls_identity_rules(tls);
    repl->certificates.check_ms = now_ms + CERTIFICATES_CHECK_MS;
    repl->certificates.expired = (rules.dials || rules.demands) && tls_chain_expiry(tls).left_s < 0;
}

void certificates_judge(const struct repl *repl, struct reg_cluster_view *view)
{
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        const struct peer *peer = repl->peers == NULL ? NULL : peers_find(repl->peers, s->raft_id);
        const bool reported = peer != NULL && peer->has_status && peer->status.tls_expired &&
                              s->voter && s->status == REG_SERVER_ALIVE;
        if (s->self ? repl->certificates.expired : reported) {
            reg_view_add_problem(
                view, CONDITION_CANNOT_RECONNECT, s,
                "The certificate or CA of a server has expired, so a restarted server "
                "could not reconnect: %.100s",
                s->name);
        }
    }
}
