/* History tells which rows a change wrote. What they were before and after it is found by looking
 * at them as of the change before, and of this one. */
#include "registry/history/changelog.h"

#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "registry/acl/visibility.h"
#include "registry/gc/range_tombstone.h"
#include "registry/history/mvcc.h"
#include "registry/history/mvcc_rows.h"
#include "registry/reader.h"
#include "registry/storage/keys.h"

struct reg_changelog {
    struct reg_reader *rd;
    uint64_t at;            /* where the reader is: tx_read_index() */
    bool lags;              /* tx_lags(), there */
    uint64_t told;          /* the change that was told last */
    unsigned kinds;         /* reg_changelog_filter_kinds() */
    struct slice prefix;    /* reg_changelog_filter_prefix() */
    uint64_t last;          /* the last change that is told ... */
    uint64_t floor;         /* ... and the last that is not */
    const void *mark;       /* what the reader had found before */
    struct mvcc_walk *walk; /* through all; NULL: of one row, by the next three */
    enum reg_kind kind;
    struct key key;
    uint64_t next; /* changes up to here are yet to be told */
};

static const enum table story_tables[] = {[REG_KIND_NODE] = T_NODES,
                                          [REG_KIND_SERVICE] = T_SERVICES,
                                          [REG_KIND_CHECK] = T_CHECKS,
                                          [REG_KIND_KV] = T_KV};

static bool story_kind(enum table t, enum reg_kind *out)
{
    for (unsigned k = 0; k < sizeof story_tables / sizeof story_tables[0]; k++) {
        if (story_tables[k] == t) {
            *out = (enum reg_kind)k;
            return true;
        }
    }
    return false;
}

static struct reg_changelog *story_new(struct reg_reader *rd)
{
    struct reg_history h;
    struct reg_changelog *s = calloc(1, sizeof *s);
    if (s == NULL) {
        log_fatal("registry", "Out of memory for the change log");
    }
    reg_history(rd, &h);
    s->rd = rd;
    s->at = tx_read_index(rd->tx);
    s->lags = tx_lags(rd->tx);
    s->kinds = ~0U;
    s->last = rd->state.index;
    s->floor = h.from_index != 0 ? h.from_index : UINT64_MAX;
    s->mark = tx_mvcc_mark(rd->tx);
    return s;
}

struct reg_changelog *reg_changelog_forward(struct reg_reader *rd, uint64_t index)
{
    struct reg_changelog *s = story_new(rd);
    s->walk = mvcc_walk_new(rd->tx, index > s->floor ? index : s->floor, false);
    return s;
}

struct reg_changelog *reg_changelog_backward(struct reg_reader *rd, uint64_t index)
{
    struct reg_changelog *s = story_new(rd);
    s->walk = mvcc_walk_new(rd->tx, index < s->last ? index : s->last, true);
    return s;
}

struct reg_changelog *reg_changelog_of(struct reg_reader *rd,
                                       enum reg_kind kind,
                                       struct slice node_or_key,
                                       struct slice id)
{
    struct reg_changelog *s = story_new(rd);
    s->kind = kind;
    s->next = s->last;
    key_reset(&s->key);
    if (kind == REG_KIND_KV) {
        key_kv(&s->key, node_or_key);
    } else {
        key_name(&s->key, node_or_key);
    }
    if (kind == REG_KIND_SERVICE || kind == REG_KIND_CHECK) {
        key_id(&s->key, id);
    }
    return s;
}

void reg_changelog_filter_kinds(struct reg_changelog *s, unsigned kinds)
{
    s->kinds = kinds;
}

void reg_changelog_filter_prefix(struct reg_changelog *s, struct slice prefix)
{
    s->prefix = prefix;
}

static void story_look_at(struct reg_changelog *s, uint64_t number)
{
    tx_read_at(s->rd->tx, number);
    tx_set_lag(s->rd->tx, s->lags || tx_any(s->rd->tx, T_RANGE_TOMBSTONES, slice_of(NULL, 0)));
}

static void story_return(struct reg_changelog *s)
{
    tx_read_at(s->rd->tx, s->at);
    tx_set_lag(s->rd->tx, s->lags);
}

void reg_changelog_read_before(struct reg_changelog *s)
{
    story_look_at(s, s->told - 1);
}

void reg_changelog_read_after(struct reg_changelog *s)
{
    story_look_at(s, s->told);
}

void reg_changelog_end(struct reg_changelog *s)
{
    story_return(s);
    tx_mvcc_release(s->rd->tx, s->mark);
    if (s->walk != NULL) {
        mvcc_walk_free(s->walk);
    }
    free(s);
}

bool reg_changelog_lag(const struct reg_reader *rd)
{
    return state_lags(&rd->state);
}

/* ---- rows at a time ---- */

static void record_decode(enum reg_kind kind, struct slice v, struct reg_record *out)
{
    switch (kind) {
        case REG_KIND_NODE:
            stored_must(reg_node_decode(v, &out->node), "node");
            break;
        case REG_KIND_SERVICE:
            stored_must(reg_service_decode(v, &out->service), "service");
            break;
        case REG_KIND_CHECK:
            stored_must(reg_check_decode(v, &out->check), "check");
            break;
        case REG_KIND_KV:
            stored_must(reg_kv_decode(v, &out->kv), "key");
            break;
    }
}

/* The row as it was after the change @number. */
static bool story_row(struct reg_changelog *s,
                      enum reg_kind kind,
                      struct slice key,
                      uint64_t number,
                      struct slice *value)
{
    tx_read_at(s->rd->tx, number);
    const bool exists = tx_get(s->rd->tx, story_tables[kind], key, value);
    tx_read_at(s->rd->tx, s->at);
    return exists;
}

static bool record_is_visible(const struct acl *acl, enum reg_kind kind, const struct reg_record *x)
{
    switch (kind) {
        case REG_KIND_NODE:
            return acl_may(acl, ACL_NODE, x->node.name, ACL_READ);
        case REG_KIND_SERVICE:
            return reg_instance_is_visible(acl, x->service.name, x->service.node);
        case REG_KIND_CHECK:
            return reg_check_is_visible(acl, &x->check);
        case REG_KIND_KV:
            return acl_may(acl, ACL_KEY, x->kv.key, ACL_READ);
    }
    return false;
}

/* Erase one side of a change if the reader cannot see it. An ID can be reused by another service,
 * so one side can be visible while the other is not. */
static void filter_side(struct reg_reader *rd,
                        enum reg_kind kind,
                        bool *exists,
                        struct reg_record *record)
{
    if (*exists && !record_is_visible(rd->as, kind, record)) {
        *exists = false;
        memset(record, 0, sizeof *record);
        reg_read_hide(rd);
    }
}

/* Rows that went with many others were dead before they went: by whose hand? */
static struct slice story_burier(struct reg_changelog *s,
                                 enum reg_kind kind,
                                 struct slice key,
                                 uint64_t number)
{
    struct range_tombstone g;
    story_look_at(s, number - 1);
    const bool buried = range_tombstone_find(s->rd->tx, story_tables[kind], key, &g);
    story_return(s);
    return buried ? mvcc_author(s->rd->tx, g.index) : slice_of(NULL, 0);
}

static struct reg_author story_author(struct slice by)
{
    struct reg_author out = {.note = {NULL, 0}};
    stored_must(by.len == 0 ? 0 : reg_author_decode(by, &out), "author");
    return out;
}

/* What the change @number did with the row. False: nothing that may be told. */
static bool story_tell(struct reg_changelog *s,
                       enum reg_kind kind,
                       struct slice key,
                       uint64_t number,
                       struct slice by,
                       struct reg_change *out)
{
    struct slice v;
    out->index = s->told = number;
    out->kind = kind;
    out->existed = story_row(s, kind, key, number - 1, &v);
    if (out->existed) {
        record_decode(kind, v, &out->before);
    }
    out->exists = story_row(s, kind, key, number, &v);
    if (out->exists) {
        record_decode(kind, v, &out->after);
    }
    if (by.len == 0 && out->existed && !out->exists) {
        by = story_burier(s, kind, key, number);
    }
    out->by = story_author(by);
    filter_side(s->rd, kind, &out->existed, &out->before);
    filter_side(s->rd, kind, &out->exists, &out->after);
    return out->existed || out->exists;
}

static bool story_wants(const struct reg_changelog *s,
                        enum reg_kind kind,
                        struct slice key,
                        struct slice by)
{
    struct reg_author author;
    if (kind == REG_KIND_KV && !slice_starts(key, s->prefix)) {
        return false;
    }
    return (s->kinds >> kind & 1) != 0 ||
           ((s->kinds & REG_CHANGELOG_NOTED) != 0 && by.len > 0 &&
            reg_author_decode(by, &author) == 0 && author.note.len > 0);
}

static bool walk_next(struct reg_changelog *s, struct reg_change *out)
{
    struct mvcc_event e;
    enum reg_kind kind;
    while (mvcc_walk_next(s->walk, &e) && e.number > s->floor && e.number <= s->last) {
        tx_mvcc_release(s->rd->tx, s->mark);
        if (story_kind(e.table, &kind) && story_wants(s, kind, e.key, e.by) &&
            story_tell(s, kind, e.key, e.number, e.by, out)) {
            out->ms = e.ms;
            return true;
        }
    }
    return false;
}

static bool row_next(struct reg_changelog *s, struct reg_change *out)
{
    const enum table t = story_tables[s->kind];
    struct slice v;
    struct mvcc_moment m;
    while (s->next > s->floor) {
        tx_mvcc_release(s->rd->tx, s->mark);
        const uint64_t number = story_row(s, s->kind, key_slice(&s->key), s->next, &v)
                                    ? mvcc_stamps(t, v).modified
                                    : mvcc_deleted_at(s->rd->tx, t, key_slice(&s->key), s->next);
        if (number <= s->floor || number > s->next) {
            return false;
        }
        s->next = number - 1;
        if (story_tell(s, s->kind, key_slice(&s->key), number, mvcc_author(s->rd->tx, number),
                       out)) {
            out->ms = mvcc_moment_of(s->rd->tx, number, &m) ? m.ms : 0;
            return true;
        }
    }
    return false;
}

bool reg_changelog_next(struct reg_changelog *s, struct reg_change *out)
{
    story_return(s);
    tx_mvcc_release(s->rd->tx, s->mark);
    return s->walk != NULL ? walk_next(s, out) : row_next(s, out);
}

/* What is found for it lives on, as the story does not give it back. */
bool reg_check_since(struct reg_reader *rd, const struct reg_check *c, struct reg_change *out)
{
    const struct reg_since since = reg_since_of(c);
    struct reg_changelog *s = reg_changelog_of(rd, REG_KIND_CHECK, c->node, c->check_id);
    const bool known = since.index > s->floor && since.index <= s->last &&
                       story_tell(s, REG_KIND_CHECK, key_slice(&s->key), since.index,
                                  mvcc_author(rd->tx, since.index), out);
    out->index = since.index;
    out->ms = since.ms;
    free(s);
    return known;
}

struct reg_author reg_author_of(struct reg_reader *rd, uint64_t index)
{
    return story_author(mvcc_author(rd->tx, index));
}
