/* tls cert renew: finds the certificates of this host. renewal.h decides about each of them. */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "agent/config/config_sources.h"
#include "cli/object.h"
#include "cli/tls/host_paths.h"
#include "cli/tls/renewal.h"
#include "cli/tls/tls_flags.h"

struct renew_values {
    struct renewal_options options;
    struct flag_list config_dirs;
    struct flag_list certs;
    struct flag_list names;
    struct flag_list addresses;
};

#define RENEW_FLAG(name, kind, member, value, help) \
    {name, kind, offsetof(struct renew_values, member), value, help}

static const struct flag renew_flags[] = {
    RENEW_FLAG("config-dir",
               FLAG_LIST,
               config_dirs,
               "path",
               "Configuration that names the certificates; may be repeated for the parts of one "
               "configuration. The default is `" SETUP_SERVER_CONFIG_DIR
               "`, and also a client agent's `" SETUP_AGENT_CONFIG_DIR "`."),
    RENEW_FLAG("cert",
               FLAG_LIST,
               certs,
               "path",
               "Certificate to renew, instead of those of the default configuration; may be "
               "repeated."),
    RENEW_FLAG("ca",
               FLAG_STRING,
               options.ca,
               "path",
               "CA certificate. The default is `" SETUP_CA_CERT "`."),
    RENEW_FLAG("key",
               FLAG_STRING,
               options.key,
               "path",
               "Private key of the CA. The default is `" SETUP_CA_KEY "`."),
    RENEW_FLAG("old-ca",
               FLAG_STRING,
               options.old_ca,
               "path",
               "File with the previous CA, during a CA rotation. Certificates of any CA in this "
               "file are reissued by the CA of -ca, even if they are not due."),
    RENEW_FLAG("days",
               FLAG_U64,
               options.days,
               "number",
               "Validity period in days. The default is that of the present certificate."),
    RENEW_FLAG("additional-dnsname",
               FLAG_LIST,
               names,
               "name",
               "DNS name (SAN) to add; may be repeated."),
    RENEW_FLAG("additional-ipaddress",
               FLAG_LIST,
               addresses,
               "address",
               "IP address (SAN) to add; may be repeated."),
    RENEW_FLAG("force",
               FLAG_BOOL,
               options.force,
               NULL,
               "Also renew certificates that are not due."),
    RENEW_FLAG("dry-run",
               FLAG_BOOL,
               options.dry_run,
               NULL,
               "Print the state of each certificate, and change nothing."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct renew_files {
    json_t *certs;   /* resolved path: {"cert": path, "key": path} */
    json_t *trusted; /* its keys are paths */
};

static void renew_add_certificate(struct cli_call *call,
                                  struct renew_files *files,
                                  const char *cert,
                                  const char *key)
{
    char resolved[PATH_MAX];
    const char *identity = realpath(cert, resolved) != NULL ? resolved : cert;
    if (json_object_get(files->certs, identity) != NULL) {
        return;
    }
    json_t *entry = cli_own(call, json_object());
    if (json_object_set_new(entry, "cert", json_string_nocheck(cert)) != 0 ||
        json_object_set_new(entry, "key", key != NULL ? json_string_nocheck(key) : json_null()) !=
            0 ||
        json_object_set_nocheck(files->certs, identity, entry) != 0) {
        exit(cli_error("Error: %s", err_text(E_NOMEM)));
    }
}

static void renew_add_trusted_path(struct renew_files *files, const char *path)
{
    if (slice_str(path).len > 0 &&
        json_object_set_nocheck(files->trusted, path, json_null()) != 0) {
        exit(cli_error("Error: %s", err_text(E_NOMEM)));
    }
}

static bool renew_read_config(struct cli_call *call,
                              struct renew_files *files,
                              struct flag_list paths,
                              const char *data_dir)
{
    const struct config_sources from = {
        .files = paths, .data_dir = data_dir, .server = true, .skip_lookups = true};
    struct config *config = cli_alloc(call, sizeof *config, free);
    struct errmsg e;
    const int rc = config_sources_load(config, &from, &e);
    const struct tls_settings *const ports[] = {&config->rpc, &config->https};
    for (size_t i = 0; rc == 0 && i < sizeof ports / sizeof ports[0]; i++) {
        if (slice_str(ports[i]->cert_file).len > 0 && !ports[i]->automatic) {
            renew_add_certificate(call, files, ports[i]->cert_file, ports[i]->key_file);
        }
        renew_add_trusted_path(files, ports[i]->ca_file);
        renew_add_trusted_path(files, ports[i]->ca_path);
    }
    config_fini(config);
    return rc == 0 ||
           cli_fail(
               "Cannot load the configuration in %s: %s. %s, or name the "
               "certificate with -cert.",
               paths.items[0], e.text,
               rc == E_DENIED && geteuid() != 0 ? "Run the command as root" : "Correct it");
}

static bool renew_read_default_config(struct cli_call *call,
                                      struct renew_files *files,
                                      const char *directory,
                                      const char *data_dir)
{
    return (access(directory, F_OK) != 0 && errno == ENOENT) ||
           renew_read_config(call, files, (struct flag_list){&directory, 1}, data_dir);
}

/* An invalid configuration does not keep the other files from being found. */
static bool renew_find_files(struct cli_call *call, struct renew_files *files)
{
    const struct renew_values *v = call->values;
    bool ok = true;
    if (v->config_dirs.n > 0) {
        ok = renew_read_config(call, files, v->config_dirs, SETUP_SERVER_DATA_DIR);
    } else if (v->certs.n == 0) {
        ok = renew_read_default_config(call, files, SETUP_SERVER_CONFIG_DIR, SETUP_SERVER_DATA_DIR);
        ok = renew_read_default_config(call, files, SETUP_AGENT_CONFIG_DIR, SETUP_AGENT_DATA_DIR) &&
             ok;
    }
    for (size_t i = 0; i < v->certs.n; i++) {
        renew_add_certificate(call, files, v->certs.items[i], NULL);
    }
    /* The service's user may be able to edit ca_file out of the configuration, but not this CRL. */
    if (strcmp(v->options.ca, SETUP_CA_CERT) == 0) {
        renew_add_trusted_path(files, SETUP_TRUSTED_CA);
    }
    return ok;
}

static int renew_check_flags(struct cli_call *call)
{
    struct renew_values *v = call->values;
    struct buf *names = cli_buf(call);
    if ((v->options.days != 0 && tls_flags_check_days(v->options.days) != 0) ||
        tls_flags_add_names(names, &v->names, &v->addresses) != 0) {
        return 1;
    }
    v->options.more_names = names->len > 0 ? cli_string(names) + 1 : ""; /* after the comma */
    v->options.ca = v->options.ca != NULL ? v->options.ca : SETUP_CA_CERT;
    v->options.key = v->options.key != NULL ? v->options.key : SETUP_CA_KEY;
    return 0;
}

static int tls_cert_renew_run(struct cli_call *call)
{
    const struct renew_values *v = call->values;
    struct renew_files files = {cli_own(call, json_object()), cli_own(call, json_object())};
    if (renew_check_flags(call) != 0) {
        return 1;
    }
    bool ok = renew_find_files(call, &files);
    if (json_object_size(files.certs) == 0) {
        return !ok ? 1
                   : cli_error(
                         "The configuration in %s uses no cert_file, so there is nothing to "
                         "renew. Pass another -config-dir, or name a certificate with -cert.",
                         v->config_dirs.n > 0 ? v->config_dirs.items[0]
                                              : SETUP_SERVER_CONFIG_DIR
                             " and " SETUP_AGENT_CONFIG_DIR);
    }
    struct renewal *renewal = renewal_start(call, &v->options);
    if (renewal == NULL) {
        return 1;
    }
    const char *path;
    json_t *entry;
    json_object_foreach(files.trusted, path, entry)
    {
        if (!renewal_add_trusted(renewal, path)) {
            return 1;
        }
    }
    json_object_foreach(files.certs, path, entry)
    {
        const char *key = json_string_value(json_object_get(entry, "key"));
        ok = renewal_run(renewal, object_str(entry, "cert"), key) && ok;
    }
    return ok ? 0 : 1;
}

const struct cli_command cli_tls_cert_renew = {
    .name = "tls cert renew",
    .synopsis = "Renew this host's certificates if they are due",
    .help =
        "Renews each certificate in this host's configuration that has fewer than 90 of 365 days "
        "left, has expired, is not yet valid, or lacks an additional name. The new certificate has "
        "the same key, subject, names and usages, and never outlasts the CA. It omits "
        "malformed DNS names, which clients reject. Running agents load "
        "it within 5 s. `rollcall-renew.timer` runs this command daily as root.\n\n"
        "It refuses a CA certificate, a revoked certificate, and a certificate of another CA. If "
        "nothing is due, it prints only to a terminal. It exits with 1 if any certificate could "
        "not be checked or renewed.",
    .example =
        "rollcall tls cert renew\n"
        "rollcall tls cert renew -force -additional-ipaddress=10.0.0.9",
    .flags = renew_flags,
    .values_size = sizeof(struct renew_values),
    .run = tls_cert_renew_run,
};
