/* setup invite: writes the file with which another host joins a running cluster. */
#include <string.h>
#include <strings.h>

#include "base/net/ip.h"
#include "cli/setup/app_acl.h"
#include "cli/setup/app_certificate.h"
#include "cli/setup/setup_file.h"
#include "cli/setup/setup_paths.h"
#include "cli/setup/setup_probe.h"
#include "cli/setup/setup_secrets.h"
#include "cli/setup/setup_site.h"
#include "cli/setup/setup_token.h"

enum { NODE_NAME_MAX = 128 };

struct invite_values {
    struct setup_site site;
    const char *node;
    const char *out;
    bool server;
};

static const struct flag invite_flags[] = {
    {"node", FLAG_STRING, offsetof(struct invite_values, node), "name",
     "Node name of the new host, which must be unique. With -server, the default is its host "
     "name."},
    {"server", FLAG_BOOL, offsetof(struct invite_values, server), NULL,
     "Write a file for a server instead of a client agent."},
    {"out", FLAG_STRING, offsetof(struct invite_values, out), "path",
     "File to write. The default is `<node>.secret`, or `server.secret`."},
    SETUP_SITE_FLAG,
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int invite_check_flags(struct cli_call *call)
{
    const struct invite_values *v = call->values;
    const struct config *config = v->site.config;
    if (v->node == NULL && !v->server) {
        return cli_usage_error(call, "Missing -node: pass the new host's name, or -server");
    }
    if (v->node != NULL && (!setup_is_dns_name(v->node) || strlen(v->node) > NODE_NAME_MAX)) {
        return cli_error("-node: \"%s\" is not a valid host name", v->node);
    }
    if (config->rpc.verify_incoming || slice_str(config->encrypt).len == 0 ||
        slice_str(config->encrypt_servers).len == 0) {
        return cli_error(
            "`setup invite` needs a cluster whose server port uses encrypt and "
            "encrypt_servers, and requires no certificates. Configure the new host as "
            "in docs/guides/own-ca.md.");
    }
    if (v->server && config->primary_datacenter != NULL) {
        return cli_error(
            "-server: this is a secondary datacenter, and the file cannot carry its "
            "primary_datacenter and replication token. Configure the new server as in "
            "docs/concepts/datacenters.md.");
    }
    return 0;
}

/* Returns the join addresses, or NULL after an error. */
static json_t *invite_find_servers(struct cli_call *call)
{
    const struct invite_values *v = call->values;
    const json_t *servers = setup_site_servers(call);
    json_t *addresses = servers != NULL ? cli_own(call, json_array()) : NULL;
    for (size_t i = 0; i < json_array_size(servers); i++) {
        const json_t *server = json_array_get(servers, i);
        if (!v->server && strcasecmp(object_str(server, "Node"), v->node) == 0) {
            (void)cli_error("-node: %s is the name of a server. Choose another name.", v->node);
            return NULL;
        }
        struct slice port;
        (void)host_port_split(slice_str(object_str(server, "Address")), &port);
        (void)json_array_append(/* the decoder rejects an empty list */
                                addresses, json_object_get(
                                               server, slice_is(port, ":8300") ? "IP" : "Address"));
    }
    return addresses;
}

/* Returns the primary key, which differs from the setting after a rotation. NULL after an error.
 * Only this server is asked, so a slow or failed server cannot prevent an invitation. During a
 * rotation, the other servers accept both keys. */
static const char *invite_find_primary_key(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/operator/keyring");
    cli_param_if(q, true, "local-only=true");
    if (!setup_site_send(q, "Error reading the keyring")) {
        return NULL;
    }
    json_t *keys = json_object_get(json_array_get(q->json, 0), "PrimaryKeys");
    if (json_object_size(keys) != 1) {
        (void)cli_error("This server reports no primary key. Check `rollcall keyring -list`.");
        return NULL;
    }
    return json_object_iter_key(json_object_iter(keys));
}

/* A server that was rebuilt from an old file has a consistent but outdated CA. Only the operator
 * knows which CA is current. */
static void invite_warn_of_other_cas(struct cli_call *call, const json_t *servers)
{
    const struct config *config = ((const struct invite_values *)call->values)->site.config;
    for (size_t i = 0; config->port_https > 0 && i < json_array_size(servers); i++) {
        struct slice port;
        const struct slice host = host_port_split(slice_str(array_str(servers, i)), &port);
        const char *ip = cli_sprintf(call, "%.*s", (int)host.len, host.p);
        struct errmsg e;
        if (setup_probe_https(config, ip, NULL, &e) == E_DENIED) {
            (void)cli_error(
                "Warning: the server %s has a certificate from another CA. Use the file only if "
                "this host has the current CA.",
                ip);
        }
    }
}

static bool invite_add_server_secrets(struct cli_call *call, struct setup_secrets *out)
{
    const struct config *config = ((const struct invite_values *)call->values)->site.config;
    out->client_certificates = config->https.verify_incoming;
    out->encrypt_servers = config->encrypt_servers;
    out->dns_token = setup_site_dns_token(call);
    if (out->dns_token == NULL) {
        return false;
    }
    if (out->dns_token[0] == '\0') {
        return cli_fail(
            "This server lacks the setting acl.tokens.dns, which the new server needs. "
            "Add it to secret.json.");
    }
    if (setup_token_find_accessor(call, out->dns_token) == NULL) {
        return cli_fail(
            "The servers do not accept this host's DNS token, which the new server needs. If the "
            "cluster is new "
            "or restored, run `rollcall setup finish`.\nOtherwise the token was "
            "revoked. " SETUP_DNS_TOKEN_ADVICE);
    }
    const char *trusted = out->ca_certificate;
    if (!setup_file_read(call, SETUP_CA_CERT, &out->ca_certificate) ||
        !setup_file_read(call, SETUP_CA_KEY, &out->ca_key)) {
        return false;
    }
    if (out->ca_certificate == NULL || out->ca_key == NULL) {
        return cli_fail(
            "%s is missing, so the new server could not issue its certificate. Copy "
            "it from another server.",
            out->ca_key == NULL ? SETUP_CA_KEY : SETUP_CA_CERT);
    }
    if (!app_certificate_has_issuer(out->ca_certificate, trusted) &&
        strstr(trusted, out->ca_certificate) == NULL) {
        return cli_fail(
            "This server's ca_file lacks the CA in " SETUP_CA_CERT
            ", so it has missed a step of a CA rotation. "
            "Run this command on another server, or see \"Rotate the CA\" in the TLS guide.");
    }
    invite_warn_of_other_cas(call, out->servers);
    out->dns_names = setup_site_dns_names(call);
    return out->dns_names != NULL;
}

static bool invite_add_agent_token(struct cli_call *call,
                                   const char *known_secret,
                                   struct setup_secrets *out)
{
    out->agent_token = app_acl_ensure_node(call, out->node, out->datacenter, known_secret);
    return out->agent_token != NULL;
}

/* Only an earlier file for the same host may be replaced. Its keys and its CA can be outdated. */
static bool invite_may_replace(const struct setup_secrets *old, const struct setup_secrets *new)
{
    return old->kind == new->kind &&slice_eq(slice_str(old->node), slice_str(new->node)) &&
           strcmp(old->datacenter, new->datacenter) == 0;
}

static int invite_write(struct cli_call *call,
                        const struct setup_secrets *secrets,
                        const char *path,
                        const char *old_text)
{
    const struct slice text = setup_secrets_encode(call, secrets);
    struct setup_secrets decoded;
    struct errmsg e;
    if (setup_secrets_decode(call, text, &decoded, &e) != 0) {
        return cli_error("Cannot write a usable file from this server's configuration: %s", e.text);
    }
    const bool is_unchanged = slice_eq(text, slice_str(old_text));
    if (!is_unchanged && !setup_file_write(path, text, 0600, SETUP_OWN_GROUP)) {
        return 1;
    }
    const bool is_server = secrets->kind == SETUP_SERVER;
    const struct invite_values *v = call->values;
    if (is_server && v->site.config->expect == 1) {
        (void)cli_error(
            "Warning: this server has bootstrap_expect 1, so it can create a second cluster if it "
            "loses its data. After the new server has joined, remove bootstrap_expect here, and "
            "add the new address to retry_join.");
    }
    return cli_println(
        "%s %s\n%s\n\n"
        "Next, copy the file to the new host, and run there:\n\n"
        "    rollcall setup %s -from=%s\n\n"
        "Add -replace to update a host that has outdated credentials.\n"
        "The file %s, and does not expire. Delete all copies afterwards.",
        is_unchanged ? "Kept" : "Wrote", path,
        setup_fingerprint_line(call, secrets->ca_certificate), is_server ? "server" : "agent",
        setup_shell_word(call, basename(path)),
        is_server ? "gives full access to the cluster"
                  : "has the cluster encryption key and a token");
}

static int setup_invite_run(struct cli_call *call)
{
    const struct invite_values *v = call->values;
    if (invite_check_flags(call) != 0) {
        return 1;
    }
    const char *path = v->out != NULL
                           ? v->out
                           : cli_sprintf(call, "%s.secret", v->node != NULL ? v->node : "server");
    struct setup_secrets secrets = {.kind = v->server ? SETUP_SERVER : SETUP_AGENT,
                                    .datacenter = v->site.config->datacenter,
                                    .domain = setup_site_domain(call),
                                    .node = v->node};
    struct setup_secrets old = {.agent_token = NULL};
    const char *old_text;
    if (!setup_file_read_output(call, "-out", path, &old_text)) {
        return 1;
    }
    if (slice_str(old_text).len > 0 &&
        (setup_secrets_decode(call, slice_str(old_text), &old, NULL) != 0 ||
         !invite_may_replace(&old, &secrets))) {
        return cli_error("-out: %s already exists, and is not for this host. Choose another file.",
                         path);
    }
    const bool is_complete = (secrets.ca_certificate = setup_site_trusted_ca(call)) != NULL &&
                             (secrets.servers = invite_find_servers(call)) != NULL &&
                             (secrets.encrypt = invite_find_primary_key(call)) != NULL &&
                             (v->server ? invite_add_server_secrets(call, &secrets)
                                        : invite_add_agent_token(call, old.agent_token, &secrets));
    return is_complete ? invite_write(call, &secrets, path, old_text) : 1;
}

const struct cli_command cli_setup_invite = {
    .name = "setup invite",
    .args = "-node=NAME | -server [options]",
    .synopsis = "Create the secrets for another host",
    .help =
        "Writes the file with which another host joins the cluster. For a client agent, the file "
        "has the current encryption key, and a token for its node and for DNS. With -server, it "
        "has "
        "the servers' keys and the CA, but no management token. Run the command as root on a "
        "server.\n\n"
        "You can repeat the command: it creates no second token, and updates the file. Without a "
        "token in a flag or a variable, it uses the server's `acl.tokens.initial_management`.",
    .example =
        "rollcall setup invite -node=web-1 -out=web-1.secret\n"
        "rollcall setup invite -server -out=server.secret",
    .flags = invite_flags,
    .values_size = sizeof(struct invite_values),
    .api = CLI_AGENT_API,
    .prepare = setup_site_prepare,
    .run = setup_invite_run,
};
