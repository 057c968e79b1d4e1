/* agent/members, and force-leave, which ends what the list says of a server that is gone. */
#include <stdio.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/json/filter/filter_types.h"
#include "api/json/render.h"

static void add_tag(struct reg_list_builder *lb, const char *key, const char *value)
{
    reg_list_add(lb, slice_str(key));
    reg_list_add(lb, slice_str(value));
}

static void add_number(struct reg_list_builder *lb, const char *key, uint64_t value)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%llu", (unsigned long long)value); /* 20 digits at most */
    add_tag(lb, key, text);
}

/* As serf's, by name. "bootstrap" is what a server started alone says, "expect" one of several; one
 * that only joins says neither. */
static struct reg_list member_tags(struct api_req *r, const struct reg_server *s, bool wan)
{
    struct reg_list_builder lb;
    char build[64];
    (void)snprintf(build, sizeof build, "%s:%.8s", s->version, r->server->revision);
    reg_list_begin(&lb, api_buf(r));
    add_tag(&lb, "acls", r->acl != NULL ? "1" : "0");
    if (s->expect == 1) {
        add_tag(&lb, "bootstrap", "1");
    }
    add_tag(&lb, "build", build);
    add_tag(&lb, "dc", s->datacenter);
    if (s->expect > 1) {
        add_number(&lb, "expect", s->expect);
    }
    add_tag(&lb, "ft_fs", "1"); /* what Consul's servers can do, and ask of each other */
    add_tag(&lb, "ft_si", "1");
    add_tag(&lb, "id", s->node_id);
    add_number(&lb, "port", s->port);
    add_tag(&lb, "raft_vsn", "3");
    add_tag(&lb, "role", "consul");
    add_tag(&lb, "segment", "");
    add_tag(&lb, "vsn", "2");
    add_tag(&lb, "vsn_max", "3");
    add_tag(&lb, "vsn_min", "2");
    if (!wan) {
        add_number(&lb, "wan_join_port", r->server->serf_wan_port);
    }
    return reg_list_end(&lb);
}

static struct filter_member member(struct api_req *r,
                                   const struct reg_server *s,
                                   const char *name,
                                   uint16_t port,
                                   bool wan)
{
    return (struct filter_member){.name = slice_str(name),
                                  .address = slice_str(s->host),
                                  .port = port,
                                  .tags = member_tags(r, s, wan),
                                  .status = (int32_t)s->status,
                                  .protocol = {1, 5, 2},
                                  .delegate = {2, 5, 4}};
}

static void render(struct json *j, const struct filter_member *m)
{
    json_obj(j);
    json_key(j, "Name");
    json_str(j, m->name);
    json_key(j, "Addr");
    json_str(j, m->address);
    json_put_i64(j, "Port", m->port);
    json_key(j, "Tags");
    render_map(j, m->tags);
    json_put_i64(j, "Status", m->status);
    json_put_i64(j, "ProtocolMin", m->protocol[0]);
    json_put_i64(j, "ProtocolMax", m->protocol[1]);
    json_put_i64(j, "ProtocolCur", m->protocol[2]);
    json_put_i64(j, "DelegateMin", m->delegate[0]);
    json_put_i64(j, "DelegateMax", m->delegate[1]);
    json_put_i64(j, "DelegateCur", m->delegate[2]);
    json_obj_end(j);
}

void render_member(struct json *j, struct api_req *r, const struct reg_server *s)
{
    struct filter_member m = member(r, s, s->name, s->serf_port, false);
    render(j, &m);
}

/* The wide-area pool has one member: other datacenters cannot be joined. */
static struct filter_member wan_member(struct api_req *r, const struct reg_server *self)
{
    struct buf *name = api_buf(r);
    buf_printf(name, "%s.%s", self->name, self->datacenter);
    buf_add_char(name, '\0');
    return member(r, self, buf_ok(name) ? name->p : self->name, r->server->serf_wan_port, true);
}

void agent_members(struct api_req *r)
{
    const struct reg_cluster_view *v = handler_cluster(r);
    struct json j = json_to(api_buf(r));
    struct slice wan = {NULL, 0};
    struct slice segment = {NULL, 0};
    const char *error;
    const struct filter *f = handler_filter(r, &filter_type_member, &error);
    bool is_wan = api_param(r, "wan", &wan) && wan.len > 0;
    if (api_param(r, "segment", &segment) && segment.len > 0 && !slice_is(segment, "_all")) {
        api_reply_error(r, is_wan ? 400 : 500,
                        is_wan ? "Cannot provide a segment with wan=true"
                               : "Network segments are not supported in this version of Consul");
        return;
    }
    if (error != NULL) {
        api_reply_error(r, 400, "%s", error);
        return;
    }
    json_arr(&j);
    for (unsigned i = 0; i < v->n; i++) {
        const struct reg_server *s = &v->servers[i];
        /* Of one without a name nothing is known yet. */
        if (is_wan ? !s->self : s->name[0] == '\0' || reg_server_replaced(v, s)) {
            continue;
        }
        if (!acl_may(r->acl, ACL_NODE, slice_str(s->name), ACL_READ)) {
            continue;
        }
        struct filter_member m =
            is_wan ? wan_member(r, s) : member(r, s, s->name, s->serf_port, false);
        if (f == NULL || filter_match(f, &m)) {
            render(&j, &m);
        }
    }
    json_arr_end(&j);
    api_reply_json(r, buf_slice(j.b));
}

/* ---- force-leave ---- */

static void reply_no_node(struct api_req *r)
{
    api_reply_error(r, 500, "agent: No node found with name '%.*s'", (int)r->tail.len,
                    r->tail.len == 0 ? "" : r->tail.p);
}

static void on_left(struct api_req *r, const struct reg_cluster_req *q)
{
    if (q->code == E_NOTFOUND) {
        reply_no_node(r);
    } else {
        handler_on_cluster(r, q);
    }
}

/* As serf, which lets a living node refute it: who names this server changes nothing. */
void agent_force_leave(struct api_req *r)
{
    if (slice_ieq(r->tail, handler_node(r))) {
        api_reply_empty(r);
    } else if (r->server->cluster == NULL) {
        reply_no_node(r);
    } else {
        const struct reg_cluster_req q = {
            .op = REG_CLUSTER_FORCE_LEAVE, .target = r->tail, .prune = api_flag(r, "prune")};
        api_cluster(r, &q, on_left);
    }
}
