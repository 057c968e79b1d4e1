/* One iteration scans the gateway if that is due, waits for the configuration with a blocking
 * query, and then writes for at most BATCH_MS. Long scans and long series of writes are thus
 * interleaved with new configurations. */
#include "cli/sync/sync_loop.h"

#include <poll.h>

#include "base/clock.h"
#include "base/vector.h"
#include "cli/gateway/route_feed.h"
#include "cli/object.h"
#include "cli/request.h"
#include "cli/sync/reconciler.h"

enum {
    BATCH_MS = 250,
    ITERATION_MIN_MS = 50, /* changes accumulate during this time */
    WAIT_MAX_MS = 10000,
    HOLD_POLL_MS = 1000,
    REGISTRY_TIMEOUT_S = 30,
    BACKOFF_MIN_MS = 250,
    BACKOFF_MAX_MS = 8000
};

struct sync {
    const struct sync_options *options;
    struct route_feed feed;
    struct reconciler reconciler;
    const char *format;              /* NULL until the gateway has responded */
    struct buf config;               /* the text of the wanted objects */
    enum inventory_loss config_loss; /* when @config was adopted */
    bool scanned;
    bool gateway_failed;   /* nothing is written until a scan succeeds */
    uint64_t failed_at_ms; /* when @gateway_failed became true */
    unsigned changes_reported;
    uint64_t scan_at_ms;
    uint64_t progress_at_ms;
    struct errmsg registry_error, gateway_error; /* as last printed; empty after a success */
};

/* Prints a failure of @action, unless it repeats the one in @printed. */
static void print_failure(struct errmsg *printed, const char *action, const struct errmsg *e)
{
    if (strcmp(printed->text, e->text) != 0) {
        (void)cli_error("Error %s, will retry: %s", action, e->text);
    }
    *printed = *e;
}

static void print_recovery(struct errmsg *printed, const char *action)
{
    if (printed->text[0] != '\0') {
        (void)cli_error("Resumed %s", action);
    }
    printed->text[0] = '\0';
}

static void sleep_until(uint64_t deadline_ms)
{
    const uint64_t now_ms = clock_mono_ms();
    if (deadline_ms > now_ms) {
        (void)poll(NULL, 0, (int)(deadline_ms - now_ms)); /* waking early is harmless */
    }
}

/* ---- steps ---- */

static int sync_open(struct sync *s,
                     const struct sync_options *options,
                     bool is_once,
                     struct errmsg *e)
{
    const struct backoff retry = {.min_ms = BACKOFF_MIN_MS, .max_ms = BACKOFF_MAX_MS};
    const struct route_feed_options feed = {.call = options->call,
                                            .format = options->driver->name,
                                            .gateway = options->api->owner,
                                            .own_file = options->own_file,
                                            .hold = options->hold,
                                            .lists_instances = true,
                                            .accepts_partial = true,
                                            .changes_server = true,
                                            .is_once = is_once,
                                            .hold_poll_ms = HOLD_POLL_MS,
                                            .read_retry = retry,
                                            .apply_retry = retry};
    *s = (struct sync){
        .options = options,
        .reconciler = {
            .driver = options->driver, .api = options->api, .dry_run = options->dry_run}};
    options->call->client.progress_s = REGISTRY_TIMEOUT_S;
    const int rc = route_feed_open(&s->feed, &feed, e);
    return rc != 0 ? rc : reconciler_init(&s->reconciler, e);
}

static void sync_close(struct sync *s)
{
    reconciler_fini(&s->reconciler);
    route_feed_close(&s->feed);
    buf_fini(&s->config);
}

static int sync_connect(struct sync *s, struct errmsg *e)
{
    const char *format = NULL;
    const int rc = s->options->driver->connect(s->options->api, &format, e);
    if (rc == 0 && (format != s->format || s->options->api->needs_split)) {
        s->format = format;
        route_feed_set_format(&s->feed, format);
    }
    return rc;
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
    if (s->config.len > 0 && s->config_loss == s->feed.inventory.loss &&
        !s->options->api->needs_split && slice_eq(buf_slice(text), buf_slice(&s->config))) {
        return 0;
    }
    json_error_t error = {.text = "the response is empty"};
    json_t *config = text->len > 0 ? json_loadb(text->p, text->len, JSON_ALLOW_NUL, &error) : NULL;
    int rc = 0;
    if (config == NULL) {
        rc = err_set(e, E_PROTO, "cannot parse the generated configuration: %s", error.text);
    } else {
        (void)json_object_del(config, "layout"); /* it is no kind of object */
        const bool was_partial = s->reconciler.partial != NULL;
        rc = sync_mark_loss(&s->feed.inventory, config, e);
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
        s->config_loss = s->feed.inventory.loss;
        s->options->api->needs_split = false;
        *text = (struct buf)BUF_INIT;
    }
    return rc;
}

/* Adopt the feed's next configuration. Waits up to @wait_ms for a change. */
static int sync_fetch(struct sync *s, uint64_t wait_ms, struct errmsg *e)
{
    const struct sync_options *options = s->options;
    const size_t mark = cli_mark(options->call);
    struct cli_request *query =
        cli_request(options->call, "GET", "/v1/routes/render/%s?", s->format);
    cli_param(query, "layout", "admin");
    cli_param_if(query, true, "partial");
    cli_param(query, "gateway", options->api->owner);
    cli_param(query, "endpoints", options->endpoints);
    cli_param(query, "auth_by", options->auth_by);
    cli_param(query, "unprotected", options->unprotected);
    cli_param(query, "zone", options->zone);
    struct route_update update;
    int rc = route_feed_next(&s->feed, query, wait_ms, &update, e);
    rc = rc != 0 ? rc : sync_adopt(s, update.text, e);
    if (rc == 0) {
        rc = route_feed_accept(&s->feed, e);
    } else if (update.step == FEED_MERGE) {
        route_feed_done(&s->feed, APPLY_INVALID, slice_str(e->text));
        route_feed_report(&s->feed);
    }
    cli_release(options->call, mark);
    return rc;
}

/* Remove surplus objects after a scan, unless they are a large removal that began while this
 * process was not running. The previous routes are unknown then, so only removals are held back. */
static int sync_prune(struct sync *s, struct errmsg *e)
{
    if (!s->scanned || s->feed.removals.is_active) {
        const unsigned percent = s->options->hold.percent;
        char reason[ROUTE_LOSS_TEXT_SIZE];
        const bool large =
            percent > 0 && reconciler_loses(&s->reconciler, percent, reason, sizeof reason);
        route_feed_hold_removals(&s->feed, large ? reason : NULL);
    }
    s->scanned = true;
    return s->feed.removals.is_active || s->reconciler.partial != NULL
               ? sync_order_prune_exposing(&s->reconciler, e)
               : reconciler_prune(&s->reconciler, e);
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
    const bool failed = sync_open(&s, options, true, &e) != 0 || sync_connect(&s, &e) != 0 ||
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
    if (s.feed.routes.hold.is_active) {
        status = cli_error("A change is held back, because %s. To apply it, omit -share.",
                           s.feed.routes.hold.reason);
    }
    if (s.feed.removals.is_active) {
        status = cli_error("No object is deleted, because %s. To delete them, omit -share.",
                           s.feed.removals.reason);
    }
    sync_close(&s);
    return status;
}

/* ---- the loop ---- */

static void sync_gateway_failed(struct sync *s, const struct errmsg *e)
{
    print_failure(&s->gateway_error, "updating the gateway", e);
    route_feed_done(&s->feed, APPLY_FAILED, slice_str(e->text));
    s->failed_at_ms = s->gateway_failed ? s->failed_at_ms : clock_mono_ms();
    s->gateway_failed = true;
    s->scan_at_ms =
        s->feed.apply.until_ms; /* it may return with other contents or another version */
}

/* Wait up to @wait_ms for the configuration, and write a batch of pending objects. */
static void sync_update(struct sync *s, uint64_t wait_ms)
{
    struct errmsg e;
    if (sync_fetch(s, wait_ms, &e) != 0) {
        print_failure(&s->registry_error, "reading the routes (the gateway is unchanged)", &e);
        return;
    }
    print_recovery(&s->registry_error, "reading the routes");
    if (s->scanned && !s->gateway_failed &&
        reconciler_apply(&s->reconciler, clock_mono_ms() + BATCH_MS, &e) != 0) {
        sync_gateway_failed(s, &e);
    }
}

/* Pass the state of a working gateway to the feed. */
static void sync_pass_result(struct sync *s)
{
    const struct reconciler *r = &s->reconciler;
    const unsigned changes = r->created + r->updated + r->deleted;
    if (!s->scanned || reconciler_pending(r) > 0) {
        route_feed_done(&s->feed, APPLY_PENDING, slice_str(""));
    } else if (r->partial != NULL) {
        route_feed_done_partly(&s->feed, NULL, slice_str(object_str(r->partial, "reason")));
    } else if (reconciler_rejected(r) > 0) {
        json_t *services = reconciler_has_all_instances(r)
                               ? sync_order_rejected_services(r, s->feed.inventory.services)
                               : NULL;
        route_feed_done_partly(&s->feed, services, slice_str(reconciler_rejection(r)));
        json_decref(services);
    } else {
        route_feed_done(&s->feed, changes != s->changes_reported ? APPLY_DONE : APPLY_UNCHANGED,
                        slice_str(""));
        s->changes_reported = changes;
    }
}

static void on_scan_progress(void *arg)
{
    struct sync *s = arg;
    if (clock_mono_ms() >= MAX(s->progress_at_ms, s->feed.read.until_ms)) {
        sync_update(s, 0);
        if (s->feed.index != 0 && !s->gateway_failed) { /* a scan can take long */
            sync_pass_result(s);
            route_feed_report(&s->feed);
        }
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
    if (s->feed.index == 0) {
        return; /* the configuration comes first */
    }
    if (reconciler_scan(&s->reconciler, s->scanned ? on_scan_progress : NULL, s, &e) != 0 ||
        sync_prune(s, &e) != 0) {
        sync_gateway_failed(s, &e);
        return;
    }
    if (s->gateway_failed) {
        sync_order_note_outage(&s->reconciler, clock_mono_ms() - s->failed_at_ms);
    }
    s->gateway_failed = false;
    /* Scans use at most a tenth of the time. */
    const uint64_t end_ms = clock_mono_ms();
    s->scan_at_ms = end_ms + MAX(s->options->scan_interval_s * 1000ULL, 9 * (end_ms - start_ms));
}

/* Return how long the next blocking query may wait. */
static uint64_t sync_wait_ms(const struct sync *s)
{
    const uint64_t now_ms = clock_mono_ms();
    uint64_t until_ms = MIN(now_ms + WAIT_MAX_MS, s->scan_at_ms);
    if (!s->gateway_failed) {
        const struct reconciler *r = &s->reconciler;
        const uint64_t work_ms = reconciler_pending(r) > 0 ? 0 : reconciler_retry_at_ms(r);
        until_ms = MIN(until_ms, work_ms);
    }
    return until_ms > now_ms ? until_ms - now_ms : 0;
}

static void sync_iterate(struct sync *s)
{
    sleep_until(s->format == NULL ? s->scan_at_ms : s->feed.read.until_ms);
    if (clock_mono_ms() >= s->scan_at_ms) {
        sync_scan(s);
    }
    if (s->format != NULL) {
        sync_update(s, sync_wait_ms(s));
        if (s->feed.index == 0) {
            return;
        }
    }
    if (!s->gateway_failed) {
        print_recovery(&s->gateway_error, "updating the gateway");
        sync_pass_result(s);
    }
    route_feed_report(&s->feed);
    if (route_feed_release_removals(&s->feed)) {
        s->scan_at_ms = s->feed.apply.until_ms;
    }
}

int sync_forever(const struct sync_options *options)
{
    struct sync s;
    struct errmsg e;
    if (sync_open(&s, options, false, &e) != 0) {
        sync_close(&s);
        return cli_error("Error synchronizing %s: %s", options->api->owner, e.text);
    }
    const size_t mark = cli_mark(options->call);
    for (;;) {
        const uint64_t start_ms = clock_mono_ms();
        sync_iterate(&s);
        cli_release(options->call, mark);
        sleep_until(start_ms + ITERATION_MIN_MS);
    }
}
