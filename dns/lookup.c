/* dns_lookup() opens one bracket of the reader. In it lookup_plan() calls the function for the
 * form of the name: plan_service(), plan_node(), plan_addr(), plan_reverse(), plan_query(),
 * plan_zone(). */
#include "dns/lookup.h"

#include <assert.h>

#include "base/duration.h"
#include "base/rand.h"
#include "base/vector.h"
#include "dns/instances.h"
#include "registry/cache/cache.h"
#include "registry/catalog/service_names.h"
#include "registry/lookups/demand.h"
#include "registry/prepared/prepared_failover.h"
#include "registry/query/instance_changes.h"
#include "registry/query/visibility.h"

enum {
    ALIASES_MAX = 16, /* instances with a host name: the answer has one of so many, at random */
    SERVERS_MAX = 3,  /* name servers in one answer, as in Consul */
    EDITABLE_MIN = 32 /* instances read; a smaller plan is rebuilt after a change */
};

static void text_to_unit(struct dns_plan_builder *builder, const struct dns_rr *rr)
{
    dns_plan_unit_more(builder, DNS_PART_TEXT, rr);
}

static void text_to_answer(struct dns_plan_builder *builder, const struct dns_rr *rr)
{
    (void)dns_plan_unit_add(builder, rr); /* node meta has far fewer pairs than a plan units */
}

static void text_to_extra(struct dns_plan_builder *builder, const struct dns_rr *rr)
{
    dns_plan_run_add(builder, DNS_RUN_EXTRA, rr);
}

/* Nothing was found; @below as lookup_absent() has it. When the token for DNS may read nothing of
 * the kind, REFUSED: resolvers on the way would cache an NXDOMAIN for all their clients. */
static void plan_missing(struct lookup *lookup, bool of_service, bool below)
{
    const struct acl *as = reg_read_as(lookup->rd, NULL);
    (void)reg_read_as(lookup->rd, as);
    if (as != NULL && (!acl_check_any(as, ACL_NODE, ACL_READ) ||
                       (of_service && !acl_check_any(as, ACL_SERVICE, ACL_READ)))) {
        dns_plan_begin(lookup->builder, DNS_RCODE_REFUSED);
        lookup->builder->head.denied = true;
    } else {
        lookup_absent(lookup, below);
    }
}

/* ---- services ---- */

static uint64_t place_hash(const struct lookup *lookup,
                           uint64_t hash,
                           const struct dns_place *place)
{
    const size_t len = place->kind == DNS_PLACE_V4 ? 4 : 16;
    return dns_plan_hash(
        lookup->builder, hash + (uint64_t)place->kind,
        place->kind == DNS_PLACE_HOST ? place->host : slice_of((const char *)place->ip, len));
}

/* Instances on one node with the same target and port share a unit. Otherwise an address and port
 * that is registered twice would get twice the load. */
static struct dns_member srv_member(const struct lookup *lookup,
                                    const struct instance *in,
                                    const struct dns_rr *srv,
                                    const struct dns_place *places,
                                    unsigned n_places)
{
    const struct dns_plan_builder *builder = lookup->builder;
    const struct dns_ref *target = &srv->u.srv.target;
    const struct slice labels = buf_ok(&builder->text) && target->len > 0
                                    ? slice_of(builder->text.p + target->at, target->len)
                                    : slice_of(NULL, 0);
    const uint64_t numbers = (uint64_t)in->group << 24 | (uint64_t)srv->u.srv.port << 8;
    const uint64_t node = dns_plan_hash(builder, numbers | target->suffix, in->node.name);
    uint64_t details = (uint64_t)in->weight;
    for (unsigned i = 0; i < n_places; i++) {
        details = place_hash(lookup, details << 2, &places[i]);
    }
    return (struct dns_member){instances_hash(lookup, &in->service),
                               dns_plan_hash(builder, node, labels), (uint32_t)details,
                               (uint32_t)in->weight};
}

/* Add a unit for the instance: its SRV record, the addresses of its target, and its node's meta.
 * False when the plan is full. */
static bool srv_unit(struct lookup *lookup, const struct instance *in)
{
    struct dns_place places[DNS_PLACES_MAX];
    unsigned n =
        dns_places_service(&in->service, &in->node, DNS_TYPE_SRV, lookup->ask->full, places);
    const struct dns_place place = places[0]; /* gives the target its name */
    struct dns_rr rr = lookup_rr(lookup, DNS_TYPE_SRV, DNS_REF_QUESTION);
    rr.u.srv.weight = (uint16_t)in->weight;
    rr.u.srv.port = (uint16_t)(in->service.port < 0            ? 0
                               : in->service.port > UINT16_MAX ? 0
                                                               : in->service.port);
    bool by_node = false;
    if (place.kind == DNS_PLACE_NONE ||
        (place.kind == DNS_PLACE_HOST && !lookup_host_ref(lookup, place.host, &rr.u.srv.target))) {
        return true;
    }
    if (place.kind != DNS_PLACE_HOST) {
        by_node = place.of_node && (n == 1 || places[1].from_node) &&
                  lookup_name_ref(lookup, in->node.name, DNS_SUFFIX_NODE, &rr.u.srv.target);
        if (!by_node) {
            rr.u.srv.target = lookup_addr_ref(lookup, &place);
        }
    }
    const struct dns_member member = srv_member(lookup, in, &rr, places, n);
    const enum dns_member_result added = dns_plan_member_add(lookup->builder, &member, &rr);
    if (added != DNS_MEMBER_NEW_UNIT) {
        return added == DNS_MEMBER_SHARED;
    }
    if (place.kind == DNS_PLACE_HOST) {
        alias_chase(lookup, DNS_PART_ADDRESS, place.host, ALIAS_DEPTH_MAX);
    } else {
        for (unsigned i = 0; i < n; i++) {
            struct dns_rr address = lookup_rr_address(lookup, &places[i], DNS_REF_TARGET);
            dns_plan_unit_more(lookup->builder, DNS_PART_ADDRESS, &address);
        }
    }
    struct dns_ref owner = {.suffix = DNS_REF_TARGET};
    if (lookup->zone->options.settings.node_meta_txt && reg_list_count(in->node.meta) != 0 &&
        (by_node || lookup_name_ref(lookup, in->node.name, DNS_SUFFIX_NODE, &owner))) {
        lookup_texts_add(lookup, &in->node, &owner, text_to_unit);
    }
    return true;
}

/* Begin to read the instances that the question, or the prepared query, asks for. */
static void asked_begin(struct lookup *lookup, struct instances *is)
{
    const struct reg_prepared *prepared = lookup->prepared;
    instances_begin(lookup, is, prepared != NULL ? prepared->service : lookup->ask->name,
                    prepared != NULL ? slice_of(NULL, 0) : lookup->ask->tag);
    is->prepared = prepared;
    is->port = lookup->ask->type == DNS_TYPE_SRV ? lookup->ask->port : slice_of(NULL, 0);
    if (prepared == NULL && is->tag.len == 0) {
        (void)route_split_find_for_lookups(lookup->rd, is->service, &is->split); /* or no groups */
    }
}

/* A plan examines no further aliases after so many have led to broken prepared queries. */
enum { BROKEN_ALIASES_MAX = ALIASES_MAX * SELECTION_GROUPS };

/* The bits of @groups are the groups in which no instance has an IP address, but some have host
 * names. Such a group answers with a CNAME to one of these. A name with a CNAME has no other record
 * (RFC 1034 3.6.2), so never with two, nor beside addresses. */
static void plan_aliases(struct lookup *lookup, unsigned groups)
{
    struct instances is;
    struct instance in;
    uint32_t n_units[SELECTION_GROUPS] = {0};
    lookup->builder->head.units_limit = lookup->builder->head.groups.is_split ? 0 : 1;
    lookup->builder->inexact = true;
    lookup->builder->head.alias_ttl = true; /* as Consul, for services only */
    asked_begin(lookup, &is);
    while (groups != 0 && lookup->n_broken_aliases < BROKEN_ALIASES_MAX &&
           instances_next(&is, &in)) {
        struct dns_place places[DNS_PLACES_MAX];
        (void)dns_places_service(&in.service, &in.node, lookup->ask->type, lookup->ask->full,
                                 places); /* a host name is the only one */
        if (places[0].kind == DNS_PLACE_HOST && (groups & 1U << in.group) != 0) {
            const uint32_t before = dns_plan_units(lookup->builder);
            alias_unit_add(lookup, places[0].host);
            n_units[in.group] += dns_plan_units(lookup->builder) - before;
            groups &= n_units[in.group] < ALIASES_MAX ? ~0U : ~(1U << in.group);
        }
    }
    reg_iter_end(&is.it);
}

/* Add a unit for each address of the instance that was asked for. For a host name, it sets the bit
 * of the instance's group in *@aliases instead. False when the plan is full. */
static bool address_units(struct lookup *lookup, const struct instance *in, unsigned *aliases)
{
    const struct dns_ask *ask = lookup->ask;
    struct dns_place places[DNS_PLACES_MAX];
    const uint16_t type = instances_address_type(ask);
    unsigned n = dns_places_service(&in->service, &in->node, type, ask->full, places);
    bool room = true;
    if (places[0].kind == DNS_PLACE_HOST) {
        *aliases |= 1U << in->group;
        return true;
    }
    for (unsigned i = 0; room && i < n; i++) {
        if (dns_place_fits(&places[i], type)) {
            struct dns_rr rr = lookup_rr_address(lookup, &places[i], DNS_REF_QUESTION);
            const struct dns_member member = {
                .instance = instances_hash(lookup, &in->service),
                .identity = place_hash(lookup, (uint64_t)in->group << 8, &places[i])};
            room = dns_plan_member_add(lookup->builder, &member, &rr) != DNS_MEMBER_NO_ROOM;
        }
    }
    return room;
}

/* Who asks for a service is counted (registry/lookups/demand.h), also while none of its instances
 * is well. Returns false if the service has no instance. */
static bool lookup_note_demand(struct lookup *lookup, struct slice name)
{
    struct reg_iter it;
    struct reg_service any;
    reg_instances(lookup->rd, &it, name);
    const bool exists = reg_instances_next_on_any_node(&it, &any);
    /* An unknown name is not learned, so only a service that has lost its instances is counted. */
    lookup->subject =
        exists ? demand_learn(lookup->rd, any.name) : demand_subject(DEMAND_SERVICE, name);
    reg_iter_end(&it);
    return exists;
}

static bool instance_units(struct lookup *lookup, const struct instance *in, unsigned *aliases)
{
    return lookup->ask->type == DNS_TYPE_SRV ? srv_unit(lookup, in)
                                             : address_units(lookup, in, aliases);
}

/* Returns true if the dependencies so far, such as a prepared query and its token, are those of the
 * outdated plan. */
static bool update_is_possible(const struct lookup *lookup)
{
    const struct dns_deps *deps = lookup->deps;
    bool same = lookup->editor != NULL && !deps->asker && !deps->any_change && !deps->by_agent;
    for (unsigned i = 0; same && i < deps->n; i++) {
        const struct slice name = slice_of(deps->dep[i].name, deps->dep[i].len);
        same = reg_index(lookup->rd, deps->dep[i].kind, name) <= lookup->editor->index;
    }
    return same;
}

/* Replaces the units of the instances in @keys. All are removed first, because they can share a
 * unit that is outdated. */
static void update_instances(struct lookup *lookup, struct instances *is, struct slice keys)
{
    struct dns_plan_builder *editor = lookup->builder;
    for (struct rd list = rd_of(keys); rd_left(&list) > 0; editor->edits_left--) {
        dns_plan_member_remove(editor, dns_plan_hash(editor, 0, rd_bytes(&list)));
    }
    struct instance in;
    unsigned aliases = 0;
    while (instances_next(is, &in)) {
        if (!dns_plan_has_member(editor, instances_hash(lookup, &in.service))) {
            (void)instance_units(lookup, &in, &aliases); /* dns_plan_edited() reports a failure */
        }
    }
}

/* Updates the outdated plan, and makes its builder that of the lookup. Returns false if a new plan
 * must be built. */
static bool update_service_plan(struct lookup *lookup)
{
    if (!update_is_possible(lookup)) {
        return false;
    }
    struct dns_plan_builder *scratch = lookup->builder;
    struct dns_plan_builder *editor = lookup->editor;
    struct buf keys = BUF_INIT;
    struct instances is;
    asked_begin(lookup, &is);
    bool updated = reg_changed_instances(lookup->rd, is.service, editor->position,
                                         MIN(editor->edits_left, lookup->instances_left), &keys) &&
                   instances_limit_to(&is, buf_slice(&keys), &editor->basis);
    if (updated) {
        lookup->builder = editor;
        editor->basis = is.basis;
        update_instances(lookup, &is, buf_slice(&keys));
        updated = dns_plan_edited(editor);
        lookup->builder = updated ? editor : scratch;
    }
    reg_iter_end(&is.it);
    buf_fini(&keys);
    return updated;
}

/* @below: an instance has a tag that ends with the requested one. */
static void plan_no_instance(struct lookup *lookup, bool below)
{
    const struct dns_ask *ask = lookup->ask;
    if (ask->definition != NULL) {
        lookup_negative(lookup, DNS_RCODE_NXDOMAIN); /* the sender tries the next datacenter */
        return;
    }
    plan_missing(lookup, true, below || (ask->tag.len == 0 && name_is_open(ask->name)));
    lookup->builder->head.fails_over =
        lookup->prepared != NULL && prepared_fails_over(lookup->prepared);
}

static void plan_service(struct lookup *lookup)
{
    const struct dns_ask *ask = lookup->ask;
    const struct slice name = lookup->prepared != NULL ? lookup->prepared->service : ask->name;
    if (!lookup_note_demand(lookup, name)) {
        lookup_dep_add(lookup, REG_W_SERVICE, name);
        plan_no_instance(lookup, false);
        return;
    }
    if (lookup->prepared == NULL) {
        lookup->ttl = dns_zone_service_ttl(lookup->zone, ask->name);
    }
    if (update_service_plan(lookup)) {
        return;
    }
    const unsigned instances_left = lookup->instances_left;
    dns_plan_begin(lookup->builder, DNS_RCODE_NOERROR);
    lookup->builder->head.shuffle = true;
    lookup->builder->head.ranked = lookup->near != NULL;
    unsigned n_healthy = 0;
    unsigned with_aliases = 0; /* one bit for each group */
    unsigned with_units = 0;
    bool room = true;
    struct instances is;
    struct instance in;
    asked_begin(lookup, &is);
    while (room && instances_next(&is, &in)) {
        n_healthy++;
        const uint32_t before = dns_plan_units(lookup->builder);
        room = instance_units(lookup, &in, &with_aliases);
        with_units |= dns_plan_units(lookup->builder) > before ? 1U << in.group : 0;
    }
    reg_iter_end(&is.it);
    lookup->builder->basis = is.basis;
    lookup->builder->edits_left = instances_left - lookup->instances_left;
    if (n_healthy == 0 && !is.has_share) {
        plan_no_instance(lookup, is.below);
        return;
    }
    if (is.split.n_groups > 0) {
        dns_plan_set_groups(lookup->builder, ask->type == DNS_TYPE_SRV);
    }
    if ((with_aliases & ~with_units) != 0) {
        plan_aliases(lookup, with_aliases & ~with_units);
    }
    if (dns_plan_units(lookup->builder) == 0) {
        lookup_negative(lookup, DNS_RCODE_NOERROR);
    }
}

/* ---- prepared queries ---- */

static uint32_t prepared_ttl(const struct lookup *lookup, const struct reg_prepared *prepared)
{
    int64_t ns = 0;
    if (prepared->ttl.len == 0 || duration_parse(prepared->ttl, &ns) != 0 || ns < 0) {
        return dns_zone_service_ttl(lookup->zone, prepared->service);
    }
    int64_t seconds = ns / 1000000000;
    return seconds > INT32_MAX ? INT32_MAX : (uint32_t)seconds; /* RFC 2181 8 */
}

/* The name of the node that has the client's address; empty: there is none. */
static struct slice node_of_asker(struct lookup *lookup)
{
    struct reg_iter it;
    struct reg_node node = {.name = slice_of(NULL, 0)};
    lookup->deps->asker = true;
    if (lookup->ask->from_len != 0) {
        reg_nodes_at(lookup->rd, &it, lookup->ask->from, lookup->ask->from_len);
        if (!reg_nodes_next(&it, &node)) {
            node.name = slice_of(NULL, 0);
        }
        reg_iter_end(&it);
    }
    return node.name;
}

/* Have the instances sorted by their distance from the node @near, if that has coordinates. */
static void lookup_near_begin(struct lookup *lookup, struct slice near, struct reg_coord_set *from)
{
    if (near.len == 0) {
        return;
    }
    if (slice_is(near, "_agent")) {
        const char *agent = lookup->ask->agent;
        lookup->deps->by_agent = agent != NULL;
        near = slice_str(agent != NULL ? agent : lookup->zone->options.node);
    } else if (slice_is(near, "_ip")) {
        near = node_of_asker(lookup);
    }
    lookup_dep_add(lookup, REG_W_COORDS, slice_of(NULL, 0));
    reg_coord_set_read(lookup->rd, near, from);
    lookup->near = from->n != 0 ? from : NULL;
}

/* Has a query a name that ends in "." and the one asked for? */
static bool query_is_below(struct lookup *lookup)
{
    struct reg_iter it;
    struct reg_prepared query;
    bool below = name_is_open(lookup->ask->name);
    reg_prepareds(lookup->rd, &it);
    while (!below && lookup_may_search(lookup) && reg_prepareds_next(&it, &query)) {
        below = name_is_below(query.name, lookup->ask->name);
    }
    reg_iter_end(&it);
    return below;
}

static void plan_query(struct lookup *lookup)
{
    struct reg_prepared_run run;
    struct reg_coord_set from;
    lookup_dep_add(lookup, REG_W_QUERIES, slice_of(NULL, 0));
    const struct reg_prepared *given = lookup->ask->definition;
    if (given != NULL) {
        run = (struct reg_prepared_run){.q = *given};
    }
    if (given != NULL || reg_prepared_begin(&run, lookup->rd, lookup->ask->name, NULL) == 0) {
        lookup->prepared = &run.q;
        lookup->ttl = prepared_ttl(lookup, &run.q);
        const enum prepared_fault fault = lookup_read_as_query(lookup, &run.q);
        if (fault == PREPARED_TOKEN_WORKS) {
            lookup_near_begin(lookup, run.q.near, &from);
            plan_service(lookup);
        } else {
            const struct prepared_text reason =
                lookup_describe_fault(lookup, &run.q, lookup->ask->name, fault);
            lookup_refuse_query(lookup, &reason);
            lookup->builder->head.fails_over =
                fault == PREPARED_TOKEN_DENIED && prepared_fails_over(&run.q);
        }
        (void)lookup_read_as_query(lookup, NULL);
        lookup->prepared = NULL;
        /* As in Consul, where the order of the instances may depend on the client. */
        lookup->builder->head.for_subnet = lookup->builder->head.rcode == DNS_RCODE_NOERROR;
    } else {
        /* The scope of a forwarded query does not cover the permission to list queries. */
        lookup->deps->asker = lookup->ask->agent != NULL;
        lookup_absent(lookup, query_is_below(lookup));
    }
    reg_prepared_end(&run);
}

/* ---- nodes and addresses ---- */

/* Add the node's addresses that were asked for, or the alias that it is. */
static void node_units(struct lookup *lookup, const struct reg_node *node)
{
    struct dns_place places[DNS_PLACES_MAX];
    unsigned n = dns_places_node(node, lookup->ask->type, places);
    if (places[0].kind == DNS_PLACE_HOST) {
        alias_unit_add(lookup, places[0].host);
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        if (dns_place_fits(&places[i], lookup->ask->type)) {
            struct dns_rr rr = lookup_rr_address(lookup, &places[i], DNS_REF_QUESTION);
            (void)dns_plan_unit_add(lookup->builder, &rr); /* the first ones always have room */
        }
    }
}

/* The node that the question names, by its name or by its id. */
static bool asked_node(struct lookup *lookup, struct reg_node *node)
{
    const struct slice name = lookup->ask->name;
    lookup_dep_add(lookup, REG_W_NODE, name);
    if (reg_node_find(lookup->rd, name, node)) {
        return true;
    }
    if (!uuid_valid(name)) {
        return false;
    }
    lookup_dep_add(lookup, REG_W_NODES, slice_of(NULL, 0));
    return reg_node_find_id(lookup->rd, name, node);
}

static void plan_node(struct lookup *lookup)
{
    const struct dns_ask *ask = lookup->ask;
    uint16_t type = ask->type;
    struct reg_node node;
    lookup->ttl = dns_ttl_seconds(lookup->zone->options.settings.node_ttl_ns);
    bool wants_address = type == DNS_TYPE_A || type == DNS_TYPE_AAAA || type == DNS_TYPE_ANY;
    if (ask->plain && !wants_address && type != DNS_TYPE_TXT) {
        lookup_no_data(lookup); /* as Consul, which does not look whether there is such a node */
        return;
    }
    if (!asked_node(lookup, &node)) {
        /* Names below the node change only the response for clients that are not plain. */
        plan_missing(lookup, false, !ask->plain && instances_node_below(lookup, ask->name));
        return;
    }
    lookup_translate(lookup, &node, NULL);
    dns_plan_begin(lookup->builder, DNS_RCODE_NOERROR);
    if (wants_address) {
        node_units(lookup, &node);
    }
    struct dns_ref owner = {.suffix = DNS_REF_QUESTION};
    if (type == DNS_TYPE_ANY || type == DNS_TYPE_TXT) {
        lookup_texts_add(lookup, &node, &owner, text_to_answer);
    }
    if (dns_plan_units(lookup->builder) == 0) {
        lookup_no_data(lookup);
    }
    if (wants_address && type != DNS_TYPE_ANY && lookup->zone->options.settings.node_meta_txt) {
        lookup_texts_add(lookup, &node, &owner, text_to_extra);
    }
}

/* The address of the other family that the instance or node with the address ask->addr has. */
static struct dns_place address_twin(struct lookup *lookup)
{
    const struct dns_ask *ask = lookup->ask;
    struct dns_place twin = {.kind = DNS_PLACE_NONE};
    struct reg_iter it;
    struct reg_service service;
    struct reg_node node;
    lookup->deps->any_change = true;
    reg_instances_at(lookup->rd, &it, ask->addr, ask->addr_len);
    while (twin.kind == DNS_PLACE_NONE && reg_instances_next(&it, &service)) {
        twin = dns_place_tagged(service.tagged, ask->type);
    }
    reg_iter_end(&it);
    reg_nodes_at(lookup->rd, &it, ask->addr, ask->addr_len);
    while (twin.kind == DNS_PLACE_NONE && reg_nodes_next(&it, &node)) {
        twin = dns_place_tagged(node.tagged, ask->type);
    }
    reg_iter_end(&it);
    return twin;
}

/* The name itself holds the address. When the question is for another type, the address goes into
 * the additional section. Such a name is the target of SRV records, so it also leads to the other
 * address of an instance that has one of each family. */
static void plan_addr(struct lookup *lookup)
{
    const struct dns_ask *ask = lookup->ask;
    lookup->ttl = dns_ttl_seconds(lookup->zone->options.settings.node_ttl_ns);
    dns_plan_begin(lookup->builder, DNS_RCODE_NOERROR);
    struct dns_place place = {.kind = ask->addr_len == 4 ? DNS_PLACE_V4 : DNS_PLACE_V6};
    memcpy(place.ip, ask->addr, ask->addr_len);
    const struct dns_rr rr = lookup_rr_address(lookup, &place, DNS_REF_QUESTION);
    if (ask->type == DNS_TYPE_ANY || ask->type == rr.type) {
        (void)dns_plan_unit_add(lookup->builder, &rr); /* the first always has room */
        return;
    }
    bool wants_address = ask->type == DNS_TYPE_A || ask->type == DNS_TYPE_AAAA;
    const struct dns_place twin =
        wants_address ? address_twin(lookup) : (struct dns_place){.kind = DNS_PLACE_NONE};
    if (twin.kind != DNS_PLACE_NONE) {
        const struct dns_rr other = lookup_rr_address(lookup, &twin, DNS_REF_QUESTION);
        (void)dns_plan_unit_add(lookup->builder, &other); /* likewise */
    } else {
        lookup_no_data(lookup);
    }
    dns_plan_run_add(lookup->builder, DNS_RUN_EXTRA, &rr);
}

/* Find the name for an address: of a node that has it, else of a service. The first that can be a
 * DNS name counts. */
static bool reverse_find(struct lookup *lookup, struct dns_ref *target)
{
    const struct dns_ask *ask = lookup->ask;
    struct reg_iter it;
    struct reg_node node;
    bool found = false;
    reg_nodes_at(lookup->rd, &it, ask->addr, ask->addr_len);
    while (!found && reg_nodes_next(&it, &node)) {
        found = lookup_name_ref(lookup, node.name, DNS_SUFFIX_NODE, target);
    }
    reg_iter_end(&it);
    if (found) {
        return true;
    }
    struct reg_service service;
    reg_instances_at(lookup->rd, &it, ask->addr, ask->addr_len);
    while (!found && reg_instances_next(&it, &service)) {
        found = lookup_name_ref(lookup, service.name, DNS_SUFFIX_SERVICE, target);
    }
    reg_iter_end(&it);
    return found;
}

static void plan_reverse(struct lookup *lookup)
{
    const struct dns_ask *ask = lookup->ask;
    dns_plan_begin(lookup->builder, DNS_RCODE_NOERROR);
    struct dns_rr rr = lookup_rr(lookup, DNS_TYPE_PTR, DNS_REF_QUESTION);
    lookup->deps->any_change = ask->addr_len != 0;
    if (ask->addr_len != 0 && reverse_find(lookup, &rr.u.target)) {
        /* As from Consul, plain clients get it whatever type they ask for. */
        if (ask->plain || ask->type == DNS_TYPE_PTR || ask->type == DNS_TYPE_ANY) {
            (void)dns_plan_unit_add(lookup->builder, &rr); /* the first always has room */
        } else {
            lookup_negative(lookup, DNS_RCODE_NOERROR);
        }
        if (ask->plain && ask->type == DNS_TYPE_SOA) {
            const struct dns_rr soa = lookup_rr_soa(lookup);
            dns_plan_run_add(lookup->builder, DNS_RUN_AUTHORITY, &soa);
        }
    } else if (lookup->zone->options.settings.recursors.n != 0 && ask->agent == NULL) {
        /* A recursor may know the address: the responder asks one when it finds this. */
        dns_plan_begin(lookup->builder, DNS_RCODE_REFUSED);
    } else {
        /* Where the name holds only the beginning of an address, others are below it. */
        lookup_absent(lookup, ask->apex == 0);
    }
}

/* ---- the zone ---- */

/* Add a unit for each server: its NS record, and its address as glue. */
static void servers_add(struct lookup *lookup)
{
    struct instances is;
    struct instance in;
    lookup->builder->head.shuffle = true;
    lookup->builder->head.units_limit = SERVERS_MAX;
    instances_begin(lookup, &is, slice_str(lookup->zone->options.server_service),
                    slice_of(NULL, 0));
    bool room = true;
    while (room && instances_next(&is, &in)) {
        struct dns_rr rr = lookup_rr(lookup, DNS_TYPE_NS, DNS_SUFFIX_ZONE);
        if (!lookup_name_ref(lookup, in.node.name, DNS_SUFFIX_NODE, &rr.u.target)) {
            continue;
        }
        room = dns_plan_unit_add(lookup->builder, &rr);
        struct dns_place places[DNS_PLACES_MAX];
        unsigned n = dns_places_node(&in.node, DNS_TYPE_ANY, places);
        const bool has_ip = places[0].kind == DNS_PLACE_V4 || places[0].kind == DNS_PLACE_V6;
        for (unsigned i = 0; room && has_ip && i < n; i++) {
            struct dns_rr glue = lookup_rr_address(lookup, &places[i], DNS_REF_TARGET);
            dns_plan_unit_more(lookup->builder, DNS_PART_ADDRESS, &glue);
        }
    }
    reg_iter_end(&is.it);
}

/* The name is a zone: its SOA. The domain itself has name servers, too. */
static void plan_zone(struct lookup *lookup)
{
    const struct dns_ask *ask = lookup->ask;
    size_t domain_at;
    (void)dns_zone_domain(lookup->zone, ask->wire, ask->wire_len, &domain_at); /* only where */
    lookup->ttl = dns_ttl_seconds(lookup->zone->options.settings.node_ttl_ns);
    dns_plan_begin(lookup->builder, DNS_RCODE_NOERROR);
    if (ask->kind == DNS_ASK_SOA) {
        struct dns_rr soa = lookup_rr_soa(lookup);
        dns_plan_run_add(lookup->builder, DNS_RUN_LEAD, &soa);
        lookup->builder->head.units_in_authority = true;
    }
    if (ask->plain || domain_at == 0) {
        servers_add(lookup);
    }
}

static void lookup_plan(struct lookup *lookup)
{
    switch (lookup->ask->kind) {
        case DNS_ASK_FOREIGN:
            assert(false); /* the caller refuses them */
            break;
        case DNS_ASK_NONE:
            lookup->deps->asker = lookup->ask->datacenter.len > 0; /* that one may join later */
            lookup_negative(lookup, DNS_RCODE_NXDOMAIN);
            break;
        case DNS_ASK_EMPTY:
            lookup_absent(lookup, true);
            lookup->builder->head.stops_minimization =
                lookup->ask->has_aliases && !lookup->ask->plain && lookup->ask->type == DNS_TYPE_A;
            break;
        case DNS_ASK_BLANK:
            lookup_no_data(lookup);
            break;
        case DNS_ASK_SERVICE:
            plan_service(lookup);
            break;
        case DNS_ASK_QUERY:
            plan_query(lookup);
            break;
        case DNS_ASK_NODE:
            plan_node(lookup);
            break;
        case DNS_ASK_ADDR:
            plan_addr(lookup);
            break;
        case DNS_ASK_REVERSE:
            plan_reverse(lookup);
            break;
        case DNS_ASK_SOA:
        case DNS_ASK_NS:
            plan_zone(lookup);
            break;
    }
}

/* On a client agent, returns the data that the plan needed but the cache lacks. The cache has the
 * nodes and addresses of its services' instances, so the targets of SRV records resolve locally. */
static enum dns_gap lookup_find_gap(struct lookup *lookup)
{
    struct dns_deps *deps = lookup->deps;
    if (lookup->ask->kind == DNS_ASK_REVERSE || lookup->ask->datacenter.len > 0 ||
        (deps->any_change && lookup->ask->kind != DNS_ASK_ADDR)) {
        return DNS_GAP_OTHER;
    }
    for (unsigned i = 0; i < deps->n; i++) {
        const struct slice name = slice_of(deps->dep[i].name, deps->dep[i].len);
        struct reg_node node;
        if (deps->dep[i].kind != REG_W_SERVICE) {
            if (deps->dep[i].kind != REG_W_NODE || !reg_node_find(lookup->rd, name, &node)) {
                return DNS_GAP_OTHER;
            }
        } else if (!reg_cache_contains(lookup->rd, REG_CACHE_SERVICE, name)) {
            deps->missing_service = name;
            return DNS_GAP_SERVICE;
        } else if (i == 0) {
            lookup->builder->head.cached_service = reg_watch_key(REG_W_SERVICE, name);
        }
    }
    return DNS_GAP_NONE;
}

struct dns_plan *dns_lookup(const struct dns_lookup_context *context,
                            const struct dns_ask *ask,
                            struct dns_deps *deps)
{
    struct lookup lookup = {.zone = context->zone,
                            .rd = context->rd,
                            .as = context->as,
                            .preview = context->preview,
                            .builder = context->builder,
                            .editor = dns_plan_editor(context->outdated),
                            .ask = ask,
                            .instances_left = context->instances_max,
                            .deps = deps};
    deps->n = 0;
    deps->any_change = false;
    deps->asker = false;
    deps->gap = DNS_GAP_NONE;
    deps->by_zone = false;
    deps->by_agent = false;
    if (ask->type == DNS_TYPE_AXFR || ask->type == DNS_TYPE_IXFR) {
        dns_plan_begin(context->builder, DNS_RCODE_NOTIMP);
        return dns_plan_end(context->builder);
    }
    reg_read_begin(context->rd);
    (void)reg_read_as(context->rd, context->as); /* until the bracket ends */
    lookup_plan(&lookup);
    if (lookup.n_broken_aliases > 0 && dns_plan_units(lookup.builder) == 0) {
        lookup_refuse_query(&lookup, &lookup.broken_alias);
    }
    if (context->zone->options.client != NULL) {
        deps->gap = lookup_find_gap(&lookup);
    }
    lookup.builder->position = reg_change_position(context->rd);
    lookup.builder->index = reg_read_index(context->rd);
    reg_read_end(context->rd);
    buf_fini(&lookup.node_addresses);
    buf_fini(&lookup.instance_addresses);
    lookup.builder->head.subject = lookup.subject;
    if (deps->by_zone && (lookup.ask->zone_key != 0 || lookup.ask->agent != NULL)) {
        lookup.builder->head.for_subnet = true; /* resolvers must not share it between subnets */
    }
    if (lookup.cut || deps->gap != DNS_GAP_NONE) {
        return NULL;
    }
    if (lookup.builder == lookup.editor) {
        return context->outdated;
    }
    if (lookup.builder->edits_left >= EDITABLE_MIN && !deps->asker && !deps->by_agent) {
        return dns_plan_end_editable(lookup.builder, context->editable_size_max);
    }
    return dns_plan_end(lookup.builder);
}
