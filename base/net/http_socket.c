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

#include "base/encoding.h"
#include "base/list.h"
#include "base/net/http_address.h"
#include "base/net/keepalive.h"

enum { CONNECT_MS = 10000, HEAD_MAX = 16384, IDLE_MS = 1000 };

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

static int dial(const char *host, const char *port, int limit_ms, int *fd, struct errmsg *e)
{
    const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    int rc = getaddrinfo(host, port, &hints, &list);
    if (rc != 0 && strcasecmp(host, "localhost") == 0) { /* RFC 6761 6.3: whoever knows it or not */
        rc = getaddrinfo("127.0.0.1", port, &hints, &list);
    }
    if (rc != 0) {
        return err_set(e, E_CONN, "dial tcp: lookup %s: %s", host,
                       rc == EAI_NONAME ? "no such host" : gai_strerror(rc));
    }
    int why = ECONNREFUSED;
    for (const struct addrinfo *a = list; a != NULL; a = a->ai_next) {
        why = dial_one(a, limit_ms, fd);
        if (why == 0) {
            break;
        }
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

static int limit_time(int fd, int seconds, struct errmsg *e)
{
    const struct timeval t = {.tv_sec = seconds};
    bool ok = setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &t, sizeof t) == 0 &&
              setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &t, sizeof t) == 0;
    return ok ? 0 : err_set(e, E_IO, "setsockopt: %s", strerror(errno));
}

/* ---- bytes ---- */

static int send_all(struct tls_pipe *p, struct slice s, struct errmsg *e)
{
    const struct http_socket *to = container_of(p, struct http_socket, pipe);
    while (s.len > 0) {
        ssize_t n = send(to->fd, s.p, s.len, MSG_NOSIGNAL);
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n < 0) {
            return err_set(e, E_CONN, "write tcp: %s", strerror(errno));
        }
        s.p += n;
        s.len -= (size_t)n;
    }
    return 0;
}

static void wait_idle(const struct http_socket *from)
{
    struct pollfd p = {.fd = from->fd, .events = POLLIN};
    while (poll(&p, 1, IDLE_MS) == 0) {
        from->idle(from->idle_arg);
    }
}

static int receive_some(struct tls_pipe *p, char *to, size_t size, struct errmsg *e)
{
    const struct http_socket *from = container_of(p, struct http_socket, pipe);
    ssize_t n;
    if (from->idle != NULL) {
        wait_idle(from);
    }
    do {
        n = recv(from->fd, to, size, 0);
    } while (n < 0 && errno == EINTR);
    if (n < 0) {
        bool slow = errno == EAGAIN || errno == EWOULDBLOCK;
        return err_set(e, E_CONN, "read tcp: %s", slow ? "i/o timeout" : strerror(errno));
    }
    return (int)n;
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

static int dial_proxy(const struct url *proxy, int limit_ms, int *fd, struct errmsg *e)
{
    char host[URL_HOST_MAX + 1];
    char port[8];
    memcpy(host, proxy->host.p, proxy->host.len); /* url_parse() keeps to that length */
    host[proxy->host.len] = '\0';
    (void)snprintf(port, sizeof port, "%u", (unsigned)proxy->port); /* fits */
    int rc = dial(host, port, limit_ms, fd, e);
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
    *s = (struct http_socket){.fd = -1, .pipe = {.send = send_all, .receive = receive_some}};
    const bool hurried = to->progress_s > 0 && to->progress_s < CONNECT_MS / 1000;
    const int limit_ms = hurried ? to->progress_s * 1000 : CONNECT_MS;
    int rc = to->proxy != NULL    ? dial_proxy(to->proxy, limit_ms, &s->fd, e)
             : to->host[0] == '/' ? dial_unix(to->host, &s->fd, e)
                                  : dial(to->host, to->port, limit_ms, &s->fd, e);
    rc = rc == 0 ? limit_time(s->fd, to->progress_s, e) : rc;
    if (rc == 0) {
        keepalive_set(s->fd); /* who waits for long hears of a machine that has gone */
    }
    rc = rc == 0 && to->proxy != NULL && to->tls != NULL ? open_tunnel(s, to, e) : rc;
    rc = rc == 0 && to->tls != NULL ? shake_hands(s, to, e) : rc;
    if (rc != 0) {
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
