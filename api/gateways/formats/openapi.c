/* The paths that there are, as an OpenAPI document. Paths that differ in the names in braces only
 * are one there, so the first of them speaks for its methods. */
#include <stdlib.h>

#include "api/gateways/route_render.h"

enum { ALL = (1U << ROUTE_VERBS) - 1 };

/* How often the name in braces that begins at @at stands in the path before. */
static unsigned times_before(struct slice path, size_t at)
{
    const char *end = memchr(path.p + at, '}', path.len - at);
    const size_t len = (size_t)(end - path.p) - at + 1;
    unsigned n = 0;
    for (size_t i = 0; i + len <= at; i++) {
        n += memcmp(path.p + i, path.p + at, len) == 0 ? 1 : 0;
    }
    return n;
}

/* "/a/{x}/{x_2}", and what a prefix leaves open as "{rest}": a name may be there only once. */
static void add_path(struct buf *b, const struct reg_route *r)
{
    unsigned again = 0;
    for (size_t i = 0; i < r->path.len; i++) {
        const char c = r->path.p[i];
        again = c == '{' ? times_before(r->path, i) : again;
        if (c == '}' && again > 0) {
            buf_printf(b, "_%u", again + 1);
        }
        buf_add_char(b, c);
    }
    buf_add_str(b, r->match == ROUTE_PREFIX ? "{rest}" : "");
}

static void put_parameters(struct json *j, struct slice path)
{
    json_key(j, "parameters");
    json_arr(j);
    for (size_t i = 0; i < path.len; i++) {
        if (path.p[i] != '{') {
            continue;
        }
        size_t from = i + 1;
        i = (size_t)((const char *)memchr(path.p + i, '}', path.len - i) - path.p);
        json_obj(j);
        json_key(j, "name");
        json_str(j, slice_of(path.p + from, i - from));
        json_put_cstr(j, "in", "path");
        json_put_bool(j, "required", true);
        json_key(j, "schema");
        json_obj(j);
        json_put_cstr(j, "type", "string");
        json_obj_end(j);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void put_operation(struct rendering *g, struct json *j, unsigned i, unsigned verb)
{
    const struct reg_route *r = g->routes[i];
    char method[16];
    size_t n = 0;
    for (const char *p = route_verbs[verb]; *p != '\0'; p++) {
        method[n++] = slice_lower(*p);
    }
    method[n] = '\0';
    struct buf *id = g->scratch;
    id->len = 0;
    route_id(id, g, i);
    buf_add_char(id, '.');
    buf_add_str(id, method);
    json_key(j, method);
    json_obj(j);
    json_key(j, "operationId");
    json_str(j, buf_slice(id));
    json_key(j, "tags");
    json_arr(j);
    json_str(j, r->service);
    json_arr_end(j);
    json_put_cstr(j, "x-rollcall-auth", route_auth_names[r->auth]);
    json_key(j, "responses");
    json_obj(j);
    json_key(j, "default");
    json_obj(j);
    json_put_cstr(j, "description", "The service's response");
    json_obj_end(j);
    json_obj_end(j);
    json_obj_end(j);
}

/* Step over "{name}", which is one character here, as is what a prefix leaves open; '\0' at the
 * end. */
static char next_char(const struct reg_route *r, size_t *at)
{
    if (*at >= r->path.len) {
        const bool open = *at == r->path.len && r->match == ROUTE_PREFIX;
        *at = r->path.len + 1;
        return open ? '{' : '\0';
    }
    char c = r->path.p[(*at)++];
    while (c == '{' && r->path.p[(*at)++] != '}') { /* it ends: route_check.h */
    }
    return c;
}

static int compare_paths(const struct reg_route *a, const struct reg_route *b)
{
    size_t i = 0;
    size_t k = 0;
    char x;
    char y;
    do {
        x = next_char(a, &i);
        y = next_char(b, &k);
    } while (x == y && x != '\0');
    return (x > y) - (x < y);
}

/* OpenAPI knows neither CONNECT nor PURGE. */
static uint16_t methods_of(struct rendering *g, const struct reg_route *r)
{
    const uint16_t known = ALL & (uint16_t) ~(1U << 7 | 1U << 9);
    if ((r->methods & (uint16_t)~known) != 0) {
        route_lossy(g, "methods");
    }
    return r->methods == 0 ? known : r->methods & known;
}

/* By path, names in braces being all the same; then by our order. */
static int by_path(const void *a, const void *b, void *arg)
{
    const struct rendering *g = arg;
    unsigned i = *(const unsigned *)a;
    unsigned k = *(const unsigned *)b;
    int c = compare_paths(g->routes[i], g->routes[k]);
    return c != 0 ? c : (i > k) - (i < k);
}

/* The @n routes at @group share a path; the first that has a method speaks for it. */
static void put_path(struct rendering *g,
                     struct json *j,
                     const unsigned *group,
                     unsigned n,
                     struct buf *path)
{
    path->len = 0;
    uint16_t done = 0;
    add_path(path, g->routes[group[0]]);
    json_key_slice(j, buf_slice(path));
    json_obj(j);
    for (unsigned k = 0; k < n; k++) {
        uint16_t methods = methods_of(g, g->routes[group[k]]) & (uint16_t)~done;
        for (unsigned verb = 0; verb < ROUTE_VERBS; verb++) {
            if ((methods & 1U << verb) != 0) {
                put_operation(g, j, group[k], verb);
            }
        }
        done |= methods;
        if (reg_list_count(g->routes[group[k]]->hosts) > 0) {
            route_lossy(g, "hosts");
        }
    }
    put_parameters(j, buf_slice(path));
    json_obj_end(j);
}

void route_to_openapi(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    json_obj(&j);
    json_put_cstr(&j, "openapi", "3.0.3");
    json_key(&j, "info");
    json_obj(&j);
    json_put_cstr(&j, "title", "Routes of the services");
    json_put_cstr(&j, "version", "1");
    json_obj_end(&j);
    json_key(&j, "paths");
    json_obj(&j);
    struct buf *path = api_buf(g->r);
    unsigned *order = api_alloc(g->r, (g->n + 1) * sizeof *order);
    unsigned n = 0;
    for (unsigned i = 0; i < g->n; i++) {
        if (g->routes[i]->match == ROUTE_REGEX) {
            route_lossy(g, "regex");
        } else {
            order[n++] = i;
        }
    }
    qsort_r(order, n, sizeof *order, by_path, g);
    for (unsigned i = 0; i < n;) {
        unsigned same = 1;
        while (i + same < n &&
               compare_paths(g->routes[order[i]], g->routes[order[i + same]]) == 0) {
            same++;
        }
        put_path(g, &j, &order[i], same, path);
        i += same;
    }
    json_obj_end(&j);
    json_obj_end(&j);
    out->failed = out->failed || !buf_ok(path);
}
