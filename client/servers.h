/* The registry servers that a client may ask, and which of them it asks now.
 *
 * Owns the list of addresses. Names are looked up by a thread of their own, again every half
 * minute and when a server has failed; a look-up that fails leaves what was known. All requests of
 * a client go to the same server until that fails, then to the next: after as many failures as
 * there are servers, each was asked once. Each client has an order of its own, so that many spread
 * over the servers.
 *
 * Any thread. Nothing here waits but servers_fini(). */
#ifndef CLIENT_SERVERS_H_
#define CLIENT_SERVERS_H_

#include <netinet/in.h>
#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/un.h>

#include "base/net/http_address.h"
#include "base/net/ip.h"
#include "client/rollcall.h"

enum {
    SERVERS_NAMES_MAX = 16, /* in the list that the user gives */
    SERVERS_MAX = 64,       /* that these stand for; more are passed over */
    SERVERS_HOST_SIZE = 272,
};

struct server {
    uint64_t id; /* the same as long as the address is */
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
        struct sockaddr_un local;
    } address;
    socklen_t address_len;
    const struct http_address *name; /* which it came from; lives as long as the servers */
    char host[SERVERS_HOST_SIZE];    /* the value of the Host header */
};

struct servers {
    /* private */
    pthread_mutex_t lock;
    struct resolver *resolver; /* NULL if no address has a host name */
    uint64_t seed;
    struct http_address names[SERVERS_NAMES_MAX];
    unsigned n_names;
    struct server list[SERVERS_MAX]; /* in the order of ids */
    unsigned n;
    uint64_t at; /* the first server whose id is not below is asked */
    bool avoids_host; /* servers_avoid_host() was called ... */
    struct ip host;   /* ... with this address */
};

/* Read @addresses, "host:port,https://host:port,http://gateway/path,unix:///path"; with @https all
 * of them speak that. @seed gives the order. ROLLCALL_EINVAL: @e names the address. */
int servers_init(struct servers *s,
                 const char *addresses,
                 bool https,
                 uint64_t seed,
                 struct rollcall_error *e);

/* Waits briefly for a pending lookup, and not beyond the monotonic time @deadline_ms. */
void servers_fini(struct servers *s, uint64_t deadline_ms);

/* Copy the server to ask now to @out. False: no name has led to an address yet. */
bool servers_current(struct servers *s, struct server *out);

/* Copies the server with @id to @out. Returns false if no name has its address any more. */
bool servers_find(struct servers *s, uint64_t id, struct server *out);

/* The server with @id did not do what it should: ask the next, unless another is asked by now. If
 * @id is 0, only look names up again. */
void servers_failed(struct servers *s, uint64_t id);

/* Stops using the servers on the host with the address @host, as long as at least two others are
 * known. Unless @host is a loopback address, that includes all servers on loopback addresses. */
void servers_avoid_host(struct servers *s, struct ip host);
/* Returns @id, unless servers_avoid_host() would avoid that server. Then it makes the next one
 * current and returns its ID. Other requests can still fail over to the server @id. */
uint64_t servers_skip_host(struct servers *s, uint64_t id, struct ip host);
/* Returns true if the user has listed at least three addresses, as those of a cluster. */
bool servers_are_a_cluster(const struct servers *s);
/* Returns true if every listed name has been resolved, and only to loopback addresses. */
bool servers_are_loopback(struct servers *s);
/* Selects the server of the listed name at @position, modulo the number of names. */
void servers_start_with(struct servers *s, uint64_t position);

/* How many are in use now; at least 1. */
unsigned servers_count(struct servers *s);

#endif
