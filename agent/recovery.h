/* The ways in which an operator says what the servers of a cluster are from now on: the file
 * peers.json in the raft directory, and the flag -servers of `operator recover`. What happens then
 * is in raft/membership/recover.h. */
#ifndef AGENT_RECOVERY_H_
#define AGENT_RECOVERY_H_

#include "agent/datadir.h"
#include "base/err.h"
#include "raft/membership/recover.h"

struct recovery_set {
    struct recover_server servers[RECOVER_SERVERS_MAX];
    unsigned n;
};

/* "UUID=host:port", several with commas between. E_INVAL: @e names the part. */
int recovery_parse_flag(struct recovery_set *out, const char *text, struct errmsg *e);

/* Consul's peers.json: a list of {"id", "address", "non_voter"}, or of addresses, which are looked
 * up in @known (the server's configuration so far); @self at @address is known too. E_INVAL: @e
 * says what is wrong with it. */
int recovery_parse_json(struct recovery_set *out,
                        const char *text,
                        size_t len,
                        const struct recover_state *known,
                        uint64_t self,
                        const char *address,
                        struct errmsg *e);

/* Before replication starts on @d: if there is raft/peers.json, make it the configuration, and
 * rename it to peers.json.applied-TIME. @id and @address are this server's. 0 also when there is
 * none; E_INVAL, or the errors of recover_apply(): @e names the file, which stays. */
int recovery_peers_json(const struct datadir *d,
                        uint64_t id,
                        const char *address,
                        struct errmsg *e);

#endif
