/* The private key never changes with a renewal, so replacing one file is an atomic update. The time
 * of renewal counts from the receipt, and does not depend on the server's clock. */
#include "cluster/certificates/holder.h"

#include <openssl/pem.h>
#include <stdlib.h>
#include <string.h>

#include "base/durable.h"
#include "base/log/log.h"

#define SECOND_NS INT64_C(1000000000)
#define RETRY_NS (60 * SECOND_NS)

enum { ERROR_TEXT_MAX = 400, DAY_S = 86400 };

struct certificate_holder {
    struct certificate_holder_options options;
    EVP_PKEY *key;
    unsigned char *public_key; /* in DER */
    size_t public_key_len;
    /* Wall clock times, like those of the certificate. 0: never. */
    int64_t requested_ns;
    int64_t received_ns;
    int64_t logged_ns;
    int64_t half_life_ns;
};

/* Also returns true if the clock was set back to before @since_ns. */
static bool holder_has_elapsed(int64_t since_ns, int64_t duration_ns, int64_t now_ns)
{
    return now_ns < since_ns || now_ns - since_ns >= duration_ns;
}

static EVP_PKEY *holder_read_key(const char *path)
{
    char no_password[] = ""; /* without one, OpenSSL would prompt for it */
    BIO *file = BIO_new_file(path, "r");
    EVP_PKEY *key = file == NULL ? NULL : PEM_read_bio_PrivateKey(file, NULL, NULL, no_password);
    BIO_free(file);
    return key;
}

static int holder_create_key(struct certificate_holder *holder, struct errmsg *e)
{
    struct durable_file file = {.path = holder->options.key_file};
    BIO *pem = BIO_new(BIO_s_secmem());
    int rc;
    holder->key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    if (pem != NULL && holder->key != NULL &&
        PEM_write_bio_PrivateKey(pem, holder->key, NULL, NULL, 0, NULL, NULL) == 1) {
        char *text = NULL;
        const long len = BIO_get_mem_data(pem, &text);
        rc = durable_replace(&file, slice_of(text, (size_t)len), e);
    } else {
        rc = err_set(e, E_NOMEM, "cannot create a private key: %s", err_text(E_NOMEM));
    }
    BIO_free(pem);
    return rc;
}

static int holder_load(struct certificate_holder *holder, struct errmsg *e)
{
    holder->key = holder_read_key(holder->options.key_file);
    const int rc = holder->key != NULL ? 0 : holder_create_key(holder, e);
    if (rc != 0) {
        return rc;
    }
    const int len = i2d_PUBKEY(holder->key, &holder->public_key);
    if (len <= 0) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    holder->public_key_len = (size_t)len;
    return 0;
}

int certificate_holder_new(struct certificate_holder **out,
                           const struct certificate_holder_options *options,
                           struct errmsg *e)
{
    struct certificate_holder *holder = calloc(1, sizeof *holder);
    if (holder == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    holder->options = *options;
    const int rc = holder_load(holder, e);
    if (rc != 0) {
        certificate_holder_free(holder);
        return rc;
    }
    *out = holder;
    return 0;
}

void certificate_holder_free(struct certificate_holder *holder)
{
    if (holder != NULL) {
        EVP_PKEY_free(holder->key);
        OPENSSL_free(holder->public_key);
        free(holder);
    }
}

static bool holder_is_due(const struct certificate_holder *holder, int64_t now_ns)
{
    return holder_has_elapsed(holder->received_ns, holder->half_life_ns, now_ns);
}

bool certificate_holder_should_renew(const struct certificate_holder *holder, int64_t now_ns)
{
    return holder_is_due(holder, now_ns) &&
           holder_has_elapsed(holder->requested_ns, RETRY_NS, now_ns);
}

void certificate_holder_request(struct certificate_holder *holder, int64_t now_ns, struct buf *out)
{
    struct buf token = BUF_INIT;
    holder->options.token(holder->options.arg, &token);
    const struct certificate_request request = {
        .due = holder_is_due(holder, now_ns),
        .node = slice_str(holder->options.node),
        .token = buf_slice(&token),
        .public_key = slice_of((const char *)holder->public_key, holder->public_key_len),
        .dns_names = holder->options.dns_names,
        .addresses = holder->options.addresses,
    };
    certificate_request_encode(out, &request);
    holder->requested_ns = now_ns;
    if (token.p != NULL) {
        explicit_bzero(token.p, token.len);
    }
    buf_fini(&token);
}

/* Returns the lifetime in seconds of the first certificate in @chain, or 0 if it is not ours. */
static int64_t holder_lifetime_s(const struct certificate_holder *holder, struct slice chain)
{
    char no_password[] = "";
    int days = 0;
    int seconds = 0;
    BIO *pem = BIO_new_mem_buf(chain.p, (int)chain.len);
    X509 *x = pem == NULL ? NULL : PEM_read_bio_X509(pem, NULL, NULL, no_password);
    const bool valid =
        x != NULL && X509_check_private_key(x, holder->key) == 1 &&
        ASN1_TIME_diff(&days, &seconds, X509_get0_notBefore(x), X509_get0_notAfter(x)) == 1;
    X509_free(x);
    BIO_free(pem);
    return valid ? (int64_t)days * DAY_S + seconds : 0;
}

static int holder_store(struct certificate_holder *holder,
                        struct slice chain,
                        int64_t now_ns,
                        struct errmsg *e)
{
    struct durable_file file = {.path = holder->options.cert_file};
    const int64_t lifetime_s = holder_lifetime_s(holder, chain);
    if (lifetime_s <= 0 || lifetime_s > INT32_MAX) {
        return err_set(e, E_PROTO, "the server sent an invalid certificate");
    }
    const int rc = durable_replace(&file, chain, e);
    if (rc != 0) {
        return rc;
    }
    holder->received_ns = now_ns;
    holder->half_life_ns = lifetime_s / 2 * SECOND_NS;
    holder->options.changed(holder->options.arg);
    log_info("agent.tls", "Received an automatic certificate: path=%s", file.path);
    return 0;
}

void certificate_holder_receive(struct certificate_holder *holder,
                                const struct certificate_grant *grant,
                                int64_t now_ns)
{
    struct errmsg e = {""};
    int rc = 0;
    if (grant->chain.len > 0) {
        rc = holder_store(holder, grant->chain, now_ns, &e);
    } else if (grant->error.len > 0) {
        const size_t len = grant->error.len < ERROR_TEXT_MAX ? grant->error.len : ERROR_TEXT_MAX;
        rc = err_set(&e, E_DENIED, "%.*s", (int)len, grant->error.p);
    }
    if (rc != 0 && holder_has_elapsed(holder->logged_ns, RETRY_NS, now_ns)) {
        holder->logged_ns = now_ns;
        log_error("agent.tls", "Cannot obtain an automatic certificate: error=\"%s\"", e.text);
    }
}
