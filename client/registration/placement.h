/* Detects the address of an instance, and selects the server that registers it. It runs on the
 * library's thread.
 *
 * A server binds an instance with its own address to its node, and other servers can neither see
 * nor remove that entry. The servers on the instance's host are therefore avoided. */
#ifndef CLIENT_REGISTRATION_PLACEMENT_H_
#define CLIENT_REGISTRATION_PLACEMENT_H_

#include "client/answer.h"
#include "client/servers.h"

/* Zeroed at first, except for the servers. */
struct placement {
    struct servers *servers;
    /* For an instance without an address: the address of the local agent's node, or "". */
    char node_address[IP_TEXT_SIZE];
    char own_address[IP_TEXT_SIZE]; /* the last result of placement_own_address() */
    /* private */
    unsigned n_queries;
    bool has_chosen_server;
};

/* Returns the address from which this host reaches the registry, or "" for a loopback address. It
 * is detected once, from the route to @to. */
const char *placement_own_address(struct placement *p, const struct server *to);

/* Works like placement_own_address(), but returns 127.0.0.1 for a cluster on loopback addresses. */
const char *placement_default_address(struct placement *p, const struct server *to);

/* Returns 0, or a server on another host if @to would bind the instance to its node. @address is
 * NULL if the instance has the detected one. The client's other tasks can still use @to. */
uint64_t placement_skip_host(struct placement *p, const struct server *to, const char *address);

/* Makes the whole client avoid the servers at @address. Returns false if another server than @to
 * should register the instance @id, and selects that server. */
bool placement_accepts(struct placement *p, uint64_t to, const char *address, const char *id);

/* Returns true if the listed servers are a cluster, and @server has the instance's @address. */
bool placement_binds(const struct placement *p, uint64_t server, const char *address);

/* Returns the path of a request that can reveal the node's address, or NULL if none is left. */
const char *placement_node_query(const struct placement *p);

/* Processes the response to that request, whatever its status. Only a supervised program gets an
 * address of its own if the agent turns out to be a remote server. */
void placement_on_node(struct placement *p, const struct answer *response, bool is_supervised);

/* Returns true if @address is neither empty nor an IP address of this host. */
bool placement_is_elsewhere(const char *address);

/* Returns true if an instance with @address uses a detected address, which this host has lost. */
bool placement_has_lost(const struct placement *p, const char *address);

/* Detects the addresses again when they are next needed. */
void placement_forget(struct placement *p);

#endif
