/* Changes of the ACLs. What must be unique is looked at here, where nobody can come in between;
 * whether rules can be parsed and names are well-formed was looked at before (api/acl_*.c). */
#include "registry/acl/acl_local_deletion.h"
#include "registry/acl/acl_orphans.h"
#include "registry/acl/acl_revocation.h"
#include "registry/acl/acl_rows.h"
#include "registry/acl/acl_salts.h"
#include "registry/core/index.h"
#include "registry/core/log_clock.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"

enum { REAPED_MAX = REG_BATCH_COMMANDS_MAX }; /* tokens that expired: as many as an entry brings */

static const struct slice none = {NULL, 0};

static bool has_name(uint8_t kind)
{
    return kind == REG_ACL_POLICY || kind == REG_ACL_ROLE;
}

/* "Policy", as messages have it. */
static const char *noun(uint8_t kind)
{
    static const char *const nouns[REG_ACL_KINDS] = {
        [REG_ACL_TOKEN] = "Token",         [REG_ACL_POLICY] = "Policy",
        [REG_ACL_ROLE] = "Role",           [REG_ACL_METHOD] = "AuthMethod",
        [REG_ACL_BINDING] = "BindingRule", [REG_ACL_SYSTEM] = "System"};
    return nouns[kind];
}

/* ---- rows ---- */

static void announce(struct reg *r, const struct reg_acl *a)
{
    index_bump(r, reg_acl_watch((enum reg_acl_kind)a->kind), none);
    if (a->kind == REG_ACL_TOKEN) {
        index_touch(r, REG_W_ACL_TOKEN, a->id);
    }
}

static void unindex(struct reg *r, const struct reg_acl *a)
{
    struct key k;
    char room[1 + REG_ACL_HASH];
    if (has_name(a->kind)) {
        acl_id_key(&k, (enum reg_acl_kind)a->kind, a->name);
        (void)tx_del(r->tx, T_ACL_KEYS, key_slice(&k)); /* it was there */
    }
    if (a->kind == REG_ACL_TOKEN && a->secret.len == REG_ACL_HASH) {
        (void)tx_del(r->tx, T_ACL_KEYS, acl_secret_key(room, a->secret.p));
    }
    if (a->kind == REG_ACL_TOKEN && a->expires_ns != 0) {
        acl_expiry_key(&k, a->expires_ns, a->id);
        (void)tx_del(r->tx, T_ACL_KEYS, key_slice(&k));
    }
}

void acl_put(struct reg *r, const struct reg_acl *a)
{
    struct key k;
    char room[1 + REG_ACL_HASH];
    buf_reset(&r->scratch);
    reg_acl_encode(&r->scratch, a);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
    acl_id_key(&k, (enum reg_acl_kind)a->kind, a->id);
    tx_put(r->tx, T_ACL, key_slice(&k), buf_slice(&r->scratch));
    if (has_name(a->kind)) {
        acl_id_key(&k, (enum reg_acl_kind)a->kind, a->name);
        tx_put(r->tx, T_ACL_KEYS, key_slice(&k), a->id);
    }
    if (a->kind == REG_ACL_TOKEN && a->secret.len == REG_ACL_HASH) {
        tx_put(r->tx, T_ACL_KEYS, acl_secret_key(room, a->secret.p), a->id);
    }
    if (a->kind == REG_ACL_TOKEN && a->expires_ns != 0) {
        acl_expiry_key(&k, a->expires_ns, a->id);
        tx_put(r->tx, T_ACL_KEYS, key_slice(&k), a->id);
    }
}

static void put(struct reg *r, const struct reg_acl *a)
{
    acl_put(r, a);
    if (a->kind == REG_ACL_TOKEN && a->create_index == a->modify_index) { /* not an update */
        acl_revocation_end(r, a->secret);
    }
    announce(r, a);
}

/* Remove the rows of the object stored as @record. */
static void take_out(struct reg *r, struct slice record, bool tell)
{
    struct reg_acl was;
    struct key k;
    struct buf keep = BUF_INIT; /* the first deletion invalidates the views */
    buf_add_slice(&keep, record);
    stored_must(buf_ok(&keep) ? reg_acl_decode(buf_slice(&keep), &was) : E_NOMEM, "record");
    unindex(r, &was);
    acl_id_key(&k, (enum reg_acl_kind)was.kind, was.id);
    (void)tx_del(r->tx, T_ACL, key_slice(&k)); /* it was found */
    if (tell) {
        announce(r, &was);
    }
    buf_fini(&keep);
}

/* Delete the object with this id, which is not in the map. False: there is none. */
static bool drop(struct reg *r, enum reg_acl_kind kind, struct slice id)
{
    struct reg_acl was;
    struct key k;
    struct slice v;
    acl_id_key(&k, kind, id);
    if (!acl_get(r->tx, kind, id, &was) || !tx_get(r->tx, T_ACL, key_slice(&k), &v)) {
        return false;
    }
    take_out(r, v, true);
    return true;
}

/* Deletes an object like drop(), and records the revocation of a token. */
static bool revoke_object(struct reg *r, enum reg_acl_kind kind, struct slice id)
{
    if (kind == REG_ACL_TOKEN) {
        acl_revocation_add(r, id);
    }
    return drop(r, kind, id);
}

void acl_take(struct reg *r, enum reg_acl_kind kind, struct slice id)
{
    struct key k;
    struct slice v;
    acl_id_key(&k, kind, id);
    if (id.len > 0 && tx_get(r->tx, T_ACL, key_slice(&k), &v)) {
        take_out(r, v, false);
    }
}

/* ---- refusals ---- */

static bool name_taken(struct reg *r, const struct reg_acl *a, struct reg_result *out)
{
    struct reg_acl other;
    if (!has_name(a->kind) || !acl_get_name(r->tx, (enum reg_acl_kind)a->kind, a->name, &other) ||
        slice_ieq(other.id, a->id)) {
        return false;
    }
    result_fail(out, E_EXISTS, "Invalid %s: A %s with Name \"%.*s\" already exists", noun(a->kind),
                noun(a->kind), (int)a->name.len, a->name.p);
    return true;
}

static bool secret_taken(struct reg *r, const struct reg_acl *a, struct reg_result *out)
{
    char room[1 + REG_ACL_HASH];
    struct slice id;
    struct reg_acl other;
    if (a->kind != REG_ACL_TOKEN || a->secret.len != REG_ACL_HASH ||
        !tx_get(r->tx, T_ACL_KEYS, acl_secret_key(room, a->secret.p), &id) ||
        slice_ieq(id, a->id)) {
        return false;
    }
    if (!acl_get(r->tx, REG_ACL_TOKEN, id, &other)) { /* the secret of an orphan is free */
        return false;
    }
    result_fail(out, E_EXISTS, "Invalid Token: SecretID is already in use");
    return true;
}

static void fail_exists(const struct reg_acl *a, struct reg_result *out)
{
    if (a->kind == REG_ACL_TOKEN) {
        result_fail(out, E_EXISTS, "Invalid Token: AccessorID is already in use");
    } else {
        result_fail(out, E_EXISTS, "Invalid %s: one with ID \"%.*s\" already exists", noun(a->kind),
                    (int)a->id.len, a->id.p);
    }
}

static void fail_unknown(const struct reg_acl *a, struct reg_result *out)
{
    static const char *const before[REG_ACL_KINDS] = {
        [REG_ACL_TOKEN] = "Cannot find token \"",
        [REG_ACL_POLICY] = "cannot find policy ",
        [REG_ACL_ROLE] = "cannot find role ",
        [REG_ACL_METHOD] = "cannot find auth method ",
        [REG_ACL_BINDING] = "cannot find binding rule ",
        [REG_ACL_SYSTEM] = "cannot find "};
    result_fail(out, E_NOTFOUND, "%s%.*s%s", before[a->kind], a->id.len > 64 ? 64 : (int)a->id.len,
                a->id.p, a->kind == REG_ACL_TOKEN ? "\"" : "");
}

/* ---- commands ---- */

/* What is left of orphans with the id or the secret of @a makes room. */
static void take_orphans(struct reg *r, const struct reg_acl *a)
{
    char room[1 + REG_ACL_HASH];
    struct slice id;
    struct buf keep = BUF_INIT;
    if (!tx_lags(r->tx) || (a->kind != REG_ACL_TOKEN && a->kind != REG_ACL_BINDING)) {
        return;
    }
    if (a->kind == REG_ACL_TOKEN) {
        acl_revocation_add(r, a->id);
    }
    acl_take(r, (enum reg_acl_kind)a->kind, a->id);
    if (a->kind == REG_ACL_TOKEN && a->secret.len == REG_ACL_HASH &&
        tx_get(r->tx, T_ACL_KEYS, acl_secret_key(room, a->secret.p), &id)) {
        buf_add_slice(&keep, id);
        stored_must(buf_ok(&keep) ? 0 : E_NOMEM, "token ID");
        acl_take(r, REG_ACL_TOKEN, buf_slice(&keep));
    }
    buf_fini(&keep);
}

static void create(struct reg *r, const struct reg_acl *asked, struct reg_result *out)
{
    struct reg_acl a = *asked;
    struct reg_acl other;
    if (acl_get(r->tx, (enum reg_acl_kind)a.kind, a.id, &other)) {
        fail_exists(&a, out);
    } else if (!name_taken(r, &a, out) && !secret_taken(r, &a, out)) {
        take_orphans(r, &a);
        a.create_index = a.modify_index = r->state.index;
        put(r, &a);
    }
}

static void update(struct reg *r, const struct reg_acl_op *c, struct reg_result *out)
{
    struct reg_acl a = c->object;
    struct reg_acl was;
    if (!acl_get(r->tx, (enum reg_acl_kind)a.kind, a.id, &was)) {
        fail_unknown(&a, out);
        return;
    }
    if (c->reset != 0 && c->reset != was.modify_index) {
        result_fail(out, E_INVAL, REG_ACL_CONFLICT);
        return;
    }
    if (name_taken(r, &a, out)) {
        return;
    }
    struct buf keep = BUF_INIT;
    reg_acl_encode(&keep, &was);
    stored_must(buf_ok(&keep) ? reg_acl_decode(buf_slice(&keep), &was) : E_NOMEM, "record");
    if (a.kind == REG_ACL_TOKEN) {
        a.secret = was.secret;
        a.created_ns = was.created_ns;
        a.expires_ns = was.expires_ns;
        a.method = was.method;
        a.local = was.local;
    }
    a.create_index = was.create_index;
    a.modify_index = r->state.index;
    unindex(r, &was);
    put(r, &a);
    buf_fini(&keep);
}

/* Deletes the tokens or the binding rules of the auth method @name. */
static void drop_of_method(struct reg *r,
                           enum reg_acl_kind kind,
                           struct slice name,
                           bool only_local)
{
    struct buf ids = BUF_INIT;
    struct key from;
    struct slice k;
    struct slice v;
    acl_id_key(&from, kind, none);
    void *c = tx_cursor(r->tx, T_ACL);
    for (bool more = tx_seek(c, key_slice(&from), &k, &v);
         more && slice_starts(k, key_slice(&from)); more = tx_next(c, &k, &v)) {
        struct reg_acl a;
        stored_must(reg_acl_decode(v, &a), "ACL object");
        if (slice_ieq(a.method, name) && (a.local || !only_local)) {
            buf_put_bytes(&ids, a.id);
        }
    }
    tx_cursor_free(c);
    stored_must(buf_ok(&ids) ? 0 : E_NOMEM, "list of tokens");
    struct rd it = rd_of(buf_slice(&ids));
    while (rd_left(&it) > 0) {
        (void)revoke_object(r, kind, rd_bytes(&it)); /* it was there */
    }
    buf_fini(&ids);
}

/* All of them are looked at: where there are many that is left for later. */
static void drop_or_leave(struct reg *r,
                          enum reg_acl_kind kind,
                          struct slice method,
                          bool only_local)
{
    struct key k;
    acl_id_key(&k, kind, none);
    const unsigned max = gc_inline_count_max(r, COST_KEY_US);
    if (gc_allows_inline(r, live_count(r->tx, T_ACL, key_slice(&k), max), COST_KEY_US)) {
        drop_of_method(r, kind, method, only_local);
        return;
    }
    acl_orphans_start(r, kind, only_local ? none : method);
    index_bump(r, reg_acl_watch(kind), none);
    r->all_changed = true;
}

static void destroy(struct reg *r, const struct reg_acl *a, struct reg_result *out)
{
    struct reg_acl stored;
    if (a->local && (a->kind == REG_ACL_TOKEN || has_name(a->kind))) {
        if (a->kind == REG_ACL_TOKEN && acl_get(r->tx, REG_ACL_TOKEN, a->id, &stored) &&
            stored.local) {
            return; /* it is not a copy of the primary's token */
        }
        acl_tombstone_put(r, a);
    }
    out->ok = revoke_object(r, (enum reg_acl_kind)a->kind, a->id);
    if (out->ok && a->kind == REG_ACL_METHOD) {
        drop_or_leave(r, REG_ACL_TOKEN, a->id, a->local);
        drop_or_leave(r, REG_ACL_BINDING, a->id, false);
    }
}

static void put_system(struct reg *r, const struct acl_salts *salts, uint64_t bootstrapped)
{
    struct reg_acl system = {.kind = REG_ACL_SYSTEM,
                             .id = SLICE_LIT("system"),
                             .create_index = bootstrapped,
                             .modify_index = r->state.index};
    acl_salts_assign(salts, &system);
    put(r, &system);
}

static void init(struct reg *r, const struct reg_acl *a, struct reg_result *out)
{
    struct reg_acl system;
    out->ok = !acl_get(r->tx, REG_ACL_SYSTEM, SLICE_LIT("system"), &system) &&
              a->secret.len == REG_ACL_SALT;
    if (!out->ok) {
        return;
    }
    struct acl_salts salts = {.count = 1};
    memcpy(salts.salt[0], a->secret.p, REG_ACL_SALT);
    put_system(r, &salts, 0);
}

static void bootstrap(struct reg *r, const struct reg_acl_op *c, struct reg_result *out)
{
    struct reg_acl system;
    if (!acl_get(r->tx, REG_ACL_SYSTEM, SLICE_LIT("system"), &system)) {
        result_fail(out, E_INVAL, "The ACL system is not ready yet, try again");
        return;
    }
    if (system.create_index != 0 && system.create_index != c->reset) {
        result_fail(out, E_DENIED,
                    "Permission denied: ACL bootstrap no longer allowed (reset index: %llu)",
                    (unsigned long long)system.create_index);
        return;
    }
    struct acl_salts salts = {.count = 0};
    acl_salts_add(&salts, &system); /* creating moves what is in the map */
    if (salts.count == 0) {
        salts.count = 1;
    }
    create(r, &c->object, out);
    if (out->status == 0) {
        put_system(r, &salts, r->state.index);
    }
}

/* Deletes the object that has the name or the secret of @a, if that is another one. */
static void drop_conflict(struct reg *r, const struct reg_acl *a)
{
    char room[1 + REG_ACL_HASH];
    struct reg_acl other = {.id = none};
    struct buf id = BUF_INIT;
    const bool found =
        has_name(a->kind) ? acl_get_name(r->tx, (enum reg_acl_kind)a->kind, a->name, &other)
                          : tx_get(r->tx, T_ACL_KEYS, acl_secret_key(room, a->secret.p), &other.id);
    if (found && !slice_ieq(other.id, a->id)) {
        buf_add_slice(&id, other.id);
        stored_must(buf_ok(&id) ? 0 : E_NOMEM, "ACL object ID");
        (void)drop(r, (enum reg_acl_kind)a->kind, buf_slice(&id)); /* an orphan is taken later */
    }
    buf_fini(&id);
}

void acl_replace(struct reg *r, const struct reg_acl *a)
{
    if (has_name(a->kind) || a->secret.len == REG_ACL_HASH) {
        drop_conflict(r, a);
    }
    acl_take(r, (enum reg_acl_kind)a->kind, a->id);
    acl_put(r, a);
}

/* Adds the salts of @stored to the record @system, which then points into @salts. */
static void keep_salts(struct reg *r,
                       const struct reg_acl *stored,
                       struct acl_salts *salts,
                       struct reg_acl *system)
{
    struct key tokens;
    acl_id_key(&tokens, REG_ACL_TOKEN, none);
    if (tx_any(r->tx, T_ACL, key_slice(&tokens))) {
        acl_salts_add(salts, system);
        acl_salts_add(salts, stored);
        acl_salts_assign(salts, system);
    }
}

static void replicate(struct reg *r, const struct reg_acl *given, struct reg_result *out)
{
    struct reg_acl a = *given;
    struct reg_acl was;
    struct acl_salts salts = {.count = 0};
    const size_t secret_size = a.kind == REG_ACL_SYSTEM ? REG_ACL_SALT : REG_ACL_HASH;
    const bool has_secret = a.kind == REG_ACL_SYSTEM || a.kind == REG_ACL_TOKEN;
    if (has_secret ? a.secret.len != secret_size : !has_name(a.kind) || a.name.len == 0) {
        result_fail(out, E_INVAL, "This ACL object cannot be replicated");
        return;
    }
    const bool existed = acl_get(r->tx, (enum reg_acl_kind)a.kind, a.id, &was);
    a.create_index = existed && was.create_index != 0 ? was.create_index : r->state.index;
    a.modify_index = r->state.index;
    if (a.kind != REG_ACL_SYSTEM) {
        drop_conflict(r, &a);
    } else if (existed) {
        keep_salts(r, &was, &salts, &a);
    }
    if (existed) {
        acl_take(r, (enum reg_acl_kind)a.kind, a.id);
    }
    take_orphans(r, &a);
    put(r, &a);
}

/* Returns true if the auth method of a login, or the token of a logout, no longer exists. */
static bool acl_op_is_outdated(struct reg *r, const struct reg_acl_op *c)
{
    struct reg_acl stored;
    if (c->reset == 0 || (c->verb != REG_ACL_CREATE && c->verb != REG_ACL_DELETE)) {
        return false;
    }
    const bool found = c->verb == REG_ACL_CREATE
                           ? acl_get(r->tx, REG_ACL_METHOD, c->object.method, &stored)
                           : acl_get(r->tx, c->object.kind, c->object.id, &stored);
    return !found || stored.create_index != c->reset;
}

void apply_acl(struct reg *r, const struct reg_acl_op *c, struct reg_result *out)
{
    if (acl_op_is_outdated(r, c)) {
        result_fail(out, E_DENIED, "ACL not found");
        return;
    }
    switch ((enum reg_acl_verb)c->verb) {
        case REG_ACL_CREATE:
            create(r, &c->object, out);
            break;
        case REG_ACL_UPDATE:
            update(r, c, out);
            break;
        case REG_ACL_DELETE:
            destroy(r, &c->object, out);
            break;
        case REG_ACL_BOOTSTRAP:
            bootstrap(r, c, out);
            break;
        case REG_ACL_INIT:
            init(r, &c->object, out);
            break;
        case REG_ACL_REPLICATE:
            if (!acl_tombstone_is_newer(r, c)) {
                replicate(r, &c->object, out);
            }
            break;
    }
}

/* ---- expiry ---- */

/* The token that expires first, if it did by the confirmed time; its id to @id. */
static bool find_expired(struct reg *r, struct buf *id)
{
    struct slice k;
    struct slice v;
    void *c = tx_cursor(r->tx, T_ACL_KEYS);
    bool due = tx_seek(c, SLICE_LIT("x"), &k, &v) && k.len > 9 && k.p[0] == 'x';
    uint64_t ns = 0;
    for (size_t i = 1; due && i <= 8; i++) {
        ns = ns << 8 | (unsigned char)k.p[i];
    }
    due = due && (int64_t)ns <= r->wall_ns && (int64_t)ns <= clock_confirmed_ns(r);
    if (due) {
        buf_reset(id);
        buf_add_slice(id, v);
        stored_must(buf_ok(id) ? 0 : E_NOMEM, "token ID");
    }
    tx_cursor_free(c);
    return due;
}

void acl_reap(struct reg *r)
{
    if (r->state.wide[REG_W_ACL_TOKENS] == 0) {
        return; /* there never was a token */
    }
    struct buf id = BUF_INIT;
    for (int i = 0; i < REAPED_MAX && find_expired(r, &id); i++) {
        if (!drop(r, REG_ACL_TOKEN, buf_slice(&id))) {
            acl_take(r, REG_ACL_TOKEN, buf_slice(&id)); /* an orphan */
        }
    }
    buf_fini(&id);
}
