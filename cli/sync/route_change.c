/* Requests are blocked only if one route would need the restrictions of two. Routes are assumed to
 * overlap if one literal prefix starts with the other. */
#include "cli/sync/route_change.h"

#include <strings.h>

#include "base/vector.h"
#include "cli/object.h"

static bool change_flag(const json_t *route, const char *name)
{
    return json_is_true(json_object_get(route, name));
}

static bool change_has_scope(const json_t *route, const json_t *scope)
{
    const json_t *scopes = json_object_get(route, "scopes");
    for (size_t i = 0; i < json_array_size(scopes); i++) {
        if (json_equal(json_array_get(scopes, i), scope)) {
            return true;
        }
    }
    return false;
}

/* A blocker stands in for another route, so it demands nothing of its own. */
static bool change_is_as_strict(const json_t *a, const json_t *b)
{
    if (!change_flag(b, "protected") || change_flag(b, "blocker") || change_flag(a, "blocker") ||
        change_flag(a, "denies")) {
        return true;
    }
    const json_t *scopes = json_object_get(b, "scopes");
    bool is_as_strict = change_flag(a, "protected") && !change_flag(b, "denies");
    for (size_t i = 0; is_as_strict && i < json_array_size(scopes); i++) {
        is_as_strict = change_has_scope(a, json_array_get(scopes, i));
    }
    return is_as_strict;
}

static bool change_has_same_requests(const json_t *a, const json_t *b)
{
    return json_equal(json_object_get(a, "conditions"), json_object_get(b, "conditions")) &&
           object_int(a, "priority") == object_int(b, "priority");
}

/* A route that has an equivalent among @others takes no request that they would not give it. */
bool route_change_exposes(const json_t *route, const json_t *others)
{
    const char *prefix = object_str(route, "prefix");
    bool exposes = false;
    for (size_t i = 0; route != NULL && i < json_array_size(others); i++) {
        const json_t *other = json_array_get(others, i);
        const char *other_prefix = object_str(other, "prefix");
        if (change_has_same_requests(route, other) && change_is_as_strict(route, other) &&
            !change_flag(other, "blocker")) {
            return false;
        }
        exposes = exposes || (object_int(route, "priority") >= object_int(other, "priority") &&
                              strncasecmp(prefix, other_prefix,
                                          MIN(strlen(prefix), strlen(other_prefix))) == 0 &&
                              !change_is_as_strict(route, other));
    }
    return exposes;
}

static bool change_has_protected(const json_t *routes)
{
    for (size_t i = 0; i < json_array_size(routes); i++) {
        if (change_flag(json_array_get(routes, i), "protected")) {
            return true;
        }
    }
    return false;
}

bool route_change_is_covered(const json_t *stored, const json_t *wanted)
{
    return json_equal(json_object_get(stored, "conditions"),
                      json_object_get(wanted, "conditions")) &&
           change_is_as_strict(stored, wanted);
}

/* In Kong, the conditions of an open route exclude the encoded forms of protected paths. */
static unsigned change_open_route(const json_t *stored,
                                  const json_t *wanted,
                                  const json_t *before,
                                  const json_t *after)
{
    if (wanted != NULL && change_has_protected(after) && !route_change_exposes(wanted, before)) {
        return ACTION_COMPLETE;
    }
    if (!route_change_exposes(stored, after)) {
        return 0;
    }
    return wanted != NULL ? ACTION_REMOVE : ACTION_COMPLETE;
}

unsigned route_change_actions(const json_t *stored,
                              const json_t *wanted,
                              const json_t *before,
                              const json_t *after)
{
    const bool was_protected = change_flag(stored, "protected");
    if (stored != NULL && wanted != NULL && change_has_same_requests(stored, wanted)) {
        return change_is_as_strict(wanted, stored)   ? ACTION_COMPLETE
               : change_is_as_strict(stored, wanted) ? 0
                                                     : ACTION_BLOCK_WANTED;
    }
    if (change_flag(wanted, "protected")) {
        const unsigned copy = !was_protected                        ? 0
                              : route_change_exposes(stored, after) ? ACTION_COPY_BLOCKER
                                                                    : ACTION_COPY;
        return copy |
               (route_change_exposes(wanted, before) ? ACTION_BLOCK_WANTED : ACTION_COMPLETE);
    }
    if (was_protected) {
        return route_change_exposes(stored, after) ? ACTION_BLOCK_STORED : 0;
    }
    return stored != NULL ? change_open_route(stored, wanted, before, after) : 0;
}
