/* The story of the ACLs: who changed a policy, a role, a token, a login method or a binding rule.
 *
 * Logins are left out: tokens that they make, and that end by themselves, would be most of it; and
 * so are tokens that are made, as nothing depends on them yet. For who may read ACLs: it asks for
 * no rights. */
#ifndef REGISTRY_HISTORY_ACL_CHANGELOG_H_
#define REGISTRY_HISTORY_ACL_CHANGELOG_H_

#include "registry/acl/acl_object.h"
#include "registry/history/author.h"

struct reg_acl_change {
    uint64_t index;
    int64_t ms; /* Unix time; 0: not known */
    struct reg_author by;
    bool existed, exists; /* before, after; not both are false */
    struct reg_acl before, after;
};

enum { REG_ACL_CHANGELOG_MAX = 500 };

/* The newest changes up to the moment that the reader is at, newest first; from malloc(). In its
 * bracket. Of tokens a bounded number of versions is looked at, by their accessors. */
struct reg_acl_changelog;
struct reg_acl_changelog *reg_acl_changelog(struct reg_reader *rd);
/* The index of the next one; 0: there is none. */
uint64_t reg_acl_changelog_peek(const struct reg_acl_changelog *s);
/* The next one. Its slices live until another story goes on, or the bracket ends. */
bool reg_acl_changelog_next(struct reg_acl_changelog *s, struct reg_acl_change *out);
void reg_acl_changelog_end(struct reg_acl_changelog *s);

#endif
