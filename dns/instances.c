/* Without a split and a preferred zone, one pass reads the instances. Otherwise
 * instance_selection.c reads them once before.
 *
 * Aliases are host names in our own domain. They are followed ALIAS_DEPTH_MAX deep, and yield at
 * most CHASED_MAX records in a plan, so that a web of aliases cannot blow an answer up. */
#include "dns/instances.h"

#include "base/hash.h"
#include "registry/catalog/warmup.h"
#include "registry/ports.h"
#include "registry/prepared/prepared_failover.h"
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
    *is = (struct instances){
        .lookup = lookup, .service = name, .tag = tag, .candidates.rd = lookup->rd};
    last_resort_for_lookups(lookup->rd, name, &is->candidates.last_resort);
    is->basis.has_last_resort = is->candidates.last_resort.group != HEALTH_PASSING;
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

uint16_t instances_address_type(const struct dns_ask *ask)
{
    /* As from Consul, plain clients that ask for texts get the addresses. */
    return ask->plain && ask->type == DNS_TYPE_TXT ? DNS_TYPE_ANY : ask->type;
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

/* A prepared query has its own rule for health. It may select an instance that DNS calls critical,
 * which then has its passing weight. */
static bool instances_admit(struct instances *is, struct instance *in)
{
    struct lookup *lookup = is->lookup;
    struct candidate candidate;
    struct reg_node node;
    if (!lookup_may_show(lookup, ACL_SERVICE, in->service.name) ||
        !lookup_may_show(lookup, ACL_NODE, in->service.node)) {
        return false;
    }
    const bool is_healthy = candidate_read(&is->candidates, &in->service,
                                           lookup->zone->options.settings.only_passing, &candidate);
    if (candidate.node == NULL ||
        !(is->prepared != NULL ? reg_prepared_takes(lookup->rd, is->prepared, &in->service, &node)
                               : is_healthy)) {
        return false;
    }
    if (is->basis.zone.is_aware) {
        candidate_read_zone(&candidate, &in->service);
    }
    in->node = *candidate.node;
    in->member = candidate.member;
    in->member.weight = MIN(MAX(in->member.weight, 0), UINT16_MAX);
    return true;
}

bool instances_next_candidate(struct instances *is, struct instance *out)
{
    struct lookup *lookup = is->lookup;
    while (!lookup->cut && instances_read_record(is, &out->service)) {
        if (lookup->instances_left == 0) {
            lookup->cut = true;
            break;
        }
        lookup->instances_left--;
        if (tag_has(is, &out->service) && port_has(is, &out->service) &&
            !(lookup->ask->only_open &&
              route_publishes_restriction(&is->restrictions, &out->service)) &&
            instances_admit(is, out)) {
            return true;
        }
    }
    return false;
}

/* ---- splits and availability zones ---- */

static enum zone_setting instances_zone_setting(const struct instances *is)
{
    struct lookup *lookup = is->lookup;
    if (lookup->ask->caller_zone.len == 0 && lookup->ask->zone_key == 0) {
        return ZONE_SETTING_OFF; /* no client of this server has a zone */
    }
    if (!lookup_may_show(lookup, ACL_SERVICE, is->service)) {
        return ZONE_SETTING_OFF;
    }
    const enum zone_setting setting =
        zone_service_setting(lookup->rd, is->service, lookup->instances_left);
    lookup->cut = lookup->cut || setting == ZONE_SETTING_UNKNOWN;
    lookup->deps->by_zone = lookup->deps->by_zone || setting != ZONE_SETTING_OFF;
    return setting;
}

static uint64_t instances_split_hash(const struct route_split *split)
{
    uint64_t hash = 0;
    for (unsigned i = 0; i < split->n_groups; i++) {
        hash = hash64(hash64_mix(hash + split->groups[i].percent), slice_str(split->groups[i].tag));
    }
    return split->n_groups > 0 ? hash | 1 : 0;
}

/* Restores the shares of the basis. Returns false if the zone rule applies, because the basis has
 * only one result of that rule, and each group needs its own. */
static bool instances_resume_split(struct instances *is)
{
    is->selection = (struct selection){.split = &is->split, .has_share = true};
    for (unsigned i = 0; i < SELECTION_GROUPS; i++) {
        is->selection.groups[i].share = is->basis.shares[i];
    }
    return !is->basis.zone.is_aware || is->lookup->ask->caller_zone.len == 0;
}

bool instances_limit_to(struct instances *is, struct slice keys, const struct dns_basis *basis)
{
    struct lookup *lookup = is->lookup;
    if (basis->has_last_resort || is->basis.has_last_resort) {
        return false; /* a change of one instance can add or remove all others */
    }
    is->has_basis = true;
    is->basis = *basis;
    is->only_keys = true;
    is->keys = rd_of(keys);
    is->selection = selection_without_split(lookup->ask->caller_zone, basis->zone.share);
    if (basis->split_hash != instances_split_hash(&is->split) ||
        !(is->split.n_groups > 0 ? instances_resume_split(is)
                                 : instances_keep_warm_factor(is, keys))) {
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

static void instances_decide(struct instances *is)
{
    const struct dns_ask *ask = is->lookup->ask;
    const bool is_split = is->split.n_groups > 0;
    is->has_basis = true;
    is->basis.zone_key = ask->zone_key;
    if (!is_split) {
        instances_decide_warm_factor(is);
    }
    is->basis.zone.is_aware = instances_zone_setting(is) == ZONE_SETTING_ON;
    const struct slice zone = is->basis.zone.is_aware ? ask->caller_zone : slice_of(NULL, 0);
    struct zone_share share = {.preferred = false};
    if (is_split || zone.len > 0) {
        instances_select(is, zone);
        share = is->selection.groups[0].zone;
    }
    if (!is_split) { /* the zone rule alone never removes all instances */
        is->selection = selection_without_split(zone, share);
    }
    if (is->basis.zone.is_aware) {
        is->basis.zone = zone_decide(share, zone);
    }
    is->basis.split_hash = instances_split_hash(&is->split);
    for (unsigned i = 0; i < SELECTION_GROUPS; i++) {
        is->basis.shares[i] = is->selection.groups[i].share;
    }
}

static int instances_srv_weight(const struct instances *is, const struct selection_member *member)
{
    if (is->split.n_groups > 0) {
        return member->weight * (int)member->warmup_step;
    }
    if (member->weight == 0 || is->basis.warm_factor == 0) {
        return member->weight;
    }
    const int64_t part =
        (int64_t)member->weight * is->basis.warm_factor * member->warmup_step / WARMUP_STEPS;
    return (int)MIN(MAX(part, 1), UINT16_MAX);
}

static uint16_t instances_node_rank(struct instances *is, struct slice node)
{
    if (!slice_eq(node, is->ranked_node)) {
        is->ranked_node = node;
        is->node_rank = rank_of(is->lookup, node);
    }
    return is->node_rank;
}

bool instances_next(struct instances *is, struct instance *out)
{
    if (!is->has_basis) { /* not in instances_begin(): callers narrow the selection after it */
        instances_decide(is);
    }
    while (instances_next_candidate(is, out)) {
        const struct selection_place place = selection_place(&is->selection, &out->member);
        if (place.role == SELECTION_SERVING) {
            out->group = place.group;
            out->weight = instances_srv_weight(is, &out->member);
            is->lookup->rank = is->split.n_groups > 0 ? (uint16_t)place.group
                                                      : instances_node_rank(is, out->service.node);
            lookup_translate(is->lookup, &out->node, &out->service);
            return true;
        }
        if (is->only_keys && place.group < is->split.n_groups &&
            is->split.groups[place.group].percent > 0) {
            is->lookup->builder->inexact = true; /* its group may regain a share */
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

/* Adds the addresses of the requested family. As in Consul, a plain client that requests a type
 * such as TXT gets both families. */
static void chased_add(struct lookup *lookup,
                       enum dns_part part,
                       const struct dns_place *places,
                       unsigned n,
                       uint32_t from)
{
    const struct dns_ask *ask = lookup->ask;
    const bool by_family = ask->type == DNS_TYPE_A || ask->type == DNS_TYPE_AAAA;
    const uint16_t type = ask->plain && !by_family ? DNS_TYPE_ANY : ask->type;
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
        const enum prepared_fault fault = lookup_read_as_query(lookup, &run.q);
        /* A resolver that follows the CNAME may get the instances of another datacenter. */
        const bool fails_over = fault == PREPARED_TOKEN_DENIED && prepared_fails_over(&run.q);
        if (fault == PREPARED_TOKEN_WORKS) {
            chase_service(lookup, part, ask, &run.q, depth);
        } else if (part == DNS_PART_ANSWER && !fails_over) {
            lookup->n_broken_aliases++;
            lookup->broken_alias = lookup_describe_fault(lookup, &run.q, ask->name, fault);
        }
        (void)lookup_read_as_query(lookup, outer); /* the reader may have evicted its rules */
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
    if (!lookup_may_show(lookup, ACL_NODE, ask->name) ||
        !reg_node_find(lookup->rd, ask->name, &node)) {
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
    if (lookup->ask->is_rfc2782 && !lookup->ask->plain) {
        return; /* a resolver would follow the CNAME in place of the name's SRV records */
    }
    struct dns_rr rr = lookup_rr(lookup, DNS_TYPE_CNAME, DNS_REF_QUESTION);
    if (lookup_host_ref(lookup, host, &rr.u.target) && dns_plan_unit_add(lookup->builder, &rr) &&
        lookup->ask->type != DNS_TYPE_CNAME) {
        const unsigned n_broken = lookup->n_broken_aliases;
        alias_chase(lookup, DNS_PART_ANSWER, host, ALIAS_DEPTH_MAX);
        if (lookup->n_broken_aliases > n_broken) {
            dns_plan_unit_undo(lookup->builder); /* a lone CNAME would be an empty result */
        }
    }
}
