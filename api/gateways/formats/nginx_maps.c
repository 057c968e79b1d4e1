/* nginx tries the lines of a map one after the other, some 50 ns each. So many routes are split
 * into maps of their own, and one in front of them chooses by what most routes have: the first
 * segment of their path, or a host. Lines that have neither are in each map, at their place.
 *
 *     map $uri $rollcall_found {
 *         default $rollcall_0;                            only lines without such a key
 *         "~^/(?:orders|pay)(?:/|\\z)" $rollcall_1;
 *         "~^/(?:files)(?:/|\\z)" $rollcall_2;
 *     }
 */
#include "api/gateways/formats/nginx.h"

#include <stdlib.h>

#include "base/hash.h"

enum {
    PART_LINES = 64, /* that a map should have, ... */
    PARTS_MAX = 32,  /* ... if there are not more maps: each is a variable of every request */
    KEY_MAX = 255,
    KEYS_SIZE =
        3000 /* with one more key, of which a byte may take three, a word stays below 4,096 */
};

/* A route, for one of its hosts. */
struct line {
    unsigned route;
    struct slice host; /* empty: any */
    struct slice key;  /* empty: none, so it is in all maps */
    unsigned part;     /* its map, from 1; 0: all */
};

struct finder {
    const struct rendering *g;
    struct line *lines;
    size_t n;
    unsigned parts; /* maps with keys; 0: one map is enough */
    bool by_host;
};

/* ---- lines ---- */

/* "~^METHODS HOST PATH$" "upstream/id/auth"; where it is denied nobody takes the request. Dots take
 * line ends, and nothing may follow, or a path with one would pass by a protected route. */
static void add_line(const struct rendering *g, const struct line *l, struct buf *out)
{
    const struct reg_route *r = g->routes[l->route];
    const bool wild = l->host.len > 0 && l->host.p[0] == '*';
    struct buf *pattern = g->scratch;
    buf_add_slice(out, SLICE_LIT("    \"~(?s)^"));
    buf_add_str(out, r->methods == 0 ? "[^ ]+" : "(?:");
    route_add_methods(out, r->methods, "|");
    buf_add_str(out, r->methods == 0 ? " " : ") ");
    buf_add_str(out, l->host.len == 0 ? "[^ ]*" : wild ? "[^ ]+" : "");
    nginx_add_literal(out, wild ? slice_of(l->host.p + 1, l->host.len - 1) : l->host);
    buf_add_char(out, ' ');
    pattern->len = 0;
    route_regex(pattern, r, route_moves(r) ? "rollcall_rest" : NULL);
    for (size_t i = 1; buf_ok(pattern) && i + 1 < pattern->len; i++) { /* without "^" and "$" */
        buf_add_str(out, pattern->p[i] == '\\' ? "\\" : "");
        buf_add_char(out, pattern->p[i]);
    }
    buf_add_slice(out, SLICE_LIT("\\\\z\" \""));
    if (!g->denied[l->route]) {
        nginx_add_value(g, l->route, out);
    }
    buf_add_slice(out, SLICE_LIT("\";\n"));
}

/* False without memory. */
static bool list_lines(struct finder *f)
{
    const struct rendering *g = f->g;
    struct buf *lines = api_buf(g->r);
    for (unsigned i = 0; i < g->n; i++) {
        struct rd it = reg_list_iter(g->routes[i]->hosts);
        struct line l = {.route = i};
        while (reg_list_next(&it, &l.host)) {
            buf_add(lines, &l, sizeof l);
        }
        if (l.host.len == 0) {
            buf_add(lines, &l, sizeof l);
        }
    }
    f->lines = (struct line *)(void *)lines->p;
    f->n = buf_ok(lines) ? lines->len / sizeof *f->lines : 0;
    return buf_ok(lines);
}

/* ---- keys ---- */

/* The first segment of its path, if that is the same for all that it takes. */
static struct slice first_segment(const struct reg_route *r)
{
    const bool exact = r->match == ROUTE_EXACT;
    const size_t fixed = exact ? r->path.len : route_fixed_part(r);
    const char *slash = fixed < 2 ? NULL : memchr(r->path.p + 1, '/', fixed - 1);
    if (slash == NULL && !exact) {
        return slice_of(NULL, 0);
    }
    return slice_of(r->path.p + 1, slash == NULL ? fixed - 1 : (size_t)(slash - r->path.p) - 1);
}

static struct slice key_of(const struct finder *f, const struct line *l, bool by_host)
{
    const bool wild = l->host.len > 0 && l->host.p[0] == '*';
    const struct slice key = by_host ? l->host : first_segment(f->g->routes[l->route]);
    return key.len > KEY_MAX || (by_host && wild) ? slice_of(NULL, 0) : key;
}

/* Choose what the maps are chosen by, and how many there are. */
static void split_lines(struct finder *f)
{
    size_t without[2] = {0, 0};
    for (size_t i = 0; i < f->n; i++) {
        without[0] += key_of(f, &f->lines[i], false).len == 0 ? 1 : 0;
        without[1] += key_of(f, &f->lines[i], true).len == 0 ? 1 : 0;
    }
    f->by_host = without[1] < without[0];
    const size_t common = without[f->by_host ? 1 : 0];
    size_t parts = f->n / PART_LINES;
    while (parts > 1 && common * parts > f->n) { /* the file may get twice as long */
        parts /= 2;
    }
    f->parts = parts < 2 ? 0 : parts < PARTS_MAX ? (unsigned)parts : PARTS_MAX;
    for (size_t i = 0; f->parts > 0 && i < f->n; i++) {
        struct line *l = &f->lines[i];
        l->key = key_of(f, l, f->by_host);
        l->part = l->key.len == 0 ? 0 : (unsigned)(hash64_mix(hash64(0, l->key)) % f->parts) + 1;
    }
}

static int by_part_and_key(const void *a, const void *b)
{
    const struct line *x = a;
    const struct line *y = b;
    return x->part != y->part ? (x->part > y->part) - (x->part < y->part)
                              : slice_cmp(x->key, y->key);
}

/* The map in front of the others. Puts the lines out of order. */
static void add_choice(struct finder *f, struct buf *out)
{
    const char *begin = f->by_host ? "    \"~^(?:" : "    \"~^/(?:";
    const char *end = f->by_host ? ")$" : ")(?:/|\\\\z)";
    size_t from = 0; /* where the word begins that is being written; 0: none is */
    buf_printf(out, "map %s $rollcall_found {\n    default $rollcall_0;\n",
               f->by_host ? "$host" : "$uri");
    qsort(f->lines, f->n, sizeof *f->lines, by_part_and_key);
    for (size_t i = 0; i < f->n; i++) {
        const struct line *l = &f->lines[i];
        const struct line *next = i + 1 < f->n && l[1].part == l->part ? l + 1 : NULL;
        if (l->part == 0 || (next != NULL && slice_eq(next->key, l->key))) {
            continue;
        }
        buf_add_str(out, from > 0 ? "|" : begin);
        from = from > 0 ? from : out->len;
        nginx_add_literal(out, l->key);
        if (next == NULL || out->len - from > KEYS_SIZE) {
            buf_printf(out, "%s\" $rollcall_%u;\n", end, l->part);
            from = 0;
        }
    }
    buf_add_slice(out, SLICE_LIT("}\n"));
}

void nginx_add_routes(struct rendering *g, struct buf *out)
{
    struct finder f = {.g = g};
    if (!list_lines(&f)) {
        out->failed = true;
        return;
    }
    split_lines(&f);
    for (unsigned part = 0; part <= f.parts; part++) {
        buf_add_slice(out, SLICE_LIT("map \"$request_method $host $uri\" $rollcall_"));
        if (f.parts > 0) {
            buf_printf(out, "%u", part);
        } else {
            buf_add_str(out, "found");
        }
        buf_add_slice(out, SLICE_LIT(" {\n    default \"\";\n"));
        for (size_t i = 0; i < f.n; i++) {
            if (f.lines[i].part == 0 || f.lines[i].part == part) {
                add_line(g, &f.lines[i], out);
            }
        }
        buf_add_slice(out, SLICE_LIT("}\n"));
    }
    if (f.parts > 0) {
        add_choice(&f, out);
    }
}
