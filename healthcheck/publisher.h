/* Writes the results of checks to the store. This module passes events to each check's write
 * machine, and performs the resulting actions.
 *
 * A heartbeat is acknowledged when its result is written. It waits with the proposal that carries
 * the result, or with the check until there is one. Probe thread only. */
#ifndef HEALTHCHECK_PUBLISHER_H_
#define HEALTHCHECK_PUBLISHER_H_

#include "healthcheck/lifecycle/check_row.h"
#include "healthcheck/probes/schedule.h"

struct hc;
struct hc_check;
struct hc_status_proposal;

struct hc_publisher {
    struct list queue; /* the checks in WRITE_DUE */
    size_t text_bytes; /* of all checks */
    unsigned changes_metric;
};

/* The part of a check that this module owns. */
struct hc_publication {
    struct check_write write;
    uint64_t modify_index; /* of the row that write.stored describes; 0: it must be read again */
    struct buf text;       /* the newest output, if write.has_text is set */
    struct hc_timer flush_timer;
    struct list link;                    /* in the publisher's queue */
    struct list waiters;                 /* heartbeats that wait for the next proposal */
    struct hc_status_proposal *proposal; /* in WRITE_PROPOSED */
};

/* Returns "passing", "warning" or "critical". */
const char *hc_status_text(enum reg_status status);

void hc_publisher_init(struct hc_publisher *publisher);
/* Proposes the results that are due, as far as the limit of proposals allows. */
void hc_publisher_flush(struct hc *hc);

void hc_publisher_add(struct hc_check *check);
/* Discards the unwritten result of @check, and fails the heartbeats that wait for it with @code. */
void hc_publisher_remove(struct hc_check *check, int code);

/* Only check.c reports these three events. */
void hc_publisher_take_row(struct hc_check *check, const struct check_row *row);
void hc_publisher_take_result(struct hc_check *check, enum reg_status status, struct slice output);
void hc_publisher_expedite(struct hc_check *check);
/* Writes the first result of @check, even if it equals the stored one. */
void hc_publisher_require(struct hc_check *check);

/* Queues the newest output of @check without waiting for check_update_interval. */
void hc_publisher_write_output(struct hc_check *check);
/* Replies to @heartbeat when the newest result of @check is written, which may be at once. */
void hc_publisher_acknowledge(struct hc_check *check, struct reg_probe_req *heartbeat);
/* Returns the newest output of @check. Call it in a read transaction. */
struct slice hc_publisher_output(const struct hc_check *check);

#endif
