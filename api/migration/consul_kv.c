/* Converts KV entries, tombstones, sessions, prepared queries and the indexes of tables. */
#include "api/json/objects.h"
#include "api/migration/consul_import_private.h"
#include "base/duration.h"
#include "base/rand.h"
#include "registry/command.h"
#include "registry/prepared/prepared_run.h"
#include "registry/prepared/prepared_token.h"

int import_kv(struct consul_import *import, const struct msgpack_value *record)
{
    struct kv_object entry = {.is_purged = false};
    fields_read(&import->fields, record, kv_schema, &entry);
    import->pass.record_name = entry.stored.key;
    const int rc = import_check_fields(import);
    return rc != 0 ? rc : snapshot_builder_kv(import->pass.builder, &entry.stored);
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

/* Returns the union of the @current NodeChecks and the older field Checks. */
static struct reg_list session_read_node_checks(struct fields *f,
                                                const struct msgpack_value *record,
                                                struct reg_list current)
{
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

int import_session(struct consul_import *import, const struct msgpack_value *record)
{
    struct fields *f = &import->fields;
    struct session_object object = {.behavior = {NULL, 0}};
    fields_read(f, record, session_schema, &object);
    struct reg_session session = object.stored;
    session.behavior =
        slice_is(object.behavior, "delete") ? REG_SESSION_DELETE : REG_SESSION_RELEASE;
    session.lock_delay_ns = session.lock_delay_ns > 0 ? session.lock_delay_ns : 0;
    session.node_checks = session_read_node_checks(f, record, session.node_checks);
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

/* Reports that @query cannot have the results that it has in Consul. */
static int query_report_change(struct consul_import *import,
                               const struct reg_prepared *query,
                               const char *effect,
                               const char *cause)
{
    const struct slice name = query->name.len > 0 ? query->name : query->id;
    consul_report_warn(&import->pass.report, "The prepared query \"%.*s\" %s: %s", SLICE_ARGS(name),
                       effect, cause);
    return import->is_mirror ? err_set(&import->pass.error, E_UNSUPPORTED,
                                       "change or delete the query %.*s in Consul: %s",
                                       SLICE_ARGS(query->id), cause)
                             : 0;
}

int import_query(struct consul_import *import, const struct msgpack_value *record)
{
    struct query_object object = {.peer = {NULL, 0}};
    fields_read(&import->fields, record, query_schema, &object);
    struct reg_prepared query = object.stored;
    import->pass.record_name = query.name;
    query.token = query_stored_token(import, query.id, query.token);
    if (!reg_list_absent(object.targets)) {
        query.failover_nearest = REG_PREPARED_TARGETS;
        query.failover_dcs = object.targets;
    } else if (query.failover_nearest < 0) {
        fields_reject(&import->fields, "NearestN");
    }
    struct errmsg cause;
    int rc = import_check_fields(import);
    if (rc == 0 && object.peer.len > 0) {
        rc = query_report_change(import, &query, "now returns local instances",
                                 "it selects a peer's service, and Rollcall has no peers");
    }
    if (rc == 0 && reg_prepared_check(&query, &cause) != 0) {
        rc = query_report_change(import, &query, "fails until its template is changed", cause.text);
    }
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
