/* How long one log entry keeps all other writes waiting: bench_hold DIR [ROWS [PART-OF-A-NAME]].
 *
 * For each act that concerns many rows: a store in DIR gets ROWS of them (100,000), then the act,
 * then small writes of another client, each as a log entry of its own, until nothing is left to do.
 * Printed are the entry of the act and the longest of the others, with its commit: by the clock,
 * and in CPU time, which other programs do not lengthen. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/log/log.h"
#include "registry/acl/acl_object.h"
#include "registry/catalog/owned.h"
#include "registry/machine/machine.h"
#include "tests/bench/hold.h"

enum { AFTER = 2000 /* small writes */ };

/* ---- acts ---- */

static void act_tree(void)
{
    reg_command_kv(&hold_batch,
                   &(struct reg_kv_op){.verb = REG_KV_DELETE_TREE, .key = SLICE_LIT("many/")});
}

static void act_routes(void)
{
    reg_command_kv(&hold_batch,
                   &(struct reg_kv_op){.verb = REG_KV_DELETE_TREE, .key = SLICE_LIT("routes/")});
}

/* Half of the keys, a hundred at a time, by as many commands as an entry takes. */
static void act_trees(void)
{
    char prefix[HOLD_ID];
    for (unsigned i = 0; i < 500; i++) {
        const struct slice first = hold_numbered(prefix, "many/", i * 100);
        reg_command_kv(&hold_batch, &(struct reg_kv_op){.verb = REG_KV_DELETE_TREE,
                                                        .key = slice_of(first.p, first.len - 2)});
        hold_in_batch += i > 0;
    }
}

static void act_nodes_change(void)
{
    char name[HOLD_ID];
    for (unsigned i = 0; i < 500; i++) {
        reg_command_register(
            &hold_batch, &(struct reg_register){.flags = REG_REG_NODE,
                                                .node = {.name = hold_numbered(name, "node-", i),
                                                         .address = SLICE_LIT("10.0.0.9")}});
        hold_in_batch += i > 0;
    }
}

static void act_nodes_go(void)
{
    char name[HOLD_ID];
    for (unsigned i = 0; i < 500; i++) {
        reg_command_deregister(&hold_batch,
                               &(struct reg_deregister){.node = hold_numbered(name, "node-", i)});
        hold_in_batch += i > 0;
    }
}

static void act_txn(void)
{
    const struct reg_txn_op ops[] = {
        {.kind = REG_TXN_KV, .kv = {.verb = REG_KV_DELETE_TREE, .key = SLICE_LIT("many/000")}},
        {.kind = REG_TXN_KV, .kv = {.verb = REG_KV_SET, .key = SLICE_LIT("many/000/new")}},
    };
    reg_command_txn(&hold_batch, &(struct reg_txn){.ops = ops, .n = 2});
}

static void deregister(const char *service_id)
{
    reg_command_deregister(
        &hold_batch,
        &(struct reg_deregister){.node = SLICE_LIT("big"), .service_id = slice_str(service_id)});
}

static void act_node(void)
{
    deregister("");
}

static void act_instance(void)
{
    deregister("web");
}

static void act_address(void)
{
    reg_command_register(&hold_batch,
                         &(struct reg_register){
                             .flags = REG_REG_NODE,
                             .node = {.name = SLICE_LIT("big"), .address = SLICE_LIT("10.0.0.9")}});
}

static void act_critical(void)
{
    reg_command_check_status(&hold_batch,
                             &(struct reg_check_status){.node = SLICE_LIT("big"),
                                                        .check_id = SLICE_LIT("alive"),
                                                        .status = SLICE_LIT("critical")});
}

static void act_rename(void)
{
    reg_command_register(&hold_batch,
                         &(struct reg_register){.flags = REG_REG_NODE | REG_REG_SERVICE,
                                                .node = {.name = SLICE_LIT("renamed"),
                                                         .address = SLICE_LIT("10.0.0.1"),
                                                         .id = SLICE_LIT(HOLD_UUID_1)},
                                                .service = {.id = SLICE_LIT("consul"),
                                                            .name = SLICE_LIT("consul"),
                                                            .origin = REG_ORIGIN_SYSTEM}});
}

/* They go, and one comes. */
static void act_checks_anew(void)
{
    const struct reg_check c = {.check_id = SLICE_LIT("new"),
                                .name = SLICE_LIT("new"),
                                .status = SLICE_LIT("passing"),
                                .service_id = SLICE_LIT("web")};
    reg_command_register(
        &hold_batch,
        &(struct reg_register){.flags = REG_REG_SERVICE | REG_REG_REPLACE_CHECKS,
                               .node = {.name = SLICE_LIT("big")},
                               .service = {.id = SLICE_LIT("web"), .name = SLICE_LIT("web")},
                               .checks = &c,
                               .n_checks = 1});
}

static void act_instance_with_route(void)
{
    hold_service_route(SLICE_LIT("one-more"), SLICE_LIT("web"));
    hold_in_batch--;
}

static void act_move(void)
{
    reg_command_register(&hold_batch,
                         &(struct reg_register){.flags = REG_REG_SERVICE | REG_REG_MOVE,
                                                .node = {.name = SLICE_LIT("big")},
                                                .service = {.id = SLICE_LIT("one-more"),
                                                            .name = SLICE_LIT("web"),
                                                            .address = SLICE_LIT("10.9.9.9"),
                                                            .origin = REG_ORIGIN_CLUSTER}});
}

/* By the catalog, which leaves what has an owner. */
static void act_catalog_node(void)
{
    const struct reg_txn_op op = {.kind = REG_TXN_NODE,
                                  .verb = REG_TXN_DELETE,
                                  .free_ids = true,
                                  .node = {.name = SLICE_LIT("big")}};
    reg_command_txn(&hold_batch, &(struct reg_txn){.ops = &op, .n = 1});
}

static void act_txn_read(void)
{
    const struct reg_txn_op ops[] = {
        {.kind = REG_TXN_KV, .kv = {.verb = REG_KV_GET_TREE, .key = SLICE_LIT("many/0000")}},
        {.kind = REG_TXN_KV, .kv = {.verb = REG_KV_SET, .key = SLICE_LIT("many/000/new")}},
    };
    reg_command_txn(&hold_batch, &(struct reg_txn){.ops = ops, .n = 2});
}

static void rehome_to(struct slice node)
{
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &list);
    reg_list_add(&lb, node);
    reg_command_rehome(&hold_batch, &(struct reg_rehome){SLICE_LIT("big"), reg_list_end(&lb)});
    buf_fini(&list);
}

static void act_rehome(void)
{
    rehome_to(SLICE_LIT("other"));
}

/* No server can take them. */
static void act_rehome_nowhere(void)
{
    rehome_to(SLICE_LIT("gone"));
}

static void act_destroy(void)
{
    reg_command_session(&hold_batch,
                        &(struct reg_session_op){.verb = REG_SESSION_DESTROY,
                                                 .session = {.id = SLICE_LIT(HOLD_UUID_1)}});
}

static void act_method(void)
{
    reg_command_acl(&hold_batch, &(struct reg_acl_op){
                                     .verb = REG_ACL_DELETE,
                                     .object = {.kind = REG_ACL_METHOD, .id = SLICE_LIT("login")}});
}

static void act_expire(void)
{
    hold_wall_ns = 2000000000;
    buf_reset(&hold_batch);
    reg_batch_begin(&hold_batch, hold_wall_ns);
    reg_command_kv(&hold_batch, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("x")});
}

/* Some commands do a part, and are sent again: while their result is false, or true, or something
 * changed. */
enum again { ONCE, WHILE_FALSE, WHILE_TRUE, WHILE_CHANGED };

static const struct bulk {
    const char *name;
    void (*seed)(void);
    void (*act)(void);
    enum again again;
} acts[] = {
    {"keys below a prefix", seed_keys, act_tree, ONCE},
    {"long keys below a prefix", seed_long_keys, act_tree, ONCE},
    {"keys below 500 prefixes", seed_keys, act_trees, ONCE},
    {"routes in keys", seed_routes, act_routes, ONCE},
    {"keys in a transaction", seed_keys, act_txn, ONCE},
    {"checks of a node", seed_checks, act_node, ONCE},
    {"services of a node", seed_names, act_node, ONCE},
    {"instances of a node", seed_instances, act_node, ONCE},
    {"checks of an instance", seed_instance, act_instance, ONCE},
    {"a node's address", seed_names, act_address, ONCE},
    {"a node's check", seed_names_and_check, act_critical, ONCE},
    {"addresses of 500 nodes", seed_nodes, act_nodes_change, ONCE},
    {"services of 500 nodes", seed_nodes, act_nodes_go, ONCE},
    {"a session releases keys", seed_released, act_destroy, ONCE},
    {"a session deletes keys", seed_deleted, act_destroy, ONCE},
    {"a node with sessions", seed_sessions, act_node, ONCE},
    {"a check with sessions", seed_sessions, act_critical, ONCE},
    {"a node after such a check", seed_ended, act_node, ONCE},
    {"a server's new name", seed_server, act_rename, WHILE_FALSE},
    {"a dead server's instances", seed_owned, act_rehome, WHILE_TRUE},
    {"an instance that moves", seed_owned_instance, act_rehome, WHILE_TRUE},
    {"instances for nobody", seed_owned, act_rehome_nowhere, WHILE_TRUE},
    {"services with routes", seed_names_with_routes, act_node, ONCE},
    {"one more with a route", seed_instances_with_routes, act_instance_with_route, ONCE},
    {"checks follow sessions", seed_followed, act_critical, ONCE},
    {"queries of a session", seed_queries, act_destroy, ONCE},
    {"an instance's new checks", seed_instance, act_checks_anew, WHILE_FALSE},
    {"a server's catalog", seed_server_catalog, act_catalog_node, WHILE_CHANGED},
    {"one more beside consuls", seed_consuls, act_move, ONCE},
    {"a transaction that reads", seed_keys, act_txn_read, ONCE},
    {"binding rules of a method", seed_bindings, act_method, ONCE},
    {"tokens of an auth method", seed_tokens, act_method, ONCE},
    {"a restore of keys", seed_keys, act_restore, ONCE},
    {"a restore of services", seed_names, act_restore, ONCE},
    {"a restore of routes", seed_names_with_routes, act_restore, ONCE},
    {"a restore beside a server", seed_server, act_restore, ONCE},
    {"an older restore beside it", seed_server, act_restore_older, ONCE},
    {"tokens that expire", seed_tokens, act_expire, ONCE},
};

static bool is_again(enum again again, const struct hold_took *t)
{
    return again == WHILE_CHANGED ? t->changed : again != ONCE && t->ok == (again == WHILE_TRUE);
}

static void measure(const struct bulk *a, const char *dir)
{
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/store-%d", dir, (int)(a - acts));
    (void)mkdir(path, 0700);
    hold_open(path);
    a->seed();
    (void)hold_flush();
    struct hold_took act = {0, 0, false, false};
    do {
        a->act();
        hold_in_batch++;
        const struct hold_took t = hold_flush();
        act.wall_ms = t.wall_ms > act.wall_ms ? t.wall_ms : act.wall_ms;
        act.cpu_ms = t.cpu_ms > act.cpu_ms ? t.cpu_ms : act.cpu_ms;
        act.ok = t.ok;
        act.changed = t.changed;
    } while (is_again(a->again, &act));
    struct hold_took most = {0, 0, false, false};
    for (unsigned i = 0; i < AFTER; i++) {
        reg_command_kv(&hold_batch, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("x")});
        hold_in_batch++;
        const struct hold_took t = hold_flush();
        most.wall_ms = t.wall_ms > most.wall_ms ? t.wall_ms : most.wall_ms;
        most.cpu_ms = t.cpu_ms > most.cpu_ms ? t.cpu_ms : most.cpu_ms;
    }
    printf("%-26s %8.1f ms, CPU %8.1f; then at most %6.1f, CPU %6.1f\n", a->name, act.wall_ms,
           act.cpu_ms, most.wall_ms, most.cpu_ms);
    (void)fflush(stdout);
    reg_close(hold_store, false);
}

int main(int argc, char **argv)
{
    if (argc < 2) {
        fprintf(stderr, "usage: bench_hold DIR [ROWS [PART-OF-A-NAME]]\n");
        return 2;
    }
    log_setup(2, LOG_LEVEL_WARN, false);
    hold_rows = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : 100000;
    for (size_t i = 0; i < sizeof acts / sizeof acts[0]; i++) {
        if (argc < 4 || strstr(acts[i].name, argv[3]) != NULL) {
            measure(&acts[i], argv[1]);
        }
    }
    buf_fini(&hold_batch);
    return 0;
}
