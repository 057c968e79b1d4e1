/* For route_to_nginx.c and its parts only: texts of nginx's configuration, and the map that finds
 * the route of a request. */
#ifndef API_GATEWAYS_ROUTE_NGINX_H_
#define API_GATEWAYS_ROUTE_NGINX_H_

#include "api/gateways/route_render.h"

/* Append @s as a part of an expression, in quotes: a name or a host, in which only "." and "+" mean
 * something. */
void nginx_add_literal(struct buf *out, struct slice s);
/* Append what $rollcall_found is for the route @i. */
void nginx_add_value(const struct rendering *g, unsigned i, struct buf *out);
/* Append the maps that make $rollcall_found. */
void nginx_add_routes(struct rendering *g, struct buf *out);

#endif
