/* An *endpoint* is an address and port. A *claim* is an instance with the stamp that librollcall
 * and `rollcall run` put into its Meta, which identifies the process that registered it.
 *
 * The first pass groups the claims by endpoint. The second pass looks for instances of other
 * services at those endpoints. Checks are read only at an endpoint that several services share.
 * There, each instance is compared with one *suspect*: the oldest healthy claim that sends no
 * heartbeats, so that its program may be gone. */
#include "agent/status/address_conflicts.h"

#include <stdio.h>

#include "base/hash.h"
#include "base/hash_map.h"
#include "base/log/problems.h"
#include "base/net/ip.h"
#include "base/net/owner_stamp.h"
#include "base/vector.h"
#include "registry/catalog/condition.h"
#include "registry/core/registered.h"

#define SHARED_ADDRESS_KEY "shared-address"

enum {
    CLAIMS_MAX = 1000000,
    PORTS = 65536,
    /* A program that registers several names in a row gets stamps within this time. */
    ONE_PROGRAM_NS = 100 * 1000 * 1000
};

enum protocol { PROTOCOL_TCP, PROTOCOL_UDP, PROTOCOLS };

/* Claims are referred to by their position plus one, and 0 is no claim. */
struct claim {
    struct slice node, id;
    uint32_t next; /* at the same endpoint */
};

struct endpoint {
    struct slice service; /* of the claims; empty if they have different services */
    uint32_t claims;
    uint32_t suspects[PROTOCOLS];
    bool has_selected; /* @suspects is valid */
    bool is_reported;
};

struct conflict_scan {
    struct reg_reader *reader;
    VECTOR(struct claim) claims;
    VECTOR(struct endpoint) endpoints;
    struct hash_map positions; /* in @endpoints, by conflict_endpoint_hash() */
    uint8_t ports[PORTS / 8];  /* a bit for the port of each claim */
    unsigned reported;
    bool has_shared; /* several services use one of the endpoints */
};

/* An instance, and what its checks show. */
struct listener {
    struct reg_service instance;
    struct slice stamp; /* empty if it is no claim */
    uint64_t registered_index;
    enum protocol protocol;
    bool has_heartbeat;
};

/* ---- Instances ---- */

static struct slice conflict_stamp(const struct reg_service *instance)
{
    return reg_map_value(instance->meta, OWNER_STAMP_KEY);
}

/* Returns true if the address of @instance may be that of an ingress or load balancer. The targets
 * of its checks cannot show that, because client agents do not send them to the servers. */
static bool conflict_shares_address(const struct reg_service *instance)
{
    const struct slice address = instance->address;
    return (address.len > 0 && ip_version(address) == 0 &&
            !slice_ieq(address, SLICE_LIT("localhost"))) ||
           slice_ieq(reg_map_value(instance->meta, SHARED_ADDRESS_KEY), SLICE_LIT("true"));
}

/* Catalog entries and definition files describe a program, and proxies stand in front of one. */
static bool conflict_is_own_registration(const struct reg_service *instance)
{
    return (instance->origin == REG_ORIGIN_AGENT || instance->origin == REG_ORIGIN_CLUSTER) &&
           instance->kind.len == 0 && instance->port > 0 && instance->port < PORTS &&
           !conflict_shares_address(instance);
}

static struct slice conflict_address(struct reg_reader *reader, const struct reg_service *instance)
{
    struct reg_node node;
    const bool uses_node =
        instance->address.len == 0 && reg_node_find(reader, instance->node, &node);
    return uses_node ? node.address : instance->address;
}

static uint64_t conflict_hash_name(uint64_t hash, struct slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        hash = hash64_step(hash, (unsigned char)slice_lower(name.p[i]));
    }
    return hash64_step(hash, 0);
}

static uint64_t conflict_endpoint_hash(struct reg_reader *reader,
                                       const struct reg_service *instance)
{
    const struct slice address = conflict_address(reader, instance);
    uint64_t hash = hash64_mix((uint64_t)instance->port);
    bool is_local = false;
    struct ip ip;
    if (ip_parse(address, &ip)) {
        ip = ip_unmap(ip);
        hash = hash64(hash, slice_of((const char *)ip.bytes, ip.len));
        is_local = ip_is_loopback(ip) || ip_is_unspecified(ip) || ip_is_link_local(ip);
    } else {
        hash = conflict_hash_name(hash, address);
        is_local = address.len == 0 || slice_ieq(address, SLICE_LIT("localhost"));
    }
    /* Every host has these addresses. The node of a cluster-owned instance is not its host. */
    if (is_local && instance->origin != REG_ORIGIN_CLUSTER) {
        hash = conflict_hash_name(hash, instance->node);
    }
    return hash64_mix(hash);
}

/* Completes @listener, whose instance is set. Returns false if lookups omit the instance. */
static bool conflict_inspect(struct reg_reader *reader, struct listener *listener)
{
    const struct reg_service *instance = &listener->instance;
    struct reg_condition health;
    reg_condition(reader, instance, &health);
    if (!reg_state_is_healthy(health.state)) {
        return false;
    }
    listener->stamp = conflict_stamp(instance);
    /* A client agent's registrations have no index. A move changes the ModifyIndex. */
    listener->registered_index =
        MAX(reg_registered_index(reader, instance),
            instance->origin == REG_ORIGIN_CLUSTER ? 0 : instance->modify_index);
    listener->has_heartbeat = false;
    bool is_udp = reg_list_has(instance->tags, SLICE_LIT("udp"), true); /* as Registrator sets it */
    struct reg_iter it;
    struct reg_check check;
    reg_instance_checks(reader, &it, instance->node, instance->id);
    while (reg_checks_next(&it, &check)) {
        listener->has_heartbeat = listener->has_heartbeat || slice_is(check.type, "ttl");
        is_udp = is_udp || slice_is(check.type, "udp");
    }
    reg_iter_end(&it);
    listener->protocol = is_udp ? PROTOCOL_UDP : PROTOCOL_TCP;
    return true;
}

/* ---- The rule ---- */

/* Returns true if one process has probably created both stamps, which begin with their time. */
static bool conflict_is_one_program(struct slice first, struct slice second)
{
    uint64_t first_ns = 0;
    uint64_t second_ns = 0;
    return slice_eq(first, second) ||
           (slice_to_u64(slice_digits(first), UINT64_MAX, &first_ns) &&
            slice_to_u64(slice_digits(second), UINT64_MAX, &second_ns) &&
            MAX(first_ns, second_ns) - MIN(first_ns, second_ns) < ONE_PROGRAM_NS);
}

/* Stamps keep their order when a restarted agent registers its instances again. */
static bool conflict_is_later(const struct listener *a, const struct listener *b)
{
    return a->stamp.len > 0 && b->stamp.len > 0 ? slice_order(&a->stamp, &b->stamp) > 0
                                                : a->registered_index > b->registered_index;
}

static bool conflict_exists(const struct listener *suspect, const struct listener *other)
{
    return !slice_ieq(suspect->instance.name, other->instance.name) &&
           conflict_is_later(other, suspect) &&
           !conflict_is_one_program(suspect->stamp, other->stamp);
}

static void conflict_report(struct reg_reader *reader,
                            const struct reg_service *suspect,
                            const struct reg_service *other)
{
    const struct slice address = conflict_address(reader, suspect);
    const bool is_ipv6 = ip_version(address) == 6;
    char endpoint[PROBLEM_CAUSE_SIZE];
    (void)snprintf(endpoint, sizeof endpoint, "%s%.*s%s:%d", is_ipv6 ? "[" : "",
                   SLICE_ARGS(address), is_ipv6 ? "]" : "",
                   suspect->port); /* a long name is truncated */
    problem_report(FROM_CATALOG, CONDITION_ADDRESS_CONFLICT, slice_str(endpoint),
                   "Two services use %s, so requests can reach the wrong program: %.*s (ID %.*s, "
                   "node %.*s) was registered before %.*s (ID %.*s, node %.*s)",
                   endpoint, SLICE_ARGS(suspect->name), SLICE_ARGS(suspect->id),
                   SLICE_ARGS(suspect->node), SLICE_ARGS(other->name), SLICE_ARGS(other->id),
                   SLICE_ARGS(other->node));
}

/* ---- The two passes ---- */

/* Returns false if memory is exhausted. */
static bool conflict_add_claim(struct conflict_scan *scan, const struct reg_service *instance)
{
    const uint64_t hash = conflict_endpoint_hash(scan->reader, instance);
    const uint64_t *known = hash_map_find(&scan->positions, hash);
    const size_t position = known != NULL ? *known : scan->endpoints.len;
    if (position >= scan->endpoints.len) {
        const struct endpoint added = {.service = instance->name};
        if (!vector_push(&scan->endpoints, &added)) {
            return false;
        }
        (void)hash_map_put(&scan->positions, hash, position); /* `failed` shows an error */
    }
    struct endpoint *endpoint = &scan->endpoints.items[position];
    const struct claim claim = {instance->node, instance->id, endpoint->claims};
    if (scan->positions.failed || !vector_push(&scan->claims, &claim)) {
        return false;
    }
    endpoint->claims = (uint32_t)scan->claims.len;
    if (!slice_ieq(endpoint->service, instance->name)) {
        endpoint->service = slice_of(NULL, 0);
    }
    scan->ports[instance->port / 8] |= (uint8_t)(1U << (instance->port % 8));
    return true;
}

/* Returns false if memory is exhausted. */
static bool conflict_collect_claims(struct conflict_scan *scan)
{
    struct reg_iter it;
    struct reg_service instance;
    bool ok = true;
    reg_all_instances(scan->reader, &it);
    while (ok && scan->claims.len < CLAIMS_MAX && reg_instances_next(&it, &instance)) {
        if (conflict_is_own_registration(&instance) && conflict_stamp(&instance).len > 0) {
            ok = conflict_add_claim(scan, &instance);
        }
    }
    reg_iter_end(&it);
    return ok;
}

/* Returns false if @number is 0, or lookups omit the claim. */
static bool conflict_read_claim(const struct conflict_scan *scan,
                                uint32_t number,
                                struct listener *out)
{
    const struct claim *claim = number == 0 ? NULL : &scan->claims.items[number - 1];
    return claim != NULL &&
           reg_service_find(scan->reader, claim->node, claim->id, &out->instance) &&
           conflict_inspect(scan->reader, out);
}

static void conflict_select_suspects(const struct conflict_scan *scan, struct endpoint *endpoint)
{
    struct listener oldest[PROTOCOLS] = {0};
    struct listener claim;
    for (uint32_t n = endpoint->claims; n != 0; n = scan->claims.items[n - 1].next) {
        if (conflict_read_claim(scan, n, &claim) && !claim.has_heartbeat &&
            (endpoint->suspects[claim.protocol] == 0 ||
             conflict_is_later(&oldest[claim.protocol], &claim))) {
            oldest[claim.protocol] = claim;
            endpoint->suspects[claim.protocol] = n;
        }
    }
    endpoint->has_selected = true;
}

/* Compares @other, whose instance is set, with the suspect at its endpoint. */
static void conflict_compare(struct conflict_scan *scan, struct listener *other)
{
    const uint64_t *position =
        hash_map_find(&scan->positions, conflict_endpoint_hash(scan->reader, &other->instance));
    struct endpoint *endpoint = position == NULL ? NULL : &scan->endpoints.items[*position];
    if (endpoint == NULL || endpoint->is_reported ||
        slice_ieq(endpoint->service, other->instance.name)) {
        return;
    }
    scan->has_shared = true;
    if (!endpoint->has_selected) {
        conflict_select_suspects(scan, endpoint);
    }
    struct listener suspect;
    if ((endpoint->suspects[PROTOCOL_TCP] != 0 || endpoint->suspects[PROTOCOL_UDP] != 0) &&
        conflict_inspect(scan->reader, other) &&
        conflict_read_claim(scan, endpoint->suspects[other->protocol], &suspect) &&
        conflict_exists(&suspect, other)) {
        conflict_report(scan->reader, &suspect.instance, &other->instance);
        endpoint->is_reported = true;
        scan->reported++;
    }
}

static void conflict_compare_all(struct conflict_scan *scan)
{
    struct reg_iter it;
    struct listener other;
    reg_all_instances(scan->reader, &it);
    while (scan->reported <= PROBLEMS_PER_CONDITION && reg_instances_next(&it, &other.instance)) {
        const int32_t port = other.instance.port;
        if (conflict_is_own_registration(&other.instance) &&
            (scan->ports[port / 8] & (1U << (port % 8))) != 0) {
            conflict_compare(scan, &other);
        }
    }
    reg_iter_end(&it);
}

void address_conflicts_check(struct address_conflicts *state, struct reg_reader *reader)
{
    const struct address_conflicts current = {
        .instances_index = reg_index(reader, REG_W_INSTANCES, slice_of(NULL, 0)),
        .nodes_index = reg_index(reader, REG_W_NODES, slice_of(NULL, 0))};
    if (current.instances_index == state->instances_index &&
        current.nodes_index == state->nodes_index) {
        return;
    }
    struct conflict_scan scan = {.reader = reader};
    const bool is_complete = conflict_collect_claims(&scan);
    if (scan.claims.len > 0) {
        conflict_compare_all(&scan);
    }
    if (is_complete && !scan.has_shared) {
        *state = current;
    }
    vector_fini(&scan.claims);
    vector_fini(&scan.endpoints);
    hash_map_fini(&scan.positions);
}
