/* What there is before an act that bench_hold.c measures: hold_rows of something. */
#include <stdio.h>
#include <string.h>

#include "registry/acl/acl_object.h"
#include "registry/prepared/prepared.h"
#include "tests/bench/hold.h"

void seed_keys(void)
{
    char key[HOLD_ID];
    for (unsigned i = 0; i < hold_rows; i++) {
        hold_put(hold_numbered(key, "many/", i), slice_of(NULL, 0));
    }
}

void seed_long_keys(void)
{
    static char value[15 * 1024];
    char key[HOLD_ID];
    for (unsigned i = 0; i < hold_rows / 10; i++) {
        reg_command_kv(&hold_batch, &(struct reg_kv_op){.verb = REG_KV_SET,
                                                        .key = hold_numbered(key, "many/", i),
                                                        .value = slice_of(value, sizeof value)});
        hold_next();
    }
}

void seed_routes(void)
{
    char key[HOLD_ID];
    for (unsigned i = 0; i < hold_rows; i++) {
        const struct slice folder = hold_numbered(key, "routes/", i / 100);
        (void)snprintf(key + folder.len, HOLD_ID - folder.len, "/%02u", i % 100);
        reg_command_kv(&hold_batch,
                       &(struct reg_kv_op){
                           .verb = REG_KV_SET, .key = slice_str(key), .value = SLICE_LIT("/path")});
        hold_next();
    }
}

void seed_checks(void)
{
    char id[HOLD_ID];
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    for (unsigned i = 0; i < hold_rows; i++) {
        hold_check(hold_numbered(id, "check-", i), slice_of(NULL, 0), "passing");
    }
}

static void seed_services(uint8_t origin, bool alike, bool with_check)
{
    char id[HOLD_ID];
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    for (unsigned i = 0; i < hold_rows; i++) {
        struct slice one = hold_numbered(id, "service-", i);
        hold_service(one, alike ? SLICE_LIT("web") : one, origin, with_check);
    }
}

void seed_names(void)
{
    seed_services(REG_ORIGIN_CATALOG, false, true);
}

void seed_instances(void)
{
    seed_services(REG_ORIGIN_CATALOG, true, true);
}

void seed_names_and_check(void)
{
    seed_services(REG_ORIGIN_CATALOG, false, false);
    hold_check(SLICE_LIT("alive"), slice_of(NULL, 0), "passing");
}

static void seed_instance_of(uint8_t origin)
{
    char id[HOLD_ID];
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    hold_service(SLICE_LIT("web"), SLICE_LIT("web"), origin, false);
    for (unsigned i = 0; i < hold_rows; i++) {
        hold_check(hold_numbered(id, "check-", i), SLICE_LIT("web"), "passing");
    }
}

void seed_instance(void)
{
    seed_instance_of(REG_ORIGIN_CATALOG);
}

void seed_owned_instance(void)
{
    hold_node(SLICE_LIT("other"), "10.0.0.2", "");
    seed_instance_of(REG_ORIGIN_CLUSTER);
}

void seed_server(void)
{
    hold_node(SLICE_LIT("big"), "10.0.0.1", HOLD_UUID_1);
    hold_service(SLICE_LIT("consul"), SLICE_LIT("consul"), REG_ORIGIN_SYSTEM, false);
    seed_services(REG_ORIGIN_AGENT, true, true);
}

void seed_owned(void)
{
    hold_node(SLICE_LIT("other"), "10.0.0.2", "");
    seed_services(REG_ORIGIN_CLUSTER, true, true);
}

static void seed_lock(enum reg_session_behavior behavior)
{
    char key[HOLD_ID];
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    hold_session(SLICE_LIT(HOLD_UUID_1), behavior, (struct reg_list){slice_of(NULL, 0)});
    for (unsigned i = 0; i < hold_rows; i++) {
        hold_put(hold_numbered(key, "many/", i), SLICE_LIT(HOLD_UUID_1));
    }
}

void seed_released(void)
{
    seed_lock(REG_SESSION_RELEASE);
}

void seed_deleted(void)
{
    seed_lock(REG_SESSION_DELETE);
}

void seed_sessions(void)
{
    char id[HOLD_ID];
    char key[HOLD_ID];
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &list);
    reg_list_add(&lb, SLICE_LIT("alive"));
    const struct reg_list checks = reg_list_end(&lb);
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    hold_check(SLICE_LIT("alive"), slice_of(NULL, 0), "passing");
    for (unsigned i = 0; i < hold_rows; i++) {
        hold_session(hold_numbered(id, HOLD_UUID_N, i), REG_SESSION_RELEASE, checks);
        hold_put(hold_numbered(key, "many/", i), slice_str(id));
    }
    buf_fini(&list);
}

/* Its sessions have ended just now, as the check has turned. */
void seed_ended(void)
{
    seed_sessions();
    (void)hold_flush();
    reg_command_check_status(&hold_batch,
                             &(struct reg_check_status){.node = SLICE_LIT("big"),
                                                        .check_id = SLICE_LIT("alive"),
                                                        .status = SLICE_LIT("critical")});
    hold_in_batch++;
}

void seed_tokens(void)
{
    reg_command_acl(&hold_batch, &(struct reg_acl_op){
                                     .verb = REG_ACL_CREATE,
                                     .object = {.kind = REG_ACL_METHOD, .id = SLICE_LIT("login")}});
    hold_next();
    for (unsigned i = 0; i < hold_rows; i++) {
        hold_token(i, 1000000000);
    }
}

/* Many nodes at once, each with many services or few: 500 of them change, or go. */
void seed_nodes(void)
{
    char id[HOLD_ID];
    char name[HOLD_ID];
    for (unsigned i = 0; i < hold_rows; i++) {
        const struct slice on = hold_numbered(name, "node-", i % 500);
        const struct slice one = hold_numbered(id, "service-", i);
        reg_command_register(
            &hold_batch,
            &(struct reg_register){.flags = REG_REG_SERVICE | (i < 500 ? REG_REG_NODE : 0),
                                   .node = {.name = on, .address = SLICE_LIT("10.0.0.1")},
                                   .service = {.id = one, .name = one}});
        hold_next();
    }
}

void seed_names_with_routes(void)
{
    char id[HOLD_ID];
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    for (unsigned i = 0; i < hold_rows; i++) {
        const struct slice one = hold_numbered(id, "service-", i);
        hold_service_route(one, one);
    }
}

void seed_instances_with_routes(void)
{
    char id[HOLD_ID];
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    for (unsigned i = 0; i < hold_rows; i++) {
        hold_service_route(hold_numbered(id, "service-", i), SLICE_LIT("web"));
    }
}

void seed_server_catalog(void)
{
    hold_node(SLICE_LIT("big"), "10.0.0.1", HOLD_UUID_1);
    hold_service(SLICE_LIT("consul"), SLICE_LIT("consul"), REG_ORIGIN_SYSTEM, false);
    seed_services(REG_ORIGIN_CATALOG, true, true);
}

/* As many nodes, each with what somebody else calls "consul". */
void seed_consuls(void)
{
    char name[HOLD_ID];
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    for (unsigned i = 0; i < hold_rows; i++) {
        reg_command_register(
            &hold_batch,
            &(struct reg_register){
                .flags = REG_REG_SERVICE | REG_REG_NODE,
                .node = {.name = hold_numbered(name, "node-", i), .address = SLICE_LIT("10.0.0.1")},
                .service = {.id = SLICE_LIT("consul"), .name = SLICE_LIT("consul")}});
        hold_next();
    }
}

/* A check of type "session" names one of them. */
void seed_followed(void)
{
    seed_sessions();
    const struct reg_check c = {.check_id = SLICE_LIT("leader"),
                                .name = SLICE_LIT("leader"),
                                .status = SLICE_LIT("passing"),
                                .type = SLICE_LIT("session"),
                                .probe = {.target = SLICE_LIT("leader")}};
    reg_command_register(
        &hold_batch,
        &(struct reg_register){.node = {.name = SLICE_LIT("big")}, .checks = &c, .n_checks = 1});
    hold_next();
}

void seed_queries(void)
{
    char id[HOLD_ID];
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    hold_session(SLICE_LIT(HOLD_UUID_1), REG_SESSION_RELEASE, (struct reg_list){slice_of(NULL, 0)});
    for (unsigned i = 0; i < hold_rows; i++) {
        const struct slice one = hold_numbered(id, HOLD_UUID_N, i);
        reg_command_prepared(&hold_batch,
                             &(struct reg_prepared_op){.verb = REG_PREPARED_CREATE,
                                                       .q = {.id = one,
                                                             .name = one,
                                                             .service = SLICE_LIT("web"),
                                                             .session = SLICE_LIT(HOLD_UUID_1)}});
        hold_next();
    }
}

void seed_bindings(void)
{
    char id[HOLD_ID];
    reg_command_acl(&hold_batch, &(struct reg_acl_op){
                                     .verb = REG_ACL_CREATE,
                                     .object = {.kind = REG_ACL_METHOD, .id = SLICE_LIT("login")}});
    hold_next();
    for (unsigned i = 0; i < hold_rows; i++) {
        reg_command_acl(&hold_batch,
                        &(struct reg_acl_op){.verb = REG_ACL_CREATE,
                                             .object = {.kind = REG_ACL_BINDING,
                                                        .id = hold_numbered(id, HOLD_UUID_N, i),
                                                        .method = SLICE_LIT("login")}});
        hold_next();
    }
}
