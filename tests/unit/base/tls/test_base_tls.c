/* base/tls: sessions over memory that comes in pieces, ends, or runs out; certificates that do not
 * hold; files that change. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/tls/tls.h"
#include "base/tls/tls_identity.h"
#include "base/tls/tls_self_check.h"
#include "tests/support/pki.h"

enum { PATH_SIZE = 128, PLAIN_MAX = 256 * 1024 };

static int begin(void **state)
{
    (void)state;
    pki_begin();
    pki_make("ca", NULL, NULL, 10);
    pki_make("other", NULL, NULL, 10);
    pki_make("server", "ca", "DNS:server.dc1.consul,DNS:localhost,IP:127.0.0.1", 10);
    pki_make("client", "ca", "DNS:client.dc1.consul", 10);
    pki_make("expired", "ca", "DNS:server.dc1.consul", -1);
    pki_make("stranger", "other", "DNS:server.dc1.consul", 10);
    return 0;
}

static int end(void **state)
{
    (void)state;
    pki_end();
    return 0;
}

/* Settings with the certificate @name, if any, that believe the authority @ca. */
static struct tls_identity *identity(const char *name, const char *ca, const char *peer)
{
    char files[3][PATH_SIZE] = {"", "", ""};
    struct tls_identity *i = NULL;
    struct errmsg e = {""};
    if (name != NULL) {
        (void)snprintf(files[0], PATH_SIZE, "%s/%s.pem", pki_path(""), name);
        (void)snprintf(files[1], PATH_SIZE, "%s/%s-key.pem", pki_path(""), name);
    }
    (void)snprintf(files[2], PATH_SIZE, "%s/%s.pem", pki_path(""), ca);
    const struct tls_settings s = {.cert_file = files[0],
                                   .key_file = files[1],
                                   .ca_file = files[2],
                                   .peer_name = peer,
                                   .verify_incoming = true,
                                   .verify_outgoing = true};
    if (tls_identity_new(&i, &s, &e) != 0) {
        fail_msg("%s", e.text);
    }
    return i;
}

/* ---- two ends and what is on its way between them ---- */

struct side {
    struct tls *tls;
    struct buf out;
    struct buf plain;
    int status; /* of the last read */
    struct errmsg why;
};

/* @from's bytes arrive at @to in pieces of @piece; not any more when its session is over. */
static void carry(struct side *from, struct side *to, size_t piece)
{
    struct buf wire = from->out;
    from->out = (struct buf)BUF_INIT;
    size_t done = 0;
    bool over = to->status < 0 && to->status != E_AGAIN;
    while (!over) {
        size_t n = wire.len - done < piece ? wire.len - done : piece;
        struct slice in = slice_of(slice_from(buf_slice(&wire), done).p, n);
        done += n;
        char *room;
        do {
            room = buf_reserve(&to->plain, 4096);
            assert_non_null(room);
            to->status = tls_read(to->tls, &in, room, 4096, &to->out, &to->why);
            to->plain.len += to->status > 0 ? (size_t)to->status : 0;
        } while (to->status > 0);
        assert_true(to->status != E_AGAIN || in.len == 0);
        over = done == wire.len || to->status != E_AGAIN;
    }
    buf_fini(&wire);
}

static void open_sides(struct side s[2],
                       struct tls_identity *server,
                       struct tls_identity *client,
                       const char *name)
{
    memset(s, 0, 2 * sizeof s[0]);
    assert_int_equal(tls_new(&s[0].tls, server, TLS_SERVER, NULL), 0);
    assert_int_equal(tls_new(&s[1].tls, client, TLS_CLIENT, name), 0);
}

static void close_sides(struct side s[2])
{
    for (int i = 0; i < 2; i++) {
        tls_conn_free(s[i].tls);
        buf_fini(&s[i].out);
        buf_fini(&s[i].plain);
    }
}

/* Until nobody has anything to say; a session takes a handful of turns. */
static void shake(struct side s[2], size_t piece)
{
    carry(&s[0], &s[1], piece); /* nothing yet: the client begins */
    for (int i = 0; i < 8 && (s[0].out.len > 0 || s[1].out.len > 0); i++) {
        carry(&s[1], &s[0], piece);
        carry(&s[0], &s[1], piece);
    }
}

static void hands_are_shaken_however_the_bytes_are_cut(void **state)
{
    static const size_t pieces[] = {1, 2, 3, 5, 7, 100, 1000, 16384, SIZE_MAX};
    (void)state;
    struct tls_identity *server = identity("server", "ca", NULL);
    struct tls_identity *client = identity("client", "ca", NULL);
    char *text = malloc(PLAIN_MAX);
    assert_non_null(text);
    for (size_t i = 0; i < PLAIN_MAX; i++) {
        text[i] = (char)(i * 31 + i / 256);
    }
    for (size_t i = 0; i < sizeof pieces / sizeof pieces[0]; i++) {
        struct side s[2];
        size_t n = pieces[i] < 100 ? 2000 : PLAIN_MAX;
        open_sides(s, server, client, i % 2 == 0 ? "localhost" : "localhost."); /* a full name */
        shake(s, pieces[i]);
        assert_true(tls_ready(s[0].tls) && tls_ready(s[1].tls));
        for (int from = 0; from < 2; from++) {
            assert_int_equal(tls_write(s[from].tls, slice_of(text, n), &s[from].out), 0);
            carry(&s[from], &s[1 - from], pieces[i]);
            assert_int_equal(s[1 - from].plain.len, n);
            assert_memory_equal(s[1 - from].plain.p, text, n);
        }
        tls_end(s[1].tls, &s[1].out);
        carry(&s[1], &s[0], pieces[i]);
        assert_int_equal(s[0].status, E_EOF);
        close_sides(s);
    }
    free(text);
    tls_identity_free(server);
    tls_identity_free(client);
}

static void a_certificate_that_does_not_hold_ends_it_with_the_reason(void **state)
{
    (void)state;
    static const struct {
        const char *server, *server_ca, *client, *client_ca, *name, *peer;
        int refuses; /* 0: the server; 1: the client */
        const char *why;
    } rows[] = {
        {"server", "ca", "client", "other", "localhost", NULL, 1,
         "tls: failed to verify certificate: x509: certificate signed by unknown authority"},
        {"server", "ca", "client", "ca", "example.com", NULL, 1,
         "tls: failed to verify certificate: x509: certificate is not valid for example.com"},
        {"server", "ca", "client", "ca", "127.0.0.2", NULL, 1,
         "tls: failed to verify certificate: x509: certificate is not valid for 127.0.0.2"},
        {"expired", "ca", "client", "ca", "server.dc1.consul", NULL, 1,
         "tls: failed to verify certificate: x509: certificate has expired or is not yet valid"},
        {"server", "ca", NULL, "ca", "localhost", NULL, 0,
         "tls: client didn't provide a certificate"},
        {"server", "ca", "stranger", "ca", "localhost", NULL, 0,
         "tls: failed to verify certificate: x509: certificate signed by unknown authority"},
        {"server", "ca", "expired", "ca", "localhost", NULL, 0,
         "tls: failed to verify certificate: x509: certificate has expired or is not yet valid"},
        {"server", "ca", "client", "ca", NULL, "server.dc1.consul", 0,
         "tls: failed to verify certificate: x509: certificate is not valid for server.dc1.consul"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct side s[2];
        struct tls_identity *server = identity(rows[i].server, rows[i].server_ca, rows[i].peer);
        struct tls_identity *client = identity(rows[i].client, rows[i].client_ca, rows[i].peer);
        open_sides(s, server, client, rows[i].name);
        shake(s, SIZE_MAX);
        const struct side *by = &s[rows[i].refuses];
        if (by->status != E_DENIED || strcmp(by->why.text, rows[i].why) != 0) {
            fail_msg("row %zu: %d, \"%s\"", i, by->status, by->why.text);
        }
        const struct side *told = &s[1 - rows[i].refuses];
        if (told->status != E_PROTO || strncmp(told->why.text, "remote error: tls: ", 19) != 0) {
            fail_msg("row %zu: the other side: %d, \"%s\"", i, told->status, told->why.text);
        }
        close_sides(s);
        tls_identity_free(server);
        tls_identity_free(client);
    }
}

static void what_is_no_tls_is_refused(void **state)
{
    (void)state;
    static const char *const rows[] = {"GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\xff\xff\x01",
                                       "\x15\x03\x03\x00\x02\x02\x28", "RLCF\x01\x01"};
    struct tls_identity *who = identity("server", "ca", NULL);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct side s[2];
        open_sides(s, who, who, NULL);
        buf_add(&s[1].out, rows[i], i == 2 ? 7 : strlen(rows[i]));
        buf_add(&s[1].out, "0123456789012345678901234567890123456789", 40);
        carry(&s[1], &s[0], SIZE_MAX);
        assert_int_equal(s[0].status, i == 0 ? E_UNSUPPORTED : E_PROTO);
        assert_int_equal(tls_write(s[0].tls, SLICE_LIT("x"), &s[0].out), E_PROTO);
        close_sides(s);
    }
    tls_identity_free(who);
}

/* No certificates: the secret alone counts, on both sides. */
static void a_shared_secret_makes_a_session_with_who_knows_it(void **state)
{
    (void)state;
    static const uint8_t secrets[2][TLS_SECRET] = {{1, 2, 3}, {1, 2, 4}};
    uint8_t bindings[2][TLS_BINDING];
    for (int other = 0; other < 2; other++) {
        struct side s[2] = {{0}, {0}};
        assert_int_equal(tls_new_shared(&s[0].tls, TLS_SERVER, secrets[0]), 0);
        assert_int_equal(tls_new_shared(&s[1].tls, TLS_CLIENT, secrets[other]), 0);
        shake(s, other == 0 ? 1 : SIZE_MAX);
        assert_int_equal(tls_ready(s[0].tls), other == 0);
        assert_int_equal(tls_ready(s[1].tls), other == 0);
        if (other == 0) {
            tls_binding(s[0].tls, bindings[0]);
            tls_binding(s[1].tls, bindings[1]);
            assert_memory_equal(bindings[0], bindings[1], TLS_BINDING);
            assert_int_equal(tls_write(s[0].tls, SLICE_LIT("between us"), &s[0].out), 0);
            assert_null(memmem(s[0].out.p, s[0].out.len, "between", 7));
            carry(&s[0], &s[1], SIZE_MAX);
            assert_true(slice_is(buf_slice(&s[1].plain), "between us"));
        } else {
            assert_int_equal(s[0].status, E_PROTO);
            assert_int_equal(s[1].status, E_PROTO);
        }
        close_sides(s);
    }
    /* A certificate, or none at all, is no way around it. */
    struct tls_identity *who = identity("server", "ca", NULL);
    for (int server = 0; server < 2; server++) {
        struct side s[2] = {{0}, {0}};
        assert_int_equal(tls_new(&s[server].tls, who, server == 0 ? TLS_SERVER : TLS_CLIENT, NULL),
                         0);
        assert_int_equal(
            tls_new_shared(&s[1 - server].tls, server == 0 ? TLS_CLIENT : TLS_SERVER, secrets[0]),
            0);
        shake(s, SIZE_MAX);
        assert_true(s[1 - server].status < 0 && s[1 - server].status != E_AGAIN);
        assert_false(tls_ready(s[1 - server].tls));
        close_sides(s);
    }
    tls_identity_free(who);
}

/* A buffer that cannot grow is told, whichever byte it is that does not fit. */
static void a_full_buffer_is_an_error(void **state)
{
    (void)state;
    struct tls_identity *who = identity("server", "ca", NULL);
    for (size_t max = 1; max < 120; max++) {
        struct side s[2];
        open_sides(s, who, who, "localhost");
        shake(s, SIZE_MAX);
        struct buf small = BUF_INIT;
        small.max = max;
        int rc = tls_write(s[0].tls, SLICE_LIT("a hundred bytes would be too many"), &small);
        assert_int_equal(rc, max < 55 ? E_NOMEM : 0); /* 33, and 22 around them */
        buf_fini(&small);
        close_sides(s);
    }
    tls_identity_free(who);
}

static void changed_files_count_for_new_sessions_only(void **state)
{
    (void)state;
    bool changed = true;
    struct errmsg e = {""};
    struct side old[2];
    struct side new[2];
    pki_make("turning", "ca", "DNS:one.example", 10);
    struct tls_identity *server = identity("turning", "ca", NULL);
    struct tls_identity *client = identity("client", "ca", NULL);
    assert_int_equal(tls_identity_refresh(server, &changed, &e), 0);
    assert_false(changed);
    open_sides(old, server, client, "one.example");
    shake(old, SIZE_MAX);
    pki_make("turning", "ca", "DNS:two.example", 10);
    assert_int_equal(tls_identity_refresh(server, &changed, &e), 0);
    assert_true(changed);
    open_sides(new, server, client, "two.example");
    shake(new, SIZE_MAX);
    assert_true(tls_ready(new[0].tls));
    assert_int_equal(tls_write(old[0].tls, SLICE_LIT("still here"), &old[0].out), 0);
    carry(&old[0], &old[1], SIZE_MAX);
    assert_true(slice_is(buf_slice(&old[1].plain), "still here"));
    close_sides(old);
    close_sides(new);
    /* Half written: told once, and the one before stays. */
    pki_write("turning.pem", SLICE_LIT("-----BEGIN CERT"));
    assert_int_equal(tls_identity_refresh(server, &changed, &e), E_INVAL);
    assert_non_null(strstr(e.text, "turning.pem"));
    assert_int_equal(tls_identity_refresh(server, &changed, &e), 0);
    assert_false(changed);
    open_sides(new, server, client, "two.example");
    shake(new, SIZE_MAX);
    assert_true(tls_ready(new[0].tls));
    close_sides(new);
    tls_identity_free(server);
    tls_identity_free(client);
}

/* All servers read one secret: a wrong certificate would part them from each other at once. */
static void a_new_certificate_that_others_would_not_take_stays_unused(void **state)
{
    (void)state;
    bool changed = false;
    struct errmsg e = {""};
    pki_make("strange-ca", NULL, NULL, 10);
    pki_make("shared", "ca", "DNS:server.dc1.consul", 10);
    struct tls_settings s = {.ca_file = pki_path("ca.pem"),
                             .cert_file = pki_path("shared.pem"),
                             .key_file = pki_path("shared-key.pem"),
                             .peer_name = "server.dc1.consul",
                             .verify_incoming = true,
                             .verify_outgoing = true,
                             .alike = true};
    struct tls_identity *who = NULL;
    assert_int_equal(tls_identity_new(&who, &s, &e), 0);
    struct {
        const char *ca, *names;
        int rc;
    } rows[] = {{"strange-ca", "DNS:server.dc1.consul", E_UNSUPPORTED},
                {"ca", "DNS:server.dc2.consul", E_UNSUPPORTED},
                {"ca", "DNS:server.dc1.consul,DNS:more.example", 0}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        pki_make("shared", rows[i].ca, rows[i].names, 10);
        assert_int_equal(tls_identity_refresh(who, &changed, &e), rows[i].rc);
        assert_int_equal(tls_identity_refresh(who, &changed, &e), 0); /* told once */
        assert_false(changed);
        s.ca_file = pki_path("ca.pem"); /* pki_make() has reused the buffers of the paths */
        s.cert_file = pki_path("shared.pem");
        s.key_file = pki_path("shared-key.pem");
        assert_int_equal(tls_identity_check(who, &s, &e), rows[i].rc);
        assert_int_equal(tls_identity_set(who, &s, &e), rows[i].rc);
        assert_null(tls_identity_rejection(who));
    }
    tls_identity_free(who);
}

static void it_is_known_when_a_certificate_ends(void **state)
{
    (void)state;
    struct tls_identity *good = identity("server", "ca", NULL);
    struct tls_identity *late = identity("expired", "ca", NULL);
    struct tls_identity *none = identity(NULL, "ca", NULL);
    assert_in_range(tls_identity_ends_s(good), 9 * 86400, 10 * 86400);
    assert_true(tls_identity_ends_s(late) < 0);
    assert_true(tls_identity_ends_s(none) == INT64_MAX);
    tls_identity_free(good);
    tls_identity_free(late);
    tls_identity_free(none);
}

static void settings_that_cannot_work_are_named(void **state)
{
    (void)state;
    const char *cert = pki_path("server.pem");
    const char *key = pki_path("client-key.pem");
    struct tls_identity *i = NULL;
    struct errmsg e = {""};
    struct tls_settings s = {.cert_file = cert, .key_file = key};
    assert_int_equal(tls_identity_new(&i, &s, &e), E_INVAL);
    assert_non_null(strstr(e.text, "does not match the certificate"));
    pki_write("locked.pem", SLICE_LIT("-----BEGIN EC PRIVATE KEY-----\n"
                                      "Proc-Type: 4,ENCRYPTED\n"
                                      "DEK-Info: AES-256-CBC,00112233445566778899AABBCCDDEEFF\n\n"
                                      "AAAA\n"
                                      "-----END EC PRIVATE KEY-----\n"));
    s.key_file = pki_path("locked.pem");
    assert_int_equal(tls_identity_new(&i, &s, &e), E_INVAL);
    assert_non_null(strstr(e.text, "locked.pem: password-protected keys are not supported"));
    s = (struct tls_settings){.ca_file = "/does/not/exist.pem"};
    assert_int_equal(tls_identity_new(&i, &s, &e), E_NOTFOUND);
    assert_string_equal(e.text, "/does/not/exist.pem: No such file or directory");
    s = (struct tls_settings){.ca_file = cert, .ciphers = "TLS_RSA_WITH_NOTHING"};
    assert_int_equal(tls_identity_new(&i, &s, &e), E_INVAL);
    assert_string_equal(e.text, "tls_cipher_suites: TLS_RSA_WITH_NOTHING is not available");
    s = (struct tls_settings){.ca_file = cert,
                              .ciphers =
                                  "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,"
                                  "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"};
    assert_int_equal(tls_identity_new(&i, &s, &e), 0);
    tls_identity_free(i);
    s.curves = "X25519MLKEM768, P-384,P-384"; /* the first is newer than some OpenSSLs */
    assert_int_equal(tls_identity_new(&i, &s, &e), 0);
    tls_identity_free(i);
    s.curves = "X25519,P-192";
    assert_int_equal(tls_identity_new(&i, &s, &e), E_INVAL);
    assert_string_equal(
        e.text,
        "tls_ecdh_curves: unknown curve P-192; use X25519MLKEM768, X25519, P-256, P-384 "
        "or P-521");
    /* Nothing asked for: there are no sessions, and no rules. */
    s = (struct tls_settings){0};
    assert_int_equal(tls_identity_new(&i, &s, &e), 0);
    const struct tls_rules r = tls_identity_rules(i);
    assert_false(r.accepts || r.demands || r.dials);
    struct tls *t;
    assert_int_equal(tls_new(&t, i, TLS_SERVER, NULL), E_NOMEM);
    tls_identity_free(i);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hands_are_shaken_however_the_bytes_are_cut),
        cmocka_unit_test(a_certificate_that_does_not_hold_ends_it_with_the_reason),
        cmocka_unit_test(what_is_no_tls_is_refused),
        cmocka_unit_test(a_shared_secret_makes_a_session_with_who_knows_it),
        cmocka_unit_test(a_full_buffer_is_an_error),
        cmocka_unit_test(changed_files_count_for_new_sessions_only),
        cmocka_unit_test(a_new_certificate_that_others_would_not_take_stays_unused),
        cmocka_unit_test(it_is_known_when_a_certificate_ends),
        cmocka_unit_test(settings_that_cannot_work_are_named),
    };
    return cmocka_run_group_tests(tests, begin, end);
}
