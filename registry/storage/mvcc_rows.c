/* An index row is a pure function of its record (rows.h), so the earlier rows of an index follow
 * from the earlier records. */
#include "registry/storage/mvcc_rows.h"

#include <assert.h>

#include "registry/storage/keys.h"
#include "registry/storage/record_keys.h"
#include "registry/storage/stored.h"

static_assert(TABLE_COUNT == 36, "decide whether the new table is versioned");
static const enum mvcc_strategy strategies[TABLE_COUNT] = {[T_NODES] = MVCC_RECORD,
                                                           [T_SERVICES] = MVCC_RECORD,
                                                           [T_CHECKS] = MVCC_RECORD,
                                                           [T_KV] = MVCC_RECORD,
                                                           [T_SESSIONS] = MVCC_RECORD,
                                                           [T_BY_NAME] = MVCC_INDEX,
                                                           [T_BY_INSTANCE] = MVCC_INDEX,
                                                           [T_BY_SERVICE] = MVCC_INDEX,
                                                           [T_SERVICE_INDEX] = MVCC_NAMES,
                                                           [T_SESSION_BY_NODE] = MVCC_LINK,
                                                           [T_ADDRESSES] = MVCC_LINK,
                                                           [T_NODE_IDS] = MVCC_PLAIN,
                                                           [T_QUERIES] = MVCC_PLAIN,
                                                           [T_QUERY_NAMES] = MVCC_PLAIN,
                                                           [T_ROUTES] = MVCC_PLAIN,
                                                           [T_ROUTE_ERRORS] = MVCC_PLAIN,
                                                           [T_ACL] = MVCC_PLAIN,
                                                           [T_ACL_KEYS] = MVCC_PLAIN,
                                                           [T_RANGE_TOMBSTONES] = MVCC_PLAIN,
                                                           [T_META] = MVCC_PLAIN};

enum mvcc_strategy mvcc_strategy(enum table t)
{
    return t < TABLE_COUNT ? strategies[t] : MVCC_NONE;
}

bool mvcc_is_versioned(enum table t, struct slice key)
{
    return mvcc_strategy(t) != MVCC_NONE &&
           (t != T_META || slice_starts(key, SLICE_LIT("warming\0")) ||
            slice_starts(key, SLICE_LIT("admitted\0")));
}

struct mvcc_stamps mvcc_stamps(enum table t, struct slice value)
{
    struct reg_kv kv;
    if (t == T_KV) {
        stored_must(reg_kv_decode(value, &kv), "key");
        return (struct mvcc_stamps){kv.create_index, kv.modify_index};
    }
    if (t == T_SERVICES) {
        struct reg_service s;
        stored_must(reg_service_decode(value, &s), "service");
        return (struct mvcc_stamps){s.create_index, s.modify_index};
    }
    /* The other records end with their stamps. In a check, reg_check.since can follow them. */
    const size_t suffix = t == T_CHECKS && value.len > 0 && value.p[0] > 1 ? 4 + REG_SINCE_SIZE : 0;
    stored_must(value.len > 16 + suffix ? 0 : E_CORRUPT, "record");
    struct rd in = rd_of(slice_of(value.p + value.len - suffix - 16, 16));
    const uint64_t created = rd_u64(&in);
    return (struct mvcc_stamps){created, rd_u64(&in)};
}

enum table mvcc_records_of(enum table index, struct slice key)
{
    switch (index) {
        case T_BY_NAME:
            return T_SERVICES;
        case T_SESSION_BY_NODE:
            return T_SESSIONS;
        case T_ADDRESSES:
            return key.p[0] == 'n' ? T_NODES : T_SERVICES; /* addresses.c */
        default:
            return T_CHECKS;
    }
}

bool mvcc_index_has(enum table index, struct slice key, struct slice record)
{
    struct key k;
    if (index == T_BY_NAME) {
        struct reg_service s;
        stored_must(reg_service_decode(record, &s), "service");
        rows_name_key(&k, &s);
    } else {
        struct reg_check c;
        stored_must(reg_check_decode(record, &c), "check");
        if (index == T_BY_INSTANCE) {
            rows_instance_key(&k, &c);
        } else if (!rows_service_key(&k, &c)) {
            return false;
        }
    }
    return slice_eq(key_slice(&k), key);
}
