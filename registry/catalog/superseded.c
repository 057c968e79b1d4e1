/* The entries with one ID are found on each server's node, by that ID and by the prefix "ID@". */
#include "registry/catalog/superseded.h"

#include "registry/catalog/commands.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/write/rows.h"
#include "registry/codec.h"
#include "registry/core/reader_state.h"

COMMAND_CODEC(reg_supersede,
              reg_command_supersede,
              REG_CMD_SUPERSEDE,
              BYTES(node),
              BYTES(id),
              BYTES(successor_node),
              BYTES(successor_id),
              U64(decided_index));

static struct slice plain_id(const struct reg_service *s)
{
    return shared_id_plain(s->id, s->address);
}

bool reg_is_replaced_by(const struct reg_service *other, const struct reg_service *s)
{
    return s->origin == REG_ORIGIN_CLUSTER && other->origin == REG_ORIGIN_CLUSTER &&
           slice_eq(plain_id(other), plain_id(s)) &&
           !(slice_eq(other->id, s->id) && reg_owned_same(other, s));
}

/* ---- the other entries with an ID ---- */

void reg_each_replaced(struct reg_reader *rd,
                       const struct reg_service *s,
                       void (*visit)(void *arg, const struct reg_service *old),
                       void *arg)
{
    struct shared_id_iter it;
    struct reg_service old;
    shared_id_search(rd, &it, plain_id(s), SHARED_ID_ALL);
    while (shared_id_next(&it, &old)) {
        if (reg_is_replaced_by(&old, s)) {
            visit(arg, &old);
        }
    }
    shared_id_end(&it);
}

struct siblings {
    const struct reg_service *of;
    struct slice prefix; /* the plain ID and '@' */
    struct buf entries;  /* node, ID, node, ID ... */
    unsigned count;
    unsigned count_max;
    uint64_t foreign_index; /* highest CreateIndex of those that belong to another service */
};

static void siblings_add(struct siblings *found, const struct reg_service *s)
{
    if (found->count < found->count_max && reg_is_replaced_by(s, found->of)) {
        buf_put_bytes(&found->entries, s->node);
        buf_put_bytes(&found->entries, s->id);
        if (!slice_ieq(s->name, found->of->name) && s->create_index > found->foreign_index) {
            found->foreign_index = s->create_index;
        }
        found->count++;
    }
}

static bool siblings_visit(void *arg, const struct reg_service *s)
{
    struct siblings *found = arg;
    if (!slice_starts(s->id, found->prefix)) {
        return false;
    }
    siblings_add(found, s);
    return found->count < found->count_max;
}

/* Finds up to @count_max other entries with the ID of @s. The caller frees @found->entries.
 * shared_id_search() needs a reader, which would not see the writes of the current command. */
static void siblings_find(struct reg *r,
                          const struct reg_service *s,
                          unsigned count_max,
                          struct siblings *found)
{
    struct buf nodes = BUF_INIT;
    struct buf prefix = BUF_INIT;
    struct reg_service other;
    shared_id_append(&prefix, (struct shared_id){.plain = plain_id(s)});
    stored_must(buf_ok(&prefix) ? 0 : E_NOMEM, "service ID");
    *found = (struct siblings){
        .of = s, .prefix = buf_slice(&prefix), .entries = BUF_INIT, .count_max = count_max};
    rows_server_nodes(r, &nodes);
    for (struct rd it = rd_of(buf_slice(&nodes)); found->count < count_max && rd_left(&it) > 0;) {
        const struct slice node = rd_bytes(&it);
        if (rows_find_service(r, node, plain_id(s), &other)) {
            siblings_add(found, &other);
        }
        rows_each_service(r, node, found->prefix, siblings_visit, found);
    }
    stored_must(buf_ok(&found->entries) ? 0 : E_NOMEM, "list of instances");
    buf_fini(&prefix);
    buf_fini(&nodes);
}

/* ---- the latest registration ---- */

void superseded_note_registration(struct reg *r, struct slice node, struct slice id)
{
    struct reg_service s;
    struct siblings found;
    if (r->command_type != REG_CMD_REGISTER || !rows_find_service(r, node, id, &s) ||
        s.origin != REG_ORIGIN_CLUSTER || s.create_index == r->state.index) {
        return;
    }
    siblings_find(r, &s, 1, &found);
    if (found.count > 0) {
        registered_index_put(r, &s);
    }
    buf_fini(&found.entries);
}

/* ---- removal by the leader ---- */

static bool changed_after(struct reg *r, const struct reg_service *s, uint64_t index)
{
    struct buf ids = BUF_INIT;
    struct reg_check check;
    bool changed = s->modify_index > index || registered_index_get(r->tx, s) > index;
    rows_instance_check_ids(r, s->node, s->id, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); !changed && rd_left(&it) > 0;) {
        changed = rows_find_check(r, s->node, rd_bytes(&it), &check) && check.modify_index > index;
    }
    buf_fini(&ids);
    return changed;
}

void apply_supersede(struct reg *r, const struct reg_supersede *c, struct reg_result *out)
{
    struct reg_service old;
    struct reg_service successor;
    out->ok = rows_find_service(r, c->node, c->id, &old) &&
              rows_find_service(r, c->successor_node, c->successor_id, &successor) &&
              reg_is_replaced_by(&old, &successor) && slice_ieq(old.name, successor.name) &&
              !changed_after(r, &old, c->decided_index);
    if (out->ok) {
        catalog_drop_service(r, c->node, c->id);
    }
}

/* ---- replacement by a registration ---- */

static bool declares_unique(const struct reg_register *c)
{
    return (c->flags & REG_REG_SERVICE) != 0 && (c->flags & REG_REG_UNIQUE_ID) != 0;
}

bool superseded_by(const struct reg_register *c, const struct reg_service *other)
{
    return declares_unique(c) && reg_is_replaced_by(other, &c->service);
}

static void replace_entry(struct reg *r,
                          const struct reg_register *c,
                          struct slice node,
                          struct slice id)
{
    struct buf keep = BUF_INIT;
    struct reg_service old;
    if (rows_keep_service(r, node, id, &keep, &old)) {
        catalog_drop_service(r, node, id);
        if ((c->flags & REG_REG_BY_OLD_HOST) == 0) {
            departed_note_replaced(r, &old, (c->flags & (REG_REG_OWN_IDS | REG_REG_BY_HOST)) == 0);
        }
    }
    buf_fini(&keep);
}

bool superseded_replace(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    struct siblings found;
    if (!declares_unique(c)) {
        return true;
    }
    siblings_find(r, &c->service, REG_REPLACED_MAX, &found);
    const bool allowed =
        (c->flags & REG_REG_FREE_IDS) == 0 || found.foreign_index <= c->authorized_index;
    for (struct rd it = rd_of(buf_slice(&found.entries)); allowed && rd_left(&it) > 0;) {
        const struct slice node = rd_bytes(&it);
        replace_entry(r, c, node, rd_bytes(&it));
    }
    buf_fini(&found.entries);
    if (!allowed) {
        result_fail(out, E_BUSY, "Another service has registered the ID \"%.*s\"; try again",
                    (int)c->service.id.len, c->service.id.p);
        return false;
    }
    out->ok = found.count < REG_REPLACED_MAX;
    return out->ok;
}
