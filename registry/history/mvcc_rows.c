/* An index row is a pure function of its record (rows.h), so the earlier rows of an index follow
 * from the earlier records. */
#include "registry/history/mvcc_rows.h"

#include "registry/catalog/rows.h"
#include "registry/storage/keys.h"

enum mvcc_strategy mvcc_strategy(enum table t)
{
    switch (t) {
        case T_NODES:
        case T_SERVICES:
        case T_CHECKS:
        case T_KV:
        case T_SESSIONS:
            return MVCC_RECORD;
        case T_BY_NAME:
        case T_BY_INSTANCE:
        case T_BY_SERVICE:
            return MVCC_INDEX;
        case T_SERVICE_INDEX:
            return MVCC_NAMES;
        case T_SESSION_BY_NODE:
        case T_ADDRESSES:
            return MVCC_LINK;
        case T_NODE_IDS:
        case T_QUERIES:
        case T_QUERY_NAMES:
        case T_ROUTES:
        case T_ROUTE_ERRORS:
        case T_ACL:
        case T_ACL_KEYS:
        case T_RANGE_TOMBSTONES:
        case T_META: /* mvcc_is_versioned() */
            return MVCC_PLAIN;
        case T_INDEX:
        case T_BY_STATE:
        case T_TOMBS:
        case T_TOMB_ORDER:
        case T_SESSION_BY_CHECK:
        case T_HELD:
        case T_DELAYS:
        case T_DELAY_ORDER:
        case T_EVENTS:
        case T_COORDS:
        case T_MIRRORS:
        case T_ROUTE_TOMBS:
        case T_STAGE:
        case T_DEFERRED_INDEXES:
        case T_VERSIONS:
        case T_JOURNAL:
        case TABLE_COUNT:
            return MVCC_NONE;
    }
    return MVCC_NONE;
}

bool mvcc_is_versioned(enum table t, struct slice key)
{
    return mvcc_strategy(t) != MVCC_NONE &&
           (t != T_META || slice_starts(key, SLICE_LIT("warming\0")));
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
