/* Selects the address of a supervised instance, and the server that registers it. For
 * supervision.c only, on the library's thread.
 *
 * A server binds an instance with its own address to its node, and other servers can neither see
 * nor remove that entry. The servers on the instance's host are therefore avoided. If all are
 * there, the instance moves when its server stops, and the old entry is removed later. */
#ifndef CLIENT_PLACEMENT_H_
#define CLIENT_PLACEMENT_H_

#include "client/answer.h"
#include "client/servers.h"

struct rollcall_registration;

/* Zeroed at first. */
struct placement {
    /* For an instance without an address: the address of the local agent's node, or "". */
    char node_address[IP_TEXT_SIZE];
    uint64_t bound_server;  /* the server to whose node the instance is bound, or 0 */
    uint64_t former_server; /* one that still has an earlier entry, or 0 */
    /* private */
    unsigned n_queries;
    bool has_chosen_server;
};

/* Returns the default address of the instance, or "" if an agent on this host provides it. */
const char *placement_own_address(struct rollcall_registration *r, const struct server *to);
/* Returns false if another server than @to should register the instance, and selects that one. */
bool placement_accepts(struct placement *p, struct rollcall_registration *r, uint64_t to);
/* Returns the path of a request that can reveal the node's address, or NULL if none is needed. */
const char *placement_node_query(const struct placement *p, const struct rollcall_registration *r);
/* Processes the response to that request, whatever its status. */
void placement_on_node(struct placement *p,
                       struct rollcall_registration *r,
                       const struct answer *a);
/* Records that @server has accepted a registration. */
void placement_on_registered(struct placement *p, struct rollcall_registration *r, uint64_t server);
/* Returns true, and forgets the instance's default address, if this host has lost it. */
bool placement_forget_lost_address(struct placement *p, struct rollcall_registration *r);

#endif
