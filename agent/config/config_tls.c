/* As in Consul 1.21: what a port's own stanza does not say, `tls.defaults` says for it. The older
 * flat keys are other names for the same fields (config_keys.c). */
#include "agent/config/config_tls.h"

#include <stdio.h>
#include <string.h>

#include "agent/config/config_load.h"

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

int config_finish_tls(struct config *c, struct errmsg *e)
{
    int rc = merge(c, "internal_rpc", &c->tls_rpc, &c->rpc, e);
    if (rc == 0 && on(c->tls_rpc.verify_server_hostname, c->tls_defaults.verify_server_hostname)) {
        c->rpc.verify_outgoing = true; /* as in Consul: one makes no sense without the other */
        c->rpc.peer_name = server_name(c);
    }
    rc = rc == 0 ? check("internal_rpc", &c->rpc, e) : rc;
    if (rc != 0 || (c->port_https < 0 && c->port_dns_tls < 0)) {
        return rc;
    }
    rc = merge(c, "https", &c->tls_https, &c->https, e);
    c->https.verify_outgoing = false; /* nobody is called from there */
    c->https.alpn = c->http2 ? "h2,http/1.1" : "http/1.1";
    rc = rc == 0 ? check("https", &c->https, e) : rc;
    if (rc == 0 && c->https.cert_file[0] == '\0') {
        (void)config_list_add(c, &c->warnings,
                              "ports.https and ports.dns_tls stay closed, because "
                              "tls.https.cert_file and key_file are not set");
        c->port_https = -1;
        c->port_dns_tls = -1;
    }
    return rc;
}
