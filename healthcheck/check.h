/* One check that this node runs. This module passes events to the check's status machine, and
 * performs the resulting actions.
 *
 * Probe thread only. An event may queue a result, so its sender calls hc_publisher_flush() after
 * its last event. */
#ifndef HEALTHCHECK_CHECK_H_
#define HEALTHCHECK_CHECK_H_

#include "base/intrusive/hash_table.h"
#include "healthcheck/lifecycle/check_row.h"
#include "healthcheck/probes/pool.h"
#include "healthcheck/publisher.h"
#include "registry/watch.h"

struct hc;
struct hc_alias_fetch;
struct hc_confirmation;
struct hc_host_test;

/* Each group of members is assigned only by the file that its comment names. */
struct hc_check {
    /* check_set.c */
    struct hc *hc;
    struct hash_node by_id;
    struct buf def;    /* the result of hc_definition_encode() */
    struct slice node; /* these three point into def */
    struct slice id;
    struct slice service_id;
    uint8_t kind;  /* enum reg_probe_kind */
    bool external; /* it belongs to a node without an agent (external.c) */
    size_t output_max;
    uint64_t create_index;
    uint64_t reading; /* the number of the last reading that found it */
    /* An earlier definition, which the pool has borrowed. check.c frees it when the probe ends. */
    struct buf probed_def;

    /* check.c */
    struct check_state state;
    unsigned n_live_servers; /* at the owner's last confirmation */
    struct hc_timer timer;   /* fires at the state's deadline */

    struct hc_publication publication; /* publisher.c */
    struct hc_pool_entry pool_entry;   /* probes/pool.c */

    bool has_saved_ttl; /* ttl_saver.c: a remaining time has been proposed */

    /* probing.c */
    bool has_logged_probe;
    enum reg_status logged_status;

    /* confirm.c */
    struct hc_confirmation *confirmation; /* may be NULL */
    uint8_t n_recheck_skips;   /* further failures after a request that get no confirmation */
    uint64_t confirm_after_ns; /* no routine confirmation starts before this time */

    struct hc_host_test *host_test; /* lost_host.c; may be NULL */

    /* alias.c and alias_fetch.c */
    struct reg_sub alias_checks;
    struct reg_sub alias_node;
    uint64_t alias_key;                 /* the watch key of alias_node, or 0 */
    struct hc_alias_fetch *alias_fetch; /* of the node; may be NULL */
    struct hc_alias_fetch *token_fetch; /* may be NULL */
    bool alias_shows_output;            /* the last result needed no permission, or had it */
};

/* Encodes the fields of @row that determine how the check runs, as a reg_check. Equal definitions
 * have equal bytes. */
void hc_definition_encode(struct buf *out, const struct reg_check *row);

/* Returns true if @stored is a script that this node may not run. The node that accepted it may
 * have allowed more: instances move between servers, and configurations change. */
bool hc_check_is_disabled(const struct hc *hc, const struct reg_check *stored);

/* Returns the context in which the expiry of a TTL or countdown is decided. */
struct check_context hc_check_expiry_context(struct hc *hc);

/* Prepares a new check, which its first row then starts. */
void hc_check_init(struct hc_check *check);
/* Cancels the deadline, before the check is freed or gets a new definition. */
void hc_check_stop(struct hc_check *check);

/* Applies the changed @stored row to both machines. Call it in a read transaction. Only
 * CHECK_ROW_REDEFINED uses @fate. */
void hc_check_take_row(struct hc_check *check,
                       const struct reg_check *stored,
                       enum check_row_change change,
                       enum check_probe_fate fate);
/* Reports that the check was registered again, or may have been. */
void hc_check_registered(struct hc_check *check, bool is_certain);
/* Reports that the process of a probed check has stopped, and has left its instance registered. */
void hc_check_released(struct hc_check *check);
/* Reports that the process with @stamp runs. It has no effect unless that process owns the check's
 * instance. */
void hc_check_confirm_owner(struct hc_check *check, struct slice stamp);
/* Reports that heartbeats can arrive again after a restart or move. @saved_ttl_ns may be 0. */
void hc_check_interrupted(struct hc_check *check, uint64_t saved_ttl_ns);
/* Reports the end of a probe. Returns false if its result does not apply. */
bool hc_check_probe_ended(struct hc_check *check, const struct hc_pool_result *result);
/* Reports the end of the watched connection. The target has closed it, unless it @was_silent. */
void hc_check_connection_closed(struct hc_check *check, bool was_silent);
/* Reports that the host of the watched connection is lost. */
void hc_check_host_lost(struct hc_check *check, struct slice output);
/* Reports the result of a probe or an alias. */
void hc_check_result(struct hc_check *check, enum reg_status status, struct slice output);
/* Reports the success of another server's probe, after this server's probe has failed. */
void hc_check_reached(struct hc_check *check, enum reg_status status, struct slice output);
/* Reports a heartbeat of a TTL check. Returns 0, or E_NOMEM and changes nothing. */
int hc_check_heartbeat(struct hc_check *check, enum reg_status status, struct slice note);

#endif
