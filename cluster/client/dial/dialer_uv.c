/*     FREE ─ dial ─► DIALING ─ open ─► OPEN ─ no other attempt greets ─► GREETING ─ WELCOME ─► FREE
 *
 * A failure returns an attempt to FREE from any state. */
#include "cluster/client/dial/dialer.h"

#include <openssl/crypto.h>
#include <stdio.h>

#include "base/log/log.h"

enum {
    ATTEMPTS_MAX = 8,
    GREETING_MS = 6000,  /* for a WELCOME; the leader needs 3.5 s to refuse a clone */
    LOG_SAME_MS = 60000, /* between two log lines with the same error of one server */
    LOG_OTHER_MS = 2000  /* ... with different errors */
};

enum attempt_state { ATTEMPT_FREE, ATTEMPT_DIALING, ATTEMPT_OPEN, ATTEMPT_GREETING };

struct attempt {
    struct dialer *dialer;
    enum attempt_state state;
    bool once; /* it was started for `dial_once` */
    bool may_change_cluster;
    struct cluster_conn *conn;
    uint64_t since_ms; /* when it began to dial, or to greet */
    char address[SERVER_ADDRESS_SIZE];
};

struct dialer {
    struct dialer_options options;
    uv_timer_t timer;
    uint32_t agents;
    struct attempt attempts[ATTEMPTS_MAX];
};

static void attempt_end(struct attempt *attempt)
{
    if (attempt->conn != NULL) {
        cluster_conn_close(attempt->conn);
    }
    attempt->conn = NULL;
    attempt->state = ATTEMPT_FREE;
}

static struct attempt *dialer_find(struct dialer *dialer, enum attempt_state state)
{
    for (size_t i = 0; i < ATTEMPTS_MAX; i++) {
        if (dialer->attempts[i].state == state) {
            return &dialer->attempts[i];
        }
    }
    return NULL;
}

/* ---- failures ---- */

static enum dial_result dial_classify(const struct dial_failure *failure)
{
    const int status = failure->status;
    if (failure->refusal == AGENT_REFUSED_OTHER_CLUSTER) {
        return DIAL_OTHER_CLUSTER;
    }
    if (failure->refusal == AGENT_REFUSED_SAME_ID || failure->refusal == AGENT_REFUSED_SAME_NAME) {
        return DIAL_CONFLICT;
    }
    if (status == E_BUSY || status == E_NOTLEADER) {
        return DIAL_DELAYED;
    }
    const bool is_denied = status == E_DENIED || status == E_PROTO || status == E_UNSUPPORTED;
    return is_denied && failure->refusal != AGENT_REFUSED_BUSY ? DIAL_REJECTED : DIAL_UNAVAILABLE;
}

/* Another cluster at a join address may be the rebuilt one, which the agent joins by itself. */
static bool dial_needs_operator(const struct known_server *server)
{
    return server->result == DIAL_REJECTED || server->result == DIAL_CONFLICT ||
           (server->result == DIAL_OTHER_CLUSTER && server->sources == SERVER_FROM_HEARTBEAT);
}

static void dialer_log(struct known_server *server,
                       const struct dial_failure *failure,
                       uint64_t now_ms)
{
    const int status = failure->refusal != 0 ? failure->refusal : failure->status;
    const uint64_t pause_ms = status == server->logged_status ? LOG_SAME_MS : LOG_OTHER_MS;
    if (server->logged_status != 0 && now_ms - server->logged_ms < pause_ms) {
        return;
    }
    server->logged_status = status;
    server->logged_ms = now_ms;
    if (dial_needs_operator(server)) {
        log_error("agent.client", "Failed to join the server: address=%s error=\"%s\"",
                  failure->address, failure->why);
    } else {
        log_warn("agent.client", "Failed to connect to the server: address=%s error=\"%s\"",
                 failure->address, failure->why);
    }
}

/* @failure.address and @failure.result are set here. @delay_ms is the delay that the server asked
 * for, or 0. */
static void attempt_fail(struct attempt *attempt, struct dial_failure failure, unsigned delay_ms)
{
    struct dialer *dialer = attempt->dialer;
    const struct dialer_options *options = &dialer->options;
    const uint64_t now_ms = uv_now(options->loop);
    struct known_server *server = server_list_find(options->servers, attempt->address);
    failure.address = attempt->address;
    failure.result = dial_classify(&failure);
    if (server != NULL) {
        if (server->result != failure.result) {
            server->result = failure.result;
            server->result_since_ms = now_ms;
        }
        server->tried_ms = attempt->since_ms;
        dialer_log(server, &failure, now_ms);
        if (delay_ms > 0) {
            retry_delayed(&server->retry, now_ms, delay_ms, options->rng);
        } else if (dial_needs_operator(server) || failure.status == E_NOTLEADER) {
            retry_rejected(&server->retry, now_ms, options->rng);
        } else {
            retry_failed(&server->retry, now_ms, dialer->agents, options->rng);
        }
    }
    options->events->failed(options->arg, &failure);
    attempt_end(attempt);
}

static void attempt_on_failed(void *owner, const struct cluster_conn_error *error)
{
    attempt_fail(owner, (struct dial_failure){.status = error->status, .why = error->why.text},
                 error->status == E_BUSY ? error->retry_after_ms : 0);
}

/* ---- HELLO and its response ---- */

static void attempt_greet(struct attempt *attempt)
{
    const struct dialer_options *options = &attempt->dialer->options;
    struct buf hello = BUF_INIT;
    const bool demands_cluster = options->servers->is_pinned && !attempt->may_change_cluster;
    options->events->hello(options->arg, attempt->address,
                           demands_cluster ? AGENT_HELLO_SAME_CLUSTER : 0, &hello);
    const int rc =
        buf_ok(&hello) ? cluster_conn_send(attempt->conn, AGENT_HELLO, buf_slice(&hello)) : E_NOMEM;
    OPENSSL_cleanse(hello.p, hello.len); /* it holds tokens */
    buf_fini(&hello);
    if (rc != 0) {
        attempt_fail(attempt, (struct dial_failure){.status = rc, .why = err_text(rc)}, 0);
        return;
    }
    attempt->state = ATTEMPT_GREETING;
    attempt->since_ms = uv_now(options->loop);
}

static void attempt_on_open(void *owner)
{
    struct attempt *attempt = owner;
    attempt->state = ATTEMPT_OPEN;
}

static void attempt_fail_other_cluster(struct attempt *attempt)
{
    static const char why[] =
        "the server belongs to another cluster; to move this agent there, "
        "run `rollcall join` with that address";
    attempt_fail(attempt,
                 (struct dial_failure){
                     .status = E_DENIED, .refusal = AGENT_REFUSED_OTHER_CLUSTER, .why = why},
                 0);
}

static void attempt_refused(struct attempt *attempt, const struct agent_refusal *refusal)
{
    struct errmsg why;
    if (refusal->reason == AGENT_REFUSED_OTHER_CLUSTER) {
        attempt_fail_other_cluster(attempt);
        return;
    }
    (void)err_set(&why, E_DENIED, "%.*s", (int)MIN(refusal->text.len, (size_t)ERRMSG_SIZE),
                  refusal->text.len == 0 ? "" : refusal->text.p);
    /* An empty or invalid address is ignored, and the next WELCOME corrects the list. */
    (void)server_list_add(attempt->dialer->options.servers, refusal->other_server,
                          SERVER_FROM_HEARTBEAT);
    const uint8_t reason = refusal->reason != 0 ? refusal->reason : (uint8_t)AGENT_REFUSED_OTHER;
    attempt_fail(attempt,
                 (struct dial_failure){.status = E_DENIED, .refusal = reason, .why = why.text}, 0);
}

static void attempt_welcomed(struct attempt *attempt, const struct agent_welcome *welcome)
{
    struct dialer *dialer = attempt->dialer;
    const struct dialer_options *options = &dialer->options;
    if (!attempt->may_change_cluster &&
        memcmp(welcome->cluster, options->servers->cluster, AGENT_CLUSTER_ID) != 0) {
        attempt_fail_other_cluster(attempt); /* one of the clusters lacks the flag */
        return;
    }
    if (!options->events->welcomed(options->arg, attempt->conn, attempt->address, welcome)) {
        attempt_fail(
            attempt,
            (struct dial_failure){.status = E_NOTLEADER, .why = "the server has no leader"}, 0);
        return;
    }
    attempt->conn = NULL;
    dialer_cancel(dialer);
    options->servers->retry_join_changed = false;
    for (size_t i = 0; i < options->servers->all.len; i++) {
        struct known_server *server = &options->servers->all.items[i];
        retry_succeeded(&server->retry); /* after the next loss, no server waits for old failures */
        server->dial_once = false;
        server->join_requested = false;
        server->result = DIAL_UNTRIED;
    }
}

static void attempt_on_welcome(struct attempt *attempt, const struct agent_welcome *welcome)
{
    if (welcome->status.feature_version < FEATURE_FLOOR) {
        attempt_fail(attempt,
                     (struct dial_failure){.status = E_UNSUPPORTED, .why = OLD_SERVER_HINT}, 0);
    } else {
        attempt_welcomed(attempt, welcome);
    }
}

static void attempt_on_frame(void *owner, uint8_t type, struct slice payload)
{
    struct attempt *attempt = owner;
    struct agent_refusal refusal;
    struct agent_welcome welcome;
    if (type == AGENT_REFUSED && agent_refusal_decode(payload, &refusal) == 0) {
        attempt_refused(attempt, &refusal);
    } else if (type == AGENT_WELCOME && attempt->state == ATTEMPT_GREETING &&
               agent_welcome_decode(payload, &welcome) == 0) {
        attempt_on_welcome(attempt, &welcome);
    } else {
        attempt_fail(
            attempt,
            (struct dial_failure){.status = E_PROTO, .why = "the server sent a malformed message"},
            0);
    }
}

/* Lets one open connection greet. Returns when its time is up, or UINT64_MAX if none greets. */
static uint64_t dialer_update_greeting(struct dialer *dialer, uint64_t now_ms)
{
    for (;;) { /* each round ends an attempt or starts a greeting */
        struct attempt *greeting = dialer_find(dialer, ATTEMPT_GREETING);
        struct attempt *waiting = dialer_find(dialer, ATTEMPT_OPEN);
        if (greeting == NULL && waiting == NULL) {
            return UINT64_MAX;
        }
        if (greeting == NULL) {
            attempt_greet(waiting);
            continue;
        }
        const uint64_t until_ms = greeting->since_ms + GREETING_MS;
        if (now_ms < until_ms) {
            return until_ms;
        }
        attempt_fail(greeting,
                     (struct dial_failure){.status = E_TIMEOUT,
                                           .why = "the server did not admit this agent in time"},
                     0);
    }
}

/* ---- dialing ---- */

static void dialer_dial(struct dialer *dialer, struct attempt *attempt, struct known_server *server)
{
    static const struct cluster_conn_events events = {
        .open = attempt_on_open, .frame = attempt_on_frame, .failed = attempt_on_failed};
    const struct dialer_options *options = &dialer->options;
    struct sockaddr_storage address;
    (void)server_list_sockaddr(server->address, &address); /* checked by server_list_add() */
    *attempt = (struct attempt){
        .dialer = dialer,
        .state = ATTEMPT_DIALING,
        .once = server->dial_once,
        .may_change_cluster = server_list_may_change_cluster(options->servers, server),
        .since_ms = uv_now(options->loop)};
    memcpy(attempt->address, server->address, sizeof attempt->address);
    server->dial_once = false;
    server->join_requested = false;
    retry_started(&server->retry, attempt->since_ms);
    log_debug("agent.client", "Connecting to a server: address=%s", server->address);
    attempt->conn = cluster_conn_dial(options->loop, options->trust, (struct sockaddr *)&address,
                                      CLUSTER_CONTROL, &events, attempt);
    if (attempt->conn == NULL) {
        attempt_fail(attempt, (struct dial_failure){.status = E_NOMEM, .why = err_text(E_NOMEM)},
                     0);
    }
}

/* Returns the earliest time at which the unfinished attempts allow another one. */
static uint64_t dialer_stagger_until(const struct dialer *dialer)
{
    uint64_t until_ms = 0;
    for (size_t i = 0; i < ATTEMPTS_MAX; i++) {
        const struct attempt *attempt = &dialer->attempts[i];
        if (attempt->state == ATTEMPT_OPEN || attempt->state == ATTEMPT_GREETING) {
            return UINT64_MAX;
        }
        if (attempt->state == ATTEMPT_DIALING) {
            until_ms = MAX(until_ms, attempt->since_ms + retry_stagger_ms(dialer->agents));
        }
    }
    return until_ms;
}

static bool dialer_is_dialing(const struct dialer *dialer, const char *address)
{
    for (size_t i = 0; i < ATTEMPTS_MAX; i++) {
        const struct attempt *attempt = &dialer->attempts[i];
        if (attempt->state == ATTEMPT_DIALING && strcmp(attempt->address, address) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the server to dial now, or NULL and the time of the next one in @next_ms. */
static struct known_server *dialer_choose(struct dialer *dialer,
                                          const struct dialer_goal *goal,
                                          uint64_t now_ms,
                                          uint64_t *next_ms)
{
    struct retry states[SERVER_LIST_MAX];
    struct server_list *servers = dialer->options.servers;
    const uint64_t earliest_ms = MAX(goal->not_before_ms, dialer_stagger_until(dialer));
    for (size_t i = 0; i < servers->all.len; i++) {
        struct known_server *server = &servers->all.items[i];
        if (server->dial_once) {
            return server;
        }
        const bool excluded =
            !goal->any_server || (goal->avoid != NULL && strcmp(server->name, goal->avoid) == 0);
        states[i] = server->retry;
        states[i].due_ms = excluded ? UINT64_MAX : MAX(states[i].due_ms, earliest_ms);
        if (dialer_is_dialing(dialer, server->address)) {
            states[i].rank = 0; /* silent servers must not keep the agent from the others */
        }
    }
    const size_t chosen = retry_choose(states, servers->all.len, now_ms, next_ms);
    return chosen < servers->all.len ? &servers->all.items[chosen] : NULL;
}

static void dialer_on_timer(uv_timer_t *timer)
{
    (void)timer; /* the owner calls dialer_update() before the loop waits again */
}

void dialer_update(struct dialer *dialer, const struct dialer_goal *goal)
{
    const uint64_t now_ms = uv_now(dialer->options.loop);
    dialer->agents = goal->agents;
    for (size_t i = 0; i < ATTEMPTS_MAX && !goal->any_server; i++) {
        /* After HELLO, the leader may already have moved the agent to that server. */
        if (!dialer->attempts[i].once && dialer->attempts[i].state != ATTEMPT_GREETING) {
            attempt_end(&dialer->attempts[i]);
        }
    }
    uint64_t wake_ms = dialer_update_greeting(dialer, now_ms);
    for (struct attempt *slot; (slot = dialer_find(dialer, ATTEMPT_FREE)) != NULL;) {
        uint64_t next_ms = UINT64_MAX;
        struct known_server *server = dialer_choose(dialer, goal, now_ms, &next_ms);
        if (server == NULL) {
            wake_ms = MIN(wake_ms, next_ms);
            break;
        }
        dialer_dial(dialer, slot, server);
    }
    if (wake_ms == UINT64_MAX) {
        (void)uv_timer_stop(&dialer->timer); /* cannot fail */
    } else {
        (void)uv_timer_start(&dialer->timer, dialer_on_timer, wake_ms - now_ms, 0); /* likewise */
    }
}

struct dialer *dialer_new(const struct dialer_options *options)
{
    struct dialer *dialer = calloc(1, sizeof *dialer);
    if (dialer != NULL) {
        dialer->options = *options;
        (void)uv_timer_init(options->loop, &dialer->timer); /* cannot fail */
    }
    return dialer;
}

void dialer_cancel(struct dialer *dialer)
{
    for (size_t i = 0; i < ATTEMPTS_MAX; i++) {
        attempt_end(&dialer->attempts[i]);
    }
}

static void dialer_on_closed(uv_handle_t *timer)
{
    free(container_of(timer, struct dialer, timer));
}

void dialer_close(struct dialer *dialer)
{
    if (dialer != NULL) {
        dialer_cancel(dialer);
        uv_close((uv_handle_t *)&dialer->timer, dialer_on_closed);
    }
}
