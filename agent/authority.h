/* The certificate authority of the service mesh, as far as there is one: its roots.
 *
 * With connect.enabled programs that ask for the roots before they begin get some, as from a Consul
 * without services in its mesh. They are real: the private key follows from the servers' keys
 * (agent/server_keys.h), so all servers show the same certificate, and nothing is stored. It signs
 * only the automatic certificates of client agents, as in Consul. Any thread. */
#ifndef AGENT_AUTHORITY_H_
#define AGENT_AUTHORITY_H_

#include "agent/server_keys.h"
#include "api/http/endpoint.h"
#include "cluster/certificates/signer.h"

struct authority {
    const struct server_keys *keys;
};

/* For struct api_server; @a outlives it. */
struct api_authority authority_for_api(struct authority *a);
/* Creates the roots with their private keys, the one in use first, and returns their number. The
 * caller frees them. */
unsigned authority_issuers(const struct server_keys *keys,
                           struct certificate_issuer out[CERTIFICATE_ISSUERS_MAX]);

#endif
