/* The gateway policy: an operator's rules that set plugins and upstream settings for routes.
 *
 * This module validates the document and evaluates it for one route. The content of a plugin or a
 * setting is left to the gateway. docs/guides/gateways/policy.md describes the format. Pure. */
#ifndef API_GATEWAYS_GATEWAY_POLICY_H_
#define API_GATEWAYS_GATEWAY_POLICY_H_

#include <jansson.h>

#include "base/err.h"
#include "registry/routes/route.h"

enum {
    POLICY_RULES_MAX = 1000,
    POLICY_ROUTE_BYTES_MAX = 64 * 1024 /* of all rules that can match the routes of one service */
};

/* A condition on a map: "name" or "name:value". An empty name always matches. */
struct policy_pair {
    struct slice name, value;
};

/* The slices and @body point into the document. An empty condition always matches. */
struct policy_rule {
    struct slice service, gateway, path, auth;
    struct policy_pair label, meta;
    json_t *body;
};

/* A policy of zeros is empty. */
struct gateway_policy {
    json_t *document;
    struct policy_rule *rules;
    size_t n_rules;
};

/* The route to which rules are applied. */
struct policy_subject {
    const struct reg_route *route;
    struct reg_list meta; /* of the route's service */
    struct slice gateway; /* the name in ?gateway= */
};

/* Parse @text into @policy, which the caller releases with gateway_policy_fini(), also after an
 * error. Returns 0, E_NOMEM, or E_INVAL with the position and the fix in @e. */
int gateway_policy_parse(struct gateway_policy *policy, struct slice text, struct errmsg *e);
void gateway_policy_fini(struct gateway_policy *policy);

bool policy_rule_matches(const struct policy_rule *rule, const struct policy_subject *subject);

/* Merge the member @section ("APISIX" or "Kong") of @rule into the object @settings, with values
 * from @meta. If a value in @meta is unusable, the default applies and *@bad_key names its key.
 * Returns 0 or E_NOMEM. */
int policy_rule_apply(const struct policy_rule *rule,
                      const char *section,
                      struct reg_list meta,
                      json_t *settings,
                      const char **bad_key);

#endif
