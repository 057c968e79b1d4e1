/* A configuration passes through three steps:
 *
 *     FEED_READ    the blocking query, and the check for lost permissions or data
 *     FEED_SELECT  the list of routes, and a second request if the previous routes must stay
 *     FEED_MERGE   the operator's own file */
#include "cli/gateway/route_feed.h"

#include <assert.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/net/http_failover.h"
#include "base/vector.h"
#include "cli/gateway/gateway_names.h"
#include "cli/gateway/own_config.h"

enum {
    LIST_RETRY_MIN_MS = 1000,
    LIST_RETRY_MAX_MS = 60 * 1000,
    REREADS_MAX = 2,  /* routes that keep changing must still reach the gateway */
    WAIT_MIN_MS = 250 /* while a report is due */
};

int route_feed_open(struct route_feed *feed,
                    const struct route_feed_options *options,
                    struct errmsg *e)
{
    const struct route_feed_options *o = options;
    const struct route_hold hold = {.policy = o->hold, .gateway = feed->report.name};
    *feed = (struct route_feed){
        .options = *o,
        .read = o->read_retry,
        .apply = o->apply_retry,
        .list = {.min_ms = LIST_RETRY_MIN_MS, .max_ms = LIST_RETRY_MAX_MS},
        .inventory = {.call = o->call, .service = o->service, .gateway = o->gateway},
        .routes = {.call = o->call, .service = o->service, .gateway = o->gateway, .hold = hold},
        .splits = {.call = o->call, .service = o->service},
        .removals = hold};
    gateway_report_init(&feed->report, o->call, o->format, o->gateway);
    feed->report.lists_instances = o->lists_instances;
    return o->file != NULL ? gateway_routes_load(&feed->routes, o->file, e) : 0;
}

void route_feed_close(struct route_feed *feed)
{
    gateway_report_fini(&feed->report);
    inventory_fini(&feed->inventory);
    gateway_routes_fini(&feed->routes);
    buf_fini(&feed->rejection);
    buf_fini(&feed->last.body);
}

void route_feed_set_format(struct route_feed *feed, const char *format)
{
    feed->report.format = format;
    feed->index = 0;
}

/* ---- retries and holds ---- */

static void backoff_fail(struct backoff *b)
{
    b->pause_ms = MIN(MAX(2 * b->pause_ms, b->min_ms), b->max_ms);
    b->until_ms = clock_mono_ms() + b->pause_ms;
}

static void backoff_reset(struct backoff *b)
{
    b->pause_ms = 0;
    b->until_ms = 0;
}

static void feed_fail_read(struct route_feed *feed)
{
    const struct http_client *client = &feed->options.call->client;
    feed->index = 0;
    gateway_routes_invalidate(&feed->routes); /* the token or the cluster may have changed */
    backoff_fail(&feed->read);
    if (feed->options.changes_server) {
        const unsigned next = (http_failover_current(client).address + 1) % client->to->n;
        http_failover_select(client, &(struct http_server){.address = next});
    }
}

/* Returns the hold that the report names, or NULL. */
static const struct route_hold *feed_active_hold(const struct route_feed *feed)
{
    if (feed->removals.is_active) {
        return &feed->removals;
    }
    return feed->routes.hold.is_active ? &feed->routes.hold : NULL;
}

/* Returns true until a hold in the stored report has been resumed. */
static bool feed_must_resume(const struct route_feed *feed)
{
    return feed->options.file == NULL && feed->options.hold.percent > 0 && !feed->has_accepted;
}

void route_feed_hold_removals(struct route_feed *feed, const char *reason)
{
    struct route_hold *hold = &feed->removals;
    hold->is_active = reason != NULL;
    if (hold->index == 0) {
        route_hold_start(hold, feed->routes.latest_index);
    }
    (void)snprintf(hold->reason, sizeof hold->reason, "%s", reason != NULL ? reason : "");
}

bool route_feed_release_removals(struct route_feed *feed)
{
    struct errmsg ignored; /* the next read prints the error */
    return feed->removals.is_active &&
           route_hold_check(&feed->removals, feed->options.call, &ignored) == 0 &&
           !feed->removals.is_active;
}

/* ---- the report ---- */

static const char excess_names[] =
    "the instances have more than 4096 host names, so those with further names are marked as down. "
    "Register instances with IP addresses";
static_assert(GATEWAY_NAMES_MAX == 4096, "excess_names has this number");

void route_feed_report(struct route_feed *feed)
{
    if (!feed->options.is_once) {
        feed->report_ms = gateway_report_send(&feed->report);
    }
}

/* Reports a lost permission, unless that would replace a hold in the stored report. */
static void feed_report_denial(struct route_feed *feed, const struct errmsg *e)
{
    struct gateway_report *report = &feed->report;
    if (!feed_must_resume(feed)) {
        gateway_report_set_problem(report, REPORT_REFUSED, report->index, slice_str(e->text));
        route_feed_report(feed);
    }
}

/* Reports the active hold, if there is one. A release and a restart depend on it. */
static void feed_report_hold(struct route_feed *feed)
{
    struct gateway_report *report = &feed->report;
    const struct route_hold *hold = feed_active_hold(feed);
    if (hold == NULL) {
        return;
    }
    if (!report->problems[REPORT_WAITING].is_active && feed->options.file == NULL) {
        (void)cli_error(
            "Holding back a change, because %s. To apply it, run: rollcall routes release %s",
            hold->reason, report->name);
        /* The next process reads the previous routes at this index. */
        const uint64_t index = hold == &feed->removals ? 0 : feed->routes.previous_index;
        gateway_report_set_index(report, index, false);
    }
    gateway_report_set_problem(report, REPORT_WAITING, hold->index, slice_str(hold->reason));
}

/* Reports a configuration that the gateway has applied, apart from the objects in @missing. */
static void feed_report_applied(struct route_feed *feed, bool changed, const struct slice *missing)
{
    struct gateway_report *report = &feed->report;
    const bool is_held = feed_active_hold(feed) != NULL;
    const bool is_rejected = feed->routes.selection.is_rejected;
    /* Despite missing objects, other copies must recognize a release by the index. */
    const bool has_new_index = missing == NULL || report->problems[REPORT_WAITING].is_active ||
                               !report->problems[REPORT_REFUSED].is_active;
    if (!is_held && !is_rejected && has_new_index) {
        gateway_report_set_index(report, feed->index, changed);
    }
    if (!is_held) {
        gateway_report_end_problem(report, REPORT_WAITING);
    }
    if (is_rejected || missing != NULL) {
        gateway_report_set_problem(report, REPORT_REFUSED, feed->index,
                                   is_rejected ? buf_slice(&feed->rejection) : *missing);
    } else {
        gateway_report_end_problem(report, REPORT_REFUSED);
    }
}

/* Reports that all services are up to date, except for the keys of @late. Reports no progress if
 * there are none. A hold of removals can keep instances that have lost their share. */
static void feed_report_progress(struct route_feed *feed, json_t *late)
{
    const bool is_known = json_object_size(late) > 0 && !feed->removals.is_active;
    gateway_report_set_applied(&feed->report, is_known ? feed->index : 0, late);
}

/* ---- reading ---- */

static int feed_resolve_names(struct buf *text, const char *file, size_t *n_names, struct errmsg *e)
{
    const size_t n = gateway_names_settle(text, file);
    if (n_names != NULL) {
        *n_names = n;
    } else if (n > GATEWAY_NAMES_MAX) { /* a feed reports it */
        (void)cli_error("Warning: %s.", excess_names);
    }
    return buf_ok(text) ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

int route_feed_render(struct cli_request *q, const char *file, size_t *n_names, struct errmsg *e)
{
    /* A feed, which counts the names, has the inventory to detect a replaced cluster. */
    cli_param_if(q, n_names != NULL || file == NULL || access(file, F_OK) != 0, "allow_empty");
    const int rc = cli_perform(q, e);
    return rc != 0 ? rc : feed_resolve_names(&q->response.body, file, n_names, e);
}

/* Sends @q. If @may_reuse, the server can omit a configuration that is equal to the last one. */
static int feed_fetch(struct route_feed *feed,
                      struct cli_request *q,
                      bool may_reuse,
                      struct errmsg *e)
{
    struct http_answer *last = &feed->last;
    may_reuse = may_reuse && last->hash[0] != '\0' && buf_ok(&last->body);
    cli_param_if(q, true, "allow_empty");
    cli_param(q, "known_hash", may_reuse ? last->hash : "none");
    const int rc = cli_perform(q, e);
    if (rc != 0) {
        return rc;
    }
    const bool is_omitted =
        may_reuse && q->response.body.len == 0 && strcmp(q->response.hash, last->hash) == 0;
    last->index = q->response.index;
    const struct http_answer *from = is_omitted ? last : &q->response;
    struct http_answer *to = is_omitted ? &q->response : last;
    buf_fini(&to->body);
    *to = *from;
    to->body = (struct buf)BUF_INIT;
    buf_add_slice(&to->body, buf_slice(&from->body));
    return 0;
}

/* Shortens @wait_ms to the feed's next task. */
static uint64_t feed_wait_ms(const struct route_feed *feed, uint64_t wait_ms)
{
    /* A repeated read can have a split that has not been noticed. */
    if (feed->has_new_split || feed->index != feed->splits_index ||
        (feed->routes.selection.has_untried && feed->apply.pause_ms == 0)) {
        return 0;
    }
    const uint64_t now_ms = clock_mono_ms();
    const uint64_t limits_ms[] = {
        feed->apply.pause_ms,
        feed->list.pause_ms,
        feed_active_hold(feed) != NULL ? feed->options.hold_poll_ms : 0,
        feed->inventory.refresh_ms != 0 ? INVENTORY_DELAY_S * 1000 : 0,
        feed->report_ms > now_ms + WAIT_MIN_MS ? feed->report_ms - now_ms : WAIT_MIN_MS,
    };
    for (size_t i = 0; i < sizeof limits_ms / sizeof limits_ms[0]; i++) {
        wait_ms = limits_ms[i] != 0 ? MIN(wait_ms, limits_ms[i]) : wait_ms;
    }
    return wait_ms;
}

static int feed_query(struct route_feed *feed,
                      const struct cli_request *query,
                      uint64_t wait_ms,
                      struct route_update *out,
                      struct errmsg *e)
{
    struct cli_request *q = cli_request_like(query, "GET");
    if (feed->index > 0 && wait_ms > 0) {
        cli_param_wait(q, feed->index, cli_sprintf(q->call, "%" PRIu64 "ms", wait_ms));
        q->client.is_canceled = feed->options.is_canceled;
        q->client.cancel_arg = feed->options.cancel_arg;
    }
    *out = (struct route_update){.text = &q->response.body, .latest = &q->response};
    int rc = feed_fetch(feed, q, feed->index > 0, e);
    if (rc == E_CANCELED) {
        return rc;
    }
    rc = rc != 0 ? rc : feed_resolve_names(out->text, feed->options.file, &out->n_names, e);
    if (rc == 0 && !feed->options.is_once) {
        rc = inventory_check(&feed->inventory, &q->response, e);
    }
    if (rc == 0 && feed->inventory.loss != LOST_NOTHING && !feed->options.accepts_partial) {
        rc = err_set(e, E_DENIED, "%s", feed->inventory.reason.text);
        feed_report_denial(feed, e);
    } else if (q->response.status == 403) {
        feed_report_denial(feed, e);
    }
    feed->index = q->response.index;
    return rc;
}

/* Replaces the configuration in @out with one that has the previous routes. */
static int feed_render_previous(struct route_feed *feed,
                                const struct cli_request *query,
                                struct route_update *out,
                                struct errmsg *e)
{
    struct cli_request *q = cli_request_like(query, "POST");
    out->text = &q->response.body;
    int rc = gateway_routes_encode(&feed->routes, q, e);
    rc = rc != 0 ? rc : route_feed_render(q, feed->options.file, &out->n_names, e);
    if (q->response.status == 400 || q->response.status == 413) {
        /* The gateway gets no updates now, and only a reported hold can be released. */
        err_prefix(e, "the server cannot render the previous routes");
        feed_report_hold(feed);
        gateway_report_set_problem(&feed->report, REPORT_REFUSED, feed->index, slice_str(e->text));
        route_feed_report(feed);
    }
    return rc;
}

static int feed_select(struct route_feed *feed, struct errmsg *e)
{
    const bool may_hold = feed->options.hold.percent > 0;
    if (!may_hold && feed->options.file == NULL) {
        return 0;
    }
    if (feed->inventory.was_refreshed) {
        gateway_routes_invalidate(&feed->routes); /* a permission changes no index */
    }
    int rc = feed_must_resume(feed) ? gateway_routes_resume(&feed->routes, e) : 0;
    rc = rc != 0 ? rc : gateway_routes_select(&feed->routes, e);
    if (rc != 0 && !may_hold) {
        backoff_fail(&feed->list); /* the latest routes need no list, but a rejection does */
        return 0;
    }
    backoff_reset(&feed->list);
    return rc;
}

static int feed_read_and_select(struct route_feed *feed,
                                const struct cli_request *query,
                                uint64_t wait_ms,
                                struct route_update *out,
                                struct errmsg *e)
{
    const int rc = feed_query(feed, query, wait_ms, out, e);
    out->step = rc == 0 ? FEED_SELECT : FEED_READ;
    return rc != 0 ? rc : feed_select(feed, e);
}

/* Reads the latest configuration, and repeats that if it may be outdated already. */
static int feed_read_latest(struct route_feed *feed,
                            const struct cli_request *query,
                            uint64_t wait_ms,
                            struct route_update *out,
                            struct errmsg *e)
{
    int rc = feed_read_and_select(feed, query, feed_wait_ms(feed, wait_ms), out, e);
    if (rc != 0) {
        return rc;
    }
    const bool may_have_split = !feed->options.is_once && feed->index != feed->splits_index;
    feed->splits_index = feed->index;
    if (may_have_split && split_watch_check(&feed->splits)) {
        feed->has_new_split = true;
        rc = feed_read_and_select(feed, query, 0, out, e);
    } else if (!feed->has_new_split && feed->options.batch_ms > 0 && feed->has_accepted &&
               feed->apply.pause_ms == 0 && route_selection_has_new(&feed->routes.selection)) {
        (void)poll(NULL, 0, (int)feed->options.batch_ms); /* waking early is harmless */
        rc = feed_read_and_select(feed, query, 0, out, e);
    }
    /* A list that is newer than the configuration would record routes that the gateway lacks. */
    for (int i = 0; rc == 0 && i < REREADS_MAX && feed->routes.latest_index > feed->index; i++) {
        rc = feed_read_and_select(feed, query, 0, out, e);
    }
    return rc;
}

int route_feed_next(struct route_feed *feed,
                    const struct cli_request *query,
                    uint64_t wait_ms,
                    struct route_update *out,
                    struct errmsg *e)
{
    *out = (struct route_update){.step = FEED_SELECT};
    int rc = feed->needs_previous ? 0 : feed_read_latest(feed, query, wait_ms, out, e);
    feed->needs_previous = false;
    for (int i = 0; rc == 0 && gateway_routes_are_withheld(&feed->routes); i++) {
        rc = feed_render_previous(feed, query, out, e);
        /* The server has added the other services' current routes, which may need withholding. */
        if (rc != 0 || i == REREADS_MAX || !gateway_routes_are_outdated(&feed->routes)) {
            break;
        }
        rc = feed_read_latest(feed, query, 0, out, e);
    }
    if (rc != 0) {
        if (rc != E_CANCELED) {
            feed_fail_read(feed);
        }
        return rc;
    }
    if (feed->has_new_split) {
        gateway_report_expect_split(&feed->report);
        feed->has_new_split = false;
    }
    feed->has_excess_names = out->n_names > GATEWAY_NAMES_MAX;
    out->step = FEED_MERGE;
    return own_config_merge(feed->options.own_file, out->text, e);
}

void route_feed_pause(struct route_feed *feed, unsigned pause_ms)
{
    if (feed->index == 0 || feed->apply.pause_ms > 0) {
        (void)poll(NULL, 0, (int)pause_ms); /* waking early is harmless */
    } else if (split_watch_wait(&feed->splits, pause_ms)) {
        feed->has_new_split = true;
    }
}

/* ---- results ---- */

int route_feed_accept(struct route_feed *feed, struct errmsg *e)
{
    feed->has_accepted = true;
    backoff_reset(&feed->read);
    feed_report_hold(feed);
    return gateway_routes_accept(&feed->routes, e);
}

void route_feed_done(struct route_feed *feed, enum apply_result result, struct slice reason)
{
    switch (result) {
        case APPLY_DONE:
        case APPLY_UNCHANGED:
            reason = slice_str(excess_names);
            feed_report_applied(feed, result == APPLY_DONE,
                                feed->has_excess_names ? &reason : NULL);
            feed_report_progress(feed, feed->routes.selection.withheld);
            backoff_reset(&feed->apply);
            break;
        case APPLY_PENDING:
            backoff_reset(&feed->apply);
            break;
        case APPLY_REJECTED:
            buf_reset(&feed->rejection);
            buf_add_slice(&feed->rejection, reason);
            gateway_report_set_problem(&feed->report, REPORT_REFUSED, feed->index, reason);
            feed->needs_previous = gateway_routes_reject(&feed->routes);
            if (!gateway_routes_are_withheld(&feed->routes)) {
                backoff_reset(&feed->apply);
            } else if (!feed->needs_previous) {
                backoff_fail(&feed->apply); /* each attempt checks all forms of the restrictions */
            }
            break;
        case APPLY_INVALID:
            gateway_report_set_problem(&feed->report, REPORT_REFUSED, feed->index, reason);
            feed_fail_read(feed);
            break;
        case APPLY_FAILED:
            gateway_report_set_problem(&feed->report, REPORT_REFUSED, feed->index, reason);
            backoff_fail(&feed->apply);
            break;
    }
    feed_report_hold(feed);
}

void route_feed_done_partly(struct route_feed *feed, json_t *services, struct slice reason)
{
    json_t *withheld = feed->routes.selection.withheld;
    const bool is_complete = withheld == NULL || json_object_update(services, withheld) == 0;
    feed_report_applied(feed, false, &reason);
    feed_report_progress(feed, is_complete ? services : NULL);
    backoff_reset(&feed->apply);
    feed_report_hold(feed);
}
