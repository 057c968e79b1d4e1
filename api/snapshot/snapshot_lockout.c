/* A token has acl:write if one of its policies grants it, directly or through a role. A policy's
 * datacenters, and a second policy that denies the permission, are not considered. */
#include "api/snapshot/snapshot_lockout.h"

#include "base/clock.h"
#include "base/hash.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_rules.h"

static void add_manager(struct lockout *lockout, struct slice id)
{
    (void)hash_map_put(&lockout->managers, hash64(HASH64_INIT, id), 0); /* it sets `failed` */
}

static bool is_manager(const struct lockout *lockout, struct slice id)
{
    return hash_map_find(&lockout->managers, hash64(HASH64_INIT, id)) != NULL;
}

static bool grants_acl_write(struct slice text)
{
    struct acl_rules rules = ACL_RULES_INIT;
    struct acl_rule rule;
    struct errmsg ignored;
    const bool grants = acl_rules_parse(text, &rules, &ignored) == 0 &&
                        acl_rules_decide(&rules, ACL_ACL, slice_of(NULL, 0), &rule) &&
                        rule.access == ACL_WRITE;
    acl_rules_fini(&rules);
    return grants;
}

static void lockout_add_links(struct buf *out, struct reg_list links)
{
    struct slice id;
    for (struct rd list = reg_list_iter(links); reg_list_next(&list, &id);) {
        buf_put_bytes(out, id);
    }
}

void lockout_add(struct lockout *lockout, const struct reg_acl *object, bool is_revoked)
{
    struct slice policy;
    if (object->kind == REG_ACL_POLICY && grants_acl_write(object->rules)) {
        add_manager(lockout, object->id);
    } else if (object->kind == REG_ACL_ROLE) {
        for (struct rd list = reg_list_iter(object->policies); reg_list_next(&list, &policy);) {
            buf_put_bytes(&lockout->roles, object->id);
            buf_put_bytes(&lockout->roles, policy);
        }
    } else if (object->kind == REG_ACL_TOKEN &&
               (object->expires_ns == 0 || object->expires_ns > clock_wall_ns())) {
        struct buf *links = is_revoked ? &lockout->revoked : &lockout->valid;
        lockout_add_links(links, object->policies);
        lockout_add_links(links, object->roles);
    }
}

static bool has_manager(const struct lockout *lockout, const struct buf *links)
{
    for (struct rd list = rd_of(buf_slice(links)); rd_left(&list) > 0;) {
        if (is_manager(lockout, rd_bytes(&list))) {
            return true;
        }
    }
    return false;
}

int lockout_end(struct lockout *lockout, bool *is_locked_out)
{
    add_manager(lockout, SLICE_LIT(ACL_MANAGEMENT_ID)); /* its rules are not stored */
    bool ok = buf_ok(&lockout->roles) && buf_ok(&lockout->revoked) && buf_ok(&lockout->valid);
    for (struct rd list = rd_of(buf_slice(&lockout->roles)); ok && rd_left(&list) > 0;) {
        const struct slice role = rd_bytes(&list);
        if (is_manager(lockout, rd_bytes(&list))) {
            add_manager(lockout, role);
        }
    }
    ok = ok && !lockout->managers.failed;
    *is_locked_out =
        ok && has_manager(lockout, &lockout->revoked) && !has_manager(lockout, &lockout->valid);
    hash_map_fini(&lockout->managers);
    buf_fini(&lockout->roles);
    buf_fini(&lockout->revoked);
    buf_fini(&lockout->valid);
    return ok ? 0 : E_NOMEM;
}
