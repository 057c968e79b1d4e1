/* The connections that other servers have opened. A control connection only responds to heartbeats.
 * A tunnel is passed to a serving thread after its HELLO. */
#include "cluster/federation/federation_private.h"

#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "cluster/federation/acl_source.h"
#include "cluster/federation/fallback_protocol.h"
#include "registry/acl/acl_grant.h"

enum { INBOUND_MAX = 4096, HELLO_TIMEOUT_TICKS = 5, SILENCE_TIMEOUT_TICKS = 15 };
enum { SKIPPED_WAITS_MAX = 4 }; /* for one member in one tick */

struct inbound {
    struct list link;
    struct federation *federation;
    struct cluster_conn *conn;
    enum cluster_purpose purpose;
    struct wan_hello hello;
    bool welcomed;
    unsigned silent_ticks;
    uint64_t lists_hash; /* of the lists that the peer has */
    unsigned n_heartbeats;
    struct acl_source *acl_source; /* NULL until the peer replicates ACLs */
    struct list source_link;
};

static void inbound_close(struct inbound *inbound)
{
    list_remove(&inbound->link);
    list_remove(&inbound->source_link);
    acl_source_free(inbound->acl_source);
    keyring_tasks_detach(inbound->federation, inbound->conn);
    inbound->federation->n_inbound--;
    cluster_conn_close(inbound->conn);
    free(inbound);
}

/* The dialer logs the text. */
static void inbound_refuse(struct inbound *inbound, const char *text)
{
    struct buf payload = BUF_INIT;
    agent_refusal_encode(
        &payload, &(struct agent_refusal){.reason = AGENT_REFUSED_OTHER, .text = slice_str(text)});
    if (buf_ok(&payload)) {
        (void)cluster_conn_send(inbound->conn, AGENT_REFUSED, buf_slice(&payload)); /* it closes */
    }
    buf_fini(&payload);
    inbound_close(inbound);
}

static void inbound_log_denial(const struct inbound *inbound, const char *text)
{
    enum { LOG_INTERVAL_MS = 60000 };
    const uint64_t now_ms = clock_mono_ms();
    if (now_ms >= inbound->federation->next_denial_log_ms) {
        inbound->federation->next_denial_log_ms = now_ms + LOG_INTERVAL_MS;
        log_warn("agent.server", "WAN connection rejected: address=%s error=\"%s\"",
                 cluster_conn_peer(inbound->conn), text);
    }
}

/* ---- tunnels ---- */

static void inbound_pass_tunnel(const struct inbound *inbound, int fd, struct tls *tls)
{
    const struct federation_options *options = &inbound->federation->options;
    struct reg_tunnel *tunnel = calloc(1, sizeof *tunnel);
    if (tunnel != NULL) {
        list_init(&tunnel->link);
        tunnel->kind =
            inbound->purpose == CLUSTER_WAN_DNS_TUNNEL ? REG_TUNNEL_DNS : REG_TUNNEL_HTTP;
        tunnel->fd = fd;
        tunnel->tls = tls;
    }
    if (tunnel == NULL || options->adopt_tunnel(options->adopt_arg, tunnel) != 0) {
        free(tunnel);
        tls_conn_free(tls);
        (void)close(fd); /* the peer sees a closed tunnel */
    }
}

static void inbound_on_drained(void *owner)
{
    struct inbound *inbound = owner;
    struct tls *tls = NULL;
    int fd = -1;
    if (inbound->purpose == CLUSTER_WAN || !inbound->welcomed) {
        return;
    }
    const int rc = cluster_conn_detach(inbound->conn, &fd, &tls);
    if (rc == 0) {
        inbound_pass_tunnel(inbound, fd, tls);
    }
    if (rc != E_BUSY) {
        inbound_close(inbound);
    }
}

/* ---- control connections ---- */

static int inbound_admit(struct inbound *inbound, const struct wan_hello *hello, struct errmsg *e)
{
    struct federation *federation = inbound->federation;
    federation_refresh(federation);
    if (!federation->has_cluster) {
        return err_set(e, E_BUSY, "the server has not joined a cluster yet");
    }
    struct wan_member *member = directory_admit(&federation->directory, hello, e);
    if (member == NULL) {
        return E_DENIED;
    }
    /* It is probably reachable again. The limit keeps two servers whose links fail after the HELLO
     * from redialing each other without a pause. */
    if (member->wait_ticks > 0) {
        member->wait_ticks = member->n_skipped++ < SKIPPED_WAITS_MAX ? 0 : 1;
    }
    federation->dirty = true;
    return 0;
}

static void inbound_on_hello(struct inbound *inbound, struct slice payload)
{
    const bool is_tunnel = inbound->purpose != CLUSTER_WAN;
    struct wan_hello hello;
    struct errmsg why;
    const int status =
        federation_read_hello(inbound->federation, inbound->conn, payload, &hello, &why);
    if (status == E_DENIED) {
        inbound_log_denial(inbound, why.text);
    }
    if (status != 0 || (!is_tunnel && inbound_admit(inbound, &hello, &why) != 0)) {
        inbound_refuse(inbound, why.text);
        return;
    }
    inbound->hello = hello;
    inbound->welcomed = true;
    const int rc = is_tunnel
                       ? cluster_conn_send(inbound->conn, AGENT_WELCOME, tunnel_welcome())
                       : federation_send_hello(inbound->federation, inbound->conn, AGENT_WELCOME);
    if (rc != 0) {
        inbound_close(inbound);
    } else {
        inbound_on_drained(inbound);
    }
}

static bool inbound_has_caught_up(const struct federation *federation)
{
    struct reg_read_barrier *barrier = federation->options.state.read_barrier;
    return barrier->filled(barrier);
}

static uint64_t inbound_stale_index(const struct federation *federation)
{
    struct reg *store = federation->options.state.store;
    const bool serves = inbound_has_caught_up(federation) && !federation->is_stopping;
    return serves ? reg_published_index(store) : 0;
}

/* The lists are also repeated now and then, because the peer removes a server only while it is not
 * alive. */
static void inbound_on_heartbeat(struct inbound *inbound)
{
    enum { REPEAT_LISTS_EVERY = 10 };
    const struct federation *federation = inbound->federation;
    struct wan_status status = {.has_leader = federation->has_leader,
                                .is_leader = federation->is_leader,
                                .stale_index = inbound_stale_index(federation)};
    struct buf payload = BUF_INIT;
    if (directory_has_namesake(&federation->directory, &inbound->hello)) {
        inbound_close(inbound); /* a report has refuted its claim; the next HELLO gets the reason */
        return;
    }
    if (federation->replicator.term != 0) {
        status.acl_replication = federation->acl_replication;
    }
    if (inbound->n_heartbeats++ % REPEAT_LISTS_EVERY == 0 ||
        inbound->lists_hash != federation->lists_hash) {
        inbound->lists_hash = federation->lists_hash;
        status.has_lists = buf_ok(&federation->cluster_names) && buf_ok(&federation->servers) &&
                           buf_ok(&federation->identities);
    }
    if (status.has_lists) {
        status.cluster_names = buf_slice(&federation->cluster_names);
        status.servers = buf_slice(&federation->servers);
        status.removals = buf_slice(&federation->removals);
        status.identities = buf_slice(&federation->identities);
    }
    wan_status_encode(&payload, &status);
    if (!buf_ok(&payload) ||
        cluster_conn_send(inbound->conn, AGENT_HEARTBEAT, buf_slice(&payload)) != 0) {
        inbound_close(inbound);
    }
    buf_fini(&payload);
}

static int inbound_respond_fallback(const struct inbound *inbound, const struct agent_call *call)
{
    const struct federation_options *options = &inbound->federation->options;
    struct fallback_request request;
    struct buf body = BUF_INIT;
    if (fallback_request_decode(call->body, &request) != 0) {
        return E_PROTO;
    }
    if (!inbound_has_caught_up(inbound->federation)) {
        const struct slice why = SLICE_LIT("the server has not caught up since its start");
        return wan_respond(inbound->conn, &(struct agent_response){call->id, E_BUSY, why});
    }
    reg_reader_sync(options->state.reader);
    const int status = fallback_respond(options->state.reader, options->state.tokens,
                                        options->settings.self.datacenter, &request, &body);
    const int rc = buf_ok(&body)
                       ? wan_respond(inbound->conn,
                                     &(struct agent_response){call->id, status, buf_slice(&body)})
                       : E_NOMEM;
    buf_fini(&body);
    return rc;
}

static int inbound_take_acl_request(struct inbound *inbound, const struct agent_call *call)
{
    struct federation *federation = inbound->federation;
    if (inbound->acl_source == NULL) {
        inbound->acl_source = acl_source_new(&federation->options, inbound->conn);
        if (inbound->acl_source == NULL) {
            return E_NOMEM;
        }
        list_push(&federation->acl_sources, &inbound->source_link);
    }
    return acl_source_on_call(inbound->acl_source, call);
}

static int inbound_take_call(struct inbound *inbound, struct slice payload)
{
    struct agent_call call;
    if (agent_call_decode(payload, &call) != 0) {
        return E_PROTO;
    }
    if (call.kind == AGENT_CALL_ACL_DIFF) {
        return inbound_take_acl_request(inbound, &call);
    }
    if (call.kind == AGENT_CALL_FALLBACK) {
        return inbound_respond_fallback(inbound, &call);
    }
    if (call.kind == AGENT_CALL_KEYRING) {
        return keyring_tasks_add(inbound->federation, inbound->conn, &call);
    }
    return wan_respond(
        inbound->conn,
        &(struct agent_response){call.id, E_UNSUPPORTED,
                                 SLICE_LIT("the other datacenter does not know this call")});
}

/* Unknown frames are ignored, so that a later version can add some. */
static void inbound_on_frame(void *owner, uint8_t type, struct slice payload)
{
    struct inbound *inbound = owner;
    if (!inbound->welcomed) {
        inbound_on_hello(inbound, type == AGENT_HELLO ? payload : slice_of(NULL, 0));
        return;
    }
    inbound->silent_ticks = 0;
    if (inbound->purpose != CLUSTER_WAN || /* a tunnel must wait for its WELCOME */
        (type == AGENT_CALL && inbound_take_call(inbound, payload) != 0)) {
        inbound_close(inbound);
    } else if (type == AGENT_HEARTBEAT) {
        inbound_on_heartbeat(inbound);
    } else if (type == AGENT_FORGET &&
               directory_forget(&inbound->federation->directory, payload) == 0) {
        inbound->federation->dirty = true;
    }
}

static void inbound_on_progress(void *owner)
{
    struct inbound *inbound = owner;
    if (inbound->welcomed) {
        inbound->silent_ticks = 0;
    }
}

static void inbound_on_failed(void *owner, const struct cluster_conn_error *error)
{
    (void)error; /* the link to that server reports its own failure */
    inbound_close(owner);
}

void federation_accept(struct federation *federation,
                       struct cluster_conn *conn,
                       enum cluster_purpose purpose)
{
    static const struct cluster_conn_events events = {.frame = inbound_on_frame,
                                                      .drained = inbound_on_drained,
                                                      .progress = inbound_on_progress,
                                                      .failed = inbound_on_failed};
    struct inbound *inbound = federation->n_inbound < INBOUND_MAX ? malloc(sizeof *inbound) : NULL;
    if (inbound == NULL) {
        cluster_conn_close(conn);
        return;
    }
    *inbound = (struct inbound){.federation = federation, .conn = conn, .purpose = purpose};
    list_init(&inbound->source_link);
    list_push(&federation->inbound, &inbound->link);
    federation->dirty |= federation->n_inbound++ == 0; /* starts the timer */
    cluster_conn_own(conn, &events, inbound);
}

void inbound_update(struct federation *federation)
{
    struct list *sources = &federation->acl_sources;
    for (struct list *link = sources->next; link != sources; link = link->next) {
        acl_source_update(container_of(link, struct inbound, source_link)->acl_source);
    }
}

void inbound_tick(struct federation *federation)
{
    struct list *next;
    for (struct list *link = federation->inbound.next; link != &federation->inbound; link = next) {
        struct inbound *inbound = container_of(link, struct inbound, link);
        next = link->next;
        if (++inbound->silent_ticks >
            (inbound->welcomed ? SILENCE_TIMEOUT_TICKS : HELLO_TIMEOUT_TICKS)) {
            inbound_close(inbound);
        } else if (inbound->acl_source != NULL) {
            acl_source_tick(inbound->acl_source);
        }
    }
}

void inbound_close_all(struct federation *federation)
{
    struct list *next;
    for (struct list *link = federation->inbound.next; link != &federation->inbound; link = next) {
        next = link->next;
        inbound_close(container_of(link, struct inbound, link));
    }
}
