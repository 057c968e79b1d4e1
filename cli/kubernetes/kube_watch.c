/* The thread lists, and then repeats watches from the last resourceVersion. It lists again after an
 * error, an expired version, or several watches without an event or a bookmark. Such watches are
 * normal in an idle cluster, but the API server also accepts a version from the future, as after a
 * restore of etcd, and then sends nothing.
 *
 * A quiet watch does not show that it was accepted. The first watch after a list therefore lasts
 * one second, and the objects are current when it delivers an event or ends.
 *
 * A throttled request is repeated by itself, as in client-go, so it costs neither the earlier
 * pages of a list nor the position of a watch. */
#include "cli/kubernetes/kube_watch.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/thread.h"
#include "base/vector.h"
#include "cli/object.h"

enum {
    PAGE_OBJECTS = 100,
    INPUT_SIZE_MAX = 256 * 1024 * 1024, /* etcd stores objects of up to 1.5 MiB */
    WATCH_S = 30,
    SILENT_WATCHES_MAX = 4,
    PROGRESS_S = WATCH_S + 10,
    CANCEL_MS = 100, /* a takeover waits this long for a watch to end */
    PAUSE_MIN_MS = 250,
    PAUSE_CHEAP_MAX_MS = 1000, /* after an attempt that transferred no objects */
    PAUSE_FORBIDDEN_MAX_MS = 5000,
    PAUSE_MAX_MS = 30000,
    THROTTLED_ATTEMPTS_MAX = 10, /* of a request without a thread */
    THROTTLED_SILENT_MS = 3000,  /* a longer wait is reported */
};

static const struct {
    const char *name, *group, *resource, *list_kind, *permission;
} resources[KUBE_KINDS] = {
    [KUBE_SERVICE] = {"Services", "/api/v1", "services", "ServiceList",
                      "list and watch on services"},
    [KUBE_SLICE] = {"EndpointSlices", "/apis/discovery.k8s.io/v1", "endpointslices",
                    "EndpointSliceList", "list and watch on endpointslices in discovery.k8s.io"},
    [KUBE_NODE] = {"Nodes", "/api/v1", "nodes", "NodeList", "list and watch on nodes"},
};

/* ---- requests ---- */

static bool on_canceled(void *arg)
{
    const struct kube_watch *watch = arg;
    return atomic_load(watch->stopping) || watch->generation != kube_cache_generation(watch->cache);
}

static void watch_sleep_until(struct kube_watch *watch, uint64_t deadline_ms)
{
    while (clock_mono_ms() < deadline_ms && !on_canceled(watch)) {
        (void)poll(NULL, 0, 50); /* the loop tests the time */
    }
}

static void watch_prefix_error(const struct kube_watch *watch, const char *verb, struct errmsg *e)
{
    const char *namespace = watch->source->namespace;
    err_prefix(e, "cannot %s %s%s%s", verb, resources[watch->source->kind].name,
               namespace != NULL ? " in the namespace " : "", namespace != NULL ? namespace : "");
}

static void watch_report_error(struct kube_watch *watch, const struct errmsg *e)
{
    kube_cache_report(watch->cache, watch->source,
                      watch->api.status == 403 ? KUBE_FORBIDDEN : KUBE_FAILED, e);
}

/* The requests that the API server has throttled in a row. */
struct throttling {
    unsigned attempts;
    uint64_t waited_ms;
};

/* If the last request was throttled with the error @e, waits as requested and returns true. */
static bool watch_wait_if_throttled(struct kube_watch *watch,
                                    struct throttling *throttling,
                                    const struct errmsg *e)
{
    const struct kube_api *api = &watch->api;
    const bool is_throttled = api->status == 429 || (api->status >= 500 && api->retry_after_s > 0);
    const unsigned attempts = ++throttling->attempts;
    if (!is_throttled ||
        ((!watch->has_thread || api->status != 429) && attempts > THROTTLED_ATTEMPTS_MAX)) {
        return false;
    }
    const uint64_t requested_ms = api->retry_after_s > 0
                                      ? api->retry_after_s * 1000ULL
                                      : (uint64_t)PAUSE_MIN_MS << MIN(attempts, 8U);
    const uint64_t pause_ms = MIN(requested_ms, (uint64_t)PAUSE_MAX_MS);
    throttling->waited_ms += pause_ms;
    if (throttling->waited_ms > THROTTLED_SILENT_MS) {
        struct errmsg reported = *e;
        watch_prefix_error(watch, "read", &reported);
        kube_cache_report(watch->cache, watch->source,
                          api->status == 429 ? KUBE_THROTTLED : KUBE_FAILED, &reported);
    }
    watch_sleep_until(watch, clock_mono_ms() + pause_ms);
    return !on_canceled(watch);
}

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

/* Returns the path of the source with @query, and the escaped @value behind it. The caller
 * releases it. */
static json_t *watch_source_path(const struct kube_watch *watch,
                                 const char *query,
                                 const char *value)
{
    const struct kube_source *source = watch->source;
    struct buf text = BUF_INIT;
    buf_add_str(&text, resources[source->kind].group);
    if (source->namespace != NULL) {
        buf_printf(&text, "/namespaces/%s", source->namespace);
    }
    buf_printf(&text, "/%s?%s", resources[source->kind].resource, query);
    http_escape_query(&text, slice_str(value));
    json_t *path = kube_new(buf_ok(&text) ? kube_text(buf_slice(&text)) : NULL);
    buf_fini(&text);
    return path;
}

/* Reads the response to @path into `input`. */
static int watch_fetch(struct kube_watch *watch,
                       const char *path,
                       const char *permission,
                       struct errmsg *e)
{
    const struct http_transfer transfer = {.take = on_page_piece, .arg = watch};
    struct throttling throttling = {0};
    int rc;
    do {
        watch_reset_input(watch);
        rc = kube_api_get(&watch->api, path, permission, &transfer, e);
    } while (rc != 0 && watch_wait_if_throttled(watch, &throttling, e));
    return rc;
}

/* ---- lists ---- */

/* The UID of the namespace kube-system identifies a cluster. A sync of single namespaces may lack
 * the permission to read it. */
static int watch_identify(struct kube_watch *watch, struct errmsg *e)
{
    int rc =
        watch_fetch(watch, "/api/v1/namespaces/kube-system", "get on the namespace kube-system", e);
    if (watch->api.status == 403 && watch->selection->namespaces.n > 0) {
        return 0;
    }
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
    json_t *reduced = kube_object_reduce(watch->source->kind, object, watch->selection);
    if (reduced != NULL) {
        char key[KUBE_KEY_SIZE];
        kube_object_key(object, key);
        kube_set(watch->listed, key,
                 kube_cache_share(watch->cache, watch->source->kind, key, reduced));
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
        json_t *path =
            watch_source_path(watch, query, kube_str(kube_get(page, "metadata", "continue")));
        int rc = watch_fetch(watch, kube_str(path), resources[watch->source->kind].permission, e);
        json_decref(path);
        (void)json_object_clear(page); /* it is an object */
        rc = rc != 0 ? rc : kube_each(buf_slice(&watch->input), "items", page, on_listed, watch, e);
        if (rc != 0) {
            return rc;
        }
        watch->received_data = true;
        if (strcmp(object_str(page, "kind"), resources[watch->source->kind].list_kind) != 0 ||
            !watch_take_version(watch, page)) {
            return err_set(e, E_PROTO, "the response is not a %s",
                           resources[watch->source->kind].list_kind);
        }
        if (kube_str(kube_get(page, "metadata", "continue"))[0] == '\0') {
            return 0;
        }
    }
    return err_set(e, E_FULL, "there are more than %d objects", KUBE_OBJECTS_MAX);
}

static int watch_list(struct kube_watch *watch, struct errmsg *e)
{
    json_t *page = kube_new(json_object());
    watch->listed = kube_new(json_object());
    watch->generation = kube_cache_generation(watch->cache);
    int rc = watch_identify(watch, e);
    rc = rc != 0 ? rc : watch_list_pages(watch, page, e);
    if (rc == 0) {
        kube_cache_replace(watch->cache, watch->source, watch->listed, watch->generation);
    } else {
        watch_prefix_error(watch, "list", e);
    }
    json_decref(watch->listed);
    json_decref(page);
    watch_reset_input(watch);
    return rc;
}

/* ---- watches ---- */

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
    json_t *reduced =
        exists ? kube_object_reduce(watch->source->kind, object, watch->selection) : NULL;
    if (changed && kube_cache_put(watch->cache, watch->source->kind, key, reduced) != 0) {
        return err_set(&watch->event_error, E_FULL, "there are more than %d objects",
                       KUBE_OBJECTS_MAX);
    }
    if (watch->events++ == 0) {
        kube_cache_report(watch->cache, watch->source, KUBE_CURRENT, NULL);
    }
    return 0;
}

int kube_watch_receive(void *arg, struct slice piece)
{
    struct kube_watch *watch = arg;
    /* The client asks for a cancellation only while nothing arrives. */
    int rc = on_canceled(watch) ? E_CANCELED : 0;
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

static int watch_request(struct kube_watch *watch, unsigned seconds, struct errmsg *e)
{
    char query[96];
    (void)snprintf(
        query, sizeof query,
        "watch=true&allowWatchBookmarks=true&timeoutSeconds=%u&resourceVersion=", seconds);
    const struct http_transfer transfer = {.take = kube_watch_receive, .arg = watch};
    json_t *path = watch_source_path(watch, query, watch->version);
    watch->events = 0;
    watch->event_error.text[0] = '\0';
    watch_reset_input(watch);
    const int rc = kube_api_get(&watch->api, kube_str(path),
                                resources[watch->source->kind].permission, &transfer, e);
    json_decref(path);
    return rc;
}

static int watch_for(struct kube_watch *watch, unsigned seconds, struct errmsg *e)
{
    struct throttling throttling = {0};
    int rc = watch_request(watch, seconds, e);
    while (rc != 0 && watch_wait_if_throttled(watch, &throttling, e)) {
        /* A short watch soon shows that a reported failure is over. */
        rc = watch_request(watch, throttling.waited_ms > THROTTLED_SILENT_MS ? 1 : seconds, e);
    }
    if (rc == 0) {
        kube_cache_report(watch->cache, watch->source, KUBE_CURRENT, NULL);
        return 0;
    }
    if (watch->event_error.text[0] != '\0') {
        *e = watch->event_error;
    }
    watch_prefix_error(watch, "watch", e);
    return rc;
}

/* Lists, and then watches until another list is necessary. Returns true if a watch was accepted. */
static bool watch_list_and_follow(struct kube_watch *watch)
{
    struct errmsg e;
    watch->received_data = false;
    watch->events = 0;
    int rc = watch_list(watch, &e);
    rc = rc != 0 ? rc : watch_for(watch, 1, &e);
    const bool established = rc == 0 || watch->events > 0;
    for (unsigned silent = 0; rc == 0 && silent < SILENT_WATCHES_MAX && !on_canceled(watch);) {
        const uint64_t start_ms = clock_mono_ms();
        rc = watch_for(watch, WATCH_S, &e);
        silent = watch->events > 0 ? 0 : silent + 1;
        watch_sleep_until(watch, start_ms + PAUSE_MIN_MS); /* a proxy can end it at once */
    }
    if (rc != 0 && (rc != E_AGAIN || !established) && !on_canceled(watch)) {
        watch_report_error(watch, &e);
    }
    return established;
}

static void *watch_source_run(void *arg)
{
    struct kube_watch *watch = arg;
    for (unsigned pause_ms = 0; !atomic_load(watch->stopping);) {
        if (!kube_cache_wants(watch->cache, watch->source)) {
            (void)poll(NULL, 0, 50); /* the loop tests the condition */
            continue;
        }
        const bool established = watch_list_and_follow(watch);
        const unsigned limit_ms = watch->api.status == 403 ? PAUSE_FORBIDDEN_MAX_MS
                                  : watch->received_data   ? PAUSE_MAX_MS
                                                           : PAUSE_CHEAP_MAX_MS;
        pause_ms =
            established ? PAUSE_MIN_MS : MIN(MAX(2 * pause_ms, (unsigned)PAUSE_MIN_MS), limit_ms);
        watch_sleep_until(watch, clock_mono_ms() + pause_ms);
    }
    watch_reset_input(watch);
    return NULL;
}

/* ---- all sources ---- */

int kube_watches_init(struct kube_watches *watches,
                      struct kube_cache *cache,
                      const struct kube_api_options *api,
                      const struct kube_selection *selection,
                      struct errmsg *e)
{
    *watches =
        (struct kube_watches){.items = kube_allocate(cache->source_count, sizeof *watches->items)};
    int rc = 0;
    for (; rc == 0 && watches->count < cache->source_count; watches->count++) {
        struct kube_watch *watch = &watches->items[watches->count];
        watch->source = &cache->sources[watches->count];
        watch->cache = cache;
        watch->selection = selection;
        watch->stopping = &watches->stopping;
        rc = kube_api_init(&watch->api, api, e);
        watch->api.client.progress_s = PROGRESS_S;
        watch->api.client.long_running = true;
        watch->api.client.is_canceled = on_canceled;
        watch->api.client.cancel_arg = watch;
        watch->api.client.idle_ms = CANCEL_MS;
    }
    return rc;
}

void kube_watches_fini(struct kube_watches *watches)
{
    atomic_store(&watches->stopping, true);
    for (size_t i = 0; i < watches->count; i++) {
        if (watches->items[i].has_thread) {
            pthread_join(watches->items[i].thread, NULL);
        }
        kube_api_fini(&watches->items[i].api);
    }
    free(watches->items);
}

int kube_watches_list(struct kube_watches *watches, struct errmsg *e)
{
    for (size_t i = 0; i < watches->count; i++) {
        struct kube_watch *watch = &watches->items[i];
        if (watch->api.status != 0 || !kube_cache_wants(watch->cache, watch->source)) {
            continue;
        }
        const int rc = watch_list(watch, e);
        if (rc == 0) {
            kube_cache_report(watch->cache, watch->source, KUBE_CURRENT, NULL);
        } else if (watch->api.status == 403 || watch->source->kind == KUBE_NODE) {
            watch_report_error(watch, e);
        } else {
            return rc;
        }
    }
    return 0;
}

int kube_watches_start(struct kube_watches *watches, struct errmsg *e)
{
    for (size_t i = 0; i < watches->count; i++) {
        struct kube_watch *watch = &watches->items[i];
        watch->has_thread = true; /* the thread reads it */
        if (!thread_start(&watch->thread, "kube-watch", watch_source_run, watch)) {
            watch->has_thread = false;
            return err_set(e, E_NOMEM, "cannot start a thread");
        }
    }
    return 0;
}
