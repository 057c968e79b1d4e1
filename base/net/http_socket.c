#include "base/net/http_socket.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/encoding.h"
#include "base/list.h"
#include "base/net/http_address.h"
#include "base/net/keepalive.h"
#include "base/net/localhost.h"
#include "base/net/tcp_progress.h"

enum { CONNECT_MS = 10000, HEAD_MAX = 16384, IDLE_MS = 1000 };

/* Returns @limit_ms, or the time until the deadline of @to if that is shorter. */
static int socket_limit_ms(const struct http_target *to, int limit_ms)
{
    if (to->deadline_ms == 0) {
        return limit_ms;
    }
    const uint64_t now_ms = clock_mono_ms();
    const uint64_t left_ms = to->deadline_ms > now_ms ? to->deadline_ms - now_ms : 0;
    return left_ms < (uint64_t)limit_ms ? (int)left_ms : limit_ms;
}

/* Connect within @limit_ms. Returns 0 or the errno value of the failure. */
static int connect_in_time(int fd, const struct addrinfo *a, int limit_ms)
{
    if (connect(fd, a->ai_addr, a->ai_addrlen) == 0) {
        return 0;
    }
    if (errno != EINPROGRESS) {
        return errno;
    }
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    int n;
    do {
        n = poll(&p, 1, limit_ms);
    } while (n < 0 && errno == EINTR);
    if (n <= 0) {
        return n == 0 ? ETIMEDOUT : errno;
    }
    int why = 0;
    socklen_t len = sizeof why;
    return getsockopt(fd, SOL_SOCKET, SO_ERROR, &why, &len) == 0 ? why : errno;
}

static int dial_one(const struct addrinfo *a, int limit_ms, int *out)
{
    int fd = socket(a->ai_family, a->ai_socktype | SOCK_CLOEXEC | SOCK_NONBLOCK, a->ai_protocol);
    if (fd < 0) {
        return errno;
    }
    int why = connect_in_time(fd, a, limit_ms);
    int flags = fcntl(fd, F_GETFL);
    if (why == 0 && (flags < 0 || fcntl(fd, F_SETFL, flags & ~O_NONBLOCK) != 0)) {
        why = errno;
    }
    if (why != 0) {
        (void)close(fd); /* never used */
        return why;
    }
    *out = fd;
    return 0;
}

/* Go's spelling of the usual failures, which scripts look for. */
static const char *dial_text(int why)
{
    switch (why) {
        case ECONNREFUSED:
            return "connect: connection refused";
        case ETIMEDOUT:
            return "i/o timeout";
        case EHOSTUNREACH:
            return "connect: no route to host";
        case ENETUNREACH:
            return "connect: network is unreachable";
        default:
            return strerror(why);
    }
}

static void socket_format_ip(const struct addrinfo *a, char ip[HTTP_IP_SIZE])
{
    if (getnameinfo(a->ai_addr, a->ai_addrlen, ip, HTTP_IP_SIZE, NULL, 0, NI_NUMERICHOST) != 0) {
        ip[0] = '\0';
    }
}

unsigned http_socket_resolve(const char *host, char (*ips)[HTTP_IP_SIZE], unsigned max)
{
    const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    unsigned n = 0;
    if (host[0] == '/' || getaddrinfo(localhost_fallback(host), NULL, &hints, &list) != 0) {
        return 0;
    }
    for (const struct addrinfo *a = list; a != NULL && n < max; a = a->ai_next) {
        socket_format_ip(a, ips[n]);
        n += a->ai_family == list->ai_family && (n == 0 || strcmp(ips[n], ips[n - 1]) != 0);
    }
    freeaddrinfo(list);
    return n;
}

/* Connects to the preferred address of @list, or to one of the others. Returns 0 or an errno
 * value, which is @why if there is no such address. */
static int dial_among(struct http_socket *s,
                      const struct addrinfo *list,
                      bool preferred,
                      int limit_ms,
                      int why)
{
    for (const struct addrinfo *a = list; a != NULL && why != 0; a = a->ai_next) {
        char ip[HTTP_IP_SIZE];
        socket_format_ip(a, ip);
        if (why == ETIMEDOUT && socket_limit_ms(&s->target, limit_ms) == 0) {
            break; /* the next request starts with this address */
        }
        if (preferred == (s->target.ip != NULL && strcmp(ip, s->target.ip) == 0)) {
            memcpy(s->ip, ip, sizeof s->ip);
            why = dial_one(a, socket_limit_ms(&s->target, limit_ms), &s->fd);
        }
    }
    s->silent = why == ETIMEDOUT || why == EHOSTUNREACH || why == ENETUNREACH;
    return why;
}

static int dial(struct http_socket *s,
                const char *host,
                const char *port,
                int limit_ms,
                struct errmsg *e)
{
    const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    int rc = getaddrinfo(localhost_fallback(host), port, &hints, &list);
    if (rc != 0 && strcasecmp(host, "localhost") == 0) { /* RFC 6761 6.3: whoever knows it or not */
        rc = getaddrinfo("127.0.0.1", port, &hints, &list);
    }
    if (rc != 0) {
        return err_set(e, E_CONN, "dial tcp: lookup %s: %s", host,
                       rc == EAI_NONAME ? "no such host" : gai_strerror(rc));
    }
    int why = dial_among(s, list, true, limit_ms, ECONNREFUSED);
    if (!s->silent) {
        why = dial_among(s, list, false, limit_ms, why);
    }
    freeaddrinfo(list);
    if (why == 0) {
        return 0;
    }
    return strchr(host, ':') != NULL
               ? err_set(e, E_CONN, "dial tcp [%s]:%s: %s", host, port, dial_text(why))
               : err_set(e, E_CONN, "dial tcp %s:%s: %s", host, port, dial_text(why));
}

static int dial_unix(const char *path, int *fd, struct errmsg *e)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    (void)snprintf(to.sun_path, sizeof to.sun_path, "%s", path); /* its length was looked at */
    const struct addrinfo a = {.ai_family = AF_UNIX,
                               .ai_socktype = SOCK_STREAM,
                               .ai_addr = (struct sockaddr *)&to,
                               .ai_addrlen = sizeof to};
    int why = dial_one(&a, CONNECT_MS, fd);
    return why == 0 ? 0
                    : err_set(e, E_CONN, "dial unix %s: connect: %s", path,
                              why == ECONNREFUSED ? "connection refused" : strerror(why));
}

/* ---- bytes ---- */

static int socket_fail(struct http_socket *s, const char *operation, int why, struct errmsg *e)
{
    s->is_dropped = why == ETIMEDOUT;
    return err_set(e, E_CONN, "%s tcp: %s", operation,
                   s->is_dropped ? "the connection stopped making progress" : strerror(why));
}

/* Waits until @s is ready for @events, which is POLLIN or POLLOUT. */
static int socket_await(struct http_socket *s, short events, struct errmsg *e)
{
    const struct http_target *to = &s->target;
    const char *operation = events == POLLIN ? "read" : "write";
    const uint64_t since_ms = clock_mono_ms();
    struct pollfd p[2] = {{.fd = s->fd, .events = events}, {.fd = -1}};
    if (to->yield_to != NULL) {
        p[1] = (struct pollfd){.fd = to->yield_to->fd, .events = to->yield_to->events};
    }
    s->events = events;
    struct tcp_progress progress = {0};
    int rc = 0;
    while (rc == 0) {
        const int n = poll(p, 2, socket_limit_ms(to, to->idle_ms > 0 ? to->idle_ms : IDLE_MS));
        if (n > 0) {
            return p[0].revents != 0 ? 0 : err_set(e, E_CANCELED, "%s", err_text(E_CANCELED));
        }
        if (n < 0 && errno != EINTR) {
            return err_set(e, E_CONN, "%s tcp: %s", operation, strerror(errno));
        }
        if (to->progress_s > 0 && clock_mono_ms() - since_ms >= (uint64_t)to->progress_s * 1000) {
            rc = err_set(e, E_CONN, "%s tcp: i/o timeout", operation);
        } else if (socket_limit_ms(to, IDLE_MS) == 0) {
            rc = err_set(e, E_TIMEOUT, "%s", err_text(E_TIMEOUT));
        } else if (to->detects_drop &&
                   tcp_progress_has_stalled(&progress, s->fd, clock_mono_ms())) {
            return socket_fail(s, operation, ETIMEDOUT, e);
        } else if (n == 0 && to->on_idle != NULL) {
            rc = to->on_idle(to->arg, since_ms, e);
        }
    }
    s->silent = true;
    return rc;
}

static int send_all(struct tls_pipe *p, struct slice s, struct errmsg *e)
{
    struct http_socket *to = container_of(p, struct http_socket, pipe);
    int rc = 0;
    while (rc == 0 && s.len > 0) {
        const ssize_t n = send(to->fd, s.p, s.len, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (n >= 0) {
            s = slice_from(s, (size_t)n);
        } else if (errno == EAGAIN || errno == EINTR) {
            rc = socket_await(to, POLLOUT, e);
        } else {
            rc = socket_fail(to, "write", errno, e);
        }
    }
    return rc;
}

static int receive_some(struct tls_pipe *p, char *to, size_t size, struct errmsg *e)
{
    struct http_socket *from = container_of(p, struct http_socket, pipe);
    int rc = 0;
    while (rc == 0) {
        const ssize_t n = recv(from->fd, to, size, MSG_DONTWAIT);
        if (n >= 0) {
            return (int)n;
        }
        const int why = from->is_dropped ? ETIMEDOUT : errno;
        rc = (why == EAGAIN || why == EINTR) && !from->silent ? socket_await(from, POLLIN, e)
                                                              : socket_fail(from, "read", why, e);
    }
    return rc;
}

/* ---- a proxy between ---- */

void http_add_proxy_user(struct buf *out, const struct url *proxy)
{
    struct buf user = BUF_INIT;
    percent_decode(&user, proxy->userinfo);
    if (user.len > 0) {
        http_add_basic(out, "Proxy-Authorization", buf_slice(&user));
    }
    out->failed = out->failed || user.failed;
    buf_fini(&user);
}

static int dial_proxy(struct http_socket *s,
                      const struct url *proxy,
                      int limit_ms,
                      struct errmsg *e)
{
    char host[URL_HOST_MAX + 1];
    char port[8];
    memcpy(host, proxy->host.p, proxy->host.len); /* url_parse() keeps to that length */
    host[proxy->host.len] = '\0';
    (void)snprintf(port, sizeof port, "%u", (unsigned)proxy->port); /* fits */
    int rc = dial(s, host, port, limit_ms, e);
    s->ip[0] = '\0';
    if (rc != 0) {
        err_prefix(e, "proxyconnect tcp");
    }
    return rc;
}

/* The first line of the proxy's answer, whose head is read to its end, byte by byte: what follows
 * is not ours. */
static int read_head(struct http_socket *s, char line[128], struct errmsg *e)
{
    static const char end[] = "\r\n\r\n";
    size_t matched = 0;
    size_t len = 0;
    for (size_t n = 0; matched < sizeof end - 1; n++) {
        char c;
        int rc = n < HEAD_MAX ? receive_some(&s->pipe, &c, 1, e) : 0;
        if (rc <= 0) {
            return rc < 0 ? rc : err_set(e, E_PROTO, "the proxy's response is not HTTP");
        }
        bool first = matched == 0 && len < 127 && memchr(line, '\r', len) == NULL;
        matched = c == end[matched] ? matched + 1 : c == '\r' ? 1 : 0;
        if (first) {
            line[len++] = c;
        }
    }
    len -= len > 0 && line[len - 1] == '\r';
    line[len] = '\0';
    return 0;
}

/* Ask the proxy for a way to where TLS begins. */
static int open_tunnel(struct http_socket *s, const struct http_target *to, struct errmsg *e)
{
    struct buf b = BUF_INIT;
    char line[128];
    bool v6 = strchr(to->host, ':') != NULL;
    const char *open = v6 ? "[" : "";
    const char *close = v6 ? "]" : "";
    buf_printf(&b, "CONNECT %s%s%s:%s HTTP/1.1\r\nHost: %s%s%s:%s\r\n", open, to->host, close,
               to->port, open, to->host, close, to->port);
    http_add_proxy_user(&b, to->proxy);
    buf_add_str(&b, "\r\n");
    int rc = buf_ok(&b) ? send_all(&s->pipe, buf_slice(&b), e)
                        : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&b);
    rc = rc == 0 ? read_head(s, line, e) : rc;
    if (rc == 0 && (strncmp(line, "HTTP/1.", 7) != 0 || strncmp(line + 8, " 2", 2) != 0)) {
        return err_set(e, E_CONN, "the proxy rejected the connection: %s", line);
    }
    return rc;
}

/* ---- its life ---- */

static int shake_hands(struct http_socket *s, const struct http_target *to, struct errmsg *e)
{
    bool named = to->tls_name != NULL && to->tls_name[0] != '\0';
    int rc = tls_new(&s->pipe.tls, to->tls, TLS_CLIENT, named ? to->tls_name : to->host);
    return rc == 0 ? tls_pipe_shake(&s->pipe, e) : err_set(e, rc, "tls: %s", err_text(rc));
}

int http_socket_open(struct http_socket *s, const struct http_target *to, struct errmsg *e)
{
    *s = (struct http_socket){
        .fd = -1, .pipe = {.send = send_all, .receive = receive_some}, .target = *to};
    const bool hurried = to->progress_s > 0 && to->progress_s < CONNECT_MS / 1000;
    const int limit_ms = to->connect_s > 0 ? to->connect_s * 1000
                         : hurried         ? to->progress_s * 1000
                                           : CONNECT_MS;
    int rc = to->proxy != NULL    ? dial_proxy(s, to->proxy, limit_ms, e)
             : to->host[0] == '/' ? dial_unix(to->host, &s->fd, e)
                                  : dial(s, to->host, to->port, limit_ms, e);
    if (rc == 0) {
        keepalive_set(s->fd); /* who waits for long hears of a machine that has gone */
    }
    rc = rc == 0 && to->proxy != NULL && to->tls != NULL ? open_tunnel(s, to, e) : rc;
    rc = rc == 0 && to->tls != NULL ? shake_hands(s, to, e) : rc;
    if (rc != 0) {
        rc = rc == E_CONN && s->silent && socket_limit_ms(to, IDLE_MS) == 0 ? E_TIMEOUT : rc;
        http_socket_close(s);
    }
    return rc;
}

void http_socket_close(struct http_socket *s)
{
    if (s->fd >= 0) {
        (void)close(s->fd); /* all is read or given up */
        s->fd = -1;
    }
    tls_pipe_fini(&s->pipe);
}
