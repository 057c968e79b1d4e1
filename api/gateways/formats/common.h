/* Functions that several formats use. An argument @i is the position of a route in plan->routes. */
#ifndef API_GATEWAYS_FORMATS_COMMON_H_
#define API_GATEWAYS_FORMATS_COMMON_H_

#include "api/gateways/formats/formats.h"
#include "api/gateways/route_address.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_name.h"
#include "api/gateways/route_pattern.h"
#include "api/gateways/route_proxies.h"
#include "api/gateways/route_tls.h"
#include "api/gateways/route_zone.h"
#include "api/json/schema.h"

/* The gateway sets these request headers, and removes a client's values. It keeps the user only
 * with ?unprotected=serve. */
#define FORMAT_SCOPES_HEADER "X-Rollcall-Scopes"
#define FORMAT_USER_HEADER "Remote-User"

/* Matches a request target whose path has an encoded slash. */
#define FORMAT_ENCODED_SLASH_REGEX "^[^?]*%2[fF]"

/* Empties and returns the scratch buffer. Its content is valid until the next use, so one template
 * can have only one argument that is in this buffer. */
static inline struct buf *format_scratch(const struct gateway_plan *plan)
{
    plan->scratch->len = 0;
    return plan->scratch;
}

/* Returns true if the gateway must return 403 for the requests of a route. */
static inline bool format_denies(const struct gateway_plan *plan, unsigned i)
{
    return plan->routes[i].decision.outcome == ROUTE_DENIED;
}

/* Returns true if the gateway authenticates the requests of a route with ?auth_by=. */
static inline bool format_authenticates(const struct gateway_plan *plan, unsigned i)
{
    return plan->routes[i].route->auth == ROUTE_AUTH_REQUIRED && plan->options.auth_by.len > 0 &&
           !format_denies(plan, i);
}

/* Returns true if the gateway authenticates or denies the requests of a route. */
static inline bool format_protects(const struct gateway_plan *plan, unsigned i)
{
    return format_denies(plan, i) || format_authenticates(plan, i);
}

/* Returns true if the gateway must verify the certificates of the instances of @u. */
static inline bool format_verifies(const struct planned_upstream *u)
{
    return u->scheme == ROUTE_HTTPS && !u->verify_none;
}

/* Names @feature in X-Route-Lossy if @is_lost. */
static inline void format_lossy_if(struct gateway_plan *plan,
                                   bool is_lost,
                                   enum lossy_feature feature)
{
    if (is_lost) {
        gateway_plan_report(plan, feature);
    }
}

/* Reports a route that asks for an authentication that the gateway does not perform. */
void format_report_auth(struct gateway_plan *plan, unsigned i);
/* Reports the features that are lost when the gateway finds the instances of @u in SRV records. */
void format_report_srv(struct gateway_plan *plan, const struct planned_upstream *u);
/* Reports that a resolver without EDNS may learn only some instances of @u. */
void format_report_dns_limit(struct gateway_plan *plan, const struct planned_upstream *u);
/* Reports a split if the policy sets @member of the upstream to another value than @round_robin. */
void format_report_balancer(struct gateway_plan *plan,
                            const struct planned_upstream *u,
                            const char *member,
                            const char *round_robin);
/* Reports the shares of @u, for a gateway that gives each address of a host name the whole weight.
 */
void format_report_host_names(struct gateway_plan *plan, const struct planned_upstream *u);

/* The next three functions return the scratch buffer. */

/* Returns a unique ID for a route. It has at most 64 letters, digits, "-", "_" and ".". */
struct buf *format_route_id(const struct gateway_plan *plan, unsigned i);
/* Returns the name of @u with its variant, which is unique. */
struct buf *format_upstream_id(const struct gateway_plan *plan, const struct planned_upstream *u);
/* Returns the new path of a route. @capture is the gateway's reference to the kept part. */
struct buf *format_replacement(const struct gateway_plan *plan,
                               const struct reg_route *route,
                               const char *capture);

/* Replaces the end of a text longer than @max bytes with a hash. @max is at least 34. */
void format_shorten(struct buf *b, size_t max);
/* Appends ADDRESS:PORT. An IPv6 address gets brackets. */
void format_add_address(struct buf *b, const struct route_backend *backend);
/* Appends "service[.PORT.port].consul", the DNS domain that contains the service of @u. */
void format_add_domain(struct buf *b, const struct planned_upstream *u);
/* Appends the part of that domain after "service". */
void format_add_qualifiers(struct buf *b, const struct planned_upstream *u);
/* Appends "_SERVICE._TAG", the first labels of the SRV records of @u. */
void format_add_srv_labels(struct buf *b, const struct planned_upstream *u);
/* Appends the scopes of @route, with spaces between them. */
void format_add_scopes(struct buf *b, const struct reg_route *route);
/* Appends the names of @methods, with @separator between them. */
void format_add_methods(struct buf *b, uint16_t methods, const char *separator);
/* Appends a regular expression for @host, with @wildcard in place of a leading "*". */
void format_add_host_regex(struct buf *b, struct slice host, const char *wildcard);
/* Does the same for each of @hosts, with @separator between them. */
void format_add_hosts_regex(struct buf *b,
                            struct reg_list hosts,
                            const char *wildcard,
                            const char *separator);

/* Appends each of @hosts to @array, as a struct slice. */
void format_collect_hosts(struct buf *array, struct reg_list hosts);
/* Sorts such an array, removes its duplicates and returns its length. That is 0 if it has failed.
 */
size_t format_sort_hosts(struct buf *array);

/* The position of a route among those that can share a part of the configuration. */
struct route_group {
    unsigned first, last; /* the routes of the group, by their positions in the plan */
    unsigned previous;    /* the route of the group before this one, unless this is the first */
    unsigned n;           /* routes in the group */
};
/* Groups the routes that have the same upstream, and for which @add_key appends the same text.
 * Returns an element for each route, in the request's memory. */
const struct route_group *format_group_routes(const struct gateway_plan *plan,
                                              void (*add_key)(const struct gateway_plan *plan,
                                                              unsigned i,
                                                              struct buf *key));

/* Returns a sorted copy of *@n @backends, in which those with the same address and port are one
 * with the sum of their weights. Updates *@n. */
const struct route_backend *format_merge_backends(const struct gateway_plan *plan,
                                                  const struct route_backend *backends,
                                                  unsigned *n);

/* Returns true if the address of a backend or a backup of @u is a host name. */
bool format_has_host_names(const struct planned_upstream *u);
bool format_has_double_slash(const struct reg_route *route);
/* Ignores the backups of @u. */
bool format_has_equal_weights(const struct planned_upstream *u);
/* Returns true if a split or unequal weights divide the requests among the backends of @u. */
bool format_has_shares(const struct planned_upstream *u);
/* Returns the plugins of a pinned route for @gateway, or an empty value. Either has the @type. */
struct rj_value format_pinned_plugins(const struct reg_route *route,
                                      const char *gateway,
                                      enum rj_type type);
/* Returns the object with the policy's plugins for a route. It can be empty. */
struct rj_value format_policy_plugins(const struct gateway_plan *plan, unsigned i);
/* Writes the object from @generate, merged with the policy's settings for the plugin @name. */
void format_put_plugin_config(const struct gateway_plan *plan,
                              struct json *j,
                              unsigned i,
                              const char *name,
                              void (*generate)(const struct gateway_plan *plan,
                                               struct json *j,
                                               const struct reg_route *route));
/* Writes the members that describe a configuration with ?layout=admin. */
void format_put_layout(const struct gateway_plan *plan, struct json *j);

#endif
