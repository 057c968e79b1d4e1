/* Validates a gateway policy. Each error names the position, such as "Rules[2].Kong.Service". */
#include "api/gateways/gateway_policy.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/hash.h"
#include "base/hash_map.h"
#include "base/text/json_reader.h"
#include "base/text/suggest.h"
#include "base/text/syntax_error.h"
#include "base/vector.h"
#include "registry/routes/route_check.h"

enum { POSITION_SIZE = 64, PLUGIN_NAME_MAX = 64 };

/* The parts of a gateway's section, with the fields that Rollcall generates itself. */
static const struct policy_part {
    const char *section;
    const char *name;
    const char *const generated[10];
} parts[] = {
    {"APISIX", "Plugins", {NULL}},
    {"APISIX", "Upstream", {"id", "labels", "nodes", "discovery_type", "service_name", "scheme"}},
    {"Kong", "Plugins", {NULL}},
    {"Kong",
     "Service",
     {"id", "name", "tags", "url", "host", "port", "protocol", "routes", "plugins"}},
    {"Kong", "Upstream", {"id", "name", "tags", "targets"}},
};

/* Check that @value is an object with only the members in @known, which ends with NULL. */
static int policy_check_members(json_t *value,
                                const char *const *known,
                                const char *position,
                                struct errmsg *e)
{
    if (!json_is_object(value)) {
        return err_set(e, E_INVAL, "%s must be an object", position);
    }
    for (void *it = json_object_iter(value); it != NULL; it = json_object_iter_next(value, it)) {
        const char *key = json_object_iter_key(it);
        struct suggest similar = suggest_for(key);
        size_t i = 0;
        for (; known[i] != NULL && strcmp(known[i], key) != 0; i++) {
            if (strcasecmp(known[i], key) == 0) {
                return err_set(e, E_INVAL, "%s: write \"%s\" as \"%s\"", position, key, known[i]);
            }
            suggest_try(&similar, known[i]);
        }
        if (known[i] == NULL && similar.best != NULL) {
            return err_set(e, E_INVAL, "%s: unknown field \"%.64s\"; did you mean \"%s\"?",
                           position, key, similar.best);
        }
        if (known[i] == NULL) {
            return err_set(e, E_INVAL, "%s: unknown field \"%.64s\"", position, key);
        }
    }
    return 0;
}

static int check_reference(json_t *reference, const char *position, struct errmsg *e)
{
    static const char *const known[] = {"FromMeta", "Default", "Min", "Max", NULL};
    const json_t *fallback = json_object_get(reference, "Default");
    const json_t *min = json_object_get(reference, "Min");
    const json_t *max = json_object_get(reference, "Max");
    const int rc = policy_check_members(reference, known, position, e);
    if (rc != 0) {
        return rc;
    }
    if (json_string_length(json_object_get(reference, "FromMeta")) == 0) {
        return err_set(e, E_INVAL, "%s: FromMeta must be the name of a metadata key", position);
    }
    if (!json_is_integer(fallback) && !json_is_boolean(fallback) && !json_is_string(fallback)) {
        return err_set(e, E_INVAL, "%s: FromMeta needs a Default: an integer, boolean or string",
                       position);
    }
    const json_int_t number = json_integer_value(fallback);
    const bool min_ok = min == NULL || (json_is_integer(min) && json_integer_value(min) <= number);
    const bool max_ok = max == NULL || (json_is_integer(max) && json_integer_value(max) >= number);
    if (!min_ok || !max_ok || (!json_is_integer(fallback) && (min != NULL || max != NULL))) {
        return err_set(e, E_INVAL, "%s: Min, Default and Max must be integers in ascending order",
                       position);
    }
    return 0;
}

/* Check the references to metadata in @value. ROUTE_JSON_DEPTH limits the recursion. */
static int check_references(json_t *value, const char *position, struct errmsg *e)
{
    if (json_object_get(value, "FromMeta") != NULL) {
        return check_reference(value, position, e);
    }
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < json_array_size(value); i++) {
        rc = check_references(json_array_get(value, i), position, e);
    }
    for (void *it = json_object_iter(value); rc == 0 && it != NULL;
         it = json_object_iter_next(value, it)) {
        rc = check_references(json_object_iter_value(it), position, e);
    }
    return rc;
}

static int check_plugins(json_t *plugins, const char *position, struct errmsg *e)
{
    for (void *it = json_object_iter(plugins); it != NULL;
         it = json_object_iter_next(plugins, it)) {
        const char *name = json_object_iter_key(it);
        const json_t *config = json_object_iter_value(it);
        if (route_check_name(slice_str(name), "a plugin name", PLUGIN_NAME_MAX, e) != 0) {
            err_prefix(e, "%s", position);
            return E_INVAL;
        }
        if (!json_is_null(config) &&
            (!json_is_object(config) || json_object_get(config, "FromMeta") != NULL)) {
            return err_set(e, E_INVAL, "%s.%s must be an object with settings, or null", position,
                           name);
        }
    }
    return 0;
}

static int check_part(json_t *value, const struct policy_part *part, size_t rule, struct errmsg *e)
{
    char position[POSITION_SIZE];
    (void)snprintf(position, sizeof position, "Rules[%zu].%s.%s", rule, part->section, part->name);
    if (!json_is_object(value) || json_object_get(value, "FromMeta") != NULL) {
        return err_set(e, E_INVAL, "%s must be an object of names and values", position);
    }
    for (const char *const *field = part->generated; *field != NULL; field++) {
        if (json_object_get(value, *field) != NULL) {
            return err_set(e, E_INVAL, "%s: remove \"%s\", which Rollcall generates", position,
                           *field);
        }
    }
    if (strcmp(part->name, "Plugins") == 0 && check_plugins(value, position, e) != 0) {
        return E_INVAL;
    }
    return check_references(value, position, e);
}

static int check_sections(json_t *body, size_t rule, struct errmsg *e)
{
    static const char *const apisix[] = {"Plugins", "Upstream", NULL};
    static const char *const kong[] = {"Plugins", "Service", "Upstream", NULL};
    if (json_object_get(body, "APISIX") == NULL && json_object_get(body, "Kong") == NULL) {
        return err_set(e, E_INVAL, "Rules[%zu] has no settings: add APISIX or Kong", rule);
    }
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        char position[POSITION_SIZE];
        json_t *section = json_object_get(body, parts[i].section);
        json_t *value = json_object_get(section, parts[i].name);
        const char *const *known = strcmp(parts[i].section, "Kong") == 0 ? kong : apisix;
        (void)snprintf(position, sizeof position, "Rules[%zu].%s", rule, parts[i].section);
        if ((section != NULL && policy_check_members(section, known, position, e) != 0) ||
            (value != NULL && check_part(value, &parts[i], rule, e) != 0)) {
            return E_INVAL;
        }
    }
    return 0;
}

static struct slice string_member(const json_t *object, const char *name)
{
    return slice_str(json_string_value(json_object_get(object, name)));
}

static struct policy_pair split_pair(struct slice text)
{
    const char *colon = text.len == 0 ? NULL : memchr(text.p, ':', text.len);
    if (colon == NULL) {
        return (struct policy_pair){.name = text};
    }
    const size_t length = (size_t)(colon - text.p);
    return (struct policy_pair){slice_of(text.p, length), slice_from(text, length + 1)};
}

static int parse_rule(json_t *body, size_t index, struct policy_rule *rule, struct errmsg *e)
{
    enum { N_STRINGS = 7 };
    static const char *const known[] = {"Description", "Service", "Gateway", "Path", "Auth",
                                        "Label",       "Meta",    "APISIX",  "Kong", NULL};
    char position[POSITION_SIZE];
    (void)snprintf(position, sizeof position, "Rules[%zu]", index);
    if (policy_check_members(body, known, position, e) != 0) {
        return E_INVAL;
    }
    for (size_t i = 0; i < N_STRINGS; i++) {
        const struct slice value = string_member(body, known[i]);
        if (json_object_get(body, known[i]) != NULL && (value.len == 0 || value.p[0] == ':')) {
            return err_set(e, E_INVAL, "%s.%s must be a non-empty string", position, known[i]);
        }
    }
    *rule = (struct policy_rule){.service = string_member(body, "Service"),
                                 .gateway = string_member(body, "Gateway"),
                                 .path = string_member(body, "Path"),
                                 .auth = string_member(body, "Auth"),
                                 .label = split_pair(string_member(body, "Label")),
                                 .meta = split_pair(string_member(body, "Meta")),
                                 .body = body};
    if (slice_is(rule->service, "*")) {
        return err_set(e, E_INVAL, "%s: to match all services, omit Service", position);
    }
    if (rule->path.len > 0 && (rule->path.p[0] != '/' || strchr(rule->path.p, '*') != NULL)) {
        return err_set(e, E_INVAL, "%s.Path must be a path prefix, such as /api/, without '*'",
                       position);
    }
    if (rule->auth.len > 0 && !slice_is(rule->auth, "none") && !slice_is(rule->auth, "optional") &&
        !slice_is(rule->auth, "required")) {
        return err_set(e, E_INVAL, "%s.Auth must be none, optional or required", position);
    }
    return check_sections(body, index, e);
}

/* Each route repeats its settings, so their size multiplies the size of a configuration. */
static int policy_check_size(const struct gateway_policy *policy, struct errmsg *e)
{
    struct hash_map by_service = {0};
    uint64_t general = 0;
    uint64_t largest = 0;
    for (size_t i = 0; i < policy->n_rules; i++) {
        const struct policy_rule *rule = &policy->rules[i];
        const uint64_t size = json_dumpb(rule->body, NULL, 0, JSON_COMPACT);
        if (rule->service.len == 0) {
            general += size;
            continue;
        }
        uint64_t name = HASH64_INIT;
        for (size_t k = 0; k < rule->service.len; k++) {
            name = hash64_step(name, (unsigned char)slice_lower(rule->service.p[k]));
        }
        const uint64_t *before = hash_map_find(&by_service, name);
        const uint64_t total = size + (before != NULL ? *before : 0);
        (void)hash_map_put(&by_service, name, total); /* the name may be known */
        largest = MAX(largest, total);
    }
    hash_map_fini(&by_service);
    if (general + largest > POLICY_ROUTE_BYTES_MAX) {
        return err_set(e, E_INVAL, "the rules that apply to one service exceed %d bytes",
                       POLICY_ROUTE_BYTES_MAX);
    }
    return 0;
}

int gateway_policy_parse(struct gateway_policy *policy, struct slice text, struct errmsg *e)
{
    static const char *const known[] = {"Rules", NULL};
    json_error_t error;
    struct rj_value value;
    *policy = (struct gateway_policy){.document = json_loadb(text.len > 0 ? text.p : "", text.len,
                                                             JSON_REJECT_DUPLICATES, &error)};
    if (policy->document == NULL) {
        struct errmsg cause;
        const int rc = syntax_json_error(text, &error, &cause);
        return err_set(e, rc, "invalid JSON in %s", cause.text);
    }
    if (!rj_parse(text, &value)) {
        return err_set(e, E_INVAL, "the policy is nested more than %d levels deep",
                       ROUTE_JSON_DEPTH);
    }
    if (policy_check_members(policy->document, known, "the policy", e) != 0) {
        return E_INVAL;
    }
    const json_t *rules = json_object_get(policy->document, "Rules");
    if (!json_is_array(rules) || json_array_size(rules) > POLICY_RULES_MAX) {
        return err_set(e, E_INVAL, "Rules must be an array of at most %d rules", POLICY_RULES_MAX);
    }
    policy->rules = calloc(json_array_size(rules) + 1, sizeof *policy->rules);
    if (policy->rules == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    for (size_t i = 0; i < json_array_size(rules); i++) {
        if (parse_rule(json_array_get(rules, i), i, &policy->rules[i], e) != 0) {
            return E_INVAL;
        }
    }
    policy->n_rules = json_array_size(rules);
    return policy_check_size(policy, e);
}

void gateway_policy_fini(struct gateway_policy *policy)
{
    json_decref(policy->document);
    free(policy->rules);
    *policy = (struct gateway_policy){0};
}
