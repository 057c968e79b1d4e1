/* agent/members and agent/force-leave, for servers and client agents. */
#include <stdio.h>
#include <sys/param.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/json/filter/filter_types.h"
#include "api/json/render.h"
#include "base/duration.h"
#include "registry/query/members.h"
#include "registry/snapshot/snapshot.h"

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
    if (s->release[0] != '\0') {
        add_tag(&lb, "rollcall", s->release);
    }
    add_tag(&lb, "segment", "");
    add_tag(&lb, "vsn", "2");
    add_tag(&lb, "vsn_max", "3");
    add_tag(&lb, "vsn_min", "2");
    if (!wan) {
        add_number(&lb, "wan_join_port", r->server->serf_wan_port);
    }
    return reg_list_end(&lb);
}

static struct member_object member(struct api_req *r,
                                   const struct reg_server *s,
                                   const char *name,
                                   uint16_t port,
                                   bool wan)
{
    return (struct member_object){.name = slice_str(name),
                                  .address = slice_str(s->host),
                                  .port = port,
                                  .tags = member_tags(r, s, wan),
                                  .status = (int32_t)s->status,
                                  .protocol = {1, 5, 2},
                                  .delegate = {2, 5, 4}};
}

void render_member(struct json *j, struct api_req *r, const struct reg_server *s)
{
    struct member_object m = member(r, s, s->name, s->serf_port, false);
    schema_render(j, member_schema, &m, SCHEMA_FOR_DETAIL);
}

/* ---- the list ---- */

struct member_list {
    struct api_req *r;
    const struct reg_cluster_view *view;
    const struct filter *filter; /* may be NULL */
    bool wan;
    struct buf *text; /* reused for each client agent */
    struct buf *tags;
    struct json *json;
};

/* Returns true if the caller can read the member @name, and otherwise notes the omission. */
static bool members_is_visible(const struct api_req *r, struct slice name)
{
    const bool is_visible = acl_may(r->acl, ACL_NODE, name, ACL_READ);
    if (!is_visible) {
        reg_read_hide(r->reader);
    }
    return is_visible;
}

static void members_add(struct member_list *list, const struct member_object *m)
{
    if (list->filter == NULL || filter_match(list->filter, m)) {
        schema_render(list->json, member_schema, m, SCHEMA_FOR_DETAIL);
    }
}

static void members_add_servers(struct member_list *list)
{
    struct api_req *r = list->r;
    for (unsigned i = 0; i < list->view->n; i++) {
        const struct reg_server *s = &list->view->servers[i];
        /* Of one without a name nothing is known yet. */
        if (s->name[0] == '\0' || reg_server_replaced(list->view, s)) {
            continue;
        }
        if (!members_is_visible(r, slice_str(s->name))) {
            continue;
        }
        if (s->status == REG_SERVER_LEFT &&
            reg_node_is_client_agent(r->reader, slice_str(s->name))) {
            continue; /* its host runs a client agent now */
        }
        const struct member_object m = member(r, s, s->name, s->serf_port, false);
        members_add(list, &m);
    }
}

static void members_add_wan_servers(struct member_list *list)
{
    struct api_req *r = list->r;
    unsigned count;
    const struct reg_wan_member *members = wan_members(r, &count);
    for (unsigned i = 0; i < count; i++) {
        const struct reg_wan_server *wan = &members[i].server;
        struct reg_server s = {.port = wan->port,
                               .status = members[i].alive ? REG_SERVER_ALIVE : REG_SERVER_FAILED};
        char name[WAN_NAME_SIZE];
        memcpy(s.node_id, wan->node_id, sizeof s.node_id);
        memcpy(s.host, wan->host, sizeof s.host);
        memcpy(s.datacenter, wan->datacenter, sizeof s.datacenter);
        memcpy(s.version, wan->version, sizeof s.version);
        for (unsigned k = 0; k < list->view->n; k++) {
            s.expect = strcmp(list->view->servers[k].node_id, s.node_id) == 0
                           ? list->view->servers[k].expect
                           : s.expect;
        }
        if (members_is_visible(r, slice_str(wan->name))) {
            const struct member_object m = member(r, &s, wan_name(wan, name), wan->serf_port, true);
            members_add(list, &m);
        }
    }
}

/* Returns the tags of a Consul client agent, sorted by name. */
static struct reg_list members_client_tags(struct member_list *list, const struct reg_member *agent)
{
    const struct api_server *server = list->r->server;
    struct reg_list_builder lb;
    buf_reset(list->text);
    buf_reset(list->tags);
    reg_list_begin(&lb, list->tags);
    buf_printf(list->text, "%.*s:%.8s", SLICE_ARGS(agent->settings.version), server->revision);
    reg_list_add(&lb, SLICE_LIT("build"));
    reg_list_add(&lb, buf_slice(list->text));
    add_tag(&lb, "dc", server->datacenter);
    reg_list_add(&lb, SLICE_LIT("id"));
    reg_list_add(&lb, agent->id);
    if (agent->settings.reconnect_timeout_ms != 0) {
        const uint64_t timeout_ms =
            MIN(agent->settings.reconnect_timeout_ms, (uint64_t)INT64_MAX / 1000000);
        buf_reset(list->text);
        duration_format(list->text, (int64_t)timeout_ms * 1000000);
        reg_list_add(&lb, SLICE_LIT("rc_tm"));
        reg_list_add(&lb, buf_slice(list->text));
    }
    add_tag(&lb, "role", "node");
    if (agent->settings.release.len > 0) {
        reg_list_add(&lb, SLICE_LIT("rollcall"));
        reg_list_add(&lb, agent->settings.release);
    }
    add_tag(&lb, "segment", "");
    add_tag(&lb, "vsn", "2");
    add_tag(&lb, "vsn_max", "3");
    add_tag(&lb, "vsn_min", "2");
    return reg_list_end(&lb);
}

static void members_add_client(struct member_list *list, const struct reg_member *agent)
{
    const struct member_object m = {.name = agent->name,
                                    .address = agent->address,
                                    .port = agent->settings.port,
                                    .tags = members_client_tags(list, agent),
                                    .status = (int32_t)agent->status,
                                    .protocol = {1, 5, 2},
                                    .delegate = {2, 5, 4}};
    members_add(list, &m);
}

void render_client_member(struct json *j, struct api_req *r, const struct reg_member *m)
{
    struct member_list list = {.r = r, .text = api_buf(r), .tags = api_buf(r), .json = j};
    members_add_client(&list, m);
}

static void members_add_left_client(void *arg, const struct reg_member *agent)
{
    struct member_list *list = arg;
    struct api_req *r = list->r;
    if (members_is_visible(r, agent->name) && !reg_node_is_client_agent(r->reader, agent->name) &&
        !reg_node_is_server(r->reader, agent->name)) {
        members_add_client(list, agent);
    }
}

static void members_add_clients(struct member_list *list)
{
    struct api_req *r = list->r;
    struct reg_iter nodes;
    struct reg_node node;
    struct reg_member agent;
    reg_nodes(r->reader, &nodes);
    while (reg_nodes_next(&nodes, &node)) {
        if (reg_member_read(r->reader, &node, &agent)) {
            members_add_client(list, &agent);
        }
    }
    reg_iter_end(&nodes);
    r->server->members->each_left(r->server->members, members_add_left_client, list);
}

/* A client agent without a server knows only itself, and the servers that it cannot reach. */
static void members_add_known(struct member_list *list)
{
    struct api_req *r = list->r;
    const struct api_server *own = r->server;
    for (unsigned i = 0; i < list->view->n; i++) {
        struct reg_server s = list->view->servers[i];
        s.status = REG_SERVER_FAILED;
        (void)snprintf(s.datacenter, sizeof s.datacenter, "%s", own->datacenter); /* it fits */
        if (members_is_visible(r, slice_str(s.name))) {
            const struct member_object m = member(r, &s, s.name, own->serf_lan_port, false);
            members_add(list, &m);
        }
    }
    struct reg_node node;
    if (reg_node_find(r->reader, slice_str(own->node), &node)) {
        const struct reg_member_settings settings = {.port = own->serf_lan_port,
                                                     .version = slice_str(own->version),
                                                     .release = slice_str(own->release)};
        members_add_client(list, &(struct reg_member){.name = node.name,
                                                      .id = node.id,
                                                      .address = node.address,
                                                      .settings = settings,
                                                      .status = REG_SERVER_ALIVE});
    }
}

static void members_render(struct api_req *r, struct buf *out)
{
    struct member_list *list = r->user;
    struct reg_members *members = r->server->members;
    struct json json = json_to(out);
    list->json = &json;
    json_arr(&json);
    if (r->server->client != NULL) {
        members_add_known(list);
    } else {
        (list->wan ? members_add_wan_servers : members_add_servers)(list);
    }
    if (!list->wan && members != NULL &&
        (members->in_use(members) || reg_restored_index(r->reader) != 0)) {
        members_add_clients(list);
    }
    json_arr_end(&json);
    list->json = NULL;
}

void agent_members(struct api_req *r)
{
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
    struct member_list *list = api_alloc(r, sizeof *list);
    *list = (struct member_list){.r = r,
                                 .view = handler_cluster(r),
                                 .filter = f,
                                 .wan = is_wan,
                                 .text = api_buf(r),
                                 .tags = api_buf(r)};
    r->user = list;
    api_reply_render(r, members_render);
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

struct client_removal {
    struct reg_leader_call call;
    struct api_req *r;
    bool found; /* the name belongs to a client agent, also to one that has left */
};

static void members_match_left_client(void *arg, const struct reg_member *agent)
{
    struct client_removal *removal = arg;
    removal->found = removal->found || slice_ieq(agent->name, removal->r->tail);
}

static void on_leader_responded(struct reg_reply *reply)
{
    api_resume(container_of(reply, struct client_removal, call.reply)->r);
}

static void on_client_removed(struct api_req *r)
{
    struct client_removal *removal = r->user;
    const int status = removal->call.status;
    buf_fini(&removal->call.request);
    buf_fini(&removal->call.response);
    if (status == 0) {
        api_reply_empty(r);
    } else {
        handler_cluster_failed(r, &(struct reg_cluster_req){.code = status});
    }
}

/* Asks the leader to remove a client agent. Returns false if the request names none. */
static bool members_remove_client(struct api_req *r)
{
    struct reg_members *members = r->server->members;
    if (members == NULL) {
        return false;
    }
    struct client_removal *removal = api_alloc(r, sizeof *removal);
    removal->r = r;
    members->each_left(members, members_match_left_client, removal);
    reg_read_begin(r->reader);
    removal->found = reg_node_is_client_agent(r->reader, r->tail) ||
                     (removal->found && !reg_node_is_server(r->reader, r->tail));
    reg_read_end(r->reader);
    if (!removal->found) {
        return false;
    }
    r->user = removal;
    removal->call.reply = (struct reg_reply){.to = api_reply_queue(r), .done = on_leader_responded};
    list_init(&removal->call.reply.link);
    api_suspend(r, on_client_removed);
    const int rc = members->force_leave(members, &removal->call, r->tail, api_flag(r, "prune"));
    if (rc != 0) {
        removal->call.status = rc;
        api_resume(r);
    }
    return true;
}

/* Returns the server that the request names as "node.datacenter", or NULL. */
static const struct reg_wan_server *members_find_wan_server(struct api_req *r)
{
    unsigned count;
    const struct reg_wan_member *members = wan_members(r, &count);
    for (unsigned i = 0; i < count; i++) {
        char name[WAN_NAME_SIZE];
        if (slice_ieq(r->tail, slice_str(wan_name(&members[i].server, name)))) {
            return &members[i].server;
        }
    }
    return NULL;
}

/* As in Consul, a request that names this server changes nothing, a WAN name needs no ?wan, and a
 * WAN operation never changes the Raft configuration. */
void agent_force_leave(struct api_req *r)
{
    const struct reg_wan_server *server = members_find_wan_server(r);
    const bool is_wan = api_flag(r, "wan");
    if (server != NULL && strcmp(server->datacenter, r->server->datacenter) != 0) {
        const struct reg_cluster_req q = {
            .op = REG_CLUSTER_FORCE_LEAVE, .target = r->tail, .wan = true};
        api_cluster(r, &q, on_left);
    } else if (is_wan && server != NULL) {
        api_reply_error(r, 500,
                        "The server %s belongs to this datacenter, and leaves the WAN pool only "
                        "with its cluster; to remove it from both, run `rollcall force-leave %s` "
                        "without -wan",
                        server->name, server->name);
    } else if (!is_wan && slice_ieq(r->tail, slice_str(r->server->node))) {
        api_reply_empty(r);
    } else if (is_wan || r->server->cluster == NULL) {
        reply_no_node(r);
    } else if (!members_remove_client(r)) {
        const struct reg_cluster_req q = {
            .op = REG_CLUSTER_FORCE_LEAVE, .target = r->tail, .prune = api_flag(r, "prune")};
        api_cluster(r, &q, on_left);
    }
}
