/* The write machine of a check: it decides when the newest result is written to the store.
 *
 * A changed status is written at once, and a changed output later. A check has at most one proposal
 * in flight, and newer results replace each other meanwhile.
 *
 * Only check_write_step() changes a struct check_write. Pure: the caller keeps the output's text,
 * the flush timer, the queue and the proposal. README.md has the state diagram. */
#ifndef HEALTHCHECK_LIFECYCLE_CHECK_WRITE_H_
#define HEALTHCHECK_LIFECYCLE_CHECK_WRITE_H_

#include <stdbool.h>
#include <stdint.h>

#include "registry/check_failure.h"

enum check_output_kind {
    CHECK_OUTPUT_RESULT,
    CHECK_OUTPUT_EMPTY,
    CHECK_OUTPUT_PENDING,    /* the fixed text of a restored snapshot */
    CHECK_OUTPUT_PLACEHOLDER /* the fixed text of an undo, import or reboot */
};

/* A status and a summary of its output. check_report_of() creates it. */
struct check_report {
    enum reg_status status;
    enum check_output_kind output_kind;
    uint64_t output_hash;
    enum check_failure failure; /* FAILURE_UNMARKED while it passes */
};

enum check_write_phase {
    WRITE_CLEAN,   /* no write is queued or in flight; the flush timer may be running */
    WRITE_DUE,     /* the check is in the queue for proposals */
    WRITE_PROPOSED /* a proposal is in flight */
};

enum check_write_event_kind {
    WRITE_RESULT,      /* this node has a new result */
    WRITE_ROW,         /* the row has changed, and this node's result takes precedence */
    WRITE_FOREIGN_ROW, /* the row has changed, and takes precedence over a written result */
    WRITE_EXPEDITE,    /* the next changed output needs no flush timer */
    WRITE_REQUIRE,     /* the first result is written, even if the store has it */
    WRITE_FLUSH,       /* the flush timer has fired */
    /* The check has left the queue. */
    WRITE_SUBMITTED, /* the proposer has accepted the newest result */
    WRITE_SKIPPED,   /* the write is not due any more, or the proposer will never accept it */
    /* The reply to the proposal has arrived. */
    WRITE_APPLIED,
    WRITE_OVERTAKEN, /* it was applied, and a row from that index or a later one has been read */
    WRITE_REFUSED, /* the store has no such check, or another version; the caller reads it again */
    WRITE_FAILED,  /* it was certainly not applied */
    WRITE_UNKNOWN  /* it may still be applied */
};

struct check_write_event {
    enum check_write_event_kind kind;
    struct check_report report; /* of a result or row */
};

struct check_write_actions {
    bool drop_text; /* free the kept output */
    bool keep_text; /* then keep the output of the event */
    bool enqueue;
    bool start_flush_timer;
    bool stop_flush_timer;
    bool release_waiters; /* heartbeats that wait for the next proposal need none */
};

struct check_write {
    enum check_write_phase phase;
    struct check_report newest;   /* the result of this node, or else the stored one */
    struct check_report stored;   /* as far as this node knows */
    struct check_report proposed; /* valid in WRITE_PROPOSED */
    bool writes_every_output;     /* check_update_interval is 0; the caller sets it once */
    bool has_result;              /* this node has determined `newest` */
    bool has_text;                /* the caller keeps the newest output, which the store may lack */
    bool has_flush_timer;
    bool is_output_due;    /* a changed output is written without a changed status */
    bool is_store_unknown; /* an earlier proposal may still be applied, so a write is due */
};

/* Applies @event. An event that has no meaning in the current phase changes nothing. */
struct check_write_actions check_write_step(struct check_write *write,
                                            const struct check_write_event *event);

/* Returns true if the newest result must be written now. */
bool check_write_is_due(const struct check_write *write);

/* Returns true if the proposal in flight has another status than the newest result. */
bool check_write_is_outdated(const struct check_write *write);

enum check_write_wait { WRITE_WAIT_NONE, WRITE_WAIT_CURRENT, WRITE_WAIT_NEXT };

/* Returns the proposal that must be applied before the newest result is acknowledged. */
enum check_write_wait check_write_wait_for(const struct check_write *write);

#endif
