/* Tokens are matched by accessor ID, unless that ID was reused. */
#include "api/snapshot/snapshot_report.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/text/json_emit.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_replica.h"
#include "registry/catalog/owned.h"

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
    const struct slice id = reg_owned_said(saved.id, saved.address);
    reg_read_begin(report->reader);
    const bool deregistered = reg_owned_departed(report->reader, saved.address, id) &&
                              !reg_owned_find_of(report->reader, saved.address, id, NULL, &current);
    reg_read_end(report->reader);
    report->deregistered += deregistered;
    return deregistered;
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
    reg_reader_close(report->reader);
    report->reader = NULL;
    const bool complete = buf_ok(&report->kept) && buf_ok(&report->restored.listed) &&
                          buf_ok(&report->removed.listed);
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
}

void report_fini(struct restore_report *report)
{
    buf_fini(&report->kept);
    buf_fini(&report->restored.listed);
    buf_fini(&report->removed.listed);
}
