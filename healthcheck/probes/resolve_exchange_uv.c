/* The rules for a usable response are those of glibc's resolv/res_send.c. The timing differs,
 * because a probe has a deadline: a query without a response is repeated once within the server's
 * timeout, one useful response shortens the wait for the other, and TCP has a timeout too. */
#include "healthcheck/probes/resolve_exchange_uv.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/list.h"
#include "base/rand.h"
#include "healthcheck/probes/loop_uv.h"

enum {
    RESEND_MS = 2000,       /* the wait for any response before the queries are repeated */
    WAIT_FOR_AAAA_MS = 250, /* after a conclusive A response; it applies twice */
    WAIT_FOR_A_MS = 1000,   /* after IPv6 addresses; longer, as many targets serve IPv4 only */
    READS_MAX = 8,          /* in one iteration of the loop */
    LENGTH_SIZE = 2,        /* of the prefix of a message over TCP */
    NS_PER_MS = 1000000,
};

/* It outlives its exchange until libuv has closed the handle. */
struct hc_exchange_socket {
    uv_poll_t poll;
    struct hc_exchange *exchange;
    int fd;
    /* The message that is being received over TCP. */
    uint8_t length[LENGTH_SIZE];
    char *message;
    size_t received; /* bytes, including the length */
};

static void on_closed(uv_handle_t *handle)
{
    struct hc_exchange_socket *sock = container_of(handle, struct hc_exchange_socket, poll);
    free(sock->message);
    free(sock);
}

void hc_exchange_stop(struct hc_exchange *exchange)
{
    hc_schedule_clear(&exchange->loop->schedule, &exchange->timer);
    if (exchange->socket != NULL) {
        uv_close((uv_handle_t *)&exchange->socket->poll, on_closed);
        (void)close(exchange->socket->fd); /* no data can be lost */
        exchange->socket = NULL;
    }
}

/* Ends the exchange, which may be freed on return. @fallback is the result without any response. */
static void exchange_finish(struct hc_exchange *exchange, enum hc_exchange_result fallback)
{
    hc_exchange_stop(exchange);
    if (exchange->n_usable > 0) {
        exchange->done(exchange, HC_EXCHANGE_ANSWERED);
    } else {
        exchange->done(exchange, exchange->n_responded > 0 ? HC_EXCHANGE_REJECTED : fallback);
    }
}

static void wait_ms(struct hc_exchange *exchange, unsigned ms)
{
    hc_schedule_set(&exchange->loop->schedule, &exchange->timer,
                    hc_loop_now() + ((uint64_t)ms * NS_PER_MS));
}

/* Records a socket error, which the timer then reports. */
static void fail_later(struct hc_exchange *exchange, int error)
{
    hc_exchange_stop(exchange);
    exchange->error = error;
    wait_ms(exchange, 0);
}

/* Sends the first @count queries, except for those that were sent or have a response. */
static void send_queries(struct hc_exchange *exchange, unsigned count)
{
    while (exchange->socket != NULL && exchange->n_sent < count) {
        const unsigned index = exchange->n_sent++;
        if (exchange->responded[index]) {
            continue;
        }
        const struct hc_dns_query *query = &exchange->queries[index];
        uint8_t frame[LENGTH_SIZE + HC_DNS_QUERY_MAX] = {(uint8_t)(query->size >> 8),
                                                         (uint8_t)query->size};
        memcpy(frame + LENGTH_SIZE, query->wire, query->size);
        const size_t offset = exchange->tcp ? 0 : LENGTH_SIZE;
        const size_t size = LENGTH_SIZE + query->size - offset;
        /* Both queries fit into the buffer of a new socket, so a short write is an error. */
        const ssize_t sent = send(exchange->socket->fd, frame + offset, size, MSG_NOSIGNAL);
        if (sent != (ssize_t)size) {
            fail_later(exchange, sent < 0 ? errno : ENOBUFS);
        }
    }
}

/* Returns whether another server should get the query. Over TCP, glibc accepts every response. */
static bool is_rejection(const struct hc_exchange *exchange, const struct hc_dns_response *response)
{
    return !exchange->tcp && (response->lame || response->rcode == ns_r_servfail ||
                              response->rcode == ns_r_notimpl || response->rcode == ns_r_refused);
}

/* Limits the wait for the second response, after a usable response to the query at @index. */
static void await_second_response(struct hc_exchange *exchange, unsigned index)
{
    const struct hc_dns_response *first = &exchange->responses[index];
    unsigned ms = exchange->timeout_ms;
    if (index == HC_QUERY_A && (first->addrs.n > 0 || first->rcode == ns_r_nxdomain)) {
        ms = WAIT_FOR_AAAA_MS;
    } else if (first->addrs.n > 0) {
        ms = WAIT_FOR_A_MS;
    }
    exchange->after_resend_ms = ms;
    wait_ms(exchange, ms < RESEND_MS ? ms : RESEND_MS);
}

/* Handles a message from the server. Returns false if the exchange has ended. */
static bool handle_message(struct hc_exchange *exchange, struct slice message)
{
    struct hc_dns_response response;
    unsigned index = 0;
    while (index < exchange->n_queries &&
           (exchange->responded[index] ||
            !hc_dns_response_decode(&response, &exchange->queries[index], message))) {
        index++;
    }
    if (index == exchange->n_queries) {
        return true;
    }
    const bool rejected = is_rejection(exchange, &response);
    if (!rejected && response.truncated && !exchange->tcp) {
        hc_exchange_stop(exchange);
        exchange->done(exchange, HC_EXCHANGE_TRUNCATED);
        return false;
    }
    exchange->responded[index] = true;
    exchange->n_responded++;
    if (!rejected) {
        exchange->responses[index] = response;
        exchange->n_usable++;
    } else if (exchange->n_responded == 1) {
        exchange->rcode = response.rcode;
    }
    if (exchange->n_responded == exchange->n_queries || (rejected && exchange->sequential)) {
        exchange_finish(exchange, HC_EXCHANGE_REJECTED);
        return false;
    }
    if (!rejected) {
        await_second_response(exchange, index);
    }
    send_queries(exchange, exchange->n_queries);
    return true;
}

/* Reads from a TCP socket. Returns the result of recv(), and sets @message if one is complete. The
 * message is valid until the next call. */
static ssize_t read_stream(struct hc_exchange_socket *sock, struct slice *message)
{
    const bool in_length = sock->received < LENGTH_SIZE;
    const size_t size = ((size_t)sock->length[0] << 8) | sock->length[1];
    if (sock->received == LENGTH_SIZE) {
        free(sock->message);
        sock->message = size < NS_HFIXEDSZ ? NULL : malloc(size);
        if (sock->message == NULL) {
            errno = size < NS_HFIXEDSZ ? EBADMSG : ENOMEM;
            return -1;
        }
    }
    const ssize_t count =
        in_length ? recv(sock->fd, sock->length + sock->received, LENGTH_SIZE - sock->received, 0)
                  : recv(sock->fd, sock->message + (sock->received - LENGTH_SIZE),
                         LENGTH_SIZE + size - sock->received, 0);
    if (count == 0) {
        errno = ECONNRESET;
        return -1;
    }
    if (count > 0) {
        sock->received += (size_t)count;
        if (!in_length && sock->received == LENGTH_SIZE + size) {
            *message = slice_of(sock->message, size);
            sock->received = 0;
        }
    }
    return count;
}

/* Handles the messages that have arrived. Returns false if the exchange has ended. */
static bool exchange_receive(struct hc_exchange *exchange)
{
    for (unsigned i = 0; i < READS_MAX && exchange->socket != NULL; i++) {
        struct slice message = SLICE_LIT("");
        char *buffer = exchange->loop->read;
        const ssize_t count = exchange->tcp ? read_stream(exchange->socket, &message)
                                            : recv(exchange->socket->fd, buffer, HC_READ_SIZE, 0);
        if (count < 0) {
            if (errno != EAGAIN && errno != EINTR) {
                fail_later(exchange, errno);
            }
            return true;
        }
        if (!handle_message(exchange, exchange->tcp ? message : slice_of(buffer, (size_t)count))) {
            return false;
        }
    }
    return true;
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    struct hc_exchange *exchange = container_of(poll, struct hc_exchange_socket, poll)->exchange;
    if (status == 0 && (events & UV_WRITABLE) != 0) {    /* TCP has connected */
        (void)uv_poll_start(poll, UV_READABLE, on_poll); /* it succeeded before */
        send_queries(exchange, exchange->n_queries);
    } else if (exchange_receive(exchange) && status < 0 && exchange->socket != NULL) {
        fail_later(exchange, EIO); /* libuv has stopped polling, and recv() named no cause */
    }
}

static void on_timer(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_exchange *exchange = container_of(timer, struct hc_exchange, timer);
    /* After a stall of this thread, a response may be waiting in the socket. */
    const unsigned n_usable = exchange->n_usable;
    if (!exchange_receive(exchange) || exchange->n_usable > n_usable) {
        return;
    }
    if (exchange->socket == NULL) {
        exchange_finish(exchange, HC_EXCHANGE_SOCKET_ERROR);
        return;
    }
    if (exchange->after_resend_ms == 0) {
        exchange_finish(exchange, HC_EXCHANGE_TIMEOUT);
        return;
    }
    wait_ms(exchange, exchange->after_resend_ms);
    exchange->after_resend_ms = 0;
    if (!exchange->tcp) {
        const unsigned count = exchange->n_sent;
        exchange->n_sent = 0;
        send_queries(exchange, count);
    }
}

/* Opens a socket to @server and polls it. Returns 0 or an errno value. */
static int exchange_open_socket(struct hc_exchange *exchange, const union hc_addr *server)
{
    const int type = exchange->tcp ? SOCK_STREAM : SOCK_DGRAM;
    const int fd = socket(server->any.sa_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno;
    }
    struct hc_exchange_socket *sock = calloc(1, sizeof *sock);
    const int rc = sock == NULL ? UV_ENOMEM : uv_poll_init(&exchange->loop->uv, &sock->poll, fd);
    if (rc != 0) {
        free(sock);
        (void)close(fd); /* nothing was sent */
        return -rc;
    }
    sock->exchange = exchange;
    sock->fd = fd;
    exchange->socket = sock;
    if (connect(fd, &server->any, hc_addr_size(server)) != 0 && errno != EINPROGRESS) {
        return errno;
    }
    return -uv_poll_start(&sock->poll, exchange->tcp ? UV_WRITABLE : UV_READABLE, on_poll);
}

void hc_exchange_init(struct hc_exchange *exchange, struct hc_loop *loop)
{
    *exchange = (struct hc_exchange){.loop = loop};
    hc_timer_init(&exchange->timer, on_timer);
}

bool hc_exchange_prepare(struct hc_exchange *exchange,
                         const char *name,
                         const struct hc_resolv_conf *conf)
{
    uint16_t id = 0;
    rand_bytes(&id, sizeof id);
    exchange->n_queries = conf->no_aaaa ? 1 : HC_QUERIES_MAX;
    exchange->sequential = conf->single_request;
    /* The IDs differ, because an error response without a question is matched by its ID alone. */
    return hc_dns_query_encode(&exchange->queries[HC_QUERY_A], name, ns_t_a, id, conf->edns0) &&
           hc_dns_query_encode(&exchange->queries[HC_QUERY_AAAA], name, ns_t_aaaa, id ^ 1U,
                               conf->edns0);
}

void hc_exchange_start(struct hc_exchange *exchange,
                       const union hc_addr *server,
                       bool tcp,
                       unsigned timeout_ms)
{
    assert(exchange->socket == NULL);
    memset(exchange->responses, 0, sizeof exchange->responses);
    memset(exchange->responded, 0, sizeof exchange->responded);
    exchange->n_sent = 0;
    exchange->n_responded = 0;
    exchange->n_usable = 0;
    exchange->tcp = tcp;
    exchange->timeout_ms = timeout_ms;
    exchange->after_resend_ms = timeout_ms > RESEND_MS ? timeout_ms - RESEND_MS : 0;
    wait_ms(exchange, timeout_ms - exchange->after_resend_ms);
    const int error = exchange_open_socket(exchange, server);
    if (error != 0) {
        fail_later(exchange, error);
    } else if (!tcp) {
        send_queries(exchange, exchange->sequential ? 1 : exchange->n_queries);
    }
}
