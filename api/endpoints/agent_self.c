/* What this server says about itself. `DebugConfig` holds the settings that clients are known to
 * read; sections of `Stats` come from whoever wired the server, "agent" from the store. */
#include <stdio.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/json/render.h"
#include "base/text/json.h"
#include "registry/acl/acl_config.h"
#include "registry/catalog/maintenance.h"
#include "registry/query/members.h"

static void str(struct json *j, const char *key, const char *value)
{
    json_key(j, key);
    json_cstr(j, value);
}

/* A DNS domain without its final dot; "" for none. */
static void domain(struct json *j, const char *key, const char *value)
{
    struct slice s = slice_str(value);
    s.len -= s.len > 0 && s.p[s.len - 1] == '.' ? 1 : 0;
    json_key(j, key);
    json_str(j, s);
}

static void number(struct json *j, const char *key, int64_t value)
{
    json_key(j, key);
    json_i64(j, value);
}

static void boolean(struct json *j, const char *key, bool value)
{
    json_key(j, key);
    json_bool(j, value);
}

static void decimal_str(struct json *j, const char *key, uint64_t value)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%llu", (unsigned long long)value);
    str(j, key, text);
}

static void config(struct json *j, const struct api_server *s)
{
    json_key(j, "Config");
    json_obj(j);
    str(j, "Datacenter", s->datacenter);
    str(j, "PrimaryDatacenter",
        s->primary_datacenter != NULL ? s->primary_datacenter : s->datacenter);
    str(j, "NodeName", s->node);
    str(j, "NodeID", s->node_id);
    str(j, "BindAddr", s->bind);
    str(j, "BuildDate", s->build_date);
    str(j, "Revision", s->revision);
    boolean(j, "Server", s->client == NULL);
    str(j, "Version", s->version);
    json_obj_end(j);
}

static void add_endpoint(struct json *j, const char *scheme, const char *address, unsigned port)
{
    char text[192];
    bool v6 = define_address_family(slice_str(address)) == 6;
    (void)snprintf(text, sizeof text, "%s://%s%s%s:%u", scheme, v6 ? "[" : "", address,
                   v6 ? "]" : "", port);
    json_cstr(j, text);
}

static void debug_config(struct json *j, const struct api_req *r, const struct reg_cluster_view *v)
{
    const struct api_server *s = r->server;
    const struct reg_server *self = handler_self(v);
    json_key(j, "DebugConfig");
    json_obj(j);
    json_key(j, "ACLTokens");
    json_obj(j);
    boolean(j, "EnablePersistence", r->server->acl != NULL && r->server->acl->keep != NULL);
    json_obj_end(j);
    boolean(j, "ACLsEnabled", r->acl != NULL);
    str(j, "AdvertiseAddrLAN", s->address);
    str(j, "BindAddr", s->bind);
    boolean(j, "Bootstrap", self != NULL && self->expect == 1);
    str(j, "BuildDate", s->build_date);
    number(j, "CheckOutputMaxSize", s->output_max);
    json_key(j, "ClientAddrs");
    json_arr(j);
    for (size_t i = 0; i < API_CLIENT_ADDRS_MAX && s->client_addrs[i] != NULL; i++) {
        json_cstr(j, s->client_addrs[i]);
    }
    json_arr_end(j);
    boolean(j, "ConnectEnabled", false);
    json_key(j, "DNSAddrs");
    json_arr(j);
    add_endpoint(j, "tcp", s->address, s->dns_port);
    add_endpoint(j, "udp", s->address, s->dns_port);
    json_arr_end(j);
    domain(j, "DNSAltDomain", s->alt_domain);
    domain(j, "DNSDomain", s->domain);
    number(j, "DNSPort", s->dns_port);
    str(j, "Datacenter", s->datacenter);
    boolean(j, "EnableDebug", false);
    boolean(j, "EnableLocalScriptChecks", s->scripts_local);
    boolean(j, "EnableRemoteScriptChecks", s->scripts_remote);
    number(j, "GRPCPort", -1);
    number(j, "GRPCTLSPort", -1);
    number(j, "HTTPPort", s->http_port);
    json_key(j, "KVMaxValueSize");
    json_u64(j, s->kv_value_max);
    str(j, "NodeID", s->node_id);
    str(j, "NodeName", s->node);
    str(j, "PrimaryDatacenter",
        s->primary_datacenter != NULL ? s->primary_datacenter : s->datacenter);
    str(j, "Revision", s->revision);
    json_key(j, "SerfAdvertiseAddrLAN");
    add_endpoint(j, "tcp", s->address, s->serf_lan_port);
    number(j, "SerfPortLAN", s->serf_lan_port);
    boolean(j, "ServerMode", s->client == NULL);
    number(j, "ServerPort", s->server_port);
    json_key(j, "Telemetry");
    /* Above 0: some ask for Prometheus text only then. */
    json_raw(j, SLICE_LIT("{\"PrometheusOpts\":{\"Expiration\":\"24h0m0s\"}}"));
    str(j, "Version", s->version);
    json_obj_end(j);
}

/* ---- Stats ---- */

/* The wired sections come pair by pair; a section is written as one object while its pairs follow
 * each other. */
struct stats {
    struct json *j;
    char open[64]; /* the section being written; empty: none */
    const struct reg_cluster_view *cluster; /* NULL on a client agent, whose pairs are complete */
    uint32_t clients, failed_clients;
};

static unsigned count_status(const struct reg_cluster_view *v, enum reg_server_status status)
{
    unsigned n = 0;
    for (unsigned i = 0; i < v->n; i++) {
        n += v->servers[i].status == status ? 1 : 0;
    }
    return n;
}

/* A pair of the pool, whose numbers are known here. False: it is not about the members. */
static bool pool_pair(struct stats *s, const char *section, const char *key)
{
    const struct reg_cluster_view *v = s->cluster;
    if (v == NULL || strcmp(section, "serf_lan") != 0) {
        return false;
    }
    if (strcmp(key, "members") == 0) {
        decimal_str(s->j, key, (uint64_t)v->n + s->clients);
    } else if (strcmp(key, "failed") == 0) {
        decimal_str(s->j, key, (uint64_t)count_status(v, REG_SERVER_FAILED) + s->failed_clients);
    } else if (strcmp(key, "left") == 0) {
        decimal_str(s->j, key, count_status(v, REG_SERVER_LEFT));
    } else {
        return false;
    }
    return true;
}

static void stats_pair(void *to, const char *section, const char *key, const char *value)
{
    struct stats *s = to;
    if (strcmp(s->open, section) != 0) {
        if (s->open[0] != '\0') {
            json_obj_end(s->j);
        }
        (void)snprintf(s->open, sizeof s->open, "%s", section);
        json_key(s->j, section);
        json_obj(s->j);
    }
    if (!pool_pair(s, section, key)) {
        str(s->j, key, value);
    }
}

struct counts {
    uint64_t services, checks, scripts, ttls;
};

/* The services and checks of this agent. */
static void agent_counts(struct api_req *r, struct counts *n)
{
    struct reg_iter it;
    struct reg_service s;
    struct reg_check c;
    *n = (struct counts){0};
    (void)reg_read_as(r->reader, NULL); /* as in Consul, agent:read includes these totals */
    reg_node_services(r->reader, &it, handler_node(r));
    while (reg_node_services_next(&it, &s)) {
        n->services += reg_origin_is_agent(s.origin) ? 1 : 0;
    }
    reg_iter_end(&it);
    reg_node_checks(r->reader, &it, handler_node(r));
    while (reg_checks_next(&it, &c)) {
        const bool own = reg_check_is_local(r->reader, &c);
        n->checks += own ? 1 : 0;
        n->scripts += own && c.probe.kind == REG_PROBE_SCRIPT ? 1 : 0;
        n->ttls += own && c.probe.kind == REG_PROBE_TTL ? 1 : 0;
    }
    reg_iter_end(&it);
}

static void stats(struct json *j, struct api_req *r, const struct reg_cluster_view *v)
{
    struct counts n;
    agent_counts(r, &n);
    json_key(j, "Stats");
    json_obj(j);
    json_key(j, "agent");
    json_obj(j);
    decimal_str(j, "check_monitors", n.scripts);
    decimal_str(j, "check_ttls", n.ttls);
    decimal_str(j, "checks", n.checks);
    decimal_str(j, "services", n.services);
    json_obj_end(j);
    struct stats s = {.j = j, .open = "", .cluster = r->server->client == NULL ? v : NULL};
    if (r->server->members != NULL) {
        r->server->members->count(r->server->members, &s.clients, &s.failed_clients);
    }
    if (r->server->stats != NULL) {
        r->server->stats(r->server->arg, stats_pair, &s);
    }
    if (s.open[0] != '\0') {
        json_obj_end(j);
    }
    json_obj_end(j);
}

static void meta(struct json *j, struct api_req *r)
{
    struct reg_node n;
    bool found = reg_node_find(r->reader, handler_node(r), &n);
    json_key(j, "Meta");
    render_map(j, found ? n.meta : (struct reg_list){{NULL, 0}});
}

static void self_client_member(struct json *j, struct api_req *r)
{
    const struct api_server *s = r->server;
    struct reg_node node;
    const bool found = reg_node_find(r->reader, slice_str(s->node), &node);
    const struct reg_member member = {
        .name = slice_str(s->node),
        .id = slice_str(s->node_id),
        .address = found ? node.address : slice_str(s->address), /* it can change */
        .settings = {.port = s->serf_lan_port,
                     .version = slice_str(s->version),
                     .release = slice_str(s->release)},
        .status = REG_SERVER_ALIVE};
    render_client_member(j, r, &member);
}

static void self_member(struct json *j, struct api_req *r, const struct reg_cluster_view *v)
{
    const struct reg_server *self = handler_self(v);
    json_key(j, "Member");
    if (r->server->client != NULL) {
        self_client_member(j, r);
    } else if (self == NULL) {
        json_nil(j); /* the view is still empty */
    } else {
        render_member(j, r, self);
    }
}

/* The agent's services and checks are counted, and there may be many. */
static void render_self(struct api_req *r, struct buf *out)
{
    const struct reg_cluster_view *v = handler_cluster(r);
    struct json j = json_to(out);
    json_obj(&j);
    config(&j, r->server);
    debug_config(&j, r, v);
    /* The coordinate of a node that has measured no other (Vivaldi's start). */
    json_key(&j, "Coord");
    json_raw(&j, SLICE_LIT("{\"Vec\":[0,0,0,0,0,0,0,0],\"Error\":1.5,\"Adjustment\":0,"
                           "\"Height\":0.00001}"));
    self_member(&j, r, v);
    stats(&j, r, v);
    meta(&j, r);
    json_obj_end(&j);
}

void agent_self(struct api_req *r)
{
    api_reply_render(r, render_self);
}

void agent_version(struct api_req *r)
{
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    json_obj(&j);
    str(&j, "SHA", r->server->revision);
    str(&j, "BuildDate", r->server->build_date);
    str(&j, "HumanVersion", r->server->version);
    str(&j, "FIPS", "");
    json_obj_end(&j);
    api_reply_json(r, buf_slice(b));
}
