/* Each round puts one message to the recursors: the query itself, or a question for the name that
 * the CNAME of its answer leads to.
 *
 *     dns_asker_begin() ─► asker_ask() ─► dns_relay_ask() ─► on_reply() ─► done()
 *                               ▲                               │
 *                               └──── another name to ask ◄─────┘
 *
 * After a question for a name the query is answered as if it had just come, since more is known.
 * A response from another server is kept and completed instead, because that server would choose
 * the split group and the instance again. */
#include "dns/asker.h"

#include <assert.h>

#include "base/clock.h"
#include "base/hash.h"

static void on_reply(struct dns_relay_req *req, const uint8_t *reply, size_t n);
static void on_confirmed(struct dns_confirm_wait *wait, bool confirmed);
static void asker_on_fetched(struct dns_forward_wait *wait, int status, struct slice response);
static void asker_on_forwarded(struct dns_forward_wait *wait, int status, struct slice response);
static void asker_on_remote(struct dns_remote *remote, struct slice response);

/* Returns the query for another server, or an empty slice if it is too long. For @settings, see
 * dns_respond_forwarded(). */
static struct slice asker_forwarded_query(struct dns_asker *asker, struct buf *settings)
{
    struct buf query = BUF_INIT;
    dns_respond_forwarded(asker->responder, &asker->request, &query, settings);
    const size_t len = buf_ok(&query) && query.len <= sizeof asker->forwarded ? query.len : 0;
    if (len > 0) {
        memcpy(asker->forwarded, query.p, len);
    }
    buf_fini(&query);
    return slice_of((const char *)asker->forwarded, len);
}

/* Hashes the question, its options, the caller's zone, and the agent's token with its current
 * permissions. It omits the ID, cookies and the case of letters, which resolvers choose at random.
 * Also parses the @query. */
static uint64_t asker_response_key(struct dns_asker *asker, struct dns_query *query)
{
    const struct slice message = asker_forwarded_query(asker, NULL);
    char room[ACL_SECRET_MAX + 1];
    *query = (struct dns_query){0};
    (void)dns_query_parse((const uint8_t *)message.p, message.len, query); /* it was valid */
    const unsigned fields[] = {query->flags, query->type,   query->class,     query->edns,
                               query->nsid,  query->dnssec, query->edns_size, query->ecs_len};
    uint64_t key = hash64(asker->responder->seed + asker->request.transport,
                          slice_of((const char *)fields, sizeof fields));
    for (size_t i = 0; i < query->name_len; i++) {
        key = hash64_step(key, (uint8_t)slice_lower((char)query->name[i]));
    }
    key = hash64(key, slice_of((const char *)query->ecs, query->ecs_len));
    key = hash64(key, slice_from(message, query->len));
    dns_responder_sync(asker->responder);
    const struct dns_rights *rights = &asker->responder->rights;
    const uint64_t permissions =
        rights->as != NULL && rights->who != NULL ? rights->who->acl_hash : 0;
    key = hash64(key, slice_of((const char *)&permissions, sizeof permissions));
    return hash64(key, dns_forwarder_token(asker->responder->zone.options.acl, room));
}

static int asker_forward(struct dns_asker *asker)
{
    const struct dns_request *request = &asker->request;
    struct dns_query parsed;
    const bool use_cache = asker->responder->zone.options.settings.use_cache;
    asker->sent_key = use_cache ? asker_response_key(asker, &parsed) : 0;
    const struct slice query = asker_forwarded_query(asker, NULL);
    if (query.len == 0) {
        return E_TOOBIG;
    }
    const bool translates = asker->responder->zone.options.translate_wan_addrs;
    asker->forward.done = asker_on_forwarded;
    return dns_forwarder_send(asker->responder->forwarder, &asker->forward, query,
                              (request->transport == DNS_UDP ? DNS_FORWARD_ID_UDP : 0U) |
                                  (translates ? DNS_FORWARD_ID_TRANSLATE : 0U));
}

/* Adds the missing data to the cache. If that is not possible, forwards the query. */
static int asker_fill_gap(struct dns_asker *asker)
{
    struct dns_responder *responder = asker->responder;
    char token[ACL_SECRET_MAX + 1];
    if (asker->up.gap == DNS_GAP_OTHER || asker->fetches++ == DNS_ASKER_FETCHES) {
        return asker_forward(asker);
    }
    const bool is_token = asker->up.gap == DNS_GAP_TOKEN;
    const struct slice name = is_token ? dns_rights_uncached_token(&responder->rights, token)
                                       : slice_of((const char *)asker->up.name, asker->up.name_len);
    asker->forward.done = asker_on_fetched;
    const int rc = name.len == 0
                       ? E_DENIED
                       : dns_forwarder_fetch(responder->forwarder, &asker->forward,
                                             is_token ? REG_CACHE_TOKEN : REG_CACHE_SERVICE, name);
    return rc == E_DENIED ? asker_forward(asker) : rc;
}

/* Sends the query to another datacenter, with the DNS token of the agent that received it. */
static bool asker_send_remote(struct dns_asker *asker)
{
    const struct dns_request *request = &asker->request;
    const struct dns_options *options = &asker->responder->zone.options;
    const bool is_own = request->tunnel == NULL;
    char room[ACL_SECRET_MAX + 1];
    struct buf settings = BUF_INIT;
    const struct slice forwarded = asker_forwarded_query(asker, &settings);
    const struct dns_remote_query query = {
        .message = {.query = forwarded,
                    .settings = buf_slice(&settings),
                    .translates = is_own ? options->translate_wan_addrs : request->translates,
                    .token = is_own ? dns_forwarder_token(options->acl, room) : request->token},
        .is_udp = request->transport == DNS_UDP,
        .is_failover = asker->up.remote == DNS_REMOTE_FAILOVER,
        .name = slice_of((const char *)asker->up.name, asker->up.name_len),
        .datacenters = asker->responder->datacenters,
        .federation = options->federation,
        .reader = asker->responder->rd,
        .acl = options->acl};
    asker->remote.done = asker_on_remote;
    const bool is_sent =
        forwarded.len > 0 && buf_ok(&settings) && dns_remote_begin(&asker->remote, &query);
    buf_fini(&settings);
    explicit_bzero(room, sizeof room);
    return is_sent;
}

/* Sends the responder's pending message to the recursors. Returns what dns_relay_ask() does. */
static int asker_relay(struct dns_asker *asker, enum dns_transport transport)
{
    uint8_t msg[DNS_UPSTREAM_QUERY_MAX];
    size_t n = dns_respond_upstream(asker->responder, &asker->request, msg, sizeof(msg));
    asker->relay_transport = transport;
    asker->req.cb = on_reply;
    if (n == 0) {
        return E_TOOBIG;
    }
    return dns_relay_ask(asker->relay, &asker->req, transport, &asker->from, msg, n);
}

/* Begin a round. Returns what dns_relay_ask(), dns_confirm_wait() or the forwarder does. */
static int asker_ask(struct dns_asker *asker)
{
    if (asker->responder->upstream.gap != DNS_GAP_NONE) {
        asker->up = asker->responder->upstream;
        return asker_fill_gap(asker);
    }
    if (asker->responder->upstream.remote != DNS_REMOTE_NONE) {
        asker->up = asker->responder->upstream;
        return asker_send_remote(asker) ? 0 : E_CONN;
    }
    if (asker->responder->upstream.leader) {
        asker->up = asker->responder->upstream;
        asker->wait.done = on_confirmed;
        return dns_confirm_wait(asker->responder->confirm, &asker->wait);
    }
    asker->up = asker->responder->upstream;
    asker->request.split_group = asker->up.split_group;
    asker->rounds++;
    return asker_relay(asker, asker->request.transport);
}

/* Returns true if a reverse lookup that the servers do not answer can go to a recursor. */
static bool asker_has_recursors_for_address(const struct dns_asker *asker)
{
    return asker->up.reverse && asker->responder->zone.options.settings.recursors.n != 0;
}

/* Returns the last response of a server to this query, or an empty slice. */
static struct slice asker_find_last_response(struct dns_asker *asker, struct dns_query *query)
{
    struct dns_responder *responder = asker->responder;
    if (asker->up.gap == DNS_GAP_NONE || !responder->zone.options.settings.use_cache ||
        responder->zone.options.acl_down_deny) {
        return slice_of(NULL, 0);
    }
    const struct slice last = dns_last_responses_find(
        &responder->last_responses, asker_response_key(asker, query), clock_mono_ms() / 1000);
    const bool has_token = responder->rights.as == NULL || responder->rights.who != NULL;
    return !has_token || last.len < DNS_HEADER_SIZE + query->name_len ? slice_of(NULL, 0) : last;
}

/* Writes the response from a server's @reply, and returns its length. Returns 0 if a round for its
 * CNAME has begun. The response is then in `incomplete`. */
static size_t asker_answer_from_server(struct dns_asker *asker, struct slice reply, uint8_t *out)
{
    size_t len = 0;
    const enum dns_outcome outcome =
        dns_respond_from_server(asker->responder, &asker->request, reply, out, &len);
    if (outcome != DNS_RELAYED || asker->rounds >= DNS_ASKER_ROUNDS) {
        return len;
    }
    buf_add(&asker->incomplete, out, len);
    if (buf_ok(&asker->incomplete) && asker_ask(asker) == 0) {
        return 0;
    }
    buf_fini(&asker->incomplete);
    return len;
}

/* Writes the kept response with the records for its CNAME, frees it, and returns its length. */
static size_t asker_complete_response(struct dns_asker *asker, uint8_t *out)
{
    size_t len = 0;
    (void)dns_respond_from_server(asker->responder, &asker->request, buf_slice(&asker->incomplete),
                                  out, &len);
    buf_fini(&asker->incomplete);
    return len;
}

/* No recursor can be asked, for the reason @rc: write the answer without it. A CNAME then goes
 * without the records that it leads to. Returns 0 if another round has begun. */
static size_t asker_give_up(struct dns_asker *asker, int rc, uint8_t *out)
{
    struct dns_query query;
    const struct slice last = asker_find_last_response(asker, &query);
    size_t len = 0;
    if (last.len > 0) {
        len = asker_answer_from_server(asker, last, out);
        uint8_t *response = len > 0 ? out : (uint8_t *)asker->incomplete.p;
        memcpy(response + DNS_HEADER_SIZE, query.name, query.name_len); /* the caller's spelling */
        return len;
    }
    if (asker_has_recursors_for_address(asker)) {
        asker->responder->upstream = (struct dns_upstream){.host = false};
        rc = asker_ask(asker);
        if (rc == 0) {
            return 0;
        }
    }
    if (!asker->up.host && asker->up.remote != DNS_REMOTE_FAILOVER) {
        enum dns_rcode rcode = rc == E_DENIED ? DNS_RCODE_REFUSED : DNS_RCODE_SERVFAIL;
        return dns_respond_error(asker->responder, &asker->request, rcode, out);
    }
    (void)dns_respond_again(asker->responder, &asker->request, false, out,
                            &len); /* answers: it may not relay */
    return len;
}

/* Write the answer from the store into @out. Returns its length; 0: another round has begun. */
static size_t asker_answer_again(struct dns_asker *asker, uint8_t *out)
{
    size_t len = 0;
    bool may_relay = asker->rounds < DNS_ASKER_ROUNDS;
    if (dns_respond_again(asker->responder, &asker->request, may_relay, out, &len) != DNS_RELAYED) {
        return len;
    }
    int rc = asker_ask(asker);
    return rc == 0 ? 0 : asker_give_up(asker, rc, out);
}

/* A recursor has answered @reply, or none has. Write the answer for the client into @out; 0: it has
 * to wait for one more round. */
static size_t asker_answer_or_ask(struct dns_asker *asker,
                                  const uint8_t *reply,
                                  size_t n,
                                  uint8_t *out)
{
    struct dns_responder *responder = asker->responder;
    if (!asker->up.host) {
        return dns_respond_relayed(responder, &asker->request, reply, n, out);
    }
    if (asker->relay_transport == DNS_UDP && dns_reply_needs_tcp(reply, n, asker->up.type)) {
        responder->upstream = asker->up;
        if (asker_relay(asker, DNS_TCP) == 0) {
            return 0;
        }
    }
    dns_respond_heard(responder, &asker->up, reply, n, asker->request.now);
    return asker->incomplete.len > 0 ? asker_complete_response(asker, out)
                                     : asker_answer_again(asker, out);
}

static void on_reply(struct dns_relay_req *req, const uint8_t *reply, size_t n)
{
    struct dns_asker *asker = container_of(req, struct dns_asker, req);
    asker->request.now = (uint32_t)(clock_wall_ns() / 1000000000);
    dns_responder_sync(asker->responder);
    size_t len = asker_answer_or_ask(asker, reply, n, asker->responder->late);
    if (len != 0) {
        asker->done(asker, asker->responder->late, len); /* our last touch */
    }
}

static void on_confirmed(struct dns_confirm_wait *wait, bool confirmed)
{
    struct dns_asker *asker = container_of(wait, struct dns_asker, wait);
    uint8_t *out = asker->responder->late;
    dns_responder_sync(asker->responder);
    size_t len =
        confirmed ? asker_answer_again(asker, out) : asker_give_up(asker, E_NOTLEADER, out);
    if (len != 0) {
        asker->done(asker, out, len); /* our last touch */
    }
}

static void asker_on_fetched(struct dns_forward_wait *wait, int status, struct slice response)
{
    struct dns_asker *asker = container_of(wait, struct dns_asker, forward);
    uint8_t *out = asker->responder->late;
    size_t len = 0;
    (void)response;
    dns_responder_sync(asker->responder);
    if (status == 0) {
        len = asker_answer_again(asker, out);
    } else if (asker_forward(asker) != 0) { /* a server without a leader can still respond */
        len = asker_give_up(asker, E_CONN, out);
    }
    if (len != 0) {
        asker->done(asker, out, len); /* our last touch */
    }
}

/* A server reports only its own DNS token, so the client agent reports a refused @response. A
 * prepared query can be refused for its stored token instead, which the extended error shows. */
static void asker_report_refusal(struct dns_asker *asker, struct slice response)
{
    const struct slice denial = SLICE_LIT(DNS_TOKEN_DENIAL);
    if (dns_reply_rcode((const uint8_t *)response.p) == DNS_RCODE_REFUSED &&
        (!asker->up.prepared || memmem(response.p, response.len, denial.p, denial.len) != NULL)) {
        dns_responder_sync(asker->responder);
        dns_rights_report_forwarded_refusal(&asker->responder->rights);
    }
}

static void asker_on_forwarded(struct dns_forward_wait *wait, int status, struct slice response)
{
    struct dns_asker *asker = container_of(wait, struct dns_asker, forward);
    const uint8_t *message = (const uint8_t *)response.p;
    uint8_t *out = asker->responder->late;
    const bool use_cache = asker->responder->zone.options.settings.use_cache;
    const bool has_result =
        status == 0 && (!use_cache || dns_reply_rcode(message) != DNS_RCODE_SERVFAIL);
    const bool usable = has_result && (dns_reply_rcode(message) == DNS_RCODE_NOERROR ||
                                       !asker_has_recursors_for_address(asker));
    if (usable) {
        asker_report_refusal(asker, response);
    }
    /* If the token or its permissions have changed meanwhile, the response may show too much. */
    struct dns_query query;
    if (has_result && use_cache && asker_response_key(asker, &query) == asker->sent_key) {
        dns_last_responses_put(&asker->responder->last_responses, asker->sent_key,
                               usable ? response : SLICE_LIT(""), clock_mono_ms() / 1000);
    }
    const size_t len =
        usable ? asker_answer_from_server(asker, response, out) : asker_give_up(asker, E_CONN, out);
    if (len != 0) {
        asker->done(asker, out, len); /* our last touch */
    }
}

static void asker_on_remote(struct dns_remote *remote, struct slice response)
{
    struct dns_asker *asker = container_of(remote, struct dns_asker, remote);
    uint8_t *out = asker->responder->late;
    dns_responder_sync(asker->responder);
    const size_t len = response.len > 0 ? asker_answer_from_server(asker, response, out)
                                        : asker_give_up(asker, E_CONN, out);
    if (len != 0) {
        asker->done(asker, out, len); /* our last touch */
    }
}

size_t dns_asker_begin(struct dns_asker *asker, uint8_t *out)
{
    assert(owner_is_here(&asker->responder->owner));
    asker->request.from = &asker->from;
    asker->rounds = 0;
    asker->fetches = 0;
    asker->incomplete = (struct buf)BUF_INIT;
    int rc = asker_ask(asker);
    return rc == 0 ? 0 : asker_give_up(asker, rc, out);
}

void dns_asker_cancel(struct dns_asker *asker)
{
    assert(owner_is_here(&asker->responder->owner));
    if (asker->up.gap != DNS_GAP_NONE) {
        dns_forwarder_cancel(asker->responder->forwarder, &asker->forward);
    } else if (asker->up.remote != DNS_REMOTE_NONE) {
        dns_remote_cancel(&asker->remote);
    } else if (asker->up.leader) {
        dns_confirm_cancel(&asker->wait);
    } else {
        dns_relay_cancel(asker->relay, &asker->req);
        buf_fini(&asker->incomplete);
    }
}
