/* How: tar wants the size of a file before its bytes, so the rows are gone through twice in one
 * read transaction: once to add up their sizes, once to write them. */
#include "registry/snapshot/snapshot.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/rand.h"
#include "registry/acl/acl_object.h"
#include "registry/catalog/coord.h"
#include "registry/history/history_writer.h"
#include "registry/kv/event.h"
#include "registry/prepared/prepared.h"
#include "registry/snapshot/snapshot_parts.h"
#include "registry/snapshot/snapshot_past.h"
#include "registry/storage/pages.h"

enum { PIECE = 64 * 1024 }; /* bytes of state.bin gathered before they are compressed */

bool table_is_data(enum table t)
{
    return t != T_META && t != T_STAGE && t != T_ADDRESSES && t != T_MIRRORS && t != T_ROUTES &&
           t != T_ROUTE_ERRORS && t != T_ROUTE_TOMBS && t != T_RANGE_TOMBSTONES &&
           t != T_DEFERRED_INDEXES && t != T_VERSIONS && t != T_JOURNAL;
}

static void fill_header(const struct state *s, bool past, struct state_header *h)
{
    *h = (struct state_header){.index = s->index, .n_kinds = WATCH_KINDS};
    for (unsigned i = 0; i < WATCH_KINDS; i++) {
        h->wide[i] = s->wide[i];
        h->gone[i] = s->gone[i];
    }
    h->gone[REG_W_KVS] = 0; /* state_lags(): an archive does not */
    for (int t = 0; t < TABLE_COUNT; t++) {
        if (table_is_data((enum table)t) || (past && table_is_past((enum table)t))) {
            (void)snprintf(h->tables[h->n_tables++], sizeof h->tables[0], "%s",
                           table_name((enum table)t)); /* our names are short */
        }
    }
}

struct reg_snapshot {
    struct tx *tx;
    struct state state;
    uint64_t restore_index;
    bool past;                 /* is in it, too */
    atomic_uint_fast64_t done; /* reg_snapshot_progress() */
    atomic_uint_fast64_t size;
    atomic_bool cancelled;
};

struct writing {
    struct reg_snapshot *of;
    struct archive_writer *w;
    struct buf piece;
    struct pages pages;
    uint64_t rows;
    uint64_t size;
    bool too_big;
};

static bool measure_row(void *arg, unsigned pos, struct slice key, struct slice value)
{
    struct writing *wr = arg;
    (void)pos;
    pages_read(&wr->pages, key.len + value.len);
    wr->rows++;
    wr->size += state_row_size(key, value);
    wr->too_big = wr->too_big || key.len + value.len > STATE_ROW_MAX;
    return !wr->too_big && !atomic_load(&wr->of->cancelled);
}

static void write_piece(struct writing *wr)
{
    archive_writer_state(wr->w, buf_slice(&wr->piece));
    atomic_fetch_add(&wr->of->done, wr->piece.len);
    wr->piece.len = 0; /* a failure stays, and shows at the end */
}

static bool write_row(void *arg, unsigned pos, struct slice key, struct slice value)
{
    struct writing *wr = arg;
    state_put_row(&wr->piece, pos, key, value);
    pages_read(&wr->pages, key.len + value.len);
    if (wr->piece.len >= PIECE) {
        write_piece(wr);
        return archive_writer_good(wr->w) && !atomic_load(&wr->of->cancelled);
    }
    return true;
}

static void each_row(struct writing *wr,
                     unsigned tables,
                     bool (*each)(void *arg, unsigned pos, struct slice key, struct slice value))
{
    const struct reg_snapshot *of = wr->of;
    snapshot_each_row(of->tx, &of->state, each, wr);
    if (of->past) {
        snapshot_each_past(of->tx, &of->state, tables - 1, each, wr);
    }
}

static int write_archive(struct writing *wr, const struct reg_snapshot_by *by)
{
    struct reg_snapshot *of = wr->of;
    struct state_header h;
    fill_header(&of->state, of->past, &h);
    state_put_header(&wr->piece, &h);
    each_row(wr, h.n_tables, measure_row);
    if (wr->too_big || atomic_load(&of->cancelled)) {
        return wr->too_big ? E_TOOBIG : E_CANCELED;
    }
    struct buf end = BUF_INIT;
    state_put_end(&end, wr->rows);
    struct archive_meta meta = {.index = of->state.raft_index, .term = of->state.raft_term};
    meta.restore_index = of->restore_index;
    meta.size = wr->piece.len + wr->size + end.len;
    atomic_store(&of->size, meta.size);
    (void)snprintf(meta.id, sizeof meta.id, "%" PRIu64 "-%" PRIu64 "-%" PRId64, meta.term,
                   meta.index, by->wall_ns / 1000000); /* three numbers fit */
    archive_writer_meta(wr->w, &meta, by->server_id, by->server_address);
    each_row(wr, h.n_tables, write_row);
    buf_add_slice(&wr->piece, buf_slice(&end));
    write_piece(wr);
    bool good = buf_ok(&end) && buf_ok(&wr->piece);
    buf_fini(&end);
    int rc = archive_writer_end(wr->w);
    return atomic_load(&of->cancelled) ? E_CANCELED : good ? rc : E_NOMEM;
}

int reg_snapshot_open(struct reg *r, struct reg_snapshot **out, struct errmsg *e)
{
    struct reg_snapshot *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    s->tx = reg_read_tx_new(r);
    if (s->tx == NULL) {
        free(s);
        return err_set(e, E_FULL, "no reader slot is left in the state file");
    }
    struct slice v;
    s->state.index = 1;
    tx_read_begin(s->tx);
    if (tx_get(s->tx, T_META, state_key, &v)) {
        stored_must(state_decode(v, &s->state), "state row");
        tx_set_lag(s->tx, state_lags(&s->state));
    }
    if (tx_get(s->tx, T_META, restored_key, &v)) {
        struct rd restored = rd_of(v);
        s->restore_index = rd_u64(&restored);
    }
    *out = s;
    return 0;
}

void reg_snapshot_close(struct reg_snapshot *s)
{
    if (s != NULL) {
        tx_read_end(s->tx);
        tx_read_free(s->tx);
        free(s);
    }
}

bool reg_snapshot_with_past(struct reg_snapshot *s)
{
    s->past = history_floor(s->tx).from_index != 0;
    return s->past;
}

void reg_snapshot_without_past(struct reg_snapshot *s)
{
    s->past = false;
}

uint64_t reg_snapshot_index(const struct reg_snapshot *s)
{
    return s->state.index;
}

void reg_snapshot_progress(const struct reg_snapshot *s, uint64_t *done, uint64_t *size)
{
    *done = atomic_load(&s->done);
    *size = atomic_load(&s->size);
}

void reg_snapshot_cancel(struct reg_snapshot *s)
{
    atomic_store(&s->cancelled, true);
}

int reg_snapshot_put(struct reg_snapshot *s,
                     const struct archive_sink *sink,
                     const struct reg_snapshot_by *by,
                     struct errmsg *e)
{
    struct writing wr = {
        .of = s, .w = archive_writer_new(sink, by->wall_ns / 1000000000), .pages = {.tx = s->tx}};
    int rc = wr.w == NULL ? E_NOMEM : write_archive(&wr, by);
    archive_writer_free(wr.w);
    buf_fini(&wr.piece);
    return rc == 0 ? 0 : err_set(e, rc, "cannot write the snapshot: %s", err_text(rc));
}

int reg_snapshot_write(struct reg *r,
                       const struct archive_sink *sink,
                       const struct reg_snapshot_by *by,
                       uint64_t *index,
                       struct errmsg *e)
{
    struct reg_snapshot *s = NULL;
    int rc = reg_snapshot_open(r, &s, e);
    if (rc == 0) {
        *index = reg_snapshot_index(s);
        rc = reg_snapshot_put(s, sink, by, e);
    }
    reg_snapshot_close(s);
    return rc;
}

/* ---- what may be restored ---- */

bool table_of_name(const char *name, enum table *t)
{
    for (int i = 0; i < TABLE_COUNT; i++) {
        if ((table_is_data((enum table)i) || table_is_past((enum table)i)) &&
            strcmp(table_name((enum table)i), name) == 0) {
            *t = (enum table)i;
            return true;
        }
    }
    return false;
}

int reg_snapshot_check_header(const struct state_header *h, struct errmsg *e)
{
    for (unsigned i = 0; i < h->n_tables; i++) {
        enum table t;
        if (!table_of_name(h->tables[i], &t)) {
            return err_set(e, E_UNSUPPORTED,
                           "the snapshot was written by a newer version: unknown table \"%s\"",
                           h->tables[i]);
        }
    }
    return 0;
}

static bool tomb_good(struct slice value)
{
    struct rd r = rd_of(value);
    (void)rd_u64(&r);
    (void)rd_bytes(&r);
    return rd_done(&r);
}

static bool tomb_order_good(struct slice key, struct slice value)
{
    struct rd r = rd_of(value);
    (void)rd_u64(&r);
    struct slice stored = rd_bytes(&r);
    return rd_done(&r) && key.len == 12 && stored.len > 0 && stored.len <= KEY_SIZE;
}

/* Is @key that of @name, with @id if it has one? */
static bool row_is_of(struct slice key, struct slice name, const struct slice *id)
{
    struct key k;
    key_reset(&k);
    key_name(&k, name);
    if (id != NULL) {
        key_id(&k, *id);
    }
    return name.len > 0 && slice_eq(key, key_slice(&k));
}

/* What readers end the process for, if it were stored. */
static bool row_good(enum table t, struct slice key, struct slice value)
{
    union {
        struct reg_node node;
        struct reg_service service;
        struct reg_check check;
        struct reg_kv kv;
        struct reg_session session;
        struct reg_event event;
        struct reg_coord coord;
    } record;
    switch (t) {
        case T_NODES:
            return reg_node_decode(value, &record.node) == 0 && record.node.name.len > 0;
        case T_SERVICES:
            return reg_service_decode(value, &record.service) == 0 && record.service.id.len > 0 &&
                   record.service.name.len > 0;
        case T_CHECKS:
            return reg_check_decode(value, &record.check) == 0 && record.check.check_id.len > 0;
        case T_KV:
            return reg_kv_decode(value, &record.kv) == 0 && record.kv.key.len > 0;
        case T_INDEX:
        case T_SERVICE_INDEX:
            return value.len == 8;
        case T_TOMBS:
            return tomb_good(value);
        case T_TOMB_ORDER:
            return tomb_order_good(key, value);
        case T_SESSIONS:
            return reg_session_decode(value, &record.session) == 0 && uuid_valid(record.session.id);
        case T_EVENTS:
            return reg_event_decode(value, &record.event) == 0 && key.len == 8;
        case T_COORDS:
            return reg_coord_decode(value, &record.coord) == 0 &&
                   row_is_of(key, record.coord.node, &record.coord.segment);
        case T_QUERIES: {
            struct reg_prepared prepared;
            return reg_prepared_decode(value, &prepared) == 0 && row_is_of(key, prepared.id, NULL);
        }
        case T_ACL: {
            struct reg_acl acl;
            return reg_acl_decode(value, &acl) == 0 &&
                   (acl.kind != REG_ACL_SYSTEM || acl.secret.len == REG_ACL_SALT);
        }
        case T_ACL_KEYS:
        case T_QUERY_NAMES:
        case T_HELD:
            return value.len > 0;
        case T_DELAYS:
            return value.len == 8;
        case T_DELAY_ORDER:
            return key.len == 20 && value.len > 0 && value.len <= KEY_SIZE;
        case T_NODE_IDS:
        case T_BY_NAME:
        case T_BY_INSTANCE:
        case T_BY_SERVICE:
        case T_BY_STATE:
        case T_SESSION_BY_NODE:
        case T_SESSION_BY_CHECK:
            return value.len > 0 && value.len <= KEY_SIZE;
        case T_META:
        case T_STAGE:
        case T_ADDRESSES:
        case T_MIRRORS:
        case T_ROUTES:
        case T_ROUTE_ERRORS:
        case T_ROUTE_TOMBS:
        case T_RANGE_TOMBSTONES:
        case T_DEFERRED_INDEXES:
        case TABLE_COUNT:
            return false;
        case T_VERSIONS:
        case T_JOURNAL:
            return snapshot_past_good(t, key, value);
    }
    return false;
}

int reg_snapshot_check_row(const char *table, struct slice key, struct slice value)
{
    enum table t;
    return table_of_name(table, &t) && row_good(t, key, value) ? 0 : E_CORRUPT;
}
