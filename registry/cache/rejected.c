/* Each rejected entry has a row in T_META: "rejected", kind, ID -> the servers' record. */
#include "registry/cache/rejected.h"

#include "registry/cache/cache_private.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/query/instance_log.h"

static struct slice rejected_key(struct key *key, bool is_service, struct slice id)
{
    key_set_name(key, SLICE_LIT("rejected"));
    key_id(key, slice_str(is_service ? "s" : "c"));
    key_id(key, id);
    return key_slice(key);
}

/* Announces that the lookups of the local instance @id have changed. */
static void rejected_announce(struct reg *r, struct slice id)
{
    struct buf copy = BUF_INIT;
    struct reg_service service;
    if (rows_keep_service(r, buf_slice(&r->cache->node), id, &copy, &service)) {
        instance_log_record(r, &service);
        index_touch(r, REG_W_INSTANCES, slice_of(NULL, 0));
        cache_on_local_change(r, REG_W_SERVICE, service.name);
        cache_on_local_change(r, REG_W_SERVICE_CHECKS, service.name);
    }
    buf_fini(&copy);
}

static bool rejected_list_id(void *ids, const struct reg_service *service)
{
    buf_put_bytes(ids, service->id);
    return true;
}

void reg_cache_set_rejected(struct reg *r,
                            bool is_service,
                            struct slice id,
                            const struct slice *accepted)
{
    const struct slice node = buf_slice(&r->cache->node);
    struct key key;
    struct buf ids = BUF_INIT; /* of the affected instances */
    struct reg_check check;
    cache_begin(r);
    if (accepted == NULL) {
        (void)tx_del(r->tx, T_META, rejected_key(&key, is_service, id)); /* there may be none */
    } else if (cache_space_reserve(r, accepted->len, CACHE_SPACE_LOCAL)) {
        tx_put(r->tx, T_META, rejected_key(&key, is_service, id),
               accepted->len > 0 ? *accepted : SLICE_LIT(""));
    }
    if (is_service) {
        buf_put_bytes(&ids, id);
    } else if (!rows_find_check(r, node, id, &check)) {
        return;
    } else if (check.service_id.len > 0) {
        buf_put_bytes(&ids, check.service_id);
    } else {
        rows_each_service(r, node, SLICE_LIT(""), rejected_list_id, &ids);
    }
    stored_must(buf_ok(&ids) ? 0 : E_NOMEM, "IDs of local instances");
    for (struct rd in = rd_of(buf_slice(&ids)); rd_left(&in) > 0;) {
        rejected_announce(r, rd_bytes(&in));
    }
    buf_fini(&ids);
}

void reg_cache_clear_rejected(struct reg *r)
{
    struct key room;
    key_set_name(&room, SLICE_LIT("rejected"));
    const struct slice prefix = key_slice(&room);
    cache_begin(r);
    for (bool found = true; found;) {
        char copy[KEY_SIZE];
        struct slice key;
        struct slice record;
        void *cursor = tx_cursor(r->tx, T_META);
        found = tx_seek(cursor, prefix, &key, &record) && slice_starts(key, prefix);
        tx_cursor_free(cursor);
        found = found && tx_del(r->tx, T_META, slice_of(memcpy(copy, key.p, key.len), key.len));
    }
}

bool cache_lookup_instance(struct reg_reader *rd, struct reg_service *service)
{
    struct slice record;
    struct reg_service accepted;
    struct key key;
    if (!reg_origin_is_agent(service->origin) || !cache_is_local_node(rd->reg, service->node) ||
        !tx_get(rd->tx, T_META, rejected_key(&key, true, service->id), &record)) {
        return true;
    }
    if (reg_service_decode(record, &accepted) != 0 || !slice_ieq(accepted.name, service->name)) {
        return false;
    }
    accepted.node = service->node;
    accepted.create_index = service->create_index;
    accepted.modify_index = service->modify_index;
    *service = accepted;
    return true;
}

bool cache_lookup_check(struct reg_reader *rd, const struct reg_check *check)
{
    struct reg_service service = {.node = check->node,
                                  .id = check->service_id,
                                  .name = check->service_name,
                                  .origin = check->origin};
    struct slice record;
    struct key key;
    if (!cache_is_local_node(rd->reg, check->node)) {
        return true;
    }
    if (!reg_origin_is_agent(check->origin)) {
        /* Lookups omit a retained check together with its instance. */
        return !tx_get(rd->tx, T_META, rejected_key(&key, true, check->service_id), &record) ||
               record.len > 0;
    }
    const bool is_unpublished =
        tx_get(rd->tx, T_META, rejected_key(&key, false, check->check_id), &record) &&
        record.len == 0;
    return !is_unpublished && cache_lookup_instance(rd, &service);
}
