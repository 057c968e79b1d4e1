/* agent/settings/validate.h: numbers of Consul's files that mean "none" or "the usual". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "agent/config/loader.h"

#define SECOND INT64_C(1000000000)

/* A server whose file has @stanza, finished. */
static void load(struct config *c, const char *stanza)
{
    struct errmsg e = {""};
    char text[512];
    snprintf(
        text, sizeof text,
        "{\"node_name\": \"n1\", \"server\": true, \"bootstrap\": true, \"data_dir\": \"/d\", %s}",
        stanza);
    config_init(c, false);
    if (config_load_text(c, text, strlen(text), "f.json", &e) != 0 || config_finish(c, &e) != 0) {
        fail_msg("%s: %s", stanza, e.text);
    }
}

static void nothing_and_less_mean_what_consul_makes_of_them(void **state)
{
    (void)state;
    struct config c;
    const struct {
        const char *stanza;
        const int64_t *value;
        int64_t meant;
    } rows[] = {
        {"\"limits\": {\"http_max_conns_per_client\": -1}", &c.http_max_conns, 0},
        {"\"limits\": {\"https_handshake_timeout\": \"0s\"}", &c.http.handshake_ns, 600 * SECOND},
        {"\"http_config\": {\"max_header_bytes\": 0}", (int64_t *)&c.http.header_max, 1024 * 1024},
        {"\"dns_config\": {\"recursor_timeout\": \"0s\"}", &c.dns.recursor_timeout_ns, 2 * SECOND},
        {"\"performance\": {\"rpc_hold_timeout\": \"0s\"}", &c.rpc_hold_ns, SECOND / 1000},
        {"\"session_ttl_min\": \"0s\"", &c.api.session_ttl_min_ns, 10 * SECOND},
        {"\"session_ttl_min\": \"-1s\"", &c.api.session_ttl_min_ns, 1},
        {"\"check_deregister_interval_min\": \"0s\"", &c.checks.deregister_min_ns, 1},
        {"\"log_rotate_bytes\": -1", &c.log_rotate_bytes, 0},
        {"\"http_config\": {\"idle_timeout\": \"0s\"}", &c.http.idle_ns, 120 * SECOND},
        {"\"http_config\": {\"read_timeout\": \"999us\"}", &c.http.body_ns, 60 * SECOND},
        {"\"http_config\": {\"read_timeout\": \"1ms\"}", &c.http.body_ns, SECOND / 1000},
        {"\"raft_snapshot_threshold\": 0", &c.raft_snapshot_threshold, 32768},
        {"\"raft_snapshot_threshold\": -1", &c.raft_snapshot_threshold, 32768},
        {"\"gossip_lan\": {\"probe_interval\": \"2s\", \"suspicion_mult\": 0}",
         &c.failure_timeout_ns, 10 * SECOND},
        {"\"gossip_lan\": {\"probe_interval\": \"-1s\", \"suspicion_mult\": 9}",
         &c.failure_timeout_ns, 10 * SECOND},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        load(&c, rows[i].stanza);
        if (*rows[i].value != rows[i].meant) {
            fail_msg("%s: %lld", rows[i].stanza, (long long)*rows[i].value);
        }
        config_fini(&c);
    }
}

static void a_transaction_may_be_as_long_as_a_value(void **state)
{
    (void)state;
    struct config c;
    load(&c, "\"limits\": {\"kv_max_value_size\": 3000000}");
    assert_int_equal(c.api.txn_body_max, 3000000);
    config_fini(&c);
    load(&c, "\"limits\": {\"kv_max_value_size\": 1000, \"txn_max_req_len\": 2000}");
    assert_int_equal(c.api.txn_body_max, 2000);
    config_fini(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nothing_and_less_mean_what_consul_makes_of_them),
        cmocka_unit_test(a_transaction_may_be_as_long_as_a_value),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
