/* The index of a prefix is that of its last change, of which there may be no row any more: a
 * deleted key leaves a tombstone for a while, and where many were deleted at once first its row
 * (range_tombstone.h). */
#include <string.h>

#include "registry/core/reader_state.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/live.h"
#include "registry/gc/live_index.h"
#include "registry/query/query.h"
#include "registry/query/scan.h"
#include "registry/recent_log.h"
#include "registry/storage/mvcc.h"

/* When the row of T_KV died, if it did: in @g, or with its session before. 0: it lives. */
static uint64_t death_of(struct tx *tx, struct reg_kv *e, const struct range_tombstone *g)
{
    struct range_tombstone ended;
    const uint64_t index = g != NULL ? g->index : 0;
    return !dead_session_view_key(tx, e, &ended) && (g == NULL || ended.index < index) ? ended.index
                                                                                       : index;
}

/* The index of the last deletion below @prefix among the keys whose rows are still there. @from:
 * the beginning of these. */
static uint64_t dead_index(struct reg_reader *rd, struct slice prefix, const struct key *from)
{
    struct tx *tx = rd->tx;
    uint64_t max = 0;
    struct range_tombstone g;
    struct slice k;
    struct slice v;
    const bool sessions = dead_session_any(tx);
    void *c = tx_cursor(tx, T_KV);
    bool more = tx_seek(c, key_slice(from), &k, &v);
    while (more && slice_starts(k, key_slice(from)) && reader_count_row(rd)) {
        struct reg_kv e;
        stored_must(reg_kv_decode(v, &e), "key");
        const bool below = slice_starts(e.key, prefix);
        const bool plain = below && e.session.len == 0;
        const bool any = range_tombstone_next(tx, T_KV, k, &g);
        const bool buried = any && slice_cmp(key_slice(&g.from), k) <= 0;
        const uint64_t index = death_of(tx, &e, buried ? &g : NULL);
        max = below && index > max ? index : max;
        if (buried && plain) { /* what else is in this grave did not die later */
            more = tx_seek(c, key_slice(&g.to), &k, &v);
        } else if (!buried && !sessions) { /* all that follows lives, up to the next grave */
            more = any && tx_seek(c, key_slice(&g.from), &k, &v);
        } else {
            more = tx_next(c, &k, &v);
        }
    }
    tx_cursor_free(c);
    return max;
}

void reg_kv_each_tombstone(struct reg_reader *rd,
                           void (*each)(void *arg, struct slice key, uint64_t index),
                           void *arg)
{
    struct slice row;
    struct slice value;
    void *cursor = tx_cursor(rd->tx, T_TOMBS);
    for (bool more = tx_seek(cursor, slice_of(NULL, 0), &row, &value); more;
         more = tx_next(cursor, &row, &value)) {
        struct rd tombstone = rd_of(value);
        const uint64_t index = rd_u64(&tombstone);
        each(arg, rd_bytes(&tombstone), index);
    }
    tx_cursor_free(cursor);
}

uint64_t reg_kv_gone(struct reg_reader *rd, struct slice kv_key)
{
    struct key k;
    struct slice v;
    key_kv(&k, kv_key);
    struct rd r = rd_of(tx_get(rd->tx, T_TOMBS, key_slice(&k), &v) ? v : slice_of(NULL, 0));
    const uint64_t gone = rd_left(&r) > 0 ? rd_u64(&r) : 0;
    const uint64_t dead = tx_lags(rd->tx) ? dead_index(rd, kv_key, &k) : 0;
    return dead > gone ? dead : gone;
}

uint64_t reg_prefix_gone(struct reg_reader *rd, struct slice prefix)
{
    uint64_t max = 0;
    struct reg_iter it;
    struct slice v;
    struct key k;
    key_kv(&k, slice_of(prefix.p, prefix.len > KV_PLAIN_MAX ? KV_PLAIN_MAX : prefix.len));
    scan_begin(rd, &it, T_TOMBS, k.p, k.len);
    while (scan_next(&it, &v)) {
        struct rd r = rd_of(v);
        uint64_t index = rd_u64(&r);
        struct slice full = rd_bytes(&r);
        if (index > max && slice_starts(full, prefix)) {
            max = index;
        }
    }
    reg_iter_end(&it);
    const uint64_t dead = tx_lags(rd->tx) ? dead_index(rd, prefix, &k) : 0;
    return dead > max ? dead : max;
}

enum { RECENT_WRITES_MAX = 16 }; /* that are examined for the index of a prefix */

struct recent_writes {
    struct slice prefix;
    uint64_t index_max; /* later writes are not visible to the reader */
    unsigned n;
    struct buf list; /* the index and key of each, newest first */
};

static bool recent_writes_visit(void *arg, const struct recent_entry *entry)
{
    struct recent_writes *writes = arg;
    if (entry->tag <= writes->index_max && slice_starts(entry->key, writes->prefix)) {
        buf_put_u64(&writes->list, entry->tag);
        buf_put_bytes(&writes->list, entry->key);
        writes->n++;
    }
    return writes->n < RECENT_WRITES_MAX;
}

/* Returns the index of the newest write below @prefix, or 0 if the log of recent writes has none.
 * A write counts if its key or tombstone has its index. Otherwise it was rolled back. */
static uint64_t recent_prefix_index(struct reg_reader *rd, struct slice prefix)
{
    if (tx_lags(rd->tx) || tx_read_index(rd->tx) != 0) {
        return 0;
    }
    struct recent_writes writes = {.prefix = prefix, .index_max = rd->state.index};
    (void)recent_log_visit(rd->reg->recent_keys, 0, recent_writes_visit, &writes);
    uint64_t found = 0;
    struct rd list = rd_of(buf_slice(&writes.list));
    while (buf_ok(&writes.list) && found == 0 && rd_left(&list) > 0) {
        struct reg_kv e;
        const uint64_t index = rd_u64(&list);
        const struct slice key = rd_bytes(&list);
        const uint64_t stored = reg_kv_find(rd, key, &e) ? e.modify_index : reg_kv_gone(rd, key);
        found = stored == index ? index : 0;
    }
    buf_fini(&writes.list);
    return found;
}

static uint64_t prefix_index(struct reg_reader *rd, struct slice prefix)
{
    const uint64_t recent = recent_prefix_index(rd, prefix);
    if (recent != 0) {
        return recent;
    }
    const struct acl *as = reg_read_as(rd, NULL); /* an index is the same for everybody */
    uint64_t max = reg_prefix_gone(rd, prefix);
    struct reg_iter it;
    struct reg_kv e;
    reg_kvs(rd, &it, prefix, slice_of(NULL, 0));
    while (reg_kvs_next(&it, &e)) {
        max = e.modify_index > max ? e.modify_index : max;
    }
    reg_iter_end(&it);
    (void)reg_read_as(rd, as);
    return max;
}

static uint64_t index_now(struct reg_reader *rd, enum reg_watch_kind kind, struct slice name)
{
    uint64_t index = 0;
    struct reg_kv e;
    if (kind == REG_W_KEY && reg_kv_find(rd, name, &e)) {
        return e.modify_index;
    }
    if (kind == REG_W_PREFIX && name.len > 0) {
        index = prefix_index(rd, name);
    }
    if (index == 0) {
        bool kv = kind == REG_W_KEY || kind == REG_W_PREFIX;
        index = index_get(rd->tx, &rd->state, kv ? REG_W_KVS : kind, kv ? slice_of(NULL, 0) : name);
    }
    return index == 0 ? 1 : index;
}

uint64_t reg_index(struct reg_reader *rd, enum reg_watch_kind kind, struct slice name)
{
    const uint64_t index = index_now(rd, kind, name);
    const uint64_t at = tx_read_index(rd->tx);
    return at != 0 && at < index ? at : index; /* indexes are not kept as they were */
}

/* Names of services that have an instance. */
static uint64_t count_services(struct tx *tx)
{
    struct range_tombstone g;
    struct slice k;
    struct slice v;
    uint64_t n = 0;
    if (!tx_lags(tx) || !range_tombstone_next(tx, T_SERVICES, slice_of(NULL, 0), &g)) {
        return tx_count(tx, T_SERVICE_INDEX);
    }
    void *c = tx_cursor(tx, T_SERVICE_INDEX);
    for (bool more = tx_seek(c, slice_of(NULL, 0), &k, &v); more; more = tx_next(c, &k, &v)) {
        if (k.len >= KEY_SIZE) {
            continue; /* from a forged archive: no instance can have this name */
        }
        struct key name = {.len = k.len};
        memcpy(name.p, k.p, k.len);
        key_separator(&name);
        n += live_any(tx, T_BY_NAME, key_slice(&name)) ? 1 : 0;
    }
    tx_cursor_free(c);
    return n;
}

void reg_count(struct reg_reader *rd, struct reg_counts *out)
{
    out->nodes = tx_count(rd->tx, T_NODES);
    out->services = count_services(rd->tx);
    out->instances = live_total(rd->tx, T_SERVICES);
    out->checks = live_total(rd->tx, T_CHECKS);
    out->kvs = live_total(rd->tx, T_KV);
}
