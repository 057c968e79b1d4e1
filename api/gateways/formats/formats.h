/* The gateway formats. formats.c has the table that lists them. */
#ifndef API_GATEWAYS_FORMATS_FORMATS_H_
#define API_GATEWAYS_FORMATS_FORMATS_H_

#include "api/gateways/route_render.h"

/* Returns the format called @name, or NULL. */
const struct route_format *format_find(struct slice name);
/* Returns true if the index of the format @name changes with instances. @endpoints is the value of
 * that parameter, or NULL. */
bool format_lists_instances(const char *name, const char *endpoints);
/* The `checks_scopes` function for a gateway in which no mechanism receives the scopes. */
bool format_checks_no_scopes(const struct reg_route *route, struct slice auth_by);

/* These are the functions of the table. */
bool apisix_checks_scopes(const struct reg_route *route, struct slice auth_by);
void apisix_render_json(struct rendering *ctx, struct buf *out);
void apisix_render_yaml(struct rendering *ctx, struct buf *out);
void caddy_render(struct rendering *ctx, struct buf *out);
const char *caddy_refuses(const struct reg_route *route);
void envoy_render(struct rendering *ctx, struct buf *out);
void haproxy_render(struct rendering *ctx, struct buf *out);
void kong_render_traditional(struct rendering *ctx, struct buf *out);
const char *kong_traditional_refuses(const struct reg_route *route);
void kong_render_expressions(struct rendering *ctx, struct buf *out);
const char *kong_expressions_refuses(const struct reg_route *route);
void nginx_render(struct rendering *ctx, struct buf *out);
void openapi_render_routes(struct rendering *ctx, struct buf *out);
void prometheus_render_targets(struct rendering *ctx, struct buf *out);
void traefik_render(struct rendering *ctx, struct buf *out);

#endif
