/* The credentials with which this process authenticates on the server port, in either role.
 *
 * A server gets the TLS identity of its agent listener, the signer of automatic certificates and
 * the credentials for other servers. A client agent gets its TLS identity and its automatic
 * certificate. The main thread calls all functions; any thread may use what they return. */
#ifndef AGENT_AGENT_TRUST_H_
#define AGENT_AGENT_TRUST_H_

#include "agent/config/address.h"
#include "agent/identities.h"
#include "agent/server_keys.h"
#include "agent/settings/config.h"
#include "cluster/connection.h"

struct acl_config;
struct agent_trust;
struct reg;

/* All pointers are borrowed until agent_trust_close(). */
struct agent_trust_options {
    const struct config *config;
    const char *data_dir; /* NULL: the directory is temporary */
    struct keyring *keys; /* the ring of `encrypt` */
    struct identities *identities;
    struct acl_config *acl; /* NULL: ACLs are off. A client agent presents its agent token. */
    /* Only on a server: */
    struct reg *store;
    struct server_keys *server_keys;
    const struct addresses *http, *https; /* at which the HTTP API listens */
};

/* On a server, it must run before replication starts. Errors name the setting or the file. */
int agent_trust_open(struct agent_trust **out,
                     const struct agent_trust_options *options,
                     struct errmsg *e);
/* All connections and replication must have stopped. NULL is allowed. */
void agent_trust_close(struct agent_trust *trust);

/* Returns the credentials for connections between client agents and servers. */
const struct cluster_trust *agent_trust_get(const struct agent_trust *trust);
/* Returns the credentials for connections between servers. */
struct trust agent_trust_for_raft(struct agent_trust *trust);
/* Returns the warning that a server logs when the first client agent connects, or NULL. */
const char *agent_trust_insecure(const struct agent_trust *trust);

/* Applies the TLS and admission settings of @fresh. After an error the previous settings stay in
 * use. */
int agent_trust_reload(struct agent_trust *trust, const struct config *fresh, struct errmsg *e);
/* Reads certificate files again if they have changed. Call it with identities_refresh(). */
void agent_trust_refresh(struct agent_trust *trust);

#endif
