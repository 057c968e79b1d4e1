/* Reads records through their tables and secondary indexes. */
#include "registry/query/rows.h"

#include "registry/gc/dead_session.h"
#include "registry/gc/live.h"
#include "registry/storage/record_keys.h"

enum { DEAD_ROWS_MAX = 4 };

/* ---- Single records ---- */

bool rows_get_node(struct tx *tx, struct slice name, struct reg_node *out)
{
    struct key k;
    struct slice v;
    key_set_name(&k, name);
    if (!tx_get(tx, T_NODES, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_node_decode(v, out), "node");
    return true;
}

bool rows_get_node_by_id(struct tx *tx, struct slice id, struct reg_node *out)
{
    struct key k;
    struct slice at;
    struct slice v;
    if (id.len == 0) {
        return false;
    }
    key_set_name(&k, id);
    if (!tx_get(tx, T_NODE_IDS, key_slice(&k), &at) || !tx_get(tx, T_NODES, at, &v)) {
        return false;
    }
    stored_must(reg_node_decode(v, out), "node");
    return true;
}

bool rows_get_service(struct tx *tx, struct slice node, struct slice id, struct reg_service *out)
{
    struct key k;
    struct slice v;
    rows_entry_key(&k, node, id);
    if (!live_get(tx, T_SERVICES, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_service_decode(v, out), "service");
    return true;
}

bool rows_get_check(struct tx *tx, struct slice node, struct slice id, struct reg_check *out)
{
    struct key k;
    struct slice v;
    rows_entry_key(&k, node, id);
    if (!live_get(tx, T_CHECKS, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_check_decode(v, out), "check");
    return true;
}

bool rows_find_node(struct reg *r, struct slice name, struct reg_node *out)
{
    return rows_get_node(r->tx, name, out);
}

bool rows_find_node_by_id(struct reg *r, struct slice id, struct reg_node *out)
{
    return rows_get_node_by_id(r->tx, id, out);
}

bool rows_find_service(struct reg *r, struct slice node, struct slice id, struct reg_service *out)
{
    return rows_get_service(r->tx, node, id, out);
}

bool rows_find_check(struct reg *r, struct slice node, struct slice id, struct reg_check *out)
{
    return rows_get_check(r->tx, node, id, out);
}

/* Copies the row @k to @to. Returns false if it does not exist. */
static bool keep(struct reg *r, enum table t, const struct key *k, struct buf *to)
{
    struct slice v;
    if (!live_get(r->tx, t, key_slice(k), &v)) {
        return false;
    }
    buf_reset(to);
    buf_add_slice(to, v);
    stored_must(buf_ok(to) ? 0 : E_NOMEM, "record");
    return true;
}

bool rows_keep_node(struct reg *r, struct slice name, struct buf *to, struct reg_node *out)
{
    struct key k;
    key_set_name(&k, name);
    if (!keep(r, T_NODES, &k, to)) {
        return false;
    }
    stored_must(reg_node_decode(buf_slice(to), out), "node");
    return true;
}

bool rows_keep_service(struct reg *r,
                       struct slice node,
                       struct slice id,
                       struct buf *to,
                       struct reg_service *out)
{
    struct key k;
    rows_entry_key(&k, node, id);
    if (!keep(r, T_SERVICES, &k, to)) {
        return false;
    }
    stored_must(reg_service_decode(buf_slice(to), out), "service");
    return true;
}

bool rows_keep_check(struct reg *r,
                     struct slice node,
                     struct slice id,
                     struct buf *to,
                     struct reg_check *out)
{
    struct key k;
    rows_entry_key(&k, node, id);
    if (!keep(r, T_CHECKS, &k, to)) {
        return false;
    }
    stored_must(reg_check_decode(buf_slice(to), out), "check");
    return true;
}

/* Counts a skipped dead row against the limit in @arg. */
static bool count_dead_row(void *arg)
{
    unsigned *left = arg;
    return --*left > 0;
}

static bool any_under(struct reg *r, enum table t, struct slice name)
{
    struct key k;
    struct slice key;
    struct slice v;
    unsigned left = DEAD_ROWS_MAX;
    key_set_prefix(&k, name);
    struct live l = live_begin(r->tx, t, key_slice(&k));
    l.on_skip = count_dead_row;
    l.arg = &left;
    const bool any = live_seek(&l, l.within, &key, &v);
    live_end(&l);
    return any || left == 0;
}

bool rows_any_instance(struct reg *r, struct slice name)
{
    return any_under(r, T_BY_NAME, name);
}

bool rows_any_bound_check(struct reg *r, struct slice name)
{
    return any_under(r, T_BY_SERVICE, name);
}

bool rows_any_in_state(struct reg *r, struct slice status)
{
    return any_under(r, T_BY_STATE, status);
}

bool kv_get_entry(struct tx *tx, struct slice key, struct reg_kv *out)
{
    struct key k;
    struct slice v;
    key_kv(&k, key);
    if (!live_get(tx, T_KV, key_slice(&k), &v)) {
        return false;
    }
    struct range_tombstone unused;
    stored_must(reg_kv_decode(v, out), "key");
    return dead_session_view_key(tx, out, &unused);
}

bool kv_find_entry(struct reg *r, struct slice key, struct reg_kv *out)
{
    return kv_get_entry(r->tx, key, out);
}

bool rows_node_is_server(struct reg *r, struct slice node)
{
    struct reg_service s;
    return rows_find_service(r, node, SLICE_LIT("consul"), &s) && s.origin == REG_ORIGIN_SYSTEM;
}

/* ---- Ranges ---- */

/* Appends the field that @pick selects from up to @max rows under the component @prefix. */
static void collect_some(struct reg *r,
                         enum table t,
                         struct key *prefix,
                         size_t max,
                         struct buf *out,
                         struct slice (*pick)(struct reg *r, struct slice value))
{
    key_separator(prefix);
    struct live l = live_begin(r->tx, t, key_slice(prefix));
    struct slice k;
    struct slice v;
    bool more = live_seek(&l, key_slice(prefix), &k, &v);
    for (; more && max > 0 && txn_goes_on(r, STEPS_LOOK); max--) {
        buf_put_bytes(out, pick(r, v));
        more = live_next(&l, &k, &v);
    }
    live_end(&l);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "list of rows");
}

static void collect(struct reg *r,
                    enum table t,
                    struct key *prefix,
                    struct buf *out,
                    struct slice (*pick)(struct reg *r, struct slice value))
{
    collect_some(r, t, prefix, SIZE_MAX, out, pick);
}

static struct slice pick_service_name(struct reg *r, struct slice value)
{
    struct reg_service s;
    (void)r;
    stored_must(reg_service_decode(value, &s), "service");
    return s.name;
}

static struct slice pick_service_id(struct reg *r, struct slice value)
{
    struct reg_service s;
    (void)r;
    stored_must(reg_service_decode(value, &s), "service");
    return s.id;
}

static struct slice pick_check_id(struct reg *r, struct slice value)
{
    struct reg_check c;
    (void)r;
    stored_must(reg_check_decode(value, &c), "check");
    return c.check_id;
}

static struct slice pick_indexed_check_id(struct reg *r, struct slice value)
{
    struct slice record;
    stored_must(tx_get(r->tx, T_CHECKS, value, &record) ? 0 : E_CORRUPT, "index of checks");
    return pick_check_id(r, record);
}

unsigned rows_count_services(struct reg *r, struct slice node, unsigned max)
{
    struct key k;
    key_set_prefix(&k, node);
    return live_count(r->tx, T_SERVICES, key_slice(&k), max);
}

void rows_service_names(struct reg *r, struct slice node, struct buf *out)
{
    struct key k;
    key_set_name(&k, node);
    collect(r, T_SERVICES, &k, out, pick_service_name);
}

void rows_service_ids(struct reg *r, struct slice node, struct buf *out)
{
    struct key k;
    key_set_name(&k, node);
    collect(r, T_SERVICES, &k, out, pick_service_id);
}

void rows_check_ids(struct reg *r, struct slice node, struct buf *out)
{
    struct key k;
    key_set_name(&k, node);
    collect(r, T_CHECKS, &k, out, pick_check_id);
}

void rows_instance_check_ids(struct reg *r,
                             struct slice node,
                             struct slice service_id,
                             struct buf *out)
{
    struct key k;
    rows_entry_key(&k, node, service_id);
    collect(r, T_BY_INSTANCE, &k, out, pick_indexed_check_id);
}

enum reg_status rows_instance_status(struct reg *r, struct slice node, struct slice id)
{
    struct buf ids = BUF_INIT;
    struct reg_check c;
    enum reg_status worst = REG_PASSING;
    rows_instance_check_ids(r, node, id, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); worst != REG_CRITICAL && rd_left(&it) > 0;) {
        const enum reg_status status = !rows_find_check(r, node, rd_bytes(&it), &c) ? REG_CRITICAL
                                       : reg_since_of(&c).failure != 0              ? REG_WARNING
                                                                       : reg_status_of(c.status);
        worst = status != REG_PASSING ? status : worst;
    }
    buf_fini(&ids);
    return worst;
}

bool rows_instance_passes(struct reg *r, struct slice node, struct slice id)
{
    return rows_instance_status(r, node, id) == REG_PASSING;
}

void rows_first_instance_check_ids(struct reg *r,
                                   const struct reg_service *instance,
                                   size_t max,
                                   struct buf *out)
{
    struct key k;
    rows_entry_key(&k, instance->node, instance->id);
    collect_some(r, T_BY_INSTANCE, &k, max, out, pick_indexed_check_id);
}

void rows_mirror_ids(struct reg *r,
                     struct slice node,
                     struct slice name,
                     size_t max,
                     struct buf *out)
{
    struct key k;
    rows_entry_key(&k, node, name);
    collect_some(r, T_MIRRORS, &k, max, out, pick_indexed_check_id);
}

/* Clients can also register a service named "consul", so the origin decides. */
void rows_server_nodes(struct reg *r, struct buf *out)
{
    struct key within;
    struct slice k;
    struct slice at;
    struct slice record;
    struct reg_service s;
    key_set_prefix(&within, SLICE_LIT("consul"));
    struct live l = live_begin(r->tx, T_BY_NAME, key_slice(&within));
    void *services = tx_cursor(r->tx, T_SERVICES);
    for (bool more = live_seek(&l, l.within, &k, &at); more && txn_goes_on(r, STEPS_LOOK);
         more = live_next(&l, &k, &at)) {
        stored_must(tx_find(services, at, &record) ? 0 : E_CORRUPT, "index of services");
        stored_must(reg_service_decode(record, &s), "service");
        if (s.origin == REG_ORIGIN_SYSTEM) {
            buf_put_bytes(out, s.node);
        }
    }
    tx_cursor_free(services);
    live_end(&l);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "list of servers");
}

/* Returns the first key after the entry @after of @node, and sets @prefix to that of the node. */
static struct key rows_after(struct slice node, struct slice after, struct key *prefix)
{
    struct key from;
    key_set_prefix(prefix, node);
    if (after.len == 0) {
        return *prefix;
    }
    rows_entry_key(&from, node, after);
    from.p[from.len++] = '\0';
    return from;
}

void rows_each_service(struct reg *r,
                       struct slice node,
                       struct slice after,
                       bool (*each)(void *arg, const struct reg_service *s),
                       void *arg)
{
    struct key prefix;
    struct slice k;
    struct slice v;
    struct reg_service s;
    const struct key from = rows_after(node, after, &prefix);
    struct live l = live_begin(r->tx, T_SERVICES, key_slice(&prefix));
    bool more = live_seek(&l, key_slice(&from), &k, &v);
    while (more) {
        stored_must(reg_service_decode(v, &s), "service");
        more = each(arg, &s) && live_next(&l, &k, &v);
    }
    live_end(&l);
}

void rows_each_check(struct reg *r,
                     struct slice node,
                     struct slice after,
                     bool (*each)(void *arg, const struct reg_check *c),
                     void *arg)
{
    struct key prefix;
    struct slice k;
    struct slice v;
    struct reg_check c;
    const struct key from = rows_after(node, after, &prefix);
    struct live l = live_begin(r->tx, T_CHECKS, key_slice(&prefix));
    bool more = live_seek(&l, key_slice(&from), &k, &v);
    while (more) {
        stored_must(reg_check_decode(v, &c), "check");
        more = each(arg, &c) && live_next(&l, &k, &v);
    }
    live_end(&l);
}
