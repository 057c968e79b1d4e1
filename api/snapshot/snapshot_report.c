/* Tokens are matched by accessor ID, unless that ID was reused. */
#include "api/snapshot/snapshot_report.h"

#include <stdlib.h>

#include "api/endpoints/split_guard.h"
#include "base/hash.h"
#include "base/text/json_emit.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_mode.h"
#include "registry/acl/acl_replica.h"
#include "registry/acl/acl_revocation.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/service_names.h"
#include "registry/kv/reserved_keys.h"
#include "registry/routes/route_preview.h"
#include "registry/routes/route_split.h"

int report_begin(struct restore_report *report, struct reg *store, bool is_secondary)
{
    const int rc = reg_reader_open(store, NULL, NULL, &report->reader);
    if (rc == 0) {
        struct acl_agreed live;
        reg_read_begin(report->reader);
        acl_agreed(report->reader, &live);
        report->keeps_global = is_secondary && acl_origin(report->reader) == ACL_ORIGIN_PRIMARY;
        report->disables_acls = live.on && !report->keeps_global;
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
    if (acl_record_enables(&saved)) {
        report->disables_acls = false;
    }
    if (saved.kind != REG_ACL_TOKEN || (report->keeps_global && !saved.local)) {
        lockout_add(&report->lockout, &saved, false);
        return;
    }
    reg_read_begin(report->reader);
    const bool is_revoked =
        !report->restores_revoked && acl_token_is_revoked(report->reader, &saved);
    lockout_add(&report->lockout, &saved, is_revoked);
    if (is_revoked) {
        add_token(&report->revoked, &saved);
        report->keeps_management = report->keeps_management || acl_is_management(&saved);
    } else if (reg_acl_find(report->reader, REG_ACL_TOKEN, saved.id, &current) &&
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
        route_split_describe_stored(&text, &split);
    } else if (value.len > 0) {
        buf_add_str(&text, "invalid");
    }
    buf_put_bytes(out, buf_slice(&text));
    buf_fini(&text);
}

/* An empty value means that the service has no split. */
static void add_split(struct report_splits *splits,
                      struct slice service,
                      struct slice current,
                      struct slice saved)
{
    struct route_split before;
    struct route_split after;
    const bool is_same =
        slice_eq(current, saved) ||
        (route_split_parse(current, &before, NULL) == 0 &&
         route_split_parse(saved, &after, NULL) == 0 && route_split_is_same(&before, &after));
    if (!is_same && splits->count++ < REPORT_SPLITS_MAX) {
        buf_put_bytes(&splits->listed, service);
        put_split_text(&splits->listed, current);
        put_split_text(&splits->listed, saved);
    }
}

/* Returns true if @entry is a valid preview. Sets @service to a part of its key. */
static bool read_preview(const struct reg_kv *entry,
                         struct slice *service,
                         struct route_preview *out)
{
    return route_preview_is_entry(entry->key, entry->value, service) &&
           route_preview_parse(entry->key, entry->value, out, NULL) == 0;
}

/* An empty tag means that the host has no preview. */
static void add_preview(struct report_previews *previews,
                        struct slice service,
                        const char *host,
                        const char *current_tag,
                        const char *saved_tag)
{
    if (strcmp(current_tag, saved_tag) != 0 && previews->count++ < REPORT_PREVIEWS_MAX) {
        buf_put_bytes(&previews->listed, service);
        buf_put_bytes(&previews->listed, slice_str(host));
        buf_put_bytes(&previews->listed, slice_str(current_tag));
        buf_put_bytes(&previews->listed, slice_str(saved_tag));
    }
}

static void compare_saved_preview(struct restore_report *report, const struct reg_kv *saved)
{
    struct reg_kv current;
    struct route_preview before;
    struct route_preview after;
    struct slice service;
    if (!read_preview(saved, &service, &after)) {
        return;
    }
    (void)hash_map_put(&report->saved_keys, hash64(HASH64_INIT, saved->key), 0); /* sticky */
    reg_read_begin(report->reader);
    const bool exists = reg_kv_find(report->reader, saved->key, &current) &&
                        read_preview(&current, &service, &before);
    add_preview(&report->changed_previews, service, after.host, exists ? before.tag : "",
                after.tag);
    reg_read_end(report->reader);
}

/* Call it inside a read transaction. */
static void list_removed_previews(struct restore_report *report)
{
    struct reg_iter keys;
    struct reg_kv entry;
    struct route_preview preview;
    struct slice service;
    reg_kvs(report->reader, &keys, SLICE_LIT("routes/"), slice_of(NULL, 0));
    while (reg_kvs_next(&keys, &entry)) {
        if (read_preview(&entry, &service, &preview) &&
            hash_map_find(&report->saved_keys, hash64(HASH64_INIT, entry.key)) == NULL) {
            add_preview(&report->changed_previews, service, preview.host, preview.tag, "");
        }
    }
    reg_iter_end(&keys);
}

/* Returns true if @saved is the report of a snapshot agent that was retired or replaced since. A
 * cluster that has not reached the report's index was rebuilt, and must learn of the agent. */
static bool is_retired_agent(struct reg_reader *reader, const struct reg_kv *saved)
{
    struct reg_kv current;
    if (!slice_starts(saved->key, SLICE_LIT(SNAPSHOT_AGENT_PREFIX)) || saved->session.len > 0) {
        return false;
    }
    reg_read_begin(reader);
    const bool is_retired =
        reg_read_index(reader) > saved->modify_index && !reg_kv_find(reader, saved->key, &current);
    reg_read_end(reader);
    return is_retired;
}

static void report_keep_split(struct restore_report *report, const struct reg_kv *current)
{
    struct buf row = BUF_INIT;
    reg_kv_encode(&row, current);
    buf_put_bytes(&report->current_splits, buf_slice(&row));
    report->current_splits.failed = report->current_splits.failed || !buf_ok(&row);
    report->n_current_splits++;
    buf_fini(&row);
}

bool report_add_key(struct restore_report *report, struct slice row)
{
    struct reg_kv saved;
    struct reg_kv current;
    struct slice service;
    if (reg_kv_decode(row, &saved) != 0) {
        return false;
    }
    if (!route_split_is_key(saved.key, &service) || !route_split_is_value(saved.value)) {
        compare_saved_preview(report, &saved);
        return is_retired_agent(report->reader, &saved);
    }
    (void)hash_map_put(&report->saved_keys, hash64(HASH64_INIT, saved.key), 0); /* sticky */
    reg_read_begin(report->reader);
    const bool exists =
        reg_kv_find(report->reader, saved.key, &current) && route_split_is_value(current.value);
    const bool is_omitted =
        exists || split_guard_stops_service(report->reader, service, saved.value);
    add_split(is_omitted ? &report->kept_splits : &report->changed_splits, service,
              exists ? current.value : slice_of(NULL, 0), saved.value);
    if (exists) {
        report_keep_split(report, &current);
    }
    reg_read_end(report->reader);
    return is_omitted;
}

/* Keeps a split that the archive lacks. An undo removes it if the latest restore may have added
 * it. */
static void report_add_unsaved_split(void *arg, struct slice service, const struct reg_kv *current)
{
    struct restore_report *report = arg;
    if (hash_map_find(&report->saved_keys, hash64(HASH64_INIT, current->key)) != NULL) {
        return;
    }
    const bool is_kept =
        !report->is_undo || current->modify_index > reg_restored_index(report->reader);
    add_split(is_kept ? &report->kept_splits : &report->changed_splits, service, current->value,
              slice_of(NULL, 0));
    if (is_kept) {
        report_keep_split(report, current);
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
        if ((report->keeps_global && !token.local) ||
            (report->keeps_management && acl_is_management(&token))) {
            lockout_add(&report->lockout, &token, false);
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
    route_splits_each(report->reader, report_add_unsaved_split, report);
    list_removed_previews(report);
    reg_read_end(report->reader);
    reg_reader_close(report->reader);
    report->reader = NULL;
    const int rc = lockout_end(&report->lockout, &report->locks_out);
    const bool complete = buf_ok(&report->kept) && buf_ok(&report->restored.listed) &&
                          buf_ok(&report->removed.listed) && buf_ok(&report->revoked.listed) &&
                          buf_ok(&report->changed_splits.listed) &&
                          buf_ok(&report->kept_splits.listed) && buf_ok(&report->current_splits) &&
                          buf_ok(&report->changed_previews.listed) && !report->saved_keys.failed;
    return complete ? rc : E_NOMEM;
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

static void render_splits(struct json *j, const char *key, const struct report_splits *splits)
{
    json_key(j, key);
    json_emit(j, "{Count:?,Splits:[", J(splits->count));
    for (struct rd it = rd_of(buf_slice(&splits->listed)); rd_left(&it) > 0;) {
        const struct slice service = rd_bytes(&it);
        const struct slice before = rd_bytes(&it);
        json_emit(j, "{Service:?,Before:?,After:?}", J(service), J(before), J(rd_bytes(&it)));
    }
    json_emit(j, "]}");
}

static void render_previews(struct json *j, const struct report_previews *previews)
{
    json_emit(j, "PreviewsChanged:{Count:?,Previews:[", J(previews->count));
    for (struct rd it = rd_of(buf_slice(&previews->listed)); rd_left(&it) > 0;) {
        const struct slice service = rd_bytes(&it);
        const struct slice host = rd_bytes(&it);
        const struct slice before = rd_bytes(&it);
        json_emit(j, "{Service:?,Host:?,Before:?,After:?}", J(service), J(host), J(before),
                  J(rd_bytes(&it)));
    }
    json_emit(j, "]}");
}

void report_render(const struct restore_report *report, struct json *j)
{
    render_tokens(j, "TokensRestored", &report->restored);
    render_tokens(j, "TokensRemoved", &report->removed);
    render_tokens(j, "TokensLeftRevoked", &report->revoked);
    json_put_u64(j, "InstancesLeftDeregistered", report->deregistered);
    render_splits(j, "SplitsChanged", &report->changed_splits);
    render_splits(j, "SplitsKept", &report->kept_splits);
    render_previews(j, &report->changed_previews);
}

void report_fini(struct restore_report *report)
{
    buf_fini(&report->kept);
    buf_fini(&report->restored.listed);
    buf_fini(&report->removed.listed);
    buf_fini(&report->revoked.listed);
    buf_fini(&report->changed_splits.listed);
    buf_fini(&report->kept_splits.listed);
    buf_fini(&report->current_splits);
    buf_fini(&report->changed_previews.listed);
    hash_map_fini(&report->saved_keys);
}
