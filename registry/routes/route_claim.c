/* Each route record has the indexes of its claim. Snapshots omit those records, so T_INDEX has a
 * copy of each index, which takes precedence after a restore:
 *
 *     "claim", service, u64 hash of the part -> u64 index
 *
 * A service whose routes are retained has an expiring row with its name. So has one whose claims
 * were dropped, with the index of that command, because a restore must not bring them back. */
#include "registry/routes/route_claim.h"

#include "base/hash.h"
#include "registry/codec.h"
#include "registry/core/index.h"
#include "registry/gc/expiring_rows.h"
#include "registry/routes/route_merge_private.h"
#include "registry/routes/route_overlap.h"
#include "registry/routes/route_protect.h"
#include "registry/routes/routes_private.h"

#define CLAIM_RETENTION_NS ((int64_t)72 * 3600 * 1000000000)

enum {
    RETAINED_SERVICES_MAX = 16384, /* beyond it, the oldest retention ends early */
    CLAIMS_EXPIRED_AT_ONCE = 8
};

/* The set must never evict a row by itself, because the routes of that service would remain. */
static const struct expiring_set retained_services = {"route-retention", UINT64_MAX,
                                                      CLAIM_RETENTION_NS};

static const struct expiring_set unclaimed_services = {"route-unclaimed", RETAINED_SERVICES_MAX,
                                                       10 * CLAIM_RETENTION_NS};

COMMAND_CODEC(reg_unclaim,
              reg_command_unclaim,
              REG_CMD_UNCLAIM,
              BYTES(service),
              CHECK(m->service.len > 0 && m->service.len <= REG_NAME_MAX));

/* Returns the hash that identifies @part of @route, or 0 if the route lacks that part. Pinning a
 * route changes its priority over other services. */
static uint64_t claim_part_hash(const struct reg_route *route, enum claim_part part)
{
    const bool is_pinned = route->source == ROUTE_KV;
    if ((part == CLAIM_PROTECTION && route->auth != ROUTE_AUTH_REQUIRED &&
         route->plugins.len == 0) ||
        (part == CLAIM_PRIORITY && route->priority <= 0 && !is_pinned)) {
        return 0;
    }
    uint64_t hash = hash64(hash64(0, route->path), route->hosts.raw);
    /* A guard can make a route list all methods. */
    const unsigned methods = route->methods == (1 << ROUTE_VERBS) - 1 ? 0 : route->methods;
    hash = hash64_mix(hash64(hash, route_gateway_label(route)) + methods);
    hash =
        hash64_mix(hash + ((uint64_t)route->match << 16 | (uint64_t)route->disabled << 8 | part));
    if (part == CLAIM_PRIORITY) {
        hash = hash64_mix(hash + ((uint64_t)(uint32_t)route->priority << 1 | is_pinned));
    }
    return hash | 1;
}

/* Builds the key of the part @hash of @service. With 0, it is the prefix of all its parts. */
static struct slice claim_row_key(struct key *key, struct slice service, uint64_t hash)
{
    key_set_name(key, SLICE_LIT("claim"));
    key_name(key, service);
    key_separator(key);
    key->len += hash != 0 ? index_value(hash, key->p + key->len).len : 0;
    return key_slice(key);
}

static struct slice claim_retention_key(struct key *key, struct slice service)
{
    return expiring_key(key, &retained_services, service, SLICE_LIT(""));
}

static uint64_t claims_service_hash(struct slice service)
{
    struct key key;
    return hash64(HASH64_INIT, key_set_name(&key, service));
}

void route_claims_save(struct tx *tx, struct previous_routes *previous, struct name_set *services)
{
    struct slice key;
    struct slice record;
    void *cursor = tx_cursor(tx, T_ROUTES);
    for (bool more = tx_seek(cursor, slice_of(NULL, 0), &key, &record); more;
         more = tx_next(cursor, &key, &record)) {
        struct reg_route route;
        stored_must(reg_route_decode(record, &route), "route");
        const uint64_t hash = claims_service_hash(route.service);
        if (hash_map_find(&previous->offsets, hash) == NULL) {
            (void)hash_map_put(&previous->offsets, hash, previous->records.len); /* see below */
            name_set_add(services, route.service);
        }
        buf_put_bytes(&previous->records, record);
    }
    tx_cursor_free(cursor);
    stored_must(buf_ok(&previous->records) && !previous->offsets.failed ? 0 : E_NOMEM, "routes");
}

/* Returns records that start with the routes of the service. They may be in @copy. */
static struct rd claims_stored_routes(const struct merge *m, struct buf *copy)
{
    const struct previous_routes *previous = m->to->previous;
    if (previous == NULL) {
        merge_copy_routes(m, copy);
        return rd_of(buf_slice(copy));
    }
    const uint64_t *offset = hash_map_find(&previous->offsets, claims_service_hash(m->name));
    return rd_of(offset != NULL ? slice_from(buf_slice(&previous->records), *offset)
                                : SLICE_LIT(""));
}

/* Reads the stored routes of the service. It adds the published ones as candidates if the service
 * @is_empty, and their retention has not ended. */
static void claims_read_routes(struct merge *m, bool is_empty)
{
    struct key room;
    struct buf copy = BUF_INIT;
    struct expiring_row retention;
    const bool was_retained =
        expiring_find(m->to->tx, claim_retention_key(&room, m->name), &retention);
    for (struct rd records = claims_stored_routes(m, &copy); rd_left(&records) > 0;) {
        struct reg_route route;
        stored_must(reg_route_decode(rd_bytes(&records), &route), "route");
        if (!slice_ieq(route.service, m->name)) {
            break;
        }
        for (enum claim_part part = 0; part < CLAIM_PARTS; part++) {
            (void)hash_map_put(&m->claims.known, claim_part_hash(&route, part),
                               route.claim.since[part]); /* route_claims_end() checks it */
        }
        if (!is_empty || route.source == ROUTE_KV || route_is_preview(&route) ||
            (route.claim.is_retained && !was_retained)) {
            continue;
        }
        if (!m->claims.retains) {
            if (route_is_guard(&route)) {
                continue; /* it follows its route, which is pinned */
            }
            m->claims.retains = true;
            buf_add_slice(&m->spelling, route.service);
            merge_add_set(m, &(struct set){.count = 0});
        }
        route.service = slice_of(NULL, 0);
        route.is_partial = false;
        route.claim = (struct route_claim){.is_retained = false};
        merge_add_candidate(m, &route);
    }
    buf_fini(&copy);
    if (m->claims.retains && !was_retained) {
        expiring_put(m->to->r, &retained_services, claim_retention_key(&room, m->name), m->name);
    } else if (!m->claims.retains) {
        expiring_delete(m->to->r, &retained_services, claim_retention_key(&room, m->name));
    }
}

/* Reads the rows of the service in T_INDEX, except for the claims from before the index @dropped.
 */
static void claims_read_rows(struct merge *m, uint64_t dropped)
{
    struct key room;
    struct slice key;
    struct slice value;
    const struct slice prefix = claim_row_key(&room, m->name, 0);
    void *cursor = tx_cursor(m->to->tx, T_INDEX);
    for (bool more = tx_seek(cursor, prefix, &key, &value); more && slice_starts(key, prefix);
         more = tx_next(cursor, &key, &value)) {
        struct rd name = rd_of(slice_from(key, prefix.len));
        struct rd index = rd_of(value);
        const uint64_t hash = rd_u64(&name);
        const uint64_t since = rd_u64(&index);
        if (since >= dropped) {
            (void)hash_map_put(&m->claims.known, hash, since); /* it is checked later */
        }
        buf_put_u64(&m->claims.rows, hash);
    }
    tx_cursor_free(cursor);
}

void route_claims_begin(struct merge *m)
{
    const struct route_target *to = m->to;
    m->claims.is_enabled = to->r != NULL && to->r->feature_version >= FEATURE_ROUTE_CLAIMS;
    if (!m->claims.is_enabled) {
        return;
    }
    if (!to->drops_claims) {
        claims_read_routes(m, m->n_instances == 0);
    }
    struct key key;
    struct expiring_row unclaimed;
    (void)expiring_find(to->tx, expiring_key(&key, &unclaimed_services, m->name, SLICE_LIT("")),
                        &unclaimed); /* an absent row reads as 0 */
    struct rd value = rd_of(unclaimed.value);
    const uint64_t dropped = rd_u64(&value);
    claims_read_rows(m, dropped);
    /* A restored route without a row predates claims. */
    const bool is_restored = to->previous != NULL || routes_rebuild_is_pending(to->tx);
    m->claims.new_index = is_restored && dropped == 0 ? 0 : to->index;
}

void route_claims_assign(struct merge *m, struct reg_route *route)
{
    if (!m->claims.is_enabled) {
        return;
    }
    m->claims.has_closed = m->claims.has_closed || route->closure != ROUTE_NOT_CLOSED;
    route->claim.is_retained = m->claims.retains && route->source != ROUTE_KV;
    for (enum claim_part part = 0; part < CLAIM_PARTS; part++) {
        const uint64_t hash = claim_part_hash(route, part);
        const uint64_t *known = hash_map_find(&m->claims.known, hash);
        if (known == NULL && route_is_preview(route)) { /* a route for all hosts has claimed it */
            struct reg_route original = *route;
            original.hosts = (struct reg_list){{NULL, 0}};
            known = hash_map_find(&m->claims.known, claim_part_hash(&original, part));
        }
        const uint64_t index = hash == 0 ? 0 : known != NULL ? *known : m->claims.new_index;
        route->claim.since[part] = index;
        struct key key;
        struct slice stored;
        char value[sizeof index];
        if (index != 0 && hash_map_put(&m->claims.used, hash, index) &&
            (!tx_get(m->to->tx, T_INDEX, claim_row_key(&key, m->name, hash), &stored) ||
             !slice_eq(stored, index_value(index, value)))) {
            tx_put(m->to->tx, T_INDEX, key_slice(&key), index_value(index, value));
        }
    }
}

void route_claims_end(struct merge *m)
{
    struct merge_claims *claims = &m->claims;
    stored_must(claims->known.failed || claims->used.failed ? E_NOMEM : 0, "routes");
    must_have(&claims->rows);
    /* A mistyped route gets its claim back when it is corrected. */
    const bool keeps_all = claims->has_closed && !m->to->drops_claims &&
                           claims->rows.len < sizeof(uint64_t) * CLAIM_PARTS * ROUTES_STORED_MAX;
    for (struct rd rows = rd_of(buf_slice(&claims->rows)); rd_left(&rows) > 0 && !keeps_all;) {
        struct key key;
        const uint64_t hash = rd_u64(&rows);
        if (hash_map_find(&claims->used, hash) == NULL) {
            (void)tx_del(m->to->tx, T_INDEX, claim_row_key(&key, m->name, hash)); /* it was read */
        }
    }
    hash_map_fini(&claims->known);
    hash_map_fini(&claims->used);
    buf_fini(&claims->rows);
}

void route_claims_expire(struct reg *r)
{
    struct key key;
    struct slice name;
    for (unsigned n = 0;
         r->feature_version >= FEATURE_ROUTE_CLAIMS && n < CLAIMS_EXPIRED_AT_ONCE &&
         expiring_next_due(r, &retained_services, RETAINED_SERVICES_MAX, &key, &name);
         n++) {
        name_set_add(&r->routes->pending, name);
        expiring_delete(r, &retained_services, key_slice(&key));
    }
    if (r->feature_version >= FEATURE_ROUTE_CLAIMS) {
        expiring_collect(r, &unclaimed_services, CLAIMS_EXPIRED_AT_ONCE);
    }
}

static void claims_drop_service(void *arg, struct slice name)
{
    struct route_target *to = arg;
    struct key key;
    expiring_delete(to->r, &retained_services, claim_retention_key(&key, name));
    char index[sizeof to->index];
    expiring_put(to->r, &unclaimed_services,
                 expiring_key(&key, &unclaimed_services, name, SLICE_LIT("")),
                 index_value(to->index, index));
    route_merge(to, name);
}

void apply_unclaim(struct reg *r, const struct reg_unclaim *command, struct reg_result *out)
{
    if (r->feature_version < FEATURE_ROUTE_CLAIMS) {
        result_fail(out, E_UNSUPPORTED, "The upgrade has not been finalized");
        return;
    }
    struct route_target to = {.tx = r->tx,
                              .r = r,
                              .index = r->state.index,
                              .seq = r->routes->route_seq,
                              .drops_claims = true};
    struct name_set names = {.text = BUF_INIT}; /* it converts the name to lower case */
    name_set_add(&names, command->service);
    name_set_drain(&names, claims_drop_service, &to);
    buf_fini(&names.text);
    r->routes->route_seq = to.seq;
}
