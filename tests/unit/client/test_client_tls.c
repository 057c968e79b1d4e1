/* librollcall over HTTPS: whom it believes, what it shows, and what it never says to others. Real
 * sockets on loopback. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/tls/tls_identity.h"
#include "client/rollcall.h"
#include "tests/support/fake.h"
#include "tests/support/pki.h"

enum { LONG_MS = 60000, SOON_MS = 300 };

static int begin(void **state)
{
    (void)state;
    pki_begin();
    pki_make("ca", NULL, NULL, 10);
    pki_make("other", NULL, NULL, 10);
    pki_make("server", "ca", "DNS:localhost,DNS:server.dc1.consul,IP:127.0.0.1", 10);
    pki_make("expired", "ca", "IP:127.0.0.1", -1);
    pki_make("client", "ca", "DNS:client.dc1.consul", 10);
    pki_make("stranger", "other", "DNS:client.dc1.consul", 10);
    return 0;
}

static int end(void **state)
{
    (void)state;
    pki_end();
    return 0;
}

/* ---- both ends ---- */

/* The path of <name><suffix>; NULL without a name. */
static const char *file(const char *name, const char *suffix)
{
    char text[64];
    (void)snprintf(text, sizeof text, "%s%s", name != NULL ? name : "", suffix);
    return name != NULL ? pki_path(text) : NULL;
}

/* With @name's certificate; @asks: who calls must have one, too. */
static struct tls_identity *identity(const char *name, bool asks)
{
    struct tls_identity *i = NULL;
    struct errmsg e = {""};
    const struct tls_settings s = {.cert_file = file(name, ".pem"),
                                   .key_file = file(name, "-key.pem"),
                                   .ca_file = pki_path("ca.pem"),
                                   .verify_incoming = asks};
    if (tls_identity_new(&i, &s, &e) != 0) {
        fail_msg("%s", e.text);
    }
    return i;
}

/* Options for @f, and @other if there is one. Its address is good until the next call. */
static struct rollcall_options asking(const struct fake *f, const struct fake *other)
{
    static char text[96];
    int n = snprintf(text, sizeof text, "https://127.0.0.1:%u", fake_port(f));
    if (other != NULL) {
        (void)snprintf(text + n, sizeof text - (size_t)n, ",https://127.0.0.1:%u",
                       fake_port(other));
    }
    return (struct rollcall_options){.size = sizeof(struct rollcall_options),
                                     .addresses = text,
                                     .token = "t0ken",
                                     .timeout_ms = LONG_MS,
                                     .ca_file = pki_path("ca.pem")};
}

static struct rollcall *client(const struct rollcall_options *o)
{
    struct rollcall *c;
    struct rollcall_error e;
    if (rollcall_new(o, &c, &e) != 0) {
        fail_msg("%s", e.text);
    }
    return c;
}

static int put_once(const struct rollcall_options *o, struct rollcall_error *e)
{
    struct rollcall *c = client(o);
    int rc = rollcall_put(c, "k", "v", 1, e);
    rollcall_free(c);
    return rc;
}

/* A write fails for this reason, when the machine is slow after some more time. */
static void expect_trouble(struct rollcall_options o, const char *why)
{
    struct rollcall_error e = {""};
    int rc;
    o.timeout_ms = SOON_MS;
    do {
        rc = put_once(&o, &e);
        o.timeout_ms *= 4;
    } while (strstr(e.text, why) == NULL && o.timeout_ms < LONG_MS);
    if (rc != ROLLCALL_ETIMEOUT || strstr(e.text, why) == NULL) {
        fail_msg("not \"%s\", but %d, \"%s\"", why, rc, e.text);
    }
}

struct seen {
    atomic_uint requests;
    atomic_uint on_connection; /* the last one's place */
};

static bool count(struct fake_request *r)
{
    struct seen *s = r->arg;
    atomic_fetch_add(&s->requests, 1);
    atomic_store(&s->on_connection, r->on_connection);
    return fake_reply(r, 200, 5, "true");
}

/* ---- certificates ---- */

static void a_request_goes_out_only_when_certificates_hold(void **state)
{
    (void)state;
    static const struct {
        const char *server;
        bool asks;
        const char *ca, *name, *client;
        bool unverified;
        const char *why; /* NULL: it does */
    } rows[] = {
        {"server", false, "ca", NULL, NULL, false, NULL},
        {"server", false, "ca", "server.dc1.consul", NULL, false, NULL},
        {"server", true, "ca", NULL, "client", false, NULL},
        {"expired", false, NULL, NULL, NULL, true, NULL},
        {"server", false, "ca", "server.dc2.consul", NULL, false,
         "certificate is not valid for server.dc2.consul"},
        {"client", false, "ca", "", NULL, false, "certificate is not valid for 127.0.0.1"},
        {"server", false, "other", NULL, NULL, false, "certificate signed by unknown authority"},
        {"server", false, NULL, NULL, NULL, false, "certificate signed by unknown authority"},
        {"expired", false, "ca", NULL, NULL, false, "certificate has expired or is not yet valid"},
        {"server", true, "ca", NULL, NULL, false, "remote error: tls: "},
        {"server", true, "ca", NULL, "stranger", false, "remote error: tls: "},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct seen s = {0};
        struct rollcall_error e = {""};
        struct tls_identity *own = identity(rows[i].server, rows[i].asks);
        struct fake *f = fake_start_tls(count, &s, own);
        struct rollcall_options o = asking(f, NULL);
        o.ca_file = file(rows[i].ca, ".pem");
        o.cert_file = file(rows[i].client, ".pem");
        o.key_file = file(rows[i].client, "-key.pem");
        o.server_name = rows[i].name;
        o.unverified = rows[i].unverified;
        if (rows[i].why != NULL) {
            expect_trouble(o, rows[i].why);
        } else if (put_once(&o, &e) != 0) {
            fail_msg("row %zu: %s", i, e.text);
        }
        assert_int_equal(atomic_load(&s.requests), rows[i].why == NULL ? 1 : 0);
        fake_stop(f);
        tls_identity_free(own);
    }
}

/* Whichever of the two is asked first, which each client chooses anew. */
static void a_server_that_is_down_hides_no_certificate(void **state)
{
    (void)state;
    struct seen s = {0};
    struct tls_identity *own = identity("expired", false);
    struct fake *f = fake_start_tls(count, &s, own);
    struct fake *down = fake_start(fake_hang, NULL);
    char address[96];
    (void)snprintf(address, sizeof address, "%s", asking(f, down).addresses);
    fake_stop(down);
    for (unsigned i = 0; i < 8; i++) {
        struct rollcall_options o = asking(f, NULL);
        o.addresses = address;
        expect_trouble(o, "certificate has expired or is not yet valid");
    }
    fake_stop(f);
    tls_identity_free(own);
}

static void certificates_that_cannot_be_read_are_named(void **state)
{
    (void)state;
    static const struct {
        const char *ca, *cert, *key;
        const char *why;
    } rows[] = {
        {"missing.pem", NULL, NULL, "missing.pem: No such file or directory"},
        {"ca.pem", "client.pem", "missing.pem", "missing.pem: No such file or directory"},
        {"ca.pem", "client.pem", "server-key.pem", "server-key.pem does not match the certificate"},
        {"ca.pem", "client.pem", NULL, "both a client certificate and its key are needed"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct rollcall *c;
        struct rollcall_error e = {""};
        const struct rollcall_options o = {.size = sizeof o,
                                           .addresses = "https://127.0.0.1",
                                           .ca_file = file(rows[i].ca, ""),
                                           .cert_file = file(rows[i].cert, ""),
                                           .key_file = file(rows[i].key, "")};
        assert_int_equal(rollcall_new(&o, &c, &e), ROLLCALL_EINVAL);
        if (strstr(e.text, rows[i].why) == NULL) {
            fail_msg("row %zu: \"%s\"", i, e.text);
        }
    }
}

static void count_of_files(void *arg, const char *line)
{
    if (strstr(line, "turning.pem") != NULL) {
        atomic_fetch_add((atomic_uint *)arg, 1);
    }
}

/* Each conditional write has a connection of its own. */
static void new_certificates_count_for_new_connections(void **state)
{
    (void)state;
    struct seen s = {0};
    atomic_uint told = 0;
    struct rollcall_error e = {""};
    struct tls_identity *own = identity("server", true);
    struct fake *f = fake_start_tls(count, &s, own);
    struct rollcall_options o = asking(f, NULL);
    pki_make("turning", "other", "DNS:a.example", 10);
    o.cert_file = pki_path("turning.pem");
    o.key_file = pki_path("turning-key.pem");
    o.log = count_of_files;
    o.log_arg = &told;
    struct rollcall *c = client(&o);
    assert_int_not_equal(rollcall_cas(c, "k", "v", 1, 5, &e), 0);
    assert_int_equal(atomic_load(&s.requests), 0);
    pki_make("turning", "ca", "DNS:a.example", 10);
    assert_int_equal(rollcall_cas(c, "k", "v", 1, 5, &e), 0);
    assert_int_equal(atomic_load(&told), 0);
    pki_write("turning.pem", SLICE_LIT("-----BEGIN CERT")); /* half written */
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(rollcall_cas(c, "k", "v", 1, 5, &e), 0);
    }
    assert_int_equal(atomic_load(&told), 1);
    assert_int_equal(atomic_load(&s.requests), 4);
    rollcall_free(c);
    fake_stop(f);
    tls_identity_free(own);
}

/* ---- connections ---- */

static bool answer_much(struct fake_request *r)
{
    static char body[3 << 20]; /* one key */
    struct seen *s = r->arg;
    atomic_store(&s->on_connection, r->on_connection);
    if (fake_is(r, "PUT")) {
        bool whole = r->body_len == 500000;
        for (size_t i = 0; i < r->body_len; i++) {
            whole = whole && r->body[i] == (char)(i * 31 + i / 256);
        }
        return fake_reply(r, whole ? 200 : 400, 0, "true");
    }
    size_t n =
        (size_t)snprintf(body, sizeof body, "[{\"Key\":\"k\",\"ModifyIndex\":5,\"Value\":\"");
    memset(body + n, 'A', 2 << 20);
    (void)snprintf(body + n + (2 << 20), 4, "\"}]");
    return fake_reply(r, 200, 5, body);
}

static void bodies_pass_whole_on_one_connection(void **state)
{
    (void)state;
    static char data[500000];
    struct seen s = {0};
    struct rollcall_error e = {""};
    struct tls_identity *own = identity("server", false);
    struct fake *f = fake_start_tls(answer_much, &s, own);
    const struct rollcall_options o = asking(f, NULL);
    struct rollcall *c = client(&o);
    for (size_t i = 0; i < sizeof data; i++) {
        data[i] = (char)(i * 31 + i / 256);
    }
    for (unsigned i = 0; i < 5; i++) {
        struct rollcall_value *v = NULL;
        if (rollcall_put(c, "k", data, sizeof data, &e) != 0 || rollcall_get(c, "k", &v, &e) != 0) {
            fail_msg("%s", e.text);
        }
        assert_int_equal(v->size, (2 << 20) / 4 * 3);
        rollcall_value_free(v);
    }
    assert_int_equal(atomic_load(&s.on_connection), 9);
    rollcall_free(c);
    fake_stop(f);
    tls_identity_free(own);
}

static bool end_by_closing(struct fake_request *r)
{
    static const char cut[] = "HTTP/1.0 200 OK\r\n\r\ntrue"; /* a length would show it */
    (void)fake_send(r, cut, sizeof cut - 1);
    return false;
}

/* Who is between could end an answer early; only the session's own end counts. */
static void an_answer_that_is_cut_is_none(void **state)
{
    (void)state;
    struct tls_identity *own = identity("server", false);
    struct fake *f = fake_start_tls(end_by_closing, NULL, own);
    expect_trouble(asking(f, NULL), "read: the connection was closed");
    fake_stop(f);
    tls_identity_free(own);
}

/* A server that takes connections and does not shake hands: here one that waits for HTTP. */
static void a_handshake_has_an_end(void **state)
{
    (void)state;
    struct seen s = {0};
    struct rollcall_error e = {""};
    struct tls_identity *own = identity("server", false);
    struct fake *mute = fake_start(fake_hang, NULL);
    struct fake *good = fake_start_tls(count, &s, own);
    expect_trouble(asking(mute, NULL), "127.0.0.1: tls: handshake timed out");
    unsigned before = fake_connections(mute);
    /* With another server that is an occasion to ask it; new clients, until one begins at the mute.
     */
    for (unsigned tries = 0; fake_connections(mute) == before; tries++) {
        assert_true(tries < 100);
        const struct rollcall_options o = asking(mute, good);
        if (put_once(&o, &e) != 0) {
            fail_msg("%s", e.text);
        }
    }
    fake_stop(mute);
    fake_stop(good);
    tls_identity_free(own);
}

/* ---- where it is said ---- */

static void the_environment_is_enough(void **state)
{
    (void)state;
    static const char *const names[] = {"CONSUL_HTTP_ADDR",   "CONSUL_HTTP_SSL",
                                        "CONSUL_CACERT",      "CONSUL_TLS_SERVER_NAME",
                                        "CONSUL_CLIENT_CERT", "ROLLCALL_CLIENT_KEY"};
    struct seen s = {0};
    struct rollcall *c;
    struct rollcall_error e = {""};
    struct tls_identity *own = identity("server", true);
    struct fake *f = fake_start_tls(count, &s, own);
    char address[64];
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", fake_port(f));
    const char *const values[] = {address,
                                  "true",
                                  pki_path("ca.pem"),
                                  "server.dc1.consul",
                                  pki_path("client.pem"),
                                  pki_path("client-key.pem")};
    for (size_t i = 0; i < 6; i++) {
        assert_int_equal(setenv(names[i], values[i], 1), 0);
    }
    if (put_once(NULL, &e) != 0) {
        fail_msg("%s", e.text);
    }
    assert_int_equal(atomic_load(&s.requests), 1);
    /* Options of a program that was built before there were any for HTTPS. */
    const struct rollcall_options old = {.size = offsetof(struct rollcall_options, https),
                                         .ca_file = "/no/such/file"};
    assert_int_equal(put_once(&old, &e), 0);
    assert_int_equal(setenv("CONSUL_HTTP_SSL", "yes", 1), 0);
    assert_int_equal(rollcall_new(NULL, &c, &e), ROLLCALL_EINVAL);
    assert_string_equal(e.text, "CONSUL_HTTP_SSL=yes is neither true nor false");
    for (size_t i = 0; i < 6; i++) {
        assert_int_equal(unsetenv(names[i]), 0);
    }
    fake_stop(f);
    tls_identity_free(own);
}

/* ---- the end of a program ---- */

static void *write_without_end(void *c)
{
    for (;;) { /* each has a connection of its own */
        (void)rollcall_cas(c, "k", "v", 1, 5, NULL);
    }
    return NULL;
}

static struct rollcall *left;

static void free_late(void)
{
    rollcall_free(left);
}

/* A program that ends while its client is shaking hands; or, with @frees, one that frees it when
 * OpenSSL has gone: what is registered first for exit() comes last. */
static int leave(const char *address, bool frees)
{
    const struct rollcall_service me = {.size = sizeof me, .name = "me", .port = 1};
    const struct rollcall_options o = {
        .size = sizeof o, .addresses = address, .unverified = true, .timeout_ms = LONG_MS};
    pthread_t t;
    if ((frees && atexit(free_late) != 0) || rollcall_new(&o, &left, NULL) != 0 ||
        rollcall_register(left, &me, NULL, NULL) != 0) {
        return 1;
    }
    for (unsigned i = 0; i < 4 && !frees; i++) {
        if (pthread_create(&t, NULL, write_without_end, left) != 0) {
            return 1;
        }
    }
    return rollcall_put(left, "k", "v", 1, NULL) == 0 ? 0 : 1;
}

static void a_program_may_end_at_any_moment(void **state)
{
    (void)state;
    struct seen s = {0};
    struct tls_identity *own = identity("server", false);
    struct fake *f = fake_start_tls(count, &s, own);
    char address[96];
    char self[] = "/proc/self/exe";
    char no_leaks[] = "ASAN_OPTIONS=detect_leaks=0"; /* it leaves everything */
    char frees[] = "frees";
    char *const variables[] = {no_leaks, NULL};
    (void)snprintf(address, sizeof address, "%s", asking(f, NULL).addresses);
    for (unsigned i = 0; i < 25; i++) {
        char *const args[] = {self, address, i % 5 == 0 ? frees : NULL, NULL};
        pid_t child = fork();
        if (child == 0) {
            (void)execve(self, args, variables);
            _exit(127);
        }
        int status = -1;
        assert_int_equal(waitpid(child, &status, 0), child);
        assert_int_equal(status, 0);
    }
    fake_stop(f);
    tls_identity_free(own);
}

int main(int argc, char **argv)
{
    if (argc > 1) {
        return leave(argv[1], argc > 2);
    }
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_goes_out_only_when_certificates_hold),
        cmocka_unit_test(a_server_that_is_down_hides_no_certificate),
        cmocka_unit_test(certificates_that_cannot_be_read_are_named),
        cmocka_unit_test(new_certificates_count_for_new_connections),
        cmocka_unit_test(bodies_pass_whole_on_one_connection),
        cmocka_unit_test(an_answer_that_is_cut_is_none),
        cmocka_unit_test(a_handshake_has_an_end),
        cmocka_unit_test(the_environment_is_enough),
        cmocka_unit_test(a_program_may_end_at_any_moment),
    };
    return cmocka_run_group_tests(tests, begin, end);
}
