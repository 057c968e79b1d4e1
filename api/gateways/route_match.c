/* The key of a rule is the fixed part of its path, or the whole path if that is exact. A lookup
 * tries each start of the request's path that ends in "/", and returns the earliest match.
 *
 *     /v1/orders/{id}   has the key      /v1/orders/
 *     /v1/orders/7      tries the keys   /  /v1/  /v1/orders/  and the exact /v1/orders/7 */
#include "api/gateways/route_match.h"

#include "api/gateways/route_regex.h"
#include "base/hash.h"
#include "registry/routes/route_strictness.h"

enum { EXACT_MARK = 0xff }; /* ends the key of an exact path; no path has this byte */

struct route_index_entry {
    uint64_t hash; /* of the key */
    unsigned next; /* 1 + the next entry of the bucket, which is a later rule; or 0 */
};

size_t route_fixed_part(const struct reg_route *route)
{
    static const char variable[] = "()[]|*+?.\\";
    size_t n = route->path.len;
    for (size_t i = 0; route->match == ROUTE_REGEX && i < n; i++) {
        if (strchr(variable, route->path.p[i]) != NULL) {
            n = strchr("*+?", route->path.p[i]) != NULL ? i - 1 : i;
        }
    }
    const char *brace = route->match == ROUTE_TEMPLATE ? memchr(route->path.p, '{', n) : NULL;
    n = brace != NULL ? (size_t)(brace - route->path.p) : n;
    while (n > 0 && route->path.p[n - 1] != '/') {
        n--;
    }
    return n;
}

/* "{name}" matches a segment that is not empty. */
static bool template_matches(struct slice t, struct slice path)
{
    size_t i = 0;
    size_t k = 0;
    while (i < t.len) {
        if (t.p[i] != '{') {
            if (k == path.len || path.p[k] != t.p[i]) {
                return false;
            }
            i++;
            k++;
            continue;
        }
        size_t from = k;
        while (k < path.len && path.p[k] != '/') {
            k++;
        }
        if (k == from) {
            return false;
        }
        i += (size_t)((const char *)memchr(t.p + i, '}', t.len - i) - (t.p + i)) + 1;
    }
    return k == path.len;
}

bool route_takes_path(const struct reg_route *route, struct slice path, uint32_t *steps)
{
    switch ((enum route_match)route->match) {
        case ROUTE_EXACT:
            return slice_eq(route->path, path);
        case ROUTE_TEMPLATE:
            return template_matches(route->path, path);
        case ROUTE_PREFIX:
            return slice_starts(path, route->path);
        case ROUTE_REGEX:
            return route_regex_takes(route->path, path, steps);
    }
    return false;
}

bool route_takes_host(const struct reg_route *route, struct slice host)
{
    struct rd it = reg_list_iter(route->hosts);
    struct slice h;
    bool any = true;
    while (reg_list_next(&it, &h)) {
        any = false;
        if (route_host_covers(h, host)) {
            return true;
        }
    }
    return any;
}

static uint64_t index_key_hash(const struct reg_route *route)
{
    const bool is_exact = route->match == ROUTE_EXACT;
    const size_t len = is_exact ? route->path.len : route_fixed_part(route);
    uint64_t hash = HASH64_INIT;
    for (size_t i = 0; i < len; i++) {
        hash = hash64_step(hash, (unsigned char)route->path.p[i]);
    }
    return hash64_mix(is_exact ? hash64_step(hash, EXACT_MARK) : hash);
}

bool route_index_build(struct route_index *index, const struct route_rule *rules, unsigned n)
{
    *index = (struct route_index){.rules = rules, .n_rules = n, .n_buckets = 16};
    while (index->n_buckets < n) {
        index->n_buckets *= 2;
    }
    index->entries = calloc((size_t)n + 1, sizeof *index->entries);
    index->buckets = calloc(index->n_buckets, sizeof *index->buckets);
    if (index->entries == NULL || index->buckets == NULL) {
        return false;
    }
    for (unsigned i = n; i-- > 0;) { /* backwards, so that each chain is in matching order */
        const uint64_t hash = index_key_hash(rules[i].route);
        unsigned *bucket = &index->buckets[hash & (index->n_buckets - 1)];
        index->entries[i] = (struct route_index_entry){hash, *bucket};
        *bucket = i + 1;
    }
    return true;
}

void route_index_fini(struct route_index *index)
{
    free(index->entries);
    free(index->buckets);
}

static bool rule_matches(const struct route_rule *rule, const struct route_request *request)
{
    const struct reg_route *route = rule->route;
    return (!rule->needs_encoded_slash || request->has_encoded_slash) &&
           (route->methods == 0 || (route->methods & request->method) != 0) &&
           route_takes_host(route, request->host) &&
           route_takes_path(route, request->path, request->steps);
}

/* Returns the first matching rule with the key @hash if it precedes @best, and otherwise @best. */
static unsigned index_search(const struct route_index *index,
                             uint64_t hash,
                             const struct route_request *request,
                             unsigned best)
{
    hash = hash64_mix(hash);
    for (unsigned i = index->buckets[hash & (index->n_buckets - 1)]; i != 0 && i - 1 < best;
         i = index->entries[i - 1].next) {
        if (index->entries[i - 1].hash == hash && rule_matches(&index->rules[i - 1], request)) {
            return i - 1;
        }
    }
    return best;
}

const struct route_rule *route_index_find(const struct route_index *index,
                                          const struct route_request *request)
{
    const struct slice path = request->path;
    unsigned best = index->n_rules;
    uint64_t hash = HASH64_INIT;
    for (size_t i = 0; i < path.len && i < ROUTE_PATH_MAX; i++) {
        hash = hash64_step(hash, (unsigned char)path.p[i]);
        if (path.p[i] == '/') {
            best = index_search(index, hash, request, best);
        }
    }
    if (path.len <= ROUTE_PATH_MAX) {
        best = index_search(index, hash64_step(hash, EXACT_MARK), request, best);
    }
    return best == index->n_rules ? NULL : &index->rules[best];
}
