/* For api/console/ only: events, newest first, of which neighbours that say the same are one. Pure.
 */
#ifndef API_HISTORY_EVENT_LIST_H_
#define API_HISTORY_EVENT_LIST_H_

#include "api/http/endpoint.h"
#include "registry/catalog/condition.h"

enum event_kind {
    EVENT_HEALTH,  /* an instance, or a node, is in another state */
    EVENT_FLAPS,   /* ... and has been, back and forth */
    EVENT_VERSION, /* an instance came, or runs something else */
    EVENT_NOTE     /* somebody changed a key */
};

struct event {
    uint64_t index;
    int64_t ms, first_ms; /* of the newest and the oldest that are one */
    enum event_kind kind;
    struct slice service, instance, node, key; /* what it is about; some are empty */
    enum reg_state from, to; /* REG_STATES: it has none, or its checks said nothing yet */
    struct slice why, by;
    struct slice server; /* author_server() */
    struct slice text;   /* of a note */
    unsigned count;
};

struct event_list {
    struct buf *events; /* struct event */
    unsigned n, limit;
    struct buf *members; /* u64 hashes of an event and an instance in it, by their value; 0: free */
    unsigned n_members;
};
/* @room lives as long as the list. */
void event_list_init(struct event_list *l, struct buf *room, unsigned limit);
/* May what was at @ms, or before, still be told? False: there are enough, and none is one with it.
 */
bool event_list_wants(const struct event_list *l, int64_t ms);
/* @e is older than those before; its texts are copied. One more than the limit is left out. */
void event_list_add(struct event_list *l, struct api_req *r, const struct event *e);
void event_list_write(const struct event_list *l, struct buf *out);

#endif
