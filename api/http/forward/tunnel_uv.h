/* The forwarding end of an HTTP tunnel.
 *
 * A shared tunnel carries many calls over HTTP/2. An exclusive tunnel carries one at a time over
 * HTTP/1.1. No event runs inside a function of this header, unless its comment says so. */
#ifndef API_HTTP_FORWARD_TUNNEL_UV_H_
#define API_HTTP_FORWARD_TUNNEL_UV_H_

#include "api/http/forward/tunnel_call.h"
#include "api/http/request/loop.h"
#include "base/net/tcp_progress.h"
#include "transport/stream_uv.h"

/* A server that resumes after a stall rejects the writes that are too old. It knows only the age of
 * the last bytes in each socket (request/overdue.h). A tunnel whose writes get no response for this
 * time therefore sends nothing more, so that later bytes cannot hide their age. */
enum { TUNNEL_SILENCE_MS = 1000 };

enum tunnel_role { TUNNEL_FOR_WRITES, TUNNEL_FOR_READS, TUNNEL_FOR_LARGE_WRITES, TUNNEL_EXCLUSIVE };

struct tunnel {
    /* For the pool. */
    struct tunnel_pool *pool;
    /* Runs after the tunnel has received bytes or has ended. It may close an unused tunnel. */
    void (*changed)(struct tunnel *tunnel);
    struct list link;
    struct list all_link;
    uint64_t generation;
    /* Read-only. */
    enum tunnel_role role;
    struct list calls;
    uint64_t opened_ms;
    uint64_t active_ms; /* when it last received bytes, or stopped being idle */
    bool has_received;
    bool is_stalled; /* it has failed for lack of progress */
    char peer[SOCKADDR_TEXT_SIZE];
    /* Private. */
    struct stream stream;
    struct api_loop *loop;
    struct tunnel_h2 *h2; /* NULL if it is exclusive */
    uv_idle_t flush;
    struct tcp_progress progress;
    unsigned quiet_ticks;  /* for which it has waited without receiving bytes */
    unsigned ping_ticks;   /* those of them that followed a PING */
    uint64_t ping_ms;      /* of a PING that no bytes have followed; 0: there is none */
    uint64_t ping_backlog; /* bytes before that PING that the server may not have received */
    uint64_t delivered;    /* of struct tcp_activity, at the last tick with a PING */
    bool has_new_call;     /* a call has started since it last received bytes */
    bool is_spent;         /* it accepts no further call */
    bool is_uploading;     /* the body of the exclusive call is not complete */
};

/* Takes ownership of @fd and @tls, also on failure, when it returns NULL. @tls may be NULL. */
struct tunnel *tunnel_new(struct api_loop *a, int fd, struct tls *tls, enum tunnel_role role);
/* Closes a tunnel without calls. The loop does not stop before the memory is freed. */
void tunnel_close(struct tunnel *t);

/* Returns true if the connection can carry a further call. */
bool tunnel_is_usable(const struct tunnel *t);
/* Returns true if a call may start on a usable tunnel now. */
bool tunnel_is_ready(const struct tunnel *t);
/* Call it once a second. If the tunnel has stopped making progress, the `failed` events of its
 * calls and `changed` run inside this function. @newest_ms is the opened_ms of the newest tunnel of
 * the pool that has received bytes. */
void tunnel_tick(struct tunnel *t, uint64_t newest_ms);
/* Adds @call to the tunnel, and runs its `granted` event. */
void tunnel_attach(struct tunnel *t, struct tunnel_call *call);
/* Removes @call from its tunnel. No event follows. */
void tunnel_detach(struct tunnel_call *call);

/* A request's body, or a part of it. Only a TUNNEL_TRANSFER may have several parts. */
struct tunnel_body {
    struct slice bytes; /* a shared tunnel borrows them until the call is released */
    bool is_chunked;
    bool has_more;
};
/* Sends @head, which has the syntax of HTTP/1.1, and takes its memory. @head is empty for the later
 * parts of a body. */
void tunnel_send(struct tunnel_call *call, struct buf *head, struct tunnel_body body);
/* Returns true if the kernel has accepted everything that was sent. */
bool tunnel_is_drained(const struct tunnel *t);
/* Stops or resumes the response. Up to 1 MiB of it may still arrive. */
void tunnel_pause(struct tunnel_call *call, bool pause);

#endif
