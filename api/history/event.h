/* An entry of GET /v1/x/events: one change as an operator reads it, or several merged changes. */
#ifndef API_HISTORY_EVENT_H_
#define API_HISTORY_EVENT_H_

#include "base/text/json.h"
#include "registry/catalog/condition.h"

enum event_type {
    EVENT_HEALTH,   /* the state of an instance or node changed */
    EVENT_FLAPPING, /* it failed and recovered at least once */
    EVENT_REGISTERED,
    EVENT_UPDATED, /* an instance was registered again with other fields */
    EVENT_DEREGISTERED,
    EVENT_MOVED, /* a cluster-owned instance has another owning server */
    EVENT_KEY,
    EVENT_ACL,
    EVENT_LEADER,
    EVENT_QUORUM,
    EVENT_RESTORE,
};

enum event_action { EVENT_CREATED, EVENT_CHANGED, EVENT_DELETED, EVENT_EXPIRED };

/* Texts that do not apply are empty. A new text also needs a row in slot_store() (event_list.c). */
struct event {
    enum event_type type;
    uint64_t index;
    int64_t ms;       /* Unix time of the newest merged change */
    int64_t first_ms; /* Unix time of the oldest */
    unsigned count;   /* merged changes */
    uint64_t subject; /* hash that identifies the instance, node or key */
    struct slice service;
    struct slice instance;
    struct slice node;
    struct slice previous_node; /* the previous owning server or leader */
    struct slice members;       /* names of the first merged instances, separated by commas */
    bool shows_node;            /* the node is the cause, or the ID alone is ambiguous */
    enum reg_state from;        /* REG_STATES if there is none, or before a check's first result */
    enum reg_state to;
    int64_t until_ms; /* the end of the maintenance that starts; 0 if unknown or unlimited */
    unsigned moved;   /* instances that left a failed server */
    struct slice key; /* a key, or the common prefix if @keys is above 1 */
    unsigned keys;    /* distinct keys */
    enum event_action action;
    struct slice object; /* the ACL object, as in "policy readers" */
    struct slice reason;
    struct slice short_reason; /* summary_of_check() */
    struct slice author;
    struct slice server; /* author_server() */
    bool is_undo;
    bool is_approximate;  /* @keys is a lower bound, or @start_ms is an estimate */
    int64_t start_ms;     /* of a period without a leader; 0 if unknown */
    uint64_t duration_ms; /* of that period */
    struct reg_list missing;
};

/* Returns an event for one change at @index and @ms, without a subject or states. */
struct event event_at(enum event_type type, uint64_t index, int64_t ms);
/* Returns the action of a change, from the existence of its record before and after it. */
enum event_action event_action_of(bool existed, bool exists);
/* Sets @types to the bit mask (1 << type) of a comma-separated list of `Type` names, or to all
 * types if the list is empty. Returns false if a name is unknown. */
bool event_parse_types(struct slice names, unsigned *types);
/* Appends a phrase that names the subject and the change, without the reason and the author. */
void event_summarize(struct buf *out, const struct event *e);
/* Writes @e as a JSON object. */
void event_write(struct json *j, const struct event *e);

#endif
