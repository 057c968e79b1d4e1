/* Anybody with write access to the key can change its value, so reading trusts none of it. */
#include "registry/routes/route_fallback.h"

#include "base/encoding.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/text/json.h"
#include "registry/core/state.h"
#include "registry/ports.h"
#include "registry/routes/route_admission.h"
#include "registry/routes/route_forward.h"
#include "registry/routes/route_publish.h"
#include "registry/routes/route_split.h"
#include "registry/wan_address.h"

void route_fallback_key(struct buf *out, struct slice service)
{
    buf_add_str(out, ROUTE_FALLBACK_PREFIX);
    for (size_t i = 0; i < service.len; i++) {
        buf_add_char(out, slice_lower(service.p[i]));
    }
}

/* ---- writing ---- */

static bool fallback_is_healthy(struct reg_reader *reader,
                                const struct route_split *split,
                                const struct reg_service *instance)
{
    struct reg_iter checks;
    if (route_split_bars(split, instance->tags)) {
        return false;
    }
    reg_instance_checks(reader, &checks, instance->node, instance->id);
    if (reg_checks_bar(&checks, true)) {
        return false;
    }
    reg_host_checks(reader, &checks, instance);
    return !reg_checks_bar(&checks, true);
}

bool route_fallback_has_healthy(struct reg_reader *reader, struct slice service)
{
    struct reg_iter instances;
    struct reg_service instance;
    struct route_split split;
    bool found = false;
    (void)route_split_find(reader, service, &split); /* an absent split bars no instance */
    reg_instances(reader, &instances, service);
    while (!found && reg_instances_next(&instances, &instance)) {
        found = fallback_is_healthy(reader, &split, &instance);
    }
    reg_iter_end(&instances);
    return found;
}

/* The members of "Sets". */
struct fallback_sets {
    struct buf members;
    struct hash_map fits; /* for each set so far */
    struct restriction_memo memo;
};

static void fallback_add_route(void *records, const struct reg_route *route)
{
    struct buf record = BUF_INIT;
    reg_route_encode(&record, route);
    buf_put_bytes(records, buf_slice(&record));
    ((struct buf *)records)->failed |= !buf_ok(&record);
    buf_fini(&record);
}

/* Sets the @hash for "Set", which JSON numbers represent exactly, and which no local set has.
 * Returns false if the routes of @instance do not fit. */
static bool fallback_add_set(struct fallback_sets *sets,
                             const struct reg_service *instance,
                             uint64_t *hash)
{
    *hash = 0;
    if (!route_publishes_restriction(&sets->memo, instance)) {
        return true;
    }
    *hash = hash64_mix(route_published(instance)) >> 11 | 1;
    const uint64_t *known = hash_map_find(&sets->fits, *hash);
    if (known != NULL) {
        return *known != 0;
    }
    struct buf records = BUF_INIT;
    route_publish_each(instance, fallback_add_route, &records);
    const bool fits = buf_ok(&records) &&
                      sets->members.len + base64_length(records.len) < ROUTE_FALLBACK_SET_BYTES_MAX;
    if (fits) {
        buf_printf(&sets->members, "%s\"%llu\":\"", sets->members.len > 0 ? "," : "",
                   (unsigned long long)*hash);
        base64_add(&sets->members, buf_slice(&records));
        buf_add_char(&sets->members, '"');
    }
    (void)hash_map_put(&sets->fits, *hash, fits); /* without memory, a set is repeated */
    buf_fini(&records);
    return fits;
}

static void fallback_put_instance(struct json *j,
                                  const struct reg_service *instance,
                                  const struct reg_node *node,
                                  uint64_t set)
{
    struct slice tag;
    struct reg_port port;
    json_obj(j);
    json_put_str(j, "ID", instance->id);
    json_put_str(j, "Node", node->name);
    json_put_str(j, "Address", instance->address.len > 0 ? instance->address : node->address);
    json_put_i64(j, "Port", instance->port);
    json_put_i64(j, "Weight", instance->weight_passing);
    json_key(j, "Tags");
    json_arr(j);
    for (struct rd tags = reg_list_iter(instance->tags); reg_list_next(&tags, &tag);) {
        json_str(j, tag);
    }
    json_arr_end(j);
    json_key(j, "Ports");
    json_obj(j);
    for (struct rd ports = rd_of(instance->ports); reg_ports_next(&ports, &port);) {
        json_key_slice(j, port.name);
        json_i64(j, port.port);
    }
    json_obj_end(j);
    if (set != 0) {
        json_put_i64(j, "Set", (int64_t)set);
    }
    json_obj_end(j);
}

void route_fallback_encode(struct reg_reader *reader,
                           struct slice service,
                           const char *datacenter,
                           bool translates,
                           struct buf *out)
{
    struct buf list = BUF_INIT;
    struct json j = json_to(&list);
    struct reg_iter instances;
    struct reg_service instance;
    struct reg_node node;
    struct route_split split;
    struct fallback_sets sets = {.members = BUF_INIT};
    uint64_t set;
    unsigned count = 0;
    (void)route_split_find(reader, service, &split); /* an absent split bars no instance */
    json_obj(&j);
    json_put_cstr(&j, "Datacenter", datacenter);
    json_key(&j, "Instances");
    json_arr(&j);
    reg_instances(reader, &instances, service);
    while (count < ROUTE_FALLBACK_INSTANCES_MAX && list.len < ROUTE_FALLBACK_BYTES_MAX &&
           reg_instances_next(&instances, &instance)) {
        if (!reg_node_find(reader, instance.node, &node) ||
            !fallback_is_healthy(reader, &split, &instance) ||
            !fallback_add_set(&sets, &instance, &set)) {
            continue;
        }
        if (translates) {
            wan_address_of_node(&node);
            wan_address_of_instance(&instance);
        }
        fallback_put_instance(&j, &instance, &node, set);
        count++;
    }
    reg_iter_end(&instances);
    json_arr_end(&j);
    if (sets.members.len > 0) {
        buf_printf(&list, ",\"Sets\":{%.*s}", SLICE_ARGS(buf_slice(&sets.members)));
    }
    json_obj_end(&j);
    if (count > 0 && buf_ok(&list) && buf_ok(&sets.members)) {
        buf_add_slice(out, buf_slice(&list));
    }
    buf_fini(&sets.members);
    hash_map_fini(&sets.fits);
    buf_fini(&list);
}

/* ---- reading ---- */

struct slice route_fallback_value(struct reg_reader *reader, struct slice service)
{
    struct buf key = BUF_INIT;
    struct reg_kv entry;
    route_fallback_key(&key, service);
    const struct acl *caller = reg_read_as(reader, NULL); /* a gateway needs no key:read */
    const bool found = buf_ok(&key) && reg_kv_find(reader, buf_slice(&key), &entry);
    (void)reg_read_as(reader, caller);
    buf_fini(&key);
    return found ? entry.value : SLICE_LIT("");
}

bool route_fallback_open(struct reg_reader *reader, struct slice service, struct rj_iter *out)
{
    struct rj_value instances;
    const bool found = rj_member(route_fallback_value(reader, service), "Instances", &instances) &&
                       instances.type == RJ_ARRAY;
    if (found) {
        *out = rj_iter(&instances);
    }
    return found;
}

/* Returns the text of a string between its quotes, or an empty slice. */
static struct slice fallback_text(const struct rj_value *value)
{
    return value->type == RJ_STRING ? slice_of(value->raw.p + 1, value->raw.len - 2)
                                    : slice_of(NULL, 0);
}

/* Returns a whole number from 0 to 65535, or else 0. */
static int32_t fallback_number(const struct rj_value *value)
{
    int32_t number = 0;
    for (size_t i = 0; i < value->raw.len; i++) {
        const char digit = value->raw.p[i];
        if (digit < '0' || digit > '9' || number * 10 + (digit - '0') > UINT16_MAX) {
            return 0;
        }
        number = number * 10 + (digit - '0');
    }
    return number;
}

static bool fallback_has_tag(const struct rj_value *tags, struct slice subset)
{
    struct rj_value tag;
    for (struct rj_iter all = rj_iter(tags); rj_next(&all, NULL, &tag);) {
        struct buf text = BUF_INIT;
        rj_text(&tag, &text);
        const bool is_equal = slice_eq(buf_slice(&text), subset);
        buf_fini(&text);
        if (is_equal) {
            return true;
        }
    }
    return false;
}

static int32_t fallback_named_port(const struct rj_value *ports, struct slice name)
{
    struct slice key;
    struct rj_value value;
    for (struct rj_iter all = rj_iter(ports); rj_next(&all, &key, &value);) {
        if (slice_ieq(key, name)) {
            return fallback_number(&value);
        }
    }
    return 0;
}

static bool fallback_read_instance(const struct rj_value *object,
                                   struct slice subset,
                                   struct slice port,
                                   struct route_fallback_instance *out)
{
    struct slice key;
    struct rj_value value;
    bool has_subset = subset.len == 0;
    *out = (struct route_fallback_instance){.port = 0};
    for (struct rj_iter members = rj_iter(object); rj_next(&members, &key, &value);) {
        if (slice_is(key, "ID")) {
            out->id = fallback_text(&value);
        } else if (slice_is(key, "Node")) {
            out->node = fallback_text(&value);
        } else if (slice_is(key, "Address")) {
            out->address = fallback_text(&value);
        } else if (slice_is(key, "Set")) {
            out->set = slice_to_u64_or(value.raw, UINT64_MAX, UINT64_MAX);
        } else if (slice_is(key, "Weight")) {
            out->weight = fallback_number(&value);
        } else if (slice_is(key, "Port") && port.len == 0) {
            out->port = fallback_number(&value);
        } else if (slice_is(key, "Ports") && port.len > 0 && value.type == RJ_OBJECT) {
            out->port = fallback_named_port(&value, port);
        } else if (slice_is(key, "Tags") && value.type == RJ_ARRAY) {
            out->tags = value;
            has_subset = has_subset || fallback_has_tag(&value, subset);
        }
    }
    return has_subset && out->port != 0 && out->id.len > 0 && out->id.len <= REG_NAME_MAX &&
           out->node.len > 0 && out->node.len <= REG_NAME_MAX && out->address.len > 0;
}

bool route_fallback_next(struct rj_iter *instances,
                         struct slice subset,
                         struct slice port,
                         struct route_fallback_instance *out)
{
    struct rj_value entry;
    while (rj_next(instances, NULL, &entry)) {
        if (entry.type == RJ_OBJECT && fallback_read_instance(&entry, subset, port, out)) {
            return true;
        }
    }
    return false;
}

/* Appends the routes in the base64 @text to @routes. Returns false if any of them is malformed. */
static bool fallback_read_set(struct slice text, struct route_list *routes)
{
    char *records = malloc(text.len + 1);
    size_t size = 0;
    stored_must(records != NULL ? 0 : E_NOMEM, "routes");
    bool is_valid = base64_decode(text, records, &size);
    for (struct rd in = rd_of(slice_of(records, size)); is_valid && rd_left(&in) > 0;) {
        struct reg_route route;
        is_valid = reg_route_decode(rd_bytes(&in), &route) == 0 && route.plugins.len == 0 &&
                   route.source != ROUTE_KV && route.methods < 1 << ROUTE_VERBS &&
                   reg_route_is_well_formed(&route) && route_can_strip(&route);
        if (is_valid) {
            route_list_collect(routes, &route);
        }
    }
    free(records);
    return is_valid;
}

void route_fallback_read_sets(struct slice value,
                              struct route_list *routes,
                              struct route_sets *sets)
{
    struct rj_value member;
    struct slice key;
    if (!rj_member(value, "Sets", &member) || member.type != RJ_OBJECT) {
        return;
    }
    struct rj_iter all = rj_iter(&member);
    while (sets->len < ROUTE_FALLBACK_INSTANCES_MAX && rj_next(&all, &key, &member)) {
        const size_t before = routes->routes.len;
        struct route_set set = {.is_remote = true};
        if (slice_to_u64(key, INT64_MAX, &set.hash) &&
            fallback_read_set(fallback_text(&member), routes)) {
            set.n_routes = routes->routes.len - before;
            stored_must(vector_push(sets, &set) ? 0 : E_NOMEM, "routes");
        }
        while (routes->routes.len > before + set.n_routes) {
            route_list_pop(routes);
        }
    }
    route_sets_locate(sets, routes);
}
