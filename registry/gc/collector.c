/* Graves first, by table, then news, when none of a node's services is dead any more. Before a row
 * goes, what is derived from it is written as the command would have done it, with the command's
 * index and time: tombstones of keys, the indexes of services. */
#include "registry/gc/collector.h"

#include "registry/catalog/departed.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/rows.h"
#include "registry/gc/acl_orphans.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/deferred_index.h"
#include "registry/gc/gc_private.h"
#include "registry/routes/routes.h"

enum { NAMES_AT_ONCE = 64, LOOKS_A_US = 16 };

/* The rows of this cost for which there is time in the entry. */
static unsigned sweep_room(const struct reg *r, enum gc_cost each)
{
    return r->gc->at_once_us < r->gc->at_once_max_us
               ? (r->gc->at_once_max_us - r->gc->at_once_us) / (uint32_t)each
               : 0;
}

unsigned gc_inline_count_max(const struct reg *r, enum gc_cost each)
{
    const unsigned room = sweep_room(r, each);
    return r->rules < FEATURE_LAZY_DELETE ? UINT32_MAX
                                          : (room > r->gc->few ? room : r->gc->few) + 1;
}

bool gc_inline_is_full(const struct reg *r)
{
    return r->rules >= FEATURE_LAZY_DELETE && r->gc->at_once_us >= r->gc->at_once_max_us;
}

bool gc_allows_inline(struct reg *r, unsigned n, enum gc_cost each)
{
    if (r->rules >= FEATURE_LAZY_DELETE && n > r->gc->few && n > sweep_room(r, each)) {
        r->gc->at_once_us += n / LOOKS_A_US; /* they were counted */
        return false;
    }
    r->gc->at_once_us += n * (uint32_t)each;
    return true;
}

static const struct slice number_key = {"swept", 5};

/* Those of the command itself count from 0, r->tomb_seq. */
uint32_t gc_tombstone_seq_peek(struct tx *tx)
{
    struct slice v;
    uint32_t n = 0;
    if (tx_get(tx, T_META, number_key, &v)) {
        struct rd in = rd_of(v);
        n = rd_u32(&in);
        stored_must(rd_done(&in) ? 0 : E_CORRUPT, "number of a tombstone");
    }
    return n | 0x80000000u;
}

uint32_t gc_tombstone_seq_next(struct reg *r)
{
    const uint32_t n = gc_tombstone_seq_peek(r->tx);
    buf_reset(&r->scratch);
    buf_put_u32(&r->scratch, n + 1);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "number of a tombstone");
    tx_put(r->tx, T_META, number_key, buf_slice(&r->scratch));
    return n;
}

/* ---- rows ---- */

/* Readers saw at least the index @told for @name, for a row that may be the last: the index has to
 * say so without it. */
static void sweep_index(struct reg *r, enum reg_watch_kind kind, struct slice name, uint64_t told)
{
    const uint64_t stored = index_stored(r->tx, kind, name);
    const uint64_t was = told > stored ? told : stored;
    const bool lives =
        kind == REG_W_SERVICE ? rows_any_instance(r, name) : rows_any_bound_check(r, name);
    if (!lives && was > r->state.gone[kind]) {
        r->state.gone[kind] = was; /* an index never goes back */
    }
    if (!lives || was > stored) {
        index_store(r, kind, name, lives ? was : 0);
    }
}

static void sweep_service(struct reg *r, struct slice record)
{
    struct reg_service s;
    struct deferred_index n;
    stored_must(reg_service_decode(record, &s), "service");
    deferred_index_find(r->tx, s.node, &n);
    owner_forget_service(r, &s);
    departed_note(r, &s);
    if (r->gc->sweeps_more) {
        routes_note_service(r, &s, NULL);
    }
    rows_take_service(r, &s);
    sweep_index(r, REG_W_SERVICE, s.name, n.services);
}

/* A check may be the last on its node that tells of a service: the instance has another name now.
 */
static void sweep_check(struct reg *r, struct slice record)
{
    struct reg_check c;
    struct deferred_index n;
    stored_must(reg_check_decode(record, &c), "check");
    rows_drop_check(r, &c);
    if (c.service_id.len > 0) {
        deferred_index_find(r->tx, c.node, &n);
        sweep_index(r, REG_W_SERVICE, c.service_name, n.checks);
        sweep_index(r, REG_W_SERVICE_CHECKS, c.service_name, n.checks);
    }
}

/* A check of a service has gone with an instance at @index. Only a service that the instance was
 * called before does not know yet. */
static void sweep_tell(struct reg *r, enum reg_watch_kind kind, struct slice name, uint64_t index)
{
    const bool lives =
        kind == REG_W_SERVICE ? rows_any_instance(r, name) : rows_any_bound_check(r, name);
    if (lives && index_stored(r->tx, kind, name) < index) {
        index_bump(r, kind, name);
    } else if (!lives) {
        sweep_index(r, kind, name, index);
    }
}

/* The catalog takes any text for a status: as catalog_announce_status(). */
static void sweep_status(struct reg *r, struct slice status)
{
    uint64_t *gone = &r->state.gone[REG_W_STATE_CHECKS];
    if (reg_status_of(status) == REG_STATUS_OTHER && !rows_any_in_state(r, status)) {
        const uint64_t was = index_stored(r->tx, REG_W_STATE_CHECKS, status);
        *gone = was > *gone ? was : *gone;
        index_store(r, REG_W_STATE_CHECKS, status, 0);
    }
}

/* The check at @key went with its instance. Sessions that hang on it may still be there, if there
 * were very many such checks. */
static void sweep_instance_check(struct reg *r, struct slice key, uint64_t index)
{
    struct slice v;
    struct reg_check c;
    struct deferred_index n;
    struct buf record = BUF_INIT;
    stored_must(tx_get(r->tx, T_CHECKS, key, &v) ? 0 : E_CORRUPT, "index of checks");
    buf_add_slice(&record, v);
    stored_must(buf_ok(&record) ? reg_check_decode(buf_slice(&record), &c) : E_NOMEM, "check");
    deferred_index_find(r->tx, c.node, &n);
    const uint64_t told = n.checks > index ? n.checks : index;
    rows_drop_check(r, &c);
    sweep_tell(r, REG_W_SERVICE, c.service_name, told);
    sweep_tell(r, REG_W_SERVICE_CHECKS, c.service_name, told);
    sweep_status(r, c.status);
    sessions_end_of_check(r, c.node, c.check_id);
    buf_fini(&record);
}

void gc_collect_row(struct reg *r, const struct range_tombstone *g, struct slice key)
{
    struct slice v;
    struct buf record = BUF_INIT; /* copied, because writing moves the map */
    stored_must(tx_get(r->tx, g->table, key, &v) ? 0 : E_CORRUPT, "range tombstone");
    buf_add_slice(&record, v);
    stored_must(buf_ok(&record) ? 0 : E_NOMEM, "record");
    switch (g->table) {
        case T_KV:
            kv_sweep(r, buf_slice(&record), g->index, g->clock_ns);
            break;
        case T_SERVICES:
            sweep_service(r, buf_slice(&record));
            break;
        case T_CHECKS:
            sweep_check(r, buf_slice(&record));
            break;
        case T_BY_INSTANCE:
            sweep_instance_check(r, buf_slice(&record), g->index);
            break;
        case T_SESSION_BY_CHECK:
        case T_SESSION_BY_NODE:
            while (!dead_session_collect(r, buf_slice(&record))) {
            }
            break;
        default:
            stored_must(E_CORRUPT, "range tombstone");
    }
    buf_fini(&record);
}

/* Some of the keys that it held, or all and the session. */
static unsigned sweep_session(struct reg *r, const struct range_tombstone *g, struct slice key)
{
    struct slice v;
    struct buf id = BUF_INIT;
    stored_must(tx_get(r->tx, g->table, key, &v) ? 0 : E_CORRUPT, "range tombstone");
    buf_add_slice(&id, v);
    stored_must(buf_ok(&id) ? 0 : E_NOMEM, "record");
    const bool done = dead_session_collect(r, buf_slice(&id));
    buf_fini(&id);
    return done ? COST_SESSION_US + COST_KEY_US : DEAD_SESSION_KEYS_MAX * 2 * COST_KEY_US;
}

static enum gc_cost sweep_cost_of(enum table t)
{
    return t == T_KV                               ? COST_KEY_US
           : t == T_SERVICES || t == T_BY_INSTANCE ? COST_SERVICE_US
                                                   : COST_CHECK_US;
}

/* The first row in @g, if any is left, and its pages. */
static bool sweep_find(struct tx *tx,
                       const struct range_tombstone *g,
                       struct key *at,
                       unsigned *pages)
{
    struct slice k;
    struct slice v;
    void *c = tx_cursor(tx, g->table);
    const bool any = tx_seek(c, key_slice(&g->from), &k, &v) && slice_cmp(k, key_slice(&g->to)) < 0;
    if (any) {
        at->len = k.len;
        memcpy(at->p, k.p, k.len);
        *pages = gc_overflow_pages(v);
    }
    tx_cursor_free(c);
    return any;
}

/* ---- news ---- */

/* The names of the next services on the node of @n; @n->done moves on. */
static unsigned sweep_names(struct reg *r, struct deferred_index *n, struct buf *names)
{
    struct key from = n->node;
    struct slice k;
    struct slice v;
    struct reg_service s;
    unsigned count = 0;
    key_separator(&from);
    void *c = tx_cursor(r->tx, T_SERVICES);
    bool more = tx_seek(c, key_slice(n->done.len > 0 ? &n->done : &from), &k, &v);
    for (; more && slice_starts(k, key_slice(&from)) && count < NAMES_AT_ONCE;
         more = tx_next(c, &k, &v)) {
        stored_must(reg_service_decode(v, &s), "service");
        buf_put_bytes(names, s.name);
        n->done.len = k.len;
        memcpy(n->done.p, k.p, k.len);
        n->done.p[n->done.len++] = '\0'; /* behind this one */
        count++;
    }
    tx_cursor_free(c);
    stored_must(buf_ok(names) ? 0 : E_NOMEM, "list of services");
    return count;
}

static unsigned sweep_news(struct reg *r, struct deferred_index *n)
{
    struct buf names = BUF_INIT;
    const unsigned count = sweep_names(r, n, &names);
    for (struct rd it = rd_of(buf_slice(&names)); rd_left(&it) > 0;) {
        sweep_index(r, REG_W_SERVICE, rd_bytes(&it), n->services);
    }
    if (count == NAMES_AT_ONCE) {
        deferred_index_store(r, n);
    } else {
        deferred_index_remove(r, n);
    }
    buf_fini(&names);
    return (count + 1) * COST_NAME_US;
}

/* ---- turns ---- */

/* The next thing that is left; returns its cost. */
static unsigned sweep_next(struct reg *r)
{
    struct range_tombstone g;
    struct deferred_index n;
    struct key at;
    unsigned pages = 0;
    if (range_tombstone_first(r->tx, &g)) {
        if (!sweep_find(r->tx, &g, &at, &pages)) {
            range_tombstone_remove(r, &g);
            return COST_NAME_US;
        }
        if (g.table == T_SESSION_BY_NODE || g.table == T_SESSION_BY_CHECK) {
            return sweep_session(r, &g, key_slice(&at));
        }
        gc_collect_row(r, &g, key_slice(&at));
        return sweep_cost_of(g.table) + (r->gc->sweeps_more ? pages * COST_KEY_US : 0);
    }
    if (deferred_index_first(r->tx, &n)) {
        return sweep_news(r, &n);
    }
    const unsigned tokens = acl_orphans_collect(r);
    if (tokens > 0) {
        return tokens * COST_CHECK_US;
    }
    const unsigned queries = prepared_orphans_collect(r);
    if (queries > 0) {
        return queries * COST_NAME_US;
    }
    const unsigned routes = routes_sweep(r);
    if (routes > 0) {
        return routes * COST_NAME_US;
    }
    state_set_lag(r, false);
    return 0;
}

void gc_step(struct reg *r)
{
    for (unsigned done = 0; done < r->gc->sweep_us && tx_lags(r->tx);) {
        done += sweep_next(r);
        done += r->gc->sweeps_more ? routes_settle_some(r) : 0;
    }
}

void gc_entry_begin(struct reg *r)
{
    const uint8_t before = tx_lags(r->tx) ? rules_stored(r->tx) : 0;
    const bool all = r->rules < FEATURE_LAZY_DELETE || r->rules < before;
    r->gc->at_once_us = 0;
    r->gc->sweeps_more =
        r->rules >= FEATURE_LAZY_DERIVED_DATA || before >= FEATURE_LAZY_DERIVED_DATA;
    r->gc->lagged = tx_lags(r->tx);
    while (all && tx_lags(r->tx)) {
        (void)sweep_next(r); /* whatever it cost */
    }
}

/* A claim about no state: every version takes it, and compares nothing. */
void gc_command_noop(struct buf *cmd)
{
    const size_t at = reg_command_begin(cmd, REG_CMD_STATE_HASH);
    buf_put_u8(cmd, 0);
    buf_put_u64(cmd, 0);
    buf_put_u64(cmd, 0);
    reg_command_end(cmd, at);
}

bool reg_gc_due(struct reg *r, struct buf *cmd)
{
    const bool due = atomic_load(&r->gc->lags);
    if (due) {
        gc_command_noop(cmd);
    }
    return due;
}
