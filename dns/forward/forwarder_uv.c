/* Forwarded queries are listed in the order of their deadlines. A response finds its query through
 * the ID, whose lower bits are a slot of the table. IDs are used in turn, so a late response does
 * not match a newer query.
 *
 * A server closes an idle tunnel, possibly while a query is on its way. The queries of a tunnel
 * that ends are therefore sent once more, which is safe because they only read.
 *
 * The network can also drop a tunnel without a sign. A query therefore does not use a tunnel that
 * has received nothing since an earlier query, if that one is older than its timeout.
 *
 * A handshake fails if its server stops or is replaced. The queries then wait for another
 * handshake, until they time out or no server is reachable. A client agent that has just lost its
 * server first waits for the next one.
 *
 * A tunnel to another datacenter is kept open from the first query on, because a handshake takes
 * several round trips. */
#include "dns/forward/forwarder_uv.h"

#include <assert.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/mailbox.h"
#include "base/net/tcp_progress.h"
#include "dns/forward/dns_frame.h"
#include "registry/acl/acl_book.h"

enum { ID_SIZE = 2, HEADER_SIZE = 12, ATTEMPTS_MAX = 2, REOPEN_DELAY_MS = 50 };
enum { BACKLOG_MAX = 1024 * 1024 }; /* bytes that wait to be sent */
enum { TUNNEL_AGE_MIN_MS = 5000 };  /* limits the handshakes at a server that is only slow */
enum { FAILOVER_MS = 800 };         /* queries wait this long for a client agent's next server */

/* It is freed when its stream is closed, which can be after its replacement has opened. */
struct dns_tunnel {
    struct stream stream;
    struct dns_forwarder *forwarder;
    uint64_t opened_ms;
    uint64_t asked_ms; /* of the first query since it last received bytes; 0: there is none */
};

struct dns_fetch {
    struct reg_fetch_req request;
    struct dns_forwarder *forwarder;
    struct dns_forward_wait *wait; /* NULL after a cancellation */
    char name[];
};

struct dns_forwarder {
    struct tunnel_source source;
    struct acl_config *acl;
    struct queue replies;
    struct mailbox mailbox;
    uv_timer_t timer;
    unsigned n_fetches;
    struct reg_tunnel_req request;
    bool opening;                           /* @request is in flight */
    struct dns_tunnel *tunnel;              /* may be NULL */
    uint64_t generation;                    /* of @tunnel */
    unsigned token_version;                 /* at which @token_hash was last current */
    unsigned char token_hash[REG_ACL_HASH]; /* of the token that @tunnel has sent */
    uint64_t lost_ms;         /* when a query first found the client agent without a server */
    uint64_t lost_generation; /* of the last tunnel before that loss */
    struct list queries;
    unsigned n_queries;
    uint16_t next_id;
    struct dns_forward_wait *slots[DNS_FORWARD_PENDING_MAX];
    void (*closed)(void *arg); /* not NULL: closing */
    void *arg;
};

static const struct slice no_response = {NULL, 0};

/* ---- fetches ---- */

static void forwarder_free_fetch(struct dns_fetch *fetch)
{
    explicit_bzero(fetch->name, fetch->request.name.len); /* it can be a token */
    free(fetch);
}

static void forwarder_on_fetched(struct reg_reply *reply)
{
    struct dns_fetch *fetch = container_of(reply, struct dns_fetch, request.reply);
    fetch->forwarder->n_fetches--;
    if (fetch->wait != NULL) {
        fetch->wait->done(fetch->wait, fetch->request.status, no_response);
    }
    forwarder_free_fetch(fetch);
}

int dns_forwarder_fetch(struct dns_forwarder *forwarder,
                        struct dns_forward_wait *wait,
                        enum reg_cache_kind kind,
                        struct slice name)
{
    if (forwarder->n_fetches == DNS_FORWARD_PENDING_MAX) {
        return E_FULL;
    }
    struct dns_fetch *fetch = calloc(1, sizeof *fetch + name.len);
    if (fetch == NULL) {
        return E_NOMEM;
    }
    memcpy(fetch->name, name.p, name.len);
    fetch->request = (struct reg_fetch_req){
        .reply = {.to = &forwarder->replies, .done = forwarder_on_fetched},
        .kind = kind,
        .name = slice_of(fetch->name, name.len),
    };
    list_init(&fetch->request.reply.link);
    fetch->forwarder = forwarder;
    fetch->wait = wait;
    struct reg_cache_port *cache = forwarder->source.client->cache;
    const int rc = cache->fetch(cache, &fetch->request);
    if (rc != 0) {
        forwarder_free_fetch(fetch);
        return rc;
    }
    wait->fetch = fetch;
    forwarder->n_fetches++;
    return 0;
}

/* ---- forwarded queries ---- */

struct slice dns_forwarder_token(struct acl_config *acl, char room[ACL_SECRET_MAX + 1])
{
    if (acl == NULL) {
        return slice_of(NULL, 0);
    }
    const struct slice secret = acl_own_get(acl, ACL_OWN_DNS, room);
    return secret.len > 0 ? secret : acl_own_get(acl, ACL_OWN_DEFAULT, room);
}

static unsigned forwarder_token_version(const struct dns_forwarder *forwarder)
{
    return forwarder->acl == NULL ? 0 : atomic_load(&forwarder->acl->version);
}

/* Sends @head and @rest as one message. Returns 0, or E_FULL if the server does not read. */
static int dns_tunnel_send(struct dns_tunnel *tunnel, struct slice head, struct slice rest)
{
    if (stream_backlog(&tunnel->stream) > BACKLOG_MAX) {
        return E_FULL;
    }
    dns_frame_add(&tunnel->stream, head, rest);
    stream_flush(&tunnel->stream, STREAM_NOTIFY_IF_DELAYED);
    return 0;
}

static int forwarder_send_token(struct dns_forwarder *forwarder)
{
    char room[ACL_SECRET_MAX + 1];
    forwarder->token_version = forwarder_token_version(forwarder);
    const struct slice token = dns_forwarder_token(forwarder->acl, room);
    acl_secret_hash(SLICE_LIT(""), token, forwarder->token_hash);
    return dns_tunnel_send(forwarder->tunnel, token, slice_of(NULL, 0));
}

/* Every reload raises the version of the tokens. A tunnel outlasts that unless its own token has
 * changed, because a new handshake may fail. */
static bool forwarder_token_has_changed(struct dns_forwarder *forwarder)
{
    char room[ACL_SECRET_MAX + 1];
    unsigned char hash[REG_ACL_HASH];
    const unsigned version = forwarder_token_version(forwarder);
    if (version == forwarder->token_version) {
        return false;
    }
    forwarder->token_version = version;
    acl_secret_hash(SLICE_LIT(""), dns_forwarder_token(forwarder->acl, room), hash);
    return memcmp(hash, forwarder->token_hash, sizeof hash) != 0;
}

static int forwarder_send_query(struct dns_forwarder *forwarder, struct dns_forward_wait *wait)
{
    const uint8_t id[ID_SIZE] = {(uint8_t)(wait->id >> 8), (uint8_t)wait->id};
    wait->attempts++;
    if (forwarder->tunnel->asked_ms == 0) {
        forwarder->tunnel->asked_ms = uv_now(forwarder->timer.loop);
    }
    return dns_tunnel_send(forwarder->tunnel, slice_of((const char *)id, sizeof id),
                           slice_of(wait->query.p + ID_SIZE, wait->query.len - ID_SIZE));
}

static struct dns_forward_wait *forwarder_oldest(const struct dns_forwarder *forwarder)
{
    if (list_empty(&forwarder->queries)) {
        return NULL;
    }
    return container_of(forwarder->queries.next, struct dns_forward_wait, link);
}

static void forwarder_remove(struct dns_forwarder *forwarder, struct dns_forward_wait *wait)
{
    forwarder->slots[wait->id % DNS_FORWARD_PENDING_MAX] = NULL;
    forwarder->n_queries--;
    list_remove(&wait->link);
}

static void forwarder_complete(struct dns_forwarder *forwarder,
                               struct dns_forward_wait *wait,
                               int status,
                               struct slice response)
{
    forwarder_remove(forwarder, wait);
    wait->done(wait, status, response);
}

/* Fails the queries that are waiting now. Their callbacks may add and cancel others. */
static void forwarder_fail_all(struct dns_forwarder *forwarder)
{
    struct dns_forward_wait *wait;
    for (unsigned n = forwarder->n_queries; n > 0 && (wait = forwarder_oldest(forwarder)); n--) {
        forwarder_complete(forwarder, wait, E_CONN, no_response);
    }
}

static void forwarder_drop_tunnel(struct dns_forwarder *forwarder)
{
    if (forwarder->tunnel != NULL) {
        stream_close(&forwarder->tunnel->stream);
        forwarder->tunnel = NULL;
    }
}

static void forwarder_drop_stalled_tunnel(struct dns_forwarder *forwarder)
{
    const struct dns_tunnel *tunnel = forwarder->tunnel;
    const uint64_t now_ms = uv_now(forwarder->timer.loop);
    if (tunnel == NULL || tunnel->asked_ms == 0 ||
        now_ms - tunnel->asked_ms < DNS_FORWARD_TIMEOUT_MS ||
        now_ms - tunnel->opened_ms < TUNNEL_AGE_MIN_MS) {
        return;
    }
    char peer[SOCKADDR_TEXT_SIZE];
    stream_format_peer(&tunnel->stream, peer);
    log_warn("dns", TUNNEL_STALLED_WARNING, peer, "dns");
    tcp_reset_on_close(stream_fd(&tunnel->stream));
    forwarder_drop_tunnel(forwarder);
}

/* Returns true if the queries should wait although no server is reachable. */
static bool forwarder_awaits_failover(struct dns_forwarder *forwarder)
{
    struct reg_client *client = forwarder->source.client;
    if (client == NULL) {
        return false;
    }
    const uint64_t now_ms = clock_mono_ms();
    /* Either shows that the agent has had a server since the previous loss. A short connection may
     * not have confirmed the cache, and a long one may not have had a tunnel. */
    if (forwarder->generation != forwarder->lost_generation ||
        client->status(client).age_ms < now_ms - forwarder->lost_ms) {
        forwarder->lost_ms = now_ms;
        forwarder->lost_generation = forwarder->generation;
    }
    return forwarder->lost_ms != 0 && now_ms - forwarder->lost_ms < FAILOVER_MS;
}

static void forwarder_on_opened(struct reg_reply *reply);
static void forwarder_on_timer(uv_timer_t *timer);

static int forwarder_request_tunnel(struct dns_forwarder *forwarder)
{
    if (forwarder->opening) {
        return 0;
    }
    const struct reg_reply reply = {.to = &forwarder->replies, .done = forwarder_on_opened};
    const int rc =
        tunnel_source_open(&forwarder->source, &forwarder->request, REG_TUNNEL_DNS, reply);
    forwarder->opening = rc == 0;
    /* A stopping server closes the tunnels of its client agents next. They then repeat their
     * queries at another server, which a SERVFAIL would prevent. */
    return rc == E_CANCELED && forwarder->source.federation != NULL ? 0 : rc;
}

static void forwarder_on_message(struct dns_forwarder *forwarder, struct slice message)
{
    if (message.len < HEADER_SIZE) {
        return;
    }
    const unsigned id = (unsigned)(uint8_t)message.p[0] << 8 | (uint8_t)message.p[1];
    struct dns_forward_wait *wait = forwarder->slots[id % DNS_FORWARD_PENDING_MAX];
    if (wait != NULL && wait->id == id) {
        forwarder_complete(forwarder, wait, 0, message);
    }
}

static void forwarder_on_data(struct stream *stream)
{
    struct dns_tunnel *tunnel = container_of(stream, struct dns_tunnel, stream);
    struct slice message;
    tunnel->asked_ms = 0;
    while (stream->state == STREAM_OPEN && dns_frame_take(stream, UINT16_MAX, &message) == 0) {
        forwarder_on_message(tunnel->forwarder, message);
    }
}

static void forwarder_on_ended(struct stream *stream, int status)
{
    struct dns_forwarder *forwarder = container_of(stream, struct dns_tunnel, stream)->forwarder;
    const struct dns_forward_wait *oldest = forwarder_oldest(forwarder);
    (void)status;
    forwarder_drop_tunnel(forwarder);
    if (oldest != NULL &&
        (oldest->attempts >= ATTEMPTS_MAX || forwarder_request_tunnel(forwarder) != 0)) {
        forwarder_fail_all(forwarder);
    }
}

static void forwarder_on_tunnel_closed(struct stream *stream)
{
    free(container_of(stream, struct dns_tunnel, stream));
}

/* Takes ownership of the connection in forwarder->request, and sends the token. After an error, the
 * caller must drop the tunnel. */
static int forwarder_start_tunnel(struct dns_forwarder *forwarder)
{
    static const struct stream_type type = {.read_size = 32 * 1024,
                                            .data = forwarder_on_data,
                                            .ended = forwarder_on_ended,
                                            .closed = forwarder_on_tunnel_closed};
    const struct reg_tunnel_req *request = &forwarder->request;
    forwarder->generation = request->generation;
    forwarder->tunnel = malloc(sizeof *forwarder->tunnel);
    if (forwarder->tunnel == NULL) {
        (void)close(request->fd); /* nothing was written to it */
        tls_conn_free(request->tls);
        return E_NOMEM;
    }
    *forwarder->tunnel =
        (struct dns_tunnel){.forwarder = forwarder, .opened_ms = uv_now(forwarder->timer.loop)};
    stream_init(&forwarder->tunnel->stream, forwarder->timer.loop, request->tls, &type);
    const int rc = stream_open(&forwarder->tunnel->stream, request->fd);
    return rc == 0 ? forwarder_send_token(forwarder) : rc;
}

static void forwarder_on_opened(struct reg_reply *reply)
{
    struct dns_forwarder *forwarder = container_of(reply, struct dns_forwarder, request.reply);
    forwarder->opening = false;
    if (forwarder->request.status != 0 || forwarder_start_tunnel(forwarder) != 0) {
        forwarder_drop_tunnel(forwarder);
        if (tunnel_source_generation(&forwarder->source) == 0 &&
            !forwarder_awaits_failover(forwarder)) {
            forwarder_fail_all(forwarder);
        } else if (forwarder->n_queries > 0) {
            (void)uv_timer_start(&forwarder->timer, forwarder_on_timer, REOPEN_DELAY_MS, 0);
        }
        return;
    }
    for (struct list *at = forwarder->queries.next; at != &forwarder->queries; at = at->next) {
        struct dns_forward_wait *wait = container_of(at, struct dns_forward_wait, link);
        (void)forwarder_send_query(forwarder, wait); /* else it times out */
    }
}

/* Sends an empty message as a heartbeat, or replaces a tunnel that has ended. After a failure, the
 * next query tries again. */
static void forwarder_keep_tunnel(struct dns_forwarder *forwarder)
{
    const uint64_t generation = tunnel_source_generation(&forwarder->source);
    if (generation != forwarder->generation) {
        forwarder_drop_tunnel(forwarder);
    }
    if (forwarder->tunnel != NULL) {
        (void)dns_tunnel_send(forwarder->tunnel, no_response, no_response);
    } else if (generation != 0) {
        (void)forwarder_request_tunnel(forwarder);
    }
}

static void forwarder_on_timer(uv_timer_t *timer)
{
    struct dns_forwarder *forwarder = container_of(timer, struct dns_forwarder, timer);
    const uint64_t now_ms = uv_now(timer->loop);
    struct dns_forward_wait *wait;
    while ((wait = forwarder_oldest(forwarder)) != NULL && wait->deadline_ms <= now_ms) {
        forwarder_complete(forwarder, wait, E_TIMEOUT, no_response);
    }
    if (wait != NULL && forwarder->tunnel == NULL && forwarder_request_tunnel(forwarder) != 0) {
        forwarder_fail_all(forwarder);
        wait = forwarder_oldest(forwarder);
    }
    if (wait != NULL) {
        (void)uv_timer_start(timer, forwarder_on_timer, wait->deadline_ms - now_ms, 0);
    } else if (forwarder->source.federation != NULL && forwarder->closed == NULL) {
        forwarder_keep_tunnel(forwarder);
        /* It is no longer than the timeout of a query that is sent meanwhile. */
        (void)uv_timer_start(timer, forwarder_on_timer, DNS_FORWARD_TIMEOUT_MS, 0);
    }
}

/* Returns an ID whose slot is free. The table must not be full. */
static uint16_t forwarder_next_id(struct dns_forwarder *forwarder)
{
    do {
        forwarder->next_id = (uint16_t)((forwarder->next_id + 1) % DNS_FORWARD_ID_TRANSLATE);
    } while (forwarder->slots[forwarder->next_id % DNS_FORWARD_PENDING_MAX] != NULL);
    return forwarder->next_id;
}

int dns_forwarder_send(struct dns_forwarder *forwarder,
                       struct dns_forward_wait *wait,
                       struct slice query,
                       unsigned id_bits)
{
    assert(query.len >= HEADER_SIZE);
    const uint64_t generation = tunnel_source_generation(&forwarder->source);
    if (generation == 0 && !forwarder_awaits_failover(forwarder)) {
        return E_CONN;
    }
    if (forwarder->n_queries == DNS_FORWARD_PENDING_MAX) {
        return E_FULL;
    }
    if (generation != forwarder->generation || forwarder_token_has_changed(forwarder)) {
        forwarder_drop_tunnel(forwarder);
    }
    forwarder_drop_stalled_tunnel(forwarder);
    wait->fetch = NULL;
    wait->query = query;
    wait->id = (uint16_t)(forwarder_next_id(forwarder) | id_bits);
    wait->attempts = 0;
    const int rc = forwarder->tunnel != NULL ? forwarder_send_query(forwarder, wait)
                                             : forwarder_request_tunnel(forwarder);
    if (rc != 0) {
        return rc;
    }
    wait->deadline_ms = uv_now(forwarder->timer.loop) + DNS_FORWARD_TIMEOUT_MS;
    forwarder->slots[wait->id % DNS_FORWARD_PENDING_MAX] = wait;
    forwarder->n_queries++;
    list_push(&forwarder->queries, &wait->link);
    if (!uv_is_active((uv_handle_t *)&forwarder->timer)) {
        (void)uv_timer_start(&forwarder->timer, forwarder_on_timer, DNS_FORWARD_TIMEOUT_MS, 0);
    }
    return 0;
}

void dns_forwarder_cancel(struct dns_forwarder *forwarder, struct dns_forward_wait *wait)
{
    if (wait->fetch != NULL) {
        wait->fetch->wait = NULL;
    } else {
        forwarder_remove(forwarder, wait);
    }
}

/* ---- start and stop ---- */

static void forwarder_on_timer_closed(uv_handle_t *handle)
{
    struct dns_forwarder *forwarder =
        container_of((uv_timer_t *)handle, struct dns_forwarder, timer);
    void (*closed)(void *arg) = forwarder->closed;
    void *arg = forwarder->arg;
    queue_fini(&forwarder->replies);
    free(forwarder);
    closed(arg);
}

static void forwarder_on_wake_closed(uv_handle_t *handle)
{
    struct dns_forwarder *forwarder =
        container_of((uv_async_t *)handle, struct dns_forwarder, mailbox.handle);
    uv_close((uv_handle_t *)&forwarder->timer, forwarder_on_timer_closed);
}

/* Closes the handles of a closing forwarder, once no reply is outstanding. */
static void forwarder_finish(struct dns_forwarder *forwarder)
{
    if (forwarder->closed != NULL && forwarder->n_fetches == 0 && !forwarder->opening) {
        forwarder_drop_tunnel(forwarder);
        mailbox_close(&forwarder->mailbox, forwarder_on_wake_closed);
    }
}

static void forwarder_on_wake(uv_async_t *wake)
{
    struct dns_forwarder *forwarder = container_of(wake, struct dns_forwarder, mailbox.handle);
    (void)reg_replies_run(&forwarder->replies);
    forwarder_finish(forwarder);
}

struct dns_forwarder *dns_forwarder_new(uv_loop_t *loop,
                                        const struct tunnel_source *source,
                                        struct acl_config *acl)
{
    struct dns_forwarder *forwarder = calloc(1, sizeof *forwarder);
    if (forwarder == NULL) {
        return NULL;
    }
    mailbox_open(&forwarder->mailbox, loop, forwarder_on_wake);
    (void)uv_timer_init(loop, &forwarder->timer); /* cannot fail */
    forwarder->source = *source;
    forwarder->acl = acl;
    queue_init(&forwarder->replies, DNS_FORWARD_PENDING_MAX + 1, mailbox_wake, &forwarder->mailbox);
    list_init(&forwarder->queries);
    return forwarder;
}

void dns_forwarder_close(struct dns_forwarder *forwarder, void (*closed)(void *arg), void *arg)
{
    assert(forwarder->n_queries == 0);
    forwarder->closed = closed;
    forwarder->arg = arg;
    forwarder_finish(forwarder);
}
