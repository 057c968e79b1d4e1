/* The node name is the subject's `name` attribute, because a common name is limited to 64 bytes and
 * a DNS name to few characters. The request needs no signature: a certificate for another party's
 * public key is of no use to the requester. */
#include "cluster/certificates/signer.h"

#include <ctype.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/rand.h"
#include "base/tls/certificate_name.h"

#define COMMON_NAME "Rollcall client agent"

enum { CLOCK_SKEW_S = 300, DNS_NAME_SIZE = 254 };

struct certificate_signer {
    struct certificate_signer_options options;
    unsigned version; /* of the issuers */
    unsigned n_issuers;
    struct certificate_issuer issuers[CERTIFICATE_ISSUERS_MAX];
};

/* ---- the CAs ---- */

static void signer_drop_issuers(struct certificate_signer *signer)
{
    for (unsigned i = 0; i < signer->n_issuers; i++) {
        X509_free(signer->issuers[i].certificate);
        EVP_PKEY_free(signer->issuers[i].key);
    }
    signer->n_issuers = 0;
}

static void signer_update_issuers(struct certificate_signer *signer)
{
    const unsigned version = signer->options.issuers_version(signer->options.arg);
    if (signer->n_issuers == 0 || version != signer->version) {
        signer_drop_issuers(signer);
        signer->version = version;
        signer->n_issuers = signer->options.issuers(signer->options.arg, signer->issuers);
    }
}

struct certificate_signer *certificate_signer_new(const struct certificate_signer_options *options)
{
    struct certificate_signer *signer = calloc(1, sizeof *signer);
    if (signer != NULL) {
        signer->options = *options;
    }
    return signer;
}

void certificate_signer_free(struct certificate_signer *signer)
{
    if (signer != NULL) {
        signer_drop_issuers(signer);
        free(signer);
    }
}

/* ---- names ---- */

/* Adds @text as a name of @type, GEN_DNS or GEN_IPADD. */
static bool signer_add_name(GENERAL_NAMES *names, int type, struct slice text)
{
    char copy[DNS_NAME_SIZE];
    if (text.len == 0 || text.len >= sizeof copy ||
        (type == GEN_DNS && !certificate_dns_name_is_valid(text))) {
        return false;
    }
    memcpy(copy, text.p, text.len);
    copy[text.len] = '\0';
    GENERAL_NAME *name = a2i_GENERAL_NAME(NULL, NULL, NULL, type, copy, 0);
    if (name == NULL || sk_GENERAL_NAME_push(names, name) <= 0) {
        GENERAL_NAME_free(name);
        return false;
    }
    return true;
}

static bool signer_add_list(GENERAL_NAMES *names, int type, struct slice list)
{
    for (unsigned n = 0; list.len > 0; n++) {
        const char *comma = memchr(list.p, ',', list.len);
        const size_t len = comma == NULL ? list.len : (size_t)(comma - list.p);
        if (n == CERTIFICATE_NAMES_MAX || !signer_add_name(names, type, slice_of(list.p, len))) {
            return false;
        }
        list = slice_from(list, comma == NULL ? len : len + 1);
    }
    return true;
}

/* Writes "<prefix><role>.<datacenter>.<domain>". The result is empty if it is too long. */
static void signer_format_name(const struct certificate_signer *signer,
                               struct slice prefix,
                               const char *role,
                               char out[DNS_NAME_SIZE])
{
    const char *domain = signer->options.domain;
    const int n = snprintf(out, DNS_NAME_SIZE, "%.*s%s.%s.%.*s", (int)prefix.len, prefix.p, role,
                           signer->options.datacenter, (int)strlen(domain) - 1, domain);
    if (n < 0 || n >= DNS_NAME_SIZE) {
        out[0] = '\0';
    }
}

static bool signer_set_names(const struct certificate_signer *signer,
                             X509 *x,
                             const struct certificate_request *request)
{
    char own[DNS_NAME_SIZE];
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    if (names == NULL) {
        return false;
    }
    signer_format_name(signer, request->node, ".agent", own);
    (void)signer_add_name(names, GEN_DNS, slice_str(own)); /* not every node name is a DNS name */
    const bool ok = signer_add_name(names, GEN_DNS, SLICE_LIT("localhost")) &&
                    signer_add_list(names, GEN_DNS, request->dns_names) &&
                    signer_add_list(names, GEN_IPADD, SLICE_LIT("127.0.0.1,::1")) &&
                    signer_add_list(names, GEN_IPADD, request->addresses) &&
                    X509_add1_ext_i2d(x, NID_subject_alt_name, names, 0, X509V3_ADD_DEFAULT) == 1;
    GENERAL_NAMES_free(names);
    return ok;
}

static bool signer_set_subject(X509 *x, struct slice node)
{
    X509_NAME *subject = X509_get_subject_name(x);
    return X509_NAME_add_entry_by_NID(subject, NID_commonName, MBSTRING_UTF8,
                                      (const unsigned char *)COMMON_NAME, -1, -1, 0) == 1 &&
           X509_NAME_add_entry_by_NID(subject, NID_name, MBSTRING_UTF8,
                                      (const unsigned char *)node.p, (int)node.len, -1, 0) == 1;
}

/* ---- issuing ---- */

static bool signer_set_public_key(X509 *x, struct slice der)
{
    const unsigned char *p = (const unsigned char *)der.p;
    EVP_PKEY *key = der.len == 0 ? NULL : d2i_PUBKEY(NULL, &p, (long)der.len);
    const bool ok = key != NULL && EVP_PKEY_is_a(key, "EC") == 1 && X509_set_pubkey(x, key) == 1;
    EVP_PKEY_free(key);
    return ok;
}

/* Copies the requested values to @x. */
static int signer_apply_request(const struct certificate_signer *signer,
                                X509 *x,
                                const struct certificate_request *request,
                                struct errmsg *e)
{
    char server[DNS_NAME_SIZE];
    if (!signer_set_subject(x, request->node) || !signer_set_public_key(x, request->public_key)) {
        return err_set(e, E_INVAL, "the certificate request has an invalid node name or key");
    }
    if (!signer_set_names(signer, x, request)) {
        return err_set(e, E_INVAL, "auto_encrypt.dns_san or ip_san has an invalid entry");
    }
    signer_format_name(signer, SLICE_LIT(""), "server", server);
    if (X509_check_host(x, server, 0, 0, NULL) == 1) {
        return err_set(e, E_DENIED,
                       "a client agent's certificate must not be valid for %s; remove that name "
                       "from auto_encrypt.dns_san",
                       server);
    }
    return 0;
}

static bool signer_add_extensions(X509 *x, X509 *issuer)
{
    static const struct {
        int nid;
        const char *value;
    } rows[] = {
        {NID_basic_constraints, "critical,CA:FALSE"}, {NID_key_usage, "critical,digitalSignature"},
        {NID_ext_key_usage, "clientAuth,serverAuth"}, /* the agent also serves HTTPS with it */
        {NID_subject_key_identifier, "hash"},         {NID_authority_key_identifier, "keyid"},
    };
    X509V3_CTX context;
    X509V3_set_ctx_nodb(&context);
    X509V3_set_ctx(&context, issuer, x, NULL, NULL, 0);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, rows[i].nid, rows[i].value);
        const bool added = extension != NULL && X509_add_ext(x, extension, -1) == 1;
        X509_EXTENSION_free(extension);
        if (!added) {
            return false;
        }
    }
    return true;
}

static bool signer_sign(X509 *x, const struct certificate_issuer *issuer, int64_t now_ns)
{
    const time_t now = (time_t)(now_ns / 1000000000);
    uint64_t serial;
    rand_bytes(&serial, sizeof serial);
    return X509_set_version(x, X509_VERSION_3) == 1 &&
           ASN1_INTEGER_set_uint64(X509_get_serialNumber(x), serial | 1) == 1 &&
           ASN1_TIME_set(X509_getm_notBefore(x), now - CLOCK_SKEW_S) != NULL &&
           ASN1_TIME_set(X509_getm_notAfter(x), now + CERTIFICATE_LIFETIME_S) != NULL &&
           X509_set_issuer_name(x, X509_get_subject_name(issuer->certificate)) == 1 &&
           signer_add_extensions(x, issuer->certificate) && X509_sign(x, issuer->key, NULL) > 0;
}

static bool signer_write_chain(X509 *x, X509 *issuer, struct buf *out)
{
    char *text = NULL;
    BIO *pem = BIO_new(BIO_s_mem());
    const bool written =
        pem != NULL && PEM_write_bio_X509(pem, x) == 1 && PEM_write_bio_X509(pem, issuer) == 1;
    if (written) {
        const long len = BIO_get_mem_data(pem, &text);
        buf_add(out, text, (size_t)len);
    }
    BIO_free(pem);
    return written && buf_ok(out);
}

static int signer_authorize(const struct certificate_signer *signer,
                            const struct certificate_request *request,
                            bool has_key,
                            struct errmsg *e)
{
    const struct slice node = request->node;
    if (node.len == 0 || node.len >= CERTIFICATE_NODE_SIZE || memchr(node.p, 0, node.len) != NULL) {
        return err_set(e, E_INVAL, "the certificate request has an invalid node name");
    }
    if (has_key || signer->options.may_write_node(signer->options.arg, request->token, node)) {
        return 0;
    }
    return err_set(e, E_DENIED,
                   "an automatic certificate requires the cluster encryption key (encrypt), or "
                   "ACLs and a token with node:write on \"%.*s\" (acl.tokens.agent)",
                   (int)node.len, node.p);
}

int certificate_signer_issue(struct certificate_signer *signer,
                             const struct certificate_request *request,
                             bool has_key,
                             int64_t now_ns,
                             struct buf *chain,
                             struct errmsg *e)
{
    int rc = signer_authorize(signer, request, has_key, e);
    if (rc != 0) {
        return rc;
    }
    signer_update_issuers(signer);
    if (signer->n_issuers == 0) {
        return err_set(e, E_BUSY, "this server has no CA until the cluster has a leader");
    }
    const struct certificate_issuer *issuer = &signer->issuers[0];
    X509 *x = X509_new();
    if (x == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    rc = signer_apply_request(signer, x, request, e);
    if (rc == 0 &&
        !(signer_sign(x, issuer, now_ns) && signer_write_chain(x, issuer->certificate, chain))) {
        rc = err_set(e, E_NOMEM, "cannot sign the certificate: %s", err_text(E_NOMEM));
    }
    X509_free(x);
    return rc;
}

/* ---- verifying ---- */

static bool signer_has_issued(struct certificate_signer *signer, X509 *x)
{
    signer_update_issuers(signer);
    for (unsigned i = 0; i < signer->n_issuers; i++) {
        const struct certificate_issuer *issuer = &signer->issuers[i];
        if (X509_check_issued(issuer->certificate, x) == X509_V_OK &&
            X509_verify(x, issuer->key) == 1) {
            return true;
        }
    }
    return false;
}

bool certificate_signer_verify(struct certificate_signer *signer,
                               X509 *certificate,
                               int64_t now_ns,
                               char node[CERTIFICATE_NODE_SIZE])
{
    time_t now = (time_t)(now_ns / 1000000000);
    const X509_NAME *subject = X509_get_subject_name(certificate);
    const int at = X509_NAME_get_index_by_NID(subject, NID_name, -1);
    if (at < 0 || X509_cmp_time(X509_get0_notBefore(certificate), &now) >= 0 ||
        X509_cmp_time(X509_get0_notAfter(certificate), &now) <= 0 ||
        !signer_has_issued(signer, certificate)) {
        return false;
    }
    const ASN1_STRING *name = X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at));
    const int len = ASN1_STRING_length(name);
    if (len <= 0 || len >= CERTIFICATE_NODE_SIZE) {
        return false;
    }
    memcpy(node, ASN1_STRING_get0_data(name), (size_t)len);
    node[len] = '\0';
    return true;
}
