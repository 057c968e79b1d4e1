/* Do ACLs count on this server, and what is allowed where no rule speaks?
 *
 * The configuration decides. Where it is silent the cluster does, so that no server opens what the
 * others close. The cluster has ACLs from the moment that all its servers had them, or that it was
 * bootstrapped; not from the first server on, since operators switch them on one by one. The
 * default policy is the one of the last leader that has it configured. */
#ifndef REGISTRY_ACL_MODE_H_
#define REGISTRY_ACL_MODE_H_

#include "registry/acl/acl_config.h"
#include "registry/acl/acl_object.h"

/* What the state says of it. */
struct acl_agreed {
    bool on;    /* the cluster has ACLs */
    bool told;  /* somebody has stored what follows */
    bool all;   /* all servers had them on */
    bool allow; /* the default policy is "allow", not "deny" */
};

struct acl_mode {
    bool on;
    bool allow;
};

/* Returns true if @record says that the cluster has ACLs. */
bool acl_record_enables(const struct reg_acl *record);
/* Between reg_read_begin() and reg_read_end(). */
void acl_agreed(struct reg_reader *rd, struct acl_agreed *out);
/* For the settings @c of this server; the same. */
struct acl_mode acl_mode(struct reg_reader *rd, const struct acl_config *c);
/* Returns true if a client agent with @mode would show records that the servers deny. Call it
 * inside a read transaction. */
bool acl_mode_is_laxer(struct reg_reader *rd, struct acl_mode mode);
/* Append the command that stores .all and .allow of @now in the place of @was. */
void acl_agree(struct buf *cmd, const struct acl_agreed *was, const struct acl_agreed *now);

#endif
