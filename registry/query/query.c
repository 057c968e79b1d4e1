/* Every range is a prefix of a composite key; ranges over index tables fetch the record behind each
 * row. Long KV keys (registry/storage/keys.h) sit in buckets that LMDB orders by hash: a bucket is gathered
 * and sorted by the full keys before it is handed out. */
#include "registry/query/query.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "registry/cluster_session.h"
#include "registry/core/reader_state.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/live.h"
#include "registry/query/visibility.h"
#include "registry/storage/mvcc.h"
#include "registry/storage/record_keys.h"

static_assert((int)REG_KEY_MAX >= (int)KEY_SIZE, "a prefix fits");

/* ---- single records ---- */

static bool get(struct reg_reader *rd, enum table t, const struct key *k, struct slice *v)
{
    assert(reader_reads(rd));
    return live_get(rd->tx, t, key_slice(k), v);
}

void reg_read_select(struct reg_reader *rd, reg_selects_fn *selects, void *arg)
{
    rd->selects = selects;
    rd->selects_arg = arg;
}

/* Return @visible, and record for reg_read_hid() that a selected record was filtered out. */
static bool passes_filter(struct reg_reader *rd,
                          bool visible,
                          struct slice node,
                          const struct reg_service *instance)
{
    if (!visible && !rd->hid) {
        const struct acl *caller = rd->as;
        rd->as = NULL;
        rd->hid = rd->selects == NULL || rd->selects(rd->selects_arg, node, instance);
        rd->as = caller;
    }
    return visible;
}

static bool shows_node(struct reg_reader *rd, const struct reg_node *n)
{
    return passes_filter(rd, acl_may(rd->as, ACL_NODE, n->name, ACL_READ), n->name, NULL);
}

static bool shows_instance(struct reg_reader *rd, const struct reg_service *s)
{
    return passes_filter(rd, reg_instance_is_visible(rd->as, s->name, s->node), s->node, s);
}

static bool shows_check(struct reg_reader *rd, const struct reg_check *c)
{
    return passes_filter(rd, reg_check_is_visible(rd->as, c), c->node, NULL);
}

bool reg_node_find(struct reg_reader *rd, struct slice name, struct reg_node *out)
{
    struct key k;
    struct slice v;
    key_reset(&k);
    key_name(&k, name);
    if (!get(rd, T_NODES, &k, &v)) {
        return false;
    }
    stored_must(reg_node_decode(v, out), "node");
    return shows_node(rd, out);
}

bool reg_node_find_id(struct reg_reader *rd, struct slice uuid, struct reg_node *out)
{
    struct key k;
    struct slice node_key;
    struct slice v;
    key_reset(&k);
    key_name(&k, uuid);
    if (!get(rd, T_NODE_IDS, &k, &node_key) || !tx_get(rd->tx, T_NODES, node_key, &v)) {
        return false;
    }
    stored_must(reg_node_decode(v, out), "node");
    return shows_node(rd, out);
}

bool reg_node_find_either(struct reg_reader *rd, struct slice name_or_id, struct reg_node *out)
{
    return reg_node_find(rd, name_or_id, out) || reg_node_find_id(rd, name_or_id, out);
}

bool reg_service_find(struct reg_reader *rd,
                      struct slice node,
                      struct slice id,
                      struct reg_service *out)
{
    struct key k;
    struct slice v;
    rows_entry_key(&k, node, id);
    if (!get(rd, T_SERVICES, &k, &v)) {
        return false;
    }
    stored_must(reg_service_decode(v, out), "service");
    return shows_instance(rd, out);
}

bool reg_check_find(struct reg_reader *rd,
                    struct slice node,
                    struct slice check_id,
                    struct reg_check *out)
{
    struct key k;
    struct slice v;
    rows_entry_key(&k, node, check_id);
    if (!get(rd, T_CHECKS, &k, &v)) {
        return false;
    }
    stored_must(reg_check_decode(v, out), "check");
    return shows_check(rd, out);
}

bool reg_kv_find(struct reg_reader *rd, struct slice key, struct reg_kv *out)
{
    struct key k;
    struct slice v;
    key_kv(&k, key);
    if (!get(rd, T_KV, &k, &v)) {
        return false;
    }
    struct range_tombstone unused;
    stored_must(reg_kv_decode(v, out), "key");
    return dead_session_view_key(rd->tx, out, &unused);
}

bool reg_kv_value_is_visible(struct reg_reader *rd,
                             const struct acl *acl,
                             const struct reg_kv *entry)
{
    const uint64_t index = tx_read_index(rd->tx);
    if (index == 0 || entry->value.len == 0 || acl_may(acl, ACL_KEY, entry->key, ACL_WRITE)) {
        return true;
    }
    struct reg_kv current;
    const bool lags = tx_lags(rd->tx);
    tx_read_at(rd->tx, 0);
    tx_set_lag(rd->tx, lags || state_lags(&rd->state));
    const bool exists = reg_kv_find(rd, entry->key, &current);
    tx_read_at(rd->tx, index);
    tx_set_lag(rd->tx, lags);
    return exists && slice_eq(current.value, entry->value);
}

static bool shows_session(struct reg_reader *rd, const struct reg_session *s)
{
    const bool visible = reg_session_is_allowed(rd->as, s, ACL_READ);
    rd->hid = rd->hid || !visible;
    return visible;
}

bool reg_session_find(struct reg_reader *rd, struct slice id, struct reg_session *out)
{
    struct key k;
    struct slice v;
    key_reset(&k);
    key_name(&k, id);
    if (!get(rd, T_SESSIONS, &k, &v)) {
        return false;
    }
    stored_must(reg_session_decode(v, out), "session");
    return shows_session(rd, out);
}

/* ---- ranges ---- */

static void range(struct reg_reader *rd,
                  struct reg_iter *it,
                  enum table t,
                  const struct key *prefix)
{
    assert(reader_reads(rd));
    memset(it, 0, sizeof *it);
    it->rd = rd;
    it->table = (int)t;
    it->prefix_len = prefix->len;
    memcpy(it->prefix, prefix->p, prefix->len);
    it->cursor = tx_cursor_in(rd->tx, t, key_slice(prefix));
}

void reg_iter_end(struct reg_iter *it)
{
    tx_cursor_free(it->cursor);
    it->cursor = NULL;
    free(it->bucket);
    it->bucket = NULL;
}

/* Rows that are passed over count for reg_read_bound(), too. */
static bool on_passed(void *arg)
{
    return reader_count_row(arg);
}

static struct live live_of(const struct reg_iter *it)
{
    return (struct live){.tx = it->rd->tx,
                         .table = (enum table)it->table,
                         .within = slice_of(it->prefix, it->prefix_len),
                         .cursor = it->cursor,
                         .on_skip = on_passed,
                         .arg = it->rd};
}

static bool step(struct reg_iter *it, struct slice *k, struct slice *v)
{
    if (it->cursor == NULL) {
        return false;
    }
    if (!reader_count_row(it->rd)) {
        return false;
    }
    const struct live l = live_of(it);
    const struct slice first = it->from.len > 0 ? it->from : l.within;
    bool more = it->started ? live_next(&l, k, v) : live_seek(&l, first, k, v);
    it->started = true;
    return more && (!it->only_prefix || k->len == it->prefix_len);
}

/* The next record, through the table of indexes if the range is over one. */
static bool step_record(struct reg_iter *it, enum table records, struct slice *v)
{
    struct slice k;
    if (!step(it, &k, v)) {
        return false;
    }
    if (it->table != (int)records) {
        struct slice at = *v;
        stored_must(tx_get(it->rd->tx, records, at, v) ? 0 : E_CORRUPT, "index row");
    }
    return true;
}

/* @name behind it a separator: all keys that go on from this component. */
static void range_name(struct reg_reader *rd, struct reg_iter *it, enum table t, struct slice name)
{
    struct key k;
    key_reset(&k);
    key_name(&k, name);
    key_separator(&k);
    range(rd, it, t, &k);
}

static void range_all(struct reg_reader *rd, struct reg_iter *it, enum table t)
{
    struct key k;
    key_reset(&k);
    range(rd, it, t, &k);
}

void reg_nodes(struct reg_reader *rd, struct reg_iter *it)
{
    range_all(rd, it, T_NODES);
}

bool reg_nodes_next(struct reg_iter *it, struct reg_node *out)
{
    struct slice v;
    while (step_record(it, T_NODES, &v)) {
        stored_must(reg_node_decode(v, out), "node");
        if (shows_node(it->rd, out)) {
            return true;
        }
    }
    return false;
}

static void range_at(struct reg_reader *rd,
                     struct reg_iter *it,
                     bool services,
                     const uint8_t *ip,
                     size_t n)
{
    struct key k;
    addresses_prefix(&k, services, ip, n);
    key_separator(&k);
    range(rd, it, T_ADDRESSES, &k);
}

void reg_nodes_at(struct reg_reader *rd, struct reg_iter *it, const uint8_t *ip, size_t n)
{
    range_at(rd, it, false, ip, n);
}

void reg_instances_at(struct reg_reader *rd, struct reg_iter *it, const uint8_t *ip, size_t n)
{
    range_at(rd, it, true, ip, n);
}

void reg_node_services(struct reg_reader *rd, struct reg_iter *it, struct slice node)
{
    range_name(rd, it, T_SERVICES, node);
}

void reg_node_services_like(struct reg_reader *rd,
                            struct reg_iter *it,
                            struct slice node,
                            struct slice id)
{
    struct key k;
    rows_entry_key(&k, node, id);
    range(rd, it, T_SERVICES, &k);
}

bool reg_node_services_next(struct reg_iter *it, struct reg_service *out)
{
    return reg_instances_next(it, out);
}

void reg_instances(struct reg_reader *rd, struct reg_iter *it, struct slice service)
{
    range_name(rd, it, T_BY_NAME, service);
}

void reg_all_instances(struct reg_reader *rd, struct reg_iter *it)
{
    range_all(rd, it, T_BY_NAME);
}

bool reg_instances_next(struct reg_iter *it, struct reg_service *out)
{
    struct slice v;
    while (step_record(it, T_SERVICES, &v)) {
        stored_must(reg_service_decode(v, out), "service");
        if (it->rd->reg->cache != NULL && it->table != T_SERVICES &&
            !it->rd->reg->cache_hooks->lookup_instance(it->rd, out)) {
            continue;
        }
        if (shows_instance(it->rd, out)) {
            return true;
        }
    }
    return false;
}

bool reg_instances_next_with_id(struct reg_iter *it,
                                const struct slice *ids,
                                size_t n,
                                struct reg_service *out)
{
    struct slice key;
    struct slice at;
    struct slice record;
    while (step(it, &key, &at)) {
        const char *separator = memrchr(at.p, '\0', at.len);
        stored_must(separator != NULL ? 0 : E_CORRUPT, "index row");
        const struct slice id = slice_from(at, (size_t)(separator + 1 - at.p));
        if (!key_is_shortened(id) && (n == 1 ? !slice_eq(id, ids[0])
                                             : !bsearch(&id, ids, n, sizeof *ids, slice_order))) {
            continue;
        }
        stored_must(tx_get(it->rd->tx, T_SERVICES, at, &record) ? 0 : E_CORRUPT, "index row");
        stored_must(reg_service_decode(record, out), "service");
        if (bsearch(&out->id, ids, n, sizeof *ids, slice_order) != NULL &&
            shows_instance(it->rd, out)) {
            return true;
        }
    }
    return false;
}

bool reg_instances_next_on_any_node(struct reg_iter *it, struct reg_service *out)
{
    struct slice v;
    while (step_record(it, T_SERVICES, &v)) {
        stored_must(reg_service_decode(v, out), "service");
        const bool visible = acl_may(it->rd->as, ACL_SERVICE, out->name, ACL_READ);
        if (passes_filter(it->rd, visible, out->node, out)) {
            return true;
        }
    }
    return false;
}

void reg_node_checks(struct reg_reader *rd, struct reg_iter *it, struct slice node)
{
    range_name(rd, it, T_CHECKS, node);
}

void reg_node_checks_like(struct reg_reader *rd,
                          struct reg_iter *it,
                          struct slice node,
                          struct slice id)
{
    struct key k;
    rows_entry_key(&k, node, id);
    range(rd, it, T_CHECKS, &k);
}

void reg_instance_checks(struct reg_reader *rd,
                         struct reg_iter *it,
                         struct slice node,
                         struct slice service_id)
{
    struct key k;
    rows_entry_key(&k, node, service_id);
    key_separator(&k);
    range(rd, it, T_BY_INSTANCE, &k);
}

void reg_host_checks(struct reg_reader *rd, struct reg_iter *it, const struct reg_service *s)
{
    reg_instance_checks(rd, it, s->node, slice_of(NULL, 0));
    it->only_host = s->origin == REG_ORIGIN_CLUSTER;
}

void reg_lookup_checks(struct reg_reader *rd,
                       struct reg_iter *it,
                       const struct reg_service *s,
                       bool of_host)
{
    if (of_host) {
        reg_host_checks(rd, it, s);
    } else {
        reg_instance_checks(rd, it, s->node, s->id);
    }
    it->is_lookup = true;
}

void reg_service_checks(struct reg_reader *rd, struct reg_iter *it, struct slice service)
{
    range_name(rd, it, T_BY_SERVICE, service);
}

/* In the past all checks are looked at: mvcc.h. */
void reg_state_checks(struct reg_reader *rd, struct reg_iter *it, struct slice status)
{
    if (tx_read_index(rd->tx) == 0) {
        range_name(rd, it, T_BY_STATE, status);
    } else {
        range_all(rd, it, T_CHECKS);
        it->only_status = status;
    }
}

void reg_all_checks(struct reg_reader *rd, struct reg_iter *it)
{
    range_all(rd, it, T_CHECKS);
}

void reg_check_redact(struct reg_check *c, struct slice service)
{
    *c = (struct reg_check){.node = c->node,
                            .check_id = c->check_id,
                            .name = c->check_id,
                            .status = c->status,
                            .service_id = c->service_id,
                            .service_name = service,
                            .type = c->type,
                            .origin = c->origin,
                            .since = c->since,
                            .create_index = c->create_index,
                            .modify_index = c->modify_index};
}

/* Redacts the hidden check @c, and returns true if its instance or node is visible. */
static bool check_redact_for_owner(struct reg_reader *rd, struct reg_check *c)
{
    struct reg_service instance = {.name = {NULL, 0}};
    if (c->service_id.len > 0 && !reg_service_find(rd, c->node, c->service_id, &instance)) {
        return false;
    }
    reg_check_redact(c, instance.name);
    return reg_check_is_visible(rd->as, c);
}

bool reg_checks_next(struct reg_iter *it, struct reg_check *out)
{
    struct slice v;
    while (step_record(it, T_CHECKS, &v)) {
        stored_must(reg_check_decode(v, out), "check");
        if ((it->only_host && !slice_is(out->check_id, "serfHealth")) ||
            (it->only_status.p != NULL && !slice_ieq(it->only_status, out->status))) {
            continue;
        }
        if ((it->is_lookup || it->table == T_BY_SERVICE) && it->rd->reg->cache != NULL &&
            !it->rd->reg->cache_hooks->lookup_check(it->rd, out)) {
            continue;
        }
        if (shows_check(it->rd, out) ||
            (it->table == T_BY_INSTANCE && check_redact_for_owner(it->rd, out))) {
            return true;
        }
    }
    return false;
}

bool reg_checks_bar(struct reg_iter *it, bool only_passing)
{
    struct reg_check c;
    bool bars = false;
    while (!bars && reg_checks_next(it, &c)) {
        bars = reg_status_bars(reg_status_of(c.status), only_passing);
    }
    reg_iter_end(it);
    return bars;
}

/* ---- keys ---- */

void reg_kvs(struct reg_reader *rd, struct reg_iter *it, struct slice prefix, struct slice after)
{
    struct key k;
    key_kv(&k, slice_of(prefix.p, prefix.len > KV_PLAIN_MAX ? KV_PLAIN_MAX : prefix.len));
    range(rd, it, T_KV, &k);
    it->full_prefix = prefix;
    it->after = after;
}

static int by_full_key(const void *a, const void *b)
{
    struct reg_kv x;
    struct reg_kv y;
    stored_must(reg_kv_decode(*(const struct slice *)a, &x), "key");
    stored_must(reg_kv_decode(*(const struct slice *)b, &y), "key");
    return slice_cmp(x.key, y.key);
}

/* Gather the rows that share the first KV_PLAIN_MAX bytes of @first, and the row behind them. */
static void gather(struct reg_iter *it, struct slice first, struct slice value)
{
    size_t cap = 0;
    struct slice k = first;
    struct slice v = value;
    bool more = true;
    it->n_bucket = 0;
    it->at_bucket = 0;
    while (more && key_kv_is_long(k) && memcmp(k.p, first.p, KV_PLAIN_MAX) == 0) {
        if (it->n_bucket == cap) {
            cap = cap == 0 ? 16 : cap * 2;
            struct slice *p = realloc(it->bucket, cap * sizeof *p);
            if (p == NULL) {
                log_fatal("registry", "Out of memory listing keys: keys=%zu", it->n_bucket);
            }
            it->bucket = p;
        }
        it->bucket[it->n_bucket++] = v;
        more = step(it, &k, &v);
    }
    it->has_next = more;
    it->next_key = k;
    it->next_value = v;
    qsort(it->bucket, it->n_bucket, sizeof *it->bucket, by_full_key);
}

static bool kv_row(struct reg_iter *it, struct slice *value)
{
    struct slice k;
    if (it->at_bucket < it->n_bucket) {
        *value = it->bucket[it->at_bucket++];
        return true;
    }
    if (it->has_next) {
        it->has_next = false;
        k = it->next_key;
        *value = it->next_value;
    } else if (!it->started && slice_cmp(it->after, it->full_prefix) > 0) {
        struct key from; /* resume behind @after, or at the bucket that holds it */
        size_t n = it->after.len > KV_PLAIN_MAX ? KV_PLAIN_MAX : it->after.len;
        key_kv(&from, slice_of(it->after.p, n));
        it->started = true;
        const struct live l = live_of(it);
        if (!live_seek(&l, key_slice(&from), &k, value)) {
            return false;
        }
    } else if (!step(it, &k, value)) {
        return false;
    }
    if (key_kv_is_long(k)) {
        gather(it, k, *value);
        *value = it->bucket[it->at_bucket++];
    }
    return true;
}

bool reg_kvs_next(struct reg_iter *it, struct reg_kv *out)
{
    struct slice v;
    struct range_tombstone unused;
    while (it->cursor != NULL && kv_row(it, &v)) {
        stored_must(reg_kv_decode(v, out), "key");
        if (dead_session_view_key(it->rd->tx, out, &unused) &&
            slice_starts(out->key, it->full_prefix) &&
            (it->after.len == 0 || slice_cmp(out->key, it->after) > 0) &&
            shows(it->rd, ACL_KEY, out->key)) {
            return true;
        }
    }
    return false;
}

void reg_kvs_skip(struct reg_iter *it, struct slice folder)
{
    if (folder.len == 0 || folder.len > KV_PLAIN_MAX || folder.p[folder.len - 1] == '\xff' ||
        it->has_next || it->at_bucket < it->n_bucket) {
        return;
    }
    struct key end;
    key_kv(&end, folder);
    end.p[end.len - 1] = (char)((unsigned char)end.p[end.len - 1] + 1);
    const struct live l = live_of(it);
    it->has_next = live_seek(&l, key_slice(&end), &it->next_key, &it->next_value);
    if (!it->has_next) {
        reg_iter_end(it);
    }
}

/* ---- sessions ---- */

void reg_sessions(struct reg_reader *rd, struct reg_iter *it)
{
    range_all(rd, it, T_SESSIONS);
}

void reg_node_sessions(struct reg_reader *rd, struct reg_iter *it, struct slice node)
{
    range_name(rd, it, T_SESSION_BY_NODE, node);
}

bool reg_sessions_next(struct reg_iter *it, struct reg_session *out)
{
    struct slice v;
    while (step_record(it, T_SESSIONS, &v)) {
        stored_must(reg_session_decode(v, out), "session");
        if (shows_session(it->rd, out)) {
            return true;
        }
    }
    return false;
}

bool reg_node_has_session(struct reg_reader *rd,
                          struct slice node,
                          bool (*matches)(const struct reg_session *s))
{
    struct reg_iter it;
    struct reg_session session;
    bool found = false;
    reg_node_sessions(rd, &it, node);
    while (!found && reg_sessions_next(&it, &session)) {
        found = matches(&session);
    }
    reg_iter_end(&it);
    return found;
}
