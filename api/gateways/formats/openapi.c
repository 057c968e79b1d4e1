/* OpenAPI: a document with the paths of the routes.
 *
 * OpenAPI treats paths that differ only in the names of their parameters as one path. Of such
 * routes, the first that has a method defines the operation for that method. */
#include <stdlib.h>

#include "api/gateways/formats/common.h"

/* OpenAPI has neither CONNECT nor PURGE. */
enum { OPENAPI_METHODS = ((1U << ROUTE_VERBS) - 1) & ~(1U << 7 | 1U << 9) };

/* Returns the length of the parameter at @start, with its braces. A stored path has the "}". */
static size_t openapi_parameter_len(struct slice path, size_t start)
{
    return (size_t)((const char *)memchr(path.p + start, '}', path.len - start) - path.p) - start +
           1;
}

/* Returns the character at *@at and advances. A parameter and the open end of a prefix are both
 * returned as "{". The end is '\0'. */
static char openapi_next_char(const struct reg_route *route, size_t *at)
{
    if (*at >= route->path.len) {
        return (*at)++ == route->path.len && route->match == ROUTE_PREFIX ? '{' : '\0';
    }
    const char c = route->path.p[*at];
    *at += c == '{' ? openapi_parameter_len(route->path, *at) : 1;
    return c;
}

static int openapi_compare_paths(const struct reg_route *a, const struct reg_route *b)
{
    for (size_t at_a = 0, at_b = 0;;) {
        const char x = openapi_next_char(a, &at_a);
        const char y = openapi_next_char(b, &at_b);
        if (x != y || x == '\0') {
            return (x > y) - (x < y);
        }
    }
}

/* Sorts the positions of routes by path, and equal paths by position. */
static int openapi_route_order(const void *a, const void *b, void *arg)
{
    const struct gateway_plan *plan = arg;
    const unsigned x = *(const unsigned *)a;
    const unsigned y = *(const unsigned *)b;
    const int order = openapi_compare_paths(plan->routes[x].route, plan->routes[y].route);
    return order != 0 ? order : (x > y) - (x < y);
}

/* A parameter name must be unique, so "/{x}/{x}" becomes "/{x}/{x_2}". A prefix gets "{rest}". */
static void openapi_add_path(struct buf *b, const struct reg_route *route)
{
    const struct slice path = route->path;
    unsigned repeats = 0;
    for (size_t i = 0; i < path.len; i++) {
        if (path.p[i] == '{') {
            const size_t len = openapi_parameter_len(path, i);
            repeats = 0;
            for (size_t earlier = 0; earlier + len <= i; earlier++) {
                repeats += memcmp(path.p + earlier, path.p + i, len) == 0;
            }
        } else if (path.p[i] == '}' && repeats > 0) {
            buf_printf(b, "_%u", repeats + 1);
        }
        buf_add_char(b, path.p[i]);
    }
    buf_add_str(b, route->match == ROUTE_PREFIX ? "{rest}" : "");
}

static void openapi_put_operation(const struct gateway_plan *plan,
                                  struct json *j,
                                  unsigned i,
                                  const char *method)
{
    struct buf *id = format_route_id(plan, i);
    buf_add_char(id, '.');
    const size_t method_start = id->len;
    for (const char *c = method; *c != '\0'; c++) {
        buf_add_char(id, slice_lower(*c));
    }
    json_emit(j, "?:{operationId:?,tags:[?],x-rollcall-auth:?,responses:{default:{description:?}}}",
              J(slice_from(buf_slice(id), method_start)), J(id), J(plan->routes[i].route->service),
              J(route_auth_names[plan->routes[i].route->auth]), J("The service's response"));
}

/* Writes the path of the @n routes in @group. */
static void openapi_put_path(struct gateway_plan *plan,
                             struct json *j,
                             const unsigned *group,
                             unsigned n)
{
    openapi_add_path(format_scratch(plan), plan->routes[group[0]].route);
    json_emit(j, "?:{", J(plan->scratch));
    unsigned remaining = OPENAPI_METHODS;
    for (unsigned k = 0; k < n; k++) {
        const struct reg_route *route = plan->routes[group[k]].route;
        const unsigned methods = route->methods == 0 ? remaining : route->methods & remaining;
        for (unsigned verb = 0; verb < ROUTE_VERBS; verb++) {
            if ((methods & 1U << verb) != 0) {
                openapi_put_operation(plan, j, group[k], route_verbs[verb]);
            }
        }
        remaining &= ~methods;
        format_lossy_if(plan, (route->methods & ~OPENAPI_METHODS) != 0, LOSSY_METHODS);
        format_lossy_if(plan, reg_list_count(route->hosts) > 0, LOSSY_HOSTS);
    }
    json_emit(j, "parameters:[");
    openapi_add_path(format_scratch(plan), plan->routes[group[0]].route);
    const struct slice path = buf_slice(plan->scratch);
    for (size_t i = 0; buf_ok(plan->scratch) && i < path.len; i++) {
        if (path.p[i] == '{') {
            json_emit(j, "{name:?,in:'path',required:true,schema:{type:'string'}}",
                      J(slice_of(path.p + i + 1, openapi_parameter_len(path, i) - 2)));
        }
    }
    json_emit(j, "]}");
}

void openapi_render_routes(struct gateway_plan *plan, struct buf *out)
{
    unsigned *order = gateway_plan_alloc(plan, (plan->n_routes + 1) * sizeof *order);
    unsigned n = 0;
    for (unsigned i = 0; i < plan->n_routes; i++) {
        if (plan->routes[i].route->match == ROUTE_REGEX) {
            gateway_plan_report(plan, LOSSY_REGEX);
        } else {
            order[n++] = i;
        }
    }
    qsort_r(order, n, sizeof *order, openapi_route_order, plan);
    struct json j = json_to(out);
    json_emit(&j, "{openapi:'3.0.3',info:{title:'Routes of the services',version:'1'},paths:{");
    for (unsigned start = 0, end = 0; start < n; start = end) {
        do {
            end++;
        } while (end < n && openapi_compare_paths(plan->routes[order[start]].route,
                                                  plan->routes[order[end]].route) == 0);
        openapi_put_path(plan, &j, &order[start], end - start);
    }
    json_emit(&j, "}}");
}
