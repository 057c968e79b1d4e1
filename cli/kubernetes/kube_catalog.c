/* For each instance, the catalog records a hash of its definition and its health. A pass maps
 * each due Service, and adds its differences to a batch: ready instances first, and
 * deletions last. Only the batch holds definitions, so memory does not grow with the size of a
 * change.
 */
#include <stdio.h>

#include "base/clock.h"
#include "cli/kubernetes/kube_catalog_private.h"
#include "cli/kubernetes/kube_mapping.h"
#include "cli/kubernetes/kube_settings.h"
#include "cli/sync/sync_driver.h"

enum {
    PASS_MS = 500,
    URGENT_CHANGES_MAX = 8,
    UNREADABLE_RETRY_MS = 1000, /* for a Service in a forbidden namespace */
    ID_SIZE = 2 * KUBE_KEY_SIZE,
};

const struct kube_check_text kube_check_texts[KUBE_HEALTH_STATES] = {
    [KUBE_READY] = {"passing", "The endpoint is ready in Kubernetes"},
    [KUBE_NOT_READY] = {"critical", "The endpoint is not ready in Kubernetes"},
    [KUBE_TERMINATING] = {"critical", "The endpoint is terminating or gone in Kubernetes"},
};

static void catalog_renew(json_t **object)
{
    json_decref(*object);
    *object = kube_new(json_object());
}

void kube_catalog_forget(struct kube_catalog *catalog)
{
    catalog_renew(&catalog->errors);
    catalog_renew(&catalog->warnings);
    catalog_renew(&catalog->entries);
    catalog_renew(&catalog->settings);
    catalog_renew(&catalog->inherited);
    catalog_renew(&catalog->rejections);
    json_decref(catalog->expiry_check);
    catalog->expiry_check = NULL;
    catalog->instances = 0;
    catalog->is_complete = false;
}

void kube_catalog_init(struct kube_catalog *catalog)
{
    kube_catalog_forget(catalog);
    catalog->due = kube_new(json_object());
    catalog->batch = kube_new(json_array());
}

void kube_catalog_fini(struct kube_catalog *catalog)
{
    json_decref(catalog->errors);
    json_decref(catalog->warnings);
    json_decref(catalog->expiry_check);
    json_decref(catalog->entries);
    json_decref(catalog->settings);
    json_decref(catalog->inherited);
    json_decref(catalog->due);
    json_decref(catalog->rejections);
    json_decref(catalog->batch);
}

/* Hashes the fields that are equal in a definition and in the catalog's response. */
static json_int_t catalog_hash(const json_t *instance)
{
    static const char *const fields[] = {"Service", "Address", "Ports",    "Tags",
                                         "Meta",    "Weights", "Locality", "TaggedAddresses"};
    json_t *values = kube_new(json_array());
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        json_t *value = json_object_get(instance, fields[i]);
        kube_append(values, value != NULL ? json_incref(value) : json_null());
    }
    char hash[SYNC_HASH_SIZE];
    (void)sync_json_hash(values, hash); /* it fails only for NULL */
    json_decref(values);
    return (json_int_t)(strtoull(hash, NULL, 16) >> 1U);
}

json_t *kube_entry_new(const json_t *instance, const json_t *previous, enum kube_health health)
{
    json_t *address = instance != NULL ? json_object_get(instance, "Address")
                                       : json_array_get(previous, ENTRY_ADDRESS);
    const json_int_t hash =
        instance != NULL ? catalog_hash(instance) : kube_entry_get(previous, ENTRY_HASH);
    return kube_new(json_pack("[I, O?, i, i, I]", hash, address, (int)health, 0,
                              kube_entry_get(previous, ENTRY_INDEX)));
}

/* Makes the Service @key due at @due_ms, unless it is due earlier. */
static void catalog_schedule(struct kube_catalog *catalog, const char *key, json_int_t due_ms)
{
    const json_t *earlier = json_object_get(catalog->due, key);
    if (earlier == NULL || due_ms < json_integer_value(earlier)) {
        kube_set(catalog->due, key, json_integer(due_ms));
    }
}

static int catalog_compare_target(struct kube_catalog *catalog,
                                  const char *key,
                                  const json_t *service,
                                  const char *name,
                                  const json_t *target,
                                  struct errmsg *e)
{
    char id[ID_SIZE];
    (void)snprintf(id, sizeof id, "%s.%s", key, name);
    json_t *entry = kube_get(catalog->entries, key, id);
    const bool has_moved = !object_bool(service, "lacks_nodes") &&
                           strcmp(kube_mapping_address(service, target),
                                  kube_str(json_array_get(entry, ENTRY_ADDRESS))) != 0;
    json_t *instance = kube_mapping_instance(service, target, id);
    if (kube_batch_rejects(catalog, key, instance) ||
        (object_bool(service, "keeps_definitions") && !has_moved)) {
        json_decref(instance);
        instance = NULL;
    }
    /* A definition that cannot be replaced must not pass with an address that it has lost. */
    json_t *wanted = kube_entry_new(
        instance, entry,
        instance == NULL && has_moved ? KUBE_TERMINATING : kube_mapping_health(target));
    kube_entry_set(entry, ENTRY_MISSING_MS, 0);
    const bool differs = (entry != NULL || instance != NULL) && !json_equal(entry, wanted);
    const int rc =
        differs ? kube_batch_add_instance(catalog, key, id, instance, json_incref(wanted), e) : 0;
    json_decref(wanted);
    json_decref(instance);
    return rc;
}

/* Handles an instance without a target. An endpoint can disappear briefly while it moves between
 * slices. */
static int catalog_compare_surplus(struct kube_catalog *catalog,
                                   const char *key,
                                   const char *id,
                                   json_t *entry,
                                   struct errmsg *e)
{
    const json_int_t now_ms = (json_int_t)clock_mono_ms();
    if (kube_entry_get(entry, ENTRY_MISSING_MS) == 0) {
        kube_entry_set(entry, ENTRY_MISSING_MS, now_ms);
    }
    const json_int_t due_ms = kube_entry_get(entry, ENTRY_MISSING_MS) + catalog->removal_delay_ms;
    if (kube_entry_get(entry, ENTRY_HEALTH) != KUBE_TERMINATING && now_ms < due_ms) {
        catalog_schedule(catalog, key, due_ms);
        return 0;
    }
    return kube_batch_add_instance(catalog, key, id, NULL, NULL, e);
}

/* Returns the new resolved form of @reduced, or an empty object if @reduced is NULL. */
static json_t *catalog_resolve(struct kube_catalog *catalog, const char *key, json_t *reduced)
{
    const json_t *rejection = json_object_get(catalog->rejections, key);
    if (object_int(rejection, "until") <= (json_int_t)clock_mono_ms()) {
        (void)json_object_del(catalog->rejections, key); /* it may be missing */
        rejection = NULL;
    }
    const struct kube_history history = {
        .stored = json_object_get(catalog->settings, key),
        .inherited = json_object_get(catalog->inherited, key),
        .denied_names = json_object_get(rejection, "names"),
        .has_instances = json_object_get(catalog->entries, key) != NULL,
    };
    json_t *service =
        reduced != NULL ? kube_settings_resolve(reduced, &history) : kube_new(json_object());
    if (rejection != NULL) {
        kube_settings_add_error(service, "%s", object_str(rejection, "error"));
        catalog_schedule(catalog, key, object_int(rejection, "until"));
    } else if (object_str(service, "error")[0] == '\0') {
        (void)json_object_del(catalog->inherited, key); /* it may be missing */
    }
    return service;
}

static int catalog_compare_instances(struct kube_catalog *catalog,
                                     const char *key,
                                     const json_t *service,
                                     json_t *targets,
                                     struct errmsg *e)
{
    int rc = 0;
    const char *name;
    json_t *value;
    /* If the pass ends early, the Service keeps its passing instances until it has new ones. */
    for (enum kube_health health = KUBE_READY; health < KUBE_HEALTH_STATES; health++) {
        json_object_foreach(targets, name, value)
        {
            if (rc == 0 && kube_mapping_health(value) == health) {
                rc = catalog_compare_target(catalog, key, service, name, value, e);
            }
        }
    }
    /* A flush changes the entries, so the loop reads a copy. */
    json_t *entries = json_copy(json_object_get(catalog->entries, key));
    json_object_foreach(entries, name, value)
    {
        const size_t prefix = strnlen(name, strlen(key) + 1);
        if (rc == 0 && json_object_get(targets, name + prefix) == NULL) {
            rc = catalog_compare_surplus(catalog, key, name, value, e);
        }
    }
    json_decref(entries);
    return rc;
}

/* Sets the member @key of @messages, or removes it if @message is NULL or empty. */
static void catalog_set_message(json_t *messages, const char *key, json_t *message)
{
    if (json_string_length(message) > 0) {
        kube_set(messages, key, json_incref(message));
    } else {
        (void)json_object_del(messages, key); /* it may be missing */
    }
}

static int catalog_compare_service(struct kube_catalog *catalog, const char *key, struct errmsg *e)
{
    json_t *reduced = NULL;
    if (!kube_cache_find(catalog->cache, key, &reduced)) {
        catalog_schedule(catalog, key, (json_int_t)clock_mono_ms() + UNREADABLE_RETRY_MS);
        return 0;
    }
    json_t *selected = object_bool(reduced, "unselected") ? NULL : reduced;
    json_t *service = catalog_resolve(catalog, key, selected);
    json_t *targets = selected != NULL && !object_bool(service, "excluded")
                          ? kube_cache_targets(catalog->cache, key, service)
                          : NULL;
    kube_settings_report_ignored(service, reduced);
    catalog_set_message(catalog->errors, key, json_object_get(service, "error"));
    catalog_set_message(catalog->warnings, key, json_object_get(service, "warning"));
    int rc = catalog_compare_instances(catalog, key, service, targets, e);
    json_t *stored = json_object_get(catalog->settings, key);
    kube_settings_note_port(service, kube_mapping_default_port(targets), stored);
    json_t *settings = json_object_get(service, "settings");
    if (rc == 0 && settings != stored && !json_equal(settings, stored)) {
        rc = kube_batch_add_settings(catalog, key, settings, e);
    }
    json_decref(targets);
    json_decref(service);
    json_decref(reduced);
    return rc;
}

/* Compares the due Services among @keys until @deadline_ms, and writes up to @quota changes of
 * each. Returns E_AGAIN if one stays due. */
static int catalog_run(struct kube_catalog *catalog,
                       json_t *keys,
                       size_t quota,
                       uint64_t deadline_ms,
                       struct errmsg *e)
{
    const json_int_t start_ms = (json_int_t)clock_mono_ms();
    catalog->deadline_ms = deadline_ms;
    bool has_more = false;
    const char *key;
    json_t *due_ms;
    json_object_foreach(keys, key, due_ms)
    {
        if (json_integer_value(due_ms) > start_ms) {
            continue;
        }
        if (clock_mono_ms() > deadline_ms) {
            has_more = true;
            break;
        }
        /* A Service that is due again moves to the end, so that it cannot starve the others. */
        (void)json_object_del(catalog->due, key); /* it exists */
        catalog->quota = quota;
        const int rc = catalog_compare_service(catalog, key, e);
        if (rc == E_AGAIN) {
            kube_set(catalog->due, key, json_integer(0));
            has_more = true;
        } else if (rc != 0) {
            return rc;
        }
    }
    const int rc = kube_batch_flush(catalog, e);
    return rc == 0 && has_more ? E_AGAIN : rc;
}

/* During a backlog, each newly changed Service first gets a few changes, so that a single
 * terminating pod does not wait for the bulk changes of other Services. */
int kube_catalog_update(struct kube_catalog *catalog, struct errmsg *e)
{
    const uint64_t start_ms = clock_mono_ms();
    json_t *changed = kube_new(json_object());
    catalog->was_rejected = false;
    kube_cache_take_changes(catalog->cache, false, changed);
    const char *key;
    json_t *value;
    json_object_foreach(changed, key, value)
    {
        kube_set(catalog->due, key, json_integer(0));
    }
    int rc = json_object_size(catalog->due) > 1
                 ? catalog_run(catalog, changed, URGENT_CHANGES_MAX, start_ms + PASS_MS, e)
                 : 0;
    if (rc == 0 || rc == E_AGAIN) {
        json_t *keys = kube_new(json_copy(catalog->due));
        rc = catalog_run(catalog, keys, SIZE_MAX, clock_mono_ms() + PASS_MS, e);
        json_decref(keys);
    }
    json_decref(changed);
    return rc == 0 && catalog->was_rejected ? E_AGAIN : rc;
}

void kube_catalog_skip(struct kube_catalog *catalog)
{
    catalog->is_complete = false;
    kube_cache_take_changes(catalog->cache, false, catalog->due);
    (void)json_object_clear(catalog->due); /* it is an object */
}
