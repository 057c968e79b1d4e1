/* A tombstone holds the registry index of its deletion. It outlives every replication round. */
#include "registry/acl/acl_local_deletion.h"

#include "registry/acl/acl_rows.h"
#include "registry/core/index.h"
#include "registry/gc/expiring_rows.h"

enum { TOMBSTONES_EXPIRED_AT_ONCE = 4 };

static const struct expiring_set acl_tombstones = {"acl-tombstone", 65536,
                                                   INT64_C(600) * 1000000000};

static struct slice acl_tombstone_key(struct key *key, const struct reg_acl *object)
{
    struct key id;
    key_reset(&id);
    key_name(&id, object->id);
    const char kind = (char)('0' + object->kind);
    return expiring_key(key, &acl_tombstones, slice_of(&kind, 1), key_slice(&id));
}

void acl_tombstone_put(struct reg *r, const struct reg_acl *object)
{
    struct key key;
    char index[sizeof(uint64_t)];
    expiring_collect(r, &acl_tombstones, TOMBSTONES_EXPIRED_AT_ONCE);
    expiring_put(r, &acl_tombstones, acl_tombstone_key(&key, object),
                 index_value(r->state.index, index));
    /* The next round must begin at this index or later, even if nothing else has changed. */
    index_bump(r, reg_acl_watch((enum reg_acl_kind)object->kind), slice_of(NULL, 0));
}

bool acl_tombstone_is_newer(struct reg *r, const struct reg_acl_op *op)
{
    struct key key;
    struct expiring_row row;
    if (op->reset == 0 || !expiring_find(r->tx, acl_tombstone_key(&key, &op->object), &row)) {
        return false;
    }
    struct rd in = rd_of(row.value);
    return rd_u64(&in) > op->reset;
}
