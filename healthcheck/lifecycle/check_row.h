/* Turns the stored row of a check into input for its two state machines. Pure.
 *
 * A row does not record why it was written. This module infers that from the row's indexes, and
 * from the fixed outputs of restores, undos, imports and reboots. */
#ifndef HEALTHCHECK_LIFECYCLE_CHECK_ROW_H_
#define HEALTHCHECK_LIFECYCLE_CHECK_ROW_H_

#include "healthcheck/lifecycle/check_state.h"
#include "healthcheck/lifecycle/check_write.h"

enum check_row_change {
    CHECK_ROW_AT_START,  /* it was found before the second reading since the process started */
    CHECK_ROW_ADDED,     /* it was found later */
    CHECK_ROW_REDEFINED, /* its definition differs from the last reading */
    CHECK_ROW_UPDATED    /* only other fields differ, such as the status */
};

/* A changed row, and the facts about this node that its meaning depends on. */
struct check_row {
    const struct reg_check *stored;
    enum check_row_change change;
    enum check_probe_fate fate; /* only for CHECK_ROW_REDEFINED */
    bool is_disabled;           /* it is a script that this node may not run */
    bool has_early_probes;      /* they are enabled, and it is a network check */
    bool is_watched;            /* the connection watch applies to it */
    uint64_t interval_min_ns;
    uint64_t deregister_min_ns;
    uint64_t saved_ttl_ns;      /* the rest of a TTL from before a client agent's start, or 0 */
    bool records_registrations; /* the store is a server's */
    uint64_t registered_index;  /* of the instance's last registration; 0: not read */
};

/* Decides whether the probes of a check in @state continue when its definition changes from @before
 * to @after, which this node may run. @is_confirming: other servers are confirming a failure. */
enum check_probe_fate check_row_probe_fate(const struct check_state *state,
                                           const struct reg_probe *before,
                                           const struct reg_probe *after,
                                           bool is_confirming);

/* Returns the report of a result or row. */
struct check_report check_report_of(enum reg_status status, struct slice output);

/* Returns the event of @row for the write machine. */
struct check_write_event check_row_write_event(const struct check_row *row);

/* Sets the event of @row for the status machine, after @write has handled its own. Returns false if
 * there is none, because a result of this node takes precedence. */
bool check_row_event(const struct check_row *row,
                     const struct check_write *write,
                     struct check_event *out);

#endif
