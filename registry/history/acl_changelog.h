/* The change log of policies, roles, tokens, auth methods and binding rules.
 *
 * It omits login tokens, which would be most of it, and the creation of tokens, because nothing
 * depends on a new token. It checks no permission, so the caller must require acl:read. */
#ifndef REGISTRY_HISTORY_ACL_CHANGELOG_H_
#define REGISTRY_HISTORY_ACL_CHANGELOG_H_

#include "registry/acl/acl_object.h"
#include "registry/history/author.h"

struct reg_acl_change {
    uint64_t index;
    int64_t ms; /* Unix time, or 0 if unknown */
    struct reg_author by;
    bool existed, exists; /* before and after the change; at least one is true */
    struct reg_acl before, after;
};

enum { REG_ACL_CHANGELOG_MAX = 500 };

/* Iterate over the newest changes up to the reader's index, newest first. The number of token
 * versions that it examines is limited. Free the iterator before reg_read_end(). */
struct reg_acl_changelog *reg_acl_changelog(struct reg_reader *rd);
/* Return the index of the next change, or 0 at the end. */
uint64_t reg_acl_changelog_peek(const struct reg_acl_changelog *log);
/* Return the next change. It stays valid until reg_changelog_next() or reg_read_end(). */
bool reg_acl_changelog_next(struct reg_acl_changelog *log, struct reg_acl_change *out);
void reg_acl_changelog_end(struct reg_acl_changelog *log);

#endif
