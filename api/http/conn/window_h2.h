/* The connection window at each end of a shared tunnel, which grows with the speed of the link.
 *
 * TCP alone fills the queue of a slow router with several seconds of data. The control connection
 * would then appear dead. This window allows less than one second. It never shrinks. */
#ifndef API_HTTP_CONN_WINDOW_H2_H_
#define API_HTTP_CONN_WINDOW_H2_H_

#include <nghttp2/nghttp2.h>

enum { H2_TUNNEL_WINDOW_MIN = 16 * 1024 }; /* the owner starts the session with it */

/* The owner zeroes it. */
struct h2_window {
    uint64_t period_end_ms;
    size_t received; /* bytes in that period */
};

/* Counts @size bytes that have arrived on the connection, and enlarges the window if necessary. */
void h2_window_adapt(struct h2_window *window,
                     nghttp2_session *session,
                     size_t size,
                     uint64_t now_ms);

#endif
