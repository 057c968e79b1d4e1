/* Encodes and reads the item that marks a session as cluster-owned. */
#include "registry/cluster_session.h"

#include "base/err.h"

enum { FLAG_DEFAULT_CHECK = 1 };

/* Returns the unpaired last item of the service checks, or an empty slice if there is none. */
static struct slice ownership_item(const struct reg_session *s)
{
    struct slice last = {NULL, 0};
    if (reg_list_count(s->service_checks) % 2 == 1) {
        struct rd it = reg_list_iter(s->service_checks);
        struct slice item;
        while (reg_list_next(&it, &item)) {
            last = item;
        }
    }
    return last;
}

int reg_session_make_cluster_owned(struct reg_session *s, struct buf *storage)
{
    struct buf ownership = BUF_INIT;
    buf_put_u8(&ownership, reg_list_count(s->node_checks) > 0 ? FLAG_DEFAULT_CHECK : 0);
    buf_add_slice(&ownership, s->node);

    struct reg_list_builder list;
    struct slice item;
    reg_list_begin(&list, storage);
    for (struct rd it = reg_list_iter(s->service_checks); reg_list_next(&it, &item);) {
        reg_list_add(&list, item);
    }
    reg_list_add(&list, buf_slice(&ownership));
    const size_t service_checks_size = reg_list_end(&list).raw.len;
    reg_list_begin(&list, storage);
    const struct reg_list no_checks = reg_list_end(&list);

    const bool ok = buf_ok(&ownership) && buf_ok(storage);
    buf_fini(&ownership);
    if (!ok) {
        return E_NOMEM;
    }
    s->service_checks.raw = slice_of(storage->p, service_checks_size);
    if (!reg_list_absent(s->node_checks)) {
        s->node_checks = no_checks;
    }
    return 0;
}

bool reg_session_is_cluster_owned(const struct reg_session *s)
{
    return ownership_item(s).len > 0;
}

bool reg_session_is_movable(const struct reg_session *s)
{
    return reg_list_count(s->service_checks) == 1 && reg_list_count(s->node_checks) == 0 &&
           reg_session_is_cluster_owned(s);
}

bool reg_session_shows_default_check(const struct reg_session *s)
{
    const struct slice item = ownership_item(s);
    return item.len > 0 && (item.p[0] & FLAG_DEFAULT_CHECK) != 0;
}

bool reg_session_is_allowed(const struct acl *acl,
                            const struct reg_session *s,
                            enum acl_access access)
{
    if (acl_may(acl, ACL_SESSION, s->node, access)) {
        return true;
    }
    const struct slice item = ownership_item(s);
    return item.len > 1 && acl_may(acl, ACL_SESSION, slice_of(item.p + 1, item.len - 1), access);
}
