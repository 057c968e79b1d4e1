/* Routes of one service that match the same rules share their settings, so each combination is
 * merged and serialized once. */
#include "api/gateways/route_settings.h"

#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/gateways/gateway_policy.h"
#include "base/hash.h"
#include "base/vector.h"
#include "registry/routes/route_metadata.h"

#define DUMP_FLAGS (JSON_COMPACT | JSON_SORT_KEYS | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(15))

static const struct route_settings no_settings = {.plugins.type = RJ_NULL};

struct settings_cache {
    struct api_req *r;
    const char *section;
    struct slice gateway; /* ?gateway= */
    struct lossy_report *lossy;
    int error;
    struct gateway_policy policy;
    json_t *services; /* the index in @metas of each service */
    VECTOR(struct reg_list) metas;
    json_t *combinations; /* the index in @settings of each combination */
    VECTOR(const struct route_settings *) settings;
    struct buf key;
};

struct slice route_policy_text(struct api_req *r)
{
    struct reg_kv entry;
    const struct acl *caller = reg_read_as(r->reader, NULL);
    const bool found = reg_kv_find(r->reader, SLICE_LIT(ROUTE_POLICY_KEY), &entry);
    (void)reg_read_as(r->reader, caller);
    return found ? entry.value : slice_of(NULL, 0);
}

const char *route_policy_error(struct api_req *r)
{
    struct gateway_policy policy;
    struct errmsg e;
    const struct slice text = route_policy_text(r);
    if (text.len == 0) {
        return NULL;
    }
    const int rc = gateway_policy_parse(&policy, text, &e);
    gateway_policy_fini(&policy);
    if (rc == 0) {
        return NULL;
    }
    return handler_printf(r,
                          "The gateway policy in the key " ROUTE_POLICY_KEY
                          " is invalid: %s. Replace it with `rollcall routes policy write`",
                          e.text);
}

static void settings_cache_free(void *arg)
{
    struct settings_cache *cache = arg;
    gateway_policy_fini(&cache->policy);
    json_decref(cache->services);
    json_decref(cache->combinations);
    vector_fini(&cache->metas);
    vector_fini(&cache->settings);
    buf_fini(&cache->key);
}

struct settings_cache *route_settings_open(struct api_req *r,
                                           const char *section,
                                           struct lossy_report *lossy)
{
    struct settings_cache *cache = api_alloc(r, sizeof *cache);
    *cache = (struct settings_cache){.r = r, .section = section, .lossy = lossy};
    if (section == NULL) {
        return cache;
    }
    api_at_end(r, settings_cache_free, cache);
    cache->gateway = api_value(r, "gateway");
    cache->services = json_object();
    cache->combinations = json_object();
    const struct slice text = route_policy_text(r);
    if (text.len > 0 && gateway_policy_parse(&cache->policy, text, NULL) != 0) {
        cache->error = E_INVAL;
    }
    return cache;
}

int route_settings_error(const struct settings_cache *cache)
{
    return cache->error;
}

/* Return the metadata of the most recently registered instance of @service, healthy or not. */
static struct reg_list newest_meta(struct api_req *r, struct slice service)
{
    struct reg_iter it;
    struct reg_service instance;
    struct reg_list meta = {slice_of(NULL, 0)};
    uint64_t newest = 0;
    reg_instances(r->reader, &it, service);
    while (reg_instances_next(&it, &instance)) {
        if (instance.create_index > newest) {
            newest = instance.create_index;
            meta = instance.meta;
        }
    }
    reg_iter_end(&it);
    return meta;
}

/* Return the index of the metadata of @service in the cache, or -1 without memory. */
static json_int_t service_number(struct settings_cache *cache, struct slice service)
{
    const json_t *known = json_object_getn(cache->services, service.p, service.len);
    if (known != NULL) {
        return json_integer_value(known);
    }
    const json_int_t number = (json_int_t)cache->metas.len;
    struct reg_list meta = {slice_of(NULL, 0)};
    if (cache->policy.n_rules > 0) {
        meta = newest_meta(cache->r, service);
    }
    const bool ok = vector_push(&cache->metas, &meta) &&
                    json_object_setn_new_nocheck(cache->services, service.p, service.len,
                                                 json_integer(number)) == 0;
    return ok ? number : -1;
}

static uint64_t imported_rate_limit(const struct reg_route *route)
{
    const struct slice limit = reg_map_value(route->labels, ROUTE_LABEL_RATE_LIMIT);
    return route->source == ROUTE_BASE_PATH ? slice_to_u64_or(limit, INT32_MAX, 0) : 0;
}

bool route_has_rate_limit(const struct reg_route *route)
{
    return imported_rate_limit(route) > 0;
}

/* Return the settings to which the first rule applies: the imported rate limit, if there is one. */
static json_t *initial_settings(const char *section, const struct reg_route *route)
{
    const json_int_t limit = (json_int_t)imported_rate_limit(route);
    if (limit == 0) {
        return json_object();
    }
    if (strcmp(section, "Kong") == 0) {
        return json_pack("{s:{s:{s:I}}}", "Plugins", "rate-limiting", "minute", limit);
    }
    return json_pack("{s:{s:{s:I,s:i,s:i}}}", "Plugins", "limit-count", "count", limit,
                     "time_window", 60, "rejected_code", 429);
}

static struct rj_value serialize_part(struct settings_cache *cache, const json_t *part)
{
    if (json_object_size(part) == 0) {
        return no_settings.plugins;
    }
    char *text = json_dumps(part, DUMP_FLAGS);
    if (text == NULL) {
        cache->error = E_NOMEM;
        return no_settings.plugins;
    }
    const struct rj_value value = {RJ_OBJECT, api_copy(cache->r, slice_str(text))};
    free(text);
    return value;
}

static const struct route_settings *merge_rules(struct settings_cache *cache,
                                                const struct policy_subject *subject)
{
    json_t *merged = initial_settings(cache->section, subject->route);
    const char *bad_key = NULL;
    bool ok = merged != NULL;
    for (size_t i = 0; ok && i < cache->policy.n_rules; i++) {
        const struct policy_rule *rule = &cache->policy.rules[i];
        ok = !policy_rule_matches(rule, subject) ||
             policy_rule_apply(rule, cache->section, subject->meta, merged, &bad_key) == 0;
    }
    cache->error = ok ? cache->error : E_NOMEM;
    if (bad_key != NULL) {
        lossy_report_add_new_item(cache->lossy, "meta", subject->route->service,
                                  slice_str(bad_key));
    }
    struct route_settings *settings = api_alloc(cache->r, sizeof *settings);
    settings->plugins = serialize_part(cache, json_object_get(merged, "Plugins"));
    settings->service = serialize_part(cache, json_object_get(merged, "Service"));
    settings->upstream = serialize_part(cache, json_object_get(merged, "Upstream"));
    if (settings->service.raw.len + settings->upstream.raw.len > 0) {
        settings->target_hash = hash64_pair(settings->service.raw, settings->upstream.raw);
    }
    json_t *initial = initial_settings(cache->section, subject->route);
    settings->from_policy = !json_equal(initial, merged);
    json_decref(initial);
    json_decref(merged);
    return settings;
}

const struct route_settings *route_settings_get(struct settings_cache *cache,
                                                const struct reg_route *route)
{
    const uint64_t limit = imported_rate_limit(route);
    if (cache->section == NULL || (cache->policy.n_rules == 0 && limit == 0)) {
        return &no_settings;
    }
    const json_int_t service = service_number(cache, route->service);
    if (service < 0) {
        cache->error = E_NOMEM;
        return &no_settings;
    }
    const struct policy_subject subject = {route, cache->metas.items[service], cache->gateway};
    struct buf *key = &cache->key;
    buf_reset(key);
    buf_put_u64(key, (uint64_t)service);
    buf_put_u64(key, limit);
    for (size_t i = 0; i < cache->policy.n_rules; i++) {
        if (policy_rule_matches(&cache->policy.rules[i], &subject)) {
            buf_put_u16(key, (uint16_t)i);
        }
    }
    const json_t *known = json_object_getn(cache->combinations, key->p, key->len);
    if (known != NULL && buf_ok(key)) {
        return cache->settings.items[json_integer_value(known)];
    }
    const struct route_settings *settings = merge_rules(cache, &subject);
    const json_int_t number = (json_int_t)cache->settings.len;
    if (!buf_ok(key) || !vector_push(&cache->settings, &settings) ||
        json_object_setn_new_nocheck(cache->combinations, key->p, key->len, json_integer(number)) !=
            0) {
        cache->error = E_NOMEM;
    }
    return settings;
}

bool route_settings_has(const struct rj_value *part, const char *name)
{
    struct rj_value ignored;
    return part->type == RJ_OBJECT && rj_member(part->raw, name, &ignored);
}

void route_settings_put(struct json *j,
                        const struct rj_value *part,
                        bool (*omit)(struct slice name))
{
    struct rj_value value;
    struct slice name;
    if (part->type != RJ_OBJECT) {
        return;
    }
    for (struct rj_iter it = rj_iter(part); rj_next(&it, &name, &value);) {
        if (omit == NULL || !omit(name)) {
            /* The member is copied as text, from the name's opening quote, to keep its escapes. */
            json_raw(j, slice_of(name.p - 1, (size_t)(value.raw.p - name.p) + 1 + value.raw.len));
        }
    }
}

void route_settings_put_merged(struct json *j, struct slice generated, struct slice overrides)
{
    json_t *merged = json_loadb(generated.p, generated.len, 0, NULL);
    json_t *patch = json_loadb(overrides.p, overrides.len, 0, NULL);
    char *text = NULL;
    if (json_object_update_recursive(merged, patch) == 0) {
        text = json_dumps(merged, DUMP_FLAGS);
    }
    if (text != NULL) {
        json_raw(j, slice_str(text));
    }
    j->b->failed = j->b->failed || text == NULL;
    free(text);
    json_decref(patch);
    json_decref(merged);
}
