/* The contents of a Consul agent's data directory, as registration requests.
 *
 * The reader never modifies the directory. A damaged file becomes an omission and does not affect
 * the other files. Services and checks from configuration files are not stored there. */
#ifndef AGENT_IMPORT_CONSUL_DIR_H_
#define AGENT_IMPORT_CONSUL_DIR_H_

#include <jansson.h>

#include "base/err.h"
#include "base/rand.h"
#include "base/vector.h"

/* A service with its checks, or a check that belongs to no service in the directory. */
struct consul_registration {
    bool is_service;
    const char *id; /* points into @body */
    json_t *body;   /* for agent/service/register or agent/check/register */
    char *token;    /* the secret that registered it, or "" */
};

/* A file or record that is not imported. The texts are not escaped. */
struct consul_omission {
    bool damaged;  /* the file cannot be read; otherwise it is left out on purpose */
    char *subject; /* `service "web"`, or the name of the file */
    char *reason;
};

struct consul_dir {
    /* Checks of the node come first, because they affect all services. */
    VECTOR(struct consul_registration) registrations;
    VECTOR(struct consul_omission) omissions;
    json_t *statuses;           /* the unexpired {"Status", "Output"} of TTL checks, by check ID */
    json_t *tokens;             /* the object in acl-tokens.json, or NULL */
    char node_id[UUID_LEN + 1]; /* "" if there is none */
};

/* Reads the directory @path. @now_s is the Unix time. The caller calls consul_dir_fini(), also
 * after an error. It fails if @path is not a data directory, if access is denied, or if a limit is
 * exceeded; @e then has the cause and the fix. */
int consul_dir_read(struct consul_dir *dir, const char *path, int64_t now_s, struct errmsg *e);
void consul_dir_fini(struct consul_dir *dir);

/* Returns the critical check that replaces a check that the agent has @rejected. The caller frees
 * its body. That is NULL for a service, which is rejected together with its checks, and without
 * memory. */
struct consul_registration consul_registration_placeholder(
    const struct consul_registration *rejected);

/* Returns the check definition number @index of @registration, or NULL after the last one. */
const json_t *consul_registration_check(const struct consul_registration *registration,
                                        size_t index);

/* Returns "service" or "check". */
static inline const char *consul_registration_noun(const struct consul_registration *registration)
{
    return registration->is_service ? "service" : "check";
}

#endif
