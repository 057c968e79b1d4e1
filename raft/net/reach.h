/* What the open connections between servers show about this server's advertised address.
 *
 * Each server sends its Raft messages over a connection that it opens to the advertised address of
 * the receiver. A server with a wrong address therefore reaches the others, but receives nothing.
 */
#ifndef RAFT_NET_REACH_H_
#define RAFT_NET_REACH_H_

#include <stdbool.h>

#include "base/net/ip.h"

struct reach {
    bool in_use;  /* the advertised address is the local address of a connection */
    bool one_way; /* a server has accepted a connection, and does not open one in return */
    char other[IP_TEXT_SIZE]; /* another local address, preferably toward that server; or "" */
};

struct peers;

/* Inspects the connections, updates peer.one_way and peer.lacks_outbound, and warns about each
 * server that is connected in only one direction. Call it periodically on the thread of @p. */
struct reach reach_inspect(struct peers *p);

#endif
