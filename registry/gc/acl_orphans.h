/* Tokens and binding rules of an auth method that is no more. Header for registry/ only.
 *
 * They go with it, and may be 100,000 among as many others. So the method goes, and from then on
 * one whose method is not there, or is a younger one of that name, is not found; later log
 * entries take them out (collector.h). */
#ifndef REGISTRY_GC_ACL_ORPHANS_H_
#define REGISTRY_GC_ACL_ORPHANS_H_

#include "registry/acl/acl_object.h"
#include "registry/state.h"

/* Is @a, which was found, one of them? */
bool acl_is_orphan(struct tx *tx, const struct reg_acl *a);
/* A method has gone, and left objects of this kind: REG_ACL_TOKEN or REG_ACL_BINDING. */
void acl_orphans_note(struct reg *r, enum reg_acl_kind kind);
/* There are none: all was restored. */
void acl_orphans_forget(struct reg *r);
/* Take out those among the next objects; how many were looked at. 0: there is nothing to do. */
unsigned acl_orphans_collect(struct reg *r);

#endif
