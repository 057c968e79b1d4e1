/* The state of the probe thread. For this folder only; other folders use hc.h.
 *
 * Each embedded structure belongs to the module that declares it. README.md describes the modules
 * and their order. */
#ifndef HEALTHCHECK_CHECKER_H_
#define HEALTHCHECK_CHECKER_H_

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "base/mailbox.h"
#include "base/queue.h"
#include "healthcheck/changes.h"
#include "healthcheck/check_set.h"
#include "healthcheck/confirm.h"
#include "healthcheck/countdown.h"
#include "healthcheck/deregistration.h"
#include "healthcheck/hc.h"
#include "healthcheck/lost_host.h"
#include "healthcheck/probes/pool.h"
#include "healthcheck/proposals.h"
#include "healthcheck/publisher.h"
#include "healthcheck/session_leases.h"
#include "healthcheck/ttl_saver.h"
#include "registry/core/registered.h"
#include "registry/remote_probe.h"

struct hc {
    struct hc_options options; /* with their defaults */
    char *node_text;           /* owned; options.node and node point to it */
    struct slice node;
    struct hc_loop loop;
    struct reg_reader *reader;
    struct reg_check_listener registrations;
    bool stopping;
    /* Any function may overwrite these two, so their contents do not outlast a call. */
    struct buf scratch; /* definitions and queries */
    struct buf text;    /* outputs; hc_check_result() and hc_check_reached() leave it unchanged */

    struct hc_changes changes;
    struct hc_check_set checks;
    struct hc_pool pool;
    struct hc_proposals proposals;
    struct hc_publisher publisher;
    struct hc_countdowns countdowns;
    struct hc_ttl_saver ttl_saver;
    struct hc_deregistration deregistration;
    struct hc_confirmer confirmer;
    struct hc_host_tests host_tests;
    struct hc_sessions sessions;
    uint64_t spread;                         /* check.c: see struct check_context */
    uint64_t owner_seen_ns;                  /* check.c: the last confirmation of any owner, or 0 */
    struct extra_budget budget;              /* check.c */
    struct hc_failed_targets failed_targets; /* check.c */
    unsigned extra_metric;                   /* probing.c */
    struct list external_nodes;              /* external.c */
    struct list remote_jobs;                 /* remote.c */
    unsigned n_rounds;                       /* round.c: those that wait for a reply */
    unsigned n_address_rounds;
    size_t n_alias_fetches; /* alias_fetch.c: those that wait for a reply */
    /* alias_access.c */
    struct acl_book *alias_tokens; /* NULL: ACLs are disabled */
    struct hc_timer alias_review;

    /* Other threads use these. */
    struct reg_prober prober;
    struct reg_remote_prober remote_prober;
    struct queue requests;
    struct queue remote_requests;
    struct queue replies;
    struct mailbox mailbox;
    atomic_bool stop;
    atomic_bool leading;
    atomic_size_t lent; /* requests.c: the bytes of outputs that requests hold */

    /* hc_uv.c */
    pthread_t thread;
    struct hc_timer turn; /* a postponed iteration */
    uint64_t turned_ns;   /* the time from which `turns` counts */
    unsigned turns;
    sem_t started;
    sem_t resumed;
    int start_status;
    struct errmsg start_error;
};

static inline bool hc_is_client_agent(const struct hc *hc)
{
    return hc->options.cache != NULL;
}

/* Returns true if this thread was stalled since the schedule's lost time was @lost_ns. */
static inline bool hc_stalled_since(const struct hc *hc, uint64_t lost_ns)
{
    return hc->loop.schedule.lost_ns - lost_ns >= (uint64_t)REG_STALL_MS * 1000000;
}

/* Returns the total time for which this node was stalled, including a stall in progress. @status is
 * that of the proposer. A client agent has no Raft thread, so the schedule measures its stalls. */
static inline uint64_t hc_stalled_ns(const struct hc *hc, const struct reg_proposer_status *status)
{
    return hc_is_client_agent(hc) ? hc->loop.schedule.frozen_ns : status->stalls.total_ms * 1000000;
}

#endif
