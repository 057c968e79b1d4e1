/* A restore is a write by somebody else: what has an owner now is packed before it, as operations
 * of a transaction would carry it, and registered again after it.
 *
 * There may be 100,000 such entries, and most of them are in the archive as they are now. Those
 * need nothing, so they are passed over: both tables have the same order, and are walked side by
 * side. */
#include "registry/catalog/commands.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/write/rows.h"
#include "registry/gc/live.h"

/* A walk through a table aside. */
struct beside {
    void *cursor; /* NULL: nothing is compared */
    bool any;
    struct slice key, value; /* where it is, if @any */
};

struct gathering {
    struct reg *r;
    bool compares;
    struct buf *out;
};

/* ---- what the archive has, too ---- */

static struct beside beside_begin(const struct gathering *g, enum table t, struct slice key)
{
    struct beside b = {.cursor = NULL};
    if (g->compares) {
        tx_aside(g->r->tx, true);
        b.cursor = tx_cursor(g->r->tx, t);
        tx_aside(g->r->tx, false);
        b.any = tx_seek(b.cursor, key, &b.key, &b.value);
    }
    return b;
}

/* Is the row there, too? Each @key comes behind the one before. */
static bool beside_has(struct beside *b, struct slice key, struct slice value)
{
    if (b->any && slice_cmp(b->key, key) < 0) {
        b->any = tx_next(b->cursor, &b->key, &b->value); /* as a rule that is it */
    }
    if (b->any && slice_cmp(b->key, key) < 0) {
        b->any = tx_seek(b->cursor, key, &b->key, &b->value);
    }
    return b->any && slice_eq(b->key, key) && slice_eq(b->value, value);
}

/* Will registering this server rename a node of the archive? That takes entries along, or ends
 * them. */
static bool is_renamed(struct reg *r, const struct reg_node *n)
{
    struct reg_node there;
    tx_aside(r->tx, true);
    const bool renamed = rows_find_node_by_id(r, n->id, &there) && !slice_ieq(there.name, n->name);
    tx_aside(r->tx, false);
    return renamed;
}

static bool may_compare(struct reg *r, struct slice nodes)
{
    struct reg_node n;
    bool may = r->feature_version >= FEATURE_LAZY_DERIVED_DATA;
    for (struct rd it = rd_of(nodes); may && rd_left(&it) > 0;) {
        stored_must(rows_find_node(r, rd_bytes(&it), &n) ? 0 : E_CORRUPT, "node of a server");
        may = !is_renamed(r, &n);
    }
    return may;
}

/* ---- before ---- */

/* Pack node and "consul" of a server. */
static void gather_server(struct reg *r, struct slice node, struct buf *out)
{
    struct buf *b = &r->scratch;
    struct reg_node n;
    struct reg_service s;
    stored_must(rows_find_node(r, node, &n) ? 0 : E_CORRUPT, "node of a server");
    buf_reset(b);
    reg_node_encode(b, &n);
    buf_put_u8(out, REG_TXN_NODE);
    buf_put_bytes(out, buf_slice(b));
    stored_must(rows_find_service(r, node, SLICE_LIT("consul"), &s) ? 0 : E_CORRUPT, "server");
    buf_reset(b);
    reg_service_encode(b, &s);
    buf_put_bytes(out, buf_slice(b));
}

static bool has_owner(enum table t, struct slice record)
{
    struct reg_service s;
    struct reg_check c;
    if (t == T_SERVICES) {
        stored_must(reg_service_decode(record, &s), "service");
        return reg_origin_is_agent(s.origin);
    }
    stored_must(reg_check_decode(record, &c), "check");
    return c.origin != REG_ORIGIN_CATALOG;
}

static void gather_row(const struct gathering *g, enum table t, struct slice record)
{
    if (has_owner(t, record)) {
        buf_put_u8(g->out, t == T_SERVICES ? REG_TXN_SERVICE : REG_TXN_CHECK);
        buf_put_bytes(g->out, record);
    }
}

/* The instance is not in the archive as it is now. What the archive has under its id may go to
 * another server, when that registers its own, and takes the checks along: so they are needed, too,
 * that the archive has as they are now. */
static void gather_its_checks(const struct gathering *g, struct slice service)
{
    struct key within;
    struct slice k;
    struct slice at;
    struct slice record;
    struct slice there;
    struct reg_service s;
    if (!g->compares) {
        return;
    }
    stored_must(reg_service_decode(service, &s), "service");
    key_reset(&within);
    key_name(&within, s.node);
    key_id(&within, s.id);
    key_separator(&within);
    struct beside b = beside_begin(g, T_CHECKS, key_slice(&within));
    struct live l = live_begin(g->r->tx, T_BY_INSTANCE, key_slice(&within));
    for (bool more = live_seek(&l, l.within, &k, &at); more; more = live_next(&l, &k, &at)) {
        stored_must(tx_get(g->r->tx, T_CHECKS, at, &record) ? 0 : E_CORRUPT, "index of checks");
        if (tx_find(b.cursor, at, &there) && slice_eq(there, record)) {
            gather_row(g, T_CHECKS, record);
        }
    }
    live_end(&l);
    tx_cursor_free(b.cursor);
}

/* The services of @node, or its checks. */
static void gather_rows(const struct gathering *g, enum table t, struct slice node)
{
    struct key prefix;
    struct slice k;
    struct slice v;
    key_reset(&prefix);
    key_name(&prefix, node);
    key_separator(&prefix);
    struct beside b = beside_begin(g, t, key_slice(&prefix));
    struct live l = live_begin(g->r->tx, t, key_slice(&prefix));
    for (bool more = live_seek(&l, l.within, &k, &v); more; more = live_next(&l, &k, &v)) {
        if (!beside_has(&b, k, v)) {
            gather_row(g, t, v);
            if (t == T_SERVICES) {
                gather_its_checks(g, v);
            }
        }
    }
    live_end(&l);
    tx_cursor_free(b.cursor);
}

void owner_gather(struct reg *r, bool aside, struct buf *out)
{
    struct buf nodes = BUF_INIT;
    if (r->feature_version < FEATURE_OWNERSHIP) {
        return;
    }
    rows_server_nodes(r, &nodes);
    const struct gathering g = {
        .r = r, .compares = aside && may_compare(r, buf_slice(&nodes)), .out = out};
    struct rd it = rd_of(buf_slice(&nodes));
    while (rd_left(&it) > 0) {
        struct slice node = rd_bytes(&it);
        gather_server(r, node, out);
        gather_rows(&g, T_SERVICES, node);
        gather_rows(&g, T_CHECKS, node);
    }
    buf_fini(&nodes);
    stored_must(buf_ok(out) && buf_ok(&r->scratch) ? 0 : E_NOMEM, "list of registrations");
}

/* ---- after ---- */

/* A refusal is for what the archive knows better, such as a name that another server has there. */
void owner_put_back(struct reg *r, struct slice gathered)
{
    struct rd it = rd_of(gathered);
    while (rd_left(&it) > 0) {
        struct reg_result unused = {.ok = true};
        struct reg_register c = {.flags = 0};
        struct reg_check check;
        uint8_t kind = rd_u8(&it);
        if (kind == REG_TXN_NODE) {
            c.flags = REG_REG_NODE;
            stored_must(reg_node_decode(rd_bytes(&it), &c.node), "node");
        }
        if (kind == REG_TXN_CHECK) {
            stored_must(reg_check_decode(rd_bytes(&it), &check), "check");
            c.node.name = check.node;
            c.checks = &check;
            c.n_checks = 1;
        } else {
            stored_must(reg_service_decode(rd_bytes(&it), &c.service), "service");
            c.flags |= REG_REG_SERVICE | (kind == REG_TXN_NODE ? 0 : (uint32_t)REG_REG_MOVE);
            c.node.name = c.service.node;
        }
        apply_register(r, &c, &unused);
    }
}
