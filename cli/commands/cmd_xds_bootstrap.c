/* xds bootstrap: prints the bootstrap file of a gRPC client. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/net/http_environment.h"
#include "base/net/http_failover.h"
#include "base/net/ip.h"
#include "base/utf8.h"
#include "cli/request.h"

struct bootstrap_values {
    struct flag_list servers;
    struct flag_notes tls;
    const char *node_id, *zone, *output;
    const char *ca_file, *cert_file, *key_file;
    struct http_flag_values http; /* a copy, for the defaults of the TLS files */
};

static const struct flag bootstrap_flags[] = {
    {"server", FLAG_LIST, offsetof(struct bootstrap_values, servers), "host:port",
     "Address of an xDS port, as the client reaches it. For several servers, use a DNS name with "
     "all their addresses, so that a running client can change servers. Without TLS, the clients "
     "for Python, C++ and Node.js also accept a list such as ipv4:10.0.0.1:8504,10.0.0.2:8504. "
     "Repeat the flag to add fallback servers, which a client uses only for a new target. With "
     "this flag, the command needs no agent."},
    {"node-id", FLAG_STRING, offsetof(struct bootstrap_values, node_id), "name",
     "Name of the client in logs and in the agent's list of clients. The default is the host "
     "name."},
    {"zone", FLAG_STRING, offsetof(struct bootstrap_values, zone), "name",
     "Zone of the client, for services that prefer the caller's zone. By default, the agent "
     "derives it from the client's address."},
    {"tls", FLAG_NOTE_BOOL, offsetof(struct bootstrap_values, tls), NULL,
     "Connect to the xDS port with TLS. This is the default if the HTTP address uses HTTPS, or if "
     "the agent has only ports.xds_tls. With -server, -ca-file also selects TLS."},
    {"xds-ca-file", FLAG_STRING, offsetof(struct bootstrap_values, ca_file), "path",
     "File with the CA certificates that the client trusts. Implies -tls. The default is the file "
     "of -ca-file or CONSUL_CACERT, or else the client's system certificates."},
    {"xds-client-cert", FLAG_STRING, offsetof(struct bootstrap_values, cert_file), "path",
     "Certificate that the client presents (mTLS). Implies -tls. The default is the file of "
     "-client-cert or CONSUL_CLIENT_CERT."},
    {"xds-client-key", FLAG_STRING, offsetof(struct bootstrap_values, key_file), "path",
     "Private key of that certificate. The default is the file of -client-key or "
     "CONSUL_CLIENT_KEY."},
    {"output", FLAG_STRING, offsetof(struct bootstrap_values, output), "path",
     "File to replace atomically, with mode 0600. The default is standard output."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct bootstrap {
    struct cli_call *call;
    const struct bootstrap_values *values;
    bool uses_tls;
    bool is_tls_explicit;   /* a flag of this command has set @uses_tls */
    bool needs_certificate; /* the agent's TLS port requires a client certificate */
    bool has_failed;        /* an error has been printed */
    json_t *addresses;      /* "host:port" of each server */
};

static bool is_set(const char *text)
{
    return text != NULL && text[0] != '\0';
}

static bool is_utf8(const char *text)
{
    size_t left = strlen(text);
    for (size_t n = 1; left > 0 && n > 0; text += n, left -= n) {
        n = utf8_len((const unsigned char *)text, left);
    }
    return left == 0;
}

/* Sets a field unless @value is empty. A replacement character would change a path or a token, so
 * invalid UTF-8 is an error. */
static void bootstrap_set(struct bootstrap *b,
                          json_t *object,
                          const char *key,
                          const char *noun,
                          const char *value)
{
    if (is_set(value) && json_object_set_new(object, key, json_string(value)) != 0) {
        b->has_failed = true;
        (void)cli_error("Error: cannot write the %s to the bootstrap file: %s", noun,
                        is_utf8(value) ? err_text(E_NOMEM) : "it must be valid UTF-8");
    }
}

/* ---- the servers ---- */

/* Returns true if @text is NAME:PORT, IPV4:PORT or [IPV6]:PORT. */
static bool is_host_and_port(const char *text)
{
    static const char name_chars[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_";
    const char *colon = strrchr(text, ':');
    if (colon == NULL || colon == text || colon[1 + strspn(colon + 1, "0123456789")] != '\0') {
        return false;
    }
    const long port = strtol(colon + 1, NULL, 10);
    const size_t len = (size_t)(colon - text);
    const bool is_ipv6 =
        text[0] == '[' && colon[-1] == ']' && ip_version(slice_of(text + 1, len - 2)) == 6;
    return port >= 1 && port <= UINT16_MAX && (is_ipv6 || strspn(text, name_chars) == len);
}

/* Returns true if @text is gRPC's target ipv4:IPV4:PORT,... or ipv6:[IPV6]:PORT,... */
static bool is_address_list(struct cli_call *call, const char *text)
{
    const bool is_ipv6 = slice_starts(slice_str(text), SLICE_LIT("ipv6:"));
    if (!is_ipv6 && !slice_starts(slice_str(text), SLICE_LIT("ipv4:"))) {
        return false;
    }
    for (const char *at = strchr(text, ':'); *at != '\0';) {
        const size_t len = strcspn(++at, ",");
        const char *item = cli_sprintf(call, "%.*s", (int)len, at);
        if (!is_host_and_port(item) ||
            (is_ipv6 ? item[0] != '[' : ip_version(slice_of(item, strcspn(item, ":"))) != 4)) {
            return false;
        }
        at += len;
    }
    return true;
}

static bool bootstrap_use_flags(struct bootstrap *b)
{
    const struct bootstrap_values *v = b->values;
    for (size_t i = 0; i < v->servers.n; i++) {
        if (!is_host_and_port(v->servers.items[i]) &&
            !is_address_list(b->call, v->servers.items[i])) {
            (void)cli_error(
                "-server: expected HOST:PORT, such as 10.0.0.1:8504 or [fd00::1]:8504, or a list "
                "such as ipv4:10.0.0.1:8504,10.0.0.2:8504, not \"%s\"",
                v->servers.items[i]);
            return false;
        }
        (void)json_array_append_new(b->addresses, json_string(v->servers.items[i]));
    }
    if (v->servers.n > 1) {
        (void)cli_error(
            "Warning: a running client does not change to a fallback server, so it gets no "
            "changes while its server is down. Use a client agent, or one -server with a DNS name "
            "that has the addresses of all servers.");
    }
    if (!b->is_tls_explicit) {
        b->uses_tls = b->call->client.to->items[0].https || is_set(v->http.ca_file);
    }
    return true;
}

/* Selects one of the agent's @ports. Returns 0 after it has printed an error. */
static long long bootstrap_select_port(struct bootstrap *b, const json_t *ports, bool is_https)
{
    const long long plain = object_int(ports, "Port");
    const long long tls = object_int(ports, "TLSPort");
    if (!b->is_tls_explicit) {
        b->uses_tls = (plain > 0) == (tls > 0) ? is_https : tls > 0;
    }
    const long long port = b->uses_tls ? tls : plain;
    if (port <= 0) {
        (void)cli_error(
            "Error: this agent does not serve xDS%s. Add `ports { %s }` to its configuration%s, "
            "and restart it.",
            plain + tls == 0 ? "" : (b->uses_tls ? " with TLS" : " without TLS"),
            b->uses_tls ? "xds_tls = 8505" : "xds = 8504",
            b->uses_tls ? ", with a certificate in tls.https" : "");
        return 0;
    }
    if (is_https && !b->uses_tls && !b->is_tls_explicit) {
        (void)cli_error(
            "Warning: the client will connect without TLS, because ports.xds_tls is off at this "
            "agent.");
    }
    return port;
}

/* Returns the HTTP address that @q has used, or will use first. */
static const struct http_address *bootstrap_agent_of(struct cli_request *q)
{
    return &q->client.to->items[http_failover_current(&q->client).address];
}

static const char *bootstrap_host_of(const struct http_address *agent)
{
    return agent->host[0] == '/' ? "localhost" : agent->host;
}

/* Returns NULL after it has printed an error. The response depends on ?host, so the request is
 * repeated if another of several HTTP addresses has responded. */
static struct cli_request *bootstrap_read_ports(struct cli_call *call)
{
    const struct http_address *agent = &call->client.to->items[0];
    for (size_t attempt = 0;; attempt++) {
        struct cli_request *q = cli_get(call, "/v1/agent/xds");
        const char *host = bootstrap_host_of(agent);
        cli_param(q, "host", host);
        if (!cli_try(q)) {
            (void)cli_error("Error reading the agent's xDS ports: %s", q->error.text);
            return NULL;
        }
        agent = bootstrap_agent_of(q);
        if (strcmp(bootstrap_host_of(agent), host) == 0 || attempt == call->client.to->n) {
            return q;
        }
    }
}

/* @host can be the path of a Unix socket. */
static const char *bootstrap_server_uri(struct cli_call *call, const char *host, long long port)
{
    if (host[0] == '/') {
        return cli_sprintf(call, "unix://%s", host);
    }
    return strchr(host, ':') != NULL ? cli_sprintf(call, "[%s]:%lld", host, port)
                                     : cli_sprintf(call, "%s:%lld", host, port);
}

static void bootstrap_check_token(const struct cli_request *q)
{
    const bool has_token = credentials_has_token(q->client.credentials);
    if (has_token && object_bool(q->json, "TokenHasACLWrite")) {
        (void)cli_error(
            "Warning: the bootstrap file contains a token with acl:write, which can grant itself "
            "every permission. Use a token with only service:read and node:read.");
    }
    if (json_is_false(json_object_get(q->json, "TokenHasServiceRead"))) {
        (void)cli_error(
            "Warning: the agent will refuse the client, because %s cannot read any service. Use "
            "-token-file with a token that has service:read and node:read.",
            has_token ? "the token" : "the file has no token, and the default or anonymous token");
    }
}

static bool bootstrap_ask_agent(struct bootstrap *b)
{
    struct cli_request *q = bootstrap_read_ports(b->call);
    if (q == NULL) {
        return false;
    }
    const struct http_address *agent = bootstrap_agent_of(q);
    const long long port = bootstrap_select_port(b, q->json, agent->https);
    if (port == 0) {
        return false;
    }
    const char *listener = object_str(q->json, b->uses_tls ? "TLSAddress" : "Address");
    const char *host = is_set(listener) ? listener : bootstrap_host_of(agent);
    const char *address = bootstrap_server_uri(b->call, host, port);
    struct ip ip;
    if (listener[0] == '/' || (ip_parse(slice_str(listener), &ip) && ip_is_loopback(ip))) {
        (void)cli_error(
            "Note: the agent serves xDS at %s, which only clients on the agent's host can reach. "
            "For other clients, change addresses.%s.",
            address, b->uses_tls ? "xds_tls" : "xds");
    }
    if (agent->path[0] != '\0' && !is_set(listener)) {
        (void)cli_error(
            "Warning: the HTTP address has a path, so %s may be a gateway. If it does not forward "
            "port %lld, use -server.",
            host, port);
    }
    const char *tls_name = q->client.tls_name;
    if (b->uses_tls && is_set(tls_name) && strcmp(tls_name, host) != 0) {
        (void)cli_error(
            "Warning: gRPC has no setting like -tls-server-name. The agent's certificate must be "
            "valid for %s; otherwise use -server.",
            host);
    }
    bootstrap_check_token(q);
    b->needs_certificate = object_bool(q->json, "TLSVerifyIncoming");
    (void)json_array_append_new(b->addresses, json_string(address));
    return true;
}

/* ---- the file ---- */

/* Returns the path in @flag, or else in the environment @variable, or NULL. */
static const char *path_or_variable(const char *flag, const char *variable)
{
    return flag != NULL ? flag : http_environment(variable);
}

/* Symbolic links stay unresolved, because certificates are often rotated by changing a link. */
static void bootstrap_set_path(struct bootstrap *b,
                               json_t *object,
                               const char *key,
                               const char *path)
{
    char directory[PATH_MAX];
    if (is_set(path) && path[0] != '/') {
        if (getcwd(directory, sizeof directory) == NULL) {
            b->has_failed = true;
            (void)cli_error("Error: cannot determine the absolute path of \"%s\": %s", path,
                            strerror(errno));
            return;
        }
        path = cli_sprintf(b->call, "%s/%s", directory[1] != '\0' ? directory : "", path);
    }
    if (is_set(path) && access(path, F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR)) {
        (void)cli_error(
            "Warning: the file \"%s\" does not exist on this host. The client needs it at that "
            "path.",
            path);
    }
    bootstrap_set(b, object, key, "path of a TLS file", path);
}

/* Returns a new reference to the entry of channel_creds. */
static json_t *bootstrap_credentials(struct bootstrap *b)
{
    const struct bootstrap_values *v = b->values;
    if (!b->uses_tls) {
        return json_pack("{s:s}", "type", "insecure");
    }
    const char *ca = v->ca_file != NULL ? v->ca_file : path_or_variable(v->http.ca_file, "CACERT");
    const bool has_own = v->cert_file != NULL;
    const char *cert =
        has_own ? v->cert_file : path_or_variable(v->http.client_cert, "CLIENT_CERT");
    const char *key = has_own ? v->key_file : path_or_variable(v->http.client_key, "CLIENT_KEY");
    if (is_set(cert) != is_set(key)) {
        b->has_failed = true;
        (void)cli_error("Error: -client-cert and -client-key must be used together");
    } else if (b->needs_certificate && !is_set(cert)) {
        (void)cli_error(
            "Warning: the agent will refuse the client, because its TLS port requires a client "
            "certificate. Use -xds-client-cert and -xds-client-key.");
    }
    json_t *files = json_object();
    bootstrap_set_path(b, files, "ca_certificate_file", ca);
    bootstrap_set_path(b, files, "certificate_file", cert);
    bootstrap_set_path(b, files, "private_key_file", key);
    if (!is_set(ca) && is_set(path_or_variable(v->http.ca_path, "CAPATH"))) {
        (void)cli_error(
            "Warning: gRPC cannot use a directory of CA certificates, and will trust the system's "
            "certificates. Use -xds-ca-file.");
    }
    return json_pack("{s:s,s:o}", "type", "tls", "config", files);
}

/* Returns a new reference to the description of the client. Node's client rejects a file without
 * "id" or "locality". */
static json_t *bootstrap_node(struct bootstrap *b)
{
    const struct bootstrap_values *v = b->values;
    char host[HOST_NAME_MAX + 1] = "";
    if (gethostname(host, sizeof host - 1) != 0 || host[0] == '\0') {
        memcpy(host, "unknown", sizeof "unknown");
    }
    json_t *node = json_object();
    bootstrap_set(b, node, "id", "node ID", is_set(v->node_id) ? v->node_id : host);
    json_t *locality = cli_own(b->call, json_object());
    bootstrap_set(b, locality, "zone", "zone", v->zone);
    b->has_failed |= json_object_set(node, "locality", locality) != 0;
    struct buf *token = cli_buf(b->call);
    if (credentials_add_token(b->call->client.credentials, "", "", token)) {
        json_t *settings = cli_own(b->call, json_object());
        bootstrap_set(b, settings, "token", "token", cli_string(token));
        b->has_failed |=
            json_object_set_new(node, "metadata", json_pack("{s:O}", "rollcall", settings)) != 0;
    }
    return node;
}

/* Returns NULL after it has printed an error. */
static const char *bootstrap_encode(struct bootstrap *b)
{
    json_t *credentials = cli_own(b->call, bootstrap_credentials(b));
    json_t *servers = json_array();
    size_t i;
    json_t *address;
    json_array_foreach(b->addresses, i, address)
    {
        (void)json_array_append_new(
            servers,
            json_pack("{s:O,s:[O],s:[s,s]}", "server_uri", address, "channel_creds", credentials,
                      "server_features", "xds_v3", "ignore_resource_deletion"));
    }
    const json_t *root =
        cli_own(b->call, json_pack("{s:o,s:o}", "xds_servers", servers, "node", bootstrap_node(b)));
    if (!b->has_failed && (root == NULL || json_array_size(servers) == 0)) {
        (void)cli_error("Error: the agent's host name is not valid UTF-8; use -server");
        return NULL;
    }
    return b->has_failed ? NULL : cli_encode(b->call, root, JSON_INDENT(2));
}

static int bootstrap_write(struct cli_call *call, const char *path, const char *text)
{
    struct stat existing;
    if (lstat(path, &existing) == 0 && !S_ISREG(existing.st_mode)) {
        return cli_error("-output: \"%s\" is not a regular file, and was not replaced", path);
    }
    struct durable_file file = {.path = path,
                                .suffix = cli_sprintf(call, ".%d.tmp", (int)getpid())};
    struct errmsg e;
    if (durable_replace(&file, slice_str(cli_sprintf(call, "%s\n", text)), &e) != 0) {
        return cli_error("Error writing the bootstrap file: %s", e.text);
    }
    return 0;
}

static bool bootstrap_prepare(struct cli_call *call, struct http_flag_values *http)
{
    struct bootstrap_values *v = call->values;
    v->http = *http;
    return true;
}

static int bootstrap_run(struct cli_call *call)
{
    const struct bootstrap_values *v = call->values;
    const bool has_tls_files = is_set(v->ca_file) || is_set(v->cert_file);
    if (is_set(v->cert_file) != is_set(v->key_file)) {
        return cli_usage_error(call, "-xds-client-cert and -xds-client-key must be used together");
    }
    if (has_tls_files && !cli_flag_enabled(&v->tls)) {
        return cli_usage_error(call,
                               "-tls=false cannot be used with -xds-ca-file or -xds-client-cert");
    }
    struct bootstrap b = {.call = call,
                          .values = v,
                          .uses_tls = cli_flag_enabled(&v->tls),
                          .is_tls_explicit = has_tls_files || v->tls.n > 0,
                          .addresses = cli_own(call, json_array())};
    const bool has_servers = v->servers.n > 0 ? bootstrap_use_flags(&b) : bootstrap_ask_agent(&b);
    const char *text = has_servers ? bootstrap_encode(&b) : NULL;
    if (text == NULL) {
        return 1;
    }
    return is_set(v->output) ? bootstrap_write(call, v->output, text) : cli_println("%s", text);
}

const struct cli_command cli_xds_bootstrap = {
    .name = "xds bootstrap",
    .synopsis = "Print the bootstrap file of a gRPC client",
    .help =
        "Prints the file that lets a gRPC client resolve targets such as xds:///orders. Put its "
        "path in the client's environment variable GRPC_XDS_BOOTSTRAP, or its content in "
        "GRPC_XDS_BOOTSTRAP_CONFIG.\n\n"
        "The command asks the agent for its xDS port, and uses the host of the HTTP address. If "
        "xDS does not listen there, it uses one of the agent's xDS addresses, which can be a Unix "
        "socket. If the client reaches the agent at another address, use -server.\n\n"
        "The file contains the ACL token of this command, which needs service:read and node:read "
        "for the client's targets. The paths of TLS files are made absolute.",
    .example =
        "rollcall xds bootstrap -token-file=checkout.token -output=xds.json\n"
        "rollcall xds bootstrap -server=rollcall.example.org:8504 -zone=north",
    .flags = bootstrap_flags,
    .values_size = sizeof(struct bootstrap_values),
    .api = CLI_AGENT_API,
    .prepare = bootstrap_prepare,
    .run = bootstrap_run,
};
