/* Configurations are compared by their text, because the index can rise without a change for this
 * gateway. */
#include "cli/gateway/gateway_watch.h"

#include "base/clock.h"
#include "base/vector.h"
#include "cli/child_posix.h"
#include "cli/gateway/own_config.h"

enum {
    WAIT_MS = 60000, /* for a change, and until a rejected configuration is checked again */
    HOLD_POLL_MS = 5000,
    REPEATS_PER_MESSAGE = 60,
    INSPECTION_MS = 5000,
    REPAIRS_MAX = 3 /* in a row, so that two programs do not reload the gateway forever */
};

/* The pauses between two requests for the configuration. */
enum {
    PAUSE_UPDATE_MS = 1000,   /* after an update or a failure; it limits the rate of reloads */
    PAUSE_ROUTES_MS = 200,    /* before new routes apply, for the first status of their instance */
    PAUSE_IDLE_MS = 50,       /* after a response that changed nothing */
    IDLE_BYTES_PER_MS = 4096, /* extends that pause, because the server renders each response */
    IDLE_MS_PER_NAME = 25     /* extends it too, because each response needs DNS queries */
};

/* ---- errors ---- */

/* Records @e, and returns true if it should be printed. */
static bool watch_note_error(struct gateway_watch *w, const struct errmsg *e)
{
    w->repeats = strcmp(w->error.text, e->text) == 0 ? w->repeats + 1 : 0;
    w->error = *e;
    return w->repeats % REPEATS_PER_MESSAGE == 0;
}

static void watch_print_unchanged(struct gateway_watch *w,
                                  const char *action,
                                  const struct errmsg *e)
{
    if (watch_note_error(w, e)) {
        (void)cli_error("Error %s routes (%s is unchanged): %s", action, w->file.path, e->text);
    }
}

/* ---- one configuration ---- */

static void watch_move_text(struct buf *to, struct buf *from)
{
    buf_fini(to);
    *to = *from;
    *from = (struct buf)BUF_INIT;
}

static void watch_reject(struct gateway_watch *w, struct buf *text, const struct errmsg *e)
{
    if (!slice_eq(buf_slice(text), buf_slice(&w->rejected))) {
        w->error.text[0] = '\0'; /* the same message is about another configuration */
    }
    watch_move_text(&w->rejected, text);
    w->retry_ms = clock_mono_ms() + WAIT_MS;
    buf_reset(&w->rejection);
    buf_printf(&w->rejection, "%s%s", e->text, w->file.said.len > 0 ? "\n" : "");
    buf_add_slice(&w->rejection, buf_slice(&w->file.said));
    if (strstr(e->text, "status 127") != NULL) { /* the shell has not found a program */
        buf_add_str(&w->rejection, "Add the program to PATH, or set -check to a command or none.");
    }
    if (watch_note_error(w, e)) {
        (void)cli_error("The new routes failed the check, so the previous routes stay active: %.*s",
                        SLICE_ARGS(w->rejection));
    }
}

static void watch_note_write(struct gateway_watch *w)
{
    w->state = FILE_WRITTEN;
    gateway_drift_note_file(&w->inspection.drift);
}

static void watch_note_reload(struct gateway_watch *w)
{
    struct watch_inspection *inspection = &w->inspection;
    w->state = FILE_LOADED;
    inspection->found = DRIFT_NONE;
    if (!gateway_drift_note_reload(&inspection->drift) && inspection->must_warn) {
        (void)cli_error(
            "Warning: cannot read Caddy's configuration, so its loss after a reload or a restart "
            "will go unnoticed. COMMAND needs a URL such as "
            "http://127.0.0.1:2019/config/apps/http/servers/rollcall.");
    }
    inspection->must_warn = false;
}

/* Validates and writes @text, unless the file has it. Returns APPLY_PENDING on success. */
static enum apply_result watch_write(struct gateway_watch *w, struct buf *text, struct errmsg *e)
{
    if (w->state != FILE_UNKNOWN && slice_eq(buf_slice(text), buf_slice(&w->written))) {
        return APPLY_PENDING;
    }
    if (w->rejected.len > 0 && slice_eq(buf_slice(text), buf_slice(&w->rejected)) &&
        clock_mono_ms() < w->retry_ms) {
        return APPLY_REJECTED;
    }
    w->was_idle = false;
    if (gateway_file_put(&w->file, buf_slice(text), e) == 0) {
        watch_move_text(&w->written, text);
        watch_note_write(w);
        return APPLY_PENDING;
    }
    if (w->file.refused) {
        watch_reject(w, text, e);
        return APPLY_REJECTED;
    }
    watch_print_unchanged(w, "writing", e);
    return APPLY_FAILED;
}

/* Runs the command, unless the gateway has loaded the file. */
static enum apply_result watch_reload(struct gateway_watch *w, struct errmsg *e)
{
    const struct child c = {.args = w->command, .n_args = w->n_command, .input = -1};
    if (w->state == FILE_LOADED) {
        *e = w->inspection.reason;
        return w->inspection.found == DRIFT_NONE ? APPLY_UNCHANGED : APPLY_FAILED;
    }
    w->was_idle = false;
    if (w->n_command == 0 || child_run(&c, w->file.limit_s, NULL, e) == 0) {
        watch_note_reload(w);
        return APPLY_DONE;
    }
    err_prefix(e, "\"%s\" failed", w->command[0]);
    if (watch_note_error(w, e)) {
        (void)cli_error("Error reloading the gateway: %s", e->text);
    }
    return APPLY_FAILED;
}

int gateway_watch_once(struct gateway_watch *w)
{
    struct cli_request *q = cli_request_like(w->query, "GET");
    struct errmsg e;
    w->inspection.drift.path = w->file.path;
    if (route_feed_render(q, w->file.path, NULL, &e) != 0) {
        return cli_error("Error rendering routes: %s", e.text);
    }
    gateway_limits_print(&w->limits, &q->response);
    if (own_config_merge(w->feed.own_file, &q->response.body, &e) != 0) {
        watch_print_unchanged(w, "rendering", &e);
        return 1;
    }
    const bool done =
        watch_write(w, &q->response.body, &e) == APPLY_PENDING && watch_reload(w, &e) == APPLY_DONE;
    buf_fini(&w->written);
    buf_fini(&w->rejected);
    buf_fini(&w->rejection);
    return done ? 0 : 1;
}

/* ---- a lost configuration ---- */

static bool watch_can_repair(const struct watch_inspection *inspection)
{
    return (inspection->found == DRIFT_FILE || inspection->found == DRIFT_UNLOADED) &&
           inspection->repairs < REPAIRS_MAX;
}

/* Inspects the gateway if that is due. Returns true if watch_repair() has work. */
static bool watch_inspect(void *arg)
{
    struct gateway_watch *w = arg;
    struct watch_inspection *inspection = &w->inspection;
    if (w->state != FILE_UNKNOWN && clock_mono_ms() >= inspection->due_ms) {
        const enum drift_kind previous = inspection->found;
        inspection->found =
            gateway_drift_check(&inspection->drift, w->state == FILE_LOADED, &inspection->reason);
        inspection->repairs = inspection->found == DRIFT_NONE ? 0 : inspection->repairs;
        inspection->needs_action = inspection->found != previous || watch_can_repair(inspection);
        inspection->due_ms = clock_mono_ms() + INSPECTION_MS;
    }
    return inspection->needs_action;
}

/* Writes the last configuration again. The path may no longer be the same symbolic link. */
static int watch_rewrite(struct gateway_watch *w, struct errmsg *e)
{
    gateway_file_close(&w->file);
    int rc = gateway_file_open(&w->file, e);
    rc = rc != 0 ? rc : gateway_file_put(&w->file, buf_slice(&w->written), e);
    if (rc != 0) {
        err_prefix(e, "%s, and cannot be replaced", w->inspection.reason.text);
        w->inspection.reason = *e;
    }
    return rc;
}

/* Restores the last configuration, which needs no server, or else reports its loss. */
static void watch_repair(struct gateway_watch *w, struct route_feed *feed)
{
    struct watch_inspection *inspection = &w->inspection;
    struct errmsg e = inspection->reason;
    inspection->needs_action = false;
    if (inspection->found == DRIFT_NONE) {
        return; /* the next update reports the recovery */
    }
    const bool repairs = watch_can_repair(inspection);
    if (repairs && (inspection->found != DRIFT_FILE || watch_rewrite(w, &e) == 0)) {
        (void)cli_error("Restoring the routes, because %s", inspection->reason.text);
        inspection->repairs++;
        watch_note_write(w);
        if (watch_reload(w, &e) == APPLY_DONE) {
            return;
        }
    } else if (watch_note_error(w, &e)) {
        (void)cli_error("Error restoring the routes: %s%s", e.text,
                        repairs || inspection->found == DRIFT_UNREACHABLE
                            ? ""
                            : ", again after each repair. Stop that program, and restart this one");
    }
    route_feed_done(feed, APPLY_FAILED, slice_str(e.text));
    route_feed_report(feed);
}

/* ---- the loop ---- */

static void watch_apply(struct gateway_watch *w, struct route_feed *feed, struct buf *text)
{
    struct errmsg e = {.text = ""};
    /* A first file without routes could only override the gateway's other files. */
    enum apply_result result =
        gateway_routes_are_all_withheld(&feed->routes) ? APPLY_UNCHANGED : watch_write(w, text, &e);
    if (result == APPLY_PENDING) {
        if (route_feed_accept(feed, &e) != 0 && watch_note_error(w, &e)) {
            (void)cli_error("Error saving the list of routes: %s", e.text);
        }
        result = watch_reload(w, &e);
    }
    route_feed_done(feed, result,
                    result == APPLY_REJECTED ? buf_slice(&w->rejection) : slice_str(e.text));
    if ((result == APPLY_DONE || result == APPLY_UNCHANGED) &&
        !gateway_routes_are_withheld(&feed->routes)) {
        buf_fini(&w->rejected);
        w->error.text[0] = '\0';
    }
}

/* Applies the feed's next configuration, and returns the pause that should follow. */
static size_t watch_update(struct gateway_watch *w, struct route_feed *feed, bool blocks)
{
    struct route_update update;
    struct errmsg e;
    const int rc = route_feed_next(feed, w->query, blocks ? WAIT_MS : 0, &update, &e);
    if (rc == E_CANCELED) {
        return 0;
    }
    if (update.step != FEED_READ && update.latest != NULL) {
        gateway_limits_print(&w->limits, update.latest);
    }
    if (rc != 0) {
        watch_print_unchanged(w, update.step == FEED_SELECT ? "selecting" : "rendering", &e);
        if (update.step == FEED_MERGE) {
            route_feed_done(feed, APPLY_FAILED, slice_str(e.text));
        }
        return PAUSE_UPDATE_MS;
    }
    watch_apply(w, feed, update.text);
    const size_t idle_ms =
        PAUSE_IDLE_MS + (w->written.len / IDLE_BYTES_PER_MS) + (update.n_names * IDLE_MS_PER_NAME);
    return !w->was_idle ? PAUSE_UPDATE_MS : blocks ? MIN(idle_ms, (size_t)PAUSE_UPDATE_MS) : 0;
}

int gateway_watch_forever(struct gateway_watch *w)
{
    struct route_feed feed;
    struct errmsg e;
    w->feed.file = w->file.path;
    w->feed.is_canceled = watch_inspect;
    w->feed.cancel_arg = w;
    w->feed.batch_ms = PAUSE_ROUTES_MS;
    w->feed.hold_poll_ms = HOLD_POLL_MS;
    w->feed.apply_retry = (struct backoff){.min_ms = PAUSE_UPDATE_MS, .max_ms = WAIT_MS};
    if (route_feed_open(&feed, &w->feed, &e) != 0) {
        route_feed_close(&feed);
        return cli_error("Error reading the gateway's current routes: %s", e.text);
    }
    w->inspection.drift.path = w->file.path;
    if (strcmp(w->feed.format, "caddy") == 0 && w->n_command > 0) {
        gateway_drift_find_caddy(&w->inspection.drift, w->command, w->n_command);
        w->inspection.must_warn = true;
    }
    const size_t mark = cli_mark(w->feed.call);
    for (bool had_same_index = false;;) {
        size_t pause_ms = 0;
        const bool has_drifted = watch_inspect(w);
        if (has_drifted) {
            watch_repair(w, &feed);
        }
        /* A permission that changed during a pause would not end a blocking query. That is likely
         * after an update, and after a first such change, whose response has the same index. */
        const bool blocks =
            !has_drifted && ((w->was_idle && !had_same_index) || feed.apply.pause_ms > 0);
        const uint64_t index = feed.index;
        w->was_idle = true;
        do { /* route_selection_reject() limits the repetitions */
            pause_ms = watch_update(w, &feed, blocks);
            cli_release(w->feed.call, mark);
        } while (feed.needs_previous);
        had_same_index = blocks && feed.index == index;
        route_feed_report(&feed);
        route_feed_pause(&feed, (unsigned)pause_ms);
    }
}
