/* The interfaces through which api/, dns/ and healthcheck/ use a client agent's connection, and
 * through which a server receives tunnels. cluster/ implements them.
 *
 * Requests follow the rules of port.h: each accepted request gets exactly one reply. Any thread may
 * call these functions. */
#ifndef REGISTRY_CLIENT_AGENT_H_
#define REGISTRY_CLIENT_AGENT_H_

#include "base/tls/tls.h"
#include "registry/acl.h"
#include "registry/port.h"

/* A request to add a name to the cache. */
struct reg_fetch_req {
    struct reg_reply reply;
    enum reg_cache_kind kind;
    struct slice name; /* borrowed until the reply; for a token, its secret */
    /* 0: readers see the records as of this request, also if there are none. E_DENIED: the name
     * cannot be cached, so the caller forwards its request. E_CONN: the agent is disconnected.
     * E_CANCELED: the agent stops. */
    int status;
    unsigned salt_position; /* private: the salt with which a token's secret is hashed next */
};

struct reg_cache_port {
    /* Returns 0, E_FULL or E_CANCELED. It caches a denial for a while, and then returns E_DENIED
     * at once. */
    int (*fetch)(struct reg_cache_port *self, struct reg_fetch_req *req);
    /* Protects a cached service or node from eviction. @key is its reg_watch_key() with
     * REG_W_SERVICE or REG_W_NODE. It takes no lock. */
    void (*used)(struct reg_cache_port *self, uint64_t key);
    /* Returns the cause of the last E_DENIED for such a key, as a static text. */
    const char *(*denial)(struct reg_cache_port *self, uint64_t key);
};

enum { REG_DATACENTER_SIZE = 64 }; /* bytes of a name with its terminator */

enum reg_tunnel_kind { REG_TUNNEL_HTTP = 1, REG_TUNNEL_DNS };

/* A request for a tunnel: an authenticated connection that carries HTTP/1.1 or DNS over TCP. */
struct reg_tunnel_req {
    struct reg_reply reply;
    enum reg_tunnel_kind kind;
    char datacenter[REG_DATACENTER_SIZE]; /* "" on a client agent */
    int status;          /* 0; E_CONN: no server is reachable; E_FULL; E_CANCELED */
    int fd;              /* non-blocking; the requester owns it */
    struct tls *tls;     /* NULL: not encrypted; the requester owns it */
    uint64_t generation; /* of the control connection that it belongs to */
    bool is_shared;      /* the server accepts HTTP/2 on this tunnel */
    struct errmsg why;
};

struct reg_client_status {
    bool connected; /* the cache is current, and the servers have a leader */
    /* Identifies the control connection. It is 0 if there is none. A tunnel of another generation
     * must not be reused, because its server may be unreachable. */
    uint64_t generation;
    uint64_t age_ms; /* since the cache was last known to be current; REG_AGE_UNKNOWN_MS: never */
};

/* The connection of a client agent to the servers. */
struct reg_client {
    struct reg_cache_port *cache;
    /* Returns 0, E_FULL or E_CANCELED. Without a control connection, the reply is E_CONN at once.
     */
    int (*open_tunnel)(struct reg_client *self, struct reg_tunnel_req *req);
    /* Takes no lock. */
    struct reg_client_status (*status)(struct reg_client *self);
    /* Returns true if the servers reject the agent, or its first attempts have no result yet. */
    bool (*may_be_rejected)(struct reg_client *self);
    /* Writes why the agent is not connected, for error responses. */
    void (*explain)(struct reg_client *self, struct errmsg *out);
    /* Adds a queue that receives @notice when the result of `status` changes in more than its age.
     * The notice is queued at most once until the requester calls this function again. With
     * @enable false, it cancels a notice that is not queued yet and returns true if it did. */
    bool (*notify)(struct reg_client *self, struct reg_reply *notice, bool enable);
};

enum { REG_TUNNEL_TEXT = 256 };

/* The server's end of a tunnel. The receiver owns it, and frees it with free(). */
struct reg_tunnel {
    struct list link;
    enum reg_tunnel_kind kind;
    int fd;                             /* non-blocking */
    struct tls *tls;                    /* NULL: not encrypted */
    char node[REG_TUNNEL_TEXT];         /* the authenticated client agent; "": another datacenter */
    char dns_token[ACL_SECRET_MAX + 1]; /* dns/ stores the first message of the tunnel here */
};

#endif
