/* For each instance, the catalog records a hash of its definition and its health. A pass maps
 * each due Service, and adds its differences to a batch: additions and updates first, then
 * deletions. Only the batch holds definitions, so memory does not grow with the size of a change.
 */
#include "cli/kubernetes/kube_catalog.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/escape.h"
#include "cli/kubernetes/kube_mapping.h"
#include "cli/sync/sync_driver.h"

#define UID_META "external-k8s-cluster-uid"

enum {
    HEADER_OPS = 2, /* check-session and the node */
    BATCH_CHANGES_MAX = (128 - HEADER_OPS) / 2,
    BATCH_SIZE_MAX = 128 * 1024, /* one more change must fit into limits.txn_max_req_len */
    PASS_MS = 1000,
    REJECTED_RETRY_MS = 5000,
    ID_SIZE = 2 * KUBE_KEY_SIZE,
};

/* An entry is an array. */
enum entry_field {
    ENTRY_HASH,
    ENTRY_ADDRESS,
    ENTRY_HEALTH,     /* enum kube_health; KUBE_HEALTH_STATES if the check is missing or altered */
    ENTRY_MISSING_MS, /* the time since which it has no target, or 0 */
};

static const struct {
    const char *status, *output;
} checks[KUBE_HEALTH_STATES] = {
    [KUBE_READY] = {"passing", "The endpoint is ready in Kubernetes"},
    [KUBE_NOT_READY] = {"critical", "The endpoint is not ready in Kubernetes"},
    [KUBE_TERMINATING] = {"critical", "The endpoint is terminating or gone in Kubernetes"},
};

void kube_catalog_init(struct kube_catalog *catalog)
{
    catalog->errors = kube_new(json_object());
    catalog->entries = kube_new(json_object());
    catalog->due = kube_new(json_object());
    catalog->rejected = kube_new(json_object());
    catalog->batch = kube_new(json_array());
}

void kube_catalog_fini(struct kube_catalog *catalog)
{
    json_decref(catalog->errors);
    json_decref(catalog->entries);
    json_decref(catalog->due);
    json_decref(catalog->rejected);
    json_decref(catalog->batch);
}

static json_int_t entry_number(const json_t *entry, enum entry_field field)
{
    return json_integer_value(json_array_get(entry, field));
}

static void entry_set_number(json_t *entry, enum entry_field field, json_int_t number)
{
    (void)json_integer_set(json_array_get(entry, field), number); /* it is an integer */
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

/* Returns a new entry for the definition @instance, or without one for that of the entry @previous.
 */
static json_t *entry_new(const json_t *instance, const json_t *previous, enum kube_health health)
{
    json_t *address = instance != NULL ? json_object_get(instance, "Address")
                                       : json_array_get(previous, ENTRY_ADDRESS);
    const json_int_t hash =
        instance != NULL ? catalog_hash(instance) : entry_number(previous, ENTRY_HASH);
    return kube_new(json_pack("[I, O?, i, i]", hash, address, (int)health, 0));
}

/* ---- the scan ---- */

/* Returns the entries of the Service to which the instance @id belongs. */
static json_t *catalog_entries_of(struct kube_catalog *catalog, const char *id)
{
    const size_t namespace = strcspn(id, ".");
    const size_t length =
        id[namespace] != '\0' ? namespace + 1 + strcspn(id + namespace + 1, ".") : namespace;
    json_t *key = kube_text(slice_of(id, length));
    json_t *entries = kube_child(catalog->entries, kube_str(key));
    kube_set(catalog->due, kube_str(key), json_integer(0));
    json_decref(key);
    return entries;
}

static void on_scanned_instance(void *arg, json_t *instance)
{
    struct kube_catalog *catalog = arg;
    const char *id = object_str(instance, "ID");
    kube_set(catalog_entries_of(catalog, id), id, entry_new(instance, NULL, KUBE_HEALTH_STATES));
    catalog->instances++;
}

static void on_scanned_check(void *arg, json_t *check)
{
    const char *id = object_str(check, "ServiceID");
    const struct slice check_id = slice_str(object_str(check, "CheckID"));
    if (!slice_starts(check_id, SLICE_LIT("service:")) ||
        strcmp(check_id.p + strlen("service:"), id) != 0) {
        return; /* an operator may add checks, for example for maintenance */
    }
    for (json_int_t health = 0; health < KUBE_HEALTH_STATES; health++) {
        if (strcmp(object_str(check, "Status"), checks[health].status) == 0 &&
            strcmp(object_str(check, "Output"), checks[health].output) == 0) {
            entry_set_number(json_object_get(catalog_entries_of(arg, id), id), ENTRY_HEALTH,
                             health);
        }
    }
}

static int catalog_read(struct kube_catalog *catalog,
                        const char *endpoint,
                        const char *list,
                        json_t *others,
                        void (*visit)(void *arg, json_t *element),
                        struct errmsg *e)
{
    const size_t mark = cli_mark(catalog->call);
    struct cli_request *q = cli_request(catalog->call, "GET", "/v1/%s/%s", endpoint, catalog->node);
    cli_param_if(q, true, "consistent");
    int rc = cli_perform(q, e);
    rc = rc != 0 ? rc : kube_each(buf_slice(&q->response.body), list, others, visit, catalog, e);
    cli_release(catalog->call, mark);
    return rc;
}

int kube_catalog_scan(struct kube_catalog *catalog, struct errmsg *e)
{
    json_t *others = kube_new(json_object());
    (void)json_object_clear(catalog->entries); /* both are objects */
    (void)json_object_clear(catalog->errors);
    catalog->instances = 0;
    int rc =
        catalog_read(catalog, "catalog/node-services", "Services", others, on_scanned_instance, e);
    const char *owner = object_str(kube_get(others, "Node", "Meta"), UID_META);
    if (rc == 0 && json_is_object(json_object_get(others, "Node")) && owner[0] == '\0') {
        rc = err_set(e, E_EXISTS, "another program registered the node %s; choose another -cluster",
                     catalog->node);
    } else if (rc == 0 && owner[0] != '\0' && catalog->uid != NULL &&
               strcmp(owner, catalog->uid) != 0) {
        rc = err_set(e, E_EXISTS,
                     "the node %s belongs to another Kubernetes cluster (UID %s, not %s); choose "
                     "another -cluster, or run with -purge if that cluster is gone",
                     catalog->node, owner, catalog->uid);
    }
    rc = rc != 0 ? rc : catalog_read(catalog, "health/node", NULL, NULL, on_scanned_check, e);
    kube_cache_take_changes(catalog->cache, true, catalog->due);
    json_decref(others);
    return rc;
}

/* ---- transactions ---- */

/* Sends the operations in @ops, each preceded by a comma. Sets *@errors to the rejections of these
 * operations, or to NULL if the transaction was applied. The caller releases them. */
static int catalog_transact(struct kube_catalog *catalog,
                            struct slice ops,
                            json_t **errors,
                            struct errmsg *e)
{
    const size_t mark = cli_mark(catalog->call);
    struct buf *body = cli_buf(catalog->call);
    kube_dump(body, json_pack("[{s:{s:s, s:s, s:s}}, {s:{s:s, s:{s:s, s:s, s:{s:s, s:s}}}}]", "KV",
                              "Verb", "check-session", "Key", catalog->lock_key, "Session",
                              catalog->session, "Node", "Verb", "set", "Node", "Node",
                              catalog->node, "Address", "127.0.0.1", "Meta", "external-source",
                              "kubernetes", UID_META, catalog->uid));
    body->len--; /* the closing bracket */
    buf_add_slice(body, ops);
    buf_add_char(body, ']');
    struct cli_request *q = cli_request(catalog->call, "PUT", "/v1/txn");
    q->body = slice_str(cli_string(body));
    q->any_status = true;
    int rc = cli_perform(q, e);
    const json_t *result = rc == 0 && q->response.status == 409
                               ? cli_own(catalog->call, kube_parse(buf_slice(&q->response.body)))
                               : NULL;
    const json_t *first = json_array_get(json_object_get(result, "Errors"), 0);
    *errors = NULL;
    if (first != NULL && object_int(first, "OpIndex") >= HEADER_OPS) {
        *errors = json_incref(json_object_get(result, "Errors"));
    } else if (first != NULL) {
        rc = err_set(e, E_DENIED, "%s", object_str(first, "What"));
    } else if (rc == 0 && q->response.status != 200) {
        rc = err_set(e, E_IO, "Unexpected response code: %d (%.*s)%s", q->response.status,
                     SLICE_ARGS(buf_slice(&q->response.body)), http_cure(&q->response));
    }
    cli_release(catalog->call, mark);
    return rc;
}

int kube_catalog_write(struct kube_catalog *catalog, json_t *op, struct errmsg *e)
{
    struct buf ops = BUF_INIT;
    json_t *errors = NULL;
    buf_add_char(&ops, ',');
    kube_dump(&ops, op);
    int rc = catalog_transact(catalog, buf_slice(&ops), &errors, e);
    if (errors != NULL) {
        rc = err_set(e, E_DENIED, "%s", object_str(json_array_get(errors, 0), "What"));
    }
    json_decref(errors);
    buf_fini(&ops);
    return rc;
}

/* Records the Services of the rejected operations, and removes their changes from the batch.
 * Returns false if that removes nothing. */
static bool catalog_reject(struct kube_catalog *catalog, const json_t *errors)
{
    const size_t count = json_array_size(catalog->batch);
    size_t i;
    json_t *change;
    json_int_t first_op = HEADER_OPS;
    json_array_foreach(catalog->batch, i, change)
    {
        const char *key = object_str(change, "key");
        for (size_t k = 0;
             k < json_array_size(errors) && json_object_get(catalog->rejected, key) == NULL; k++) {
            const json_t *error = json_array_get(errors, k);
            const json_int_t op = object_int(error, "OpIndex");
            if (op >= first_op && op < first_op + object_int(change, "ops")) {
                kube_set(catalog->rejected, key, json_null());
                kube_set(catalog->errors, key, json_string(object_str(error, "What")));
                kube_set(catalog->due, key,
                         json_integer((json_int_t)clock_mono_ms() + REJECTED_RETRY_MS));
            }
        }
        first_op += object_int(change, "ops");
    }
    for (i = count; i > 0; i--) {
        if (json_object_get(catalog->rejected,
                            object_str(json_array_get(catalog->batch, i - 1), "key")) != NULL) {
            (void)json_array_remove(catalog->batch, i - 1); /* it exists */
        }
    }
    return json_array_size(catalog->batch) < count;
}

/* Updates the entries after @change was written, and appends its log line. */
static void catalog_record(struct kube_catalog *catalog, const json_t *change, struct buf *log)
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
                name[0] != '\0' ? ", " : "", checks[entry_number(entry, ENTRY_HEALTH)].status);
    kube_set(entries, id, json_incref(entry));
    catalog->created += is_new;
    catalog->updated += !is_new;
    catalog->instances += is_new;
}

/* Writes the batch, and repeats it without the Services that the servers reject. */
static int catalog_flush(struct kube_catalog *catalog, struct errmsg *e)
{
    struct buf text = BUF_INIT;
    size_t i;
    json_t *change;
    int rc = 0;
    for (bool done = catalog->session == NULL; !done && json_array_size(catalog->batch) > 0;) {
        json_t *errors = NULL;
        json_array_foreach(catalog->batch, i, change)
        {
            buf_add_str(&text, object_str(change, "text"));
        }
        rc = buf_ok(&text) ? catalog_transact(catalog, buf_slice(&text), &errors, e)
                           : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        if (errors != NULL && !catalog_reject(catalog, errors)) {
            rc = err_set(e, E_PROTO, "the server rejected an unknown operation");
        }
        done = rc != 0 || errors == NULL;
        json_decref(errors);
        buf_reset(&text);
    }
    json_array_foreach(rc == 0 ? catalog->batch : NULL, i, change)
    {
        catalog_record(catalog, change, &text);
    }
    if (text.len > 0) {
        (void)cli_print(&text); /* a closed log must not stop the sync */
    }
    (void)json_array_clear(catalog->batch); /* it is an array */
    catalog->batch_size = 0;
    buf_fini(&text);
    return rc;
}

/* Adds a change of the instance @id to the batch. With @entry, the change writes the check, and the
 * definition @instance unless that is NULL. Without @entry, it deletes the instance. Takes @entry.
 * E_AGAIN: the pass has sent a batch after its deadline, and the change was not added. */
static int catalog_change(struct kube_catalog *catalog,
                          const char *key,
                          const char *id,
                          json_t *instance,
                          json_t *entry,
                          struct errmsg *e)
{
    const bool is_full = json_array_size(catalog->batch) == BATCH_CHANGES_MAX ||
                         catalog->batch_size > BATCH_SIZE_MAX;
    int rc = is_full ? catalog_flush(catalog, e) : 0;
    rc = rc == 0 && is_full && clock_mono_ms() > catalog->deadline_ms ? E_AGAIN : rc;
    if (rc != 0 || json_object_get(catalog->rejected, key) != NULL) {
        json_decref(entry);
        return rc;
    }
    struct buf text = BUF_INIT;
    if (entry == NULL || instance != NULL) {
        /* A deletion must have a name, which the server ignores. */
        json_t *service = entry != NULL ? json_incref(instance)
                                        : json_pack("{s:s, s:s}", "ID", id, "Service", "k8s");
        buf_add_char(&text, ',');
        kube_dump(&text, json_pack("{s:{s:s, s:s, s:o}}", "Service", "Verb",
                                   entry != NULL ? "set" : "delete", "Node", catalog->node,
                                   "Service", service));
    }
    if (entry != NULL) {
        const json_int_t health = entry_number(entry, ENTRY_HEALTH);
        buf_add_char(&text, ',');
        kube_dump(
            &text,
            json_pack("{s:{s:s, s:{s:s, s:s+, s:s, s:s, s:s, s:s, s:s}}}", "Check", "Verb", "set",
                      "Check", "Node", catalog->node, "CheckID", "service:", id, "ServiceID", id,
                      "Name", "Kubernetes Readiness Check", "Type", "kubernetes-readiness",
                      "Status", checks[health].status, "Output", checks[health].output));
    }
    kube_append(catalog->batch,
                json_pack("{s:s, s:s, s:s, s:s%, s:i, s:o*}", "name",
                          object_str(instance, "Service"), "key", key, "id", id, "text", text.p,
                          text.len, "ops", instance != NULL ? 2 : 1, "entry", entry));
    catalog->batch_size += text.len;
    buf_fini(&text);
    return 0;
}

/* ---- the comparison ---- */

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
    json_t *instance = kube_mapping_instance(service, target, id);
    /* A definition that cannot be replaced must not pass with an address that is no longer its own.
     */
    const bool has_moved =
        instance == NULL && strcmp(kube_mapping_address(service, target),
                                   kube_str(json_array_get(entry, ENTRY_ADDRESS))) != 0;
    json_t *wanted =
        entry_new(instance, entry, has_moved ? KUBE_TERMINATING : kube_mapping_health(target));
    entry_set_number(entry, ENTRY_MISSING_MS, 0);
    const bool differs = (entry != NULL || instance != NULL) && !json_equal(entry, wanted);
    const int rc = differs ? catalog_change(catalog, key, id, instance, json_incref(wanted), e) : 0;
    json_decref(wanted);
    json_decref(instance);
    return rc;
}

/* Handles an instance without a target. An endpoint can disappear briefly while it moves between
 * slices. With @keep, the instance becomes critical instead, because nothing could replace it. */
static int catalog_compare_surplus(struct kube_catalog *catalog,
                                   const char *key,
                                   const char *id,
                                   json_t *entry,
                                   bool keep,
                                   struct errmsg *e)
{
    const json_int_t now_ms = (json_int_t)clock_mono_ms();
    const bool is_terminating = entry_number(entry, ENTRY_HEALTH) == KUBE_TERMINATING;
    if (entry_number(entry, ENTRY_MISSING_MS) == 0) {
        entry_set_number(entry, ENTRY_MISSING_MS, now_ms);
    }
    const json_int_t due_ms = entry_number(entry, ENTRY_MISSING_MS) + catalog->removal_delay_ms;
    if (!is_terminating && now_ms < due_ms) {
        const json_t *earlier = json_object_get(catalog->due, key);
        if (earlier == NULL || due_ms < json_integer_value(earlier)) {
            kube_set(catalog->due, key, json_integer(due_ms));
        }
        return 0;
    }
    if (keep && is_terminating) {
        return 0;
    }
    return catalog_change(catalog, key, id, NULL,
                          keep ? entry_new(NULL, entry, KUBE_TERMINATING) : NULL, e);
}

static int catalog_compare(struct kube_catalog *catalog, const char *key, struct errmsg *e)
{
    json_t *targets = NULL;
    json_t *service = kube_cache_map(catalog->cache, key, &targets);
    (void)json_object_del(catalog->errors, key); /* it may be missing */
    if (json_object_get(service, "error") != NULL) {
        kube_set(catalog->errors, key, json_incref(json_object_get(service, "error")));
    }
    int rc = 0;
    const char *name;
    json_t *value;
    json_object_foreach(targets, name, value)
    {
        rc = rc != 0 ? rc : catalog_compare_target(catalog, key, service, name, value, e);
    }
    /* A flush changes the entries, so the loop reads a copy. */
    json_t *entries = json_copy(json_object_get(catalog->entries, key));
    const bool keep = service != NULL && json_object_get(service, "template") == NULL;
    json_object_foreach(entries, name, value)
    {
        const size_t prefix = strnlen(name, strlen(key) + 1);
        if (rc == 0 && json_object_get(targets, name + prefix) == NULL) {
            rc = catalog_compare_surplus(catalog, key, name, value, keep, e);
        }
    }
    json_decref(entries);
    json_decref(targets);
    json_decref(service);
    return rc;
}

int kube_catalog_update(struct kube_catalog *catalog, struct errmsg *e)
{
    const uint64_t start_ms = clock_mono_ms();
    catalog->deadline_ms = start_ms + PASS_MS;
    kube_cache_take_changes(catalog->cache, false, catalog->due);
    (void)json_object_clear(catalog->rejected); /* it is an object */
    json_t *keys = kube_new(json_copy(catalog->due));
    const char *key;
    json_t *due_ms;
    int rc = 0;
    json_object_foreach(keys, key, due_ms)
    {
        if (rc != 0 || (uint64_t)json_integer_value(due_ms) > start_ms) {
            continue;
        }
        /* A Service that is due again moves to the end, so that it cannot starve the others. */
        (void)json_object_del(catalog->due, key); /* it exists */
        rc = clock_mono_ms() > catalog->deadline_ms ? E_AGAIN : catalog_compare(catalog, key, e);
        if (rc == E_AGAIN) {
            kube_set(catalog->due, key, json_integer(0));
        }
    }
    json_decref(keys);
    const int flushed = rc == 0 || rc == E_AGAIN ? catalog_flush(catalog, e) : rc;
    return flushed != 0 ? flushed : rc;
}

void kube_catalog_skip(struct kube_catalog *catalog)
{
    kube_cache_take_changes(catalog->cache, false, catalog->due);
    (void)json_object_clear(catalog->due); /* it is an object */
}
