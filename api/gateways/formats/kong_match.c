/* Kong: the regular expression of a path, and the expression of a route. */
#include <stdlib.h>

#include "api/gateways/formats/kong.h"

/* Kong does not decode these characters of a path. A set of them has one bit for each. */
static const char encoded_chars[] = "+,/:=@";
static const char encodings[][3] = {"2B", "2C", "2F", "3A", "3D", "40"};
enum { N_ENCODINGS = sizeof encodings / sizeof encodings[0] };

static int kong_service_order(const void *a, const void *b)
{
    const struct planned_upstream *x = *(const struct planned_upstream *const *)a;
    const struct planned_upstream *y = *(const struct planned_upstream *const *)b;
    return slice_cmp(x->service, y->service);
}

/* Returns the encoded characters that are in the paths of the protected routes to @u. */
static unsigned kong_protected_chars(const struct gateway_plan *plan,
                                     const struct planned_upstream *u)
{
    unsigned set = 0;
    for (unsigned i = u->first; i < plan->n_routes; i = plan->routes[i].next) {
        const struct slice path = plan->routes[i].route->path;
        for (unsigned c = 0; c < N_ENCODINGS && format_protects(plan, i); c++) {
            set |= memchr(path.p, encoded_chars[c], path.len) != NULL ? 1U << c : 0;
        }
    }
    return set;
}

const uint8_t *kong_excluded_encodings(const struct gateway_plan *plan)
{
    const unsigned n = plan->n_upstreams;
    const struct planned_upstream **sorted = gateway_plan_alloc(plan, (n + 1) * sizeof(void *));
    uint8_t *excluded = gateway_plan_alloc(plan, plan->n_routes + 1);
    for (unsigned k = 0; k < n; k++) {
        sorted[k] = plan->upstreams[k];
    }
    qsort(sorted, n, sizeof(void *), kong_service_order);
    for (unsigned start = 0, end = 0; start < n; start = end) {
        unsigned set = 0;
        for (; end < n && slice_eq(sorted[start]->service, sorted[end]->service); end++) {
            set |= kong_protected_chars(plan, sorted[end]);
        }
        for (unsigned k = start; k < end; k++) {
            for (unsigned i = sorted[k]->first; i < plan->n_routes; i = plan->routes[i].next) {
                excluded[i] = format_protects(plan, i) ? 0 : (uint8_t)set;
            }
        }
    }
    return excluded;
}

/* Appends alternatives such as "|%[^23]|%2[^F]|%3[^A]", for a "%" that starts none of @excluded. */
static void kong_add_other_encodings(struct buf *b, uint8_t excluded)
{
    char first_digits[4] = "";
    size_t n = 0;
    for (unsigned i = 0; i < N_ENCODINGS; i++) {
        if ((excluded & 1U << i) != 0 && (n == 0 || first_digits[n - 1] != encodings[i][0])) {
            first_digits[n++] = encodings[i][0];
        }
    }
    buf_printf(b, "|%%[^%s]", first_digits);
    for (size_t k = 0; k < n; k++) {
        buf_printf(b, "|%%%c[^", first_digits[k]);
        for (unsigned i = 0; i < N_ENCODINGS; i++) {
            if ((excluded & 1U << i) != 0 && encodings[i][0] == first_digits[k]) {
                buf_add_char(b, encodings[i][1]);
            }
        }
        buf_add_char(b, ']');
    }
}

/* Returns the regular expression of a path, without its "^". Only "." and "[^...]" can match a
 * "%", so these are rewritten to reject the encodings in @excluded. */
static struct slice kong_path_regex(const struct gateway_plan *plan,
                                    const struct reg_route *route,
                                    uint8_t excluded)
{
    struct buf *original = format_scratch(plan);
    struct buf *b = gateway_plan_buf(plan);
    route_regex(original, route, route_moves(route) ? "" : NULL);
    const struct slice regex = buf_slice(original);
    if (excluded == 0 && regex.len > 0) {
        buf_add_slice(b, slice_from(regex, 1));
    }
    for (size_t i = 1; excluded != 0 && i < regex.len; i++) {
        const char c = regex.p[i];
        const char *class_end = c == '[' ? memchr(regex.p + i, ']', regex.len - i) : NULL;
        const size_t class_len = class_end != NULL ? (size_t)(class_end - regex.p) - i : 0;
        if (c == '\\' && i + 1 < regex.len) {
            buf_add(b, regex.p + i++, 2);
        } else if (c == '.' || (class_end != NULL && regex.p[i + 1] == '^')) {
            buf_add_str(b, "(?:");
            buf_add_slice(b, c == '.' ? SLICE_LIT("[^") : slice_of(regex.p + i, class_len));
            buf_add_str(b, "%]");
            kong_add_other_encodings(b, excluded);
            buf_add_char(b, ')');
        } else {
            buf_add(b, regex.p + i, class_len + 1);
        }
        i += class_len;
    }
    plan->scratch->failed = plan->scratch->failed || !buf_ok(b);
    return buf_slice(b);
}

/* "~" marks a regular expression, and implies "^". Kong rejects "//" anywhere in it. */
struct buf *kong_path(const struct gateway_plan *plan,
                      const struct reg_route *route,
                      uint8_t excluded)
{
    const struct slice regex = kong_path_regex(plan, route, excluded);
    struct buf *b = format_scratch(plan);
    buf_add_char(b, '~');
    for (size_t i = 0; i < regex.len; i++) {
        if (i > 0 && regex.p[i] == '/' && regex.p[i - 1] == '/') {
            buf_add_str(b, "\\x2F");
        } else {
            buf_add_char(b, regex.p[i]);
        }
    }
    return b;
}

/* Each host also matches with a final dot. */
static void kong_add_hosts(struct buf *b, struct reg_list hosts)
{
    const char *before = "(";
    struct slice host;
    for (struct rd it = reg_list_iter(hosts); reg_list_next(&it, &host); before = " || ") {
        const char *comparison = host.p[0] == '*' ? "=^" : "==";
        const struct slice name = slice_from(host, host.p[0] == '*' ? 1 : 0);
        buf_printf(b, "%slower(http.host) %s \"%.*s\" || lower(http.host) %s \"%.*s.\"", before,
                   comparison, SLICE_ARGS(name), comparison, SLICE_ARGS(name));
    }
    buf_add_str(b, ") && ");
}

struct buf *kong_expression(const struct gateway_plan *plan,
                            const struct reg_route *route,
                            uint8_t excluded)
{
    const bool is_literal =
        !route_moves(route) &&
        (route->match == ROUTE_EXACT || (route->match == ROUTE_PREFIX && excluded == 0));
    const struct slice path = is_literal ? route->path : kong_path_regex(plan, route, excluded);
    struct buf *b = format_scratch(plan);
    if (route->methods != 0) {
        buf_add_str(b, "(http.method == \"");
        format_add_methods(b, route->methods, "\" || http.method == \"");
        buf_add_str(b, "\") && ");
    }
    if (reg_list_count(route->hosts) > 0) {
        kong_add_hosts(b, route->hosts);
    }
    if (is_literal) {
        buf_printf(b, "http.path %s \"%.*s\"",
                   route->match == ROUTE_EXACT ? "==" : "^=", SLICE_ARGS(path));
    } else { /* a path cannot contain the end of this raw string */
        buf_printf(b, "http.path ~ r#\"^%.*s\"#", SLICE_ARGS(path));
    }
    return b;
}
