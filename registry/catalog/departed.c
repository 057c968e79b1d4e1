/* The replicated records are rows of T_META, which older versions ignore:
 *
 *     "departed", ID, address         -> u64 sequence, i64 expiry  (a mark has an empty address)
 *     "departed-queue", BE u64 sequence -> the key of the record
 *     "departed-count"                -> u64 next sequence, u64 records
 *
 * The queue orders the records by the time of their last write, for expiry and eviction. A mark
 * overrides only earlier tombstones, so it outlives them.
 *
 * No command's result depends on these rows. They are therefore not part of the state hash, and a
 * server that ran an older version for a while only lacks the records of that time. */
#include "registry/catalog/departed.h"

#include <endian.h>
#include <stdatomic.h>
#include <string.h>

#include "base/hash.h"
#include "registry/catalog/addresses.h"
#include "registry/catalog/catalog_private.h"
#include "registry/catalog/owned.h"
#include "registry/state.h"

#define QUEUE_PREFIX "departed-queue\0"
/* A mark is rewritten at most this often, because registrars repeat their registrations. */
#define MARK_REFRESH_NS ((int64_t)3600 * 1000000000)

static const struct slice count_key = {"departed-count", 14};

struct record {
    uint64_t sequence;
    int64_t expires_ns;
};

struct count {
    uint64_t next_sequence;
    uint64_t records;
};

/* ---- keys ---- */

static struct slice record_key(struct key *k, struct slice id, struct slice address)
{
    key_reset(k);
    key_id(k, SLICE_LIT("departed"));
    key_id(k, id);
    key_id(k, address);
    return key_slice(k);
}

static struct slice mark_key(struct key *k, struct slice id)
{
    return record_key(k, id, SLICE_LIT(""));
}

/* Returns false if @address is not an IP address. */
static bool tombstone_key(struct key *k, struct slice id, struct slice address)
{
    uint8_t ip[IP_MAX];
    struct key canonical;
    const size_t n = ip_parse(address, ip);
    if (n == 0) {
        return false;
    }
    addresses_prefix(&canonical, true, ip, n);
    (void)record_key(k, id, key_slice(&canonical)); /* the caller has @k */
    return true;
}

static struct slice queue_key(struct key *k, uint64_t sequence)
{
    const struct slice prefix = SLICE_LIT(QUEUE_PREFIX);
    const uint64_t big_endian = htobe64(sequence);
    memcpy(k->p, prefix.p, prefix.len);
    memcpy(k->p + prefix.len, &big_endian, sizeof big_endian);
    k->len = prefix.len + sizeof big_endian;
    return key_slice(k);
}

/* ---- records in memory ---- */

/* Never returns 0, which marks a free slot. */
static uint64_t memory_hash(struct slice key)
{
    return hash64_mix(hash64(HASH64_INIT, key)) | 1;
}

static _Atomic uint64_t *memory_bucket(struct departed *d, uint64_t hash)
{
    return d->rows[(hash >> 1) % DEPARTED_ROWS];
}

static _Atomic uint64_t *bucket_find(_Atomic uint64_t *bucket, uint64_t hash)
{
    for (unsigned i = 0; i < DEPARTED_ROW; i++) {
        if (atomic_load_explicit(&bucket[i], memory_order_relaxed) == hash) {
            return &bucket[i];
        }
    }
    return NULL;
}

static bool memory_has(struct departed *d, struct slice key)
{
    const uint64_t hash = memory_hash(key);
    return bucket_find(memory_bucket(d, hash), hash) != NULL;
}

static void memory_put(struct departed *d, struct slice key, int64_t expires_ns)
{
    const uint64_t hash = memory_hash(key);
    _Atomic uint64_t *bucket = memory_bucket(d, hash);
    d->used = true;
    d->expires_ns = expires_ns;
    if (bucket_find(bucket, hash) != NULL) {
        return;
    }
    _Atomic uint64_t *slot = bucket_find(bucket, 0);
    if (slot == NULL) {
        slot = &bucket[d->next++ % DEPARTED_ROW];
    }
    atomic_store_explicit(slot, hash, memory_order_relaxed);
}

static void memory_clear(struct departed *d)
{
    for (unsigned row = 0; row < DEPARTED_ROWS; row++) {
        for (unsigned i = 0; i < DEPARTED_ROW; i++) {
            atomic_store_explicit(&d->rows[row][i], 0, memory_order_relaxed);
        }
    }
    d->used = false;
}

/* ---- replicated records ---- */

/* Reads a row of two numbers. Both are 0 if the row does not exist. */
static bool pair_get(struct tx *tx, struct slice key, uint64_t *first, uint64_t *second)
{
    struct slice value;
    *first = 0;
    *second = 0;
    if (!tx_get(tx, T_META, key, &value)) {
        return false;
    }
    struct rd in = rd_of(value);
    *first = rd_u64(&in);
    *second = rd_u64(&in);
    stored_must(rd_done(&in) ? 0 : E_CORRUPT, "deregistered ID");
    return true;
}

static void pair_put(struct tx *tx, struct slice key, uint64_t first, uint64_t second)
{
    const uint64_t value[] = {htole64(first), htole64(second)};
    tx_put(tx, T_META, key, slice_of((const char *)value, sizeof value));
}

static bool record_find(struct tx *tx, struct slice key, struct record *out)
{
    uint64_t expires_ns;
    const bool found = pair_get(tx, key, &out->sequence, &expires_ns);
    out->expires_ns = (int64_t)expires_ns;
    return found;
}

static struct count count_get(struct tx *tx)
{
    struct count c;
    (void)pair_get(tx, count_key, &c.next_sequence, &c.records); /* zeros at first */
    return c;
}

/* Finds the record that was written first, and copies its key. Returns false if there is none. */
static bool record_oldest(struct tx *tx, struct key *key, struct record *out)
{
    const struct slice prefix = SLICE_LIT(QUEUE_PREFIX);
    struct slice position;
    struct slice value;
    void *cursor = tx_cursor(tx, T_META);
    const bool found = tx_seek(cursor, prefix, &position, &value) && slice_starts(position, prefix);
    tx_cursor_free(cursor);
    if (!found) {
        return false;
    }
    stored_must(value.len <= KEY_SIZE && record_find(tx, value, out) ? 0 : E_CORRUPT,
                "queue of deregistered IDs");
    memcpy(key->p, value.p, value.len);
    key->len = value.len;
    return true;
}

/* Deletes @record, which exists at @key. */
static void record_delete(struct tx *tx, struct slice key, const struct record *record)
{
    struct key position;
    const struct count c = count_get(tx);
    (void)tx_del(tx, T_META, queue_key(&position, record->sequence));
    (void)tx_del(tx, T_META, key);
    pair_put(tx, count_key, c.next_sequence, c.records - 1);
}

/* Makes @key the newest record, and evicts the oldest if there is no space for it. */
static void record_put(struct tx *tx, struct slice key, int64_t expires_ns)
{
    struct key other;
    struct record old;
    if (record_find(tx, key, &old)) {
        record_delete(tx, key, &old);
    } else if (count_get(tx).records >= DEPARTED_MAX && record_oldest(tx, &other, &old)) {
        record_delete(tx, key_slice(&other), &old);
    }
    const struct count c = count_get(tx);
    pair_put(tx, key, c.next_sequence, (uint64_t)expires_ns);
    tx_put(tx, T_META, queue_key(&other, c.next_sequence), key);
    pair_put(tx, count_key, c.next_sequence + 1, c.records + 1);
}

/* ---- both ---- */

static void departed_put(struct reg *r, struct slice key)
{
    const int64_t expires_ns = r->clock_ns + DEPARTED_RETENTION_NS;
    if (r->rules >= FEATURE_DEREGISTERED_IDS) {
        record_put(r->tx, key, expires_ns);
    } else {
        memory_put(&r->catalog->departed, key, expires_ns);
    }
}

static bool departed_holds(struct reg *r, struct tx *tx, struct slice key)
{
    struct record unused;
    return record_find(tx, key, &unused) || memory_has(&r->catalog->departed, key);
}

void departed_note(struct reg *r, const struct reg_service *s)
{
    struct key tombstone;
    struct key mark;
    struct record unused;
    if (s->origin != REG_ORIGIN_CLUSTER) {
        return;
    }
    const struct slice id = reg_owned_said(s->id, s->address);
    if (tombstone_key(&tombstone, id, s->address) &&
        !record_find(r->tx, mark_key(&mark, id), &unused)) {
        departed_put(r, key_slice(&tombstone));
    }
}

void departed_note_registrar(struct reg *r, struct slice id)
{
    struct key k;
    struct record mark;
    const struct slice key = mark_key(&k, id);
    const bool recent = record_find(r->tx, key, &mark) &&
                        mark.expires_ns - r->clock_ns > DEPARTED_RETENTION_NS - MARK_REFRESH_NS;
    if (!recent) {
        departed_put(r, key);
    }
}

void departed_note_replaced(struct reg *r, const struct reg_service *s, bool by_registrar)
{
    struct key k;
    const struct slice id = reg_owned_said(s->id, s->address);
    if (by_registrar) { /* first, so that this registration does not override the tombstone */
        departed_put(r, mark_key(&k, id));
    }
    if (tombstone_key(&k, id, s->address)) {
        departed_put(r, key_slice(&k));
    }
}

void departed_expire(struct reg *r)
{
    struct key key;
    struct record oldest;
    if (r->rules < FEATURE_DEREGISTERED_IDS) {
        return;
    }
    if (r->catalog->departed.used &&
        !clock_is_before(r, r->catalog->departed.expires_ns, DEPARTED_RETENTION_NS)) {
        memory_clear(&r->catalog->departed);
    }
    for (unsigned i = 0; i < DEPARTED_EXPIRED_AT_ONCE; i++) {
        if (!record_oldest(r->tx, &key, &oldest) ||
            clock_is_before(r, oldest.expires_ns, DEPARTED_RETENTION_NS)) {
            return;
        }
        record_delete(r->tx, key_slice(&key), &oldest);
    }
}

bool departed_has(struct reg *r, struct tx *tx, struct slice address, struct slice id)
{
    struct key k;
    struct record tombstone;
    struct record mark;
    if (!tombstone_key(&k, id, address) || !departed_holds(r, tx, key_slice(&k))) {
        return false;
    }
    (void)record_find(tx, key_slice(&k), &tombstone); /* sequence 0 if it is only in memory */
    if (record_find(tx, mark_key(&k, id), &mark)) {
        return tombstone.sequence > mark.sequence;
    }
    return !memory_has(&r->catalog->departed, key_slice(&k));
}
