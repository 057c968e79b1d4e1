/* Computes the plugins and upstream settings of each route in a rendering, from the stored gateway
 * policy and the route's imported rate limit.
 *
 * All functions run inside a read transaction, and their results live as long as the request. */
#ifndef API_GATEWAYS_ROUTE_SETTINGS_H_
#define API_GATEWAYS_ROUTE_SETTINGS_H_

#include "api/gateways/lossy_report.h"
#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "base/text/json_reader.h"

struct reg_route;
struct settings_cache;

/* Each part is a JSON object. A part without settings is RJ_NULL. */
struct route_settings {
    struct rj_value plugins; /* the configuration of each plugin, by name */
    struct rj_value service; /* only for Kong */
    struct rj_value upstream;
    uint64_t target_hash; /* of @service and @upstream; 0 if both have no settings */
    bool from_policy;     /* the policy has changed the generated settings */
};

/* Return the text of the stored policy, or an empty slice. The caller's token is not checked. */
struct slice route_policy_text(struct api_req *r);
/* Return the reason why the stored policy is invalid, or NULL. */
const char *route_policy_error(struct api_req *r);

/* Prepare to compute the settings in @section ("APISIX" or "Kong"). With a NULL @section, no route
 * has settings. Unusable metadata is reported in @lossy. */
struct settings_cache *route_settings_open(struct api_req *r,
                                           const char *section,
                                           struct lossy_report *lossy);
/* Returns 0 if all settings so far are complete, E_NOMEM, or E_INVAL for an invalid policy. */
int route_settings_error(const struct settings_cache *cache);
/* Return the settings of @route. The result is never NULL. */
const struct route_settings *route_settings_get(struct settings_cache *cache,
                                                const struct reg_route *route);

/* Return true if @route has an imported rate limit. */
bool route_has_rate_limit(const struct reg_route *route);
/* Return true if the part @part has the member @name. */
bool route_settings_has(const struct rj_value *part, const char *name);
/* Write the members of @part to the open object in @j, except those for which @omit returns true.
 * @omit may be NULL. */
void route_settings_put(struct json *j,
                        const struct rj_value *part,
                        bool (*omit)(struct slice name));
/* Write the object @generated to @j, with the members of the object @overrides merged into it. */
void route_settings_put_merged(struct json *j, struct slice generated, struct slice overrides);

#endif
