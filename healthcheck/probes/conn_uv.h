/* One client connection: look the name up, connect, open a proxy's tunnel and TLS where wanted,
 * then carry bytes both ways; all before one deadline.
 *
 * Owns its socket, until hc_conn_keep() gives it to a watch.
 * Tries the addresses of a name in turn. Errors come as text in Go's words, since they become the
 * output of checks. Probe thread only. Used inside this folder only.
 *
 * Invariants: after hc_conn_start() come at most one on_open, any number of on_data between it and
 * the end, and at most one on_end; after on_end or hc_conn_close() none of them. */
#ifndef HEALTHCHECK_CONN_UV_H_
#define HEALTHCHECK_CONN_UV_H_

#include <stdbool.h>
#include <uv.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/net/url.h"
#include "healthcheck/probes/cause.h"
#include "healthcheck/probes/loop_uv.h"
#include "healthcheck/probes/resolve_uv.h"
#include "healthcheck/probes/socket_uv.h"
#include "healthcheck/probes/watch.h"

enum {
    HC_CONN_OUT_MAX = 8 * 1024 * 1024, /* bytes that may wait to be sent */
    HC_CONN_KEEP = 64 * 1024,          /* a buffer above this is not kept for the next connection */
    HC_CONN_HEAD_MAX = 16 * 1024       /* bytes of a proxy's answer to CONNECT */
};

struct hc_tls_options {
    struct slice name; /* host name or IP address to verify, and for SNI; at most URL_HOST_MAX */
    bool skip_verify;
    const char *alpn; /* what we speak, for tls_offer(); NULL: nothing is said */
};

struct hc_conn_options {
    struct slice host; /* name or address; at most URL_HOST_MAX; borrowed until it is closed */
    struct slice zone; /* the IPv6 zone of @host, or empty; borrowed for the call */
    uint16_t port;
    bool use_tls;
    struct hc_tls_options tls; /* its name is borrowed until the connection is closed */
    uint64_t deadline_ns;      /* on hc_loop_now()'s clock */
    /* The CONNECT request, as a whole, for the proxy at @host; empty: there is no proxy. Copied. */
    struct slice tunnel;
};

struct hc_conn {
    /* The caller's: set them before hc_conn_start(). Each may close the connection. */
    void (*on_open)(struct hc_conn *c);
    void (*on_data)(struct hc_conn *c, struct slice data);
    /* It is over by itself: E_EOF (the peer closed), E_TIMEOUT, E_CONN, E_NOTFOUND (name),
     * E_PROTO or E_DENIED (TLS), E_NOMEM, E_FULL. `error` says why. Still to be closed. */
    void (*on_end)(struct hc_conn *c, int status);
    struct errmsg error;
    enum hc_cause cause; /* of the end; set before on_end */
    bool was_dropped;    /* the peer has refused, reset or closed it; set before on_end */
    uint64_t connected_ns; /* when the TCP connection opened; 0: it has not */
    /* Private. */
    struct hc_loop *loop;
    enum hc_conn_state {
        HC_CONN_CLOSED,
        HC_CONN_RESOLVING,
        HC_CONN_CONNECTING,
        HC_CONN_TUNNEL, /* CONNECT was sent to the proxy */
        HC_CONN_HANDSHAKE,
        HC_CONN_OPEN,
        HC_CONN_ENDED, /* on_end was called */
        HC_CONN_CLOSING
    } state;
    struct hc_socket *socket; /* NULL: none */
    struct slice host;
    bool use_tls;
    int pending; /* the end to report when the timer fires; 0 = the timer is a deadline */
    uint64_t deadline_ns;
    uint64_t lost_mark; /* for hc_schedule_owed() */
    struct hc_timer timer;
    struct hc_lookup lookup;
    struct hc_addrs addrs;
    unsigned next_addr;
    bool haste;   /* each address gets a moment only */
    bool gave_up; /* one of them had no more time */
    bool refused; /* one of them refused the connection, or the peer reset it */
    struct hc_tls_options tls_options;
    struct slice unread; /* during on_data: the received bytes that are not yet decrypted */
    struct buf out;  /* what the socket did not take yet */
    struct buf head; /* CONNECT, then the answer to it */
    void (*closed)(struct hc_conn *c);
};

/* Prepare the memory, once. */
void hc_conn_init(struct hc_conn *c, struct hc_loop *loop);
/* Free what is kept between connections. The connection must be closed. */
void hc_conn_fini(struct hc_conn *c);

/* Begin. Every failure comes through on_end, later. The connection must be closed. */
void hc_conn_start(struct hc_conn *c, const struct hc_conn_options *options);
/* Send @s (copied). Only when open; failures come through on_end. */
void hc_conn_write(struct hc_conn *c, struct slice s);
/* Signals to the peer of an open connection that no more bytes follow, unless some are unsent. */
void hc_conn_end_output(struct hc_conn *c);
/* Close in any state; @closed follows later, never inside this call. While closing already, @closed
 * replaces the callback given before. */
void hc_conn_close(struct hc_conn *c, void (*closed)(struct hc_conn *c));
/* Moves the socket of an open connection to a watch, and takes over @session, which may be NULL.
 * Call it in on_data, and then close the connection. Returns NULL if the socket cannot be watched.
 */
struct hc_watch *hc_conn_keep(struct hc_conn *c, nghttp2_session *session);
/* True when TLS is on and the peer chose HTTP/2. */
bool hc_conn_is_h2(const struct hc_conn *c);

/* Go's words for a libuv error into @out: "connection refused". */
void hc_conn_errno_text(char *out, size_t size, int uv_error);

#endif
