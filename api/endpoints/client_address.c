/* The rules depend only on the definition, never on a DNS lookup. Every server thus stores the same
 * target for the same request, and a DNS outage cannot redirect the check of a third host. */
#include "api/endpoints/client_address.h"

#include <ctype.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>

#include "api/endpoints/ownership.h"
#include "base/net/host.h"
#include "base/net/ip.h"
#include "registry/catalog/owned.h"
#include "registry/wan_address.h"

/* ---- addresses ---- */

enum address_class {
    ADDRESS_IS_NAME,
    ADDRESS_IS_LOOPBACK,
    ADDRESS_IS_UNSPECIFIED,
    ADDRESS_IS_LINK_LOCAL, /* IPv6, which needs the name of an interface */
    ADDRESS_IS_ROUTABLE
};

static enum address_class classify_address(struct slice host)
{
    struct ip ip;
    if (host.len == 0) {
        return ADDRESS_IS_UNSPECIFIED;
    }
    if (host.len >= IP_TEXT_SIZE || !ip_parse(slice_before_nul(host), &ip)) {
        return ADDRESS_IS_NAME;
    }
    ip = ip_unmap(ip);
    if (ip_is_loopback(ip)) {
        return ADDRESS_IS_LOOPBACK;
    }
    if (ip_is_unspecified(ip)) {
        return ADDRESS_IS_UNSPECIFIED;
    }
    return ip_is_link_local(ip) ? ADDRESS_IS_LINK_LOCAL : ADDRESS_IS_ROUTABLE;
}

static bool client_address_is_enabled(const struct api_req *r)
{
    return r->server->settings.use_client_address && r->server->cluster_owned;
}

/* Returns the name of a header that shows a proxy which has not passed on the client's address, or
 * NULL. */
static const char *opaque_proxy_header(const struct api_req *r)
{
    return api_caller(r, CALLER_CLAIMED).source == CALLER_FORWARDED ? NULL : api_proxy_header(r);
}

/* Servers on loopback addresses treat most other loopback addresses as other hosts. */
static bool is_other_host(const struct api_req *r, struct slice address)
{
    struct ip ip;
    return ownership_is_remote_client(r, address) && ip_parse(address, &ip) &&
           (ip_is_loopback(ip) ? ip.len == IPV4_LEN
                               : ip_is_unspecified(ip) || !ip_is_own(ip, false));
}

bool client_address_is_remote(struct api_req *r)
{
    unsigned char peer[ACCESS_ADDRESS];
    char text[ACCESS_TEXT] = "";
    if (api_peer(r, peer)) {
        access_text(peer, text);
    }
    return client_address_is_enabled(r) &&
           (opaque_proxy_header(r) != NULL || is_other_host(r, api_client(r)) ||
            is_other_host(r, slice_str(text)));
}

bool client_address_refuse_node(struct api_req *r, const char *subject, const char *remedy)
{
    if (!client_address_is_remote(r)) {
        return false;
    }
    api_reply_error(r, 400,
                    "%s would apply to the server \"%.*s\", but the request comes from another "
                    "host. %s, or send the request to an agent on the intended host",
                    subject, SLICE_ARGS(handler_node(r)), remedy);
    return true;
}

bool client_address_fill(struct api_req *r, struct reg_service *s, struct advice *a)
{
    if (s->address.len > 0 || !client_address_is_remote(r)) {
        return true;
    }
    if (s->socket_path.len > 0) {
        return !client_address_refuse_node(r, "A SocketPath", "Set Address and Port instead");
    }
    const char *header = opaque_proxy_header(r);
    if (header != NULL) {
        api_reply_error(r, 400,
                        "The service has no Address, and the client's address is unknown: the "
                        "header %s shows a proxy, but X-Forwarded-For does not start with an IP "
                        "address. Set Address, or configure the proxy to send X-Forwarded-For",
                        header);
        return false;
    }
    const struct slice client = api_client(r);
    const enum address_class kind = classify_address(client);
    if (kind == ADDRESS_IS_LOOPBACK ? !is_other_host(r, client) : kind != ADDRESS_IS_ROUTABLE) {
        api_reply_error(r, 400,
                        "The service has no Address, and other hosts cannot connect to the "
                        "client's address %.*s. Set Address",
                        SLICE_ARGS(client));
        return false;
    }
    s->address = client;
    advise_client_address(a, client, api_header(r, "X-Forwarded-For").len > 0);
    return true;
}

/* ---- lookups ---- */

/* An IP address in a definition is also stored as a tagged address. The client's address is not. */
static bool has_client_address(const struct reg_service *s)
{
    struct slice value;
    const int family = define_address_family(s->address);
    return family != 0 && !reg_map_get(s->tagged, family == 4 ? "lan_ipv4" : "lan_ipv6", &value);
}

bool client_address_replaces_node(const struct api_req *r, const struct reg_service *s)
{
    const struct api_settings *settings = &r->server->settings;
    if (s->origin == REG_ORIGIN_CLUSTER) {
        return settings->replaces_all_nodes ||
               (settings->use_client_address && has_client_address(s));
    }
    struct slice source; /* the node of a Kubernetes sync has the address 127.0.0.1 */
    return settings->replaces_all_nodes &&
           (r->server->client != NULL || r->server->cluster_owned) && s->address.len > 0 &&
           reg_map_get(s->meta, "external-source", &source) && slice_is(source, "kubernetes");
}

/* Adds @address under the first of @names, and an IP address also under that of its family. */
static void add_tagged_address(struct reg_list_builder *map,
                               const char *const names[3],
                               struct slice address)
{
    reg_list_add(map, slice_str(names[0]));
    reg_list_add(map, address);
    if (classify_address(address) != ADDRESS_IS_NAME) {
        reg_list_add(map, slice_str(names[define_address_family(address) == 6 ? 2 : 1]));
        reg_list_add(map, address);
    }
}

void client_address_show_on_node(const struct api_req *r,
                                 const struct reg_service *s,
                                 struct reg_node *node,
                                 struct buf *storage)
{
    static const char *const lan_names[] = {"lan", "lan_ipv4", "lan_ipv6"};
    static const char *const wan_names[] = {"wan", "wan_ipv4", "wan_ipv6"};
    if (!client_address_replaces_node(r, s)) {
        return;
    }
    struct reg_service translated = *s;
    struct reg_list_builder map;
    wan_address_of_instance(&translated);
    buf_reset(storage);
    reg_list_begin(&map, storage);
    add_tagged_address(&map, lan_names, host_of(s->address));
    add_tagged_address(&map, wan_names, host_of(translated.address));
    const struct reg_list tagged = reg_list_end(&map);
    node->address = host_of(s->address);
    node->tagged = buf_ok(storage) ? tagged : (struct reg_list){.raw.len = 0};
}

/* ---- local targets ---- */

/* Returns true if @text is @word, or ends with a punctuation mark and @word. Ignores case. */
static bool ends_with_word(struct slice text, struct slice word)
{
    if (text.len < word.len) {
        return false;
    }
    const size_t start = text.len - word.len;
    return slice_ieq(slice_from(text, start), word) &&
           (start == 0 || ispunct((unsigned char)text.p[start - 1]));
}

/* Returns true if @host refers to whichever machine runs the check. */
static bool means_this_machine(struct slice host)
{
    const enum address_class kind = classify_address(host);
    if (kind != ADDRESS_IS_NAME) {
        return kind == ADDRESS_IS_LOOPBACK || kind == ADDRESS_IS_UNSPECIFIED;
    }
    host.len -= host.p[host.len - 1] == '.';
    return slice_ieq(host, SLICE_LIT("localhost")) || slice_ieq(host, SLICE_LIT("ip6-localhost")) ||
           slice_ieq(host, SLICE_LIT("localhost.localdomain"));
}

static bool is_short_name(struct slice host)
{
    return host.len > 0 && memchr(host.p, '.', host.len) == NULL &&
           memchr(host.p, ':', host.len) == NULL;
}

/* Removes a dash and @min to @max characters from the end of *@name, if Kubernetes could have
 * generated them. Its alphabet has no vowels, so that it never forms a word. */
static bool cut_generated_suffix(struct slice *name, size_t min, size_t max)
{
    static const char alphabet[] = "bcdfghjklmnpqrstvwxz2456789";
    size_t start = name->len;
    while (start > 0 && memchr(alphabet, name->p[start - 1], sizeof alphabet - 1) != NULL) {
        start--;
    }
    const size_t length = name->len - start;
    name->len = start > 0 ? start - 1 : 0;
    return length >= min && length <= max && start > 1 && name->p[start - 1] == '-';
}

/* Cluster DNS does not resolve the name of a Deployment's pod, so only that pod can use it. */
static bool is_deployment_pod(struct slice host)
{
    return cut_generated_suffix(&host, 5, 5) && cut_generated_suffix(&host, 6, 10);
}

/* A name such as "db" is more likely a dependency, even if the ID is "orders-db". */
static bool is_plain_word(struct slice host)
{
    size_t letters = 0;
    while (letters < host.len && isalpha((unsigned char)host.p[letters])) {
        letters++;
    }
    return letters == host.len;
}

/* Returns true if the ID of @s ends with @host, or with @host and the port. An ID that equals the
 * service's name is not specific to a host. */
static bool id_names_host(const struct reg_service *s, struct slice host)
{
    char text[16];
    (void)snprintf(text, sizeof text, "%d", (int)s->port);
    const struct slice port = slice_str(text);
    const struct slice id = shared_id_plain(s->id, s->address);
    if (slice_ieq(id, s->name) || is_plain_word(host)) {
        return false;
    }
    return ends_with_word(id, host) ||
           (id.len > port.len && ends_with_word(id, port) &&
            ends_with_word(slice_of(id.p, id.len - port.len - 1), host));
}

/* Returns the host that all @count checks name, if one of them uses the port of @s. Otherwise
 * returns an empty slice. Such checks can only be meant to probe the service itself. */
static struct slice sole_check_host(const struct reg_service *s,
                                    const struct reg_check *checks,
                                    unsigned count)
{
    const struct slice none = {NULL, 0};
    struct define_target first = {.host = none};
    bool has_service_port = false;
    for (unsigned i = 0; i < count; i++) {
        struct define_target target;
        if (!define_check_target(&checks[i], &target) ||
            (i > 0 && !slice_ieq(target.host, first.host))) {
            return none;
        }
        first = i == 0 ? target : first;
        has_service_port = has_service_port || target.port == s->port;
    }
    return has_service_port ? first.host : none;
}

/* Replaces the host of the target of @check with the address of @s, if that host is local. */
static void rewrite_local_target(struct api_req *r,
                                 const struct reg_service *s,
                                 struct reg_check *check,
                                 struct slice sole_host,
                                 struct advice *a)
{
    struct define_target target;
    if (!define_check_target(check, &target) || reg_same_ip(target.host, s->address)) {
        return;
    }
    /* A client that sets its Address may mean the name, as for a virtual host. */
    const bool is_own_name = client_address_replaces_node(r, s) && is_short_name(target.host) &&
                             (slice_ieq(target.host, sole_host) || is_deployment_pod(target.host) ||
                              id_names_host(s, target.host));
    if (!is_own_name && !means_this_machine(target.host)) {
        return;
    }
    const struct slice host = host_of(s->address);
    const bool is_ipv6 = define_address_family(host) == 6;
    struct buf *text = api_buf(r);
    buf_add_slice(text, target.before_host);
    buf_printf(text, is_ipv6 ? "[%.*s]" : "%.*s", SLICE_ARGS(host));
    buf_add_slice(text, target.after_host);
    if (!buf_ok(text)) {
        return; /* the warning about a local target applies */
    }
    check->probe.target = buf_slice(text);
    if (target.tls && check->probe.tls_server_name.len == 0) {
        /* The certificate was issued for the original host. */
        check->probe.tls_server_name = target.host.len > 0 ? target.host : SLICE_LIT("localhost");
    }
    advise_rewritten_target(a, check, target.host, host);
}

static bool is_at_remote_client(struct api_req *r, const struct reg_service *s)
{
    return ownership_is_at_client(r, s) && client_address_is_remote(r);
}

void client_address_rewrite_checks(struct api_req *r,
                                   const struct reg_service *s,
                                   struct reg_check *checks,
                                   unsigned count,
                                   struct advice *a)
{
    if (!is_at_remote_client(r, s)) {
        return;
    }
    const struct slice sole_host = sole_check_host(s, checks, count);
    for (unsigned i = 0; i < count; i++) {
        rewrite_local_target(r, s, &checks[i], sole_host, a);
    }
}

void client_address_rewrite_added_check(struct api_req *r,
                                        const struct reg_service *s,
                                        struct reg_check *check,
                                        struct advice *a)
{
    struct reg_iter it;
    struct reg_check stored;
    bool has_other_check = false;
    if (!is_at_remote_client(r, s)) {
        return;
    }
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (!has_other_check && reg_checks_next(&it, &stored)) {
        has_other_check =
            stored.probe.kind != REG_PROBE_NONE && !slice_eq(stored.check_id, check->check_id);
    }
    reg_iter_end(&it);
    rewrite_local_target(r, s, check, sole_check_host(s, check, has_other_check ? 0 : 1), a);
}
