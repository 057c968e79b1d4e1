/* PUT /v1/x/kv-undo/KEY: a key as it was before its last change, or with ?to= at a moment; with
 * ?recurse all keys below a prefix. One transaction brings all of them back, or none.
 *
 * What somebody else changed since is not overwritten: each key must still be as it was when this
 * began, and with ?cas= none may have changed since that index. */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "api/endpoints/key_listing.h"
#include "api/history/author_name.h"
#include "base/text/moment.h"
#include "registry/history/changelog.h"

enum {
    KEYS_MAX = REG_TXN_OPS_MANY,
    CHANGES_MAX = 100000, /* that are looked at */
    PREFIX_MAX = 440      /* bytes that reg_changelog_filter_prefix() takes */
};

/* A key that is to be another. */
struct undo_key {
    struct slice key, value;
    uint64_t flags;
    bool existed;      /* it is to be there */
    uint64_t modified; /* as it is now; 0: it is not there */
};

struct undo {
    struct buf *keys; /* struct undo_key */
    unsigned n;
    uint64_t index;  /* of the state that was looked at */
    int status;      /* 0, or why it cannot be done ... */
    struct buf *why; /* ... in words */
};

static struct undo_key *undo_at(const struct undo *u, unsigned i)
{
    return (struct undo_key *)(void *)u->keys->p + i;
}

static void undo_refuse(struct undo *u, int status, const char *why)
{
    if (u->status == 0) {
        u->status = status;
        buf_add_str(u->why, why);
    }
}

static bool undo_knows(const struct undo *u, struct slice key)
{
    for (unsigned i = 0; i < u->n; i++) {
        if (slice_eq(undo_at(u, i)->key, key)) {
            return true;
        }
    }
    return false;
}

/* @c is the first change of its key that is to be undone. */
static void undo_add(struct api_req *r, struct undo *u, const struct reg_change *c)
{
    struct undo_key k = {.key = api_copy(r, c->exists ? c->after.kv.key : c->before.kv.key),
                         .existed = c->existed};
    if (c->existed) {
        k.value = api_copy(r, c->before.kv.value);
        k.flags = c->before.kv.flags;
    }
    buf_add(u->keys, &k, sizeof k);
    u->n += buf_ok(u->keys);
}

/* ---- what is to be undone ---- */

/* One key: the change ?index=, or the last one. */
static void undo_find_key(struct api_req *r, struct undo *u)
{
    struct reg_change c;
    uint64_t wanted = 0;
    struct slice s;
    if (api_param(r, "index", &s) && !handler_uint(s, &wanted)) {
        undo_refuse(u, 400, "Invalid value for ?index: must be the index of a change");
        return;
    }
    struct reg_changelog *story =
        reg_changelog_of(r->reader, REG_KIND_KV, r->tail, slice_of(NULL, 0));
    unsigned later = 0;
    bool found = false;
    while (!found && later < CHANGES_MAX && reg_changelog_next(story, &c)) {
        found = wanted == 0 || c.index == wanted;
        later += !found;
    }
    if (!found && r->tail.p[r->tail.len - 1] == '/') {
        undo_refuse(u, 410,
                    "No change to a key with exactly this name was found in history. To revert the "
                    "keys under a prefix, use -recurse and -to (API: ?recurse and ?to)");
    } else if (!found) {
        undo_refuse(u, 410, "The change to this key was not found in history");
    } else if (later > 0 && !api_flag(r, "force")) {
        undo_refuse(u, 409,
                    "The key was modified after that change. To revert the later changes too, use "
                    "-force (API: ?force)");
    } else {
        undo_add(r, u, &c);
    }
    reg_changelog_end(story);
}

/* The key, or all keys below the prefix, if they were changed behind the index @from. */
static void undo_find_since(struct api_req *r, struct undo *u, uint64_t from)
{
    const bool recurse = api_flag(r, "recurse");
    struct reg_change c;
    unsigned looked = 0;
    const struct key_listing listing = key_listing_of(r->server, r->acl, r->tail);
    struct reg_changelog *story = reg_changelog_forward(r->reader, from);
    reg_changelog_filter_kinds(story, 1U << REG_KIND_KV);
    reg_changelog_filter_prefix(
        story, slice_of(r->tail.p, r->tail.len < PREFIX_MAX ? r->tail.len : PREFIX_MAX));
    while (u->status == 0 && (recurse || u->n == 0) && reg_changelog_next(story, &c)) {
        const struct slice key = c.exists ? c.after.kv.key : c.before.kv.key;
        if (recurse ? !key_listing_includes(&listing, key) : !slice_eq(key, r->tail)) {
            continue;
        }
        if (++looked > CHANGES_MAX || u->n > KEYS_MAX) {
            undo_refuse(u, 400,
                        "Too many changes to revert in one transaction: use a later time or a "
                        "longer prefix");
        } else if (slice_starts(key, r->tail) && !undo_knows(u, key)) {
            undo_add(r, u, &c);
        }
    }
    reg_changelog_end(story);
}

/* Each key as it is now. Those that are as they were are left out. */
static void undo_compare(struct api_req *r, struct undo *u)
{
    struct slice s;
    uint64_t unchanged_since = UINT64_MAX;
    unsigned left = 0;
    if (api_param(r, "cas", &s) && !handler_uint(s, &unchanged_since)) {
        undo_refuse(u, 400, "Invalid value for ?cas: must be an index");
        return;
    }
    for (unsigned i = 0; i < u->n && u->status == 0; i++) {
        struct undo_key k = *undo_at(u, i);
        struct reg_kv now;
        const bool exists = reg_kv_find(r->reader, k.key, &now);
        const char *denial = api_denial(r, ACL_KEY, k.key, ACL_WRITE);
        k.modified = exists ? now.modify_index : 0;
        if (denial != NULL) {
            undo_refuse(u, 403, denial);
        } else if (k.modified > unchanged_since) {
            undo_refuse(u, 409, "Key modified after the ?cas index: ");
            buf_add_slice(u->why, k.key);
        }
        if (exists != k.existed ||
            (exists && (!slice_eq(now.value, k.value) || now.flags != k.flags))) {
            *undo_at(u, left++) = k;
        }
    }
    u->n = left;
    /* Older servers end with a larger transaction. */
    if (left > (reg_rules(r->server->store) >= FEATURE_HISTORY ? KEYS_MAX : REG_TXN_OPS_MAX)) {
        undo_refuse(u, 400, "Too many keys to revert in one transaction: use a longer prefix");
    }
}

/* As of the moment ?to=. */
static void undo_find_to(struct api_req *r, struct undo *u)
{
    struct slice to;
    int64_t ms;
    uint64_t from;
    if (!api_param(r, "to", &to) || (!handler_uint(to, &from) && !api_moment(r, to, &ms))) {
        undo_refuse(u, 400, "Missing or invalid ?to: must be " MOMENT_FORMS ", or an index");
        return;
    }
    if (!handler_uint(to, &from)) {
        from = reg_index_at(r->reader, ms);
    }
    if (from == 0 || from > u->index || reg_time_of(r->reader, from) == 0) {
        undo_refuse(u, 410, api_forgotten(r, from));
    } else {
        undo_find_since(r, u, from);
    }
}

static struct undo *undo_plan(struct api_req *r)
{
    struct undo *u = api_alloc(r, sizeof *u);
    *u = (struct undo){.keys = api_buf(r), .why = api_buf(r)};
    reg_read_begin(r->reader);
    (void)reg_read_as(r->reader, r->acl);
    u->index = reg_published_index(r->server->store);
    if (api_flag(r, "recurse") || api_flag(r, "to")) {
        undo_find_to(r, u);
    } else {
        undo_find_key(r, u);
    }
    undo_compare(r, u);
    reg_read_end(r->reader);
    return u;
}

/* ---- doing it ---- */

static void undo_answer(struct api_req *r, const struct undo *u, bool done)
{
    struct buf *out = api_buf(r);
    struct json j = json_to(out);
    json_obj(&j);
    json_put_u64(&j, "Index", u->index);
    json_put_bool(&j, "Done", done);
    json_key(&j, "Keys");
    json_arr(&j);
    for (unsigned i = 0; i < u->n; i++) {
        const struct undo_key *k = undo_at(u, i);
        json_obj(&j);
        json_key(&j, "Key");
        json_str(&j, k->key);
        json_put_cstr(&j, "Act", !k->existed ? "delete" : k->modified == 0 ? "create" : "change");
        json_obj_end(&j);
    }
    json_arr_end(&j);
    json_obj_end(&j);
    api_reply_json(r, buf_slice(out));
}

static void undo_done(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
    } else if (!result->ok) {
        api_reply_error(r, 409,
                        "Another request modified one of the keys concurrently: retry the request");
    } else {
        undo_answer(r, r->user, true);
    }
}

static void undo_send(struct api_req *r, const struct undo *u)
{
    struct buf *cmd = api_buf(r);
    struct reg_txn_op *ops = api_alloc(r, u->n * sizeof *ops);
    for (unsigned i = 0; i < u->n; i++) {
        const struct undo_key *k = undo_at(u, i);
        ops[i] = (struct reg_txn_op){.kind = REG_TXN_KV,
                                     .kv = {.verb = k->existed ? REG_KV_CAS : REG_KV_DELETE_CAS,
                                            .key = k->key,
                                            .value = k->value,
                                            .flags = k->flags,
                                            .index = k->modified}};
    }
    reg_command_txn(cmd, &(struct reg_txn){.ops = ops, .n = u->n});
    api_log_as(r, "Reverted keys", "key", r->tail);
    api_propose(r, cmd, undo_done);
}

static void undo_run(struct api_req *r)
{
    struct undo *u = undo_plan(r);
    r->user = u;
    if (u->status == 403) {
        buf_add_char(u->why, '\0');
        api_reply_denied(r, u->why->p);
    } else if (u->status != 0) {
        api_reply_error(r, u->status, "%.*s", (int)u->why->len, u->why->p);
    } else if (!buf_ok(u->keys)) {
        api_reply_error(
            r, 400, "The values are too large to revert in one transaction: use a longer prefix");
    } else if (u->n == 0 || api_flag(r, "dry-run")) {
        undo_answer(r, u, u->n == 0);
    } else {
        undo_send(r, u);
    }
}

void kv_undo_put(struct api_req *r)
{
    if (r->tail.len == 0 && !api_flag(r, "recurse")) {
        api_reply_error(r, 400, "Missing key name");
        return;
    }
    const char *denial = api_flag(r, "recurse") ? key_listing_denial(r, r->tail) : NULL;
    if (denial != NULL) {
        api_reply_denied(r, denial);
        return;
    }
    api_await_fresh(r, false, undo_run);
}
