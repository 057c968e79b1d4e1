/* How: all that is published for one service is read again and gathered as candidates; instances
 * that publish the same, which is most of them, are read once and counted. The candidates are
 * sorted by id with the winner first, and the winners compared with the rows that there are.
 *
 * Rows: T_ROUTES (registry/routes/route.c); T_ROUTE_ERRORS (service, number) -> service, where,
 * text; T_ROUTE_TOMBS: big endian index and sequence -> u64 index, service, id. The first of these,
 * with index and sequence 0, holds the index up to which deletions are forgotten. */
#include "registry/routes/route_merge.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/log/log.h"
#include "registry/core/index.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"
#include "registry/routes/route_admission.h"
#include "registry/routes/route_forward.h"
#include "registry/routes/route_merge_private.h"
#include "registry/routes/route_publish.h"
#include "registry/routes/route_publishers.h"

enum {
    ERRORS_MAX = 32,
    CANDIDATES_MAX = 16384,
    READ_MAX = 1024 * 1024, /* bytes that instances publish, and as many in keys */
    READ_LEAST = 256,       /* that each of them counts for */
    READ_ALIKE = 16,        /* ... if another publishes the same, or if it publishes nothing */
    READ_A_US = 32,
    COST_MERGE_US = 8, /* of a service that publishes nothing */
    COST_ROW_US = 8
};

static const struct slice none = {NULL, 0};

/* ---- gathering ---- */

void merge_add_error(void *arg, const char *where, const char *text)
{
    struct merge *m = arg;
    char full[WHERE_MAX];
    if (slice_starts(slice_str(text), SLICE_LIT("more than 1000"))) {
        m->has_too_many = true;
        sets_of(m)[m->sets.len / sizeof(struct set) - 1].has_too_many = true;
    }
    if (m->n_errors == ERRORS_MAX || m->mode != MERGE_FINAL) {
        return;
    }
    m->n_errors++;
    (void)snprintf(full, sizeof full, "%s%s%s", m->instance, *m->instance != '\0' ? ", " : "",
                   where);
    struct buf row = BUF_INIT;
    buf_put_bytes(&row, m->name);
    buf_put_bytes(&row, slice_str(full));
    buf_put_bytes(&row, slice_str(text));
    must_have(&row);
    buf_put_bytes(&m->errors, buf_slice(&row));
    buf_fini(&row);
}

void merge_note_protection(struct merge *m, const struct reg_route *route)
{
    if (route->auth == ROUTE_AUTH_REQUIRED && (!m->has_protected || !reg_route_is_import(route))) {
        m->has_protected = true;
        m->protected_source = reg_route_is_import(route) ? route->source : (uint8_t)ROUTE_META;
    }
}

static void append_candidate(struct merge *m, const struct reg_route *r, struct candidate c)
{
    c.id_at = m->text.len;
    c.id_len = r->id.len;
    c.source = r->source;
    c.revision = r->revision;
    buf_add_slice(&m->text, r->id);
    c.at = m->text.len;
    reg_route_encode(&m->text, r);
    c.len = m->text.len - c.at;
    buf_add(&m->candidates, &c, sizeof c);
}

void merge_add_candidate_of_set(struct merge *m, const struct reg_route *r, uint32_t set)
{
    merge_note_protection(m, r);
    m->has_restrictions =
        m->has_restrictions || (r->auth == ROUTE_AUTH_REQUIRED && r->source != ROUTE_KV);
    m->has_moves = m->has_moves || route_moves(r);
    /* Instances that publish as many different things are noise. */
    if (m->candidates.len / sizeof(struct candidate) < CANDIDATES_MAX) {
        append_candidate(m, r, (struct candidate){.set = set});
    } else {
        sets_of(m)[set].is_withheld = true;
    }
}

void merge_add_derived(struct merge *m, const struct reg_route *route)
{
    append_candidate(m, route, (struct candidate){.is_derived = true});
}

void merge_add_candidate(void *arg, const struct reg_route *r)
{
    struct merge *m = arg;
    merge_add_candidate_of_set(m, r, (uint32_t)(m->sets.len / sizeof(struct set) - 1));
}

void merge_add_set(struct merge *m, const struct set *s)
{
    buf_add(&m->sets, s, sizeof *s);
    must_have(&m->sets);
}

/* The instance publishes what another did: count it. */
static bool counted(struct merge *m, uint64_t hash, uint64_t index)
{
    struct set *s = sets_of(m);
    for (size_t n = m->sets.len / sizeof *s; n > 0; n--) {
        if (s[n - 1].hash == hash) {
            s[n - 1].count++;
            s[n - 1].index = index > s[n - 1].index ? index : s[n - 1].index;
            return true;
        }
    }
    return false;
}

/* May more be read? All of it is read again at each change of the service. */
static bool may_read(struct merge *m)
{
    bool may = m->read < READ_MAX;
    m->left_out = m->left_out || !may;
    return may;
}

static void count_read(struct merge *m, size_t len)
{
    m->read += len > READ_LEAST ? len : READ_LEAST;
}

/* Counts an instance. Returns true if it is the first to publish @hash, and must be gathered. */
static bool publishes_new_set(struct merge *m, uint64_t hash, uint64_t create_index)
{
    const bool is_new = hash != 0 && !counted(m, hash, create_index);
    m->read += is_new ? 0 : READ_ALIKE;
    m->n_instances++;
    return is_new;
}

static void gather_instance(struct merge *m, struct slice record, uint64_t hash)
{
    const struct route_sink sink = {merge_add_candidate, merge_add_error, m};
    struct reg_service s;
    stored_must(reg_service_decode(record, &s), "service");
    count_read(m, record.len);
    if (m->spelling.len == 0) {
        buf_add_slice(&m->spelling, s.name);
    }
    (void)snprintf(m->instance, sizeof m->instance, "instance %.*s", (int)s.id.len, s.id.p);
    merge_add_set(m, &(struct set){.hash = hash, .index = s.create_index, .count = 1});
    route_publish(&s, &sink);
}

/* Returns the number of records that were read. */
static size_t gather_records(struct merge *m, struct slice prefix)
{
    struct slice k;
    struct slice at;
    struct slice record;
    struct reg_service s;
    size_t count = 0;
    struct live l = live_begin(m->to->tx, T_BY_NAME, prefix);
    void *services = tx_cursor(m->to->tx, T_SERVICES);
    bool more = live_seek(&l, prefix, &k, &at);
    for (; more && may_read(m); more = live_next(&l, &k, &at), count++) {
        stored_must(tx_find(services, at, &record) ? 0 : E_CORRUPT, "index row");
        stored_must(reg_service_decode(record, &s), "service");
        const uint64_t hash = route_published(&s);
        if (publishes_new_set(m, hash, s.create_index)) {
            gather_instance(m, record, hash);
        }
    }
    tx_cursor_free(services);
    live_end(&l);
    return count;
}

static void gather_instances(struct merge *m)
{
    struct key room;
    const struct slice prefix = key_set_prefix(&room, m->name);
    const struct instance_index *index =
        m->to->indexed ? route_publishers_find(m->to->r, prefix) : NULL;
    if (index == NULL) {
        const size_t count = gather_records(m, prefix);
        if (m->to->indexed && !m->left_out) {
            route_publishers_note_scan(m->to->r, prefix, count);
        }
        return;
    }
    for (size_t i = 0; i < index->rows.len && may_read(m); i++) {
        const struct instance_row *row = &index->rows.items[i];
        if (publishes_new_set(m, row->values[PUBLISHED_HASH], row->values[PUBLISHED_INDEX])) {
            gather_instance(m, instance_row_record(row, m->to->tx), row->values[PUBLISHED_HASH]);
        }
    }
}

static void gather_preview(struct merge *m, const struct reg_kv *entry, const char *where)
{
    struct route_preview preview;
    struct errmsg e;
    if (route_preview_parse(entry->key, entry->value, &preview, &e) != 0) {
        merge_add_error(m, where, e.text);
    } else if (m->previews.len == PREVIEWS_MAX) {
        merge_add_error(m, where, "the service has too many previews, so this one is not served");
    } else {
        stored_must(vector_push(&m->previews, &preview) ? 0 : E_NOMEM, "routes");
    }
}

/* Returns true if @entry is the split or a preview, and not a pinned route. */
static bool gather_release_key(struct merge *m, const struct reg_kv *entry, const char *where)
{
    struct slice service;
    if (route_split_is_key(entry->key, &service) && route_split_is_value(entry->value)) {
        if (route_split_parse(entry->value, &m->split, NULL) != 0) {
            m->split.n_groups = 0;
        }
        return true;
    }
    if (route_preview_is_entry(entry->key, entry->value, &service)) {
        gather_preview(m, entry, where);
        return true;
    }
    return false;
}

static void gather_keys(struct merge *m)
{
    const struct route_sink sink = {merge_add_candidate, merge_add_error, m};
    char where[WHERE_MAX];
    struct buf prefix = BUF_INIT;
    struct key from;
    struct slice k;
    struct slice v;
    struct reg_kv e;
    struct slice service;
    struct slice id;
    buf_add_str(&prefix, "routes/");
    buf_add_slice(&prefix, m->name);
    buf_add_char(&prefix, '/');
    must_have(&prefix);
    *m->instance = '\0';
    m->read = 0;
    if (prefix.len <= KV_PLAIN_MAX) {
        key_kv(&from, buf_slice(&prefix));
        struct live l = live_begin(m->to->tx, T_KV, key_slice(&from));
        bool more = live_seek(&l, key_slice(&from), &k, &v);
        for (; more && may_read(m); more = live_next(&l, &k, &v)) {
            stored_must(reg_kv_decode(v, &e), "key");
            count_read(m, v.len);
            (void)snprintf(where, sizeof where, "KV %.*s", (int)e.key.len, e.key.p);
            if (!route_key_split(e.key, &service, &id) || id.len == 0 ||
                gather_release_key(m, &e, where)) {
                continue;
            }
            struct route_about about = {
                .where = where, .id = id, .source = ROUTE_KV, .closes = true};
            merge_add_set(m, &(struct set){.index = e.modify_index, .created = e.create_index});
            (void)route_text(e.value, &about, &sink);
        }
        live_end(&l);
    }
    buf_fini(&prefix);
}

/* ---- choosing ---- */

/* By id; then the winner first. */
static int by_id_and_right(const void *a, const void *b, void *arg)
{
    const struct merge *m = arg;
    const struct candidate *x = a;
    const struct candidate *y = b;
    int c = slice_cmp(slice_of(m->text.p + x->id_at, x->id_len),
                      slice_of(m->text.p + y->id_at, y->id_len));
    if (c != 0) {
        return c;
    }
    if (x->is_derived || y->is_derived) {
        return x->at > y->at ? -1 : 1; /* they are added last */
    }
    const struct set *s = &sets_of(m)[x->set];
    const struct set *t = &sets_of(m)[y->set];
    if ((x->source == ROUTE_KV) != (y->source == ROUTE_KV)) {
        return x->source == ROUTE_KV ? -1 : 1;
    }
    if ((x->source > ROUTE_KV) != (y->source > ROUTE_KV)) {
        return x->source > ROUTE_KV ? 1 : -1;
    }
    if (x->revision != y->revision) {
        return x->revision > y->revision ? -1 : 1;
    }
    if (s->index != t->index) {
        return s->index > t->index ? -1 : 1;
    }
    if (x->source != y->source) {
        return x->source > y->source ? -1 : 1;
    }
    return x->at < y->at ? -1 : 1; /* no two are at one place */
}

void merge_sort_candidates(struct merge *m)
{
    must_have(&m->text);
    must_have(&m->candidates);
    const size_t n = m->candidates.len / sizeof(struct candidate);
    if (n > 1) {
        qsort_r(m->candidates.p, n, sizeof(struct candidate), by_id_and_right, m);
    }
}

/* ---- writing ---- */

struct outcome {
    bool content; /* a gateway must know */
    bool any;     /* a row changed */
    bool left;    /* routes remain */
};

static void service_key(struct key *k, struct slice name)
{
    key_reset(k);
    key_name(k, name);
}

/* The values of the rows of @t under @name, each behind its length. */
static void copy_rows(struct tx *tx, enum table t, struct slice name, struct buf *out)
{
    struct key prefix;
    struct slice k;
    struct slice v;
    service_key(&prefix, name);
    key_separator(&prefix);
    void *c = tx_cursor(tx, t);
    bool more = tx_seek(c, key_slice(&prefix), &k, &v);
    for (; more && slice_starts(k, key_slice(&prefix)); more = tx_next(c, &k, &v)) {
        buf_put_bytes(out, v);
    }
    tx_cursor_free(c);
    must_have(out);
}

void merge_copy_routes(const struct merge *m, struct buf *out)
{
    copy_rows(m->to->tx, T_ROUTES, m->name, out);
}

static struct slice tomb_key(char p[12], uint64_t index, uint32_t seq)
{
    for (int i = 0; i < 8; i++) {
        p[i] = (char)(index >> (56 - 8 * i));
    }
    for (int i = 0; i < 4; i++) {
        p[8 + i] = (char)(seq >> (24 - 8 * i));
    }
    return slice_of(p, 12);
}

static void put_tomb(struct route_target *to,
                     uint64_t index,
                     uint32_t seq,
                     struct slice service,
                     struct slice id)
{
    char p[12];
    struct buf row = BUF_INIT;
    buf_put_u64(&row, to->index);
    buf_put_bytes(&row, service);
    buf_put_bytes(&row, id);
    must_have(&row);
    tx_put(to->tx, T_ROUTE_TOMBS, tomb_key(p, index, seq), buf_slice(&row));
    buf_fini(&row);
}

/* Remember a deletion; the oldest gives way, and what it told goes to the first row. */
static void bury(struct route_target *to, struct slice service, struct slice id)
{
    put_tomb(to, to->index, ++to->seq, service, id);
    if (tx_count(to->tx, T_ROUTE_TOMBS) <= ROUTE_TOMBS_MAX) {
        return;
    }
    char first[12];
    char oldest[12];
    struct slice k;
    struct slice v;
    void *c = tx_cursor(to->tx, T_ROUTE_TOMBS);
    bool any = tx_seek(c, tomb_key(first, 0, 1), &k, &v);
    stored_must(any && k.len == sizeof oldest ? 0 : E_CORRUPT, "tombstone of a route");
    memcpy(oldest, k.p, sizeof oldest);
    struct rd rd = rd_of(v);
    struct route_target at = *to;
    at.index = rd_u64(&rd);
    tx_cursor_free(c);
    (void)tx_del(to->tx, T_ROUTE_TOMBS, slice_of(oldest, sizeof oldest)); /* it was found */
    put_tomb(&at, 0, 0, none, none);
}

static void put_route(struct route_target *to,
                      struct slice name,
                      const struct reg_route *r,
                      struct buf *row)
{
    struct key k;
    service_key(&k, name);
    key_id(&k, r->id);
    buf_reset(row);
    reg_route_encode(row, r);
    must_have(row);
    tx_put(to->tx, T_ROUTES, key_slice(&k), buf_slice(row));
    to->cost_us += COST_ROW_US;
}

static void drop_route(struct route_target *to, struct slice name, const struct reg_route *r)
{
    struct key k;
    service_key(&k, name);
    key_id(&k, r->id);
    (void)tx_del(to->tx, T_ROUTES, key_slice(&k)); /* it was read */
    bury(to, r->service, r->id);
    to->cost_us += 2 * COST_ROW_US;
}

/* Write @now over the row @old (empty: there is none) if they differ. */
static void write_route(struct route_target *to,
                        struct slice name,
                        struct reg_route *now,
                        struct slice old,
                        struct outcome *out)
{
    struct buf row = BUF_INIT;
    struct reg_route was;
    reg_route_encode(&row, now);
    must_have(&row);
    bool content = old.len == 0 || !reg_route_same_content(buf_slice(&row), old);
    if (old.len > 0) {
        stored_must(reg_route_decode(old, &was), "route");
        if (now->source != ROUTE_KV || route_is_preview(now)) {
            now->create_index = was.create_index;
            now->modify_index = content ? now->modify_index : was.modify_index;
        }
    }
    bool differs = content || was.source != now->source || was.revision != now->revision ||
                   was.instances != now->instances || was.modify_index != now->modify_index;
    if (differs) {
        put_route(to, name, now, &row);
    }
    out->content = out->content || content;
    out->any = out->any || differs;
    buf_fini(&row);
}

bool merge_next_winner(struct merge *m, size_t *at, struct reg_route *out)
{
    const struct candidate *c = (const struct candidate *)(const void *)m->candidates.p;
    size_t n = m->candidates.len / sizeof *c;
    while (*at < n) {
        const struct candidate *first = c + *at;
        size_t same = 1;
        while (*at + same < n && slice_eq(candidate_id(m, first), candidate_id(m, first + same))) {
            same++;
        }
        *at += same;
        if (first->is_derived) {
            const struct slice record = slice_of(m->text.p + first->at, first->len);
            stored_must(reg_route_decode(record, out), "route");
            return true;
        }
        if (m->n_routes == ROUTES_PER_SERVICE_MAX) {
            m->is_truncated = true;
        } else if (merge_choose(m, first, same, out)) {
            m->n_routes++;
            return true;
        }
    }
    return false;
}

static bool next_row(struct rd *rows, struct slice *row, struct reg_route *out)
{
    *row = rd_left(rows) > 0 ? rd_bytes(rows) : none;
    if (row->len == 0) {
        return false;
    }
    stored_must(reg_route_decode(*row, out), "route");
    return true;
}

/* Both the winners and the old rows are in the order of ids. */
static void write_routes(struct merge *m, struct route_target *to, struct outcome *out)
{
    struct buf old = BUF_INIT;
    struct reg_route now;
    struct reg_route was;
    struct slice row;
    size_t at = 0;
    copy_rows(to->tx, T_ROUTES, m->name, &old);
    struct rd rows = rd_of(buf_slice(&old));
    bool more = merge_next_winner(m, &at, &now);
    bool had = next_row(&rows, &row, &was);
    while (more || had) {
        int order = !more ? 1 : !had ? -1 : slice_cmp(now.id, was.id);
        if (order > 0) {
            drop_route(to, m->name, &was);
            out->any = out->content = true;
        } else {
            out->left = true;
            route_claims_assign(m, &now);
            write_route(to, m->name, &now, order == 0 ? row : none, out);
            more = merge_next_winner(m, &at, &now);
        }
        if (order >= 0) {
            had = next_row(&rows, &row, &was);
        }
    }
    if (m->is_truncated) {
        merge_add_error(m, "all instances", "more than 1000 routes: the last by id are left out");
    }
    buf_fini(&old);
}

static void write_errors(struct merge *m, struct route_target *to, struct outcome *out)
{
    struct buf old = BUF_INIT;
    copy_rows(to->tx, T_ROUTE_ERRORS, m->name, &old);
    if (!slice_eq(buf_slice(&old), buf_slice(&m->errors))) {
        struct rd was = rd_of(buf_slice(&old));
        struct rd now = rd_of(buf_slice(&m->errors));
        char digits[8];
        for (unsigned i = 0; rd_left(&was) > 0 || rd_left(&now) > 0; i++) {
            struct key k;
            service_key(&k, m->name);
            (void)snprintf(digits, sizeof digits, "%02u", i);
            key_id(&k, slice_str(digits));
            if (rd_left(&was) > 0) {
                (void)rd_bytes(&was);
                (void)tx_del(to->tx, T_ROUTE_ERRORS, key_slice(&k)); /* it was read */
            }
            if (rd_left(&now) > 0) {
                tx_put(to->tx, T_ROUTE_ERRORS, key_slice(&k), rd_bytes(&now));
            }
        }
        out->any = true;
    }
    buf_fini(&old);
}

void route_forget(struct route_target *to)
{
    put_tomb(to, 0, 0, none, none);
}

void route_merge(struct route_target *to, struct slice name)
{
    struct merge m = {.to = to, .name = name};
    struct outcome out = {.any = false};
    gather_instances(&m);
    to->cost_us += COST_MERGE_US + (unsigned)(m.read / READ_A_US);
    route_claims_begin(&m);
    gather_keys(&m);
    to->cost_us += (unsigned)(m.read / READ_A_US);
    if (m.left_out) {
        merge_add_error(&m, "all instances", "more than 1 MiB is published: the rest is left out");
    }
    if (!merge_apply_release(&m)) {
        merge_sort_candidates(&m);
        merge_add_protection(&m);
    }
    write_routes(&m, to, &out);
    route_claims_end(&m);
    must_have(&m.errors);
    write_errors(&m, to, &out);
    if (!out.left) {
        route_admission_delete(to->tx, name);
    } else if (merge_store_admission(&m)) {
        out.any = out.content = true;
    }
    if (to->r != NULL && gc_has_lagged(to->r)) {
        out.content = out.content || out.left; /* route.c may have passed over what was not left */
        out.any = true;
    }
    if (to->r != NULL && out.content) {
        index_bump(to->r, REG_W_ROUTES, none);
        if (out.left) {
            index_bump(to->r, REG_W_SERVICE_ROUTES, name);
        } else {
            index_drop(to->r, REG_W_SERVICE_ROUTES, name);
        }
    }
    if (to->r != NULL && out.any) {
        index_bump(to->r, REG_W_ROUTE_USE, none);
    }
    buf_fini(&m.text);
    buf_fini(&m.sets);
    buf_fini(&m.candidates);
    buf_fini(&m.errors);
    buf_fini(&m.spelling);
    buf_fini(&m.scratch);
    hash_map_fini(&m.passing);
    vector_fini(&m.previews);
    vector_fini(&m.admitted);
}
