/* A probe opens a tunnel, and closes it before its HELLO. It runs after each change of the agent's
 * files, and periodically for changes on the server. */
#include "cluster/client/handshake_probe.h"

#include <sys/param.h>

#include "base/clock.h"
#include "base/log/problems.h"
#include "base/tls/tls_identity.h"

#define SUBJECT SLICE_LIT("handshake")

enum {
    INTERVAL_MIN_MS = 30000,
    INTERVAL_PER_AGENT_MS = 60, /* all agents together cause at most 17 handshakes a second */
    INTERVAL_MAX_MS = 3600 * 1000
};

void handshake_probe_stop(struct handshake_probe *probe)
{
    if (probe->conn != NULL) {
        cluster_conn_close(probe->conn);
        probe->conn = NULL;
    }
}

static void handshake_probe_on_open(void *probe)
{
    problem_clear(CONDITION_CANNOT_RECONNECT, SUBJECT);
    handshake_probe_stop(probe);
}

static void handshake_probe_on_frame(void *probe, uint8_t type, struct slice payload)
{
    (void)type; /* no frame precedes `open` */
    (void)payload;
    handshake_probe_stop(probe);
}

/* Any other error says nothing about the credentials. */
static void handshake_probe_on_failed(void *probe, const struct cluster_conn_error *error)
{
    if (error->status == E_DENIED) {
        problem_report(FROM_COMPONENT, CONDITION_CANNOT_RECONNECT, SUBJECT,
                       "New connections of this client agent fail: %s", error->why.text);
    }
    handshake_probe_stop(probe);
}

void handshake_probe_update(struct handshake_probe *probe,
                            uv_loop_t *loop,
                            const struct cluster_trust *trust,
                            const struct tunnel_target *target,
                            uint32_t agents)
{
    static const struct cluster_conn_events events = {.open = handshake_probe_on_open,
                                                      .frame = handshake_probe_on_frame,
                                                      .failed = handshake_probe_on_failed};
    if (target == NULL || trust->tls == NULL) {
        return;
    }
    const uint64_t now_ms = clock_mono_ms();
    const uint64_t tls_version = tls_identity_version(trust->tls);
    const bool has_reconnected = target->generation != probe->generation;
    if (!has_reconnected &&
        (probe->conn != NULL || (now_ms < probe->due_ms && tls_version == probe->tls_version))) {
        return;
    }
    const uint64_t interval_ms = (uint64_t)agents * INTERVAL_PER_AGENT_MS;
    probe->due_ms = now_ms + MIN(MAX(interval_ms, INTERVAL_MIN_MS), INTERVAL_MAX_MS);
    probe->tls_version = tls_version;
    probe->generation = target->generation;
    if (has_reconnected) {
        handshake_probe_on_open(probe); /* the control connection has made the same handshake */
    } else if (tls_identity_rules(trust->tls).dials) {
        probe->conn = cluster_conn_dial(loop, trust, (const struct sockaddr *)&target->server,
                                        CLUSTER_HTTP_TUNNEL, &events, probe);
    }
}
