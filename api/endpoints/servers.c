/* The servers, for the handlers that speak of them. Without a cluster this server is the
 * configuration, the leader and the only voter. */
#include <stdio.h>

#include "api/endpoints/common.h"

static void copy(char *to, size_t size, const char *from)
{
    (void)snprintf(to, size, "%s", from); /* longer texts are cut */
}

static void view_alone(const struct api_server *s, struct reg_cluster_view *v)
{
    struct api_raft raft = {.leader = false};
    struct reg_server *own = &v->servers[0];
    bool v6 = define_address_family(slice_str(s->address)) == 6;
    s->raft(s->arg, &raft);
    v->healthy = raft.leader;
    v->leader_id = raft.leader ? 1 : 0;
    v->term = raft.term;
    v->n = 1;
    *own = (struct reg_server){
        .raft_id = 1,
        .port = s->server_port,
        .serf_port = s->serf_lan_port,
        .expect = 1,
        .status = REG_SERVER_ALIVE,
        .self = true,
        .leader = raft.leader,
        .configured = true,
        .voter = true,
        .healthy = raft.leader,
        .stable_since_ns = raft.stable_since_ns,
        .last_index = raft.last_index,
        .last_term = raft.term,
    };
    copy(own->node_id, sizeof own->node_id, s->node_id);
    copy(own->name, sizeof own->name, s->node);
    copy(own->host, sizeof own->host, s->address);
    copy(own->datacenter, sizeof own->datacenter, s->datacenter);
    copy(own->version, sizeof own->version, s->version);
    (void)snprintf(own->address, sizeof own->address, v6 ? "[%s]:%u" : "%s:%u", own->host,
                   (unsigned)s->server_port); /* it fits */
}

const struct reg_cluster_view *handler_cluster(struct api_req *r)
{
    struct reg_cluster_view *v = api_alloc(r, sizeof *v);
    struct reg_cluster *cluster = r->server->cluster;
    if (cluster != NULL) {
        cluster->view(cluster, v);
    } else {
        view_alone(r->server, v);
    }
    return v;
}

bool handler_awaits_leader(struct api_req *r, api_call_fn then)
{
    const bool consistent = api_flag(r, "consistent");
    if (r->has_passed_barrier || api_flag(r, "stale") || (!consistent && api_is_fresh(r))) {
        return false;
    }
    r->has_passed_barrier = true;
    if (consistent) {
        api_await_fresh(r, true, then);
    } else {
        api_try_fresh(r, then);
    }
    return true;
}

const struct reg_server *handler_self(const struct reg_cluster_view *v)
{
    for (unsigned i = 0; i < v->n; i++) {
        if (v->servers[i].self) {
            return &v->servers[i];
        }
    }
    return NULL;
}

void handler_cluster_failed(struct api_req *r, const struct reg_cluster_req *q)
{
    if (q->code == E_NOTLEADER) {
        api_reply_error(r, 500, "No cluster leader");
    } else {
        api_reply_error(r, 500, "%s", q->why.text[0] != '\0' ? q->why.text : err_text(q->code));
    }
}

void handler_on_cluster(struct api_req *r, const struct reg_cluster_req *q)
{
    if (q->code == 0) {
        api_reply_empty(r);
    } else {
        handler_cluster_failed(r, q);
    }
}
