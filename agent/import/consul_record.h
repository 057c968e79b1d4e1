/* Converts the records in a Consul agent's files to bodies of registration requests. Pure.
 *
 * A service file is {"Token", "Service"}, and a check file is {"Token", "Check", "ChkType"}. The
 * functions copy fields without validating them, because the registration does that. */
#ifndef AGENT_IMPORT_CONSUL_RECORD_H_
#define AGENT_IMPORT_CONSUL_RECORD_H_

#include <jansson.h>
#include <stdbool.h>

/* The Notes of a check from consul_record_placeholder(). */
#define CONSUL_PLACEHOLDER_NOTES \
    "This check could not be imported from Consul. Register it again, or deregister it"

/* Returns the string @key of @object, or "" if it is absent, has another type or contains NUL. */
const char *consul_record_text(const json_t *object, const char *key);

/* Return the reason why the service or check in @file is not imported, or NULL. */
const char *consul_record_service_omission(const json_t *file);
const char *consul_record_check_omission(const json_t *file);

bool consul_record_is_docker_check(const json_t *file);

/* Returns a new body for agent/service/register with an empty list of checks, or NULL if memory is
 * exhausted. */
json_t *consul_record_service(const json_t *file);

/* Returns a new check definition, or NULL if memory is exhausted. It is an element of a service's
 * Checks if @embedded, and otherwise a body for agent/check/register.
 *
 * Maintenance becomes a critical TTL check with the same ID. The importer turns that check into
 * maintenance, so that the instance is never registered without it. */
json_t *consul_record_check(const json_t *file, bool embedded);

/* As consul_record_check(), for a check that cannot be imported. The result is always critical,
 * because the instances would be healthy without the check. */
json_t *consul_record_placeholder(const char *id, const char *service_id, bool embedded);

/* Returns the ID of a definition from consul_record_check(). */
const char *consul_record_check_id(const json_t *definition);

/* Returns true if @check_id is that of a node's or a service's maintenance mode. */
bool consul_record_is_maintenance(const char *check_id);

#endif
