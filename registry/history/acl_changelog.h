/* The change log of policies, roles, tokens, auth methods and binding rules.
 *
 * It omits login tokens, which would be most of it. It checks no permission, so the caller must
 * require acl:read. */
#ifndef REGISTRY_HISTORY_ACL_CHANGELOG_H_
#define REGISTRY_HISTORY_ACL_CHANGELOG_H_

#include "registry/acl/acl_object.h"
#include "registry/author.h"

struct reg_acl_change {
    uint64_t index;
    int64_t ms; /* Unix time, or 0 if unknown */
    struct reg_author by;
    bool existed, exists; /* before and after the change; at least one is true */
    bool has_expired;     /* the token was deleted because its lifetime ended */
    struct reg_acl before, after;
};

enum { REG_ACL_CHANGELOG_MAX = 500 };

/* The newest changes up to the reader's index. The fields are private. */
struct reg_acl_changelog {
    struct reg_reader *rd;
    unsigned count, next;
    struct acl_version {
        uint64_t number;
        struct slice key;
    } versions[2 * REG_ACL_CHANGELOG_MAX];
};

/* Fill @log, which stays valid until reg_read_end(). It examines a limited number of versions. */
void reg_acl_changelog(struct reg_reader *rd, struct reg_acl_changelog *log);
/* Return the next older change if its index is above @after. It stays valid until
 * reg_changelog_next() or reg_read_end(). A @log of zeros has no changes. */
bool reg_acl_changelog_next(struct reg_acl_changelog *log,
                            uint64_t after,
                            struct reg_acl_change *out);

#endif
