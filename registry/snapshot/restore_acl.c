/* The ACL objects that a restore does not replace. Revoked tokens stay deleted.
 *
 * In a secondary datacenter, policies, roles and global tokens belong to the primary, so their live
 * copies stay. Local tokens, auth methods and binding rules come from the archive, and the
 * archive's salts are kept for those tokens. */
#include "registry/acl/acl_replica.h"
#include "registry/acl/acl_revocation.h"
#include "registry/acl/acl_rows.h"
#include "registry/acl/acl_salts.h"
#include "registry/core/index.h"
#include "registry/snapshot/restore_merge.h"
#include "registry/snapshot/restore_options.h"

/* Removes the restored object with @key if the primary owns it. */
static void merge_remove_global(const struct merge *m, struct slice key, struct buf *copy)
{
    struct reg_acl object;
    if (merge_copy_row(m, T_ACL, key, copy) && reg_acl_decode(buf_slice(copy), &object) == 0 &&
        acl_is_global(&object)) {
        acl_take(m->r, (enum reg_acl_kind)object.kind, object.id);
    }
}

/* Stores the live record @system with its own salts and those of the archive. */
static void merge_salts(const struct merge *m, struct reg_acl system)
{
    struct acl_salts salts = {.count = 0};
    struct reg_acl restored;
    acl_salts_add(&salts, &(struct reg_acl){.secret = system.secret});
    if (acl_get(m->r->tx, REG_ACL_SYSTEM, system.id, &restored)) {
        acl_salts_add(&salts, &restored);
    }
    acl_salts_add(&salts, &system);
    acl_salts_assign(&salts, &system);
    acl_put(m->r, &system);
}

static bool merge_is_replica(const struct merge *m)
{
    struct reg_acl system;
    merge_use_previous(m, true);
    const bool is_replica = acl_get(m->r->tx, REG_ACL_SYSTEM, SLICE_LIT("system"), &system) &&
                            acl_origin_of(&system) == ACL_ORIGIN_PRIMARY;
    merge_use_previous(m, false);
    return is_replica;
}

void merge_replicated_acls(const struct merge *m)
{
    const struct slice none = {NULL, 0};
    struct merge_diff diff;
    struct buf copy = BUF_INIT;
    if (!merge_is_replica(m)) {
        return;
    }
    merge_diff_init(&diff, m, T_ACL, none);
    for (struct rd keys = rd_of(buf_slice(&diff.restored)); rd_left(&keys) > 0;) {
        merge_remove_global(m, rd_bytes(&keys), &copy);
    }
    for (struct rd rows = rd_of(buf_slice(&diff.live)); rd_left(&rows) > 0;) {
        struct reg_acl live;
        merge_remove_global(m, rd_bytes(&rows), &copy);
        stored_must(reg_acl_decode(rd_bytes(&rows), &live), "ACL object");
        if (acl_is_global(&live)) {
            acl_replace(m->r, &live);
        } else if (live.kind == REG_ACL_SYSTEM && slice_is(live.id, "system")) {
            merge_salts(m, live);
        }
    }
    buf_fini(&copy);
    merge_diff_fini(&diff);
    index_bump(m->r, REG_W_ACL_POLICIES, none);
    index_bump(m->r, REG_W_ACL_ROLES, none);
    index_bump(m->r, REG_W_ACL_TOKENS, none);
}

/* Keeps the live management tokens, and the salts that their hashes need. */
static void merge_keep_management_tokens(const struct merge *m)
{
    struct merge_diff diff;
    merge_diff_init(&diff, m, T_ACL, slice_of(NULL, 0));
    for (struct rd rows = rd_of(buf_slice(&diff.live)); rd_left(&rows) > 0;) {
        struct reg_acl live;
        (void)rd_bytes(&rows); /* the key follows from the record */
        stored_must(reg_acl_decode(rd_bytes(&rows), &live), "ACL object");
        if (live.kind == REG_ACL_TOKEN && acl_is_management(&live)) {
            acl_replace(m->r, &live);
        } else if (live.kind == REG_ACL_SYSTEM && slice_is(live.id, "system")) {
            merge_salts(m, live);
        }
    }
    merge_diff_fini(&diff);
}

/* Returns true if the previous state has a token with the secret of @token. */
static bool merge_token_is_live(const struct merge *m, const struct reg_acl *token)
{
    char room[1 + REG_ACL_HASH];
    struct slice accessor;
    merge_use_previous(m, true);
    const bool is_live =
        tx_get(m->r->tx, T_ACL_KEYS, acl_secret_key(room, token->secret.p), &accessor);
    merge_use_previous(m, false);
    return is_live;
}

void merge_revocations(const struct merge *m)
{
    if ((m->options & REG_RESTORE_REVOKED) != 0) {
        return;
    }
    struct buf accessors = BUF_INIT;
    bool has_management = false;
    acl_revocation_list_stored(m->r, &accessors);
    for (struct rd list = rd_of(buf_slice(&accessors)); rd_left(&list) > 0;) {
        const struct slice accessor = rd_bytes(&list);
        struct reg_acl token;
        if (acl_get(m->r->tx, REG_ACL_TOKEN, accessor, &token) &&
            token.secret.len == REG_ACL_HASH && !merge_token_is_live(m, &token)) {
            has_management = has_management || acl_is_management(&token);
            acl_take(m->r, REG_ACL_TOKEN, accessor);
        }
    }
    if (has_management) {
        merge_keep_management_tokens(m);
    }
    if (accessors.len > 0) {
        index_bump(m->r, REG_W_ACL_TOKENS, slice_of(NULL, 0));
    }
    buf_fini(&accessors);
}
