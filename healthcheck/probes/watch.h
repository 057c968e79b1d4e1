/* A watched connection: the connection of a successful probe, kept open to notice its end.
 *
 * It carries no further request. On HTTP/2, it responds to pings and settings. It ends when the
 * target closes it, sends GOAWAY, or sends anything on HTTP/1. With a host timeout, it also ends
 * when the host has acknowledged no TCP keepalive probe for that long. Probe thread only. */
#ifndef HEALTHCHECK_PROBES_WATCH_H_
#define HEALTHCHECK_PROBES_WATCH_H_

#include <nghttp2/nghttp2.h>

#include "healthcheck/probes/socket_uv.h"

enum { HC_WATCH_INPUT_MAX = 64 * 1024 }; /* more bytes from the target end the connection */

struct hc_watch;

/* Takes over @socket and @session, which is NULL on HTTP/1. @unread are the bytes that were
 * received and not yet decrypted. Returns NULL, after closing both, if the connection has ended,
 * the limit is reached, or memory is exhausted. */
struct hc_watch *hc_watch_new(struct hc_socket *socket,
                              nghttp2_session *session,
                              struct slice unread);

/* Calls @on_end later, when the connection has ended. The callback must close the watch. */
void hc_watch_start(struct hc_watch *watch, void (*on_end)(void *arg), void *arg);

/* Returns the address of the target if the connection has ended by the host timeout, or NULL. */
const union hc_addr *hc_watch_silent_address(const struct hc_watch *watch);

/* Returns true if the host may be lost, because it has sent nothing for @age_ns. Unless
 * @is_patient, a keepalive probe must also be unanswered. Always false without a host timeout. */
bool hc_watch_may_be_silent(const struct hc_watch *watch, uint64_t age_ns, bool is_patient);

struct hc_watched_host {
    struct ip ip;
    bool is_silent; /* it has not responded to a keepalive probe */
};

/* Appends a struct hc_watched_host for each watch of @loop. */
void hc_watches_list(const struct hc_loop *loop, struct buf *hosts);

/* Closes and frees @watch, which may be NULL. */
void hc_watch_close(struct hc_watch *watch);

#endif
