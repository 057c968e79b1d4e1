/* One SSL_CTX serves both directions; sessions hold a reference to theirs. A change of the files is
 * seen by what stat() says of them, not by their names: links that are turned over, as Kubernetes
 * does it with secrets, count too. */
#include "base/tls/tls_identity.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/tls/pem_hint.h"
#include "base/tls/tls_caller.h"
#include "base/tls/tls_self_check.h"

enum { CA_FILES_MAX = 1024, CIPHERS_SIZE = 2048, RETRY_MS = 1000 };

struct tls_identity {
    pthread_mutex_t replacing; /* held while a new context is built; taken before `lock` */
    pthread_mutex_t lock;  /* of ctx and settings, which one thread replaces and others look at */
    SSL_CTX *ctx;          /* NULL: there is nothing to encrypt with, or for */
    struct tls_settings s; /* its texts are ours, but for alpn */
    uint64_t seen;         /* the files at the last try to read them */
    uint64_t retry_ms;     /* when to read unchanged files again after a failure; 0: never */
    _Atomic uint64_t version; /* counts the replacements of ctx */
    bool had_cas;             /* its store had CAs at first; a hashed directory adds them later */
    SSL_CTX *trusting;        /* the last ctx whose CAs led to its certificate; under `replacing` */
    bool is_refusing;         /* the files are valid, but would break working connections */
    struct errmsg failure;    /* the problem that was reported; empty after a success */
};

static bool given(const char *text)
{
    return text != NULL && text[0] != '\0';
}

/* ---- settings ---- */

/* The texts that are copied. */
static const size_t texts[] = {
    offsetof(struct tls_settings, ca_file),   offsetof(struct tls_settings, ca_path),
    offsetof(struct tls_settings, cert_file), offsetof(struct tls_settings, key_file),
    offsetof(struct tls_settings, ciphers),   offsetof(struct tls_settings, peer_name),
    offsetof(struct tls_settings, curves),
};
enum { TEXTS = sizeof texts / sizeof texts[0] };

static char **text_at(struct tls_settings *s, size_t i)
{
    return (char **)(void *)((char *)s + texts[i]);
}

static void settings_free(struct tls_settings *s)
{
    for (size_t i = 0; i < TEXTS; i++) {
        free(*text_at(s, i));
    }
}

static int settings_copy(struct tls_settings *to, const struct tls_settings *from)
{
    bool ok = true;
    *to = *from;
    for (size_t i = 0; i < TEXTS; i++) {
        char **text = text_at(to, i);
        *text = strdup(*text == NULL ? "" : *text);
        ok = ok && *text != NULL;
    }
    if (!ok) {
        settings_free(to);
    }
    return ok ? 0 : E_NOMEM;
}

/* Hashes the metadata of the file that @path refers to. The change time reveals a chmod, and a copy
 * that preserves the modification time. A pipe cannot be read again, so its hash is constant. */
static uint64_t file_fingerprint(uint64_t hash, const char *path)
{
    struct stat st;
    if (!given(path) || stat(path, &st) != 0 || (!S_ISREG(st.st_mode) && !S_ISDIR(st.st_mode))) {
        return hash64(hash, SLICE_LIT("-"));
    }
    const int64_t facts[] = {(int64_t)st.st_dev, (int64_t)st.st_ino, st.st_size,
                             st.st_mtim.tv_sec,  st.st_mtim.tv_nsec, st.st_ctim.tv_sec,
                             st.st_ctim.tv_nsec};
    return hash64(hash, slice_of((const char *)facts, sizeof facts));
}

/* Hashes the files in the CA directory @path, which can change while the directory does not. */
static uint64_t directory_fingerprint(const char *path)
{
    DIR *dir = given(path) ? opendir(path) : NULL;
    if (dir == NULL) {
        return 0;
    }
    uint64_t sum = 0; /* independent of the order of the entries */
    const struct dirent *entry;
    while ((entry = readdir(dir)) != NULL) {
        char file[PATH_MAX + NAME_MAX + 1];
        (void)snprintf(file, sizeof file, "%s/%s", path, entry->d_name); /* it fits */
        sum += entry->d_name[0] == '.' ? 0 : file_fingerprint(HASH64_INIT, file);
    }
    (void)closedir(dir); /* only read from */
    return sum;
}

static bool uses_system_cas(const struct tls_settings *s)
{
    return !given(s->ca_file) && !given(s->ca_path) && s->verify_outgoing;
}

/* The CA bundles of distributions. OpenSSL knows only that of the distribution that built it. */
static const char *const system_bundles[] = {
    "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Alpine */
    "/etc/pki/tls/certs/ca-bundle.crt",                  /* RHEL, Amazon Linux */
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* RHEL, Fedora */
    "/etc/ssl/ca-bundle.pem",                            /* SUSE */
    "/etc/ssl/cert.pem",                                 /* Alpine */
};
enum { SYSTEM_BUNDLES = sizeof system_bundles / sizeof system_bundles[0] };

/* What the files look like now, in one number. */
static uint64_t look(const struct tls_settings *s)
{
    const char *const paths[] = {s->ca_file, s->ca_path, s->cert_file, s->key_file};
    uint64_t seen = HASH64_INIT + directory_fingerprint(s->ca_path);
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        seen = file_fingerprint(seen, paths[i]);
    }
    if (uses_system_cas(s)) {
        const char *bundle = secure_getenv(X509_get_default_cert_file_env());
        seen = file_fingerprint(seen, bundle != NULL ? bundle : X509_get_default_cert_file());
        for (size_t i = 0; bundle == NULL && i < SYSTEM_BUNDLES; i++) {
            seen = file_fingerprint(seen, system_bundles[i]);
        }
    }
    return seen;
}

/* ---- contexts ---- */

/* Why OpenSSL could not read @path. */
static int file_error(struct errmsg *e, const char *path, enum pem_content expected)
{
    unsigned long code = ERR_peek_error();
    if (ERR_SYSTEM_ERROR(code)) {
        int sys = ERR_GET_REASON(code);
        return err_set(e, err_from_errno(sys), "%s: %s", path, strerror(sys));
    }
    const char *why = ERR_reason_error_string(code);
    return err_set(e, E_INVAL, "%s: %s%s", path, why != NULL ? why : "not a PEM file",
                   pem_hint(path, expected));
}

static int add_authorities(SSL_CTX *ctx, const char *path, struct errmsg *e)
{
    STACK_OF(X509_NAME) *names = SSL_CTX_get_client_CA_list(ctx);
    ERR_clear_error();
    if (SSL_CTX_load_verify_file(ctx, path) != 1) {
        return file_error(e, path, PEM_CONTENT_CERTIFICATE);
    }
    /* Whom a client may name when it is asked for a certificate. */
    if (names == NULL) {
        names = sk_X509_NAME_new_null();
        SSL_CTX_set_client_CA_list(ctx, names);
    }
    if (names == NULL || SSL_add_file_cert_subjects_to_stack(names, path) != 1) {
        return file_error(e, path, PEM_CONTENT_CERTIFICATE);
    }
    return 0;
}

static int add_directory(SSL_CTX *ctx, const char *path, struct errmsg *e)
{
    DIR *dir = opendir(path);
    if (dir == NULL) {
        return err_set(e, err_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    int rc = 0;
    int n = 0;
    while (rc == 0) {
        errno = 0;
        const struct dirent *entry = readdir(dir);
        if (entry == NULL) {
            rc =
                errno == 0 ? 0 : err_set(e, err_from_errno(errno), "%s: %s", path, strerror(errno));
            break;
        }
        if (entry->d_name[0] == '.') {
            continue;
        }
        char file[PATH_MAX + NAME_MAX + 1];
        struct stat st;
        (void)snprintf(file, sizeof file, "%s/%s", path, entry->d_name); /* it fits */
        if (stat(file, &st) != 0) { /* the file may have a CRL, so it must not be skipped */
            rc = err_set(e, err_from_errno(errno), "%s: %s", file, strerror(errno));
            break;
        }
        if (!S_ISREG(st.st_mode)) {
            rc = S_ISDIR(st.st_mode) ? 0 : err_set(e, E_INVAL, "%s: not a regular file", file);
            continue;
        }
        rc = ++n > CA_FILES_MAX ? err_set(e, E_TOOBIG, "%s: more than %d files", path, CA_FILES_MAX)
                                : add_authorities(ctx, file, e);
    }
    (void)closedir(dir); /* only read from */
    return rc == 0 && n == 0 ? err_set(e, E_NOTFOUND, "%s: no certificates found", path) : rc;
}

/* Returns true if a directory of the colon-separated list @paths has an entry. */
static bool ca_directories_have_files(const char *paths)
{
    bool found = false;
    while (!found && paths[0] != '\0') {
        char path[4096];
        const size_t len = strcspn(paths, ":");
        (void)snprintf(path, sizeof path, "%.*s", (int)len, paths); /* a longer one is invalid */
        paths += len + (paths[len] == ':' ? 1 : 0);
        DIR *dir = opendir(path);
        if (dir != NULL) {
            const struct dirent *entry;
            while (!found && (entry = readdir(dir)) != NULL) {
                found = entry->d_name[0] != '.';
            }
            (void)closedir(dir); /* only read from */
        }
    }
    return found;
}

static bool ca_store_is_empty(SSL_CTX *ctx)
{
    return sk_X509_OBJECT_num(X509_STORE_get0_objects(SSL_CTX_get_cert_store(ctx))) <= 0;
}

/* The address of this variable is the application data of a context that found no system CA. */
static char no_system_cas;

/* Trusts the CAs of the system. OpenSSL knows only the paths of the distribution that built it, so
 * the bundles of other distributions are tried too, unless SSL_CERT_FILE names the bundle. */
static void add_system_cas(SSL_CTX *ctx)
{
    (void)SSL_CTX_set_default_verify_paths(ctx); /* a failure leaves the store empty */
    const bool search = secure_getenv(X509_get_default_cert_file_env()) == NULL;
    for (size_t i = 0; search && ca_store_is_empty(ctx) && i < SYSTEM_BUNDLES; i++) {
        (void)SSL_CTX_load_verify_file(ctx, system_bundles[i]); /* most of them do not exist */
    }
    ERR_clear_error();
    const char *directories = secure_getenv(X509_get_default_cert_dir_env());
    directories = directories != NULL ? directories : X509_get_default_cert_dir();
    if (ca_store_is_empty(ctx) && !ca_directories_have_files(directories)) {
        (void)SSL_CTX_set_app_data(ctx, &no_system_cas); /* it only improves an error message */
    }
}

bool tls_identity_lacks_system_cas(const SSL *ssl)
{
    return SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl)) == &no_system_cas;
}

/* OpenSSL would ask whoever sits at the terminal, and wait for him. */
static int refuse_password(char *to, int size, int writing, void *arg)
{
    (void)to;
    (void)size;
    (void)writing;
    (void)arg;
    return -1;
}

static int key_mismatch(struct errmsg *e, const struct tls_settings *s)
{
    return err_set(e, E_INVAL, "the private key in %s does not match the certificate in %s",
                   s->key_file, s->cert_file);
}

/* Why the key cannot be used. */
static int key_error(struct errmsg *e, const struct tls_settings *s)
{
    switch (ERR_GET_REASON(ERR_peek_error())) {
        case X509_R_KEY_VALUES_MISMATCH:
            return key_mismatch(e, s);
        case ERR_R_INTERRUPTED_OR_CANCELLED:
            return err_set(e, E_INVAL, "%s: password-protected keys are not supported",
                           s->key_file);
        default:
            return file_error(e, s->key_file, PEM_CONTENT_KEY);
    }
}

static int load_own(SSL_CTX *ctx, const struct tls_settings *s, struct errmsg *e)
{
    SSL_CTX_set_default_passwd_cb(ctx, refuse_password);
    ERR_clear_error();
    if (SSL_CTX_use_certificate_chain_file(ctx, s->cert_file) != 1) {
        return file_error(e, s->cert_file, PEM_CONTENT_CERTIFICATE);
    }
    ERR_clear_error();
    if (SSL_CTX_use_PrivateKey_file(ctx, s->key_file, SSL_FILETYPE_PEM) != 1) {
        return key_error(e, s);
    }
    /* The call above compares the key only with a certificate of the same key type. */
    return SSL_CTX_check_private_key(ctx) == 1 ? 0 : key_mismatch(e, s);
}

/* "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,..." by OpenSSL's own names. */
static int set_ciphers(SSL_CTX *ctx, const struct tls_settings *s, struct errmsg *e)
{
    const char *names = s->ciphers;
    if (!given(names) && s->any_cipher) {
        return 0;
    }
    if (!given(names)) {
        return SSL_CTX_set_cipher_list(ctx, "ECDHE+AESGCM:ECDHE+CHACHA20") == 1 ? 0 : E_INVAL;
    }
    char list[CIPHERS_SIZE] = "";
    size_t at = 0;
    while (names[0] != '\0') {
        char name[128];
        size_t n = strcspn(names, ", ");
        int len = snprintf(name, sizeof name, "%.*s", (int)(n < 200 ? n : 200), names);
        const char *own = n == 0 ? "" : OPENSSL_cipher_name(name);
        if (len < 0 || (size_t)len >= sizeof name || strcmp(own, "(NONE)") == 0 ||
            at + strlen(own) + 2 > sizeof list) {
            return err_set(e, E_INVAL, "tls_cipher_suites: %.100s is not available", name);
        }
        at += (size_t)sprintf(list + at, "%s%s", at > 0 && n > 0 ? ":" : "", own);
        names += n + (names[n] != '\0' ? 1 : 0);
    }
    return SSL_CTX_set_cipher_list(ctx, list) == 1
               ? 0
               : err_set(e, E_INVAL,
                         "tls_cipher_suites: none of the listed cipher suites can be used");
}

/* "X25519MLKEM768,P-256", of which older OpenSSLs lack the first: the others count then. */
static int set_curves(SSL_CTX *ctx, const struct tls_settings *s, struct errmsg *e)
{
    char known[][16] = {"X25519MLKEM768", "X25519", "P-256", "P-384", "P-521"};
    bool seen[5] = {false};
    char list[64] = ""; /* has room for each once */
    const char *names = given(s->curves) ? s->curves : "";
    for (names += strspn(names, ", "); names[0] != '\0'; names += strspn(names, ", ")) {
        size_t n = strcspn(names, ", ");
        size_t i = 0;
        while (i < 5 && !slice_is(slice_of(names, n), known[i])) {
            i++;
        }
        if (i == 5) {
            return err_set(e, E_INVAL,
                           "tls_ecdh_curves: unknown curve %.*s; use X25519MLKEM768, X25519, "
                           "P-256, P-384 or P-521",
                           n > 64 ? 64 : (int)n, names);
        }
        if (!seen[i] && SSL_CTX_set1_groups_list(ctx, known[i]) == 1) {
            strcat(strcat(list, list[0] == '\0' ? "" : ":"), known[i]);
        }
        seen[i] = true;
        names += n;
    }
    ERR_clear_error();
    return !given(s->curves) || (list[0] != '\0' && SSL_CTX_set1_groups_list(ctx, list) == 1)
               ? 0
               : err_set(
                     e, E_INVAL,
                     "tls_ecdh_curves: the installed OpenSSL supports none of the listed curves");
}

/* The client's list of what it speaks: pairs of length and name. Whoever names none of ours is
 * served all the same. */
static int choose_alpn(SSL *ssl,
                       const unsigned char **out,
                       unsigned char *out_len,
                       const unsigned char *in,
                       unsigned in_len,
                       void *arg)
{
    (void)ssl;
    for (const char *ours = arg; *ours != '\0';) {
        const size_t n = strcspn(ours, ",");
        for (unsigned at = 0; at < in_len;
             at += 1u + in[at]) { /* OpenSSL has checked the lengths */
            if (slice_eq(slice_of((const char *)in + at + 1, in[at]), slice_of(ours, n))) {
                *out = in + at + 1;
                *out_len = in[at];
                return SSL_TLSEXT_ERR_OK;
            }
        }
        ours += n + (ours[n] == ',' ? 1 : 0);
    }
    return SSL_TLSEXT_ERR_NOACK;
}

/* Verifies as OpenSSL does, which would discard a rejected certificate. */
static int verify_and_keep(X509_STORE_CTX *x, void *arg)
{
    (void)arg;
    const bool is_valid = X509_verify_cert(x) == 1;
    if (!is_valid) {
        tls_keep_rejected(x);
    }
    return is_valid;
}

/* Lets the handshake continue, and leaves the result for SSL_get_verify_result(). */
static int record_verification(X509_STORE_CTX *x, void *arg)
{
    if (verify_and_keep(x, arg) != 1 && X509_STORE_CTX_get_error(x) == X509_V_OK) {
        X509_STORE_CTX_set_error(x, X509_V_ERR_UNSPECIFIED);
    }
    return 1;
}

static void set_rules(SSL_CTX *ctx, const struct tls_settings *s)
{
    static const unsigned char id[] = "rollcall";
    /* Constants that OpenSSL knows: none of these can fail. */
    (void)SSL_CTX_set_min_proto_version(ctx, s->tls13 ? TLS1_3_VERSION : TLS1_2_VERSION);
    SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION | SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    /* Clients take their session up again by a ticket; nothing is kept here. Where they must show a
     * certificate they show it each time: a ticket could outlive it. */
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    const bool asks = s->verify_incoming || s->request_incoming;
    (void)SSL_CTX_set_num_tickets(ctx, asks ? 0 : 1);
    SSL_CTX_set_options(ctx, asks ? SSL_OP_NO_TICKET : 0);
    if (s->verify != NULL) {
        SSL_CTX_set_cert_verify_callback(ctx, s->verify, NULL);
    } else if (s->request_incoming) {
        SSL_CTX_set_cert_verify_callback(ctx, record_verification, NULL);
    } else if (s->verify_incoming) {
        SSL_CTX_set_cert_verify_callback(ctx, verify_and_keep, NULL);
    }
    (void)SSL_CTX_set_session_id_context(ctx, id, sizeof id - 1);
    if (given(s->alpn)) {
        SSL_CTX_set_alpn_select_cb(ctx, choose_alpn, (void *)(uintptr_t)s->alpn);
    }
    X509_VERIFY_PARAM *param = SSL_CTX_get0_param(ctx);
    X509_VERIFY_PARAM_set_hostflags(
        param, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
    /* Whatever stands in ca_file is believed, also an authority below another, as in Go. */
    (void)X509_VERIFY_PARAM_set_flags(param, X509_V_FLAG_PARTIAL_CHAIN);
}

/* Lists come from the operator's own files, so an old one, or none, is no sign of an attack. */
static int allow_without_list(int ok, X509_STORE_CTX *x)
{
    int why = X509_STORE_CTX_get_error(x);
    bool good = ok == 1 || why == X509_V_ERR_UNABLE_TO_GET_CRL ||
                why == X509_V_ERR_CRL_HAS_EXPIRED || why == X509_V_ERR_CRL_NOT_YET_VALID;
    if (good && ok != 1) {
        X509_STORE_CTX_set_error(x, X509_V_OK);
    }
    return good;
}

static void heed_lists(SSL_CTX *ctx)
{
    X509_STORE *store = SSL_CTX_get_cert_store(ctx);
    STACK_OF(X509_OBJECT) *all = X509_STORE_get0_objects(store);
    for (int i = 0; i < sk_X509_OBJECT_num(all); i++) {
        if (X509_OBJECT_get_type(sk_X509_OBJECT_value(all, i)) == X509_LU_CRL) {
            (void)X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL);
            X509_STORE_set_verify_cb(store, allow_without_list);
            return;
        }
    }
}

static int fill(SSL_CTX *ctx, const struct tls_settings *s, struct errmsg *e)
{
    set_rules(ctx, s);
    int rc = set_ciphers(ctx, s, e);
    rc = rc == 0 ? set_curves(ctx, s, e) : rc;
    if (rc == 0 && s->automatic) {
        (void)load_own(ctx, s, NULL); /* missing or damaged files are replaced by new ones */
    } else if (rc == 0 && given(s->cert_file)) {
        rc = load_own(ctx, s, e);
    }
    if (rc == 0 && given(s->ca_file)) {
        rc = add_authorities(ctx, s->ca_file, e);
    }
    if (rc == 0 && given(s->ca_path)) {
        rc = add_directory(ctx, s->ca_path, e);
    }
    if (uses_system_cas(s)) {
        add_system_cas(ctx);
    }
    if (rc == 0 && given(s->peer_name) &&
        (X509_VERIFY_PARAM_set1_host(SSL_CTX_get0_param(ctx), s->peer_name, 0) != 1 ||
         SSL_CTX_set_purpose(ctx, X509_PURPOSE_SSL_SERVER) != 1)) { /* also of one that calls */
        rc = err_set(e, E_INVAL, "%s is not a valid certificate name", s->peer_name);
    }
    heed_lists(ctx);
    return rc;
}

/* *@out is NULL where the settings ask for nothing: OpenSSL then costs nothing either. */
static int context_new(SSL_CTX **out, const struct tls_settings *s, struct errmsg *e)
{
    *out = NULL;
    if (!given(s->cert_file) && !given(s->ca_file) && !given(s->ca_path) && !s->verify_outgoing &&
        !s->unverified) {
        return 0;
    }
    ERR_clear_error();
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());
    if (ctx == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    int rc = fill(ctx, s, e);
    if (rc != 0) {
        SSL_CTX_free(ctx);
        return rc;
    }
    *out = ctx;
    return 0;
}

/* ---- the identity ---- */

/* Returns true if peers accept the certificate in use. A CRL in @fresh that revokes it must take
 * effect, so it counts already. */
static bool identity_is_accepted(const struct tls_identity *i, SSL_CTX *fresh)
{
    return tls_self_check(i->ctx, i->ctx, &i->s) == X509_V_OK &&
           tls_self_check(i->ctx, fresh, &i->s) != X509_V_ERR_CERT_REVOKED;
}

/* Reads the files of @s into a new context, unless it would break connections that work now. Every
 * replacement uses this rule. The caller holds `replacing`, and owns *@out after a success. */
static int identity_load_files(const struct tls_identity *i,
                               const struct tls_settings *s,
                               SSL_CTX **out,
                               struct errmsg *e)
{
    int rc = context_new(out, s, e);
    if (rc != 0 || i->version == 0) { /* a start has nothing to keep */
        return rc;
    }
    const int error = s->alike ? tls_self_check(*out, *out, s) : X509_V_OK;
    if (uses_system_cas(s) && uses_system_cas(&i->s) && ca_store_is_empty(*out) && i->had_cas) {
        rc = err_set(e, E_UNSUPPORTED, "the CA bundle of the system is missing or invalid");
    } else if (error != X509_V_OK && identity_is_accepted(i, *out)) {
        rc = err_set(e, E_UNSUPPORTED, "other servers would reject the new certificate: %s",
                     X509_verify_cert_error_string(error));
    }
    if (rc != 0) {
        SSL_CTX_free(*out);
    }
    return rc;
}

int tls_identity_check(struct tls_identity *i, const struct tls_settings *s, struct errmsg *e)
{
    SSL_CTX *ctx;
    pthread_mutex_lock(&i->replacing);
    const int rc = identity_load_files(i, s, &ctx, e);
    pthread_mutex_unlock(&i->replacing);
    if (rc == 0) {
        SSL_CTX_free(ctx);
    }
    return rc;
}

const char *tls_identity_rejection(struct tls_identity *i)
{
    pthread_mutex_lock(&i->replacing);
    const int error = i->s.alike ? tls_self_check(i->ctx, i->ctx, &i->s) : X509_V_OK;
    pthread_mutex_unlock(&i->replacing);
    return error == X509_V_OK ? NULL : X509_verify_cert_error_string(error);
}

bool tls_identity_has_lost_ca(struct tls_identity *i)
{
    pthread_mutex_lock(&i->replacing);
    const bool is_lost =
        i->trusting != NULL && i->trusting != i->ctx && tls_self_check_has_ca(i->ctx, i->trusting);
    pthread_mutex_unlock(&i->replacing);
    return is_lost;
}

bool tls_identity_holds_back(struct tls_identity *i, struct tls_identity *other)
{
    pthread_mutex_lock(&i->replacing);
    const bool is_unapproved = i->s.alike && (i->is_refusing || look(&i->s) != i->seen);
    pthread_mutex_lock(&other->lock);
    const bool is_shared = given(i->s.cert_file) && strcmp(i->s.cert_file, other->s.cert_file) == 0;
    pthread_mutex_unlock(&other->lock);
    pthread_mutex_unlock(&i->replacing);
    return is_unapproved && is_shared;
}

bool tls_identity_has_same_settings(struct tls_identity *i, const struct tls_identity *next)
{
    const struct tls_settings *a = &i->s;
    const struct tls_settings *b = &next->s;
    pthread_mutex_lock(&i->lock);
    const bool is_same =
        strcmp(a->ca_file, b->ca_file) == 0 && strcmp(a->ca_path, b->ca_path) == 0 &&
        strcmp(a->cert_file, b->cert_file) == 0 && strcmp(a->key_file, b->key_file) == 0 &&
        strcmp(a->peer_name, b->peer_name) == 0 && a->verify_incoming == b->verify_incoming &&
        a->verify_outgoing == b->verify_outgoing;
    pthread_mutex_unlock(&i->lock);
    return is_same;
}

/* The caller holds `replacing` of @i. */
static const char *identity_find_conflict(const struct tls_identity *i,
                                          const struct tls_identity *next,
                                          bool has_peers)
{
    if (tls_self_check(i->ctx, i->ctx, &i->s) != X509_V_OK) {
        return NULL;
    }
    if (has_peers && next->s.verify_outgoing && !given(i->s.cert_file)) {
        return "verify_outgoing needs certificates on all servers first";
    }
    if (has_peers && next->s.verify_incoming && !i->s.verify_incoming && !i->s.verify_outgoing) {
        return "verify_incoming needs verify_outgoing on all servers first";
    }
    if (i->s.verify_outgoing && !given(next->s.cert_file)) {
        return "the other servers require a certificate";
    }
    if (i->s.verify_outgoing && i->s.verify_incoming && !next->s.verify_outgoing) {
        return "the other servers require verify_outgoing";
    }
    int error = tls_self_check(next->ctx, next->ctx, &next->s);
    error = error == X509_V_OK ? tls_self_check(next->ctx, i->ctx, &i->s) : error;
    if (error == X509_V_OK) {
        error = tls_self_check(i->ctx, next->ctx, &next->s);
        /* The certificate in use may be the very one that is being replaced. */
        const bool is_own_fault =
            error == X509_V_ERR_CERT_REVOKED || error == X509_V_ERR_HOSTNAME_MISMATCH;
        error = is_own_fault ? X509_V_OK : error;
    }
    return error == X509_V_OK ? NULL : X509_verify_cert_error_string(error);
}

const char *tls_identity_conflict(struct tls_identity *i,
                                  const struct tls_identity *next,
                                  bool has_peers)
{
    pthread_mutex_lock(&i->replacing);
    const char *conflict = identity_find_conflict(i, next, has_peers);
    pthread_mutex_unlock(&i->replacing);
    return conflict;
}

/* Updates `trusting` for the new @ctx with the settings @s, before they replace those of @i. Other
 * CA paths are a deliberate change, after which the earlier CAs are no evidence. */
static void identity_remember_cas(struct tls_identity *i,
                                  SSL_CTX *ctx,
                                  const struct tls_settings *s)
{
    const bool trusts = (given(s->ca_file) || given(s->ca_path)) && tls_self_check_has_ca(ctx, ctx);
    if (trusts || (i->trusting != NULL && (strcmp(s->ca_file, i->s.ca_file) != 0 ||
                                           strcmp(s->ca_path, i->s.ca_path) != 0))) {
        SSL_CTX_free(i->trusting);
        i->trusting = trusts && SSL_CTX_up_ref(ctx) == 1 ? ctx : NULL;
    }
}

static int identity_replace(struct tls_identity *i, const struct tls_settings *s, struct errmsg *e)
{
    SSL_CTX *ctx;
    struct tls_settings copy;
    uint64_t seen = look(s); /* before they are read: a change meanwhile is found later */
    int rc = identity_load_files(i, s, &ctx, e);
    if (rc == 0 && settings_copy(&copy, s) != 0) {
        SSL_CTX_free(ctx);
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (rc != 0) {
        return rc;
    }
    i->had_cas = ctx != NULL && !ca_store_is_empty(ctx);
    identity_remember_cas(i, ctx, &copy);
    pthread_mutex_lock(&i->lock);
    SSL_CTX *was = i->ctx;
    struct tls_settings old = i->s;
    i->ctx = ctx;
    i->version++;
    i->s = copy;
    i->seen = seen;
    i->retry_ms = 0;
    i->is_refusing = false;
    i->failure.text[0] = '\0';
    pthread_mutex_unlock(&i->lock);
    SSL_CTX_free(was); /* when its last session has ended */
    settings_free(&old);
    return 0;
}

int tls_identity_set(struct tls_identity *i, const struct tls_settings *s, struct errmsg *e)
{
    pthread_mutex_lock(&i->replacing);
    const int rc = identity_replace(i, s, e);
    pthread_mutex_unlock(&i->replacing);
    return rc;
}

int tls_identity_new(struct tls_identity **out, const struct tls_settings *s, struct errmsg *e)
{
    struct tls_identity *i = calloc(1, sizeof *i);
    if (i == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    (void)pthread_mutex_init(&i->lock, NULL); /* fails only for attributes */
    (void)pthread_mutex_init(&i->replacing, NULL);
    int rc = tls_identity_set(i, s, e);
    if (rc != 0) {
        tls_identity_free(i);
        return rc;
    }
    *out = i;
    return 0;
}

void tls_identity_free(struct tls_identity *i)
{
    if (i == NULL) {
        return;
    }
    SSL_CTX_free(i->ctx);
    SSL_CTX_free(i->trusting);
    settings_free(&i->s);
    (void)pthread_mutex_destroy(&i->lock); /* nobody holds it */
    (void)pthread_mutex_destroy(&i->replacing);
    free(i);
}

static int identity_reread(struct tls_identity *i, struct errmsg *e)
{
    SSL_CTX *ctx;
    const int rc = identity_load_files(i, &i->s, &ctx, e);
    if (rc != 0) {
        return rc;
    }
    i->had_cas = ctx != NULL && !ca_store_is_empty(ctx);
    identity_remember_cas(i, ctx, &i->s);
    pthread_mutex_lock(&i->lock);
    SSL_CTX *was = i->ctx;
    i->ctx = ctx;
    i->version++;
    pthread_mutex_unlock(&i->lock);
    SSL_CTX_free(was);
    return 0;
}

int tls_identity_refresh(struct tls_identity *i, bool *changed, struct errmsg *e)
{
    pthread_mutex_lock(&i->replacing);
    const uint64_t seen = look(&i->s); /* only this thread replaces them */
    int rc = 0;
    *changed = false;
    /* A failure can have a cause that the metadata does not show, such as a lack of descriptors. */
    if (seen != i->seen || (i->retry_ms != 0 && clock_mono_ms() >= i->retry_ms)) {
        struct errmsg failure = {""};
        const int result = identity_reread(i, &failure);
        if (result == 0) {
            failure.text[0] = '\0';
        }
        *changed = result == 0 || strcmp(failure.text, i->failure.text) != 0;
        rc = result != 0 && *changed ? err_set(e, result, "%s", failure.text) : 0;
        i->seen = seen;
        i->is_refusing = result == E_UNSUPPORTED;
        i->failure = failure;
        i->retry_ms = result != 0 ? clock_mono_ms() + RETRY_MS : 0;
    }
    pthread_mutex_unlock(&i->replacing);
    return rc;
}

uint64_t tls_identity_version(struct tls_identity *i)
{
    return i->version;
}

int64_t tls_identity_ends_s(struct tls_identity *i)
{
    int days = 0;
    int seconds = 0;
    pthread_mutex_lock(&i->lock);
    const X509 *own = i->ctx == NULL ? NULL : SSL_CTX_get0_certificate(i->ctx);
    bool known = own != NULL && ASN1_TIME_diff(&days, &seconds, NULL, X509_get0_notAfter(own)) == 1;
    pthread_mutex_unlock(&i->lock);
    return known ? (int64_t)days * 86400 + seconds : INT64_MAX;
}

struct tls_rules tls_identity_rules(struct tls_identity *i)
{
    pthread_mutex_lock(&i->lock);
    const struct tls_rules r = {.accepts = given(i->s.cert_file),
                                .demands = i->s.verify_incoming,
                                .dials = i->s.verify_outgoing};
    pthread_mutex_unlock(&i->lock);
    return r;
}

SSL *tls_identity_begin(struct tls_identity *i, enum tls_side side)
{
    pthread_mutex_lock(&i->lock);
    SSL *ssl = i->ctx == NULL ? NULL : SSL_new(i->ctx);
    bool verify = side == TLS_SERVER ? i->s.verify_incoming : i->s.verify_outgoing;
    const bool requests = side == TLS_SERVER && i->s.request_incoming;
    const int purpose = i->s.peer_is_server ? X509_PURPOSE_SSL_SERVER : X509_PURPOSE_SSL_CLIENT;
    pthread_mutex_unlock(&i->lock);
    if (ssl != NULL && requests) {
        SSL_set_verify(ssl, SSL_VERIFY_PEER, NULL);
        /* Neither call allocates, and without them verification would only be stricter. */
        (void)X509_VERIFY_PARAM_set1_host(SSL_get0_param(ssl), NULL, 0);
        (void)SSL_set_purpose(ssl, purpose);
    } else if (ssl != NULL) {
        SSL_set_verify(ssl,
                       verify ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT : SSL_VERIFY_NONE,
                       NULL);
    }
    return ssl;
}
