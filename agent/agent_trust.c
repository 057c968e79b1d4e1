/* Connects the configuration, the keys and the ACLs to the signer of a server or the holder of a
 * client agent. */
#include "agent/agent_trust.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "agent/authority.h"
#include "agent/config/config_exposed.h"
#include "agent/peer_admission.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "cluster/certificates/holder.h"
#include "registry/acl/acl_book.h"
#include "registry/core/store.h"

struct agent_trust {
    struct agent_trust_options options;
    struct cluster_trust cluster;
    /* Of a server: */
    struct peer_admission *admission;
    struct tls_identity *listener;
    bool listener_refuses_files; /* it keeps earlier ones */
    struct cluster_trust wan;
    struct server_key server_key;
    char marker[PATH_MAX];
    /* Of a client agent: */
    struct buf dns_names;
    struct buf addresses;
};

/* ---- a server ---- */

/* The listener presents the server's certificate, and accepts certificates with any name. */
static struct tls_settings trust_listener_settings(const struct config *c)
{
    struct tls_settings settings = c->rpc;
    settings.alike = true; /* a certificate that the other servers reject is not loaded */
    settings.request_incoming = true;
    return settings;
}

/* The name in a certificate is verified after the server has named its datacenter. The listener
 * alone decides whether changed files are loaded, so that all identities use the same ones. */
static struct tls_settings trust_wan_settings(const struct config *c)
{
    struct tls_settings settings = trust_listener_settings(c);
    settings.peer_is_server = settings.peer_name != NULL;
    settings.peer_name = NULL;
    settings.alike = false;
    return settings;
}

/* The domain is that of the running configuration, because only a restart changes it. */
static void trust_set_wan_name_check(struct agent_trust *trust, const struct config *c)
{
    trust->wan.server_domain = c->rpc.peer_name != NULL ? trust->options.config->domain : NULL;
}

static unsigned trust_issuers(void *arg, struct certificate_issuer out[CERTIFICATE_ISSUERS_MAX])
{
    const struct agent_trust *trust = arg;
    return authority_issuers(trust->options.server_keys, out);
}

static unsigned trust_issuers_version(void *arg)
{
    const struct agent_trust *trust = arg;
    return server_keys_version(trust->options.server_keys);
}

static bool trust_book_allows(struct acl_book *book, struct slice token, struct slice node)
{
    struct acl_who *who = NULL;
    /* An empty secret would select this server's default token. */
    const struct slice secret = token.len > 0 ? token : SLICE_LIT("anonymous");
    if (!acl_book_mode(book).on || acl_book_find(book, secret, clock_wall_ns(), &who) != 0) {
        return false;
    }
    /* The token replaces a certificate here, so a default policy of "allow" is not enough. */
    const bool allowed = !who->anonymous && acl_check(who->acl, ACL_NODE, node, ACL_WRITE);
    acl_who_unref(who);
    return allowed;
}

/* Runs on the listener's thread. Requests are rare, so the reader is not kept. */
static bool trust_may_write_node(void *arg, struct slice token, struct slice node)
{
    const struct agent_trust *trust = arg;
    struct reg_reader *reader;
    if (trust->options.acl == NULL ||
        reg_reader_open(trust->options.store, NULL, NULL, &reader) != 0) {
        return false;
    }
    struct acl_book *book = acl_book_new(reader, trust->options.acl);
    const bool allowed = book != NULL && trust_book_allows(book, token, node);
    acl_book_free(book);
    reg_reader_close(reader);
    return allowed;
}

static int trust_open_signer(struct agent_trust *trust, struct errmsg *e)
{
    const struct certificate_signer_options options = {
        .datacenter = trust->options.config->datacenter,
        .domain = trust->options.config->domain,
        .issuers = trust_issuers,
        .issuers_version = trust_issuers_version,
        .may_write_node = trust_may_write_node,
        .arg = trust,
    };
    trust->cluster.signer = certificate_signer_new(&options);
    return trust->cluster.signer != NULL ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

/* Returns true if this server belonged to a cluster before this start. */
static bool trust_was_member(const char *data_dir)
{
    char path[PATH_MAX + 16];
    (void)snprintf(path, sizeof path, "%s/raft/cluster", data_dir); /* it fits */
    return access(path, F_OK) == 0;
}

static int trust_open_server_key(struct agent_trust *trust, struct errmsg *e)
{
    const char *list = trust->options.config->encrypt_servers;
    const char *data_dir = trust->options.data_dir;
    struct server_key *key = &trust->server_key;
    if (data_dir != NULL) {
        (void)snprintf(trust->marker, sizeof trust->marker, "%s/raft/encrypt-servers", data_dir);
        key->marker = trust->marker;
    }
    if (list == NULL || list[0] == '\0') {
        if (key->marker != NULL && unlink(key->marker) == 0) {
            log_warn("agent",
                     "encrypt_servers was removed, so servers that have it reject this server");
        }
        return 0;
    }
    const int rc = server_keys_add_exclusive(trust->options.server_keys, list, e);
    if (rc != 0) {
        err_prefix(e, "encrypt_servers");
        return rc;
    }
    key->ring = trust->options.server_keys->exclusive;
    if (data_dir == NULL || access(key->marker, F_OK) == 0) {
        atomic_store(&key->required, true);
        return 0;
    }
    return trust_was_member(data_dir) ? 0 : server_key_require(key, e);
}

/* Other datacenters need the credentials of a server, which client agents may lack. */
static int trust_open_wan(struct agent_trust *trust, struct errmsg *e)
{
    const struct config *c = trust->options.config;
    const struct tls_settings settings = trust_wan_settings(c);
    if (c->port_serf_wan < 0) {
        return 0;
    }
    trust->wan.keys = trust->server_key.ring != NULL ? trust->server_key.ring : trust->options.keys;
    trust->wan.filter = peer_admission_wan(trust->admission);
    trust_set_wan_name_check(trust, c);
    trust->cluster.wan = &trust->wan;
    return tls_identity_new(&trust->wan.tls, &settings, e);
}

static int trust_open_server(struct agent_trust *trust, struct errmsg *e)
{
    const struct agent_trust_options *options = &trust->options;
    const struct tls_settings settings = trust_listener_settings(options->config);
    trust->admission = peer_admission_new(&(struct peer_admission_options){
        .config = options->config,
        .http = options->http,
        .https = options->https,
        .store = options->store,
        .acl = options->acl,
    });
    if (trust->admission == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    trust->cluster.filter = peer_admission_lan(trust->admission);
    int rc = tls_identity_new(&trust->listener, &settings, e);
    if (rc != 0) {
        err_prefix(e, "tls.internal_rpc");
        return rc;
    }
    trust->cluster.tls = trust->listener;
    rc = trust_open_server_key(trust, e);
    if (rc == 0) {
        rc = trust_open_wan(trust, e);
    }
    if (rc != 0 || !trust->options.config->auto_encrypt_allow) {
        return rc;
    }
    return trust_open_signer(trust, e);
}

/* ---- a client agent ---- */

static void trust_append_token(void *arg, struct buf *out)
{
    const struct agent_trust *trust = arg;
    char room[ACL_SECRET_MAX + 1];
    if (trust->options.acl == NULL) {
        return;
    }
    const struct slice token = acl_own_get(trust->options.acl, ACL_OWN_AGENT, room);
    buf_add_slice(out,
                  token.len > 0 ? token : acl_own_get(trust->options.acl, ACL_OWN_DEFAULT, room));
    explicit_bzero(room, sizeof room);
}

static void trust_on_certificate(void *arg)
{
    const struct agent_trust *trust = arg;
    identities_reread(trust->options.identities);
}

static struct slice trust_join_names(struct buf *out, const struct config_list *names)
{
    for (size_t i = 0; i < names->n; i++) {
        buf_printf(out, "%s%s", i > 0 ? "," : "", names->items[i]);
    }
    return buf_slice(out);
}

static int trust_open_client(struct agent_trust *trust, struct errmsg *e)
{
    const struct config *c = trust->options.config;
    trust->cluster.tls = trust->options.identities->rpc;
    if (!c->rpc.automatic) {
        return 0;
    }
    const struct certificate_holder_options options = {
        .cert_file = c->rpc.cert_file,
        .key_file = c->rpc.key_file,
        .node = c->node_name,
        .dns_names = trust_join_names(&trust->dns_names, &c->auto_encrypt_dns_san),
        .addresses = trust_join_names(&trust->addresses, &c->auto_encrypt_ip_san),
        .token = trust_append_token,
        .changed = trust_on_certificate,
        .arg = trust,
    };
    if (!buf_ok(&trust->dns_names) || !buf_ok(&trust->addresses)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const int rc = certificate_holder_new(&trust->cluster.holder, &options, e);
    if (rc != 0) {
        err_prefix(e, "auto_encrypt.tls");
        return rc;
    }
    identities_reread(trust->options.identities); /* the key may have been replaced */
    return 0;
}

/* ---- both roles ---- */

int agent_trust_open(struct agent_trust **out,
                     const struct agent_trust_options *options,
                     struct errmsg *e)
{
    struct agent_trust *trust = calloc(1, sizeof *trust);
    if (trust == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    trust->options = *options;
    trust->cluster.keys = options->keys;
    const int rc =
        options->config->server ? trust_open_server(trust, e) : trust_open_client(trust, e);
    if (rc != 0) {
        agent_trust_close(trust);
        return rc;
    }
    *out = trust;
    return 0;
}

void agent_trust_close(struct agent_trust *trust)
{
    if (trust == NULL) {
        return;
    }
    certificate_signer_free(trust->cluster.signer);
    certificate_holder_free(trust->cluster.holder);
    peer_admission_free(trust->admission);
    tls_identity_free(trust->listener);
    tls_identity_free(trust->wan.tls);
    buf_fini(&trust->dns_names);
    buf_fini(&trust->addresses);
    free(trust);
}

const struct cluster_trust *agent_trust_get(const struct agent_trust *trust)
{
    return &trust->cluster;
}

struct trust agent_trust_for_raft(struct agent_trust *trust)
{
    return (struct trust){
        .tls = trust->options.identities->rpc,
        .keys = trust->options.keys,
        .server_key = trust->server_key.ring != NULL ? &trust->server_key : NULL,
        .filter = trust->cluster.filter,
    };
}

const char *agent_trust_insecure(const struct agent_trust *trust)
{
    return config_exposed_to_agents(trust->options.config);
}

int agent_trust_reload(struct agent_trust *trust, const struct config *fresh, struct errmsg *e)
{
    const struct tls_settings settings = trust_listener_settings(fresh);
    const struct tls_settings wan_settings = trust_wan_settings(fresh);
    int rc = trust->listener != NULL ? tls_identity_set(trust->listener, &settings, e) : 0;
    if (rc == 0 && trust->wan.tls != NULL) {
        rc = tls_identity_set(trust->wan.tls, &wan_settings, e);
    }
    if (rc == 0) {
        trust->listener_refuses_files = false;
        trust_set_wan_name_check(trust, fresh);
    }
    if (rc == 0 && trust->admission != NULL) {
        peer_admission_reload(trust->admission, fresh);
    }
    return rc;
}

void agent_trust_refresh(struct agent_trust *trust)
{
    bool changed;
    struct errmsg e;
    if (trust->listener != NULL) {
        /* identities_refresh() reads the same files, and logs the outcome. */
        const int rc = tls_identity_refresh(trust->listener, &changed, &e);
        trust->listener_refuses_files = changed ? rc != 0 : trust->listener_refuses_files;
    }
    /* The WAN identity would load any certificate. It retries after a failure to read the files. */
    if (trust->wan.tls != NULL && !trust->listener_refuses_files) {
        (void)tls_identity_refresh(trust->wan.tls, &changed, &e);
    }
}
