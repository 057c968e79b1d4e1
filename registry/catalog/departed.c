/* The replicated records are expiring rows without a value, by ID and address. A mark has an empty
 * address. It overrides only earlier tombstones, so it outlives them.
 *
 * No command's result depends on these rows. They are therefore not part of the state hash, and a
 * server that ran an older version for a while only lacks the records of that time. */
#include "registry/catalog/departed.h"

#include <stdatomic.h>
#include <string.h>

#include "base/hash.h"
#include "registry/catalog/catalog_private.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/write/addresses.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/log_clock.h"
#include "registry/core/state.h"
#include "registry/gc/expiring_rows.h"
#include "registry/storage/record_keys.h"

/* A mark is rewritten at most this often, because registrars repeat their registrations. */
#define MARK_REFRESH_NS ((int64_t)3600 * 1000000000)

static const struct expiring_set departed_set = {"departed", DEPARTED_MAX, DEPARTED_RETENTION_NS};
static const struct expiring_set departed_checks = {"departed-check", DEPARTED_MAX,
                                                    DEPARTED_RETENTION_NS};

/* ---- keys ---- */

static struct slice mark_key(struct key *k, struct slice id)
{
    return expiring_key(k, &departed_set, id, SLICE_LIT(""));
}

/* Returns false if @address is not an IP address. */
static bool tombstone_key(struct key *k,
                          const struct expiring_set *set,
                          struct slice id,
                          struct slice address)
{
    uint8_t ip[IP_MAX];
    struct key canonical;
    const size_t n = reg_ip_parse(address, ip);
    if (n == 0) {
        return false;
    }
    addresses_prefix(&canonical, true, ip, n);
    (void)expiring_key(k, set, id, key_slice(&canonical)); /* the caller has @k */
    return true;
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

/* ---- replicated records, and those in memory ---- */

static void departed_put(struct reg *r, struct slice key)
{
    const int64_t expires_ns = r->clock_ns + DEPARTED_RETENTION_NS;
    if (r->feature_version >= FEATURE_DEREGISTERED_IDS) {
        expiring_put(r, &departed_set, key, slice_of(NULL, 0));
    } else {
        memory_put(&r->catalog->departed, key, expires_ns);
    }
}

static bool departed_holds(struct reg *r, struct tx *tx, struct slice key)
{
    struct expiring_row unused;
    return expiring_find(tx, key, &unused) || memory_has(&r->catalog->departed, key);
}

void departed_note(struct reg *r, const struct reg_service *s)
{
    struct key tombstone;
    struct key mark;
    struct expiring_row unused;
    if (s->origin != REG_ORIGIN_CLUSTER) {
        return;
    }
    const struct slice id = shared_id_plain(s->id, s->address);
    if (tombstone_key(&tombstone, &departed_set, id, s->address) &&
        !expiring_find(r->tx, mark_key(&mark, id), &unused)) {
        departed_put(r, key_slice(&tombstone));
    }
}

/* A check with the ID "service:web" needs no tombstone, because that ID names its instance. */
static bool has_default_id(const struct reg_check *check, const struct reg_service *instance)
{
    const struct slice prefix = SLICE_LIT("service:");
    const struct slice id = shared_id_plain(check->check_id, instance->address);
    return slice_starts(id, prefix) &&
           slice_eq(slice_from(id, prefix.len), shared_id_plain(instance->id, instance->address));
}

void departed_note_check(struct reg *r, const struct reg_check *check)
{
    struct key key;
    struct reg_service instance;
    if (r->feature_version >= FEATURE_DEREGISTERED_CHECKS && check->service_id.len > 0 &&
        !reg_is_maintenance(check) &&
        rows_find_service(r, check->node, check->service_id, &instance) &&
        instance.origin == REG_ORIGIN_CLUSTER && !has_default_id(check, &instance) &&
        tombstone_key(&key, &departed_checks, shared_id_plain(check->check_id, instance.address),
                      instance.address)) {
        expiring_put(r, &departed_checks, key_slice(&key), slice_of(NULL, 0));
    }
}

void departed_note_registrar(struct reg *r, struct slice id)
{
    struct key k;
    struct expiring_row mark;
    const struct slice key = mark_key(&k, id);
    const bool recent = expiring_find(r->tx, key, &mark) &&
                        mark.expires_ns - r->clock_ns > DEPARTED_RETENTION_NS - MARK_REFRESH_NS;
    if (!recent) {
        departed_put(r, key);
    }
}

void departed_note_replaced(struct reg *r, const struct reg_service *s, bool by_registrar)
{
    struct key k;
    const struct slice id = shared_id_plain(s->id, s->address);
    if (by_registrar) { /* first, so that this registration does not override the tombstone */
        departed_put(r, mark_key(&k, id));
    }
    if (tombstone_key(&k, &departed_set, id, s->address)) {
        departed_put(r, key_slice(&k));
    }
}

void departed_expire(struct reg *r)
{
    if (r->feature_version < FEATURE_DEREGISTERED_IDS) {
        return;
    }
    if (r->catalog->departed.used &&
        !clock_is_before(r, r->catalog->departed.expires_ns, DEPARTED_RETENTION_NS)) {
        memory_clear(&r->catalog->departed);
    }
    expiring_collect(r, &departed_set, DEPARTED_EXPIRED_AT_ONCE);
    if (r->feature_version >= FEATURE_DEREGISTERED_CHECKS) {
        expiring_collect(r, &departed_checks, DEPARTED_EXPIRED_AT_ONCE);
    }
}

bool departed_has(struct reg *r, struct tx *tx, struct slice address, struct slice id)
{
    struct key k;
    struct expiring_row tombstone;
    struct expiring_row mark;
    if (!tombstone_key(&k, &departed_set, id, address) || !departed_holds(r, tx, key_slice(&k))) {
        return false;
    }
    (void)expiring_find(tx, key_slice(&k), &tombstone); /* sequence 0 if it is only in memory */
    if (expiring_find(tx, mark_key(&k, id), &mark)) {
        return tombstone.sequence > mark.sequence;
    }
    return !memory_has(&r->catalog->departed, key_slice(&k));
}

bool departed_has_check(struct tx *tx,
                        struct slice address,
                        struct slice check_id,
                        struct slice service_id)
{
    struct key k;
    struct expiring_row unused;
    return tombstone_key(&k, &departed_checks, check_id, address) &&
           expiring_find(tx, key_slice(&k), &unused) &&
           !expiring_find(tx, mark_key(&k, service_id), &unused);
}
