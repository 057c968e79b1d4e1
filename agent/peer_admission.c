/* The rules apply to each connection, because the HTTP API may listen on fewer addresses than the
 * server port, and the cluster can enable ACLs while this server runs. */
#include "agent/peer_admission.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/net/ip.h"
#include "registry/acl/acl_mode.h"
#include "registry/core/store.h"

struct scoped_filter {
    struct peer_filter filter; /* the first member */
    const struct peer_admission *admission;
    const char *setting; /* the name of the list of networks */
    const struct access_network *networks;
    size_t n_networks; /* 0: every address is allowed */
};

struct peer_admission {
    struct peer_admission_options options;
    struct scoped_filter lan, wan;
    atomic_bool admits_all; /* the operator allows it, or the handshake requires a certificate */
    atomic_bool is_http_unrestricted, is_https_unrestricted; /* apart from ACLs */
};

static bool admission_networks_allow(const struct scoped_filter *scope, struct ip peer)
{
    const struct ip mapped = ip_map(peer);
    for (size_t i = 0; i < scope->n_networks; i++) {
        if (ip_prefix_equal(scope->networks[i].address, mapped.bytes, scope->networks[i].bits)) {
            return true;
        }
    }
    return scope->n_networks == 0;
}

static bool admission_listens_at(const struct addresses *listeners, struct ip local)
{
    for (size_t i = 0; i < listeners->n; i++) {
        struct ip ip;
        if (ip_parse(slice_str(listeners->text[i]), &ip) &&
            (ip_is_unspecified(ip) || ip_equal(ip_unmap(ip), local))) {
            return true;
        }
    }
    return false;
}

/* Returns true also if the store cannot be read. Only a new member gets here, so the reader is not
 * kept. */
static bool admission_has_acls(const struct peer_admission_options *options)
{
    struct reg_reader *reader;
    if (options->acl == NULL) {
        return false;
    }
    if (reg_reader_open(options->store, NULL, NULL, &reader) != 0) {
        return true;
    }
    reg_read_begin(reader);
    const bool has_acls = acl_mode(reader, options->acl).on;
    reg_read_end(reader);
    reg_reader_close(reader);
    return has_acls;
}

/* Returns true if any client that reaches the address @local can use the whole HTTP API. */
static bool admission_http_is_open(const struct peer_admission *admission, struct ip local)
{
    const struct peer_admission_options *options = &admission->options;
    const bool by_http =
        atomic_load(&admission->is_http_unrestricted) && admission_listens_at(options->http, local);
    const bool by_https = atomic_load(&admission->is_https_unrestricted) &&
                          admission_listens_at(options->https, local);
    return (by_http || by_https) && !admission_has_acls(options);
}

static int admission_check(const struct peer_filter *self, int fd, bool is_known, struct errmsg *e)
{
    const struct scoped_filter *scope = (const struct scoped_filter *)self;
    struct sockaddr_storage peer_address = {0};
    struct sockaddr_storage local_address = {0};
    socklen_t peer_size = sizeof peer_address;
    socklen_t local_size = sizeof local_address;
    char text[IP_TEXT_SIZE];
    if (getpeername(fd, (struct sockaddr *)&peer_address, &peer_size) != 0 ||
        getsockname(fd, (struct sockaddr *)&local_address, &local_size) != 0) {
        return err_set(e, E_DENIED, "the connection has closed");
    }
    const struct ip peer = ip_unmap(sockaddr_ip(&peer_address));
    const struct ip local = ip_unmap(sockaddr_ip(&local_address));
    if (!admission_networks_allow(scope, peer)) {
        return err_set(e, E_DENIED,
                       "the address %s is outside %s; add its network to that setting on all "
                       "servers",
                       ip_format(peer, text), scope->setting);
    }
    if (is_known || ip_is_loopback(peer) || ip_equal(peer, local) ||
        atomic_load(&scope->admission->admits_all) ||
        admission_http_is_open(scope->admission, local)) {
        return 0;
    }
    return err_set(e, E_DENIED,
                   "new host %s needs a key: give all nodes one encrypt key (see \"Add a key to a "
                   "running cluster\" in the manual), or set allow_unauthenticated_peers = true on "
                   "all servers",
                   ip_format(peer, text));
}

static void admission_configure(struct peer_admission *admission, const struct config *c)
{
    const bool is_unrestricted = c->http_access.n_writers == 0 && c->http_access.n_blocked == 0;
    atomic_store(&admission->admits_all, c->allow_unauthenticated_peers || c->rpc.verify_incoming);
    atomic_store(&admission->is_http_unrestricted, is_unrestricted);
    atomic_store(&admission->is_https_unrestricted, is_unrestricted && !c->https.verify_incoming);
}

struct peer_admission *peer_admission_new(const struct peer_admission_options *options)
{
    const struct config *c = options->config;
    struct peer_admission *admission = calloc(1, sizeof *admission);
    if (admission == NULL) {
        return NULL;
    }
    admission->options = *options;
    admission->lan = (struct scoped_filter){.filter.check = admission_check,
                                            .admission = admission,
                                            .setting = "serf_lan_allowed_cidrs",
                                            .networks = c->lan_networks,
                                            .n_networks = c->lan_allowed_cidrs.n};
    admission->wan = (struct scoped_filter){.filter.check = admission_check,
                                            .admission = admission,
                                            .setting = "serf_wan_allowed_cidrs",
                                            .networks = c->wan_networks,
                                            .n_networks = c->wan_allowed_cidrs.n};
    admission_configure(admission, c);
    return admission;
}

void peer_admission_free(struct peer_admission *admission)
{
    free(admission);
}

void peer_admission_reload(struct peer_admission *admission, const struct config *fresh)
{
    admission_configure(admission, fresh);
}

const struct peer_filter *peer_admission_lan(const struct peer_admission *admission)
{
    return &admission->lan.filter;
}

const struct peer_filter *peer_admission_wan(const struct peer_admission *admission)
{
    return &admission->wan.filter;
}
