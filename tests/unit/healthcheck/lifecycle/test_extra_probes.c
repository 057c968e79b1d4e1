/* Early probes and the connection watch, with the status machine, modelled targets and a simulated
 * clock. Each step of the clock delivers the events that check.c and the pool would send. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/rand.h"
#include "healthcheck/lifecycle/check_state.h"

#define MS ((uint64_t)1000000)
#define SECOND (1000 * MS)
#define MINUTE (60 * SECOND)
#define STEP (10 * MS)
#define INTERVAL (10 * SECOND)
#define TIMEOUT (5 * SECOND)
#define OVERLAP (100 * MS)

enum { MANY = 10000 };

struct instance {
    /* The target. */
    enum hc_reply reply; /* HC_REPLY_NONE: its probes run into the timeout */
    uint64_t idle_ns;    /* it closes an idle connection after this time; 0: never */
    bool is_single_threaded;
    bool has_one_slot;  /* it refuses a second connection */
    bool warns_if_full; /* it responds to a second connection with status 429 */
    bool always_warns;
    bool is_forwarded; /* a port forwarder accepts each connection, and closes it if refused */
    bool exits;        /* each request ends the process, which is restarted at once */
    unsigned n_requests;
    uint64_t spacing_ns; /* it responds with an error to a request that follows a success sooner */
    uint64_t served_ns;
    /* The pool. */
    bool is_watched;
    uint64_t watched_ns;
    bool keeps_connection;
    bool is_blocked;
    enum hc_request_mode mode;
    uint64_t started_ns;
    uint64_t timer_ns; /* of the probe's end, or of the check */
    /* The check, and what the tests observe. */
    struct check_state check;
    unsigned n_extra;
    unsigned n_regular;
    unsigned n_changes;
    uint64_t blocked_ns;
};

static struct {
    uint64_t spread;
    struct extra_budget budget;
    struct check_context context;
    bool has_early_probes;
    bool has_watch;
    struct reg_probe limits;
    unsigned n_instances;
    struct instance instances[MANY];
} world;

static struct instance *const one = &world.instances[0];

static int set_up(void **unused)
{
    (void)unused;
    world.spread = 0;
    world.budget = (struct extra_budget){0};
    world.context = (struct check_context){
        .now_ns = 1000 * SECOND, .spread = &world.spread, .budget = &world.budget};
    world.has_early_probes = true;
    world.has_watch = true;
    world.limits = (struct reg_probe){0};
    world.n_instances = 0;
    return 0;
}

static struct check_actions send(struct instance *instance, struct check_event event)
{
    const enum reg_status before = instance->check.status;
    const struct check_actions actions = check_step(&instance->check, &event, &world.context);
    instance->n_changes += instance->check.status != before;
    instance->is_watched = instance->is_watched && !actions.close_connection;
    if (actions.set_timer) {
        instance->timer_ns = check_timer_ns(&instance->check);
    }
    if (actions.start_probe) {
        const bool is_extra = instance->check.probe.extra.running != EXTRA_NONE;
        instance->n_extra += is_extra;
        instance->n_regular += !is_extra;
        instance->keeps_connection = actions.may_keep_connection && world.has_watch;
        instance->mode = extra_request_mode(&instance->check.probe.extra);
        instance->is_blocked = instance->is_single_threaded && instance->is_watched;
        instance->started_ns = world.context.now_ns;
        instance->timer_ns = world.context.now_ns + (instance->reply == HC_REPLY_NONE ? TIMEOUT
                                                     : instance->is_blocked           ? OVERLAP
                                                                                      : 0);
        if (instance->mode == HC_REQUEST_DELAYED && instance->reply == HC_REPLY_SUCCEEDED) {
            instance->timer_ns += HC_REQUEST_DELAY_MS * MS;
        }
    }
    return actions;
}

static enum hc_reply take_reply(struct instance *instance)
{
    if (instance->reply != HC_REPLY_SUCCEEDED) {
        return instance->reply;
    }
    if (instance->has_one_slot && instance->is_watched) {
        return HC_REPLY_REFUSED;
    }
    if (instance->mode == HC_REQUEST_NONE) {
        return HC_REPLY_CONNECTED;
    }
    if (instance->exits) {
        return HC_REPLY_REFUSED;
    }
    if (world.context.now_ns < instance->served_ns + instance->spacing_ns) {
        return HC_REPLY_FAILED;
    }
    instance->served_ns = world.context.now_ns;
    return HC_REPLY_SUCCEEDED;
}

static void end_probe(struct instance *instance)
{
    const enum hc_reply reply = take_reply(instance);
    const bool has_succeeded = reply == HC_REPLY_SUCCEEDED;
    const bool is_served =
        has_succeeded || reply == HC_REPLY_FAILED || (instance->exits && reply == HC_REPLY_REFUSED);
    const bool is_lost = instance->is_forwarded && instance->mode == HC_REQUEST_AT_ONCE;
    instance->n_requests += is_served;
    const bool warns = instance->always_warns || (instance->warns_if_full && instance->is_watched);
    const enum reg_status status = !has_succeeded ? REG_CRITICAL
                                   : warns        ? REG_WARNING
                                                  : REG_PASSING;
    const enum hc_overlap kept = instance->is_watched ? HC_OVERLAP_OPEN : HC_OVERLAP_NONE;
    instance->is_watched = has_succeeded && instance->keeps_connection;
    instance->watched_ns = world.context.now_ns;
    /* An extra probe that ends after the deadline replaces the regular one. */
    instance->n_regular += instance->check.probe.extra.running != EXTRA_NONE &&
                           world.context.now_ns >= instance->check.deadline_ns;
    const struct check_event ended = {
        .kind = CHECK_PROBE_ENDED,
        .status = status,
        .duration_ns = world.context.now_ns - instance->started_ns,
        .outcome = {.reply = reply,
                    .overlap = instance->is_blocked ? HC_OVERLAP_RELEASED : kept,
                    .is_watched = instance->is_watched,
                    .has_sent_request = is_served || is_lost}};
    if (send(instance, ended).use_result) {
        send(instance, (struct check_event){.kind = CHECK_RESULT, .status = status});
    }
}

static void close_connection(struct instance *instance)
{
    if (instance->is_watched) {
        instance->is_watched = false;
        send(instance, (struct check_event){.kind = CHECK_CONNECTION_CLOSED});
    }
}

static void crash(struct instance *instance)
{
    instance->reply = HC_REPLY_REFUSED;
    close_connection(instance);
}

static void step_instance(struct instance *instance)
{
    const uint64_t now_ns = world.context.now_ns;
    if (instance->idle_ns != 0 && now_ns >= instance->watched_ns + instance->idle_ns) {
        close_connection(instance);
    }
    instance->blocked_ns += instance->is_watched && instance->is_single_threaded ? STEP : 0;
    if (now_ns < instance->timer_ns) {
        return;
    }
    if (instance->check.phase == CHECK_PROBING) {
        end_probe(instance);
    } else {
        send(instance, (struct check_event){.kind = CHECK_DEADLINE});
    }
}

static void advance(uint64_t length_ns)
{
    for (uint64_t passed_ns = 0; passed_ns < length_ns; passed_ns += STEP) {
        world.context.now_ns += STEP;
        for (unsigned i = 0; i < world.n_instances; i++) {
            step_instance(&world.instances[i]);
        }
    }
}

static void define(struct instance *instance, enum check_event_kind kind, enum reg_status status)
{
    struct check_event event = {
        .kind = kind,
        .status = status,
        .start = {.definition = {.period_ns = INTERVAL,
                                 .has_early_probes = world.has_early_probes,
                                 .starts_watched = world.has_watch,
                                 .deregister_after_ns = MINUTE},
                  .basis = status == REG_CRITICAL && kind == CHECK_CREATED ? CHECK_BASIS_INITIAL
                                                                           : CHECK_BASIS_RESULT}};
    hc_threshold_init(&event.start.threshold, &world.limits);
    event.start.failed = instance->check.probe.extra.failed;
    instance->is_watched = false;
    send(instance, event);
}

static struct instance *add(enum hc_reply reply)
{
    struct instance *instance = &world.instances[world.n_instances++];
    *instance = (struct instance){.reply = reply};
    define(instance, CHECK_CREATED, REG_CRITICAL);
    instance->n_changes = 0;
    return instance;
}

/* Advances the clock. Returns the time until the check of @instance has @status. */
static uint64_t run_until(const struct instance *instance, enum reg_status status)
{
    uint64_t passed_ns = 0;
    for (; instance->check.status != status; passed_ns += STEP) {
        assert_true(passed_ns < 10 * MINUTE);
        advance(STEP);
    }
    return passed_ns;
}

static void advance_past_regular_probe(struct instance *instance)
{
    const unsigned n_regular = instance->n_regular;
    while (instance->n_regular == n_regular || instance->check.phase != CHECK_WAITING) {
        advance(STEP);
    }
}

static void a_start_a_crash_and_a_return_are_followed(void **unused)
{
    (void)unused;
    assert_in_range(run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING), 0, 2 * STEP);
    for (uint64_t outage_ns = SECOND; outage_ns < 2 * MINUTE; outage_ns *= 3) {
        advance(MINUTE + outage_ns);
        crash(one);
        assert_in_range(run_until(one, REG_CRITICAL), 0, 150 * MS);
        advance(outage_ns);
        one->reply = HC_REPLY_SUCCEEDED;
        assert_in_range(run_until(one, REG_PASSING), 0, 800 * MS);
    }
}

static void the_settings_restore_the_regular_schedule(void **unused)
{
    (void)unused;
    world.has_early_probes = false;
    world.has_watch = false;
    add(HC_REPLY_REFUSED);
    advance(MINUTE);
    send(one, (struct check_event){.kind = CHECK_REGISTERED});
    one->reply = HC_REPLY_SUCCEEDED;
    advance(MINUTE);
    crash(one);
    advance(MINUTE);
    assert_int_equal(one->n_changes, 2);
    assert_int_equal(one->n_extra, 0);
}

static void early_probes_end_and_a_registration_restarts_them(void **unused)
{
    (void)unused;
    add(HC_REPLY_REFUSED);
    advance(SECOND);
    assert_false(one->check.countdown.is_running); /* only a regular failure starts it */
    advance(2 * MINUTE);
    const unsigned n_extra = one->n_extra;
    assert_in_range(n_extra, 100, 180);
    advance(60 * MINUTE);
    assert_int_equal(one->n_extra, n_extra);
    advance_past_regular_probe(one);
    one->reply = HC_REPLY_SUCCEEDED;
    send(one, (struct check_event){.kind = CHECK_REGISTERED});
    assert_in_range(run_until(one, REG_PASSING), 0, 2 * STEP);
}

static void only_refusals_are_probed_again(void **unused)
{
    (void)unused;
    const struct instance *failing = add(HC_REPLY_FAILED);
    const struct instance *unreached = add(HC_REPLY_NONE);
    advance(5 * MINUTE);
    assert_int_equal(failing->n_extra, 1);
    assert_int_equal(unreached->n_extra, 1);
}

static void a_restart_of_the_node_starts_no_early_probes(void **unused)
{
    (void)unused;
    *one = (struct instance){.reply = HC_REPLY_FAILED};
    world.n_instances = 1;
    define(one, CHECK_RESUMED, REG_CRITICAL);
    advance(MINUTE);
    assert_int_equal(one->n_extra, 0);
}

static void frequent_registrations_are_limited(void **unused)
{
    (void)unused;
    const struct instance *redefined = add(HC_REPLY_FAILED);
    struct instance *repeated = add(HC_REPLY_FAILED);
    for (uint64_t passed_ns = 0; passed_ns < 5 * MINUTE; passed_ns += 3 * STEP) {
        define(one, CHECK_REDEFINED, REG_CRITICAL);
        send(repeated, (struct check_event){.kind = CHECK_REGISTERED});
        advance(3 * STEP);
    }
    assert_in_range(redefined->n_extra, 1, 12);
    assert_in_range(repeated->n_extra, 1, 12);
}

static void a_registration_above_the_limit_starts_no_regular_probe(void **unused)
{
    (void)unused;
    add(HC_REPLY_REFUSED);
    advance_past_regular_probe(one);
    const unsigned n_regular = one->n_regular;
    for (unsigned i = 0; i < 8; i++) {
        send(one, (struct check_event){.kind = CHECK_REGISTERED});
        advance(1100 * MS);
    }
    assert_int_equal(one->n_regular, n_regular);
}

static void periodic_registrations_delay_no_return_and_no_crash(void **unused)
{
    (void)unused;
    add(HC_REPLY_REFUSED);
    for (unsigned i = 0; i < 30; i++) {
        send(one, (struct check_event){.kind = CHECK_REGISTERED});
        advance(2 * SECOND);
    }
    one->reply = HC_REPLY_SUCCEEDED;
    assert_in_range(run_until(one, REG_PASSING), 0, 800 * MS);
    advance(SECOND);
    crash(one);
    assert_in_range(run_until(one, REG_CRITICAL), 0, 150 * MS);
}

static void a_request_that_ends_the_process_is_repeated_once(void **unused)
{
    for (unsigned variant = 0; variant < 8; variant++) {
        set_up(unused);
        world.has_watch = (variant & 1) != 0;
        const bool registers = (variant & 2) != 0; /* at each start */
        add(HC_REPLY_SUCCEEDED);
        advance((variant & 4) != 0 ? MINUTE : 0);
        one->exits = true;
        one->n_requests = 0;
        close_connection(one);
        for (uint64_t passed_ns = 0; passed_ns < 5 * MINUTE; passed_ns += STEP) {
            const unsigned n_before = one->n_requests;
            advance(STEP);
            if (registers && one->n_requests > n_before) {
                send(one, (struct check_event){.kind = CHECK_REGISTERED});
            }
            assert_in_range(one->n_requests, 0, 3 + passed_ns / INTERVAL);
        }
        one->exits = false;
        assert_in_range(run_until(one, REG_PASSING), 0, INTERVAL);
    }
}

static void an_error_that_ends_the_process_is_not_repeated_at_each_start(void **unused)
{
    (void)unused;
    add(HC_REPLY_FAILED);
    for (uint64_t passed_ns = 0; passed_ns < MINUTE; passed_ns += 200 * MS) {
        const struct hc_failed_requests failed = one->check.probe.extra.failed;
        one->check = (struct check_state){.probe.extra.failed = failed};
        define(one, CHECK_CREATED, REG_CRITICAL);
        advance(200 * MS);
    }
    assert_in_range(one->n_extra, 2, 2 + 2 * MINUTE / INTERVAL);
}

static void a_start_after_a_drain_is_followed(void **unused)
{
    (void)unused;
    run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING);
    one->reply = HC_REPLY_FAILED;
    advance(MINUTE);
    advance_past_regular_probe(one);
    one->reply = HC_REPLY_SUCCEEDED;
    send(one, (struct check_event){.kind = CHECK_REGISTERED});
    assert_in_range(run_until(one, REG_PASSING), 0, 2 * STEP);
}

static void a_start_behind_a_port_forwarder_is_followed(void **unused)
{
    (void)unused;
    add(HC_REPLY_REFUSED)->is_forwarded = true;
    for (unsigned i = 0; i < 3; i++) {
        advance(MINUTE + 2 * SECOND);
        one->reply = HC_REPLY_SUCCEEDED;
        assert_in_range(run_until(one, REG_PASSING), 0, 800 * MS);
        advance(MINUTE);
        crash(one);
        assert_in_range(run_until(one, REG_CRITICAL), 0, 150 * MS);
    }
}

/* An exiting process closes its connections before its listener, so it can drop a watch probe. */
static void a_start_after_a_dropped_request_is_followed(void **unused)
{
    for (uint64_t outage_ns = 5 * SECOND; outage_ns < 6 * SECOND; outage_ns += 50 * MS) {
        set_up(unused);
        add(HC_REPLY_SUCCEEDED);
        advance(MINUTE);
        one->exits = true;
        close_connection(one);
        advance(2 * STEP);
        assert_int_equal(one->check.probe.extra.failed.n_drops, 1);
        one->exits = false;
        one->reply = HC_REPLY_REFUSED;
        advance(outage_ns);
        one->reply = HC_REPLY_SUCCEEDED;
        assert_in_range(run_until(one, REG_PASSING), 0, 800 * MS);
    }
}

/* Each target is up for 1 s in 7 s. Regular probes alone list it for a seventh of the time. */
static void a_crash_loop_soon_returns_to_its_interval(void **unused)
{
    (void)unused;
    world.has_watch = false;
    for (unsigned i = 0; i < 50; i++) {
        add(HC_REPLY_REFUSED);
    }
    unsigned n_listed = 0;
    unsigned n_samples = 0;
    for (unsigned second = 0; second < 70; second++) {
        for (unsigned i = 0; i < world.n_instances; i++) {
            struct instance *instance = &world.instances[i];
            instance->reply = second % 7 == 0 ? HC_REPLY_SUCCEEDED : HC_REPLY_REFUSED;
            n_listed += instance->check.status == REG_PASSING;
            n_samples++;
        }
        advance(SECOND);
    }
    assert_in_range(100 * n_listed / n_samples, 10, 50);
}

static void a_reload_changes_no_status(void **unused)
{
    (void)unused;
    static const enum hc_reply glitches[] = {HC_REPLY_SUCCEEDED, HC_REPLY_REFUSED, HC_REPLY_FAILED,
                                             HC_REPLY_NONE};
    run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING);
    for (size_t i = 0; i < sizeof glitches / sizeof glitches[0]; i++) {
        advance(MINUTE); /* an error pauses the watch */
        advance_past_regular_probe(one);
        advance(SECOND);
        assert_true(one->is_watched);
        one->reply = glitches[i];
        close_connection(one);
        advance(glitches[i] == HC_REPLY_NONE ? TIMEOUT + 50 * MS : 50 * MS);
        one->reply = HC_REPLY_SUCCEEDED;
    }
    advance(MINUTE);
    assert_int_equal(one->n_changes, 1);
}

static void a_short_keep_alive_time_adds_few_requests(void **unused)
{
    (void)unused;
    for (uint64_t idle_ms = 10; idle_ms < 4900; idle_ms += 490) {
        add(HC_REPLY_SUCCEEDED)->idle_ns = idle_ms * MS;
    }
    advance(60 * MINUTE);
    for (unsigned i = 0; i < world.n_instances; i++) {
        assert_int_equal(world.instances[i].n_changes, 1);
        assert_in_range(world.instances[i].n_requests, 359, 360 + 360 / 5);
    }
}

static void a_crash_soon_after_a_request_is_found(void **unused)
{
    (void)unused;
    add(HC_REPLY_SUCCEEDED)->idle_ns = 2 * SECOND;
    for (unsigned i = 0; i < 10; i++) {
        advance(2 * MINUTE);
        advance_past_regular_probe(one);
        advance(SECOND);
        crash(one);
        assert_in_range(run_until(one, REG_CRITICAL), 0, 150 * MS);
        one->reply = HC_REPLY_SUCCEEDED;
    }
}

static void idle_closes_keep_the_watch_for_an_hour(void **unused)
{
    (void)unused;
    for (uint64_t idle_s = 5; idle_s <= 12; idle_s++) {
        add(HC_REPLY_SUCCEEDED)->idle_ns = idle_s * SECOND;
    }
    advance(60 * MINUTE + 500 * MS);
    for (unsigned i = 0; i < world.n_instances; i++) {
        struct instance *instance = &world.instances[i];
        assert_int_equal(instance->n_changes, 1);
        assert_in_range(instance->n_requests, 359, 2 * 360 + 3);
        crash(instance);
        assert_in_range(run_until(instance, REG_CRITICAL), 0, 150 * MS);
    }
}

static void a_target_that_closes_at_once_returns_to_its_interval(void **unused)
{
    (void)unused;
    add(HC_REPLY_SUCCEEDED)->idle_ns = 1;
    advance(60 * MINUTE);
    assert_in_range(one->n_extra, 1, 10);
}

static void a_single_threaded_target_is_not_left_blocked(void **unused)
{
    (void)unused;
    add(HC_REPLY_SUCCEEDED)->is_single_threaded = true;
    advance(60 * MINUTE);
    assert_in_range(one->blocked_ns, 0, 5 * (OVERLAP + 2 * STEP));
    one->blocked_ns = 0;
    world.context.is_busy = true; /* a connection that cannot be verified is closed */
    advance(130 * MINUTE);
    assert_in_range(one->blocked_ns, 0, 130 * MINUTE / INTERVAL * STEP);
    assert_int_equal(one->n_changes, 1);
}

static void limits_of_a_target_cause_no_failure(void **unused)
{
    (void)unused;
    for (unsigned i = 0; i < 20; i++) { /* their regular probes have different phases */
        add(HC_REPLY_SUCCEEDED)->spacing_ns = 2900 * MS;
        add(HC_REPLY_SUCCEEDED)->has_one_slot = true;
    }
    struct instance *later = add(HC_REPLY_SUCCEEDED);
    struct instance *idle = add(HC_REPLY_SUCCEEDED);
    idle->idle_ns = 2 * SECOND;
    advance(MINUTE);
    later->has_one_slot = true; /* other clients have taken the rest */
    idle->spacing_ns = 3 * SECOND;
    advance(30 * MINUTE);
    for (unsigned i = 0; i < world.n_instances; i++) {
        assert_int_equal(world.instances[i].n_changes, 1);
    }
    assert_in_range(later->n_extra, 1, 10);
}

static void a_limit_of_connections_causes_no_warning(void **unused)
{
    (void)unused;
    add(HC_REPLY_SUCCEEDED);
    advance(MINUTE);
    assert_true(one->is_watched);
    one->warns_if_full = true; /* other clients have taken the rest */
    advance(30 * MINUTE);
    assert_int_equal(one->check.status, REG_PASSING);
    assert_int_equal(one->n_changes, 1);
    assert_in_range(one->n_extra, 1, 10);
}

static void a_warning_of_the_target_itself_applies(void **unused)
{
    (void)unused;
    add(HC_REPLY_SUCCEEDED);
    advance(MINUTE);
    one->always_warns = true;
    assert_in_range(run_until(one, REG_WARNING), 0, INTERVAL + 200 * MS);
    advance(30 * MINUTE);
    assert_int_equal(one->n_changes, 2);
    assert_in_range(one->n_regular + one->n_extra, 180, 200);
}

static void an_error_is_found_within_an_interval(void **unused)
{
    for (uint64_t idle_s = 0; idle_s <= 12; idle_s++) {
        set_up(unused);
        add(HC_REPLY_SUCCEEDED)->idle_ns = idle_s * SECOND;
        advance(MINUTE + idle_s * 700 * MS);
        one->reply = HC_REPLY_FAILED;
        assert_in_range(run_until(one, REG_CRITICAL), 0, INTERVAL + 200 * MS);
    }
}

static void rare_errors_pause_the_watch_briefly(void **unused)
{
    (void)unused;
    add(HC_REPLY_SUCCEEDED)->idle_ns = 5 * SECOND;
    for (unsigned i = 0; i < 6; i++) {
        advance(20 * MINUTE);
        one->reply = HC_REPLY_FAILED;
        advance(5100 * MS);
        one->reply = HC_REPLY_SUCCEEDED;
        assert_false(one->is_watched);
        advance(30 * SECOND);
        crash(one);
        assert_in_range(run_until(one, REG_CRITICAL), 0, 150 * MS);
        one->reply = HC_REPLY_SUCCEEDED;
    }
}

static void a_short_restart_is_a_short_failure(void **unused)
{
    (void)unused;
    world.has_early_probes = false;
    run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING);
    advance(SECOND);
    crash(one);
    advance(SECOND);
    assert_int_equal(one->check.status, REG_CRITICAL);
    assert_false(one->check.countdown.is_running);
    one->reply = HC_REPLY_FAILED; /* it warms up */
    one->n_requests = 0;
    advance(2 * SECOND);
    assert_int_equal(one->n_requests, 1);
    one->reply = HC_REPLY_SUCCEEDED;
    assert_in_range(run_until(one, REG_PASSING), 0, INTERVAL / 2 - SECOND);

    advance(SECOND);
    crash(one);
    advance_past_regular_probe(one);
    assert_true(one->check.countdown.is_running);

    world.limits.success_before_passing = 3; /* its return would take three intervals */
    struct instance *slow = add(HC_REPLY_SUCCEEDED);
    advance(MINUTE);
    assert_false(slow->is_watched);
}

static void a_lost_host_is_a_provisional_failure(void **unused)
{
    const struct check_event lost = {.kind = CHECK_HOST_LOST, .status = REG_CRITICAL};
    for (uint64_t phase_ns = 0; phase_ns < INTERVAL; phase_ns += SECOND) {
        set_up(unused);
        add(HC_REPLY_SUCCEEDED);
        advance(MINUTE + phase_ns);
        one->reply = HC_REPLY_NONE;
        advance(3 * SECOND);
        one->is_watched = false;
        send(one, lost);
        assert_int_equal(one->check.status, REG_CRITICAL);
        assert_false(one->check.countdown.is_running);
        advance(INTERVAL + TIMEOUT);
        assert_true(one->check.countdown.is_running);
        send(one, lost);
        assert_true(one->check.countdown.is_running);
        one->reply = HC_REPLY_SUCCEEDED;
        assert_in_range(run_until(one, REG_PASSING), 0, INTERVAL + TIMEOUT);
    }
}

static void a_passing_check_is_watched_from_its_start(void **unused)
{
    (void)unused;
    static const enum check_event_kind kinds[] = {CHECK_CREATED, CHECK_RESUMED, CHECK_REDEFINED};
    for (size_t i = 0; i < 2 * sizeof kinds / sizeof kinds[0]; i++) {
        const bool is_listening = i % 2 == 0;
        *one = (struct instance){.reply = is_listening ? HC_REPLY_SUCCEEDED : HC_REPLY_REFUSED};
        world.n_instances = 1;
        define(one, kinds[i / 2], REG_PASSING);
        advance(200 * MS);
        assert_int_equal(one->n_regular, 0);
        assert_int_equal(one->is_watched, is_listening);
        assert_int_equal(one->check.status, REG_PASSING);
    }
}

static void a_flapping_target_returns_to_its_interval(void **unused)
{
    (void)unused;
    run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING);
    unsigned n_extra = 0;
    for (unsigned cycle = 0; cycle < 300; cycle++) {
        n_extra = cycle == 10 ? one->n_extra : n_extra;
        advance(1500 * MS);
        crash(one);
        advance(1500 * MS);
        one->reply = HC_REPLY_SUCCEEDED;
    }
    assert_int_equal(one->n_extra, n_extra);
    advance(3 * MINUTE);
    crash(one);
    assert_in_range(run_until(one, REG_CRITICAL), 0, 150 * MS);
}

static void an_extra_probe_does_not_delay_a_timeout(void **unused)
{
    (void)unused;
    run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING);
    advance_past_regular_probe(one);
    advance(INTERVAL - SECOND);
    one->reply = HC_REPLY_NONE;
    close_connection(one);
    assert_in_range(run_until(one, REG_CRITICAL), 0, TIMEOUT + SECOND);
}

/* A status must not change until the target has been in its state for one interval less than the
 * threshold, however it registers, crashes and closes connections. */
static void thresholds_keep_their_time(void **unused)
{
    struct rng rng;
    for (uint64_t seed = 1; seed <= 45; seed++) {
        set_up(unused);
        rng_seed(&rng, seed);
        const uint64_t n_successes = 1 + seed % 3;
        const uint64_t n_failures = 1 + seed / 3 % 3;
        world.limits = (struct reg_probe){.success_before_passing = (int32_t)n_successes,
                                          .failures_before_critical = (int32_t)n_failures};
        run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING);
        for (unsigned round = 0; round < 10; round++) {
            advance(3 * MINUTE + rng_below(&rng, INTERVAL));
            crash(one);
            const uint64_t failed_ns = run_until(one, REG_CRITICAL) + 5 * STEP;
            assert_in_range(failed_ns, (n_failures - 1) * INTERVAL, n_failures * INTERVAL + SECOND);
            advance(rng_below(&rng, 2 * INTERVAL));
            one->reply = HC_REPLY_SUCCEEDED;
            send(one, (struct check_event){.kind = CHECK_REGISTERED});
            const uint64_t passed_ns = run_until(one, REG_PASSING) + 5 * STEP;
            assert_in_range(passed_ns, (n_successes - 1) * INTERVAL,
                            n_successes * INTERVAL + SECOND);
        }
    }
}

static unsigned count_extra(void)
{
    unsigned total = 0;
    for (unsigned i = 0; i < world.n_instances; i++) {
        total += world.instances[i].n_extra;
    }
    return total;
}

static void assert_all(enum reg_status status)
{
    for (unsigned i = 0; i < world.n_instances; i++) {
        assert_int_equal(world.instances[i].check.status, status);
    }
}

static void many_instances_share_the_limits(void **unused)
{
    (void)unused;
    world.has_watch = false;
    for (unsigned i = 0; i < MANY - 1; i++) {
        add(HC_REPLY_REFUSED);
    }
    advance(8 * SECOND);
    assert_in_range(count_extra(), 8 * 1000, 9 * 2000);
    assert_in_range(run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING), 0, 2 * STEP);

    world.has_watch = true;
    for (unsigned i = 0; i < MANY; i++) {
        world.instances[i].reply = HC_REPLY_SUCCEEDED;
    }
    advance(INTERVAL + SECOND);
    assert_all(REG_PASSING);
    advance(INTERVAL);

    const unsigned n_before = count_extra();
    for (unsigned i = 0; i < MANY; i++) {
        crash(&world.instances[i]);
    }
    advance(5 * SECOND);
    assert_all(REG_CRITICAL);
    assert_in_range(count_extra() - n_before, MANY, 3 * 6 * 2000);
}

static void checks_that_start_together_stay_spread(void **unused)
{
    (void)unused;
    unsigned n_due[INTERVAL / SECOND] = {0};
    for (unsigned i = 0; i < 500; i++) {
        add(HC_REPLY_SUCCEEDED);
    }
    advance(2 * INTERVAL);
    for (unsigned i = 0; i < world.n_instances; i++) {
        n_due[world.instances[i].check.deadline_ns % INTERVAL / SECOND]++;
    }
    for (size_t i = 0; i < sizeof n_due / sizeof n_due[0]; i++) {
        assert_in_range(n_due[i], 40, 60);
    }
}

static void an_overloaded_node_runs_only_regular_probes(void **unused)
{
    (void)unused;
    world.context.is_busy = true;
    assert_in_range(run_until(add(HC_REPLY_SUCCEEDED), REG_PASSING), 0, INTERVAL);
    assert_int_equal(one->n_extra, 0);

    world.context.is_busy = false;
    advance_past_regular_probe(one);
    advance(SECOND);
    close_connection(one);
    world.context.now_ns += SECOND; /* the timer fires late */
    assert_false(send(one, (struct check_event){.kind = CHECK_DEADLINE}).start_probe);
}

#define TEST(name) cmocka_unit_test_setup(name, set_up)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_start_a_crash_and_a_return_are_followed),
        TEST(the_settings_restore_the_regular_schedule),
        TEST(early_probes_end_and_a_registration_restarts_them),
        TEST(only_refusals_are_probed_again),
        TEST(a_restart_of_the_node_starts_no_early_probes),
        TEST(frequent_registrations_are_limited),
        TEST(a_registration_above_the_limit_starts_no_regular_probe),
        TEST(periodic_registrations_delay_no_return_and_no_crash),
        TEST(a_request_that_ends_the_process_is_repeated_once),
        TEST(an_error_that_ends_the_process_is_not_repeated_at_each_start),
        TEST(a_start_after_a_drain_is_followed),
        TEST(a_start_behind_a_port_forwarder_is_followed),
        TEST(a_start_after_a_dropped_request_is_followed),
        TEST(a_crash_loop_soon_returns_to_its_interval),
        TEST(a_reload_changes_no_status),
        TEST(a_short_keep_alive_time_adds_few_requests),
        TEST(a_crash_soon_after_a_request_is_found),
        TEST(idle_closes_keep_the_watch_for_an_hour),
        TEST(a_target_that_closes_at_once_returns_to_its_interval),
        TEST(a_single_threaded_target_is_not_left_blocked),
        TEST(limits_of_a_target_cause_no_failure),
        TEST(a_limit_of_connections_causes_no_warning),
        TEST(a_warning_of_the_target_itself_applies),
        TEST(an_error_is_found_within_an_interval),
        TEST(rare_errors_pause_the_watch_briefly),
        TEST(a_short_restart_is_a_short_failure),
        TEST(a_lost_host_is_a_provisional_failure),
        TEST(a_passing_check_is_watched_from_its_start),
        TEST(a_flapping_target_returns_to_its_interval),
        TEST(an_extra_probe_does_not_delay_a_timeout),
        TEST(thresholds_keep_their_time),
        TEST(many_instances_share_the_limits),
        TEST(checks_that_start_together_stay_spread),
        TEST(an_overloaded_node_runs_only_regular_probes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
