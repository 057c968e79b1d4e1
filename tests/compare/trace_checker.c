/* Prints everything that the health checker does in a random scenario: trace_checker SEED
 *
 * The clock, the probes, the log and the other servers are simulated, and the store is real. The
 * trace has each probe, proposal, query, reply and log line with its time. checker.py links this
 * file with two builds, and compares their traces. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>

#if __has_include("healthcheck/state.h")
#include "healthcheck/state.h"
#else
#include "healthcheck/core.h"
#endif
#include "base/hash.h"
#include "base/log/log.h"
#include "registry/cache/rebooted_check.h"
#include "registry/cache/ttl_port.h"
#include "registry/catalog/move.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/restored_check.h"
#include "registry/client_agent.h"
#include "tests/support/store.h"

#if __has_include("healthcheck/settings.h")
#define SETTINGS world.options.settings
#else
#define SETTINGS world.options
#endif

#define MS ((uint64_t)1000000)
#define SECOND (1000 * MS)
#define STEP_NS (7 * MS)
#define PICK(array) (array)[pick(sizeof(array) / sizeof((array)[0]))]

enum { STEPS = 30000, CHECKS_MAX = 40, PENDING_MAX = 8192, NAME_SIZE = 16 };
enum target { TARGET_PASSES, TARGET_WARNS, TARGET_FAILS, TARGET_REFUSES, TARGET_HANGS, TARGETS };

static const char *const servers[] = {"server-1", "server-2", "server-3"};
static const char *const statuses[] = {"passing", "warning", "critical"};

/* A proposal or a query to another server. */
struct pending {
    struct reg_proposal *proposal;
    struct reg_remote_probe *query;
    uint64_t due_ns;
};

struct request {
    struct reg_probe_req req;
    char id[NAME_SIZE];
};

static struct {
    uint64_t now_ns;
    uint64_t wake_by_ns;
    struct rng rng;
    struct test_store store;
    struct hc_options options;
    struct hc *hc;
    struct reg_proposer_status status;
    int log_error;      /* of the proposals that become due */
    uint64_t commit_ns; /* the delay of a proposal */
    bool peers_reach;   /* the probes of the other servers succeed */
    unsigned n_checks;
    struct reg_probe definitions[CHECKS_MAX];
    enum target targets[CHECKS_MAX];
    char names[CHECKS_MAX][NAME_SIZE];
    struct pending pending[PENDING_MAX];
    unsigned n_pending;
    struct hc_timer *timers[8 * CHECKS_MAX]; /* in the order in which they were set */
    unsigned n_timers;
    struct queue replies;
} world;

static unsigned pick(size_t n)
{
    return (unsigned)rng_below(&world.rng, n);
}

__attribute__((format(printf, 1, 2))) static void trace(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)printf("%llu ", (unsigned long long)(world.now_ns / MS));
    (void)vprintf(format, args);
    (void)printf("\n");
    va_end(args);
}

/* ---- replacements for the clock, the timers and the probes ---- */

uint64_t hc_loop_now(void)
{
    return world.now_ns;
}

static void on_log_line(enum log_level level, const char *area, struct slice text)
{
    trace("log %d %s %.*s", (int)level, area, SLICE_ARGS(text));
}

/* The schedule fires timers with the same deadline in an order that depends on its other timers.
 * These functions fire them in the order in which they were set. */
typedef void set_fn(struct hc_schedule *schedule, struct hc_timer *timer, uint64_t due_ns);
typedef void clear_fn(struct hc_schedule *schedule, struct hc_timer *timer);
set_fn schedule_set __asm__("__real_hc_schedule_set");
set_fn timer_set __asm__("__wrap_hc_schedule_set");
clear_fn schedule_clear __asm__("__real_hc_schedule_clear");
clear_fn timer_clear __asm__("__wrap_hc_schedule_clear");

void timer_clear(struct hc_schedule *schedule, struct hc_timer *timer)
{
    unsigned n_kept = 0;
    for (unsigned i = 0; i < world.n_timers; i++) {
        if (world.timers[i] != timer) {
            world.timers[n_kept++] = world.timers[i];
        }
    }
    world.n_timers = n_kept;
    schedule_clear(schedule, timer);
}

void timer_set(struct hc_schedule *schedule, struct hc_timer *timer, uint64_t due_ns)
{
    timer_clear(schedule, timer);
    world.timers[world.n_timers++] = timer;
    schedule_set(schedule, timer, due_ns);
}

static void fire_timers(struct hc_schedule *schedule)
{
    for (uint64_t due_ns; (due_ns = hc_schedule_next(schedule)) <= world.now_ns;) {
        unsigned i = 0;
        while (world.timers[i]->node.due != due_ns) {
            i++;
        }
        struct hc_timer *timer = world.timers[i];
        timer_clear(schedule, timer);
        timer->fire(timer, world.now_ns);
    }
}

static void on_probe_timer(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_probe *probe = container_of(timer, struct hc_probe, timer);
    probe->state = HC_PROBE_IDLE;
    probe->done(probe);
}

void hc_probe_init(struct hc_probe *probe, struct hc_loop *loop, void (*done)(struct hc_probe *))
{
    *probe = (struct hc_probe){.loop = loop, .done = done, .state = HC_PROBE_IDLE};
    hc_timer_init(&probe->timer, on_probe_timer);
}

void hc_probe_fini(struct hc_probe *probe)
{
    buf_fini(&probe->output);
}

bool hc_probe_runs(uint8_t kind)
{
    return kind == REG_PROBE_HTTP || kind == REG_PROBE_SCRIPT;
}

bool hc_probe_goes_out(uint8_t kind)
{
    return kind == REG_PROBE_HTTP;
}

void hc_probe_start(struct hc_probe *probe, const struct reg_probe *def, size_t output_max)
{
    const enum target target = world.targets[strtoul(def->target.p + 1, NULL, 10)];
    trace("probe %.*s %zu", SLICE_ARGS(def->target), output_max);
    probe->canceled = false;
    probe->state = HC_PROBE_RUNNING;
    probe->status = target == TARGET_PASSES  ? REG_PASSING
                    : target == TARGET_WARNS ? REG_WARNING
                                             : REG_CRITICAL;
    probe->cause = target == TARGET_REFUSES ? HC_CAUSE_REJECTED
                   : target == TARGET_HANGS ? HC_CAUSE_UNREACHED
                                            : HC_CAUSE_TARGET;
    buf_reset(&probe->output);
    buf_printf(&probe->output, "result %d, variant %d", (int)target, pick(4) == 0);
    const uint64_t duration_ns = target == TARGET_HANGS ? (uint64_t)def->timeout_ns : 0;
    hc_schedule_set(&probe->loop->schedule, &probe->timer,
                    world.now_ns + duration_ns + 1 + pick(30 * MS));
}

void hc_probe_cancel(struct hc_probe *probe)
{
    probe->canceled = true;
    hc_schedule_set(&probe->loop->schedule, &probe->timer, world.now_ns);
}

void hc_probe_fail(struct hc_probe *probe, const char *text)
{
    probe->status = REG_CRITICAL;
    probe->state = HC_PROBE_STOPPING;
    buf_reset(&probe->output);
    buf_add_str(&probe->output, text);
    hc_schedule_set(&probe->loop->schedule, &probe->timer, world.now_ns);
}

/* ---- the checker's ports ---- */

static int add_pending(struct pending pending)
{
    if (world.n_pending == PENDING_MAX || world.log_error == E_FULL) {
        return E_FULL;
    }
    world.pending[world.n_pending++] = pending;
    return 0;
}

static int propose(struct reg_proposer *self, struct reg_proposal *proposal)
{
    (void)self;
    trace("propose type=%d term=%llu hash=%llx", proposal->cmd.p[sizeof(uint32_t)],
          (unsigned long long)proposal->term,
          (unsigned long long)hash64(0, buf_slice(&proposal->cmd)));
    return add_pending(
        (struct pending){.proposal = proposal, .due_ns = world.now_ns + world.commit_ns});
}

static void read_status(struct reg_proposer *self, struct reg_proposer_status *out)
{
    (void)self;
    *out = world.status;
}

static int query_peer(struct reg_remote_prober *self, struct reg_remote_probe *query)
{
    (void)self;
    trace("query %.*s hash=%llx", SLICE_ARGS(query->server),
          (unsigned long long)hash64(0, query->query));
    return add_pending((struct pending){.query = query, .due_ns = world.now_ns + pick(300 * MS)});
}

static void close_peers(struct reg_remote_prober *self)
{
    (void)self;
}

static uint64_t take_saved_ttl(struct reg_ttl_port *self, struct slice id)
{
    (void)self;
    static bool is_taken[CHECKS_MAX];
    bool *taken = &is_taken[strtoul(id.p + 1, NULL, 10) % CHECKS_MAX];
    const uint64_t saved_ms = *taken ? 0 : 1234;
    *taken = true;
    return saved_ms;
}

static void save_ttl(struct reg_ttl_port *self, struct slice id, uint64_t left_ms)
{
    (void)self;
    trace("save ttl %.*s %llu", SLICE_ARGS(id), (unsigned long long)left_ms);
}

static struct reg_result apply(struct buf *command)
{
    const struct reg_result result = test_store_apply(&world.store, command, (int64_t)world.now_ns);
    buf_fini(command);
    return result;
}

static void complete(const struct pending *pending)
{
    struct reg_proposal *proposal = pending->proposal;
    if (proposal == NULL) {
        struct buf *response = &pending->query->response;
        buf_put_u8(response, world.peers_reach ? REG_PASSING : REG_CRITICAL);
        buf_put_u8(response, HC_CAUSE_REJECTED);
        buf_put_u8(response, pick(4) == 0 ? 2 : 0); /* the server can own the instance */
        buf_put_bytes(response, SLICE_LIT("remote result"));
        reg_remote_probe_reply(pending->query, pick(8) == 0 ? E_AGAIN : 0);
        return;
    }
    proposal->status = world.log_error == E_FULL ? 0 : world.log_error;
    trace("complete status=%d perishable=%d", proposal->status, atomic_load(&proposal->perishable));
    if (proposal->status == 0 || (proposal->status == E_UNKNOWN && pick(2) == 0)) {
        proposal->result = apply(&proposal->cmd);
    }
    (void)queue_push_reply(proposal->reply.to, &proposal->reply.link); /* the queue is open */
}

static void complete_until(uint64_t until_ns)
{
    unsigned n_kept = 0;
    for (unsigned i = 0; i < world.n_pending; i++) {
        if (world.pending[i].due_ns <= until_ns) {
            complete(&world.pending[i]);
        } else {
            world.pending[n_kept++] = world.pending[i];
        }
    }
    world.n_pending = n_kept;
}

static void on_wake(void *arg)
{
    (void)arg; /* every step runs an iteration */
}

static void start_checker(void)
{
    struct rlimit files;
    struct errmsg error;
    trace("start");
    world.hc = calloc(1, sizeof *world.hc);
    if (world.hc == NULL || getrlimit(RLIMIT_NOFILE, &files) != 0) {
        abort();
    }
    hc_schedule_init(&world.hc->loop.schedule);
    rng_seed(&world.hc->loop.rng, rng_next(&world.rng));
    world.wake_by_ns = world.now_ns;
    /* The limit of open files determines the size of the probe pool. */
    if (setrlimit(RLIMIT_NOFILE, &(struct rlimit){32, files.rlim_max}) != 0 ||
        hc_state_init(world.hc, &world.options, on_wake) != 0 ||
        setrlimit(RLIMIT_NOFILE, &files) != 0 || hc_state_open(world.hc, on_wake, &error) != 0) {
        abort();
    }
    atomic_store(&world.hc->leading, true);
}

static void stop_checker(void)
{
    hc_state_stop(world.hc);
    complete_until(UINT64_MAX);
    while (!hc_is_quiet(world.hc)) {
        hc_state_turn(world.hc);
        fire_timers(&world.hc->loop.schedule);
    }
    hc_state_close(world.hc);
    hc_state_fini(world.hc);
    free(world.hc);
}

/* ---- the scenario ---- */

static void add_node(const char *name, bool is_external)
{
    struct buf meta = BUF_INIT;
    struct buf command = BUF_INIT;
    const struct slice texts[] = {SLICE_LIT("external-node"), SLICE_LIT("true"),
                                  SLICE_LIT("external-probe"), SLICE_LIT("true")};
    struct reg_list_builder list;
    reg_list_begin(&list, &meta);
    for (size_t i = 0; is_external && i < sizeof texts / sizeof texts[0]; i++) {
        reg_list_add(&list, texts[i]);
    }
    const struct reg_check health = {.check_id = SLICE_LIT("serfHealth"),
                                     .status = SLICE_LIT("passing"),
                                     .origin = REG_ORIGIN_SYSTEM};
    const struct reg_register registration = {
        .flags = REG_REG_NODE | (is_external ? 0 : REG_REG_SERVICE),
        .node = {.name = slice_str(name),
                 .address = SLICE_LIT("127.0.0.1"),
                 .meta = reg_list_end(&list)},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
        .checks = &health,
        .n_checks = is_external ? 0 : 1,
    };
    reg_command_register(&command, &registration);
    (void)apply(&command);
    buf_fini(&meta);
}

static void define_check(unsigned i)
{
    static const uint8_t kinds[] = {REG_PROBE_HTTP, REG_PROBE_HTTP,  REG_PROBE_HTTP,  REG_PROBE_TTL,
                                    REG_PROBE_TTL,  REG_PROBE_ALIAS, REG_PROBE_SCRIPT};
    static const int64_t timeouts_ms[] = {300, 300, 2000, 45000};
    const uint8_t kind = PICK(kinds);
    world.definitions[i] = (struct reg_probe){
        .kind = kind,
        .target = slice_str(world.names[kind == REG_PROBE_ALIAS ? pick(world.n_checks) : i]),
        .interval_ns = (int64_t)(MS * (500 + pick(4000))),
        .timeout_ns = PICK(timeouts_ms) * (int64_t)MS,
        .ttl_ns = kind == REG_PROBE_TTL ? (int64_t)(MS * (500 + pick(4000))) : 0,
        .deregister_after_ns = (int64_t)(SECOND * 4 * pick(4)),
        .success_before_passing = (int32_t)pick(3),
        .failures_before_warning = (int32_t)pick(2),
        .failures_before_critical = (int32_t)pick(4),
        .output_max = pick(4) == 0 ? 6 : 0,
    };
}

/* Of every eight checks, one belongs to the node and one to an external node. */
static struct slice node_of(unsigned i)
{
    return slice_str(i % 8 == 7 ? "external" : servers[0]);
}

static void register_check(unsigned i)
{
    static const char *const outputs[] = {
        "", "", "", "earlier", REG_RESTORED_OUTPUT, REG_REBOOTED_OUTPUT, REG_PENDING_OUTPUT};
    struct buf command = BUF_INIT;
    const struct slice id = slice_str(world.names[i]);
    const bool has_service = i % 8 != 6;
    const bool is_external = i % 8 == 7;
    const struct reg_check check = {
        .check_id = id,
        .service_id = has_service ? id : slice_of(NULL, 0),
        .status = slice_str(pick(2) == 0 ? "critical" : PICK(statuses)),
        .output = slice_str(PICK(outputs)),
        .origin = is_external ? REG_ORIGIN_CATALOG : REG_ORIGIN_AGENT,
        .probe = world.definitions[i],
    };
    const struct reg_register registration = {
        .flags = (has_service ? REG_REG_SERVICE : 0) | (is_external ? 0 : REG_REG_MOVE) |
                 (pick(4) == 0 ? 0 : REG_REG_KEEP_STATUS),
        .node.name = node_of(i),
        .service = {.id = id,
                    .name = SLICE_LIT("web"),
                    .address = SLICE_LIT("10.1.0.1"),
                    .port = 100 + (int)i,
                    .origin = is_external ? REG_ORIGIN_CATALOG : REG_ORIGIN_CLUSTER},
        .checks = &check,
        .n_checks = 1,
    };
    reg_command_register(&command, &registration);
    trace("register %u: %d", i, apply(&command).status);
}

static void on_request_done(struct reg_reply *reply)
{
    struct request *request = container_of(reply, struct request, req.reply);
    trace("reply %s code=%d live=%zu hash=%llx", request->id, request->req.code,
          request->req.n_live, (unsigned long long)hash64(0, buf_slice(&request->req.text)));
    free(request->req.live);
    buf_fini(&request->req.text);
    free(request);
}

/* Sends a heartbeat, or sometimes a query of the newest outputs. */
static void send_request(unsigned i)
{
    static const char *const notes[] = {"", "alive", "alive", "a longer note"};
    struct request *request = calloc(1, sizeof *request);
    if (request == NULL) {
        abort();
    }
    (void)snprintf(request->id, sizeof request->id, "%s", world.names[i]);
    request->req = (struct reg_probe_req){
        .reply = {.to = &world.replies, .done = on_request_done},
        .op = pick(8) == 0 ? REG_PROBE_REQ_LIVE : REG_PROBE_REQ_TTL,
        .check_id = slice_str(request->id),
        .status = slice_str(pick(2) == 0 ? "passing" : PICK(statuses)),
        .output = slice_str(PICK(notes)),
        .by.server = slice_str(pick(2) == 0 ? "" : servers[0]),
        .same_status = pick(8) == 0,
    };
    (void)queue_push(&world.hc->requests, &request->req.reply.link); /* it is emptied every step */
}

static void write_catalog(unsigned i)
{
    struct buf command = BUF_INIT;
    const struct slice id = slice_str(world.names[i]);
    const bool is_arriving = pick(3) != 0;
    switch (pick(4)) {
        case 0:
            reg_command_deregister(&command,
                                   &(struct reg_deregister){.node = node_of(i), .check_id = id});
            break;
        case 1:
            reg_command_check_status(&command,
                                     &(struct reg_check_status){.node = node_of(i),
                                                                .check_id = id,
                                                                .status = slice_str(PICK(statuses)),
                                                                .output = SLICE_LIT("late write")});
            break;
        default:
            reg_command_move(&command, &(struct reg_move){.from = slice_str(servers[is_arriving]),
                                                          .to = slice_str(servers[!is_arriving]),
                                                          .service_id = id});
            break;
    }
    trace("write %u: %d", i, apply(&command).status);
}

static void disturb_cluster(void)
{
    static const int errors[] = {0, 0, 0, 0, 0, 0, E_UNKNOWN, E_NOTLEADER, E_FULL};
    static const uint64_t delays_ms[] = {1, 1, 1, 30, 1500};
    struct reg_contact *contact = &world.status.contact;
    world.log_error = PICK(errors);
    world.commit_ns = PICK(delays_ms) * MS;
    world.peers_reach = pick(4) == 0;
    world.status.lags = pick(10) == 0;
    world.status.term = pick(10) == 0 ? 0 : 1 + pick(8) / 7;
    if (contact->state != REG_CONTACT_OK) {
        contact->interrupted_ms = world.now_ns / MS;
        contact->lost_ms =
            contact->state == REG_CONTACT_LOST ? world.now_ns / MS : contact->lost_ms;
    }
    contact->state = pick(8) == 0 ? (enum reg_contact_state)pick(3) : REG_CONTACT_OK;
    if (pick(6) == 0) { /* a stall of this thread, or of the whole server */
        const uint64_t stall_ms = 30 + pick(3000);
        world.now_ns += stall_ms * MS;
        world.status.stalls.total_ms += pick(2) * stall_ms;
    }
}

/* @calm makes events rarer, so that countdowns expire. */
static void act(size_t calm)
{
    const unsigned i = pick(world.n_checks);
    if (pick(8 * calm) == 0) {
        send_request(i);
    }
    if (pick(40 * calm) == 0) {
        world.targets[i] = pick(3) == 0 ? TARGET_PASSES : (enum target)pick(TARGETS);
    }
    if (pick(200 * calm) == 0) {
        define_check(i);
        register_check(i);
    }
    if (pick(60 * calm) == 0) {
        register_check(i);
    }
    if (pick(120 * calm) == 0) {
        write_catalog(i);
    }
    if (pick(300) == 0) {
        disturb_cluster();
    }
    if (pick(4000) == 0) {
        stop_checker();
        start_checker();
    }
}

int main(int argc, char **argv)
{
    static struct reg_proposer proposer = {.propose = propose, .status = read_status};
    static struct reg_remote_prober peers = {.submit = query_peer, .close = close_peers};
    static struct reg_ttl_port ttls = {.take_remaining_ms = take_saved_ttl, .renew = save_ttl};
    static struct reg_cache_port cache; /* only aliases of other nodes call it */
    rng_seed(&world.rng, argc > 1 ? strtoull(argv[1], NULL, 10) : 1);
    log_set_level(LOG_LEVEL_ERROR);
    log_set_tap(on_log_line, LOG_LEVEL_DEBUG);
    world.now_ns = 1000 * SECOND;
    world.status = (struct reg_proposer_status){.term = 1, .leads = true};
    world.n_checks = pick(3) == 0 ? CHECKS_MAX : 8;
    test_store_open(&world.store);
    queue_init(&world.replies, PENDING_MAX, NULL, NULL);
    const bool is_agent = pick(4) == 0;
    world.options = (struct hc_options){.store = world.store.reg,
                                        .proposer = &proposer,
                                        .node = servers[0],
                                        .cache = is_agent ? &cache : NULL,
                                        .ttls = is_agent ? &ttls : NULL,
                                        .seed = 1};
    /* In an initializer, the order of the random numbers would depend on that of the members. */
    world.options.outputs_max = pick(8) == 0 ? 1 : 0;
    world.options.peers = is_agent || pick(3) == 0 ? NULL : &peers;
    SETTINGS.update_interval_ns = (int64_t)(3 * SECOND * pick(3));
    SETTINGS.discard_output = pick(8) == 0;
    SETTINGS.deregister_min_ns = (int64_t)(5 * SECOND);
    SETTINGS.scripts_remote = pick(2) == 0;
    SETTINGS.external = !is_agent;
    for (size_t i = 0; i < sizeof servers / sizeof servers[0]; i++) {
        add_node(servers[i], false);
    }
    add_node("external", true);
    for (unsigned i = 0; i < world.n_checks; i++) {
        (void)snprintf(world.names[i], NAME_SIZE, "c%u:80", i);
    }
    for (unsigned i = 0; i < world.n_checks; i++) {
        define_check(i);
        register_check(i);
    }
    start_checker();
    const size_t calm = 1 + 2 * (size_t)pick(4);
    for (unsigned step = 0; step < STEPS; step++, world.now_ns += STEP_NS) {
        act(calm);
        struct hc_schedule *schedule = &world.hc->loop.schedule;
        hc_schedule_woke(schedule, world.wake_by_ns, world.now_ns);
        complete_until(world.now_ns);
        hc_state_turn(world.hc);
        fire_timers(schedule);
        (void)reg_replies_run(&world.replies);
        world.wake_by_ns = world.now_ns + STEP_NS;
    }
    stop_checker();
    (void)reg_replies_run(&world.replies);
    test_store_close(&world.store);
    return 0;
}
