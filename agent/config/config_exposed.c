/* An address counts as local when it is one of the loopback: all others may be reached by somebody.
 */
#include "agent/config/config_exposed.h"

#include <string.h>
#include <strings.h>
#include <sys/stat.h>

/* Are all addresses in @text such that only this machine reaches them? Templates are not. */
static bool is_local(const char *text)
{
    while (*text != '\0') {
        size_t n = strcspn(text, " ");
        bool local = n == 0 || strncmp(text, "127.", 4) == 0 || strncmp(text, "unix://", 7) == 0 ||
                     (n == 3 && memcmp(text, "::1", 3) == 0) ||
                     (n == 9 && strncasecmp(text, "localhost", 9) == 0);
        if (!local) {
            return false;
        }
        text += n + (text[n] != '\0' ? 1 : 0);
    }
    return true;
}

/* Returns true if other machines can reach @port. An empty @addresses means client_addr. */
static bool exposed_is_reachable(const struct config *c, int64_t port, const char *addresses)
{
    return port > 0 && !is_local(slice_str(addresses).len > 0 ? addresses : c->client_addr);
}

static bool exposed_has_server_key(const struct config *c)
{
    return c->encrypt_servers != NULL && c->encrypt_servers[0] != '\0';
}

static bool exposed_requires_key(const struct config *c)
{
    return c->encrypt != NULL && c->encrypt[0] != '\0' && c->encrypt_verify_incoming;
}

static bool exposed_acls_deny(const struct config *c)
{
    return c->acl_enabled == CONFIG_ON && c->acl_default_policy != NULL &&
           strcmp(c->acl_default_policy, "deny") == 0;
}

const char *config_exposed_refusal_of_agents(const struct config *c)
{
    if (c->accept_client_agents == CONFIG_OFF) {
        return "this server has accept_client_agents = false";
    }
    /* Here only the name in a certificate keeps other holders of certificates off the port. */
    const bool name_is_only_guard = c->rpc.verify_incoming && c->rpc.peer_name != NULL &&
                                    !exposed_requires_key(c) && !exposed_acls_deny(c);
    if (c->accept_client_agents == CONFIG_UNSET && name_is_only_guard && !c->auto_encrypt_allow) {
        return "any certificate of the CA would give access to the HTTP API: on the servers, set "
               "encrypt, acl.default_policy = \"deny\" or accept_client_agents = true";
    }
    return NULL;
}

const char *config_exposed_to_agents(const struct config *c)
{
    if (exposed_has_server_key(c)) {
        return NULL;
    }
    if (!c->rpc.verify_incoming || c->rpc.peer_name == NULL) {
        return "Not secure: every host with an agent could become a server. Set encrypt_servers, "
               "or tls.internal_rpc.verify_incoming and verify_server_hostname, on all servers";
    }
    if (c->encrypt != NULL && c->encrypt[0] != '\0' &&
        (c->auto_encrypt_allow || (c->acl_enabled == CONFIG_ON && c->acl_readable))) {
        return "Not secure: every host with an agent has encrypt, from which the CA of "
               "auto_encrypt and the key for token secrets in snapshots are derived. Set "
               "encrypt_servers on all servers";
    }
    return NULL;
}

/* What is open to who reaches the servers' port, or NULL. */
static const char *between_servers(const struct config *c, bool is_http_restricted)
{
    const bool secret = exposed_requires_key(c) || exposed_has_server_key(c);
    if (c->rpc.verify_incoming) {
        return secret || c->rpc.peer_name != NULL
                   ? NULL
                   : "any certificate signed by the CA can be used to join as a server: set "
                     "tls.internal_rpc.verify_server_hostname";
    }
    if (c->allow_unauthenticated_peers && !exposed_requires_key(c)) {
        return "any host that can reach the server port can join and use the HTTP API: set encrypt "
               "instead of allow_unauthenticated_peers";
    }
    if (!secret && is_http_restricted) {
        return "the server port has no key, so a client that can read the servers' node IDs may be "
               "able to join as a server: set encrypt";
    }
    return c->rpc.verify_outgoing ? "servers can still connect without a certificate: set "
                                    "tls.internal_rpc.verify_incoming"
                                  : NULL;
}

static bool is_readable(const char *file)
{
    struct stat st;
    return file != NULL && file[0] != '\0' && stat(file, &st) == 0 && (st.st_mode & S_IROTH) != 0;
}

unsigned config_exposed(const struct config *c, const char *out[EXPOSED_MAX])
{
    unsigned n = 0;
    bool open = exposed_is_reachable(c, c->port_http, c->addresses_http);
    bool reached = open || (exposed_is_reachable(c, c->port_https, c->addresses_https) &&
                            !c->https.verify_incoming);
    const bool acls = c->acl_enabled == CONFIG_ON;
    const bool denies = c->acl_default_policy != NULL && strcmp(c->acl_default_policy, "deny") == 0;
    if (reached && !acls) {
        out[n++] = c->acl_enabled == CONFIG_OFF
                       ? "any client of the HTTP API can read and change all data: ACLs are "
                         "disabled (acl.enabled)"
                       : "any client of the HTTP API can read and change all data: ACLs are "
                         "disabled unless the cluster has enabled them (acl.enabled)";
    } else if (reached && !denies) {
        out[n++] =
            "the HTTP API allows every request that no rule denies: acl.default_policy is not "
            "\"deny\"";
    }
    if (open) {
        out[n++] =
            "the HTTP API is reachable from other machines without TLS, so tokens and values can "
            "be intercepted: set ports.https, and set ports.http to -1 or addresses.http to "
            "127.0.0.1";
    }
    if (exposed_is_reachable(c, c->port_xds, c->addresses_xds)) {
        out[n++] =
            "xDS is reachable from other machines without TLS, so tokens and instance addresses "
            "can be intercepted: set ports.xds_tls, and set ports.xds to -1 or addresses.xds to "
            "127.0.0.1";
    }
    if (c->checks.scripts_remote && (c->port_http > 0 || c->port_https > 0) && !(acls && denies)) {
        out[n++] =
            "any client of the HTTP API can run programs on this server: use enable_script_checks "
            "only with acl.default_policy \"deny\", or use enable_local_script_checks for checks "
            "in files";
    }
    const bool listens = c->server && c->port_server > 0 && !is_local(c->bind_addr);
    const bool is_restricted = acls || c->http_access.n_writers > 0 || c->http_access.n_blocked > 0;
    const char *between = listens ? between_servers(c, reached && is_restricted) : NULL;
    if (between == NULL && listens && c->auto_encrypt_allow) { /* client agents are expected */
        between = config_exposed_to_agents(c);
    }
    if (between != NULL) {
        out[n++] = between;
    }
    if (exposed_is_reachable(c, c->port_dns, c->addresses_dns) && c->dns.recursors.n > 0 &&
        c->dns.response_rate == 0) {
        out[n++] =
            "DNS is an open resolver and can be used for amplification attacks: set "
            "dns_config.response_rate_limit";
    }
    if (is_readable(c->https.key_file) || is_readable(c->rpc.key_file)) {
        out[n++] =
            "a TLS private key (key_file) is readable by all users of this machine: run chmod o-r "
            "on it";
    }
    if (c->secret_warning != NULL) {
        out[n++] = c->secret_warning;
    }
    return n;
}
