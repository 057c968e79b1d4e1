/* healthcheck/: three servers, their checks and who reports to them, simulated. The clock, the
 * network, the log and the targets are the test's; checks, thresholds, TTLs, the schedule, the
 * store and the leader's decisions (agent/reconciler/reconcile.h) are the real ones. What goes
 * wrong, and when, follows from a seed:
 *
 *     test_healthcheck_sim [SEED [COUNT]]      prints each seed that fails; SIM_TRACE=1 tells more
 *
 * The functions of loop_uv.h and probe.h that the checker calls are defined here, so
 * the linker leaves the real ones out. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "agent/reconciler/raft_id.h"
#include "agent/reconciler/reconcile.h"
#include "healthcheck/state.h"
#include "tests/support/store.h"

#define MS ((uint64_t)1000000)
#define SECOND (1000 * MS)
#define STEP (5 * MS)
#define LENGTH (60 * SECOND)      /* of a run */
#define CALM (12 * SECOND)        /* at its end nothing goes wrong any more */
#define FAILED_AFTER (2 * SECOND) /* a server that is not heard has failed */
#define MOVED_AFTER (3 * SECOND)  /* what issue and documentation promise */

enum { SERVERS = 3, TARGETS = 12, REPORTERS = 6, PROPOSALS = 4096 };

struct server {
    struct hc *hc; /* NULL: it is dead */
    struct reg_proposer proposer;
    char name[16];
    char id[40];
    uint64_t up_at; /* dead or paused until then; 0: up */
    uint64_t down_since;
    uint64_t wake_by;
    uint64_t back_at; /* when it last began, or went on */
    bool woken;
};

/* What an HTTP check asks. */
struct target {
    char id[16];
    bool up;
    bool hangs; /* while it is not up */
    bool never_down;
    uint64_t since;
    uint64_t seen;
    uint64_t orphaned; /* when its host died, until another has asked it, or the host is back */
    uint64_t interval;
    uint64_t timeout;
    int32_t failures, successes;
};

/* A service that reports for itself, through any server. */
struct reporter {
    char id[16];
    uint64_t ttl;
    bool silent;
    uint64_t silent_since;
    uint64_t next;
    struct report *under_way;
};

struct report {
    struct reg_probe_req req;
    struct reporter *from; /* NULL: given up */
    struct server *to;
    uint64_t arrives; /* through another thread of the host, which stands still with it */
    bool delivered;
    uint64_t until;
    char check[16];
};

struct entry {
    struct reg_proposal *p;
    uint64_t due;
    uint64_t give_up;
};

static struct {
    uint64_t now;
    uint64_t began;
    uint64_t seed;
    struct rng rng;
    struct test_store store;
    struct server servers[SERVERS];
    int leader; /* -1: none */
    uint64_t led_since;
    uint64_t elect_at;
    uint64_t disturbed; /* when something last went wrong, or ended going wrong */
    struct target targets[TARGETS];
    struct reporter reporters[REPORTERS];
    struct entry log[PROPOSALS];
    unsigned n_log;
    struct queue replies;
    unsigned n_reports;
    unsigned moves;
    bool changed; /* something was applied since the last look */
    bool trace;
} w;

static void say(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
static void say(const char *fmt, ...)
{
    if (w.trace) {
        va_list args;
        va_start(args, fmt);
        (void)printf("%8.3f ", (double)(w.now - w.began) / 1e9);
        (void)vprintf(fmt, args);
        (void)printf("\n");
        va_end(args);
    }
}

#define FAIL(...)                                                      \
    do {                                                               \
        print_error("seed %llu, %.3f s: ", (unsigned long long)w.seed, \
                    (double)(w.now - w.began) / 1e9);                  \
        fail_msg(__VA_ARGS__);                                         \
    } while (0)

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t between(uint64_t from, uint64_t to)
{
    return from + rng_below(&w.rng, to - from);
}

/* ---- in the place of loop_uv.c and probe.c ---- */

uint64_t hc_loop_now(void)
{
    return w.now;
}

static void on_end(struct hc_timer *t, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_probe *p = container_of(t, struct hc_probe, timer);
    p->state = HC_PROBE_IDLE;
    p->done(p);
}

void hc_probe_init(struct hc_probe *p, struct hc_loop *l, void (*done)(struct hc_probe *p))
{
    *p = (struct hc_probe){.loop = l, .done = done, .state = HC_PROBE_IDLE};
    hc_timer_init(&p->timer, on_end);
}

void hc_probe_fini(struct hc_probe *p)
{
    assert_int_equal(p->state, HC_PROBE_IDLE);
    buf_fini(&p->output);
}

bool hc_probe_runs(uint8_t kind)
{
    return kind == REG_PROBE_HTTP;
}

bool hc_probe_goes_out(uint8_t kind)
{
    return hc_probe_runs(kind);
}

void hc_probe_start(struct hc_probe *p, const struct reg_probe *def, size_t output_max)
{
    (void)output_max;
    struct target *t = &w.targets[strtoul(def->target.p, NULL, 10)];
    uint64_t takes = !t->up && t->hangs ? (uint64_t)def->timeout_ns : between(MS, 30 * MS);
    t->seen = w.now;
    t->orphaned = 0;
    p->canceled = false;
    p->status = t->up ? REG_PASSING : REG_CRITICAL;
    p->state = HC_PROBE_RUNNING;
    buf_reset(&p->output);
    buf_add_str(&p->output, t->up ? "fine" : "broken");
    hc_schedule_set(&p->loop->schedule, &p->timer, w.now + takes);
}

void hc_probe_cancel(struct hc_probe *p)
{
    if (p->state == HC_PROBE_RUNNING) {
        p->canceled = true;
        hc_schedule_set(&p->loop->schedule, &p->timer, w.now);
    }
}

void hc_probe_fail(struct hc_probe *p, const char *text)
{
    p->status = REG_CRITICAL;
    buf_reset(&p->output);
    buf_add_str(&p->output, text);
    hc_schedule_set(&p->loop->schedule, &p->timer, w.now);
}

/* ---- the log: what is proposed is applied some milliseconds later, while somebody leads ---- */

static struct reg_result apply(struct buf *cmd)
{
    w.changed = true;
    return test_store_apply(&w.store, cmd, (int64_t)w.now);
}

static int propose(struct reg_proposer *self, struct reg_proposal *p)
{
    (void)self;
    if (w.n_log == PROPOSALS) {
        return E_FULL;
    }
    w.log[w.n_log++] = (struct entry){p, w.now + between(MS, 20 * MS), w.now + 7 * SECOND};
    return 0;
}

static bool answer(struct reg_proposal *p, int status)
{
    p->status = status;
    return queue_push_reply(p->reply.to, &p->reply.link) == 0;
}

static void commit_due(void)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < w.n_log; i++) {
        struct entry *e = &w.log[i];
        if (w.leader >= 0 && e->due <= w.now) {
            e->p->result = apply(&e->p->cmd);
            (void)answer(e->p, 0); /* its queue is open until the server is gone */
        } else if (e->give_up <= w.now) {
            (void)answer(e->p, E_TIMEOUT); /* likewise */
        } else {
            w.log[kept++] = *e;
        }
    }
    w.n_log = kept;
}

/* ---- servers ---- */

static bool is_up(const struct server *s)
{
    return s->hc != NULL && s->up_at == 0;
}

static void wake(void *arg)
{
    struct hc *hc = arg;
    for (unsigned i = 0; i < SERVERS; i++) {
        w.servers[i].woken = w.servers[i].woken || w.servers[i].hc == hc;
    }
}

static void begin(struct server *s)
{
    struct buf cmd = BUF_INIT;
    struct errmsg e;
    const struct reg_check c = {.check_id = SLICE_LIT("serfHealth"),
                                .status = SLICE_LIT("passing"),
                                .output = SLICE_LIT("Agent alive and reachable"),
                                .origin = REG_ORIGIN_SYSTEM};
    const struct reg_register r = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = slice_str(s->name),
                 .id = slice_str(s->id),
                 .address = SLICE_LIT("127.0.0.1")},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
        .checks = &c,
        .n_checks = 1,
    };
    reg_command_register(&cmd, &r);
    assert_int_equal(apply(&cmd).status, 0);
    buf_fini(&cmd);
    const struct hc_options o = {.store = w.store.reg,
                                 .proposer = &s->proposer,
                                 .node = s->name,
                                 .settings.update_interval_ns = -1,
                                 .seed = rng_next(&w.rng) | 1};
    s->hc = calloc(1, sizeof *s->hc);
    assert_non_null(s->hc);
    s->woken = true;
    s->up_at = 0;
    hc_schedule_init(&s->hc->loop.schedule);
    s->wake_by = w.now;
    rng_seed(&s->hc->loop.rng, o.seed);
    assert_int_equal(hc_state_init(s->hc, &o, wake), 0);
    assert_int_equal(hc_state_open(s->hc, wake, &e), 0);
}

/* It is gone at once. What it had proposed was committed, or was not. */
static void end(struct server *s)
{
    struct hc *hc = s->hc;
    unsigned kept = 0;
    for (unsigned i = 0; i < w.n_log; i++) {
        struct reg_proposal *p = w.log[i].p;
        if (p->reply.to != &hc->replies) {
            w.log[kept++] = w.log[i];
            continue;
        }
        if (w.leader >= 0 && rng_below(&w.rng, 2) == 0) {
            p->result = apply(&p->cmd);
        }
        (void)answer(p, E_CANCELED); /* it is open */
    }
    w.n_log = kept;
    hc_state_stop(hc);
    while (!hc_is_quiet(hc)) {
        hc_state_turn(hc);
        (void)hc_schedule_step(&hc->loop.schedule, w.now, 1024);
    }
    hc_state_close(hc);
    hc_state_fini(hc);
    free(hc);
    s->hc = NULL;
}

static void turn(struct server *s)
{
    if (!is_up(s)) {
        return;
    }
    if (s->woken) {
        s->woken = false;
        hc_state_turn(s->hc);
    }
    hc_schedule_woke(&s->hc->loop.schedule, s->wake_by, w.now);
    (void)hc_schedule_step(&s->hc->loop.schedule, w.now, 1024);
    s->wake_by = later(hc_schedule_next(&s->hc->loop.schedule), w.now);
}

/* ---- who leads, and what it makes of the others ---- */

static void tell(struct server *s, bool leads)
{
    atomic_store(&s->hc->leading, leads);
    s->woken = true;
}

static void elect(void)
{
    if (w.leader >= 0 && is_up(&w.servers[w.leader])) {
        return;
    }
    if (w.leader >= 0) {
        tell(&w.servers[w.leader], false);
        w.leader = -1;
        w.elect_at = w.now + between(150 * MS, SECOND);
        return;
    }
    unsigned up = 0;
    for (unsigned i = 0; i < SERVERS; i++) {
        up += is_up(&w.servers[i]);
    }
    if (w.now < w.elect_at || up < 2) {
        return;
    }
    do {
        w.leader = (int)rng_below(&w.rng, SERVERS);
    } while (!is_up(&w.servers[w.leader]));
    w.led_since = w.now;
    tell(&w.servers[w.leader], true);
    say("%s leads", w.servers[w.leader].name);
}

static void keep(void)
{
    static struct reg_cluster_view view; /* too large for a stack frame */
    struct reconcile_step steps[8];
    if (w.leader < 0) {
        return;
    }
    view = (struct reg_cluster_view){.n = SERVERS};
    for (unsigned i = 0; i < SERVERS; i++) {
        const struct server *s = &w.servers[i];
        struct reg_server *v = &view.servers[i];
        bool failed = !is_up(s) && w.now - s->down_since >= FAILED_AFTER;
        v->raft_id = raft_id_of(slice_str(s->id));
        v->self = (int)i == w.leader;
        v->status = failed ? REG_SERVER_FAILED : REG_SERVER_ALIVE;
        (void)snprintf(v->name, sizeof v->name, "%s", s->name);
    }
    reg_reader_sync(w.store.rd);
    const struct reconcile_times times = {.led_ms = (w.now - w.led_since) / MS};
    unsigned n = reconcile_plan(w.store.rd, &view, times, steps, 8);
    for (unsigned i = 0; i < n; i++) {
        struct buf cmd = BUF_INIT;
        bool more = true;
        while (more && steps[i].act == RECONCILE_REHOME &&
               reconcile_rehome(&cmd, w.store.rd, &view, &steps[i])) {
            more = apply(&cmd).ok;
            buf_reset(&cmd);
            w.moves++;
        }
        if (steps[i].act != RECONCILE_REHOME) {
            reconcile_command(&cmd, &steps[i]);
            assert_int_equal(apply(&cmd).status, 0);
        }
        say("%s: act %d", steps[i].node, (int)steps[i].act);
        buf_fini(&cmd);
    }
}

/* ---- instances ---- */

static void own(const char *id, int port, const struct reg_probe *probe, unsigned host)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check c = {.check_id = slice_str(id),
                                .service_id = slice_str(id),
                                .status = SLICE_LIT("passing"),
                                .origin = REG_ORIGIN_AGENT,
                                .probe = *probe};
    const struct reg_register r = {
        .flags = REG_REG_SERVICE | REG_REG_MOVE | REG_REG_KEEP_STATUS,
        .node.name = slice_str(w.servers[host].name),
        .service = {.id = slice_str(id),
                    .name = SLICE_LIT("web"),
                    .address = SLICE_LIT("10.1.0.1"),
                    .port = port,
                    .origin = REG_ORIGIN_CLUSTER},
        .checks = &c,
        .n_checks = 1,
    };
    reg_command_register(&cmd, &r);
    assert_int_equal(apply(&cmd).status, 0);
    buf_fini(&cmd);
}

static void add_targets(void)
{
    for (unsigned i = 0; i < TARGETS; i++) {
        struct target *t = &w.targets[i];
        char url[8];
        *t = (struct target){.up = true,
                             .never_down = i < TARGETS / 2,
                             .since = w.now,
                             .seen = w.now,
                             .interval = between(1, 4) * SECOND,
                             .timeout = between(200, 1500) * MS,
                             .failures = (int32_t)rng_below(&w.rng, 3),
                             .successes = (int32_t)rng_below(&w.rng, 3)};
        (void)snprintf(t->id, sizeof t->id, "http-%u", i);
        (void)snprintf(url, sizeof url, "%u", i);
        const struct reg_probe p = {.kind = REG_PROBE_HTTP,
                                    .target = slice_str(url),
                                    .interval_ns = (int64_t)t->interval,
                                    .timeout_ns = (int64_t)t->timeout,
                                    .failures_before_critical = t->failures,
                                    .success_before_passing = t->successes};
        own(t->id, 100 + (int)i, &p, i % SERVERS);
    }
}

static void add_reporters(void)
{
    for (unsigned i = 0; i < REPORTERS; i++) {
        struct reporter *r = &w.reporters[i];
        *r = (struct reporter){.ttl = between(4, 8) * SECOND, .next = w.now + between(0, SECOND)};
        (void)snprintf(r->id, sizeof r->id, "ttl-%u", i);
        const struct reg_probe p = {.kind = REG_PROBE_TTL, .ttl_ns = (int64_t)r->ttl};
        own(r->id, 200 + (int)i, &p, i % SERVERS);
    }
}

/* ---- reports ---- */

static void on_reported(struct reg_reply *reply)
{
    struct reg_probe_req *req = container_of(reply, struct reg_probe_req, reply);
    struct report *r = container_of(req, struct report, req);
    if (r->from != NULL) {
        r->from->under_way = NULL;
        r->from->next =
            w.now + (r->req.code == 0 ? between(r->from->ttl / 4, r->from->ttl / 4 * 3) : 100 * MS);
    }
    w.n_reports--;
    free(r);
}

/* To the host of the check, as the server that was asked knows it. */
static void report(struct reporter *from)
{
    struct reg_check c;
    reg_reader_sync(w.store.rd);
    reg_read_begin(w.store.rd);
    bool found = reg_owned_find_check(w.store.rd, slice_str(from->id), NULL, &c);
    struct server *host = NULL;
    for (unsigned i = 0; i < SERVERS && found; i++) {
        host = slice_is(c.node, w.servers[i].name) ? &w.servers[i] : host;
    }
    reg_read_end(w.store.rd);
    if (host == NULL) {
        FAIL("%s is nowhere", from->id);
    }
    from->next = w.now + 100 * MS;
    if (host->hc == NULL) {
        return;
    }
    struct report *r = calloc(1, sizeof *r);
    assert_non_null(r);
    memcpy(r->check, from->id, sizeof r->check);
    r->from = from;
    r->until = w.now + SECOND;
    r->req = (struct reg_probe_req){.op = REG_PROBE_REQ_TTL,
                                    .check_id = slice_str(r->check),
                                    .status = SLICE_LIT("passing"),
                                    .output = SLICE_LIT("alive"),
                                    .reply = {.to = &w.replies, .done = on_reported}};
    r->to = host;
    r->arrives = w.now + between(MS, 10 * MS);
    from->under_way = r;
}

static void deliver(struct report *r)
{
    const struct server *s = r->to;
    if (s->hc == NULL) { /* refused: ask again */
        r->from->under_way = NULL;
        free(r);
    } else if (is_up(s) && r->arrives <= w.now && s->back_at + 10 * MS <= w.now) {
        r->delivered = true;
        w.n_reports++;
        assert_int_equal(queue_push(&s->hc->requests, &r->req.reply.link), 0);
    }
}

/* The client has waited long enough, and asks another server. */
static void give_up(struct report *r)
{
    r->from->under_way = NULL;
    r->from = NULL;
    if (!r->delivered) {
        free(r);
    }
}

static void report_all(void)
{
    (void)reg_replies_run(&w.replies); /* how many does not matter */
    for (unsigned i = 0; i < REPORTERS; i++) {
        struct reporter *r = &w.reporters[i];
        if (r->under_way != NULL && r->under_way->until <= w.now) {
            give_up(r->under_way);
        } else if (r->under_way != NULL && !r->under_way->delivered) {
            deliver(r->under_way);
        }
        if (!r->silent && r->under_way == NULL && r->next <= w.now) {
            report(r);
        }
    }
}

/* ---- what goes wrong ---- */

/* Whose checks @s runs: at @since they lost it; 0: they have it again. */
static void orphan(const struct server *s, uint64_t since)
{
    struct reg_check c;
    reg_read_begin(w.store.rd);
    for (unsigned i = 0; i < TARGETS; i++) {
        struct target *t = &w.targets[i];
        if (reg_owned_find_check(w.store.rd, slice_str(t->id), NULL, &c) &&
            slice_is(c.node, s->name)) {
            t->orphaned = since;
        }
    }
    reg_read_end(w.store.rd);
}

static void harm_server(void)
{
    struct server *s = &w.servers[rng_below(&w.rng, SERVERS)];
    for (unsigned i = 0; i < SERVERS; i++) {
        if (!is_up(&w.servers[i])) {
            return; /* one at a time: two of three are needed */
        }
    }
    bool dies = rng_below(&w.rng, 2) == 0;
    s->up_at = w.now + between(100 * MS, 8 * SECOND);
    s->down_since = w.now;
    w.disturbed = w.now;
    say("%s %s for %.3f s", s->name, dies ? "dies" : "stands still",
        (double)(s->up_at - w.now) / 1e9);
    if (dies) {
        if (w.leader == s - w.servers) {
            w.leader = -1;
            w.elect_at = w.now + between(150 * MS, SECOND);
        }
        end(s);
        orphan(s, w.now);
    }
}

static void heal_servers(void)
{
    for (unsigned i = 0; i < SERVERS; i++) {
        struct server *s = &w.servers[i];
        if (s->up_at != 0 && s->up_at <= w.now) {
            say("%s is back", s->name);
            w.disturbed = w.now;
            s->up_at = 0;
            s->back_at = w.now;
            s->woken = true;
            if (s->hc == NULL) {
                orphan(s, 0);
                begin(s);
            }
        }
    }
}

static void change_target(void)
{
    struct target *t = &w.targets[TARGETS / 2 + rng_below(&w.rng, TARGETS - TARGETS / 2)];
    t->up = !t->up;
    t->hangs = rng_below(&w.rng, 2) == 0;
    t->since = w.now;
    say("%s %s", t->id, t->up ? "works" : t->hangs ? "hangs" : "refuses");
}

static void change_reporter(void)
{
    struct reporter *r = &w.reporters[REPORTERS - 1]; /* the others never stop */
    r->silent = !r->silent;
    r->silent_since = w.now;
    r->next = w.now;
    say("%s %s", r->id, r->silent ? "is silent" : "reports");
}

/* ---- what must hold, at any time ---- */

/* The status of check @id and that of its node, and where it is. */
static enum reg_status status_of(const char *id, char node[16])
{
    struct reg_check c;
    struct reg_check serf;
    if (!reg_owned_find_check(w.store.rd, slice_str(id), NULL, &c) ||
        !reg_check_find(w.store.rd, c.node, SLICE_LIT("serfHealth"), &serf)) {
        FAIL("%s is gone", id);
    }
    (void)snprintf(node, 16, "%.*s", (int)c.node.len, c.node.p);
    return reg_status_of(serf.status) == REG_PASSING ? reg_status_of(c.status) : REG_STATUS_OTHER;
}

static void judge_target(const struct target *t)
{
    char node[16];
    enum reg_status is = status_of(t->id, node);
    if (t->never_down && is != REG_PASSING) {
        FAIL("%s always worked and left the healthy set, on %s", t->id, node);
    }
    uint64_t since = later(t->since, w.disturbed + MOVED_AFTER);
    int32_t runs = t->up ? t->successes : t->failures;
    uint64_t within = (uint64_t)(runs > 0 ? runs : 1) * (t->interval + t->timeout) + SECOND;
    if (w.now > since + within && is != (t->up ? REG_PASSING : REG_CRITICAL)) {
        FAIL("%s has been %s for %.3f s, on %s", t->id, t->up ? "up" : "down",
             (double)(w.now - t->since) / 1e9, node);
    }
    if (t->orphaned != 0 && w.now > later(t->orphaned, w.disturbed) + MOVED_AFTER) {
        FAIL("%s is asked by nobody since its host died, on %s", t->id, node);
    }
    if (w.now > later(t->seen, w.disturbed) + MOVED_AFTER + t->interval + t->timeout) {
        FAIL("%s was not asked for %.3f s, on %s", t->id, (double)(w.now - t->seen) / 1e9, node);
    }
}

static void judge_reporter(const struct reporter *r)
{
    char node[16];
    enum reg_status is = status_of(r->id, node);
    uint64_t since = later(r->silent_since, w.disturbed + MOVED_AFTER);
    if (r->silent_since == 0 && is != REG_PASSING) {
        FAIL("%s always reported and left the healthy set, on %s", r->id, node);
    }
    if (r->silent_since != 0 && w.now > since + r->ttl + SECOND &&
        is != (r->silent ? REG_CRITICAL : REG_PASSING)) {
        FAIL("%s has been %s for %.3f s, on %s", r->id, r->silent ? "silent" : "reporting",
             (double)(w.now - r->silent_since) / 1e9, node);
    }
}

static void judge(void)
{
    struct reg_iter it;
    struct reg_service s;
    unsigned n = 0;
    reg_reader_sync(w.store.rd);
    reg_read_begin(w.store.rd);
    reg_instances(w.store.rd, &it, SLICE_LIT("web"));
    while (reg_instances_next(&it, &s)) {
        n++;
    }
    reg_iter_end(&it);
    if (n != TARGETS + REPORTERS) {
        FAIL("%u instances", n);
    }
    for (unsigned i = 0; i < TARGETS; i++) {
        judge_target(&w.targets[i]);
    }
    for (unsigned i = 0; i < REPORTERS; i++) {
        judge_reporter(&w.reporters[i]);
    }
    reg_read_end(w.store.rd);
}

/* ---- a run ---- */

static void step(uint64_t end_ns)
{
    if (w.now + CALM < end_ns) {
        if (rng_below(&w.rng, 5 * SECOND / STEP) == 0) {
            harm_server();
        }
        if (rng_below(&w.rng, 2 * SECOND / STEP) == 0) {
            change_target();
        }
        if (rng_below(&w.rng, 20 * SECOND / STEP) == 0) {
            change_reporter();
        }
    }
    heal_servers();
    elect();
    commit_due();
    if (w.now / STEP % 50 == 0) { /* the keeper looks four times a second */
        keep();
    }
    report_all();
    for (unsigned i = 0; i < SERVERS; i++) {
        turn(&w.servers[i]);
    }
    if (w.changed || w.now / STEP % 20 == 0) {
        w.changed = false;
        judge();
    }
}

static void open_world(uint64_t seed)
{
    memset(&w, 0, sizeof w);
    w.seed = seed;
    w.trace = getenv("SIM_TRACE") != NULL;
    rng_seed(&w.rng, seed);
    w.now = w.began = 1000 * SECOND;
    test_store_open(&w.store);
    w.leader = -1;
    queue_init(&w.replies, 4096, NULL, NULL);
    for (unsigned i = 0; i < SERVERS; i++) {
        struct server *s = &w.servers[i];
        (void)snprintf(s->name, sizeof s->name, "server-%u", i + 1);
        (void)snprintf(s->id, sizeof s->id, "00000000-0000-4000-8000-00000000000%u", i + 1);
        s->proposer.propose = propose;
        begin(s);
    }
    add_targets();
    w.disturbed = w.now;
}

static void close_world(void)
{
    for (unsigned i = 0; i < SERVERS; i++) {
        end(&w.servers[i]);
    }
    for (unsigned i = 0; i < REPORTERS; i++) {
        if (w.reporters[i].under_way != NULL && !w.reporters[i].under_way->delivered) {
            give_up(w.reporters[i].under_way);
        }
    }
    while (w.n_reports > 0) {
        assert_true(reg_replies_run(&w.replies) > 0);
    }
    queue_fini(&w.replies);
    test_store_close(&w.store);
}

static void run(uint64_t seed)
{
    open_world(seed);
    add_reporters();
    for (uint64_t end_ns = w.now + LENGTH; w.now < end_ns; w.now += STEP) {
        step(end_ns);
    }
    close_world();
}

static uint64_t first_seed = 1;
static uint64_t n_seeds = 60;

static void checks_outlive_servers_and_tell_the_truth(void **state)
{
    (void)state;
    unsigned moves = 0;
    for (uint64_t i = 0; i < n_seeds; i++) {
        run(first_seed + i);
        moves += w.moves;
    }
    assert_true(n_seeds < 10 || moves > 0); /* else nothing was put to the test */
}

static void pass(uint64_t ns)
{
    for (uint64_t end_ns = w.now + ns; w.now < end_ns; w.now += STEP) {
        elect();
        commit_due();
        for (unsigned i = 0; i < SERVERS; i++) {
            turn(&w.servers[i]);
        }
    }
}

/* More than there are probes: each is given its time, and none is asked again before all were. */
static void targets_that_hang_together_are_all_noticed(void **state)
{
    (void)state;
    enum { PROBES = 4 };
    static const uint64_t timeouts[] = {10 * SECOND, 30 * SECOND, 3600 * SECOND};
    const uint64_t interval = 5 * SECOND;
    char node[16];
    for (size_t k = 0; k < sizeof timeouts / sizeof timeouts[0]; k++) {
        open_world(1);
        w.servers[0].hc->pool.max = PROBES;
        for (unsigned i = 0; i < TARGETS; i++) {
            char url[8];
            (void)snprintf(url, sizeof url, "%u", i);
            const struct reg_probe p = {.kind = REG_PROBE_HTTP,
                                        .target = slice_str(url),
                                        .interval_ns = (int64_t)interval,
                                        .timeout_ns = (int64_t)timeouts[k]};
            struct buf cmd = BUF_INIT; /* a registration alone would leave it on its server */
            reg_command_deregister(
                &cmd, &(struct reg_deregister){.node = slice_str(w.servers[i % SERVERS].name),
                                               .service_id = slice_str(w.targets[i].id)});
            assert_true(apply(&cmd).ok);
            buf_fini(&cmd);
            own(w.targets[i].id, 100 + (int)i, &p, 0);
        }
        pass(10 * SECOND);
        for (unsigned i = 0; i < TARGETS; i++) {
            w.targets[i].up = false;
            w.targets[i].hangs = true;
        }
        pass(interval + TARGETS / PROBES * earlier(timeouts[k], HC_PATIENCE_NS) + SECOND);
        reg_reader_sync(w.store.rd);
        reg_read_begin(w.store.rd);
        for (unsigned i = 0; i < TARGETS; i++) {
            if (status_of(w.targets[i].id, node) != REG_CRITICAL) {
                FAIL("%s hangs, and nobody has noticed", w.targets[i].id);
            }
        }
        reg_read_end(w.store.rd);
        close_world();
    }
}

/* ---- terms and stalls: server 0 alone, with a log that the test reads and never commits ---- */

static struct reg_proposer_status status;

static void read_status(struct reg_proposer *self, struct reg_proposer_status *out)
{
    (void)self;
    *out = status;
}

static void open_leader(void)
{
    open_world(1);
    status = (struct reg_proposer_status){.term = 7, .leads = true};
    w.servers[0].proposer.status = read_status;
    tell(&w.servers[0], true);
}

/* Runs server 0 for @ns. Returns its first pending proposal, or NULL. */
static struct reg_proposal *run_leader(uint64_t ns)
{
    for (uint64_t end_ns = w.now + ns; w.now < end_ns; w.now += STEP) {
        turn(&w.servers[0]);
    }
    return w.n_log == 0 ? NULL : w.log[0].p;
}

/* Runs server 0 for @ns and commits its check results and uptime marks. Returns the first other
 * proposal that is bound to a term, or NULL. */
static struct reg_proposal *next_decision(uint64_t ns)
{
    for (uint64_t end_ns = w.now + ns; w.now < end_ns;) {
        (void)run_leader(STEP);
        for (; w.n_log > 0; w.n_log--) {
            struct reg_proposal *p = w.log[w.n_log - 1].p;
            const uint8_t type = (uint8_t)p->cmd.p[sizeof(uint32_t)];
            if (p->term != 0 && type != REG_CMD_UPTIME) {
                return p;
            }
            p->result = apply(&p->cmd);
            (void)answer(p, 0);
        }
    }
    return NULL;
}

static void create_session(uint64_t ttl_ns)
{
    struct buf cmd = BUF_INIT;
    const struct reg_session_op create = {
        .verb = REG_SESSION_CREATE,
        .session = {.id = SLICE_LIT("6f0bdf20-3c1b-4d2e-9a5e-0d1c2b3a4f5e"),
                    .node = slice_str(w.servers[0].name),
                    .ttl_ns = (int64_t)ttl_ns}};
    reg_command_session(&cmd, &create);
    assert_int_equal(apply(&cmd).status, 0);
    buf_fini(&cmd);
}

static void session_leases_belong_to_a_term_and_exclude_stalls(void **state)
{
    (void)state;
    open_leader();
    create_session(5 * SECOND);
    assert_null(next_decision(9 * SECOND));
    status.term = 9; /* leadership was lost and regained between two turns */
    tell(&w.servers[0], true);
    assert_null(next_decision(9 * SECOND));
    status.stalls.total_ms = 4000;
    assert_null(next_decision(4 * SECOND));
    const struct reg_proposal *destroy = next_decision(2 * SECOND);
    assert_non_null(destroy);
    assert_int_equal(destroy->term, 9);
    close_world();
}

/* The thread reads the clock, stalls, and then reads the stalls. */
static void stall_during_the_start_of_a_lease_extends_it(void **state)
{
    (void)state;
    open_leader();
    const uint64_t now_ms = w.now / 1000000;
    status.stalls =
        (struct reg_stalls){.total_ms = 8000, .began_ms = now_ms, .ended_ms = now_ms + 8000};
    create_session(5 * SECOND);
    assert_null(next_decision(17 * SECOND));
    assert_non_null(next_decision(2 * SECOND));
    close_world();
}

static void ttl_checks_exclude_stalls_and_mark_outdated_results(void **state)
{
    (void)state;
    open_leader();
    const struct reg_probe ttl = {.kind = REG_PROBE_TTL, .ttl_ns = (int64_t)(10 * SECOND)};
    own("ttl", 200, &ttl, 0);
    assert_null(next_decision(9 * SECOND));
    status.stalls.total_ms = 4000;
    assert_null(run_leader(4 * SECOND));
    struct reg_proposal *critical = run_leader(2 * SECOND);
    assert_non_null(critical);
    assert_false(atomic_load(&critical->perishable));
    struct hc *hc = w.servers[0].hc;
    struct hc_check *check = hc_checks_find(hc, hc->node, SLICE_LIT("ttl"));
    assert_int_equal(hc_check_heartbeat(check, REG_PASSING, SLICE_LIT("alive")), 0);
    assert_true(atomic_load(&critical->perishable));
    close_world();
}

static void stall_extends_a_ttl_by_at_most_one_ttl(void **state)
{
    (void)state;
    open_leader();
    const struct reg_probe ttl = {.kind = REG_PROBE_TTL, .ttl_ns = (int64_t)(10 * SECOND)};
    own("ttl", 200, &ttl, 0);
    assert_null(next_decision(9 * SECOND));
    hc_schedule_woke(&w.servers[0].hc->loop.schedule, 0, 40 * SECOND);
    assert_null(run_leader(10 * SECOND));
    assert_non_null(run_leader(2 * SECOND));
    close_world();
}

static void probe_result_from_before_a_stall_is_discarded(void **state)
{
    (void)state;
    open_leader();
    struct hc *hc = w.servers[0].hc;
    const struct reg_probe http = {.kind = REG_PROBE_HTTP,
                                   .target = SLICE_LIT("0"),
                                   .interval_ns = (int64_t)SECOND,
                                   .timeout_ns = (int64_t)SECOND};
    own(w.targets[0].id, 100, &http, 0);
    assert_null(next_decision(5 * SECOND));
    const struct hc_check *check = hc_checks_find(hc, hc->node, slice_str(w.targets[0].id));
    while (check->pool_entry.run != NULL) {
        (void)run_leader(STEP);
    }
    w.targets[0].up = false;
    while (check->pool_entry.run == NULL) {
        (void)run_leader(STEP);
    }
    w.targets[0].up = true;
    w.now += 10 * SECOND;
    assert_null(run_leader(5 * SECOND));
    close_world();
}

/* A CPU quota makes every turn late, and the delays of one long probe add up to a stall. */
static void a_throttled_server_reports_a_target_that_hangs(void **state)
{
    (void)state;
    open_leader();
    struct hc *hc = w.servers[0].hc;
    const struct reg_probe http = {.kind = REG_PROBE_HTTP,
                                   .target = SLICE_LIT("0"),
                                   .interval_ns = (int64_t)SECOND,
                                   .timeout_ns = (int64_t)(10 * SECOND)};
    own(w.targets[0].id, 100, &http, 0);
    assert_null(next_decision(5 * SECOND));
    const struct hc_check *check = hc_checks_find(hc, hc->node, slice_str(w.targets[0].id));
    assert_int_equal(check->state.status, REG_PASSING);
    w.targets[0].up = false;
    w.targets[0].hangs = true;
    for (const uint64_t end_ns = w.now + 30 * SECOND; w.now < end_ns;) {
        hc_schedule_woke(&hc->loop.schedule, w.now - 50 * MS, w.now);
        assert_null(next_decision(100 * MS));
    }
    assert_int_equal(check->state.status, REG_CRITICAL);
    close_world();
}

static void critical_service_is_deregistered_only_on_current_knowledge(void **state)
{
    (void)state;
    open_leader();
    const struct reg_probe ttl = {.kind = REG_PROBE_TTL,
                                  .ttl_ns = (int64_t)SECOND,
                                  .deregister_after_ns = (int64_t)(60 * SECOND)};
    own("ttl", 200, &ttl, 0);
    assert_null(next_decision(45 * SECOND)); /* rounds are 30 s apart */
    status.stalls.total_ms = 40000;
    assert_null(next_decision(60 * SECOND)); /* at 90 s it was critical for 49 s */
    status.lags = true;
    assert_null(next_decision(30 * SECOND));
    status.lags = false;
    status.stalls.total_ms += REG_STALL_MS;
    assert_null(next_decision(30 * SECOND));
    struct reg_proposal *deregister = next_decision(30 * SECOND);
    assert_non_null(deregister);
    assert_int_equal(deregister->term, 7);
    assert_true(atomic_load(&deregister->perishable));
    close_world();
}

/* ---- status writes that are applied after their sender has stopped waiting ---- */

/* Lets target 0 fail until server 0 proposes the status critical, and then recover. Returns a copy
 * of that command. The proposal stays pending. */
static struct buf propose_brief_failure(void)
{
    const struct reg_probe http = {.kind = REG_PROBE_HTTP,
                                   .target = SLICE_LIT("0"),
                                   .interval_ns = (int64_t)SECOND,
                                   .timeout_ns = (int64_t)SECOND};
    own(w.targets[0].id, 100, &http, 0);
    w.targets[0].up = false; /* applied writes end the server's start phase */
    assert_null(next_decision(5 * SECOND));
    w.targets[0].up = true;
    assert_null(next_decision(5 * SECOND));
    w.targets[0].up = false;
    const struct reg_proposal *critical = run_leader(2 * SECOND);
    assert_non_null(critical);
    w.targets[0].up = true;
    struct buf command = BUF_INIT;
    buf_add_slice(&command, buf_slice(&critical->cmd));
    return command;
}

static void assert_target_status(enum reg_status expected)
{
    char node[16];
    reg_read_begin(w.store.rd);
    const enum reg_status stored = status_of(w.targets[0].id, node);
    reg_read_end(w.store.rd);
    assert_int_equal(stored, expected);
}

/* Applies and frees @command, and verifies that server 0 corrects the status and is then idle. */
static void assert_late_failure_is_corrected(struct buf *command)
{
    assert_int_equal(apply(command).status, 0);
    buf_fini(command);
    assert_target_status(REG_CRITICAL);
    assert_null(next_decision(3 * SECOND));
    assert_target_status(REG_PASSING);
    assert_null(run_leader(5 * SECOND));
}

static void status_is_written_again_after_an_unknown_outcome(void **state)
{
    (void)state;
    open_leader();
    struct buf command = propose_brief_failure();
    struct reg_proposal *critical = run_leader(2 * SECOND); /* the check passes again */
    w.n_log = 0;
    (void)answer(critical, E_UNKNOWN);
    (void)run_leader(STEP);
    assert_late_failure_is_corrected(&command);
    close_world();
}

static void status_proposed_before_a_restart_is_corrected(void **state)
{
    (void)state;
    open_leader();
    struct buf command = propose_brief_failure();
    end(&w.servers[0]);
    begin(&w.servers[0]);
    assert_null(run_leader(2 * SECOND)); /* the probe agrees with the store */
    assert_late_failure_is_corrected(&command);
    close_world();
}

int main(int argc, char **argv)
{
    first_seed = argc > 1 ? strtoull(argv[1], NULL, 10) : first_seed;
    n_seeds = argc > 2 ? strtoull(argv[2], NULL, 10) : argc > 1 ? 1 : n_seeds;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(checks_outlive_servers_and_tell_the_truth),
        cmocka_unit_test(targets_that_hang_together_are_all_noticed),
        cmocka_unit_test(session_leases_belong_to_a_term_and_exclude_stalls),
        cmocka_unit_test(stall_during_the_start_of_a_lease_extends_it),
        cmocka_unit_test(ttl_checks_exclude_stalls_and_mark_outdated_results),
        cmocka_unit_test(stall_extends_a_ttl_by_at_most_one_ttl),
        cmocka_unit_test(probe_result_from_before_a_stall_is_discarded),
        cmocka_unit_test(a_throttled_server_reports_a_target_that_hangs),
        cmocka_unit_test(critical_service_is_deregistered_only_on_current_knowledge),
        cmocka_unit_test(status_is_written_again_after_an_unknown_outcome),
        cmocka_unit_test(status_proposed_before_a_restart_is_corrected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
