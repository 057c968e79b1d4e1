/* The probe pool: runs the probes that are due, within a limit.
 *
 * An idle check has no probe, and therefore no socket or buffer. When all probes are in use,
 * entries wait in the order in which they became due. A target that does not respond holds its
 * probe until the timeout, so slow entries get only three quarters of the pool. Probe thread only.
 */
#ifndef HEALTHCHECK_PROBES_POOL_H_
#define HEALTHCHECK_PROBES_POOL_H_

#include "base/list.h"
#include "healthcheck/probes/probe.h"

enum { HC_POOL_MAX = 4096 }; /* probes at once; also at most half of the file descriptors */

/* A probe that has run for this long fails if other entries wait. */
#define HC_PATIENCE_NS ((uint64_t)30000000000)

struct hc_run;

/* The place of one check in the pool. All members are private. */
struct hc_pool_entry {
    struct list link;   /* in a queue of the pool */
    struct hc_run *run; /* NULL: no probe is running */
    struct slice definition;
    size_t output_max;
    uint64_t due_ns;
    bool is_quick; /* its last probe took less than a second */
};

/* A probe that has ended. The pointers are valid during the callback. */
struct hc_pool_result {
    const struct hc_probe *probe;
    const struct reg_probe *definition;
    uint64_t duration_ns;
    uint64_t lost_ns; /* of the schedule, when the probe started */
};

typedef void hc_pool_done(struct hc_pool_entry *entry, const struct hc_pool_result *result);

struct hc_pool {
    unsigned max;
    unsigned n_running; /* including reservations */
    /* Private. */
    struct hc_loop *loop;
    hc_pool_done *done;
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
};

void hc_pool_init(struct hc_pool *pool, struct hc_loop *loop, hc_pool_done *done);
/* Frees the idle probes. No entry may be waiting, and n_running must be 0. */
void hc_pool_fini(struct hc_pool *pool);

void hc_pool_entry_init(struct hc_pool_entry *entry);
/* Runs a probe for the idle @entry as soon as possible, and calls done() later. @definition is an
 * encoded reg_check, and is borrowed until then. */
void hc_pool_submit(struct hc_pool *pool,
                    struct hc_pool_entry *entry,
                    struct slice definition,
                    size_t output_max,
                    uint64_t due_ns);
/* Makes @entry idle at once. done() is not called for its probe. */
void hc_pool_cancel(struct hc_pool_entry *entry);

/* Counts a probe for another server against the limits. Returns false if there is no capacity. */
bool hc_pool_reserve(struct hc_pool *pool, bool urgent);
/* Ends a reservation, and starts the entries that wait. */
void hc_pool_release(struct hc_pool *pool);

#endif
