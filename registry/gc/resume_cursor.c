/* In T_META: the kind and the node -> the id. */
#include "registry/gc/resume_cursor.h"

#include "registry/gc/collector.h"

static const struct slice kinds[PLACES] = {
    [RESUME_RENAME] = {"renaming", 8},    [RESUME_RENAME_TARGET] = {"renamed", 7},
    [RESUME_REHOME] = {"rehoming", 8},    [RESUME_SERVICES] = {"del-services", 12},
    [RESUME_CHECKS] = {"del-checks", 10}, [RESUME_SESSIONS] = {"move-sessions", 13}};

static struct slice place_key(struct key *k, enum place p, struct slice node)
{
    key_reset(k);
    key_id(k, kinds[p]);
    key_name(k, node);
    return key_slice(k);
}

struct slice resume_cursor_get(struct reg *r, enum place p, struct slice node, struct buf *id)
{
    struct key k;
    struct slice v;
    if (r->rules >= FEATURE_LAZY_DERIVED_DATA &&
        tx_get(r->tx, T_META, place_key(&k, p, node), &v)) {
        buf_add_slice(id, v);
        stored_must(buf_ok(id) ? 0 : E_NOMEM, "instance cursor");
    }
    return buf_slice(id);
}

void resume_cursor_put(struct reg *r, enum place p, struct slice node, struct slice id)
{
    struct key k;
    if (r->rules < FEATURE_LAZY_DERIVED_DATA) {
        return;
    }
    if (id.len > 0) {
        tx_put(r->tx, T_META, place_key(&k, p, node), id);
    } else {
        (void)tx_del(r->tx, T_META, place_key(&k, p, node)); /* as a rule there is none */
    }
}

void resume_cursor_clear(struct reg *r, struct slice node)
{
    for (enum place p = 0; p < PLACES; p++) {
        resume_cursor_put(r, p, node, slice_of(NULL, 0));
    }
}
