#include "client/placement.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "client/register_private.h"

/* The first needs agent:read. The route to the leader normally starts at the node's address. */
static const char *const node_queries[] = {"/v1/agent/self", "/v1/status/leader"};
enum { N_NODE_QUERIES = sizeof node_queries / sizeof node_queries[0] };

static const char *placement_address(const struct rollcall_registration *r)
{
    const char *address = json_string_value(json_object_get(r->service.body, "Address"));
    return address != NULL ? address : "";
}

/* Returns an empty address if @text is no IP address. */
static struct ip placement_ip(const char *text)
{
    struct ip ip;
    return text != NULL && ip_parse(slice_str(text), &ip) ? ip : (struct ip){.len = 0};
}

/* Returns true if @ip is certainly not an address of this host. */
static bool placement_is_foreign(struct ip ip)
{
    struct sockaddr_storage address;
    sockaddr_set(&address, ip, 0);
    const int fd = socket(address.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    const bool is_foreign = bind(fd, (struct sockaddr *)&address, sockaddr_size(&address)) != 0 &&
                            errno == EADDRNOTAVAIL;
    (void)close(fd); /* nothing was sent */
    return is_foreign;
}

/* Returns true if the listed servers are a cluster, and @server has the instance's address. */
static bool placement_binds_to(const struct rollcall_registration *r, uint64_t server)
{
    struct servers *servers = &r->task.loop->servers;
    const struct ip ip = placement_ip(placement_address(r));
    struct server found;
    return servers_are_a_cluster(servers) && servers_find(servers, server, &found) && ip.len > 0 &&
           ip_equal(sockaddr_ip(&found.address), ip);
}

const char *placement_own_address(struct rollcall_registration *r, const struct server *to)
{
    struct servers *servers = &r->task.loop->servers;
    registration_find_address(r, to);
    return r->own[0] == '\0' && servers_are_a_cluster(servers) && servers_are_loopback(servers)
               ? "127.0.0.1"
               : r->own;
}

bool placement_accepts(struct placement *p, struct rollcall_registration *r, uint64_t to)
{
    struct servers *servers = &r->task.loop->servers;
    struct server preferred;
    servers_avoid_host(servers, placement_ip(placement_address(r)));
    if (!p->has_chosen_server && placement_binds_to(r, to)) {
        /* A successor must ask the same server, to find the entry that is bound to it. */
        p->has_chosen_server = true;
        servers_start_with(servers, hash64(HASH64_INIT, slice_str(r->service.id)));
    }
    return !servers_current(servers, &preferred) || preferred.id == to;
}

const char *placement_node_query(const struct placement *p, const struct rollcall_registration *r)
{
    return placement_address(r)[0] == '\0' && p->n_queries < N_NODE_QUERIES
               ? node_queries[p->n_queries]
               : NULL;
}

/* Returns the address from which this host reaches @ip in @out, or "" for a loopback address. */
static void placement_route_to(struct ip ip, char out[IP_TEXT_SIZE])
{
    struct server target = {.id = 0};
    sockaddr_set(&target.address, ip, 1); /* nothing is sent to this port */
    target.address_len = sockaddr_size(&target.address);
    registration_source_address(&target, out);
}

void placement_on_node(struct placement *p, struct rollcall_registration *r, const struct answer *a)
{
    json_t *root = a->http.status == 200
                       ? json_loadb(a->http.body.p, a->http.body.len, JSON_DECODE_ANY, NULL)
                       : NULL;
    const struct ip node =
        placement_ip(json_string_value(json_object_get(json_object_get(root, "Member"), "Addr")));
    const bool is_server = json_is_true(json_object_get(json_object_get(root, "Config"), "Server"));
    struct slice port;
    struct ip leader;
    p->n_queries = node.len > 0 ? N_NODE_QUERIES : p->n_queries + 1;
    if (node.len > 0 && !placement_is_foreign(node)) {
        (void)ip_format(node, p->node_address); /* it returns its argument */
    } else if (node.len > 0 && is_server) {
        placement_route_to(node, r->own); /* a proxy on this host leads to a remote server */
    } else if (json_is_string(root) &&
               ip_parse(host_port_split(slice_str(json_string_value(root)), &port), &leader)) {
        placement_route_to(leader, p->node_address);
    }
    json_decref(root);
}

void placement_on_registered(struct placement *p, struct rollcall_registration *r, uint64_t server)
{
    if (p->bound_server != 0 && p->bound_server != server) {
        p->former_server = p->bound_server;
    } else if (p->former_server == server) {
        p->former_server = 0;
    }
    p->bound_server = placement_binds_to(r, server) ? server : 0;
    r->task.follows_server = p->bound_server != 0;
}

bool placement_forget_lost_address(struct placement *p, struct rollcall_registration *r)
{
    const char *address = placement_address(r);
    const char *found = address[0] == '\0' ? p->node_address : r->own;
    if (found[0] == '\0' || (address[0] != '\0' && strcmp(address, found) != 0) ||
        !placement_is_foreign(placement_ip(found))) {
        return false;
    }
    loop_log(r->task.loop, "this host has lost the address %s, registering again", found);
    r->own[0] = p->node_address[0] = '\0';
    p->n_queries = 0;
    return true;
}
