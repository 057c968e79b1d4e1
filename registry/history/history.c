/* T_META "past": u64 floor, i64 when that was. Times are those of the journal (mvcc.h), which never
 * go down, though the leader's clock may. */
#include "registry/history/history_writer.h"

#include <string.h>

#include "base/clock.h"
#include "registry/acl/acl_rows.h"
#include "registry/history/history_private.h"
#include "registry/history/history_purge.h"
#include "registry/history/mvcc.h"
#include "registry/history/mvcc_rewind.h"
#include "registry/passing.h"
#include "registry/reader.h"
#include "registry/storage/capacity.h"

enum {
    FORGET_ROWS = 64,    /* between two looks at the clock */
    LOOK_EVERY_MS = 1000 /* at age and disk; at the size always */
};
#define DISK_SPARE (UINT64_C(512) << 20) /* bytes that are free, or the past makes room */

static const struct slice mvcc_key = {"past", 4};

struct floor {
    uint64_t index;
    int64_t ms;
};

static bool floor_get(struct tx *tx, struct floor *out)
{
    struct slice v;
    if (!tx_get(tx, T_META, mvcc_key, &v)) {
        return false;
    }
    struct rd in = rd_of(v);
    out->index = rd_u64(&in);
    out->ms = (int64_t)rd_u64(&in);
    stored_must(rd_done(&in) ? 0 : E_CORRUPT, "history");
    return true;
}

static void floor_put(struct reg *r, struct floor f)
{
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, f.index);
    buf_put_u64(&r->scratch, (uint64_t)f.ms);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "history");
    tx_put(r->tx, T_META, mvcc_key, buf_slice(&r->scratch));
}

/* ---- reading ---- */

void reg_history(struct reg_reader *rd, struct reg_history *out)
{
    struct floor f;
    *out = (struct reg_history){0};
    if (floor_get(rd->tx, &f)) {
        *out = (struct reg_history){f.index, f.ms, mvcc_size(rd->tx)};
    }
}

uint64_t reg_index_at(struct reg_reader *rd, int64_t ms)
{
    struct floor f;
    struct mvcc_moment m;
    if (!floor_get(rd->tx, &f) || ms < f.ms) {
        return 0;
    }
    return mvcc_moment_at(rd->tx, ms, &m) && m.last > f.index ? m.last : f.index;
}

int64_t reg_time_of(struct reg_reader *rd, uint64_t index)
{
    struct floor f;
    struct mvcc_moment m;
    if (!floor_get(rd->tx, &f) || index < f.index) {
        return 0;
    }
    return mvcc_moment_of(rd->tx, index, &m) && m.last > f.index ? m.ms : f.ms;
}

int reg_read_at(struct reg_reader *rd, uint64_t index)
{
    struct floor f;
    if (index == 0 || index > rd->state.index || !floor_get(rd->tx, &f) || index < f.index) {
        return E_NOTFOUND;
    }
    tx_read_at(rd->tx, index);
    tx_set_lag(rd->tx,
               state_lags(&rd->state) || tx_any(rd->tx, T_RANGE_TOMBSTONES, slice_of(NULL, 0)));
    rd->state.index = index;
    for (int i = 0; i < WATCH_KINDS; i++) {
        rd->state.wide[i] = rd->state.wide[i] < index ? rd->state.wide[i] : index;
        rd->state.gone[i] = rd->state.gone[i] < index ? rd->state.gone[i] : index;
    }
    return 0;
}

void reg_reader_stay(struct reg_reader *rd, uint64_t index)
{
    rd->stays_at = index;
}

bool reg_read_is_historical(const struct reg_reader *rd)
{
    return tx_read_index(rd->tx) != 0;
}

/* ---- keeping ---- */

static int64_t wall_ms(const struct reg *r)
{
    return r->wall_ns / 1000000;
}

void history_entry_begin(struct reg *r, int64_t passed_ns)
{
    struct floor f;
    if (r->history->history_bytes == 0) {
        (void)tx_del(r->tx, T_META, mvcc_key); /* there is none, as a rule */
        return;
    }
    mvcc_rewind(r->tx, wall_ms(r), passed_ns / 1000000);
    tx_history_begin(r->tx, r->state.index, wall_ms(r), slice_of(NULL, 0));
    if (!floor_get(r->tx, &f)) {
        history_restart(r);
    }
}

void history_command(struct reg *r, struct slice by)
{
    if (r->history->history_bytes != 0) {
        tx_history_begin(r->tx, r->state.index, wall_ms(r), by);
    }
}

void history_validate(struct tables *t)
{
    struct tx *tx = tx_write_begin(t);
    if (!state_remembers(tx)) {
        (void)tx_del(tx, T_META, mvcc_key); /* there may be none */
    }
    tx_write_commit(tx);
}

void history_restart(struct reg *r)
{
    if (r->history->history_bytes == 0) {
        return;
    }
    floor_put(r, (struct floor){r->state.index, wall_ms(r)});
    r->history->history_behind = true;
}

void history_restart_at(struct reg *r, uint64_t index, int64_t ms)
{
    floor_put(r, (struct floor){index, ms});
    r->history->history_behind = true;
}

bool history_floor(struct tx *tx, uint64_t *index, int64_t *ms)
{
    struct floor f;
    const bool any = floor_get(tx, &f);
    *index = any ? f.index : 0;
    *ms = any ? f.ms : 0;
    return any;
}

/* Bytes that the past may take now. Where the disk is nearly full it makes room, before whoever
 * adds to the state is refused (api/http/capacity.c). */
static uint64_t bytes_allowed(struct reg *r, uint64_t size)
{
    r->history->history_tight = capacity_disk(r) < DISK_SPARE;
    return r->history->history_tight && size / 2 < r->history->history_bytes
               ? size / 2
               : r->history->history_bytes;
}

/* Now and then, or @now: may the past be as old as it is, and take as much room? Else the leader
 * has to propose where it is to begin. */
static void look_at_size(struct reg *r, struct floor f, bool now)
{
    const int64_t now_ms = wall_ms(r);
    const int64_t since_ms = now_ms - r->history->history_looked_ms;
    const uint64_t size = mvcc_size(r->tx);
    struct mvcc_moment m;
    if (!now && !r->history->history_tight && size <= r->history->history_bytes && since_ms >= 0 &&
        since_ms < LOOK_EVERY_MS) {
        return;
    }
    r->history->history_looked_ms = now_ms;
    const uint64_t allowed = bytes_allowed(r, size);
    const int64_t from_ms = clock_confirmed_ns(r) / 1000000 - r->history->history_ms;
    uint64_t cut = 0;
    /* To forget means to look at all that is kept, so it is done in steps. */
    if (from_ms - f.ms > r->history->history_ms / 64 && mvcc_moment_at(r->tx, from_ms, &m)) {
        cut = m.last;
    }
    if (size > allowed) { /* as if it had grown evenly; else this comes again */
        const double share = 1 - (double)allowed / (double)size * 15 / 16;
        const uint64_t span = r->state.index - f.index;
        uint64_t part = (uint64_t)((double)span * share) + 1;
        do { /* there may be a gap, of commands that changed nothing which is remembered */
            cut = mvcc_moment_of(r->tx, f.index + part, &m) && m.last > cut ? m.last : cut;
            part *= 2;
        } while (cut <= f.index && part < span * 2);
    }
    atomic_store(&r->history->history_restart, cut > f.index ? cut : 0);
}

bool reg_history_due(struct reg *r, struct buf *cmd)
{
    const uint64_t index = atomic_exchange(&r->history->history_restart, 0);
    if (index == 0 || reg_rules(r) < FEATURE_HISTORY) {
        return false;
    }
    reg_command_history(cmd, &(struct reg_history_op){.verb = REG_HISTORY_FORGET, .index = index});
    return true;
}

void reg_command_history(struct buf *b, const struct reg_history_op *c)
{
    const size_t at = reg_command_begin(b, REG_CMD_HISTORY);
    buf_put_u8(b, c->verb);
    buf_put_u64(b, c->index);
    buf_put_bytes(b, c->key);
    reg_command_end(b, at);
}

int reg_history_op_decode(struct slice body, struct reg_history_op *c)
{
    struct rd in = rd_of(body);
    c->verb = rd_u8(&in);
    c->index = rd_u64(&in);
    c->key = rd_bytes(&in);
    return rd_done(&in) && c->verb >= REG_HISTORY_FORGET && c->verb <= REG_HISTORY_PURGE_TOKEN
               ? 0
               : E_CORRUPT;
}

/* ---- erasing ---- */

static void erase_value(struct slice was, struct buf *out)
{
    struct reg_kv kv;
    stored_must(reg_kv_decode(was, &kv), "key");
    kv.value = slice_of(NULL, 0);
    kv.lock_index = REG_PURGED_LOCK_INDEX;
    reg_kv_encode(out, &kv);
}

static void erase_name(struct slice was, struct buf *out)
{
    struct reg_acl token;
    stored_must(reg_acl_decode(was, &token), "token");
    token.description = slice_of(NULL, 0);
    reg_acl_encode(out, &token);
}

static void purge(struct reg *r, const struct reg_history_op *c, struct floor f)
{
    struct key k;
    if (c->verb == REG_HISTORY_PURGE_KEY && c->index > f.index && c->index <= r->state.index) {
        key_reset(&k);
        key_kv(&k, c->key);
        mvcc_purge(r->tx, T_KV, key_slice(&k), c->index, REG_PURGE_VERSIONS, erase_value);
    } else if (c->verb == REG_HISTORY_PURGE_TOKEN) {
        acl_id_key(&k, REG_ACL_TOKEN, c->key);
        mvcc_purge_plain(r->tx, T_ACL, key_slice(&k), c->index, erase_name);
    }
}

uint64_t reg_purge_token_next(struct reg_reader *rd, struct slice accessor, uint64_t index)
{
    struct key k;
    struct floor f;
    if (!floor_get(rd->tx, &f)) {
        return 0;
    }
    acl_id_key(&k, REG_ACL_TOKEN, accessor);
    return mvcc_purge_plain_next(rd->tx, T_ACL, key_slice(&k), index);
}

/* Servers may remember different things, or nothing, so nothing of that is in the result. */
void apply_history(struct reg *r, const struct reg_history_op *c, struct reg_result *out)
{
    struct floor f;
    struct mvcc_moment m;
    (void)out;                                        /* as it is: done */
    r->all = r->all || c->verb != REG_HISTORY_FORGET; /* answers that were kept tell it yet */
    if (!floor_get(r->tx, &f)) {
        return;
    }
    if (c->verb != REG_HISTORY_FORGET) {
        purge(r, c, f);
    } else if (c->index > f.index && c->index < r->state.index &&
               mvcc_moment_of(r->tx, c->index, &m)) {
        floor_put(r, (struct floor){c->index, m.ms > f.ms ? m.ms : f.ms});
        r->history->history_behind = true;
    }
}

void history_entry_end(struct reg *r)
{
    struct floor f;
    tx_history_end(r->tx);
    if (!r->history->history_behind && floor_get(r->tx, &f)) {
        look_at_size(r, f, false);
    }
}

void history_flush(struct reg *r)
{
    struct tx *tx = tx_write_begin(r->tables);
    mvcc_write(tx);
    tx_write_commit(tx);
}

bool history_expire(struct reg *r, uint64_t until_ns)
{
    struct floor f = {UINT64_MAX, 0};
    if (!r->history->history_behind) {
        return false;
    }
    store_begin(r);
    const bool any = floor_get(r->tx, &f);
    do { /* some of it in any case, or it would never end */
        r->history->history_behind = !mvcc_expire(r->tx, f.index, FORGET_ROWS);
    } while (r->history->history_behind && clock_mono_ns() < until_ns);
    if (!r->history->history_behind && any) {
        look_at_size(r, f, true); /* there may be too much yet */
    }
    reg_commit(r);
    return r->history->history_behind;
}
