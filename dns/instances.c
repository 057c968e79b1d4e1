/* Instances come in the order of their nodes, so the node and its checks are read once for a run of
 * instances on it.
 *
 * Aliases are host names in our own domain. They are followed ALIAS_DEPTH_MAX deep, and yield at
 * most CHASED_MAX records in a plan, so that a web of aliases cannot blow an answer up. */
#include "dns/instances.h"

#include "registry/catalog/warmup.h"
#include "registry/ports.h"
#include "registry/query/instance_changes.h"
#include "registry/zones/zone.h"

enum { CHASED_MAX = 256 }; /* records that aliases lead to, in one plan */

uint64_t instances_hash(const struct lookup *lookup, const struct reg_service *instance)
{
    char room[REG_KEY_MAX];
    return dns_plan_hash(lookup->builder, 0, reg_instance_key(instance, room));
}

/* Weights are small numbers, most of them 1, so there is nothing below for an instance that is to
 * have a part of its own. While there is one all weights of the service grow by the same factor, up
 * to what SRV records hold: of that gateways take the upper bits. */
static void instances_decide_warm_factor(struct instances *is)
{
    const struct lookup *lookup = is->lookup;
    struct dns_basis *basis = &is->basis;
    struct reg_iter it;
    struct reg_service s;
    bool warms = false;
    if (lookup->ask->type != DNS_TYPE_SRV || !reg_warmup_any(lookup->rd)) {
        return;
    }
    basis->weight_max = 1;
    reg_instances(lookup->rd, &it, is->service);
    for (unsigned i = 0; i < lookup->instances_left && reg_instances_next(&it, &s); i++) {
        if (!warms && reg_warmup_step(lookup->rd, &s) < WARMUP_STEPS) {
            warms = true;
            basis->warming = instances_hash(lookup, &s);
        }
        if (MAX(s.weight_passing, s.weight_warning) > basis->weight_max) {
            basis->weight_max = MAX(s.weight_passing, s.weight_warning);
            basis->heaviest = instances_hash(lookup, &s);
        }
    }
    reg_iter_end(&it);
    basis->warm_factor = warms ? MAX(UINT16_MAX / basis->weight_max, 1) : 0;
}

/* Returns true if the warm factor is the same after the changes of the instances in @keys. */
static bool instances_keep_warm_factor(const struct instances *is, struct slice keys)
{
    const struct lookup *lookup = is->lookup;
    const struct dns_basis *basis = &is->basis;
    const bool is_scaled = basis->warm_factor > 0;
    if (lookup->ask->type != DNS_TYPE_SRV || !reg_warmup_any(lookup->rd)) {
        return !is_scaled;
    }
    bool keeps = true;
    for (struct rd list = rd_of(keys); keeps && rd_left(&list) > 0;) {
        const struct slice key = rd_bytes(&list);
        const uint64_t hash = dns_plan_hash(lookup->editor, 0, key);
        struct reg_iter it;
        struct reg_service s;
        reg_instance_with_key(lookup->rd, &it, key);
        keeps = !is_scaled || (hash != basis->warming && hash != basis->heaviest);
        if (keeps && reg_instances_next(&it, &s)) {
            keeps = is_scaled ? MAX(s.weight_passing, s.weight_warning) <= basis->weight_max
                              : reg_warmup_step(lookup->rd, &s) == WARMUP_STEPS;
        }
        reg_iter_end(&it);
    }
    return keeps;
}

void instances_begin(struct lookup *lookup,
                     struct instances *is,
                     struct slice name,
                     struct slice tag)
{
    lookup_dep_add(lookup, REG_W_SERVICE, name);
    *is = (struct instances){.lookup = lookup, .service = name, .tag = tag};
    lookup->node_known = false;
    reg_instances(lookup->rd, &is->it, name);
}

bool name_is_open(struct slice name)
{
    return name.len > 0 && name.p[0] == '_' && memchr(name.p, '.', name.len) == NULL;
}

bool name_is_below(struct slice name, struct slice parent)
{
    size_t at = name.len > parent.len ? name.len - parent.len : 0;
    return at > 0 && name.p[at - 1] == '.' && slice_ieq(slice_of(name.p + at, parent.len), parent);
}

static bool tag_has(struct instances *is, const struct reg_service *service)
{
    if (is->tag.len == 0 || reg_list_has(service->tags, is->tag, true)) {
        return true;
    }
    struct rd it = reg_list_iter(service->tags);
    struct slice found;
    while (reg_list_next(&it, &found)) {
        is->below = is->below || name_is_below(found, is->tag);
    }
    is->below = is->below || name_is_open(is->tag);
    return false;
}

static bool port_has(const struct instances *is, struct reg_service *service)
{
    return is->port.len == 0 || reg_ports_find(service, is->port, &service->port);
}

bool instances_node_below(struct lookup *lookup, struct slice name)
{
    struct reg_iter it;
    struct reg_node node;
    bool found = false;
    lookup_dep_add(lookup, REG_W_NODES, slice_of(NULL, 0));
    reg_nodes(lookup->rd, &it);
    while (!found && lookup_may_search(lookup) && reg_nodes_next(&it, &node)) {
        found = name_is_below(node.name, name);
    }
    reg_iter_end(&it);
    return found;
}

/* How far node @name is from where the query wants it near, in tenths of a millisecond. */
static uint16_t rank_of(const struct lookup *lookup, struct slice name)
{
    struct reg_coord_set at;
    if (lookup->near == NULL) {
        return 0;
    }
    reg_coord_set_read(lookup->rd, name, &at);
    double tenths = reg_coord_set_distance(lookup->near, &at) * 10000; /* infinite: nobody knows */
    return tenths < UINT16_MAX ? (uint16_t)tenths : UINT16_MAX;
}

/* What the node's checks say to its instances. */
static void node_health_read(struct lookup *lookup, struct slice name)
{
    for (int owned = 0; owned < 2; owned++) {
        struct reg_iter it;
        const struct reg_service any = {
            .node = name, .origin = owned == 1 ? REG_ORIGIN_CLUSTER : REG_ORIGIN_CATALOG};
        lookup->node_health[owned] = (struct dns_health){.critical = false};
        reg_lookup_checks(lookup->rd, &it, &any, true);
        dns_health_add(&lookup->node_health[owned], &it);
    }
}

/* Read the instance's node, unless it is the one read last. */
static bool node_read(struct lookup *lookup, struct slice name)
{
    if (lookup->node_known && slice_eq(lookup->node_name, name)) {
        return true;
    }
    lookup->node_known = reg_node_find(lookup->rd, name, &lookup->node);
    if (lookup->node_known) {
        lookup->node_name = name;
        lookup->rank = rank_of(lookup, name);
        node_health_read(lookup, name);
    }
    return lookup->node_known;
}

/* A prepared query may take what DNS would call critical: it then weighs as if it were well. */
static int prepared_weight(const struct lookup *lookup,
                           const struct reg_prepared *prepared,
                           const struct reg_service *service,
                           const struct dns_health *health)
{
    struct reg_node node;
    if (!reg_prepared_takes(lookup->rd, prepared, service, &node)) {
        return -1;
    }
    struct dns_health well = {.critical = false};
    int weight = dns_health_weight(health, service, false);
    return weight >= 0 ? weight : dns_health_weight(&well, service, false);
}

static bool instances_read_record(struct instances *is, struct reg_service *out)
{
    if (!is->only_keys) {
        return reg_instances_next(&is->it, out);
    }
    while (rd_left(&is->keys) > 0) {
        reg_iter_end(&is->it);
        reg_instance_with_key(is->lookup->rd, &is->it, rd_bytes(&is->keys));
        if (reg_instances_next(&is->it, out)) {
            return true;
        }
    }
    return false;
}

static bool instances_next_in_any_zone(struct instances *is, struct instance *out)
{
    struct lookup *lookup = is->lookup;
    while (!lookup->cut && instances_read_record(is, &out->service)) {
        if (lookup->instances_left == 0) {
            lookup->cut = true;
            break;
        }
        lookup->instances_left--;
        if (!tag_has(is, &out->service) || !port_has(is, &out->service) ||
            !node_read(lookup, out->service.node)) {
            continue;
        }
        struct dns_health health = lookup->node_health[out->service.origin == REG_ORIGIN_CLUSTER];
        struct reg_iter checks;
        reg_lookup_checks(lookup->rd, &checks, &out->service, false);
        dns_health_add(&health, &checks);
        out->weight = is->prepared != NULL
                          ? prepared_weight(lookup, is->prepared, &out->service, &health)
                          : dns_health_weight(&health, &out->service,
                                              lookup->zone->options.settings.only_passing);
        out->full_weight = out->weight;
        if (out->weight > 0 && is->basis.warm_factor > 0) {
            const int step = (int)reg_warmup_step(lookup->rd, &out->service);
            const int64_t part =
                (int64_t)out->weight * is->basis.warm_factor * step / WARMUP_STEPS;
            out->weight = part > UINT16_MAX ? UINT16_MAX : part > 0 ? (int)part : 1;
        }
        if (out->weight >= 0) {
            out->node = lookup->node;
            return true;
        }
    }
    return false;
}

/* ---- availability zones ---- */

/* Applies the zone rule to the instances that can answer the question, so that a preferred zone
 * never empties a response. As in the response, host names count for an address question only if
 * no instance has an address. */
static struct zone_decision instances_apply_zone_rule(const struct instances *is)
{
    struct lookup *lookup = is->lookup;
    const struct dns_ask *ask = lookup->ask;
    const bool by_family = ask->type == DNS_TYPE_A || ask->type == DNS_TYPE_AAAA;
    const unsigned instances_left = lookup->instances_left;
    struct zone_tally records = {.failed = false};
    struct zone_tally aliases = {.failed = false};
    struct instances all = *is;
    struct instance in;
    reg_instances(lookup->rd, &all.it, is->service);
    while (ask->caller_zone.len > 0 && instances_next_in_any_zone(&all, &in)) {
        struct dns_place places[DNS_PLACES_MAX];
        const unsigned n = dns_places_service(&in.service, &in.node, ask->type, ask->full, places);
        const bool is_alias = places[0].kind == DNS_PLACE_HOST && ask->type != DNS_TYPE_SRV;
        bool usable = !by_family && places[0].kind != DNS_PLACE_NONE;
        for (unsigned i = 0; i < n && !usable; i++) {
            usable = dns_place_fits(&places[i], ask->type);
        }
        if (usable) {
            zone_tally_add_instance(is_alias ? &aliases : &records, lookup->rd, &in.service,
                                    &in.node, in.full_weight);
        }
    }
    reg_iter_end(&all.it);
    lookup->instances_left = instances_left; /* the same instances are read again */
    lookup->node_known = false;
    const bool has_records = records.members.len > 0 || records.failed;
    const struct zone_decision of_records = zone_decide(&records, ask->caller_zone);
    const struct zone_decision of_aliases = zone_decide(&aliases, ask->caller_zone);
    return has_records ? of_records : of_aliases;
}

static enum zone_setting instances_zone_setting(const struct instances *is)
{
    struct lookup *lookup = is->lookup;
    if (lookup->ask->caller_zone.len == 0 && lookup->ask->zone_key == 0) {
        return ZONE_SETTING_OFF; /* no client of this server has a zone */
    }
    const enum zone_setting setting =
        zone_service_setting(lookup->rd, is->service, lookup->instances_left);
    lookup->cut = lookup->cut || setting == ZONE_SETTING_UNKNOWN;
    lookup->deps->by_zone = lookup->deps->by_zone || setting != ZONE_SETTING_OFF;
    return setting;
}

bool instances_limit_to(struct instances *is, struct slice keys, const struct dns_basis *basis)
{
    struct lookup *lookup = is->lookup;
    is->has_basis = true;
    is->basis = *basis;
    is->only_keys = true;
    is->keys = rd_of(keys);
    if (!instances_keep_warm_factor(is, keys)) {
        return false;
    }
    if (!basis->zone.is_aware) {
        return instances_zone_setting(is) == ZONE_SETTING_OFF;
    }
    const bool holds =
        basis->zone_key == lookup->ask->zone_key &&
        zone_decision_holds(&is->basis.zone, lookup->rd, lookup->ask->caller_zone, keys);
    lookup->deps->by_zone = lookup->deps->by_zone || holds;
    return holds;
}

bool instances_next(struct instances *is, struct instance *out)
{
    const struct dns_ask *ask = is->lookup->ask;
    if (!is->has_basis) { /* not in instances_begin(): callers narrow the selection after it */
        is->has_basis = true;
        is->basis.zone_key = ask->zone_key;
        instances_decide_warm_factor(is);
        if (instances_zone_setting(is) == ZONE_SETTING_ON) {
            is->basis.zone = instances_apply_zone_rule(is);
        }
    }
    while (instances_next_in_any_zone(is, out)) {
        if (!is->basis.zone.share.preferred ||
            slice_eq(zone_of_instance(&out->service, &out->node), ask->caller_zone)) {
            lookup_translate(is->lookup, &out->node, &out->service);
            return true;
        }
    }
    return false;
}

/* ---- what aliases lead to ---- */

/* Add an address that a name leads to, unless the records since @from have it. */
static void chased_add_one(struct lookup *lookup,
                           enum dns_part part,
                           const struct dns_place *place,
                           uint32_t from)
{
    struct dns_rr rr = lookup_rr_address(lookup, place, DNS_REF_TARGET);
    for (uint32_t i = from; i < dns_plan_rrs(lookup->builder); i++) {
        const struct dns_rr *other = dns_plan_rr_at(lookup->builder, i);
        if (other->type == rr.type && memcmp(other->u.ip, rr.u.ip, sizeof(rr.u.ip)) == 0) {
            return;
        }
    }
    if (lookup->chased < CHASED_MAX) {
        lookup->chased++;
        dns_plan_unit_more(lookup->builder, part, &rr);
    }
}

/* Add those of @n addresses that were asked for. As from Consul, plain clients get them all. */
static void chased_add(struct lookup *lookup,
                       enum dns_part part,
                       const struct dns_place *places,
                       unsigned n,
                       uint32_t from)
{
    const uint16_t type = lookup->ask->plain ? DNS_TYPE_ANY : lookup->ask->type;
    for (unsigned i = 0; i < n; i++) {
        if (dns_place_fits(&places[i], type)) {
            chased_add_one(lookup, part, &places[i], from);
        }
    }
}

/* Add an alias behind an alias, and go on from there. */
static void chased_alias(struct lookup *lookup,
                         enum dns_part part,
                         struct slice host,
                         unsigned depth)
{
    struct dns_rr rr = lookup_rr(lookup, DNS_TYPE_CNAME, DNS_REF_TARGET);
    if (lookup->chased < CHASED_MAX && lookup_host_ref(lookup, host, &rr.u.target)) {
        lookup->chased++;
        dns_plan_unit_more(lookup->builder, part, &rr);
        alias_chase(lookup, part, host, depth);
    }
}

/* Adds the instances that @prepared selects, or those that @ask names if it is NULL. */
static void chase_service(struct lookup *lookup,
                          enum dns_part part,
                          const struct dns_ask *ask,
                          const struct reg_prepared *prepared,
                          unsigned depth)
{
    struct instances is;
    struct instance in;
    struct slice alias = slice_of(NULL, 0);
    uint32_t from = dns_plan_rrs(lookup->builder);
    instances_begin(lookup, &is, prepared != NULL ? prepared->service : ask->name,
                    prepared != NULL ? slice_of(NULL, 0) : ask->tag);
    is.prepared = prepared;
    while (lookup->chased < CHASED_MAX && instances_next(&is, &in)) {
        struct dns_place places[DNS_PLACES_MAX];
        unsigned n =
            dns_places_service(&in.service, &in.node, lookup->ask->type, ask->full, places);
        if (places[0].kind == DNS_PLACE_HOST) {
            alias = alias.len == 0 ? places[0].host : alias;
        } else {
            chased_add(lookup, part, places, n, from);
        }
    }
    reg_iter_end(&is.it);
    lookup->node_known = false;
    if (dns_plan_rrs(lookup->builder) == from && alias.len != 0) {
        chased_alias(lookup, part, alias, depth);
    }
}

static void chase_query(struct lookup *lookup,
                        enum dns_part part,
                        const struct dns_ask *ask,
                        unsigned depth)
{
    struct reg_prepared_run run;
    lookup_dep_add(lookup, REG_W_QUERIES, slice_of(NULL, 0));
    if (reg_prepared_begin(&run, lookup->rd, ask->name, NULL) == 0) {
        const struct reg_prepared *outer = lookup->authorizing_query;
        lookup_read_as_query(lookup, &run.q);
        chase_service(lookup, part, ask, &run.q, depth);
        lookup_read_as_query(lookup, outer); /* the reader may have evicted its compiled rules */
    }
    reg_prepared_end(&run);
}

static void chase_node(struct lookup *lookup,
                       enum dns_part part,
                       const struct dns_ask *ask,
                       unsigned depth)
{
    struct reg_node node;
    lookup_dep_add(lookup, REG_W_NODE, ask->name);
    if (!reg_node_find(lookup->rd, ask->name, &node)) {
        return;
    }
    struct dns_place places[DNS_PLACES_MAX];
    unsigned n = dns_places_node(&node, lookup->ask->type, places);
    if (places[0].kind == DNS_PLACE_HOST) {
        chased_alias(lookup, part, places[0].host, depth);
    } else {
        chased_add(lookup, part, places, n, dns_plan_rrs(lookup->builder));
    }
}

void alias_chase(struct lookup *lookup, enum dns_part part, struct slice host, unsigned depth)
{
    uint8_t wire[DNS_NAME_MAX];
    size_t n = labels_encode(host, wire, sizeof(wire) - 1);
    if (depth == 0 || n == 0) {
        return;
    }
    wire[n] = 0;
    struct dns_ask ask;
    dns_ask_init(&ask, wire, n + 1, DNS_TYPE_ANY);
    dns_ask_parse(&ask, lookup->zone);
    if (ask.kind == DNS_ASK_SERVICE || ask.kind == DNS_ASK_QUERY || ask.kind == DNS_ASK_NODE) {
        lookup->builder->inexact = true; /* the unit depends on other records */
    }
    if (ask.kind == DNS_ASK_SERVICE) {
        chase_service(lookup, part, &ask, NULL, depth - 1);
    } else if (ask.kind == DNS_ASK_QUERY) {
        chase_query(lookup, part, &ask, depth - 1);
    } else if (ask.kind == DNS_ASK_NODE) {
        chase_node(lookup, part, &ask, depth - 1);
    } else if (ask.kind == DNS_ASK_ADDR) {
        struct dns_place place = {.kind = ask.addr_len == 4 ? DNS_PLACE_V4 : DNS_PLACE_V6};
        memcpy(place.ip, ask.addr, ask.addr_len);
        chased_add(lookup, part, &place, 1, dns_plan_rrs(lookup->builder));
    }
}

void alias_unit_add(struct lookup *lookup, struct slice host)
{
    struct dns_rr rr = lookup_rr(lookup, DNS_TYPE_CNAME, DNS_REF_QUESTION);
    if (lookup_host_ref(lookup, host, &rr.u.target) && dns_plan_unit_add(lookup->builder, &rr) &&
        lookup->ask->type != DNS_TYPE_CNAME) {
        alias_chase(lookup, DNS_PART_ANSWER, host, ALIAS_DEPTH_MAX);
    }
}
