/* An exchange is one message that is put to one recursor after the other. It has one attempt at a
 * time, and ends with the first good answer, or when the last recursor has failed. When its last
 * request is canceled, it is dropped. Exchanges are found by a hash of all bytes of the message but
 * the id.
 *
 *     asked ──► attempt 1 ── good ─────────────────────► all requests are called back, freed
 *                  └─ none ──► attempt 2 ── ... ── none ──► the same, without an answer    */
#include "dns/relay.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/intrusive/hash_table.h"
#include "base/log/log.h"
#include "base/net/ip.h"
#include "dns/text.h"

enum { ID_SIZE = 2 };

struct exchange {
    struct dns_relay *relay;
    struct hash_node node;
    struct list reqs;
    unsigned n_reqs;
    enum dns_transport transport;
    struct dns_attempt *attempt;
    unsigned tried;    /* of the order; the last of them is being asked ... */
    uint64_t request_time_ms; /* ... since then, on the loop's clock */
    unsigned n_order;
    uint8_t order[DNS_RECURSORS_MAX];
    size_t n;
    uint8_t msg[]; /* under our own id */
};

struct dns_relay {
    struct dns_attempts attempts;
    struct dns_recursors recursors;
    struct rng rng;
    struct hash_table exchanges;
    bool closing;
    void (*on_closed)(void *arg);
    void *arg;
};

static void relay_free(struct dns_relay *relay)
{
    void (*cb)(void *) = relay->on_closed;
    void *arg = relay->arg;
    hash_table_fini(&relay->exchanges);
    free(relay);
    if (cb != NULL) {
        cb(arg);
    }
}

static void on_last_attempt(struct dns_attempts *as)
{
    struct dns_relay *relay = container_of(as, struct dns_relay, attempts);
    if (relay->closing) {
        relay_free(relay);
    }
}

struct dns_relay *dns_relay_new(uv_loop_t *loop, const struct dns_recursors *rs, uint64_t seed)
{
    struct dns_relay *relay = calloc(1, sizeof(*relay));
    if (relay == NULL) {
        return NULL;
    }
    relay->attempts.loop = loop;
    relay->attempts.on_last = on_last_attempt;
    relay->recursors = *rs;
    rng_seed(&relay->rng, seed);
    return relay;
}

void dns_relay_change(struct dns_relay *relay, const struct dns_recursors *rs)
{
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&relay->exchanges, &cursor)) != NULL;) {
        struct exchange *exchange = container_of(node, struct exchange, node);
        exchange->n_order = exchange->tried; /* its order is that of the recursors before */
    }
    relay->recursors = *rs;
}

/* Take it out of the table and free it. Its requests must have been taken from it. */
static void exchange_free(struct exchange *exchange)
{
    hash_table_remove(&exchange->relay->exchanges, &exchange->node);
    if (exchange->attempt != NULL) {
        dns_attempt_drop(exchange->attempt);
    }
    free(exchange);
}

void dns_relay_close(struct dns_relay *relay, void (*cb)(void *arg), void *arg)
{
    relay->on_closed = cb;
    relay->arg = arg;
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&relay->exchanges, &cursor)) != NULL;) {
        struct exchange *exchange = container_of(node, struct exchange, node);
        struct list *link;
        while ((link = list_pop(&exchange->reqs)) != NULL) {
            container_of(link, struct dns_relay_req, link)->exchange = NULL;
        }
        exchange_free(exchange);
    }
    relay->closing = true;
    if (relay->attempts.n_open == 0) {
        relay_free(relay);
    }
}

static void on_attempt(void *arg, const uint8_t *reply, size_t n);

/* The recursor that is asked, or was asked last. */
static const struct sockaddr_storage *exchange_recursor(const struct exchange *exchange)
{
    assert(exchange->tried > 0);
    return &exchange->relay->recursors.addr[exchange->order[exchange->tried - 1]];
}

static void exchange_log_question(const struct exchange *exchange, const char *what)
{
    if (!log_enabled(LOG_LEVEL_DEBUG)) {
        return;
    }
    const struct dns_text_question text = dns_text_of_query(exchange->msg, exchange->n);
    log_debug("dns", "%s: recursor=%s name=%s type=%s", what,
              dns_text_address(exchange_recursor(exchange)).text, text.name, text.type);
}

/* @reply of the last attempt; NULL: there was none. */
static void exchange_log_answer(const struct exchange *exchange, const uint8_t *reply)
{
    if (!log_enabled(LOG_LEVEL_DEBUG)) {
        return;
    }
    const struct dns_text_question text = dns_text_of_query(exchange->msg, exchange->n);
    uint64_t ms = uv_now(exchange->relay->attempts.loop) - exchange->request_time_ms;
    log_debug("dns", "%s: recursor=%s name=%s type=%s rcode=%s ms=%llu",
              reply == NULL ? "Recursor did not respond" : "Recursor responded",
              dns_text_address(exchange_recursor(exchange)).text, text.name, text.type,
              reply == NULL ? "none" : dns_text_rcode(dns_reply_rcode(reply)),
              (unsigned long long)ms);
}

/* Ask the next recursor that can be reached. False: there is none left. */
static bool exchange_ask_next(struct exchange *exchange)
{
    struct dns_relay *relay = exchange->relay;
    while (exchange->tried < exchange->n_order) {
        exchange->tried++;
        exchange->request_time_ms = uv_now(relay->attempts.loop);
        /* A new id each time: a late answer to an earlier attempt must not pass for one to this. */
        rand_bytes(exchange->msg, ID_SIZE);
        const struct dns_attempt_options options = {.to = exchange_recursor(exchange),
                                                    .transport = exchange->transport,
                                                    .msg = exchange->msg,
                                                    .n = exchange->n,
                                                    .timeout_ms = relay->recursors.timeout_ms};
        if (dns_attempt_start(&exchange->attempt, &relay->attempts, &options, on_attempt,
                              exchange) == 0) {
            exchange_log_question(exchange, "Query forwarded to recursor");
            return true;
        }
        exchange_log_question(exchange, "Recursor is unreachable");
    }
    return false;
}

/* BADCOOKIE is passed on, because the client repeats its query with the cookie in that response
 * (RFC 7873 5.3). */
static bool reply_is_good(const uint8_t *reply, size_t n)
{
    return n >= DNS_HEADER_SIZE && (dns_reply_rcode(reply) == DNS_RCODE_NOERROR ||
                                    dns_reply_rcode(reply) == DNS_RCODE_NXDOMAIN ||
                                    dns_reply_extended_rcode(reply, n) == DNS_RCODE_BADCOOKIE);
}

static void on_attempt(void *arg, const uint8_t *reply, size_t n)
{
    struct exchange *exchange = arg;
    exchange->attempt = NULL;
    exchange_log_answer(exchange, reply);
    bool good = reply_is_good(reply, n);
    if (!good && exchange_ask_next(exchange)) {
        return;
    }
    /* A callback may send new requests, and cancel others of this exchange. So the exchange is
     * freed first, and the requests are taken one by one from a list of their own. */
    struct list reqs;
    list_init(&reqs);
    list_splice(&reqs, &exchange->reqs);
    for (struct list *link = reqs.next; link != &reqs; link = link->next) {
        container_of(link, struct dns_relay_req, link)->exchange = NULL;
    }
    exchange_free(exchange);
    struct list *link;
    while ((link = list_pop(&reqs)) != NULL) {
        struct dns_relay_req *req = container_of(link, struct dns_relay_req, link);
        req->cb(req, good ? reply : NULL, good ? n : 0); /* our last touch of it */
    }
}

static struct exchange *exchange_find(struct dns_relay *relay,
                                      uint64_t hash,
                                      enum dns_transport transport,
                                      const uint8_t *msg,
                                      size_t n)
{
    HASH_TABLE_MATCHES(node, &relay->exchanges, hash) {
        struct exchange *exchange = container_of(node, struct exchange, node);
        if (exchange->transport == transport && exchange->n == n &&
            memcmp(exchange->msg + ID_SIZE, msg + ID_SIZE, n - ID_SIZE) == 0) {
            return exchange;
        }
    }
    return NULL;
}

static struct exchange *exchange_new(struct dns_relay *relay,
                                     uint64_t hash,
                                     enum dns_transport transport,
                                     const uint8_t *msg,
                                     size_t n)
{
    struct exchange *exchange = calloc(1, sizeof(*exchange) + n);
    if (exchange == NULL) {
        return NULL;
    }
    exchange->relay = relay;
    exchange->transport = transport;
    exchange->n = n;
    memcpy(exchange->msg, msg, n);
    list_init(&exchange->reqs);
    hash_table_insert(&relay->exchanges, &exchange->node, hash);
    exchange->n_order = relay->recursors.n;
    dns_recursors_order(&relay->recursors, &relay->rng, exchange->order);
    return exchange;
}

static void exchange_add_req(struct exchange *exchange, struct dns_relay_req *req)
{
    list_push(&exchange->reqs, &req->link);
    exchange->n_reqs++;
    req->exchange = exchange;
}

/* Does the question come from the recursor that we are asking it? Forwarders and clients on one
 * machine share the loopback address, so that proves nothing. */
static bool exchange_is_loop(const struct exchange *exchange, const struct sockaddr_storage *from)
{
    return !ip_is_loopback(ip_unmap(sockaddr_ip(from))) &&
           dns_sockaddr_same_host(exchange_recursor(exchange), from);
}

int dns_relay_ask(struct dns_relay *relay,
                  struct dns_relay_req *req,
                  enum dns_transport transport,
                  const struct sockaddr_storage *from,
                  const uint8_t *msg,
                  size_t n)
{
    assert(n >= DNS_HEADER_SIZE);
    assert(!relay->closing);
    if (n > DNS_UPSTREAM_QUERY_MAX) {
        return E_TOOBIG;
    }
    uint64_t hash =
        hash64_mix(hash64(HASH64_INIT, slice_of((const char *)msg + ID_SIZE, n - ID_SIZE)));
    struct exchange *exchange = exchange_find(relay, hash, transport, msg, n);
    if (exchange != NULL) {
        if (exchange_is_loop(exchange, from)) {
            return E_DENIED;
        }
        if (exchange->n_reqs == DNS_RELAY_JOIN_MAX) {
            return E_BUSY;
        }
        exchange_add_req(exchange, req);
        return 0;
    }
    if (relay->exchanges.len == DNS_RELAY_MAX) {
        return E_BUSY;
    }
    exchange = exchange_new(relay, hash, transport, msg, n);
    if (exchange == NULL) {
        return E_NOMEM;
    }
    if (!exchange_ask_next(exchange)) {
        exchange_free(exchange);
        return E_CONN;
    }
    exchange_add_req(exchange, req);
    return 0;
}

void dns_relay_cancel(struct dns_relay *relay, struct dns_relay_req *req)
{
    struct exchange *exchange = req->exchange;
    list_remove(&req->link);
    if (exchange == NULL) {
        return; /* its callback was about to run, or the relay is closed */
    }
    assert(exchange->relay == relay && exchange->n_reqs > 0);
    req->exchange = NULL;
    if (--exchange->n_reqs == 0) {
        exchange_free(exchange);
    }
}
