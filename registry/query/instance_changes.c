/* Writes and reads the entries of instance_log.h. The tag of an instance's entry is the hash of its
 * service's key prefix, so that the entries of other services are skipped without reading a key. */
#include "registry/query/instance_changes.h"

#include "base/hash.h"
#include "base/vector.h"
#include "registry/core/reader_state.h"
#include "registry/gc/live.h"
#include "registry/query/instance_log.h"
#include "registry/query/rows.h"
#include "registry/query/scan.h"
#include "registry/storage/mvcc.h"
#include "registry/storage/record_keys.h"

/* ---- the writer ---- */

static void instance_log_add(struct reg *r,
                             enum instance_log_kind kind,
                             const struct reg_service *instance)
{
    struct key key;
    rows_name_key(&key, instance);
    const struct slice prefix = slice_of(key.p, strnlen(key.p, key.len) + 1);
    const struct recent_entry entry = {hash64(HASH64_INIT, prefix), (uint8_t)kind, key_slice(&key)};
    recent_log_add(r->recent_instances, &entry);
}

void instance_log_record(struct reg *r, const struct reg_service *instance)
{
    instance_log_add(r, INSTANCE_LOG_RECORD, instance);
}

/* The service name in a check can be outdated after its instance was renamed. */
void instance_log_check(struct reg *r, const struct reg_check *check)
{
    if (check->service_id.len == 0) {
        instance_log_node(r, check->node);
    } else {
        instance_log_state(r, check->node, check->service_id);
    }
}

void instance_log_state(struct reg *r, struct slice node, struct slice id)
{
    struct reg_service instance;
    if (rows_find_service(r, node, id, &instance)) {
        instance_log_add(r, INSTANCE_LOG_CHECK, &instance);
    }
}

void instance_log_node(struct reg *r, struct slice name)
{
    struct key key;
    const struct recent_entry entry = {.kind = INSTANCE_LOG_NODE, .key = key_set_name(&key, name)};
    recent_log_add(r->recent_instances, &entry);
}

/* ---- readers ---- */

struct selection {
    struct slice prefix;
    uint64_t tag;
    struct buf *keys;
    struct buf *nodes; /* NULL selects only the changes of instance records */
    size_t keys_left;
};

static bool selection_add(struct selection *selection, struct slice key)
{
    if (selection->keys_left == 0) {
        return false;
    }
    selection->keys_left--;
    buf_put_bytes(selection->keys, key);
    return true;
}

static bool selection_visit(void *arg, const struct recent_entry *entry)
{
    struct selection *selection = arg;
    if (entry->kind != INSTANCE_LOG_RECORD && selection->nodes == NULL) {
        return true;
    }
    if (entry->kind == INSTANCE_LOG_NODE) {
        buf_put_bytes(selection->nodes, entry->key);
        return true;
    }
    if (selection->prefix.len > 0 &&
        (entry->tag != selection->tag || !slice_starts(entry->key, selection->prefix))) {
        return true;
    }
    return selection_add(selection, entry->key);
}

static bool selection_load(struct selection *selection, struct reg *r, uint64_t position)
{
    selection->tag = hash64(HASH64_INIT, selection->prefix);
    return position != 0 &&
           recent_log_visit(r->recent_instances, position, selection_visit, selection);
}

/* Adds the instances on @node, which is a component of a key. */
static bool selection_add_node(struct selection *selection, struct tx *tx, struct slice node)
{
    struct key prefix = {.len = selection->prefix.len + node.len};
    memcpy(prefix.p, selection->prefix.p, selection->prefix.len);
    memcpy(prefix.p + selection->prefix.len, node.p, node.len);
    key_separator(&prefix);
    struct slice key;
    struct slice value;
    struct live rows = live_begin(tx, T_BY_NAME, key_slice(&prefix));
    bool more = live_seek(&rows, rows.within, &key, &value);
    while (more && selection_add(selection, key)) {
        more = live_next(&rows, &key, &value);
    }
    live_end(&rows);
    return !more;
}

bool instance_log_records(struct reg *r, struct slice prefix, uint64_t position, struct buf *keys)
{
    struct selection selection = {.prefix = prefix, .keys = keys, .keys_left = SIZE_MAX};
    return selection_load(&selection, r, position) && buf_ok(keys);
}

uint64_t reg_change_position(const struct reg_reader *rd)
{
    return tx_read_index(rd->tx) == 0 ? rd->change_position : 0;
}

bool reg_changed_instances(struct reg_reader *rd,
                           struct slice service,
                           uint64_t position,
                           size_t max,
                           struct buf *keys)
{
    struct key prefix;
    struct buf nodes = BUF_INIT;
    struct selection selection = {.prefix = key_set_prefix(&prefix, service),
                                  .keys = keys,
                                  .nodes = &nodes,
                                  .keys_left = max};
    bool complete = selection_load(&selection, rd->reg, MIN(position, reg_change_position(rd))) &&
                    buf_ok(&nodes);
    for (struct rd list = rd_of(buf_slice(&nodes)); complete && rd_left(&list) > 0;) {
        const struct slice node = rd_bytes(&list);
        complete = node.p != NULL && selection_add_node(&selection, rd->tx, node);
    }
    buf_fini(&nodes);
    return complete && buf_ok(keys);
}

struct slice reg_instance_key(const struct reg_service *instance, char room[REG_KEY_MAX])
{
    struct key key;
    rows_name_key(&key, instance);
    memcpy(room, key.p, key.len);
    return slice_of(room, key.len);
}

void reg_instances_from(struct reg_reader *rd,
                        struct reg_iter *it,
                        struct slice service,
                        struct slice key)
{
    reg_instances(rd, it, service);
    it->from = key;
}

void reg_instance_with_key(struct reg_reader *rd, struct reg_iter *it, struct slice key)
{
    scan_begin(rd, it, T_BY_NAME, key.p, key.len);
    it->only_prefix = true;
}
