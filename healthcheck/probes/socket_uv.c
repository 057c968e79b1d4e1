/* Our own descriptor, watched by a uv_poll. A TCP handle of libuv would do the same, but cannot go
 * from one owner to another, and its owner would have to wait a turn of the loop until it is
 * closed. */
#include "healthcheck/probes/socket_uv.h"

#include <assert.h>
#include <errno.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/list.h"

static void on_poll(uv_poll_t *handle, int status, int events)
{
    struct hc_socket *sock = container_of(handle, struct hc_socket, poll);
    if (status < 0) { /* an error waits in the socket: the user meets it there */
        events = sock->events;
        sock->events = 0; /* libuv has stopped watching */
    }
    if (sock->connected == EINPROGRESS) {
        socklen_t n = sizeof sock->connected;
        if (getsockopt(sock->fd, SOL_SOCKET, SO_ERROR, &sock->connected, &n) != 0) {
            sock->connected = errno;
        }
    }
    sock->ready(sock->user, events);
}

int hc_socket_open(struct hc_socket **out, struct hc_loop *loop, const union hc_addr *to)
{
    assert(owner_is_here(&loop->owner));
    struct hc_socket *sock = calloc(1, sizeof *sock);
    if (sock == NULL) {
        return -ENOMEM;
    }
    int rc;
    int one = 1;
    socklen_t n = to->any.sa_family == AF_INET6 ? sizeof to->v6 : sizeof to->v4;
    sock->loop = loop;
    sock->to = *to;
    sock->connected = EINPROGRESS;
    sock->fd = socket(to->any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (sock->fd < 0) {
        rc = -errno;
        goto err_after_alloc;
    }
    (void)setsockopt(sock->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one); /* only speed */
    if (connect(sock->fd, &to->any, n) != 0 && errno != EINPROGRESS) {
        rc = -errno;
        goto err_after_socket;
    }
    /* A connection to this host is usually complete already, which a second call reports. */
    if (connect(sock->fd, &to->any, n) == 0 || errno == EISCONN) {
        sock->connected = 0;
    } else if (errno != EALREADY) {
        rc = -errno;
        goto err_after_socket;
    }
    rc = uv_poll_init(&loop->uv, &sock->poll, sock->fd);
    if (rc != 0) {
        goto err_after_socket;
    }
    *out = sock;
    return 0;

err_after_socket:
    (void)close(sock->fd);
err_after_alloc:
    free(sock);
    return rc;
}

void hc_socket_watch(struct hc_socket *sock, int events)
{
    if (sock->events != events) {
        (void)uv_poll_start(&sock->poll, events, on_poll); /* fails only for a closing handle */
        sock->events = events;
    }
}

static void on_closed(uv_handle_t *handle)
{
    free(container_of(handle, struct hc_socket, poll));
}

void hc_socket_close(struct hc_socket *sock)
{
    if (sock == NULL) {
        return;
    }
    tls_conn_free(sock->tls);
    /* Stop the poll handle first, then close: libuv then takes the descriptor's number out of
     * epoll, and after close() that number may already be another socket's. */
    uv_close((uv_handle_t *)&sock->poll, on_closed);
    (void)close(sock->fd); /* nothing is lost with it */
}

void hc_socket_set_zone(union hc_addr *addr, struct slice zone)
{
    char name[IF_NAMESIZE] = "";
    if (addr->any.sa_family != AF_INET6 || zone.len == 0 || zone.len >= sizeof name) {
        return;
    }
    memcpy(name, zone.p, zone.len);
    addr->v6.sin6_scope_id = if_nametoindex(name);
    if (addr->v6.sin6_scope_id == 0 && zone.len < 10 && strspn(name, "0123456789") == zone.len) {
        addr->v6.sin6_scope_id = (uint32_t)strtoul(name, NULL, 10);
    }
}
