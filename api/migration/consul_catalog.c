/* Converts nodes, service instances and checks. A registration record has a node and at most one
 * instance or check. The record with only the node comes first.
 *
 * A node with a serfHealth check had a Consul agent. Its instances and checks get the origin of a
 * client agent's registrations, so that the Rollcall agent that claims the node replaces or removes
 * them. Until then, its checks are marked as imported. */
#include "api/json/mesh_types.h"
#include "api/json/registration_parts.h"
#include "api/migration/consul_import_private.h"
#include "base/hash.h"
#include "registry/catalog/imported_check.h"
#include "registry/members.h"

static uint64_t catalog_node_hash(struct slice name)
{
    uint64_t hash = HASH64_INIT;
    for (size_t i = 0; i < name.len; i++) {
        hash = hash64_step(hash, (unsigned char)slice_lower(name.p[i]));
    }
    return hash64_mix(hash);
}

static bool catalog_had_agent(const struct consul_import *import, struct slice node)
{
    return hash_map_find(&import->agent_nodes, catalog_node_hash(node)) != NULL;
}

/* ---- the JSON objects of a registration ---- */

static bool catalog_is_empty(const struct msgpack_value *value)
{
    const struct msgpack_value *content = NULL;
    switch (value->type) {
        case MSGPACK_NIL:
            return true;
        case MSGPACK_BOOL:
        case MSGPACK_UINT:
            return value->uint == 0;
        case MSGPACK_BYTES:
            return value->bytes.len == 0;
        case MSGPACK_ARRAY:
            return value->parts == 1;
        case MSGPACK_MAP:
            for (const struct msgpack_value *key; (key = msgpack_next(value, content)) != NULL;) {
                content = key + key->parts;
                if (!catalog_is_empty(content)) {
                    return false;
                }
            }
            return true;
        case MSGPACK_NEGATIVE:
        case MSGPACK_FLOAT:
            break;
    }
    return false;
}

/* Writes a Go struct as Consul's API shows it: without most of its empty fields. */
static void catalog_write_struct(struct json *out, const struct msgpack_value *value)
{
    const struct msgpack_value *item = NULL;
    if (value->type == MSGPACK_ARRAY) {
        json_arr(out);
        while ((item = msgpack_next(value, item)) != NULL) {
            catalog_write_struct(out, item);
        }
        json_arr_end(out);
        return;
    }
    if (value->type != MSGPACK_MAP) {
        msgpack_to_json(out, value);
        return;
    }
    json_obj(out);
    for (const struct msgpack_value *key; (key = msgpack_next(value, item)) != NULL;) {
        item = key + key->parts;
        const struct slice name = key->type == MSGPACK_BYTES ? key->bytes : slice_of(NULL, 0);
        const bool is_user_map = slice_is(name, "Config") || slice_is(name, "Arguments");
        if (is_user_map && item->parts > 1) {
            json_key_slice(out, name);
            msgpack_to_json(out, item);
        } else if (slice_is(name, "MeshGateway") || slice_is(name, "Datacenter") ||
                   (name.len > 0 && !catalog_is_empty(item))) {
            json_key_slice(out, name);
            catalog_write_struct(out, item);
        }
    }
    json_obj_end(out);
}

static void catalog_check_types(struct fields *f, const char *name, struct slice text)
{
    struct mesh_error error = {.value = NULL};
    json_t *value = text.len > 0 ? json_loadb(text.p, text.len, JSON_ALLOW_NUL, NULL) : NULL;
    if (value != NULL) {
        json_decref(mesh_convert(mesh_type_of(name), value, MESH_FROM_REQUEST, &error));
    }
    if (error.value != NULL) {
        const struct decode_memory memory = fields_memory(f);
        fields_reject(f, define_printf(&memory, "%s%s", name, error.path).p);
    }
    json_decref(value);
}

/* Returns the struct @name as JSON text, which is empty if the struct is. */
static struct slice catalog_struct_text(struct fields *f,
                                        const struct msgpack_value *parent,
                                        const char *name)
{
    const struct msgpack_value *value = field_map(f, parent, name);
    struct buf text = BUF_INIT;
    struct json out = json_to(&text);
    if (value != NULL && !catalog_is_empty(value)) {
        catalog_write_struct(&out, value);
    }
    const struct slice kept = fields_keep(f, &text);
    catalog_check_types(f, name, kept);
    return kept;
}

/* ---- nodes ---- */

static void catalog_check_datacenter(struct consul_import *import, struct slice datacenter)
{
    const char *own = import->options.datacenter;
    if (own == NULL || datacenter.len == 0 || slice_ieq(datacenter, slice_str(own)) ||
        import->pass.warned_of_datacenter) {
        return;
    }
    import->pass.warned_of_datacenter = true;
    consul_report_warn(&import->pass.report,
                       "The snapshot is from the datacenter \"%.*s\", but this cluster is \"%s\". "
                       "DNS names and ACL rules that name the datacenter no longer match",
                       SLICE_ARGS(datacenter), own);
}

static int catalog_import_node(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct reg_node node = {
        .id = field_bytes(f, record, "ID"),
        .name = field_required(f, record, "Node"),
        .address = field_bytes(f, record, "Address"),
        .tagged = field_string_map(f, record, "TaggedAddresses"),
        .meta = field_string_map(f, record, "NodeMeta"),
        .locality = catalog_struct_text(f, record, "Locality"),
        .create_index = field_u64(f, record, "CreateIndex"),
        .modify_index = field_u64(f, record, "ModifyIndex"),
    };
    catalog_check_datacenter(import, field_bytes(f, record, "Datacenter"));
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_node(import->pass.builder, &node);
}

/* ---- instances ---- */

static struct decode_array catalog_read_ports(struct fields *f, const struct msgpack_value *service)
{
    const struct msgpack_value *ports = field_array(f, service, "Ports");
    if (ports == NULL) {
        return (struct decode_array){NULL, 0};
    }
    const struct decode_memory memory = fields_memory(f);
    struct define_port *items = memory.alloc(memory.arg, DEFINE_PORTS_MAX * sizeof *items);
    unsigned count = 0;
    for (const struct msgpack_value *port = NULL; (port = msgpack_next(ports, port)) != NULL;) {
        if (count == DEFINE_PORTS_MAX) {
            fields_reject(f, "Ports");
            break;
        }
        items[count++] = (struct define_port){.name = field_bytes(f, port, "Name"),
                                              .port = field_i32(f, port, "Port"),
                                              .is_default = field_bool(f, port, "Default")};
    }
    return (struct decode_array){items, count};
}

/* Consul has accepted the instance, so the validation of a registration does not apply. */
static int catalog_import_service(struct consul_import *import,
                                  struct slice node,
                                  const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct decode_memory memory = fields_memory(f);
    const struct msgpack_value *weights = field_map(f, record, "Weights");
    const struct define_weights given = {.passing = field_i32(f, weights, "Passing"),
                                         .warning = field_i32(f, weights, "Warning")};
    const struct define_service definition = {
        .kind = field_bytes(f, record, "Kind"),
        .id = field_bytes(f, record, "ID"),
        .name = field_required(f, record, "Service"),
        .address = field_bytes(f, record, "Address"),
        .socket_path = field_bytes(f, record, "SocketPath"),
        .tags = field_strings(f, record, "Tags"),
        .meta = field_string_map(f, record, "Meta"),
        .tagged = field_addresses(f, record, "TaggedAddresses"),
        .port = field_i32(f, record, "Port"),
        .ports = catalog_read_ports(f, record),
        .enable_tag_override = field_bool(f, record, "EnableTagOverride"),
        .weights = &given,
        .proxy = catalog_struct_text(f, record, "Proxy"),
        .connect = catalog_struct_text(f, record, "Connect"),
        .locality = catalog_struct_text(f, record, "Locality"),
    };
    struct reg_service service;
    struct define_error error;
    define_service_fill(&memory, &definition, &service);
    if (definition.ports.n > 0) {
        struct define_service named = definition;
        named.port = 0; /* Consul also stores the default port there */
        if (define_ports_take(&memory, &named, &service, 0, "", &error) != 0) {
            fields_reject(f, "Ports");
        }
    }
    service.node = node;
    service.origin = catalog_had_agent(import, node) ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG;
    service.create_index = field_u64(f, record, "CreateIndex");
    service.modify_index = field_u64(f, record, "ModifyIndex");
    if (slice_is(service.id, "consul") && slice_is(service.name, "consul")) {
        import->pass.report.dropped[CONSUL_DROP_SERVERS]++;
        return 0;
    }
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_service(import->pass.builder, &service);
}

/* ---- checks ---- */

static struct define_catalog_probe catalog_read_probe(struct fields *f,
                                                      const struct msgpack_value *definition)
{
    return (struct define_catalog_probe){
        .interval_ns = field_duration_ns(f, definition, "Interval"),
        .timeout_ns = field_duration_ns(f, definition, "Timeout"),
        .deregister_after_ns = field_duration_ns(f, definition, "DeregisterCriticalServiceAfter"),
        .ttl_ns = field_duration_ns(f, definition, "TTL"),
        .http = field_bytes(f, definition, "HTTP"),
        .tls_server_name = field_bytes(f, definition, "TLSServerName"),
        .method = field_bytes(f, definition, "Method"),
        .body = field_bytes(f, definition, "Body"),
        .tcp = field_bytes(f, definition, "TCP"),
        .udp = field_bytes(f, definition, "UDP"),
        .h2ping = field_bytes(f, definition, "H2PING"),
        .os_service = field_bytes(f, definition, "OSService"),
        .docker_id = field_bytes(f, definition, "DockerContainerID"),
        .shell = field_bytes(f, definition, "Shell"),
        .grpc = field_bytes(f, definition, "GRPC"),
        .alias_node = field_bytes(f, definition, "AliasNode"),
        .alias_service = field_bytes(f, definition, "AliasService"),
        .session_name = field_bytes(f, definition, "SessionName"),
        .header = field_headers(f, definition, "Header"),
        .args = field_strings(f, definition, "ScriptArgs"),
        .output_max = field_i32(f, definition, "OutputMaxSize"),
        .h2ping_use_tls = field_bool(f, definition, "H2PingUseTLS") ? 1 : -1,
        .grpc_use_tls = field_bool(f, definition, "GRPCUseTLS") ? 1 : -1,
        .tls_skip_verify = field_bool(f, definition, "TLSSkipVerify"),
        .disable_redirects = field_bool(f, definition, "DisableRedirects"),
        .tcp_use_tls = field_bool(f, definition, "TCPUseTLS"),
    };
}

/* The serfHealth check keeps the catalog origin, because its node is not a member yet. */
static void catalog_mark_agent_check(struct consul_import *import, struct reg_check *check)
{
    const bool is_node_health = slice_is(check->check_id, REG_SERF_HEALTH);
    if (is_node_health) {
        (void)hash_map_put(&import->agent_nodes, catalog_node_hash(check->node), 0);
    } else if (catalog_had_agent(import, check->node)) {
        check->origin = REG_ORIGIN_AGENT;
    } else {
        return;
    }
    const int64_t until_ms = import->options.now_ns / 1000000 + import->options.grace_ns / 1000000;
    struct buf storage = BUF_INIT;
    reg_check_set_imported(check, until_ms, &storage);
    check->probe.header.raw = fields_keep(&import->fields, &storage);
}

static int catalog_import_check(struct consul_import *import,
                                struct slice node,
                                const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct decode_memory memory = fields_memory(f);
    const struct define_catalog_probe probe =
        catalog_read_probe(f, field_map(f, record, "Definition"));
    const struct define_catalog_check definition = {
        .check_id = field_required(f, record, "CheckID"),
        .name = field_bytes(f, record, "Name"),
        .status = field_bytes(f, record, "Status"),
        .notes = field_bytes(f, record, "Notes"),
        .output = field_bytes(f, record, "Output"),
        .service_id = field_bytes(f, record, "ServiceID"),
        .service_name = field_bytes(f, record, "ServiceName"),
        .type = field_bytes(f, record, "Type"),
        .interval = field_bytes(f, record, "Interval"),
        .timeout = field_bytes(f, record, "Timeout"),
        .service_tags = reg_check_tags(field_strings(f, record, "ServiceTags")),
        .exposed_port = field_i32(f, record, "ExposedPort"),
        .definition = &probe,
    };
    struct reg_check check = {.node = node};
    struct define_error error;
    if (define_catalog_check(&memory, &definition, node, &check, &error) != 0) {
        fields_reject(f, "Check");
    }
    check.node = node;
    check.create_index = field_u64(f, record, "CreateIndex");
    check.modify_index = field_u64(f, record, "ModifyIndex");
    catalog_mark_agent_check(import, &check);
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_check(import->pass.builder, &check);
}

int import_registration(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct msgpack_value *service = field_map(f, record, "Service");
    const struct msgpack_value *check = field_map(f, record, "Check");
    const struct slice node = field_required(f, record, "Node");
    import->pass.record_name = node;
    if (field_bytes(f, record, "PeerName").len > 0) {
        import->pass.report.dropped[CONSUL_DROP_PEERING]++;
        return 0;
    }
    if (service != NULL) {
        return catalog_import_service(import, node, service);
    }
    return check != NULL ? catalog_import_check(import, node, check)
                         : catalog_import_node(import, record);
}
