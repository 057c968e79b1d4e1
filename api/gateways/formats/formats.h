/* The gateway formats. formats.c has the table that lists them. */
#ifndef API_GATEWAYS_FORMATS_FORMATS_H_
#define API_GATEWAYS_FORMATS_FORMATS_H_

#include "api/gateways/gateway_plan.h"

/* Returns the format called @name, or NULL. */
const struct route_format *format_find(struct slice name);
/* Returns true if the index of the format @name changes with instances. @endpoints is the value of
 * that parameter, or NULL. */
bool format_lists_instances(const char *name, const char *endpoints);
/* The `checks_scopes` function for a gateway in which no mechanism receives the scopes. */
bool format_checks_no_scopes(const struct reg_route *route, struct slice auth_by);

/* These are the functions of the table. */
bool apisix_checks_scopes(const struct reg_route *route, struct slice auth_by);
void apisix_render_json(struct gateway_plan *plan, struct buf *out);
void apisix_render_yaml(struct gateway_plan *plan, struct buf *out);
void caddy_render(struct gateway_plan *plan, struct buf *out);
const char *caddy_refuses(const struct reg_route *route);
void envoy_render(struct gateway_plan *plan, struct buf *out);
void haproxy_render(struct gateway_plan *plan, struct buf *out);
void kong_render_traditional(struct gateway_plan *plan, struct buf *out);
const char *kong_traditional_refuses(const struct reg_route *route);
void kong_render_expressions(struct gateway_plan *plan, struct buf *out);
const char *kong_expressions_refuses(const struct reg_route *route);
void nginx_render(struct gateway_plan *plan, struct buf *out);
void openapi_render_routes(struct gateway_plan *plan, struct buf *out);
void prometheus_render_targets(struct gateway_plan *plan, struct buf *out);
void traefik_render(struct gateway_plan *plan, struct buf *out);

#endif
