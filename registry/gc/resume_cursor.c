/* Stores resume cursors in T_META. The key is the kind and the node, and the value is the ID. */
#include "registry/gc/resume_cursor.h"

#include "registry/gc/gc_private.h"
#include "registry/gc/gc_rows.h"

static const struct slice kind_names[RESUME_KINDS] = {
    [RESUME_RENAME] = {"renaming", 8},    [RESUME_RENAME_TARGET] = {"renamed", 7},
    [RESUME_REHOME] = {"rehoming", 8},    [RESUME_SERVICES] = {"del-services", 12},
    [RESUME_CHECKS] = {"del-checks", 10}, [RESUME_SESSIONS] = {"move-sessions", 13}};

static struct slice cursor_key(struct key *k, enum resume_kind kind, struct slice node)
{
    key_reset(k);
    key_id(k, kind_names[kind]);
    key_name(k, node);
    return key_slice(k);
}

struct slice resume_cursor_get(struct reg *r,
                               enum resume_kind kind,
                               struct slice node,
                               struct buf *id)
{
    struct key k;
    struct slice v;
    if (tx_get(r->tx, T_META, cursor_key(&k, kind, node), &v)) {
        return gc_copy(id, v);
    }
    return buf_slice(id);
}

void resume_cursor_put(struct reg *r, enum resume_kind kind, struct slice node, struct slice id)
{
    struct key k;
    if (id.len > 0) {
        tx_put(r->tx, T_META, cursor_key(&k, kind, node), id);
    } else {
        (void)tx_del(r->tx, T_META, cursor_key(&k, kind, node)); /* the row is usually missing */
    }
}

void resume_cursor_clear(struct reg *r, struct slice node)
{
    for (enum resume_kind kind = 0; kind < RESUME_KINDS; kind++) {
        resume_cursor_put(r, kind, node, slice_of(NULL, 0));
    }
}
