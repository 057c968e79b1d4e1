/* Chooses among the versions of a route that the instances of a service publish.
 *
 * The first candidate with an ID wins, with these exceptions. A version
 * waits until one of its instances passes. A stricter version of the same path wins. A protected
 * version that matches other requests stays under an ID of its own. Checks are read only if
 * versions differ, or if a new route could fail requests. */
#include <limits.h>
#include <stdio.h>

#include "base/hash.h"
#include "base/vector.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_health.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_merge_private.h"
#include "registry/routes/route_metadata.h"

static struct slice candidate_record(const struct merge *m, const struct candidate *c)
{
    return slice_of(m->text.p + c->at, c->len);
}

/* Returns the stored route @id, encoded as its candidate would be, or an empty slice. */
static struct slice stored_as_candidate(struct merge *m, struct slice id)
{
    struct key key;
    struct slice record;
    struct reg_route route;
    key_reset(&key);
    key_name(&key, m->name);
    key_id(&key, id);
    buf_reset(&m->scratch);
    if (m->mode != MERGE_PREVIEW && tx_get(m->to->tx, T_ROUTES, key_slice(&key), &record)) {
        stored_must(reg_route_decode(record, &route), "route");
        route.service = slice_of(NULL, 0);
        route.is_partial = false;
        route.claim = (struct route_claim){.is_retained = false};
        reg_route_encode(&m->scratch, &route);
        must_have(&m->scratch);
    }
    return buf_slice(&m->scratch);
}

bool merge_is_stored(struct merge *m, struct slice id)
{
    return stored_as_candidate(m, id).len > 0;
}

static const struct hash_map *passing_sets(struct merge *m)
{
    if (!m->knows_passing) {
        route_find_passing(m->to, m->name, &m->passing);
        m->knows_passing = true;
    }
    return &m->passing;
}

/* Returns the first of the @n candidates that is in use or has a passing instance, or NULL. */
static const struct candidate *first_working(struct merge *m, const struct candidate *c, size_t n)
{
    const struct slice stored = stored_as_candidate(m, candidate_id(m, c));
    for (size_t i = 0; i < n; i++) {
        if (reg_route_same_content(candidate_record(m, &c[i]), stored) ||
            hash_map_find(passing_sets(m), sets_of(m)[c[i].set].hash) != NULL) {
            return &c[i];
        }
    }
    return NULL;
}

static unsigned strictness(const struct reg_route *route)
{
    if (route->auth != ROUTE_AUTH_REQUIRED || route->disabled) {
        return 0;
    }
    return route->closure != ROUTE_NOT_CLOSED ? UINT_MAX : 1 + reg_list_count(route->scopes);
}

/* Returns the winner of @n candidates with one ID. Health is read only if they differ. */
static const struct candidate *choose_winner(struct merge *m, const struct candidate *c, size_t n)
{
    bool differ = false;
    for (size_t i = 1; i < n && !differ; i++) {
        differ = !reg_route_same_content(candidate_record(m, c), candidate_record(m, &c[i]));
    }
    if (!differ || c->source == ROUTE_KV || m->to->r == NULL) {
        return c;
    }
    const struct candidate *working = first_working(m, c, n);
    const struct candidate *winner = working != NULL ? working : c;
    /* The restart of an old instance must not remove the protection that a new one has added. */
    struct reg_route best;
    stored_must(reg_route_decode(candidate_record(m, winner), &best), "route");
    for (const struct candidate *other = winner + 1; other < c + n; other++) {
        struct reg_route route;
        stored_must(reg_route_decode(candidate_record(m, other), &route), "route");
        if (route.revision == best.revision && route.match == best.match &&
            slice_eq(route.path, best.path) && strictness(&route) > strictness(&best) &&
            (working == NULL || first_working(m, other, 1) != NULL)) {
            winner = other;
            best = route;
        }
    }
    return winner;
}

/* If instances disagree about the pool, the route uses all instances. Otherwise one new instance
 * would get all requests. */
static bool all_have_pool(const struct merge *m,
                          const struct candidate *c,
                          size_t n,
                          struct slice pool)
{
    struct reg_route route = {.pool = pool};
    for (size_t i = 0; i < n && slice_eq(route.pool, pool); i++) {
        stored_must(reg_route_decode(candidate_record(m, &c[i]), &route), "route");
    }
    return slice_eq(route.pool, pool);
}

static bool has_candidate(const struct merge *m, struct slice id)
{
    const struct candidate *c = (const struct candidate *)(const void *)m->candidates.p;
    size_t low = 0;
    size_t high = m->candidates.len / sizeof *c;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        const int order = slice_cmp(candidate_id(m, &c[middle]), id);
        if (order == 0) {
            return true;
        }
        low = order < 0 ? middle + 1 : low;
        high = order > 0 ? middle : high;
    }
    return false;
}

static size_t count_ids(const struct merge *m)
{
    const struct candidate *c = (const struct candidate *)(const void *)m->candidates.p;
    size_t n_ids = 0;
    for (size_t i = 0; i < m->candidates.len / sizeof *c; i++) {
        n_ids += i == 0 || !slice_eq(candidate_id(m, &c[i]), candidate_id(m, &c[i - 1]));
    }
    return n_ids;
}

/* Returns true if a new @route waits for a passing instance, because it would fail requests that
 * other instances serve. That holds for an open route to only some instances, and for a closed
 * route in place of a working one. */
static bool must_wait(struct merge *m,
                      const struct candidate *c,
                      size_t n,
                      const struct reg_route *route)
{
    if (m->to->r == NULL || m->mode == MERGE_PREVIEW) {
        return false;
    }
    const bool disrupts =
        route->closure != ROUTE_NOT_CLOSED
            ? has_candidate(m, route_rejected_id(route)) &&
                  merge_is_stored(m, route_rejected_id(route))
            : route->auth != ROUTE_AUTH_REQUIRED && (route->is_partial || route->subset.len > 0);
    return disrupts && !merge_is_stored(m, route->id) && first_working(m, c, n) == NULL &&
           passing_sets(m)->len > 0;
}

void merge_add_remark(struct merge *m, struct slice id, uint8_t source, const char *text)
{
    char where[WHERE_MAX];
    const char *origin = source == ROUTE_FABIO     ? ", " ROUTE_WHERE_FABIO
                         : source == ROUTE_TRAEFIK ? ", " ROUTE_WHERE_TRAEFIK
                         : source > ROUTE_KV       ? ", " ROUTE_WHERE_METADATA
                                                   : "";
    (void)snprintf(where, sizeof where, "route %.*s%s", SLICE_ARGS(id), origin);
    merge_add_error(m, where, text);
}

/* Reports an ID that one instance gives to different routes among the @n candidates. Sources
 * override each other on purpose, and the IDs of imports are not the user's choice. */
static void report_repeated_id(struct merge *m, const struct candidate *c, size_t n)
{
    for (size_t i = 1; i < n; i++) {
        const bool is_native = c[i].source > ROUTE_TRAEFIK && c[i].source < ROUTE_KV;
        if (is_native && c[i].set == c[i - 1].set && c[i].source == c[i - 1].source &&
            !reg_route_same_content(candidate_record(m, &c[i]), candidate_record(m, &c[i - 1]))) {
            merge_add_remark(m, candidate_id(m, c), c[i].source,
                             "an instance publishes different routes with this ID, so some may not "
                             "be served; give each its own ID");
            return;
        }
    }
}

bool merge_choose(struct merge *m, const struct candidate *c, size_t n, struct reg_route *out)
{
    const struct set *sets = sets_of(m);
    const struct candidate *winner = choose_winner(m, c, n);
    stored_must(reg_route_decode(candidate_record(m, winner), out), "route");
    out->service = m->spelling.len > 0 ? buf_slice(&m->spelling) : m->name;
    out->instances = 0;
    for (size_t i = 0; i < n; i++) {
        bool again = i > 0 && c[i].set == c[i - 1].set;
        out->instances += again ? 0 : sets[c[i].set].count;
    }
    out->create_index = out->modify_index = m->to->index;
    if (out->source == ROUTE_KV) {
        out->create_index = sets[winner->set].created;
        out->modify_index = sets[winner->set].index;
        return true;
    }
    out->is_partial =
        out->pool.len > 0 && out->instances < m->n_instances && all_have_pool(m, c, n, out->pool);
    report_repeated_id(m, c, n);
    const bool waits = must_wait(m, c, n, out);
    if (waits || (winner != c && first_working(m, c, 1) == NULL)) {
        merge_add_remark(
            m, candidate_id(m, c), c->source,
            "the newest version takes effect when one of its instances passes its checks");
    }
    return !waits;
}

static uint64_t match_hash(const struct reg_route *route)
{
    const uint64_t hash =
        hash64(hash64(hash64(0, route->path), route->hosts.raw), route->labels.raw);
    return hash64_mix(hash + route->methods) + route->match;
}

/* Returns true if @winner matches and protects all requests of @version. */
static bool protects_version(const struct reg_route *winner, const struct reg_route *version)
{
    struct reg_route same_path = *version;
    if (winner->match == ROUTE_PREFIX && version->match != ROUTE_REGEX &&
        slice_starts(version->path, winner->path) && strictness(winner) >= strictness(version)) {
        same_path.match = winner->match;
        same_path.path = winner->path;
    }
    return match_hash(&same_path) == match_hash(winner);
}

/* Adds @route, the content of the candidate at @position, under an ID of its own. A version that
 * has never passed is not added. Returns true if it was. */
static bool keep_version(struct merge *m, size_t position, struct reg_route *route)
{
    const struct candidate *c = (const struct candidate *)(const void *)m->candidates.p + position;
    char id[ROUTE_ID_MAX];
    (void)snprintf(id, sizeof id, "%.*s.%016llx", (int)MIN(route->id.len, sizeof id - 18),
                   route->id.p, (unsigned long long)match_hash(route));
    if (m->to->r != NULL && !merge_is_stored(m, slice_str(id)) && first_working(m, c, 1) == NULL) {
        return false;
    }
    struct reg_route kept = *route;
    kept.id = slice_str(id);
    merge_add_candidate_of_set(m, &kept, c->set);
    must_have(&m->text);
    must_have(&m->candidates);
    return true;
}

/* Adding a candidate moves the text of the others, so this decodes a copy in @record. */
static struct reg_route copy_candidate(const struct merge *m,
                                       const struct candidate *c,
                                       struct buf *record)
{
    struct reg_route route;
    buf_reset(record);
    buf_add_slice(record, candidate_record(m, c));
    must_have(record);
    stored_must(reg_route_decode(buf_slice(record), &route), "route");
    return route;
}

/* Keeps the protected versions among the @n candidates at the position @first that the winner does
 * not cover, because their instances still serve those requests. It adds at most *@room. */
static void keep_protected_versions_of(struct merge *m, size_t first, size_t n, size_t *room)
{
    struct buf winner_record = BUF_INIT;
    struct buf record = BUF_INIT;
    const struct candidate *c = (const struct candidate *)(const void *)m->candidates.p + first;
    const struct reg_route winner = copy_candidate(m, choose_winner(m, c, n), &winner_record);
    for (size_t i = first; i < first + n && *room > 0 && winner.source != ROUTE_KV; i++) {
        c = (const struct candidate *)(const void *)m->candidates.p + i;
        struct reg_route route = copy_candidate(m, c, &record);
        if (strictness(&route) > 0 && !protects_version(&winner, &route)) {
            route.priority = MAX(route.priority, winner.priority);
            *room -= keep_version(m, i, &route) ? 1 : 0;
        }
    }
    buf_fini(&winner_record);
    buf_fini(&record);
}

/* These versions never displace a current route. */
static void keep_protected_versions(struct merge *m)
{
    const size_t n = m->candidates.len / sizeof(struct candidate);
    if (!m->has_protected) {
        return;
    }
    size_t room = ROUTES_PER_SERVICE_MAX - MIN(count_ids(m), (size_t)ROUTES_PER_SERVICE_MAX);
    const bool had_room = room > 0;
    for (size_t first = 0, end = 0; first < n; first = end) {
        const struct candidate *c = (const struct candidate *)(const void *)m->candidates.p;
        while (end < n && slice_eq(candidate_id(m, &c[first]), candidate_id(m, &c[end]))) {
            end++;
        }
        if (end - first > 1) {
            keep_protected_versions_of(m, first, end - first, &room);
        }
    }
    if (had_room && room == 0) {
        merge_add_error(
            m, "all instances",
            "the limit of 1000 routes is reached, so the previous path of a moved route may "
            "not be protected");
    }
    if (m->candidates.len / sizeof(struct candidate) > n) {
        merge_sort_candidates(m);
    }
}

struct reg_route merge_limit_route(const struct merge *m)
{
    return (struct reg_route){.id = SLICE_LIT("+limit.closed"),
                              .match = ROUTE_PREFIX,
                              .auth = ROUTE_AUTH_REQUIRED,
                              .disabled = true,
                              .path = SLICE_LIT("/"),
                              .closure = ROUTE_CLOSES_OWN,
                              .source = m->protected_source};
}

/* The routes beyond the limit can be protected ones, so the open routes of the service are closed.
 * The ID of that closed route sorts first, which keeps it within the limit. */
static void close_if_too_many(struct merge *m)
{
    if (!m->has_protected || (count_ids(m) <= ROUTES_PER_SERVICE_MAX && !m->has_too_many)) {
        return;
    }
    merge_add_set(m, &(struct set){.count = m->n_instances});
    const struct reg_route closed = merge_limit_route(m);
    merge_add_candidate(m, &closed);
    merge_sort_candidates(m);
}

void merge_add_protection(struct merge *m)
{
    keep_protected_versions(m);
    close_if_too_many(m);
}
