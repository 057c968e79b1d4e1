/* The status machine of a check: its status, thresholds and deadlines.
 *
 * Only check_step() changes a struct check_state. It reads no clock and no store: the caller
 * supplies the time, and performs the returned actions. README.md has the state diagram. */
#ifndef HEALTHCHECK_LIFECYCLE_CHECK_STATE_H_
#define HEALTHCHECK_LIFECYCLE_CHECK_STATE_H_

#include <stdbool.h>
#include <stdint.h>

#include "healthcheck/lifecycle/extra_probes.h"
#include "healthcheck/lifecycle/threshold.h"
#include "registry/port.h"

enum check_phase {
    CHECK_UNSTARTED,   /* a zeroed state */
    CHECK_WAITING,     /* the next regular probe starts at the deadline */
    CHECK_PROBING,     /* a probe runs, or waits for the pool */
    CHECK_TTL_STARTED, /* the TTL ends at the deadline, and no heartbeat has arrived */
    CHECK_TTL_RENEWED, /* the TTL of the last heartbeat ends at the deadline */
    CHECK_TTL_EXPIRED,
    CHECK_MIRRORING, /* an alias check, whose results come from other checks */
    CHECK_DISABLED   /* a script that this node may not run */
};

enum check_type { CHECK_TYPE_PROBE, CHECK_TYPE_TTL, CHECK_TYPE_ALIAS };

/* The part of a check's definition that its life depends on, with this node's limits applied. */
struct check_definition {
    enum check_type type;
    bool is_disabled;
    bool has_early_probes;
    bool starts_watched;          /* the connection watch applies when the check starts */
    uint64_t period_ns;           /* the TTL, or else the interval */
    uint64_t deregister_after_ns; /* 0: the check never deregisters its instance */
};

/* The origin of the status that a check has when it starts. */
enum check_basis {
    CHECK_BASIS_RESULT,     /* an earlier result, which the thresholds protect */
    CHECK_BASIS_INITIAL,    /* the critical status of a registration */
    CHECK_BASIS_PLACEHOLDER /* an undo, import or reboot, after which a result is urgent */
};

/* The effect of a new definition on the running probe and on the confirmation of a failure. */
enum check_probe_fate {
    CHECK_PROBE_RESET,   /* both are canceled, and no regular result is lost */
    CHECK_PROBE_DROPPED, /* both are canceled, and a regular result is lost */
    CHECK_PROBE_KEPT     /* both continue, and so does the connection watch */
};

/* The data of an event that starts a check. */
struct check_start {
    struct check_definition definition;
    struct hc_threshold threshold;
    enum check_basis basis;
    enum check_probe_fate fate;       /* only for CHECK_REDEFINED */
    struct hc_failed_requests failed; /* of earlier checks of the same target */
    uint64_t saved_ttl_ns;            /* the rest of a TTL from before a restart or move, or 0 */
    bool inherits_countdown;          /* the store knows how long the check has been critical */
    bool failed_since_registration;   /* the last registration precedes the stored failure */
};

enum check_event_kind {
    /* These four start a check. */
    CHECK_CREATED,   /* a registration has created it */
    CHECK_MOVED,     /* it has come from another server */
    CHECK_RESUMED,   /* it ran on this node before a restart */
    CHECK_REDEFINED, /* its definition has changed */

    CHECK_REGISTERED,  /* it was registered again, with or without a change */
    CHECK_OVERWRITTEN, /* the status in the store applies, because this node has no newer result */
    CHECK_INTERRUPTED, /* a server accepts heartbeats after a restart or move; see saved_ttl_ns */
    CHECK_OWNER_SEEN,  /* the process that owns the instance has confirmed or registered it */
    CHECK_OWNER_LEFT,  /* that process has stopped, and has left the instance registered */
    CHECK_DEADLINE,
    CHECK_PROBE_ENDED,
    CHECK_PROBE_STALLED,     /* a probe has ended, and this thread was stalled while it ran */
    CHECK_CONNECTION_CLOSED, /* the target has closed the watched connection */
    CHECK_HOST_LOST,         /* the host of the watched connection responds to no server */
    CHECK_RESULT,            /* of an alias, or of a probe after any confirmation */
    CHECK_REACHED,           /* another server's probe has succeeded where this server's failed */
    CHECK_HEARTBEAT
};

struct check_event {
    enum check_event_kind kind;
    enum reg_status status; /* of the check at its start, or of a row, probe, result or heartbeat */
    uint64_t duration_ns;   /* of a probe */
    bool was_silent;  /* a connection has ended by the host timeout, but the host is not lost */
    bool needs_owner; /* a successful result applies only after a recent CHECK_OWNER_SEEN */
    bool is_error_response; /* the result is a response with 5xx or NOT_SERVING */
    bool is_owner_cut_off;  /* a fault of the registry may have prevented that confirmation */
    struct hc_probe_outcome outcome;
    struct check_start start;
};

/* The inputs that all checks of a node share. */
struct check_context {
    uint64_t now_ns;
    uint64_t stalled_ns;        /* the sum of this node's stalls */
    uint64_t lost_ns;           /* the sum of the delays of the probe thread's timers */
    struct reg_contact contact; /* whether this node accepts heartbeats */
    uint64_t *spread; /* a sequence that spreads probes over time; a step may advance it */
    struct extra_budget *budget; /* a step may use it */
    bool is_busy;                /* the pool has no room for extra probes */
};

enum check_publication {
    CHECK_PUBLISH_NOTHING,
    CHECK_PUBLISH_OUTPUT,           /* the output of the event */
    CHECK_PUBLISH_EXPIRY,           /* "TTL expired" */
    CHECK_PUBLISH_EXPIRY_WITH_NOTE, /* the same, and the output of the last heartbeat */
    CHECK_PUBLISH_DISABLED,         /* "Scripts are disabled" */
    CHECK_PUBLISH_UNCONFIRMED       /* "The probe succeeds, but" */
};

struct check_actions {
    enum check_publication publish; /* the output to publish with the state's status */
    bool expedite_output;           /* write the next changed output without a delay */
    bool set_timer;                 /* send CHECK_DEADLINE at check_timer_ns() */
    bool start_probe;
    bool may_keep_connection; /* that probe may leave a watched connection */
    bool close_connection;    /* close the watched connection, if there is one */
    bool use_result;          /* the result of the probe that has ended is valid */
    bool ttl_restarted;       /* a client agent saves the deadline */
    bool countdown_started;   /* check_deregistration_is_due() must be called periodically */
};

struct check_state {
    enum check_phase phase;
    enum reg_status status;
    struct check_definition definition;
    uint64_t deadline_ns; /* of the TTL or of the regular probe, also while that runs */
    struct {
        struct hc_threshold threshold;
        struct extra_probes extra;
        bool is_urgent;     /* the check has moved or has a placeholder, and no probe has ended */
        bool was_discarded; /* the last result was discarded because of a stall */
        bool was_dropped;   /* a new definition has canceled a probe since the last result */
        bool is_responding; /* the last failure was an error response, so the program runs */
    } probe;
    struct { /* the sums of the context when the deadline was last set or extended */
        uint64_t stalled_ns;
        uint64_t lost_ns; /* UINT64_MAX: the deadline has been reached since */
        /* When the TTL continued after a restart or move. 0: it has started anew since then. */
        uint64_t resumed_ns;
    } ttl;
    struct {
        uint64_t seen_until_ns; /* a result before this time may end the critical status */
        bool is_awaited;        /* the last result was a success, which could not do that */
        /* It has confirmed here, and no fault of the registry has followed. Otherwise its silence
         * means nothing: it may know only a server that has failed. */
        bool is_expected;
        /* The first result without a later confirmation, of a check that is not critical; or 0. */
        uint64_t silent_since_ns;
        uint64_t stalled_ns; /* the sum of the context at that time */
    } owner;
    /* The countdown of DeregisterCriticalServiceAfter. */
    struct {
        bool is_running;
        bool is_inherited; /* the check has been critical since before this process ran it */
        uint64_t started_ns;
        uint64_t stalled_ns; /* the sum of the context at that time */
    } countdown;
};

/* Applies @event. An event that has no meaning in the current phase changes nothing. */
struct check_actions check_step(struct check_state *state,
                                const struct check_event *event,
                                const struct check_context *context);

/* Returns when the next CHECK_DEADLINE is due: at the deadline, or earlier for an extra probe. */
uint64_t check_timer_ns(const struct check_state *state);

/* Returns false if check_step() does not read stalled_ns and contact for @event. Reading them takes
 * a lock, which a passing probe avoids. */
bool check_step_needs_stalls(const struct check_state *state, const struct check_event *event);

/* Returns true if a restart or move has interrupted the TTL that keeps the check from failing. */
bool check_ttl_is_interrupted(const struct check_state *state);

/* Returns the time until a running TTL expires, including the extensions that are already due. */
uint64_t check_ttl_remaining_ns(const struct check_state *state,
                                const struct check_context *context);

/* Returns true if one more failed probe would change the status. */
bool check_failure_changes_status(const struct check_state *state);

/* The uptime of the cluster during which the store has shown a check as critical. */
struct check_downtime {
    uint64_t uptime_ms;
    bool starts_at_registration; /* otherwise it starts at a status change */
};

/* Returns true if a running, inherited countdown has expired, according to @downtime. */
bool check_inherited_countdown_expired(const struct check_state *state,
                                       struct check_downtime downtime);

/* Returns true if the instance of the check must be deregistered. Only an inherited countdown uses
 * @downtime. */
bool check_deregistration_is_due(const struct check_state *state,
                                 struct check_downtime downtime,
                                 const struct check_context *context);

#endif
