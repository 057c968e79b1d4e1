/* APISIX has an object with a member for each plugin, and Kong a list of objects with a name. */
#include "registry/routes/route_plugins.h"

#include "base/text/json_reader.h"

static bool plugins_name_has(struct slice name, const char *const *parts)
{
    while (*parts != NULL && memmem(name.p, name.len, *parts, strlen(*parts)) == NULL) {
        parts++;
    }
    return *parts != NULL;
}

/* With auth=required, each gateway's own mechanism replaces a plugin that authenticates. */
static bool plugins_restricts(const struct reg_route *route, struct slice name)
{
    static const char *const authorizing[] = {"restriction", "authz",     "blocker",
                                              "termination", "wolf-rbac", NULL};
    static const char *const authenticating[] = {"auth", "jwt", "jwe", "openid", NULL};
    return name.len > 0 &&
           (slice_is(name, "acl") || slice_is(name, "opa") || plugins_name_has(name, authorizing) ||
            (route->auth != ROUTE_AUTH_REQUIRED && plugins_name_has(name, authenticating)));
}

static bool plugins_any_restricts(const struct reg_route *route, const struct rj_value *plugins)
{
    struct slice name;
    struct rj_value plugin;
    for (struct rj_iter it = rj_iter(plugins); rj_next(&it, &name, &plugin);) {
        struct rj_value member;
        if (plugins->type == RJ_ARRAY) {
            const bool has_name =
                plugin.type == RJ_OBJECT && rj_member(plugin.raw, "name", &member);
            name = has_name ? slice_trim(member.raw, "\"") : slice_of(NULL, 0);
        }
        if (plugins_restricts(route, name)) {
            return true;
        }
    }
    return false;
}

bool route_has_foreign_restriction(const struct reg_route *route, const char *gateway)
{
    struct rj_value sections;
    if (route->plugins.len == 0 || !rj_parse(route->plugins, &sections)) {
        return false;
    }
    bool restricts = false;
    struct slice name;
    struct rj_value section;
    for (struct rj_iter it = rj_iter(&sections); rj_next(&it, &name, &section);) {
        if (gateway != NULL && slice_ieq(name, slice_str(gateway))) {
            return false;
        }
        const bool is_list = section.type == RJ_ARRAY || section.type == RJ_OBJECT;
        restricts = restricts || (is_list && plugins_any_restricts(route, &section));
    }
    return restricts;
}
