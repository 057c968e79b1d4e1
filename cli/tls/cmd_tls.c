/* tls ca create and tls cert create. The flags, file names and messages are Consul's. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/rand.h"
#include "base/tls/certificate_name.h"
#include "cli/command.h"
#include "cli/tls/certificate.h"
#include "cli/tls/tls_flags.h"

enum { FILES_MAX = 10000, PATH_SIZE = 512 };

static int check_common(const char *domain, uint64_t days)
{
    if (!certificate_domain_is_valid(slice_str(domain))) {
        return cli_error("-domain: \"%s\" is not a valid domain", domain);
    }
    return tls_flags_check_days(days);
}

/* Writes a new file. It fails if the file exists. */
static int save(const char *path, struct buf *text, mode_t mode)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    if (fd < 0) {
        return cli_error(errno == EEXIST ? "%s already exists." : "cannot write %s", path);
    }
    bool ok =
        write(fd, text->p, text->len) == (ssize_t)text->len && durable_sync_file(fd, path) == 0;
    ok = close(fd) == 0 && ok;
    return ok ? 0 : cli_error("cannot write %s", path);
}

static int tls_create(struct cli_call *call,
                      const struct certificate_spec *s,
                      const char *cert_path,
                      const char *key_path)
{
    struct buf *cert = cli_buf(call);
    struct buf *key = cli_buf(call);
    struct errmsg e;
    if (certificate_make(s, cert, key, &e) != 0) {
        return cli_error("%s", e.text);
    }
    if (save(cert_path, cert, 0644) != 0 || save(key_path, key, 0600) != 0) {
        return 1;
    }
    return cli_println("==> Saved %s\n==> Saved %s", cert_path, key_path);
}

/* ---- tls ca create ---- */

struct ca_values {
    const char *domain;
    const char *common_name;
    uint64_t days;
    bool constrain;
    struct flag_list more;
};

static const struct flag ca_flags[] = {
    {"domain", FLAG_STRING, offsetof(struct ca_values, domain), "name",
     "DNS domain of the cluster. The default is `consul`."},
    {"days", FLAG_U64, offsetof(struct ca_values, days), "number",
     "Validity period in days. The default is 1825."},
    {"common-name", FLAG_STRING, offsetof(struct ca_values, common_name), "name",
     "Common name of the CA."},
    {"name-constraint", FLAG_BOOL, offsetof(struct ca_values, constrain), NULL,
     "Add a name constraint, so that the CA can sign only for the domain and localhost."},
    {"additional-name-constraint", FLAG_LIST, offsetof(struct ca_values, more), "name",
     "With -name-constraint: another name for which the CA can sign; may be repeated."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int ca_run(struct cli_call *call)
{
    const struct ca_values *v = call->values;
    const char *domain = v->domain == NULL ? "consul" : v->domain;
    const uint64_t days = v->days == 0 ? 1825 : v->days;
    if (check_common(domain, days) != 0) {
        return 1;
    }
    const char *cert = cli_sprintf(call, "%s-agent-ca.pem", domain);
    const char *key = cli_sprintf(call, "%s-agent-ca-key.pem", domain);
    if (access(cert, F_OK) == 0 || access(key, F_OK) == 0) {
        return cli_error("%s already exists.", access(cert, F_OK) == 0 ? cert : key);
    }
    struct buf *allowed = cli_buf(call);
    buf_printf(allowed, "critical,permitted;DNS:%s,permitted;DNS:localhost", domain);
    for (size_t i = 0; i < v->more.n; i++) {
        if (!certificate_domain_is_valid(slice_str(v->more.items[i]))) {
            return cli_error(
                "-additional-name-constraint: \"%s\" is not a valid DNS name, such as "
                "example.com, which also permits its subdomains",
                v->more.items[i]);
        }
        buf_printf(allowed, ",permitted;DNS:%s", v->more.items[i]);
    }
    char id[UUID_LEN + 1];
    uuid_make(id);
    const char *default_name = cli_sprintf(call, "Rollcall Agent CA %s", id);
    const struct certificate_spec s = {
        .use = CERTIFICATE_AUTHORITY,
        .name = v->common_name == NULL ? default_name : v->common_name,
        .names = v->constrain ? cli_string(allowed) : NULL,
        .days = days};
    return tls_create(call, &s, cert, key);
}

const struct cli_command cli_tls_ca_create = {
    .name = "tls ca create",
    .synopsis = "Create a certificate authority (CA)",
    .help =
        "Creates a CA for a cluster in the current directory. Distribute the certificate, "
        "`<domain>-agent-ca.pem`, to all servers and clients. Keep the private key, "
        "`<domain>-agent-ca-key.pem`, secret: it is needed only to sign certificates.",
    .example = "rollcall tls ca create",
    .flags = ca_flags,
    .values_size = sizeof(struct ca_values),
    .run = ca_run,
};

/* ---- tls cert create ---- */

struct cert_values {
    const char *ca;
    const char *key;
    const char *dc;
    const char *domain;
    const char *node;
    uint64_t days;
    bool server;
    bool client;
    bool cli;
    struct flag_list names;
    struct flag_list addresses;
};

static const struct flag cert_flags[] = {
    {"server", FLAG_BOOL, offsetof(struct cert_values, server), NULL,
     "Create a server certificate."},
    {"client", FLAG_BOOL, offsetof(struct cert_values, client), NULL,
     "Create a client certificate for an application."},
    {"cli", FLAG_BOOL, offsetof(struct cert_values, cli), NULL,
     "Create a client certificate for the command line."},
    {"ca", FLAG_STRING, offsetof(struct cert_values, ca), "path",
     "CA certificate. The default is `<domain>-agent-ca.pem`."},
    {"key", FLAG_STRING, offsetof(struct cert_values, key), "path",
     "Private key of the CA. The default is `<domain>-agent-ca-key.pem`."},
    {"dc", FLAG_STRING, offsetof(struct cert_values, dc), "name",
     "Name of the datacenter. The default is dc1."},
    {"domain", FLAG_STRING, offsetof(struct cert_values, domain), "name",
     "DNS domain of the cluster. The default is `consul`."},
    {"node", FLAG_STRING, offsetof(struct cert_values, node), "name",
     "With -server: node name, which adds `<node>.server.<dc>.<domain>` to the certificate."},
    {"days", FLAG_U64, offsetof(struct cert_values, days), "number",
     "Validity period in days. The default is 365."},
    {"additional-dnsname", FLAG_LIST, offsetof(struct cert_values, names), "name",
     "Additional DNS name (SAN); may be repeated."},
    {"additional-ipaddress", FLAG_LIST, offsetof(struct cert_values, addresses), "address",
     "Additional IP address (SAN); may be repeated."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int check_cert(const struct cert_values *v,
                      const char *dc,
                      const char *domain,
                      uint64_t days)
{
    if (v->server + v->client + v->cli != 1) {
        return cli_error("Please provide either -server, -client, or -cli");
    }
    if (v->node != NULL && !v->server) {
        return cli_error("-node requires -server");
    }
    if (!certificate_domain_is_valid(slice_str(dc)) ||
        (v->node != NULL && !certificate_dns_name_is_valid(slice_str(v->node)))) {
        return cli_error("-dc and -node must be valid DNS names");
    }
    return check_common(domain, days);
}

/* Chooses paths such as "dc1-server-consul-0.pem", with the first unused number. */
static int choose_paths(const char *prefix, char cert[PATH_SIZE], char key[PATH_SIZE])
{
    for (int i = 0; i < FILES_MAX; i++) {
        int n = snprintf(cert, PATH_SIZE, "%s-%d.pem", prefix, i);
        int m = snprintf(key, PATH_SIZE, "%s-%d-key.pem", prefix, i);
        if (n < 0 || m < 0 || m >= PATH_SIZE) {
            return cli_error("the names are too long");
        }
        if (access(cert, F_OK) != 0 && access(key, F_OK) != 0) {
            return 0;
        }
    }
    return cli_error("%s already exists.", cert);
}

static int cert_run(struct cli_call *call)
{
    static const char warning[] =
        "==> WARNING: A server certificate and its key allow a host to join the\n"
        "    cluster as a server and read all data, including ACL tokens. Copy\n"
        "    them only to servers, and protect the key like the key of the CA.\n";
    const struct cert_values *v = call->values;
    const char *domain = v->domain == NULL ? "consul" : v->domain;
    const char *dc = v->dc == NULL ? "dc1" : v->dc;
    uint64_t days = v->days == 0 ? 365 : v->days;
    const char *role = v->server ? "server" : v->client ? "client" : "cli";
    char cert[PATH_SIZE];
    char key[PATH_SIZE];
    if (check_cert(v, dc, domain, days) != 0) {
        return 1;
    }
    const char *name = cli_sprintf(call, "%s.%s.%s", role, dc, domain);
    const char *prefix = cli_sprintf(call, "%s-%s-%s", dc, role, domain);
    const char *ca = cli_sprintf(call, "%s-agent-ca.pem", domain);
    const char *ca_key = cli_sprintf(call, "%s-agent-ca-key.pem", domain);
    struct buf *names = cli_buf(call);
    if (v->node != NULL) {
        buf_printf(names, "DNS:%s.%s,", v->node, name);
    }
    buf_printf(names, "DNS:%s,DNS:localhost,IP:127.0.0.1", name);
    if (tls_flags_add_names(names, &v->names, &v->addresses) != 0 ||
        choose_paths(prefix, cert, key) != 0) {
        return 1;
    }
    bool outlasts_ca = false;
    const struct certificate_spec s = {.use = v->cli ? CERTIFICATE_PERSON : CERTIFICATE_PEER,
                                       .name = strlen(name) <= 64 ? name : role, /* RFC 5280 A.1 */
                                       .names = cli_string(names),
                                       .days = days,
                                       .outlasts_signer = &outlasts_ca,
                                       .signer_cert = v->ca == NULL ? ca : v->ca,
                                       .signer_key = v->key == NULL ? ca_key : v->key};
    if (cli_println("%s==> Using %s and %s", v->server ? warning : "", s.signer_cert,
                    s.signer_key) != 0) {
        return 1;
    }
    const int status = tls_create(call, &s, cert, key);
    if (status == 0 && outlasts_ca) {
        (void)cli_error(
            "Warning: the CA expires before this certificate, which then stops working too. For "
            "the whole period, first create a CA with a larger -days.");
    }
    return status;
}

const struct cli_command cli_tls_cert_create = {
    .name = "tls cert create",
    .synopsis = "Create a certificate signed by the CA",
    .help =
        "Creates a certificate and its private key in the current directory, with names such as "
        "`<dc>-server-<domain>-0.pem`. The CA from `tls ca create` signs the certificate. Server "
        "certificates are issued for `server.<dc>.<domain>`, the name that "
        "`verify_server_hostname` requires.",
    .example = "rollcall tls cert create -server -additional-ipaddress=10.0.0.1",
    .flags = cert_flags,
    .values_size = sizeof(struct cert_values),
    .run = cert_run,
};
