/* healthcheck/: the whole of it against the real store. A thread of the test plays the log: it
 * applies each proposal at once, or fails it when told to. Tests wait for what must come, never for
 * time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <arpa/inet.h>
#include <cmocka.h>
#include <ftw.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/list.h"
#include "base/log/log.h"
#include "healthcheck/hc.h"
#include "registry/batch.h"
#include "registry/catalog/move.h"
#include "registry/catalog/owned.h"
#include "registry/machine/machine.h"
#include "registry/query/query.h"

#define NODE SLICE_LIT("node1")
#define MS ((int64_t)1000000)

/* ---- the log ---- */

struct world {
    char dir[64];
    struct reg *reg;
    struct hc *hc;
    struct hc_options options;
    struct reg_proposer proposer;
    struct queue log;
    /* Replies to the test's own thread. It outlives each request: who pushes a reply still looks at
     * the queue after the reply can be taken from it. */
    struct queue replies;
    pthread_t writer;
    uint64_t raft_index;
    pthread_mutex_t lock;
    pthread_cond_t applied;
    unsigned n_applied;  /* commands, of anybody */
    unsigned n_statuses; /* of them: REG_CMD_CHECK_STATUS */
    unsigned failures;   /* proposals to fail with E_NOTLEADER */
    unsigned refusals;   /* proposals to refuse with E_FULL */
    /* The log's thread calls it before it applies a deregistration. Set it before start(). */
    void (*before_deregistration)(void);
    struct reg_reader *reader;
};
static struct world w;

static void apply_one(struct reg_proposal *p)
{
    struct buf entry = BUF_INIT;
    struct reg_batch batch;
    struct reg_command parts;
    unsigned n;
    reg_batch_begin(&entry, 1);
    buf_add_slice(&entry, buf_slice(&p->cmd));
    reg_batch_end(&entry, 1);
    assert_true(buf_ok(&entry));
    reg_apply(w.reg, ++w.raft_index, 1, buf_slice(&entry), &p->result, 1, &n);
    reg_commit(w.reg);
    assert_int_equal(n, 1);
    assert_int_equal(reg_batch_open(buf_slice(&entry), &batch), 0);
    assert_int_equal(reg_batch_next(&batch, &parts), 0);
    buf_fini(&entry);
    pthread_mutex_lock(&w.lock);
    w.n_applied++;
    w.n_statuses += parts.type == REG_CMD_CHECK_STATUS;
    pthread_mutex_unlock(&w.lock);
}

static void *write_log(void *arg)
{
    (void)arg;
    struct list got;
    list_init(&got);
    while (queue_wait(&w.log, &got) > 0) {
        struct list *l;
        while ((l = list_pop(&got)) != NULL) {
            struct reg_proposal *p = container_of(l, struct reg_proposal, reply.link);
            pthread_mutex_lock(&w.lock);
            bool fail = w.failures > 0;
            w.failures -= fail;
            pthread_mutex_unlock(&w.lock);
            p->status = fail ? E_NOTLEADER : 0;
            if (w.before_deregistration != NULL &&
                (uint8_t)p->cmd.p[sizeof(uint32_t)] == REG_CMD_DEREGISTER) {
                w.before_deregistration();
            }
            if (!fail) {
                apply_one(p);
            }
            (void)queue_push_reply(p->reply.to, &p->reply.link);
            pthread_mutex_lock(&w.lock);
            pthread_cond_broadcast(&w.applied);
            pthread_mutex_unlock(&w.lock);
        }
    }
    return NULL;
}

static int propose(struct reg_proposer *self, struct reg_proposal *p)
{
    (void)self;
    pthread_mutex_lock(&w.lock);
    bool refuse = w.refusals > 0;
    w.refusals -= refuse;
    pthread_mutex_unlock(&w.lock);
    return refuse ? E_FULL : queue_push(&w.log, &p->reply.link);
}

static void nothing(struct reg_reply *reply)
{
    (void)reply;
}

/* Apply one command and wait for it. */
static int apply(struct buf *cmd)
{
    struct list got;
    list_init(&got);
    struct reg_proposal p = {.cmd = *cmd, .reply = {.to = &w.replies, .done = nothing}};
    assert_int_equal(queue_push(&w.log, &p.reply.link), 0);
    (void)queue_wait(&w.replies, &got);
    buf_fini(cmd);
    return p.status != 0 ? p.status : p.result.status;
}

/* ---- set-up ---- */

static int open_world(void **state)
{
    (void)state;
    struct errmsg e;
    w = (struct world){.proposer = {.propose = propose}};
    (void)snprintf(w.dir, sizeof w.dir, "/tmp/test_hc.XXXXXX");
    assert_non_null(mkdtemp(w.dir));
    const struct reg_options o = {.dir = w.dir, .map_size = 64 * 1024 * 1024};
    if (reg_open(&w.reg, &o, &e) != 0) {
        fail_msg("%s", e.text);
    }
    pthread_mutex_init(&w.lock, NULL);
    pthread_cond_init(&w.applied, NULL);
    queue_init(&w.log, 1024, NULL, NULL);
    queue_init(&w.replies, 1024, NULL, NULL);
    assert_int_equal(pthread_create(&w.writer, NULL, write_log, NULL), 0);
    assert_int_equal(reg_reader_open(w.reg, NULL, NULL, &w.reader), 0);
    w.options = (struct hc_options){
        .store = w.reg,
        .proposer = &w.proposer,
        .node = "node1",
        .settings.update_interval_ns = -1,
        .interval_min_ns = 1 * MS,
        .settings.deregister_min_ns = 1 * MS,
        .reap_interval_ns = 5 * MS,
        .seed = 1,
    };
    return 0;
}

static void start(void)
{
    struct errmsg e;
    if (hc_start(&w.hc, &w.options, &e) != 0) {
        fail_msg("%s", e.text);
    }
}

static int remove_one(const char *path, const struct stat *st, int flag, struct FTW *ftw)
{
    (void)st;
    (void)flag;
    (void)ftw;
    return remove(path);
}

static int close_world(void **state)
{
    (void)state;
    hc_stop(w.hc);
    queue_close(&w.log);
    pthread_join(w.writer, NULL);
    queue_fini(&w.log);
    queue_fini(&w.replies);
    reg_reader_close(w.reader);
    reg_close(w.reg, false);
    pthread_mutex_destroy(&w.lock);
    pthread_cond_destroy(&w.applied);
    return nftw(w.dir, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

/* ---- what tests do ---- */

/* Register @service (NULL: none) and one check with @probe on node1. */
static void add_check_from(enum reg_origin origin,
                           const char *service,
                           const char *id,
                           const struct reg_probe *probe,
                           const char *status)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check c = {
        .node = NODE,
        .check_id = slice_str(id),
        .name = slice_str(id),
        .status = slice_str(status),
        .service_id = slice_str(service),
        .service_name = slice_str(service),
        .probe = *probe,
        .origin = (uint8_t)origin,
    };
    struct reg_register r = {
        .flags = REG_REG_NODE | REG_REG_KEEP_STATUS,
        .node = {.name = NODE, .address = SLICE_LIT("127.0.0.1")},
        .checks = &c,
        .n_checks = 1,
    };
    if (service != NULL) {
        r.flags |= REG_REG_SERVICE;
        r.service = (struct reg_service){.id = slice_str(service),
                                         .name = slice_str(service),
                                         .weight_passing = 1,
                                         .weight_warning = 1,
                                         .origin = REG_ORIGIN_AGENT};
    }
    reg_command_register(&cmd, &r);
    assert_int_equal(apply(&cmd), 0);
}

static void add_check(const char *service,
                      const char *id,
                      const struct reg_probe *probe,
                      const char *status)
{
    add_check_from(REG_ORIGIN_AGENT, service, id, probe, status);
}

static void add_ttl(const char *service, const char *id, int64_t ttl_ns, int64_t deregister_ns)
{
    const struct reg_probe p = {
        .kind = REG_PROBE_TTL, .ttl_ns = ttl_ns, .deregister_after_ns = deregister_ns};
    add_check(service, id, &p, "critical");
}

static void remove_service(const char *id)
{
    struct buf cmd = BUF_INIT;
    const struct reg_deregister d = {.node = NODE, .service_id = slice_str(id)};
    reg_command_deregister(&cmd, &d);
    assert_int_equal(apply(&cmd), 0);
}

static int ask(struct reg_probe_req *req)
{
    struct list got;
    list_init(&got);
    req->reply = (struct reg_reply){.to = &w.replies, .done = nothing};
    struct reg_prober *prober = hc_prober(w.hc);
    assert_int_equal(prober->submit(prober, req), 0);
    (void)queue_wait(&w.replies, &got);
    return req->code;
}

static int ttl(const char *id, const char *status, const char *output)
{
    struct reg_probe_req req = {.op = REG_PROBE_REQ_TTL,
                                .check_id = slice_str(id),
                                .status = slice_str(status),
                                .output = slice_str(output)};
    return ask(&req);
}

/* "status: output" of a check as the store has it; "" when it has none. */
static const char *stored(const char *id)
{
    static char text[1024];
    struct reg_check c;
    text[0] = '\0';
    reg_read_begin(w.reader);
    if (reg_check_find(w.reader, NODE, slice_str(id), &c)) {
        (void)snprintf(text, sizeof text, "%.*s: %.*s", (int)c.status.len, c.status.p,
                       (int)c.output.len, c.output.p);
    }
    reg_read_end(w.reader);
    return text;
}

/* The same as this agent shows it: what the prober knows goes over it. */
static const char *live(const char *id)
{
    static char text[1024];
    struct reg_probe_req req = {.op = REG_PROBE_REQ_LIVE, .text = BUF_INIT};
    assert_int_equal(ask(&req), 0);
    (void)snprintf(text, sizeof text, "%s", stored(id));
    for (size_t i = 0; i < req.n_live; i++) {
        const struct reg_live_check *l = &req.live[i];
        if (slice_is(l->check_id, id)) {
            (void)snprintf(text, sizeof text, "%.*s: %.*s", (int)l->status.len, l->status.p,
                           (int)l->output.len, l->output.p);
        }
    }
    free(req.live);
    buf_fini(&req.text);
    return text;
}

/* Wait until the store has the check so; each change of the store is looked at. */
static void wait_stored(const char *id, const char *want)
{
    pthread_mutex_lock(&w.lock);
    for (;;) {
        if (strcmp(stored(id), want) == 0) {
            break;
        }
        pthread_cond_wait(&w.applied, &w.lock);
    }
    pthread_mutex_unlock(&w.lock);
}

static unsigned statuses(void)
{
    pthread_mutex_lock(&w.lock);
    unsigned n = w.n_statuses;
    pthread_mutex_unlock(&w.lock);
    return n;
}

/* A listening socket on loopback that the kernel answers for; its port. */
static int listen_on(unsigned *port)
{
    struct sockaddr_in a = {.sin_family = AF_INET};
    socklen_t n = sizeof a;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    assert_true(fd >= 0);
    assert_int_equal(bind(fd, (const struct sockaddr *)&a, sizeof a), 0);
    assert_int_equal(listen(fd, 64), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&a, &n), 0);
    *port = ntohs(a.sin_port);
    return fd;
}

/* ---- TTL ---- */

static void a_ttl_update_is_stored_when_it_returns(void **state)
{
    (void)state;
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    assert_int_equal(ttl("mem", "passing", "fine"), 0);
    assert_string_equal(stored("mem"), "passing: fine");
    assert_int_equal(ttl("mem", "warning", "low"), 0);
    assert_string_equal(stored("mem"), "warning: low");
    assert_int_equal(ttl("mem", "critical", ""), 0);
    assert_string_equal(stored("mem"), "critical: ");
}

static void the_first_reason_is_stored_at_once(void **state)
{
    (void)state;
    const struct reg_probe never = {
        .kind = REG_PROBE_HTTP, .target = SLICE_LIT("/health"), .interval_ns = MS};
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    assert_int_equal(ttl("mem", "critical", "disk full"), 0);
    assert_string_equal(stored("mem"), "critical: disk full");
    assert_int_equal(ttl("mem", "critical", "still full"), 0);
    assert_string_equal(stored("mem"), "critical: disk full");
    add_check("web", "http", &never, "critical");
    wait_stored("http", "critical: Get \"/health\": unsupported protocol scheme \"\"");
}

static void an_output_alone_stays_in_memory(void **state)
{
    (void)state;
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    assert_int_equal(ttl("mem", "passing", "one"), 0);
    unsigned n = statuses();
    for (unsigned i = 0; i < 100; i++) {
        assert_int_equal(ttl("mem", "passing", i % 2 ? "two" : "three"), 0);
    }
    assert_int_equal(statuses(), n);
    assert_string_equal(stored("mem"), "passing: one");
    assert_string_equal(live("mem"), "passing: two");
    assert_int_equal(ttl("mem", "warning", "four"), 0); /* a new status takes it along */
    assert_string_equal(stored("mem"), "warning: four");
}

static void an_output_alone_is_stored_after_the_update_interval(void **state)
{
    (void)state;
    w.options.settings.update_interval_ns = 20 * MS;
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    assert_int_equal(ttl("mem", "passing", "one"), 0);
    assert_int_equal(ttl("mem", "passing", "two"), 0);
    wait_stored("mem", "passing: two");
}

static void without_an_update_interval_outputs_are_stored_at_once(void **state)
{
    (void)state;
    w.options.settings.update_interval_ns = 0;
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    assert_int_equal(ttl("mem", "passing", "one"), 0);
    assert_int_equal(ttl("mem", "passing", "two"), 0);
    assert_string_equal(stored("mem"), "passing: two");
}

static void a_ttl_update_finds_a_check_registered_just_before(void **state)
{
    (void)state;
    start();
    char id[32];
    for (unsigned i = 0; i < 200; i++) {
        (void)snprintf(id, sizeof id, "c%u", i);
        add_ttl("web", id, 3600000 * MS, 0);
        assert_int_equal(ttl(id, "passing", ""), 0);
    }
    remove_service("web");
    assert_int_equal(ttl("c0", "passing", ""), E_NOTFOUND);
    assert_string_equal(live("c7"), "");
}

static void a_ttl_update_does_not_reach_the_check_of_another_service(void **state)
{
    (void)state;
    start();
    add_ttl("billing", "ready", 3600000 * MS, 0);
    struct reg_probe_req req = {.op = REG_PROBE_REQ_TTL,
                                .check_id = SLICE_LIT("ready"),
                                .status = SLICE_LIT("passing"),
                                .has_owner = true,
                                .owner = SLICE_LIT("blog")};
    assert_int_equal(ask(&req), E_NOTFOUND);
    req.owner = SLICE_LIT("billing");
    assert_int_equal(ask(&req), 0);
}

static void a_conditional_ttl_update_changes_no_other_check(void **state)
{
    (void)state;
    start();
    add_ttl("web", "ready", 3600000 * MS, 0);
    assert_int_equal(ttl("ready", "passing", ""), 0);
    struct reg_probe_req req = {.op = REG_PROBE_REQ_TTL,
                                .check_id = SLICE_LIT("ready"),
                                .status = SLICE_LIT("critical"),
                                .create_index = UINT64_MAX};
    assert_int_equal(ask(&req), E_NOTFOUND);
    req.create_index = 0;
    req.same_status = true;
    assert_int_equal(ask(&req), E_NOTFOUND);
    req.status = SLICE_LIT("passing");
    assert_int_equal(ask(&req), 0);
}

static void only_ttl_checks_take_updates(void **state)
{
    (void)state;
    start();
    const struct reg_probe tcp = {
        .kind = REG_PROBE_TCP, .target = SLICE_LIT("127.0.0.1"), .interval_ns = 3600000 * MS};
    const struct reg_probe none = {.kind = REG_PROBE_NONE};
    add_check(NULL, "tcp", &tcp, "critical");
    add_check(NULL, "none", &none, "critical");
    assert_int_equal(ttl("tcp", "passing", ""), E_INVAL);
    assert_int_equal(ttl("none", "passing", ""), E_INVAL);
    assert_int_equal(ttl("unknown", "passing", ""), E_NOTFOUND);
    add_ttl(NULL, "ttl", 3600000 * MS, 0);
    assert_int_equal(ttl("ttl", "good", ""), E_INVAL);
}

static void a_ttl_that_passes_makes_the_check_critical(void **state)
{
    (void)state;
    w.options.settings.update_interval_ns = 0;
    start();
    add_ttl(NULL, "short", 30 * MS, 0);
    wait_stored("short", "critical: TTL expired");
    assert_int_equal(ttl("short", "passing", "back"), 0);
    wait_stored("short", "critical: TTL expired (last output before timeout follows): back");
}

static void a_failed_write_is_reported_and_tried_again(void **state)
{
    (void)state;
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    pthread_mutex_lock(&w.lock);
    w.failures = 1;
    pthread_mutex_unlock(&w.lock);
    assert_int_equal(ttl("mem", "passing", "one"), E_NOTLEADER);
    wait_stored("mem", "passing: one");
}

static void a_full_log_only_delays_an_update(void **state)
{
    (void)state;
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    pthread_mutex_lock(&w.lock);
    w.refusals = 2;
    pthread_mutex_unlock(&w.lock);
    assert_int_equal(ttl("mem", "passing", "one"), 0);
    assert_string_equal(stored("mem"), "passing: one");
}

/* ---- probes ---- */

static void a_probe_turns_the_stored_status(void **state)
{
    (void)state;
    unsigned port;
    int fd = listen_on(&port);
    char target[64];
    char want[128];
    (void)snprintf(target, sizeof target, "127.0.0.1:%u", port);
    start();
    const struct reg_probe p = {
        .kind = REG_PROBE_TCP, .target = slice_str(target), .interval_ns = 5 * MS};
    add_check("web", "up", &p, "critical");
    (void)snprintf(want, sizeof want, "passing: TCP connect %s: Success", target);
    wait_stored("up", want);
    close(fd);
    (void)snprintf(want, sizeof want, "critical: dial tcp %s: connect: connection refused", target);
    wait_stored("up", want);
}

static char logged[16384]; /* lines, under w.lock */

static void on_line(enum log_level level, const char *area, struct slice text)
{
    (void)level;
    (void)area;
    pthread_mutex_lock(&w.lock);
    size_t n = strlen(logged);
    (void)snprintf(logged + n, sizeof logged - n, "%.*s\n", (int)text.len, text.p);
    pthread_cond_broadcast(&w.applied);
    pthread_mutex_unlock(&w.lock);
}

static void wait_logged(const char *want)
{
    pthread_mutex_lock(&w.lock);
    while (strstr(logged, want) == NULL) {
        pthread_cond_wait(&w.applied, &w.lock);
    }
    pthread_mutex_unlock(&w.lock);
}

static void debug_lines_tell_a_checks_story_without_secrets(void **state)
{
    (void)state;
    unsigned port;
    char target[96];
    char want[256];
    close(listen_on(&port));
    (void)snprintf(target, sizeof target, "http://me:word@127.0.0.1:%u/a?token=hidden", port);
    const struct reg_probe p = {
        .kind = REG_PROBE_HTTP, .target = slice_str(target), .interval_ns = 5 * MS};
    logged[0] = '\0';
    log_set_tap(on_line, LOG_LEVEL_DEBUG);
    start();
    add_check("web", "c", &p, "passing");
    wait_logged("Check adopted: node=node1 check=c moved=false\n");
    (void)snprintf(want, sizeof want,
                   "Check probed: node=node1 check=c target=http://127.0.0.1:%u ", port);
    wait_logged(want);
    (void)snprintf(want, sizeof want,
                   " reason=dial tcp 127.0.0.1:%u: connect: connection refused\n", port);
    wait_logged(want);
    wait_logged("Check status published: node=node1 check=c status=critical index=");
    remove_service("web");
    wait_logged("Check released: node=node1 check=c\n");
    hc_stop(w.hc);
    w.hc = NULL;
    log_set_tap(NULL, LOG_LEVEL_ERROR);
    assert_null(strstr(logged, "word"));
    assert_null(strstr(logged, "hidden"));
}

static void a_new_definition_replaces_the_old_one_and_keeps_the_status(void **state)
{
    (void)state;
    start();
    add_ttl(NULL, "c", 3600000 * MS, 0);
    assert_int_equal(ttl("c", "passing", "fine"), 0);
    const struct reg_probe p = {
        .kind = REG_PROBE_TCP, .target = SLICE_LIT("127.0.0.1"), .interval_ns = 3600000 * MS};
    add_check(NULL, "c", &p, "critical");
    assert_string_equal(live("c"), "passing: fine");
    assert_int_equal(ttl("c", "passing", ""), E_INVAL);
    struct reg_probe soon = p;
    soon.interval_ns = 1 * MS;
    add_check(NULL, "c", &soon, "critical");
    wait_stored("c", "critical: dial tcp: address 127.0.0.1: missing port in address");
}

static void many_checks_run_at_once(void **state)
{
    (void)state;
    unsigned port;
    int fd = listen_on(&port);
    char target[64];
    char want[128];
    char id[16];
    (void)snprintf(target, sizeof target, "127.0.0.1:%u", port);
    (void)snprintf(want, sizeof want, "passing: TCP connect %s: Success", target);
    const struct reg_probe p = {.kind = REG_PROBE_TCP,
                                .target = slice_str(target),
                                .interval_ns = 100 * MS,
                                .timeout_ns = 5000 * MS};
    start();
    for (unsigned i = 0; i < 50; i++) { /* no more than the kernel keeps waiting for accept */
        (void)snprintf(id, sizeof id, "c%u", i);
        add_check(NULL, id, &p, "critical");
    }
    for (unsigned i = 0; i < 20; i++) {
        (void)snprintf(id, sizeof id, "c%u", i);
        wait_stored(id, want);
    }
    close(fd);
}

static void kinds_that_cannot_run_say_so(void **state)
{
    (void)state;
    w.options.settings.update_interval_ns = 0;
    start();
    const struct reg_probe p = {.kind = REG_PROBE_DOCKER, .interval_ns = 1 * MS};
    add_check(NULL, "s", &p, "critical");
    wait_stored("s", "critical: Checks of type \"docker\" are not supported by this agent");
}

/* A script that says `hello`. */
static void add_script(struct buf *args, enum reg_origin origin)
{
    struct reg_list_builder lb;
    reg_list_begin(&lb, args);
    reg_list_add(&lb, SLICE_LIT("/bin/echo"));
    reg_list_add(&lb, SLICE_LIT("hello"));
    const struct reg_probe p = {
        .kind = REG_PROBE_SCRIPT, .interval_ns = 1 * MS, .args = reg_list_end(&lb)};
    add_check_from(origin, NULL, "s", &p, "passing");
}

/* It came from a server that may, or from a time when this one might. */
static void scripts_do_not_run_unless_enabled(void **state)
{
    (void)state;
    struct buf args = BUF_INIT;
    w.options.settings.update_interval_ns = 0;
    w.options.settings.scripts_local = true; /* those of files only */
    start();
    add_script(&args, REG_ORIGIN_AGENT);
    wait_stored("s",
                "critical: Scripts are disabled on this agent; to enable, configure "
                "'enable_script_checks' or 'enable_local_script_checks' to true");
    add_script(&args, REG_ORIGIN_FILE); /* the same definition, from a file */
    wait_stored("s", "passing: hello\n");
    buf_fini(&args);
}

static void scripts_run_where_they_are_enabled(void **state)
{
    (void)state;
    struct buf args = BUF_INIT;
    w.options.settings.update_interval_ns = 0;
    w.options.settings.scripts_remote = true;
    start();
    add_script(&args, REG_ORIGIN_AGENT);
    wait_stored("s", "passing: hello\n");
    buf_fini(&args);
}

/* ---- checks that move ---- */

/* What server @name registers of itself. */
static void add_server(const char *name, const char *health)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check c = {.check_id = SLICE_LIT("serfHealth"),
                                .status = slice_str(health),
                                .origin = REG_ORIGIN_SYSTEM};
    const struct reg_register r = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = slice_str(name), .address = SLICE_LIT("127.0.0.1")},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
        .checks = &c,
        .n_checks = 1,
    };
    reg_command_register(&cmd, &r);
    assert_int_equal(apply(&cmd), 0);
}

/* The cluster-owned instance "w" with the check @check on @node; from another one it moves. */
static void own_instance(const char *node, const struct reg_check *check)
{
    struct buf cmd = BUF_INIT;
    const struct reg_register r = {
        .flags = REG_REG_SERVICE | REG_REG_MOVE | REG_REG_KEEP_STATUS,
        .node.name = slice_str(node),
        .service = {.id = SLICE_LIT("w"),
                    .name = SLICE_LIT("web"),
                    .address = SLICE_LIT("10.1.0.1"),
                    .port = 80,
                    .origin = REG_ORIGIN_CLUSTER},
        .checks = check,
        .n_checks = 1,
    };
    reg_command_register(&cmd, &r);
    assert_int_equal(apply(&cmd), 0);
    buf_fini(&cmd);
}

/* Its interval is an hour: in time for this test it runs only because it moved. */
static void a_check_that_moves_here_runs_soon(void **state)
{
    (void)state;
    struct reg_check c = {
        .check_id = SLICE_LIT("c"),
        .service_id = SLICE_LIT("w"),
        .status = SLICE_LIT("passing"),
        .output = SLICE_LIT("from there"),
        .origin = REG_ORIGIN_AGENT,
        .probe = {
            .kind = REG_PROBE_TCP, .target = SLICE_LIT("127.0.0.1"), .interval_ns = 3600000 * MS}};
    add_server("node1", "passing");
    add_server("node2", "passing");
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    assert_int_equal(ttl("mem", "passing", ""), 0); /* the thread has read its set */
    own_instance("node2", &c);
    struct buf move = BUF_INIT;
    reg_command_move(&move,
                     &(struct reg_move){SLICE_LIT("node2"), SLICE_LIT("node1"), c.service_id});
    assert_int_equal(apply(&move), 0);
    wait_stored("c", "critical: dial tcp: address 127.0.0.1: missing port in address");
}

static void a_ttl_check_that_moves_here_has_all_its_time(void **state)
{
    (void)state;
    struct reg_check c = {.check_id = SLICE_LIT("c"),
                          .service_id = SLICE_LIT("w"),
                          .status = SLICE_LIT("passing"),
                          .output = SLICE_LIT("from there"),
                          .origin = REG_ORIGIN_AGENT,
                          .probe = {.kind = REG_PROBE_TTL, .ttl_ns = 3600000 * MS}};
    add_server("node1", "passing");
    add_server("node2", "passing");
    start();
    own_instance("node2", &c);
    assert_int_equal(ttl("c", "passing", ""), E_NOTFOUND); /* not ours */
    own_instance("node1", &c);
    assert_string_equal(live("c"), "passing: from there");
    unsigned n = statuses();
    assert_int_equal(ttl("c", "passing", "from here"), 0);
    assert_int_equal(statuses(), n); /* a report without a change writes nothing */
    own_instance("node2", &c);
    assert_int_equal(ttl("c", "passing", ""), E_NOTFOUND);
    assert_string_equal(live("c"), "");
}

/* ---- checks of external nodes ---- */

enum { EXTERNAL = 40 };

/* Node @name, with EXTERNAL checks "x0", "x1" ... of @target. */
static void add_external(const char *name, const char *probe, const char *target)
{
    struct buf cmd = BUF_INIT;
    struct buf meta = BUF_INIT;
    struct reg_check checks[EXTERNAL];
    char ids[EXTERNAL][16];
    struct reg_list_builder lb;
    reg_list_begin(&lb, &meta);
    reg_list_add(&lb, SLICE_LIT("external-node"));
    reg_list_add(&lb, SLICE_LIT("true"));
    reg_list_add(&lb, SLICE_LIT("external-probe"));
    reg_list_add(&lb, slice_str(probe));
    for (int i = 0; i < EXTERNAL; i++) {
        (void)snprintf(ids[i], sizeof ids[i], "x%d", i);
        checks[i] = (struct reg_check){
            .check_id = slice_str(ids[i]),
            .status = SLICE_LIT("critical"),
            .origin = REG_ORIGIN_CATALOG,
            .probe = {.kind = REG_PROBE_TCP, .target = slice_str(target), .interval_ns = 5 * MS}};
    }
    const struct reg_register r = {
        .flags = REG_REG_NODE,
        .node = {.name = slice_str(name),
                 .address = SLICE_LIT("127.0.0.1"),
                 .meta = reg_list_end(&lb)},
        .checks = checks,
        .n_checks = EXTERNAL,
    };
    reg_command_register(&cmd, &r);
    assert_int_equal(apply(&cmd), 0);
    buf_fini(&meta);
}

/* How many checks of @node have @status. */
static unsigned count_status(const char *node, const char *status)
{
    struct reg_iter it;
    struct reg_check c;
    unsigned n = 0;
    reg_read_begin(w.reader);
    reg_node_checks(w.reader, &it, slice_str(node));
    while (reg_checks_next(&it, &c)) {
        n += slice_is(c.status, status);
    }
    reg_iter_end(&it);
    reg_read_end(w.reader);
    return n;
}

static void wait_status(const char *node, const char *status, unsigned least)
{
    pthread_mutex_lock(&w.lock);
    while (count_status(node, status) < least) {
        pthread_cond_wait(&w.applied, &w.lock);
    }
    pthread_mutex_unlock(&w.lock);
}

/* How many checks of node "ext" fall to node1 rather than to node2. */
static unsigned share(void)
{
    unsigned n = 0;
    for (int i = 0; i < EXTERNAL; i++) {
        char id[16];
        struct buf key = BUF_INIT;
        (void)snprintf(id, sizeof id, "x%d", i);
        buf_put_bytes(&key, SLICE_LIT("ext"));
        buf_put_bytes(&key, slice_str(id));
        n += reg_rendezvous(NODE, buf_slice(&key)) >
             reg_rendezvous(SLICE_LIT("node2"), buf_slice(&key));
        buf_fini(&key);
    }
    return n;
}

/* Takes connections, so that however many probes come none waits in the kernel's queue. */
static void *take_connections(void *arg)
{
    const int *fd = arg;
    int one;
    while ((one = accept(*fd, NULL, NULL)) >= 0) {
        close(one);
    }
    return NULL;
}

static void stop_taking(int fd, pthread_t thread)
{
    (void)shutdown(fd, SHUT_RDWR); /* connections are refused from here on */
    pthread_join(thread, NULL);
    close(fd);
}

static void servers_share_the_checks_of_external_nodes(void **state)
{
    (void)state;
    unsigned port;
    int fd = listen_on(&port);
    char target[64];
    pthread_t taker;
    assert_int_equal(pthread_create(&taker, NULL, take_connections, &fd), 0);
    (void)snprintf(target, sizeof target, "127.0.0.1:%u", port);
    w.options.settings.external = true;
    add_server("node1", "passing");
    add_server("node2", "passing");
    add_external("quiet", "false", target);
    add_external("ext", "true", target);
    start();
    unsigned ours = share();
    assert_in_range(ours, 1, EXTERNAL - 1);
    wait_status("ext", "passing", ours);
    assert_int_equal(count_status("ext", "passing"), ours); /* the rest is node2's */
    assert_string_equal(live("x0"), "");                    /* not of this node */
    add_server("node2", "critical");
    wait_status("ext", "passing", EXTERNAL);
    assert_int_equal(count_status("quiet", "passing"), 0);
    stop_taking(fd, taker);
    wait_status("ext", "critical", EXTERNAL);
}

static void what_somebody_else_wrote_of_an_external_check_is_seen_before_it_is_replaced(
    void **state)
{
    (void)state;
    unsigned port;
    int fd = listen_on(&port);
    char target[64];
    struct buf cmd = BUF_INIT;
    pthread_t taker;
    assert_int_equal(pthread_create(&taker, NULL, take_connections, &fd), 0);
    (void)snprintf(target, sizeof target, "127.0.0.1:%u", port);
    w.options.settings.external = true;
    add_server("node1", "passing");
    add_external("ext", "true", target);
    start();
    wait_status("ext", "passing", EXTERNAL);
    const struct reg_check_status c = {.node = SLICE_LIT("ext"),
                                       .check_id = SLICE_LIT("x7"),
                                       .status = SLICE_LIT("warning"),
                                       .output = SLICE_LIT("an operator")};
    reg_command_check_status(&cmd, &c);
    assert_int_equal(apply(&cmd), 0);
    wait_status("ext", "passing", EXTERNAL);
    stop_taking(fd, taker);
}

static void external_checks_are_left_alone_where_that_is_switched_off(void **state)
{
    (void)state;
    add_server("node1", "passing");
    add_external("ext", "true", "127.0.0.1");
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    assert_int_equal(ttl("mem", "passing", "fine"), 0);
    assert_int_equal(statuses(), 1);
}

/* ---- alias ---- */

static void an_alias_follows_another_service(void **state)
{
    (void)state;
    w.options.settings.update_interval_ns = 0;
    start();
    add_ttl("main", "m", 3600000 * MS, 0);
    assert_int_equal(ttl("m", "passing", ""), 0);
    const struct reg_probe p = {.kind = REG_PROBE_ALIAS, .target = SLICE_LIT("main")};
    add_check("side", "follow", &p, "critical");
    wait_stored("follow", "passing: All checks passing.");
    assert_int_equal(ttl("m", "warning", ""), 0);
    wait_stored("follow", "warning: Aliased check \"m\" failing: ");
    assert_int_equal(ttl("m", "critical", "broken"), 0);
    wait_stored("follow", "critical: Aliased check \"m\" failing: broken");
    assert_int_equal(ttl("m", "passing", ""), 0);
    wait_stored("follow", "passing: All checks passing.");
    assert_int_equal(ttl("follow", "passing", ""), E_INVAL);
    remove_service("main");
    wait_stored("follow", "critical: Service main could not be found on node ");
}

static void an_alias_of_another_node_follows_that_node(void **state)
{
    (void)state;
    w.options.settings.update_interval_ns = 0;
    start();
    const struct reg_probe p = {.kind = REG_PROBE_ALIAS, .alias_node = SLICE_LIT("other")};
    add_check("side", "follow", &p, "critical");
    wait_stored("follow", "passing: No checks found.");
    struct buf cmd = BUF_INIT;
    const struct reg_check c = {.node = SLICE_LIT("other"),
                                .check_id = SLICE_LIT("disk"),
                                .name = SLICE_LIT("Disk"),
                                .status = SLICE_LIT("warning"),
                                .output = SLICE_LIT("90 %")};
    const struct reg_register r = {
        .flags = REG_REG_NODE,
        .node = {.name = SLICE_LIT("other"), .address = SLICE_LIT("10.0.0.2")},
        .checks = &c,
        .n_checks = 1,
    };
    reg_command_register(&cmd, &r);
    assert_int_equal(apply(&cmd), 0);
    wait_stored("follow", "warning: Aliased check \"Disk\" failing: 90 %");
}

/* A service of the cluster and its check, on another server. */
static void add_elsewhere(const char *id, const char *address, const char *status)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check c = {.check_id = SLICE_LIT("far"),
                                .name = SLICE_LIT("Far"),
                                .status = slice_str(status),
                                .service_id = slice_str(id),
                                .origin = REG_ORIGIN_AGENT};
    const struct reg_register r = {.flags = REG_REG_SERVICE,
                                   .node.name = SLICE_LIT("node2"),
                                   .service = {.id = slice_str(id),
                                               .name = slice_str(id),
                                               .address = slice_str(address),
                                               .origin = REG_ORIGIN_CLUSTER},
                                   .checks = &c,
                                   .n_checks = 1};
    reg_command_register(&cmd, &r);
    assert_int_equal(apply(&cmd), 0);
}

static void an_alias_finds_its_service_on_another_server(void **state)
{
    (void)state;
    w.options.settings.update_interval_ns = 0;
    add_server("node1", "passing");
    add_server("node2", "passing");
    start();
    const struct reg_probe p = {.kind = REG_PROBE_ALIAS, .target = SLICE_LIT("main")};
    add_check("side", "follow", &p, "passing");
    wait_stored("follow", "critical: Service main could not be found on node ");
    add_elsewhere("main", "10.1.0.1", "passing");
    wait_stored("follow", "passing: All checks passing.");
    add_elsewhere("main", "10.1.0.1", "critical");
    wait_stored("follow", "critical: Aliased check \"Far\" failing: ");
}

/* ---- what scripts write ---- */

static void a_written_status_holds_until_the_next_result(void **state)
{
    (void)state;
    struct buf cmd = BUF_INIT;
    start();
    add_ttl("web", "beat", 3600000 * MS, 0);
    assert_int_equal(ttl("beat", "passing", "fine"), 0);
    const struct reg_check c = {.check_id = SLICE_LIT("beat"),
                                .status = SLICE_LIT("critical"),
                                .output = SLICE_LIT("by hand")};
    reg_command_register(&cmd,
                         &(struct reg_register){.node.name = NODE, .checks = &c, .n_checks = 1});
    assert_int_equal(apply(&cmd), 0);
    assert_string_equal(live("beat"), "critical: by hand"); /* the prober has seen it */
    assert_string_equal(stored("beat"), "critical: by hand");
    assert_int_equal(ttl("beat", "passing", "fine"), 0);
    assert_string_equal(stored("beat"), "passing: fine");
}

/* ---- reaping ---- */

static void a_service_critical_for_too_long_is_deregistered(void **state)
{
    (void)state;
    start();
    add_ttl("brief", "b", 5 * MS, 10 * MS);
    add_ttl("stays", "s", 3600000 * MS, 10 * MS);
    add_ttl(NULL, "node-check", 5 * MS, 10 * MS);
    assert_int_equal(ttl("s", "passing", ""), 0);
    wait_stored("b", "");
    assert_string_equal(stored("s"), "passing: ");
    assert_string_not_equal(stored("node-check"), "");
}

/* Changes the instance "brief", which cancels the deregistration that is applied next. */
static void register_brief_again(void)
{
    struct reg_proposal p = {.cmd = BUF_INIT};
    const struct reg_register r = {.flags = REG_REG_SERVICE,
                                   .node.name = NODE,
                                   .service = {.id = SLICE_LIT("brief"),
                                               .name = SLICE_LIT("brief"),
                                               .weight_passing = 2,
                                               .weight_warning = 1,
                                               .origin = REG_ORIGIN_AGENT}};
    reg_command_register(&p.cmd, &r);
    apply_one(&p);
    buf_fini(&p.cmd);
    w.before_deregistration = NULL;
}

static void a_canceled_deregistration_is_not_logged(void **state)
{
    (void)state;
    static const char line[] = "deregistering service: service=brief check=b\n";
    logged[0] = '\0';
    log_set_tap(on_line, LOG_LEVEL_INFO);
    w.before_deregistration = register_brief_again;
    start();
    add_ttl("brief", "b", 5 * MS, 10 * MS);
    wait_stored("b", ""); /* a later attempt succeeds */
    wait_logged(line);
    hc_stop(w.hc);
    w.hc = NULL;
    log_set_tap(NULL, LOG_LEVEL_ERROR);
    assert_null(w.before_deregistration);
    assert_null(strstr(strstr(logged, line) + 1, line));
}

/* ---- start and stop ---- */

static void a_restart_goes_on_from_the_store(void **state)
{
    (void)state;
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    assert_int_equal(ttl("mem", "passing", "one"), 0);
    hc_stop(w.hc);
    start();
    assert_string_equal(live("mem"), "passing: one");
    assert_int_equal(ttl("mem", "warning", "two"), 0);
    assert_string_equal(stored("mem"), "warning: two");
}

/* With the threshold off, the first failure would make it critical, and so would each later one. */
static void a_status_from_before_a_restart_is_held_by_its_threshold(void **state)
{
    (void)state;
    unsigned port;
    int fd = listen_on(&port);
    char target[64];
    char want[128];
    (void)snprintf(target, sizeof target, "127.0.0.1:%u", port);
    const struct reg_probe p = {.kind = REG_PROBE_TCP,
                                .target = slice_str(target),
                                .interval_ns = 5 * MS,
                                .failures_before_warning = 3,
                                .failures_before_critical = INT32_MAX};
    start();
    add_check("web", "up", &p, "critical");
    (void)snprintf(want, sizeof want, "passing: TCP connect %s: Success", target);
    wait_stored("up", want);
    hc_stop(w.hc);
    close(fd);
    start();
    (void)snprintf(want, sizeof want, "warning: dial tcp %s: connect: connection refused", target);
    wait_stored("up", want);
}

static void stopping_answers_what_waits(void **state)
{
    (void)state;
    start();
    add_ttl(NULL, "mem", 3600000 * MS, 0);
    pthread_mutex_lock(&w.lock);
    w.refusals = 1000000; /* the update waits for the log for ever */
    pthread_mutex_unlock(&w.lock);
    struct list got;
    list_init(&got);
    struct reg_probe_req req = {.op = REG_PROBE_REQ_TTL,
                                .check_id = SLICE_LIT("mem"),
                                .status = SLICE_LIT("passing"),
                                .reply = {.to = &w.replies, .done = nothing}};
    struct reg_prober *prober = hc_prober(w.hc);
    assert_int_equal(prober->submit(prober, &req), 0);
    hc_stop(w.hc);
    w.hc = NULL;
    (void)queue_wait(&w.replies, &got);
    assert_int_equal(req.code, E_CANCELED);
}

static int renew(const char *id)
{
    struct list got;
    list_init(&got);
    struct reg_probe_req req = {.op = REG_PROBE_REQ_RENEW,
                                .session = slice_str(id),
                                .reply = {.to = &w.replies, .done = nothing}};
    struct reg_prober *prober = hc_prober(w.hc);
    assert_int_equal(prober->submit(prober, &req), 0);
    (void)queue_wait(&w.replies, &got);
    return req.code;
}

static void only_the_leader_keeps_the_leases_of_sessions(void **state)
{
    (void)state;
    static const char id[] = "6f0bdf20-3c1b-4d2e-9a5e-0d1c2b3a4f5e";
    static const char other[] = "6f0bdf20-3c1b-4d2e-9a5e-0d1c2b3a4f5f";
    struct buf cmd = BUF_INIT;
    const struct reg_register node = {.flags = REG_REG_NODE,
                                      .node = {.name = NODE, .address = SLICE_LIT("10.0.0.1")}};
    reg_command_register(&cmd, &node);
    assert_int_equal(apply(&cmd), 0);
    const struct reg_session_op create = {.verb = REG_SESSION_CREATE,
                                          .session = {.id = slice_str(id),
                                                      .node = NODE,
                                                      .ttl = SLICE_LIT("24h"),
                                                      .ttl_ns = INT64_C(86400000000000)}};
    reg_command_session(&cmd, &create);
    assert_int_equal(apply(&cmd), 0);
    start();
    assert_int_equal(renew(id), E_NOTLEADER);
    hc_set_leading(w.hc, true);
    assert_int_equal(renew(id), 0);
    assert_int_equal(renew(other), E_NOTFOUND);
    hc_set_leading(w.hc, false);
    assert_int_equal(renew(id), E_NOTLEADER);
    hc_set_leading(w.hc, true);
    assert_int_equal(renew(id), 0);
}

#define T(name) cmocka_unit_test_setup_teardown(name, open_world, close_world)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_ttl_update_is_stored_when_it_returns),
        T(the_first_reason_is_stored_at_once),
        T(an_output_alone_stays_in_memory),
        T(an_output_alone_is_stored_after_the_update_interval),
        T(without_an_update_interval_outputs_are_stored_at_once),
        T(a_ttl_update_finds_a_check_registered_just_before),
        T(a_ttl_update_does_not_reach_the_check_of_another_service),
        T(a_conditional_ttl_update_changes_no_other_check),
        T(only_ttl_checks_take_updates),
        T(a_ttl_that_passes_makes_the_check_critical),
        T(a_failed_write_is_reported_and_tried_again),
        T(a_full_log_only_delays_an_update),
        T(a_probe_turns_the_stored_status),
        T(debug_lines_tell_a_checks_story_without_secrets),
        T(a_new_definition_replaces_the_old_one_and_keeps_the_status),
        T(many_checks_run_at_once),
        T(kinds_that_cannot_run_say_so),
        T(scripts_do_not_run_unless_enabled),
        T(scripts_run_where_they_are_enabled),
        T(a_check_that_moves_here_runs_soon),
        T(a_ttl_check_that_moves_here_has_all_its_time),
        T(servers_share_the_checks_of_external_nodes),
        T(what_somebody_else_wrote_of_an_external_check_is_seen_before_it_is_replaced),
        T(external_checks_are_left_alone_where_that_is_switched_off),
        T(an_alias_follows_another_service),
        T(an_alias_of_another_node_follows_that_node),
        T(an_alias_finds_its_service_on_another_server),
        T(a_written_status_holds_until_the_next_result),
        T(a_service_critical_for_too_long_is_deregistered),
        T(a_canceled_deregistration_is_not_logged),
        T(a_restart_goes_on_from_the_store),
        T(a_status_from_before_a_restart_is_held_by_its_threshold),
        T(stopping_answers_what_waits),
        T(only_the_leader_keeps_the_leases_of_sessions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
