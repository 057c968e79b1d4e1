/* A client agent's end of an HTTP tunnel: a byte stream with optional TLS.
 *
 * It knows nothing about HTTP. No event runs inside a call, and none runs after tunnel_close(). */
#ifndef API_HTTP_FORWARD_TUNNEL_UV_H_
#define API_HTTP_FORWARD_TUNNEL_UV_H_

#include "api/http/loop.h"

struct tunnel_pool;

/* Each event may close the tunnel. */
struct tunnel_events {
    /* @bytes is valid during the call. */
    void (*data)(void *owner, struct slice bytes);
    /* The kernel has accepted everything that was written. */
    void (*drained)(void *owner);
    /* The connection has ended. The owner must still close the tunnel. */
    void (*failed)(void *owner);
};

struct tunnel {
    /* For the pool. */
    struct tunnel_pool *pool;
    struct list link;
    uint64_t generation;
    uint64_t idle_since_ms;
    /* Private. */
    uv_tcp_t tcp;
    struct api_loop *loop;
    struct tls *tls;
    const struct tunnel_events *events;
    void *owner;
    unsigned n_writes;
    bool paused;
};

/* Takes ownership of @fd and @tls, also on failure, when it returns NULL. @tls may be NULL. Call
 * tunnel_own() before the loop runs again. */
struct tunnel *tunnel_new(struct api_loop *a, int fd, struct tls *tls);
void tunnel_own(struct tunnel *t, const struct tunnel_events *events, void *owner);
/* Closes the tunnel. The loop does not stop before the memory is freed. */
void tunnel_close(struct tunnel *t);

/* Sends the content of @bytes, which is empty afterwards. An error causes the `failed` event. */
void tunnel_write(struct tunnel *t, struct buf *bytes);
/* Returns true if no write is pending. */
bool tunnel_is_drained(const struct tunnel *t);
/* Stops or resumes reading. */
void tunnel_pause(struct tunnel *t, bool pause);
/* Returns true if the server has neither closed the idle tunnel nor sent anything on it. */
bool tunnel_is_quiet(const struct tunnel *t);

#endif
