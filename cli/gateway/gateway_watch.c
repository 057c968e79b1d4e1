/* What the registry answers is compared as a whole: its index may move without any change for this
 * gateway. */
#include "cli/gateway/gateway_watch.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/vector.h"
#include "cli/child_posix.h"
#include "cli/command.h"
#include "cli/gateway/legacy_ca_file.h"
#include "cli/gateway/own_config.h"

enum {
    WAIT_S = 60,  /* for news; also what is refused is tried again after that time */
    LOOK_S = 5,   /* ... whether what waits may go */
    SAY_EACH = 60 /* of the same complaint: once in so many times */
};

/* The pauses between two requests for the configuration. */
enum {
    PAUSE_UPDATE_MS = 1000,   /* after an update or a failure; it limits the rate of reloads */
    PAUSE_ROUTES_MS = 200,    /* before new routes apply, for the first status of their instance */
    PAUSE_IDLE_MS = 50,       /* after a response that changed nothing */
    IDLE_BYTES_PER_MS = 4096, /* extends that pause, because the server renders each response */
    IDLE_MS_PER_NAME = 25     /* extends it too, because each response needs DNS queries */
};

static const struct slice none = {NULL, 0};

/* ---- saying what is wrong ---- */

/* The reason @e, behind what does not work; @more is what a program said of it. Returns 1. */
static int watch_complain(struct gateway_watch *w,
                          const char *what,
                          const struct errmsg *e,
                          struct slice more)
{
    w->times = strcmp(w->said.text, e->text) == 0 ? w->times + 1 : 0;
    w->said = *e;
    if (w->times % SAY_EACH == 0) {
        (void)cli_error("%s: %s%s%.*s", what, e->text, more.len > 0 ? "\n" : "", (int)more.len,
                        more.len > 0 ? more.p : "");
    }
    return 1;
}

static int watch_complain_kept(struct gateway_watch *w, const char *what, const struct errmsg *e)
{
    char text[300];
    (void)snprintf(text, sizeof text, "%s (%s is unchanged)", what, w->file.path); /* cut to fit */
    return watch_complain(w, text, e, none);
}

/* ---- one answer ---- */

static int run_command(struct gateway_watch *w)
{
    const struct child c = {.args = w->command, .n_args = w->n_command, .input = -1};
    struct errmsg e;
    w->next = WATCH_AFTER_UPDATE;
    if (w->n_command == 0 || child_run(&c, w->file.limit_s, NULL, &e) == 0) {
        w->told = true;
        return 0;
    }
    err_prefix(&e, "\"%s\" failed", w->command[0]);
    return watch_complain(w, "Error reloading the gateway", &e, none);
}

/* Take the body of @a. */
static void move_body(struct buf *to, struct http_answer *a)
{
    buf_fini(to);
    *to = a->body;
    a->body = (struct buf)BUF_INIT;
}

enum placed { PLACED, PLACE_REFUSED, PLACE_FAILED };

/* Prints and reports why the file cannot be updated. A release needs the state `waiting`. */
static enum placed watch_fail(struct gateway_watch *w,
                              uint64_t index,
                              const char *what,
                              const struct errmsg *e)
{
    (void)watch_complain_kept(w, what, e);
    if (w->report.newer != NEWER_WAITING) {
        gateway_report_keeps(&w->report, NEWER_REFUSED, index, e->text, none);
    }
    return PLACE_FAILED;
}

/* Let the file have the body of @a, unless it does already. */
static enum placed watch_place(struct gateway_watch *w, struct http_answer *a)
{
    struct errmsg e;
    if (own_config_merge(w->own_file, &a->body, &e) != 0) {
        return watch_fail(w, a->index, "Error rendering routes", &e);
    }
    const struct slice text = buf_slice(&a->body);
    const bool known = w->refused.len > 0 && slice_eq(text, buf_slice(&w->refused));
    if (w->any && slice_eq(text, buf_slice(&w->written))) {
        return PLACED;
    }
    if (known && clock_mono_ms() < w->again_ms) {
        return PLACE_REFUSED;
    }
    if (w->ca_file_ambiguous) {
        w->ca_file_ambiguous = !legacy_ca_file_warn_if_ambiguous(w->rendering);
    }
    w->next = WATCH_AFTER_UPDATE;
    if (gateway_file_put(&w->file, text, &e) == 0) {
        move_body(&w->written, a);
        w->any = true;
        w->told = false;
        return PLACED;
    }
    if (!w->file.refused) {
        return watch_fail(w, a->index, "Error writing routes", &e);
    }
    if (!known) {
        w->times = 0;
        w->said.text[0] = '\0'; /* what is wrong with this one was not said yet */
    }
    move_body(&w->refused, a);
    w->again_ms = clock_mono_ms() + WAIT_S * 1000;
    gateway_report_keeps(&w->report, NEWER_REFUSED, a->index, e.text, buf_slice(&w->file.said));
    (void)watch_complain(w, "The new routes failed the check, so the previous routes stay active",
                         &e, buf_slice(&w->file.said));
    return PLACE_REFUSED;
}

int gateway_watch_once(struct gateway_watch *w)
{
    struct cli_request *q = cli_request_like(w->rendering, "GET");
    struct errmsg e;
    if (gateway_rendering(q, w->file.path, NULL, &e) != 0) {
        return cli_error("Error rendering routes: %s", e.text);
    }
    gateway_limits_print(&w->limits, &q->response);
    const enum placed placed = watch_place(w, &q->response);
    buf_fini(&w->written);
    buf_fini(&w->refused);
    gateway_report_fini(&w->report);
    return placed == PLACED ? run_command(w) : 1;
}

/* ---- on and on ---- */

/* The gateway has what was chosen for it: tell it, and the registry. */
static int watch_settle(struct gateway_watch *w, uint64_t index)
{
    const struct gateway_routes *r = &w->routes;
    const bool news = !w->told;
    struct errmsg e;
    if (gateway_routes_keep(&w->routes, &e) != 0) {
        (void)watch_complain(w, "Error saving the list of routes", &e,
                             none); /* the next start misses it */
    }
    if (news && run_command(w) != 0) {
        gateway_report_keeps(&w->report, NEWER_REFUSED, index, w->said.text, none);
        return 1;
    }
    if (r->newer == NEWER_WAITING) {
        gateway_report_keeps(&w->report, NEWER_WAITING, r->newer_index, r->loss.text, none);
    } else if (r->newer == NEWER_NONE) {
        gateway_report_runs(&w->report, index, news);
        buf_fini(&w->refused);
        w->times = 0;
        w->said.text[0] = '\0';
    }
    return 0;
}

/* Returns 0, or 1 when something is to be tried again soon. With @may_defer, new routes are left
 * for the next call, so that a registration and its first status cause one reload. */
static int watch_follow(struct gateway_watch *w, struct http_answer *a, bool may_defer)
{
    struct errmsg e;
    enum placed placed = PLACE_FAILED;
    int rc = gateway_routes_choose(&w->routes, a, &e);
    if (rc == 0 && may_defer && gateway_routes_are_new(&w->routes)) {
        w->next = WATCH_AFTER_NEW_ROUTES;
        return 0;
    }
    if (rc == 0 || (w->routes.percent == 0 && w->routes.newer == NEWER_NONE)) {
        placed = watch_place(w, a); /* where nothing waits the newest will do */
    }
    if (placed == PLACE_REFUSED && (rc = gateway_routes_refuse(&w->routes, a, &e)) != E_NOTFOUND) {
        placed = rc == 0 ? watch_place(w, a) : PLACE_FAILED;
    }
    if (placed == PLACE_FAILED && rc != 0) {
        (void)watch_complain_kept(w, "Error selecting routes", &e);
    }
    return placed == PLACED ? watch_settle(w, a->index) : placed == PLACE_FAILED;
}

/* Returns the pause before the next request. */
static int watch_pause_ms(const struct gateway_watch *w, size_t n_names)
{
    if (w->next == WATCH_AFTER_NEW_ROUTES) {
        return PAUSE_ROUTES_MS;
    }
    if (w->next == WATCH_AFTER_UPDATE || w->pause_s > 0) {
        return PAUSE_UPDATE_MS;
    }
    const size_t work_ms = (w->written.len / IDLE_BYTES_PER_MS) + (n_names * IDLE_MS_PER_NAME);
    return (int)MIN(PAUSE_IDLE_MS + work_ms, (size_t)PAUSE_UPDATE_MS);
}

void gateway_watch_forever(struct gateway_watch *w)
{
    struct cli_call *call = w->rendering->call;
    const size_t mark = cli_mark(call);
    uint64_t index = 0;
    for (;;) {
        struct cli_request *q = cli_request_like(w->rendering, "GET");
        struct http_answer *a = &q->response;
        struct errmsg e;
        size_t n_names = 0;
        const unsigned report_s = gateway_report_send(&w->report);
        unsigned wait_s = w->pause_s > 0                     ? w->pause_s
                          : w->routes.newer == NEWER_WAITING ? LOOK_S
                                                             : WAIT_S;
        wait_s = report_s < wait_s ? report_s : wait_s;
        if (w->inventory.refresh_ms != 0 && wait_s > INVENTORY_DELAY_S) {
            wait_s = INVENTORY_DELAY_S;
        }
        const bool deferred = w->next == WATCH_AFTER_NEW_ROUTES;
        w->next = WATCH_AFTER_UPDATE; /* a failed request has the same pause */
        if (index > 0 && !deferred) {
            cli_param_wait(q, index, cli_sprintf(call, "%us", wait_s));
        }
        if (gateway_rendering(q, w->file.path, &n_names, &e) != 0 ||
            inventory_check(&w->inventory, a, &e) != 0) {
            (void)watch_complain_kept(w, "Error rendering routes", &e);
            if (a->status == 403) {
                gateway_report_denied(&w->report, e.text);
            }
            index = 0;
        } else if (w->inventory.loss != LOST_NOTHING) {
            (void)watch_complain_kept(w, "Error rendering routes", &w->inventory.reason);
            gateway_report_denied(&w->report, w->inventory.reason.text);
            index = 0;
        } else {
            index = a->index;
            gateway_limits_print(&w->limits, a);
            w->next = WATCH_AFTER_NO_CHANGE;
            const bool good = watch_follow(w, a, w->any && w->pause_s == 0 && !deferred) == 0;
            w->pause_s = good ? 0 : w->pause_s == 0 ? 1 : w->pause_s * 2;
            w->pause_s = w->pause_s < WAIT_S ? w->pause_s : WAIT_S;
        }
        cli_release(call, mark);
        (void)poll(NULL, 0, watch_pause_ms(w, n_names)); /* waking early is harmless */
    }
}
