/* Every event passes through check_dispatch(), which is the only caller of check_step(). */
#include "healthcheck/check.h"

#include "base/log/log.h"
#include "base/log/metrics.h"
#include "healthcheck/checker.h"
#include "healthcheck/lifecycle/ttl.h"
#include "registry/cache/ttl_port.h"
#include "registry/catalog/connection_watch.h"
#include "registry/catalog/process_owner.h"
#include "registry/catalog/shared_id.h"
#include "registry/client_agent.h"
#include "registry/feature.h"

#define MS_NS ((uint64_t)1000000)
#define OWNERS_SILENT_NS (30000 * MS_NS) /* three times the longest pause of an owner */
#define DISABLED_OUTPUT                                                                   \
    "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or " \
    "'enable_local_script_checks' to true"
#define UNCONFIRMED_OUTPUT                                                                      \
    OWNER_UNCONFIRMED_OUTPUT                                                                    \
    " recently. Either it has exited and another program uses its address and port, it cannot " \
    "reach the registry, or its ACL token is refused."

void hc_definition_encode(struct buf *out, const struct reg_check *row)
{
    const struct reg_check definition = {
        .node = row->node,
        .check_id = row->check_id,
        .service_id = row->service_id,
        .probe = row->probe,
        /* It decides the environment of a script, and must not restart other checks. */
        .origin = row->probe.kind == REG_PROBE_SCRIPT ? row->origin : REG_ORIGIN_CATALOG,
    };
    reg_check_encode(out, &definition);
}

/* The stalls are read before the clock. A stall between the two readings then extends a deadline
 * that starts now. */
static struct check_context check_read_context(struct hc *hc, bool with_stalls)
{
    struct check_context context = {.lost_ns = hc->loop.schedule.lost_ns,
                                    .spread = &hc->spread,
                                    .budget = &hc->budget,
                                    .is_busy = hc_pool_is_busy(&hc->pool)};
    if (with_stalls) {
        const struct reg_proposer_status status = reg_proposer_status(hc->options.proposer);
        context.stalled_ns = hc_stalled_ns(hc, &status);
        context.contact = status.contact;
    }
    context.now_ns = hc_loop_now();
    return context;
}

/* The stalls are read after the clock. A stall between the two readings then delays an expiry. */
struct check_context hc_check_expiry_context(struct hc *hc)
{
    const uint64_t now_ns = hc_loop_now();
    struct check_context context = check_read_context(hc, true);
    context.now_ns = now_ns;
    return context;
}

/* Returns the port through which a client agent saves the TTL of @check, or NULL. */
static struct reg_ttl_port *check_ttl_port(const struct hc_check *check)
{
    return check->kind == REG_PROBE_TTL ? check->hc->options.ttls : NULL;
}

/* Returns the output of an expiry, which is valid until the next use of hc->text. */
static struct slice check_expiry_output(const struct hc_check *check, bool with_note)
{
    struct hc *hc = check->hc;
    buf_reset(&hc->text);
    reg_read_begin(hc->reader);
    hc_ttl_expiry_output(&hc->text, with_note ? hc_publisher_output(check) : slice_of(NULL, 0));
    reg_read_end(hc->reader);
    return buf_slice(&hc->text);
}

static void check_publish(struct hc_check *check, enum check_publication kind, struct slice output)
{
    switch (kind) {
        case CHECK_PUBLISH_NOTHING:
            return;
        case CHECK_PUBLISH_OUTPUT:
            break;
        case CHECK_PUBLISH_EXPIRY:
        case CHECK_PUBLISH_EXPIRY_WITH_NOTE:
            output = check_expiry_output(check, kind == CHECK_PUBLISH_EXPIRY_WITH_NOTE);
            break;
        case CHECK_PUBLISH_DISABLED:
            output = SLICE_LIT(DISABLED_OUTPUT);
            break;
        case CHECK_PUBLISH_UNCONFIRMED:
            output = SLICE_LIT(UNCONFIRMED_OUTPUT);
            break;
    }
    hc_publisher_take_result(check, check->state.status, output);
}

static bool check_can_be_watched(const struct hc_check *check)
{
    return check->kind == REG_PROBE_HTTP || check->kind == REG_PROBE_GRPC ||
           check->kind == REG_PROBE_H2PING;
}

/* Returns true if the connection watch applies to @check. Call it in a read transaction. */
static bool check_read_watch(const struct hc_check *check)
{
    struct hc *hc = check->hc;
    struct reg_service service;
    bool is_enabled = hc->options.settings.connection_watch;
    if (check->service_id.len > 0 &&
        reg_service_find(hc->reader, check->node, check->service_id, &service)) {
        (void)reg_connection_watch(&service, &is_enabled); /* an invalid value is ignored */
    }
    return is_enabled;
}

/* The metadata is read for each probe, because it can change without the check's row. */
static bool check_watches_connection(const struct hc_check *check)
{
    if (!check_can_be_watched(check)) {
        return false;
    }
    reg_read_begin(check->hc->reader);
    const bool is_enabled = check_read_watch(check);
    reg_read_end(check->hc->reader);
    return is_enabled;
}

static void check_start_probe(struct hc_check *check, bool may_keep_connection)
{
    struct hc *hc = check->hc;
    const struct extra_probes *extra = &check->state.probe.extra;
    const bool is_extra = extra->running != EXTRA_NONE;
    const struct hc_pool_request request = {
        .definition = buf_slice(&check->def),
        .output_max = check->output_max,
        .due_ns = is_extra ? extra->due_ns : check->state.deadline_ns,
        .mode = extra_request_mode(extra),
        .keeps_connection = may_keep_connection && check_watches_connection(check),
    };
    if (is_extra) {
        metrics_count(hc->extra_metric, 1);
    }
    hc_pool_submit(&check->pool_entry, &request);
}

/* Applies @event and performs its actions. @output is that of a result or heartbeat. */
static struct check_actions check_dispatch(struct hc_check *check,
                                           const struct check_event *event,
                                           struct slice output)
{
    struct hc *hc = check->hc;
    const bool needs_stalls = check_step_needs_stalls(&check->state, event);
    const struct check_context context = needs_stalls && event->kind == CHECK_DEADLINE
                                             ? hc_check_expiry_context(hc)
                                             : check_read_context(hc, needs_stalls);
    /* The check of a service has no saved deadline after a heartbeat. */
    const bool saves_deadline =
        check->service_id.len == 0 || check->state.phase != CHECK_TTL_RENEWED;
    const struct check_actions actions = check_step(&check->state, event, &context);
    const uint64_t deadline_ns = check->state.deadline_ns;
    struct reg_ttl_port *port = check_ttl_port(check);
    if (actions.set_timer) {
        hc_schedule_set(&hc->loop.schedule, &check->timer, check_timer_ns(&check->state));
    }
    if (actions.start_probe) {
        check_start_probe(check, actions.may_keep_connection);
    }
    if (actions.close_connection) {
        hc_pool_close_watch(&check->pool_entry);
    }
    if (actions.ttl_restarted && port != NULL && saves_deadline) {
        port->renew(port, check->id, (deadline_ns - context.now_ns) / MS_NS);
    }
    if (actions.countdown_started) {
        hc_countdowns_started(hc);
    }
    if (actions.expedite_output) {
        hc_publisher_expedite(check);
    }
    check_publish(check, actions.publish, output);
    return actions;
}

static void check_send(struct hc_check *check, struct check_event event, struct slice output)
{
    (void)check_dispatch(check, &event, output); /* it has performed the actions */
}

static void on_check_deadline(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_check *check = container_of(timer, struct hc_check, timer);
    check_send(check, (struct check_event){.kind = CHECK_DEADLINE}, slice_of(NULL, 0));
    hc_publisher_flush(check->hc);
}

void hc_check_init(struct hc_check *check)
{
    hc_timer_init(&check->timer, on_check_deadline);
}

void hc_check_stop(struct hc_check *check)
{
    hc_schedule_clear(&check->hc->loop.schedule, &check->timer);
}

bool hc_check_is_disabled(const struct hc *hc, const struct reg_check *stored)
{
    const bool is_allowed = stored->origin == REG_ORIGIN_FILE ? hc->options.settings.scripts_local
                                                              : hc->options.settings.scripts_remote;
    return stored->probe.kind == REG_PROBE_SCRIPT && !is_allowed;
}

static struct check_row check_describe_row(const struct hc_check *check,
                                           const struct reg_check *stored,
                                           enum check_row_change change)
{
    struct hc *hc = check->hc;
    struct reg_ttl_port *port = check_ttl_port(check);
    struct reg_service service;
    struct check_row row = {
        .stored = stored,
        .change = change,
        .is_disabled = hc_check_is_disabled(hc, stored),
        .has_early_probes = hc->options.settings.early_probes && hc_probe_goes_out(check->kind),
        .is_watched =
            change != CHECK_ROW_UPDATED && check_can_be_watched(check) && check_read_watch(check),
        .interval_min_ns = (uint64_t)hc->options.interval_min_ns,
        .deregister_min_ns = (uint64_t)hc->options.settings.deregister_min_ns,
        .records_registrations = !hc_is_client_agent(hc),
    };
    if (change != CHECK_ROW_UPDATED && port != NULL) {
        row.saved_ttl_ns = port->take_remaining_ms(port, check->id) * MS_NS;
    }
    if (change == CHECK_ROW_AT_START && reg_status_of(stored->status) == REG_CRITICAL &&
        check->service_id.len > 0 &&
        reg_service_find(hc->reader, check->node, check->service_id, &service)) {
        row.registered_index = reg_registered_index(hc->reader, &service);
    }
    return row;
}

void hc_check_take_row(struct hc_check *check,
                       const struct reg_check *stored,
                       enum check_row_change change,
                       enum check_probe_fate fate)
{
    struct check_row row = check_describe_row(check, stored, change);
    struct check_event event;
    row.fate = fate;
    hc_publisher_take_row(check, &row);
    if (!check_row_event(&row, &check->publication.write, &event)) {
        return;
    }
    if (change != CHECK_ROW_UPDATED) {
        event.start.failed =
            hc_failed_targets_get(&check->hc->failed_targets, stored->probe.target, hc_loop_now());
    }
    if (change == CHECK_ROW_AT_START || change == CHECK_ROW_ADDED) {
        log_debug("agent", "Check adopted: node=%.*s check=%.*s moved=%s", SLICE_ARGS(check->node),
                  SLICE_ARGS(check->id), event.kind == CHECK_MOVED ? "true" : "false");
    }
    check_send(check, event, slice_of(NULL, 0));
}

/* Returns the stamp of the process that must confirm @check, or an empty slice. Call it in a read
 * transaction. */
static struct slice check_read_owner(const struct hc_check *check)
{
    struct hc *hc = check->hc;
    struct reg_service service;
    return !check->external && check->service_id.len > 0 &&
                   reg_service_find(hc->reader, check->node, check->service_id, &service)
               ? reg_confirming_owner(&service)
               : slice_of(NULL, 0);
}

/* Returns true if a healthy instance on another host than that of @check awaits its owner. Call it
 * in a read transaction. */
static bool check_other_host_is_silent(const struct hc_check *check)
{
    struct reg_reader *reader = check->hc->reader;
    struct reg_service own;
    struct reg_service instance;
    struct hash_cursor cursor = {0};
    if (!reg_service_find(reader, check->node, check->service_id, &own)) {
        return false;
    }
    for (const struct hc_check *other;
         (other = hc_checks_next(&check->hc->checks, &cursor)) != NULL;) {
        if (other->state.owner.silent_since_ns != 0 &&
            reg_service_find(reader, other->node, other->service_id, &instance) &&
            !slice_eq(instance.address, own.address)) {
            return true;
        }
    }
    return false;
}

/* Call it in a read transaction. */
static unsigned check_count_live_servers(struct reg_reader *reader)
{
    struct reg_iter it;
    struct slice node;
    struct reg_check health;
    unsigned count = 0;
    reg_server_nodes(reader, &it);
    while (reg_server_nodes_next(&it, &node)) {
        count += reg_check_find(reader, node, SLICE_LIT("serfHealth"), &health) &&
                 reg_status_of(health.status) == REG_PASSING;
    }
    reg_iter_end(&it);
    return count;
}

/* Returns true if the registry may have caused the silence of the owner of @check. A disconnected
 * client agent can refuse valid tokens. The owner may know only a server that is gone. A server
 * that hears no owner on several hosts is probably behind a failed load balancer or firewall. */
static bool check_owner_is_cut_off(const struct hc_check *check)
{
    struct hc *hc = check->hc;
    if (hc->options.client != NULL) {
        return !hc->options.client->status(hc->options.client).connected;
    }
    reg_read_begin(hc->reader);
    const bool is_cut_off =
        reg_feature_version(hc->options.store) < FEATURE_OWNER_SILENCE ||
        check_count_live_servers(hc->reader) < check->n_live_servers ||
        ((hc->owner_seen_ns == 0 || hc_loop_now() - hc->owner_seen_ns >= OWNERS_SILENT_NS) &&
         check_other_host_is_silent(check));
    reg_read_end(hc->reader);
    return is_cut_off;
}

/* Sends a result. A failure that the store has never shown ends without the owner, because the
 * owner cannot have seen it. */
static void check_send_result(struct hc_check *check, struct check_event event, struct slice output)
{
    if (check->state.definition.type == CHECK_TYPE_PROBE) {
        const bool is_critical = check->state.status == REG_CRITICAL;
        struct reg_reader *reader = check->hc->reader;
        struct reg_check stored;
        reg_read_begin(reader);
        const struct slice owner = check_read_owner(check);
        const bool has_failed =
            is_critical && owner.len > 0 &&
            reg_check_find(reader, check->node, check->id, &stored) &&
            (reg_status_of(stored.status) == REG_CRITICAL || slice_is(owner, OWNER_RELEASED_STAMP));
        const bool shows_unconfirmed =
            has_failed && slice_starts(stored.output, SLICE_LIT(OWNER_UNCONFIRMED_OUTPUT));
        reg_read_end(reader);
        event.is_error_response = event.status == REG_CRITICAL && check->kind != REG_PROBE_SCRIPT &&
                                  check_failure_of_output(output) == FAILURE_RESPONSE;
        event.needs_owner = is_critical ? has_failed : owner.len > 0;
        event.is_owner_cut_off = check->state.owner.is_expected &&
                                 check->state.owner.silent_since_ns != 0 &&
                                 check_owner_is_cut_off(check);
        if (shows_unconfirmed) { /* a standby process acts on it, so it must not be outdated */
            hc_publisher_expedite(check);
        }
    }
    check_send(check, event, output);
}

void hc_check_registered(struct hc_check *check, bool is_certain)
{
    if (is_certain) {
        check_send(check, (struct check_event){.kind = CHECK_OWNER_SEEN}, slice_of(NULL, 0));
    }
    check_send(check, (struct check_event){.kind = CHECK_REGISTERED}, slice_of(NULL, 0));
}

void hc_check_released(struct hc_check *check)
{
    const struct check_event event = {.kind = CHECK_OWNER_LEFT, .status = REG_CRITICAL};
    check_send(check, event, SLICE_LIT("the program has stopped"));
}

void hc_check_confirm_owner(struct hc_check *check, struct slice stamp)
{
    reg_read_begin(check->hc->reader);
    const bool is_owner = stamp.len > 0 && slice_eq(stamp, check_read_owner(check));
    if (is_owner && check->hc->options.client == NULL) {
        check->n_live_servers = check_count_live_servers(check->hc->reader);
    }
    reg_read_end(check->hc->reader);
    if (is_owner) {
        check->hc->owner_seen_ns = hc_loop_now();
        check_send(check, (struct check_event){.kind = CHECK_OWNER_SEEN}, slice_of(NULL, 0));
    }
}

void hc_check_interrupted(struct hc_check *check, uint64_t saved_ttl_ns)
{
    const struct check_event event = {.kind = CHECK_INTERRUPTED,
                                      .start.saved_ttl_ns = saved_ttl_ns};
    check_send(check, event, slice_of(NULL, 0));
}

bool hc_check_probe_ended(struct hc_check *check, const struct hc_pool_result *result)
{
    buf_fini(&check->probed_def);
    const bool stalled = hc_stalled_since(check->hc, result->lost_ns);
    const struct check_event event = {.kind = stalled ? CHECK_PROBE_STALLED : CHECK_PROBE_ENDED,
                                      .status = result->probe->status,
                                      .duration_ns = result->duration_ns,
                                      .outcome = result->outcome};
    const struct hc_failed_requests *failed = &check->state.probe.extra.failed;
    const uint64_t failed_ns = failed->last_ns;
    const bool applies = check_dispatch(check, &event, slice_of(NULL, 0)).use_result;
    if (failed->last_ns != failed_ns) {
        hc_failed_targets_set(&check->hc->failed_targets, result->definition->target, *failed);
    }
    return applies;
}

void hc_check_connection_closed(struct hc_check *check, bool was_silent)
{
    check_send(check,
               (struct check_event){.kind = CHECK_CONNECTION_CLOSED, .was_silent = was_silent},
               slice_of(NULL, 0));
}

void hc_check_host_lost(struct hc_check *check, struct slice output)
{
    check_send(check, (struct check_event){.kind = CHECK_HOST_LOST, .status = REG_CRITICAL},
               output);
}

void hc_check_result(struct hc_check *check, enum reg_status status, struct slice output)
{
    check_send_result(check, (struct check_event){.kind = CHECK_RESULT, .status = status}, output);
}

void hc_check_reached(struct hc_check *check, enum reg_status status, struct slice output)
{
    check_send_result(check, (struct check_event){.kind = CHECK_REACHED, .status = status}, output);
}

int hc_check_heartbeat(struct hc_check *check, enum reg_status status, struct slice note)
{
    struct buf *output = &check->hc->text;
    buf_reset(output);
    hc_ttl_heartbeat_output(output, note, check->output_max);
    if (!buf_ok(output)) {
        return E_NOMEM;
    }
    check_send(check, (struct check_event){.kind = CHECK_HEARTBEAT, .status = status},
               buf_slice(output));
    return 0;
}
