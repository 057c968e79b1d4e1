/* The cached tokens, roles and policies.
 *
 * An update has a token with all roles and policies that it links to. A link without a record
 * therefore means that the record was deleted. Tokens share roles and policies, which are removed
 * by marking those that a stored token still links to. */
#include "base/hash_map.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_rows.h"
#include "registry/cache/cache_private.h"
#include "registry/core/index.h"

static uint64_t cache_acl_key(enum reg_acl_kind kind, struct slice id)
{
    return reg_watch_key(reg_acl_watch(kind), id);
}

static void cache_acl_announce(struct reg *r, enum reg_acl_kind kind, struct slice id)
{
    r->state.wide[reg_acl_watch(kind)] = r->state.index;
    index_touch(r, reg_acl_watch(kind), slice_of(NULL, 0));
    if (kind == REG_ACL_TOKEN) {
        index_touch(r, REG_W_ACL_TOKEN, id);
    }
}

/* Removes a record if it exists. @id must not point into the map. */
static bool cache_acl_remove(struct reg *r, enum reg_acl_kind kind, struct slice id)
{
    struct reg_acl stored;
    if (!acl_get(r->tx, kind, id, &stored)) {
        return false;
    }
    acl_take(r, kind, id);
    cache_acl_announce(r, kind, id);
    return true;
}

/* Removes the token with the secret @hash, unless its accessor is @except. */
static bool cache_acl_remove_secret(struct reg *r, struct slice hash, struct slice except)
{
    char room[1 + REG_ACL_HASH];
    struct slice stored;
    if (!tx_get(r->tx, T_ACL_KEYS, acl_secret_key(room, hash.p), &stored) ||
        slice_ieq(stored, except)) {
        return false;
    }
    struct buf id = BUF_INIT;
    buf_add_slice(&id, stored);
    stored_must(buf_ok(&id) ? 0 : E_NOMEM, "token ID");
    const bool removed = cache_acl_remove(r, REG_ACL_TOKEN, buf_slice(&id));
    buf_fini(&id);
    return removed;
}

/* Stores @acl, whose encoding is @record. Returns true if it has replaced another record. */
static bool cache_acl_store(struct reg *r, const struct reg_acl *acl, struct slice record)
{
    struct key key;
    struct slice stored;
    acl_id_key(&key, acl->kind, acl->id);
    if (tx_get(r->tx, T_ACL, key_slice(&key), &stored) && slice_eq(stored, record)) {
        return false;
    }
    bool replaced = cache_acl_remove(r, acl->kind, acl->id);
    if (acl->kind == REG_ACL_TOKEN) {
        replaced = cache_acl_remove_secret(r, acl->secret, acl->id) || replaced;
    }
    acl_put(r, acl);
    cache_acl_announce(r, acl->kind, acl->id);
    return replaced;
}

/* ---- unused roles and policies ---- */

static void cache_acl_mark_links(struct hash_map *linked,
                                 enum reg_acl_kind kind,
                                 struct reg_list ids)
{
    struct slice id;
    for (struct rd in = reg_list_iter(ids); reg_list_next(&in, &id);) {
        (void)hash_map_put(linked, cache_acl_key(kind, id), 0); /* a set */
    }
}

/* Removes the records of @kind that are not in @linked, and adds the links of the others. Tokens
 * are never removed. */
static void cache_acl_sweep_kind(struct reg *r, enum reg_acl_kind kind, struct hash_map *linked)
{
    struct key prefix;
    struct slice key;
    struct slice record;
    struct buf unused = BUF_INIT;
    acl_id_key(&prefix, kind, slice_of(NULL, 0));
    void *cursor = tx_cursor(r->tx, T_ACL);
    for (bool more = tx_seek(cursor, key_slice(&prefix), &key, &record);
         more && slice_starts(key, key_slice(&prefix)); more = tx_next(cursor, &key, &record)) {
        struct reg_acl acl;
        stored_must(reg_acl_decode(record, &acl), "ACL object");
        if (kind == REG_ACL_TOKEN || hash_map_find(linked, cache_acl_key(kind, acl.id)) != NULL) {
            cache_acl_mark_links(linked, REG_ACL_ROLE, acl.roles);
            cache_acl_mark_links(linked, REG_ACL_POLICY, acl.policies);
        } else {
            buf_put_bytes(&unused, acl.id);
        }
    }
    tx_cursor_free(cursor);
    /* Without memory the records stay until the next sweep. */
    struct rd in = rd_of(buf_slice(&unused));
    while (!linked->failed && buf_ok(&unused) && rd_left(&in) > 0) {
        acl_take(r, kind, rd_bytes(&in)); /* no token's permissions change */
    }
    buf_fini(&unused);
}

static void cache_acl_sweep(struct reg *r)
{
    struct hash_map linked = {0};
    cache_acl_sweep_kind(r, REG_ACL_TOKEN, &linked);
    cache_acl_sweep_kind(r, REG_ACL_ROLE, &linked);
    cache_acl_sweep_kind(r, REG_ACL_POLICY, &linked);
    hash_map_fini(&linked);
}

/* ---- updates ---- */

/* Reads the next ACL record of an update. */
static bool cache_acl_next(struct rd *items, struct reg_acl *acl, struct slice *record)
{
    struct reg_update_item item;
    while (reg_update_next(items, &item)) {
        if (item.type == REG_ITEM_OTHER && item.extra.type == REG_EXTRA_ACL &&
            reg_acl_decode(item.extra.body, acl) == 0) {
            *record = item.extra.body;
            return true;
        }
    }
    return false;
}

/* Removes the record @id unless it is in @present. */
static bool cache_acl_remove_absent(struct reg *r,
                                    const struct hash_map *present,
                                    enum reg_acl_kind kind,
                                    struct slice id)
{
    return hash_map_find(present, cache_acl_key(kind, id)) == NULL && cache_acl_remove(r, kind, id);
}

static bool cache_acl_remove_dangling(struct reg *r,
                                      const struct hash_map *present,
                                      const struct reg_acl *acl)
{
    bool removed = false;
    struct slice id;
    for (struct rd in = reg_list_iter(acl->roles); reg_list_next(&in, &id);) {
        removed = cache_acl_remove_absent(r, present, REG_ACL_ROLE, id) || removed;
    }
    for (struct rd in = reg_list_iter(acl->policies); reg_list_next(&in, &id);) {
        removed = cache_acl_remove_absent(r, present, REG_ACL_POLICY, id) || removed;
    }
    return removed;
}

static bool cache_acl_remove_absent_system(struct reg *r, const struct hash_map *present)
{
    /* These two records link to nothing, so their removal needs no sweep. */
    (void)cache_acl_remove_absent(r, present, REG_ACL_SYSTEM, SLICE_LIT("system"));
    (void)cache_acl_remove_absent(r, present, REG_ACL_SYSTEM, SLICE_LIT("settings"));
    return cache_acl_remove_absent(r, present, REG_ACL_TOKEN, SLICE_LIT(ACL_ANONYMOUS_ID));
}

void cache_acl_apply(struct reg *r, const struct reg_update *update)
{
    struct hash_map present = {0};
    struct reg_acl acl;
    struct slice record;
    bool has_token = false;
    bool unlinked = false;
    for (struct rd in = rd_of(update->items); cache_acl_next(&in, &acl, &record);) {
        (void)hash_map_put(&present, cache_acl_key(acl.kind, acl.id), 0); /* a set */
        has_token = has_token || acl.kind == REG_ACL_TOKEN;
        unlinked = cache_acl_store(r, &acl, record) || unlinked;
    }
    stored_must(present.failed ? E_NOMEM : 0, "list of ACL objects");
    for (struct rd in = rd_of(update->items); cache_acl_next(&in, &acl, &record);) {
        unlinked = cache_acl_remove_dangling(r, &present, &acl) || unlinked;
    }
    if (update->kind == REG_CACHE_SYSTEM) {
        unlinked = cache_acl_remove_absent_system(r, &present) || unlinked;
    } else if (!has_token) {
        cache_acl_drop_token(r, update->name);
    }
    if (unlinked) {
        cache_acl_sweep(r);
    }
    hash_map_fini(&present);
}

void cache_acl_drop_token(struct reg *r, struct slice hash)
{
    /* The anonymous token belongs to REG_CACHE_SYSTEM. */
    if (cache_acl_remove_secret(r, hash, SLICE_LIT(ACL_ANONYMOUS_ID))) {
        cache_acl_sweep(r);
    }
}
