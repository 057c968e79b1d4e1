/* The parts of a restore that concern only Consul snapshots. */
#ifndef API_SNAPSHOT_SNAPSHOT_CONSUL_H_
#define API_SNAPSHOT_SNAPSHOT_CONSUL_H_

#include "api/http/endpoint.h"
#include "api/migration/consul_import.h"
#include "registry/acl/acl_salts.h"

/* Reads ?skip-unknown and ?health-grace. The import keeps the cluster's salt, so @options points
 * into @salts. Returns false after it has answered the request with an error. */
bool snapshot_consul_options(struct api_req *r,
                             struct acl_salts *salts,
                             struct consul_import_options *options);

/* Adds the warnings that depend on the current state to the report of an active @import. */
void snapshot_consul_check_cluster(struct consul_import *import, const struct api_server *server);

#endif
