/* An auth method that is newer than the object is a different method with the same name.
 *
 * A global token can come from another datacenter, so its method may never have existed here. A row
 * of T_META therefore lists the methods whose global tokens the pending scan deletes. Without the
 * row, global tokens are treated like local ones. */
#include "registry/acl/acl_orphans.h"

#include "registry/acl/acl_local_deletion.h"
#include "registry/acl/acl_revocation.h"
#include "registry/gc/budget.h"
#include "registry/gc/orphans.h"

enum { METHODS_SIZE_MAX = 64 * 1024 };

static const struct slice methods_key = {"orphan-methods", 14};

static enum orphan_kind orphan_kind_of(unsigned kind)
{
    return kind == REG_ACL_TOKEN ? ORPHAN_TOKENS : ORPHAN_BINDING_RULES;
}

static bool acl_orphans_exclude(struct tx *tx, const struct reg_acl *a)
{
    struct slice methods;
    if (a->kind != REG_ACL_TOKEN || a->local || !tx_get(tx, T_META, methods_key, &methods)) {
        return false;
    }
    for (struct rd in = rd_of(methods); rd_ok(&in) && rd_left(&in) > 0;) {
        if (slice_ieq(rd_bytes(&in), a->method)) {
            return false;
        }
    }
    return true;
}

bool acl_is_orphan(struct tx *tx, const struct reg_acl *a)
{
    struct reg_acl method;
    if ((a->kind != REG_ACL_TOKEN && a->kind != REG_ACL_BINDING) || a->method.len == 0 ||
        !orphans_are_pending(tx, orphan_kind_of(a->kind)) || acl_orphans_exclude(tx, a)) {
        return false;
    }
    return !acl_get(tx, REG_ACL_METHOD, a->method, &method) ||
           method.create_index > a->create_index;
}

static void acl_orphans_add_method(struct reg *r, struct slice method)
{
    struct slice earlier = {NULL, 0};
    if (orphans_are_pending(r->tx, ORPHAN_TOKENS) &&
        !tx_get(r->tx, T_META, methods_key, &earlier)) {
        return;
    }
    if (earlier.len >= METHODS_SIZE_MAX) {
        (void)tx_del(r->tx, T_META, methods_key); /* it was found */
        return;
    }
    struct buf row = BUF_INIT;
    buf_add_slice(&row, earlier);
    buf_put_bytes(&row, method);
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "list of auth methods");
    tx_put(r->tx, T_META, methods_key, buf_slice(&row));
    buf_fini(&row);
}

void acl_orphans_start(struct reg *r, enum reg_acl_kind kind, struct slice method)
{
    if (kind == REG_ACL_TOKEN) {
        acl_orphans_add_method(r, method);
    }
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
    if (kind == ORPHAN_TOKENS) {
        acl_revocation_add(r, id);
    }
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
