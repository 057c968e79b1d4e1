/*     connecting ──► (shaking hands) ──► sending ──► receiving ──► done
 *
 * While sending, an answer is read as well: a server may refuse a body that it has not read to the
 * end, and then that answer counts, not the broken pipe.
 *
 * With TLS `out` has what the session says, and the request waits in `unsent` until the server has
 * shown whose it is. */
#include "client/exchange.h"

#include <assert.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/net/keepalive.h"
#include "client/exit.h"

enum {
    CONNECT_MS = 2000,   /* and as long for shaking hands */
    PAUSE_MAX_MS = 3000, /* in a response that has exceeded its time limit */
    READ_SIZE = 16384,
    READS_MAX = 64, /* in one step */
};

static enum exchange_state failed(struct exchange *x, const char *doing, const char *why)
{
    (void)snprintf(x->why, sizeof x->why, "%s: %.200s", doing, why); /* cut when too long */
    return EXCHANGE_FAILED;
}

static int open_socket(int family)
{
    int fd = socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0) {
        const int on = 1;
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on); /* it only saves time */
        keepalive_set(fd);
    }
    return fd;
}

void connection_close(struct connection *c)
{
    if (c->tls != NULL && openssl_hold()) {
        tls_conn_free(c->tls);
        openssl_release();
    }
    if (c->fd >= 0) {
        (void)close(c->fd); /* all is read or given up */
    }
    *c = NO_CONNECTION;
}

/* The request goes out behind what the session has said. */
static enum exchange_state encrypt(struct exchange *x)
{
    int rc = E_CANCELED; /* the program ends */
    if (openssl_hold()) {
        rc = tls_write(x->connection.tls, buf_slice(&x->unsent), &x->out);
        openssl_release();
    }
    buf_fini(&x->unsent);
    return rc == 0 ? EXCHANGE_GOING : failed(x, "tls", err_text(rc));
}

/* All exchanges check their progress at the same times, so that the thread wakes once for them. */
static uint64_t exchange_next_check_ms(uint64_t now_ms)
{
    return now_ms - now_ms % TCP_PROGRESS_CHECK_MS + TCP_PROGRESS_CHECK_MS;
}

bool exchange_begin(struct exchange *x,
                    const struct server *to,
                    struct connection c,
                    uint64_t now_ms,
                    uint32_t limit_ms)
{
    answer_init(&x->answer);
    x->server = to->id;
    x->name = to->name->host;
    x->connection = c;
    x->sent = 0;
    x->sent_any = false;
    x->reused = c.fd >= 0;
    x->connecting = c.fd < 0;
    x->active_ms = now_ms;
    x->deadline_ms = now_ms + limit_ms;
    x->connect_by_ms = now_ms + CONNECT_MS;
    x->check_ms = exchange_next_check_ms(now_ms);
    if (to->name->https && c.tls == NULL) { /* never in the clear */
        (void)failed(x, "tls", "cannot create a TLS session");
        return false;
    }
    if (c.tls != NULL) {
        x->unsent = x->out;
        x->out = (struct buf)BUF_INIT;
    }
    if (x->reused) {
        return c.tls == NULL || encrypt(x) == EXCHANGE_GOING;
    }
    int fd = open_socket(to->address.any.sa_family);
    x->connection.fd = fd;
    if (fd < 0) {
        (void)failed(x, "socket", strerror(errno));
        return false;
    }
    if (connect(fd, &to->address.any, to->address_len) != 0 && errno != EINPROGRESS) {
        (void)failed(x, "connect", strerror(errno));
        return false;
    }
    return true;
}

int exchange_fd(const struct exchange *x)
{
    return x->connection.fd;
}

short exchange_events(const struct exchange *x)
{
    return x->connecting ? POLLOUT : x->sent < x->out.len ? POLLIN | POLLOUT : POLLIN;
}

uint64_t exchange_deadline(const struct exchange *x)
{
    bool talking = !x->connecting && x->unsent.len == 0;
    return talking || x->deadline_ms < x->connect_by_ms ? x->deadline_ms : x->connect_by_ms;
}

uint64_t exchange_wake_ms(const struct exchange *x)
{
    const uint64_t deadline_ms = exchange_deadline(x);
    return x->check_ms < deadline_ms ? x->check_ms : deadline_ms;
}

/* Returns 0 or the errno value for which the connection cannot be had. */
static int connected(int fd)
{
    int why = 0;
    socklen_t n = sizeof why;
    return getsockopt(fd, SOL_SOCKET, SO_ERROR, &why, &n) == 0 ? why : errno;
}

/* A failure here is left for reading to find: there may be an answer. */
static void send_some(struct exchange *x)
{
    const struct slice rest = slice_from(buf_slice(&x->out), x->sent);
    ssize_t n = send(x->connection.fd, rest.p, rest.len, MSG_NOSIGNAL);
    if (n > 0) {
        x->sent += (size_t)n;
        x->sent_any = x->unsent.len == 0;
    } else if (n < 0 && errno != EAGAIN && errno != EINTR) {
        x->sent = x->out.len;
    }
}

/* The next @n bytes of the answer; 0: the connection has ended. */
static enum exchange_state read_answer(struct exchange *x, const char *p, size_t n)
{
    const int rc = answer_read(&x->answer, slice_of(p, n));
    if (rc == E_TOOBIG) {
        (void)failed(x, "read", "the response is larger than 16 MiB");
        return EXCHANGE_TOO_BIG;
    }
    if (rc != 0) {
        return failed(x, "read", n == 0 ? "the connection was closed" : "invalid HTTP response");
    }
    return x->answer.http.complete ? EXCHANGE_DONE : EXCHANGE_GOING;
}

/* tls_read(), unless the program ends. */
static int read_session(struct exchange *x,
                        struct slice *in,
                        char *to,
                        size_t size,
                        struct errmsg *why)
{
    if (!openssl_hold()) {
        return err_set(why, E_CANCELED, "tls: %s", err_text(E_CANCELED));
    }
    int n = tls_read(x->connection.tls, in, to, size, &x->out, why);
    openssl_release();
    return n;
}

/* Give @in to the session, which takes all of it. */
static enum exchange_state decrypt(struct exchange *x, struct slice in)
{
    char plain[READ_SIZE];
    struct errmsg why;
    for (;;) { /* each turn takes bytes off @in or a record */
        int n = read_session(x, &in, plain, sizeof plain, &why);
        if (n == E_AGAIN) {
            return x->unsent.len > 0 && tls_ready(x->connection.tls) ? encrypt(x) : EXCHANGE_GOING;
        }
        if (n < 0 && n != E_EOF) {
            send_some(x); /* as far as it goes: it tells the server why */
            x->distrusted = true;
            return failed(x, x->name, why.text);
        }
        enum exchange_state state = read_answer(x, plain, n > 0 ? (size_t)n : 0);
        if (state != EXCHANGE_GOING) {
            x->more = in.len > 0 || !tls_is_idle(x->connection.tls);
            return state;
        }
    }
}

/* Extends the deadline by a millisecond for each of @n bytes, so that a slow transfer completes,
 * but a server that only trickles is left. */
static void note_progress(struct exchange *x, uint64_t n, uint64_t now_ms)
{
    const uint64_t latest_ms = now_ms + PAUSE_MAX_MS;
    uint64_t more_ms = latest_ms > x->deadline_ms ? latest_ms - x->deadline_ms : 0;
    more_ms = n < more_ms ? n : more_ms;
    more_ms = x->extra_ms < more_ms ? x->extra_ms : more_ms;
    x->extra_ms -= more_ms;
    x->deadline_ms += more_ms;
    x->active_ms = now_ms;
}

static enum exchange_state receive_some(struct exchange *x, uint64_t now_ms)
{
    char chunk[READ_SIZE];
    enum exchange_state state = EXCHANGE_GOING;
    for (unsigned i = 0; i < READS_MAX && state == EXCHANGE_GOING; i++) {
        ssize_t n = recv(x->connection.fd, chunk, sizeof chunk, 0);
        if (n < 0) {
            return errno == EAGAIN || errno == EINTR ? EXCHANGE_GOING
                                                     : failed(x, "read", strerror(errno));
        }
        note_progress(x, (uint64_t)n, now_ms);
        /* A session ends by its own word: without that somebody may have cut the answer. */
        state = x->connection.tls == NULL ? read_answer(x, chunk, (size_t)n)
                : n > 0                   ? decrypt(x, slice_of(chunk, (size_t)n))
                                          : failed(x, "read", "the connection was closed");
    }
    return state;
}

/* The socket is connected, or never will be. */
static enum exchange_state begin_to_talk(struct exchange *x, uint64_t now_ms)
{
    int why = connected(x->connection.fd);
    if (why != 0) {
        return failed(x, "connect", strerror(why));
    }
    x->connecting = false;
    x->connect_by_ms = now_ms + CONNECT_MS;
    return x->connection.tls != NULL ? decrypt(x, slice_of(NULL, 0)) : EXCHANGE_GOING;
}

enum exchange_state exchange_step(struct exchange *x, short found, uint64_t now_ms)
{
    assert(x->connection.fd >= 0 && x->sent <= x->out.len);
    if (x->connecting && found != 0) {
        if (begin_to_talk(x, now_ms) != EXCHANGE_GOING) {
            return EXCHANGE_FAILED;
        }
        found = POLLOUT;
    }
    if (!x->connecting && x->sent < x->out.len && (found & POLLOUT) != 0) {
        send_some(x);
    }
    if (!x->connecting && (found & (POLLIN | POLLHUP | POLLERR)) != 0) {
        enum exchange_state state = receive_some(x, now_ms);
        if (state != EXCHANGE_GOING) {
            return state;
        }
    }
    if (now_ms >= x->check_ms) {
        x->check_ms = exchange_next_check_ms(now_ms);
        if (tcp_progress_has_stalled(&x->progress, x->connection.fd, now_ms)) {
            return failed(x, "read", "the connection stopped making progress");
        }
    }
    if (now_ms < exchange_deadline(x)) {
        return EXCHANGE_GOING;
    }
    return x->connecting       ? failed(x, "connect", "timed out")
           : x->unsent.len > 0 ? failed(x, x->name, "tls: handshake timed out")
                               : failed(x, "read", "timed out");
}

struct connection exchange_take_connection(struct exchange *x)
{
    struct connection c = NO_CONNECTION;
    if (x->sent == x->out.len && !x->more && x->answer.http.keep_alive) {
        tcp_progress_stop(&x->progress, x->connection.fd);
        c = x->connection;
        x->connection = NO_CONNECTION;
    }
    return c;
}

void exchange_end(struct exchange *x)
{
    connection_close(&x->connection);
    buf_fini(&x->out);
    buf_fini(&x->unsent);
    answer_fini(&x->answer);
    *x = EXCHANGE_IDLE;
}
