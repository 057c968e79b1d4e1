/* A change is an object with `key` (of its Service), `text` (its operations) and `ops` (their
 * number). A change of an instance adds `id`, `name` and `entry`. Another change has `settings`,
 * unless it deletes them.
 *
 * The rejections of a Service last until the time `until`. They have the first `error`, the `names`
 * that the token may not write, and `ids` with an enum rejected_part for each instance. */
#include <stdio.h>

#include "base/clock.h"
#include "base/escape.h"
#include "cli/kubernetes/kube_catalog_private.h"

enum {
    BATCH_CHANGES_MAX = (128 - KUBE_HEADER_OPS) / 2,
    BATCH_SIZE_MAX = 128 * 1024, /* a larger change is sent alone */
};

enum rejected_part { REJECTED_NOTHING, REJECTED_DEFINITION, REJECTED_EVERYTHING };

static enum rejected_part batch_rejected_part(const struct kube_catalog *catalog,
                                              const char *key,
                                              const char *id)
{
    return (enum rejected_part)object_int(kube_get(catalog->rejections, key, "ids"), id);
}

static bool batch_denies_name(const struct kube_catalog *catalog, const char *key, const char *name)
{
    return json_object_get(kube_get(catalog->rejections, key, "names"), name) != NULL;
}

bool kube_batch_rejects(const struct kube_catalog *catalog, const char *key, const json_t *instance)
{
    return batch_denies_name(catalog, key, object_str(instance, "Service")) ||
           batch_rejected_part(catalog, key, object_str(instance, "ID")) != REJECTED_NOTHING;
}

/* The settings have the empty ID. They are not stored while they may have a denied name. */
static bool batch_omits(const struct kube_catalog *catalog, const json_t *change)
{
    const char *key = object_str(change, "key");
    const char *id = object_str(change, "id");
    const char *name = object_str(change, "name");
    const enum rejected_part part = batch_rejected_part(catalog, key, id);
    return part == REJECTED_EVERYTHING ||
           (name[0] != '\0' &&
            (part != REJECTED_NOTHING || batch_denies_name(catalog, key, name))) ||
           (id[0] == '\0' && kube_get(catalog->rejections, key, "names") != NULL);
}

static void batch_reject_change(struct kube_catalog *catalog,
                                const json_t *change,
                                const json_t *error)
{
    const char *key = object_str(change, "key");
    const char *id = object_str(change, "id");
    const char *name = object_str(change, "name");
    const bool is_denial = kube_writer_is_denial(error);
    json_t *rejection = kube_child(catalog->rejections, key);
    if (json_object_size(rejection) == 0) {
        kube_set(
            rejection, "until",
            json_integer(catalog->retry_ms > 0 ? (json_int_t)clock_mono_ms() + catalog->retry_ms
                                               : LLONG_MAX));
        kube_set(rejection, "error",
                 is_denial || id[0] == '\0'
                     ? json_string(object_str(error, "What"))
                     : json_sprintf("%s: %s", id, object_str(error, "What")));
    }
    if (is_denial && name[0] != '\0') {
        kube_set(kube_child(rejection, "names"), name, json_null());
    } else {
        kube_set(kube_child(rejection, "ids"), id,
                 json_integer(name[0] != '\0' ? REJECTED_DEFINITION : REJECTED_EVERYTHING));
    }
    kube_set(catalog->due, key, json_integer(0));
    catalog->was_rejected = true;
}

/* Records the rejections, and removes all changes of their Services from the batch. Returns false
 * if that removes nothing. */
static bool batch_reject(struct kube_catalog *catalog, const json_t *errors)
{
    const size_t count = json_array_size(catalog->batch);
    json_t *keys = kube_new(json_object());
    size_t i;
    json_t *change;
    json_int_t first_op = KUBE_HEADER_OPS;
    json_array_foreach(catalog->batch, i, change)
    {
        for (size_t k = 0; k < json_array_size(errors); k++) {
            const json_int_t op = object_int(json_array_get(errors, k), "OpIndex");
            if (op >= first_op && op < first_op + object_int(change, "ops")) {
                batch_reject_change(catalog, change, json_array_get(errors, k));
                kube_set(keys, object_str(change, "key"), json_null());
                break;
            }
        }
        first_op += object_int(change, "ops");
    }
    for (i = count; i > 0; i--) {
        if (json_object_get(keys, object_str(json_array_get(catalog->batch, i - 1), "key"))) {
            (void)json_array_remove(catalog->batch, i - 1); /* it exists */
        }
    }
    json_decref(keys);
    return json_array_size(catalog->batch) < count;
}

static void batch_record_settings(struct kube_catalog *catalog, const json_t *change)
{
    json_t *settings = json_object_get(change, "settings");
    if (settings != NULL) {
        kube_set(catalog->settings, object_str(change, "key"), json_incref(settings));
    } else {
        (void)json_object_del(catalog->settings, object_str(change, "key")); /* it exists */
    }
}

/* Updates the entries after @change was written at @index, and appends its log line. */
static void batch_record_instance(struct kube_catalog *catalog,
                                  const json_t *change,
                                  json_int_t index,
                                  struct buf *log)
{
    const char *key = object_str(change, "key");
    const char *id = object_str(change, "id");
    json_t *entries = kube_child(catalog->entries, key);
    json_t *entry = json_object_get(change, "entry");
    if (entry == NULL) {
        escape_line(log, "delete %s", id);
        (void)json_object_del(entries, id); /* it exists */
        if (json_object_size(entries) == 0) {
            (void)json_object_del(catalog->entries, key);
        }
        catalog->deleted++;
        catalog->instances--;
        return;
    }
    const char *name = object_str(change, "name");
    const bool is_new = json_object_get(entries, id) == NULL;
    escape_line(log, "%s %s (%s%s%s)", is_new ? "create" : "update", id, name,
                name[0] != '\0' ? ", " : "",
                kube_check_texts[kube_entry_get(entry, ENTRY_HEALTH)].status);
    if (name[0] != '\0') {
        kube_entry_set(entry, ENTRY_INDEX, index);
    }
    kube_set(entries, id, json_incref(entry));
    catalog->created += is_new;
    catalog->updated += !is_new;
    catalog->instances += is_new;
}

int kube_batch_flush(struct kube_catalog *catalog, struct errmsg *e)
{
    struct buf text = BUF_INIT;
    size_t i;
    json_t *change;
    int rc = 0;
    struct kube_outcome outcome = {.index = 0};
    bool done = catalog->writer->session[0] == '\0';
    while (!done && json_array_size(catalog->batch) > 0) {
        outcome.errors = NULL;
        json_array_foreach(catalog->batch, i, change)
        {
            buf_add_str(&text, object_str(change, "text"));
        }
        rc = buf_ok(&text) ? kube_writer_transact(catalog->writer, buf_slice(&text), &outcome, e)
                           : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        if (outcome.errors != NULL && !batch_reject(catalog, outcome.errors)) {
            rc = err_set(e, E_PROTO, "the server rejected an unknown operation");
        }
        done = rc != 0 || outcome.errors == NULL;
        json_decref(outcome.errors);
        buf_reset(&text);
    }
    json_array_foreach(rc == 0 ? catalog->batch : NULL, i, change)
    {
        if (json_object_get(change, "id") != NULL) {
            batch_record_instance(catalog, change, outcome.index, &text);
        } else {
            batch_record_settings(catalog, change);
        }
    }
    if (text.len > 0) {
        (void)cli_print(&text); /* a closed log must not stop the sync */
    }
    (void)json_array_clear(catalog->batch); /* it is an array */
    catalog->batch_size = 0;
    buf_fini(&text);
    return rc;
}

/* Adds @change with the operations @first and @second, which may be NULL. Takes all three. */
static int batch_add_change(struct kube_catalog *catalog,
                            json_t *change,
                            json_t *first,
                            json_t *second,
                            struct errmsg *e)
{
    struct buf text = BUF_INIT;
    const bool has_quota = catalog->quota > 0;
    catalog->quota -= has_quota;
    json_t *const ops[] = {first, second};
    for (size_t i = 0; i < 2; i++) {
        if (ops[i] != NULL) {
            buf_add_char(&text, ',');
            kube_dump(&text, ops[i]);
        }
    }
    kube_set(change, "text", json_stringn(text.p, text.len));
    kube_set(change, "ops", json_integer((first != NULL) + (second != NULL)));
    const bool is_full = json_array_size(catalog->batch) == BATCH_CHANGES_MAX ||
                         catalog->batch_size + text.len > BATCH_SIZE_MAX;
    int rc = is_full ? kube_batch_flush(catalog, e) : 0;
    rc = rc == 0 && is_full && clock_mono_ms() > catalog->deadline_ms ? E_AGAIN : rc;
    rc = rc == 0 && !has_quota ? E_AGAIN : rc;
    if (rc == 0 && !batch_omits(catalog, change)) {
        kube_append(catalog->batch, json_incref(change));
        catalog->batch_size += text.len;
    }
    json_decref(change);
    buf_fini(&text);
    return rc;
}

int kube_batch_add_instance(struct kube_catalog *catalog,
                            const char *key,
                            const char *id,
                            json_t *instance,
                            json_t *entry,
                            struct errmsg *e)
{
    const char *node = catalog->writer->node;
    json_t *service_op = NULL;
    json_t *check_op = NULL;
    if (entry == NULL || instance != NULL) {
        /* A deletion must have a name, which the server ignores. */
        json_t *service = entry != NULL ? json_incref(instance)
                                        : json_pack("{s:s, s:s}", "ID", id, "Service", "k8s");
        service_op =
            kube_new(json_pack("{s:{s:s, s:s, s:o}}", "Service", "Verb",
                               entry != NULL ? "set" : "delete", "Node", node, "Service", service));
    }
    if (entry != NULL) {
        const struct kube_check_text *check =
            &kube_check_texts[kube_entry_get(entry, ENTRY_HEALTH)];
        check_op = kube_new(json_pack("{s:{s:s, s:{s:s, s:s+, s:s, s:s, s:s, s:s, s:s}}}", "Check",
                                      "Verb", "set", "Check", "Node", node, "CheckID",
                                      "service:", id, "ServiceID", id, "Name",
                                      "Kubernetes Readiness Check", "Type", "kubernetes-readiness",
                                      "Status", check->status, "Output", check->output));
    }
    json_t *change = kube_new(json_pack("{s:s, s:s, s:s, s:o*}", "key", key, "id", id, "name",
                                        object_str(instance, "Service"), "entry", entry));
    return batch_add_change(catalog, change, service_op, check_op, e);
}

int kube_batch_add_settings(struct kube_catalog *catalog,
                            const char *key,
                            json_t *settings,
                            struct errmsg *e)
{
    char path[KUBE_NAME_SIZE + sizeof KUBE_SETTINGS_FOLDER + KUBE_KEY_SIZE];
    (void)snprintf(path, sizeof path, "%s" KUBE_SETTINGS_FOLDER "%s", catalog->writer->prefix, key);
    json_t *change = kube_new(json_pack("{s:s, s:O*}", "key", key, "settings", settings));
    return batch_add_change(catalog, change, kube_key_operation(path, settings), NULL, e);
}
