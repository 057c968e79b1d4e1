/* The interface for probes that one server runs for another.
 *
 * healthcheck/ runs the probes and defines the format of queries. raft/ carries queries and
 * responses between servers without reading them. Requests follow the rules of port.h: an accepted
 * request gets exactly one reply. */
#ifndef REGISTRY_REMOTE_PROBE_H_
#define REGISTRY_REMOTE_PROBE_H_

#include "registry/port.h"

enum reg_remote_op {
    /* Runs @query. raft/ sends it to @server, and healthcheck/ runs it on this server.
     * Codes: 0, and the result is in @response; any other code means that there is no result. */
    REG_REMOTE_QUERY,
    /* Connects to @query ("host:port" or "[v6]:port") by TCP from every live server. Only
     * healthcheck/ accepts it. Codes: 0, a server connected; E_CONN, it is confirmed that the
     * address does not respond; any other code means that the outcome is unknown. */
    REG_REMOTE_ADDRESS
};

struct reg_remote_probe {
    struct reg_reply reply;
    enum reg_remote_op op;
    struct slice server; /* a node name; borrowed until the reply */
    struct slice query;  /* borrowed until the reply */
    unsigned timeout_ms; /* QUERY: for the whole call; ADDRESS: for each connection */
    bool udp;            /* ADDRESS: send a datagram instead; no refusal counts as success */
    bool refused;        /* ADDRESS, result: the address refused at least one server */
    int code;
    struct buf response; /* the sender frees it */
};

struct reg_remote_prober {
    /* Submits a request from any thread. Returns 0, E_FULL or E_CANCELED. */
    int (*submit)(struct reg_remote_prober *self, struct reg_remote_probe *req);
    /* Completes all pending requests with E_CANCELED soon, and refuses new ones. Any thread. Only
     * raft/ implements it. */
    void (*close)(struct reg_remote_prober *self);
};

/* Completes @req with @code. The caller must not use @req afterwards. */
static inline void reg_remote_probe_reply(struct reg_remote_probe *req, int code)
{
    req->code = code;
    (void)queue_push_reply(req->reply.to, &req->reply.link); /* closed: the sender is gone */
}

#endif
