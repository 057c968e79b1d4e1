/* Sessions and locks after a restore.
 *
 * A live session keeps its record and exactly the keys that it holds, with their current values. A
 * session that only the archive has returns with its locks, unless a live session holds one of them
 * or one of its checks is missing or critical. It is then invalidated, so that its client cannot
 * act as a second holder. */
#include <string.h>

#include "registry/catalog/restore_pending.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/kv/apply_kv.h"
#include "registry/kv/kv_state.h"
#include "registry/kv/sessions.h"
#include "registry/snapshot/restore_merge.h"
#include "registry/snapshot/restore_options.h"
#include "registry/storage/record_keys.h"

/* The flags of a semaphore's keys in Consul's API client and in `rollcall lock`. */
#define SEMAPHORE_FLAGS UINT64_C(0xe0f69a2baa414de0)

static const struct slice none = {NULL, 0};

static bool locks_is_kv_only(const struct merge *m)
{
    return (m->options & REG_RESTORE_KV_ONLY) != 0;
}

static bool is_live_session(const struct merge *m, struct slice id)
{
    merge_use_previous(m, !locks_is_kv_only(m)); /* a KV restore does not replace the sessions */
    const bool live = session_exists(m->r, id);
    merge_use_previous(m, false);
    return live;
}

/* Copies the entry @key of the previous or the restored state to @record, and decodes it. */
static bool copy_entry(const struct merge *m,
                       bool previous,
                       struct slice key,
                       struct buf *record,
                       struct reg_kv *out)
{
    merge_use_previous(m, previous);
    const bool found = kv_find_entry(m->r, key, out);
    merge_use_previous(m, false);
    buf_reset(record);
    if (found) {
        reg_kv_encode(record, out);
        stored_must(buf_ok(record) ? reg_kv_decode(buf_slice(record), out) : E_NOMEM, "key");
    }
    return found;
}

/* Appends the locked keys whose rows in T_HELD start with @prefix. */
static void list_locks(const struct merge *m, bool previous, struct slice prefix, struct buf *keys)
{
    struct slice row;
    struct slice key;
    merge_use_previous(m, previous);
    void *cursor = tx_cursor(m->r->tx, T_HELD);
    for (bool more = tx_seek(cursor, prefix, &row, &key); more && slice_starts(row, prefix);
         more = tx_next(cursor, &row, &key)) {
        buf_put_bytes(keys, key);
    }
    tx_cursor_free(cursor);
    merge_use_previous(m, false);
    stored_must(buf_ok(keys) ? 0 : E_NOMEM, "list of keys");
}

/* Removes a returning session. Unlike session_end(), it does not fail the checks that follow the
 * session's name, because they belong to live sessions. */
static void invalidate_session(const struct merge *m, struct slice id)
{
    struct reg *r = m->r;
    struct buf record = BUF_INIT;
    struct buf keys = BUF_INIT;
    struct reg_session s;
    struct key prefix;
    if (session_keep(r, id, &record, &s)) {
        session_drop(r, &s);
        session_held_key(&prefix, s.id, none);
        list_locks(m, false, key_slice(&prefix), &keys);
        for (struct rd it = rd_of(buf_slice(&keys)); rd_left(&it) > 0;) {
            const struct slice key = rd_bytes(&it);
            session_unhold(r, s.id, key);
            kv_invalidate(r, key, s.id, s.behavior == REG_SESSION_DELETE);
            lock_delay_put(r, key, r->clock_ns, s.lock_delay_ns);
        }
        index_bump(r, REG_W_SESSIONS, none);
        kv_note_sessions_ended(r);
    }
    buf_fini(&keys);
    buf_fini(&record);
}

/* ---- locks ---- */

/* Stores the previous entry @live, encoded as @record, in place of the archive's entry. The session
 * that loses the key is appended to @displaced. */
static void keep_entry(const struct merge *m,
                       const struct reg_kv *live,
                       struct slice record,
                       struct buf *displaced)
{
    struct reg *r = m->r;
    struct buf saved_record = BUF_INIT;
    struct reg_kv saved;
    struct key k;
    if (copy_entry(m, false, live->key, &saved_record, &saved) && saved.session.len > 0 &&
        !slice_ieq(saved.session, live->session)) {
        session_unhold(r, saved.session, saved.key);
        buf_put_bytes(displaced, saved.session);
    }
    if (!slice_eq(buf_slice(&saved_record), record)) {
        key_kv(&k, live->key);
        tx_put(r->tx, T_KV, key_slice(&k), record);
        if (live->session.len > 0) {
            session_hold(r, live->session, live->key);
        }
        index_bump(r, REG_W_KVS, none);
    }
    buf_fini(&saved_record);
}

/* Keeps the key ".lock" next to the key of a live @contender. It lists the semaphore's holders. */
static void keep_semaphore(const struct merge *m, struct slice contender, struct buf *displaced)
{
    struct buf key = BUF_INIT;
    struct buf record = BUF_INIT;
    struct reg_kv live;
    const char *slash = memrchr(contender.p, '/', contender.len);
    buf_add(&key, contender.p, slash == NULL ? 0 : (size_t)(slash - contender.p) + 1);
    buf_add_str(&key, ".lock");
    stored_must(buf_ok(&key) ? 0 : E_NOMEM, "key");
    if (copy_entry(m, true, buf_slice(&key), &record, &live) && live.session.len == 0) {
        keep_entry(m, &live, buf_slice(&record), displaced);
    }
    buf_fini(&record);
    buf_fini(&key);
}

static void keep_live_locks(const struct merge *m, struct buf *displaced)
{
    struct buf keys = BUF_INIT;
    struct buf record = BUF_INIT;
    struct reg_kv live;
    list_locks(m, true, none, &keys);
    for (struct rd it = rd_of(buf_slice(&keys)); rd_left(&it) > 0;) {
        if (copy_entry(m, true, rd_bytes(&it), &record, &live) && live.session.len > 0 &&
            is_live_session(m, live.session)) {
            keep_entry(m, &live, buf_slice(&record), displaced);
            if (live.flags == SEMAPHORE_FLAGS) {
                keep_semaphore(m, live.key, displaced);
            }
        }
    }
    buf_fini(&record);
    buf_fini(&keys);
}

/* Returns true if the archive's lock on @saved must not return: its session is live and has
 * released it since, or sessions are not restored. */
static bool locks_is_released(const struct merge *m, const struct reg_kv *saved)
{
    struct reg_kv live;
    if (!is_live_session(m, saved->session)) {
        return locks_is_kv_only(m);
    }
    merge_use_previous(m, true);
    const bool held =
        kv_find_entry(m->r, saved->key, &live) && slice_ieq(live.session, saved->session);
    merge_use_previous(m, false);
    return !held;
}

static void release_stale_locks(const struct merge *m)
{
    struct buf keys = BUF_INIT;
    struct buf record = BUF_INIT;
    struct reg_kv saved;
    list_locks(m, false, none, &keys);
    for (struct rd it = rd_of(buf_slice(&keys)); rd_left(&it) > 0;) {
        if (copy_entry(m, false, rd_bytes(&it), &record, &saved) && locks_is_released(m, &saved)) {
            session_unhold(m->r, saved.session, saved.key);
            kv_invalidate(m->r, saved.key, saved.session, false);
        }
    }
    buf_fini(&record);
    buf_fini(&keys);
}

/* ---- sessions ---- */

/* The pending serfHealth of a former server counts as passing: the leader moves or invalidates the
 * sessions of that server when it removes the node. */
static bool check_permits_session(struct reg *r, struct slice node, struct slice check_id)
{
    struct reg_check c;
    return rows_find_check(r, node, check_id, &c) &&
           (reg_status_of(c.status) != REG_CRITICAL ||
            (c.origin == REG_ORIGIN_SYSTEM && reg_check_is_pending(&c)));
}

static bool checks_permit_session(struct reg *r, const struct reg_session *s)
{
    struct slice id;
    struct slice namespace;
    bool permitted = true;
    for (struct rd it = reg_list_iter(s->node_checks); permitted && reg_list_next(&it, &id);) {
        permitted = check_permits_session(r, s->node, id);
    }
    for (struct rd it = reg_list_iter(s->service_checks);
         permitted && reg_list_next(&it, &id) && reg_list_next(&it, &namespace);) {
        permitted = check_permits_session(r, s->node, id);
    }
    return permitted;
}

static void merge_sessions(const struct merge *m, struct slice displaced)
{
    struct reg *r = m->r;
    struct buf record = BUF_INIT;
    struct merge_diff d;
    struct reg_session s;
    merge_diff_init(&d, m, T_SESSIONS, none);
    for (struct rd it = rd_of(buf_slice(&d.live)); rd_left(&it) > 0;) {
        (void)rd_bytes(&it); /* the key follows from the record */
        stored_must(reg_session_decode(rd_bytes(&it), &s), "session");
        session_take(r, s.id);
        session_put(r, &s);
        index_bump(r, REG_W_SESSIONS, none);
    }
    for (struct rd it = rd_of(displaced); rd_left(&it) > 0;) {
        const struct slice id = rd_bytes(&it);
        if (!is_live_session(m, id)) {
            invalidate_session(m, id);
        }
    }
    for (struct rd it = rd_of(buf_slice(&d.restored)); rd_left(&it) > 0;) {
        if (merge_copy_row(m, T_SESSIONS, rd_bytes(&it), &record)) {
            stored_must(reg_session_decode(buf_slice(&record), &s), "session");
            if (!checks_permit_session(r, &s)) {
                invalidate_session(m, s.id);
            }
        }
    }
    merge_diff_fini(&d);
    buf_fini(&record);
}

void merge_locks(const struct merge *m)
{
    struct buf displaced = BUF_INIT;
    keep_live_locks(m, &displaced);
    release_stale_locks(m);
    stored_must(buf_ok(&displaced) ? 0 : E_NOMEM, "list of sessions");
    if (!locks_is_kv_only(m)) {
        merge_keep_rows(m, T_DELAYS, none);
        merge_keep_rows(m, T_DELAY_ORDER, none);
        merge_sessions(m, buf_slice(&displaced));
    }
    buf_fini(&displaced);
}

void merge_validate_sessions(const struct merge *m)
{
    struct buf invalid = BUF_INIT;
    struct reg_session s;
    struct reg_node node;
    struct slice key;
    struct slice record;
    void *cursor = tx_cursor(m->r->tx, T_SESSIONS);
    for (bool more = tx_seek(cursor, none, &key, &record); more;
         more = tx_next(cursor, &key, &record)) {
        stored_must(reg_session_decode(record, &s), "session");
        if (!rows_find_node(m->r, s.node, &node) || !checks_permit_session(m->r, &s)) {
            buf_put_bytes(&invalid, s.id);
        }
    }
    tx_cursor_free(cursor);
    stored_must(buf_ok(&invalid) ? 0 : E_NOMEM, "list of sessions");
    for (struct rd it = rd_of(buf_slice(&invalid)); rd_left(&it) > 0;) {
        invalidate_session(m, rd_bytes(&it));
    }
    buf_fini(&invalid);
}
