/* For api/gateways/ only: which requests a route of Kong takes, and when it is tried.
 *
 * Kong has two kinds of routes. Expressions have a priority, and nothing else counts: they keep our
 * order as it is. Of routes with fields (hosts, methods, paths) that with more kinds of them is
 * tried first, then that with whole host names only, and only then `regex_priority` counts. So
 * there a route is written in several ways, with the hosts and methods that later ones name, where
 * these would be tried before it. */
#ifndef API_GATEWAYS_ROUTE_KONG_H_
#define API_GATEWAYS_ROUTE_KONG_H_

#include "api/gateways/route_render.h"

enum {
    KONG_PRIORITY_MAX = 1023, /* a higher regex_priority counts as more fields */
    KONG_WAYS_MAX = 6,
    KONG_COPIES_MAX = 2000, /* of open routes, beyond one for each: loading them takes Kong long */
    KONG_HOSTS_MAX = 100000 /* names of hosts in copies of protected routes */
};

/* Does Kong take @s as a host, of a target or of requests? One that it does not take makes it
 * refuse the whole document. Pure. */
bool kong_takes_host(struct slice s);

/* What the routes of a rendering have to do with each other; in the request's memory. */
struct kong_order {
    const unsigned *priorities; /* of each route */
    struct reg_list whole;      /* the hosts that routes name, each once ... */
    struct reg_list wild;       /* ... and those with "*" */
    unsigned hosts_end;         /* behind the last route that names hosts */
    unsigned methods_end;       /* ... methods */
    bool crowded; /* too many copies: only protected routes are written in several ways ... */
    bool closed;  /* ... and these name too many hosts: open routes must not name any */
};
void kong_order_find(struct rendering *g, struct kong_order *o);
/* Set the hosts of @o from the slices in @b, which this function sorts. */
void kong_order_set_hosts(struct rendering *g, struct kong_order *o, struct buf *b);
/* Return true if Kong authenticates or denies the requests of the route @i. */
bool kong_route_is_protected(const struct rendering *g, unsigned i);

/* One way to write a route. */
struct kong_way {
    struct reg_list hosts;
    uint16_t methods;
};
/* Those of the route @i: how many; 0: it would pass by a protected one, or Kong takes none of its
 * hosts. The first is the route as it is. */
unsigned kong_ways(struct rendering *g,
                   const struct kong_order *o,
                   unsigned i,
                   struct kong_way ways[KONG_WAYS_MAX]);

/* Of each route, characters that no path it takes may hold as codes, as "%2F". Kong leaves some as
 * they are, but a service may find "/admin/x" in "/admin%2Fx". So open routes of a service that has
 * protected ones, too, do not take what these have in their paths. 0: all. */
const uint8_t *kong_strict(struct rendering *g);

/* Members of the open object, for either kind. */
void kong_put_fields(struct rendering *g,
                     struct json *j,
                     const struct reg_route *route,
                     uint8_t strict,
                     const struct kong_way *way,
                     unsigned priority);
void kong_put_expression(struct rendering *g, struct json *j, unsigned i, uint8_t strict);

#endif
