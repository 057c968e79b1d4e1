/* One query:
 *
 *     dns_query_parse() ─► dns_cache_find() ─────────────────────────► dns_answer_render()
 *                                └─ not there ─► dns_ask_parse() ─► dns_lookup() ─┘
 *                                                     └─ not ours ─► a recursor, or REFUSED
 *
 * The cache comes before the name is parsed: a name in it was in our zone when it came in, and the
 * names of the zone do not change. */
#include "dns/respond.h"

#include <assert.h>
#include <limits.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/net/ip.h"
#include "dns/preview.h"
#include "dns/recursors.h"
#include "dns/text.h"
#include "registry/cache/zone_subnets.h"
#include "registry/feature.h"
#include "registry/federation.h"
#include "registry/lookups/demand.h"
#include "registry/port.h"
#include "registry/prepared/prepared.h"
#include "registry/query/visibility.h"
#include "registry/zones/zone.h"

static unsigned respond_metric(enum metric_kind kind,
                               const char *name,
                               const char *node,
                               const char *help)
{
    return metrics_declare(&(struct metric_spec){
        .kind = kind, .name = name, .help = help, .labels = {{"node", node}}});
}

static void respond_metrics_declare(struct dns_responder *responder, const char *node)
{
    responder->metric_domain =
        respond_metric(METRIC_SUMMARY, "consul.dns.domain_query", node,
                       "Time to respond to a DNS query other than PTR, in milliseconds.");
    responder->metric_ptr = respond_metric(METRIC_SUMMARY, "consul.dns.ptr_query", node,
                                           "Time to respond to a PTR query, in milliseconds.");
    responder->metric_relayed = respond_metric(METRIC_COUNTER, "rollcall.dns.relayed", node,
                                               "Queries forwarded to recursors.");
    responder->metric_shed =
        respond_metric(METRIC_COUNTER, "rollcall.dns.shed", node,
                       "Queries shed under load: dropped after waiting too long, or refused "
                       "because the response was too expensive to compute.");
    responder->metric_limited = respond_metric(METRIC_COUNTER, "rollcall.dns.limited", node,
                                               "Rate-limited UDP queries that received a truncated "
                                               "response, so that the client retries over TCP.");
}

int dns_responder_init(struct dns_responder *responder,
                       struct reg_reader *rd,
                       const struct dns_options *options,
                       uint64_t seed,
                       struct errmsg *e)
{
    *responder = (struct dns_responder){.rd = rd, .seed = seed};
    int rc = dns_zone_init(&responder->zone, options, e);
    if (rc != 0) {
        return rc;
    }
    responder->cache = dns_cache_new(rd, options->cache_bytes);
    if (!dns_rights_init(&responder->rights, rd, options->acl) || responder->cache == NULL) {
        dns_cache_free(responder->cache);
        dns_rights_fini(&responder->rights);
        return err_set(e, E_NOMEM, "dns: out of memory");
    }
    responder->hosts = dns_hosts_new();
    if (responder->hosts == NULL) {
        dns_cache_free(responder->cache);
        dns_rights_fini(&responder->rights);
        return err_set(e, E_NOMEM, "dns: out of memory");
    }
    if (options->cache_budget != NULL) {
        dns_cache_use_budget(responder->cache, options->cache_budget);
    }
    responder->rights.cache = options->client != NULL ? rd : NULL;
    respond_metrics_declare(responder, options->node);
    dns_plan_builder_init(&responder->builder);
    responder->renderer.zone = &responder->zone;
    responder->renderer.hosts = responder->hosts;
    rng_seed(&responder->renderer.rng, seed);
    return 0;
}

void dns_responder_change(struct dns_responder *responder, const struct dns_options *options)
{
    dns_zone_change(&responder->zone, options);
    responder->changed = true;
}

void dns_responder_fini(struct dns_responder *responder)
{
    dns_last_responses_fini(&responder->last_responses);
    assert(owner_is_here(&responder->owner));
    dns_plan_builder_fini(&responder->builder);
    buf_fini(&responder->scope);
    dns_cache_free(responder->cache);
    dns_hosts_free(responder->hosts);
    dns_rights_fini(&responder->rights);
}

static bool respond_store_is_too_stale(const struct dns_options *options)
{
    struct reg_read_barrier *barrier = options->read_barrier;
    return dns_limits_stale(&options->settings) && barrier != NULL &&
           !barrier->open(barrier, false) &&
           barrier->freshness(barrier).age_ms >= dns_max_stale_ms(&options->settings);
}

void dns_responder_sync(struct dns_responder *responder)
{
    if (!responder->owned) { /* the thread that made it may not be the one that runs its loop */
        owner_take(&responder->owner);
        responder->owned = true;
    }
    assert(owner_is_here(&responder->owner));
    /* The age is read first, so that the reader sees at least the state that it describes. */
    responder->too_stale = respond_store_is_too_stale(&responder->zone.options);
    reg_reader_sync(responder->rd);
    if (dns_rights_renew(&responder->rights) || responder->changed) {
        responder->changed = false;
        dns_cache_clear(responder->cache);
    }
}

void dns_responder_shed(struct dns_responder *responder)
{
    responder->stats.queries++;
    responder->stats.shed++;
    metrics_count(responder->metric_shed, 1);
}

/* Tell of an answer that is an error, or truncated. */
static void respond_log_answer(const struct dns_request *request,
                               const struct dns_query *query,
                               const uint8_t *answer)
{
    if (!log_enabled(LOG_LEVEL_DEBUG)) {
        return;
    }
    const enum dns_rcode rcode = dns_reply_rcode(answer);
    const struct dns_text_question text =
        dns_text_question(query->name, query->name_len, query->type);
    const struct dns_text_address from = dns_text_address(request->from);
    if (rcode != DNS_RCODE_NOERROR && rcode != DNS_RCODE_NXDOMAIN) {
        log_debug("dns", "Query refused: name=%s type=%s from=%s rcode=%s", text.name, text.type,
                  from.text, dns_text_rcode(rcode));
    } else if ((answer[2] & DNS_FLAG_TC >> 8) != 0) {
        log_debug("dns", "Response truncated: name=%s type=%s from=%s", text.name, text.type,
                  from.text);
    }
}

static enum dns_outcome respond_relayed(struct dns_responder *responder)
{
    responder->stats.relayed++;
    metrics_count(responder->metric_relayed, 1);
    return DNS_RELAYED;
}

/* The query itself goes to a recursor. */
static enum dns_outcome respond_relay_query(struct dns_responder *responder)
{
    responder->upstream = (struct dns_upstream){.host = false};
    return respond_relayed(responder);
}

/* The answer is a CNAME out of our zone: the name that it leads to goes to a recursor. */
static enum dns_outcome respond_relay_host(struct dns_responder *responder)
{
    const struct dns_renderer *rn = &responder->renderer;
    responder->upstream =
        (struct dns_upstream){.host = true, .type = rn->wanted_type, .name_len = rn->wanted_len};
    responder->upstream.split_group = rn->split_group;
    memcpy(responder->upstream.name, rn->wanted, rn->wanted_len);
    return respond_relayed(responder);
}

/* Note the client's address for answers that depend on it. A resolver may say for whom it asks (RFC
 * 7871 6); that counts before its own address. */
static void respond_set_from(struct dns_ask *ask,
                             const struct dns_query *query,
                             const struct sockaddr_storage *from)
{
    ask->from_len = 0;
    if (query->ecs_len != 0) {
        memset(ask->from, 0, sizeof(ask->from));
        memcpy(ask->from, query->ecs + 4, query->ecs_len - 4u);
        ask->from_len = query->ecs[1] == 1 ? 4 : 16;
    } else if (from != NULL) {
        const struct ip ip = ip_unmap(sockaddr_ip(from));
        memcpy(ask->from, ip.bytes, ip.len);
        ask->from_len = ip.len;
    }
}

/* Returns the zone ID of the first @bits of the address @ip, which has @size bytes. */
static uint16_t respond_find_zone(const struct zone_map *map,
                                  const uint8_t *ip,
                                  size_t size,
                                  unsigned bits)
{
    uint8_t address[ZONE_ADDRESS_SIZE] = {[10] = 0xff, [11] = 0xff};
    memcpy(address + ZONE_ADDRESS_SIZE - size, ip, size);
    return zone_subnets_find(map, address, size == 4 ? ZONE_IPV4_OFFSET_BITS + bits : bits);
}

/* Sets the client's availability zone: that of its EDNS client subnet, else of the source address,
 * else of this agent. A client subnet of length 0 withholds the address (RFC 7871 7.1.2). */
static void respond_set_zone(struct dns_responder *responder,
                             const struct dns_query *query,
                             const struct sockaddr_storage *from)
{
    const struct zone_map *map = &responder->zone.options.caller_zones;
    uint16_t id = ZONE_ID_AGENT;
    if (zone_subnets_apply(map)) {
        uint8_t ip[ZONE_ADDRESS_SIZE] = {0};
        if (query->ecs_len != 0 && query->ecs[2] != 0) {
            memcpy(ip, query->ecs + 4, query->ecs_len - 4u);
            id = respond_find_zone(map, ip, query->ecs[1] == 1 ? 4 : 16, query->ecs[2]);
        }
        if (id == ZONE_ID_AGENT && from != NULL) {
            const struct ip client = ip_unmap(sockaddr_ip(from));
            memcpy(ip, client.bytes, client.len);
            id = respond_find_zone(map, ip, client.len, client.len * 8u);
        }
        responder->ask.zone_key = (uint16_t)(id + 1);
    }
    responder->ask.caller_zone = zone_subnets_name(map, id);
}

/* A forwarded query has these fields after its last record. Each is optional:
 *
 *     "conf=" | u32 length | the settings of a client agent | "zone=" | the caller's zone */
#define SETTINGS_MARK SLICE_LIT("conf=")
#define ZONE_MARK SLICE_LIT("zone=")

struct respond_trailer {
    struct slice settings; /* empty: those of this server apply */
    struct slice zone;     /* with its mark */
};

static struct respond_trailer respond_read_trailer(const struct dns_request *request,
                                                   const struct dns_query *query)
{
    if (request->tunnel == NULL) {
        return (struct respond_trailer){0};
    }
    const struct slice rest =
        slice_of((const char *)request->msg + query->len, request->n - query->len);
    if (!slice_starts(rest, SETTINGS_MARK)) {
        return (struct respond_trailer){request->settings, rest};
    }
    struct rd in = rd_of(slice_from(rest, SETTINGS_MARK.len));
    const struct slice settings = rd_bytes(&in);
    return (struct respond_trailer){settings, rd_raw(&in, rd_left(&in))};
}

/* Appends the settings for a query that this agent has received from its client. */
static void respond_put_own_settings(const struct dns_responder *responder,
                                     const struct dns_query *query,
                                     struct buf *out)
{
    struct buf settings = BUF_INIT;
    dns_caller_settings_encode(&settings, &responder->zone, query);
    buf_add_slice(out, SETTINGS_MARK);
    buf_put_bytes(out, buf_slice(&settings));
    out->failed |= !buf_ok(&settings);
    buf_fini(&settings);
}

void dns_respond_forwarded(struct dns_responder *responder,
                           const struct dns_request *request,
                           struct buf *out,
                           struct buf *settings)
{
    struct dns_query query;
    if (dns_query_parse(request->msg, request->n, &query) != DNS_VERDICT_ANSWER) {
        out->failed = true; /* unreachable: the query was parsed before */
        return;
    }
    const struct respond_trailer received = respond_read_trailer(request, &query);
    buf_add(out, request->msg, query.len);
    if (settings != NULL && received.settings.len > 0) {
        buf_add_slice(settings, received.settings);
    } else if (settings != NULL) {
        dns_caller_settings_encode(settings, &responder->zone, &query);
    } else {
        respond_put_own_settings(responder, &query, out);
    }
    if (request->tunnel != NULL) {
        buf_add_slice(out, received.zone);
    } else {
        respond_set_zone(responder, &query, request->from);
        buf_add_slice(out, ZONE_MARK);
        buf_add_slice(out, responder->ask.caller_zone);
    }
}

/* Make the plan for the question in responder->ask, which is parsed. When there is no time for
 * that, take the plan that a change outdated within the last second. NULL: no memory, or no time
 * and no such plan. */
static struct dns_plan *respond_plan_make(struct dns_responder *responder, const struct acl *as)
{
    uint64_t began_ns = clock_mono_ns();
    bool may = dns_planning_may(&responder->planning, began_ns);
    const struct dns_lookup_context context = {
        .zone = responder->renderer.zone,
        .rd = responder->rd,
        .as = as,
        .builder = &responder->builder,
        .instances_max = may ? UINT_MAX : DNS_PLAN_FREE_INSTANCES,
        .outdated = dns_cache_find_outdated(responder->cache, &responder->ask),
        .editable_size_max = dns_cache_plan_size_max(responder->cache),
        .preview = responder->preview,
    };
    struct dns_plan *plan = dns_lookup(&context, &responder->ask, &responder->deps);
    if (may || plan != NULL) { /* otherwise retries could keep the budget exhausted */
        dns_planning_took(&responder->planning, clock_mono_ns() - began_ns);
    }
    if (plan != NULL && responder->preview != NULL) {
        responder->preview->groups = plan->groups;
    }
    if (!responder->deps.by_zone) {
        responder->ask.zone_key = 0; /* all zones share the plan */
    }
    if (responder->deps.by_agent) {
        responder->ask.scope = buf_slice(&responder->scope);
    }
    if (plan != NULL) {
        return dns_cache_put(responder->cache, &responder->ask, plan, &responder->deps);
    }
    if (responder->deps.gap != DNS_GAP_NONE) {
        return NULL;
    }
    plan = dns_cache_find_late(responder->cache, &responder->ask, began_ns);
    if (plan == NULL && !may) {
        responder->stats.shed++;
        metrics_count(responder->metric_shed, 1);
    }
    return plan;
}

/* Returns true if the parsed name belongs to another known datacenter. Only its first server
 * forwards a query. */
static bool respond_is_remote(const struct dns_responder *responder,
                              const struct dns_request *request)
{
    struct reg_federation *federation = responder->zone.options.federation;
    struct reg_datacenter datacenter;
    return responder->ask.datacenter.len > 0 &&
           (request->tunnel == NULL || request->tunnel->node[0] != '\0') &&
           reg_federation_is_used(federation) &&
           federation->find(federation, responder->ask.datacenter, &datacenter);
}

/* Find or make the plan for the question in responder->ask. False: the question is not ours. *@plan
 * may be NULL, as from respond_plan_make(). */
static bool respond_plan_find(struct dns_responder *responder,
                              const struct dns_query *query,
                              const struct sockaddr_storage *from,
                              struct dns_plan **plan)
{
    *plan = dns_cache_find(responder->cache, &responder->ask);
    if (*plan == NULL) {
        respond_set_zone(responder, query, from);
        if (responder->ask.zone_key != 0) {
            *plan = dns_cache_find(responder->cache, &responder->ask);
        }
    }
    if (*plan != NULL) {
        responder->stats.answers_cached++;
    } else {
        dns_ask_parse(&responder->ask, &responder->zone);
        if (responder->ask.kind == DNS_ASK_FOREIGN) {
            return false;
        }
        char token[ACL_SECRET_MAX + 1];
        if (dns_rights_uncached_token(&responder->rights, token).len > 0) {
            responder->deps.gap = DNS_GAP_TOKEN;
            return true;
        }
        respond_set_from(&responder->ask, query, from);
        *plan = respond_plan_make(responder, responder->rights.as);
    }
    if (*plan != NULL && (*plan)->denied && (*plan)->denial.len == 0 &&
        responder->preview == NULL) {
        dns_rights_report_refusal(&responder->rights);
    }
    /* Reverse names: where there are recursors, an address that we do not know is theirs. */
    return *plan == NULL || (*plan)->rcode != DNS_RCODE_REFUSED || (*plan)->denied;
}

/* Sets the caller's zone to that of the client agent's node. @room holds the name. */
static void respond_set_agent_zone(struct dns_responder *responder, char room[DNS_NAME_MAX])
{
    struct reg_node node;
    reg_read_begin(responder->rd);
    if (reg_node_find(responder->rd, slice_str(responder->ask.agent), &node)) {
        const struct slice zone = zone_of_node(&node);
        if (zone.len > 0 && zone.len <= DNS_NAME_MAX) {
            memcpy(room, zone.p, zone.len);
            responder->ask.caller_zone = slice_of(room, zone.len);
        }
    }
    reg_read_end(responder->rd);
}

/* Encodes the inputs of a forwarded query's plan, other than the question. @who may be NULL. */
static void respond_encode_scope(struct buf *scope,
                                 const struct dns_ask *ask,
                                 const struct acl *as,
                                 const struct acl_who *who,
                                 struct slice definition)
{
    /* Agents usually have a token each. They share plans if those can read the whole catalog. */
    const bool reads_all = reg_instances_are_all_visible(as);
    buf_put_u8(scope, reads_all);
    buf_put_u64(scope, reads_all || who == NULL ? 0 : who->view);
    buf_put_u8(scope, ask->translates);
    buf_put_bytes(scope, ask->caller_zone);
    buf_put_u8(scope, ask->definition != NULL);
    if (ask->definition != NULL) {
        unsigned char hash[REG_ACL_HASH]; /* the definition can contain a token */
        acl_secret_hash(SLICE_LIT(""), definition, hash);
        buf_add(scope, hash, sizeof hash);
    }
}

/* Returns the plan of a forwarded query: the one that all agents share, the one for this agent, or
 * the result of respond_plan_make(). */
static struct dns_plan *respond_plan_in_scope(struct dns_responder *responder,
                                              const struct acl *as,
                                              const struct acl_who *who,
                                              struct slice definition)
{
    struct dns_ask *ask = &responder->ask;
    struct buf *scope = &responder->scope;
    buf_reset(scope);
    respond_encode_scope(scope, ask, as, who, definition);
    const bool has_settings = responder->renderer.zone != &responder->zone;
    buf_put_bytes(scope, has_settings ? responder->caller.plan_inputs : slice_of(NULL, 0));
    const size_t shared_size = scope->len;
    buf_put_bytes(scope, slice_str(ask->agent));
    if (!buf_ok(scope)) {
        return NULL;
    }
    ask->scope = buf_slice(scope);
    struct dns_plan *plan = dns_cache_find(responder->cache, ask);
    ask->scope.len = shared_size;
    plan = plan != NULL ? plan : dns_cache_find(responder->cache, ask);
    if (plan == NULL) {
        return respond_plan_make(responder, as);
    }
    responder->stats.answers_cached++;
    return plan;
}

/* Makes the @settings of a forwarded query apply to it. Returns false if they are malformed. */
static bool respond_use_settings(struct dns_responder *responder, struct slice settings)
{
    const struct dns_zone *zone = &responder->caller.zone;
    if (!dns_caller_settings_decode(&responder->caller, &responder->zone, settings)) {
        return false;
    }
    responder->renderer.zone = zone;
    responder->needs_leader = respond_store_is_too_stale(&zone->options);
    if (dns_limits_stale(&zone->options.settings)) {
        reg_reader_sync(responder->rd); /* as in dns_responder_sync() */
    }
    return true;
}

/* As respond_plan_find(), for a query from a client agent or another datacenter. */
static bool respond_plan_for_agent(struct dns_responder *responder,
                                   const struct dns_query *query,
                                   const struct dns_request *request,
                                   struct dns_plan **plan)
{
    const struct respond_trailer trailer = respond_read_trailer(request, query);
    if (trailer.settings.len > 0 && !respond_use_settings(responder, trailer.settings)) {
        return false;
    }
    dns_ask_parse(&responder->ask, responder->renderer.zone);
    if (responder->ask.kind == DNS_ASK_FOREIGN) {
        return false;
    }
    char zone[DNS_NAME_MAX];
    struct acl_who *who;
    responder->ask.agent = request->tunnel->node;
    if (slice_starts(trailer.zone, ZONE_MARK)) {
        responder->ask.caller_zone = slice_from(trailer.zone, ZONE_MARK.len);
    } else {
        respond_set_agent_zone(responder, zone);
    }
    respond_set_from(&responder->ask, query, request->from);
    const struct acl *as = dns_rights_of_agent(&responder->rights, request->token, &who);
    struct reg_prepared definition;
    responder->ask.translates = request->translates && request->tunnel->node[0] == '\0';
    if (request->definition.len > 0 && reg_prepared_decode(request->definition, &definition) == 0) {
        responder->ask.kind = DNS_ASK_QUERY;
        responder->ask.definition = &definition;
    }
    *plan = respond_plan_in_scope(responder, as, who, request->definition);
    responder->ask.definition = NULL;
    acl_who_unref(who);
    responder->ask.caller_zone = slice_of(NULL, 0);
    return true;
}

/* Defers a query for which the cache of a client agent has a gap. */
static enum dns_outcome respond_fill_gap(struct dns_responder *responder)
{
    const struct dns_deps *deps = &responder->deps;
    struct dns_upstream *up = &responder->upstream;
    *up = (struct dns_upstream){.gap = deps->gap,
                                .reverse = responder->ask.kind == DNS_ASK_REVERSE,
                                .prepared = responder->ask.kind == DNS_ASK_QUERY};
    if (deps->gap == DNS_GAP_SERVICE) {
        up->name_len = deps->missing_service.len;
        memcpy(up->name, deps->missing_service.p, up->name_len);
    }
    return DNS_RELAYED;
}

static enum dns_outcome respond_ask_remote(struct dns_responder *responder,
                                           enum dns_remote_kind kind)
{
    struct dns_upstream *up = &responder->upstream;
    const struct dns_ask *ask = &responder->ask;
    const struct slice name = kind == DNS_REMOTE_FAILOVER ? ask->name : ask->datacenter;
    *up = (struct dns_upstream){.remote = kind, .name_len = name.len};
    memcpy(up->name, name.p, name.len);
    return DNS_RELAYED;
}

/* Until this server has caught up it must not say that a name does not exist. */
static bool respond_store_is_filled(const struct dns_responder *responder)
{
    struct reg_read_barrier *read_barrier = responder->zone.options.read_barrier;
    return read_barrier == NULL || read_barrier->filled(read_barrier);
}

/* Returns true if this server has not caught up, or this client agent has not reached a server
 * since its start. A forwarded query gets SERVFAIL instead, for which its agent uses the last
 * response. */
static bool respond_is_not_ready(const struct dns_responder *responder,
                                 const struct dns_request *request)
{
    struct reg_client *client = responder->zone.options.client;
    if (client != NULL) {
        return client->status(client).age_ms == REG_AGE_UNKNOWN_MS;
    }
    return request->tunnel == NULL && !respond_store_is_filled(responder);
}

/* Returns true if acl.down_policy forbids a disconnected client agent to use its DNS token. */
static bool respond_is_denied_while_down(const struct dns_responder *responder)
{
    struct reg_client *client = responder->zone.options.client;
    return responder->zone.options.acl_down_deny && client != NULL &&
           responder->rights.as != NULL && !client->status(client).connected;
}

/* Somebody has asked for the service that @plan is about. */
static void respond_count(struct dns_responder *responder,
                          const struct dns_request *request,
                          const struct dns_plan *plan)
{
    uint8_t address[DEMAND_ADDRESS] = {[10] = 0xff, [11] = 0xff};
    if (plan->cached_service != 0) {
        struct reg_cache_port *cache = responder->zone.options.client->cache;
        cache->used(cache, plan->cached_service);
    }
    if (plan->subject == 0 || request->from == NULL) {
        return;
    }
    const struct ip ip = ip_unmap(sockaddr_ip(request->from));
    memcpy(address + DEMAND_ADDRESS - ip.len, ip.bytes, ip.len);
    demand_count(responder->rd, &(struct demand_read){.subject = plan->subject,
                                                      .address = address,
                                                      .node = responder->zone.options.node,
                                                      .way = DEMAND_DNS,
                                                      .now_s = request->now});
}

enum respond_round {
    ROUND_FIRST, /* may wait for the leader or a recursor */
    ROUND_LATER, /* may wait for a recursor */
    ROUND_LAST   /* may not wait */
};

static enum dns_outcome respond_query(struct dns_responder *responder,
                                      const struct dns_request *request,
                                      const struct dns_query *query,
                                      enum respond_round round,
                                      uint8_t *out,
                                      size_t *len)
{
    const bool may_relay = round != ROUND_LAST;
    struct dns_plan *plan;
    assert(owner_is_here(&responder->owner));
    dns_ask_init(&responder->ask, query->name, query->name_len, query->type);
    responder->ask.plain = !query->dnssec;
    responder->deps.gap = DNS_GAP_NONE;
    responder->renderer.zone = &responder->zone;
    responder->renderer.split_group = request->split_group;
    responder->needs_leader = responder->too_stale;
    const bool is_learning = reg_federation_is_learning(responder->zone.options.federation);
    const bool ours = request->tunnel == NULL
                          ? respond_plan_find(responder, query, request->from, &plan)
                          : respond_plan_for_agent(responder, query, request, &plan);
    if (!ours) {
        if (responder->zone.options.settings.recursors.n != 0 && may_relay &&
            request->tunnel == NULL) {
            return respond_relay_query(responder);
        }
        *len = dns_answer_refuse(query, DNS_RCODE_REFUSED, true, out);
    } else if (responder->deps.gap != DNS_GAP_NONE && may_relay) {
        return respond_fill_gap(responder);
    } else if (may_relay && respond_is_remote(responder, request)) {
        return respond_ask_remote(responder, DNS_REMOTE_DATACENTER);
    } else if (plan == NULL || !respond_store_is_filled(responder) ||
               respond_is_denied_while_down(responder)) {
        *len = respond_is_not_ready(responder, request)
                   ? dns_answer_not_ready(query, out)
                   : dns_answer_refuse(query, DNS_RCODE_SERVFAIL, true, out);
    } else if (responder->needs_leader && round == ROUND_FIRST) {
        responder->upstream = (struct dns_upstream){.leader = true};
        return DNS_RELAYED;
    } else if (may_relay && plan->fails_over &&
               reg_federation_is_used(responder->zone.options.federation)) {
        /* A cached plan has left the name unparsed. */
        dns_ask_parse(&responder->ask, responder->renderer.zone);
        return respond_ask_remote(responder, DNS_REMOTE_FAILOVER);
    } else if (is_learning && (responder->ask.datacenter.len > 0 || plan->fails_over)) {
        /* Resolvers would cache an NXDOMAIN, although the datacenter may exist. */
        *len = dns_answer_refuse(query, DNS_RCODE_SERVFAIL, true, out);
    } else {
        *len = dns_answer_render(&responder->renderer, query, request->transport, plan,
                                 request->now, out);
        respond_count(responder, request, plan);
        if (responder->renderer.wanted_len != 0 && may_relay) {
            return respond_relay_host(responder);
        }
    }
    respond_log_answer(request, query, out);
    return DNS_ANSWERED;
}

static enum dns_outcome respond_query_timed(struct dns_responder *responder,
                                            const struct dns_request *request,
                                            const struct dns_query *query,
                                            uint8_t *out,
                                            size_t *len)
{
    uint64_t began_ns = clock_mono_ns();
    enum dns_outcome outcome = respond_query(responder, request, query, ROUND_FIRST, out, len);
    metrics_observe_ns(
        query->type == DNS_TYPE_PTR ? responder->metric_ptr : responder->metric_domain,
        clock_mono_ns() - began_ns);
    return outcome;
}

enum dns_outcome dns_respond(struct dns_responder *responder,
                             const struct dns_request *request,
                             uint8_t *out,
                             size_t *len)
{
    struct dns_query query;
    responder->stats.queries++;
    switch (dns_query_parse(request->msg, request->n, &query)) {
        case DNS_VERDICT_ANSWER:
            return respond_query_timed(responder, request, &query, out, len);
        case DNS_VERDICT_BADVERS:
            *len = dns_answer_bad_version(&responder->zone, &query, out);
            return DNS_ANSWERED;
        case DNS_VERDICT_FORMERR:
            responder->stats.malformed++;
            *len = dns_answer_refuse(&query, DNS_RCODE_FORMERR, false, out);
            respond_log_answer(request, &query, out);
            return DNS_ANSWERED;
        case DNS_VERDICT_NOTIMP:
            *len = dns_answer_refuse(&query, DNS_RCODE_NOTIMP, false, out);
            respond_log_answer(request, &query, out);
            return DNS_ANSWERED;
        case DNS_VERDICT_DROP:
            break;
    }
    responder->stats.malformed++;
    return DNS_SILENT;
}

size_t dns_respond_by_tcp(struct dns_responder *responder,
                          const struct dns_request *request,
                          uint8_t *out)
{
    struct dns_query query;
    responder->stats.queries++;
    responder->stats.limited++;
    metrics_count(responder->metric_limited, 1);
    if (dns_query_parse(request->msg, request->n, &query) != DNS_VERDICT_ANSWER) {
        return 0;
    }
    size_t len = dns_answer_by_tcp(&responder->zone, &query, out);
    respond_log_answer(request, &query, out);
    return len;
}

/* ---- recursors ---- */

size_t dns_respond_upstream(const struct dns_responder *responder,
                            const struct dns_request *request,
                            uint8_t *out,
                            size_t max)
{
    const struct dns_upstream *up = &responder->upstream;
    struct dns_out to = {.p = out, .max = max};
    if (!up->host) {
        dns_out_bytes(&to, request->msg, request->n);
        return to.full ? 0 : to.len;
    }
    static const uint8_t head[DNS_HEADER_SIZE] = {[2] = DNS_FLAG_RD >> 8, [5] = 1};
    dns_out_bytes(&to, head, sizeof(head));
    dns_out_bytes(&to, up->name, up->name_len);
    dns_out_u16(&to, up->type);
    dns_out_u16(&to, DNS_CLASS_IN);
    return to.full ? 0 : to.len;
}

size_t dns_respond_relayed(struct dns_responder *responder,
                           const struct dns_request *request,
                           const uint8_t *reply,
                           size_t n_reply,
                           uint8_t *out)
{
    struct dns_query query;
    if (dns_query_parse(request->msg, request->n, &query) != DNS_VERDICT_ANSWER) {
        return 0; /* cannot be: it was parsed before */
    }
    size_t len =
        dns_answer_relay(&responder->zone, &query, request->transport, reply, n_reply, out);
    respond_log_answer(request, &query, out);
    return len;
}

enum dns_outcome dns_respond_from_server(struct dns_responder *responder,
                                         const struct dns_request *request,
                                         struct slice reply,
                                         uint8_t *out,
                                         size_t *len)
{
    struct dns_query query;
    *len = dns_respond_relayed(responder, request, (const uint8_t *)reply.p, reply.len, out);
    if (dns_query_parse(request->msg, request->n, &query) != DNS_VERDICT_ANSWER) {
        return DNS_ANSWERED; /* unreachable: the query was parsed before */
    }
    const struct slice settings = respond_read_trailer(request, &query).settings;
    const bool has_settings =
        settings.len > 0 &&
        dns_caller_settings_decode(&responder->caller, &responder->zone, settings);
    responder->renderer.zone = has_settings ? &responder->caller.zone : &responder->zone;
    responder->renderer.split_group = 0; /* the server has drawn the group */
    *len = dns_answer_complete(&responder->renderer, &query, request->transport, request->now, out,
                               *len);
    return responder->renderer.wanted_len != 0 ? respond_relay_host(responder) : DNS_ANSWERED;
}

void dns_respond_heard(struct dns_responder *responder,
                       const struct dns_upstream *up,
                       const uint8_t *reply,
                       size_t n_reply,
                       uint32_t now)
{
    assert(up->host);
    dns_hosts_put(responder->hosts, up->name, up->name_len, up->type, reply, n_reply, now);
}

enum dns_outcome dns_respond_again(struct dns_responder *responder,
                                   const struct dns_request *request,
                                   bool may_relay,
                                   uint8_t *out,
                                   size_t *len)
{
    struct dns_query query;
    if (dns_query_parse(request->msg, request->n, &query) != DNS_VERDICT_ANSWER) {
        return DNS_SILENT; /* cannot be: it was parsed before */
    }
    return respond_query(responder, request, &query, may_relay ? ROUND_LATER : ROUND_LAST, out,
                         len);
}

size_t dns_respond_error(struct dns_responder *responder,
                         const struct dns_request *request,
                         enum dns_rcode rcode,
                         uint8_t *out)
{
    struct dns_query query;
    if (dns_query_parse(request->msg, request->n, &query) != DNS_VERDICT_ANSWER) {
        return 0; /* cannot be: it was parsed before */
    }
    size_t len = rcode != DNS_RCODE_SERVFAIL ? dns_answer_refuse(&query, rcode, true, out)
                 : respond_is_not_ready(responder, request)
                     ? dns_answer_not_ready(&query, out)
                     : dns_answer_failed(&responder->zone, &query, out);
    respond_log_answer(request, &query, out);
    return len;
}
