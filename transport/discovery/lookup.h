/* One lookup of the addresses of a join entry. The functions block, so an event loop uses them
 * through discovery.h. */
#ifndef TRANSPORT_DISCOVERY_LOOKUP_H_
#define TRANSPORT_DISCOVERY_LOOKUP_H_

#include <netinet/in.h>
#include <stdatomic.h>
#include <stdint.h>

#include "transport/discovery/entry.h"

enum { DISCOVERY_ADDRESSES_MAX = 16, DISCOVERY_OUTPUT_MAX = 64 * 1024 };

struct discovery_address {
    char ip[INET6_ADDRSTRLEN];
    uint16_t port; /* 0: the default port of a join address */
};

/* A result can have both an error and addresses, for example if one SRV target does not resolve. */
struct discovery_result {
    /* 0; E_NOTFOUND: the name does not exist, or the command printed no address; E_TOOBIG: the
     * addresses are a random selection; any other code: the lookup failed. */
    int status;
    struct errmsg why; /* contains no argument of a command, and nothing of its standard output */
    unsigned count;
    unsigned found; /* including the addresses that did not fit */
    struct discovery_address addresses[DISCOVERY_ADDRESSES_MAX];
};

struct discovery_lookup {
    struct discovery_entry entry;
    int family; /* used alone for an SRV target that has addresses of it; AF_UNSPEC: use all */
    unsigned timeout_ms;
    atomic_bool canceled; /* another thread sets it to end the lookup early */
    struct discovery_result result;
};

/* Adds an address unless @result has it. When @result is full, it keeps a random selection, so that
 * repeated lookups reach every address. */
void discovery_result_add(struct discovery_result *result, const struct discovery_address *address);

/* Runs the command, and adds the addresses that it prints to the result. The command's process
 * group is killed before the function returns. */
void discovery_lookup_command(struct discovery_lookup *lookup);

/* Queries the SRV records, and adds the addresses of their targets to the result. The timeout and
 * a cancellation apply only between two queries. */
void discovery_lookup_srv(struct discovery_lookup *lookup);

#endif
