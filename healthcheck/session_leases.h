/* Keeps a lease for each session that has a TTL, and destroys the session when its lease expires.
 *
 * Only the leader keeps leases. A server that saw only a part of the renewals would destroy live
 * sessions. Probe thread only; call no function inside a read transaction. */
#ifndef HEALTHCHECK_SESSION_LEASES_H_
#define HEALTHCHECK_SESSION_LEASES_H_

#include "healthcheck/lease.h"
#include "healthcheck/proposals.h"
#include "registry/query/query.h"

/* All members are private. */
struct hc_sessions {
    struct reg_reader *reader;
    struct reg_proposer *proposer;
    struct hc_proposals *proposals;
    struct hc_leases leases;
    uint64_t term; /* in which this server leads; 0: it does not */
};

void hc_sessions_init(struct hc_sessions *sessions,
                      struct reg_reader *reader,
                      struct reg_proposer *proposer,
                      struct hc_proposals *proposals,
                      struct hc_schedule *schedule);
void hc_sessions_fini(struct hc_sessions *sessions);

/* Starts and ends leases, so that they match the sessions in the store. */
void hc_sessions_read(struct hc_sessions *sessions);
/* Starts all leases at their full length in a new term, and ends them if this server does not lead.
 * @leading is the value of hc_set_leading(). */
void hc_sessions_lead(struct hc_sessions *sessions, bool leading);
/* Renews the session @id. Returns 0; E_NOTFOUND if it is unknown or has expired; E_NOTLEADER if
 * another server keeps the leases; E_NOMEM. */
int hc_sessions_renew(struct hc_sessions *sessions, struct slice id);

#endif
