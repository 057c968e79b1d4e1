/* Applies random commands to a server, and compares its reads with those of an agent. Frames are
 * delayed and lost, names are evicted, and the agent restarts. SEED selects other histories, and
 * HISTORIES sets their number. */
#include "base/hash.h"
#include "base/log/log.h"
#include "base/vector.h"
#include "registry/catalog/warmup.h"
#include "registry/snapshot/snapshot.h"
#include "tests/unit/cluster/cache_splits.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define PICK(array) slice_str((array)[below(COUNT(array))])

enum { STEPS = 400, SERVICES = 3 };

static const char *const services[SERVICES] = {"Web", "db", "mq"};
static const char *const nodes[] = {"n1", "n2", "N2", "n3", LOCAL_NODE};
static const char *const ids[] = {"i1", "i2", "i3"};
static const char *const check_ids[] = {"c1", "c2", "c3", "c4"};
static const char *const local_ids[] = {"own1", "own2"};
static const char *const statuses[] = {"passing", "passing", "warning", "critical"};

static uint64_t seed;
static uint64_t random_state;
static int64_t now_ns;
static struct subscriber *neighbor; /* another agent, which makes the server read single names */
/* Whether two subscriptions can have the same instance: the history then has subscriptions to
 * nodes, local services, and renamed instances. */
static bool shares_instances;
/* Whether the history has traffic splits. Without shared instances, it then also has restores. */
static bool has_splits;

/* The last snapshot of the server, as the arguments of a restore. */
static struct {
    struct buf header;
    struct buf rows;
    uint64_t n_rows;
} snapshot;

/* A reader of one service on the agent, as a response cache and a blocking query are. */
static struct observer {
    struct reg_sub subs[2];
    bool touched;
    uint64_t body;       /* the hash of the last response */
    uint64_t index;      /* and its index */
    uint64_t first_body; /* of the first response with that index */
} observers[SERVICES];

static size_t below(size_t limit)
{
    random_state = random_state * 6364136223846793005U + 1442695040888963407U;
    return (size_t)(random_state >> 33) % limit;
}

static struct slice pick_node(void)
{
    return slice_str(nodes[below(COUNT(nodes) - (shares_instances ? 0 : 1))]);
}

/* ---- reads ---- */

static void render_checks(struct reg_iter *it, struct buf *out)
{
    struct reg_update_item item = {.type = REG_ITEM_CHECK};
    while (reg_checks_next(it, &item.check)) {
        buf_put_u64(out, (uint64_t)reg_since_of(&item.check).ms); /* shown as LastChange */
        item.check.since.len = 0;
        reg_update_put_item(out, &item);
    }
    reg_iter_end(it);
}

static void render_node_record(struct reg_reader *rd, struct slice name, struct buf *out)
{
    struct reg_update_item item = {.type = REG_ITEM_NODE};
    if (reg_node_find(rd, name, &item.node)) {
        reg_update_put_item(out, &item);
    }
}

/* Appends all records that health/service, health/checks, catalog/service and DNS read. */
static void render_service(struct reg_reader *rd, struct slice name, struct buf *out)
{
    struct reg_iter instances;
    struct reg_iter it;
    struct reg_update_item item = {.type = REG_ITEM_SERVICE};
    bool any = false;
    reg_instances(rd, &instances, name);
    while (reg_instances_next(&instances, &item.service)) {
        any = true;
        item.warmup_step = (uint8_t)reg_warmup_step(rd, &item.service);
        reg_update_put_item(out, &item);
        render_node_record(rd, item.service.node, out);
        reg_host_checks(rd, &it, &item.service);
        render_checks(&it, out);
        reg_instance_checks(rd, &it, item.service.node, item.service.id);
        render_checks(&it, out);
    }
    reg_iter_end(&instances);
    reg_service_checks(rd, &it, name);
    render_checks(&it, out);
    if (any) { /* otherwise the split changes no result, and no index */
        render_split(rd, name, out);
    }
}

static void render_node(struct reg_reader *rd, struct slice name, struct buf *out)
{
    struct reg_iter it;
    struct reg_update_item item = {.type = REG_ITEM_SERVICE};
    render_node_record(rd, name, out);
    reg_node_services(rd, &it, name);
    while (reg_node_services_next(&it, &item.service)) {
        reg_update_put_item(out, &item);
    }
    reg_iter_end(&it);
    reg_node_checks(rd, &it, name);
    render_checks(&it, out);
}

static uint64_t body_of(struct test_store *store, enum reg_cache_kind kind, const char *name)
{
    struct buf body = BUF_INIT;
    reg_read_begin(store->rd);
    (kind == REG_CACHE_NODE ? render_node : render_service)(store->rd, slice_str(name), &body);
    reg_read_end(store->rd);
    const uint64_t hash = hash64(HASH64_INIT, buf_slice(&body));
    buf_fini(&body);
    return hash;
}

static void on_service_touched(struct reg_sub *sub)
{
    container_of(sub, struct observer, subs[0])->touched = true;
}

static void on_checks_touched(struct reg_sub *sub)
{
    container_of(sub, struct observer, subs[1])->touched = true;
}

static void start_observers(void)
{
    struct reg_watch *watch = reg_reader_watch(F.agent.rd);
    for (size_t i = 0; i < SERVICES; i++) {
        struct observer *observer = &observers[i];
        const struct slice name = slice_str(services[i]);
        *observer = (struct observer){
            .subs = {{.touched = on_service_touched}, {.touched = on_checks_touched}},
            .touched = true};
        assert_int_equal(reg_watch_add(watch, &observer->subs[0], REG_W_SERVICE, name), 0);
        assert_int_equal(reg_watch_add(watch, &observer->subs[1], REG_W_SERVICE_CHECKS, name), 0);
    }
}

static void stop_observers(void)
{
    for (size_t i = 0; i < SERVICES; i++) {
        reg_watch_remove(reg_reader_watch(F.agent.rd), &observers[i].subs[0]);
        reg_watch_remove(reg_reader_watch(F.agent.rd), &observers[i].subs[1]);
    }
}

static void expect(bool holds, const char *what, const char *name)
{
    if (!holds) {
        fail_msg("SEED=%llu: %s of \"%s\"", (unsigned long long)seed, what, name);
    }
}

/* No response and no index changes without a notification. */
static void observe(void)
{
    reg_reader_sync(F.agent.rd);
    for (size_t i = 0; i < SERVICES; i++) {
        struct observer *observer = &observers[i];
        const bool cached = is_cached(REG_CACHE_SERVICE, services[i]);
        const uint64_t body = cached ? body_of(&F.agent, REG_CACHE_SERVICE, services[i]) : 0;
        const uint64_t index = cached ? index_of(&F.agent, REG_W_SERVICE, services[i]) : 0;
        expect(observer->touched || (body == observer->body && index == observer->index),
               "a silent change", services[i]);
        expect(index <= reg_published_index(F.agent.reg), "an index from the future", services[i]);
        if (index != observer->index) {
            observer->first_body = body;
        }
        observer->touched = false;
        observer->body = body;
        observer->index = index;
    }
}

static bool has_instances(const char *service)
{
    struct reg_iter it;
    struct reg_service instance;
    reg_read_begin(F.server.rd);
    reg_instances(F.server.rd, &it, slice_str(service));
    const bool any = reg_instances_next(&it, &instance);
    reg_iter_end(&it);
    reg_read_end(F.server.rd);
    return any;
}

/* Returns X-Consul-Index of a lookup that depends on the service's @own index and on a table. */
static uint64_t response_index(struct test_store *store,
                               const char *service,
                               enum reg_watch_kind own,
                               enum reg_watch_kind table)
{
    return MAX(index_of(store, own, service), index_of(store, table, ""));
}

static void compare_index(const char *service, enum reg_watch_kind own, enum reg_watch_kind table)
{
    expect(response_index(&F.agent, service, own, table) ==
               response_index(&F.server, service, own, table),
           "another index", service);
}

static void compare_split(const char *name)
{
    struct test_store *const stores[] = {&F.server, &F.agent};
    struct buf splits[] = {BUF_INIT, BUF_INIT};
    for (size_t i = 0; i < COUNT(stores); i++) {
        reg_read_begin(stores[i]->rd);
        render_split(stores[i]->rd, slice_str(name), &splits[i]);
        reg_read_end(stores[i]->rd);
    }
    const bool is_same = slice_eq(buf_slice(&splits[0]), buf_slice(&splits[1]));
    buf_fini(&splits[0]);
    buf_fini(&splits[1]);
    expect(is_same, "another split", name);
}

static void compare_service(const char *name)
{
    expect(
        body_of(&F.agent, REG_CACHE_SERVICE, name) == body_of(&F.server, REG_CACHE_SERVICE, name),
        "other records", name);
    expect(!has_instances(name) ||
               index_of(&F.agent, REG_W_SERVICE, name) == index_of(&F.server, REG_W_SERVICE, name),
           "another index", name);
    compare_index(name, REG_W_SERVICE, REG_W_INSTANCES);
    compare_index(name, REG_W_SERVICE_CHECKS, REG_W_CHECKS);
}

static void settle(void)
{
    F.backlog = 0;
    if (F.subscriber == NULL) {
        begin_connection();
    }
    do {
        assert_true(subscriber_flush(F.subscriber));
        observe();
    } while (deliver_to_agent() || deliver_to_server());
    assert_true(subscriptions_ready(F.subscriptions));
    reg_cache_set_connected(F.agent.reg, true);
    observe();
}

static void compare(void)
{
    settle();
    for (size_t i = 0; i < SERVICES; i++) {
        if (is_cached(REG_CACHE_SERVICE, services[i])) {
            compare_split(services[i]);
        }
    }
    if (has_splits) {
        collect_garbage(); /* the server's index follows a lazy delete only now */
        settle();
    }
    for (size_t i = 0; i < SERVICES; i++) {
        if (is_cached(REG_CACHE_SERVICE, services[i])) {
            compare_service(services[i]);
            expect(shares_instances || observers[i].first_body == observers[i].body,
                   "a change that blocking queries miss", services[i]);
        }
    }
    for (size_t i = 0; i < COUNT(nodes); i++) {
        expect(!is_cached(REG_CACHE_NODE, nodes[i]) ||
                   body_of(&F.agent, REG_CACHE_NODE, nodes[i]) ==
                       body_of(&F.server, REG_CACHE_NODE, nodes[i]),
               "other records", nodes[i]);
    }
    assert_int_equal(index_of(&F.agent, REG_W_NODES, ""), index_of(&F.server, REG_W_NODES, ""));
}

/* ---- events ---- */

static void apply_on_server(struct buf *command)
{
    now_ns += (int64_t)below(300) * 1000000;
    (void)test_store_apply(&F.server, command, now_ns);
    buf_fini(command);
}

static void register_remotely(void)
{
    static const char *const addresses[] = {"10.0.0.1", "10.0.0.1", "10.0.0.2"};
    struct buf command = BUF_INIT;
    struct buf meta = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &meta);
    reg_list_add(&list, SLICE_LIT("warmup"));
    reg_list_add(&list, below(2) == 0 ? SLICE_LIT("5s") : SLICE_LIT("none"));
    struct reg_check check = {.check_id = PICK(check_ids), .status = PICK(statuses)};
    struct reg_register c = {.flags = REG_REG_NODE, .checks = &check};
    c.node.name = pick_node();
    c.node.address = slice_is(c.node.name, LOCAL_NODE) ? SLICE_LIT("10.0.0.100") : PICK(addresses);
    const size_t instance = below(COUNT(ids));
    c.service.id = slice_str(ids[instance]);
    c.service.name = shares_instances ? PICK(services) : slice_str(services[instance]);
    c.service.meta = reg_list_end(&list);
    c.flags |= below(3) > 0 ? REG_REG_SERVICE : 0;
    c.n_checks = below(3) > 0;
    if (below(3) > 0) {
        check.service_id = c.service.id;
    }
    reg_command_register(&command, &c);
    apply_on_server(&command);
    buf_fini(&meta);
}

static void deregister_remotely(void)
{
    struct buf command = BUF_INIT;
    struct reg_deregister c = {.node = pick_node()};
    const size_t choice = below(slice_is(c.node, LOCAL_NODE) ? 6 : 7);
    if (choice < 3) {
        c.service_id = PICK(ids);
    } else if (choice < 6) {
        c.check_id = PICK(check_ids);
    }
    reg_command_deregister(&command, &c);
    apply_on_server(&command);
}

/* Applies a command of an application on the agent, and then on the server. */
static void change_locally(void)
{
    struct buf command = BUF_INIT;
    const struct slice node = SLICE_LIT(LOCAL_NODE);
    const struct slice id = PICK(local_ids);
    const struct slice status = PICK(statuses);
    const struct reg_check check = {.check_id = id,
                                    .service_id = id,
                                    .status = status,
                                    .probe = {.kind = REG_PROBE_TTL},
                                    .origin = REG_ORIGIN_AGENT};
    const struct reg_register registration = {
        .flags = REG_REG_SERVICE,
        .node = {.name = node},
        .service = {.id = id, .name = PICK(services), .origin = REG_ORIGIN_AGENT},
        .checks = &check,
        .n_checks = 1};
    const size_t choice = below(4);
    if (choice == 0) {
        reg_command_deregister(&command, &(struct reg_deregister){.node = node, .service_id = id});
    } else if (choice == 1) {
        reg_command_check_status(
            &command, &(struct reg_check_status){.node = node, .check_id = id, .status = status});
    } else {
        reg_command_register(&command, &registration);
    }
    (void)apply_local(&command);
    apply_on_server(&command);
}

static void change_split(void)
{
    static const char *const keys[] = {"routes/web/_split", "routes/db/_split",
                                       "routes/Web/_split"};
    static const char *const prefixes[] = {"", "routes/", "routes/web/"};
    static const char *const values[] = {SPLIT_FOR_LOOKUPS(95, 5),  SPLIT_FOR_LOOKUPS(100, 0),
                                         SPLIT_FOR_LOOKUPS(0, 100), SPLIT_FOR_LOOKUPS(95, 6),
                                         SPLIT_FOR_GATEWAYS(95, 5), "/pinned"};
    const size_t choice = below(12);
    if (choice == 0) {
        delete_keys(REG_KV_DELETE, PICK(keys));
    } else if (choice == 1) {
        delete_keys(REG_KV_DELETE_TREE, PICK(prefixes));
    } else if (choice < 4) {
        delete_keys_lazily(prefixes[below(COUNT(prefixes))]);
    } else {
        const char *key = keys[below(COUNT(keys))];
        (void)test_put(&F.server, key, values[below(COUNT(values))]);
    }
}

static int on_snapshot_header(void *arg, const struct state_header *header, struct slice body)
{
    (void)arg;
    (void)header;
    buf_add_slice(&snapshot.header, body);
    return 0;
}

static int on_snapshot_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    (void)arg;
    state_row_encode(&snapshot.rows, table, key, value);
    snapshot.n_rows++;
    return 0;
}

static int feed_archive(void *reader, struct slice bytes)
{
    return archive_reader_feed(reader, bytes, NULL);
}

static void discard_snapshot(void)
{
    buf_fini(&snapshot.header);
    buf_fini(&snapshot.rows);
    snapshot.n_rows = 0;
}

static void save_snapshot(void)
{
    static const struct state_visitor visitor = {on_snapshot_header, on_snapshot_row, NULL};
    const struct reg_snapshot_by by = {"id", "127.0.0.1:8300", 0};
    const struct archive_sink sink = {feed_archive, archive_reader_new(&visitor, UINT32_MAX)};
    struct archive_meta meta;
    uint64_t unused;
    assert_int_equal(reg_snapshot_write(F.server.reg, &sink, &by, &unused, NULL), 0);
    assert_int_equal(archive_reader_end(sink.arg, &meta, &unused, NULL), 0);
    archive_reader_free(sink.arg);
}

static void apply_restore(enum reg_command_type type, uint64_t count, struct slice bytes)
{
    struct buf command = BUF_INIT;
    reg_command_restore(&command, type, &(struct reg_restore){1, count, bytes});
    assert_int_equal(test_store_apply(&F.server, &command, now_ns).status, 0);
    buf_fini(&command);
}

static void save_or_restore(void)
{
    if (snapshot.n_rows == 0) {
        save_snapshot();
        return;
    }
    apply_restore(REG_CMD_RESTORE_BEGIN, snapshot.n_rows, buf_slice(&snapshot.header));
    apply_restore(REG_CMD_RESTORE_ROWS, 0, buf_slice(&snapshot.rows));
    apply_restore(REG_CMD_RESTORE_END, snapshot.n_rows, slice_of(NULL, 0));
    discard_snapshot();
}

static void pick_name(enum reg_cache_kind *kind, const char **name)
{
    *kind = shares_instances && below(3) == 0 ? REG_CACHE_NODE : REG_CACHE_SERVICE;
    *name = *kind == REG_CACHE_NODE ? nodes[below(COUNT(nodes) - 1)] : services[below(SERVICES)];
}

/* Makes the agent drop a name, as an eviction does. */
static void evict(enum reg_cache_kind kind, const char *name)
{
    struct buf payload = BUF_INIT;
    reg_update_encode(&payload, &(struct reg_update){.kind = (uint8_t)kind,
                                                     .status = REG_UPDATE_DENIED,
                                                     .name = slice_str(name),
                                                     .store_index = F.store_index});
    wire_push(&F.to_agent, AGENT_UPDATE, buf_slice(&payload));
    buf_fini(&payload);
}

static void fetch_later(enum reg_cache_kind kind, const char *name)
{
    static struct reg_fetch_req requests[STEPS];
    static size_t next;
    subscriptions_tokens_changed(F.subscriptions);
    assert_int_equal(start_fetch(&requests[next++ % STEPS], kind, name), 0);
    (void)reg_replies_run(&F.replies);
}

static void subscribe_neighbor(enum reg_cache_kind kind, const char *name)
{
    struct buf payload = BUF_INIT;
    reg_subscribe_encode(&payload, &(struct reg_subscribe){(uint8_t)kind, slice_str(name), 0});
    assert_int_equal(subscriber_on_frame(neighbor, AGENT_SUBSCRIBE, buf_slice(&payload)), 0);
    buf_fini(&payload);
}

static void act_on_connection(void)
{
    enum reg_cache_kind kind;
    const char *name;
    pick_name(&kind, &name);
    const size_t choice = below(100);
    if (choice < 25) {
        subscribe_neighbor(kind, name);
    } else if (choice < 55) {
        (void)deliver_to_agent();
    } else if (choice < 70) {
        (void)deliver_to_server();
    } else if (choice < 83) {
        fetch_later(kind, name);
    } else if (choice < 88) {
        evict(kind, name);
    } else if (choice < 93) {
        (void)subscriber_flush(F.subscriber);
    } else if (choice < 98) {
        F.backlog = F.backlog == 0 ? SIZE_MAX / 2 : 0;
        subscriber_resume(F.subscriber);
    } else {
        disconnect_agent();
    }
}

static void step(void)
{
    const size_t choice = below(1000);
    if (choice < 250) {
        register_remotely();
    } else if (choice < 430) {
        deregister_remotely();
    } else if (choice < 480 && shares_instances) {
        change_locally();
    } else if (choice < 510) {
        compare();
    } else if (choice < 512) {
        stop_observers();
        restart_agent(LOCAL_NODE, true);
        start_observers();
    } else if (choice < 600 && has_splits) {
        change_split();
    } else if (choice < 615 && has_splits && !shares_instances) {
        save_or_restore();
    } else if (F.subscriber != NULL) {
        act_on_connection();
    } else if (below(5) == 0) {
        begin_connection();
    }
    observe();
}

/* ---- histories ---- */

static void ignore_update(void *owner, struct slice payload)
{
    (void)owner;
    (void)payload;
}

static size_t no_backlog(void *owner)
{
    (void)owner;
    return 0;
}

static void expect_only_local_records(void)
{
    for (size_t i = 0; i < SERVICES; i++) {
        evict(REG_CACHE_SERVICE, services[i]);
    }
    for (size_t i = 0; i < COUNT(nodes) - 1; i++) {
        evict(REG_CACHE_NODE, nodes[i]);
    }
    compare();
    expect(counts_of(&F.agent).nodes == 1, "leftover nodes", "all");
    expect(counts_of(&F.agent).kvs == 0, "leftover splits", "all");
    struct reg_iter it;
    struct reg_check check;
    struct reg_service service;
    reg_read_begin(F.agent.rd);
    for (reg_all_checks(F.agent.rd, &it); reg_checks_next(&it, &check);) {
        expect(slice_is(check.node, LOCAL_NODE), "leftover checks", "all");
    }
    reg_iter_end(&it);
    for (reg_all_instances(F.agent.rd, &it); reg_instances_next(&it, &service);) {
        expect(slice_is(service.node, LOCAL_NODE), "leftover instances", "all");
    }
    reg_iter_end(&it);
    reg_read_end(F.agent.rd);
}

static void run_history(void)
{
    static const struct subscriber_output silent = {ignore_update, no_backlog};
    random_state = hash64_mix(seed);
    shares_instances = seed % 2 == 0;
    has_splits = seed % 3 != 1;
    now_ns = 0;
    (void)fixture_setup(NULL);
    neighbor = subscriber_new(F.publisher, &(struct agent_hello){0}, &silent, NULL);
    start_observers();
    for (unsigned i = 0; i < STEPS; i++) {
        step();
    }
    compare();
    expect_only_local_records();
    stop_observers();
    subscriber_free(neighbor);
    discard_snapshot();
    (void)fixture_teardown(NULL);
}

static uint64_t number_from_environment(const char *name, uint64_t fallback)
{
    const char *text = getenv(name);
    return text != NULL ? strtoull(text, NULL, 10) : fallback;
}

static void test_an_agent_reads_the_same_as_its_server(void **state)
{
    (void)state;
    const uint64_t first = number_from_environment("SEED", 1);
    const uint64_t histories = number_from_environment("HISTORIES", 12);
    for (seed = first; seed - first < histories; seed++) {
        run_history();
    }
}

static void test_rare_histories(void **state)
{
    static const uint64_t seeds[] = {
        90424, /* an update changes only a warm-up step while the agent reconnects */
        90454, /* an instance changes its service while the agent has one of its deleted checks */
    };
    (void)state;
    for (size_t i = 0; i < COUNT(seeds); i++) {
        seed = seeds[i];
        run_history();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_an_agent_reads_the_same_as_its_server),
                                       cmocka_unit_test(test_rare_histories)};
    log_set_level(LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
