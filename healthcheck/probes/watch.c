/* An idle connection has room in its send buffer for the few responses that HTTP/2 needs. A watch
 * therefore buffers no output, and ends if a write is incomplete. */
#include "healthcheck/probes/watch.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/net/keepalive.h"
#include "base/net/tcp_activity.h"

/* The first keepalive probe is sent after 1 s, and its response is overdue after this silence. */
enum { KEEPALIVE_OVERDUE_MS = 1500 };
enum { CLOCK_TICK_MS = 10 }; /* the precision of the kernel's times */

struct hc_watch {
    struct list link; /* in loop->watches */
    struct hc_socket *socket;
    nghttp2_session *session; /* NULL: HTTP/1 */
    size_t n_received;
    bool is_silent;            /* the kernel has given up on the host */
    void (*on_end)(void *arg); /* NULL: not started */
    void *arg;
};

/* Each of the next functions returns false if the connection has ended. */

static bool watch_take_plaintext(struct hc_watch *watch, struct slice data)
{
    return data.len == 0 ||
           (watch->session != NULL &&
            nghttp2_session_mem_recv(watch->session, (const uint8_t *)data.p, data.len) >= 0);
}

static bool watch_decrypt(struct hc_watch *watch, struct slice data, struct buf *out)
{
    char *plain = watch->socket->loop->plain;
    struct errmsg error;
    int n;
    while ((n = tls_read(watch->socket->tls, &data, plain, HC_PLAIN_SIZE, out, &error)) > 0) {
        if (!watch_take_plaintext(watch, slice_of(plain, (size_t)n))) {
            return false;
        }
    }
    return n == E_AGAIN;
}

/* Appends the pending frames of the session to @out. */
static bool watch_add_frames(struct hc_watch *watch, struct buf *out)
{
    const uint8_t *bytes;
    ssize_t n;
    while ((n = nghttp2_session_mem_send(watch->session, &bytes)) > 0) {
        const struct slice frames = slice_of((const char *)bytes, (size_t)n);
        if (watch->socket->tls == NULL) {
            buf_add_slice(out, frames);
        } else if (tls_write(watch->socket->tls, frames, out) != 0) {
            return false;
        }
    }
    return n == 0 && nghttp2_session_want_read(watch->session) != 0;
}

static bool watch_take_input(struct hc_watch *watch, struct slice data)
{
    struct buf out = BUF_INIT;
    watch->n_received += data.len;
    const bool is_open =
        watch->n_received <= HC_WATCH_INPUT_MAX &&
        (watch->socket->tls == NULL ? watch_take_plaintext(watch, data)
                                    : watch_decrypt(watch, data, &out)) &&
        (watch->session == NULL || watch_add_frames(watch, &out)) && buf_ok(&out) &&
        (out.len == 0 || send(watch->socket->fd, out.p, out.len, MSG_NOSIGNAL) == (ssize_t)out.len);
    buf_fini(&out);
    return is_open;
}

static bool watch_receive(struct hc_watch *watch)
{
    char *bytes = watch->socket->loop->read;
    const ssize_t n = recv(watch->socket->fd, bytes, HC_READ_SIZE, 0);
    /* After an ICMP message, the kernel reports that error instead of the timeout. */
    watch->is_silent = n < 0 && (errno == ETIMEDOUT || errno == EHOSTUNREACH ||
                                 errno == ENETUNREACH || errno == EHOSTDOWN);
    return n > 0 ? watch_take_input(watch, slice_of(bytes, (size_t)n)) : n < 0 && errno == EAGAIN;
}

static void on_watch_ready(void *user, int events)
{
    (void)events;
    struct hc_watch *watch = user;
    if (watch->on_end == NULL) {
        return; /* the socket stays readable, so the event is repeated after the start */
    }
    if (watch_receive(watch)) {
        hc_socket_watch(watch->socket, UV_READABLE); /* a pending error has stopped the polling */
    } else {
        watch->on_end(watch->arg);
    }
}

struct hc_watch *hc_watch_new(struct hc_socket *socket,
                              nghttp2_session *session,
                              struct slice unread)
{
    struct hc_loop *loop = socket->loop;
    const bool has_room =
        loop->n_watches < loop->watches_max && (unsigned)socket->fd < loop->files_max;
    struct hc_watch *watch = has_room ? malloc(sizeof *watch) : NULL;
    if (watch == NULL) {
        nghttp2_session_del(session);
        hc_socket_close(socket);
        return NULL;
    }
    *watch = (struct hc_watch){.socket = socket, .session = session};
    loop->n_watches++;
    list_init(&watch->link);
    list_push(&loop->watches, &watch->link);
    if (loop->host_timeout_s > 0) {
        keepalive_set_times(
            socket->fd,
            (struct keepalive){.idle_s = 1, .interval_s = 1, .count = loop->host_timeout_s - 1});
    }
    socket->ready = on_watch_ready;
    socket->user = watch;
    if (session != NULL) {
        nghttp2_session_set_user_data(session, NULL); /* its callbacks ignore further frames */
    }
    if (!watch_take_input(watch, unread)) {
        hc_watch_close(watch);
        return NULL;
    }
    return watch;
}

void hc_watch_start(struct hc_watch *watch, void (*on_end)(void *arg), void *arg)
{
    watch->on_end = on_end;
    watch->arg = arg;
    hc_socket_watch(watch->socket, UV_READABLE);
}

const union hc_addr *hc_watch_silent_address(const struct hc_watch *watch)
{
    return watch->is_silent && watch->socket->loop->host_timeout_s > 0 ? &watch->socket->to : NULL;
}

bool hc_watch_may_be_silent(const struct hc_watch *watch, uint64_t age_ns, bool is_patient)
{
    struct tcp_activity activity;
    return watch->socket->loop->host_timeout_s > 0 &&
           tcp_activity_read(watch->socket->fd, &activity) &&
           activity.silent_ms + CLOCK_TICK_MS >= age_ns / 1000000 &&
           (is_patient || activity.probes > 0);
}

void hc_watches_list(const struct hc_loop *loop, struct buf *hosts)
{
    for (struct list *link = loop->watches.next; link != &loop->watches; link = link->next) {
        const struct hc_watch *watch = container_of(link, struct hc_watch, link);
        const struct hc_watched_host host = {
            .ip = sockaddr_ip(&watch->socket->to),
            .is_silent =
                hc_watch_may_be_silent(watch, KEEPALIVE_OVERDUE_MS * (uint64_t)1000000, false)};
        buf_add(hosts, &host, sizeof host);
    }
}

void hc_watch_close(struct hc_watch *watch)
{
    if (watch != NULL) {
        watch->socket->loop->n_watches--;
        list_remove(&watch->link);
        nghttp2_session_del(watch->session);
        hc_socket_close(watch->socket);
        free(watch);
    }
}
