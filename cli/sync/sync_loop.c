/* One iteration scans the gateway if that is due, waits for the configuration with a blocking
 * query, and then writes for at most BATCH_MS. Long scans and long series of writes are thus
 * interleaved with new configurations. */
#include "cli/sync/sync_loop.h"

#include <poll.h>

#include "base/clock.h"
#include "base/vector.h"
#include "cli/gateway/inventory.h"
#include "cli/gateway/own_config.h"
#include "cli/object.h"
#include "cli/request.h"
#include "cli/sync/reconciler.h"

enum {
    BATCH_MS = 250,
    ITERATION_MIN_MS = 50, /* changes accumulate during this time */
    WAIT_MAX_MS = 10000,
    WAIT_HELD_MS = 1000, /* a release does not wake the blocking query */
    REGISTRY_TIMEOUT_S = 30,
    BACKOFF_MIN_MS = 250,
    BACKOFF_MAX_MS = 8000
};

/* The retry schedule of an operation. All zero: the operation works. */
struct backoff {
    uint64_t until_ms;
    unsigned pause_ms;
    struct errmsg error; /* the one that was printed last */
};

struct sync {
    const struct sync_options *options;
    struct reconciler reconciler;
    struct gateway_report report;
    uint64_t report_at_ms; /* a late report would make the gateway appear outdated */
    struct inventory inventory;
    struct gateway_routes guard;       /* holds back large changes of the routes */
    struct gateway_routes start_guard; /* holds back large removals that the first scan found */
    const char *format;                /* NULL until the gateway has responded */
    struct buf config;                 /* the text of the wanted objects */
    enum inventory_loss config_loss;   /* when @config was adopted */
    uint64_t index;                    /* of @config; 0 if it is unconfirmed */
    uint64_t routes_index;             /* of the latest routes that the guard let through */
    bool watching;                     /* false with -once and -dry-run, which send no report */
    bool scanned;
    unsigned changes_reported;
    uint64_t scan_at_ms;
    uint64_t progress_at_ms;
    struct backoff registry, gateway;
};

/* Record a failure of @action, and print it unless it repeats the previous one. */
static void backoff_fail(struct backoff *b, const char *action, const struct errmsg *e)
{
    b->pause_ms = MIN(MAX(2 * b->pause_ms, (unsigned)BACKOFF_MIN_MS), (unsigned)BACKOFF_MAX_MS);
    b->until_ms = clock_mono_ms() + b->pause_ms;
    if (strcmp(b->error.text, e->text) != 0) {
        (void)cli_error("Error %s, will retry: %s", action, e->text);
    }
    b->error = *e;
}

static void backoff_succeed(struct backoff *b, const char *action)
{
    if (b->pause_ms > 0) {
        (void)cli_error("Resumed %s", action);
    }
    *b = (struct backoff){0};
}

static void sleep_until(uint64_t deadline_ms)
{
    const uint64_t now_ms = clock_mono_ms();
    if (deadline_ms > now_ms) {
        (void)poll(NULL, 0, (int)(deadline_ms - now_ms)); /* waking early is harmless */
    }
}

/* ---- steps ---- */

static int sync_open(struct sync *s, const struct sync_options *options, struct errmsg *e)
{
    *s = (struct sync){
        .options = options,
        .reconciler = {.driver = options->driver, .api = options->api, .dry_run = options->dry_run},
        .inventory = {.call = options->call, .gateway = options->api->owner},
        .guard = options->guard};
    options->call->client.progress_s = REGISTRY_TIMEOUT_S;
    gateway_report_init(&s->report, options->call, options->driver->name, options->api->owner);
    s->report.lists_instances = true; /* see format_lists_instances() */
    struct cli_request *list = cli_get(options->call, "/v1/routes");
    cli_param(list, "gateway", options->api->owner);
    s->guard.list = list;
    s->guard.name = s->report.name;
    s->start_guard = s->guard;
    return reconciler_init(&s->reconciler, e);
}

static void sync_close(struct sync *s)
{
    reconciler_fini(&s->reconciler);
    gateway_report_fini(&s->report);
    inventory_fini(&s->inventory);
    gateway_routes_close(&s->guard);
    buf_fini(&s->config);
}

static int sync_connect(struct sync *s, struct errmsg *e)
{
    const char *format = NULL;
    const int rc = s->options->driver->connect(s->options->api, &format, e);
    if (rc != 0 || (format == s->format && !s->options->api->needs_split)) {
        return rc;
    }
    s->format = format;
    s->report.format = format;
    s->index = 0;
    return 0;
}

/* Mark @config as partial if it lacks lost services, unless the server has done that. Any other
 * loss is an error, because the configuration would empty upstreams or the whole gateway. */
static int sync_mark_loss(const struct inventory *inventory, json_t *config, struct errmsg *e)
{
    if (inventory->loss == LOST_NOTHING || json_object_get(config, "partial") != NULL) {
        return 0;
    }
    json_t *partial = inventory->loss != LOST_SERVICES
                          ? NULL
                          : json_pack("{sssI}", "reason", inventory->reason.text, "fingerprint",
                                      (json_int_t)(inventory->fingerprint >> 1U));
    return partial != NULL && json_object_set_new(config, "partial", partial) == 0
               ? 0
               : err_set(e, E_DENIED, "%s", inventory->reason.text);
}

/* Make the configuration in @text the wanted one. Takes the text on success. */
static int sync_adopt(struct sync *s, struct buf *text, struct errmsg *e)
{
    if (s->config.len > 0 && s->config_loss == s->inventory.loss && !s->options->api->needs_split &&
        slice_eq(buf_slice(text), buf_slice(&s->config))) {
        return 0;
    }
    json_error_t error = {.text = "the response is empty"};
    json_t *config = text->len > 0 ? json_loadb(text->p, text->len, JSON_ALLOW_NUL, &error) : NULL;
    int rc = 0;
    if (config == NULL) {
        rc = err_set(e, E_PROTO, "cannot parse the generated configuration: %s", error.text);
    } else if (json_object_del(config, "layout") != 0) {
        rc = err_set(e, E_UNSUPPORTED, "the server does not support routes sync; upgrade it");
    } else {
        const bool was_partial = s->reconciler.partial != NULL;
        rc = sync_mark_loss(&s->inventory, config, e);
        rc = rc != 0 ? rc : reconciler_configure(&s->reconciler, config, e);
        if (!was_partial && s->reconciler.partial != NULL) {
            (void)cli_error("Error reading some routes (the gateway keeps them): %s",
                            object_str(s->reconciler.partial, "reason"));
        }
    }
    json_decref(config);
    if (rc == 0) {
        buf_fini(&s->config);
        s->config = *text;
        s->config_loss = s->inventory.loss;
        s->options->api->needs_split = false;
        *text = (struct buf)BUF_INIT;
    }
    return rc;
}

/* If the gateway's report says that a change is held back, continue to hold it back. The previous
 * routes come from the server's history. Without them, only sync_prune() guards the gateway. */
static int sync_resume_hold(struct sync *s, struct errmsg *e)
{
    struct cli_request *q = cli_get(s->options->call, "/v1/routes/gateways");
    int rc = cli_perform(q, e);
    const json_t *reports = q->json;
    const json_t *report = NULL;
    for (size_t i = 0; i < json_array_size(reports); i++) {
        if (strcmp(object_str(json_array_get(reports, i), "Name"), s->report.name) == 0) {
            report = json_array_get(reports, i);
        }
    }
    const json_t *waiting = json_object_get(report, "Waiting");
    if (json_is_object(waiting) && object_int(report, "Index") > 0) {
        const uint64_t index = (uint64_t)object_int(report, "Index");
        rc = gateway_routes_resume(&s->guard, index, waiting, e);
        s->routes_index = index;
    }
    return rc;
}

/* Merge the operator's file into @response, and adopt the result. Reports a failure. */
static int sync_configure(struct sync *s, struct http_answer *response, struct errmsg *e)
{
    int rc = own_config_merge(s->options->own_file, &response->body, e);
    if (rc == 0) {
        rc = sync_adopt(s, &response->body, e);
    }
    if (rc != 0 && s->watching) {
        gateway_report_keeps(&s->report, NEWER_REFUSED, response->index, e->text, slice_str(""));
        (void)gateway_report_send(&s->report); /* the next attempt calls it again */
    }
    return rc;
}

/* Read the configuration. Waits up to @wait_ms for a change. */
static int sync_fetch(struct sync *s, uint64_t wait_ms, struct errmsg *e)
{
    const struct sync_options *options = s->options;
    const size_t mark = cli_mark(options->call);
    struct cli_request *model =
        cli_request(options->call, "GET", "/v1/routes/render/%s?", s->format);
    cli_param(model, "layout", "admin");
    cli_param_if(model, true, "partial");
    cli_param(model, "gateway", options->api->owner);
    cli_param(model, "endpoints", options->endpoints);
    cli_param(model, "auth_by", options->auth_by);
    cli_param(model, "unprotected", options->unprotected);
    cli_param(model, "zone", options->zone);
    s->guard.rendering = model; /* only this function renders with the guard */
    struct cli_request *q = cli_request_like(model, "GET");
    struct http_answer *response = &q->response;
    if (s->index > 0 && wait_ms > 0) {
        cli_param_wait(q, s->index,
                       cli_sprintf(options->call, "%llums", (unsigned long long)wait_ms));
    }
    int rc = cli_perform(q, e);
    /* Before the first configuration, the stored report may have a hold that must be resumed. */
    if (response->status == 403 && s->watching && (s->guard.percent == 0 || s->config.len > 0)) {
        gateway_report_denied(&s->report, e->text);
    }
    if (rc == 0 && s->watching) {
        rc = inventory_check(&s->inventory, response, e);
    }
    if (s->reconciler.partial != NULL || s->registry.pause_ms > 0) {
        s->guard.index =
            0; /* a restored permission changes the list of routes, but not its index */
    }
    if (rc == 0 && s->guard.percent > 0 && s->config.len == 0) {
        rc = sync_resume_hold(s, e);
    }
    if (rc == 0 && s->guard.percent > 0) {
        rc = gateway_routes_choose(&s->guard, response, e);
    }
    if (rc == 0) {
        rc = sync_configure(s, response, e);
    }
    if (rc == 0 && s->guard.newer == NEWER_NONE) {
        rc = gateway_routes_keep(&s->guard, e);
        s->routes_index = s->guard.index;
    }
    s->index = rc == 0 ? response->index : 0;
    cli_release(options->call, mark);
    return rc;
}

static bool sync_holds_removals(const struct sync *s)
{
    return s->start_guard.newer == NEWER_WAITING;
}

/* Remove surplus objects after a scan, unless they are a large removal that began while this
 * process was not running. The previous routes are unknown then, so only removals are held back. */
static int sync_prune(struct sync *s, struct errmsg *e)
{
    struct gateway_routes *guard = &s->start_guard;
    if (!s->scanned || sync_holds_removals(s)) {
        const bool large =
            guard->percent > 0 && reconciler_loses(&s->reconciler, guard->percent, guard->loss.text,
                                                   sizeof guard->loss.text);
        guard->newer = large ? NEWER_WAITING : NEWER_NONE;
        guard->waits = guard->waits != 0 ? guard->waits : s->guard.index;
    }
    s->scanned = true;
    return sync_holds_removals(s) ? 0 : reconciler_prune(&s->reconciler, e);
}

/* Process all pending objects, including those that the driver defers. */
static int sync_apply_all(struct sync *s, struct errmsg *e)
{
    int rc = reconciler_apply(&s->reconciler, UINT64_MAX, e);
    while (rc == 0 && reconciler_pending(&s->reconciler) > 0) {
        sleep_until(clock_mono_ms() + ITERATION_MIN_MS);
        rc = reconciler_apply(&s->reconciler, UINT64_MAX, e);
    }
    return rc;
}

int sync_once(const struct sync_options *options)
{
    struct sync s;
    struct errmsg e;
    const struct reconciler *r = &s.reconciler;
    const bool failed = sync_open(&s, options, &e) != 0 || sync_connect(&s, &e) != 0 ||
                        sync_fetch(&s, 0, &e) != 0 ||
                        reconciler_scan(&s.reconciler, NULL, NULL, &e) != 0 ||
                        sync_prune(&s, &e) != 0 || sync_apply_all(&s, &e) != 0;
    int status = 0;
    if (failed) {
        status = cli_error("Error synchronizing %s: %s", options->api->owner, e.text);
    } else {
        status = cli_println(options->dry_run ? "Dry run: %u to create, %u to update, %u to delete."
                                              : "%u created, %u updated, %u deleted.",
                             r->created, r->updated, r->deleted) != 0 ||
                 r->partial != NULL;
    }
    if (reconciler_rejected(r) > 0) {
        status = cli_error("Objects that could not be updated: %zu", reconciler_rejected(r));
    }
    if (s.guard.newer == NEWER_WAITING) {
        status = cli_error("A change is held back, because %s. To apply it, omit -share.",
                           s.guard.loss.text);
    }
    if (sync_holds_removals(&s)) {
        status = cli_error("No object is deleted, because %s. To delete them, omit -share.",
                           s.start_guard.loss.text);
    }
    sync_close(&s);
    return status;
}

/* ---- the loop ---- */

static void sync_gateway_failed(struct sync *s, const struct errmsg *e)
{
    backoff_fail(&s->gateway, "updating the gateway", e);
    s->scan_at_ms = 0; /* the gateway may return with other contents or another version */
}

/* Wait up to @wait_ms for the configuration, and write a batch of pending objects. */
static void sync_update(struct sync *s, uint64_t wait_ms)
{
    struct errmsg e;
    if (sync_fetch(s, wait_ms, &e) != 0) {
        backoff_fail(&s->registry, "reading the routes (the gateway is unchanged)", &e);
        struct http_addresses *servers = s->options->call->client.to;
        servers->at = (servers->at + 1) % servers->n;
        return;
    }
    backoff_succeed(&s->registry, "reading the routes");
    if (!s->scanned || s->gateway.until_ms > 0) {
        return; /* a scan comes first */
    }
    if (reconciler_apply(&s->reconciler, clock_mono_ms() + BATCH_MS, &e) != 0) {
        sync_gateway_failed(s, &e);
    }
}

static void on_scan_progress(void *arg)
{
    struct sync *s = arg;
    if (clock_mono_ms() >= MAX(s->progress_at_ms, s->registry.until_ms)) {
        sync_update(s, 0);
        s->progress_at_ms = clock_mono_ms() + BATCH_MS;
    }
}

static void sync_scan(struct sync *s)
{
    struct errmsg e;
    const uint64_t start_ms = clock_mono_ms();
    s->progress_at_ms = start_ms; /* a change should not wait for more than one long list */
    if (sync_connect(s, &e) != 0) {
        sync_gateway_failed(s, &e);
        return;
    }
    if (s->index == 0) {
        return; /* the configuration comes first */
    }
    if (reconciler_scan(&s->reconciler, s->scanned ? on_scan_progress : NULL, s, &e) != 0 ||
        sync_prune(s, &e) != 0) {
        sync_gateway_failed(s, &e);
        return;
    }
    s->gateway.until_ms = 0;
    /* Scans use at most a tenth of the time. */
    const uint64_t end_ms = clock_mono_ms();
    s->scan_at_ms = end_ms + MAX(s->options->scan_interval_s * 1000ULL, 9 * (end_ms - start_ms));
}

static void sync_report(struct sync *s)
{
    const struct reconciler *r = &s->reconciler;
    const struct gateway_routes *held = sync_holds_removals(s) ? &s->start_guard : &s->guard;
    const unsigned changes = r->created + r->updated + r->deleted;
    const struct slice none = {NULL, 0};
    if (s->gateway.pause_ms > 0 && held->newer != NEWER_WAITING) {
        gateway_report_keeps(&s->report, NEWER_REFUSED, s->index, s->gateway.error.text, none);
    } else if (held->newer == NEWER_WAITING) {
        /* This state takes precedence, because a release and a restart both depend on it. */
        if (s->report.newer != NEWER_WAITING) {
            (void)cli_error(
                "Holding back a change, because %s. To apply it, run: rollcall routes "
                "release %s",
                held->loss.text, s->report.name);
            gateway_report_runs(&s->report, held == &s->guard ? s->routes_index : 0, false);
        }
        gateway_report_keeps(&s->report, NEWER_WAITING, held->waits, held->loss.text, none);
    } else if (!s->scanned || reconciler_pending(r) > 0) {
        return;
    } else if (reconciler_rejected(r) > 0 || r->partial != NULL) {
        if (s->report.newer != NEWER_REFUSED) { /* other copies recognize a release by the index */
            gateway_report_runs(&s->report, s->index, false);
        }
        const char *reason =
            r->partial != NULL ? object_str(r->partial, "reason") : reconciler_rejection(r);
        gateway_report_keeps(&s->report, NEWER_REFUSED, s->index, reason, none);
    } else {
        gateway_report_runs(&s->report, s->index, changes != s->changes_reported);
        s->changes_reported = changes;
    }
    const uint64_t next_ms = gateway_report_send(&s->report) * 1000ULL;
    s->report_at_ms = clock_mono_ms() + next_ms;
}

/* Return how long the next blocking query may wait. */
static uint64_t sync_wait_ms(const struct sync *s)
{
    const uint64_t now_ms = clock_mono_ms();
    const bool held = sync_holds_removals(s) || s->guard.newer == NEWER_WAITING;
    uint64_t until_ms = now_ms + (held ? WAIT_HELD_MS : WAIT_MAX_MS);
    until_ms = MIN(until_ms, MAX(s->report_at_ms, now_ms + WAIT_HELD_MS));
    until_ms = MIN(until_ms, MAX(s->scan_at_ms, s->gateway.until_ms));
    if (s->gateway.until_ms == 0 && reconciler_pending(&s->reconciler) > 0) {
        return 0;
    }
    if (s->gateway.until_ms == 0) {
        const uint64_t retry_at_ms = reconciler_retry_at_ms(&s->reconciler);
        until_ms = MIN(until_ms, retry_at_ms);
    }
    return until_ms > now_ms ? until_ms - now_ms : 0;
}

static void sync_iterate(struct sync *s)
{
    struct errmsg e;
    sleep_until(s->format == NULL ? s->gateway.until_ms : s->registry.until_ms);
    if (clock_mono_ms() >= MAX(s->scan_at_ms, s->gateway.until_ms)) {
        sync_scan(s);
    }
    if (s->format == NULL) {
        sync_report(s);
        return;
    }
    sync_update(s, sync_wait_ms(s));
    if (s->index == 0) {
        return;
    }
    if (s->scanned && s->gateway.until_ms == 0) {
        backoff_succeed(&s->gateway, "updating the gateway");
    }
    /* The report comes first, because one from an earlier process could look like a release. */
    sync_report(s);
    bool released = false;
    if (sync_holds_removals(s) && gateway_routes_may_go(&s->start_guard, &released, &e) == 0 &&
        released) {
        s->start_guard.newer = NEWER_NONE;
        s->scan_at_ms = 0;
    }
}

int sync_forever(const struct sync_options *options)
{
    struct sync s;
    struct errmsg e;
    if (sync_open(&s, options, &e) != 0) {
        sync_close(&s);
        return cli_error("Error synchronizing %s: %s", options->api->owner, e.text);
    }
    s.watching = true;
    const size_t mark = cli_mark(options->call);
    for (;;) {
        const uint64_t start_ms = clock_mono_ms();
        sync_iterate(&s);
        cli_release(options->call, mark);
        sleep_until(start_ms + ITERATION_MIN_MS);
    }
}
