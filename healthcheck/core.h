/* The health checker's own state: its checks, their newest results, and the results that are being
 * written to the store.
 *
 * Everything here belongs to the probe thread: hc->loop.owner says which that is, and the functions
 * that are entered from outside assert it. Used inside this folder only; the outside sees hc.h.
 *
 *     follow.c   store ──► the set of checks            checks.c   the set itself
 *     run.c      runs, TTL expiry ──► results           alias.c    results that follow other checks
 *     publish.c  results ──► proposals                  requests.c what api/ asks
 *     state.c    beginning, one turn, end               hc_uv.c    the thread
 *     sessions.c the leases of sessions (lease.c)
 *     external.c the share of the checks that no agent runs
 *     confirm.c  failures ──► other servers' probes     reap.c     automatic deregistration
 *
 * Invariants: a check has at most one proposal under way, and a newer result waits in the check. A
 * TTL update waits with the proposal that carries it, or with the check until there is one. */
#ifndef HEALTHCHECK_CORE_H_
#define HEALTHCHECK_CORE_H_

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "base/intrusive/hash_table.h"
#include "base/list.h"
#include "base/mailbox.h"
#include "base/queue.h"
#include "healthcheck/confirm.h"
#include "healthcheck/hc.h"
#include "healthcheck/lease.h"
#include "healthcheck/probes/loop_uv.h"
#include "healthcheck/probes/probe.h"
#include "healthcheck/threshold.h"
#include "healthcheck/ttl.h"
#include "registry/core/registered.h"
#include "registry/query/query.h"
#include "registry/remote_probe.h"

enum {
    HC_PROPOSALS_MAX = 4096, /* proposals under way; further changes wait in their checks */
    HC_RUNS_MAX = 4096,      /* probes at once; also at most half the process's descriptors */
    HC_TURNS_MAX = 2,        /* within HC_TURN_NS */
    HC_RUNS_KEPT = 256,      /* idle probes kept for the next runs */
    HC_REQUESTS_MAX = 65536, /* requests from api/ that wait */
    HC_SERVERS_MAX = 64,
    HC_OUTPUT_DEFAULT = 4096,
    HC_OUTPUTS_DEFAULT = 256 * 1024 * 1024
};
#define HC_RETRY_NS ((uint64_t)1000000000)    /* after a proposal failed */
#define HC_RETRY_FULL_NS ((uint64_t)50000000) /* after the proposer was full */
/* Between two readings of the checks lies at least this time, and at least ten times what the last
 * reading took: a storm of changes on a node with many checks costs a tenth of the thread. */
#define HC_FOLLOW_NS ((uint64_t)10000000)
/* A check that moved here because its host is gone runs within this time, not within its interval:
 * its target has not been probed since. Its next run is spread over the interval, as that of a new
 * check is. */
#define HC_MOVED_NS ((uint64_t)250000000)

/* A check whose last run took longer than this is slow; so is one that never ran. */
#define HC_QUICK_NS ((uint64_t)1000000000)
/* A run that has taken longer than this fails if other checks wait for a probe. A timeout is longer
 * only where the definition says so. */
#define HC_PATIENCE_NS ((uint64_t)30000000000)

/* What has arrived is looked at HC_TURNS_MAX times within this time; see hc_turn(), hc_uv.c. */
#define HC_TURN_NS ((uint64_t)1000000)

struct hc_confirmation;
struct hc_run;
struct hc_proposal;

/* One check that this server runs: of its own node, or external (external.c). */
struct hc_check {
    struct hash_node by_id; /* in hc->checks */
    struct hc *hc;
    struct buf def;    /* a reg_check with nothing but the definition, encoded */
    struct slice node; /* these three point into def */
    struct slice id;
    struct slice service_id;
    bool external;
    uint8_t kind; /* enum reg_probe_kind */
    uint64_t create_index;
    uint64_t modify_index; /* as last read */
    uint64_t generation;   /* of the reading that saw it last */
    int64_t deregister_after_ns;
    int64_t interval_ns;
    int32_t output_max;
    bool has_result; /* status and output are ours, not the store's */
    bool was_probed; /* `found` holds the result of the last probe, before thresholds */
    uint8_t found;   /* enum reg_status */
    bool denied;     /* a script that this server may not run */
    bool moved;      /* it came from another server and has not run here */
    bool discarded;  /* the result of its last run was discarded because of a stall */
    bool quick;      /* its last run took less than HC_QUICK_NS */
    bool inherited;  /* it has been critical since before this server ran it */
    /* The newest result. The text is here only while the store does not have it. */
    enum reg_status status;
    uint64_t output_hash;
    bool has_output;
    struct buf output;
    /* What the store holds. */
    enum reg_status stored_status;
    uint64_t stored_output; /* hash */
    bool stored_unknown;    /* a proposal may still be applied, so the result is written again */
    bool output_due;        /* a changed output is to be written even alone */
    struct hc_threshold threshold;
    struct hc_ttl ttl;
    uint64_t lost_mark;    /* for hc_schedule_owed(): since the last report */
    uint64_t stalled_ns;   /* hc_stalled_ns() when the TTL timer was set */
    struct hc_timer timer; /* next run, or expiry of the TTL */
    struct hc_timer flush; /* when a changed output is due */
    struct hc_run *run;
    struct hc_socket *resting;  /* a connection to the target between two runs; may be NULL */
    struct list ready;          /* waits for a free run */
    uint64_t critical_since_ns; /* 0: it is not critical, or not by a result of ours */
    uint64_t critical_stalled_ns; /* hc_stalled_ns() at that time */
    struct hc_confirmation *confirmation; /* confirm.c; may be NULL */
    uint64_t confirm_after_ns;            /* no routine confirmation before this time */
    struct hc_proposal *proposal;
    struct list want;            /* waits for a proposal */
    struct list waiters;         /* TTL updates that the next proposal carries */
    struct reg_sub alias_checks; /* an alias watches the node that it follows */
    struct reg_sub alias_node;
    uint64_t alias_key; /* what alias_node waits for; 0: nothing */
    struct hc_alias_fetch *alias_fetch; /* keeps AliasNode in a client agent's cache; may be NULL */
};

/* One probe, borrowed by a check while it runs. */
struct hc_run {
    struct hc_probe probe;
    uint64_t began_ns;
    uint64_t lost_ns; /* of the schedule, when it began */
    struct hc *hc;
    struct hc_check *check; /* NULL: the check is gone, or another now */
    bool slow;              /* so the check was when it began */
    struct buf def;         /* then: its definition, which the probe still reads */
    struct reg_check view;
    struct list link; /* in hc->idle or hc->running */
};

struct hc_proposal {
    struct reg_proposal rp;
    struct hc *hc;
    struct hc_check *check; /* NULL: a deregistration, or the check is gone */
    struct list waiters;
    struct list link; /* in hc->proposals */
    enum reg_status status;
    uint64_t output; /* hash */
    unsigned metric; /* a counter of applied commands; 0: none */
};

/* Series, by base/log/metrics.h. */
struct hc_metrics {
    unsigned probe, late, changes, running;
};

struct hc {
    struct reg_prober prober;
    struct hc_metrics metrics;
    struct hc_options options; /* with defaults filled in; node is our copy */
    char *node_text;           /* owned */
    struct slice node;
    pthread_t thread;
    struct hc_loop loop;
    struct mailbox mailbox;
    atomic_bool stop;
    atomic_bool leading; /* as told by hc_set_leading() */
    struct queue requests;
    struct queue replies;
    struct reg_reader *reader;
    struct reg_check_listener registrations;
    struct reg_sub sub;          /* REG_W_AGENT of our node */
    struct reg_sub sub_statuses; /* REG_W_NODE_CHECKS of our node, until hc_status_applied() */
    bool touched;                /* the set of checks changed since it was read */
    bool aliases_touched;        /* what an alias follows changed */
    struct reg_sub sub_sessions; /* REG_W_SESSIONS */
    bool sessions_touched;
    uint64_t leases_term; /* the term in which this server leads and keeps leases; 0: it does not */
    struct hc_leases leases;
    /* External checks. */
    struct reg_sub sub_nodes;   /* REG_W_NODES */
    struct reg_sub sub_servers; /* REG_W_SERVICE "consul": which servers there are, and how */
    struct list external_nodes; /* struct hc_external_node */
    uint64_t external_generation;
    bool external_touched;
    struct hc_timer turn; /* looks at what has arrived, if that was put off */
    uint64_t turned_ns;   /* since when `turns` are counted */
    unsigned turns;
    struct hc_timer follow;
    uint64_t follow_after_ns; /* not before this */
    uint64_t generation;
    struct hash_table checks; /* by node and id */
    size_t n_aliases;
    size_t n_alias_fetches; /* that wait for a reply */
    size_t n_ttls;
    size_t output_bytes; /* of all checks */
    atomic_size_t lent;  /* bytes of outputs that requests hold (requests.c) */
    struct list running;
    struct list idle;
    unsigned n_running;
    unsigned n_slow; /* of them; at most three quarters of runs_max */
    unsigned n_idle;
    unsigned runs_max;
    struct list ready;      /* quick checks that wait for a run */
    struct list ready_slow; /* the others */
    struct list want;       /* checks that wait for a proposal */
    struct list proposals;
    unsigned n_proposals;
    struct hc_timer retry;
    struct hc_timer room; /* while checks wait: the oldest run has had its time */
    bool backing_off;
    uint64_t spread; /* where the last new check began in its interval, of 2^64 */
    bool stopping;
    struct hc_timer watchdog; /* on a client agent with TTL checks: measures stalls */
    struct hc_timer reap;     /* on a client agent it is set only while a deregistration timer runs */
    bool has_reap_timers;     /* the current round of reaping has found such a timer */
    uint64_t reap_term;       /* the term in which the current round of reaping decides */
    uint64_t reap_index;      /* that round knows all registrations up to this registry index */
    uint64_t reap_stalled_ns; /* hc_stalled_ns() at the last round */
    bool has_reaped;          /* a round of reaping has run since the start */
    struct hc_timer uptime;   /* set while a deregistration timer runs */
    uint64_t shortest_timer_ns;
    /* Probes for other servers, and by them. */
    struct reg_remote_prober remote_prober;
    struct queue remote_requests;
    struct list remote_jobs;
    unsigned n_remote; /* these jobs; they also count as slow runs */
    unsigned n_rounds; /* that wait for a reply */
    unsigned n_address_rounds;
    struct hc_confirmer confirmer;
    struct buf scratch;
    struct buf text;
    /* Start-up: the thread reports here. */
    sem_t started;
    int start_status;
    struct errmsg start_error;
};

static inline bool hc_is_client_agent(const struct hc *hc)
{
    return hc->options.cache != NULL;
}

/* ---- state.c ---- */

/* Prepare a zeroed @hc, all but its loop. @wake is called, on any thread, when requests or replies
 * wait. E_NOMEM: nothing is kept. */
int hc_state_init(struct hc *hc, const struct hc_options *options, void (*wake)(void *hc));
void hc_state_fini(struct hc *hc);
/* With a loop: follow the store from now on; @wake is called when it has changed. E_NOMEM, E_FULL
 * (no reader left), and then nothing is kept. */
int hc_state_open(struct hc *hc, void (*wake)(void *hc), struct errmsg *e);
/* After hc_state_stop(), once hc_is_quiet(). */
void hc_state_close(struct hc *hc);
/* Handle all that has arrived: replies to proposals, changes of the store, requests. */
void hc_state_turn(struct hc *hc);
/* Begin to end: requests are refused, runs canceled; nothing new starts from here on. */
void hc_state_stop(struct hc *hc);

/* Returns the total time for which this server was stalled, including a stall in progress. */
uint64_t hc_stalled_ns(const struct hc *hc);
/* Makes a client agent measure its stalls for as long as it has TTL checks. */
void hc_watchdog_start(struct hc *hc);
/* Returns true if this thread was stalled since the schedule's lost time was @lost_ns. */
bool hc_stalled_since(const struct hc *hc, uint64_t lost_ns);

/* ---- requests.c ---- */

/* Answer what waits in hc->requests, or begin to. */
void hc_requests_run(struct hc *hc);

/* ---- checks.c ---- */

/* NULL when there is none. */
struct hc_check *hc_check_find(struct hc *hc, struct slice node, struct slice id);
/* A new check from its record, in the set but not started. NULL without memory. */
struct hc_check *hc_check_new(struct hc *hc, const struct reg_check *rec);
/* Take it out of the set and free it. Its run goes on without it and is forgotten; TTL updates that
 * wait are answered @code. */
void hc_check_free(struct hc_check *check, int code);
/* Encode what of @rec concerns probing: equal bytes mean an equal definition. */
void hc_definition_encode(struct buf *b, const struct reg_check *rec);
/* Replace the definition by @def (taken over) and stop what the old one started. */
void hc_check_redefine(struct hc_check *check, struct buf *def, const struct reg_check *view);
/* Call @each for all checks; it may free the check that it is given. */
void hc_checks_each(struct hc *hc, void (*each)(struct hc_check *check));

/* ---- follow.c ---- */

/* Bring the set of checks and the aliases in line with the store now, if anything changed. */
void hc_follow(struct hc *hc);
/* The same for one check id. Returns 0, E_NOTFOUND: no such check on this node; E_INVAL: it is of a
 * kind that is not probed; E_NOMEM. *@out is set on 0. */
int hc_follow_one(struct hc *hc, struct slice id, struct hc_check **out);
/* Bring one check in line with its record, in a read bracket. NULL without memory, which is
 * logged. */
struct hc_check *hc_check_merge(struct hc *hc, const struct reg_check *rec);
/* Restarts the timers of the checks that were registered again since the last call. */
void hc_follow_registrations(struct hc *hc);
/* The store said that something changed: read it when it is time. */
void hc_touched(struct hc *hc);
/* Reports that a status proposal of this process was applied at the registry index @index. A status
 * that was proposed before a restart cannot follow it, so status changes need no more watching. */
void hc_status_applied(struct hc *hc, uint64_t index);
/* What an alias follows changed: look at the aliases when it is time. */
void hc_alias_touched(struct hc *hc);
/* The table of sessions changed: read it when it is time. */
void hc_sessions_touched(struct hc *hc);
/* The external checks, or the servers that share them, changed: read them when it is time. */
void hc_external_touched(struct hc *hc);
/* hc->follow is due. */
void hc_on_follow(struct hc_timer *timer, uint64_t now_ns);

/* ---- run.c ---- */

/* Begin to work on a check that is new or has a new definition. */
void hc_check_start(struct hc_check *check);
/* Restarts the TTL and the deregistration timer. Probes keep their schedule and thresholds, so that
 * frequent registrations cannot hide a failure. */
void hc_check_restart_timers(struct hc_check *check);
/* Undo hc_check_start(): timer, place in the queue for a run, watch. */
void hc_check_stop(struct hc_check *check);
/* Give idle runs to the checks that wait. */
void hc_runs_next(struct hc *hc);
/* Counts a probe for another server against the limits. Returns false if there is no capacity. */
bool hc_runs_reserve(struct hc *hc, bool urgent);
/* Undoes hc_runs_reserve(), and starts checks that wait. */
void hc_runs_release(struct hc *hc);
/* hc->room is due. */
void hc_on_room(struct hc_timer *timer, uint64_t now_ns);
/* Free the idle runs; none may be running. */
void hc_runs_free(struct hc *hc);
/* A TTL update: 0 or E_NOMEM. */
int hc_ttl_set(struct hc_check *check, enum reg_status status, struct slice output);

/* ---- alias.c ---- */

/* Look at what the alias @check follows; outside any read bracket. */
void hc_alias_eval(struct hc_check *check);
/* Do not have hc_alias_touched() called any more for what @check follows. */
void hc_alias_unwatch(struct hc_check *check);

/* ---- external.c ---- */

struct hc_servers {
    struct slice names[HC_SERVERS_MAX];
    unsigned n;
};

/* Lists the servers whose serfHealth passes. The names are valid during the read transaction. */
void hc_servers_list(struct hc *hc, struct hc_servers *out);
/* Bring our share of the external checks in line with the store; outside any read bracket. */
void hc_external_read(struct hc *hc);
/* Watch their nodes no more. */
void hc_external_unwatch(struct hc *hc);

/* ---- sessions.c ---- */

void hc_sessions_init(struct hc *hc);
/* Bring the leases in line with the store; outside any read bracket. */
void hc_sessions_read(struct hc *hc);
/* Leadership was won or lost, if hc->leading says so: the leases begin at full length, or end. */
void hc_sessions_lead(struct hc *hc);
/* A session was renewed: 0; E_NOTFOUND: it is gone or runs out just now; E_NOTLEADER: another
 * server keeps the leases; E_NOMEM. */
int hc_session_renew(struct hc *hc, struct slice id);

/* ---- reap.c ---- */

/* Starts the deregistration timer of a critical check, unless it is running. */
void hc_reap_start(struct hc_check *check);
/* Stops the timer, and discards an inherited one. */
void hc_reap_reset(struct hc_check *check);
/* Continues the timer of a check that this server finds in the store after it @restarted, or that
 * it takes over. Call it in a read transaction. */
void hc_reap_inherit(struct hc_check *check, const struct reg_check *stored, bool restarted);
/* Deregisters the instance of @check, whose failure is confirmed, if its timer is still expired. */
void hc_reap_confirmed(struct hc_check *check);
/* hc->reap is due: deregister the services that were critical for too long. */
void hc_on_reap(struct hc_timer *timer, uint64_t now_ns);
/* hc->uptime is due: record the uptime of the cluster. */
void hc_on_uptime(struct hc_timer *timer, uint64_t now_ns);

/* ---- publish.c ---- */

/* Proposes a decision that this server made in @term, and frees @command. The decision is dropped
 * after a stall or an election. @metric counts it when it is applied, and may be 0. Returns false
 * if it was not proposed. */
bool hc_propose(struct hc *hc, struct buf *command, uint64_t term, unsigned metric);
/* Propose the end of the session @id. Does nothing when too many proposals are under way: the lease
 * asks again. */
void hc_end_session(struct hc *hc, struct slice id);

/* The newest result of @check is @status with @output: keep it, and propose it if it is due. */
void hc_publish(struct hc_check *check, enum reg_status status, struct slice output);
/* The newest output of @check, ours or the store's; within a bracket of the reader. */
struct slice hc_output(struct hc_check *check);
/* Free our text of the output. */
void hc_output_drop(struct hc_check *check);
/* Read from the store: @status and the output's hash. Proposes ours when the store has another. */
void hc_stored(struct hc_check *check, enum reg_status status, struct slice output);
/* Let @req wait until the result that hc_publish() took is written. False: it is written already,
 * or need not be; answer at once. */
bool hc_publish_wait(struct hc_check *check, struct reg_probe_req *req);
/* Propose as much as the bounds allow. */
void hc_proposals_next(struct hc *hc);
/* hc->retry is due: the back-off is over. */
void hc_on_retry(struct hc_timer *timer, uint64_t now_ns);
/* Answer all in @waiters with @code. */
void hc_waiters_answer(struct list *waiters, int code);

/* "passing", "warning" or "critical"; never NULL. */
const char *hc_status_text(enum reg_status s);
/* No proposal and no run is under way any more: the thread may end. */
bool hc_is_quiet(const struct hc *hc);

#endif
