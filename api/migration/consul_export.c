/* The records of the base come first, so that Rollcall's version of a node replaces Consul's. The
 * catalog precedes the sessions, because restoring a critical check invalidates sessions. */
#include "api/migration/consul_export_private.h"
#include "registry/kv/cluster_session.h"
#include "registry/members.h"
#include "registry/migration.h"
#include "registry/prepared/prepared_token.h"
#include "registry/routes/route.h"

struct msgpack_writer *export_begin(struct exporter *x,
                                    enum consul_record_type type,
                                    uint64_t create_index,
                                    uint64_t modify_index)
{
    buf_put_u8(x->writer.out, (uint8_t)type);
    pack_map(&x->writer, NULL);
    pack_u64(&x->writer, "CreateIndex", create_index);
    pack_u64(&x->writer, "ModifyIndex", modify_index);
    return &x->writer;
}

void export_node_name(struct exporter *x, struct slice node, bool is_exported)
{
    struct buf name = BUF_INIT;
    buf_add_slice(&name, node);
    buf_add_str(&name, is_exported ? MIGRATION_NODE_SUFFIX : "");
    pack_bytes(&x->writer, "Node", buf_slice(&name));
    x->writer.out->failed = x->writer.out->failed || !buf_ok(&name);
    buf_fini(&name);
}

void export_pairs(struct msgpack_writer *w,
                  const char *key,
                  struct reg_list list,
                  const char *first,
                  const char *second)
{
    struct slice values[2];
    if (reg_list_count(list) < 2) {
        return;
    }
    pack_array(w, key);
    for (struct rd all = reg_list_iter(list);
         reg_list_next(&all, &values[0]) && reg_list_next(&all, &values[1]);) {
        pack_map(w, NULL);
        pack_bytes(w, first, values[0]);
        pack_bytes(w, second, values[1]);
        pack_end(w);
    }
    pack_end(w);
}

static void export_keys(struct exporter *x)
{
    struct reg_iter all;
    struct reg_kv entry;
    reg_kvs(x->reader, &all, slice_of(NULL, 0), slice_of(NULL, 0));
    while (buf_ok(x->writer.out) && reg_kvs_next(&all, &entry)) {
        if (slice_starts(entry.key, SLICE_LIT(GATEWAY_PREFIX))) {
            continue;
        }
        struct msgpack_writer *w =
            export_begin(x, CONSUL_KV, entry.create_index, entry.modify_index);
        pack_bytes(w, "Key", entry.key);
        if (entry.value.len > 0) {
            pack_bytes(w, "Value", entry.value);
        }
        pack_u64(w, "Flags", entry.flags);
        pack_u64(w, "LockIndex", entry.lock_index);
        pack_bytes(w, "Session", entry.session);
        pack_end(w);
    }
    reg_iter_end(&all);
}

static void export_tombstone(void *arg, struct slice key, uint64_t index)
{
    if (key.len > 0) {
        struct msgpack_writer *w = export_begin(arg, CONSUL_TOMBSTONE, 0, index);
        pack_bytes(w, "Key", key);
        pack_end(w);
    }
}

static void export_session(struct exporter *x, const struct reg_session *session)
{
    const bool is_shared = reg_session_is_movable(session);
    const bool is_exported = is_shared || migration_is_member(x->reader, session->node);
    struct msgpack_writer *w =
        export_begin(x, CONSUL_SESSION, session->create_index, session->modify_index);
    struct slice check;
    pack_bytes(w, "ID", session->id);
    pack_bytes(w, "Name", session->name);
    export_node_name(x, is_shared ? SLICE_LIT(MIGRATION_SHARED_NODE) : session->node, is_exported);
    pack_i64(w, "LockDelay", session->lock_delay_ns);
    pack_bytes(w, "Behavior",
               slice_str(session->behavior == REG_SESSION_DELETE ? "delete" : "release"));
    pack_bytes(w, "TTL", session->ttl);
    pack_array(w, "NodeChecks");
    if (is_shared && reg_session_shows_default_check(session)) {
        pack_bytes(w, NULL, SLICE_LIT(MIGRATION_HEALTH_CHECK));
    }
    for (struct rd all = reg_list_iter(session->node_checks); reg_list_next(&all, &check);) {
        const bool is_renamed = is_exported && slice_is(check, REG_SERF_HEALTH);
        pack_bytes(w, NULL, is_renamed ? SLICE_LIT(MIGRATION_HEALTH_CHECK) : check);
    }
    pack_end(w);
    export_pairs(w, "ServiceChecks", session->service_checks, "ID", "Namespace");
    pack_end(w);
}

static void export_sessions(struct exporter *x)
{
    struct reg_iter all;
    struct reg_session session;
    reg_sessions(x->reader, &all);
    while (reg_sessions_next(&all, &session)) {
        export_session(x, &session);
    }
    reg_iter_end(&all);
}

/* Without a token, the query would run with its caller's permissions. */
static void export_query_token(struct exporter *x, const struct reg_prepared *query)
{
    struct buf secret = BUF_INIT;
    const struct slice accessor = prepared_token_accessor(x->reader, x->options->acl, query);
    const bool known = query->token.len == 0 ||
                       prepared_token_open(x->options->acl, query, &secret) ||
                       export_token_secret(x, accessor, &secret);
    pack_bytes(&x->writer, "Token",
               known && buf_ok(&secret) ? buf_slice(&secret) : SLICE_LIT("unknown"));
    buf_fini(&secret);
}

static void export_query_service(struct msgpack_writer *w, const struct reg_prepared *query)
{
    pack_map(w, "Service");
    pack_bytes(w, "Service", query->service);
    pack_bool(w, "OnlyPassing", query->only_passing);
    pack_strings(w, "IgnoreCheckIDs", query->ignore_checks);
    pack_bytes(w, "Near", query->near);
    pack_strings(w, "Tags", query->tags);
    pack_string_map(w, "NodeMeta", query->node_meta);
    pack_string_map(w, "ServiceMeta", query->service_meta);
    pack_bool(w, "Connect", query->connect);
    pack_map(w, "Failover");
    if (query->failover_nearest == REG_PREPARED_TARGETS) {
        export_pairs(w, "Targets", query->failover_dcs, "Peer", "Datacenter");
    } else {
        pack_i64(w, "NearestN", query->failover_nearest);
        pack_strings(w, "Datacenters", query->failover_dcs);
    }
    pack_end(w);
    pack_end(w);
}

static void export_queries(struct exporter *x)
{
    struct reg_iter all;
    struct reg_prepared query;
    reg_prepareds(x->reader, &all);
    while (reg_prepareds_next(&all, &query)) {
        struct msgpack_writer *w =
            export_begin(x, CONSUL_QUERY, query.create_index, query.modify_index);
        pack_bytes(w, "ID", query.id);
        pack_bytes(w, "Name", query.name);
        pack_bytes(w, "Session", query.session);
        export_query_token(x, &query);
        pack_map(w, "Template");
        pack_bytes(w, "Type", query.template_type);
        pack_bytes(w, "Regexp", query.template_regexp);
        pack_bool(w, "RemoveEmptyTags", query.remove_empty_tags);
        pack_end(w);
        export_query_service(w, &query);
        pack_map(w, "DNS");
        pack_bytes(w, "TTL", query.ttl);
        pack_end(w);
        pack_end(w);
    }
    reg_iter_end(&all);
}

static void export_index(struct exporter *x, struct slice name, uint64_t index)
{
    buf_put_u8(x->writer.out, CONSUL_INDEX);
    pack_map(&x->writer, NULL);
    pack_bytes(&x->writer, "Key", name);
    pack_u64(&x->writer, "Value", index);
    pack_end(&x->writer);
}

static void export_indexes(struct exporter *x)
{
    const struct consul_base *base = x->options->base;
    for (struct rd names = rd_of(buf_slice(&base->index_names)); rd_left(&names) > 0;) {
        export_index(x, rd_bytes(&names), x->options->index);
    }
    export_index(x, SLICE_LIT("kvs"), x->options->index);
    export_index(x, SLICE_LIT("sessions"), x->options->index);
    if (base->bootstrap_index != 0) {
        export_index(x, SLICE_LIT("acl-token-bootstrap"), base->bootstrap_index);
    }
}

int consul_export(const struct consul_export_options *options, struct buf *out, struct errmsg *e)
{
    struct exporter x = {.options = options, .reader = options->reader, .writer.out = out};
    out->max = CONSUL_STATE_MAX;
    /* Readers recognize the format by the first bytes, so this header has the shortest form. */
    buf_add_str(out, "\x81\xa9LastIndex");
    pack_u64(&x.writer, NULL, options->index);
    buf_add_slice(out, buf_slice(&options->base->records));
    if (export_catalog(&x) != 0) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    export_sessions(&x);
    const int rc = export_acls(&x, e);
    if (rc != 0) {
        return rc;
    }
    export_keys(&x);
    reg_kv_each_tombstone(x.reader, export_tombstone, &x);
    export_queries(&x);
    export_indexes(&x);
    return buf_ok(out) ? 0 : err_set(e, E_TOOBIG, "the data exceeds the limit of 512 MiB");
}
