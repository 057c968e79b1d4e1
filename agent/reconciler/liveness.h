/* Decides whether a cluster-owned instance responds at its address.
 *
 * The instance responds if one of these rules applies:
 *
 * 1. A TTL check, a script check, or a check of the instance's own address is not critical. UDP
 *    checks do not qualify, because they also pass when the host is down.
 * 2. Its port accepts a TCP connection from any server.
 * 3. Its port refuses TCP connections, but does not refuse a UDP datagram.
 * 4. It has no port and no TTL check, and its host accepts or refuses a TCP connection.
 *
 * Without a port of its own, the port of a check at its address is used for rules 2 and 3. An
 * instance does not respond only if a second server, where there is one, confirms the failure. */
#ifndef AGENT_LIVENESS_H_
#define AGENT_LIVENESS_H_

#include "base/net/url.h"
#include "registry/query/query.h"
#include "registry/remote_probe.h"

enum liveness_state {
    LIVENESS_UNKNOWN, /* no result could be obtained */
    LIVENESS_RESPONDS,
    LIVENESS_SILENT,
    /* The next probe: */
    LIVENESS_PROBE_TCP,
    LIVENESS_PROBE_UDP,
    LIVENESS_PROBE_HOST
};

struct liveness {
    enum liveness_state state;
    /* It is in an operator's maintenance, or has a critical TTL check that has not expired. */
    bool exempt;
    bool is_critical; /* one of its checks is, so lookups omit it */
    /* Private. */
    char target[URL_HOST_MAX + sizeof "[]:65535"];
    struct reg_remote_probe probe;
};

/* Evaluates the checks of @s in a read transaction, and chooses a probe if they do not decide.
 * @has_outputs is false if the servers discard the outputs of checks. */
void liveness_read(struct liveness *out,
                   struct reg_reader *reader,
                   const struct reg_service *s,
                   bool has_outputs);

/* Runs the probes that @count instances need, in parallel, and waits for their results. */
void liveness_probe(struct liveness *instances, size_t count, struct reg_remote_prober *prober);

#endif
