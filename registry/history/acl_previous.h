/* The rights that a token had before changes to it, its policies, its roles or the default policy.
 *
 * They are read from history, and must never authorize a request. They only distinguish a record
 * that a change has hidden from one that the token could never read. */
#ifndef REGISTRY_HISTORY_ACL_PREVIOUS_H_
#define REGISTRY_HISTORY_ACL_PREVIOUS_H_

#include "registry/acl/acl_object.h"

enum { ACL_PREVIOUS_MAX = 32 };

struct acl_previous {
    struct {
        struct acl *acl;
        uint64_t until;           /* the index of the change that replaced these rights */
    } versions[ACL_PREVIOUS_MAX]; /* the newest first */
    unsigned count;
    uint64_t unknown_until; /* the rights before this index are unknown; 0: all are known */
};

/* Reads the previous rights of the token @accessor, inside a read transaction. The caller releases
 * @out with acl_previous_fini(). Rights that exceed a limit or the available memory are unknown. */
void acl_previous_read(struct reg_reader *reader,
                       struct slice accessor,
                       struct slice datacenter,
                       struct acl_previous *out);
void acl_previous_fini(struct acl_previous *previous);

#endif
