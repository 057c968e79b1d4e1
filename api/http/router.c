/* How: an open-addressing table from pattern to endpoint. One pass over a path yields the hash of
 * each of its prefixes that ends in a slash; they are looked up from the longest down. */
#include "api/http/router.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/text/suggest.h"

enum { SLASHES_MAX = 16 }; /* no pattern has more; later slashes belong to the tail */

struct router {
    uint64_t mask;
    struct slot {
        uint64_t hash;
        struct slice pattern;
        const struct api_endpoint *endpoint;
    } slots[];
};

static uint64_t hash_of(struct slice s)
{
    uint64_t h = HASH64_INIT;
    for (size_t i = 0; i < s.len; i++) {
        h = hash64_step(h, (unsigned char)s.p[i]);
    }
    return h;
}

static const struct api_endpoint *look_up(const struct router *r,
                                          uint64_t hash,
                                          struct slice pattern)
{
    for (uint64_t i = hash64_mix(hash) & r->mask; r->slots[i].endpoint != NULL;
         i = (i + 1) & r->mask) {
        if (r->slots[i].hash == hash && slice_eq(r->slots[i].pattern, pattern)) {
            return r->slots[i].endpoint;
        }
    }
    return NULL;
}

static void insert(struct router *r, const struct api_endpoint *endpoint)
{
    struct slice pattern = slice_str(endpoint->pattern);
    uint64_t hash = hash_of(pattern);
    assert(look_up(r, hash, pattern) == NULL);
    uint64_t i = hash64_mix(hash) & r->mask;
    while (r->slots[i].endpoint != NULL) {
        i = (i + 1) & r->mask;
    }
    r->slots[i] = (struct slot){hash, pattern, endpoint};
}

struct router *router_new(const struct api_endpoint *endpoints, unsigned n)
{
    uint64_t size = 16;
    while (size < 2 * (uint64_t)n) { /* at most half full */
        size *= 2;
    }
    struct router *r = calloc(1, sizeof *r + size * sizeof r->slots[0]);
    if (r == NULL) {
        return NULL;
    }
    r->mask = size - 1;
    for (unsigned i = 0; i < n; i++) {
        assert(endpoints[i].pattern[0] == '/');
        assert((endpoints[i].find == NULL) == (endpoints[i].render == NULL));
        insert(r, &endpoints[i]);
    }
    return r;
}

void router_free(struct router *r)
{
    free(r);
}

const struct api_endpoint *router_find(const struct router *r, struct slice path, bool *add_slash)
{
    struct {
        uint64_t hash;
        size_t len;
    } prefix[SLASHES_MAX];
    unsigned n = 0;
    uint64_t h = HASH64_INIT;
    for (size_t i = 0; i < path.len; i++) {
        h = hash64_step(h, (unsigned char)path.p[i]);
        if (path.p[i] == '/' && n < SLASHES_MAX) {
            prefix[n].hash = h;
            prefix[n++].len = i + 1;
        }
    }
    *add_slash = false;
    const struct api_endpoint *endpoint = look_up(r, h, path);
    if (endpoint != NULL) {
        return endpoint;
    }
    /* "path/" is sought without building it: the hash one byte on, compared piecewise. */
    h = hash64_step(h, '/');
    for (uint64_t i = hash64_mix(h) & r->mask; r->slots[i].endpoint != NULL;
         i = (i + 1) & r->mask) {
        struct slice p = r->slots[i].pattern;
        if (r->slots[i].hash == h && p.len == path.len + 1 && slice_starts(p, path)) {
            *add_slash = true;
            return NULL;
        }
    }
    while (n > 0 && endpoint == NULL) {
        n--;
        endpoint = look_up(r, prefix[n].hash, slice_of(path.p, prefix[n].len));
    }
    return endpoint;
}

/* As much of @path as a pattern that ends in a slash stands for: as many parts as it has. */
static size_t part_of(struct slice path, struct slice pattern)
{
    size_t slashes = 0;
    for (size_t i = 0; i < pattern.len; i++) {
        slashes += pattern.p[i] == '/';
    }
    size_t n = 0;
    while (pattern.p[pattern.len - 1] == '/' && n < path.len && slashes > 0) {
        slashes -= path.p[n++] == '/';
    }
    return n > 0 ? n : path.len;
}

const char *router_near(const struct router *r, struct slice path, enum api_method method)
{
    enum { TOO_FAR = 3, PATTERN_MAX = 64 };
    const char *best = NULL;
    size_t distance = TOO_FAR;
    for (uint64_t i = 0; i <= r->mask; i++) {
        const struct api_endpoint *endpoint = r->slots[i].endpoint;
        if (endpoint == NULL || (endpoint_methods(endpoint) & method) == 0) {
            continue;
        }
        char typed[PATTERN_MAX + TOO_FAR];
        size_t n = part_of(path, r->slots[i].pattern);
        if (n >= sizeof typed) {
            continue;
        }
        memcpy(typed, path.p, n);
        typed[n] = '\0';
        struct suggest s = suggest_for(typed);
        s.distance = distance;
        suggest_try(&s, endpoint->pattern);
        best = s.best != NULL ? s.best : best;
        distance = s.distance;
    }
    return best;
}

enum api_method api_method_of(struct slice text)
{
    static const struct {
        const char *text;
        enum api_method method;
    } rows[] = {{"GET", API_GET},       {"PUT", API_PUT},         {"POST", API_POST},
                {"DELETE", API_DELETE}, {"OPTIONS", API_OPTIONS}, {"HEAD", API_HEAD}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (slice_is(text, rows[i].text)) {
            return rows[i].method;
        }
    }
    return API_OTHER;
}

unsigned endpoint_methods(const struct api_endpoint *endpoint)
{
    return (endpoint->get != NULL || endpoint->find != NULL ? (unsigned)API_GET : 0) |
           (endpoint->post != NULL ? (unsigned)API_POST : 0) |
           (endpoint->put != NULL ? (unsigned)API_PUT : 0) |
           (endpoint->del != NULL ? (unsigned)API_DELETE : 0);
}

api_call_fn endpoint_call(const struct api_endpoint *endpoint, enum api_method method)
{
    switch (method) {
        case API_GET:
            return endpoint->get;
        case API_PUT:
            return endpoint->put;
        case API_POST:
            return endpoint->post;
        case API_DELETE:
            return endpoint->del;
        case API_OPTIONS:
        case API_HEAD:
        case API_OTHER:
            break;
    }
    return NULL;
}

void endpoint_allow(unsigned methods, bool options, struct buf *out)
{
    size_t start = out->len;
    static const struct {
        enum api_method method;
        const char *name;
    } rows[] = {{API_OPTIONS, "OPTIONS"},
                {API_GET, "GET"},
                {API_POST, "POST"},
                {API_PUT, "PUT"},
                {API_DELETE, "DELETE"}};
    methods |= options ? (unsigned)API_OPTIONS : 0;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if ((methods & rows[i].method) != 0) {
            buf_add_str(out, out->len > start ? "," : "");
            buf_add_str(out, rows[i].name);
        }
    }
}
