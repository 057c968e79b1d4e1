/* cluster/protocol.h: messages survive encoding, and a decoder rejects every truncated message. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/protocol.h"

/* Decodes @payload, and encodes the result into @again. */
typedef int recode_fn(struct slice payload, struct buf *again);

#define DEFINE_RECODE(message)                                           \
    static int recode_##message(struct slice payload, struct buf *again) \
    {                                                                    \
        struct agent_##message decoded;                                  \
        const int rc = agent_##message##_decode(payload, &decoded);      \
        if (rc == 0) {                                                   \
            agent_##message##_encode(again, &decoded);                   \
        }                                                                \
        return rc;                                                       \
    }
DEFINE_RECODE(hello)
DEFINE_RECODE(tunnel_hello)
DEFINE_RECODE(status)
DEFINE_RECODE(welcome)
DEFINE_RECODE(refusal)
DEFINE_RECODE(call)
DEFINE_RECODE(response)

static const struct agent_status status = {
    .has_leader = true,
    .leader_age_ms = 12,
    .heartbeat_ms = 5000,
    .agents = 7,
    .feature_version = FEATURE_VERSION,
    .failure_timeout_ms = 27000,
    .n_servers = 2,
    .servers = {{{"a", 1}, {"id-a", 4}, {"10.0.0.1:8300", 13}, REG_SERVER_ALIVE, true},
                {{"b", 1}, {"id-b", 4}, {"10.0.0.2:8300", 13}, REG_SERVER_FAILED, false}}};

/* Checks the round trip with a field that a later version appends. */
static void assert_round_trip(struct buf *payload, recode_fn *recode)
{
    struct buf again = BUF_INIT;
    const size_t length = payload->len;
    buf_put_u32(payload, 1);
    assert_int_equal(recode(buf_slice(payload), &again), 0);
    assert_int_equal(again.len, length);
    assert_memory_equal(again.p, payload->p, length);
    buf_fini(&again);
    buf_fini(payload);
}

/* Also checks every truncation. */
static void assert_codec(struct buf *payload, recode_fn *recode)
{
    struct buf unused = BUF_INIT;
    for (size_t cut = 0; cut < payload->len; cut++) {
        assert_int_equal(recode(slice_of(payload->p, cut), &unused), E_PROTO);
    }
    buf_fini(&unused);
    assert_round_trip(payload, recode);
}

static void the_messages_of_an_agent_survive_encoding(void **state)
{
    (void)state;
    struct buf payload = BUF_INIT;
    const struct agent_hello hello = {
        .feature_version = FEATURE_VERSION,
        .cluster = {1, 2, 3},
        .incarnation = 4,
        .highest_index = 5,
        .reconnect_timeout_ms = 6,
        .serf_port = 8301,
        .flags = AGENT_HELLO_SAME_CLUSTER,
        .release = SLICE_LIT("9.8.7"),
        .secret = SLICE_LIT("secret"),
        .datacenter = SLICE_LIT("dc1"),
        .version = SLICE_LIT("1.16.4"),
        .node = {.name = SLICE_LIT("host"), .address = SLICE_LIT("10.0.0.7")},
        .tokens = {SLICE_LIT("agent"), SLICE_LIT("default"), SLICE_LIT("dns")}};
    agent_hello_encode(&payload, &hello);
    struct agent_hello decoded;
    const size_t before_secret = payload.len - hello.secret.len - sizeof(uint32_t);
    const size_t before_flags = before_secret - hello.release.len - sizeof(uint32_t) - 1;
    for (size_t cut = 0; cut < before_flags; cut++) {
        assert_int_equal(agent_hello_decode(slice_of(payload.p, cut), &decoded), E_PROTO);
    }
    /* An agent below the floor sends less, and must get a refusal with that reason. */
    assert_int_equal(agent_hello_decode(slice_of(payload.p, before_flags), &decoded), 0);
    assert_int_equal(decoded.flags, 0);
    assert_int_equal(decoded.release.len, 0);
    assert_int_equal(agent_hello_decode(slice_of(payload.p, before_secret), &decoded), 0);
    assert_int_equal(decoded.secret.len, 0);
    assert_round_trip(&payload, recode_hello);
    agent_tunnel_hello_encode(&payload, &(struct agent_tunnel_hello){.ticket = {1, 2, 3}});
    assert_codec(&payload, recode_tunnel_hello);
    agent_call_encode(&payload, &(struct agent_call){9, AGENT_CALL_LEAVE, SLICE_LIT("\1")});
    assert_codec(&payload, recode_call);
}

static void the_messages_of_a_server_survive_encoding(void **state)
{
    (void)state;
    struct buf payload = BUF_INIT;
    agent_status_encode(&payload, &status);
    assert_round_trip(&payload, recode_status);
    agent_welcome_encode(&payload, &(struct agent_welcome){{1}, {2}, SLICE_LIT("a"), status, {0}});
    assert_codec(&payload, recode_welcome);
    agent_refusal_encode(&payload, &(struct agent_refusal){AGENT_REFUSED_BUSY, SLICE_LIT("full"),
                                                           SLICE_LIT("10.0.0.2:8300")});
    assert_codec(&payload, recode_refusal);
    agent_response_encode(&payload, &(struct agent_response){9, E_NOTLEADER, SLICE_LIT("body")});
    assert_codec(&payload, recode_response);
}

static void commands_and_results_are_read_in_sequence(void **state)
{
    (void)state;
    struct buf body = BUF_INIT;
    struct agent_command command = {SLICE_LIT("token"), SLICE_LIT("::1"), SLICE_LIT("note"),
                                    SLICE_LIT("bytes")};
    struct agent_result result = {E_UNKNOWN, E_DENIED, true, false, 8, SLICE_LIT("why")};
    agent_command_encode(&body, &command);
    agent_result_encode(&body, &result);
    command = (struct agent_command){0};
    result = (struct agent_result){0};
    struct rd in = rd_of(buf_slice(&body));
    assert_int_equal(agent_command_decode(&in, &command), 0);
    assert_int_equal(agent_result_decode(&in, &result), 0);
    assert_true(slice_is(command.token, "token") && slice_is(command.address, "::1"));
    assert_true(slice_is(command.note, "note") && slice_is(command.command, "bytes"));
    assert_true(result.status == E_UNKNOWN && result.rejection == E_DENIED && result.index == 8);
    assert_true(result.ok && !result.changed && slice_is(result.text, "why"));
    assert_int_equal(agent_result_decode(&in, &result), E_PROTO);
    buf_fini(&body);
}

static void values_beyond_their_limits_are_rejected(void **state)
{
    (void)state;
    struct buf payload = BUF_INIT;
    struct agent_status decoded = {0};
    struct agent_response response;
    agent_status_encode(&payload, &decoded);
    payload.p[payload.len - 2] = REG_SERVERS_MAX + 1; /* before the feature version */
    for (unsigned i = 0; i < 4 * REG_SERVERS_MAX; i++) {
        buf_put_u64(&payload, 0);
    }
    assert_int_equal(agent_status_decode(buf_slice(&payload), &decoded), E_PROTO);
    buf_reset(&payload);
    agent_response_encode(&payload, &(struct agent_response){.status = 1});
    assert_int_equal(agent_response_decode(buf_slice(&payload), &response), E_PROTO);
    buf_fini(&payload);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_messages_of_an_agent_survive_encoding),
        cmocka_unit_test(the_messages_of_a_server_survive_encoding),
        cmocka_unit_test(commands_and_results_are_read_in_sequence),
        cmocka_unit_test(values_beyond_their_limits_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
