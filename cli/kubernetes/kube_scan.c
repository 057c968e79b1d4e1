/* Reads the state from which kube_catalog.c continues. All reads are consistent.
 *
 * Comparing a Service costs more than reading its instances. If the process knows what it has
 * written, a scan therefore marks only the Services whose entries or settings are different. */
#include <stdio.h>

#include "cli/kubernetes/kube_catalog_private.h"
#include "cli/kubernetes/kube_settings.h"

struct scan {
    struct kube_catalog *catalog;
    json_t *known; /* the entries before the scan */
    json_t *known_settings;
    json_t *node; /* the other members of the response with the instances */
};

/* Returns the new key of the Service to which the instance @id belongs. */
static json_t *scan_service_key(const char *id)
{
    const size_t namespace = strcspn(id, ".");
    const size_t length =
        id[namespace] != '\0' ? namespace + 1 + strcspn(id + namespace + 1, ".") : namespace;
    return kube_text(slice_of(id, length));
}

static void on_scanned_settings(void *arg, json_t *entry)
{
    struct kube_catalog *catalog = ((struct scan *)arg)->catalog;
    const char *key = object_str(entry, "Key");
    key += strnlen(key, strlen(catalog->writer->prefix) + strlen(KUBE_SETTINGS_FOLDER));
    json_t *settings = kube_parse_value(entry);
    if (strlen(key) < KUBE_KEY_SIZE) {
        kube_set(catalog->settings, key,
                 json_is_object(settings) ? json_incref(settings) : json_object());
    }
    json_decref(settings);
}

static void on_scanned_instance(void *arg, json_t *instance)
{
    struct scan *scan = arg;
    struct kube_catalog *catalog = scan->catalog;
    const char *id = object_str(instance, "ID");
    json_t *owned_key = scan_service_key(id);
    const char *key = kube_str(owned_key);
    const json_t *known = kube_get(scan->known, key, id);
    json_t *entry = kube_entry_new(instance, NULL, KUBE_HEALTH_STATES);
    kube_entry_set(entry, ENTRY_MISSING_MS,
                   known != NULL ? kube_entry_get(known, ENTRY_MISSING_MS) : -(json_int_t)UINT_MAX);
    const json_int_t index =
        (json_int_t)json_number_value(json_object_get(instance, "ModifyIndex"));
    const bool is_foreign = known != NULL && index > kube_entry_get(known, ENTRY_INDEX);
    kube_entry_set(entry, ENTRY_INDEX, MAX(index, kube_entry_get(known, ENTRY_INDEX)));
    if (is_foreign || (known != NULL && kube_entry_get(known, ENTRY_HASH) == 0)) {
        kube_entry_set(entry, ENTRY_HASH, 0); /* the response does not show whether it has Routes */
    }
    kube_set(kube_child(catalog->entries, key), id, entry);
    if (json_object_get(catalog->settings, key) == NULL &&
        json_object_get(catalog->inherited, key) == NULL) {
        kube_set(catalog->inherited, key, kube_settings_inherit(instance));
    }
    catalog->instances++;
    json_decref(owned_key);
}

static void on_scanned_check(void *arg, json_t *check)
{
    struct kube_catalog *catalog = ((struct scan *)arg)->catalog;
    const char *id = object_str(check, "ServiceID");
    const struct slice check_id = slice_str(object_str(check, "CheckID"));
    if (slice_is(check_id, KUBE_EXPIRY_CHECK) && catalog->expiry_check == NULL) {
        catalog->expiry_check = json_incref(check);
    }
    if (!slice_starts(check_id, SLICE_LIT("service:")) ||
        strcmp(check_id.p + strlen("service:"), id) != 0) {
        return; /* an operator may add checks, for example for maintenance */
    }
    json_t *key = scan_service_key(id);
    for (json_int_t health = 0; health < KUBE_HEALTH_STATES; health++) {
        if (strcmp(object_str(check, "Status"), kube_check_texts[health].status) == 0 &&
            strcmp(object_str(check, "Output"), kube_check_texts[health].output) == 0) {
            kube_entry_set(kube_get(catalog->entries, kube_str(key), id), ENTRY_HEALTH, health);
        }
    }
    json_decref(key);
}

/* Sends @q, and visits the elements of its response, or of the member @list. Then frees the body.
 */
static int scan_read(struct scan *scan,
                     struct cli_request *q,
                     const char *list,
                     void (*visit)(void *arg, json_t *element),
                     struct errmsg *e)
{
    cli_param_if(q, true, "consistent");
    int rc = cli_perform(q, e);
    if (rc == 0) {
        rc = kube_each(buf_slice(&q->response.body), list, scan->node, visit, scan, e);
    } else if (q->response.status == 404 && visit == on_scanned_settings) {
        rc = 0;
    } else if (q->response.status == 403) {
        rc = E_DENIED;
    }
    buf_fini(&q->response.body);
    return rc;
}

static int scan_check_node(struct kube_writer *writer,
                           const json_t *node,
                           const char *uid,
                           struct errmsg *e)
{
    const char *owner = kube_str(kube_get(node, "Meta", KUBE_UID_META));
    const bool has_owner = owner[0] != '\0' && strcmp(owner, KUBE_UID_UNKNOWN) != 0;
    if (json_is_object(node) && owner[0] == '\0') {
        return err_set(e, E_EXISTS,
                       "another program registered the node %s; choose another -cluster",
                       writer->node);
    }
    if (has_owner && uid[0] != '\0' && strcmp(owner, uid) != 0) {
        return err_set(e, E_EXISTS,
                       "the node %s belongs to another Kubernetes cluster (UID %s, not %s); choose "
                       "another -cluster, or run with -purge if that cluster is gone",
                       writer->node, owner, uid);
    }
    if (has_owner || uid[0] != '\0') {
        (void)snprintf(writer->uid, sizeof writer->uid, "%s", has_owner ? owner : uid);
    }
    return 0;
}

int kube_catalog_check_owner(struct kube_catalog *catalog, const char *uid, struct errmsg *e)
{
    struct cli_call *call = catalog->writer->call;
    const size_t mark = cli_mark(call);
    struct cli_request *q = cli_get(call, "/v1/catalog/nodes");
    cli_param(q, "filter", cli_sprintf(call, "Node == \"%s\"", catalog->writer->node));
    cli_param_if(q, true, "consistent");
    int rc = cli_perform(q, e);
    rc = rc != 0 ? rc : scan_check_node(catalog->writer, json_array_get(q->json, 0), uid, e);
    cli_release(call, mark);
    return rc;
}

/* Marks each Service whose member in @first is not equal to that in @second, which may be NULL. */
static void scan_mark_changes(struct kube_catalog *catalog, json_t *first, const json_t *second)
{
    const char *key;
    json_t *value;
    json_object_foreach(first, key, value)
    {
        if (!json_equal(value, json_object_get(second, key))) {
            kube_set(catalog->due, key, json_integer(0));
        }
    }
}

/* A restored snapshot has older settings. The ones that this process has stored stay in effect,
 * with an extra member, so that the next comparison stores them again. */
static void scan_keep_settings(struct scan *scan)
{
    json_t *settings = scan->catalog->settings;
    const char *key;
    json_t *entries;
    json_object_foreach(scan->known, key, entries)
    {
        json_t *known = json_object_get(scan->known_settings, key);
        if (known != json_object_get(settings, key) &&
            !json_equal(known, json_object_get(settings, key))) {
            kube_set(settings, key, known != NULL ? json_copy(known) : json_object());
            kube_set(json_object_get(settings, key), "unstored", json_true());
            kube_set(scan->catalog->due, key, json_integer(0));
        }
    }
}

int kube_catalog_scan(struct kube_catalog *catalog, const char *uid, struct errmsg *e)
{
    struct kube_writer *writer = catalog->writer;
    struct cli_call *call = writer->call;
    const size_t mark = cli_mark(call);
    const size_t known_instances = catalog->instances;
    const bool was_complete = catalog->is_complete;
    struct scan scan = {.catalog = catalog,
                        .known = cli_own(call, json_incref(catalog->entries)),
                        .known_settings = cli_own(call, json_incref(catalog->settings)),
                        .node = cli_own(call, kube_new(json_object()))};
    scan_mark_changes(catalog, catalog->errors, NULL); /* the scan forgets them */
    scan_mark_changes(catalog, catalog->warnings, NULL);
    kube_catalog_forget(catalog);
    struct cli_request *settings =
        cli_request(call, "GET", "/v1/kv/%s" KUBE_SETTINGS_FOLDER, writer->prefix);
    cli_param_if(settings, true, "recurse");
    struct cli_request *instances =
        cli_request(call, "GET", "/v1/catalog/node-services/%s", writer->node);
    struct cli_request *checks = cli_request(call, "GET", "/v1/health/node/%s", writer->node);
    int rc = scan_read(&scan, settings, NULL, on_scanned_settings, e);
    rc = rc != 0 ? rc : scan_read(&scan, instances, "Services", on_scanned_instance, e);
    catalog->has_hidden = strcmp(instances->response.rights.filtered, "true") == 0;
    rc = rc != 0 ? rc : scan_check_node(writer, json_object_get(scan.node, "Node"), uid, e);
    rc = rc != 0 ? rc : scan_read(&scan, checks, NULL, on_scanned_check, e);
    if (rc != 0) { /* the next scan needs what the process knew, and marks every Service */
        json_decref(catalog->entries);
        json_decref(catalog->settings);
        catalog->entries = json_incref(scan.known);
        catalog->settings = json_incref(scan.known_settings);
        catalog->instances = known_instances;
        cli_release(call, mark);
        return rc;
    }
    scan_keep_settings(&scan);
    scan_mark_changes(catalog, catalog->entries, was_complete ? scan.known : NULL);
    scan_mark_changes(catalog, catalog->settings, was_complete ? scan.known_settings : NULL);
    scan_mark_changes(catalog, scan.known, catalog->entries);
    scan_mark_changes(catalog, scan.known_settings, catalog->settings);
    kube_cache_take_changes(catalog->cache, !was_complete, catalog->due);
    catalog->is_complete = true;
    cli_release(call, mark);
    return 0;
}
