/* The texts of routes go through the same reader as those of registrations, so nothing gets into a
 * rendering by this way that could not come from a service. */
#include "api/gateways/route_swap.h"

#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/gateways/held_routes.h"
#include "base/text/json_reader.h"
#include "registry/routes/route_message.h"
#include "registry/routes/route_text.h"

struct swap_in {
    struct slice service;
    struct slice routes; /* JSON */
};

static const struct decode_field fields[] = {
    DECODE_FIELD("Service", TEXT, struct swap_in, service),
    DECODE_FIELD("Routes", JSON, struct swap_in, routes),
};
static const struct decode_object object = {
    "RoutesOfService", sizeof(struct swap_in), fields, 2, false, false};

/* One route on its way into the records of its service. */
struct swap_route {
    struct slice service;
    struct buf *records;
    struct buf *one;
    struct errmsg *e;
    uint8_t source; /* the order and the rate limit depend on it */
    int rc;
};

static void on_route(void *arg, const struct reg_route *route)
{
    struct swap_route *to = arg;
    struct reg_route r = *route;
    r.service = to->service;
    r.source = to->source;
    buf_reset(to->one);
    reg_route_encode(to->one, &r);
    buf_put_bytes(to->records, buf_slice(to->one));
}

static void on_error(void *arg, const char *where, const char *text)
{
    struct swap_route *to = arg;
    (void)where;
    to->rc = err_set(to->e, E_INVAL, "a route of \"%.*s\": %s",
                     to->service.len > 64 ? 64 : (int)to->service.len, to->service.p,
                     route_message(slice_str(text)).text);
}

/* The text at "ID" of the object @route, which is where a key would have it. */
static struct slice swap_id(struct api_req *r, const struct rj_value *route)
{
    struct rj_iter it = rj_iter(route);
    struct rj_value v;
    struct slice key;
    struct buf *id = api_buf(r);
    while (rj_next(&it, &key, &v)) {
        if (slice_ieq(key, SLICE_LIT("id"))) {
            buf_reset(id);
            rj_text(&v, id);
        }
    }
    return buf_slice(id);
}

static uint8_t swap_source(const struct rj_value *route)
{
    struct rj_value name;
    const bool has_source = rj_member(route->raw, "Source", &name);
    for (uint8_t source = 0; has_source && source < ROUTE_SOURCES; source++) {
        if (slice_is(slice_trim(name.raw, "\""), route_source_names[source])) {
            return source;
        }
    }
    return ROUTE_KV;
}

static int read_service(struct api_req *r,
                        const struct swap_in *in,
                        struct route_swap_service *out,
                        struct errmsg *e)
{
    struct swap_route to = {
        .service = in->service, .records = api_buf(r), .one = api_buf(r), .e = e};
    const struct route_sink sink = {on_route, on_error, &to};
    struct rj_value list;
    struct rj_value route;
    struct slice key;
    if (in->service.len == 0 || !rj_parse(in->routes, &list) || list.type != RJ_ARRAY) {
        return err_set(e, E_INVAL, "each element needs a Service and an array of Routes");
    }
    struct rj_iter it = rj_iter(&list);
    for (unsigned n = 0; to.rc == 0 && rj_next(&it, &key, &route); n++) {
        const struct route_about about = {
            .where = "",
            .id = route.type == RJ_OBJECT ? swap_id(r, &route) : slice_of(NULL, 0),
            .source = ROUTE_KV};
        if (about.id.len == 0 || n >= ROUTES_STORED_MAX) {
            return err_set(e, E_INVAL,
                           "routes must be objects with an ID, at most %d for each service",
                           (int)ROUTES_STORED_MAX);
        }
        to.source = swap_source(&route);
        (void)route_text(route.raw, &about, &sink); /* it is one */
    }
    char *lower = api_alloc(r, in->service.len);
    for (size_t i = 0; i < in->service.len; i++) {
        lower[i] = slice_lower(in->service.p[i]);
    }
    *out = (struct route_swap_service){slice_of(lower, in->service.len), buf_slice(to.records)};
    return to.rc != 0 || buf_ok(to.records) ? to.rc : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static int swap_restrict(struct api_req *r, struct route_swap *swap, struct errmsg *e)
{
    static const char *const names[] = {
        [RESTRICT_APPLY] = "apply", [RESTRICT_DENY] = "deny", [RESTRICT_CLOSE] = "close"};
    struct slice name = SLICE_LIT("apply");
    (void)api_param(r, "restrictions", &name); /* otherwise the default stays */
    for (unsigned mode = 0; mode < sizeof names / sizeof names[0]; mode++) {
        if (slice_is(name, names[mode])) {
            return held_routes_protect(r, swap, (enum restrict_mode)mode)
                       ? 0
                       : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
    }
    return err_set(e, E_INVAL, "Invalid value for ?restrictions: must be apply, deny or close");
}

int route_swap_read(struct api_req *r, struct route_swap *out, struct errmsg *e)
{
    struct decode_memory m = handler_memory(r);
    struct decode_array in;
    int rc =
        decode_array_body(&m, r->body, &object, "[]RoutesOfService", "RoutesOfService", &in, e);
    if (rc != 0) {
        return rc;
    }
    *out = (struct route_swap){api_alloc(r, (in.n + 1) * sizeof *out->services), in.n, false};
    for (unsigned i = 0; rc == 0 && i < in.n; i++) {
        rc = read_service(r, &((const struct swap_in *)in.items)[i], &out->services[i], e);
    }
    if (rc == 0 && in.n > 0) {
        qsort(out->services, in.n, sizeof *out->services, slice_order);
    }
    for (unsigned i = 1; rc == 0 && i < in.n; i++) {
        if (slice_eq(out->services[i - 1].name, out->services[i].name)) {
            rc = err_set(e, E_INVAL, "a service is listed twice");
        }
    }
    return rc == 0 ? swap_restrict(r, out, e) : rc;
}
