/* The store decides whether a session exists. A renewal reads it there, because it can arrive
 * before the next reading of all sessions. */
#include "healthcheck/session_leases.h"

#include <sys/param.h>

#include "base/log/log.h"
#include "healthcheck/probes/loop_uv.h"
#include "registry/operator/migration.h"

static void on_lease_expired(struct hc_leases *leases, struct slice id)
{
    struct hc_sessions *sessions = container_of(leases, struct hc_sessions, leases);
    const struct reg_session_op destroy = {.verb = REG_SESSION_DESTROY, .session.id = id};
    struct hc_decision decision = {.term = sessions->term, .survives_stall = true};
    log_debug("agent", "Session TTL expired: session=%.*s", SLICE_ARGS(id));
    reg_command_session(&decision.command, &destroy);
    (void)hc_proposals_decide(sessions->proposals, &decision); /* the lease repeats its expiry */
}

/* A stall can begin after the caller has read @now_ns. A new lease must still be extended by it. */
static uint64_t sessions_stalled_ns(struct hc_leases *leases, uint64_t now_ns)
{
    const struct hc_sessions *sessions = container_of(leases, struct hc_sessions, leases);
    const struct reg_stalls stalls = reg_proposer_status(sessions->proposer).stalls;
    const uint64_t from_ms = MAX(stalls.began_ms, now_ns / 1000000);
    return (stalls.total_ms - (stalls.ended_ms - MIN(from_ms, stalls.ended_ms))) * 1000000;
}

void hc_sessions_init(struct hc_sessions *sessions,
                      struct reg_reader *reader,
                      struct reg_proposer *proposer,
                      struct hc_proposals *proposals,
                      struct hc_schedule *schedule)
{
    *sessions =
        (struct hc_sessions){.reader = reader, .proposer = proposer, .proposals = proposals};
    hc_leases_init(&sessions->leases, schedule, on_lease_expired);
    sessions->leases.stalled_ns = sessions_stalled_ns;
}

void hc_sessions_fini(struct hc_sessions *sessions)
{
    hc_leases_fini(&sessions->leases);
}

/* Keeps the lease of @session, if it has a TTL. Logs and returns an error. */
static int sessions_keep(struct hc_sessions *sessions,
                         const struct reg_session *session,
                         uint64_t now_ns)
{
    if (session->ttl_ns <= 0) {
        return 0;
    }
    const int rc = hc_leases_keep(&sessions->leases, session->id, session->ttl_ns, now_ns);
    if (rc != 0) {
        log_error("agent", "Cannot track the TTL of a session: session=%.*s error=%s",
                  SLICE_ARGS(session->id), err_text(rc));
    }
    return rc;
}

/* Returns true while Consul receives the renewals. Call it inside a read transaction. */
static bool sessions_belong_to_consul(struct reg_reader *reader)
{
    struct reg_migration migration;
    reg_migration_get(reader, &migration);
    return migration_rules_of(migration.phase)->rejects_writes;
}

void hc_sessions_read(struct hc_sessions *sessions)
{
    struct reg_iter it;
    struct reg_session session;
    if (sessions->term == 0) {
        return;
    }
    const uint64_t now_ns = hc_loop_now();
    hc_leases_begin(&sessions->leases);
    reg_read_begin(sessions->reader);
    const bool expire = !sessions_belong_to_consul(sessions->reader);
    reg_sessions(sessions->reader, &it);
    while (expire && reg_sessions_next(&it, &session)) {
        (void)sessions_keep(sessions, &session, now_ns); /* the next reading tries again */
    }
    reg_iter_end(&it);
    reg_read_end(sessions->reader);
    hc_leases_end(&sessions->leases);
}

void hc_sessions_lead(struct hc_sessions *sessions, bool leading)
{
    const struct reg_proposer_status status = reg_proposer_status(sessions->proposer);
    /* This server may have lost and regained the leadership since the last call. */
    const uint64_t term = leading && status.leads ? status.term : 0;
    if (term != sessions->term) {
        sessions->term = term;
        hc_leases_fini(&sessions->leases);
        hc_sessions_read(sessions);
    }
}

int hc_sessions_renew(struct hc_sessions *sessions, struct slice id)
{
    struct reg_session session;
    const uint64_t now_ns = hc_loop_now();
    if (sessions->term == 0) {
        return E_NOTLEADER;
    }
    reg_reader_sync(sessions->reader);
    reg_read_begin(sessions->reader);
    const bool found = reg_session_find(sessions->reader, id, &session);
    const bool leased = found && session.ttl_ns > 0 && !sessions_belong_to_consul(sessions->reader);
    int rc = found ? 0 : E_NOTFOUND;
    if (leased) {
        rc = sessions_keep(sessions, &session, now_ns);
    }
    reg_read_end(sessions->reader);
    return rc == 0 && leased ? hc_leases_renew(&sessions->leases, id, now_ns) : rc;
}
