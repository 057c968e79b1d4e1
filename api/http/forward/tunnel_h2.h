/* The HTTP/2 client of a shared tunnel. It does no I/O, and runs no event.
 *
 * Each function may append frames to `out` and calls to `ready`. The owner empties both. */
#ifndef API_HTTP_FORWARD_TUNNEL_H2_H_
#define API_HTTP_FORWARD_TUNNEL_H2_H_

#include "api/http/conn/window_h2.h"
#include "api/http/forward/tunnel_call.h"

struct tunnel_h2 {
    struct buf out;
    struct list ready;  /* calls that have failed, or have received more of their response */
    unsigned n_streams; /* includes abandoned writes */
    bool is_broken;     /* the connection must be closed */
    uint64_t encoded;   /* bytes that were added to `out` */
    uint64_t confirmed; /* those of them before the last request or PING that has had a response */
    /* Private. */
    nghttp2_session *session;
    struct h2_window window;
    struct buf fields;
};

/* Returns NULL without memory. */
struct tunnel_h2 *tunnel_h2_new(void);
/* All calls must have been removed. NULL is allowed. */
void tunnel_h2_free(struct tunnel_h2 *h2);

/* Returns true if the server accepts another stream. */
bool tunnel_h2_accepts(const struct tunnel_h2 *h2);
/* Starts @call. @head has the syntax of HTTP/1.1, and is modified. @body is borrowed until the call
 * is removed. */
void tunnel_h2_submit(struct tunnel_h2 *h2,
                      struct tunnel_call *call,
                      struct buf *head,
                      struct slice body);
/* Asks the server for a response that needs no handler. */
void tunnel_h2_ping(struct tunnel_h2 *h2);
/* Processes @bytes from the server. */
void tunnel_h2_receive(struct tunnel_h2 *h2, struct slice bytes, uint64_t now_ms);
/* Stops or resumes the response of @call. The server still sends the rest of its window. */
void tunnel_h2_pause(struct tunnel_h2 *h2, struct tunnel_call *call, bool pause);
/* Removes a submitted call. An unfinished read is canceled, and an unfinished write continues. */
void tunnel_h2_remove(struct tunnel_h2 *h2, struct tunnel_call *call);

#endif
