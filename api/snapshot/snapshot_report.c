/* Tokens are matched by accessor ID, unless that ID was reused. */
#include "api/snapshot/snapshot_report.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/text/json_emit.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_replica.h"
#include "registry/catalog/owned.h"
#include "registry/routes/route_split.h"

int report_begin(struct restore_report *report, struct reg *store, bool is_secondary)
{
    const int rc = reg_reader_open(store, NULL, NULL, &report->reader);
    if (rc == 0 && is_secondary) {
        reg_read_begin(report->reader);
        report->keeps_global = acl_origin(report->reader) == ACL_ORIGIN_PRIMARY;
        reg_read_end(report->reader);
    }
    return rc;
}

static void add_token(struct report_tokens *tokens, const struct reg_acl *token)
{
    const struct slice text = token->description;
    if (tokens->count++ < REPORT_TOKENS_MAX) {
        buf_put_bytes(&tokens->listed, token->id);
        buf_put_bytes(&tokens->listed,
                      slice_of(text.p, text.len < REPORT_DESCRIPTION_MAX ? text.len
                                                                         : REPORT_DESCRIPTION_MAX));
    }
}

/* The hash of a secret depends on the cluster, so an equal creation time also suffices. */
static bool is_same_token(const struct reg_acl *saved, const struct reg_acl *current)
{
    return slice_eq(saved->secret, current->secret) || saved->created_ns == current->created_ns ||
           slice_is(saved->id, ACL_ANONYMOUS_ID);
}

void report_add_acl(struct restore_report *report, struct slice row)
{
    struct reg_acl saved;
    struct reg_acl current;
    if (reg_acl_decode(row, &saved) != 0) {
        return;
    }
    if (saved.kind == REG_ACL_SYSTEM && acl_origin_of(&saved) == ACL_ORIGIN_PRIMARY) {
        report->has_replica = true;
    }
    if (saved.kind != REG_ACL_TOKEN || (report->keeps_global && !saved.local)) {
        return;
    }
    reg_read_begin(report->reader);
    if (reg_acl_find(report->reader, REG_ACL_TOKEN, saved.id, &current) &&
        is_same_token(&saved, &current)) {
        const uint64_t hash = hash64(HASH64_INIT, current.id);
        buf_add(&report->kept, &hash, sizeof hash);
    } else {
        add_token(&report->restored, &saved);
    }
    reg_read_end(report->reader);
}

bool report_is_deregistered(struct restore_report *report, struct slice row)
{
    struct reg_service saved;
    struct reg_service current;
    if (reg_service_decode(row, &saved) != 0 || saved.origin != REG_ORIGIN_CLUSTER) {
        return false;
    }
    const struct slice id = shared_id_plain(saved.id, saved.address);
    reg_read_begin(report->reader);
    const bool deregistered = reg_owned_departed(report->reader, saved.address, id) &&
                              !reg_owned_find_at(report->reader, saved.address, id, NULL, &current);
    reg_read_end(report->reader);
    report->deregistered += deregistered;
    return deregistered;
}

static void put_split_text(struct buf *out, struct slice value)
{
    struct route_split split;
    struct buf text = BUF_INIT;
    if (route_split_parse(value, &split, NULL) == 0) {
        route_split_describe(&text, &split);
    } else if (value.len > 0) {
        buf_add_str(&text, "invalid");
    }
    buf_put_bytes(out, buf_slice(&text));
    buf_fini(&text);
}

/* An empty value means that the service has no split. */
static void add_split(struct restore_report *report,
                      struct slice service,
                      struct slice current,
                      struct slice restored)
{
    struct route_split before;
    struct route_split after;
    const bool is_same =
        slice_eq(current, restored) ||
        (route_split_parse(current, &before, NULL) == 0 &&
         route_split_parse(restored, &after, NULL) == 0 && route_split_is_same(&before, &after));
    if (!is_same && report->n_splits++ < REPORT_SPLITS_MAX) {
        buf_put_bytes(&report->splits, service);
        put_split_text(&report->splits, current);
        put_split_text(&report->splits, restored);
    }
}

void report_add_key(struct restore_report *report, struct slice row)
{
    struct reg_kv saved;
    struct reg_kv current;
    struct slice service;
    if (reg_kv_decode(row, &saved) != 0 || !route_split_is_key(saved.key, &service) ||
        !route_split_is_value(saved.value)) {
        return;
    }
    (void)hash_map_put(&report->saved_splits, hash64(HASH64_INIT, saved.key), 0); /* sticky */
    reg_read_begin(report->reader);
    const bool exists = route_split_entry(report->reader, service, &current);
    add_split(report, service, exists ? current.value : slice_of(NULL, 0), saved.value);
    reg_read_end(report->reader);
}

static void add_removed_split(void *arg, struct slice service, const struct reg_kv *current)
{
    struct restore_report *report = arg;
    if (hash_map_find(&report->saved_splits, hash64(HASH64_INIT, current->key)) == NULL) {
        add_split(report, service, current->value, slice_of(NULL, 0));
    }
}

static void list_removed(struct restore_report *report)
{
    struct reg_iter it;
    struct reg_acl token;
    const size_t kept = report->kept.len / sizeof(uint64_t);
    if (kept > 0) {
        qsort(report->kept.p, kept, sizeof(uint64_t), u64_order);
    }
    reg_read_begin(report->reader);
    reg_acls(report->reader, &it, REG_ACL_TOKEN);
    while (reg_acls_next(&it, &token)) {
        const uint64_t hash = hash64(HASH64_INIT, token.id);
        if (report->keeps_global && !token.local) {
            continue;
        }
        if (kept == 0 || bsearch(&hash, report->kept.p, kept, sizeof hash, u64_order) == NULL) {
            add_token(&report->removed, &token);
        }
    }
    reg_iter_end(&it);
    reg_read_end(report->reader);
}

int report_end(struct restore_report *report, bool find_removed)
{
    if (find_removed && buf_ok(&report->kept)) {
        list_removed(report);
    }
    reg_read_begin(report->reader);
    route_splits_each(report->reader, add_removed_split, report);
    reg_read_end(report->reader);
    reg_reader_close(report->reader);
    report->reader = NULL;
    const bool complete = buf_ok(&report->kept) && buf_ok(&report->restored.listed) &&
                          buf_ok(&report->removed.listed) && buf_ok(&report->splits) &&
                          !report->saved_splits.failed;
    return complete ? 0 : E_NOMEM;
}

static void render_tokens(struct json *j, const char *key, const struct report_tokens *tokens)
{
    json_key(j, key);
    json_emit(j, "{Count:?,Tokens:[", J(tokens->count));
    for (struct rd it = rd_of(buf_slice(&tokens->listed)); rd_left(&it) > 0;) {
        const struct slice accessor = rd_bytes(&it);
        json_emit(j, "{AccessorID:?,Description:?}", J(accessor), J(rd_bytes(&it)));
    }
    json_emit(j, "]}");
}

void report_render(const struct restore_report *report, struct json *j)
{
    render_tokens(j, "TokensRestored", &report->restored);
    render_tokens(j, "TokensRemoved", &report->removed);
    json_put_u64(j, "InstancesLeftDeregistered", report->deregistered);
    json_emit(j, "SplitsChanged:{Count:?,Splits:[", J(report->n_splits));
    for (struct rd it = rd_of(buf_slice(&report->splits)); rd_left(&it) > 0;) {
        const struct slice service = rd_bytes(&it);
        const struct slice before = rd_bytes(&it);
        json_emit(j, "{Service:?,Before:?,After:?}", J(service), J(before), J(rd_bytes(&it)));
    }
    json_emit(j, "]}");
}

void report_fini(struct restore_report *report)
{
    buf_fini(&report->kept);
    buf_fini(&report->restored.listed);
    buf_fini(&report->removed.listed);
    buf_fini(&report->splits);
    hash_map_fini(&report->saved_splits);
}
