/* Rows: T_ROUTES has the record under (service, id). The record ends with what is not content, in a
 * fixed number of bytes, so that two contents are compared as bytes. */
#include "registry/routes/route.h"

#include "base/text/json_reader.h"
#include "registry/codec.h"
#include "registry/core/reader_state.h"
#include "registry/gc/live.h"
#include "registry/query/rows.h"
#include "registry/query/scan.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_preview.h"
#include "registry/storage/mvcc.h"

enum { TAIL = 1 + 8 + 4 + 8 + 8 };

const char *const route_verbs[ROUTE_VERBS] = {"GET",   "HEAD",    "POST",    "PUT",   "DELETE",
                                              "PATCH", "OPTIONS", "CONNECT", "TRACE", "PURGE"};
const char *const route_match_names[4] = {"exact", "template", "prefix", "regex"};
const char *const route_auth_names[3] = {"none", "optional", "required"};
const char *const route_scheme_names[3] = {"http", "https", "grpc"};
const char *const route_closure_names[3] = {"no", "path", "own"};
const char *const route_source_names[ROUTE_SOURCES] = {"fabio", "traefik", "tag",  "meta",
                                                       "body",  "kv",      "meta", "base_path"};

/* A source after ROUTE_KV is stored as ROUTE_FABIO, with its distance from ROUTE_KV in these bits
 * of the flags. */
enum { SOURCE_SHIFT = 3, SOURCE_MASK = 3 };
/* With HAS_POOL, the fields of the pool follow the flags. */
enum { CLOSURE_SHIFT = 5, CLOSURE_MASK = 3, HAS_POOL = 1 << 7 };
/* With this bit in the byte of the scheme, the claim follows that byte. */
enum { HAS_CLAIM = 1 << 7 };

/* ---- records ---- */

/* TAG, TAG NUL PORT, or TAG NUL PORT NUL TLS_NAME. */
static void route_subset_pack(struct buf *b, const struct reg_route *r)
{
    const size_t tls = r->tls_name.len > 0 ? 1 + r->tls_name.len : 0;
    const size_t port = r->port.len > 0 || tls > 0 ? 1 + r->port.len : 0;
    buf_put_u32(b, (uint32_t)(r->subset.len + port + tls));
    buf_add_slice(b, r->subset);
    if (port > 0) {
        buf_add_char(b, '\0');
        buf_add_slice(b, r->port);
    }
    if (tls > 0) {
        buf_add_char(b, '\0');
        buf_add_slice(b, r->tls_name);
    }
}

/* Cut from *@rest what stands before the next NUL, or all of it. */
static struct slice take_part(struct slice *rest)
{
    const char *nul = rest->len == 0 ? NULL : memchr(rest->p, '\0', rest->len);
    const size_t n = nul == NULL ? rest->len : (size_t)(nul - rest->p);
    const struct slice part = slice_of(rest->p, n);
    *rest = nul == NULL ? slice_of(NULL, 0) : slice_of(nul + 1, rest->len - n - 1);
    return part;
}

static void route_subset_unpack(struct rd *in, struct reg_route *r)
{
    struct slice all = rd_bytes(in);
    r->subset = take_part(&all);
    r->port = take_part(&all);
    r->tls_name = all;
}

/* A source after ROUTE_KV is stored in the flags, and the source's own byte is ROUTE_FABIO. */
static void route_flags_pack(struct buf *b, const struct reg_route *r)
{
    const int late_source = r->source > ROUTE_KV ? r->source - ROUTE_KV : 0;
    buf_put_u8(b, (uint8_t)(r->websocket | r->disabled << 1 | r->verify_none << 2 |
                            late_source << SOURCE_SHIFT | r->closure << CLOSURE_SHIFT |
                            (r->pool.len > 0 ? HAS_POOL : 0)));
    if (r->pool.len > 0) {
        buf_put_bytes(b, r->pool);
        buf_put_u8(b, r->is_partial);
        buf_put_u32(b, r->import_priority);
    }
}

static void route_flags_unpack(struct rd *in, struct reg_route *r)
{
    const uint8_t flags = rd_u8(in);
    r->websocket = (flags & 1) != 0;
    r->disabled = (flags & 2) != 0;
    r->verify_none = (flags & 4) != 0;
    r->source = (uint8_t)(ROUTE_KV + (flags >> SOURCE_SHIFT & SOURCE_MASK));
    r->closure = (uint8_t)(flags >> CLOSURE_SHIFT & CLOSURE_MASK);
    const bool has_pool = (flags & HAS_POOL) != 0;
    r->pool = has_pool ? rd_bytes(in) : slice_of(NULL, 0);
    r->is_partial = has_pool && rd_u8(in) != 0;
    r->import_priority = has_pool ? rd_u32(in) : 0;
    in->failed = in->failed || r->closure > ROUTE_CLOSES_OWN || (has_pool && r->pool.len == 0);
}

static void route_scheme_pack(struct buf *b, const struct reg_route *r)
{
    bool has_claim = r->claim.is_retained || r->claim.is_waiting;
    for (unsigned i = 0; i < CLAIM_PARTS; i++) {
        has_claim = has_claim || r->claim.since[i] != 0;
    }
    buf_put_u8(b, (uint8_t)(r->scheme | (has_claim ? HAS_CLAIM : 0)));
    for (unsigned i = 0; has_claim && i < CLAIM_PARTS; i++) {
        buf_put_u64(b, r->claim.since[i]);
    }
    if (has_claim) {
        buf_put_u8(b, (uint8_t)(r->claim.is_retained | r->claim.is_waiting << 1));
    }
}

static void route_scheme_unpack(struct rd *in, struct reg_route *r)
{
    const uint8_t stored = rd_u8(in);
    const bool has_claim = (stored & HAS_CLAIM) != 0;
    r->scheme = (uint8_t)(stored & ~HAS_CLAIM);
    for (unsigned i = 0; i < CLAIM_PARTS; i++) {
        r->claim.since[i] = has_claim ? rd_u64(in) : 0;
    }
    const uint8_t flags = has_claim ? rd_u8(in) : 0;
    r->claim.is_retained = (flags & 1) != 0;
    r->claim.is_waiting = (flags & 2) != 0;
}

static void route_source_pack(struct buf *b, const uint8_t *source)
{
    buf_put_u8(b, *source > ROUTE_KV ? (uint8_t)ROUTE_FABIO : *source);
}

static void route_source_unpack(struct rd *in, uint8_t *source)
{
    const uint8_t stored = rd_u8(in);
    *source = *source > ROUTE_KV ? *source : stored;
    in->failed = in->failed || stored > ROUTE_KV || *source >= ROUTE_SOURCES;
}

CODEC(reg_route,
      E_CORRUPT,
      REJECT_TRAILING,
      VERSION(1),
      BYTES(service),
      BYTES(id),
      U16(methods),
      U8(match),
      U8(auth),
      PART(route_scheme),
      PART(route_flags),
      I32(priority),
      U32(timeout_ms),
      BYTES(path),
      BYTES(strip),
      BYTES(rewrite),
      PART(route_subset),
      LIST(hosts),
      LIST(scopes),
      LIST(labels),
      BYTES(plugins),
      FIELD(route_source, source),
      U64(revision),
      U32(instances),
      U64(create_index),
      U64(modify_index),
      CHECK(m->match <= ROUTE_REGEX && m->auth <= ROUTE_AUTH_REQUIRED && m->scheme <= ROUTE_GRPC));

bool reg_route_same_content(struct slice a, struct slice b)
{
    return a.len >= TAIL && a.len == b.len && memcmp(a.p, b.p, a.len - TAIL) == 0;
}

/* ---- order ---- */

/* Bytes of the path that a request must have as they are. */
static uint64_t literal_length(const struct reg_route *r)
{
    uint64_t n = 0;
    bool name = false;
    for (size_t i = 0; i < r->path.len; i++) {
        name = name || (r->match == ROUTE_TEMPLATE && r->path.p[i] == '{');
        n += name ? 0 : 1;
        name = name && r->path.p[i] != '}';
    }
    return n;
}

uint64_t reg_route_rank(const struct reg_route *r)
{
    uint64_t priority = (uint64_t)(ROUTE_PRIORITY_MAX - r->priority);
    uint64_t length = (uint64_t)ROUTE_PATH_MAX - literal_length(r);
    uint64_t any_host = reg_list_count(r->hosts) == 0;
    return priority << 16 | (uint64_t)r->match << 14 | length << 1 | any_host;
}

uint16_t reg_route_method(struct slice name)
{
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if (slice_is(name, route_verbs[i])) {
            return (uint16_t)(1U << i);
        }
    }
    return 0;
}

/* ---- look-ups ---- */

static bool hosts_are_valid(struct reg_list hosts)
{
    struct rd it = reg_list_iter(hosts);
    struct slice host;
    while (reg_list_next(&it, &host)) {
        if (route_check_host(host, NULL) != 0) {
            return false;
        }
    }
    return reg_list_valid(hosts) && reg_list_count(hosts) <= ROUTE_HOSTS_MAX;
}

static bool scopes_are_valid(struct reg_list scopes)
{
    struct slice scope;
    for (struct rd it = reg_list_iter(scopes); reg_list_next(&it, &scope);) {
        if (route_check_name(scope, "scope", ROUTE_ID_MAX, NULL) != 0) {
            return false;
        }
    }
    return reg_list_valid(scopes);
}

/* Checks the properties on which matching and rendering rely for their memory accesses. A past
 * version needs this, because it may come from a snapshot archive and not from route_merge.c. */
bool reg_route_is_well_formed(const struct reg_route *r)
{
    struct rj_value plugins;
    if (r->plugins.len > 0 && (!rj_parse(r->plugins, &plugins) || plugins.type != RJ_OBJECT)) {
        return false;
    }
    return route_check_path(r->path, (enum route_match)r->match, NULL) == 0 &&
           slice_starts(r->path, r->strip) &&
           (r->rewrite.len == 0 || route_check_part(r->rewrite, "rewrite", NULL) == 0) &&
           hosts_are_valid(r->hosts) && scopes_are_valid(r->scopes) && reg_list_valid(r->labels);
}

/* While rows lag there may be routes whose key, or whose last instance, lies in a grave, or went
 * with a restore. Of the past it is not known whether they did. */
static bool route_is_left(struct tx *tx, const struct reg_route *r)
{
    struct key k;
    struct reg_kv unused;
    if (!tx_lags(tx) && tx_read_index(tx) == 0) {
        return true;
    }
    if (tx_read_index(tx) != 0 && !reg_route_is_well_formed(r)) {
        return false;
    }
    if (r->source == ROUTE_KV && route_is_preview(r)) {
        return true; /* the other routes of its preview stay until the next merge too */
    }
    if (r->source != ROUTE_KV && feature_version_stored(tx) >= FEATURE_ROUTE_CLAIMS) {
        return true; /* it outlives its last instance */
    }
    if (r->source != ROUTE_KV) {
        key_reset(&k);
        key_name(&k, r->service);
        key_separator(&k);
        return live_any(tx, T_BY_NAME, key_slice(&k));
    }
    struct buf key = BUF_INIT;
    buf_add_str(&key, "routes/");
    for (size_t i = 0; i < r->service.len; i++) {
        buf_add_char(&key, slice_lower(r->service.p[i]));
    }
    buf_add_char(&key, '/');
    buf_add_slice(&key, r->id);
    bool left = !buf_ok(&key) || kv_get_entry(tx, buf_slice(&key), &unused);
    /* The further routes of a key have the suffix ".2" and so on. A closed route can have any ID.
     */
    const char *suffix = memrchr(r->id.p, '.', r->id.len);
    if (!left && suffix != NULL) {
        key.len -= (size_t)(r->id.p + r->id.len - suffix);
        left = r->closure != ROUTE_NOT_CLOSED || kv_get_entry(tx, buf_slice(&key), &unused);
    }
    buf_fini(&key);
    return left;
}

bool reg_route_find(struct reg_reader *rd,
                    struct slice service,
                    struct slice id,
                    struct reg_route *out)
{
    struct key k;
    struct slice v;
    key_reset(&k);
    key_name(&k, service);
    key_id(&k, id);
    if (!tx_get(rd->tx, T_ROUTES, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_route_decode(v, out), "route");
    return route_is_left(rd->tx, out);
}

void reg_routes(struct reg_reader *rd, struct reg_iter *it, struct slice service)
{
    struct key k;
    key_reset(&k);
    if (service.len > 0) {
        key_name(&k, service);
        key_separator(&k);
    }
    scan_begin(rd, it, T_ROUTES, k.p, k.len);
}

bool reg_routes_next(struct reg_iter *it, struct reg_route *out)
{
    struct slice v;
    while (scan_next(it, &v)) {
        stored_must(reg_route_decode(v, out), "route");
        if (route_is_left(it->rd->tx, out) && shows(it->rd, ACL_SERVICE, out->service)) {
            return true;
        }
    }
    return false;
}

void reg_route_errors(struct reg_reader *rd, struct reg_iter *it)
{
    scan_begin(rd, it, T_ROUTE_ERRORS, NULL, 0);
}

int reg_route_error_decode(struct slice s, struct reg_route_error *out)
{
    struct rd rd = rd_of(s);
    out->service = rd_bytes(&rd);
    out->where = rd_bytes(&rd);
    out->text = rd_bytes(&rd);
    return rd_done(&rd) ? 0 : E_CORRUPT;
}

bool reg_route_errors_next(struct reg_iter *it, struct reg_route_error *out)
{
    struct slice v;
    while (scan_next(it, &v)) {
        stored_must(reg_route_error_decode(v, out), "error of a route");
        if (shows(it->rd, ACL_SERVICE, out->service)) {
            return true;
        }
    }
    return false;
}

void reg_routes_gone(struct reg_reader *rd, struct reg_iter *it)
{
    scan_begin(rd, it, T_ROUTE_TOMBS, NULL, 0);
}

bool reg_routes_gone_next(struct reg_iter *it, struct reg_route_gone *out)
{
    struct slice v;
    while (scan_next(it, &v)) {
        struct rd rd = rd_of(v);
        out->index = rd_u64(&rd);
        out->service = rd_bytes(&rd);
        out->id = rd_bytes(&rd);
        stored_must(rd_done(&rd) ? 0 : E_CORRUPT, "tombstone of a route");
        /* Without a service: it tells what was forgotten. */
        if (out->service.len == 0 || shows(it->rd, ACL_SERVICE, out->service)) {
            return true;
        }
    }
    return false;
}

uint64_t reg_routes_forgotten(struct reg_reader *rd)
{
    struct reg_iter it;
    struct reg_route_gone first;
    reg_routes_gone(rd, &it);
    uint64_t index = reg_routes_gone_next(&it, &first) && first.service.len == 0 ? first.index : 0;
    reg_iter_end(&it);
    return index;
}
