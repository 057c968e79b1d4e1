/* A request that concerns Consul's data is in at most one list of the gate:
 *
 *     decide ──► served here
 *       │  ▲──── HELD ◄── the phase holds writes, or Consul has rejected the write for now
 *       ▼
 *     FORWARDED ──► response
 *
 * A request that this cluster serves is in that list only while it is AWAITING the mirror.
 *
 * A change of the state only starts the timer, because it is announced in the middle of other
 * work. The timer examines all lists, and repeats while a request waits. */
#include "api/http/forward/consul_gate.h"

#include <stdlib.h>

#include "api/http/forward/consul_connection.h"
#include "api/http/forward/consul_queue.h"
#include "api/http/forward/consul_route.h"
#include "api/http/forward/consul_session.h"
#include "api/http/forward/forward.h"
#include "api/http/forward/forward_request.h"
#include "api/http/forward/mirror_barrier.h"
#include "api/http/read/read.h"
#include "base/hash.h"
#include "base/text/json_reader.h"
#include "registry/acl/acl_object.h"

enum {
    GATE_POLL_MS = 50,
    GATE_EXPORT_WAIT_MS = 2000, /* for the node and the checks of a new session */
    GATE_SECOND_WAKE_MS = 1000,
    GATE_UNKNOWN_TOKENS = 1024,
    GATE_UNKNOWN_MS = 60000
};

/* A token that Consul lacked too. Until it is unused for a while, its requests do not wait again.
 */
struct unknown_token {
    uint64_t hash;
    uint64_t until_ms;
};

struct consul_gate {
    struct api_loop *loop;
    struct tunnel_source source;
    struct reg_sub sub;
    bool outdated; /* the store has a newer state */
    struct reg_migration state;
    struct buf storage;
    struct consul_connection *connection; /* NULL until it is needed */
    uint64_t settings_hash;
    unsigned server;     /* api_server.consul_server, as last seen */
    uint64_t generation; /* changes with the settings and with `server` */
    bool blocks_locally; /* blocking queries on Consul's kinds of data may wait in this cluster */
    uint64_t second_wake_ms; /* 0: none is due */
    uv_timer_t timer;
    bool has_timer;
    struct list requests;
    unsigned n_held;
    unsigned n_awaiting;
    struct consul_queue queue;
    struct unknown_token unknown[GATE_UNKNOWN_TOKENS];
};

enum gated_state { GATED_DECIDING, GATED_HELD, GATED_FORWARDED, GATED_AWAITING };

/* It lives in the arena of its request. */
struct gated {
    struct list link;
    struct consul_gate *gate;
    struct request *request;
    enum consul_route route;
    enum gated_state state;
    uint64_t arrived_ms;
    uint64_t sent_version; /* of the migration's state */
    uint64_t sent_generation;
    bool is_exported_session;
    bool changes_mirror;
    struct slice accessor; /* of the token that it awaits */
    struct forward_external external;
    struct consul_call call;
    struct mirror_barrier barrier;
    bool (*lacks)(
        struct request *r); /* the object that ends its wait for the mirror; may be NULL */
};

static void on_gate_timer(uv_timer_t *timer);

static uint64_t gate_now_ms(const struct consul_gate *gate)
{
    return uv_now(gate->loop->uv);
}

static const struct migration_rules *gate_rules(const struct consul_gate *gate)
{
    return migration_rules_of(gate->state.phase);
}

static void gate_schedule(struct consul_gate *gate, uint64_t delay_ms)
{
    if (gate->has_timer && (delay_ms == 0 || !uv_is_active((uv_handle_t *)&gate->timer))) {
        (void)uv_timer_start(&gate->timer, on_gate_timer, delay_ms, 0); /* it is not closing */
    }
}

/* ---- the state and the connection ---- */

static void on_gate_touched(struct reg_sub *sub)
{
    struct consul_gate *gate = container_of(sub, struct consul_gate, sub);
    gate->outdated = gate->loop->may_follow_consul = true;
    gate_schedule(gate, 0);
}

static void gate_refresh(struct consul_gate *gate)
{
    const unsigned server = atomic_load(&gate->loop->server->consul_server);
    if (server != gate->server) {
        gate->server = server;
        forwarder_reset(gate->loop->forwarder, ++gate->generation);
        gate_schedule(gate, 0);
    }
    if (!gate->outdated) {
        return;
    }
    gate->outdated = reg_migration_copy(gate->loop->reader, &gate->storage, &gate->state) != 0;
    gate->loop->may_follow_consul = gate->outdated || gate_rules(gate)->reads_from_consul;
    const struct migration_consul *consul = &gate->state.consul;
    const uint64_t hash = hash64(hash64_pair(consul->addresses, consul->ca_file) ^
                                     hash64_pair(consul->client_cert, consul->client_key),
                                 consul->tls_server_name);
    if (hash != gate->settings_hash) {
        gate->settings_hash = hash;
        consul_connection_unref(gate->connection);
        gate->connection = NULL;
        forwarder_reset(gate->loop->forwarder, ++gate->generation);
    }
}

struct gate_dial {
    struct work work;
    struct consul_connection *connection;
    unsigned server;
    struct reg_tunnel_req *request;
};

static void gate_dial(void *arg)
{
    const struct gate_dial *dial = arg;
    consul_connection_dial(dial->connection, dial->server, dial->request);
}

static void on_gate_dialed(struct reg_reply *reply)
{
    struct gate_dial *dial = container_of(reply, struct gate_dial, work.reply);
    struct reg_tunnel_req *request = dial->request;
    work_end(&dial->work);
    consul_connection_unref(dial->connection);
    free(dial);
    request->reply.done(&request->reply);
}

/* The pool limits the number of these threads. */
static int gate_open_tunnel(struct tunnel_source *source, struct reg_tunnel_req *request)
{
    struct consul_gate *gate = container_of(source, struct consul_gate, source);
    if (gate->connection == NULL) {
        const int rc = consul_connection_new(&gate->connection, &gate->state.consul,
                                             slice_of(NULL, 0), &request->why);
        if (rc != 0) {
            return rc;
        }
    }
    struct gate_dial *dial = malloc(sizeof *dial);
    if (dial == NULL) {
        return E_NOMEM;
    }
    request->generation = gate->generation;
    *dial =
        (struct gate_dial){.work = {.reply = {.to = gate->loop->replies, .done = on_gate_dialed},
                                    .run = gate_dial,
                                    .arg = dial},
                           .connection = consul_connection_ref(gate->connection),
                           .server = gate->server,
                           .request = request};
    if (!work_begin(&dial->work)) {
        consul_connection_unref(dial->connection);
        free(dial);
        return E_NOMEM;
    }
    return 0;
}

/* ---- one request ---- */

static void gated_enter(struct gated *g, enum gated_state state)
{
    g->gate->n_held -= g->state == GATED_HELD;
    g->gate->n_held += state == GATED_HELD;
    g->gate->n_awaiting -= g->state == GATED_AWAITING;
    g->gate->n_awaiting += state == GATED_AWAITING;
    g->state = state;
    list_remove(&g->link);
    if (state != GATED_DECIDING) {
        list_push(&g->gate->requests, &g->link);
    }
    if (state == GATED_HELD || state == GATED_AWAITING) {
        gate_schedule(g->gate, GATE_POLL_MS);
    }
}

static void on_gated_request_freed(void *arg)
{
    struct gated *g = arg;
    consul_call_release(&g->call);
    gated_enter(g, GATED_DECIDING);
}

static struct gated *gated_new(struct request *r,
                               enum consul_route route,
                               void (*next)(struct request *r))
{
    struct consul_gate *gate = r->loop->consul_gate;
    struct gated *g = api_alloc(&r->pub, sizeof *g);
    *g =
        (struct gated){.gate = gate, .request = r, .route = route, .arrived_ms = gate_now_ms(gate)};
    r->next = next;
    r->op.gated = g;
    list_init(&g->link);
    api_at_end(&r->pub, on_gated_request_freed, g);
    return g;
}

static uint64_t gated_age_ms(const struct gated *g)
{
    return gate_now_ms(g->gate) - g->arrived_ms;
}

static void gated_reject(struct gated *g, int status, const char *text)
{
    struct answer *answer = response_failure(g->request, status, text);
    if (status == 503) {
        buf_add_str(&answer->head, "Retry-After: 1\r\n");
    }
    request_respond(g->request, answer);
}

static bool gated_is_blocking(const struct gated *g)
{
    const struct slice index = api_value(&g->request->pub, "index");
    return g->route == CONSUL_ROUTE_READ && index.len > 0 && !slice_is(index, "0");
}

static bool gated_is_renewal(const struct gated *g)
{
    return slice_starts(g->request->pub.path, SLICE_LIT("/v1/session/renew/"));
}

/* A query that has already waited elsewhere must not outlast its client's timeout. */
static void gated_stop_blocking(struct gated *g)
{
    struct api_req *pub = &g->request->pub;
    for (unsigned i = 0; i < pub->n_params; i++) {
        if (slice_is(pub->params[i].name, "index")) {
            pub->params[i].value = SLICE_LIT("0");
        }
    }
}

static void gated_decide(struct gated *g);

static void on_gated_hold_ended(struct request *r, int status)
{
    (void)status;
    gated_decide(r->op.gated);
}

static void on_gated_hold_canceled(struct request *r)
{
    gated_enter(r->op.gated, GATED_DECIDING);
}

/* A lock holder gives up after a failed renewal or a failed read of its key. A renewal therefore
 * waits longer than other writes, and a blocking query returns the unchanged data. */
static void gated_hold(struct gated *g)
{
    static const struct wait_type type = {.resume = on_gated_hold_ended,
                                          .cancel = on_gated_hold_canceled};
    const struct consul_gate *gate = g->gate;
    const uint64_t limit_ms = gated_is_renewal(g) ? CONSUL_RENEWAL_HOLD_MS : CONSUL_HOLD_MS;
    if (!gate->loop->stopping && gated_age_ms(g) < limit_ms && gate->n_held < CONSUL_HELD_MAX) {
        gated_enter(g, GATED_HELD);
        request_wait(g->request, &type);
        g->request->wait.began_ms = g->arrived_ms; /* each poll renews the wait */
    } else if (g->route == CONSUL_ROUTE_READ) {
        gated_stop_blocking(g);
        g->request->next(g->request);
    } else {
        gated_reject(g, 503,
                     "Writes are paused while the data moves between Consul and Rollcall, so "
                     "nothing was changed. Try again, and see `rollcall follow status`");
    }
}

static bool gate_response_contains(const struct forward_response *response, const char *text)
{
    return response->http.body.len > 0 &&
           memmem(response->http.body.p, response->http.body.len, text, strlen(text)) != NULL;
}

/* Returns true if Consul has not applied the request, and a later attempt can succeed. */
static bool gated_can_repeat(const struct gated *g, const struct forward_response *response)
{
    const struct reg_migration *state = &g->gate->state;
    if (response->http.status == 429 || response->http.status == 503) {
        return g->route == CONSUL_ROUTE_WRITE &&
               gate_response_contains(response, MIGRATION_FENCE_TEXT) &&
               (state->phase != MIGRATION_FOLLOWING || state->version != g->sent_version);
    }
    if (response->http.status == 500 && g->sent_generation != g->gate->generation &&
        gated_age_ms(g) < CONSUL_HOLD_MS && gate_response_contains(response, "No cluster leader")) {
        return true;
    }
    return response->http.status == 500 && g->is_exported_session &&
           gated_age_ms(g) < GATE_EXPORT_WAIT_MS &&
           (gate_response_contains(response, "Missing node registration") ||
            gate_response_contains(response, "Missing check") ||
            gate_response_contains(response, "is in critical state"));
}

/* The caller must be able to rely on its change at once, so its response waits for the mirror. */
static bool gated_is_mirrored(struct forward_external *external)
{
    struct gated *g = container_of(external, struct gated, external);
    struct api_loop *a = g->gate->loop;
    struct reg_acl token;
    reg_read_begin(a->reader);
    const bool found =
        g->accessor.len > 0 && reg_acl_find(a->reader, REG_ACL_TOKEN, g->accessor, &token);
    reg_read_end(a->reader);
    return found || mirror_barrier_has_passed(&g->barrier, a);
}

static void on_gated_response(struct forward_external *external, struct forward_response *response)
{
    struct gated *g = container_of(external, struct gated, external);
    struct request *r = g->request;
    struct rj_value accessor;
    consul_call_release(&g->call);
    gate_refresh(g->gate);
    if (gated_can_repeat(g, response)) {
        forward_cancel(r);
        gated_enter(g, GATED_DECIDING); /* gated_hold() may serve it locally instead */
        gated_hold(g);
    } else if (response->http.status == 200 && g->changes_mirror) {
        struct buf *text = api_buf(&r->pub);
        if (consul_route_creates_token(r) &&
            rj_member(buf_slice(&response->http.body), "AccessorID", &accessor)) {
            rj_text(&accessor, text);
        }
        g->accessor = buf_slice(text);
        g->barrier = mirror_barrier_begin(r->loop);
        forward_finish_when(r, gated_is_mirrored, MIRROR_WAIT_MS);
    } else {
        if (response->http.status == 200 && consul_session_is_listed(r)) {
            consul_session_translate_response(r, &response->http.body);
        }
        forward_finish(r);
    }
}

static enum consul_slot gated_slot(const struct gated *g)
{
    if (g->route == CONSUL_ROUTE_READ) {
        return gated_is_blocking(g) ? CONSUL_SLOT_WATCH : CONSUL_SLOT_READ;
    }
    return gated_is_renewal(g) ? CONSUL_SLOT_RENEWAL : CONSUL_SLOT_WRITE;
}

static void gated_forward(struct gated *g)
{
    struct request *r = g->request;
    g->changes_mirror = consul_route_changes_mirror(r);
    g->external =
        (struct forward_external){.path = r->raw_path,
                                  .body = r->pub.body,
                                  .collects = consul_session_is_listed(r) || g->changes_mirror,
                                  .on_response = on_gated_response};
    g->is_exported_session =
        consul_session_translate_request(r, &g->external.path, &g->external.body);
    if (r->pub.is_from_wan) { /* a secondary's write to the primary still has its own ?dc= */
        struct buf *param = api_buf(&r->pub);
        buf_printf(param, "datacenter=%s", r->pub.server->datacenter);
        g->external.param = buf_slice(param);
    }
    g->sent_version = g->gate->state.version;
    g->sent_generation = g->gate->generation;
    gated_enter(g, GATED_FORWARDED);
    consul_queue_submit(&g->gate->queue, &g->call, r, &g->external, gated_slot(g), g->arrived_ms);
}

static void gated_decide(struct gated *g)
{
    const struct migration_rules *rules = gate_rules(g->gate);
    const bool is_read = g->route == CONSUL_ROUTE_READ;
    const bool is_unavailable = g->route == CONSUL_ROUTE_UNAVAILABLE;
    gated_enter(g, GATED_DECIDING);
    if (rules->reads_from_consul && consul_route_sets_lookups(g->request)) {
        gated_reject(g, 409,
                     "A split cannot apply to lookups while Rollcall follows Consul, because "
                     "Consul's agents would ignore it. Omit Lookups until the take-over");
    } else if (is_unavailable && rules->reads_from_consul) {
        gated_reject(
            g, 409,
            "This request is unavailable while Rollcall follows Consul, because Consul "
            "stores the keys and sessions. Use /v1/kv and /v1/session until the take-over");
    } else if (!is_unavailable && rules->holds_writes &&
               (!is_read || (gated_is_blocking(g) && !rules->reads_from_consul))) {
        gated_hold(g);
    } else if (!rules->reads_from_consul || g->route == CONSUL_ROUTE_MEMBER_WRITE) {
        g->request->next(g->request);
    } else if (g->route == CONSUL_ROUTE_MIXED_TXN) {
        gated_reject(g, 409,
                     "While Rollcall follows Consul, a transaction cannot combine the node of a "
                     "Rollcall agent with keys or other nodes. Split the transaction");
    } else {
        gated_forward(g);
    }
}

/* ---- waiting for the mirror ---- */

static struct unknown_token *gate_unknown_token(struct request *r, uint64_t *hash)
{
    *hash = hash64_mix(hash64(HASH64_INIT, r->pub.token));
    return &r->loop->consul_gate->unknown[*hash % GATE_UNKNOWN_TOKENS];
}

static void gate_remember_unknown_token(struct request *r)
{
    uint64_t hash;
    struct unknown_token *entry = gate_unknown_token(r, &hash);
    *entry = (struct unknown_token){hash, uv_now(r->loop->uv) + GATE_UNKNOWN_MS};
}

static void gated_examine_mirror(struct gated *g)
{
    struct request *r = g->request;
    const bool has_passed = mirror_barrier_has_passed(&g->barrier, r->loop);
    loop_sync(r->loop);
    const bool has_arrived = g->lacks != NULL && !g->lacks(r);
    if (!has_arrived && !has_passed && gated_age_ms(g) < MIRROR_WAIT_MS) {
        gate_schedule(g->gate, GATE_POLL_MS);
        return;
    }
    if (!has_arrived && g->lacks == mirror_lacks_token) {
        gate_remember_unknown_token(r);
    }
    gated_enter(g, GATED_DECIDING);
    request_resume(r, 0);
}

static bool gate_await(struct request *r,
                       bool (*lacks)(struct request *r),
                       void (*next)(struct request *r))
{
    static const struct wait_type type = {.resume = request_continue,
                                          .cancel = on_gated_hold_canceled};
    struct mirror_barrier barrier = mirror_barrier_begin(r->loop);
    if (r->loop->consul_gate->n_awaiting >= CONSUL_AWAITING_MAX ||
        mirror_barrier_has_passed(&barrier, r->loop)) {
        return false;
    }
    struct gated *g = gated_new(r, CONSUL_ROUTE_NONE, next);
    g->barrier = barrier;
    g->lacks = lacks;
    gated_enter(g, GATED_AWAITING);
    request_wait(r, &type);
    return true;
}

bool consul_gate_await_mirror(struct request *r, void (*next)(struct request *r))
{
    uint64_t hash;
    if (!r->loop->may_follow_consul) {
        return false;
    }
    if (!mirror_lacks_token(r)) {
        return gate_await(r, NULL, next);
    }
    const struct unknown_token *entry = gate_unknown_token(r, &hash);
    if (entry->hash == hash && uv_now(r->loop->uv) < entry->until_ms) {
        gate_remember_unknown_token(r);
        return false;
    }
    return gate_await(r, mirror_lacks_token, next);
}

bool consul_gate_prepare(struct request *r, void (*next)(struct request *r))
{
    if (!r->loop->may_follow_consul) {
        return false;
    }
    if (mirror_is_probe(r)) {
        api_set_header(&r->pub, MIRROR_PROBE_HEADER, SLICE_LIT("true"));
        return consul_gate_await_mirror(r, next);
    }
    return mirror_lacks_query(r) && gate_await(r, mirror_lacks_query, next);
}

/* ---- the timer ---- */

static void gated_examine(struct gated *g)
{
    struct consul_gate *gate = g->gate;
    struct request *r = g->request;
    if (g->state == GATED_HELD) {
        request_resume(r, 0);
    } else if (g->state == GATED_AWAITING) {
        gated_examine_mirror(g);
    } else if (g->route == CONSUL_ROUTE_READ && !gate_rules(gate)->reads_from_consul &&
               !r->has_responded) {
        consul_call_cancel(&g->call);
        gated_stop_blocking(g);
        gated_decide(g);
    } else if (g->sent_generation != gate->generation && gated_is_renewal(g) && !r->has_responded) {
        consul_call_cancel(&g->call);
        gated_decide(g);
    }
}

/* Deciding on one request may free or start others, so each is taken from a separate list. */
static void gate_examine_all(struct consul_gate *gate)
{
    struct list unexamined;
    struct list *link;
    list_init(&unexamined);
    list_splice(&unexamined, &gate->requests);
    while ((link = list_pop(&unexamined)) != NULL) {
        list_push(&gate->requests, link);
        gated_examine(container_of(link, struct gated, link));
    }
}

/* A blocking query that waits here would miss the changes in Consul. The second wake-up reaches
 * the queries that were between the gate and their wait during the first. */
static void gate_wake_blocking_queries(struct consul_gate *gate)
{
    const bool blocks_locally =
        !gate_rules(gate)->holds_writes && !gate_rules(gate)->rejects_writes;
    const bool is_first = gate->blocks_locally && !blocks_locally;
    gate->blocks_locally = blocks_locally;
    if (is_first || (gate->second_wake_ms != 0 && gate_now_ms(gate) >= gate->second_wake_ms)) {
        gate->second_wake_ms = is_first ? gate_now_ms(gate) + GATE_SECOND_WAKE_MS : 0;
        read_wake_all(gate->loop);
    }
    if (gate->second_wake_ms != 0) {
        gate_schedule(gate, GATE_POLL_MS);
    }
}

static void on_gate_timer(uv_timer_t *timer)
{
    struct consul_gate *gate = container_of(timer, struct consul_gate, timer);
    loop_refresh(gate->loop);
    gate_refresh(gate);
    gate_wake_blocking_queries(gate);
    gate_examine_all(gate);
}

/* ---- admission ---- */

static void on_gate_barrier(struct request *r, int status)
{
    struct gated *g = r->op.gated;
    (void)status;
    loop_sync(r->loop);
    gate_refresh(g->gate);
    gated_decide(g);
}

/* A read must not go to the cluster that has just stopped being the writer, so it first learns the
 * current phase. A write needs no such step: the write fence or the state machine rejects it. */
void consul_gate_admit(struct request *r, void (*serve)(struct request *r))
{
    static const struct wait_type type = {
        .resume = on_gate_barrier, .fail = read_barrier_refuse, .cancel = request_dequeue};
    struct consul_gate *gate = r->loop->consul_gate;
    gate_refresh(gate);
    const enum consul_route route =
        gate->state.phase == MIGRATION_OFF ? CONSUL_ROUTE_NONE : consul_route_of(r);
    if (route == CONSUL_ROUTE_NONE) {
        serve(r);
        return;
    }
    struct gated *g = gated_new(r, route, serve);
    if (route != CONSUL_ROUTE_READ || api_flag(&r->pub, "stale")) {
        gated_decide(g);
    } else if (read_barrier_open(r->loop, false)) {
        on_gate_barrier(r, 0);
    } else {
        read_barrier_wait(r, false, &type);
    }
}

/* ---- life cycle ---- */

struct consul_gate *consul_gate_new(struct api_loop *a)
{
    struct consul_gate *gate = calloc(1, sizeof *gate);
    if (gate == NULL) {
        return NULL;
    }
    *gate = (struct consul_gate){
        .loop = a,
        .source = {.dial = gate_open_tunnel, .spare_idle = consul_budget_idle()},
        .sub.touched = on_gate_touched,
        .outdated = true,
        .blocks_locally = true};
    list_init(&gate->sub.link);
    list_init(&gate->requests);
    a->forwarder = forwarder_new(a, &gate->source);
    if (a->forwarder == NULL || reg_watch_add(reg_reader_watch(a->reader), &gate->sub, REG_W_AGENT,
                                              SLICE_LIT(MIGRATION_WATCH_NAME)) != 0) {
        free(gate);
        return NULL;
    }
    return gate;
}

void consul_gate_start(struct consul_gate *gate)
{
    gate->has_timer = uv_timer_init(gate->loop->uv, &gate->timer) == 0; /* it cannot fail */
    consul_queue_start(&gate->queue, gate->loop);
    gate_refresh(gate);
    if (gate_rules(gate)->reads_from_consul) {
        consul_budget_outlast_restart();
    }
}

/* A renewal must move before the forwarder fails it as a write whose server was lost. */
void consul_gate_tick(struct consul_gate *gate)
{
    if (gate != NULL && gate->server != atomic_load(&gate->loop->server->consul_server)) {
        on_gate_timer(&gate->timer);
    }
}

static void on_gate_timer_closed(uv_handle_t *handle)
{
    loop_release(container_of((uv_timer_t *)handle, struct consul_gate, timer)->loop);
}

void consul_gate_stop(struct consul_gate *gate)
{
    gate->has_timer = false;
    loop_retain(gate->loop);
    uv_close((uv_handle_t *)&gate->timer, on_gate_timer_closed);
    consul_queue_stop(&gate->queue);
    gate_examine_all(gate);
}

void consul_gate_free(struct consul_gate *gate)
{
    if (gate != NULL) {
        reg_watch_remove(reg_reader_watch(gate->loop->reader), &gate->sub);
        consul_connection_unref(gate->connection);
        buf_fini(&gate->storage);
        free(gate);
    }
}
