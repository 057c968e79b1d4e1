/* The leases of the sessions follow the table of sessions; what runs out is ended by a command. The
 * store decides whether a session exists, so a renewal that arrives before the next reading of the
 * table looks there.
 *
 * Only the leader keeps leases: two servers that each counted the time since the renewals that they
 * saw themselves would end sessions that are alive. */
#include "healthcheck/core.h"

#include "base/log/log.h"
#include "registry/operator/migration.h"

static void on_expired(struct hc_leases *set, struct slice id)
{
    struct hc *hc = container_of(set, struct hc, leases);
    if (!hc->stopping) {
        log_debug("agent", "Session TTL expired: session=%.*s", (int)id.len, id.p);
        hc_end_session(hc, id);
    }
}

/* A stall can begin after the caller has read @now_ns. A new lease must still be extended by it. */
static uint64_t sessions_stalled_ns(struct hc_leases *set, uint64_t now_ns)
{
    const struct hc *hc = container_of(set, struct hc, leases);
    const struct reg_stalls stalls = reg_proposer_status(hc->options.proposer).stalls;
    const uint64_t from_ms = MAX(stalls.began_ms, now_ns / 1000000);
    return (stalls.total_ms - (stalls.ended_ms - MIN(from_ms, stalls.ended_ms))) * 1000000;
}

void hc_sessions_init(struct hc *hc)
{
    hc_leases_init(&hc->leases, &hc->loop.schedule, on_expired);
    hc->leases.stalled_ns = sessions_stalled_ns;
}

/* 0, or why the lease of @session cannot be kept; logged. Sessions without a TTL have none. */
static int session_lease_keep(struct hc *hc, const struct reg_session *session, uint64_t now_ns)
{
    int rc =
        session->ttl_ns > 0 ? hc_leases_keep(&hc->leases, session->id, session->ttl_ns, now_ns) : 0;
    if (rc != 0) {
        log_error("agent", "Cannot track the TTL of a session: session=%.*s error=%s",
                  (int)session->id.len, session->id.p, err_text(rc));
    }
    return rc;
}

/* Returns true while Consul receives the renewals. Call it inside a read transaction. */
static bool sessions_are_consuls(struct hc *hc)
{
    struct reg_migration migration;
    reg_migration_get(hc->reader, &migration);
    return migration_rules_of(migration.phase)->rejects_writes;
}

void hc_sessions_read(struct hc *hc)
{
    struct reg_iter it;
    struct reg_session session;
    uint64_t now_ns = hc_loop_now();
    if (hc->leases_term == 0) {
        return;
    }
    hc_leases_begin(&hc->leases);
    reg_read_begin(hc->reader);
    const bool expire = !sessions_are_consuls(hc);
    reg_sessions(hc->reader, &it);
    while (expire && reg_sessions_next(&it, &session)) {
        (void)session_lease_keep(hc, &session, now_ns); /* logged; tried again at the next change */
    }
    reg_iter_end(&it);
    reg_read_end(hc->reader);
    hc_leases_end(&hc->leases);
}

void hc_sessions_lead(struct hc *hc)
{
    const struct reg_proposer_status status = reg_proposer_status(hc->options.proposer);
    const bool leading = atomic_load(&hc->leading) && status.leads;
    /* Compare terms: this server may have lost and regained leadership since the last turn. */
    const uint64_t term = leading ? status.term : 0;
    if (term == hc->leases_term) {
        return;
    }
    hc->leases_term = term;
    hc_leases_fini(&hc->leases); /* of an earlier time of leading, which count no more */
    if (leading) {
        hc_sessions_read(hc);
    }
}

int hc_session_renew(struct hc *hc, struct slice id)
{
    struct reg_session session;
    uint64_t now_ns = hc_loop_now();
    if (hc->leases_term == 0) {
        return E_NOTLEADER;
    }
    reg_reader_sync(hc->reader); /* may touch */
    reg_read_begin(hc->reader);
    bool found = reg_session_find(hc->reader, id, &session);
    bool leased = found && session.ttl_ns > 0 && !sessions_are_consuls(hc);
    int rc = found ? 0 : E_NOTFOUND;
    if (leased) {
        rc = session_lease_keep(hc, &session, now_ns);
    }
    reg_read_end(hc->reader);
    return rc == 0 && leased ? hc_leases_renew(&hc->leases, id, now_ns) : rc;
}
