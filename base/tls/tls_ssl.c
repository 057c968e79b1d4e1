/* OpenSSL reads and writes through a BIO of ours that knows the caller's buffers during a call.
 * Compared with its memory BIOs that saves a copy each way and the memory that they keep; compared
 * with OpenSSL on the socket itself, two system calls for each record.
 *
 * The error queue belongs to the thread: it is cleared before each call and read right behind. */
#include "base/tls/tls.h"

#include <arpa/inet.h>
#include <assert.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/tls/tls_caller.h"
#include "base/tls/tls_identity.h"

struct tls {
    SSL *ssl;
    struct slice in; /* both only during a call */
    struct buf *out;
    X509 *rejected;             /* a caller's invalid certificate from a configured CA, or NULL */
    bool is_ca_rejected;        /* the fault is in the chain above it */
    uint8_t secret[TLS_SECRET]; /* of tls_new_shared() */
};

/* ---- the BIO ---- */

static int bio_read(BIO *bio, char *to, int size)
{
    struct tls *t = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (t->in.len == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    size_t n = t->in.len < (size_t)size ? t->in.len : (size_t)size;
    memcpy(to, t->in.p, n);
    t->in = slice_of(t->in.p + n, t->in.len - n);
    return (int)n;
}

/* A buffer that fails is noticed by whoever sends it. */
static int bio_write(BIO *bio, const char *p, int n)
{
    struct tls *t = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    buf_add(t->out, p, (size_t)n);
    return n;
}

static long bio_ctrl(BIO *bio, int cmd, long n, void *p)
{
    (void)bio;
    (void)n;
    (void)p;
    return cmd == BIO_CTRL_FLUSH; /* nothing else is ever needed of it */
}

static BIO_METHOD *bio_method;

static void make_bio_method(void)
{
    bio_method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "caller's buffers");
    if (bio_method != NULL) {
        (void)BIO_meth_set_read(bio_method, bio_read); /* these only fill it in */
        (void)BIO_meth_set_write(bio_method, bio_write);
        (void)BIO_meth_set_ctrl(bio_method, bio_ctrl);
    }
}

static BIO *bio_new(struct tls *t)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, make_bio_method); /* fails only for a bad argument */
    BIO *bio = bio_method == NULL ? NULL : BIO_new(bio_method);
    if (bio != NULL) {
        BIO_set_init(bio, 1);
        BIO_set_data(bio, t);
    }
    return bio;
}

/* ---- a session ---- */

/* Whose certificate it must be, and SNI, which RFC 6066 forbids for addresses, and wants without a
 * dot at the end. */
static int set_name(SSL *ssl, const char *given)
{
    char name[256];
    size_t n = strlen(given);
    n -= n > 1 && given[n - 1] == '.' ? 1 : 0;
    if (n >= sizeof name) {
        return E_INVAL;
    }
    memcpy(name, given, n);
    name[n] = '\0';
    unsigned char a[sizeof(struct in6_addr)];
    X509_VERIFY_PARAM *param = SSL_get0_param(ssl);
    bool ok;
    if (inet_pton(AF_INET, name, a) == 1 || inet_pton(AF_INET6, name, a) == 1) {
        ok = X509_VERIFY_PARAM_set1_ip_asc(param, name) == 1;
    } else {
        ok = X509_VERIFY_PARAM_set1_host(param, name, 0) == 1 &&
             SSL_set_tlsext_host_name(ssl, name) == 1;
    }
    return ok ? 0 : E_INVAL;
}

/* @ssl, which it takes over, may be NULL: there was no memory for it. */
static struct tls *session_new(SSL *ssl, enum tls_side side)
{
    struct tls *t = ssl == NULL ? NULL : calloc(1, sizeof *t);
    BIO *bio = t == NULL ? NULL : bio_new(t);
    if (bio == NULL) {
        SSL_free(ssl);
        free(t);
        return NULL;
    }
    t->ssl = ssl;
    SSL_set_bio(ssl, bio, bio); /* takes it over */
    if (side == TLS_SERVER) {
        SSL_set_accept_state(ssl);
    } else {
        SSL_set_connect_state(ssl);
    }
    return t;
}

int tls_new(struct tls **out, struct tls_identity *i, enum tls_side side, const char *name)
{
    ERR_clear_error();
    struct tls *t = session_new(tls_identity_begin(i, side), side);
    if (t == NULL) {
        return E_NOMEM;
    }
    int rc = name == NULL || name[0] == '\0' ? 0 : set_name(t->ssl, name);
    if (rc != 0) {
        tls_conn_free(t);
        return rc;
    }
    *out = t;
    return 0;
}

/* ---- by a shared secret ---- */

static unsigned take_secret(SSL *ssl, unsigned char *to, unsigned size)
{
    const struct tls *t = SSL_get_app_data(ssl);
    assert(size >= TLS_SECRET);
    memcpy(to, t->secret, TLS_SECRET);
    return TLS_SECRET;
}

static unsigned offer_secret(SSL *ssl,
                             const char *hint,
                             char *name,
                             unsigned name_size,
                             unsigned char *to,
                             unsigned size)
{
    (void)hint;
    (void)snprintf(name, name_size, "rollcall"); /* there is one secret: its name says nothing */
    return take_secret(ssl, to, size);
}

static unsigned know_secret(SSL *ssl, const char *name, unsigned char *to, unsigned size)
{
    (void)name;
    return take_secret(ssl, to, size);
}

static SSL_CTX *shared;

/* Without certificate and authorities: whoever does not know the secret fails on either side. */
static void make_shared(void)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());
    if (ctx == NULL || SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION) != 1 ||
        SSL_CTX_set_ciphersuites(ctx, "TLS_AES_128_GCM_SHA256") != 1 ||
        SSL_CTX_set_num_tickets(ctx, 0) != 1) {
        SSL_CTX_free(ctx);
        return;
    }
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_psk_client_callback(ctx, offer_secret);
    SSL_CTX_set_psk_server_callback(ctx, know_secret);
    shared = ctx;
}

int tls_new_shared(struct tls **out, enum tls_side side, const uint8_t secret[TLS_SECRET])
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    ERR_clear_error();
    (void)pthread_once(&once, make_shared); /* as above */
    struct tls *t = session_new(shared == NULL ? NULL : SSL_new(shared), side);
    if (t == NULL) {
        return E_NOMEM;
    }
    memcpy(t->secret, secret, TLS_SECRET);
    if (side == TLS_CLIENT) { /* a server that shows a certificate instead is not believed */
        SSL_set_verify(t->ssl, SSL_VERIFY_PEER, NULL);
    }
    if (SSL_set_app_data(t->ssl, t) != 1) {
        tls_conn_free(t);
        return E_NOMEM;
    }
    *out = t;
    return 0;
}

void tls_conn_free(struct tls *t)
{
    if (t != NULL) {
        SSL_free(t->ssl);
        X509_free(t->rejected);
        OPENSSL_cleanse(t->secret, sizeof t->secret);
        free(t);
    }
}

void tls_believe(struct tls *t)
{
    SSL_set_verify(t->ssl, SSL_VERIFY_NONE, NULL);
}

int tls_offer(struct tls *t, const char *protocols)
{
    unsigned char list[256]; /* each name behind its length, which takes the comma's place */
    const size_t size = strlen(protocols) + 1;
    assert(size > 1 && size <= sizeof list);
    for (size_t at = 0; at < size;) {
        const size_t n = strcspn(protocols + at, ",");
        assert(n > 0);
        list[at] = (unsigned char)n;
        memcpy(list + at + 1, protocols + at, n);
        at += n + 1;
    }
    return SSL_set_alpn_protos(t->ssl, list, (unsigned)size) == 0 ? 0 : E_NOMEM; /* 0 is success */
}

bool tls_speaks(const struct tls *t, const char *protocol)
{
    const unsigned char *p = NULL;
    unsigned n = 0;
    SSL_get0_alpn_selected(t->ssl, &p, &n);
    return slice_is(slice_of((const char *)p, n), protocol);
}

bool tls_is_idle(const struct tls *t)
{
    return SSL_has_pending(t->ssl) == 0;
}

/* ---- what went wrong, in Go's words ---- */

enum { DATACENTER_SIZE = 64 };

/* Returns the other side's certificate, also after a failed verification, or NULL. */
static X509 *presented_certificate(const SSL *ssl)
{
    const struct tls *t = BIO_get_data(SSL_get_rbio(ssl));
    if (SSL_is_server(ssl) == 1) {
        return t->rejected != NULL ? t->rejected : SSL_get0_peer_certificate(ssl);
    }
    return sk_X509_value(SSL_get_peer_cert_chain(ssl), 0); /* NULL without a chain */
}

/* Splits the name server.DATACENTER.DOMAIN. Returns the domain with its leading dot, or NULL. */
static const char *split_server_name(const char *name, char datacenter[DATACENTER_SIZE])
{
    int end = 0;
    const bool matches = sscanf(name, "server.%63[A-Za-z0-9_-]%n", datacenter, &end) == 1;
    return matches && name[end] == '.' ? name + end : NULL;
}

/* Returns true if @certificate has a server name that differs from @expected only in its
 * datacenter, which @datacenter then receives. */
static bool find_other_datacenter(const X509 *certificate,
                                  const char *expected,
                                  char datacenter[DATACENTER_SIZE])
{
    const char *domain = split_server_name(expected, datacenter);
    GENERAL_NAMES *names = certificate != NULL && domain != NULL
                               ? X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL)
                               : NULL;
    bool is_found = false;
    for (int i = 0; !is_found && i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *entry = sk_GENERAL_NAME_value(names, i);
        char name[256] = "";
        if (entry->type == GEN_DNS) { /* a truncated name does not match */
            (void)snprintf(name, sizeof name, "%.*s", ASN1_STRING_length(entry->d.dNSName),
                           (const char *)ASN1_STRING_get0_data(entry->d.dNSName));
        }
        const char *other_domain = split_server_name(name, datacenter);
        is_found = other_domain != NULL && strcmp(other_domain, domain) == 0;
    }
    GENERAL_NAMES_free(names);
    return is_found;
}

static int name_error(SSL *ssl, const char *intro, struct errmsg *e)
{
    X509_VERIFY_PARAM *param = SSL_get0_param(ssl);
    const char *name = X509_VERIFY_PARAM_get0_host(param, 0);
    char datacenter[DATACENTER_SIZE];
    if (name != NULL && find_other_datacenter(presented_certificate(ssl), name, datacenter)) {
        return err_set(e, E_DENIED,
                       "%s certificate is not valid for %s; the datacenters differ: it is for %s, "
                       "so correct the setting datacenter or the certificate",
                       intro, name, datacenter);
    }
    char *address = name == NULL ? X509_VERIFY_PARAM_get1_ip_asc(param) : NULL;
    name = address != NULL ? address : name;
    int rc = err_set(e, E_DENIED, "%s certificate is not valid for %s", intro,
                     name != NULL ? name : "this server");
    OPENSSL_free(address);
    return rc;
}

static int certificate_error(SSL *ssl, long why, struct errmsg *e)
{
    const char *intro = "tls: failed to verify certificate: x509:";
    switch (why) {
        case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
        case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
        case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
            return err_set(e, E_DENIED, "%s certificate signed by unknown authority%s", intro,
                           tls_identity_lacks_system_cas(ssl)
                               ? " (no system CA certificates were found: install the package "
                                 "ca-certificates, or set SSL_CERT_FILE to a CA bundle)"
                               : "");
        case X509_V_ERR_CERT_HAS_EXPIRED:
        case X509_V_ERR_CERT_NOT_YET_VALID:
            return err_set(e, E_DENIED, "%s certificate has expired or is not yet valid", intro);
        case X509_V_ERR_HOSTNAME_MISMATCH:
        case X509_V_ERR_IP_ADDRESS_MISMATCH:
            return name_error(ssl, intro, e);
        default:
            return err_set(e, E_DENIED, "%s %s", intro, X509_verify_cert_error_string(why));
    }
}

X509 *tls_peer_certificate(const struct tls *t)
{
    return SSL_get0_peer_certificate(t->ssl);
}

int tls_peer_verify(const struct tls *t, struct errmsg *e)
{
    if (tls_peer_certificate(t) == NULL) {
        return err_set(e, E_DENIED, "tls: client didn't provide a certificate");
    }
    const long why = SSL_get_verify_result(t->ssl);
    return why == X509_V_OK ? 0 : certificate_error(t->ssl, why, e);
}

/* Verifies only the signatures of the chain that @failed has rejected: no dates, CRLs or names. */
static bool chain_is_issued(X509_STORE_CTX *failed)
{
    X509_STORE_CTX *verifier = X509_STORE_CTX_new();
    bool is_issued =
        verifier != NULL && X509_STORE_CTX_init(verifier, X509_STORE_CTX_get0_store(failed),
                                                X509_STORE_CTX_get0_cert(failed),
                                                X509_STORE_CTX_get0_untrusted(failed)) == 1;
    if (is_issued) {
        X509_STORE_CTX_set_flags(verifier, X509_V_FLAG_PARTIAL_CHAIN | X509_V_FLAG_NO_CHECK_TIME);
        (void)X509_VERIFY_PARAM_clear_flags(/* always succeeds */
                                            X509_STORE_CTX_get0_param(verifier),
                                            X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL);
        is_issued = X509_verify_cert(verifier) == 1;
    }
    X509_STORE_CTX_free(verifier);
    return is_issued;
}

void tls_keep_rejected(X509_STORE_CTX *verifier)
{
    const SSL *ssl = X509_STORE_CTX_get_ex_data(verifier, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls *t = BIO_get_data(SSL_get_rbio(ssl));
    X509 *certificate = X509_STORE_CTX_get0_cert(verifier);
    (void)ERR_set_mark(); /* session_error() must find only the errors of the handshake */
    if (SSL_is_server(ssl) == 1 && t->rejected == NULL && chain_is_issued(verifier) &&
        X509_up_ref(certificate) == 1) {
        t->rejected = certificate;
        t->is_ca_rejected = X509_STORE_CTX_get_error_depth(verifier) > 0;
    }
    (void)ERR_pop_to_mark(); /* without a mark, the queue was empty */
}

#define CA_REJECTED "a CA certificate in its chain is not valid now"
#define KEY_UNVERIFIED " (the caller's private key was not verified)"

/* Describes a rejection that has ended the handshake before the caller's signature. */
static const char *unverified_rejection(const struct tls *t, long why)
{
    if (t->is_ca_rejected) {
        return CA_REJECTED KEY_UNVERIFIED;
    }
    switch (why) {
        case X509_V_ERR_CERT_HAS_EXPIRED:
            return "certificate has expired" KEY_UNVERIFIED;
        case X509_V_ERR_CERT_NOT_YET_VALID:
            return "certificate is not yet valid" KEY_UNVERIFIED;
        case X509_V_ERR_CERT_REVOKED:
            return "certificate revoked" KEY_UNVERIFIED;
        case X509_V_ERR_INVALID_PURPOSE:
            return "unsuitable certificate purpose" KEY_UNVERIFIED;
        default:
            return "certificate is not valid" KEY_UNVERIFIED;
    }
}

X509 *tls_peer_issued(const struct tls *t, const char **rejection)
{
    const long why = SSL_get_verify_result(t->ssl);
    *rejection = NULL;
    if (why == X509_V_OK) {
        return tls_ready(t) ? tls_peer_certificate(t) : NULL;
    }
    if (tls_ready(t)) {
        *rejection = t->is_ca_rejected ? CA_REJECTED : X509_verify_cert_error_string(why);
    } else {
        *rejection = unverified_rejection(t, why);
    }
    return t->rejected;
}

bool tls_peer_has_name(const struct tls *t, const char *name)
{
    X509 *certificate = tls_peer_certificate(t);
    const unsigned flags =
        X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT;
    return certificate != NULL && X509_check_host(certificate, name, 0, flags, NULL) == 1;
}

static int session_error(SSL *ssl, struct errmsg *e)
{
    unsigned long code = ERR_peek_error();
    int reason = ERR_GET_REASON(code);
    long why = SSL_get_verify_result(ssl);
    if (reason == SSL_R_CERTIFICATE_VERIFY_FAILED && why != X509_V_OK) {
        return certificate_error(ssl, why, e);
    }
    if (reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE) {
        return err_set(e, E_DENIED, "tls: client didn't provide a certificate");
    }
    if (reason == SSL_R_WRONG_VERSION_NUMBER || reason == SSL_R_HTTP_REQUEST) {
        return err_set(e, reason == SSL_R_HTTP_REQUEST ? E_UNSUPPORTED : E_PROTO,
                       "tls: first record does not look like a TLS handshake");
    }
    const char *text = ERR_reason_error_string(code);
    /* Above this is what the other side says: "tlsv1 alert unknown ca". */
    return err_set(e, E_PROTO, "%s: %s",
                   reason > SSL_AD_REASON_OFFSET ? "remote error: tls" : "tls",
                   text != NULL ? text : "protocol error");
}

/* ---- bytes ---- */

int tls_read(struct tls *t,
             struct slice *in,
             char *to,
             size_t size,
             struct buf *out,
             struct errmsg *e)
{
    if (in->len == 0 && size > 0 && tls_ready(t) && tls_is_idle(t) &&
        SSL_get_shutdown(t->ssl) == 0) {
        return E_AGAIN; /* OpenSSL would allocate a buffer to find that out */
    }
    t->in = *in;
    t->out = out;
    ERR_clear_error();
    int n = size == 0 ? SSL_do_handshake(t->ssl)
                      : SSL_read(t->ssl, to, size < INT_MAX ? (int)size : INT_MAX);
    *in = t->in;
    if (n > 0) {
        return n;
    }
    switch (SSL_get_error(t->ssl, n)) {
        case SSL_ERROR_WANT_READ:
            assert(in->len == 0);
            return E_AGAIN;
        case SSL_ERROR_ZERO_RETURN:
            return E_EOF;
        default:
            return session_error(t->ssl, e);
    }
}

bool tls_ready(const struct tls *t)
{
    return SSL_is_init_finished(t->ssl) == 1;
}

void tls_binding(const struct tls *t, uint8_t out[TLS_BINDING])
{
    static const char label[] = "EXPORTER-rollcall-join";
    int ok =
        SSL_export_keying_material(t->ssl, out, TLS_BINDING, label, sizeof label - 1, NULL, 0, 0);
    assert(ok == 1); /* it fails before hands are shaken only */
    (void)ok;
}

int tls_write(struct tls *t, struct slice plain, struct buf *out)
{
    t->in = slice_of(NULL, 0);
    t->out = out;
    while (plain.len > 0) { /* each turn takes bytes off */
        ERR_clear_error();
        int n = SSL_write(t->ssl, plain.p, plain.len < INT_MAX ? (int)plain.len : INT_MAX);
        if (n <= 0) {
            return E_PROTO; /* @out has no end, so this is no "try again" */
        }
        plain = slice_of(plain.p + n, plain.len - (size_t)n);
    }
    return buf_ok(out) ? 0 : E_NOMEM;
}

void tls_end(struct tls *t, struct buf *out)
{
    t->in = slice_of(NULL, 0);
    t->out = out;
    ERR_clear_error();
    if (tls_ready(t)) {
        (void)SSL_shutdown(t->ssl); /* a session that is broken has nothing to say */
    }
}
