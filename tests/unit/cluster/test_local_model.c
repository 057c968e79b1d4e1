/* A model test of state synchronization. Each seed gives a random history of two hosts, with
 * partitions, lost and late commands, disk errors, crashes, reboots, clones, restores, recoveries
 * that lose writes, shared addresses, undos and other changes from the catalog's side. After the
 * faults end, each agent and the catalog must agree, and must show the last acknowledged change of
 * each service and status.
 *
 *     test_local_model [FIRST COUNT]     TRACE=1 prints the events */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/log/log.h"
#include "registry/machine/commands.h"
#include "tests/unit/cluster/local_model.h"

static uint64_t first_seed = 1;
static uint64_t seed_count = 40;

/* ---- the applications ---- */

static void propose(struct model *m, struct request request)
{
    struct request *kept = malloc(sizeof *kept);
    memcpy(kept, &request, sizeof request);
    kept->event = event;
    kept->proposal.reply = (struct reg_reply){.to = &m->host.replies, .done = on_reply};
    local_node_propose(m->host.node, &kept->proposal, catalog.now_ms);
}

static void begin_definition(struct model *m, int i, bool keeps_status)
{
    if (m->port[i].revocable) {
        expect(&m->port[i], ANY);
    }
    if (!keeps_status) {
        expect(&m->status[i], ANY);
    }
}

static void register_service(struct model *m)
{
    const int i = (int)pick(SERVICES);
    struct request request = {.expectation = &m->port[i], .value = 1 + (int)pick(3)};
    request.proposal.token = slice_str(pick(8) == 0 ? "bad" : "good");
    trace(request.proposal.token.p, i, request.value);
    begin_definition(m, i, m->port[i].value > 0);
    host_encode_service(&m->host, &request.proposal.cmd, service_ids[i], request.value,
                        extra_ids[pick(3)]);
    propose(m, request);
}

static void deregister_service(struct model *m)
{
    const int i = (int)pick(SERVICES);
    struct request request = {.expectation = &m->port[i], .value = 0};
    trace("deregister", i, 0);
    begin_definition(m, i, false);
    reg_command_deregister(&request.proposal.cmd,
                           &(struct reg_deregister){.node = slice_str(m->host.name),
                                                    .service_id = slice_str(service_ids[i])});
    propose(m, request);
}

static void change_extra_check(struct model *m)
{
    struct request request = {.expectation = NULL};
    const struct slice node = slice_str(m->host.name);
    const struct reg_check check =
        host_ttl_check(extra_ids[pick(2)], pick(2) == 0 ? NULL : service_ids[pick(SERVICES)]);
    if (pick(2) == 0) {
        reg_command_deregister(&request.proposal.cmd,
                               &(struct reg_deregister){.node = node, .check_id = check.check_id});
    } else {
        reg_command_register(
            &request.proposal.cmd,
            &(struct reg_register){.node.name = node, .checks = &check, .n_checks = 1});
    }
    propose(m, request);
}

static void report_status(struct model *m)
{
    const int i = (int)pick(SERVICES);
    const int status = (int)pick(3);
    if ((int)host_status(&m->host, &m->host.cache, service_ids[i]) == status) {
        return; /* the probe thread reports only changes */
    }
    /* The status of an instance that may be removed and created again is not determined. */
    const bool determined = m->status[i].value != ANY;
    struct request request = {.expectation = &m->status[i], .value = determined ? status : ANY};
    trace("status", i, status);
    reg_command_check_status(&request.proposal.cmd,
                             &(struct reg_check_status){.node = slice_str(m->host.name),
                                                        .check_id = slice_str(service_ids[i]),
                                                        .status = slice_str(statuses[status])});
    propose(m, request);
}

/* ---- the network ---- */

/* Applies the late commands that are due at @until_ms, earliest first. */
static void apply_late_commands(uint64_t until_ms)
{
    while (late.len > 0) {
        size_t first = 0;
        for (size_t i = 1; i < late.len; i++) {
            first = late.items[i].due_ms < late.items[first].due_ms ? i : first;
        }
        if (late.items[first].due_ms > until_ms) {
            return;
        }
        (void)catalog_apply(&catalog, &late.items[first].command);
        late.items[first] = late.items[--late.len];
    }
}

/* Loses or delays each command of a call that the server has not applied yet. */
static void scatter_call(struct model *m)
{
    struct host *host = &m->host;
    for (struct rd body = rd_of(buf_slice(&host->call)); !host->executed && rd_left(&body) > 0;) {
        struct agent_command command;
        struct late_command delayed = {.due_ms = catalog.now_ms + pick(HOLD_MS)};
        assert_int_equal(agent_command_decode(&body, &command), 0);
        if (catalog_vet(host, &command, &delayed.command).rejection == 0 &&
            delayed.command.len > 0 && pick(4) != 0) {
            assert_true(vector_push(&late, &delayed));
        } else {
            buf_fini(&delayed.command);
        }
    }
}

static void partition(struct model *m)
{
    scatter_call(m);
    host_disconnect(&m->host);
}

static void lose_leader(struct model *m)
{
    scatter_call(m);
    host_end_call(&m->host, E_UNKNOWN);
    local_node_set_leader(m->host.node, pick(2) == 0);
}

static void reconnect(struct model *m)
{
    host_connect(&m->host);
    local_node_set_leader(m->host.node, true);
    if (pick(4) != 0) {
        catalog_add_node(&m->host);
    }
    host_update(&m->host);
}

static void pass_time(struct model *m)
{
    (void)m;
    catalog.now_ms += pick(8) == 0 ? pick(2 * LOCAL_LATE_MS) : pick(HOLD_MS / 4);
    apply_late_commands(catalog.now_ms);
    for (int h = 0; h < HOSTS; h++) {
        host_update(&models[h].host); /* a connection that is silent for long is closed */
    }
}

static void execute_call(struct model *m)
{
    host_execute(&m->host);
}

static void respond(struct model *m)
{
    host_respond(&m->host);
}

static void send_update(struct model *m)
{
    host_update(&m->host);
}

/* ---- the host ---- */

static void advance_disk(struct model *m)
{
    host_advance_disk(&m->host);
}

static void fail_disk(struct model *m)
{
    m->disk_failed |= m->host.disk != DISK_IDLE;
    if (pick(2) == 0) {
        host_fail_disk(&m->host);
    } else {
        host_flush_full_disk(&m->host);
    }
}

static void end_by_crash(struct model *m)
{
    if (m->disk_failed) {
        allow_any(m->port);
    }
    if (m->disk_failed || m->host.disk != DISK_IDLE) {
        allow_any(m->status);
        expect_node_loss(m);
    }
    scatter_call(m);
    host_crash(&m->host);
}

static void start(struct model *m)
{
    assert_int_equal(host_start(&m->host), 0);
}

static void restart(struct model *m)
{
    scatter_call(m);
    host_stop(&m->host);
    m->disk_failed = false;
    start(m);
}

static void crash(struct model *m)
{
    end_by_crash(m);
    start(m);
}

/* A reboot, a restore and a copy each take longer than a command can be delayed. */
static void reboot(struct model *m)
{
    struct host *host = &m->host;
    end_by_crash(m);
    apply_late_commands(UINT64_MAX);
    host->file.len = host->synced_size + pick((unsigned)(host->file.len - host->synced_size) + 1);
    host->boot = ++boots;
    expect_node_loss(m);
    start(m);
    for (int i = 0; i < SERVICES; i++) {
        expect(&m->status[i], m->port[i].value > 0 ? REG_CRITICAL : ANY);
    }
}

static void back_up(struct model *m)
{
    buf_reset(&m->backup);
    buf_add_slice(&m->backup, buf_slice(&m->host.file));
}

static void replace_file(struct model *m, const struct buf *file)
{
    end_by_crash(m);
    apply_late_commands(UINT64_MAX);
    buf_reset(&m->host.file);
    buf_add_slice(&m->host.file, buf_slice(file));
    m->host.synced_size = file->len;
    allow_any(m->port);
    allow_any(m->status);
    start(m);
}

static void restore_backup(struct model *m)
{
    replace_file(m, &m->backup);
}

/* ---- the catalog ---- */

static void deregister_remotely(struct model *m)
{
    const int i = (int)pick(SERVICES);
    trace("remote", i, 0);
    catalog_deregister(&m->host, service_ids[i], pick(2) == 0);
    expect(&m->port[i], ANY);
    expect(&m->status[i], ANY);
}

static void write_status(struct model *m)
{
    const int i = (int)pick(SERVICES);
    struct buf command = BUF_INIT;
    reg_command_check_status(&command,
                             &(struct reg_check_status){.node = slice_str(m->host.name),
                                                        .check_id = slice_str(service_ids[i]),
                                                        .status = slice_str(statuses[pick(3)])});
    (void)catalog_apply(&catalog, &command);
    expect(&m->status[i], ANY);
}

static void remove_node(struct model *m)
{
    catalog_remove(&catalog, m->host.name, NULL);
    expect_node_loss(m);
}

/* The snapshot keeps the nodes, but has other services. */
static void restore_snapshot(struct model *unused)
{
    (void)unused;
    catalog.restored_index++;
    for (struct model *m = models; m < models + HOSTS; m++) {
        struct buf command = BUF_INIT;
        const int i = (int)pick(SERVICES);
        catalog_remove(&catalog, m->host.name, service_ids[pick(SERVICES)]);
        host_encode_service(&m->host, &command, service_ids[i], 9, NULL);
        (void)catalog_apply(&catalog, &command);
        expect_node_loss(m);
        allow_any(m->status);
    }
}

static void rebuild_cluster(struct model *unused)
{
    (void)unused;
    catalog.cluster[0]++;
    for (struct model *m = models; m < models + HOSTS; m++) {
        host_disconnect(&m->host);
        apply_late_commands(UINT64_MAX);
        for (int i = 0; i < SERVICES; i++) { /* the node gets the same index by chance */
            catalog_remove(&catalog, m->host.name, service_ids[i]);
        }
        expect_node_loss(m);
    }
}

/* Replaces the servers' store by one that has applied about @size bytes of the log. */
static void replay_log(size_t size)
{
    struct buf log = applied;
    applied = (struct buf)BUF_INIT;
    test_store_close(&catalog.store);
    catalog.store = (struct test_store){0};
    test_store_open(&catalog.store);
    for (struct rd in = rd_of(buf_slice(&log)); applied.len < size;) {
        struct buf command = BUF_INIT;
        buf_add_slice(&command, rd_bytes(&in));
        (void)catalog_apply(&catalog, &command);
    }
    buf_fini(&log);
}

/* A forced recovery loses the last writes. Other clients may then use their indexes. */
static void recover_quorum(struct model *unused)
{
    (void)unused;
    for (struct model *m = models; m < models + HOSTS; m++) {
        host_disconnect(&m->host);
        expect_node_loss(m);
        allow_any(m->status);
    }
    apply_late_commands(UINT64_MAX);
    const uint64_t index = pick(2) * reg_published_index(catalog.store.reg);
    replay_log(applied.len - pick((unsigned)applied.len / 2 + 1));
    while (reg_published_index(catalog.store.reg) < index) {
        catalog_remove(&catalog, "unrelated", NULL);
    }
}

/* A server's host has an instance with the ID, address and port of the agents' instances. */
static void share_address(struct model *unused)
{
    (void)unused;
    struct buf command = BUF_INIT;
    const char *id = service_ids[pick(SERVICES)];
    reg_command_register(
        &command, &(struct reg_register){.flags = REG_REG_NODE | REG_REG_SERVICE | REG_REG_MOVE,
                                         .node.name = SLICE_LIT("server"),
                                         .service = {.id = slice_str(id),
                                                     .name = SLICE_LIT("web"),
                                                     .address = SLICE_LIT(SHARED_ADDRESS),
                                                     .port = 1 + (int)pick(3),
                                                     .origin = REG_ORIGIN_CLUSTER}});
    assert_int_equal(catalog_apply(&catalog, &command).status, 0);
    catalog_remove(&catalog, "server", id);
}

/* ---- events after the faults have ended ---- */

static void settle(struct model *unused)
{
    (void)unused;
    catalog.accepts_all_tokens = true;
    for (int round = 0; round < 4; round++) {
        for (struct model *m = models; m < models + HOSTS; m++) {
            reconnect(m);
            catalog_add_node(&m->host);
            host_run(&m->host);
        }
        catalog.now_ms += round == 0 ? HOLD_MS : LOCAL_LATE_MS;
        apply_late_commands(catalog.now_ms);
    }
    const size_t commands = catalog.commands;
    for (struct model *m = models; m < models + HOSTS; m++) {
        host_run(&m->host);
        assert_converged(m);
        assert_true(local_node_step(m->host.node, catalog.now_ms) > catalog.now_ms + LOCAL_LATE_MS);
        m->disk_failed = false;
    }
    assert_int_equal(catalog.commands, commands);
    catalog.accepts_all_tokens = false;
}

static void deregister_for_good(struct model *m)
{
    const int i = (int)pick(SERVICES);
    settle(m);
    if (pick(2) == 0) {
        host_disconnect(&m->host);
    }
    trace("remote", i, 0);
    const bool is_final = pick(2) == 0;
    catalog_deregister(&m->host, service_ids[i], is_final);
    if (!is_final) {
        return; /* the agent registers the instance again */
    }
    m->port[i] = (struct expectation){.value = 0, .since = event, .revocable = true};
    expect(&m->status[i], ANY);
}

/* The agent may see both steps, one of them or neither. */
static void deregister_and_undo(struct model *m)
{
    static void (*const between[])(struct model *m) = {send_update, partition, restart,
                                                       crash,       reboot,    settle};
    const int i = (int)pick(SERVICES);
    struct buf undo = BUF_INIT;
    settle(m);
    const int port = m->port[i].value;
    if (port == 0) {
        return;
    }
    trace("undo", i, port);
    catalog_encode_undo(&m->host, service_ids[i], &undo);
    catalog_deregister(&m->host, service_ids[i], true);
    m->port[i] = (struct expectation){.value = 0, .since = event, .revocable = true};
    expect(&m->status[i], ANY);
    for (unsigned n = pick(4); n > 0; n--) {
        between[pick(sizeof between / sizeof *between)](m);
    }
    (void)catalog_apply(&catalog, &undo); /* after a reboot, the instance may be back already */
    if (pick(3) == 0) {
        remove_node(m);
    }
    expect(&m->port[i], port);
    expect(&m->status[i], ANY);
    settle(m);
}

/* Copies the other host's disk. Both hosts must then have all of its instances. */
static void clone_host(struct model *m)
{
    const struct model *original = &models[m == models ? 1 : 0];
    settle(m);
    replace_file(m, &original->host.file);
    for (int i = 0; i < SERVICES; i++) {
        expect(&m->port[i], original->port[i].value);
    }
}

#define EVENT(weight, function) {weight, #function, function}
static const struct {
    unsigned weight;
    const char *name;
    void (*run)(struct model *m);
} events[] = {EVENT(90, register_service),
              EVENT(45, deregister_service),
              EVENT(30, change_extra_check),
              EVENT(70, report_status),
              EVENT(30, partition),
              EVENT(15, lose_leader),
              EVENT(90, reconnect),
              EVENT(60, pass_time),
              EVENT(40, execute_call),
              EVENT(130, respond),
              EVENT(40, send_update),
              EVENT(260, advance_disk),
              EVENT(8, fail_disk),
              EVENT(6, restart),
              EVENT(12, crash),
              EVENT(4, reboot),
              EVENT(4, back_up),
              EVENT(2, restore_backup),
              EVENT(6, deregister_remotely),
              EVENT(4, write_status),
              EVENT(6, remove_node),
              EVENT(3, restore_snapshot),
              EVENT(2, rebuild_cluster),
              EVENT(6, recover_quorum),
              EVENT(8, share_address),
              EVENT(6, deregister_and_undo),
              EVENT(14, settle),
              EVENT(6, deregister_for_good),
              EVENT(3, clone_host)};
enum { TOTAL_WEIGHT = 1000 };

static void run_random_event(void)
{
    struct model *m = &models[pick(6) == 0 ? 1 : 0];
    size_t i = 0;
    for (unsigned left = pick(TOTAL_WEIGHT); left >= events[i].weight; i++) {
        left -= events[i].weight;
    }
    if (tracing) {
        print_message("%llu %s: %s\n", (unsigned long long)event, m->host.name, events[i].name);
    }
    events[i].run(m);
    host_step(&m->host);
}

static void run_seed(void)
{
    rng_seed(&rng, seed);
    catalog.now_ms = 1;
    event = 0;
    boots = 0;
    replay_log(0);
    for (struct model *m = models; m < models + HOSTS; m++) {
        buf_reset(&m->host.file);
        m->host.synced_size = 0;
        m->host.boot = ++boots;
        for (int i = 0; i < SERVICES; i++) {
            expect(&m->port[i], 0);
            expect(&m->status[i], ANY);
        }
        start(m);
    }
    for (event = 1; event <= EVENTS; event++) {
        run_random_event();
    }
    settle(NULL);
    for (struct model *m = models; m < models + HOSTS; m++) {
        host_crash(&m->host);
        buf_fini(&m->backup);
    }
}

static void no_history_leaves_a_stale_or_lost_instance(void **state)
{
    (void)state;
    test_store_open(&catalog.store);
    catalog.decoded = reg_decoded_new();
    catalog.on_applied = on_applied;
    models[0].host = (struct host){
        .name = "one", .id = "11111111-1111-1111-1111-111111111111", .address = "192.0.2.1"};
    models[1].host = (struct host){
        .name = "two", .id = "22222222-2222-2222-2222-222222222222", .address = "192.0.2.2"};
    for (int h = 0; h < HOSTS; h++) {
        models[h].host.catalog = &catalog;
        host_open(&models[h].host);
    }
    for (seed = first_seed; seed < first_seed + seed_count; seed++) {
        run_seed();
    }
    seed = 270; /* a recovery returns to the time of an undo */
    run_seed();
    seed = 176; /* a deregistration that was not saved is committed after a crash */
    run_seed();
    print_message("%zu commands; %zu outcomes had exactly one allowed value\n", catalog.commands,
                  exact_outcomes);
}

static int teardown(void **state)
{
    (void)state;
    for (int h = 0; h < HOSTS; h++) {
        host_close(&models[h].host);
    }
    vector_fini(&late);
    buf_fini(&applied);
    reg_decoded_free(catalog.decoded);
    test_store_close(&catalog.store);
    return 0;
}

int main(int argc, char **argv)
{
    if (argc == 3) {
        first_seed = strtoull(argv[1], NULL, 10);
        seed_count = strtoull(argv[2], NULL, 10);
    }
    tracing = getenv("TRACE") != NULL;
    log_setup(tracing ? STDERR_FILENO : open("/dev/null", O_WRONLY), LOG_LEVEL_INFO, false);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(no_history_leaves_a_stale_or_lost_instance, teardown)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
