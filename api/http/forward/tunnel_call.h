/* One request and its response on a tunnel, in either version of HTTP. */
#ifndef API_HTTP_FORWARD_TUNNEL_CALL_H_
#define API_HTTP_FORWARD_TUNNEL_CALL_H_

#include "api/http/forward/forward_response.h"
#include "base/list.h"

struct tunnel;
struct tunnel_call;

/* Calls that wait for a tunnel are served in this order. */
enum tunnel_call_kind {
    TUNNEL_WRITE,
    TUNNEL_READ,
    TUNNEL_LARGE_WRITE,
    TUNNEL_TRANSFER, /* a snapshot or a request with a large head, which never shares its tunnel */
    TUNNEL_WATCH,    /* a blocking query or a feed */
    TUNNEL_KINDS
};

struct tunnel_call_events {
    /* The call has a tunnel. The owner must call tunnel_send(), and must not call the pool. */
    void (*granted)(struct tunnel_call *call);
    /* More of the response has arrived. The owner must release the call when it is complete. */
    void (*received)(struct tunnel_call *call);
    /* The kernel has accepted all bytes of an upload so far. */
    void (*drained)(struct tunnel_call *call);
    /* The owner must release the call. E_BUSY: the server has not processed the request. E_CONN: it
     * may have. E_PROTO: the response is malformed. */
    void (*failed)(struct tunnel_call *call, int status);
};

struct tunnel_call {
    /* The owner initializes these fields, and zeroes the others. */
    const struct tunnel_call_events *events;
    enum tunnel_call_kind kind;
    struct forward_response response;
    struct list link; /* in a queue of the pool, or in the calls of @tunnel */

    struct tunnel *tunnel; /* NULL before it is granted, and after it is released */
    /* With HTTP/2: */
    struct list ready_link;
    struct slice unsent;   /* of the request's body */
    size_t unacknowledged; /* bytes of the response that still occupy the stream's window */
    uint64_t position;     /* of the request in the output of the tunnel */
    int32_t stream_id;     /* 0: the stream is closed */
    int failure;
    bool paused;
};

#endif
