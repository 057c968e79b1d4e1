/* Values come from small sets, so that instances share addresses, routes and tags, and IDs move
 * between the services. */
#include "tests/support/churn.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "registry/disk/disk.h"

#define CHOOSE(churn, ...)                                  \
    churn_choose(churn, (const char *const[]){__VA_ARGS__}, \
                 sizeof((const char *const[]){__VA_ARGS__}) / sizeof(char *))

struct name {
    char text[24];
};

unsigned churn_pick(struct churn *churn, unsigned limit)
{
    return (unsigned)rng_below(&churn->rng, limit);
}

static const char *churn_choose(struct churn *churn, const char *const *texts, size_t count)
{
    return texts[churn_pick(churn, (unsigned)count)];
}

static struct name churn_name(const char *prefix, unsigned number)
{
    struct name name;
    (void)snprintf(name.text, sizeof name.text, "%s%u", prefix, number);
    return name;
}

static struct reg_list churn_list(struct buf *room, const char *first, const char *second)
{
    struct reg_list_builder list;
    reg_list_begin(&list, room);
    if (*second != '\0') {
        reg_list_add(&list, slice_str(first));
        reg_list_add(&list, slice_str(second));
    }
    return reg_list_end(&list);
}

static void churn_apply(struct churn *churn, struct buf *command)
{
    free(test_store_apply(&churn->store, command, 0).payload);
    buf_fini(command);
}

static void churn_register(struct churn *churn, const struct reg_register *registration)
{
    struct buf command = BUF_INIT;
    reg_command_register(&command, registration);
    churn_apply(churn, &command);
}

static void churn_node(struct churn *churn, const char *node)
{
    struct buf meta = BUF_INIT;
    const struct name address = churn_name("10.0.0.", churn_pick(churn, 20));
    struct reg_register registration = {.flags = REG_REG_NODE};
    registration.node.name = slice_str(node);
    registration.node.address = slice_str(address.text);
    registration.node.meta = churn_list(&meta, "rack", CHOOSE(churn, "", "", "a", "b"));
    churn_register(churn, &registration);
    buf_fini(&meta);
}

static void churn_instance(struct churn *churn, const char *node, const char *id)
{
    struct buf tags = BUF_INIT;
    struct buf meta = BUF_INIT;
    const struct name address = churn_name("10.1.0.", churn_pick(churn, 200));
    struct reg_register registration = {.flags = REG_REG_SERVICE, .node.name = slice_str(node)};
    struct reg_service *service = &registration.service;
    service->id = slice_str(id);
    service->name = slice_str(CHOOSE(churn, "web", "web", "web", "Web", "db", "db"));
    service->address = slice_str(
        CHOOSE(churn, address.text, address.text, address.text, "", "fd00::1", "host.example"));
    service->port = 80 + (int)churn_pick(churn, 8);
    service->weight_passing = churn_pick(churn, 300) == 0 ? 2 : 1;
    service->weight_warning = 1;
    service->tags = churn_list(&tags, CHOOSE(churn, "blue", "green"),
                               churn_pick(churn, 50) == 0 ? id : CHOOSE(churn, "", "v1"));
    service->meta = churn_list(&meta, CHOOSE(churn, "route-a", "route-a", "route-b"),
                               churn_pick(churn, 100) == 0 ? CHOOSE(churn, "/rare", "invalid !")
                                                           : CHOOSE(churn, "", "/x", "/x", "/y"));
    churn_register(churn, &registration);
    buf_fini(&tags);
    buf_fini(&meta);
}

/* An empty @id writes a check of the node. A check can move to another instance. */
static void churn_check(struct churn *churn, const char *node, const char *id)
{
    const struct name check_id = churn_name("c", churn_pick(churn, CHURN_IDS));
    const char *failing = *id == '\0' && churn_pick(churn, 4) > 0 ? "passing" : "critical";
    const struct reg_check check = {
        .check_id = slice_str(*id == '\0' ? "disk" : check_id.text),
        .service_id = slice_str(id),
        .status = slice_str(CHOOSE(churn, "passing", "passing", "warning", failing))};
    churn_register(churn, &(struct reg_register){
                              .node.name = slice_str(node), .checks = &check, .n_checks = 1});
}

static void churn_fail_transaction(struct churn *churn, const char *node, const char *id)
{
    struct buf command = BUF_INIT;
    const struct reg_txn_op operations[] = {
        {.kind = REG_TXN_SERVICE,
         .verb = REG_TXN_DELETE,
         .service = {.node = slice_str(node), .id = slice_str(id)}},
        {.kv = {.verb = REG_KV_SET, .key = SLICE_LIT("a/b/rolled-back")}},
        {.kv = {.verb = REG_KV_GET, .key = SLICE_LIT("missing")}}};
    reg_command_txn(&command, &(struct reg_txn){operations, 3});
    churn_apply(churn, &command);
}

/* Deletes a node that has too many instances for one log entry. */
static void churn_delete_lazily(struct churn *churn)
{
    enum { INSTANCES = 500 };
    struct buf command = BUF_INIT;
    struct name *ids = calloc(INSTANCES, sizeof *ids);
    struct reg_txn_op *operations = calloc(INSTANCES, sizeof *operations);
    assert_non_null(ids);
    assert_non_null(operations);
    for (unsigned i = 0; i < INSTANCES; i++) {
        ids[i] = churn_name("many", i);
        operations[i] = (struct reg_txn_op){
            .kind = REG_TXN_SERVICE,
            .verb = REG_TXN_SET,
            .service = {
                .node = SLICE_LIT("n0"), .id = slice_str(ids[i].text), .name = SLICE_LIT("db")}};
    }
    reg_command_txn(&command, &(struct reg_txn){operations, INSTANCES});
    churn_apply(churn, &command);
    (void)test_deregister(&churn->store, "n0", NULL, NULL);
    free(operations);
    free(ids);
}

/* Installs a copy of the state in which another server has replaced an instance. */
static void churn_transfer_state(struct churn *churn, const char *node, const char *id)
{
    struct errmsg error;
    struct test_store other = {0};
    test_store_open(&other);
    char *path = test_store_send(&churn->store, &other);
    assert_int_equal(reg_install(other.reg, path, &error), 0);
    free(path);
    other.raft_index = churn->store.raft_index;
    (void)test_service(&other, node, id, "web", "10.2.0.1", 1, "transferred", NULL);
    (void)test_put(&other, "a/transferred", id);
    path = test_store_send(&other, &churn->store);
    assert_int_equal(reg_install(churn->store.reg, path, &error), 0);
    free(path);
    churn->store.raft_index = other.raft_index;
    test_store_close(&other);
}

void churn_step(struct churn *churn)
{
    const struct name node = churn_name("n", churn_pick(churn, CHURN_NODES));
    const struct name id = churn_name("i", churn_pick(churn, CHURN_IDS));
    const unsigned kind = churn_pick(churn, 1000);
    if (kind < 400) {
        churn_instance(churn, node.text, id.text);
    } else if (kind < 650) {
        churn_check(churn, node.text, id.text);
    } else if (kind < 750) {
        (void)test_deregister(&churn->store, node.text, id.text, NULL);
    } else if (kind < 820) {
        const struct name check = churn_name("c", churn_pick(churn, CHURN_IDS));
        (void)test_deregister(&churn->store, node.text, NULL, CHOOSE(churn, check.text, "disk"));
    } else if (kind < 880) {
        churn_check(churn, node.text, "");
    } else if (kind < 950) {
        churn_node(churn, node.text);
    } else if (kind < 993) {
        churn_fail_transaction(churn, node.text, id.text);
    } else if (kind < 995) {
        (void)test_deregister(&churn->store, node.text, NULL, NULL);
    } else if (kind < 998) {
        churn_delete_lazily(churn);
    } else {
        churn_transfer_state(churn, node.text, id.text);
    }
}

void churn_open(struct churn *churn)
{
    const char *text = getenv("SEED");
    const unsigned long long seed = text != NULL ? strtoull(text, NULL, 10) : 1;
    print_message("SEED=%llu\n", seed);
    rng_seed(&churn->rng, seed);
    test_store_open(&churn->store);
    for (unsigned n = 0; n < CHURN_NODES; n++) {
        const struct name node = churn_name("n", n);
        churn_node(churn, node.text);
        for (unsigned i = 0; i < CHURN_IDS - 4; i++) {
            churn_instance(churn, node.text, churn_name("i", i).text);
        }
    }
}
