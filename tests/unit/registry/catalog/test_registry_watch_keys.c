/* Applies random catalog commands to a server and a client agent, and watches each key of the
 * catalog on both. If the records behind a key change, the key must be touched, and a server must
 * raise its index. Names, IDs, tags and nodes come independently from small sets, so instances are
 * renamed and moved, and checks change their instance. SEED selects other histories, and HISTORIES
 * sets their number. */
#include "base/hash.h"
#include "base/log/log.h"
#include "registry/batch.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/write/rows.h"
#include "registry/gc/gc_private.h"
#include "registry/machine/machine.h"
#include "tests/unit/cluster/cache_fixture.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define PICK(array) slice_str((array)[below(COUNT(array))])

enum { STEPS = 300, SERVERS = 3, VIEWS_MAX = 64 };

static const char *const nodes[] = {"s1", "s2", "s3", "n1", "N1", "n2", LOCAL_NODE};
static const char *const node_ids[] = {"0de10000-0000-4000-8000-000000000001",
                                       "0de10000-0000-4000-8000-000000000002",
                                       "0de10000-0000-4000-8000-000000000003"};
static const char *const services[] = {"web", "Web", "db", "mq"};
static const char *const ids[] = {"i1", "i2", "i3"};
static const char *const check_ids[] = {"c1", "c2", "c3", "c4"};
static const char *const statuses[] = {"passing", "passing", "warning", "critical", "custom"};
static const char *const addresses[] = {"10.0.0.100", "10.0.0.100", "10.0.0.7"};

/* A cached response that depends on one watch key. */
struct view {
    struct reg_sub sub;
    struct test_store *store;
    enum reg_watch_kind kind;
    const char *name;
    bool touched;
    uint64_t body; /* a hash */
    uint64_t index;
    uint64_t outdated_index; /* garbage collection must raise this index; 0: none */
};

static struct view views[VIEWS_MAX];
static size_t n_views;
static uint64_t seed;
static uint64_t random_state;
static bool is_lazy;                /* the server deletes with range tombstones */
static uint64_t checks_index;       /* the server's REG_W_CHECKS at the last observation */
static unsigned n_deferred_indexes; /* that garbage collection has raised */

static size_t below(size_t limit)
{
    random_state = random_state * 6364136223846793005U + 1442695040888963407U;
    return (size_t)(random_state >> 33) % limit;
}

/* ---- the records behind each key ---- */

static void render_node(struct reg_reader *rd, struct slice name, struct buf *out)
{
    struct reg_node node;
    if (reg_node_find(rd, name, &node)) {
        reg_node_encode(out, &node);
    }
}

static void render_nodes(struct reg_reader *rd, struct buf *out)
{
    struct reg_iter it;
    struct reg_node node;
    for (reg_nodes(rd, &it); reg_nodes_next(&it, &node);) {
        reg_node_encode(out, &node);
    }
    reg_iter_end(&it);
}

static void render_checks(struct reg_iter *it, struct buf *out)
{
    struct reg_check check;
    while (reg_checks_next(it, &check)) {
        reg_check_encode(out, &check);
    }
    reg_iter_end(it);
}

/* Renders the set of service names and the set of each name's tags. */
static void render_service_list(struct reg_reader *rd, struct buf *out)
{
    struct reg_iter it;
    struct reg_service instance;
    for (size_t i = 0; i < COUNT(services); i++) {
        unsigned found = 0;
        for (reg_instances(rd, &it, slice_str(services[i])); reg_instances_next(&it, &instance);) {
            found |= 1U << reg_list_count(instance.tags);
        }
        reg_iter_end(&it);
        buf_put_u8(out, found != 0);
        buf_put_u32(out, found >> 1);
    }
}

static void render_all_instances(struct reg_reader *rd, struct buf *out)
{
    struct reg_iter it;
    struct reg_service instance;
    for (reg_all_instances(rd, &it); reg_instances_next(&it, &instance);) {
        reg_service_encode(out, &instance);
    }
    reg_iter_end(&it);
}

static void render_service(struct reg_reader *rd, struct slice name, struct buf *out)
{
    struct reg_iter instances;
    struct reg_iter it;
    struct reg_service instance;
    for (reg_instances(rd, &instances, name); reg_instances_next(&instances, &instance);) {
        reg_service_encode(out, &instance);
        render_node(rd, instance.node, out);
        reg_host_checks(rd, &it, &instance);
        render_checks(&it, out);
        reg_instance_checks(rd, &it, instance.node, instance.id);
        render_checks(&it, out);
    }
    reg_iter_end(&instances);
}

static void render_node_instances(struct reg_reader *rd, struct slice node, struct buf *out)
{
    struct reg_iter it;
    struct reg_service instance;
    for (reg_node_services(rd, &it, node); reg_node_services_next(&it, &instance);) {
        reg_service_encode(out, &instance);
    }
    reg_iter_end(&it);
}

/* Renders the instances of @node, and the definitions of their checks. */
static void render_definitions(struct reg_reader *rd, struct slice node, struct buf *out)
{
    struct reg_iter it;
    struct reg_check check;
    render_node_instances(rd, node, out);
    for (reg_node_checks(rd, &it, node); reg_checks_next(&it, &check);) {
        if (check.service_id.len > 0) {
            reg_check_encode(out, &(struct reg_check){.check_id = check.check_id,
                                                      .service_id = check.service_id,
                                                      .probe = check.probe});
        }
    }
    reg_iter_end(&it);
}

static void render(const struct view *view, struct buf *out)
{
    struct reg_reader *rd = view->store->rd;
    const struct slice name = slice_str(view->name);
    struct reg_iter it;
    switch (view->kind) {
        case REG_W_NODES:
            render_nodes(rd, out);
            return;
        case REG_W_SERVICES:
            render_service_list(rd, out);
            return;
        case REG_W_INSTANCES:
            render_all_instances(rd, out);
            return;
        case REG_W_NODE:
            render_node(rd, name, out);
            render_node_instances(rd, name, out);
            return;
        case REG_W_SERVICE:
            render_service(rd, name, out);
            return;
        case REG_W_AGENT:
            render_definitions(rd, name, out);
            return;
        case REG_W_NODE_CHECKS:
            reg_node_checks(rd, &it, name);
            break;
        case REG_W_SERVICE_CHECKS:
            reg_service_checks(rd, &it, name);
            break;
        case REG_W_STATE_CHECKS:
            reg_state_checks(rd, &it, name);
            break;
        default:
            reg_all_checks(rd, &it);
            break;
    }
    render_checks(&it, out);
}

/* ---- views ---- */

static void on_touched(struct reg_sub *sub)
{
    container_of(sub, struct view, sub)->touched = true;
}

static void add_view(struct test_store *store, enum reg_watch_kind kind, const char *name)
{
    assert_true(n_views < VIEWS_MAX);
    struct view *view = &views[n_views++];
    *view = (struct view){.sub = {.touched = on_touched},
                          .store = store,
                          .kind = kind,
                          .name = name,
                          .touched = true};
    assert_int_equal(reg_watch_add(reg_reader_watch(store->rd), &view->sub, kind, slice_str(name)),
                     0);
}

/* Adds the keys that both a server and a client agent serve. */
static void add_lookup_views(struct test_store *store)
{
    add_view(store, REG_W_NODES, "");
    add_view(store, REG_W_INSTANCES, "");
    add_view(store, REG_W_AGENT, LOCAL_NODE);
    for (size_t i = 0; i < COUNT(nodes); i++) {
        if (strcmp(nodes[i], "N1") != 0) {
            add_view(store, REG_W_NODE, nodes[i]);
            add_view(store, REG_W_NODE_CHECKS, nodes[i]);
        }
    }
    for (size_t i = 1; i < COUNT(services); i++) {
        add_view(store, REG_W_SERVICE, services[i]);
        add_view(store, REG_W_SERVICE_CHECKS, services[i]);
    }
}

static void add_views(void)
{
    add_lookup_views(&F.server);
    add_lookup_views(&F.agent);
    add_view(&F.server, REG_W_SERVICES, "");
    add_view(&F.server, REG_W_CHECKS, "");
    for (size_t i = 1; i < COUNT(statuses); i++) {
        add_view(&F.server, REG_W_STATE_CHECKS, statuses[i]);
    }
    for (size_t i = 0; i < SERVERS; i++) {
        add_view(&F.server, REG_W_AGENT, nodes[i]);
    }
}

static void expect(bool holds, const char *fault, const struct view *view)
{
    if (!holds) {
        fail_msg("SEED=%llu: %s on the %s: entry %llu, kind %d, name \"%s\"",
                 (unsigned long long)seed, fault, view->store == &F.server ? "server" : "agent",
                 (unsigned long long)F.server.raft_index, view->kind, view->name);
    }
}

/* An agent shows the servers' indexes, which test_cache_replication.c compares. */
static bool needs_new_index(const struct view *view)
{
    return view->store == &F.server && view->kind != REG_W_AGENT;
}

/* A lazy deletion does not read the checks, so garbage collection raises the index of an outdated
 * service name in them. Until then, the response has a new index because of REG_W_CHECKS. */
static bool defers_index(const struct view *view)
{
    return view->kind == REG_W_SERVICE_CHECKS && state_lags(&F.server.reg->state) &&
           index_of(&F.server, REG_W_CHECKS, "") > checks_index;
}

static void expect_index(struct view *view, uint64_t index, bool changed)
{
    if (changed && needs_new_index(view) && index <= view->index) {
        expect(defers_index(view), "a change with the old index", view);
        view->outdated_index = view->index;
    }
    if (view->outdated_index != 0 && !state_lags(&F.server.reg->state)) {
        expect(index > view->outdated_index, "the old index after garbage collection", view);
        view->outdated_index = 0;
        n_deferred_indexes++;
    }
}

/* Compares each view with a new rendering. Returns the number of touched views. */
static unsigned observe(void)
{
    unsigned n_touched = 0;
    struct buf text = BUF_INIT;
    reg_reader_sync(F.server.rd);
    reg_reader_sync(F.agent.rd);
    for (struct view *view = views; view < views + n_views; view++) {
        buf_reset(&text);
        reg_read_begin(view->store->rd);
        render(view, &text);
        reg_read_end(view->store->rd);
        const uint64_t body = hash64(HASH64_INIT, buf_slice(&text));
        const uint64_t index = index_of(view->store, view->kind, view->name);
        const bool changed = body != view->body && view->body != 0;
        expect(view->touched || !changed, "a change without a notification", view);
        expect_index(view, index, changed);
        n_touched += view->touched;
        view->touched = false;
        view->body = body;
        view->index = index;
    }
    checks_index = index_of(&F.server, REG_W_CHECKS, "");
    buf_fini(&text);
    return n_touched;
}

/* ---- commands ---- */

static struct reg_result apply_on_server(const struct buf *command)
{
    struct buf entry = BUF_INIT;
    struct reg_result result;
    unsigned n;
    reg_batch_begin(&entry, (int64_t)F.server.raft_index * 1000000000);
    buf_add_slice(&entry, buf_slice(command));
    reg_batch_end(&entry, 1);
    reg_apply(F.server.reg, ++F.server.raft_index, 1, buf_slice(&entry), &result, 1, &n);
    reg_commit(F.server.reg);
    buf_fini(&entry);
    return result;
}

/* Returns a list of the first @n of @items, which lives in @storage. */
static struct reg_list list_of(struct buf *storage, const char *const *items, size_t n)
{
    struct reg_list_builder list;
    reg_list_begin(&list, storage);
    for (size_t i = 0; i < n; i++) {
        reg_list_add(&list, slice_str(items[i]));
    }
    return reg_list_end(&list);
}

/* Registers a server, which is renamed if its ID has another name. */
static void encode_server(struct buf *command, size_t id, struct slice name)
{
    const struct reg_check health = {.check_id = SLICE_LIT("serfHealth"),
                                     .status = SLICE_LIT("passing"),
                                     .origin = REG_ORIGIN_SYSTEM};
    const struct reg_register registration = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.id = slice_str(node_ids[id]), .name = name, .address = SLICE_LIT("10.0.0.1")},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
        .checks = &health,
        .n_checks = 1};
    reg_command_register(command, &registration);
}

static void encode_client_node(struct buf *command)
{
    const struct reg_check health = {
        .check_id = SLICE_LIT("serfHealth"), .status = PICK(statuses), .origin = REG_ORIGIN_SYSTEM};
    reg_command_register(
        command,
        &(struct reg_register){
            .flags = REG_REG_NODE, .node = F.hello.node, .checks = &health, .n_checks = 1});
}

/* Encodes a random instance or check of @origin, or both. */
static void encode_registration(struct buf *command, struct reg_register *c, uint8_t origin)
{
    static const char *const tags[] = {"a", "b"};
    struct buf storage = BUF_INIT;
    struct reg_check check = {.origin = origin == REG_ORIGIN_CLUSTER ? REG_ORIGIN_AGENT : origin};
    c->service = (struct reg_service){.id = PICK(ids), .port = 80, .origin = origin};
    c->service.name = PICK(services);
    c->service.address = PICK(addresses);
    c->service.tags = list_of(&storage, tags, below(COUNT(tags) + 1));
    check.check_id = PICK(check_ids);
    check.status = PICK(statuses);
    check.service_id = below(5) > 0 ? c->service.id : slice_of(NULL, 0);
    if (origin != REG_ORIGIN_CATALOG) {
        check.probe = (struct reg_probe){.kind = REG_PROBE_TTL, .ttl_ns = 1 + (int64_t)below(2)};
        c->flags |= REG_REG_KEEP_STATUS | REG_REG_MOVE;
        c->flags |= below(6) == 0 ? REG_REG_REPLACE_CHECKS : 0;
    }
    c->flags |= below(3) > 0 ? REG_REG_SERVICE : 0;
    c->checks = &check;
    c->n_checks = below(3) > 0;
    reg_command_register(command, c);
    c->checks = NULL;
    buf_fini(&storage);
}

static void encode_catalog_registration(struct buf *command)
{
    struct reg_register c = {.node.name = PICK(nodes)};
    if (!slice_is(c.node.name, LOCAL_NODE)) {
        c.flags = REG_REG_NODE;
        c.node.address = PICK(addresses);
        c.node.id = slice_str(below(4) == 0 ? node_ids[2] : "");
    }
    encode_registration(command, &c, REG_ORIGIN_CATALOG);
}

static void encode_status(struct buf *command, struct slice node)
{
    struct reg_check_status c = {.node = node, .check_id = PICK(check_ids)};
    c.status = PICK(statuses);
    c.output = PICK(ids);
    reg_command_check_status(command, &c);
}

static void encode_deregistration(struct buf *command, struct slice node)
{
    struct reg_deregister c = {.node = node};
    const size_t choice = below(slice_is(node, LOCAL_NODE) ? 6 : 7);
    if (choice < 3) {
        c.service_id = PICK(ids);
    } else if (choice < 6) {
        c.check_id = PICK(check_ids);
    }
    reg_command_deregister(command, &c);
}

static void encode_rehome(struct buf *command, struct slice node)
{
    struct buf storage = BUF_INIT;
    reg_command_rehome(command, &(struct reg_rehome){node, list_of(&storage, nodes, SERVERS)});
    buf_fini(&storage);
}

static void encode_server_command(struct buf *command)
{
    const struct slice server = slice_str(nodes[below(SERVERS)]);
    const size_t choice = below(100);
    if (choice < 8) {
        encode_server(command, below(2), server);
    } else if (choice < 11) {
        encode_client_node(command);
    } else if (choice < 16) {
        encode_rehome(command, server);
    } else if (choice < 45) {
        encode_registration(command, &(struct reg_register){.node.name = server},
                            below(4) > 0 ? REG_ORIGIN_CLUSTER : REG_ORIGIN_AGENT);
    } else if (choice < 68) {
        encode_catalog_registration(command);
    } else if (choice < 88) {
        encode_status(command, PICK(nodes));
    } else {
        encode_deregistration(command, PICK(nodes));
    }
}

static void encode_local_command(struct buf *command)
{
    const struct slice node = SLICE_LIT(LOCAL_NODE);
    const size_t choice = below(6);
    if (choice < 3) {
        encode_registration(command, &(struct reg_register){.node.name = node}, REG_ORIGIN_AGENT);
    } else if (choice < 5) {
        encode_status(command, node);
    } else {
        encode_deregistration(command, node);
    }
}

/* ---- histories ---- */

/* Returns true if a repetition of the applied registration may move its instance. The instance has
 * stayed on another server, and the registration has changed the conditions for that: it may have
 * removed a running check, or has stored a node check there, which no endpoint combines with it. */
static bool may_move_next_time(struct slice body)
{
    struct reg_register c;
    struct reg_check check;
    struct reg_service instance;
    assert_int_equal(reg_register_decode(body, &c, &check, 1), 0);
    reg_read_begin(F.server.rd);
    const bool is_on_receiver = reg_service_find(F.server.rd, c.node.name, c.service.id, &instance);
    reg_read_end(F.server.rd);
    const bool has_node_check = c.n_checks > 0 && check.service_id.len == 0;
    return (c.flags & REG_REG_SERVICE) != 0 && !is_on_receiver &&
           ((c.flags & REG_REG_REPLACE_CHECKS) != 0 || has_node_check);
}

static void step(bool repeats)
{
    struct buf command = BUF_INIT;
    if (below(5) == 0) {
        encode_local_command(&command);
        (void)apply_local(&command);
        (void)observe();
    } else {
        encode_server_command(&command);
    }
    const struct reg_result result = apply_on_server(&command);
    pass_barrier();
    (void)observe();
    struct reg_command parts;
    assert_int_equal(reg_command_open(buf_slice(&command), &parts), 0);
    if (repeats && result.ok && parts.type == REG_CMD_REGISTER && !may_move_next_time(parts.body)) {
        assert_false(apply_on_server(&command).changed);
        pass_barrier();
        assert_int_equal(observe(), 0);
    }
    buf_fini(&command);
}

static void begin_history(void)
{
    struct buf command = BUF_INIT;
    (void)fixture_setup(NULL);
    for (size_t i = 0; i < 2; i++) {
        encode_server(&command, i, slice_str(nodes[i]));
        (void)apply_on_server(&command);
        buf_reset(&command);
    }
    encode_client_node(&command);
    (void)apply_on_server(&command);
    buf_fini(&command);
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    assert_int_equal(fetch(REG_CACHE_SERVICE, "db"), 0);
    assert_int_equal(fetch(REG_CACHE_NODE, "n1"), 0);
    add_views();
    (void)observe();
}

/* Gives the checks of instances a random service name. A rename under an earlier release has left
 * such rows in stored states. */
static void outdate_copies(void)
{
    struct reg *r = F.server.reg;
    struct buf record = BUF_INIT;
    store_begin(r);
    for (size_t i = 0; i < COUNT(nodes) * COUNT(check_ids); i++) {
        struct reg_check before;
        if (rows_keep_check(r, slice_str(nodes[i / COUNT(check_ids)]),
                            slice_str(check_ids[i % COUNT(check_ids)]), &record, &before) &&
            before.service_id.len > 0 && !slice_is(before.node, LOCAL_NODE)) {
            struct reg_check after = before;
            after.service_name = PICK(services);
            rows_unindex_check(r, &before, &after);
            rows_put_check(r, &after);
        }
    }
    r->all_changed = true;
    reg_commit(r);
    buf_fini(&record);
    pass_barrier();
    for (size_t i = 0; i < n_views; i++) {
        views[i].body = 0; /* no command has made this change */
    }
    (void)observe();
}

/* Every other history has checks with outdated copies. Every third one deletes lazily. Garbage
 * collection also notifies, so that history repeats no command. */
static void run_history(void)
{
    is_lazy = seed % 3 == 0;
    random_state = hash64_mix(seed);
    begin_history();
    if (is_lazy) {
        F.server.reg->gc->inline_max_us = F.server.reg->gc->inline_rows_min = 0;
        F.server.reg->gc->step_us = 1;
    }
    for (unsigned i = 0; i < STEPS; i++) {
        if (seed % 2 == 0 && i % (STEPS / 6) == 0) {
            outdate_copies();
        }
        step(!is_lazy && i % 4 == 0);
    }
    for (; n_views > 0; n_views--) {
        struct view *view = &views[n_views - 1];
        reg_watch_remove(reg_reader_watch(view->store->rd), &view->sub);
    }
    (void)fixture_teardown(NULL);
}

static uint64_t environment_number(const char *name, uint64_t fallback)
{
    const char *text = getenv(name);
    return text != NULL ? strtoull(text, NULL, 10) : fallback;
}

static void test_each_change_touches_its_keys(void **state)
{
    (void)state;
    const uint64_t first = environment_number("SEED", 1);
    const uint64_t histories = environment_number("HISTORIES", 12);
    for (seed = first; seed - first < histories; seed++) {
        run_history();
    }
}

static void test_a_local_check_leaves_the_previous_name_of_its_instance(void **state)
{
    (void)state;
    seed = 33;
    run_history();
}

static void test_garbage_collection_raises_the_index_of_an_outdated_name(void **state)
{
    (void)state;
    seed = 12;
    n_deferred_indexes = 0;
    run_history();
    assert_true(n_deferred_indexes > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_change_touches_its_keys),
        cmocka_unit_test(test_a_local_check_leaves_the_previous_name_of_its_instance),
        cmocka_unit_test(test_garbage_collection_raises_the_index_of_an_outdated_name)};
    log_set_level(LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
