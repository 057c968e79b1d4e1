/* agent/reconciler, agent/reconcile: what the catalog says of servers, against the real store. The log
 * and the cluster are fakes: a proposal is applied at once, the view is what the test says. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <pthread.h>
#include <time.h>

#include "agent/config/loader.h"
#include "agent/reconciler/own_entries.h"
#include "agent/reconciler/raft_id.h"
#include "agent/reconciler/reconcile.h"
#include "agent/reconciler/reconciler.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "registry/acl/acl_mode.h"
#include "registry/operator/autopilot.h"
#include "tests/support/store.h"

static const char *const ids[] = {"00000000-0000-0000-0000-00000000000a",
                                  "00000000-0000-0000-0000-00000000000b",
                                  "00000000-0000-0000-0000-00000000000c"};
static const char *const names[] = {"a", "b", "c"};
static const char *const addresses[] = {"10.0.0.1", "10.0.0.2", "10.0.0.3"};

static struct world {
    struct test_store store;
    struct config config;
    struct reg_proposer proposer;
    struct reg_cluster cluster;
    pthread_mutex_t lock; /* what follows; the reconciler may have a thread */
    struct reg_cluster_view view;
    unsigned proposals;
    uint64_t term; /* of the last proposal */
    int refuse; /* what proposals are answered, if not 0 */
    unsigned rejections; /* so many of the next proposals fail */
} w;

static int propose(struct reg_proposer *self, struct reg_proposal *p)
{
    (void)self;
    struct buf copy = BUF_INIT;
    pthread_mutex_lock(&w.lock);
    w.proposals++;
    w.term = p->term;
    p->status = w.rejections > 0 ? E_TOOBIG : w.refuse;
    w.rejections -= w.rejections > 0;
    if (p->status == 0) {
        buf_add_slice(&copy, buf_slice(&p->cmd));
        p->result = test_store_apply(&w.store, &copy, clock_wall_ns());
        buf_fini(&copy);
    }
    pthread_mutex_unlock(&w.lock);
    assert_true(queue_push_reply(p->reply.to, &p->reply.link));
    return 0;
}

static void view(struct reg_cluster *self, struct reg_cluster_view *out)
{
    (void)self;
    pthread_mutex_lock(&w.lock);
    *out = w.view;
    pthread_mutex_unlock(&w.lock);
}

/* Three servers that are alive; we are @self, @leader leads (-1: nobody). */
static void set_view(int self, int leader)
{
    w.view = (struct reg_cluster_view){.n = 3};
    for (int i = 0; i < 3; i++) {
        struct reg_server *s = &w.view.servers[i];
        *s = (struct reg_server){
            .raft_id = raft_id_of(slice_str(ids[i])),
            .status = REG_SERVER_ALIVE,
            .self = i == self,
            .leader = i == leader,
            .configured = true,
            .voter = true,
        };
        (void)snprintf(s->name, sizeof s->name, "%s", names[i]);
        w.view.leader_id = s->leader ? s->raft_id : w.view.leader_id;
    }
}

/* The configuration of server @i. */
static void load(struct config *c, int i, const char *hcl)
{
    struct errmsg e = {""};
    config_init(c, true);
    int rc = config_set_text(c, "node_name", names[i], "-node", &e);
    rc = rc == 0 ? config_load_hcl(c, slice_str(hcl), "f.hcl", &e) : rc;
    rc = rc == 0 ? config_finish(c, &e) : rc;
    if (rc != 0) {
        fail_msg("%s", e.text);
    }
}

static struct reconciler *reconciler(int i, const struct config *c)
{
    struct reconciler *k = NULL;
    struct errmsg e = {""};
    const struct reconciler_options o = {
        .config = c,
        .node_id = ids[i],
        .address = addresses[i],
        .store = w.store.reg,
        .proposer = &w.proposer,
        .cluster = &w.cluster,
    };
    if (reconciler_new(&k, &o, &e) != 0) {
        fail_msg("%s", e.text);
    }
    return k;
}

static void pass(struct reconciler *k)
{
    struct errmsg e = {""};
    if (reconciler_run(k, &e) != 0) {
        fail_msg("%s", e.text);
    }
}

/* How many proposals a pass takes. */
static unsigned cost(struct reconciler *k)
{
    unsigned before = w.proposals;
    pass(k);
    return w.proposals - before;
}

static int open_world(void **state)
{
    (void)state;
    log_set_level(LOG_LEVEL_ERROR);
    memset(&w, 0, sizeof w);
    w.proposer.propose = propose;
    w.cluster.view = view;
    (void)pthread_mutex_init(&w.lock, NULL);
    test_store_open(&w.store);
    set_view(0, 0);
    load(&w.config, 0, "");
    return 0;
}

static int close_world(void **state)
{
    (void)state;
    config_fini(&w.config);
    test_store_close(&w.store);
    (void)pthread_mutex_destroy(&w.lock);
    return 0;
}

/* Servers b and c write their own entries, as their reconcilers do. */
static void others_register(void)
{
    for (int i = 1; i < 3; i++) {
        struct config c;
        struct reg_cluster_view was = w.view;
        load(&c, i, "");
        set_view(i, 0);
        struct reconciler *k = reconciler(i, &c);
        pass(k);
        reconciler_stop(k);
        config_fini(&c);
        w.view = was;
    }
}

/* "" when there is no such check. */
static const char *health(const char *node)
{
    static char text[32];
    struct reg_check c;
    text[0] = '\0';
    reg_reader_sync(w.store.rd);
    reg_read_begin(w.store.rd);
    if (reg_check_find(w.store.rd, slice_str(node), SLICE_LIT("serfHealth"), &c)) {
        (void)snprintf(text, sizeof text, "%.*s", (int)c.status.len, c.status.p);
    }
    reg_read_end(w.store.rd);
    return text;
}

static const char *id_of(const char *node)
{
    static char text[40];
    struct reg_node n;
    text[0] = '\0';
    reg_read_begin(w.store.rd);
    if (reg_node_find(w.store.rd, slice_str(node), &n)) {
        (void)snprintf(text, sizeof text, "%.*s", (int)n.id.len, n.id.p);
    }
    reg_read_end(w.store.rd);
    return text;
}

static bool has_service(const char *node, const char *id)
{
    struct reg_service s;
    reg_read_begin(w.store.rd);
    bool found = reg_service_find(w.store.rd, slice_str(node), slice_str(id), &s);
    reg_read_end(w.store.rd);
    return found;
}

/* ---- own entries ---- */

static void own_entries_are_written_once(void **state)
{
    (void)state;
    struct reconciler *k = reconciler(0, &w.config);
    assert_int_equal(cost(k), 1);
    assert_string_equal(health("a"), "passing");
    assert_true(has_service("a", "consul"));
    assert_int_equal(cost(k), 0);
    reconciler_stop(k);
    k = reconciler(0, &w.config);
    assert_int_equal(cost(k), 0); /* nor after a restart */
    reconciler_stop(k);
}

static void without_a_leader_nothing_is_proposed(void **state)
{
    (void)state;
    struct errmsg e;
    set_view(0, -1);
    struct reconciler *k = reconciler(0, &w.config);
    assert_int_equal(reconciler_run(k, &e), E_NOTLEADER);
    assert_int_equal(w.proposals, 0);
    set_view(0, 1);
    assert_int_equal(cost(k), 1);
    reconciler_stop(k);
}

static void what_vanishes_is_written_again(void **state)
{
    (void)state;
    struct config c;
    load(&c, 0, "service { name = \"web\" }");
    struct reconciler *k = reconciler(0, &c);
    pass(k);
    assert_true(has_service("a", "web"));
    (void)test_deregister(&w.store, "a", "consul", "");
    pass(k);
    assert_true(has_service("a", "consul"));
    (void)test_deregister(&w.store, "a", "", "serfHealth");
    pass(k);
    assert_string_equal(health("a"), "passing");
    (void)test_deregister(&w.store, "a", "", "");
    pass(k);
    assert_true(has_service("a", "consul"));
    assert_true(has_service("a", "web")); /* the node was new */
    assert_int_equal(cost(k), 0);
    reconciler_stop(k);
    config_fini(&c);
}

static void one_definition_that_somebody_deregistered_stays_away_until_a_reload(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e;
    load(&c, 0, "service { name = \"web\" }");
    struct reconciler *k = reconciler(0, &c);
    pass(k);
    (void)test_deregister(&w.store, "a", "web", "");
    assert_int_equal(cost(k), 0);
    assert_int_equal(reconciler_reload(k, &c, &e), 0);
    assert_true(has_service("a", "web"));
    reconciler_stop(k);
    config_fini(&c);
}

static void a_reload_that_failed_is_made_up_for(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e;
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    load(&c, 0, "service { name = \"web\" }\nnode_meta { rack = \"7\" }");
    w.refuse = E_TIMEOUT;
    assert_int_equal(reconciler_reload(k, &c, &e), E_TIMEOUT);
    w.refuse = 0;
    pass(k);
    assert_true(has_service("a", "web"));
    reconciler_stop(k);
    config_fini(&c);
}

/* ---- the others ---- */

static void the_leader_keeps_the_health_of_all_servers(void **state)
{
    (void)state;
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    others_register();
    assert_int_equal(cost(k), 0);
    w.view.servers[1].status = REG_SERVER_FAILED;
    assert_int_equal(cost(k), 1);
    assert_string_equal(health("b"), "critical");
    assert_string_equal(health("c"), "passing");
    assert_int_equal(cost(k), 0);
    w.view.servers[1].status = REG_SERVER_ALIVE;
    pass(k);
    assert_string_equal(health("b"), "passing");
    w.view.servers[2].status = REG_SERVER_LEAVING;
    assert_int_equal(cost(k), 0); /* still there */
    w.view.servers[2].status = REG_SERVER_LEFT;
    pass(k);
    assert_string_equal(health("c"), "");
    assert_false(has_service("c", "consul"));
    assert_int_equal(cost(k), 0);
    reconciler_stop(k);
}

static void a_rejected_command_stops_neither_other_tasks_nor_other_servers(void **state)
{
    (void)state;
    struct config c;
    load(&c, 0, "autopilot { min_quorum = 3 }");
    set_view(0, 1);
    struct reconciler *k = reconciler(0, &c);
    pass(k);
    others_register();
    set_view(0, 0);
    w.view.servers[1].status = w.view.servers[2].status = REG_SERVER_FAILED;
    w.rejections = 2; /* the Autopilot settings, and the health of b */
    pass(k);
    assert_string_equal(health("b"), "passing");
    assert_string_equal(health("c"), "critical");
    assert_int_equal(cost(k), 2);
    assert_string_equal(health("b"), "critical");
    reconciler_stop(k);
    config_fini(&c);
}

static void leader_decisions_carry_the_term_and_own_entries_do_not(void **state)
{
    (void)state;
    struct reconciler *k = reconciler(0, &w.config);
    w.view.term = 7;
    pass(k);
    assert_true(w.proposals > 0);
    assert_int_equal(w.term, 0);
    others_register();
    w.view.servers[1].status = REG_SERVER_FAILED;
    assert_int_equal(cost(k), 1);
    assert_int_equal(w.term, 7);
    w.view.term = 9;
    w.view.servers[1].status = REG_SERVER_LEFT;
    assert_int_equal(cost(k), 1);
    assert_int_equal(w.term, 9);
    reconciler_stop(k);
}

/* Service @id at server "a", with a check that passes, as a client registers it there. */
static void client_registers(const char *id)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check check = {.check_id = slice_str(id),
                                    .service_id = slice_str(id),
                                    .status = SLICE_LIT("passing"),
                                    .origin = REG_ORIGIN_AGENT};
    reg_command_register(
        &cmd,
        &(struct reg_register){
            .flags = REG_REG_SERVICE,
            .node.name = SLICE_LIT("a"),
            .service = {.id = slice_str(id), .name = SLICE_LIT("web"), .origin = REG_ORIGIN_AGENT},
            .checks = &check,
            .n_checks = 1,
        });
    assert_int_equal(test_store_apply(&w.store, &cmd, 1).status, 0);
    buf_fini(&cmd);
}

static bool never_filled(struct reg_read_barrier *self)
{
    (void)self;
    return false;
}

/* The reconciler of a server that starts, with what its store has at that moment. */
static struct reconciler *reconciler_after_start(struct reg_read_barrier *read_barrier)
{
    struct reconciler *k = NULL;
    struct errmsg e = {""};
    struct reconciler_options o = {
        .config = &w.config,
        .node_id = ids[0],
        .address = "10.0.0.1",
        .store = w.store.reg,
        .proposer = &w.proposer,
        .cluster = &w.cluster,
        .read_barrier = read_barrier,
    };
    assert_int_equal(registrations_note(&o.registrations, w.store.reg, ids[0], w.store.dir), 0);
    assert_int_equal(reconciler_new(&k, &o, &e), 0);
    return k;
}

static void what_clients_registered_comes_back_with_the_node(void **state)
{
    (void)state;
    struct reg_read_barrier behind = {.filled = never_filled};
    struct reg_check c;
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    reconciler_stop(k);
    client_registers("w1");
    client_registers("w2");
    k = reconciler_after_start(&behind);
    assert_int_equal(cost(k), 0); /* as it was: but the store may be old */
    (void)test_deregister(&w.store, "a", "", "");
    pass(k);
    assert_true(has_service("a", "w1") && has_service("a", "w2"));
    reg_read_begin(w.store.rd);
    assert_true(reg_check_find(w.store.rd, SLICE_LIT("a"), SLICE_LIT("w1"), &c));
    assert_true(slice_is(c.status, "critical")); /* until somebody reports */
    reg_read_end(w.store.rd);
    reconciler_stop(k);

    k = reconciler_after_start(NULL);
    (void)test_deregister(&w.store, "a", "w1", "");
    assert_int_equal(cost(k), 0); /* the same node: who took it out wanted it gone */
    assert_false(has_service("a", "w1"));
    reconciler_stop(k);
}

/* A cluster-owned instance on @node with a passing check. */
static void own_instance(const char *node, const char *id)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check check = {.check_id = slice_str(id),
                                    .service_id = slice_str(id),
                                    .status = SLICE_LIT("passing"),
                                    .origin = REG_ORIGIN_AGENT};
    const struct reg_register c = {
        .flags = REG_REG_SERVICE | REG_REG_MOVE,
        .node.name = slice_str(node),
        .service = {.id = slice_str(id),
                    .name = SLICE_LIT("web"),
                    .address = SLICE_LIT("10.1.0.1"),
                    .port = 80,
                    .origin = REG_ORIGIN_CLUSTER},
        .checks = &check,
        .n_checks = 1,
    };
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&w.store, &cmd, 1).status, 0);
    buf_fini(&cmd);
}

static unsigned plan_after(uint64_t led_ms, struct reconcile_step *steps, unsigned max)
{
    const struct reconcile_times times = {.led_ms = led_ms};
    return reconcile_plan(w.store.rd, &w.view, times, steps, max);
}

static void instances_move_before_their_host_is_critical(void **state)
{
    (void)state;
    struct reconcile_step steps[4];
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    others_register();
    own_instance("b", "w1");
    own_instance("b", "w2");
    assert_int_equal(cost(k), 0); /* b is alive */
    w.view.servers[1].status = REG_SERVER_FAILED;
    assert_int_equal(plan_after(0, steps, 4), 2);
    assert_int_equal(steps[0].act, RECONCILE_REHOME);
    assert_int_equal(steps[1].act, RECONCILE_CRITICAL);
    assert_int_equal(cost(k), 2);
    assert_string_equal(health("b"), "critical");
    for (int i = 1; i < 3; i++) {
        const char *id = i == 1 ? "w1" : "w2";
        assert_false(has_service("b", id));
        assert_true(has_service("a", id) != has_service("c", id));
    }
    own_instance("b", "late"); /* b took a call before it knew, or is cut off one way */
    pass(k);
    assert_false(has_service("b", "late"));
    w.view.servers[1].status = REG_SERVER_ALIVE;
    pass(k);
    assert_string_equal(health("b"), "passing");
    assert_false(has_service("b", "w1")); /* where they are now is as good */
    own_instance("b", "last");
    w.view.servers[1].status = REG_SERVER_LEFT;
    pass(k);
    assert_string_equal(health("b"), "");
    assert_true(has_service("a", "last") != has_service("c", "last"));
    reconciler_stop(k);
}

static void what_nobody_can_take_is_not_tried_all_the_time(void **state)
{
    (void)state;
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    others_register();
    (void)test_service(&w.store, "a", "w1", "web", "", 80, NULL, NULL); /* have the id */
    (void)test_service(&w.store, "c", "w1", "web", "", 80, NULL, NULL);
    own_instance("b", "w1");
    w.view.servers[1].status = REG_SERVER_FAILED;
    assert_int_equal(cost(k), 2);
    assert_true(has_service("b", "w1"));
    assert_int_equal(cost(k), 0);
    w.view.servers[1].status = REG_SERVER_ALIVE;
    pass(k);
    own_instance("c", "w2");
    w.view.servers[2].status = REG_SERVER_FAILED; /* another one is not kept waiting */
    assert_int_equal(cost(k), 2);
    assert_false(has_service("c", "w2"));
    reconciler_stop(k);
}

static void an_instance_that_registers_again_does_not_wait_for_the_leader(void **state)
{
    (void)state;
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    others_register();
    own_instance("b", "w1");
    (void)test_deregister(&w.store, "c", "", "");
    w.view.servers[1].status = REG_SERVER_FAILED;
    w.view.servers[2].status = REG_SERVER_FAILED;
    own_instance("a", "w1"); /* the one that is left moves it to itself */
    pass(k);
    assert_true(has_service("a", "w1"));
    assert_string_equal(health("b"), "critical");
    reconciler_stop(k);
}

static void a_follower_leaves_the_health_of_others_alone(void **state)
{
    (void)state;
    set_view(0, 1);
    others_register();
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    w.view.servers[1].status = REG_SERVER_FAILED;
    w.view.servers[2].status = REG_SERVER_LEFT;
    assert_int_equal(cost(k), 0);
    reconciler_stop(k);
}

static void a_server_does_not_contradict_the_leader_about_itself(void **state)
{
    (void)state;
    struct buf cmd = BUF_INIT;
    const struct reconcile_step failed = {.act = RECONCILE_CRITICAL, .node = "a"};
    set_view(0, 1);
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    reconcile_command(&cmd, &failed);
    (void)test_store_apply(&w.store, &cmd, 1);
    buf_fini(&cmd);
    assert_int_equal(cost(k), 0);
    assert_string_equal(health("a"), "critical");
    (void)test_deregister(&w.store, "a", "consul", "");
    pass(k); /* writes its entries, and keeps the status */
    assert_string_equal(health("a"), "critical");
    set_view(0, 0);
    pass(k); /* a leader is alive */
    assert_string_equal(health("a"), "passing");
    reconciler_stop(k);
}

static void short_outage_keeps_sessions_that_are_linked_to_the_server(void **state)
{
    (void)state;
    struct reconcile_step steps[4];
    struct buf cmd = BUF_INIT;
    struct buf checks = BUF_INIT;
    struct reg_list_builder list;
    others_register();
    w.view.servers[1].status = REG_SERVER_FAILED;
    w.view.servers[1].last_contact_ms = RECONCILE_SESSION_GRACE_MS - 1;
    assert_int_equal(plan_after(0, steps, 4), 1); /* it has no sessions */

    reg_list_begin(&list, &checks);
    reg_list_add(&list, SLICE_LIT("serfHealth"));
    const struct reg_session session = {.id = SLICE_LIT("11111111-1111-1111-1111-111111111111"),
                                        .node = SLICE_LIT("b"),
                                        .node_checks = reg_list_end(&list)};
    reg_command_session(&cmd, &(struct reg_session_op){REG_SESSION_CREATE, session});
    assert_int_equal(test_store_apply(&w.store, &cmd, 1).status, 0);
    assert_int_equal(plan_after(0, steps, 4), 0);

    w.view.servers[1].last_contact_ms = RECONCILE_SESSION_GRACE_MS;
    assert_int_equal(plan_after(0, steps, 4), 1);
    assert_int_equal(steps[0].act, RECONCILE_CRITICAL);

    struct reconcile_times times = {.led_ms = 29999, .failure_timeout_ms = 30000};
    assert_int_equal(reconcile_plan(w.store.rd, &w.view, times, steps, 4), 0);
    w.view.servers[1].last_contact_ms = times.failure_timeout_ms;
    assert_int_equal(reconcile_plan(w.store.rd, &w.view, times, steps, 4), 1);
    w.view.servers[1].last_contact_ms = 0; /* this leader has never heard it */
    assert_int_equal(reconcile_plan(w.store.rd, &w.view, times, steps, 4), 0);
    times.led_ms++;
    assert_int_equal(reconcile_plan(w.store.rd, &w.view, times, steps, 4), 1);
    buf_fini(&checks);
    buf_fini(&cmd);
}

static void servers_that_nobody_knows_are_given_time(void **state)
{
    (void)state;
    struct reconcile_step steps[4];
    others_register();
    w.view.servers[1].name[0] = '\0'; /* never heard since we lead */
    w.view.n = 2;                     /* c is in no list */
    static const struct {
        uint64_t led_ms;
        unsigned n;
    } rows[] = {
        {0, 0},
        {RECONCILE_UNHEARD_MS - 1, 0},
        {RECONCILE_UNHEARD_MS, 2},
        {RECONCILE_UNKNOWN_MS - 1, 2},
        {RECONCILE_UNKNOWN_MS, 2},
    };
    enum { ROWS = sizeof rows / sizeof rows[0] };
    for (size_t i = 0; i < 2 * (size_t)ROWS; i++) {
        w.view.servers[1].status = i < ROWS ? REG_SERVER_NONE : REG_SERVER_FAILED;
        unsigned n = plan_after(rows[i % ROWS].led_ms, steps, 4);
        if (n != rows[i % ROWS].n) {
            fail_msg("after %d ms: %u steps", (int)rows[i % ROWS].led_ms, n);
        }
    }
    assert_int_equal(steps[0].act, RECONCILE_CRITICAL);
    assert_string_equal(steps[0].node, "b");
    assert_int_equal(steps[1].act, RECONCILE_REMOVE);
    assert_string_equal(steps[1].node, "c");
    assert_int_equal(plan_after(RECONCILE_UNKNOWN_MS, steps, 1), 1);
}

/* As after the loss of all servers: the archive has their names, but with ids that are no more. */
static void new_servers_take_over_the_nodes_of_lost_ones(void **state)
{
    (void)state;
    static const char *const lost[] = {"10000000-0000-0000-0000-00000000000a",
                                       "10000000-0000-0000-0000-00000000000b"};
    struct errmsg e;
    for (int i = 0; i < 2; i++) {
        struct config c;
        const struct own_server own = {&c, lost[i], "10.0.0.1"};
        load(&c, i, "");
        assert_int_equal(own_entries_write(&own, w.store.reg, &w.proposer, &e), 0);
        config_fini(&c);
        (void)test_service(&w.store, names[i], "web", "web", "", 80, NULL, NULL);
    }
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    assert_string_equal(health("b"), "critical");
    others_register();
    pass(k);
    for (int i = 0; i < 2; i++) {
        assert_string_equal(id_of(names[i]), ids[i]);
        assert_string_equal(health(names[i]), "passing");
        assert_true(has_service(names[i], "web"));
    }
    assert_int_equal(cost(k), 0);
    reconciler_stop(k);
}

static void what_others_registered_as_consul_is_theirs(void **state)
{
    (void)state;
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    (void)test_service(&w.store, "x", "consul", "consul", "10.9.9.9", 8300, NULL, "critical");
    struct reconcile_step steps[4];
    assert_int_equal(plan_after(RECONCILE_UNKNOWN_MS, steps, 4), 0);
    reconciler_stop(k);
}

static void a_node_that_was_renamed_is_left_to_its_server(void **state)
{
    (void)state;
    struct reconcile_step steps[4];
    others_register();
    (void)snprintf(w.view.servers[1].name, sizeof w.view.servers[1].name, "b2");
    w.view.servers[1].status = REG_SERVER_FAILED;
    assert_int_equal(plan_after(RECONCILE_UNKNOWN_MS, steps, 4), 0);
}

/* ---- autopilot ---- */

static uint64_t stored_quorum(uint64_t *modify_index)
{
    struct reg_autopilot a;
    reg_read_begin(w.store.rd);
    reg_autopilot_get(w.store.rd, &a);
    reg_read_end(w.store.rd);
    *modify_index = a.modify_index;
    return a.min_quorum;
}

static void the_leader_stores_autopilots_first_values_and_no_others(void **state)
{
    (void)state;
    uint64_t index;
    struct config c;
    load(&c, 0, "autopilot { min_quorum = 3 }");
    set_view(0, 1);
    struct reconciler *k = reconciler(0, &c);
    pass(k);
    assert_int_equal(stored_quorum(&index), 0); /* we do not lead */
    set_view(0, 0);
    pass(k);
    assert_int_equal(stored_quorum(&index), 3);
    reconciler_stop(k);
    config_fini(&c);
    uint64_t first = index;
    load(&c, 0, "autopilot { min_quorum = 5 }");
    k = reconciler(0, &c);
    pass(k);
    assert_int_equal(stored_quorum(&index), 3); /* somebody stored some before */
    assert_int_equal(index, first);
    reconciler_stop(k);
    config_fini(&c);
    assert_true(first > 1);
}

/* ---- the thread ---- */

static void the_thread_does_the_same(void **state)
{
    (void)state;
    struct errmsg e;
    const struct timespec moment = {.tv_nsec = 10000000};
    set_view(0, -1);
    struct reconciler *k = reconciler(0, &w.config);
    assert_int_equal(reconciler_start(k, &e), 0);
    pthread_mutex_lock(&w.lock);
    set_view(0, 0);
    pthread_mutex_unlock(&w.lock);
    while (strcmp(health("a"), "passing") != 0) {
        (void)nanosleep(&moment,
                        NULL); /* until it has come; the run's limit ends a test that fails */
    }
    reconciler_stop(k);
    assert_int_equal(w.proposals, 1);
}

static struct acl_agreed agreed(void)
{
    struct acl_agreed a;
    reg_reader_sync(w.store.rd);
    reg_read_begin(w.store.rd);
    acl_agreed(w.store.rd, &a);
    reg_read_end(w.store.rd);
    return a;
}

static void the_leader_stores_what_its_cluster_agrees_on_about_acls(void **state)
{
    (void)state;
    struct config c;
    load(&c, 0, "acl { enabled = true default_policy = \"deny\" }");
    struct reconciler *k = reconciler(0, &c);
    pass(k);
    assert_true(agreed().told && !agreed().allow);
    assert_false(agreed().on); /* others are still to be switched on */
    for (unsigned i = 0; i < w.view.n; i++) {
        w.view.servers[i].has_acls = true;
    }
    pass(k);
    assert_true(agreed().on);
    assert_int_equal(cost(k), 0);
    reconciler_stop(k);
    config_fini(&c);
    /* A leader that has no policy of its own leaves the one that there is. */
    load(&c, 0, "acl { enabled = true }");
    k = reconciler(0, &c);
    assert_int_equal(cost(k), 0);
    assert_false(agreed().allow);
    reconciler_stop(k);
    config_fini(&c);
}

static void a_leader_that_is_silent_about_acls_stores_what_the_others_have(void **state)
{
    (void)state;
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    assert_false(agreed().told || agreed().on);
    w.view.servers[1].has_acls = w.view.servers[2].has_acls = true;
    w.view.servers[2].denies = true;
    pass(k);
    assert_true(agreed().told && !agreed().allow && !agreed().on);
    w.view.servers[2].denies = false;
    assert_int_equal(cost(k), 0); /* it is for those with a policy of their own to change it */
    reconciler_stop(k);
}

#define T(name) cmocka_unit_test_setup_teardown(name, open_world, close_world)

static void a_returned_server_is_passing_before_it_can_receive_instances(void **state)
{
    (void)state;
    struct reconciler *k = reconciler(0, &w.config);
    pass(k);
    others_register();
    w.view.servers[2].status = REG_SERVER_FAILED;
    pass(k);
    assert_string_equal(health("c"), "critical");
    w.view.servers[1].status = REG_SERVER_FAILED;
    w.view.servers[2].status = REG_SERVER_ALIVE;
    struct reconcile_step steps[4];
    assert_int_equal(plan_after(0, steps, 4), 2);
    assert_string_equal(steps[0].node, "c");
    assert_int_equal(steps[0].act, RECONCILE_PASSING);
    assert_string_equal(steps[1].node, "b");
    reconciler_stop(k);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(own_entries_are_written_once),
        T(without_a_leader_nothing_is_proposed),
        T(what_vanishes_is_written_again),
        T(one_definition_that_somebody_deregistered_stays_away_until_a_reload),
        T(a_reload_that_failed_is_made_up_for),
        T(the_leader_keeps_the_health_of_all_servers),
        T(a_rejected_command_stops_neither_other_tasks_nor_other_servers),
        T(leader_decisions_carry_the_term_and_own_entries_do_not),
        T(what_clients_registered_comes_back_with_the_node),
        T(instances_move_before_their_host_is_critical),
        T(a_returned_server_is_passing_before_it_can_receive_instances),
        T(what_nobody_can_take_is_not_tried_all_the_time),
        T(an_instance_that_registers_again_does_not_wait_for_the_leader),
        T(a_follower_leaves_the_health_of_others_alone),
        T(a_server_does_not_contradict_the_leader_about_itself),
        T(short_outage_keeps_sessions_that_are_linked_to_the_server),
        T(servers_that_nobody_knows_are_given_time),
        T(new_servers_take_over_the_nodes_of_lost_ones),
        T(what_others_registered_as_consul_is_theirs),
        T(a_node_that_was_renamed_is_left_to_its_server),
        T(the_leader_stores_autopilots_first_values_and_no_others),
        T(the_leader_stores_what_its_cluster_agrees_on_about_acls),
        T(a_leader_that_is_silent_about_acls_stores_what_the_others_have),
        T(the_thread_does_the_same),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
