#include "cli/tls/renewal.h"

#include <dirent.h>
#include <errno.h>
#include <openssl/x509v3.h>
#include <sys/file.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#include "cli/tls/host_paths.h"
#include "cli/tls/pem.h"
#include "cli/tls/pem_file.h"
#include "cli/tls/reissue.h"

enum {
    DAY_S = 86400,
    DEFAULT_DAYS = 365,
    DUE_DAYS = 90,    /* of DEFAULT_DAYS, and also the maximum */
    DUE_DAYS_MIN = 2, /* so that a daily run is never too late */
};

#define ROTATION_GUIDE "\"Rotate the CA\" in the TLS guide"

struct renewal {
    struct cli_call *call;
    const struct renewal_options *options;
    EVP_PKEY *key;
    X509 *ca; /* in ca_chain */
    STACK_OF(X509) * ca_chain;
    STACK_OF(X509) * old_cas;
    STACK_OF(X509) * trusted;
    STACK_OF(X509_CRL) * crls;
};

/* One certificate. */
struct renewal_job {
    const char *path;
    const struct pem_file *file;
    X509 *cert;
    X509 *issuer; /* the CA, or an old CA */
    struct reissue_spec spec;
};

static time_t renewal_seconds(const ASN1_TIME *moment)
{
    struct tm parts;
    return ASN1_TIME_to_tm(moment, &parts) == 1 ? timegm(&parts) : 0;
}

static time_t renewal_begin(const X509 *cert)
{
    return renewal_seconds(X509_get0_notBefore(cert));
}

static time_t renewal_end(const X509 *cert)
{
    return renewal_seconds(X509_get0_notAfter(cert));
}

static const char *renewal_date(const struct renewal *r, time_t moment)
{
    struct tm parts;
    char text[32] = "";
    if (gmtime_r(&moment, &parts) != NULL) {
        (void)strftime(text, sizeof text, "%F %R UTC", &parts); /* it fits */
    }
    return cli_sprintf(r->call, "%s", text);
}

/* ---- the CA ---- */

static void renewal_free(void *pointer)
{
    struct renewal *r = pointer;
    EVP_PKEY_free(r->key);
    sk_X509_pop_free(r->ca_chain, X509_free);
    sk_X509_pop_free(r->old_cas, X509_free);
    sk_X509_pop_free(r->trusted, X509_free);
    sk_X509_CRL_pop_free(r->crls, X509_CRL_free);
    free(r);
}

static bool renewal_parse(struct renewal *r, const struct pem_file *file, STACK_OF(X509) * certs)
{
    return pem_parse_all(file->text, certs, r->crls) ||
           cli_fail("Error: %s has a damaged certificate or CRL. Restore the file.", file->path);
}

static const struct pem_file *renewal_read_ca_file(struct renewal *r, const char *path)
{
    struct errmsg e;
    const struct pem_file *file = pem_file_read(r->call, path, &e);
    if (file == NULL && errno == ENOENT) {
        (void)cli_error(
            "Error: %s.\nRenewal needs the certificate and the key of the CA that signed this "
            "host's certificate. Pass them as -ca and -key, or install them:\n\n"
            "    install -d -m 700 " SETUP_CA_DIR
            "\n"
            "    install -m 600 consul-agent-ca.pem consul-agent-ca-key.pem " SETUP_CA_DIR,
            e.text);
    } else if (file == NULL) {
        (void)cli_error("Error: %s%s", e.text, errno == EACCES ? ". Run the command as root." : "");
    }
    return file;
}

static bool renewal_load_key(struct renewal *r)
{
    const char *path = r->options->key;
    const struct pem_file *file = renewal_read_ca_file(r, path);
    if (file == NULL) {
        return false;
    }
    /* Other users cannot open this file, so they cannot hold the lock. Some file systems have no
     * locks, and concurrent runs are too rare to refuse those. */
    (void)flock(file->fd, LOCK_EX);
    if ((file->status.st_mode & (S_IRWXG | S_IRWXO)) != 0) {
        (void)cli_error("Warning: other users may be able to read the CA's key. Run: chmod 600 %s",
                        path);
    }
    r->key = pem_parse_key(file->text);
    return r->key != NULL ||
           cli_fail("Error: %s must contain the CA's private key, without a passphrase", path);
}

static bool renewal_load_ca(struct renewal *r)
{
    const struct pem_file *file = renewal_read_ca_file(r, r->options->ca);
    if (file == NULL || !renewal_parse(r, file, r->ca_chain)) {
        return false;
    }
    for (int i = 0; i < sk_X509_num(r->ca_chain); i++) {
        X509 *cert = sk_X509_value(r->ca_chain, i);
        if (X509_check_ca(cert) != 0 && X509_check_private_key(cert, r->key) == 1 &&
            (r->ca == NULL || renewal_end(cert) > renewal_end(r->ca))) {
            r->ca = cert;
        }
    }
    return r->ca != NULL ||
           cli_fail("Error: %s has no CA certificate for the key %s. Install both files of one CA.",
                    r->options->ca, r->options->key);
}

static bool renewal_load_old_cas(struct renewal *r)
{
    struct errmsg e;
    const struct pem_file *file = pem_file_read(r->call, r->options->old_ca, &e);
    return file != NULL ? renewal_parse(r, file, r->old_cas) : cli_fail("-old-ca: %s", e.text);
}

struct renewal *renewal_start(struct cli_call *call, const struct renewal_options *options)
{
    struct renewal *r = cli_alloc(call, sizeof *r, renewal_free);
    *r = (struct renewal){.call = call,
                          .options = options,
                          .ca_chain = sk_X509_new_null(),
                          .old_cas = sk_X509_new_null(),
                          .trusted = sk_X509_new_null(),
                          .crls = sk_X509_CRL_new_null()};
    const bool ok = renewal_load_key(r) && renewal_load_ca(r) &&
                    (options->old_ca == NULL || renewal_load_old_cas(r));
    return ok ? r : NULL;
}

static bool renewal_add_trusted_file(struct renewal *r, const char *path)
{
    struct errmsg e;
    const size_t mark = cli_mark(r->call);
    const struct pem_file *file = pem_file_read(r->call, path, &e);
    const bool ok = file != NULL ? renewal_parse(r, file, r->trusted)
                                 : errno == ENOENT || errno == EINVAL || errno == EILSEQ ||
                                       cli_fail("Error checking for a CRL: %s", e.text);
    cli_release(r->call, mark);
    return ok;
}

bool renewal_add_trusted(struct renewal *r, const char *path)
{
    DIR *directory = opendir(path);
    if (directory == NULL) {
        return renewal_add_trusted_file(r, path);
    }
    bool ok = true;
    for (const struct dirent *entry; ok && (entry = readdir(directory)) != NULL;) {
        ok = renewal_add_trusted_file(r, cli_sprintf(r->call, "%s/%s", path, entry->d_name));
    }
    (void)closedir(directory); /* only read from */
    return ok;
}

/* ---- whether a certificate may be renewed ---- */

static bool renewal_has_signed(const X509 *ca, X509 *cert)
{
    return X509_NAME_cmp(X509_get_subject_name(ca), X509_get_issuer_name(cert)) == 0 &&
           X509_verify(cert, X509_get0_pubkey(ca)) == 1;
}

static X509 *renewal_find_issuer(const struct renewal *r, X509 *cert)
{
    if (renewal_has_signed(r->ca, cert)) {
        return r->ca;
    }
    for (int i = 0; i < sk_X509_num(r->old_cas); i++) {
        if (renewal_has_signed(sk_X509_value(r->old_cas, i), cert)) {
            return sk_X509_value(r->old_cas, i);
        }
    }
    return NULL;
}

/* A forged CRL can only prevent a renewal, so its signature is not checked. */
static bool renewal_is_revoked(const struct renewal *r, X509 *cert)
{
    for (int i = 0; i < sk_X509_CRL_num(r->crls); i++) {
        X509_REVOKED *entry;
        if (X509_CRL_get0_by_cert(sk_X509_CRL_value(r->crls, i), &entry, cert) == 1) {
            return true;
        }
    }
    return false;
}

static bool renewal_is_trusted(const struct renewal *r, const X509 *ca)
{
    for (int i = 0; i < sk_X509_num(r->trusted); i++) {
        X509 *other = sk_X509_value(r->trusted, i);
        if (X509_cmp(other, ca) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns true if the host trusts some CAs, but none of them leads to the signing CA. */
static bool renewal_trusts_only_others(const struct renewal *r)
{
    for (int i = 0; i < sk_X509_num(r->trusted); i++) {
        for (int k = 0; k < sk_X509_num(r->ca_chain); k++) {
            X509 *link = sk_X509_value(r->ca_chain, k);
            if ((link == r->ca || X509_self_signed(link, 0) != 1) &&
                renewal_has_signed(sk_X509_value(r->trusted, i), link)) {
                return false;
            }
        }
    }
    return sk_X509_num(r->trusted) > 0 && !renewal_is_trusted(r, r->ca);
}

/* Signing needs only the public key, so the key file can be absent, like a systemd credential. */
static bool renewal_has_other_key(struct renewal *r, const X509 *cert, const char *key_path)
{
    const struct pem_file *file = key_path != NULL ? pem_file_read(r->call, key_path, NULL) : NULL;
    EVP_PKEY *key = file != NULL ? pem_parse_key(file->text) : NULL;
    const bool differs = key != NULL && X509_check_private_key(cert, key) != 1;
    EVP_PKEY_free(key);
    return differs;
}

/* Returns the reason why the certificate must not be renewed, or NULL. */
static const char *renewal_refusal(struct renewal *r,
                                   const struct renewal_job *job,
                                   const char *key_path)
{
    if (X509_check_ca(job->cert) != 0 || (X509_get_extension_flags(job->cert) & EXFLAG_CA) != 0) {
        return "its first certificate is a CA. To replace a CA, see " ROTATION_GUIDE;
    }
    if (job->issuer == NULL) {
        return cli_sprintf(r->call,
                           "the CA in %s did not sign it. To move it to that CA, pass the "
                           "certificate of its present CA as -old-ca. If another program renews "
                           "it, select the other certificates with -cert",
                           r->options->ca);
    }
    if (renewal_is_revoked(r, job->cert)) {
        return "a CRL revokes it. Create a new key and certificate with `rollcall tls cert create`";
    }
    if (renewal_has_other_key(r, job->cert, key_path)) {
        return cli_sprintf(r->call, "%s is not its key. Install a matching pair", key_path);
    }
    if (renewal_is_trusted(r, job->issuer) && !renewal_is_trusted(r, r->ca) &&
        X509_self_signed(r->ca, 0) == 1) {
        return cli_sprintf(r->call,
                           "this host trusts only the old CA. First append %s to the CA file of "
                           "every server and client",
                           r->options->ca);
    }
    return NULL;
}

/* ---- whether it is due ---- */

/* The lifetime of a certificate that ends with its CA was shortened, and is not worth keeping. */
static int renewal_lifetime_days(const struct renewal_job *job)
{
    const time_t end = renewal_end(job->cert);
    const time_t days = (end - renewal_begin(job->cert) + DAY_S / 2) / DAY_S;
    return end == renewal_end(job->issuer) ? DEFAULT_DAYS : (int)MAX(days, 1);
}

static time_t renewal_due_time(const struct renewal_job *job)
{
    const time_t scaled = (time_t)renewal_lifetime_days(job) * DAY_S * DUE_DAYS / DEFAULT_DAYS;
    return renewal_end(job->cert) -
           MAX(MIN(scaled, (time_t)DUE_DAYS * DAY_S), (time_t)DUE_DAYS_MIN * DAY_S);
}

static void renewal_warn_of_ca_end(const struct renewal *r, const char *path)
{
    (void)cli_error(
        "Warning: the CA in %s expires on %s, and %s cannot be renewed beyond that time. Replace "
        "the CA before then: see " ROTATION_GUIDE ".",
        r->options->ca, renewal_date(r, renewal_end(r->ca)), path);
}

/* ---- the new file ---- */

/* After a move to an intermediate CA, clients also need that CA's chain. */
static bool renewal_encode(const struct renewal *r,
                           const struct renewal_job *job,
                           const X509 *fresh,
                           struct buf *out)
{
    const struct slice text = job->file->text;
    const struct slice old = pem_first_certificate(text);
    buf_add(out, text.p, (size_t)(old.p - text.p));
    bool ok = pem_add_certificate(out, fresh);
    for (int i = 0; job->issuer != r->ca && i < sk_X509_num(r->ca_chain); i++) {
        X509 *link = sk_X509_value(r->ca_chain, i);
        ok = ok && (X509_self_signed(link, 0) == 1 || pem_add_certificate(out, link));
    }
    const struct slice rest = slice_from(text, (size_t)(old.p - text.p) + old.len);
    buf_add(out, rest.p, rest.len);
    return ok && buf_ok(out);
}

static bool renewal_install(struct renewal *r, const struct renewal_job *job, const X509 *fresh)
{
    struct buf *text = cli_buf(r->call);
    if (!renewal_encode(r, job, fresh, text)) {
        return cli_fail("Cannot renew %s: %s", job->path, err_text(E_NOMEM));
    }
    if (!r->options->dry_run && pem_file_replace(r->call, job->file, buf_slice(text)) != 0) {
        const int cause = errno;
        return cli_fail("Cannot replace %s: %s. %s", job->file->path, strerror(cause),
                        cause == EROFS || cause == EBUSY
                            ? "If it is a copy or a mount, pass the original as -cert. If the "
                              "sandbox of rollcall-renew.service protects it, add its directory "
                              "to ReadWritePaths=."
                        : cause == EACCES || cause == EPERM
                            ? "Run the command as root."
                            : "Correct the cause, and repeat the command.");
    }
    if (renewal_end(fresh) == renewal_end(r->ca)) {
        renewal_warn_of_ca_end(r, job->path);
    }
    return cli_println("%s %s until %s", r->options->dry_run ? "Would renew" : "Renewed", job->path,
                       renewal_date(r, renewal_end(fresh))) == 0;
}

static bool renewal_replace(struct renewal *r, const struct renewal_job *job, time_t now)
{
    if (now < renewal_begin(r->ca) || now >= renewal_end(r->ca)) {
        return cli_fail(
            "Cannot renew %s: the CA in %s is valid only from %s to %s. If this host's time, %s, "
            "is correct, see " ROTATION_GUIDE ".",
            job->path, r->options->ca, renewal_date(r, renewal_begin(r->ca)),
            renewal_date(r, renewal_end(r->ca)), renewal_date(r, now));
    }
    struct errmsg e;
    X509 *fresh = reissue_certificate(&job->spec, &e);
    const bool ok = fresh != NULL ? renewal_install(r, job, fresh)
                                  : cli_fail("Cannot renew %s: %s.", job->path, e.text);
    X509_free(fresh);
    return ok;
}

static bool renewal_decide(struct renewal *r, struct renewal_job *job)
{
    const struct renewal_options *options = r->options;
    job->spec = (struct reissue_spec){
        .old = job->cert,
        .more_names = options->more_names,
        .days = options->days != 0 ? (int)options->days : renewal_lifetime_days(job),
        .ca = r->ca,
        .ca_key = r->key,
        .ca_chain = r->ca_chain};
    const time_t now = time(NULL);
    const time_t end = renewal_end(job->cert);
    const time_t due = renewal_due_time(job);
    const bool is_valid = now >= renewal_begin(job->cert) && now < MIN(end, renewal_end(r->ca));
    const bool can_extend = end < renewal_end(r->ca);
    /* This is no error, because ca_file may be meant only for the clients' certificates. */
    const bool is_untrusted = renewal_trusts_only_others(r);
    if (is_untrusted) {
        (void)cli_error(
            "Warning: this host's CA files lack the CA in %s, so clients with the same files "
            "reject %s. "
            "If this host has missed a step of a rotation, see " ROTATION_GUIDE ".",
            options->ca, job->path);
    }
    if (options->force || !is_valid || job->issuer != r->ca || reissue_adds_names(&job->spec) ||
        (now > due && can_extend)) {
        return renewal_replace(r, job, now);
    }
    if (!can_extend && now > MIN(due, renewal_end(r->ca) - (time_t)DUE_DAYS * DAY_S)) {
        renewal_warn_of_ca_end(r, job->path);
        return true;
    }
    /* Cron mails any output. */
    return is_untrusted || (!options->dry_run && !isatty(STDOUT_FILENO)) ||
           cli_println("%s is valid until %s, and is due for renewal on %s", job->path,
                       renewal_date(r, end), renewal_date(r, due)) == 0;
}

bool renewal_run(struct renewal *r, const char *cert_path, const char *key_path)
{
    struct errmsg e;
    struct renewal_job job = {.path = cert_path, .file = pem_file_read(r->call, cert_path, &e)};
    if (job.file == NULL) {
        return cli_fail("Error: %s", e.text);
    }
    job.cert = pem_parse_certificate(pem_first_certificate(job.file->text));
    if (job.cert == NULL) {
        return cli_fail(
            "Cannot renew %s: it contains no valid certificate. Restore it, or create one with "
            "`rollcall tls cert create`.",
            cert_path);
    }
    job.issuer = renewal_find_issuer(r, job.cert);
    const char *refusal = renewal_refusal(r, &job, key_path);
    const bool ok = refusal != NULL ? cli_fail("Cannot renew %s: %s.", cert_path, refusal)
                                    : renewal_decide(r, &job);
    X509_free(job.cert);
    return ok;
}
