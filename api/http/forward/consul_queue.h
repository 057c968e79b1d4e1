/* Forwards the requests of one loop to Consul, within the connections of consul_budget.h.
 *
 * A short request waits for a slot. For a blocking query, the queue polls the index, and forwards
 * the query when the index has changed or the wait time is over. A poll blocks in Consul if a slot
 * is free, and is otherwise repeated periodically. Each caller receives Consul's response to its
 * own request and token. */
#ifndef API_HTTP_FORWARD_CONSUL_QUEUE_H_
#define API_HTTP_FORWARD_CONSUL_QUEUE_H_

#include "api/http/forward/consul_budget.h"
#include "api/http/forward/forward.h"
#include "base/hash_map.h"

/* Its members are private. */
struct consul_queue {
    struct api_loop *loop;
    /* By the slot that the calls need. Those of CONSUL_SLOT_WATCH wait for the next round. */
    struct list waiting[CONSUL_SLOTS];
    unsigned n_waiting[CONSUL_SLOTS];
    unsigned n_held[CONSUL_SLOTS];
    struct hash_map indexes; /* the results of this round's polls, by target */
    uint64_t round_ms;       /* when the round began */
    uint64_t expired_ms;     /* when the deadlines were last examined */
    /* The slots of abandoned polls, from this period and from the previous one. */
    unsigned n_abandoned[2];
    uint64_t period_ms; /* when this period began */
    uv_timer_t timer;
    bool has_timer;
};

/* One request. It is zeroed at first, and lives as long as the request. Its members are private. */
struct consul_call {
    struct consul_queue *queue;
    struct request *request;
    struct forward_external *external;
    struct list link;
    enum consul_slot slot;
    bool is_waiting;
    bool has_slot;
    bool is_parked;    /* its exchange is marked as waiting for a change */
    bool is_blocking;  /* its poll may be waiting in Consul */
    uint64_t since_ms; /* when it was last queued or sent */
    /* Of a blocking query: */
    uint64_t index; /* 0: the next request to Consul is the caller's own */
    uint64_t deadline_ms;
    uint64_t failing_ms; /* since when Consul has returned errors for its polls; else 0 */
    uint64_t target;     /* a hash that is equal for the queries that can share a poll */
    bool lacks_key;      /* its key did not exist at its index */
    char index_text[21]; /* replaces the parameter `index` while the key is missing */
    struct forward_external poll;
};

/* Opens the timer of the zeroed @queue. */
void consul_queue_start(struct consul_queue *queue, struct api_loop *a);
/* Fails the waiting requests of a stopping loop, and closes the timer. */
void consul_queue_stop(struct consul_queue *queue);

/* Forwards @r with @external, now or later, or responds with an error. @slot is that of a renewal,
 * a write, a read or a watch. A watch counts its wait time from the loop's time @arrived_ms. */
void consul_queue_submit(struct consul_queue *queue,
                         struct consul_call *call,
                         struct request *r,
                         struct forward_external *external,
                         enum consul_slot slot,
                         uint64_t arrived_ms);
/* Frees the slot of @call, or removes it from the queue. Call it when the response is complete, and
 * when the request is freed. A further call has no effect. */
void consul_call_release(struct consul_call *call);
/* Abandons @call, whose request has no response yet, and can then be served in any way. */
void consul_call_cancel(struct consul_call *call);

#endif
