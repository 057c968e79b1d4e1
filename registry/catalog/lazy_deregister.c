/* Deletes a node with many services and checks, or the many checks of an instance, with range
 * tombstones. Watchers get at least the notifications that deleting each row would send: every
 * watch key is touched, including the list of services. */
#include <string.h>

#include "registry/catalog/commands.h"
#include "registry/catalog/write/announce.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/gc/budget.h"
#include "registry/gc/deferred_index.h"
#include "registry/gc/live.h"
#include "registry/gc/range_tombstone.h"
#include "registry/kv/sessions.h"
#include "registry/routes/routes.h"

enum { SESSION_CHECKS_MAX = 500 };

static const struct slice none = {NULL, 0};

/* Return whether the index @t has a live row for @name on @node. Set @end to the key after all rows
 * for @name. */
static bool index_has_node(struct reg *r,
                           enum table t,
                           struct slice name,
                           struct slice node,
                           struct key *end)
{
    struct key k;
    key_set_name(&k, name);
    *end = k;
    end->p[end->len++] = '\x01'; /* the separator is 0 */
    key_name(&k, node);
    key_separator(&k);
    return live_any(r->tx, t, key_slice(&k));
}

/* List the distinct statuses of the node's checks. The keys of T_BY_STATE start with the status, so
 * each status needs one seek. */
static void list_statuses(struct reg *r, struct slice node, struct buf *out)
{
    struct key at = {.len = 0};
    struct slice k;
    struct slice v;
    struct slice record;
    struct reg_check c;
    struct live l = live_begin(r->tx, T_BY_STATE, none);
    while (live_seek(&l, key_slice(&at), &k, &v)) {
        stored_must(tx_get(r->tx, T_CHECKS, v, &record) ? 0 : E_CORRUPT, "index of checks");
        stored_must(reg_check_decode(record, &c), "check");
        if (index_has_node(r, T_BY_STATE, c.status, node, &at)) {
            buf_put_bytes(out, c.status);
        }
    }
    live_end(&l);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "list of statuses");
}

static void delete_node_checks(struct reg *r, struct slice node)
{
    struct buf statuses = BUF_INIT;
    struct key k;
    list_statuses(r, node, &statuses);
    if (range_tombstone_add(r, T_CHECKS, key_set_prefix(&k, node))) {
        index_bump(r, REG_W_CHECKS, none);
        r->state.gone[REG_W_SERVICE_CHECKS] = r->state.index;
    }
    for (struct rd it = rd_of(buf_slice(&statuses)); rd_left(&it) > 0;) {
        announce_status(r, rd_bytes(&it));
    }
    buf_fini(&statuses);
}

static void delete_node_services(struct reg *r, struct slice node)
{
    struct key k;
    if (range_tombstone_add(r, T_SERVICES, key_set_prefix(&k, node))) {
        index_bump(r, REG_W_INSTANCES, none);
        index_bump(r, REG_W_SERVICES, none);
        r->state.gone[REG_W_SERVICE] = r->state.index;
        routes_note_range_delete(r);
    }
}

bool lazy_delete_node(struct reg *r, struct slice node)
{
    struct key k;
    const unsigned max = gc_inline_count_max(r, COST_CHECK_US);
    key_set_prefix(&k, node);
    if (max == UINT32_MAX) {
        return false;
    }
    /* Deleting a service costs twice as much as deleting a check. */
    const unsigned services = live_count(r->tx, T_SERVICES, key_slice(&k), max);
    const unsigned checks = live_count(r->tx, T_CHECKS, key_slice(&k), max);
    if (gc_allows_inline(r, 2 * services + checks, COST_CHECK_US)) {
        return false;
    }
    delete_node_checks(r, node);
    delete_node_services(r, node);
    deferred_index_add(r, node, true);
    r->all_changed = true;
    return true;
}

/* ---- The checks of an instance ---- */

/* Return the length of the key of T_CHECKS with which a key of T_SESSION_BY_CHECK starts. */
static size_t check_key_length(struct slice k)
{
    size_t n = 0;
    for (unsigned parts = 0; n < k.len && parts < 2; n++) {
        parts += k.p[n] == '\0' ? 1 : 0;
    }
    return n - 1;
}

/* Invalidate the sessions that depend on checks of @s. This examines SESSION_CHECKS_MAX checks of
 * the node. The sessions of the others are invalidated when their check is collected. */
static void invalidate_sessions(struct reg *r, const struct reg_service *s)
{
    struct buf ids = BUF_INIT;
    struct key prefix;
    struct key at;
    struct slice k;
    struct slice v;
    struct reg_check c;
    key_set_prefix(&prefix, s->node);
    at = prefix;
    struct live l = live_begin(r->tx, T_SESSION_BY_CHECK, key_slice(&prefix));
    for (unsigned n = 0; n < SESSION_CHECKS_MAX && live_seek(&l, key_slice(&at), &k, &v); n++) {
        at.len = check_key_length(k);
        memcpy(at.p, k.p, at.len);
        if (live_get(r->tx, T_CHECKS, key_slice(&at), &v)) {
            stored_must(reg_check_decode(v, &c), "check");
            if (slice_eq(c.service_id, s->id)) {
                buf_put_bytes(&ids, c.check_id);
            }
        }
        at.p[at.len++] = '\x01'; /* skips this check's rows; the separator is 0 */
    }
    live_end(&l);
    stored_must(buf_ok(&ids) ? 0 : E_NOMEM, "list of checks");
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        sessions_end_of_check(r, s->node, rd_bytes(&it));
    }
    buf_fini(&ids);
}

bool lazy_delete_checks(struct reg *r, const struct reg_service *s)
{
    struct key k;
    struct buf statuses = BUF_INIT;
    const unsigned max = gc_inline_count_max(r, COST_CHECK_US);
    key_set_name(&k, s->node);
    key_id(&k, s->id);
    key_separator(&k);
    if (gc_allows_inline(r, live_count(r->tx, T_BY_INSTANCE, key_slice(&k), max), COST_CHECK_US)) {
        return false;
    }
    invalidate_sessions(r, s);
    list_statuses(r, s->node, &statuses);
    (void)range_tombstone_add(r, T_BY_INSTANCE, key_slice(&k)); /* the count above found rows */
    index_bump(r, REG_W_CHECKS, none);
    index_bump(r, REG_W_NODE_CHECKS, s->node);
    for (struct rd it = rd_of(buf_slice(&statuses)); rd_left(&it) > 0;) {
        announce_status(r, rd_bytes(&it));
    }
    if (rows_any_bound_check(r, s->name)) {
        index_bump(r, REG_W_SERVICE_CHECKS, s->name);
    } else {
        index_drop(r, REG_W_SERVICE_CHECKS, s->name);
    }
    r->state.gone[REG_W_SERVICE_CHECKS] = r->state.index;
    r->all_changed = true;
    buf_fini(&statuses);
    return true;
}
