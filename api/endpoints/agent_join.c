/* Joining, leaving and reloading. Whoever names this server's own address has joined it already. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/server_removal.h"
#include "base/net/ip.h"

/* "host", "host:port", "[v6]", "[v6]:port". The port is 0 when there is none. */
static struct slice split(struct slice s, unsigned long *port)
{
    struct slice rest;
    const struct slice host = host_port_split(s, &rest);
    const bool has_port = rest.len > 1 && rest.p[0] == ':';
    *port = has_port ? slice_to_u64_or(slice_from(rest, 1), 65535, 65536) : 0;
    return host;
}

static void reply_failed(struct api_req *r, struct slice host, const char *why)
{
    api_reply_error(r, 500, "1 error occurred:\n\t* Failed to join %.*s: %s\n\n", (int)host.len,
                    host.p, why);
}

static void on_joined(struct api_req *r, const struct reg_cluster_req *q)
{
    unsigned long port;
    if (q->code == 0) {
        api_reply_empty(r);
        return;
    }
    const char *why = q->why.text[0] != '\0' ? q->why.text : err_text(q->code);
    const struct slice host = split(q->target, &port);
    const bool may_be_agent = !q->wan && (port == 0 || port == r->server->serf_lan_port);
    if (r->server->client == NULL && may_be_agent && strstr(why, "connection refused") != NULL) {
        why = handler_printf(
            r, "%s. If that host has a client agent, run \"rollcall join %s\" there instead", why,
            r->server->address);
    }
    reply_failed(r, host, why);
}

void agent_join(struct api_req *r)
{
    unsigned long port;
    struct slice wan = {NULL, 0};
    struct slice host = split(r->tail, &port);
    bool is_wan = api_param(r, "wan", &wan) && wan.len > 0;
    uint16_t own = is_wan ? r->server->serf_wan_port : r->server->serf_lan_port;
    if (r->tail.len == 0) {
        api_reply_error(r, 500,
                        "1 error occurred:\n\t* Failed to resolve : lookup : no such host\n\n");
    } else if (slice_ieq(host, slice_str(r->server->address)) && (port == 0 || port == own)) {
        api_reply_empty(r);
    } else if (is_wan && r->server->federation == NULL) {
        reply_failed(r, host,
                     r->server->client != NULL ? "only a server can join another datacenter"
                                               : "WAN federation is disabled by ports.serf_wan");
    } else if (r->server->cluster == NULL) {
        reply_failed(r, host, "this server is not running in cluster mode");
    } else {
        const struct reg_cluster_req q = {.op = REG_CLUSTER_JOIN, .target = r->tail, .wan = is_wan};
        api_cluster(r, &q, on_joined);
    }
}

/* ---- leave ---- */

struct leaving {
    const struct api_server *server;
};

static void leave(void *arg)
{
    const struct leaving *w = arg;
    w->server->leave(w->server->arg);
}

static void on_left(struct api_req *r, void *arg)
{
    const struct leaving *w = arg;
    api_reply_empty(r);
    w->server->left(w->server->arg);
}

/* The answer comes when the others know that this server is gone, as scripts go on with it. */
void agent_leave(struct api_req *r)
{
    if (r->server->client == NULL && !server_removal_allowed(r, slice_str(r->server->node_id))) {
        return;
    }
    struct leaving *w = api_alloc(r, sizeof *w);
    w->server = r->server;
    api_work(r, leave, w, on_left);
}

/* ---- reload ---- */

struct reloading {
    const struct api_server *server;
    int rc;
    struct errmsg said;
};

static void reload(void *arg)
{
    struct reloading *w = arg;
    w->rc = w->server->reload(w->server->arg, &w->said);
}

static void on_reloaded(struct api_req *r, void *arg)
{
    const struct reloading *w = arg;
    if (w->rc != 0) {
        api_reply_error(r, 500, "%s", w->said.text);
    } else if (w->said.text[0] == '\0') {
        api_reply_empty(r);
    } else {
        struct buf *b = api_buf(r);
        buf_printf(b, "These changes require a restart: %s\n", w->said.text);
        api_reply(r, 200, "text/plain; charset=utf-8", buf_slice(b));
    }
}

/* As the signal HUP; the answer comes when the services of the files are registered. It is empty,
 * as Consul's, unless there is something to tell. */
void agent_reload(struct api_req *r)
{
    struct reloading *w = api_alloc(r, sizeof *w);
    w->server = r->server;
    api_work(r, reload, w, on_reloaded);
}
