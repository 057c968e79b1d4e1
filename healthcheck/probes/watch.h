/* A watched connection: the connection of a successful probe, kept open to notice its end.
 *
 * It carries no further request. On HTTP/2, it responds to pings and settings. It ends when the
 * target closes it, sends GOAWAY, or sends anything on HTTP/1. Probe thread only. */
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

/* Closes and frees @watch, which may be NULL. */
void hc_watch_close(struct hc_watch *watch);

#endif
