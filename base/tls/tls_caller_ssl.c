/* A certificate is named by its subject. Without one, as in SPIFFE, its first DNS name or URI is
 * used. */
#include "base/tls/tls_caller.h"

#include <openssl/x509v3.h>
#include <stdio.h>

enum { DAY_S = 86400 };

/* Returns the seconds from @from to @to, or 0 for an invalid time. NULL means now. */
static int64_t caller_seconds_between(const ASN1_TIME *from, const ASN1_TIME *to)
{
    int days;
    int seconds;
    return ASN1_TIME_diff(&days, &seconds, from, to) == 1 ? (int64_t)days * DAY_S + seconds : 0;
}

static void caller_copy_alternative_name(const X509 *certificate, char name[TLS_CALLER_NAME_SIZE])
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; name[0] == '\0' && i < sk_GENERAL_NAME_num(names); i++) {
        int type;
        const ASN1_STRING *text = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &type);
        if (type == GEN_DNS || type == GEN_URI) {
            (void)snprintf(name, TLS_CALLER_NAME_SIZE, "%.*s", ASN1_STRING_length(text),
                           (const char *)ASN1_STRING_get0_data(text)); /* it may be truncated */
        }
    }
    GENERAL_NAMES_free(names);
}

static void caller_copy_name(const X509 *certificate, char name[TLS_CALLER_NAME_SIZE])
{
    /* With a short buffer, OpenSSL would omit a long attribute instead of truncating it. */
    char *subject = X509_NAME_oneline(X509_get_subject_name(certificate), NULL, 0);
    (void)snprintf(name, TLS_CALLER_NAME_SIZE, "%s", subject != NULL ? subject : "");
    OPENSSL_free(subject);
    if (name[0] == '\0') {
        caller_copy_alternative_name(certificate, name);
    }
    for (char *c = name; *c != '\0'; c++) {
        if (*c < ' ' || *c > '~') {
            *c = '?';
        }
    }
}

bool tls_caller_describe(const struct tls *session, struct tls_caller *out)
{
    const X509 *certificate = tls_peer_issued(session, &out->rejection);
    if (certificate == NULL) {
        return false;
    }
    const ASN1_TIME *end = X509_get0_notAfter(certificate);
    caller_copy_name(certificate, out->name);
    out->lifetime_s = caller_seconds_between(X509_get0_notBefore(certificate), end);
    out->left_s = caller_seconds_between(NULL, end);
    return true;
}
