/* Rows: T_QUERIES has the record by its id, T_QUERY_NAMES the id by "n" and the name, so that the
 * template without a name has a row as well. */
#include "registry/prepared/prepared.h"

#include "base/rand.h"
#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"
#include "registry/gc/orphans.h"
#include "registry/kv/kv_state.h"
#include "registry/kv/sessions.h"
#include "registry/query/scan.h"

static const struct slice none = {NULL, 0};

/* ---- look-ups, in the writer's transaction or a reader's ---- */

static void id_key(struct key *k, struct slice id)
{
    key_reset(k);
    key_name(k, id);
}

static void name_key(struct key *k, struct slice name)
{
    key_reset(k);
    key_id(k, SLICE_LIT("n"));
    key_name(k, name);
}

static bool find(struct tx *tx, struct slice id, struct reg_prepared *out)
{
    struct key k;
    struct slice v;
    id_key(&k, id);
    if (id.len == 0 || !live_get(tx, T_QUERIES, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_prepared_decode(v, out), "prepared query");
    return true;
}

static bool find_name(struct tx *tx, struct slice name, struct reg_prepared *out)
{
    struct key k;
    struct slice id;
    name_key(&k, name);
    return tx_get(tx, T_QUERY_NAMES, key_slice(&k), &id) && find(tx, id, out);
}

bool reg_prepared_find(struct reg_reader *rd, struct slice id, struct reg_prepared *out)
{
    return find(rd->tx, id, out);
}

bool reg_prepared_find_name(struct reg_reader *rd, struct slice name, struct reg_prepared *out)
{
    return name.len > 0 && find_name(rd->tx, name, out);
}

bool reg_prepared_find_template(struct reg_reader *rd, struct slice name, struct reg_prepared *out)
{
    size_t len = name.len > REG_PREPARED_NAME_MAX ? REG_PREPARED_NAME_MAX : name.len;
    for (size_t n = len + 1; n-- > 0;) {
        if (find_name(rd->tx, slice_of(name.p, n), out) && out->template_type.len > 0) {
            return true;
        }
    }
    return false;
}

bool reg_prepared_shows(const struct acl *as, const struct reg_prepared *q)
{
    bool named = q->name.len > 0 || q->template_type.len > 0;
    return (named && acl_may(as, ACL_QUERY, q->name, ACL_READ)) ||
           acl_may(as, ACL_ACL, none, ACL_WRITE);
}

void reg_prepareds(struct reg_reader *rd, struct reg_iter *it)
{
    scan_begin(rd, it, T_QUERIES, NULL, 0);
}

bool reg_prepareds_next(struct reg_iter *it, struct reg_prepared *out)
{
    struct slice v;
    while (scan_next(it, &v)) {
        stored_must(reg_prepared_decode(v, out), "prepared query");
        if (tx_lags(it->rd->tx) && prepared_is_orphan(it->rd->tx, v, &out->id)) {
            continue;
        }
        if (reg_prepared_shows(it->rd->as, out)) {
            return true;
        }
        it->rd->hid = true;
    }
    return false;
}

/* ---- applying ---- */

static bool is_named(const struct reg_prepared *q)
{
    return q->name.len > 0 || q->template_type.len > 0;
}

bool prepared_name_key(struct key *k, const struct reg_prepared *q)
{
    name_key(k, q->name);
    return is_named(q);
}

static bool name_allowed(struct reg *r, const struct reg_prepared *q, struct reg_result *out)
{
    struct reg_prepared other;
    if (is_named(q) && find_name(r->tx, q->name, &other) && !slice_ieq(other.id, q->id)) {
        if (q->name.len == 0) {
            result_fail(out, E_EXISTS,
                        "raft apply failed: a query template with an empty name already exists");
        } else {
            result_fail(out, E_EXISTS,
                        "raft apply failed: name '%.*s' aliases an existing query name",
                        (int)q->name.len, q->name.p);
        }
        return false;
    }
    if (uuid_valid(q->name) && find(r->tx, q->name, &other)) {
        result_fail(out, E_EXISTS, "raft apply failed: name '%.*s' aliases an existing query ID",
                    (int)q->name.len, q->name.p);
        return false;
    }
    return true;
}

/* Forget the name of @was, which may point into the map: it is not used afterwards. One that went
 * with its session may have left its name to another. */
static void drop_name(struct reg *r, const struct reg_prepared *was)
{
    struct key k;
    struct slice id;
    name_key(&k, was->name);
    if (is_named(was) && tx_get(r->tx, T_QUERY_NAMES, key_slice(&k), &id) &&
        slice_ieq(id, was->id)) {
        (void)tx_del(r->tx, T_QUERY_NAMES, key_slice(&k));
    }
}

static void prepared_take(struct reg *r, struct slice id)
{
    struct key k;
    struct slice v;
    struct reg_prepared was;
    id_key(&k, id);
    if (id.len > 0 && tx_get(r->tx, T_QUERIES, key_slice(&k), &v)) {
        stored_must(reg_prepared_decode(v, &was), "prepared query");
        drop_name(r, &was);
        (void)tx_del(r->tx, T_QUERIES, key_slice(&k)); /* it was found */
    }
}

static bool session_allowed(struct reg *r, struct slice id, struct reg_result *out)
{
    if (id.len == 0 || session_exists(r, id)) {
        return true;
    }
    result_fail(out, E_NOTFOUND, "raft apply failed: invalid session \"%.*s\"", (int)id.len, id.p);
    return false;
}

static void write_query(struct reg *r, const struct reg_prepared *asked, const uint64_t *created)
{
    struct reg_prepared q = *asked;
    struct key k;
    q.create_index = created != NULL ? *created : r->state.index;
    q.modify_index = r->state.index;
    buf_reset(&r->scratch);
    reg_prepared_encode(&r->scratch, &q);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
    id_key(&k, q.id);
    tx_put(r->tx, T_QUERIES, key_slice(&k), buf_slice(&r->scratch));
    if (prepared_name_key(&k, &q)) {
        tx_put(r->tx, T_QUERY_NAMES, key_slice(&k), q.id);
    }
    index_bump(r, REG_W_QUERIES, none);
}

void apply_prepared(struct reg *r, const struct reg_prepared_op *c, struct reg_result *out)
{
    struct reg_prepared was;
    bool had = find(r->tx, c->q.id, &was);
    uint64_t created = had ? was.create_index : 0;
    if (c->verb != REG_PREPARED_CREATE && !had) {
        result_fail(out, E_NOTFOUND, "Cannot modify non-existent prepared query: '%.*s'",
                    (int)c->q.id.len, c->q.id.p);
        return;
    }
    if (c->verb == REG_PREPARED_DELETE) {
        prepared_take(r, c->q.id);
        index_bump(r, REG_W_QUERIES, none);
    } else if (name_allowed(r, &c->q, out) && session_allowed(r, c->q.session, out)) {
        prepared_take(r, c->q.id); /* with its name, be it dead */
        write_query(r, &c->q, had ? &created : NULL);
    }
}

/* ---- Queries of invalidated sessions ---- */

static void prepared_remove_orphan(struct reg *r, enum orphan_kind kind, struct slice id)
{
    (void)kind; /* ORPHAN_QUERIES */
    prepared_take(r, id);
}

/* Prepared queries have no index by session, because a cluster usually has few of them. */
static const struct orphan_scan query_scan = {.kind = ORPHAN_QUERIES,
                                              .table = T_QUERIES,
                                              .is_orphan = prepared_is_orphan,
                                              .remove = prepared_remove_orphan};

void prepared_orphans_start(struct reg *r)
{
    if (!kv_take_sessions_ended(r)) {
        return;
    }
    const unsigned max = gc_inline_count_max(r, COST_NAME_US);
    const uint64_t n = tx_count(r->tx, T_QUERIES);
    if (gc_allows_inline(r, n < max ? (unsigned)n : max, COST_NAME_US)) {
        /* The state hash includes one notification for each deleted query. */
        for (unsigned i = orphans_delete_all(r, &query_scan); i > 0; i--) {
            index_bump(r, REG_W_QUERIES, none);
        }
    } else {
        orphans_start(r, ORPHAN_QUERIES);
        index_bump(r, REG_W_QUERIES, none);
    }
}

unsigned prepared_orphans_collect(struct reg *r)
{
    const struct orphan_batch batch = orphans_continue(r, &query_scan);
    if (batch.deleted > 0) {
        index_bump(r, REG_W_QUERIES, none); /* the session can have been invalidated just now */
    }
    return batch.steps * COST_NAME_US;
}
