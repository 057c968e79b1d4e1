/* Sockets, timers and other threads only record events and wake the loop. Before the loop waits
 * again, client_update() lets each part act on the current state and sets one timer. */
#include "cluster/client/client.h"

#include <errno.h>
#include <openssl/crypto.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "base/mailbox.h"
#include "cluster/client/client_coordinates.h"
#include "cluster/client/control.h"
#include "cluster/client/dial/join_requests.h"
#include "cluster/client/dial/retry_join.h"
#include "cluster/client/handshake_probe.h"
#include "cluster/client/hello.h"
#include "registry/cache/cache.h"
#include "transport/keyring.h"

enum { LEAVE_MS = 5000, SAVE_RETRY_MS = 5000 };

/* What the owner asks of the thread. */
enum client_order { ORDER_CONNECT = 1, ORDER_ANNOUNCE = 2, ORDER_LEAVE = 4, ORDER_STOP = 8 };

enum { TUNNELS_OPENING_MAX = 32 };

struct client_leave {
    enum agent_leave mode;
    bool begun;
    uint64_t deadline_ms; /* 0: the owner is not waiting */
    int status;
    uv_sem_t done;
};

struct cluster_client {
    struct cluster_client_options options;
    struct reg_client port;
    struct reg_cluster cluster;
    struct client_state state;
    atomic_uint orders; /* enum client_order */
    _Atomic enum client_address address_state;
    atomic_bool lacks_address; /* the thread has applied CLIENT_ADDRESS_LOST */
    struct loop_thread thread;
    /* The rest belongs to the thread. */
    uv_prepare_t prepare;
    uv_timer_t timer;
    struct rng rng;
    struct client_hello hello;
    bool may_dial;
    bool settled;
    enum dial_result shown_result; /* of the failure that is shown as the reason */
    uint64_t return_ms;            /* when to look whether a better server is alive */
    uint64_t save_ms;              /* when to repeat failed saves */
    struct server_list servers;
    struct server_file file;
    struct control control;
    struct client_barrier barrier;
    struct tunnel_opener tunnels;
    struct handshake_probe probe;
    struct join_requests joins;
    struct client_leave leave;
    struct retry_join *retry_join;
    struct dialer *dialer;
    struct subscriptions *subscriptions;
    struct local_sync *local;
    struct client_coordinates coordinates;
};

static void client_order(struct cluster_client *client, enum client_order order)
{
    atomic_fetch_or(&client->orders, (unsigned)order);
    mailbox_wake(&client->thread.mailbox);
}

/* ---- HELLO ---- */

static void client_encode_hello(void *arg, const char *address, uint8_t flags, struct buf *out)
{
    struct cluster_client *client = arg;
    struct sockaddr_storage server;
    if (server_list_sockaddr(address, &server)) {
        client->options.on_server_reached(client->options.arg, &server);
    }
    if (client->control.phase == CONTROL_CLOSED && client->shown_result == DIAL_UNTRIED) {
        client_state_set_reason(&client->state, "the agent is waiting for the servers to admit it");
    }
    client_hello_encode(&client->hello, client->servers.cluster, flags, out);
}

/* Sends the node and the tokens again. An attempt that has sent the old ones starts over. */
static void client_announce(struct cluster_client *client)
{
    struct buf hello = BUF_INIT;
    struct server_link *link = &client->control.link;
    client_hello_encode(&client->hello, client->servers.cluster, 0, &hello);
    if (buf_ok(&hello)) {
        (void)link->send(link, AGENT_HELLO, buf_slice(&hello)); /* else the next connection does */
    }
    OPENSSL_cleanse(hello.p, hello.len); /* it holds tokens */
    buf_fini(&hello);
    subscriptions_tokens_changed(client->subscriptions);
    local_sync_tokens_changed(client->local);
    client_coordinates_tokens_changed(&client->coordinates);
    dialer_cancel(client->dialer);
    join_requests_on_cancel(&client->joins);
    for (size_t i = 0; i < client->servers.all.len; i++) {
        retry_succeeded(&client->servers.all.items[i].retry); /* the change may end a rejection */
    }
}

/* ---- events of the parts ---- */

static bool client_on_welcome(void *arg,
                              struct cluster_conn *conn,
                              const char *address,
                              const struct agent_welcome *welcome)
{
    struct cluster_client *client = arg;
    if (client->control.phase != CONTROL_CLOSED && !welcome->status.has_leader) {
        return false;
    }
    const int rc = zone_subnets_set(client->options.server_zones, welcome->zone_subnets);
    if (rc != 0) {
        log_warn("agent.client", "Ignoring the server's zone_subnets: error=\"%s\"", err_text(rc));
    }
    control_adopt(&client->control, conn, address, welcome);
    client->shown_result = DIAL_UNTRIED;
    client_state_set_outcome(&client->state, JOIN_ACCEPTED);
    join_requests_on_cancel(&client->joins);
    client->return_ms = clock_mono_ms() + retry_return_ms(&client->rng);
    return true;
}

static void client_on_dial_failed(void *arg, const struct dial_failure *failure)
{
    struct cluster_client *client = arg;
    join_requests_on_failure(&client->joins, failure);
    mailbox_wake(&client->thread.mailbox); /* this may run inside client_update() */
    /* A server that is down must not hide the reason for a rejection. */
    const bool hides_rejection =
        client->shown_result >= DIAL_REJECTED && failure->result < DIAL_REJECTED;
    if (client->control.phase == CONTROL_CLOSED && !hides_rejection) {
        client->shown_result = failure->result;
        client_state_set_reason(&client->state, "failed to connect to the server at %s: %s",
                                failure->address, failure->why);
    }
    if (failure->refusal == AGENT_REFUSED_SAME_ID && client->options.on_same_id != NULL) {
        client->may_dial = false;
        client->options.on_same_id(client->options.arg);
    }
}

static void client_on_local_node(void *arg, const struct reg_update *update)
{
    struct cluster_client *client = arg;
    local_sync_on_update(client->local, update);
    client_coordinates_on_update(&client->coordinates, update, client->control.times.agents);
}

static void client_on_own_token(void *arg)
{
    client_order(arg, ORDER_ANNOUNCE);
}

/* Repeats the failed saves of the keyring and the server list. Returns true if both are saved. */
static bool client_retry_saves(struct cluster_client *client)
{
    if (client->file.is_unsaved) {
        server_file_save(&client->file, &client->servers);
    }
    return keyring_retry_save(client->options.trust->keys) && !client->file.is_unsaved;
}

/* ---- leaving and stopping ---- */

static void client_on_left(void *arg, int status, struct slice body)
{
    struct client_leave *leave = arg;
    (void)body;
    if (leave->deadline_ms != 0) {
        leave->deadline_ms = 0;
        leave->status = status;
        uv_sem_post(&leave->done);
    }
}

static void client_begin_leave(struct cluster_client *client)
{
    struct client_leave *leave = &client->leave;
    leave->begun = true;
    leave->deadline_ms = clock_mono_ms() + LEAVE_MS;
    dialer_cancel(client->dialer);
    join_requests_stop(&client->joins);
    if (leave->mode == AGENT_LEAVE_NOW) {
        server_file_remove(&client->file);
    }
    const int rc = control_leave(&client->control, leave->mode, client_on_left, leave);
    if (rc != 0) {
        client_on_left(leave, rc, slice_of(NULL, 0));
    }
}

/* Closes every handle, so that the loop ends. It also undoes a start that failed. */
static void client_close_parts(struct cluster_client *client)
{
    control_close(&client->control);
    client_state_set(&client->state, false, false, 0);
    client_barrier_stop(&client->barrier);
    tunnel_opener_stop(&client->tunnels);
    handshake_probe_stop(&client->probe);
    join_requests_stop(&client->joins);
    retry_join_close(client->retry_join);
    dialer_close(client->dialer);
    client_coordinates_stop(&client->coordinates);
    if (client->local != NULL) {
        local_sync_stop(client->local);
    }
    if (client->subscriptions != NULL) {
        subscriptions_close(client->subscriptions);
    }
    uv_close((uv_handle_t *)&client->timer, NULL);
    uv_close((uv_handle_t *)&client->prepare, NULL);
    mailbox_close(&client->thread.mailbox, NULL);
}

/* ---- the loop ---- */

/* Moves back to the preferred server, so that the load is even again after an outage. */
static void client_consider_return(struct cluster_client *client, uint64_t now_ms)
{
    if (client->control.phase != CONTROL_READY || now_ms < client->return_ms) {
        return;
    }
    client->return_ms = now_ms + retry_return_ms(&client->rng);
    struct known_server *preferred = server_list_preferred(&client->servers);
    if (preferred != NULL && strcmp(preferred->name, client->control.server) != 0) {
        preferred->dial_once = true;
    }
}

/* A connection keeps the feature version of its WELCOME, so the agent replaces it after an upgrade
 * of the cluster. If that fails, the next heartbeat schedules another attempt. */
static void client_consider_upgrade(struct cluster_client *client, uint64_t now_ms)
{
    struct control *control = &client->control;
    if (control->phase != CONTROL_READY || control->upgrade_ms == 0 ||
        now_ms < control->upgrade_ms) {
        return;
    }
    control->upgrade_ms = 0;
    struct known_server *server = server_list_find(&client->servers, control->address);
    server = server != NULL ? server : server_list_preferred(&client->servers);
    if (server != NULL) {
        server->dial_once = true;
    }
}

static void client_update_dialer(struct cluster_client *client)
{
    const struct control *control = &client->control;
    const bool open = control->phase != CONTROL_CLOSED;
    /* Only a connected agent sits out a short election. Another one may be close to critical. */
    const bool needs_leader = control->times.leaderless_ms != 0 && !control->connected;
    const struct dialer_goal goal = {
        .any_server = client->may_dial && (!open || control->health.slow || needs_leader),
        .avoid = open ? control->server : NULL,
        .not_before_ms = control->redial_ms,
        .agents = control->times.agents};
    retry_join_enable(client->retry_join, goal.any_server);
    dialer_update(client->dialer, &goal);
    if (client->may_dial && !open && !retry_join_is_resolving(client->retry_join)) {
        client_state_set_outcome(&client->state, server_list_outcome(&client->servers));
    }
}

/* Ends the wait of cluster_client_connect() unless a connection is still likely. */
static void client_update_settled(struct cluster_client *client)
{
    if (client->settled || !client->may_dial) {
        return;
    }
    bool hopeful =
        client->control.phase != CONTROL_CLOSED || retry_join_is_resolving(client->retry_join);
    for (size_t i = 0; i < client->servers.all.len; i++) {
        hopeful = hopeful || client->servers.all.items[i].retry.failures == 0;
    }
    if (client->control.connected || !hopeful) {
        client->settled = true;
        client_state_settle(&client->state);
    }
}

/* Keeps the agent from being passing at an address that its host has lost. Servers of every release
 * fail an agent without a connection. Returns true if the agent may dial. */
static bool client_update_address(struct cluster_client *client)
{
    const enum client_address state = atomic_load(&client->address_state);
    const bool is_lost = state == CLIENT_ADDRESS_LOST;
    if (state != CLIENT_ADDRESS_PRESENT) {
        dialer_cancel(client->dialer);
    }
    if (state != CLIENT_ADDRESS_PRESENT && (is_lost || client->control.phase == CONTROL_CLOSED)) {
        control_disconnect(&client->control);
        client_state_set_reason(&client->state,
                                "the host does not have the node's address %.*s, or its interface "
                                "has no carrier; restore it, or see the agent's log",
                                SLICE_ARGS(client_hello_address(&client->hello)));
        client->shown_result = DIAL_UNTRIED;
    } else if (atomic_load(&client->lacks_address)) {
        client_state_set_reason(&client->state, "the agent is reconnecting to the servers");
    }
    atomic_store(&client->lacks_address, is_lost);
    return state == CLIENT_ADDRESS_PRESENT;
}

/* Lets all parts act. Returns when they must act again, or UINT64_MAX. */
static uint64_t client_update(struct cluster_client *client, uint64_t now_ms)
{
    struct control *control = &client->control;
    struct client_leave *leave = &client->leave;
    const bool has_address = leave->begun || client_update_address(client);
    uint64_t next_ms = control_update(control);
    const bool open = control->phase != CONTROL_CLOSED;
    const uint64_t tunnel_ms = tunnel_opener_update(&client->tunnels);
    next_ms = MIN(next_ms, tunnel_ms);
    if (leave->begun) {
        if (now_ms >= leave->deadline_ms) {
            client_on_left(leave, E_TIMEOUT, slice_of(NULL, 0));
        }
        return leave->deadline_ms != 0 ? MIN(next_ms, leave->deadline_ms) : next_ms;
    }
    handshake_probe_update(&client->probe, &client->thread.loop, client->options.trust,
                           open ? &control->target : NULL, control->times.agents);
    const uint64_t join_ms = join_requests_update(&client->joins, open ? control->address : NULL);
    client_consider_return(client, now_ms);
    client_consider_upgrade(client, now_ms);
    if (has_address) {
        client_update_dialer(client);
    }
    client_update_settled(client);
    if (now_ms >= client->save_ms && !client_retry_saves(client)) {
        client->save_ms = now_ms + SAVE_RETRY_MS;
    }
    next_ms = client->save_ms > now_ms ? MIN(next_ms, client->save_ms) : next_ms;
    return MIN(next_ms, join_ms);
}

static void client_on_timer(uv_timer_t *timer)
{
    (void)timer; /* client_on_prepare() follows */
}

static void client_on_wake(uv_async_t *wake)
{
    struct cluster_client *client =
        container_of(wake, struct cluster_client, thread.mailbox.handle);
    const unsigned orders = atomic_exchange(&client->orders, 0);
    if ((orders & ORDER_CONNECT) != 0) {
        client->may_dial = true;
    }
    if ((orders & ORDER_ANNOUNCE) != 0 && !client->leave.begun) {
        client_announce(client);
    }
    if ((orders & ORDER_LEAVE) != 0) {
        client_begin_leave(client);
    }
    if ((orders & ORDER_STOP) != 0) {
        (void)client_retry_saves(client); /* a failure has been logged */
        client_close_parts(client);
    }
}

static void client_on_prepare(uv_prepare_t *prepare)
{
    struct cluster_client *client = container_of(prepare, struct cluster_client, prepare);
    if (client_hello_tokens_changed(&client->hello) && !client->leave.begun) {
        client_announce(client);
    }
    uv_update_time(&client->thread.loop); /* it reads the same clock as clock_mono_ms() */
    const uint64_t now_ms = clock_mono_ms();
    const uint64_t next_ms = client_update(client, now_ms);
    if (next_ms == UINT64_MAX) {
        (void)uv_timer_stop(&client->timer); /* cannot fail */
    } else {
        (void)uv_timer_start(&client->timer, client_on_timer,
                             next_ms > now_ms ? next_ms - now_ms : 1, 0); /* likewise */
    }
}

/* ---- interfaces for other threads ---- */

static bool client_find_tunnel_target(void *arg,
                                      const struct reg_tunnel_req *req,
                                      struct tunnel_target *out,
                                      struct errmsg *why)
{
    struct cluster_client *client = arg;
    (void)req;
    if (client->control.phase == CONTROL_CLOSED) {
        client_state_explain(&client->state, why);
        return false;
    }
    *out = client->control.target;
    return true;
}

static void client_encode_tunnel_hello(void *arg, struct buf *out)
{
    const struct cluster_client *client = arg;
    agent_tunnel_hello_encode(out, &client->control.tunnel_hello);
}

static int client_open_tunnel(struct reg_client *self, struct reg_tunnel_req *req)
{
    return tunnel_opener_submit(&container_of(self, struct cluster_client, port)->tunnels, req);
}

static struct reg_client_status client_status(struct reg_client *self)
{
    return client_state_status(&container_of(self, struct cluster_client, port)->state);
}

static bool client_may_be_rejected(struct reg_client *self)
{
    struct cluster_client *client = container_of(self, struct cluster_client, port);
    return atomic_load(&client->lacks_address) || client_state_may_be_rejected(&client->state);
}

static void client_explain(struct reg_client *self, struct errmsg *out)
{
    client_state_explain(&container_of(self, struct cluster_client, port)->state, out);
}

static bool client_notify(struct reg_client *self, struct reg_reply *notice, bool enable)
{
    return client_state_notify(&container_of(self, struct cluster_client, port)->state, notice,
                               enable);
}

static void client_view(struct reg_cluster *self, struct reg_cluster_view *out)
{
    client_state_view(&container_of(self, struct cluster_client, cluster)->state, out);
}

static int client_submit(struct reg_cluster *self, struct reg_cluster_req *req)
{
    if (req->op == REG_CLUSTER_JOIN) {
        return join_requests_submit(&container_of(self, struct cluster_client, cluster)->joins,
                                    req);
    }
    req->code = err_set(&req->why, E_UNSUPPORTED, "This operation is only available on a server");
    return queue_push_reply(req->reply.to, &req->reply.link) ? 0 : E_CANCELED;
}

void cluster_client_set_address_state(struct cluster_client *client, enum client_address state)
{
    atomic_store(&client->address_state, state);
    mailbox_wake(&client->thread.mailbox);
}

struct reg_client *cluster_client_port(struct cluster_client *client)
{
    return &client->port;
}

struct reg_proposer *cluster_client_proposer(struct cluster_client *client)
{
    return local_sync_proposer(client->local);
}

struct reg_ttl_port *cluster_client_ttl_port(struct cluster_client *client)
{
    return local_sync_ttl_port(client->local);
}

struct reg_read_barrier *cluster_client_read_barrier(struct cluster_client *client)
{
    return &client->barrier.port;
}

struct reg_cluster *cluster_client_cluster(struct cluster_client *client)
{
    return &client->cluster;
}

struct client_info cluster_client_info(struct cluster_client *client)
{
    return client_state_info(&client->state);
}

/* ---- the owner's calls ---- */

/* Initializes the parts that need no memory of their own. The loop and its wake handle exist. */
static void client_init_parts(struct cluster_client *client)
{
    const struct cluster_client_options *options = &client->options;
    const struct join_ports ports = {.server = options->server_port, .serf = options->serf_port};
    uint64_t seed;
    rand_bytes(&seed, sizeof seed);
    rng_seed(&client->rng, seed);
    client->port = (struct reg_client){.open_tunnel = client_open_tunnel,
                                       .status = client_status,
                                       .may_be_rejected = client_may_be_rejected,
                                       .explain = client_explain,
                                       .notify = client_notify};
    client->cluster = (struct reg_cluster){.view = client_view, .submit = client_submit};
    (void)uv_sem_init(&client->leave.done, 0); /* none of these can fail */
    (void)uv_timer_init(&client->thread.loop, &client->timer);
    (void)uv_prepare_init(&client->thread.loop, &client->prepare);
    (void)uv_prepare_start(&client->prepare, client_on_prepare);
    client_state_init(&client->state);
    control_init(&client->control);
    client->control.parts = (struct control_parts){.store = options->store,
                                                   .state = &client->state,
                                                   .servers = &client->servers,
                                                   .file = &client->file,
                                                   .barrier = &client->barrier,
                                                   .rng = &client->rng};
    client_barrier_init(&client->barrier, &client->state, &client->control.link, mailbox_wake,
                        &client->thread.mailbox);
    tunnel_opener_init(&client->tunnels,
                       &(struct tunnel_opener_options){.loop = &client->thread.loop,
                                                       .trust = options->trust,
                                                       .opening_max = TUNNELS_OPENING_MAX,
                                                       .find_target = client_find_tunnel_target,
                                                       .encode_hello = client_encode_tunnel_hello,
                                                       .arg = client,
                                                       .wake = mailbox_wake,
                                                       .wake_arg = &client->thread.mailbox});
    join_requests_init(&client->joins, &client->thread.loop, &client->servers, ports, mailbox_wake,
                       &client->thread.mailbox);
    if (!options->disable_coordinates) {
        client_coordinates_start(&client->coordinates,
                                 &(struct client_coordinates_options){.loop = &client->thread.loop,
                                                                      .link = &client->control.link,
                                                                      .node = options->node,
                                                                      .acl = options->acl});
    }
}

static int client_open_dialer(struct cluster_client *client, struct errmsg *e)
{
    static const struct dialer_events events = {.hello = client_encode_hello,
                                                .welcomed = client_on_welcome,
                                                .failed = client_on_dial_failed};
    const struct cluster_client_options *options = &client->options;
    client->servers.node_id = options->node_id;
    client->file = (struct server_file){.data_dir = options->data_dir, .join_hash = HASH64_INIT};
    for (size_t i = 0; i < options->n_join; i++) {
        /* The result of a discovery entry changes by itself, so the saved servers stay valid. */
        if (discovery_kind_of(options->join[i]) == DISCOVERY_NONE) {
            client->file.join_hash += hash64(HASH64_INIT, slice_str(options->join[i]));
        }
    }
    /* The file can be missing. */
    const struct reg_cache_position cached = reg_cache_position(options->store);
    memcpy(client->servers.cluster, cached.cluster, AGENT_CLUSTER_ID);
    server_file_load(&client->file, &client->servers);
    client_state_set_servers(&client->state, &client->servers, "", 0);
    if (options->n_join == 0 && client->servers.all.len == 0) {
        client_state_set_reason(&client->state,
                                "the agent knows no server; set retry_join, or run "
                                "`rollcall join ADDRESS`");
    } else if (client->servers.all.len == 0) {
        client_state_set_reason(&client->state,
                                "the agent has not contacted a server yet; its log shows whether "
                                "retry_join fails to find an address");
    }
    client->retry_join = retry_join_new(&(struct retry_join_options){
        .loop = &client->thread.loop,
        .servers = &client->servers,
        .addresses = options->join,
        .count = options->n_join,
        .ports = {.server = options->server_port, .serf = options->serf_port}});
    client->dialer = dialer_new(&(struct dialer_options){.loop = &client->thread.loop,
                                                         .trust = options->trust,
                                                         .servers = &client->servers,
                                                         .rng = &client->rng,
                                                         .events = &events,
                                                         .arg = client});
    if (client->retry_join == NULL || client->dialer == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return 0;
}

static int client_open_cache(struct cluster_client *client, struct errmsg *e)
{
    const struct cluster_client_options *options = &client->options;
    int rc = client_hello_init(&client->hello, options, e);
    if (rc != 0) {
        return rc;
    }
    const struct local_sync_options local = {.loop = &client->thread.loop,
                                             .store = options->store,
                                             .link = &client->control.link,
                                             .node = options->node,
                                             .node_id = options->node_id,
                                             .data_dir = options->data_dir,
                                             .acl = options->acl};
    rc = local_sync_new(&client->local, &local, e);
    if (rc != 0) {
        return rc;
    }
    const struct subscriptions_options subscriptions = {.loop = &client->thread.loop,
                                                        .store = options->store,
                                                        .link = &client->control.link,
                                                        .node = options->node,
                                                        .acl = options->acl,
                                                        .on_own_token = client_on_own_token,
                                                        .on_local_node = client_on_local_node,
                                                        .arg = client};
    rc = subscriptions_new(&client->subscriptions, &subscriptions, e);
    if (rc != 0) {
        return rc;
    }
    client->control.parts.local = client->local;
    client->control.parts.subscriptions = client->subscriptions;
    client->port.cache = subscriptions_port(client->subscriptions);
    return 0;
}

static int client_open(struct cluster_client *client, struct errmsg *e)
{
    int rc = client_open_cache(client, e);
    if (rc != 0) {
        return rc;
    }
    rc = client_open_dialer(client, e);
    if (rc != 0) {
        return rc;
    }
    if (!loop_thread_start(&client->thread, "connection")) {
        return err_set(e, E_NOMEM, "cannot start a thread: %s", strerror(errno));
    }
    return 0;
}

int cluster_client_start(struct cluster_client **out,
                         const struct cluster_client_options *options,
                         struct errmsg *e)
{
    struct cluster_client *client = calloc(1, sizeof *client);
    if (client == NULL || !loop_thread_init(&client->thread, client_on_wake)) {
        free(client);
        return err_set(e, E_NOMEM, "cannot create an event loop");
    }
    client->options = *options;
    client_init_parts(client);
    const int rc = client_open(client, e);
    if (rc != 0) {
        client_close_parts(client);
        loop_thread_join(&client->thread);
        cluster_client_free(client);
        return rc;
    }
    *out = client;
    return 0;
}

void cluster_client_connect(struct cluster_client *client, unsigned wait_ms)
{
    client_order(client, ORDER_CONNECT);
    client_state_await_settled(&client->state, wait_ms);
}

void cluster_client_announce(struct cluster_client *client)
{
    client_order(client, ORDER_ANNOUNCE);
}

int cluster_client_leave(struct cluster_client *client, enum agent_leave mode, struct errmsg *e)
{
    client->leave.mode = mode;
    client_order(client, ORDER_LEAVE);
    uv_sem_wait(&client->leave.done);
    const int rc = client->leave.status;
    if (rc == E_CONN) {
        return err_set(e, rc, "the agent is not connected to a server");
    }
    return rc == 0 ? 0 : err_set(e, rc, "the servers did not confirm it: %s", err_text(rc));
}

void cluster_client_stop(struct cluster_client *client)
{
    if (client == NULL || !client->thread.started) {
        return;
    }
    client_order(client, ORDER_STOP);
    loop_thread_join(&client->thread);
}

void cluster_client_free(struct cluster_client *client)
{
    if (client == NULL) {
        return;
    }
    local_sync_free(client->local);
    (void)loop_thread_fini(&client->thread); /* all handles are closed */
    uv_sem_destroy(&client->leave.done);
    join_requests_fini(&client->joins);
    tunnel_opener_fini(&client->tunnels);
    client_barrier_fini(&client->barrier);
    client_state_fini(&client->state);
    server_list_fini(&client->servers);
    client_hello_fini(&client->hello);
    free(client);
}
