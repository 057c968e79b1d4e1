/* Converts nodes, service instances and checks. A registration record has a node and at most one
 * instance or check. The record with only the node comes first.
 *
 * A node with a serfHealth check had a Consul agent. Its instances and checks get the origin of a
 * client agent's registrations, so that the Rollcall agent that claims the node replaces or removes
 * them. Until then, its checks are marked as imported. */
#include "api/json/objects.h"
#include "api/json/registration_parts.h"
#include "api/migration/consul_import_private.h"
#include "base/hash.h"
#include "base/vector.h"
#include "registry/catalog/imported_check.h"
#include "registry/ports.h"
#include "registry/query/members.h"

/* Consul ignores the case of node names and IDs. */
static uint64_t catalog_name_hash(struct slice name)
{
    uint64_t hash = HASH64_INIT;
    for (size_t i = 0; i < name.len; i++) {
        hash = hash64_step(hash, (unsigned char)slice_lower(name.p[i]));
    }
    return hash64_mix(hash);
}

static bool catalog_had_agent(const struct consul_import *import, struct slice node)
{
    return hash_map_find(&import->agent_nodes, catalog_name_hash(node)) != NULL;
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
    struct node_object node = {.datacenter = {NULL, 0}};
    fields_read(&import->fields, record, node_schema, &node);
    catalog_check_datacenter(import, node.datacenter);
    hash_map_clear(&import->pass.services);
    buf_reset(&import->pass.service_ids);
    /* Consul 1.7 saves no indexes of a node, and 0 means "does not exist" in a check-and-set. */
    node.stored.create_index = MAX(node.stored.create_index, 1);
    node.stored.modify_index = MAX(node.stored.modify_index, 1);
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_node(import->pass.builder, &node.stored);
}

/* ---- instances ---- */

/* Consul has accepted the instance, so the validation of a registration does not apply. */
static int catalog_import_service(struct consul_import *import,
                                  struct slice node,
                                  const struct msgpack_value *record)
{
    const struct decode_memory memory = fields_memory(&import->fields);
    struct reg_service service = {
        .node = node,
        .origin = catalog_had_agent(import, node) ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG};
    struct reg_port port;
    fields_read(&import->fields, record, service_schema, &service);
    define_service_complete(&memory, &service);
    for (struct rd all = rd_of(service.ports); reg_ports_next(&all, &port);) {
        service.port = port.is_default ? port.port : service.port;
    }
    if (slice_is(service.id, "consul") && slice_is(service.name, "consul")) {
        import->pass.report.dropped[CONSUL_DROP_SERVERS]++;
        return 0;
    }
    struct import_pass *pass = &import->pass;
    (void)hash_map_put(&pass->services, catalog_name_hash(service.id), pass->service_ids.len);
    buf_put_bytes(&pass->service_ids, service.id);
    const int rc = pass->services.failed || !buf_ok(&pass->service_ids)
                       ? E_NOMEM
                       : import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_service(pass->builder, &service);
}

/* ---- checks ---- */

/* Returns @id in the case of letters that its instance has. Otherwise the instance would lose the
 * check. */
static struct slice catalog_service_id(const struct import_pass *pass, struct slice id)
{
    const uint64_t *offset = hash_map_find(&pass->services, catalog_name_hash(id));
    if (offset == NULL || id.len == 0) {
        return id;
    }
    struct rd ids = rd_of(slice_from(buf_slice(&pass->service_ids), *offset));
    const struct slice known = rd_bytes(&ids);
    return slice_ieq(known, id) ? known : id;
}

/* The serfHealth check keeps the catalog origin, because its node is not a member yet. */
static void catalog_mark_agent_check(struct consul_import *import, struct reg_check *check)
{
    const bool is_node_health = slice_is(check->check_id, REG_SERF_HEALTH);
    if (is_node_health) {
        (void)hash_map_put(&import->agent_nodes, catalog_name_hash(check->node), 0);
    } else if (catalog_had_agent(import, check->node)) {
        check->origin = REG_ORIGIN_AGENT;
    } else {
        return;
    }
    const int64_t grace_ms = import->options.grace_ns / 1000000;
    const struct reg_import_grace grace = {
        .until_ms = import->options.now_ns / 1000000 + grace_ms,
        .deadline = reg_deadline_after(import->options.log_now, grace_ms)};
    struct buf storage = BUF_INIT;
    reg_check_set_imported(check, grace, &storage);
    check->probe.header.raw = fields_keep(&import->fields, &storage);
}

static int catalog_import_check(struct consul_import *import,
                                struct slice node,
                                const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct decode_memory memory = fields_memory(f);
    struct reg_check check = {.origin = REG_ORIGIN_CATALOG};
    struct define_catalog_probe definition = {.output_max = 0};
    fields_read(f, record, check_schema, &check);
    fields_read(f, field_map(f, record, "Definition"), definition_schema, &definition);
    if (definition.output_max < 0) {
        fields_reject(f, "OutputMaxSize");
    }
    define_check_definition(&memory, &definition, &check);
    check.node = node;
    check.service_id = catalog_service_id(&import->pass, check.service_id);
    check.status = check.status.len > 0 ? check.status : SLICE_LIT("critical");
    check.service_tags = reg_check_tags(check.service_tags);
    catalog_mark_agent_check(import, &check);
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_check(import->pass.builder, &check);
}

int import_registration(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct msgpack_value *service = field_map(f, record, "Service");
    const struct msgpack_value *check = field_map(f, record, "Check");
    const struct slice node = field_bytes(f, record, "Node");
    import->pass.record_name = node;
    if (node.len == 0) {
        fields_reject(f, "Node");
    }
    const struct slice peer = field_bytes(f, record, "PeerName");
    if (peer.len > 0) {
        const struct slice id =
            service != NULL ? field_bytes(f, service, "ID") : field_bytes(f, check, "CheckID");
        consul_report_drop(&import->pass.report, CONSUL_DROP_PEERING, "%.*s%s%.*s of the peer %.*s",
                           SLICE_ARGS(node), id.len > 0 ? "/" : "", SLICE_ARGS(id),
                           SLICE_ARGS(peer));
        return 0;
    }
    if (service != NULL) {
        return catalog_import_service(import, node, service);
    }
    return check != NULL ? catalog_import_check(import, node, check)
                         : catalog_import_node(import, record);
}
