/* As in Consul 1.21: what a port's own stanza does not say, `tls.defaults` says for it. The older
 * flat keys are other names for the same fields (agent/settings/table.c). */
#include "agent/config/config_tls.h"

#include <stdio.h>
#include <string.h>

#include "agent/config/config_load.h"
#include "agent/settings/changes.h"
#include "base/net/ip.h"
#include "base/tls/certificate_name.h"
#include "cluster/certificates/signer.h"
#include "transport/keyring.h"

static const char *first(const char *own, const char *otherwise)
{
    return own != NULL ? own : otherwise != NULL ? otherwise : "";
}

static bool on(enum config_switch own, enum config_switch otherwise)
{
    return (own != CONFIG_UNSET ? own : otherwise) == CONFIG_ON;
}

/* Consul's spelling, and that of the flat key. */
static int read_version(struct config *c,
                        const char *name,
                        const char *text,
                        bool *tls13,
                        struct errmsg *e)
{
    static const struct {
        const char *text;
        int version;
    } rows[] = {{"", 12},        {"TLS_AUTO", 12}, {"TLSv1_0", 10}, {"TLSv1_1", 11},
                {"TLSv1_2", 12}, {"TLSv1_3", 13},  {"tls10", 10},   {"tls11", 11},
                {"tls12", 12},   {"tls13", 13}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strcmp(rows[i].text, text) == 0) {
            *tls13 = rows[i].version == 13;
            if (rows[i].version < 12) {
                (void)config_list_add(
                    c, &c->warnings,
                    "tls_min_version: versions below TLSv1_2 are not supported; using TLSv1_2");
            }
            return 0;
        }
    }
    return err_set(
        e, E_INVAL,
        "tls.%s.tls_min_version: \"%.32s\" is not a valid version (use TLSv1_2 or TLSv1_3)", name,
        text);
}

static int merge(struct config *c,
                 const char *name,
                 const struct config_tls *own,
                 struct tls_settings *to,
                 struct errmsg *e)
{
    const struct config_tls *d = &c->tls_defaults;
    to->ca_file = first(own->ca_file, d->ca_file);
    to->ca_path = first(own->ca_path, d->ca_path);
    to->cert_file = first(own->cert_file, d->cert_file);
    to->key_file = first(own->key_file, d->key_file);
    to->ciphers = first(own->ciphers, d->ciphers);
    to->curves = first(own->curves, d->curves);
    to->verify_incoming = on(own->verify_incoming, d->verify_incoming);
    to->verify_outgoing = on(own->verify_outgoing, d->verify_outgoing);
    return read_version(c, name, first(own->min_version, d->min_version), &to->tls13, e);
}

static int check(const char *name, const struct tls_settings *s, struct errmsg *e)
{
    bool cert = s->cert_file[0] != '\0';
    bool authority = s->ca_file[0] != '\0' || s->ca_path[0] != '\0';
    if (cert != (s->key_file[0] != '\0')) {
        return err_set(e, E_INVAL, "tls.%s: cert_file and key_file must be set together", name);
    }
    if (s->verify_incoming && !authority) {
        return err_set(e, E_INVAL, "tls.%s: verify_incoming requires a CA (ca_file or ca_path)",
                       name);
    }
    if (s->verify_incoming && !cert) {
        return err_set(
            e, E_INVAL,
            "tls.%s: verify_incoming requires a server certificate (cert_file and key_file)", name);
    }
    if (s->verify_outgoing && !authority) {
        return err_set(e, E_INVAL, "tls.%s: %s requires a CA (ca_file or ca_path)", name,
                       s->peer_name != NULL ? "verify_server_hostname" : "verify_outgoing");
    }
    return 0;
}

/* "server.dc1.consul": what the certificates of servers are made out to. */
static const char *server_name(struct config *c)
{
    size_t domain = strlen(c->domain) - 1; /* ends in a dot */
    size_t size = strlen("server..") + strlen(c->datacenter) + domain + 1;
    char *out = config_alloc(c, size);
    (void)snprintf(out, size, "server.%s.%.*s", c->datacenter, (int)domain,
                   c->domain); /* it fits */
    return out;
}

static const char *tls_data_file(struct config *c, const char *name)
{
    const char *directory = c->data_dir != NULL ? c->data_dir : "";
    const size_t size = strlen(directory) + 1 + strlen(name) + 1;
    char *path = config_alloc(c, size);
    (void)snprintf(path, size, "%s/%s", directory, name); /* it fits */
    return path;
}

static void tls_use_automatic_certificate(struct config *c, struct tls_settings *s)
{
    s->automatic = true;
    s->cert_file = tls_data_file(c, "agent-cert.pem");
    s->key_file = tls_data_file(c, "agent-key.pem");
}

static bool tls_is_ip_address(struct slice text)
{
    return ip_version(text) != 0;
}

static int tls_check_names(const char *key,
                           const struct config_list *names,
                           bool (*is_valid)(struct slice name),
                           struct errmsg *e)
{
    enum { BYTES_MAX = 4096 }; /* the certificate must fit into a frame of the handshake */
    size_t bytes = 0;
    for (size_t i = 0; i < names->n; i++) {
        if (!is_valid(slice_str(names->items[i]))) {
            return err_set(e, E_INVAL, "auto_encrypt.%s: \"%.100s\" is not valid", key,
                           names->items[i]);
        }
        bytes += strlen(names->items[i]);
    }
    if (names->n > CERTIFICATE_NAMES_MAX || bytes > BYTES_MAX) {
        return err_set(e, E_INVAL, "auto_encrypt.%s: use at most %d entries with %d bytes in total",
                       key, CERTIFICATE_NAMES_MAX, BYTES_MAX);
    }
    return 0;
}

/* A client agent with auto_encrypt.tls always uses TLS, and verifies servers if it has a CA. */
static int tls_finish_auto_encrypt(struct config *c, struct errmsg *e)
{
    tls_use_automatic_certificate(c, &c->rpc);
    if (c->rpc.ca_file[0] != '\0' || c->rpc.ca_path[0] != '\0') {
        c->rpc.verify_outgoing = true;
    } else if (!c->rpc.verify_outgoing) {
        (void)config_list_add(c, &c->warnings,
                              "auto_encrypt.tls without a CA does not verify the servers' "
                              "certificates: set tls.internal_rpc.ca_file");
    }
    const int rc =
        tls_check_names("dns_san", &c->auto_encrypt_dns_san, certificate_dns_name_is_valid, e);
    return rc != 0 ? rc : tls_check_names("ip_san", &c->auto_encrypt_ip_san, tls_is_ip_address, e);
}

static int tls_check_server_key(const struct config *c, struct errmsg *e)
{
    struct keyring *ring = NULL;
    if (c->encrypt_servers == NULL || c->encrypt_servers[0] == '\0') {
        return 0;
    }
    const int rc = keyring_from_list(&ring, c->encrypt_servers, e);
    keyring_free(ring);
    if (rc != 0) {
        err_prefix(e, "encrypt_servers");
        return rc;
    }
    if (c->encrypt != NULL && c->encrypt[0] != '\0' &&
        strstr(c->encrypt_servers, c->encrypt) != NULL) {
        return err_set(e, E_INVAL,
                       "encrypt_servers must differ from encrypt, which client agents also have; "
                       "create another key with `rollcall keygen`");
    }
    return 0;
}

/* Consul issues a certificate to any agent in this case, so a migrated configuration can have it.
 */
static void tls_warn_of_missing_credential(struct config *c)
{
    const bool has_key = c->encrypt != NULL && c->encrypt[0] != '\0';
    if ((c->auto_encrypt_allow || c->auto_encrypt_tls) && !has_key && c->acl_enabled != CONFIG_ON) {
        config_warn(c,
                    "auto_encrypt issues no certificate to a client agent that has neither the "
                    "cluster encryption key nor a token: set encrypt or acl.enabled on all agents");
    }
}

static int tls_finish_rpc(struct config *c, struct errmsg *e)
{
    int rc = merge(c, "internal_rpc", &c->tls_rpc, &c->rpc, e);
    if (rc != 0) {
        return rc;
    }
    if (on(c->tls_rpc.verify_server_hostname, c->tls_defaults.verify_server_hostname)) {
        c->rpc.verify_outgoing = true; /* as in Consul: one makes no sense without the other */
        c->rpc.peer_name = server_name(c);
    }
    if (!c->server) {
        c->rpc.verify_incoming = false; /* a client agent does not listen on the server port */
    }
    tls_warn_of_missing_credential(c);
    rc = c->server ? tls_check_server_key(c, e) : 0;
    if (rc == 0 && !c->server && c->auto_encrypt_tls) {
        rc = tls_finish_auto_encrypt(c, e);
    }
    return rc != 0 ? rc : check("internal_rpc", &c->rpc, e);
}

static void tls_close_port(struct config *c, const char *key, int64_t *port)
{
    if (*port > 0) {
        config_warn(c, "%s stays closed, because tls.https.cert_file and key_file are not set",
                    key);
    }
    *port = -1;
}

static int tls_finish_https(struct config *c, struct errmsg *e)
{
    if (c->port_https < 0 && c->port_dns_tls < 0 && c->port_xds_tls < 0) {
        return 0;
    }
    int rc = merge(c, "https", &c->tls_https, &c->https, e);
    c->https.verify_outgoing = false; /* nobody is called from there */
    c->https.alpn = c->http2 ? "h2,http/1.1" : "http/1.1";
    if (rc == 0 && c->rpc.automatic && c->https.cert_file[0] == '\0') {
        tls_use_automatic_certificate(c, &c->https);
    }
    rc = rc == 0 ? check("https", &c->https, e) : rc;
    if (rc == 0 && c->https.cert_file[0] == '\0') {
        tls_close_port(c, "ports.https", &c->port_https);
        tls_close_port(c, "ports.dns_tls", &c->port_dns_tls);
        tls_close_port(c, "ports.xds_tls", &c->port_xds_tls);
    }
    return rc;
}

int config_finish_tls(struct config *c, struct errmsg *e)
{
    const int rc = tls_finish_rpc(c, e);
    return rc != 0 ? rc : tls_finish_https(c, e);
}

int config_rederive_tls(struct config *fresh, const struct config *running, struct errmsg *e)
{
    struct config next = config_after_reload(running, fresh);
    next.rpc = next.https = (struct tls_settings){.ca_file = NULL};
    next.warnings = (struct config_list){NULL, 0}; /* @fresh has its own */
    next.blocks = fresh->blocks;                   /* the new strings belong to @fresh */
    int rc = tls_finish_rpc(&next, e);
    /* If @fresh disables the TLS ports, they keep their settings until the restart. */
    if (rc == 0 && fresh->https.cert_file != NULL) {
        rc = tls_finish_https(&next, e);
    }
    fresh->blocks = next.blocks;
    fresh->rpc = next.rpc;
    fresh->https = next.https;
    return rc;
}
