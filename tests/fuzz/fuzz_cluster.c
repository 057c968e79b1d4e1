/* The messages between a client agent and a server (cluster/protocol.h), and their vetting.
 *
 * The first byte of an input is the frame type, and the rest is the payload. The commands of a call
 * that pass the vetting are applied to a store. They must not change another node or serfHealth. */
#include <assert.h>
#include <stdlib.h>

#include "cluster/server/vetting.h"
#include "registry/cache/zone_subnets.h"
#include "registry/machine/commands.h"
#include "tests/fuzz/quiet.h"
#include "tests/support/store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void add_agent_node(struct test_store *store, const char *name)
{
    struct buf command = BUF_INIT;
    const struct reg_check health = {.check_id = SLICE_LIT("serfHealth"),
                                     .status = SLICE_LIT("passing"),
                                     .origin = REG_ORIGIN_SYSTEM};
    const struct reg_register registration = {
        .flags = REG_REG_NODE,
        .node = {.name = slice_str(name), .address = SLICE_LIT("10.0.0.7")},
        .checks = &health,
        .n_checks = 1};
    reg_command_register(&command, &registration);
    (void)test_store_apply(store, &command, 0);
    buf_fini(&command);
}

/* Returns a number that grows with each change of a record that the agent "host" does not own. */
static uint64_t protected_indexes(struct test_store *store)
{
    struct reg_node node;
    struct reg_check health;
    reg_read_begin(store->rd);
    const bool exist = reg_node_find(store->rd, SLICE_LIT("host"), &node) &&
                       reg_check_find(store->rd, node.name, SLICE_LIT("serfHealth"), &health);
    assert(exist);
    const uint64_t sum = node.modify_index + health.modify_index +
                         reg_index(store->rd, REG_W_NODE, SLICE_LIT("other")) +
                         reg_index(store->rd, REG_W_NODE_CHECKS, SLICE_LIT("other"));
    reg_read_end(store->rd);
    return sum;
}

static void try_commands(struct slice body)
{
    struct test_store store = {0};
    struct agent_command command;
    struct errmsg why;
    test_store_open(&store);
    add_agent_node(&store, "host");
    add_agent_node(&store, "other");
    (void)test_service(&store, "other", "web", "web", "", 0, NULL, "passing");
    const uint64_t before = protected_indexes(&store);
    const struct vet_context context = {.store = store.reg,
                                        .reader = store.rd,
                                        .decoded = reg_decoded_new(),
                                        .node = SLICE_LIT("host")};
    for (struct rd in = rd_of(body); agent_command_decode(&in, &command) == 0;) {
        struct buf vetted = BUF_INIT;
        if (vet_command(&context, &command, &vetted, &why) == 0 && vetted.len > 0) {
            const int verdict_of_leader =
                reg_command_validate(context.decoded, buf_slice(&vetted), &why);
            assert(verdict_of_leader == 0);
            (void)test_store_apply(&store, &vetted, 0);
        }
        buf_fini(&vetted);
    }
    const uint64_t after = protected_indexes(&store);
    assert(after == before);
    reg_decoded_free(context.decoded);
    test_store_close(&store);
}

static void try_message_of_agent(uint8_t type, struct slice payload)
{
    struct agent_hello hello;
    struct agent_tunnel_hello tunnel_hello;
    struct agent_call call;
    struct errmsg why;
    if (type == AGENT_HELLO) {
        (void)agent_tunnel_hello_decode(payload, &tunnel_hello);
        if (agent_hello_decode(payload, &hello) == 0 && vet_hello(&hello, "dc1", "", &why) == 0) {
            assert(hello.node.name.len > 0 && hello.node.name.len <= VET_NODE_NAME_MAX);
        }
    } else if (type == AGENT_CALL && agent_call_decode(payload, &call) == 0 &&
               call.kind == AGENT_CALL_PROPOSE) {
        try_commands(call.body);
    }
}

static void try_zone_subnets(struct slice encoded)
{
    const uint8_t address[ZONE_ADDRESS_SIZE] = {0};
    const struct zone_map map = {.of_servers = zone_subnets_new(address)};
    (void)zone_subnets_set(map.of_servers, encoded);
    (void)zone_subnets_name(&map, zone_subnets_find(&map, address, ZONE_ADDRESS_BITS));
    zone_subnets_free(map.of_servers);
}

static void try_message_of_server(uint8_t type, struct slice payload)
{
    struct agent_welcome welcome;
    struct agent_refusal refusal;
    struct agent_response response;
    struct agent_result result;
    if (type == AGENT_WELCOME) {
        try_zone_subnets(agent_welcome_decode(payload, &welcome) == 0 ? welcome.zone_subnets
                                                                      : payload);
    } else if (type == AGENT_HEARTBEAT) {
        (void)agent_status_decode(payload, &welcome.status);
    } else if (type == AGENT_REFUSED) {
        (void)agent_refusal_decode(payload, &refusal);
    } else if (type == AGENT_RESPONSE && agent_response_decode(payload, &response) == 0) {
        for (struct rd in = rd_of(response.body); agent_result_decode(&in, &result) == 0;) {
            assert(result.status <= 0 && result.rejection <= 0);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static bool is_quiet;
    if (!is_quiet) {
        quiet();
        is_quiet = true;
    }
    if (size == 0) {
        return -1;
    }
    const struct slice payload = slice_of((const char *)data + 1, size - 1);
    try_message_of_agent(data[0], payload);
    try_message_of_server(data[0], payload);
    return 0;
}
