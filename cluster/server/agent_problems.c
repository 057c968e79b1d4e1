/* Adds the problems of the connected client agents to those of this server (base/log/problems.h).
 *
 * An agent sends all of its problems after each change. The listener repeats them while the agent
 * is connected, and they expire afterwards. */
#include "cluster/server/listener_private.h"

#include "base/log/problems.h"
#include "base/tls/tls_identity.h"

enum { RENEW_MS = 2000 };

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

static void agent_problems_import(const struct agent_conn *agent, bool needs_certificate)
{
    problems_import(buf_slice(&agent->problems), FROM_AGENT, agent->hello.node.name,
                    needs_certificate ? NULL : agent_problems_allow_restart);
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
    const struct list *head = &listener->by_heartbeat;
    for (struct list *link = head->next; link != head; link = link->next) {
        agent_problems_import(container_of(link, struct agent_conn, link), needs_certificate);
    }
}
