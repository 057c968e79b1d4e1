/* Adds the problems of the connected client agents to those of this server (base/log/problems.h).
 *
 * An agent sends all of its problems after each change. The listener repeats them while the agent
 * is connected, and they expire afterwards.
 *
 * An agent of an earlier release sends none, so the certificate of its handshake is checked
 * instead. A renewal does not replace the connection, so the listener ends it shortly before that
 * certificate would become a problem. The next handshake shows the agent's present one. */
#include "cluster/server/listener_private.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log/problems.h"
#include "base/tls/tls_identity.h"

enum {
    RENEW_MS = 2000,
    RECHECK_MARGIN_S = 300 /* leaves time to reconnect with a certificate that was not renewed */
};

static bool agent_problems_need_certificate(const struct agent_listener *listener)
{
    struct tls_identity *tls = listener->options.trust->tls;
    return tls != NULL && tls_identity_rules(tls).demands;
}

/* Without verify_incoming, an agent can reconnect although its own certificate has expired. */
static void agent_problems_allow_restart(struct problem *problem)
{
    if (problem->condition == CONDITION_CANNOT_RECONNECT &&
        strcmp(problem->subject, "internal_rpc") == 0) {
        problem->condition = CONDITION_CERTIFICATE_EXPIRED;
    }
}

static void agent_problems_check_handshake(struct agent_conn *agent, int64_t now_s)
{
    if (now_s >= agent->recheck_s && now_s < agent->certificate_end_s - RECHECK_MARGIN_S / 10) {
        agent_conn_redirect(agent, "the server checks the agent's certificate again");
        return;
    }
    if (agent->certificate_end_s >= now_s + agent->listener->options.certificate_warning_s) {
        return;
    }
    const bool has_expired = agent->certificate_end_s < now_s;
    struct problem problem = {
        .condition = has_expired ? CONDITION_CANNOT_RECONNECT : CONDITION_CERTIFICATE_EXPIRING,
        .source = FROM_AGENT,
        .is_of_agent = true,
        .subject = "internal_rpc"};
    /* Both fit. */
    (void)snprintf(problem.node, sizeof problem.node, "%.*s", SLICE_ARGS(agent->hello.node.name));
    (void)snprintf(problem.cause, sizeof problem.cause,
                   "The certificate with which this client agent connected %s. After a renewal, "
                   "this agent needs a restart, because its release cannot report the new one",
                   has_expired ? "has expired" : "expires soon");
    problem_add(&problem);
}

static void agent_problems_import(const struct agent_conn *agent, bool needs_certificate)
{
    problems_import(buf_slice(&agent->problems), FROM_AGENT, agent->hello.node.name,
                    needs_certificate ? NULL : agent_problems_allow_restart);
}

void agent_problems_begin(struct agent_conn *agent)
{
    const bool sends_problems =
        MIN(agent->hello.feature_version, agent->feature_version) >= FEATURE_PROBLEM_REPORTS;
    agent->certificate_end_s =
        sends_problems ? INT64_MAX : cluster_conn_certificate_end_s(agent->conn);
    const int64_t now_s = clock_wall_ns() / 1000000000;
    const int64_t expiry_s = agent->certificate_end_s - RECHECK_MARGIN_S;
    const int64_t warning_s = expiry_s - agent->listener->options.certificate_warning_s;
    agent->recheck_s = now_s + RECHECK_MARGIN_S < warning_s  ? warning_s
                       : now_s + RECHECK_MARGIN_S < expiry_s ? expiry_s
                                                             : INT64_MAX;
    problem_clear(CONDITION_AGENT_REJECTED, slice_str(cluster_conn_peer(agent->conn)));
}

void agent_problems_on_frame(struct agent_conn *agent, struct slice payload)
{
    buf_fini(&agent->problems);
    buf_add_slice(&agent->problems, payload); /* without memory, the agent has no problems */
    agent_problems_import(agent, agent_problems_need_certificate(agent->listener));
}

void agent_problems_renew(struct agent_listener *listener)
{
    if (listener->tick_ms < listener->problems_due_ms) {
        return;
    }
    listener->problems_due_ms = listener->tick_ms + RENEW_MS;
    const bool needs_certificate = agent_problems_need_certificate(listener);
    const int64_t now_s = clock_wall_ns() / 1000000000;
    const struct list *head = &listener->by_heartbeat;
    for (struct list *link = head->next, *next; link != head; link = next) {
        next = link->next; /* a redirection removes the link */
        struct agent_conn *agent = container_of(link, struct agent_conn, link);
        agent_problems_import(agent, needs_certificate);
        if (needs_certificate) {
            agent_problems_check_handshake(agent, now_s);
        }
    }
}
