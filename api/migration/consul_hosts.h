/* The progress of a live migration: the hosts that have moved, and those that have not. */
#ifndef API_MIGRATION_CONSUL_HOSTS_H_
#define API_MIGRATION_CONSUL_HOSTS_H_

#include "registry/query/query.h"

enum { CONSUL_HOSTS_LISTED = 100 };

struct consul_hosts {
    unsigned moved;                             /* Rollcall client agents */
    unsigned remaining;                         /* running Consul agents that have services */
    struct slice examples[CONSUL_HOSTS_LISTED]; /* the first of those; they point into the store */
    struct slice server;                        /* one of those that is a Consul server, or empty */
    /* Running Consul client agents without services. Programs may still use them for lookups. */
    unsigned without_services;
    struct slice examples_without_services[CONSUL_HOSTS_LISTED];
};

/* The advice for a Consul server that has services. */
#define CONSUL_SERVER_ADVICE                                                                      \
    "Keep it running, and move only its services: register them with Rollcall, for example with " \
    "`rollcall services import DIR`, and then deregister them from that server"

/* Call it inside a read transaction. */
void consul_hosts_count(struct reg_reader *reader, struct consul_hosts *out);
/* Returns true if the mirrored @node has a Consul agent that is running. Likewise. */
bool consul_hosts_has_agent(struct reg_reader *reader, struct slice node);
/* Returns true if the mirrored @node is a Consul server. Likewise. */
bool consul_hosts_is_server(struct reg_reader *reader, struct slice node);

#endif
