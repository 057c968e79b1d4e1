/* Converts KV entries, tombstones, sessions, prepared queries and the indexes of tables. */
#include "api/migration/consul_import_private.h"
#include "base/duration.h"
#include "base/rand.h"
#include "registry/command.h"
#include "registry/prepared/prepared_token.h"

int import_kv(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct reg_kv entry = {
        .key = field_required(f, record, "Key"),
        .value = field_bytes(f, record, "Value"),
        .flags = field_u64(f, record, "Flags"),
        .session = field_bytes(f, record, "Session"),
        .lock_index = field_u64(f, record, "LockIndex"),
        .create_index = field_u64(f, record, "CreateIndex"),
        .modify_index = field_u64(f, record, "ModifyIndex"),
    };
    import->pass.record_name = entry.key;
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_kv(import->pass.builder, &entry);
}

int import_tombstone(struct consul_import *import, const struct msgpack_value *record)
{
    const struct slice key = field_bytes(&import->fields, record, "Key");
    const uint64_t index = field_u64(&import->fields, record, "ModifyIndex");
    const int rc = import_check_fields(import);
    if (rc != 0 || key.len == 0) {
        return rc;
    }
    return snapshot_builder_tombstone(import->pass.builder, key, index);
}

/* ---- sessions ---- */

/* Returns the union of NodeChecks and the older field Checks. */
static struct reg_list session_read_node_checks(struct fields *f,
                                                const struct msgpack_value *record)
{
    const struct reg_list current = field_strings(f, record, "NodeChecks");
    const struct reg_list older = field_strings(f, record, "Checks");
    if (reg_list_count(current) + reg_list_count(older) > REG_SESSION_CHECKS_MAX) {
        fields_reject(f, "NodeChecks");
        return current;
    }
    if (reg_list_count(older) == 0) {
        return current;
    }
    struct buf storage = BUF_INIT;
    struct reg_list_builder list;
    struct slice id;
    reg_list_begin(&list, &storage);
    for (struct rd ids = reg_list_iter(current); reg_list_next(&ids, &id);) {
        reg_list_add(&list, id);
    }
    for (struct rd ids = reg_list_iter(older); reg_list_next(&ids, &id);) {
        if (!reg_list_has(current, id, false)) {
            reg_list_add(&list, id);
        }
    }
    return fields_keep_list(f, &list);
}

/* Returns the fields @first and @second of each item of the array @name, as one list. */
static struct reg_list import_read_pairs(struct fields *f,
                                         const struct msgpack_value *parent,
                                         const char *name,
                                         const char *first,
                                         const char *second)
{
    const struct msgpack_value *array = field_array(f, parent, name);
    struct buf storage = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &storage);
    for (const struct msgpack_value *item = NULL; (item = msgpack_next(array, item)) != NULL;) {
        reg_list_add(&list, field_bytes(f, item, first));
        reg_list_add(&list, field_bytes(f, item, second));
    }
    return fields_keep_list(f, &list);
}

int import_session(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const bool deletes = slice_is(field_bytes(f, record, "Behavior"), "delete");
    const int64_t lock_delay_ns = field_i64(f, record, "LockDelay");
    struct reg_session session = {
        .id = field_bytes(f, record, "ID"),
        .name = field_bytes(f, record, "Name"),
        .node = field_required(f, record, "Node"),
        .behavior = deletes ? REG_SESSION_DELETE : REG_SESSION_RELEASE,
        .lock_delay_ns = lock_delay_ns > 0 ? lock_delay_ns : 0,
        .ttl = field_bytes(f, record, "TTL"),
        .node_checks = session_read_node_checks(f, record),
        .service_checks = import_read_pairs(f, record, "ServiceChecks", "ID", "Namespace"),
        .create_index = field_u64(f, record, "CreateIndex"),
        .modify_index = field_u64(f, record, "ModifyIndex"),
    };
    import->pass.record_name = session.name;
    if (!uuid_valid(session.id)) {
        fields_reject(f, "ID");
    }
    if (session.ttl.len > 0 && (duration_parse(session.ttl, &session.ttl_ns) != 0 ||
                                session.ttl_ns < 0 || session.ttl_ns > INT64_MAX / 4)) {
        fields_reject(f, "TTL");
    }
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_session(import->pass.builder, &session);
}

/* ---- prepared queries ---- */

/* Returns the stored form of the token of a query, which is never its secret. */
static struct slice query_stored_token(struct consul_import *import,
                                       struct slice id,
                                       struct slice secret)
{
    if (secret.len == 0) {
        return secret;
    }
    const struct slice accessor = import_find_accessor(import, secret);
    if (accessor.len > 0) {
        return accessor;
    }
    struct buf sealed = BUF_INIT;
    const bool has_key = prepared_token_seal(import->options.acl, id, secret, &sealed);
    const struct slice stored = fields_keep(&import->fields, &sealed);
    return has_key ? stored : SLICE_LIT("unknown");
}

static void query_read_service(struct fields *f,
                               const struct msgpack_value *service,
                               struct reg_prepared *query)
{
    const struct msgpack_value *failover = field_map(f, service, "Failover");
    query->service = field_bytes(f, service, "Service");
    query->only_passing = field_bool(f, service, "OnlyPassing");
    query->ignore_checks = field_strings(f, service, "IgnoreCheckIDs");
    query->near = field_bytes(f, service, "Near");
    query->tags = field_strings(f, service, "Tags");
    query->node_meta = field_string_map(f, service, "NodeMeta");
    query->service_meta = field_string_map(f, service, "ServiceMeta");
    query->connect = field_bool(f, service, "Connect");
    query->failover_nearest = REG_PREPARED_TARGETS;
    query->failover_dcs = import_read_pairs(f, failover, "Targets", "Peer", "Datacenter");
    if (reg_list_absent(query->failover_dcs)) {
        query->failover_nearest = field_i32(f, failover, "NearestN");
        query->failover_dcs = field_strings(f, failover, "Datacenters");
        if (query->failover_nearest < 0) {
            fields_reject(f, "NearestN");
        }
    }
}

int import_query(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    const struct msgpack_value *template = field_map(f, record, "Template");
    const struct msgpack_value *service = field_map(f, record, "Service");
    struct reg_prepared query = {
        .id = field_required(f, record, "ID"),
        .name = field_bytes(f, record, "Name"),
        .session = field_bytes(f, record, "Session"),
        .template_type = field_bytes(f, template, "Type"),
        .template_regexp = field_bytes(f, template, "Regexp"),
        .remove_empty_tags = field_bool(f, template, "RemoveEmptyTags"),
        .ttl = field_bytes(f, field_map(f, record, "DNS"), "TTL"),
        .create_index = field_u64(f, record, "CreateIndex"),
        .modify_index = field_u64(f, record, "ModifyIndex"),
    };
    import->pass.record_name = query.name;
    query.token = query_stored_token(import, query.id, field_bytes(f, record, "Token"));
    query_read_service(f, service, &query);
    if (field_bytes(f, service, "Peer").len > 0) {
        consul_report_warn(&import->pass.report,
                           "The prepared query \"%.*s\" selects a peer's service. It now returns "
                           "the local instances of that service",
                           SLICE_ARGS(query.name));
    }
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_query(import->pass.builder, &query);
}

/* ---- indexes ---- */

static const struct {
    const char *table;
    enum reg_watch_kind kind;
} TABLE_INDEXES[] = {
    {"nodes", REG_W_NODES},
    {"services", REG_W_SERVICES},
    {"checks", REG_W_CHECKS},
    {"kvs", REG_W_KVS},
    {"tombstones", REG_W_KVS},
    {"sessions", REG_W_SESSIONS},
    {"prepared-queries", REG_W_QUERIES},
    {"acl-tokens", REG_W_ACL_TOKENS},
    {"acl-policies", REG_W_ACL_POLICIES},
    {"acl-roles", REG_W_ACL_ROLES},
    {"acl-auth-methods", REG_W_ACL_METHODS},
    {"acl-binding-rules", REG_W_ACL_BINDINGS},
};

/* Removes @prefix from the front of *@text. Returns false if it is not there. */
static bool import_strip(struct slice *text, struct slice prefix)
{
    if (!slice_starts(*text, prefix)) {
        return false;
    }
    *text = slice_of(text->p + prefix.len, text->len - prefix.len);
    return true;
}

int import_index(struct consul_import *import, const struct msgpack_value *record)
{
    struct snapshot_builder *builder = import->pass.builder;
    struct slice key = field_bytes(&import->fields, record, "Key");
    const uint64_t index = field_u64(&import->fields, record, "Value");
    (void)import_strip(&key, SLICE_LIT("peer.~:")); /* the local cluster, since Consul 1.13 */
    if (slice_is(key, "acl-token-bootstrap")) {
        import->pass.bootstrap_index = index;
    }
    for (size_t i = 0; i < sizeof TABLE_INDEXES / sizeof TABLE_INDEXES[0]; i++) {
        if (slice_is(key, TABLE_INDEXES[i].table)) {
            snapshot_builder_raise(builder, TABLE_INDEXES[i].kind, key, index);
        }
    }
    if (import_strip(&key, SLICE_LIT("service."))) {
        snapshot_builder_raise(builder, REG_W_SERVICE, key, index);
    }
    return import_check_fields(import);
}
