/* Issues and verifies the automatic certificates of client agents (auto_encrypt.allow_tls).
 *
 * Only the agent listener trusts the CA, so these certificates are not accepted from a server or
 * by a server's HTTPS port. One thread at a time may use a signer. */
#ifndef CLUSTER_CERTIFICATES_SIGNER_H_
#define CLUSTER_CERTIFICATES_SIGNER_H_

#include "cluster/certificates/messages.h"

struct certificate_signer;
struct evp_pkey_st;
struct x509_st;

enum {
    CERTIFICATE_LIFETIME_S = 72 * 3600,
    CERTIFICATE_NODE_SIZE = 256, /* of a node name with its NUL */
    CERTIFICATE_NAMES_MAX = 64,  /* in each list of a request */
    CERTIFICATE_ISSUERS_MAX = 4
};

struct certificate_issuer {
    struct x509_st *certificate;
    struct evp_pkey_st *key; /* Ed25519 */
};

struct certificate_signer_options {
    const char *datacenter; /* borrowed */
    const char *domain;     /* borrowed; ends with a dot */
    /* Creates the CAs, the signing one first, and returns their number. The signer frees them. */
    unsigned (*issuers)(void *arg, struct certificate_issuer out[CERTIFICATE_ISSUERS_MAX]);
    /* Returns a number that changes when the CAs change. */
    unsigned (*issuers_version)(void *arg);
    /* Returns true if ACLs are enabled and @token has write permission on @node. */
    bool (*may_write_node)(void *arg, struct slice token, struct slice node);
    void *arg;
};

/* Returns NULL without memory. */
struct certificate_signer *certificate_signer_new(const struct certificate_signer_options *options);
/* NULL is allowed. */
void certificate_signer_free(struct certificate_signer *signer);

/* Appends a new certificate and its CA to @chain, in PEM. @has_key states that the agent has proven
 * the encryption key; otherwise the request needs a token. Returns 0, E_DENIED, E_INVAL, E_BUSY if
 * there is no CA yet, or E_NOMEM. */
int certificate_signer_issue(struct certificate_signer *signer,
                             const struct certificate_request *request,
                             bool has_key,
                             int64_t now_ns,
                             struct buf *chain,
                             struct errmsg *e);
/* Returns true and copies its node name to @node if @certificate is a valid automatic one. */
bool certificate_signer_verify(struct certificate_signer *signer,
                               struct x509_st *certificate,
                               int64_t now_ns,
                               char node[CERTIFICATE_NODE_SIZE]);

#endif
