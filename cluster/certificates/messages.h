/* The messages with which a client agent obtains a certificate. The functions are pure. A decoder
 * returns 0 or E_PROTO, and its slices point into the input. */
#ifndef CLUSTER_CERTIFICATES_MESSAGES_H_
#define CLUSTER_CERTIFICATES_MESSAGES_H_

#include "base/buf.h"
#include "base/err.h"

/* A request for an automatic certificate. */
struct certificate_request {
    bool due; /* false: issue one only if the presented certificate is not valid */
    struct slice node;
    struct slice token;
    struct slice public_key; /* SubjectPublicKeyInfo in DER */
    struct slice dns_names;  /* separated by commas */
    struct slice addresses;  /* likewise */
};
void certificate_request_encode(struct buf *out, const struct certificate_request *message);
int certificate_request_decode(struct slice in, struct certificate_request *message);

/* The response to a request. Both fields are empty if no certificate was needed. */
struct certificate_grant {
    struct slice chain; /* in PEM */
    struct slice error;
};
void certificate_grant_encode(struct buf *out, const struct certificate_grant *message);
int certificate_grant_decode(struct slice in, struct certificate_grant *message);

#endif
