/* The automatic certificate of a client agent (auto_encrypt.tls) and its two files.
 *
 * The holder creates the private key once. It requests a certificate at each start, so that changed
 * names take effect, and again after half of the lifetime. The stored certificate stays in use
 * until then. One thread at a time may use a holder. */
#ifndef CLUSTER_CERTIFICATES_HOLDER_H_
#define CLUSTER_CERTIFICATES_HOLDER_H_

#include "cluster/certificates/messages.h"

struct certificate_holder;

/* The texts are borrowed until certificate_holder_free(). */
struct certificate_holder_options {
    const char *cert_file;
    const char *key_file;
    const char *node;
    struct slice dns_names; /* separated by commas */
    struct slice addresses; /* likewise */
    /* Appends the agent's token, if it has one. */
    void (*token)(void *arg, struct buf *out);
    /* The certificate file has been replaced. */
    void (*changed)(void *arg);
    void *arg;
};

/* Reads the private key, or creates it if its file is missing or damaged. */
int certificate_holder_new(struct certificate_holder **out,
                           const struct certificate_holder_options *options,
                           struct errmsg *e);
/* NULL is allowed. */
void certificate_holder_free(struct certificate_holder *holder);

/* Returns true if a new certificate is due and the last request is at least a minute old. */
bool certificate_holder_should_renew(const struct certificate_holder *holder, int64_t now_ns);
/* Appends an encoded certificate request to @out. */
void certificate_holder_request(struct certificate_holder *holder, int64_t now_ns, struct buf *out);
/* Stores the certificate of @grant, or logs why there is none. */
void certificate_holder_receive(struct certificate_holder *holder,
                                const struct certificate_grant *grant,
                                int64_t now_ns);

#endif
