/* The bodies of the requests that export a Rollcall member to Consul's catalog.
 *
 * The records come from a node_content in the exported view. Their node gets the name that Consul
 * has for it. Each function writes one JSON value, and is pure. */
#ifndef API_MIGRATION_CONSUL_REQUEST_H_
#define API_MIGRATION_CONSUL_REQUEST_H_

#include "base/text/json.h"
#include "registry/command.h"

/* Writes the body of /v1/catalog/register. */
void consul_request_register(struct json *j, const struct reg_register *change);

/* An operation of a transaction. It applies to @service or @check, or else to the node. */
struct consul_operation {
    const char *verb;
    struct slice node;
    const struct reg_service *service;
    const struct reg_check *check;
};
void consul_request_operation(struct json *j, const struct consul_operation *operation);

#endif
