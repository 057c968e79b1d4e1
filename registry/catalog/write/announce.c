/* A resource without rows has no index row, so that the index tables do not grow without limit. */
#include "registry/catalog/write/announce.h"

#include <assert.h>

#include "registry/core/index.h"
#include "registry/gc/budget.h"
#include "registry/gc/deferred_index.h"
#include "registry/query/rows.h"

/* The three standard statuses always exist. The catalog API also accepts any other text. */
static bool announce_resource_exists(struct reg *r, const struct watch_key *key)
{
    if (key->kind == REG_W_STATE_CHECKS) {
        return reg_status_of(key->name) != REG_STATUS_OTHER || rows_any_in_state(r, key->name);
    }
    if (key->kind == REG_W_SERVICE_CHECKS) {
        return rows_any_bound_check(r, key->name);
    }
    assert(key->kind == REG_W_SERVICE);
    return rows_any_instance(r, key->name);
}

static void announce_key(struct reg *r, const struct watch_key *key)
{
    switch (key->effect) {
        case WATCH_RAISE:
            index_bump(r, key->kind, key->name);
            break;
        case WATCH_DROP:
            index_drop(r, key->kind, key->name);
            break;
        case WATCH_RAISE_OR_DROP:
            if (announce_resource_exists(r, key)) {
                index_bump(r, key->kind, key->name);
            } else {
                index_drop(r, key->kind, key->name);
            }
            break;
        case WATCH_RAISE_IF_EXISTS:
            if (announce_resource_exists(r, key)) {
                index_bump(r, key->kind, key->name);
            }
            break;
        case WATCH_SERVICES_OF_NODE:
            name_set_add(&r->changed_nodes, key->name);
            break;
        case WATCH_TOUCH:
            index_touch(r, key->kind, key->name);
            break;
        case WATCH_NOTIFY:
            index_notify(r, key->kind, key->name);
            break;
    }
}

void announce_keys(struct reg *r, const struct watch_key *keys, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        announce_key(r, &keys[i]);
    }
}

void announce_status(struct reg *r, struct slice status)
{
    const struct watch_key key = {
        .kind = REG_W_STATE_CHECKS, .effect = WATCH_RAISE_OR_DROP, .name = status};
    announce_key(r, &key);
}

/* If the node has too many services for one entry, garbage collection raises their indexes. */
static void announce_services_of(void *arg, struct slice node)
{
    struct reg *r = arg;
    const unsigned n = rows_count_services(r, node, gc_inline_count_max(r, COST_NAME_US));
    if (!gc_allows_inline(r, n, COST_NAME_US)) {
        deferred_index_add(r, node, false);
        r->all_changed = true;
        return;
    }
    struct buf names = BUF_INIT;
    rows_service_names(r, node, &names);
    for (struct rd it = rd_of(buf_slice(&names)); rd_left(&it) > 0;) {
        index_bump(r, REG_W_SERVICE, rd_bytes(&it));
    }
    buf_fini(&names);
}

void announce_changed_nodes(struct reg *r)
{
    name_set_drain(&r->changed_nodes, announce_services_of, r);
}
