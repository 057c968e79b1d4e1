/* The thread lists, and then repeats watches from the last resourceVersion. It lists again after an
 * error, an expired version, or several watches without an event or a bookmark. Such watches are
 * normal in an idle cluster, but the API server also accepts a version from the future, as after a
 * restore of etcd, and then sends nothing.
 *
 * A quiet watch does not show that it was accepted. The first watch after a list therefore lasts
 * one second, and the objects are current when it delivers an event or ends. */
#include "cli/kubernetes/kube_watch.h"

#include <poll.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/vector.h"
#include "cli/object.h"

enum {
    PAGE_OBJECTS = 100,
    INPUT_SIZE_MAX = 256 * 1024 * 1024, /* etcd stores objects of up to 1.5 MiB */
    WATCH_S = 30,
    SILENT_WATCHES_MAX = 4,
    PROGRESS_S = WATCH_S + 10,
    PAUSE_MIN_MS = 250,
    PAUSE_CHEAP_MAX_MS = 1000, /* after an attempt that transferred no objects */
    PAUSE_MAX_MS = 30000,
};

static const struct {
    const char *name, *path, *list_kind, *permission;
} resources[KUBE_KINDS] = {
    [KUBE_SERVICE] = {"Services", "/api/v1/services", "ServiceList", "list and watch on services"},
    [KUBE_SLICE] = {"EndpointSlices", "/apis/discovery.k8s.io/v1/endpointslices",
                    "EndpointSliceList", "list and watch on endpointslices in discovery.k8s.io"},
    [KUBE_NODE] = {"Nodes", "/api/v1/nodes", "NodeList", "list and watch on nodes"},
};

static int on_page_piece(void *arg, struct slice piece)
{
    struct kube_watch *watch = arg;
    buf_add_slice(&watch->input, piece);
    return buf_ok(&watch->input) ? 0 : E_TOOBIG;
}

static void watch_reset_input(struct kube_watch *watch)
{
    buf_fini(&watch->input);
    watch->input.max = INPUT_SIZE_MAX;
}

/* Requests the objects with @query and the escaped @value, which may be empty, behind it. */
static int watch_request(struct kube_watch *watch,
                         const char *query,
                         const char *value,
                         int (*take)(void *arg, struct slice piece),
                         struct errmsg *e)
{
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s?%s", resources[watch->kind].path, query);
    http_escape_query(&path, slice_str(value));
    buf_add_char(&path, '\0');
    watch_reset_input(watch);
    const struct http_transfer transfer = {.take = take, .arg = watch};
    const int rc = buf_ok(&path) ? kube_api_get(&watch->api, path.p,
                                                resources[watch->kind].permission, &transfer, e)
                                 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&path);
    return rc;
}

/* The UID of the namespace kube-system identifies a cluster. */
static int watch_identify(struct kube_watch *watch, struct errmsg *e)
{
    const struct http_transfer transfer = {.take = on_page_piece, .arg = watch};
    watch_reset_input(watch);
    int rc = kube_api_get(&watch->api, "/api/v1/namespaces/kube-system",
                          "get on the namespace kube-system", &transfer, e);
    json_t *namespace = rc == 0 ? kube_parse(buf_slice(&watch->input)) : NULL;
    const char *uid = kube_str(kube_get(namespace, "metadata", "uid"));
    if (rc == 0 && (uid[0] == '\0' || strlen(uid) >= KUBE_UID_SIZE)) {
        rc = err_set(e, E_PROTO, "the response is not a namespace; check -kubernetes-url");
    } else if (rc == 0 && !kube_cache_identify(watch->cache, uid)) {
        rc = err_set(e, E_INVAL, "the API server now belongs to another cluster; restart the sync");
    }
    json_decref(namespace);
    return rc;
}

static void on_listed(void *arg, json_t *object)
{
    struct kube_watch *watch = arg;
    json_t *reduced = kube_object_reduce(watch->kind, object, watch->selection);
    if (reduced != NULL) {
        char key[KUBE_KEY_SIZE];
        kube_object_key(object, key);
        kube_set(watch->listed, key, reduced);
    }
}

/* Returns false if @object has no valid resourceVersion. */
static bool watch_take_version(struct kube_watch *watch, const json_t *object)
{
    const char *version = kube_str(kube_get(object, "metadata", "resourceVersion"));
    const int length = snprintf(watch->version, sizeof watch->version, "%s", version);
    return length > 0 && length < KUBE_VERSION_SIZE;
}

static int watch_list_pages(struct kube_watch *watch, json_t *page, struct errmsg *e)
{
    char query[32];
    (void)snprintf(query, sizeof query, "limit=%d&continue=", PAGE_OBJECTS);
    for (unsigned pages = 0; pages < KUBE_OBJECTS_MAX / PAGE_OBJECTS; pages++) {
        int rc = watch_request(watch, query, kube_str(kube_get(page, "metadata", "continue")),
                               on_page_piece, e);
        (void)json_object_clear(page); /* it is an object */
        rc = rc != 0 ? rc : kube_each(buf_slice(&watch->input), "items", page, on_listed, watch, e);
        if (rc != 0) {
            return rc;
        }
        watch->received_data = true;
        if (strcmp(object_str(page, "kind"), resources[watch->kind].list_kind) != 0 ||
            !watch_take_version(watch, page)) {
            return err_set(e, E_PROTO, "the response is not a %s",
                           resources[watch->kind].list_kind);
        }
        if (kube_str(kube_get(page, "metadata", "continue"))[0] == '\0') {
            return 0;
        }
    }
    return err_set(e, E_FULL, "there are more than %d objects", KUBE_OBJECTS_MAX);
}

int kube_watch_list(struct kube_watch *watch, struct errmsg *e)
{
    json_t *page = kube_new(json_object());
    watch->listed = kube_new(json_object());
    watch->api.client.progress_s = PROGRESS_S;
    int rc = watch_identify(watch, e);
    rc = rc != 0 ? rc : watch_list_pages(watch, page, e);
    if (rc == 0) {
        kube_cache_replace(watch->cache, watch->kind, watch->listed);
    } else {
        err_prefix(e, "cannot list %s", resources[watch->kind].name);
    }
    json_decref(watch->listed);
    json_decref(page);
    watch_reset_input(watch);
    return rc;
}

static int watch_apply_event(struct kube_watch *watch, const json_t *event)
{
    const char *type = object_str(event, "type");
    const json_t *object = json_object_get(event, "object");
    if (strcmp(type, "ERROR") == 0) {
        return err_set(&watch->event_error, object_int(object, "code") == 410 ? E_AGAIN : E_IO,
                       "the API server sent the error %lld (%s)", object_int(object, "code"),
                       object_str(object, "message"));
    }
    const bool exists = strcmp(type, "ADDED") == 0 || strcmp(type, "MODIFIED") == 0;
    const bool changed = exists || strcmp(type, "DELETED") == 0;
    if ((!changed && strcmp(type, "BOOKMARK") != 0) || !watch_take_version(watch, object)) {
        return err_set(&watch->event_error, E_PROTO, "the API server sent an invalid event");
    }
    char key[KUBE_KEY_SIZE];
    kube_object_key(object, key);
    json_t *reduced = exists ? kube_object_reduce(watch->kind, object, watch->selection) : NULL;
    if (changed && kube_cache_put(watch->cache, watch->kind, key, reduced) != 0) {
        return err_set(&watch->event_error, E_FULL, "there are more than %d objects",
                       KUBE_OBJECTS_MAX);
    }
    if (watch->events++ == 0) {
        kube_cache_report(watch->cache, watch->kind, NULL);
    }
    return 0;
}

int kube_watch_receive(void *arg, struct slice piece)
{
    struct kube_watch *watch = arg;
    /* The client asks for a cancellation only while nothing arrives. */
    int rc = atomic_load(watch->stopping) ? E_CANCELED : 0;
    while (rc == 0 && piece.len > 0) {
        const char *end = memchr(piece.p, '\n', piece.len);
        const size_t length = end != NULL ? (size_t)(end - piece.p) + 1 : piece.len;
        rc = on_page_piece(watch, slice_of(piece.p, length));
        piece = slice_from(piece, length);
        if (rc == 0 && end != NULL) {
            json_t *event = kube_parse(buf_slice(&watch->input));
            rc = watch_apply_event(watch, event);
            json_decref(event);
            buf_reset(&watch->input);
        }
    }
    return rc;
}

static int watch_for(struct kube_watch *watch, unsigned seconds, struct errmsg *e)
{
    char query[96];
    (void)snprintf(
        query, sizeof query,
        "watch=true&allowWatchBookmarks=true&timeoutSeconds=%u&resourceVersion=", seconds);
    watch->events = 0;
    watch->event_error.text[0] = '\0';
    const int rc = watch_request(watch, query, watch->version, kube_watch_receive, e);
    if (rc == 0) {
        kube_cache_report(watch->cache, watch->kind, NULL);
        return 0;
    }
    if (watch->event_error.text[0] != '\0') {
        *e = watch->event_error;
    }
    err_prefix(e, "cannot watch %s", resources[watch->kind].name);
    return rc;
}

static bool on_canceled(void *arg)
{
    const struct kube_watch *watch = arg;
    return atomic_load(watch->stopping);
}

static void watch_sleep_until(struct kube_watch *watch, uint64_t deadline_ms)
{
    while (clock_mono_ms() < deadline_ms && !on_canceled(watch)) {
        (void)poll(NULL, 0, 50); /* the loop tests the time */
    }
}

void *kube_watch_run(void *arg)
{
    struct kube_watch *watch = arg;
    watch->api.client.is_canceled = on_canceled;
    watch->api.client.cancel_arg = watch;
    for (unsigned pause_ms = 0; !on_canceled(watch);) {
        struct errmsg e;
        watch->received_data = false;
        watch->events = 0;
        int rc = kube_watch_list(watch, &e);
        rc = rc != 0 ? rc : watch_for(watch, 1, &e);
        const bool established = rc == 0 || watch->events > 0;
        for (unsigned silent = 0; rc == 0 && silent < SILENT_WATCHES_MAX;) {
            const uint64_t start_ms = clock_mono_ms();
            rc = watch_for(watch, WATCH_S, &e);
            silent = watch->events > 0 ? 0 : silent + 1;
            watch_sleep_until(watch, start_ms + PAUSE_MIN_MS); /* a proxy can end it at once */
        }
        if (rc != 0 && (rc != E_AGAIN || !established)) {
            kube_cache_report(watch->cache, watch->kind, &e);
        }
        const unsigned limit_ms = watch->received_data ? PAUSE_MAX_MS : PAUSE_CHEAP_MAX_MS;
        pause_ms =
            established ? PAUSE_MIN_MS : MIN(MAX(2 * pause_ms, (unsigned)PAUSE_MIN_MS), limit_ms);
        const uint64_t requested_ms =
            MIN(watch->api.retry_after_s * 1000ULL, (uint64_t)PAUSE_MAX_MS);
        watch_sleep_until(watch, clock_mono_ms() + MAX(pause_ms, requested_ms));
    }
    watch_reset_input(watch);
    return NULL;
}
