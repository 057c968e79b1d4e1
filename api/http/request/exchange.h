/* For api/ only: one request on its way to its answer, as all that is behind a connection sees it.
 *
 * With HTTP/1 a connection has one exchange after the other, with HTTP/2 many at once, each a
 * stream. What differs stands in `struct exchange_ways`, which conn_uv.c and stream_h2.c fill;
 * requests, reads and parked queries know only this header.
 *
 * An exchange is embedded by what carries it, and ends with that. Who keeps one across a callback
 * is told by request_detach() or waiter_unpark(). One loop only. */
#ifndef API_HTTP_EXCHANGE_H_
#define API_HTTP_EXCHANGE_H_

#include "api/http/request/loop.h"

struct exchange;
struct request;

struct exchange_ways {
    const char *protocol; /* "HTTP/1.1" */
    /* See the functions below. x->request is NULL by then, or the parked one's again. */
    void (*answer)(struct exchange *x, struct answer *answer, bool linger);
    void (*waits)(struct exchange *x, bool waits);
    void (*stream)(struct exchange *x, struct slice head, bool ends);
    void (*stream_send)(struct exchange *x, struct slice bytes);
    void (*stream_share)(struct exchange *x, struct answer *answer, struct slice part);
    void (*stream_end)(struct exchange *x);
    bool (*stream_ready)(const struct exchange *x);
    void (*pause_body)(struct exchange *x, bool pause);
    void (*abort)(struct exchange *x);
    /* Its client has owed something for too long, or the memory is needed: end it with a word. */
    void (*expire)(struct exchange *x);
    /* Returns the socket of the connection. May be NULL. */
    const uv_tcp_t *(*socket)(const struct exchange *x);
};

/* Holds an exchange while it has no request. */
struct exchange_holder {
    void (*on_closed)(struct exchange_holder *holder); /* it must clear `holder` of the exchange */
};

struct exchange {
    const struct exchange_ways *ways;
    struct api_loop *loop;
    const unsigned char *client; /* ACCESS_ADDRESS bytes; NULL: it had gone when it was let in */
    struct request *request;     /* from its head to its answer; NULL while it is parked */
    struct follower *follower;   /* api/http/read/channel.h; NULL: it follows no channel */
    struct exchange_holder *holder; /* NULL: none */
    char *agent_node;            /* of a tunnel, whose connection owns it; else NULL */
    struct waiter waiter;
    struct client_held client_held;
    uint64_t began_ns; /* when the head was read */
    unsigned metric;   /* the series that it counts in; 0: none */
    bool accepts_gzip;
    bool no_body; /* HEAD */
    bool body_paused;
};

/* Zeroed before. @client may be NULL. */
void exchange_init(struct exchange *x,
                   const struct exchange_ways *ways,
                   struct api_loop *a,
                   const unsigned char *client);

/* A head is there. 0: x->request is open, and its body may come; if it is NULL, what was asked is
 * answered already. E_NOMEM, E_PROTO (the target is malformed): refuse it. */
int exchange_open(struct exchange *x, const struct http_head *head);
/* Stops or resumes reading the body. Bytes that were read already may still arrive. */
void exchange_pause_body(struct exchange *x, bool pause);
/* The body is complete. */
void exchange_run(struct exchange *x);
/* Bytes a second that a body must have on average, once it has lasted longer than body_ms: how many
 * seconds it may take for more of it. */
uint64_t exchange_patience_s(const struct exchange *x);

/* Answer the request. With @linger the rest of what the client sends for it is thrown away, and a
 * connection that carries nothing else ends. Borrowed: @answer. */
void exchange_answer(struct exchange *x, struct answer *answer, bool linger);
/* Its query is parked in @g. E_NOMEM: it is not. */
int exchange_park(struct exchange *x, struct group *g, uint64_t index, uint64_t deadline_ms);
/* Marks a request that waits for a change elsewhere. Like a blocking query, it is not counted as
 * load, and it ends when its client closes the connection. */
void exchange_set_waiting(struct exchange *x, bool waiting);
/* The client is gone: ends the wait of a blocking query, a follower or a holder. */
void exchange_cancel_wait(struct exchange *x);
/* Its query was parked and goes on as @r. */
void exchange_resume(struct exchange *x, struct request *r);

/* Begin to answer the request with a stream: @head is its status line and fields. @ends: by
 * exchange_stream_end(), else with the connection. */
void exchange_stream(struct exchange *x, struct slice head, bool ends);
/* A piece of the stream's body; only while it is ready: nothing is outstanding. May end @x. */
void exchange_stream_send(struct exchange *x, struct slice bytes);
/* The same for a @part of the body of @answer, which is not copied. */
void exchange_stream_share(struct exchange *x, struct answer *answer, struct slice part);
bool exchange_stream_ready(const struct exchange *x);
/* By the ways: it is ready again. */
void exchange_stream_sent(struct exchange *x);
/* The stream's body is whole. The request is not touched. */
void exchange_stream_end(struct exchange *x);
/* Break off, so that the client sees it; tells the request. */
void exchange_abort(struct exchange *x);

/* For the ways: the head of @answer but for what frames its body; it begins with the status line of
 * HTTP/1.1. */
void exchange_add_head(struct api_loop *a, struct buf *out, const struct answer *answer);
/* Appends the default ACL policy and the configured headers that belong to @answer. */
void exchange_add_policy(struct api_loop *a, struct buf *out, const struct answer *answer);
/* For the ways: the body as this client takes it. *@packed: by gzip, which its head must tell. */
struct slice exchange_body(const struct exchange *x, struct answer *answer, bool *packed);

#endif
