/* The replicated records are expiring rows without a value, by ID and address. A mark has an empty
 * address. It overrides only earlier tombstones, so it outlives them.
 *
 * No command's result depends on these rows. They are therefore not part of the state hash. */
#include "registry/catalog/departed.h"

#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/write/addresses.h"
#include "registry/catalog/write/rows.h"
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

/* ---- records ---- */

static void departed_put(struct reg *r, struct slice key)
{
    expiring_put(r, &departed_set, key, slice_of(NULL, 0));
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
    if (check->service_id.len > 0 && !reg_is_maintenance(check) &&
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
    expiring_collect(r, &departed_set, DEPARTED_EXPIRED_AT_ONCE);
    expiring_collect(r, &departed_checks, DEPARTED_EXPIRED_AT_ONCE);
}

bool departed_has(struct tx *tx, struct slice address, struct slice id)
{
    struct key k;
    struct expiring_row tombstone;
    struct expiring_row mark;
    return tombstone_key(&k, &departed_set, id, address) &&
           expiring_find(tx, key_slice(&k), &tombstone) &&
           (!expiring_find(tx, mark_key(&k, id), &mark) || tombstone.sequence > mark.sequence);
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
