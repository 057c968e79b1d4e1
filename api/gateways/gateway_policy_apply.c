/* Evaluates the rules of a gateway policy. Settings are merged as in RFC 7396: objects merge, null
 * removes a member, and any other value replaces the previous one. Validation has limited the depth
 * of the document, and thereby of each recursion. */
#include <string.h>

#include "api/gateways/gateway_policy.h"
#include "base/vector.h"
#include "registry/routes/route_check.h"

enum { META_DIGITS_MAX = 9, META_NUMBER_MAX = 999999999, META_STRING_MAX = 512 };

static bool pair_matches(struct policy_pair pair, struct reg_list map)
{
    struct rd it = reg_list_iter(map);
    struct slice name;
    struct slice value;
    while (pair.name.len > 0 && reg_list_next(&it, &name) && reg_list_next(&it, &value)) {
        if (slice_eq(name, pair.name)) {
            return pair.value.len == 0 || slice_eq(value, pair.value);
        }
    }
    return pair.name.len == 0;
}

bool policy_rule_matches(const struct policy_rule *rule, const struct policy_subject *subject)
{
    const struct reg_route *route = subject->route;
    return (rule->service.len == 0 || slice_ieq(rule->service, route->service)) &&
           (rule->gateway.len == 0 || slice_eq(rule->gateway, subject->gateway)) &&
           (rule->auth.len == 0 || slice_is(rule->auth, route_auth_names[route->auth])) &&
           slice_starts(route->path, rule->path) && pair_matches(rule->label, route->labels) &&
           pair_matches(rule->meta, subject->meta);
}

/* Return @text as an integer within the limits of @reference, or NULL if it is not a number. */
static json_t *meta_integer(const json_t *reference, struct slice text)
{
    const json_t *min = json_object_get(reference, "Min");
    const json_t *max = json_object_get(reference, "Max");
    const json_int_t fallback = json_integer_value(json_object_get(reference, "Default"));
    uint64_t number = 0;
    if (text.len > META_DIGITS_MAX || (text.len > 0 && !slice_to_u64(text, UINT64_MAX, &number))) {
        return NULL;
    }
    /* Gateways reject 0 for most settings, so it needs a Min or a Default of 0. */
    const json_int_t lowest = min != NULL ? json_integer_value(min) : MIN(fallback, 1);
    const json_int_t highest = max != NULL ? json_integer_value(max) : META_NUMBER_MAX;
    return json_integer(MIN(MAX((json_int_t)number, lowest), highest));
}

/* Return @text with the type of the default in @reference, or NULL if it is unusable. */
static json_t *meta_value(const json_t *reference, struct slice text)
{
    const json_t *fallback = json_object_get(reference, "Default");
    if (json_is_integer(fallback)) {
        return meta_integer(reference, text);
    }
    if (json_is_boolean(fallback)) {
        const bool value = slice_ieq(text, SLICE_LIT("true"));
        return value || slice_ieq(text, SLICE_LIT("false")) ? json_boolean(value) : NULL;
    }
    /* Gateways expand "$" and "{" to variables, secrets and templates. */
    if (route_check_name(text, "value", META_STRING_MAX, NULL) != 0) {
        return NULL;
    }
    return json_stringn(text.p, text.len);
}

/* Return a copy of @value in which each reference is replaced, or NULL without memory. */
static json_t *resolve_references(json_t *value, struct reg_list meta, const char **bad_key)
{
    const char *key = json_string_value(json_object_get(value, "FromMeta"));
    if (key != NULL) {
        const struct slice text = reg_map_value(meta, key);
        json_t *found = text.len > 0 ? meta_value(value, text) : NULL;
        if (text.len > 0 && found == NULL) {
            *bad_key = key;
        }
        return found != NULL ? found : json_copy(json_object_get(value, "Default"));
    }
    json_t *copy = json_copy(value);
    bool ok = copy != NULL;
    for (size_t i = 0; ok && i < json_array_size(copy); i++) {
        json_t *item = resolve_references(json_array_get(value, i), meta, bad_key);
        ok = json_array_set_new(copy, i, item) == 0;
    }
    for (void *it = json_object_iter(copy); ok && it != NULL;
         it = json_object_iter_next(copy, it)) {
        json_t *member = resolve_references(json_object_iter_value(it), meta, bad_key);
        ok = json_object_iter_set_new(copy, it, member) == 0;
    }
    if (!ok) {
        json_decref(copy);
        return NULL;
    }
    return copy;
}

static bool merge_patch(json_t *target, json_t *patch)
{
    bool ok = true;
    for (void *it = json_object_iter(patch); ok && it != NULL;
         it = json_object_iter_next(patch, it)) {
        const char *key = json_object_iter_key(it);
        json_t *value = json_object_iter_value(it);
        if (json_is_null(value)) {
            (void)json_object_del(target, key); /* it may be absent */
        } else if (!json_is_object(value)) {
            ok = json_object_set(target, key, value) == 0;
        } else {
            ok = (json_is_object(json_object_get(target, key)) ||
                  json_object_set_new(target, key, json_object()) == 0) &&
                 merge_patch(json_object_get(target, key), value);
        }
    }
    return ok;
}

int policy_rule_apply(const struct policy_rule *rule,
                      const char *section,
                      struct reg_list meta,
                      json_t *settings,
                      const char **bad_key)
{
    json_t *own = json_object_get(rule->body, section);
    if (own == NULL) {
        return 0;
    }
    json_t *patch = resolve_references(own, meta, bad_key);
    const bool ok = patch != NULL && merge_patch(settings, patch);
    json_decref(patch);
    return ok ? 0 : E_NOMEM;
}
