/* Before a row is removed, the indexes of its service are written with the index of the deleting
 * command. Readers therefore see the same indexes before and after. */
#include "registry/catalog/collect.h"

#include "base/vector.h"
#include "registry/catalog/continuity/receiver.h"
#include "registry/catalog/continuity/saved_ttl.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/core/registered.h"
#include "registry/gc/budget.h"
#include "registry/gc/deferred_index.h"
#include "registry/gc/gc_rows.h"
#include "registry/kv/sessions.h"
#include "registry/routes/routes.h"

enum { SERVICES_PER_BATCH = 64 };

/* Return whether the service @name still has an instance (REG_W_SERVICE) or a check. */
static bool service_exists(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    return kind == REG_W_SERVICE ? rows_any_instance(r, name) : rows_any_bound_check(r, name);
}

/* Store at least the index @observed for the service @name. Readers derived that index from a row
 * that is being removed. */
static void persist_index(struct reg *r,
                          enum reg_watch_kind kind,
                          struct slice name,
                          uint64_t observed)
{
    const uint64_t stored = index_stored(r->tx, kind, name);
    const uint64_t index = MAX(observed, stored);
    const bool exists = service_exists(r, kind, name);
    if (!exists && index > r->state.gone[kind]) {
        r->state.gone[kind] = index; /* an index never decreases */
    }
    if (!exists || index > stored) {
        index_store(r, kind, name, exists ? index : 0);
    }
}

void catalog_collect_service(struct reg *r,
                             const struct range_tombstone *range,
                             struct slice record)
{
    (void)range; /* the deferred index update has its index */
    struct reg_service s;
    struct deferred_index n;
    stored_must(reg_service_decode(record, &s), "service");
    deferred_index_find(r->tx, s.node, &n);
    owner_forget_service(r, &s);
    departed_note(r, &s);
    receiver_forget(r, &s);
    registered_index_delete(r, &s);
    routes_note_service(r, &s, NULL);
    rows_take_service(r, &s);
    persist_index(r, REG_W_SERVICE, s.name, n.services);
}

/* If its instance was renamed, a check can be the node's last row that names the old service. */
void catalog_collect_check(struct reg *r, const struct range_tombstone *range, struct slice record)
{
    (void)range; /* the deferred index update has its index */
    struct reg_check c;
    struct deferred_index n;
    stored_must(reg_check_decode(record, &c), "check");
    saved_ttl_delete(r, &c);
    rows_drop_check(r, &c);
    if (c.service_id.len > 0) {
        deferred_index_find(r->tx, c.node, &n);
        persist_index(r, REG_W_SERVICE, c.service_name, n.checks);
        persist_index(r, REG_W_SERVICE_CHECKS, c.service_name, n.checks);
    }
}

/* Account for a check of the service @name that was deleted with its instance at @index. The
 * command has notified the instance's service, but not a service whose name it had earlier. */
static void notify_service(struct reg *r,
                           enum reg_watch_kind kind,
                           struct slice name,
                           uint64_t index)
{
    const bool exists = service_exists(r, kind, name);
    if (exists && index_stored(r->tx, kind, name) < index) {
        index_bump(r, kind, name);
    } else if (!exists) {
        persist_index(r, kind, name, index);
    }
}

/* Drop the index of a custom status that no check has, like announce_status(). */
static void drop_unused_status(struct reg *r, struct slice status)
{
    uint64_t *gone = &r->state.gone[REG_W_STATE_CHECKS];
    if (reg_status_of(status) == REG_STATUS_OTHER && !rows_any_in_state(r, status)) {
        const uint64_t index = index_stored(r->tx, REG_W_STATE_CHECKS, status);
        *gone = MAX(index, *gone);
        index_store(r, REG_W_STATE_CHECKS, status, 0);
    }
}

/* Sessions can still depend on the check, if the instance had too many checks with sessions. */
void catalog_collect_instance_check(struct reg *r,
                                    const struct range_tombstone *range,
                                    struct slice key)
{
    struct reg_check c;
    struct deferred_index n;
    struct buf record = BUF_INIT;
    stored_must(reg_check_decode(gc_copy_row(r, T_CHECKS, key, &record), &c), "check");
    deferred_index_find(r->tx, c.node, &n);
    const uint64_t observed = MAX(n.checks, range->index);
    saved_ttl_delete(r, &c);
    rows_drop_check(r, &c);
    notify_service(r, REG_W_SERVICE, c.service_name, observed);
    notify_service(r, REG_W_SERVICE_CHECKS, c.service_name, observed);
    drop_unused_status(r, c.status);
    sessions_end_of_check(r, c.node, c.check_id);
    buf_fini(&record);
}

/* Write the index of @n to the next batch of services on its node. Return the cost. */
static unsigned apply_deferred_index(struct reg *r, struct deferred_index *n)
{
    struct key prefix = n->node;
    struct buf names = BUF_INIT;
    struct reg_service s;
    unsigned count = 0;
    key_separator(&prefix);
    struct tx_scan scan = tx_scan_begin(r->tx, T_SERVICES, key_slice(&prefix));
    scan.from = key_slice(&n->resume);
    for (; count < SERVICES_PER_BATCH && tx_scan_next(&scan); count++) {
        stored_must(reg_service_decode(scan.value, &s), "service");
        buf_put_bytes(&names, s.name);
        gc_key_successor(&n->resume, scan.key);
    }
    tx_scan_end(&scan);
    stored_must(buf_ok(&names) ? 0 : E_NOMEM, "list of services");
    for (struct rd it = rd_of(buf_slice(&names)); rd_left(&it) > 0;) {
        persist_index(r, REG_W_SERVICE, rd_bytes(&it), n->services);
    }
    if (count == SERVICES_PER_BATCH) {
        deferred_index_store(r, n);
    } else {
        (void)tx_del(r->tx, T_DEFERRED_INDEXES, key_slice(&n->node)); /* the caller found it */
    }
    buf_fini(&names);
    return (count + 1) * COST_NAME_US;
}

unsigned catalog_collect_deferred_index(struct reg *r)
{
    struct deferred_index update;
    return deferred_index_first(r->tx, &update) ? apply_deferred_index(r, &update) : 0;
}
