/* ACL filters: the instances, checks and keys that a token can see.
 *
 * Each rule is implemented only here. A reader applies the rules for instances and checks to every
 * iterator, lookup and change log entry (reg_read_as()). Code that shares data between tokens, such
 * as the change feed and the web UI's health snapshot, calls these functions itself.
 *
 * A NULL @acl means that ACLs are disabled and everything is visible. */
#ifndef REGISTRY_VISIBILITY_H_
#define REGISTRY_VISIBILITY_H_

#include "registry/acl.h"
#include "registry/query/query.h"

/* Return true if the token has both service:read on @service and node:read on @node. */
static inline bool reg_instance_is_visible(const struct acl *acl,
                                           struct slice service,
                                           struct slice node)
{
    return acl_may(acl, ACL_SERVICE, service, ACL_READ) && acl_may(acl, ACL_NODE, node, ACL_READ);
}

/* Return true if the token can see every possible instance. */
static inline bool reg_instances_are_all_visible(const struct acl *acl)
{
    return acl == NULL ||
           (acl_check_all(acl, ACL_SERVICE, ACL_READ) && acl_check_all(acl, ACL_NODE, ACL_READ));
}

/* Apply the instance rule to a service check, and require node:read for a node check. */
static inline bool reg_check_is_visible(const struct acl *acl, const struct reg_check *c)
{
    return c->service_name.len > 0 ? reg_instance_is_visible(acl, c->service_name, c->node)
                                   : acl_may(acl, ACL_NODE, c->node, ACL_READ);
}

/* Reduce @c to its identity and status. A check can have another service name than its instance:
 * an outdated one, or any name in a node check. A token that cannot read that service gets this
 * form, so that the instance's health does not depend on the token. @service replaces the name. */
void reg_check_redact(struct reg_check *c, struct slice service);

/* Return true if a query would list a record of @node. @instance is NULL for a node or a check. The
 * reader has no ACL filter during the call. */
typedef bool reg_selects_fn(void *arg, struct slice node, const struct reg_service *instance);

/* Make reg_read_hid() ignore the hidden nodes, instances and checks that @selects rejects. This
 * lasts until the next call or the end of the read transaction. A NULL @selects rejects none. */
void reg_read_select(struct reg_reader *rd, reg_selects_fn *selects, void *arg);

/* Return true if the token can list the keys that start with @prefix, which may be a whole key.
 * @list_policy is acl.enable_key_list_policy. Each listed key also requires key:read. */
static inline bool reg_keys_are_listable(const struct acl *acl,
                                         bool list_policy,
                                         struct slice prefix)
{
    return !list_policy || acl_may(acl, ACL_KEY, prefix, ACL_LIST);
}

/* Return true if a token that can read the key of @entry can also see its value. @entry is a
 * version in the state that @rd shows. A value that the key no longer has requires key:write. */
bool reg_kv_value_is_visible(struct reg_reader *rd,
                             const struct acl *acl,
                             const struct reg_kv *entry);

/* Consul does not require node:read for instances and service checks in catalog/services, the agent
 * endpoints and transactions. The next two functions are only for those endpoints, and for code
 * that needs the service names of catalog/services. */

static inline bool reg_check_is_visible_on_any_node(const struct acl *acl,
                                                    const struct reg_check *c)
{
    return c->service_name.len > 0 ? acl_may(acl, ACL_SERVICE, c->service_name, ACL_READ)
                                   : reg_check_is_visible(acl, c);
}

/* Advance like reg_instances_next(), but require only service:read. */
bool reg_instances_next_on_any_node(struct reg_iter *it, struct reg_service *out);

#endif
