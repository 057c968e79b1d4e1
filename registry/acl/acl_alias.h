/* The token of an alias check, which limits the output that the alias may copy.
 *
 * An alias that is registered through a server's API can move to another server, so its record has
 * the salted hash of the token's secret. Any other alias runs in a process that has the secret
 * already, in a configuration file or in the local state of a client agent. That process passes the
 * secret to its probe thread in memory. Any thread may call these functions. */
#ifndef REGISTRY_ACL_ACL_ALIAS_H_
#define REGISTRY_ACL_ACL_ALIAS_H_

#include "registry/acl/acl_config.h"
#include "registry/acl/acl_object.h"

/* Records the token's @hash in the alias @probe, which then points into @storage. */
void acl_alias_set_hash(struct reg_probe *probe,
                        const unsigned char hash[REG_ACL_HASH],
                        struct buf *storage);
/* Returns the hash in the alias @probe, or NULL if it has none. */
const unsigned char *acl_alias_find_hash(const struct reg_probe *probe);

/* Copies @secret, which may be empty, for the alias @check_id of this node. Without memory, the
 * alias has no secret afterwards. */
void acl_alias_set_secret(struct acl_config *config, struct slice check_id, struct slice secret);
/* Erases the secret of @check_id, if there is one. */
void acl_alias_remove_secret(struct acl_config *config, struct slice check_id);
/* Erases the secret of each alias for which @keep returns false. A NULL @keep erases all. @keep
 * must not use @config. */
void acl_alias_prune_secrets(struct acl_config *config,
                             bool (*keep)(const void *arg, struct slice check_id),
                             const void *arg);
/* Copies the secret of @check_id to @room as a string. Returns false if none was set. */
bool acl_alias_find_secret(struct acl_config *config,
                           struct slice check_id,
                           char room[ACL_SECRET_MAX + 1]);

#endif
