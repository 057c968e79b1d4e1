/* The schedule of the federation, and the requests of other threads. */
#include "cluster/federation/federation_private.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "cluster/client/dial/server_list.h"
#include "transport/keyring.h"

enum { REQUESTS_MAX = 64, TUNNELS_OPENING_MAX = 256 };
enum { START_POLL_MS = 100, LEARNING_MAX_MS = 10000 };

/* ---- HELLO ---- */

int federation_read_hello(const struct federation *federation,
                          const struct cluster_conn *conn,
                          struct slice payload,
                          struct wan_hello *out,
                          struct errmsg *e)
{
    const struct reg_wan_server *self = &federation->directory.self.server;
    const int rc = wan_hello_decode(payload, out);
    if (rc != 0) {
        return err_set(e, rc,
                       rc == E_OUTDATED ? OLD_SERVER_HINT : "the server's HELLO is malformed");
    }
    if (strcmp(out->server.datacenter, self->datacenter) == 0 &&
        strcmp(out->server.node_id, self->node_id) == 0) {
        return err_set(e, E_EXISTS, "the address belongs to this server");
    }
    const bool is_member = directory_knows_cluster(&federation->directory, out->cluster);
    if (cluster_conn_check_peer(conn, is_member, e) != 0) {
        return E_DENIED;
    }
    return cluster_conn_verify_datacenter(conn, out->server.datacenter, e);
}

static void federation_put_hello(const struct federation *federation, struct buf *out)
{
    const uint8_t version = reg_feature_version(federation->options.state.store);
    wan_hello_encode(out, &federation->directory.self);
    buf_put_u8(out, version != 0 ? version : (uint8_t)FEATURE_FLOOR);
}

static void federation_encode_hello(void *arg, struct buf *out)
{
    federation_put_hello(arg, out);
}

int federation_send_hello(const struct federation *federation,
                          struct cluster_conn *conn,
                          enum agent_frame type)
{
    struct buf payload = BUF_INIT;
    federation_put_hello(federation, &payload);
    const int rc = buf_ok(&payload) ? cluster_conn_send(conn, type, buf_slice(&payload)) : E_NOMEM;
    buf_fini(&payload);
    return rc;
}

/* ---- the local cluster ---- */

static void federation_list_servers(struct federation *federation,
                                    const struct reg_cluster_view *view)
{
    buf_reset(&federation->cluster_names);
    for (unsigned i = 0; i < view->n; i++) {
        if (view->servers[i].status != REG_SERVER_LEFT) {
            buf_put_bytes(&federation->cluster_names, slice_str(view->servers[i].name));
        }
    }
    buf_reset(&federation->servers);
    for (size_t i = 0; i < federation->directory.members.len; i++) {
        const struct wan_member *member = federation->directory.members.items[i];
        if (wan_member_is_usable(member)) {
            wan_server_encode(&federation->servers, &member->server);
        }
    }
    buf_reset(&federation->removals);
    buf_reset(&federation->identities);
    directory_encode_identities(&federation->directory, &federation->identities);
    wan_removals_encode(&federation->removals, &federation->directory.removals);
    const uint64_t names = hash64(HASH64_INIT, buf_slice(&federation->cluster_names));
    const uint64_t servers =
        hash64(names + federation->has_leader, buf_slice(&federation->servers));
    const uint64_t removals = hash64(servers, buf_slice(&federation->removals));
    federation->lists_hash = hash64(removals, buf_slice(&federation->identities)) | 1;
}

/* Confirms the claims of unknown clusters after the servers that may know better have reported. */
static void federation_confirm(struct federation *federation)
{
    struct directory *directory = &federation->directory;
    bool knows_own_cluster = federation->is_leader || federation->has_loaded;
    for (size_t i = 0; i < directory->members.len; i++) {
        knows_own_cluster |= directory_is_local(directory, directory->members.items[i]);
    }
    if (knows_own_cluster && !seeds_are_pending(federation)) {
        directory_confirm(directory);
    }
}

void federation_refresh(struct federation *federation)
{
    static const uint8_t no_cluster[AGENT_CLUSTER_ID];
    struct reg_cluster_view view;
    federation->options.cluster->view(federation->options.cluster, &view);
    federation->has_cluster = memcmp(view.cluster_id, no_cluster, sizeof no_cluster) != 0;
    federation->has_leader = view.leader_id != 0;
    federation->directory.now_ms = (uint64_t)(clock_wall_ns() / 1000000);
    for (unsigned i = 0; i < view.n; i++) {
        if (view.servers[i].self) {
            federation->is_stopping = view.servers[i].stopping;
            /* The other datacenters then move their tunnels before this server stops. */
            federation->has_leader &= !federation->is_stopping;
            federation->is_leader = federation->has_leader && view.servers[i].leader;
        }
    }
    memcpy(federation->directory.self.cluster, view.cluster_id, sizeof no_cluster);
    directory_follow_cluster(&federation->directory, &view);
    federation_confirm(federation);
    federation_list_servers(federation, &view);
}

/* ---- proposals ---- */

struct federation_proposal {
    struct reg_proposal proposal;
    struct federation *federation;
    federation_proposed_fn *done;
};

static void federation_on_proposed(struct reg_reply *reply)
{
    struct federation_proposal *ended =
        container_of(reply, struct federation_proposal, proposal.reply);
    const struct reg_proposal *proposal = &ended->proposal;
    const char *rejection = proposal->result.status != 0 ? proposal->result.text : NULL;
    ended->done(ended->federation, proposal->status != 0 ? err_text(proposal->status) : rejection);
    buf_fini(&ended->proposal.cmd);
    free(ended);
}

int federation_propose(struct federation *federation,
                       struct slice command,
                       uint64_t term,
                       federation_proposed_fn *done)
{
    const struct federation_state *state = &federation->options.state;
    struct federation_proposal *pending = calloc(1, sizeof *pending);
    if (pending == NULL) {
        return E_NOMEM;
    }
    struct reg_proposal *proposal = &pending->proposal;
    pending->federation = federation;
    pending->done = done;
    proposal->reply = (struct reg_reply){.to = state->replies, .done = federation_on_proposed};
    list_init(&proposal->reply.link);
    proposal->term = term;
    buf_add_slice(&proposal->cmd, command);
    const int rc =
        buf_ok(&proposal->cmd) ? state->proposer->propose(state->proposer, proposal) : E_NOMEM;
    if (rc != 0) {
        buf_fini(&proposal->cmd);
        free(pending);
    }
    return rc;
}

/* ---- requests ---- */

static bool federation_find_target(void *arg,
                                   const struct reg_tunnel_req *req,
                                   struct tunnel_target *out,
                                   struct errmsg *why)
{
    struct federation *federation = arg;
    struct reg_datacenter datacenter = {.why = "the datacenter is unknown"};
    const struct wan_member *target = directory_target(&federation->directory, req->datacenter);
    if (target != NULL && server_list_sockaddr(target->address, &out->server)) {
        out->generation = target->generation;
        return true;
    }
    (void)federation->port.find(&federation->port, slice_str(req->datacenter), &datacenter);
    (void)err_set(why, E_CONN, "%s", datacenter.why);
    return false;
}

static int federation_open_tunnel(struct reg_federation *port, struct reg_tunnel_req *req)
{
    return tunnel_opener_submit(&container_of(port, struct federation, port)->tunnels, req);
}

static int federation_submit(struct reg_federation *port, struct reg_cluster_req *req)
{
    return queue_push(&container_of(port, struct federation, port)->requests, &req->reply.link);
}

static void federation_force_leave(struct federation *federation, struct reg_cluster_req *req)
{
    federation_refresh(federation); /* for the time of the removal */
    req->code = directory_forget(&federation->directory, req->target);
    if (req->code == 0) {
        outbound_forget(federation, req->target);
    } else if (req->code == E_BUSY) {
        (void)err_set(&req->why, E_BUSY, "the server %.*s is alive; stop it before you remove it",
                      SLICE_ARGS(req->target));
    }
}

static void federation_take_requests(struct federation *federation)
{
    struct list requests;
    list_init(&requests);
    (void)queue_take(&federation->requests, &requests); /* the list has them */
    for (struct list *link; (link = list_pop(&requests)) != NULL;) {
        struct reg_cluster_req *req = container_of(link, struct reg_cluster_req, reply.link);
        federation->dirty = true;
        if (federation->stopped) {
            req->code = err_set(&req->why, E_CANCELED, "the server is stopping");
        } else if (req->op == REG_CLUSTER_JOIN) {
            seeds_add(federation, req->target, req);
            continue;
        } else if (req->op == REG_CLUSTER_KEYRING) {
            keyring_calls_add(federation, req);
            continue;
        } else {
            federation_force_leave(federation, req);
        }
        (void)queue_push_reply(req->reply.to, &req->reply.link); /* the requester waits for it */
    }
}

/* ---- the schedule ---- */

static void federation_on_tick(uv_timer_t *timer)
{
    struct federation *federation = container_of(timer, struct federation, timer);
    federation->start_ticks += federation->start_ticks < WAN_START_TICKS;
    outbound_tick(federation);
    inbound_tick(federation);
    seeds_tick(federation);
    fallback_tick(federation);
    keyring_calls_tick(federation);
    federation->dirty = true;
}

static void federation_on_start_poll(uv_timer_t *timer)
{
    container_of(timer, struct federation, start_timer)->dirty = true;
}

/* Returns true if every known server and join address has responded or failed. A follower also
 * needs one response, unless no server accepts WAN connections. */
static bool federation_has_learned(const struct federation *federation)
{
    const struct directory *directory = &federation->directory;
    bool is_informed = federation->is_leader;
    size_t n_refusing = 0;
    for (size_t i = 0; i < directory->members.len; i++) {
        const struct wan_member *member = directory->members.items[i];
        is_informed |= member->alive;
        n_refusing += member->refuses_wan;
    }
    is_informed |= n_refusing > 0 && n_refusing == directory->members.len;
    return is_informed && !directory_expects_report(directory, "") &&
           !seeds_are_pending(federation);
}

/* Ends the learning of the other datacenters when it is complete, or at its limit. Call it after
 * snapshot_publish(). */
static void federation_update_learning(struct federation *federation)
{
    if (!federation->has_cluster) {
        return;
    }
    const uint64_t now_ms = clock_mono_ms();
    if (federation->learning_until_ms == 0) {
        federation->learning_until_ms = now_ms + LEARNING_MAX_MS;
    }
    if (!federation->directory.is_learning || now_ms >= federation->learning_until_ms ||
        federation_has_learned(federation)) {
        federation->directory.is_learning = false;
        atomic_store(&federation->port.is_learning, false);
        (void)uv_timer_stop(&federation->start_timer); /* it cannot fail */
    }
}

static void federation_update_timer(struct federation *federation)
{
    const bool is_needed =
        federation->directory.members.len > 0 || federation->n_seeds + federation->n_inbound > 0 ||
        !list_empty(&federation->keyring_calls) || replicator_is_configured(federation) ||
        federation->options.settings.n_fallback_datacenters > 0 || federation->save_retry_ms != 0;
    if (!is_needed) {
        (void)uv_timer_stop(&federation->timer); /* neither call can fail */
    } else if (!uv_is_active((uv_handle_t *)&federation->timer)) {
        (void)uv_timer_start(&federation->timer, federation_on_tick, WAN_TICK_MS, WAN_TICK_MS);
    }
}

void federation_update(struct federation *federation)
{
    if (federation->stopped) {
        return;
    }
    federation_take_requests(federation);
    if (federation->dirty) {
        federation->dirty = false;
        federation_refresh(federation);
        outbound_update(federation);
        directory_choose_targets(&federation->directory);
        snapshot_publish(federation);
        seeds_update(federation);
        federation_update_learning(federation);
        known_servers_save(federation);
        federation_update_timer(federation);
    }
    inbound_update(federation);
    replicator_update(federation);
    /* A tunnel has a target, so the timer runs and wakes the loop for its deadline. */
    (void)tunnel_opener_update(&federation->tunnels);
}

/* ---- start and stop ---- */

struct federation *federation_new(const struct federation_options *options)
{
    struct federation *federation = calloc(1, sizeof *federation);
    if (federation == NULL) {
        return NULL;
    }
    federation->options = *options;
    if (replicator_start(federation) != 0) {
        free(federation);
        return NULL;
    }
    federation->directory.self.server = options->settings.self;
    federation->directory.primary_datacenter = options->settings.primary_datacenter;
    federation->port.open_tunnel = federation_open_tunnel;
    federation->port.submit = federation_submit;
    federation->port.shares_keyring =
        !options->settings.has_server_key && !keyring_is_empty(options->trust->keys);
    snapshot_init(federation);
    tunnel_opener_init(&federation->tunnels,
                       &(struct tunnel_opener_options){.loop = options->loop,
                                                       .trust = options->trust,
                                                       .opening_max = TUNNELS_OPENING_MAX,
                                                       .find_target = federation_find_target,
                                                       .encode_hello = federation_encode_hello,
                                                       .arg = federation,
                                                       .wake = options->wake,
                                                       .wake_arg = options->wake_arg});
    queue_init(&federation->requests, REQUESTS_MAX, options->wake, options->wake_arg);
    list_init(&federation->inbound);
    list_init(&federation->acl_sources);
    list_init(&federation->seeds);
    list_init(&federation->keyring_calls);
    list_init(&federation->keyring_tasks);
    /* These calls cannot fail. */
    (void)uv_timer_init(options->loop, &federation->timer);
    (void)uv_timer_init(options->loop, &federation->start_timer);
    (void)uv_timer_start(&federation->start_timer, federation_on_start_poll, START_POLL_MS,
                         START_POLL_MS);
    for (size_t i = 0; i < options->settings.n_join; i++) {
        seeds_add_configured(federation, options->settings.join[i]);
    }
    known_servers_load(federation);
    federation->directory.is_learning =
        !federation->has_loaded && (!options->settings.starts_alone || federation->n_seeds > 0);
    atomic_store(&federation->port.is_learning, federation->directory.is_learning);
    snapshot_publish(federation);
    federation->dirty = true;
    return federation;
}

void federation_stop(struct federation *federation)
{
    federation->stopped = true;
    queue_close(&federation->requests);
    federation_take_requests(federation);
    tunnel_opener_stop(&federation->tunnels);
    seeds_close_all(federation);
    keyring_calls_tick(federation);
    inbound_close_all(federation);
    for (size_t i = 0; i < federation->directory.members.len; i++) {
        wan_link_close(federation->directory.members.items[i]->link);
    }
    uv_close((uv_handle_t *)&federation->timer, NULL);
    uv_close((uv_handle_t *)&federation->start_timer, NULL);
    replicator_stop(federation);
}

bool federation_is_idle(const struct federation *federation)
{
    return federation->replicator.n_proposals + federation->fallback.n_proposals +
               federation->n_keyring_tasks ==
           0;
}

void federation_free(struct federation *federation)
{
    if (federation == NULL) {
        return;
    }
    directory_fini(&federation->directory);
    acl_diff_plan_fini(&federation->replicator.plan);
    fallback_reset(federation);
    snapshot_fini(federation);
    tunnel_opener_fini(&federation->tunnels);
    queue_fini(&federation->requests);
    buf_fini(&federation->cluster_names);
    buf_fini(&federation->servers);
    buf_fini(&federation->removals);
    buf_fini(&federation->identities);
    free(federation);
}

struct reg_federation *federation_port(struct federation *federation)
{
    return &federation->port;
}
