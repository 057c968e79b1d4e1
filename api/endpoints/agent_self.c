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

/* A DNS domain without its final dot; "" for none. */
static void domain(struct json *j, const char *key, const char *value)
{
    struct slice s = slice_str(value);
    s.len -= s.len > 0 && s.p[s.len - 1] == '.' ? 1 : 0;
    json_key(j, key);
    json_str(j, s);
}

static void decimal_str(struct json *j, const char *key, uint64_t value)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%llu", (unsigned long long)value);
    json_put_cstr(j, key, text);
}

static void config(struct json *j, const struct api_server *s)
{
    json_emit(j, "Config:{Datacenter:?,PrimaryDatacenter:?,NodeName:?,NodeID:?,BindAddr:?",
              J(s->datacenter),
              J(s->primary_datacenter != NULL ? s->primary_datacenter : s->datacenter), J(s->node),
              J(s->node_id), J(s->bind));
    json_emit(j, "BuildDate:?,Revision:?,Server:?,Version:?}", J(s->build_date), J(s->revision),
              J_BOOL(s->client == NULL), J(s->version));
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
    json_emit(j, "DebugConfig:{ACLTokens:{EnablePersistence:?},ACLsEnabled:?,AdvertiseAddrLAN:?",
              J_BOOL(s->acl != NULL && acl_own_persists(s->acl)), J_BOOL(r->acl != NULL), J(s->address));
    /* Consul turns bootstrap_expect = 1 into bootstrap = true. */
    const unsigned expect = self != NULL ? self->expect : 0;
    json_emit(j, "BindAddr:?,Bootstrap:?,BootstrapExpect:?", J(s->bind), J_BOOL(expect == 1),
              J(expect > 1 ? expect : 0));
    json_emit(j, "BuildDate:?,CheckOutputMaxSize:?,ClientAddrs:[", J(s->build_date),
              J(s->output_max));
    for (size_t i = 0; i < API_CLIENT_ADDRS_MAX && s->client_addrs[i] != NULL; i++) {
        json_cstr(j, s->client_addrs[i]);
    }
    json_emit(j, "],ConnectEnabled:false,DNSAddrs:[");
    add_endpoint(j, "tcp", s->address, s->dns_port);
    add_endpoint(j, "udp", s->address, s->dns_port);
    json_arr_end(j);
    domain(j, "DNSAltDomain", s->alt_domain);
    domain(j, "DNSDomain", s->domain);
    json_emit(j, "DNSPort:?,Datacenter:?,EnableDebug:false,EnableLocalScriptChecks:?",
              J(s->dns_port), J(s->datacenter), J_BOOL(s->scripts_local));
    json_emit(j, "EnableRemoteScriptChecks:?,GRPCPort:-1,GRPCTLSPort:-1,HTTPPort:?",
              J_BOOL(s->scripts_remote), J(s->http_port));
    json_emit(j, "KVMaxValueSize:?,NodeID:?,NodeName:?", J(s->settings.kv_value_max), J(s->node_id),
              J(s->node));
    json_emit(j, "PrimaryDatacenter:?,Revision:?,SerfAdvertiseAddrLAN:",
              J(s->primary_datacenter != NULL ? s->primary_datacenter : s->datacenter),
              J(s->revision));
    add_endpoint(j, "tcp", s->address, s->serf_lan_port);
    json_emit(j, "SerfPortLAN:?,ServerMode:?,ServerPort:?", J(s->serf_lan_port),
              J_BOOL(s->client == NULL), J(s->server_port));
    /* Above 0: some ask for Prometheus text only then. */
    json_emit(j, "Telemetry:{MetricsPrefix:'consul',PrometheusOpts:{Expiration:'24h0m0s'}}");
    json_emit(j, "Version:?}", J(s->version));
}

/* ---- Stats ---- */

/* The wired sections come pair by pair; a section is written as one object while its pairs follow
 * each other. */
struct stats {
    struct json *j;
    char open[64]; /* the section being written; empty: none */
    const struct reg_cluster_view *cluster; /* NULL on a client agent, whose pairs are complete */
    uint32_t clients, failed_clients;
    unsigned wan_servers, failed_wan_servers, other_datacenters;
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

/* Works like pool_pair(), for the WAN pool. It lists no servers that have left. */
static bool wan_pool_pair(struct stats *s, const char *section, const char *key)
{
    const bool is_pool = strcmp(section, "serf_wan") == 0;
    if (is_pool && strcmp(key, "members") == 0) {
        decimal_str(s->j, key, s->wan_servers);
    } else if (is_pool && strcmp(key, "failed") == 0) {
        decimal_str(s->j, key, s->failed_wan_servers);
    } else if (is_pool && strcmp(key, "left") == 0) {
        decimal_str(s->j, key, 0);
    } else if (strcmp(section, "consul") == 0 && strcmp(key, "known_datacenters") == 0) {
        decimal_str(s->j, key, 1 + (uint64_t)s->other_datacenters);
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
    if (!pool_pair(s, section, key) && !wan_pool_pair(s, section, key)) {
        json_put_cstr(s->j, key, value);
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
    json_emit(j, "Stats:{agent:{");
    decimal_str(j, "check_monitors", n.scripts);
    decimal_str(j, "check_ttls", n.ttls);
    decimal_str(j, "checks", n.checks);
    decimal_str(j, "services", n.services);
    json_obj_end(j);
    struct stats s = {.j = j, .open = "", .cluster = r->server->client == NULL ? v : NULL};
    if (r->server->members != NULL) {
        r->server->members->count(r->server->members, &s.clients, &s.failed_clients);
    }
    if (s.cluster != NULL) {
        const struct reg_wan_member *members = wan_members(r, &s.wan_servers);
        for (unsigned i = 0; i < s.wan_servers; i++) {
            s.failed_wan_servers += !members[i].alive;
        }
        (void)wan_datacenters(r, &s.other_datacenters); /* only their number is needed */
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
    json_emit(&j, "{SHA:?,BuildDate:?,HumanVersion:?,FIPS:''}", J(r->server->revision),
              J(r->server->build_date), J(r->server->version));
    api_reply_json(r, buf_slice(b));
}
