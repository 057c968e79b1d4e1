/* Checks that `rollcall tls cert renew` can renew the certificates of the local server. Only root
 * can read the CA's directory, so a check that is denied access says nothing. */
#include "cli/validate/checks.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/text/text_file.h"
#include "cli/output.h"
#include "cli/setup/setup_host.h"
#include "cli/setup/setup_paths.h"
#include "cli/tls/pem.h"

#define RENEW_TIMER "rollcall-renew.timer"

enum { PEM_SIZE_MAX = 1024 * 1024 };

/* Returns the text of the file @path, which is empty after an error. The caller frees it. */
static struct buf renewal_read(const char *path)
{
    struct buf text = BUF_INIT;
    if (text_file_read(path, PEM_SIZE_MAX, FILE_NO_WAIT | FILE_KEEP_INVALID_UTF8, &text, NULL) !=
        0) {
        text_file_wipe(&text);
    }
    return text;
}

static bool renewal_is_missing(const char *path)
{
    return access(path, F_OK) != 0 && errno == ENOENT;
}

/* A site can use the CA's directory for its trusted certificates alone. */
static bool renewal_directory_is_for_trust(const struct config *c)
{
    const char *paths[] = {c->rpc.ca_file, c->rpc.ca_path, c->https.ca_file, c->https.ca_path};
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        if (local_path_is_below(paths[i], SETUP_CA_DIR)) {
            return true;
        }
    }
    return false;
}

static bool renewal_is_signed(const char *path, struct slice ca)
{
    struct buf cert = renewal_read(path);
    const bool is_signed = cert.len == 0 || pem_is_signed_by(buf_slice(&cert), ca);
    text_file_wipe(&cert); /* the file can have the key too */
    return is_signed;
}

/* Returns false after a warning. A site can buy its HTTPS certificate, so the CA needs to have
 * signed only one of the two certificates. */
static bool renewal_check_ca(const char *https_cert, const char *rpc_cert)
{
    struct buf ca = renewal_read(SETUP_CA_CERT);
    struct buf key = renewal_read(SETUP_CA_KEY);
    const bool is_readable = ca.len > 0 && key.len > 0;
    const bool matches = is_readable && pem_key_matches(buf_slice(&ca), buf_slice(&key));
    const bool has_signed =
        matches && ((https_cert != NULL && renewal_is_signed(https_cert, buf_slice(&ca))) ||
                    (rpc_cert != NULL && renewal_is_signed(rpc_cert, buf_slice(&ca))));
    text_file_wipe(&key);
    buf_fini(&ca);
    if (!is_readable && geteuid() != 0) {
        return true;
    }
    if (!matches) {
        return cli_fail("Warning: " SETUP_CA_KEY " is not the unencrypted key of " SETUP_CA_CERT
                        ", so `rollcall tls cert renew` fails. Restore both files of the "
                        "cluster's CA");
    }
    if (has_signed) {
        return true;
    }
    return cli_fail("Warning: the CA in " SETUP_CA_DIR
                    " did not sign %s, so `rollcall tls cert renew` cannot renew it. Install the "
                    "CA that signed it there, or a certificate from this CA. During a rotation of "
                    "the CA, run `rollcall tls cert renew -old-ca=FILE`",
                    https_cert != NULL ? https_cert : rpc_cert);
}

/* Returns true if the PEM text @bundle has the certificate @ca, or the CA that signed it. */
static bool renewal_bundle_trusts(struct slice bundle, struct slice ca)
{
    char wanted[PEM_FINGERPRINT_SIZE];
    char found[PEM_FINGERPRINT_SIZE];
    struct slice each = pem_first_certificate(bundle);
    for (; each.len > 0; each = pem_first_certificate(bundle)) {
        if (pem_is_signed_by(ca, each) ||
            (pem_fingerprint(ca, wanted) && pem_fingerprint(each, found) &&
             strcmp(wanted, found) == 0)) {
            return true;
        }
        bundle = slice_from(bundle, (size_t)(each.p - bundle.p) + each.len);
    }
    return false;
}

/* With the files of `rollcall setup`, clients trust the same CAs as ca_file. On other sites,
 * ca_file can have only the CA of client certificates. */
static void renewal_check_trust(const struct config *c)
{
    if (!installation_is_from_setup(c) ||
        !slice_is(slice_str(c->https.ca_file), SETUP_TRUSTED_CA) ||
        slice_str(c->https.ca_path).len > 0) {
        return;
    }
    struct buf ca = renewal_read(SETUP_CA_CERT);
    struct buf trusted = renewal_read(SETUP_TRUSTED_CA);
    const bool lacks_ca = ca.len > 0 && trusted.len > 0 &&
                          !renewal_bundle_trusts(buf_slice(&trusted), buf_slice(&ca));
    const bool has_signed = lacks_ca && renewal_is_signed(SETUP_SERVER_CERT, buf_slice(&ca));
    buf_fini(&trusted);
    buf_fini(&ca);
    if (has_signed) {
        (void)cli_error("Warning: " SETUP_TRUSTED_CA " lacks the CA in " SETUP_CA_DIR
                        ", which signed " SETUP_SERVER_CERT
                        ", so clients with that file reject this server. If the CA was rotated, "
                        "copy " SETUP_CA_CERT " to old-ca.pem, install the new CA in " SETUP_CA_DIR
                        ", and run `rollcall tls cert renew -old-ca=old-ca.pem`");
    } else if (lacks_ca) {
        (void)cli_error("Warning: " SETUP_TRUSTED_CA " lacks the CA in " SETUP_CA_DIR
                        ", so clients with that file would reject its certificates. Install the "
                        "cluster's CA there, or add this CA to every CA file");
    }
}

/* cron can run the command too, so this is no warning. */
static void renewal_note_idle_timer(const struct local_service *service)
{
    if (service->unit != NULL && setup_unit_is_in_use("rollcall.service", "multi-user.target")) {
        (void)cli_error("Note: " RENEW_TIMER
                        " is not enabled. Unless cron runs `rollcall tls cert renew`, run: "
                        "systemctl enable --now " RENEW_TIMER);
    }
}

static const char *renewal_certificate(const struct tls_settings *settings)
{
    return slice_str(settings->cert_file).len > 0 ? settings->cert_file : NULL;
}

void installation_check_renewal(const struct config *c, const struct local_service *service)
{
    const char *https_cert = renewal_certificate(&c->https);
    const char *rpc_cert = renewal_certificate(&c->rpc);
    /* A drop-in file can give the command another CA. */
    if (!c->server || service->config_dir == NULL || (https_cert == NULL && rpc_cert == NULL) ||
        !renewal_is_missing("/etc/systemd/system/rollcall-renew.service.d")) {
        return;
    }
    renewal_check_trust(c);
    const bool has_timer = setup_unit_is_in_use(RENEW_TIMER, "timers.target");
    const bool has_directory =
        !renewal_is_missing(SETUP_CA_DIR) && !renewal_directory_is_for_trust(c);
    const char *missing = renewal_is_missing(SETUP_CA_KEY)    ? SETUP_CA_KEY
                          : renewal_is_missing(SETUP_CA_CERT) ? SETUP_CA_CERT
                                                              : NULL;
    if (missing == NULL) {
        if (renewal_check_ca(https_cert, rpc_cert) && !has_timer) {
            renewal_note_idle_timer(service);
        }
    } else if (has_timer || has_directory) {
        (void)cli_error(
            "Warning: %s is missing, so `rollcall tls cert renew` cannot renew %s. Copy it from "
            "another server or a backup. If you renew certificates in another way, %s",
            missing, https_cert != NULL ? https_cert : rpc_cert,
            has_timer ? "disable " RENEW_TIMER : "remove " SETUP_CA_DIR);
    } else if (c->https.verify_incoming) {
        (void)cli_error(
            "Note: tls.https.verify_incoming is set, and " SETUP_CA_DIR
            " has no key. Keep the CA's key available: each new client needs a certificate from "
            "it, and so does each renewal");
    }
}
