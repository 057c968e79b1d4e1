/* Decides the requests that keep one instance registered, for the library and for `rollcall run`.
 *
 * The machine reads no clock, sends nothing and allocates nothing. task.c supplies the events and
 * performs the actions. README.md has the diagram. Only registration_step() changes the state, and
 * one thread at a time calls it. */
#ifndef CLIENT_REGISTRATION_MACHINE_H_
#define CLIENT_REGISTRATION_MACHINE_H_

#include <stdbool.h>
#include <stdint.h>

#include "client/ownership.h"

#define REGISTRATION_NEVER UINT64_MAX

enum registration_phase {
    REGISTRATION_PLACING,  /* the instance has not been registered at its current address */
    REGISTRATION_CLAIMING, /* it is missing or was overwritten, and is registered again */
    REGISTRATION_PRESENT,
    REGISTRATION_DRAINING, /* it stays registered, but out of lookups */
    REGISTRATION_STANDBY,  /* a newer process has registered its ID */
    REGISTRATION_LEAVING,
    REGISTRATION_DONE
};

enum registration_request {
    SEND_NOTHING,
    SEND_FIND_NODE,   /* reads the address of the local agent's node */
    SEND_READ_OWNER,  /* reads the instance */
    SEND_READ_CHECKS, /* reads the instance and its checks, which costs a server more */
    SEND_READ_HOST,   /* asks whether the registry keeps an instance of the ID for each host */
    SEND_REGISTER,
    SEND_RENEW_TOKEN, /* registers again, because a client agent stores the token */
    SEND_HEARTBEAT,
    SEND_FAIL_TTL, /* of an instance that stays registered after its program has stopped */
    SEND_BEGIN_DRAIN,
    SEND_CONFIRM_DRAIN, /* an agent accepts a write before its servers have committed it */
    SEND_END_DRAIN,
    SEND_REMOVE_STALE,  /* deregisters a predecessor's instance, so that its status is not kept */
    SEND_REMOVE_FORMER, /* deregisters the entry that is bound to a former server */
    SEND_REMOVE_MOVED,  /* deregisters the instance at an address that the host has lost */
    SEND_HAND_BACK,     /* returns the instance to a predecessor that still runs */
    SEND_RELEASE,       /* lets any other process take over an instance that stays registered */
    SEND_DEREGISTER
};

enum registration_drain {
    DRAIN_PENDING,
    DRAIN_CONFIRMED,  /* lookups omit the instance, or another process owns it */
    DRAIN_UNNECESSARY /* the instance was never in lookups */
};

struct registration_policy {
    uint32_t ttl_ms;           /* 0: the instance has no TTL check */
    uint32_t read_interval_ms; /* between reads without a TTL, and after a refusal */
    bool has_stamp;            /* the definition has room for the stamp of client/ownership.h */
    bool is_supervised;        /* the program may not be listening yet, as under `rollcall run` */
    bool shares_port;          /* another process listened on the port before the program started */
};

/* ---- events ---- */

enum registration_result {
    RESULT_ACCEPTED,
    RESULT_UNKNOWN, /* the server does not have the instance or its check */
    RESULT_REFUSED,
    RESULT_FAILED /* another server may succeed */
};

/* The instance in the response to a read. The members after has_checks need it. */
struct registration_listing {
    enum ownership owner;
    bool has_same_address;
    bool is_elsewhere; /* it has another address, which is not one of this host */
    bool has_checks;
    bool has_drain;
    bool has_maintenance; /* an operator's */
    bool has_expired_ttl;
    bool is_unconfirmed; /* a probe succeeds, but the owner has not been seen since a failure */
    bool is_critical;    /* a check other than maintenance is */
    bool has_output;     /* that check has */
};

enum registration_event_type {
    EVENT_DUE,      /* the task can send a request */
    EVENT_RESPONSE, /* to the last request */
    EVENT_FAILURE,  /* the last request has no usable response */
    EVENT_REPORT,   /* the program has set the status of its TTL check */
    EVENT_DRAIN,
    EVENT_RESUME, /* ends a drain */
    EVENT_LEAVE
};

struct registration_event {
    enum registration_event_type type;
    /* EVENT_DUE and EVENT_RESPONSE */
    uint64_t server;
    unsigned failures; /* consecutive ones of the task */
    unsigned token_version;
    /* EVENT_DUE */
    unsigned n_servers;
    bool is_repetition; /* the last request was sent on a connection that the server had closed */
    bool needs_node;    /* the instance has no address, and the node's is not known yet */
    bool has_lost_address; /* the host no longer has the instance's detected address */
    /* EVENT_RESPONSE */
    enum registration_result result;
    struct registration_listing listing;
    bool has_own_address; /* the instance does not use that of its node */
    bool binds; /* a registration at this server binds the instance to the server's node */
    /* EVENT_FAILURE: the end of the loop's backoff. EVENT_LEAVE: the time to give up. */
    uint64_t deadline_ms;
    /* EVENT_LEAVE */
    bool port_is_in_use;
};

/* ---- actions ---- */

/* Each is one log line. */
enum registration_notice {
    NOTICE_NONE,
    NOTICE_REGISTERED,
    NOTICE_REFUSED,
    NOTICE_REFUSED_AGAIN, /* only changes the reason that the program can read */
    NOTICE_MISSING,
    NOTICE_ADDRESS_LOST,
    NOTICE_MOVE_POSTPONED,
    NOTICE_OTHER_HOST,
    NOTICE_DISPLACED,
    NOTICE_OVERWRITTEN,
    NOTICE_TAKEN_OVER,
    NOTICE_TAKEN_OVER_IN_DRAIN,
    NOTICE_SUCCESSOR_GONE,
    NOTICE_SUCCESSOR_SILENT,
    NOTICE_TOKEN_RENEWED,
    NOTICE_TOKEN_REFUSED,
    NOTICE_PASSING,
    NOTICE_NOT_PASSING_YET,
    NOTICE_NO_LONGER_PASSING,
    NOTICE_KEPT_FOR_OTHER,
    NOTICE_KEPT_FOR_MAINTENANCE,
    NOTICE_HANDED_BACK,
    NOTICE_NOT_DEREGISTERED
};

struct registration_action {
    enum registration_request request; /* to send now; only EVENT_DUE selects one */
    uint32_t limit_ms;                 /* for its response */
    uint64_t due_ms;                   /* of the next EVENT_DUE, or REGISTRATION_NEVER: unchanged */
    uint64_t server;                   /* for the next request; 0: the current one */
    enum registration_notice notice;
    bool needs_newest_output; /* the log will show a check's output from this read */
    bool is_server_failure;   /* the response is unusable, so EVENT_FAILURE follows */
    bool keeps_backoff;       /* the response does not show that the current server works */
    bool resets_backoff;      /* the failure was not the current server's */
};

/* ---- the state ---- */

/* The checks since the last registration, as the log has reported them. */
enum registration_health {
    HEALTH_STARTING,
    HEALTH_NOT_PASSING_YET,
    HEALTH_PASSING,
    HEALTH_NO_LONGER_PASSING
};

/* An earlier process whose instance had the same ID and address. */
enum registration_predecessor { PREDECESSOR_NONE, PREDECESSOR_REMOVED, PREDECESSOR_RUNNING };

/* Zeroed at first. Other files only read it. */
struct registration_state {
    enum registration_phase phase;
    enum registration_request next; /* SEND_NOTHING: the usual read of the phase */
    struct {
        enum registration_request request;
        enum registration_phase phase;
        uint64_t time_ms;
        unsigned token_version;
        bool has_lost_address;
    } sent;                              /* the last request */
    struct registration_listing listing; /* of the last read */
    struct {
        enum registration_drain progress;
        uint64_t started_ms, confirmed_ms;
        bool is_own; /* this process has begun the drain that the instance may still have */
    } drain;
    enum registration_health health;
    enum registration_predecessor predecessor;
    bool was_registered; /* at its current address */
    bool may_exist;      /* a registration was sent, whatever its result */
    bool is_refused;
    bool may_have_been_listed;
    bool has_old_checks; /* the registration kept a maintenance, and so did not replace checks */
    bool had_drain, had_maintenance; /* in the last read of the checks */
    uint64_t registered_ms;
    uint64_t checks_read_ms;
    uint64_t abandoned_ms; /* since when a successor has been unconfirmed or draining, or 0 */
    uint64_t failing_ms;   /* since when the reads have shown a critical check, or 0 */
    uint64_t displaced_ms; /* when another host's instance last stood in place of this one, or 0 */
    uint64_t leave_by_ms;
    uint64_t bound_server;  /* the server to whose node the instance is bound, or 0 */
    uint64_t former_server; /* one that still has an earlier entry, or 0 */
    struct {
        bool is_first;       /* the registration has had no heartbeat yet */
        uint64_t next_ms;    /* a read before this time is not followed by a heartbeat */
        uint64_t expires_ms; /* the earliest end of the TTL */
        bool has_new_report; /* since the last heartbeat was sent */
    } heartbeat;
    struct {
        unsigned registered, refused; /* versions */
        uint64_t retry_ms;
    } token;
    struct {
        bool uses_full_id; /* the plain ID no longer selects the instance, but ID@ADDRESS may */
        bool is_postponed; /* until an operator's maintenance ends */
    } move;                /* from a lost address */
};

/* Applies @event to @state at the monotonic time @now_ms. */
struct registration_action registration_step(struct registration_state *state,
                                             const struct registration_policy *policy,
                                             const struct registration_event *event,
                                             uint64_t now_ms);

/* Returns the time at which a draining program may stop, if it waits for @wait_ms after lookups
 * have omitted the instance. The registry adds at most 4 s. The result can change with each step.
 */
uint64_t registration_drain_end_ms(const struct registration_state *state, uint64_t wait_ms);

#endif
