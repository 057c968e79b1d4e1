/* cluster/connection.h: an agent and an acceptor on one loop, connected over loopback. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/pem.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "agent/authority.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "cluster/certificates/holder.h"
#include "cluster/connection_parts.h"
#include "tests/support/pki.h"

#define KEY_A "YWFhYWFhYWFhYWFhYWFhYQ=="
#define KEY_B "YmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmI="
#define HOUR_NS (3600 * INT64_C(1000000000))
#define RUN_UNTIL(condition)                                               \
    for (const uint64_t end_ms = clock_mono_ms() + 30000; !(condition);) { \
        assert_true(clock_mono_ms() < end_ms);                             \
        turn();                                                            \
    }

struct credentials {
    const char *key;
    const char *certificate; /* a name given to pki_make() */
    const char *ca;
    bool automatic;
    const char *token;
    const char *dns_names;
};

struct side {
    struct cluster_trust trust;
    struct cluster_conn *conn;
    bool open;
    bool drained;
    struct cluster_conn_error error;
    size_t received; /* the payload size of the last frame */
};

static uv_loop_t loop;
static int listener;
static struct sockaddr_in address;
static struct cluster_acceptor *acceptor;
static struct side server;
static struct side agent;
static struct server_keys ca_keys;
static const char *agent_token;
static char cert_file[256];
static char key_file[256];
static const char *scripted_reply; /* sent in place of a handshake */

static void on_open(void *owner)
{
    ((struct side *)owner)->open = true;
}

static void on_frame(void *owner, uint8_t type, struct slice payload)
{
    assert_true(type >= AGENT_HELLO);
    ((struct side *)owner)->received = payload.len;
}

static void on_drained(void *owner)
{
    ((struct side *)owner)->drained = true;
}

static void on_failed(void *owner, const struct cluster_conn_error *error)
{
    ((struct side *)owner)->error = *error;
}

static const struct cluster_conn_events events = {.open = on_open,
                                                  .frame = on_frame,
                                                  .drained = on_drained,
                                                  .failed = on_failed};

static void on_accepted(void *arg, struct cluster_conn *conn, enum cluster_purpose purpose)
{
    (void)arg;
    (void)purpose;
    server.conn = conn;
    server.open = true;
    cluster_conn_own(conn, &events, &server);
}

static void turn(void)
{
    const int fd = accept(listener, NULL, NULL);
    if (fd >= 0 && scripted_reply != NULL) {
        assert_true(write(fd, scripted_reply, strlen(scripted_reply)) >= 0);
        close(fd);
    } else if (fd >= 0) {
        cluster_acceptor_add(acceptor, fd);
    }
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    (void)usleep(100);
}

static unsigned issuers(void *arg, struct certificate_issuer out[CERTIFICATE_ISSUERS_MAX])
{
    return authority_issuers(arg, out);
}

static unsigned issuers_version(void *arg)
{
    return server_keys_version(arg);
}

static bool may_write_node(void *arg, struct slice token, struct slice node)
{
    (void)arg;
    return slice_is(token, "writer") && slice_is(node, "host1");
}

static void append_token(void *arg, struct buf *out)
{
    (void)arg;
    buf_add_slice(out, slice_str(agent_token));
}

static void on_certificate(void *arg)
{
    bool changed;
    (void)arg;
    assert_int_equal(tls_identity_refresh(agent.trust.tls, &changed, NULL), 0);
}

static void load(struct side *side, const struct credentials *c)
{
    const struct keyring_options keys = {
        .key = c->key, .verify_incoming = true, .verify_outgoing = true};
    struct tls_settings tls = {.ca_file = c->ca == NULL ? NULL : pki_path(c->ca)};
    char name[64];
    if (c->certificate != NULL) {
        (void)snprintf(name, sizeof name, "%s.pem", c->certificate);
        tls.cert_file = pki_path(name);
        (void)snprintf(name, sizeof name, "%s-key.pem", c->certificate);
        tls.key_file = pki_path(name);
    }
    if (side == &server) {
        tls.verify_incoming = c->ca != NULL;
        tls.request_incoming = true;
    } else if (c->ca != NULL) {
        tls.verify_outgoing = true;
        tls.peer_name = "server.dc1.consul";
    }
    if (side == &agent && c->automatic) {
        tls.automatic = true;
        tls.cert_file = cert_file;
        tls.key_file = key_file;
    }
    assert_int_equal(keyring_new(&side->trust.keys, &keys, NULL), 0);
    assert_int_equal(tls_identity_new(&side->trust.tls, &tls, NULL), 0);
}

static void begin(const struct credentials *of_server, const struct credentials *of_agent)
{
    const struct certificate_signer_options signer = {"dc1",           "consul.",      issuers,
                                                      issuers_version, may_write_node, &ca_keys};
    const struct certificate_holder_options holder = {
        .cert_file = cert_file,
        .key_file = key_file,
        .node = "host1",
        .dns_names = slice_str(of_agent->dns_names),
        .token = append_token,
        .changed = on_certificate,
    };
    load(&server, of_server);
    load(&agent, of_agent);
    agent_token = of_agent->token;
    server.trust.signer = of_server->automatic ? certificate_signer_new(&signer) : NULL;
    if (of_agent->automatic) {
        assert_int_equal(certificate_holder_new(&agent.trust.holder, &holder, NULL), 0);
    }
    acceptor = cluster_acceptor_new(&(struct cluster_acceptor_options){
        .loop = &loop, .trust = &server.trust, .accepted = on_accepted});
}

static void disconnect(struct side *side)
{
    if (side->conn != NULL) {
        cluster_conn_close(side->conn);
    }
    *side = (struct side){.trust = side->trust};
}

/* Returns the agent's error text, which is empty after a successful handshake. */
static const char *dial(enum cluster_purpose purpose)
{
    disconnect(&agent);
    disconnect(&server);
    agent.conn = cluster_conn_dial(&loop, &agent.trust, (struct sockaddr *)&address, purpose,
                                   &events, &agent);
    RUN_UNTIL(agent.open || agent.error.status != 0);
    assert_true(agent.open == server.open);
    return agent.error.why.text;
}

static void end(void)
{
    struct side *const sides[] = {&agent, &server};
    cluster_acceptor_close(acceptor);
    disconnect(&agent);
    disconnect(&server);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    for (size_t i = 0; i < 2; i++) {
        keyring_free(sides[i]->trust.keys);
        tls_identity_free(sides[i]->trust.tls);
        certificate_signer_free(sides[i]->trust.signer);
        certificate_holder_free(sides[i]->trust.holder);
        *sides[i] = (struct side){.conn = NULL};
    }
    (void)unlink(cert_file);
    scripted_reply = NULL;
}

static void assert_contains(const char *text, const char *part)
{
    if (strstr(text, part) == NULL || (part[0] == '\0' && text[0] != '\0')) {
        fail_msg("expected \"%s\", got \"%s\"", part, text);
    }
}

static size_t buffered(const struct link *link)
{
    const struct stream *s = &link->stream;
    return s->in.cap + s->out.cap + s->sending.cap + s->raw.cap + s->encrypted.cap;
}

static void exchange_frames(void)
{
    static const char large[300000];
    assert_int_equal(cluster_conn_send(agent.conn, AGENT_HELLO, SLICE_LIT("hello")), 0);
    assert_int_equal(cluster_conn_send(server.conn, AGENT_UPDATE, slice_of(large, sizeof large)),
                     0);
    RUN_UNTIL(server.received == 5 && agent.received == sizeof large && server.drained);
    assert_int_equal(buffered(&agent.conn->link) + buffered(&server.conn->link), 0);
    assert_string_equal(cluster_conn_peer(server.conn), "127.0.0.1");
}

#define MTLS(name) .certificate = (name), .ca = "ca.pem"
#define AUTO .automatic = true, .ca = "ca.pem"

static void credentials_decide_whether_an_agent_connects(void **state)
{
    (void)state;
    static const struct {
        struct credentials server, agent;
        const char *error;
    } rows[] = {
        {{.key = NULL}, {.key = NULL}, ""},
        {{.key = KEY_A}, {.key = KEY_A}, ""},
        {{MTLS("server")}, {MTLS("client")}, ""},
        {{.key = KEY_A, MTLS("server")}, {.key = KEY_A, MTLS("client")}, ""},
        {{.certificate = "server"}, {.ca = "ca.pem"}, ""},
        {{.key = KEY_A, .certificate = "server"}, {.key = KEY_A}, ""},
        {{.key = KEY_A, .certificate = "server", AUTO}, {.key = KEY_A, AUTO}, ""},
        {{.certificate = "server", AUTO}, {AUTO, .token = "writer"}, ""},
        {{.key = KEY_A}, {.key = KEY_B}, "keys differ"},
        {{.key = KEY_A, MTLS("server")}, {.key = KEY_B, MTLS("client")}, "keys differ"},
        {{.key = KEY_A}, {.key = NULL}, "the client agent has no cluster encryption key"},
        {{.key = NULL}, {.key = KEY_A}, "the server has no cluster encryption key"},
        {{MTLS("server")}, {.key = NULL}, "accepts only TLS"},
        {{.key = NULL}, {MTLS("client")}, "the server has no certificate"},
        {{MTLS("server")}, {.ca = "ca.pem"}, "didn't provide a certificate"},
        {{MTLS("server")}, {MTLS("foreign")}, "unknown authority"},
        {{MTLS("client")}, {MTLS("client")}, "not valid for server.dc1.consul"},
        {{.key = KEY_A, MTLS("server")}, {.key = KEY_A, AUTO}, "auto_encrypt.allow_tls"},
        {{.certificate = "server", AUTO}, {AUTO, .token = "reader"}, "node:write on \"host1\""},
        {{.certificate = "server", AUTO},
         {AUTO, .token = "writer", .dns_names = "a,*.dc1.consul"},
         "must not be valid for server.dc1.consul"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        begin(&rows[i].server, &rows[i].agent);
        assert_contains(dial(CLUSTER_CONTROL), rows[i].error);
        if (agent.open) {
            assert_true((agent.conn->link.stream.tls != NULL) == (i > 0));
            assert_string_equal(cluster_conn_certified_node(server.conn),
                                rows[i].agent.automatic ? "host1" : "");
            exchange_frames();
        } else {
            assert_int_equal(agent.error.status, E_DENIED);
        }
        end();
    }
}

static void other_listeners_get_an_explanation(void **state)
{
    (void)state;
    static const struct {
        const char *reply;
        const char *error;
        unsigned retry_after_ms;
    } rows[] = {
        {"", "starting or stopping", 0},
        {"RLCF....", "is older than Rollcall", 0},
        {"HTTP/1.1 400 Bad Request", "this address is not a server", 0},
        {"RLCV....", "upgrade the servers first", 0},
        {"RLCW....", "busy", 60000},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        begin(&(struct credentials){.key = NULL}, &(struct credentials){.key = NULL});
        scripted_reply = rows[i].reply;
        assert_contains(dial(CLUSTER_CONTROL), rows[i].error);
        assert_int_equal(agent.error.retry_after_ms, rows[i].retry_after_ms);
        end();
    }
}

static int user_timeout_ms(int fd)
{
    int ms = -1;
    assert_int_equal(getsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, &(socklen_t){sizeof ms}),
                     0);
    return ms;
}

static void the_kernel_does_not_time_out_a_slow_reader(void **state)
{
    (void)state;
    int fd;
    struct tls *tls;
    begin(&(struct credentials){.key = KEY_A}, &(struct credentials){.key = KEY_A});
    assert_contains(dial(CLUSTER_CONTROL), "");
    assert_int_equal(user_timeout_ms(stream_fd(&agent.conn->link.stream)), 0);
    assert_int_equal(user_timeout_ms(stream_fd(&server.conn->link.stream)), 0);
    assert_contains(dial(CLUSTER_HTTP_TUNNEL), "");
    assert_int_equal(cluster_conn_send(server.conn, AGENT_WELCOME, SLICE_LIT("")), 0);
    assert_int_equal(cluster_conn_detach(server.conn, &fd, &tls), E_BUSY);
    RUN_UNTIL(server.drained);
    assert_int_equal(cluster_conn_detach(server.conn, &fd, &tls), 0);
    assert_int_equal(user_timeout_ms(fd), 0);
    assert_true(tls != NULL && (fcntl(fd, F_GETFL) & O_NONBLOCK) != 0);
    close(fd);
    tls_conn_free(tls);
    end();
}

/* Makes a socket receive nothing, and turns the kernel's own timeouts off. */
static void drop_incoming_packets(const struct side *side)
{
    const int fd = stream_fd(&side->conn->link.stream);
    assert_int_equal(setsockopt(fd, IPPROTO_IP, IP_MINTTL, &(int){255}, sizeof(int)), 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){0}, sizeof(int)), 0);
    assert_int_equal(setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &(int){0}, sizeof(int)), 0);
}

static void a_write_during_silence_does_not_restart_the_timeout(void **state)
{
    (void)state;
    begin(&(struct credentials){.key = NULL}, &(struct credentials){.key = NULL});
    assert_contains(dial(CLUSTER_CONTROL), "");
    drop_incoming_packets(&server);
    (void)usleep(2500 * 1000);
    assert_int_equal(cluster_conn_send(server.conn, AGENT_HEARTBEAT, SLICE_LIT("")), 0);
    while (server.error.status == 0) {
        assert_true(uv_is_active((uv_handle_t *)&server.conn->timer));
        assert_true(uv_timer_get_due_in(&server.conn->timer) < 1000);
        turn();
    }
    assert_true(server.error.silent && server.error.status == E_TIMEOUT);
    end();
}

static void an_agent_tells_missing_probes_from_a_dead_link(void **state)
{
    (void)state;
    begin(&(struct credentials){.key = NULL}, &(struct credentials){.key = NULL});
    assert_contains(dial(CLUSTER_CONTROL), "");
    /* Behind a proxy, the agent receives no probes. */
    const int fd = stream_fd(&server.conn->link.stream);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){0}, sizeof(int)), 0);
    for (unsigned heartbeats = 0; heartbeats < 2; heartbeats++) {
        server.received = SIZE_MAX;
        RUN_UNTIL(server.received == 0);
    }
    assert_int_equal(agent.error.status, 0);
    drop_incoming_packets(&agent);
    RUN_UNTIL(agent.error.status != 0);
    assert_true(agent.error.silent && agent.error.status == E_TIMEOUT);
    end();
}

static void change_key(enum reg_keyring_op op, const char *key)
{
    assert_int_equal(keyring_change(server.trust.keys, op, slice_str(key), NULL), 0);
}

static void key_changes_reach_an_agent_that_has_any_of_the_keys(void **state)
{
    (void)state;
    char keys[KEYRING_MAX][KEYRING_TEXT];
    begin(&(struct credentials){.key = KEY_A}, &(struct credentials){.key = KEY_A});
    change_key(REG_KEYRING_INSTALL, KEY_B);
    change_key(REG_KEYRING_USE, KEY_B);
    assert_contains(dial(CLUSTER_CONTROL), "");
    RUN_UNTIL(keyring_list(agent.trust.keys, keys) == 2);
    change_key(REG_KEYRING_REMOVE, KEY_A);
    RUN_UNTIL(keyring_list(agent.trust.keys, keys) == 1);
    assert_string_equal(keys[0], KEY_B);
    assert_contains(dial(CLUSTER_CONTROL), "");
    end();
}

static void proofs_of_agents_and_servers_are_not_interchangeable(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        struct keyring_talk called = {.agent = i == 0, .caller = {1}};
        struct buf challenge = BUF_INIT;
        struct buf proof = BUF_INIT;
        keyring_challenge(ca_keys.given, &called, &challenge);
        struct keyring_talk caller = called;
        assert_int_equal(keyring_answer(ca_keys.given, &caller, buf_slice(&challenge), &proof), 0);
        assert_true(keyring_accepts(ca_keys.given, &called, buf_slice(&proof)));
        caller.agent = called.agent = !called.agent;
        assert_false(keyring_accepts(ca_keys.given, &called, buf_slice(&proof)));
        assert_int_equal(keyring_answer(ca_keys.given, &caller, buf_slice(&challenge), &proof),
                         E_DENIED);
        buf_fini(&challenge);
        buf_fini(&proof);
    }
}

static void a_certificate_is_due_after_36_hours_and_valid_for_72(void **state)
{
    (void)state;
    char node[CERTIFICATE_NODE_SIZE];
    begin(&(struct credentials){.certificate = "server", AUTO},
          &(struct credentials){AUTO, .token = "writer"});
    assert_contains(dial(CLUSTER_CONTROL), "");
    const int64_t now_ns = clock_wall_ns();
    assert_false(certificate_holder_should_renew(agent.trust.holder, now_ns + 35 * HOUR_NS));
    assert_true(certificate_holder_should_renew(agent.trust.holder, now_ns + 37 * HOUR_NS));

    agent_token = "deleted";
    assert_contains(dial(CLUSTER_CONTROL), "");
    X509 *presented = tls_peer_certificate(server.conn->link.stream.tls);
    struct certificate_signer *signer = server.trust.signer;
    assert_true(certificate_signer_verify(signer, presented, now_ns + 71 * HOUR_NS, node));
    assert_false(certificate_signer_verify(signer, presented, now_ns + 73 * HOUR_NS, node));

    /* With a server key, the CA no longer derives from the key that agents have. */
    assert_int_equal(server_keys_add_exclusive(&ca_keys, KEY_B, NULL), 0);
    assert_contains(dial(CLUSTER_CONTROL), "node:write");
    agent_token = "writer";
    assert_contains(dial(CLUSTER_CONTROL), "");
    end();
}

static int setup(void **state)
{
    (void)state;
    (void)signal(SIGPIPE, SIG_IGN);
    log_setup(2, LOG_LEVEL_ERROR, false);
    pki_begin();
    pki_make("ca", NULL, NULL, 9);
    pki_make("other-ca", NULL, NULL, 9);
    pki_make("server", "ca", "DNS:server.dc1.consul", 9);
    pki_make("client", "ca", "DNS:client.dc1.consul", 9);
    pki_make("foreign", "other-ca", "DNS:client.dc1.consul", 9);
    (void)snprintf(cert_file, sizeof cert_file, "%s", pki_path("agent-cert.pem"));
    (void)snprintf(key_file, sizeof key_file, "%s", pki_path("agent-key.pem"));
    assert_int_equal(keyring_from_list(&ca_keys.given, KEY_A, NULL), 0);
    assert_int_equal(link_listen(&listener, "127.0.0.1", 0, NULL), 0);
    assert_int_equal(
        getsockname(listener, (struct sockaddr *)&address, &(socklen_t){sizeof address}), 0);
    return uv_loop_init(&loop);
}

static int teardown(void **state)
{
    (void)state;
    close(listener);
    keyring_free(ca_keys.given);
    server_keys_close(&ca_keys);
    pki_end();
    return uv_loop_close(&loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(credentials_decide_whether_an_agent_connects),
        cmocka_unit_test(other_listeners_get_an_explanation),
        cmocka_unit_test(the_kernel_does_not_time_out_a_slow_reader),
        cmocka_unit_test(a_write_during_silence_does_not_restart_the_timeout),
        cmocka_unit_test(an_agent_tells_missing_probes_from_a_dead_link),
        cmocka_unit_test(key_changes_reach_an_agent_that_has_any_of_the_keys),
        cmocka_unit_test(proofs_of_agents_and_servers_are_not_interchangeable),
        cmocka_unit_test(a_certificate_is_due_after_36_hours_and_valid_for_72),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
