/* Confirms probe failures with the other servers before they take effect.
 *
 * A failure that this server may have caused is held back while the other servers probe the target.
 * If one of them succeeds, its result replaces the failure, and the instance moves to that server.
 * This applies to the network checks of cluster-owned instances and of external nodes. README.md
 * has the rules. Probe thread only; for this folder only. */
#ifndef HEALTHCHECK_CONFIRM_H_
#define HEALTHCHECK_CONFIRM_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct hc;
struct hc_check;
struct hc_probe;

enum hc_outcome {
    HC_OUTCOME_REACHED, /* another server's probe succeeded */
    HC_OUTCOME_FAILED,  /* the failure is confirmed */
    HC_OUTCOME_UNKNOWN, /* too few servers gave a result */
    HC_OUTCOMES
};

enum hc_priority {
    HC_PRIORITY_HELD,    /* a status change waits for the confirmation */
    HC_PRIORITY_NORMAL,  /* an overdue probe, a deregistration, or a newly critical check */
    HC_PRIORITY_ROUTINE, /* a check that stays critical */
    HC_PRIORITIES
};

/* The state of all confirmations of a server. */
struct hc_confirmer {
    struct list queues[HC_PRIORITIES]; /* confirmations that wait for a round */
    unsigned n_active;                 /* confirmations that have a round */
    uint64_t confirmed_ns;             /* when a failure was last confirmed */
    uint64_t distrust_until_ns;        /* until then, no failure is published unconfirmed */
    uint64_t warn_after_ns;
    unsigned n_unreported; /* failures that were refuted since the last warning */
    unsigned outcome_metrics[HC_OUTCOMES];
    unsigned unconfirmed_metric;
    unsigned moves_metric;
    void (*on_reap_confirmed)(struct hc_check *check);
};

void hc_confirmer_init(struct hc_confirmer *confirmer,
                       void (*on_reap_confirmed)(struct hc_check *check));

/* Returns true if other servers confirm the failures of @check. */
bool hc_confirm_is_possible(const struct hc_check *check);
/* Reports that the running probe of @check is overdue. If its failure would need a confirmation,
 * the other servers start now. Call hc_confirm_probe_ended() after that probe. */
void hc_confirm_overdue(struct hc_check *check);
/* Discards the results of the other servers, unless hc_confirm_result() has needed them. */
void hc_confirm_probe_ended(struct hc_check *check);
/* Publishes the result of @probe through the thresholds of @check, now or after a confirmation.
 * Like hc_confirm_reap(), it must be called outside any read transaction. */
void hc_confirm_result(struct hc_check *check, const struct hc_probe *probe);
/* Starts to confirm that @check fails, and then calls on_reap_confirmed(). Returns false if no
 * other server can probe the check. */
bool hc_confirm_reap(struct hc_check *check);
/* Discards the confirmation of @check and the failure that it holds, if there is one. */
void hc_confirm_cancel(struct hc_check *check);
/* Starts as many waiting confirmations as the limits allow. */
void hc_confirm_next(struct hc *hc);

#endif
