/* Only services get index rows of their own. Every other name reads the index that the header has
 * for its kind, which is never lower than the index of one name. */
#include "registry/snapshot/snapshot_builder.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/hash_map.h"
#include "base/vector.h"
#include "registry/core/state.h"
#include "registry/kv/apply_kv.h"

static const enum table TABLES[] = {T_NODES,   T_SERVICES,    T_CHECKS,       T_KV,
                                    T_TOMBS,   T_TOMB_ORDER,  T_SESSIONS,     T_ACL,
                                    T_QUERIES, T_QUERY_NAMES, T_SERVICE_INDEX};
enum { N_TABLES = sizeof TABLES / sizeof TABLES[0] };

struct snapshot_builder {
    struct state_visitor visitor;
    struct state_header header;
    int64_t now_ns;
    uint32_t n_tombstones;
    struct buf row;
    struct buf service_keys;         /* each once, as buf_put_bytes() writes them */
    struct hash_map service_indexes; /* by the hash of the key */
};

struct snapshot_builder *snapshot_builder_new(const struct state_visitor *visitor, int64_t now_ns)
{
    struct snapshot_builder *builder = calloc(1, sizeof *builder);
    if (builder == NULL) {
        return NULL;
    }
    builder->visitor = *visitor;
    builder->now_ns = now_ns;
    builder->header.n_kinds = WATCH_KINDS;
    builder->header.n_tables = N_TABLES;
    for (unsigned i = 0; i < N_TABLES; i++) {
        (void)snprintf(builder->header.tables[i], sizeof builder->header.tables[i], "%s",
                       table_name(TABLES[i])); /* the names are short */
    }
    return builder;
}

void snapshot_builder_free(struct snapshot_builder *builder)
{
    if (builder != NULL) {
        buf_fini(&builder->row);
        buf_fini(&builder->service_keys);
        hash_map_fini(&builder->service_indexes);
        free(builder);
    }
}

/* ---- indexes ---- */

static void builder_raise_kind(struct snapshot_builder *builder,
                               enum reg_watch_kind kind,
                               uint64_t index)
{
    builder->header.wide[kind] = MAX(builder->header.wide[kind], index);
    builder->header.index = MAX(builder->header.index, index);
}

/* Raises the index of the service @name. Only @create adds a service that is not known yet. */
static void builder_raise_service(struct snapshot_builder *builder,
                                  struct slice name,
                                  uint64_t index,
                                  bool create)
{
    struct key key;
    const uint64_t hash = hash64(HASH64_INIT, key_set_name(&key, name));
    const uint64_t *known = hash_map_find(&builder->service_indexes, hash);
    if (known == NULL && !create) {
        return;
    }
    if (hash_map_put(&builder->service_indexes, hash, known == NULL ? index : MAX(*known, index))) {
        buf_put_bytes(&builder->service_keys, key_slice(&key));
    }
    builder->header.index = MAX(builder->header.index, index);
}

void snapshot_builder_raise(struct snapshot_builder *builder,
                            enum reg_watch_kind kind,
                            struct slice name,
                            uint64_t index)
{
    if (kind == REG_W_SERVICE) {
        builder_raise_service(builder, name, index, false);
    } else {
        builder_raise_kind(builder, kind, index);
    }
}

/* ---- rows ---- */

/* Passes builder->row to the visitor, and empties it. */
static int builder_emit(struct snapshot_builder *builder, enum table table, struct slice key)
{
    unsigned position = 1;
    while (TABLES[position - 1] != table) {
        position++;
    }
    int rc = E_NOMEM;
    if (buf_ok(&builder->row)) {
        rc = key.len + builder->row.len > STATE_ROW_MAX
                 ? E_TOOBIG
                 : builder->visitor.row(builder->visitor.arg, position, key,
                                        buf_slice(&builder->row));
    }
    buf_reset(&builder->row);
    return rc;
}

/* A restore derives the key of a record from the record, so this key is a placeholder. */
static int builder_emit_record(struct snapshot_builder *builder, enum table table)
{
    return builder_emit(builder, table, SLICE_LIT("-"));
}

int snapshot_builder_begin(struct snapshot_builder *builder)
{
    state_header_encode(&builder->row, &builder->header);
    const int rc = buf_ok(&builder->row)
                       ? builder->visitor.header(builder->visitor.arg, &builder->header,
                                                 buf_slice(&builder->row))
                       : E_NOMEM;
    buf_reset(&builder->row);
    return rc;
}

int snapshot_builder_node(struct snapshot_builder *builder, const struct reg_node *node)
{
    builder_raise_kind(builder, REG_W_NODES, node->modify_index);
    reg_node_encode(&builder->row, node);
    return builder_emit_record(builder, T_NODES);
}

int snapshot_builder_service(struct snapshot_builder *builder, const struct reg_service *service)
{
    builder_raise_kind(builder, REG_W_SERVICES, service->modify_index);
    builder_raise_service(builder, service->name, service->modify_index, true);
    reg_service_encode(&builder->row, service);
    return builder_emit_record(builder, T_SERVICES);
}

int snapshot_builder_check(struct snapshot_builder *builder, const struct reg_check *check)
{
    builder_raise_kind(builder, REG_W_CHECKS, check->modify_index);
    builder_raise_service(builder, check->service_name, check->modify_index, false);
    reg_check_encode(&builder->row, check);
    return builder_emit_record(builder, T_CHECKS);
}

int snapshot_builder_kv(struct snapshot_builder *builder, const struct reg_kv *entry)
{
    builder_raise_kind(builder, REG_W_KVS, entry->modify_index);
    reg_kv_encode(&builder->row, entry);
    return builder_emit_record(builder, T_KV);
}

int snapshot_builder_tombstone(struct snapshot_builder *builder, struct slice key, uint64_t index)
{
    struct key stored;
    char order[TOMB_ORDER_SIZE];
    builder_raise_kind(builder, REG_W_KVS, index);
    key_kv(&stored, key);
    kv_tomb_encode(&builder->row, index, key);
    const int rc = builder_emit(builder, T_TOMBS, key_slice(&stored));
    if (rc != 0) {
        return rc;
    }
    kv_tomb_order_encode(&builder->row, builder->now_ns, key_slice(&stored));
    return builder_emit(builder, T_TOMB_ORDER,
                        kv_tomb_order_key(order, index, builder->n_tombstones++));
}

int snapshot_builder_session(struct snapshot_builder *builder, const struct reg_session *session)
{
    builder_raise_kind(builder, REG_W_SESSIONS, session->modify_index);
    reg_session_encode(&builder->row, session);
    return builder_emit_record(builder, T_SESSIONS);
}

int snapshot_builder_acl(struct snapshot_builder *builder, const struct reg_acl *object)
{
    builder_raise_kind(builder, reg_acl_watch((enum reg_acl_kind)object->kind),
                       object->modify_index);
    reg_acl_encode(&builder->row, object);
    return builder_emit_record(builder, T_ACL);
}

int snapshot_builder_query(struct snapshot_builder *builder, const struct reg_prepared *query)
{
    struct key key;
    builder_raise_kind(builder, REG_W_QUERIES, query->modify_index);
    reg_prepared_encode(&builder->row, query);
    const int rc = builder_emit(builder, T_QUERIES, key_set_name(&key, query->id));
    if (rc != 0 || !prepared_name_key(&key, query)) {
        return rc;
    }
    buf_add_slice(&builder->row, query->id);
    return builder_emit(builder, T_QUERY_NAMES, key_slice(&key));
}

static int builder_emit_service_indexes(struct snapshot_builder *builder)
{
    if (!buf_ok(&builder->service_keys) || builder->service_indexes.failed) {
        return E_NOMEM;
    }
    int rc = 0;
    for (struct rd keys = rd_of(buf_slice(&builder->service_keys));
         rc == 0 && rd_left(&keys) > 0;) {
        const struct slice key = rd_bytes(&keys);
        buf_put_u64(&builder->row,
                    *hash_map_find(&builder->service_indexes, hash64(HASH64_INIT, key)));
        rc = builder_emit(builder, T_SERVICE_INDEX, key);
    }
    return rc;
}

int snapshot_builder_end(struct snapshot_builder *builder, uint64_t index)
{
    struct state_header *header = &builder->header;
    header->index = MAX(header->index, index);
    if (header->index > INT64_MAX / 2) {
        return E_CORRUPT;
    }
    header->wide[REG_W_INSTANCES] = header->wide[REG_W_SERVICES];
    header->gone[REG_W_SERVICE] = header->wide[REG_W_SERVICES];
    header->gone[REG_W_NODE] = MAX(header->wide[REG_W_NODES], header->wide[REG_W_SERVICES]);
    header->gone[REG_W_NODE_CHECKS] = header->wide[REG_W_CHECKS];
    header->gone[REG_W_SERVICE_CHECKS] = header->wide[REG_W_CHECKS];
    header->gone[REG_W_STATE_CHECKS] = header->wide[REG_W_CHECKS];
    const int rc = builder_emit_service_indexes(builder);
    return rc != 0 ? rc : snapshot_builder_begin(builder);
}
