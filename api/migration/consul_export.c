/* The records of the base come first, so that Rollcall's version of a node replaces Consul's. The
 * catalog precedes the sessions, because restoring a critical check invalidates sessions. */
#include <inttypes.h>
#include <sys/param.h>

#include "api/migration/consul_export_private.h"
#include "registry/cluster_session.h"
#include "registry/kv/reserved_keys.h"
#include "registry/operator/migration.h"
#include "registry/prepared/prepared_token.h"
#include "registry/query/members.h"
#include "registry/routes/route_split.h"

struct slice export_node_name(struct exporter *x, struct slice node, bool is_exported)
{
    x->node_name.len = 0;
    buf_add_slice(&x->node_name, node);
    buf_add_str(&x->node_name, is_exported ? MIGRATION_NODE_SUFFIX : "");
    x->writer.out->failed = x->writer.out->failed || !buf_ok(&x->node_name);
    return buf_slice(&x->node_name);
}

/* Consul's agents would ignore the split, and return the instances with 0%. */
static void export_check_split(struct exporter *x, const struct reg_kv *entry)
{
    struct slice service;
    struct route_split split;
    if (route_split_is_key(entry->key, &service) &&
        route_split_find_for_lookups(x->reader, service, &split)) {
        x->subject = (struct export_subject){.noun = "traffic split", .name = service};
        export_note(x, x->options->lost, "Lookups");
    }
}

static void export_keys(struct exporter *x)
{
    struct reg_iter all;
    struct kv_object entry = {.is_purged = false};
    reg_kvs(x->reader, &all, slice_of(NULL, 0), slice_of(NULL, 0));
    while (buf_ok(x->writer.out) && reg_kvs_next(&all, &entry.stored)) {
        if (!kv_is_local_report(entry.stored.key)) {
            export_check_split(x, &entry.stored);
            export_record(x, CONSUL_KV, kv_schema, &entry);
        }
    }
    reg_iter_end(&all);
}

static void export_tombstone(void *arg, struct slice key, uint64_t index)
{
    if (key.len > 0) {
        const struct kv_object entry = {.stored = {.key = key, .modify_index = index}};
        export_record(arg, CONSUL_TOMBSTONE, kv_schema, &entry);
    }
}

static void export_session(struct exporter *x, const struct reg_session *session)
{
    const bool is_shared = reg_session_is_movable(session);
    const bool is_exported = is_shared || migration_is_member(x->reader, session->node);
    struct session_object object = session_object_of(session);
    struct buf storage = BUF_INIT;
    struct reg_list_builder checks;
    struct slice check;
    reg_list_begin(&checks, &storage);
    for (struct rd all =
             reg_list_iter(is_shared ? object.stored.node_checks : session->node_checks);
         reg_list_next(&all, &check);) {
        const bool is_renamed = is_exported && slice_is(check, REG_SERF_HEALTH);
        reg_list_add(&checks, is_renamed ? SLICE_LIT(MIGRATION_HEALTH_CHECK) : check);
    }
    object.stored.node_checks = reg_list_end(&checks);
    object.stored.node = export_node_name(
        x, is_shared ? SLICE_LIT(MIGRATION_SHARED_NODE) : session->node, is_exported);
    export_record(x, CONSUL_SESSION, session_schema, &object);
    x->writer.out->failed = x->writer.out->failed || !buf_ok(&storage);
    buf_fini(&storage);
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
static void export_query(struct exporter *x, const struct reg_prepared *query)
{
    struct buf secret = BUF_INIT;
    const struct slice accessor = prepared_token_accessor(x->reader, x->options->acl, query);
    const bool known = query->token.len == 0 ||
                       prepared_token_open(x->options->acl, query, &secret) ||
                       export_token_secret(x, accessor, &secret);
    const struct query_object object = query_object_of(
        query, known && buf_ok(&secret) ? buf_slice(&secret) : SLICE_LIT("unknown"));
    export_record(x, CONSUL_QUERY, query_schema, &object);
    buf_fini(&secret);
}

static void export_queries(struct exporter *x)
{
    struct reg_iter all;
    struct reg_prepared query;
    reg_prepareds(x->reader, &all);
    while (reg_prepareds_next(&all, &query)) {
        export_query(x, &query);
    }
    reg_iter_end(&all);
}

static void export_index(struct exporter *x, struct slice name, uint64_t index)
{
    struct msgpack_writer *w = export_begin(x, CONSUL_INDEX);
    pack_bytes(w, "Key", name);
    pack_u64(w, "Value", index);
    pack_end(w);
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

static int export_refuse(const struct consul_export_options *options, struct errmsg *e)
{
    enum { LIST_MAX = 300 }; /* bytes that fit into the message */
    struct buf list = BUF_INIT;
    for (struct rd all = rd_of(buf_slice(&options->lost->warnings)); rd_left(&all) > 0;) {
        buf_add_str(&list, list.len > 0 ? "; " : "");
        buf_add_slice(&list, rd_bytes(&all));
    }
    const uint64_t count = options->lost->n_warnings;
    (void)err_set(e, E_UNSUPPORTED,
                  "Consul %u.%u cannot store %" PRIu64
                  " field%s: %.*s%s. Change or delete these "
                  "objects in Rollcall",
                  options->base->version / 100, options->base->version % 100, count,
                  count == 1 ? "" : "s", (int)MIN(list.len, LIST_MAX), list.len > 0 ? list.p : "",
                  list.len > LIST_MAX ? "... (the leader's log has more)" : "");
    buf_fini(&list);
    return E_UNSUPPORTED;
}

int consul_export(const struct consul_export_options *options, struct buf *out, struct errmsg *e)
{
    struct exporter x = {.options = options, .reader = options->reader, .writer.out = out};
    out->max = CONSUL_STATE_MAX;
    /* Readers recognize the format by the first bytes, so this header has the shortest form. */
    buf_add_str(out, "\x81\xa9LastIndex");
    pack_u64(&x.writer, NULL, options->index);
    buf_add_slice(out, buf_slice(&options->base->records));
    int rc = export_catalog(&x) == 0 ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    export_sessions(&x);
    buf_fini(&x.node_name);
    rc = rc == 0 ? export_acls(&x, e) : rc;
    if (rc != 0) {
        return rc;
    }
    export_keys(&x);
    reg_kv_each_tombstone(x.reader, export_tombstone, &x);
    export_queries(&x);
    export_indexes(&x);
    if (options->lost->n_warnings > 0) {
        return export_refuse(options, e);
    }
    return buf_ok(out) ? 0 : err_set(e, E_TOOBIG, "the data exceeds the limit of 512 MiB");
}
