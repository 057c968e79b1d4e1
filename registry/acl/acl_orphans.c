/* An auth method that is newer than the object is a different method with the same name. */
#include "registry/acl/acl_orphans.h"

#include "registry/gc/budget.h"
#include "registry/gc/orphans.h"

static enum orphan_kind orphan_kind_of(unsigned kind)
{
    return kind == REG_ACL_TOKEN ? ORPHAN_TOKENS : ORPHAN_BINDING_RULES;
}

bool acl_is_orphan(struct tx *tx, const struct reg_acl *a)
{
    struct reg_acl method;
    if ((a->kind != REG_ACL_TOKEN && a->kind != REG_ACL_BINDING) || a->method.len == 0 ||
        !orphans_are_pending(tx, orphan_kind_of(a->kind))) {
        return false;
    }
    return !acl_get(tx, REG_ACL_METHOD, a->method, &method) ||
           method.create_index > a->create_index;
}

void acl_orphans_start(struct reg *r, enum reg_acl_kind kind)
{
    orphans_start(r, orphan_kind_of(kind));
}

static bool acl_record_is_orphan(struct tx *tx, struct slice record, struct slice *id)
{
    struct reg_acl a;
    stored_must(reg_acl_decode(record, &a), "ACL object");
    *id = a.id;
    return acl_is_orphan(tx, &a);
}

static void acl_remove_orphan(struct reg *r, enum orphan_kind kind, struct slice id)
{
    acl_take(r, kind == ORPHAN_TOKENS ? REG_ACL_TOKEN : REG_ACL_BINDING, id);
}

static unsigned acl_orphans_continue(struct reg *r, enum reg_acl_kind kind)
{
    struct orphan_scan scan = {.kind = orphan_kind_of(kind),
                               .table = T_ACL,
                               .is_orphan = acl_record_is_orphan,
                               .remove = acl_remove_orphan};
    acl_id_key(&scan.prefix, kind, slice_of(NULL, 0));
    return orphans_continue(r, &scan).steps * COST_CHECK_US;
}

unsigned acl_orphans_collect(struct reg *r)
{
    const unsigned cost_us = acl_orphans_continue(r, REG_ACL_TOKEN);
    return cost_us > 0 ? cost_us : acl_orphans_continue(r, REG_ACL_BINDING);
}
