/*     dial ─► open ─ HELLO ─► WELCOME ─ all is sent ─► detach ─► reply */
#include "cluster/tunnel_opener.h"

#include "base/vector.h"
#include "registry/feature.h"

enum { TUNNEL_REQUESTS_MAX = 4096, TUNNEL_OPEN_MS = 5000 };

struct opening_tunnel {
    struct list link;
    struct tunnel_opener *opener;
    struct reg_tunnel_req *req;
    struct cluster_conn *conn;
    uint64_t deadline_ms;
    bool welcomed;
};

static void tunnel_reply(struct reg_tunnel_req *req, int status, const char *why)
{
    req->status = err_set(&req->why, status, "%s", why);
    (void)queue_push_reply(req->reply.to, &req->reply.link); /* the requester waits for it */
}

static void tunnel_finish(struct opening_tunnel *tunnel, int status, const char *why)
{
    tunnel_reply(tunnel->req, status, why);
    cluster_conn_close(tunnel->conn);
    list_remove(&tunnel->link);
    tunnel->opener->n_opening--;
    free(tunnel);
}

static void tunnel_on_open(void *owner)
{
    struct opening_tunnel *tunnel = owner;
    const struct tunnel_opener_options *options = &tunnel->opener->options;
    const char *datacenter = tunnel->req->datacenter;
    struct buf hello = BUF_INIT;
    struct errmsg why;
    if (datacenter[0] != '\0' &&
        cluster_conn_verify_datacenter(tunnel->conn, datacenter, &why) != 0) {
        tunnel_finish(tunnel, E_CONN, why.text);
        return;
    }
    options->encode_hello(options->arg, &hello);
    const int rc =
        buf_ok(&hello) ? cluster_conn_send(tunnel->conn, AGENT_HELLO, buf_slice(&hello)) : E_NOMEM;
    buf_fini(&hello);
    if (rc != 0) {
        tunnel_finish(tunnel, E_CONN, err_text(rc));
    }
}

static void tunnel_try_detach(void *owner)
{
    struct opening_tunnel *tunnel = owner;
    if (!tunnel->welcomed) {
        return;
    }
    const int rc = cluster_conn_detach(tunnel->conn, &tunnel->req->fd, &tunnel->req->tls);
    if (rc != E_BUSY) {
        tunnel_finish(tunnel, rc == 0 ? 0 : E_CONN, rc == 0 ? "" : err_text(rc));
    }
}

struct slice tunnel_welcome(void)
{
    static const char flags = AGENT_TUNNEL_SHARED;
    return slice_of(&flags, sizeof flags);
}

static void tunnel_on_frame(void *owner, uint8_t type, struct slice payload)
{
    struct opening_tunnel *tunnel = owner;
    struct agent_refusal refusal;
    struct errmsg why = {"the server sent a malformed message"};
    if (type == AGENT_WELCOME) {
        tunnel->welcomed = true;
        tunnel->req->is_shared = payload.len > 0 && (payload.p[0] & AGENT_TUNNEL_SHARED) != 0;
        tunnel_try_detach(tunnel);
        return;
    }
    if (type == AGENT_REFUSED && agent_refusal_decode(payload, &refusal) == 0 &&
        refusal.text.len > 0) {
        (void)err_set(&why, E_CONN, "%.*s", (int)MIN(refusal.text.len, (size_t)ERRMSG_SIZE),
                      refusal.text.p);
    }
    tunnel_finish(tunnel, E_CONN, why.text);
}

static void tunnel_on_failed(void *owner, const struct cluster_conn_error *error)
{
    tunnel_finish(owner, E_CONN, error->why.text);
}

static enum cluster_purpose tunnel_purpose(const struct reg_tunnel_req *req)
{
    if (req->datacenter[0] != '\0') {
        return req->kind == REG_TUNNEL_DNS ? CLUSTER_WAN_DNS_TUNNEL : CLUSTER_WAN_HTTP_TUNNEL;
    }
    return req->kind == REG_TUNNEL_DNS ? CLUSTER_DNS_TUNNEL : CLUSTER_HTTP_TUNNEL;
}

static void tunnel_dial(struct tunnel_opener *opener, struct reg_tunnel_req *req)
{
    static const struct cluster_conn_events events = {.open = tunnel_on_open,
                                                      .frame = tunnel_on_frame,
                                                      .drained = tunnel_try_detach,
                                                      .failed = tunnel_on_failed};
    const struct tunnel_opener_options *options = &opener->options;
    struct tunnel_target target;
    struct errmsg why;
    if (!options->find_target(options->arg, req, &target, &why)) {
        tunnel_reply(req, E_CONN, why.text);
        return;
    }
    struct opening_tunnel *tunnel = malloc(sizeof *tunnel);
    if (tunnel == NULL) {
        tunnel_reply(req, E_FULL, err_text(E_NOMEM));
        return;
    }
    req->generation = target.generation;
    *tunnel = (struct opening_tunnel){
        .opener = opener, .req = req, .deadline_ms = uv_now(options->loop) + TUNNEL_OPEN_MS};
    tunnel->conn =
        cluster_conn_dial(options->loop, options->trust, (const struct sockaddr *)&target.server,
                          tunnel_purpose(req), &events, tunnel);
    if (tunnel->conn == NULL) {
        free(tunnel);
        tunnel_reply(req, E_FULL, err_text(E_NOMEM));
        return;
    }
    list_push(&opener->opening, &tunnel->link);
    opener->n_opening++;
}

static void tunnel_fail_all(struct tunnel_opener *opener, int status, const char *why)
{
    for (struct list *link = opener->opening.next; link != &opener->opening;) {
        struct opening_tunnel *tunnel = container_of(link, struct opening_tunnel, link);
        link = link->next;
        tunnel_finish(tunnel, status, why);
    }
    for (struct list *link; (link = list_pop(&opener->waiting)) != NULL;) {
        tunnel_reply(container_of(link, struct reg_tunnel_req, reply.link), status, why);
    }
}

/* Ends the handshakes that took too long, or whose target has been replaced. Returns the earliest
 * deadline of the other handshakes and of any that begins now. */
static uint64_t tunnel_expire(struct tunnel_opener *opener)
{
    const struct tunnel_opener_options *options = &opener->options;
    uint64_t next_ms = uv_now(options->loop) + TUNNEL_OPEN_MS;
    for (struct list *link = opener->opening.next; link != &opener->opening;) {
        struct opening_tunnel *tunnel = container_of(link, struct opening_tunnel, link);
        struct tunnel_target target;
        struct errmsg why;
        link = link->next;
        if (!options->find_target(options->arg, tunnel->req, &target, &why)) {
            tunnel_finish(tunnel, E_CONN, why.text);
        } else if (tunnel->req->generation != target.generation) {
            tunnel_finish(tunnel, E_CONN, "the agent has moved to another server");
        } else if (tunnel->deadline_ms <= uv_now(options->loop)) {
            tunnel_finish(tunnel, E_CONN, "the server did not respond in time");
        } else {
            next_ms = MIN(next_ms, tunnel->deadline_ms);
        }
    }
    return next_ms;
}

uint64_t tunnel_opener_update(struct tunnel_opener *opener)
{
    (void)queue_take(&opener->requests, &opener->waiting); /* the list has them */
    const uint64_t next_ms = tunnel_expire(opener);
    while (opener->n_opening < opener->options.opening_max && !list_empty(&opener->waiting)) {
        struct list *link = list_pop(&opener->waiting);
        tunnel_dial(opener, container_of(link, struct reg_tunnel_req, reply.link));
    }
    return opener->n_opening == 0 ? UINT64_MAX : next_ms;
}

int tunnel_opener_submit(struct tunnel_opener *opener, struct reg_tunnel_req *req)
{
    req->fd = -1;
    req->tls = NULL;
    return queue_push(&opener->requests, &req->reply.link);
}

void tunnel_opener_init(struct tunnel_opener *opener, const struct tunnel_opener_options *options)
{
    *opener = (struct tunnel_opener){.options = *options};
    queue_init(&opener->requests, TUNNEL_REQUESTS_MAX, options->wake, options->wake_arg);
    list_init(&opener->waiting);
    list_init(&opener->opening);
}

void tunnel_opener_stop(struct tunnel_opener *opener)
{
    queue_close(&opener->requests);
    (void)queue_take(&opener->requests, &opener->waiting); /* the list has them */
    tunnel_fail_all(opener, E_CANCELED, "the agent is shutting down");
}

void tunnel_opener_fini(struct tunnel_opener *opener)
{
    queue_fini(&opener->requests);
}
