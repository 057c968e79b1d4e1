/* The life of a client. Handles end by the same functions that the user has for them. */
#include "client/client.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/net/http_environment.h"
#include "base/tls/tls_identity.h"
#include "client/exit.h"
#include "client/fail.h"
#include "client/fork_guard.h"
#include "client/options.h"

enum { TIMEOUT_MS = 10000 };

static void free_settings(struct rollcall *c)
{
    free(c->datacenter);
    free(c->server_name);
    if (c->loop.tls == NULL) {
        credentials_unref(c->loop.credentials);
    } else if (openssl_hold()) {
        credentials_unref(c->loop.credentials);
        openssl_release();
    }
    free(c);
}

/* A copy of @from, which may be NULL. */
static int copy(char **to, const char *from, struct rollcall_error *e)
{
    *to = from != NULL ? strdup(from) : NULL;
    return from == NULL || *to != NULL ? 0 : fail(e, ROLLCALL_ENOMEM, "out of memory");
}

static int read_credentials(struct credentials **out,
                            const struct rollcall_options *o,
                            struct rollcall_error *e)
{
    const struct tls_settings s = {
        .ca_file = o->ca_file,
        .ca_path = o->ca_path,
        .cert_file = o->cert_file,
        .key_file = o->key_file,
        .verify_outgoing = !o->unverified,
        .unverified = o->unverified,
    };
    const bool encrypts = options_encrypt(o);
    struct credentials_settings settings = {.token = o->token, .tls = encrypts ? &s : NULL};
    struct errmsg why;
    http_environment_select_token(&settings);
    if (encrypts && (o->cert_file == NULL) != (o->key_file == NULL)) {
        return fail(e, ROLLCALL_EINVAL, "both a client certificate and its key are needed");
    }
    if (encrypts && !openssl_hold()) {
        return fail(e, ROLLCALL_EPLACE, "the program is exiting");
    }
    int rc = credentials_new(out, &settings, &why);
    if (encrypts) {
        openssl_release();
    }
    return rc == 0 ? 0 : fail(e, rc == E_NOMEM ? ROLLCALL_ENOMEM : ROLLCALL_EINVAL, "%s", why.text);
}

static int client_new(const struct rollcall_options *options,
                      struct credentials *credentials,
                      struct rollcall **out,
                      struct rollcall_error *e)
{
    struct rollcall_options o;
    int rc = options_take(&o, options, e);
    if (rc != 0) {
        return rc;
    }
    struct rollcall *c = calloc(1, sizeof *c);
    if (c == NULL) {
        return fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    c->loop.credentials = credentials_ref(credentials);
    rc = credentials == NULL ? read_credentials(&c->loop.credentials, &o, e) : 0;
    rc = rc == 0 ? copy(&c->datacenter, o.datacenter, e) : rc;
    rc = rc == 0 ? copy(&c->server_name, o.server_name, e) : rc;
    c->timeout_ms = o.timeout_ms != 0 ? o.timeout_ms : TIMEOUT_MS;
    atomic_init(&c->end_by_ms, UINT64_MAX);
    c->loop.tls = rc == 0 ? credentials_tls(c->loop.credentials) : NULL;
    c->loop.datacenter = c->datacenter;
    c->loop.server_name = c->server_name;
    c->loop.log = o.log;
    c->loop.log_arg = o.log_arg;
    rc = rc == 0 ? loop_start(&c->loop, o.addresses, o.https, e) : rc;
    if (rc != 0) {
        free_settings(c);
        return rc;
    }
    *out = c;
    return 0;
}

int client_new_with_credentials(const struct rollcall_options *options,
                                struct credentials *credentials,
                                struct rollcall **out,
                                struct rollcall_error *e)
{
    fork_guard_enter();
    const int rc = client_new(options, credentials, out, e);
    fork_guard_leave();
    return rc;
}

uint32_t rollcall_version(void)
{
    return ROLLCALL_VERSION_NUMBER;
}

int rollcall_new(const struct rollcall_options *options,
                 struct rollcall **out,
                 struct rollcall_error *e)
{
    return client_new_with_credentials(options, NULL, out, e);
}

/* How long the end may take: when OpenSSL has gone before, nobody can be told of it. */
static uint32_t farewell_ms(const struct rollcall *c)
{
    if (c->loop.tls == NULL) {
        return c->timeout_ms;
    }
    bool there = openssl_hold();
    if (there) {
        openssl_release();
    }
    return there ? c->timeout_ms : 0;
}

void rollcall_free(struct rollcall *c)
{
    if (c != NULL && loop_usable(&c->loop, true, NULL) == 0) {
        client_free_by(c, clock_mono_ms() + farewell_ms(c));
    }
}

void client_free_by(struct rollcall *c, uint64_t deadline_ms)
{
    atomic_store(&c->end_by_ms, deadline_ms);
    loop_cancel_calls(&c->loop); /* first, because their callbacks may use any handle */
    for (struct task *t = loop_first_to_end(&c->loop); t != NULL; t = loop_first_to_end(&c->loop)) {
        t->kind->end(t);
    }
    loop_stop(&c->loop, atomic_load(&c->end_by_ms));
    free_settings(c);
}

uint64_t client_until(const struct rollcall *c)
{
    uint64_t until = clock_mono_ms() + c->timeout_ms;
    uint64_t end = atomic_load(&c->end_by_ms);
    return until < end ? until : end;
}
