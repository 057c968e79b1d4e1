/* Reads and classifies the change of one record, for the change log's iterator and its index. */
#include "registry/catalog/condition.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/live.h"
#include "registry/history/changelog_private.h"
#include "registry/storage/mvcc_rows.h"

const enum table changelog_tables[] = {[REG_KIND_NODE] = T_NODES,
                                       [REG_KIND_SERVICE] = T_SERVICES,
                                       [REG_KIND_CHECK] = T_CHECKS,
                                       [REG_KIND_KV] = T_KV};

bool changelog_kind_of(enum table table, enum reg_kind *out)
{
    for (unsigned kind = REG_KIND_NODE; kind <= REG_KIND_KV; kind++) {
        if (changelog_tables[kind] == table) {
            *out = (enum reg_kind)kind;
            return true;
        }
    }
    return false;
}

struct slice changelog_first_part(struct slice key)
{
    const char *end = key.len > 0 ? memchr(key.p, '\0', key.len) : NULL;
    return end != NULL ? slice_of(key.p, (size_t)(end - key.p)) : key;
}

struct slice changelog_service_of(enum reg_kind kind, const struct reg_record *record)
{
    if (kind == REG_KIND_CHECK && record->check.service_id.len > 0) {
        return record->check.service_name;
    }
    return kind == REG_KIND_SERVICE ? record->service.name : slice_of(NULL, 0);
}

/* Decode @value as clients see it. Returns false if it is a key that a dead session deleted. */
static bool decode_record(struct tx *tx,
                          enum reg_kind kind,
                          struct slice value,
                          struct reg_record *out)
{
    stored_must(kind == REG_KIND_NODE      ? reg_node_decode(value, &out->node)
                : kind == REG_KIND_SERVICE ? reg_service_decode(value, &out->service)
                : kind == REG_KIND_CHECK   ? reg_check_decode(value, &out->check)
                                           : reg_kv_decode(value, &out->kv),
                "record");
    struct range_tombstone tombstone;
    return kind != REG_KIND_KV || dead_session_view_key(tx, &out->kv, &tombstone);
}

bool changelog_read_row(struct tx *tx,
                        struct slice key,
                        const struct tombstone_events *lazy,
                        struct reg_change *out)
{
    struct slice before;
    struct slice after;
    const enum reg_kind kind = out->kind;
    const enum table table = changelog_tables[kind];
    const bool lags = tx_lags(tx);
    tx_read_at(tx, out->index);
    tx_set_lag(tx, tombstone_events_pending(lazy, out->index));
    out->exists = live_get(tx, table, key, &after) && decode_record(tx, kind, after, &out->after);
    tx_read_at(tx, out->index - 1);
    tx_set_lag(tx, tombstone_events_pending(lazy, out->index - 1));
    const bool stored = out->exists && !tx_lags(tx)
                            ? mvcc_get_previous(tx, (struct mvcc_row){table, key}, after, &before)
                            : live_get(tx, table, key, &before);
    out->existed = stored && decode_record(tx, kind, before, &out->before);
    tx_set_lag(tx, lags);
    if (!out->existed || !out->exists) {
        return out->existed != out->exists;
    }
    if (kind != REG_KIND_KV) {
        return !slice_eq(before, after);
    }
    /* If a dead session held the key, the record already shows the release that is stored later. */
    const uint64_t modified = out->before.kv.modify_index;
    return modified != out->after.kv.modify_index ||
           (!slice_eq(before, after) && modified == mvcc_stamps(T_KV, before).modified);
}

bool changelog_is_transition(const struct reg_change *change)
{
    const struct reg_record *before = &change->before;
    const struct reg_record *after = &change->after;
    if (!change->existed || !change->exists) {
        return change->existed != change->exists;
    }
    /* The index ignores tombstones, so a new creation index is its only sign of a new record. */
    if (change->kind == REG_KIND_SERVICE) {
        return before->service.create_index != after->service.create_index ||
               !slice_ieq(before->service.name, after->service.name);
    }
    return change->kind == REG_KIND_CHECK &&
           (before->check.create_index != after->check.create_index ||
            !slice_eq(before->check.status, after->check.status) ||
            reg_state_of_check(&before->check) != reg_state_of_check(&after->check) ||
            !slice_eq(before->check.service_id, after->check.service_id) ||
            !slice_ieq(before->check.service_name, after->check.service_name));
}
