/* agent/config: what is accepted, what is refused, and in which words. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "agent/config/config_cluster.h"
#include "agent/config/config_exposed.h"
#include "agent/config/config_load.h"
#include "agent/config/config_recursors.h"
#include "agent/config/loader.h"
#include "agent/settings/changes.h"
#include "agent/settings/setting.h"

/* Load @text into a fresh server configuration and finish it. */
static int load(struct config *c, const char *text, struct errmsg *e)
{
    static const char base[] =
        "{\"node_name\": \"n1\", \"server\": true, \"bootstrap\": true, \"data_dir\": \"/d\"}";
    config_init(c, false);
    assert_int_equal(config_load_text(c, base, sizeof base - 1, "base", e), 0);
    int rc = config_load_text(c, text, strlen(text), "f.json", e);
    return rc == 0 ? config_finish(c, e) : rc;
}

/* Asserts that @path is the only setting with a warning that it has no effect. NULL: none is. */
static void assert_only_unused(const struct config *c, const char *path)
{
    unsigned count = 0;
    for (size_t i = 0; i < c->given.n; i++) {
        if (c->given.items[i].warn) {
            assert_string_equal(c->given.items[i].path, path != NULL ? path : "");
            count++;
        }
    }
    assert_int_equal(count, path != NULL);
}

static void mistakes_are_named_with_file_and_key(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *error;
    } rows[] = {
        {"{", "f.json: line 1, column 1: string or '}' expected near end of file"},
        {"[]", "f.json: expected an object, got a list"},
        {"{\"nodename\": \"x\"}",
         "f.json: line 1: invalid config key nodename (did you mean node_name?)"},
        {"{\"no_such_thing_at_all\": 1}",
         "f.json: line 1: invalid config key no_such_thing_at_all"},
        {"{\"ports\": {\"htp\": 1}}",
         "f.json: line 1: invalid config key ports.htp (did you mean ports.http?)"},
        {"{\"consul_version\": \"1.21\"}",
         "consul_version: \"1.21\" is not a version number such as 2.1.0"},
        {"{\"node_name\": 5}",
         "f.json: line 1: node_name: expected a string, got a number; write it in double quotes"},
        {"{\"ports\": {\"http\": \"80\"}}",
         "f.json: line 1: ports.http: expected a whole number, got a string; write it without "
         "quotes"},
        {"{\"ports\": 1}", "f.json: line 1: ports: expected an object, got a number"},
        {"{\"server\": \"yes\"}",
         "f.json: line 1: server: expected a boolean, got a string; write true or false, without "
         "quotes"},
        {"{\"max_query_time\": \"10\"}",
         "f.json: line 1: max_query_time: invalid duration \"10\" (write for example \"10s\")"},
        {"{\"max_query_time\": 10}",
         "f.json: line 1: max_query_time: expected a duration such as \"10s\", got a number"},
        {"{\"node_meta\": {\"a\": 1}}",
         "f.json: line 1: node_meta: expected an object of strings, got a number"},
        {"{\"recursors\": [1]}",
         "f.json: line 1: recursors: expected a list of strings, got a number"},
        {"{\"dns_config\": {\"recursor_timeout\": 5}}",
         "f.json: line 1: dns_config.recursor_timeout: expected a duration such as \"10s\", got a "
         "number"},
        {"{\"encrypt_verify_incoming\": 1}",
         "f.json: line 1: encrypt_verify_incoming: expected a boolean, got a number; write true or "
         "false, without quotes"},
        {"{\"dns_config\": {\"service_ttl\": {\"*\": 5}}}",
         "f.json: line 1: dns_config.service_ttl: expected a duration such as \"10s\", got a "
         "number"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        int rc = load(&c, rows[i].text, &e);
        if (rc != E_INVAL || strcmp(e.text, rows[i].error) != 0) {
            fail_msg("%s: got %d, \"%s\"", rows[i].text, rc, e.text);
        }
        config_fini(&c);
    }
}

static void values_that_cannot_work_are_refused(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *error;
    } rows[] = {
        {"{\"data_dir\": \"\"}",
         "data_dir cannot be empty: specify -data-dir=<directory>, or use -dev for a temporary "
         "server"},
        {"{\"datacenter\": \"\"}", "datacenter cannot be empty"},
        {"{\"datacenter\": \"a.b\"}",
         "datacenter can only contain lowercase alphanumeric, - or _ characters."},
        {"{\"node_id\": \"x\"}", "node_id: \"x\" is not a UUID"},
        {"{\"log_level\": \"loud\"}",
         "Invalid log level: loud. Valid log levels are: [TRACE DEBUG INFO WARN ERR]"},
        {"{\"ports\": {\"http\": 70000}}",
         "ports.http: invalid port: 70000 (use 1 to 65535, or -1 for none)"},
        {"{\"ports\": {\"dns\": 8500}}", "ports.dns: port 8500 is already used for ports.http"},
        {"{\"ports\": {\"server\": -1}}", "ports.server: this port cannot be disabled on a server"},
        {"{\"performance\": {\"raft_multiplier\": 11}}",
         "performance.raft_multiplier cannot be 11. Must be between 1 and 10"},
        {"{\"dns_config\": {\"recursor_strategy\": \"nearest\"}}",
         "dns_config.recursor_strategy: must be \"sequential\" or \"random\", not \"nearest\""},
        {"{\"recursors\": [\"10.0.0.53\", \"10.0.0.2:dns\"]}",
         "recursors: \"10.0.0.2:dns\" is not an IP address with an optional port"},
        {"{\"check_output_max_size\": 0}",
         "check_output_max_size: must be between 1 and 1048576, not 0"},
        {"{\"bootstrap_expect\": 3}",
         "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive"},
        {"{\"bootstrap\": false, \"bootstrap_expect\": -1}",
         "bootstrap_expect cannot be -1. Must be greater than or equal to zero"},
        {"{\"bootstrap\": false, \"bootstrap_expect\": 65}",
         "bootstrap_expect cannot be 65. Must be at most 64"},
        {"{\"server\": false}", "'bootstrap = true' requires 'server = true'"},
        {"{\"server\": false, \"bootstrap\": false, \"bootstrap_expect\": 3}",
         "'bootstrap_expect > 0' requires 'server = true'"},
        {"{\"dead_server_timeout\": \"10ms\"}",
         "dead_server_timeout: must be between 1s and 720h0m0s, not 10ms"},
        {"{\"autopilot\": {\"min_quorum\": 65}}",
         "autopilot.min_quorum: must be between 0 and 64, not 65"},
        {"{\"server\": false, \"bootstrap\": false, \"advertise_reconnect_timeout\": \"-1s\"}",
         "advertise_reconnect_timeout cannot be negative"},
        {"{\"retry_join\": [\"{{ GetMyIP }}\"]}",
         "retry_join: {{ GetMyIP }}: unknown function \"GetMyIP\""},
        {"{\"ui\": true, \"ui_dir\": \"/x\"}",
         "ui and ui_dir (ui_config.enabled and ui_config.dir) are mutually exclusive: remove "
         "ui_dir to use the built-in web console"},
        {"{\"auto_encrypt\": {\"tls\": true}}",
         "auto_encrypt.tls can only be used on a client; on a server, use auto_encrypt.allow_tls"},
        {"{\"recursor\": \"10.0.0.2\"}",
         "f.json: line 1: invalid config key recursor (did you mean recursors?)"},
        {"{\"retry_join\": \"['10.0.0.1', '10.0.0.2']\"}",
         "f.json: line 1: retry_join: the list is inside a string: write [\"a\", \"b\"] without "
         "the outer quotes"},
        {"{\"acl\": {\"default_policy\": \"ask\"}}",
         "acl.default_policy: must be \"allow\" or \"deny\", not \"ask\""},
        {"{\"limits\": {\"request_limits\": {\"mode\": \"strict\"}}}",
         "limits.request_limits.mode: must be \"disabled\", \"permissive\" or \"enforcing\", not "
         "\"strict\""},
        {"{\"limits\": {\"request_limits\": {\"token_read_rate\": 0}}}",
         "limits.request_limits.token_read_rate: must be -1 (no limit) or between 0.001 and 1e9 "
         "per second, not 0"},
        {"{\"limits\": {\"state_max_size\": 1}}",
         "limits.state_max_size: must be between 16777216 and 12884901888, not 1"},
        {"{\"verify_incoming\": true}",
         "tls.internal_rpc: verify_incoming requires a CA (ca_file or "
         "ca_path)"},
        {"{\"verify_incoming\": true, \"ca_file\": \"a\"}",
         "tls.internal_rpc: verify_incoming requires a server certificate (cert_file and "
         "key_file)"},
        {"{\"cert_file\": \"a\"}", "tls.internal_rpc: cert_file and key_file must be set together"},
        {"{\"tls\": {\"internal_rpc\": {\"tls_min_version\": \"SSLv3\"}}}",
         "tls.internal_rpc.tls_min_version: \"SSLv3\" is not a valid version (use TLSv1_2 or "
         "TLSv1_3)"},
        {"{\"http_config\": {\"allow_write_http_from\": [\"10.0.0.1\"]}}",
         "http_config.allow_write_http_from: \"10.0.0.1\" is not a valid CIDR block such as "
         "\"10.0.0.0/8\""},
        {"{\"http_config\": {\"response_headers\": {\"a b\": \"c\"}}}",
         "http_config.response_headers: \"a b\" is not a valid header"},
        {"{\"http_config\": {\"response_headers\": {\"X-A\": \"c\\r\\nX-B: d\"}}}",
         "http_config.response_headers: \"X-A\" is not a valid header"},
        {"{\"http_config\": {\"response_headers\": {\"content-length\": \"5\"}}}",
         "http_config.response_headers: content-length cannot be set"},
        {"{\"node_meta\": {\"a b\": \"c\"}}",
         "node_meta invalid: Couldn't load metadata pair ('a b', 'c'): Key contains invalid "
         "characters"},
        {"{\"node_meta\": {\"consul-x\": \"c\"}}",
         "node_meta invalid: Couldn't load metadata pair ('consul-x', 'c'): Key prefix 'consul-' "
         "is reserved for internal use"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        int rc = load(&c, rows[i].text, &e);
        if (rc == 0 || strcmp(e.text, rows[i].error) != 0) {
            fail_msg("%s: got %d, \"%s\"", rows[i].text, rc, e.text);
        }
        config_fini(&c);
    }
}

static bool look_up(const char *host, char address[INET6_ADDRSTRLEN])
{
    const bool v6 = strcmp(host, "six.example") == 0;
    (void)snprintf(address, INET6_ADDRSTRLEN, "%s", v6 ? "2001:db8::53" : "10.0.0.53");
    return strcmp(host, "unknown.example") != 0;
}

/* Consul takes names, too. One that is not known must not keep the registry from starting. */
static void recursors_may_be_names(void **state)
{
    (void)state;
    static const struct {
        const char *given, *becomes;
    } rows[] = {
        {"10.0.0.1", "10.0.0.1"},
        {"[2001:db8::1]:5353", "[2001:db8::1]:5353"},
        {"dns.example", "10.0.0.53"},
        {"dns.example:5353", "10.0.0.53:5353"},
        {"six.example", "2001:db8::53"},
        {"six.example:5353", "[2001:db8::53]:5353"},
        {"dns.example 10.0.0.53", "10.0.0.53"},
        {"unknown.example", NULL},
        {"10.0.0.2:dns", "10.0.0.2:dns"}, /* a fault, which is told later */
        {"dns.example:dns", "dns.example:dns"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        config_init(&c, false);
        assert_int_equal(config_list_add(&c, &c.dns.recursors, rows[i].given), 0);
        assert_int_equal(config_expand_recursors(&c, look_up, &e), 0);
        assert_int_equal(c.dns.recursors.n, rows[i].becomes == NULL ? 0 : 1);
        assert_int_equal(c.warnings.n, rows[i].becomes == NULL ? 1 : 0);
        if (rows[i].becomes != NULL) {
            assert_string_equal(c.dns.recursors.items[0], rows[i].becomes);
        }
        config_fini(&c);
    }
}

/* Files that Consul takes start here, too, and mean the nearest that there is. */
static void numbers_out_of_bounds_are_mended(void **state)
{
    (void)state;
    static const struct {
        const char *text, *warning;
    } rows[] = {
        {"{\"limits\": {\"kv_max_value_size\": 8388608}}",
         "limits.kv_max_value_size: 8388608 is out of range; using 4128768"},
        {"{\"dns_config\": {\"udp_answer_limit\": 0}}",
         "dns_config.udp_answer_limit: 0 is out of range; using 3"},
        {"{\"http_config\": {\"max_header_bytes\": 1000}}",
         "http_config.max_header_bytes: 1000 is out of range; using 1024"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        assert_int_equal(load(&c, rows[i].text, &e), 0);
        if (c.warnings.n == 0 || strcmp(c.warnings.items[0], rows[i].warning) != 0) {
            fail_msg("%s: %s", rows[i].text,
                     c.warnings.n == 0 ? "no warning" : c.warnings.items[0]);
        }
        config_fini(&c);
    }
}

static void what_has_no_effect_is_no_fault(void **state)
{
    (void)state;
    static const char *const rows[] = {
        "{\"alt_domain\": \"CONSUL\"}",
        "{\"syslog_facility\": \"daemons\"}",
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        assert_int_equal(load(&c, rows[i], &e), 0);
        assert_null(c.alt_domain);
        config_fini(&c);
    }
}

static void servers_to_join_are_names_or_addresses(void **state)
{
    (void)state;
    static const struct {
        const char *address;
        int code;
    } rows[] = {
        {"10.0.0.2", 0},
        {"10.0.0.2:8301", 0},
        {"consul-0.consul.default.svc", 0},
        {"a_b.example.:8300", 0},
        {"fe80::1", 0},
        {"::1", 0},
        {"[::1]", 0},
        {"[2001:db8::1]:8300", 0},
        {"", E_INVAL},
        {":8300", E_INVAL},
        {"a:", E_INVAL},
        {"a:0", E_INVAL},
        {"a:65536", E_INVAL},
        {"a:+1", E_INVAL},
        {"a b", E_INVAL},
        {"http://a", E_INVAL},
        {"[10.0.0.1]", E_INVAL},
        {"[::1", E_INVAL},
        {"[::1]8300", E_INVAL},
        {"::1::", E_INVAL},
        {"provider=k8s", E_UNSUPPORTED},
        {"exec=x", 0},
        {"exec=", E_INVAL},
        {"provider=srv service=a domain=b", 0},
        {"user:secret@a", E_INVAL},
        {"{{ a }}", E_INVAL},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct errmsg e = {""};
        int rc = config_check_join("retry_join", rows[i].address, &e);
        if (rc != rows[i].code) {
            fail_msg("%s: got %d, \"%s\"", rows[i].address, rc, e.text);
        }
    }
    char *longest = calloc(1, 200);
    assert_non_null(longest);
    memset(longest, 'a', 127);
    assert_int_equal(config_check_join("k", longest, NULL), 0);
    longest[127] = 'a';
    assert_int_equal(config_check_join("k", longest, NULL), E_INVAL);
    free(longest);
}

/* How many servers begin, whom to join, and what the log is told. */
static void a_cluster_may_begin_in_several_ways(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        unsigned expect;
        unsigned joins;
        const char *warning; /* NULL: none; else a part of the only one */
    } rows[] = {
        {"{}", 1, 0, NULL},
        {"{\"bootstrap\": false, \"bootstrap_expect\": 1}", 1, 0, NULL},
        {"{\"bootstrap\": false, \"bootstrap_expect\": 3, \"retry_join\": [\"a\", \"b\"],"
         " \"start_join\": [\"c\"]}",
         3, 3, NULL},
        {"{\"bootstrap\": false, \"bootstrap_expect\": 2}", 2, 0, "no failure tolerance"},
        {"{\"bootstrap\": false, \"bootstrap_expect\": 4}", 4, 0, "even number"},
        {"{\"bootstrap\": false}", 0, 0, "waits until another server contacts it"},
        {"{\"bootstrap\": false, \"retry_join\": [\"a\"]}", 0, 1, NULL},
        {"{\"retry_join\": [\"a\"]}", 1, 1, "creates a new cluster instead of joining one"},
        {"{\"bootstrap_expect\": 1}", 1, 0, NULL},
        {"{\"bootstrap\": false, \"retry_join\": [\"provider=aws tag_key=a tag_value=b\", \"a\"]}",
         0, 1,
         "list the server addresses, or use a DNS name that resolves to all of them. Ignoring this "
         "address"},
        {"{\"bootstrap\": false, \"start_join\": [\"exec=/bin/servers\", \"\", \"a\"]}", 0, 2,
         NULL},
        {"{\"bootstrap\": false, \"retry_join\": [\"<server>\", \"a\"]}", 0, 1,
         "is not a valid address"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        if (load(&c, rows[i].text, &e) != 0) {
            fail_msg("%s: %s", rows[i].text, e.text);
        }
        assert_int_equal(c.expect, rows[i].expect);
        assert_true(c.bootstrap == (c.expect == 1));
        assert_int_equal(c.join.n, rows[i].joins);
        if (c.warnings.n != (rows[i].warning != NULL) ||
            (c.warnings.n > 0 && strstr(c.warnings.items[0], rows[i].warning) == NULL)) {
            fail_msg("%s: %zu warnings, %s", rows[i].text, c.warnings.n,
                     c.warnings.n > 0 ? c.warnings.items[0] : "");
        }
        config_fini(&c);
    }
}

static void servers_have_defaults_of_their_own(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    assert_int_equal(load(&c, "{\"retry_interval\": \"5s\", \"retry_max\": 3}", &e), 0);
    assert_false(c.leave_on_terminate);
    assert_true(c.skip_leave_on_interrupt);
    assert_false(c.non_voter);
    assert_int_equal(c.raft_multiplier, 1);
    assert_int_equal(c.rpc_hold_ns, INT64_C(7000000000));
    assert_int_equal(c.dead_server_ns, INT64_C(60000000000));
    assert_true(c.autopilot.cleanup_dead_servers);
    assert_int_equal(c.autopilot.last_contact_threshold_ns, 200000000);
    assert_int_equal(c.autopilot.server_stabilization_ns, INT64_C(10000000000));
    assert_int_equal(c.autopilot.max_trailing_logs, 250);
    assert_only_unused(&c, "retry_max"); /* attempts are not counted */
    config_fini(&c);
    assert_int_equal(load(&c,
                          "{\"bootstrap\": false, \"retry_join\": [\"a\"], \"retry_max\": 0,"
                          " \"non_voting_server\": true, \"leave_on_terminate\": true,"
                          " \"skip_leave_on_interrupt\": false, \"performance\":"
                          " {\"raft_multiplier\": 5}, \"autopilot\": {\"min_quorum\": 3,"
                          " \"server_stabilization_time\": \"1s\"}}",
                          &e),
                     0);
    assert_true(c.non_voter && c.leave_on_terminate && !c.skip_leave_on_interrupt);
    assert_int_equal(c.raft_multiplier, 5);
    assert_int_equal(c.autopilot.min_quorum, 3);
    assert_int_equal(c.autopilot.server_stabilization_ns, 1000000000);
    assert_only_unused(&c, NULL);
    config_fini(&c);
}

static void consul_files_are_accepted_as_they_are(void **state)
{
    (void)state;
    /* What the servers of Consul's own tests are configured with. */
    static const char text[] =
        "{\"node_name\": \"node-a\", \"node_id\": \"6f0bdf20-3c1b-4d2e-9a5e-0d1c2b3a4f5e\","
        " \"performance\": {\"raft_multiplier\": 1}, \"bootstrap\": true, \"server\": true,"
        " \"data_dir\": \"/tmp/x\", \"segments\": null, \"disable_update_check\": true,"
        " \"log_level\": \"debug\", \"bind_addr\": \"127.0.0.1\", \"addresses\": {},"
        " \"ports\": {\"dns\": 1, \"http\": 2, \"https\": 3, \"serf_lan\": 4, \"serf_wan\": 5,"
        " \"server\": 6}, \"acl\": {\"tokens\": {}}, \"services\": [],"
        " \"connect\": {\"enabled\": true, \"ca_config\": {\"cluster_id\": \"x\"}}}";
    struct config c;
    struct errmsg e = {""};
    assert_int_equal(load(&c, text, &e), 0);
    assert_string_equal(c.node_name, "node-a");
    assert_int_equal(c.port_http, 2);
    assert_int_equal(c.raft_multiplier, 1);
    assert_string_equal(c.domain, "consul.");
    assert_only_unused(&c, "connect.ca_config");
    assert_true(c.connect_enabled);
    assert_int_equal(c.warnings.n, 1);
    assert_int_equal(c.port_https, -1);
    config_fini(&c);
}

static void ports_take_their_rules_from_their_stanza_then_from_the_defaults(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    assert_int_equal(
        load(&c,
             "{\"ports\": {\"https\": 8501}, \"tls\": {\"defaults\": {\"ca_file\": \"ca\","
             " \"cert_file\": \"a\", \"key_file\": \"b\", \"verify_incoming\": true,"
             " \"tls_min_version\": \"TLSv1_3\"}, \"https\": {\"verify_incoming\": false,"
             " \"cert_file\": \"c\"}, \"internal_rpc\": {\"verify_server_hostname\": true}}}",
             &e),
        0);
    assert_string_equal(c.https.cert_file, "c");
    assert_string_equal(c.https.key_file, "b");
    assert_false(c.https.verify_incoming);
    assert_true(c.https.tls13);
    assert_string_equal(c.rpc.cert_file, "a");
    assert_true(c.rpc.verify_incoming && c.rpc.verify_outgoing);
    assert_string_equal(c.rpc.peer_name, "server.dc1.consul");
    config_fini(&c);
    /* The older names. */
    assert_int_equal(load(&c,
                          "{\"ca_file\": \"ca\", \"cert_file\": \"a\", \"key_file\": \"b\","
                          " \"ports\": {\"https\": 8501}, \"verify_incoming_rpc\": true,"
                          " \"verify_outgoing\": true}",
                          &e),
                     0);
    assert_true(c.rpc.verify_incoming && c.rpc.verify_outgoing && !c.https.verify_incoming);
    assert_null(c.rpc.peer_name);
    config_fini(&c);
}

static void what_is_open_to_others_is_named(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        unsigned n;
        const char *first; /* a part of it */
    } rows[] = {
        {"{\"bind_addr\": \"127.0.0.1\"}", 0, NULL},
        {"{\"bind_addr\": \"127.0.0.1\", \"client_addr\": \"127.0.0.2 ::1\"}", 0, NULL},
        {"{}", 0, NULL},
        {"{\"client_addr\": \"10.0.0.1\", \"ports\": {\"http\": -1, \"https\": 8501}, \"tls\":"
         " {\"https\": {\"cert_file\": \"b\", \"key_file\": \"c\"}},"
         " \"acl\": {\"enabled\": true, \"default_policy\": \"deny\"}}",
         1, "the server port has no key"},
        {"{\"allow_unauthenticated_peers\": true}", 1,
         "any host that can reach the server port can join"},
        {"{\"encrypt\": \"YWFhYWFhYWFhYWFhYWFhYQ==\"}", 0, NULL},
        {"{\"encrypt\": \"YWFhYWFhYWFhYWFhYWFhYQ==\", \"encrypt_verify_incoming\": false}", 0,
         NULL},
        {"{\"tls\": {\"internal_rpc\": {\"ca_file\": \"a\", \"cert_file\": \"b\", \"key_file\": "
         "\"c\","
         " \"verify_incoming\": true}}}",
         1, "set tls.internal_rpc.verify_server_hostname"},
        {"{\"bind_addr\": \"127.0.0.1\", \"client_addr\": \"127.0.0.1 10.0.0.1\"}", 2,
         "ACLs are disabled"},
        {"{\"bind_addr\": \"127.0.0.1\", \"addresses\": {\"http\": \"0.0.0.0\"}}", 2,
         "ACLs are disabled"},
        {"{\"client_addr\": \"10.0.0.1\", \"ports\": {\"http\": -1, \"https\": 8501}, \"tls\":"
         " {\"defaults\": {\"ca_file\": \"a\", \"cert_file\": \"b\", \"key_file\": \"c\","
         " \"verify_incoming\": true}}}",
         1, "can be used to join as a server"},
        {"{\"client_addr\": \"10.0.0.1\", \"ports\": {\"http\": -1, \"https\": 8501}, \"tls\":"
         " {\"defaults\": {\"ca_file\": \"a\", \"cert_file\": \"b\", \"key_file\": \"c\","
         " \"verify_incoming\": true}, \"https\": {\"verify_incoming\": false},"
         " \"internal_rpc\": {\"verify_server_hostname\": true}}}",
         1, "ACLs are disabled"},
        {"{\"tls\": {\"internal_rpc\": {\"ca_file\": \"a\", \"cert_file\": \"b\", \"key_file\": "
         "\"c\","
         " \"verify_outgoing\": true}}, \"encrypt\": \"YWFhYWFhYWFhYWFhYWFhYQ==\"}",
         1, "can still connect without a certificate"},
        {"{\"bind_addr\": \"127.0.0.1\", \"addresses\": {\"dns\": \"0.0.0.0\"}, \"recursors\": "
         "[\"10.0.0.1\"]}",
         1, "amplification attacks"},
        {"{\"bind_addr\": \"127.0.0.1\", \"enable_script_checks\": true}", 1,
         "can run programs on this server"},
        {"{\"bind_addr\": \"127.0.0.1\", \"enable_script_checks\": true, \"acl\": "
         "{\"enabled\": true, \"default_policy\": \"deny\"}}",
         0, NULL},
        {"{\"bind_addr\": \"127.0.0.1\", \"enable_local_script_checks\": true}", 0, NULL},
        {"{\"bind_addr\": \"127.0.0.1\", \"client_addr\": \"10.0.0.1\", \"acl\": "
         "{\"enabled\": true}}",
         2, "acl.default_policy"},
        {"{\"bind_addr\": \"127.0.0.1\", \"client_addr\": \"10.0.0.1\", \"acl\": "
         "{\"enabled\": true, \"default_policy\": \"deny\"}}",
         1, "without TLS"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        const char *found[EXPOSED_MAX] = {""};
        assert_int_equal(load(&c, rows[i].text, &e), 0);
        unsigned n = config_exposed(&c, found);
        if (n != rows[i].n || (n > 0 && strstr(found[0], rows[i].first) == NULL)) {
            fail_msg("%s: %u, \"%s\"", rows[i].text, n, found[0]);
        }
        config_fini(&c);
    }
}

static void what_consul_calls_a_snapshot_agent_is_a_schedule(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    config_init(&c, true);
    assert_null(c.snapshots.dir);
    assert_int_equal(c.snapshots.interval_ns, INT64_C(3600000000000));
    assert_int_equal(c.snapshots.retain, 30);
    static const char text[] =
        "snapshot_agent {\n http_addr = \"127.0.0.1:8500\"\n log { level = \"INFO\" }\n"
        " snapshot { interval = \"2h\" retain = 5 lock_key = \"a\" }\n"
        " local_storage { path = \"/b\" }\n}";
    assert_int_equal(config_load_hcl(&c, slice_str(text), "-hcl", &e), 0);
    assert_int_equal(config_finish(&c, &e), 0);
    assert_string_equal(c.snapshots.dir, "/b");
    assert_int_equal(c.snapshots.interval_ns, INT64_C(7200000000000));
    assert_int_equal(c.snapshots.retain, 5);
    c.snapshots.retain = 1001;
    assert_int_equal(config_finish(&c, &e), E_INVAL);
    assert_non_null(strstr(e.text, "snapshot_agent.snapshot.retain"));
    config_fini(&c);
}

static void a_sink_of_consul_is_the_audit_trail(void **state)
{
    (void)state;
    static const char sink[] =
        "audit {\n enabled = true\n sink \"My sink\" {\n type = \"file\"\n format = \"json\"\n"
        " path = \"data/audit/audit.json\"\n delivery_guarantee = \"best-effort\"\n"
        " rotate_duration = \"1h\"\n rotate_max_files = 7\n rotate_bytes = 1000\n mode = \"644\"\n "
        "}\n}";
    struct config c;
    struct errmsg e = {""};
    config_init(&c, true);
    assert_int_equal(config_load_hcl(&c, slice_str(sink), "-hcl", &e), 0);
    assert_int_equal(config_finish(&c, &e), 0);
    assert_true(c.audit);
    assert_string_equal(c.audit_log.path, "data/audit/audit.json");
    assert_int_equal(c.audit_log.mode, 0644);
    assert_int_equal(c.audit_log.files_max, 7);
    assert_int_equal(c.audit_log.rotate_bytes, 1000);
    assert_int_equal(c.audit_log.rotate_ns, INT64_C(3600000000000));
    config_fini(&c);
    static const struct {
        const char *text, *error;
    } rows[] = {
        {"{\"audit\": {\"sink\": {\"a\": {\"path\": \"1\"}, \"b\": {\"path\": \"2\"}}}}",
         "f.json: line 1: audit.sink: only one audit sink is supported: remove \"a\" or \"b\""},
        {"{\"audit\": {\"sink\": {\"a\": {\"pth\": \"1\"}}}}",
         "f.json: invalid config key audit.pth (did you mean audit.path?)"},
        {"{\"audit\": {\"sink\": {\"a\": {\"delivery_guarantee\": \"enforced\"}}}}",
         "audit.delivery_guarantee: must be \"best-effort\", not \"enforced\""},
        {"{\"audit\": {\"mode\": \"666\"}}",
         "audit.mode: must be an octal mode such as \"600\" that is writable only by the owner, "
         "not \"666\""},
        {"{\"audit\": {\"sink\": 1}}",
         "f.json: line 1: audit.sink: expected an object, got a number"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(load(&c, rows[i].text, &e), E_INVAL);
        assert_string_equal(e.text, rows[i].error);
        config_fini(&c);
    }
}

static void later_sources_win_lists_grow_and_maps_merge(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    static const char one[] =
        "{\"node_name\": \"a\", \"server\": true, \"data_dir\": \"/d\", \"recursors\": "
        "[\"10.0.0.1\"],"
        " \"node_meta\": {\"z\": \"1\", \"y\": \"1\"}, \"ports\": {\"http\": 1, \"dns\": 2}}";
    static const char two[] =
        "{\"NODE_NAME\": \"b\", \"recursors\": [\"10.0.0.2\"], \"node_meta\": {\"y\": \"2\"},"
        " \"ports\": [{\"http\": 3}], \"node_id\": null}";
    config_init(&c, false);
    assert_int_equal(config_load_text(&c, one, strlen(one), "1", &e), 0);
    assert_int_equal(config_load_text(&c, two, strlen(two), "2", &e), 0);
    assert_int_equal(config_set_text(&c, "bootstrap_expect", "1", "-bootstrap-expect", &e), 0);
    assert_int_equal(config_set_text(&c, "node_meta", "rack:r:1", "-node-meta", &e), 0);
    assert_int_equal(config_set_text(&c, "ports.dns", "4", "-dns-port", &e), 0);
    assert_int_equal(config_finish(&c, &e), 0);
    assert_string_equal(c.node_name, "b");
    assert_int_equal(c.dns.recursors.n, 2);
    assert_int_equal(c.port_http, 3);
    assert_int_equal(c.port_dns, 4);
    assert_true(c.bootstrap);
    assert_int_equal(c.node_meta.n, 3);
    assert_string_equal(c.node_meta.items[0].key, "rack");
    assert_string_equal(c.node_meta.items[0].value, "r:1");
    assert_string_equal(c.node_meta.items[1].value, "2");
    config_fini(&c);
}

static void flags_with_bad_values_are_named(void **state)
{
    (void)state;
    static const struct {
        const char *key, *text, *error;
    } rows[] = {
        {"ports.http", "80x", "-f: invalid number \"80x\""},
        {"ports.http", "", "-f: invalid number \"\""},
        {"server", "maybe", "-f: invalid boolean value \"maybe\""},
        {"max_query_time", "5",
         "-f: max_query_time: invalid duration \"5\" (write for example \"10s\")"},
        {"node_name", "\xff", "-f: \"\xff\" is not valid UTF-8"},
        {"node_meta", "\xff:x", "-f: \"\xff:x\" is not valid UTF-8"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        config_init(&c, false);
        int rc = config_set_text(&c, rows[i].key, rows[i].text, "-f", &e);
        if (rc != E_INVAL || strcmp(e.text, rows[i].error) != 0) {
            fail_msg("%s=%s: got %d, \"%s\"", rows[i].key, rows[i].text, rc, e.text);
        }
        config_fini(&c);
    }
}

static void the_development_mode_needs_nothing_else(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    config_init(&c, true);
    assert_int_equal(config_finish(&c, &e), 0);
    assert_true(c.server && c.bootstrap);
    assert_int_equal(c.expect, 1);
    assert_null(c.data_dir);
    assert_string_equal(c.bind_addr, "127.0.0.1");
    assert_string_equal(c.log_level, "INFO");
    assert_true(strlen(c.node_name) > 0);
    config_fini(&c);
}

static void the_failure_timeout_defaults_to_a_relaxed_gossip(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t seconds; /* -1: an error */
    } rows[] = {
        {"{}", 0},
        {"{\"gossip_lan\": {\"probe_interval\": \"1s\", \"suspicion_mult\": 4}}", 0},
        {"{\"gossip_lan\": {\"probe_interval\": \"100ms\", \"suspicion_mult\": 8}}", 0},
        {"{\"gossip_lan\": {\"probe_interval\": \"3s\", \"suspicion_mult\": 8}}", 27},
        {"{\"gossip_lan\": {\"probe_interval\": \"100ms\", \"suspicion_mult\": 55}}", 6},
        {"{\"gossip_lan\": {\"probe_timeout\": \"3s\"}}", 7},
        {"{\"gossip_lan\": {\"suspicion_mult\": 9223372036854775807}}", 3600},
        {"{\"gossip_lan\": {\"other\": 1, \"probe_interval\": 3, \"suspicion_mult\": 8}}", 9},
        {"{\"gossip_lan\": 1}", 0},
        {"{\"gossip_lan\": {\"suspicion_mult\": 8}, \"agent_failure_timeout\": \"0s\"}", 0},
        {"{\"gossip_lan\": {\"suspicion_mult\": 8}, \"agent_failure_timeout\": \"5s\"}", 5},
        {"{\"agent_failure_timeout\": \"4s\"}", -1},
        {"{\"agent_failure_timeout\": \"-1s\"}", -1},
        {"{\"agent_failure_timeout\": \"61m\"}", -1},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        const int rc = load(&c, rows[i].text, &e);
        assert_int_equal(rc, rows[i].seconds < 0 ? E_INVAL : 0);
        if (rc == 0) {
            assert_int_equal(c.failure_timeout_ns, rows[i].seconds * 1000000000);
        } else {
            assert_non_null(strstr(e.text, "agent_failure_timeout: must be between 5s and 1h"));
        }
        config_fini(&c);
    }
}

static void the_soa_takes_seconds_or_durations(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    assert_int_equal(load(&c,
                          "{\"dns_config\": {\"soa\": {\"refresh\": 1800, \"retry\": \"5m\"},"
                          " \"service_ttl\": {\"web\": \"10s\", \"*\": \"1s\"}}}",
                          &e),
                     0);
    assert_int_equal(c.dns.soa_refresh, 1800);
    assert_int_equal(c.dns.soa_retry, 300);
    assert_int_equal(c.dns.soa_expire, 86400);
    assert_int_equal(c.dns.service_ttl.n, 2);
    config_fini(&c);
}

static void directories_are_read_in_the_order_of_their_names(void **state)
{
    (void)state;
    static const struct {
        const char *name, *text;
    } files[] = {
        {"b.json", "{\"node_name\": \"from-b\"}"},
        {"a.json", "{\"node_name\": \"from-a\", \"domain\": \"a.test\"}"},
        {"note.txt", "not read"},
    };
    char dir[] = "/tmp/rollcall-test-XXXXXX";
    char path[64];
    struct config c;
    struct errmsg e = {""};
    assert_non_null(mkdtemp(dir));
    for (size_t i = 0; i < 3; i++) {
        (void)snprintf(path, sizeof path, "%s/%s", dir, files[i].name);
        FILE *f = fopen(path, "w");
        assert_non_null(f);
        assert_true(fputs(files[i].text, f) >= 0);
        assert_int_equal(fclose(f), 0);
    }
    config_init(&c, true);
    assert_int_equal(config_load_path(&c, dir, "", &e), 0);
    assert_string_equal(c.node_name, "from-b");
    assert_string_equal(c.domain, "a.test");
    (void)snprintf(path, sizeof path, "%s/note.txt", dir);
    assert_int_equal(config_load_path(&c, path, "", &e), E_INVAL);
    assert_int_equal(config_load_path(&c, "/no/such/file.json", "", &e), E_NOTFOUND);
    assert_string_equal(e.text, "cannot read /no/such/file.json: No such file or directory");
    for (size_t i = 0; i < 3; i++) {
        (void)snprintf(path, sizeof path, "%s/%s", dir, files[i].name);
        assert_int_equal(unlink(path), 0);
    }
    assert_int_equal(rmdir(dir), 0);
    config_fini(&c);
}

/* @path, loaded: 0 or the error. */
static int load_path(struct config *c, const char *path)
{
    struct errmsg e;
    config_init(c, true);
    return config_load_path(c, path, "", &e);
}

static void files_that_others_may_change_are_refused_and_secrets_they_see_are_named(void **state)
{
    (void)state;
    char top[] = "/tmp/rollcall-test-XXXXXX";
    char dir[64], file[80], link[80];
    struct config c;
    assert_non_null(mkdtemp(top));
    (void)snprintf(dir, sizeof dir, "%s/d", top);
    (void)snprintf(file, sizeof file, "%s/f.json", dir);
    (void)snprintf(link, sizeof link, "%s/link.json", top);
    assert_int_equal(mkdir(dir, 0700) + symlink(file, link), 0);
    FILE *f = fopen(file, "w");
    assert_non_null(f);
    assert_true(fputs("{\"acl\": {\"tokens\": {\"agent\": \"x\"}}}", f) >= 0);
    assert_int_equal(fclose(f), 0);
    static const struct {
        mode_t dir, file;
        int by_file, by_dir; /* 0 or the error */
        bool shown;
    } rows[] = {
        {0755, 0640, 0, 0, false},
        {0755, 0644, 0, 0, true},
        {0755, 0646, E_DENIED, E_DENIED, false},
        {0777, 0600, E_DENIED, E_DENIED, false},
        {01777, 0600, 0, E_DENIED, false},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(chmod(dir, rows[i].dir) + chmod(file, rows[i].file), 0);
        assert_int_equal(load_path(&c, file), rows[i].by_file);
        assert_int_equal(c.secret_warning != NULL, rows[i].shown);
        config_fini(&c);
        assert_int_equal(load_path(&c, link), rows[i].by_file);
        config_fini(&c);
        assert_int_equal(load_path(&c, dir), rows[i].by_dir);
        config_fini(&c);
    }
    assert_int_equal(unlink(link) + unlink(file) + rmdir(dir) + rmdir(top), 0);
}

static void hcl_says_the_same_as_json(void **state)
{
    (void)state;
    static const char text[] =
        "node_name = \"n1\"\nports {\n  http = 8600\n}\n"
        "node_meta { rack = \"1\" }\nnode_meta { zone = \"z\" }\n"
        "dns_config { service_ttl { \"*\" = \"5s\" } }\n";
    struct config c;
    struct errmsg e = {""};
    config_init(&c, true);
    assert_int_equal(config_load_hcl(&c, slice_str(text), "f.hcl", &e), 0);
    assert_int_equal(config_load_hcl(&c, SLICE_LIT(" {\"domain\": \"x\"}"), "f.hcl", &e), 0);
    assert_string_equal(c.node_name, "n1");
    assert_string_equal(c.domain, "x");
    assert_int_equal(c.port_http, 8600);
    assert_int_equal(c.node_meta.n, 2);
    assert_int_equal(c.dns.service_ttl.n, 1);
    assert_int_equal(config_load_hcl(&c, SLICE_LIT("ports {\n htp = 1 }"), "f.hcl", &e), E_INVAL);
    assert_string_equal(e.text,
                        "f.hcl: line 2: invalid config key ports.htp (did you mean ports.http?)");
    config_fini(&c);
}

/* @name is the string of a table, so a lookup that returns another string has found a duplicate. */
static void assert_unique_with_section(const char *name)
{
    char section[128];
    assert_ptr_equal(setting_find(name).name, name);
    const char *dot = strrchr(name, '.');
    if (dot != NULL && strcmp(name, "telemetry.disable_compat_1.9") != 0) {
        (void)snprintf(section, sizeof section, "%.*s", (int)(dot - name), name);
        const struct setting_key key = setting_find(section);
        if (key.name == NULL || key.type != SETTING_SECTION) {
            fail_msg("%s has no section", name);
        }
    }
}

static void every_key_has_one_row_and_a_known_parent(void **state)
{
    (void)state;
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        assert_unique_with_section(s->name);
        assert_ptr_equal(setting_find(s->name).setting, s);
        for (size_t i = 0; i < SETTING_ALIASES_MAX && s->deprecated[i] != NULL; i++) {
            assert_unique_with_section(s->deprecated[i]);
            assert_ptr_equal(setting_find(s->deprecated[i]).setting, s);
        }
    }
    for (size_t i = 0; i < setting_sections_count; i++) {
        assert_unique_with_section(setting_sections[i]);
    }
    for (size_t i = 0; i < consul_only_keys_count; i++) {
        assert_unique_with_section(consul_only_keys[i].name);
        assert_int_equal(setting_find(consul_only_keys[i].name).effect, consul_only_keys[i].effect);
    }
}

static void a_reload_names_what_waits_for_a_restart(void **state)
{
    (void)state;
    static const struct {
        const char *before, *after;
        const char *waits;
    } rows[] = {
        {"{}", "{}", ""},
        {"{}", "{\"log_level\": \"WARN\", \"node_meta\": {\"a\": \"b\"}}", ""},
        {"{\"acl\": {\"tokens\": {\"default\": \"a\"}}}", "{}", ""},
        {"{}", "{\"acl\": {\"enabled\": true, \"default_policy\": \"deny\"}}",
         "acl.enabled, acl.default_policy"},
        {"{\"acl\": {\"enabled\": false}}", "{}", "acl.enabled"},
        {"{}", "{\"acl\": {\"tokens\": {\"initial_management\": \"s\"}}}",
         "acl.tokens.initial_management"},
        {"{\"acl_default_policy\": \"deny\"}", "{\"acl\": {\"default_policy\": \"deny\"}}", ""},
        {"{\"domain\": \"a\"}", "{\"domain\": \"a.\"}", ""},
        {"{\"retry_join\": [\"a\", \"b\"]}", "{\"retry_join\": [\"ab\"]}", "retry_join"},
        {"{\"dns_config\": {\"service_ttl\": {\"*\": \"5s\"}}}",
         "{\"dns_config\": {\"service_ttl\": {\"*\": \"6s\"}}, \"ports\": {\"http\": 1}}",
         "ports.http"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config now, fresh;
        struct errmsg e = {""};
        struct buf keys = BUF_INIT;
        assert_int_equal(load(&now, rows[i].before, &e), 0);
        assert_int_equal(load(&fresh, rows[i].after, &e), 0);
        config_list_restart_changes(&keys, &now, &fresh);
        buf_add_char(&keys, '\0');
        assert_string_equal(keys.p, rows[i].waits);
        buf_fini(&keys);
        config_fini(&now);
        config_fini(&fresh);
    }
}

static void other_servers_are_told_what_all_need_alike_and_no_secret(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    struct buf told = BUF_INIT;
    assert_int_equal(load(&c,
                          "{\"domain\": \"corp\", \"encrypt\": "
                          "\"pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=\", \"acl\": "
                          "{\"enabled\": true, \"tokens\": {\"initial_management\": \"s\"}}}",
                          &e),
                     0);
    config_format_shared(&told, &c);
    buf_add_char(&told, '\0');
    assert_string_equal(told.p,
                        "domain=corp.\nperformance.raft_multiplier=1\nexternal_probe=true\n"
                        "registration_scope=cluster\nunique_service_ids=false\n"
                        "route_imports=false\nsession_ttl_min=10s\n"
                        "limits.kv_max_value_size=524288\nacl.enabled=true\n"
                        "acl.enable_key_list_policy=false\naudit.enabled=false\n");
    buf_fini(&told);
    config_fini(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(mistakes_are_named_with_file_and_key),
        cmocka_unit_test(values_that_cannot_work_are_refused),
        cmocka_unit_test(recursors_may_be_names),
        cmocka_unit_test(numbers_out_of_bounds_are_mended),
        cmocka_unit_test(what_has_no_effect_is_no_fault),
        cmocka_unit_test(servers_to_join_are_names_or_addresses),
        cmocka_unit_test(a_cluster_may_begin_in_several_ways),
        cmocka_unit_test(servers_have_defaults_of_their_own),
        cmocka_unit_test(consul_files_are_accepted_as_they_are),
        cmocka_unit_test(ports_take_their_rules_from_their_stanza_then_from_the_defaults),
        cmocka_unit_test(what_is_open_to_others_is_named),
        cmocka_unit_test(what_consul_calls_a_snapshot_agent_is_a_schedule),
        cmocka_unit_test(a_sink_of_consul_is_the_audit_trail),
        cmocka_unit_test(later_sources_win_lists_grow_and_maps_merge),
        cmocka_unit_test(flags_with_bad_values_are_named),
        cmocka_unit_test(the_development_mode_needs_nothing_else),
        cmocka_unit_test(the_failure_timeout_defaults_to_a_relaxed_gossip),
        cmocka_unit_test(the_soa_takes_seconds_or_durations),
        cmocka_unit_test(directories_are_read_in_the_order_of_their_names),
        cmocka_unit_test(files_that_others_may_change_are_refused_and_secrets_they_see_are_named),
        cmocka_unit_test(hcl_says_the_same_as_json),
        cmocka_unit_test(every_key_has_one_row_and_a_known_parent),
        cmocka_unit_test(a_reload_names_what_waits_for_a_restart),
        cmocka_unit_test(other_servers_are_told_what_all_need_alike_and_no_secret),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
