/* The kernel's routing table gives the addresses. No function here sends a packet. */
#include "client/registration/placement.h"

#include <jansson.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"

/* The first needs agent:read. The route to the leader normally starts at the node's address. */
static const char *const node_queries[] = {"/v1/agent/self", "/v1/status/leader"};
enum { N_NODE_QUERIES = sizeof node_queries / sizeof node_queries[0] };

/* ---- addresses ---- */

/* Returns an empty address if @text is no IP address. */
static struct ip placement_ip(const char *text)
{
    struct ip ip;
    return text != NULL && ip_parse(slice_str(text), &ip) ? ip : (struct ip){.len = 0};
}

/* Writes the address from which this host would reach @to. It is empty if there is no route, or if
 * it is a loopback address, which other hosts could not use. */
static void placement_source(const struct server *to, char out[IP_TEXT_SIZE])
{
    struct sockaddr_storage source = {.ss_family = AF_UNSPEC};
    socklen_t size = sizeof source;
    out[0] = '\0';
    const int family = to->address.any.sa_family;
    const int fd = family == AF_UNIX ? -1 : socket(family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return;
    }
    if (connect(fd, &to->address.any, to->address_len) == 0 &&
        getsockname(fd, (struct sockaddr *)&source, &size) == 0 &&
        !ip_is_loopback(sockaddr_ip(&source))) {
        (void)ip_format(sockaddr_ip(&source), out); /* it returns its argument */
    }
    (void)close(fd); /* nothing was sent */
}

static void placement_route_to(struct ip ip, char out[IP_TEXT_SIZE])
{
    struct server target = {.id = 0};
    sockaddr_set(&target.address, ip, 1); /* nothing is sent to this port */
    target.address_len = sockaddr_size(&target.address);
    placement_source(&target, out);
}

const char *placement_own_address(struct placement *p, const struct server *to)
{
    if (p->own_address[0] == '\0') {
        placement_source(to, p->own_address);
    }
    return p->own_address;
}

const char *placement_default_address(struct placement *p, const struct server *to)
{
    const char *address = placement_own_address(p, to);
    return address[0] == '\0' && servers_are_a_cluster(p->servers) &&
                   servers_are_loopback(p->servers)
               ? "127.0.0.1"
               : address;
}

const char *placement_node_query(const struct placement *p)
{
    return p->n_queries < N_NODE_QUERIES ? node_queries[p->n_queries] : NULL;
}

void placement_on_node(struct placement *p, const struct answer *response, bool is_supervised)
{
    const struct buf *body = &response->http.body;
    json_t *root =
        response->http.status == 200 ? json_loadb(body->p, body->len, JSON_DECODE_ANY, NULL) : NULL;
    const struct ip node =
        placement_ip(json_string_value(json_object_get(json_object_get(root, "Member"), "Addr")));
    const bool is_server = json_is_true(json_object_get(json_object_get(root, "Config"), "Server"));
    struct slice port;
    struct ip leader;
    p->n_queries = node.len > 0 ? N_NODE_QUERIES : p->n_queries + 1;
    if (node.len > 0 && ip_is_own(node, true)) {
        (void)ip_format(node, p->node_address); /* it returns its argument */
    } else if (node.len > 0 && is_server && is_supervised) {
        placement_route_to(node, p->own_address); /* a local proxy leads to a remote server */
    } else if (json_is_string(root) &&
               ip_parse(host_port_split(slice_str(json_string_value(root)), &port), &leader)) {
        placement_route_to(leader, p->node_address);
    }
    json_decref(root);
}

bool placement_is_elsewhere(const char *address)
{
    const struct ip ip = placement_ip(address);
    return address[0] != '\0' && (ip.len == 0 || !ip_is_own(ip, true));
}

bool placement_has_lost(const struct placement *p, const char *address)
{
    const char *detected = address[0] == '\0' ? p->node_address : p->own_address;
    const bool is_used = address[0] == '\0' || strcmp(address, detected) == 0;
    return is_used && placement_is_elsewhere(detected);
}

void placement_forget(struct placement *p)
{
    p->own_address[0] = p->node_address[0] = '\0';
    p->n_queries = 0;
}

/* ---- servers ---- */

uint64_t placement_skip_host(struct placement *p, const struct server *to, const char *address)
{
    if (servers_count(p->servers) < 3) {
        return 0;
    }
    const char *own_address = placement_own_address(p, to);
    const struct ip host = placement_ip(address != NULL ? address : own_address);
    const uint64_t server = servers_skip_host(p->servers, to->id, host);
    return server != to->id ? server : 0;
}

bool placement_binds(const struct placement *p, uint64_t server, const char *address)
{
    const struct ip ip = placement_ip(address);
    struct server found;
    return servers_are_a_cluster(p->servers) && servers_find(p->servers, server, &found) &&
           ip.len > 0 && ip_equal(sockaddr_ip(&found.address), ip);
}

bool placement_accepts(struct placement *p, uint64_t to, const char *address, const char *id)
{
    struct server preferred;
    servers_avoid_host(p->servers, placement_ip(address));
    if (!p->has_chosen_server && placement_binds(p, to, address)) {
        /* A successor must ask the same server, to find the entry that is bound to it. */
        p->has_chosen_server = true;
        servers_start_with(p->servers, hash64(HASH64_INIT, slice_str(id)));
    }
    return !servers_current(p->servers, &preferred) || preferred.id == to;
}
