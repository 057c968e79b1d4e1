/* The probe pool: runs the probes that are due, within a limit.
 *
 * An idle check has no probe and no buffer, and at most a watched connection. When all probes are
 * in use, entries wait in the order in which they became due. A target that does not respond holds
 * its probe until the timeout, so slow entries get only three quarters of the pool. Probe thread
 * only.
 */
#ifndef HEALTHCHECK_PROBES_POOL_H_
#define HEALTHCHECK_PROBES_POOL_H_

#include "base/list.h"
#include "healthcheck/probes/outcome.h"
#include "healthcheck/probes/probe.h"
#include "healthcheck/probes/response_times.h"

enum { HC_POOL_MAX = 4096 }; /* probes at once; also at most half of the file descriptors */

/* A probe that has run for this long fails if other entries wait. */
#define HC_PATIENCE_NS ((uint64_t)30000000000)

struct hc_pool;
struct hc_run;

struct hc_pool_request {
    struct slice definition; /* an encoded reg_check, borrowed until the probe has ended */
    size_t output_max;
    uint64_t due_ns;
    enum hc_request_mode mode;
    bool keeps_connection; /* after a success, the entry watches the connection */
};

/* The place of one check in the pool. */
struct hc_pool_entry {
    struct hc_response_times times; /* of TCP-based probes */
    uint64_t deadline_ns;           /* of the running or last probe */
    /* Private. */
    struct list link;   /* in a queue of the pool */
    struct hc_run *run; /* NULL: no probe is running */
    struct hc_pool *pool;
    struct hc_watch *watch; /* of the last probe, until the next one ends; may be NULL */
    struct hc_pool_request request;
    uint64_t last_duration_ns; /* UINT64_MAX: no probe has ended */
    bool has_failed;           /* the last probe has */
};

/* A probe that has ended. The pointers are valid during the callback. */
struct hc_pool_result {
    const struct hc_probe *probe;
    const struct reg_probe *definition;
    struct hc_probe_outcome outcome;
    uint64_t duration_ns;
    uint64_t lost_ns; /* of the schedule, when the probe started */
};

struct hc_pool_callbacks {
    void (*done)(struct hc_pool_entry *entry, const struct hc_pool_result *result);
    void (*overdue)(struct hc_pool_entry *entry); /* once for a probe; see response_times.h */
    /* The target has closed the connection, or its host at @silent, if that is set, is silent. */
    void (*watch_ended)(struct hc_pool_entry *entry, const union hc_addr *silent);
};

struct hc_pool {
    unsigned max;
    unsigned n_running; /* including reservations */
    /* Private. */
    struct hc_loop *loop;
    const struct hc_pool_callbacks *callbacks;
    struct list quick_queue;
    struct list slow_queue;
    struct list running; /* the oldest first */
    struct list idle;
    unsigned n_slow; /* including reservations */
    unsigned n_reserved;
    unsigned n_idle;
    struct hc_timer timer; /* set while entries wait */
    unsigned duration_metric;
    unsigned late_metric;
    unsigned running_metric;
    unsigned watched_metric;
};

void hc_pool_init(struct hc_pool *pool,
                  struct hc_loop *loop,
                  const struct hc_pool_callbacks *callbacks);
/* Frees the idle probes. No entry may be waiting, and n_running must be 0. */
void hc_pool_fini(struct hc_pool *pool);

/* Returns true if half of the probes are in use. The others are left to regular probes. */
static inline bool hc_pool_is_busy(const struct hc_pool *pool)
{
    return pool->n_running >= pool->max / 2;
}

void hc_pool_entry_init(struct hc_pool *pool, struct hc_pool_entry *entry);
/* Runs a probe for the idle @entry as soon as possible, and calls done() later. */
void hc_pool_submit(struct hc_pool_entry *entry, const struct hc_pool_request *request);
/* Makes @entry idle at once, closes its watched connection, and discards its times. done() is not
 * called. */
void hc_pool_cancel(struct hc_pool_entry *entry);
/* Closes the watched connection of @entry, if it has one. */
void hc_pool_close_watch(struct hc_pool_entry *entry);

/* Returns the address to which the running probe of @entry is connecting, if that connection is to
 * be watched, and sets *@started_ns to the start of the probe. Otherwise returns NULL. */
const union hc_addr *hc_pool_connecting_address(const struct hc_pool_entry *entry,
                                                uint64_t *started_ns);

/* Counts a probe for another server against the limits. Returns false if there is no capacity. */
bool hc_pool_reserve(struct hc_pool *pool, bool urgent);
/* Ends a reservation, and starts the entries that wait. */
void hc_pool_release(struct hc_pool *pool);

#endif
