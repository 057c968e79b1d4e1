/* The tags of an instance with EnableTagOverride have two writers. So that its owner can register
 * it again without a say on them, a hash of the tags that the owner gave last lies in T_INDEX,
 * under "tags", CreateIndex and id, from the first tags of somebody else on. Only other tags than
 * those count as new ones. */
#include "registry/catalog/owner.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"
#include "registry/catalog/agent_marks.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/rejoin.h"
#include "registry/catalog/write/rows.h"
#include "registry/gc/resume_cursor.h"

enum { PART_MAX = 128, PART_LOOKS = 4096 };

/* May whoever writes records of origin @by not change the definition of one of origin @was? */
static bool is_foreign(uint8_t was, uint8_t by)
{
    return was != by && (by == REG_ORIGIN_CATALOG || was == REG_ORIGIN_SYSTEM);
}

/* ---- tags ---- */

static void tags_key(struct key *k, const struct reg_service *s)
{
    char created[21];
    int n = snprintf(created, sizeof created, "%" PRIu64, s->create_index);
    key_reset(k);
    key_id(k, SLICE_LIT("tags"));
    key_id(k, slice_of(created, (size_t)n)); /* 20 digits at most */
    key_id(k, s->id);
}

/* Somebody else changes the tags of @was, which are the owner's if nothing is noted yet. */
static void tags_note(struct reg *r, const struct reg_service *was)
{
    struct key k;
    struct slice v;
    struct buf hash = BUF_INIT;
    tags_key(&k, was);
    if (!tx_get(r->tx, T_INDEX, key_slice(&k), &v)) {
        buf_put_u64(&hash, hash64(HASH64_INIT, was->tags.raw));
        stored_must(buf_ok(&hash) ? 0 : E_NOMEM, "hash of tags");
        tx_put(r->tx, T_INDEX, key_slice(&k), buf_slice(&hash));
    }
    buf_fini(&hash);
}

/* Were @tags the owner's when somebody else changed them? */
static bool tags_are_noted(struct reg *r, const struct reg_service *was, struct reg_list tags)
{
    struct key k;
    struct slice v;
    tags_key(&k, was);
    if (!tx_get(r->tx, T_INDEX, key_slice(&k), &v)) {
        return false;
    }
    struct rd rd = rd_of(v);
    return rd_u64(&rd) == hash64(HASH64_INIT, tags.raw);
}

void owner_forget_service(struct reg *r, const struct reg_service *s)
{
    struct key k;
    if (s->enable_tag_override) {
        tags_key(&k, s);
        (void)tx_del(r->tx, T_INDEX, key_slice(&k)); /* as a rule there is none */
    }
}

/* ---- writing ---- */

void owner_keep_service(struct reg *r, const struct reg_service *was, struct reg_service *s)
{
    const struct reg_list tags = s->tags;
    if (is_foreign(was->origin, s->origin)) {
        *s = *was;
        if (was->enable_tag_override && !slice_eq(tags.raw, was->tags.raw)) {
            tags_note(r, was);
            s->tags = tags;
        }
    } else if (s->enable_tag_override && tags_are_noted(r, was, tags)) {
        s->tags = was->tags;
    } else {
        owner_forget_service(r, was);
    }
}

/* Returns true if a result will follow a status that was written through the catalog. Maintenance
 * and serfHealth have no next result. The check of a client agent has a type but no definition. */
static bool owner_expects_result(const struct reg_check *c)
{
    return c->probe.kind != REG_PROBE_NONE ||
           (reg_origin_is_agent(c->origin) && c->type.len > 0 && !slice_is(c->type, "maintenance"));
}

bool owner_keep_check(const struct reg_check *was, struct reg_check *c)
{
    const struct slice status = c->status;
    const struct slice output = c->output;
    if (!is_foreign(was->origin, c->origin)) {
        return false;
    }
    *c = *was;
    if (owner_expects_result(was) && reg_status_of(status) != REG_STATUS_OTHER) {
        c->status = status;
        c->output = output;
    }
    return !slice_eq(c->status, was->status);
}

bool owner_keeps_replaced(const struct reg_check *c)
{
    return c->origin != REG_ORIGIN_AGENT || slice_is(c->type, "maintenance");
}

/* ---- deleting ---- */

/* Pack the ids of what the catalog brought to the node. */
static void list_catalog_services(struct reg *r, struct slice node, struct buf *out)
{
    struct buf ids = BUF_INIT;
    struct reg_service s;
    rows_service_ids(r, node, &ids);
    struct rd it = rd_of(buf_slice(&ids));
    while (rd_left(&it) > 0) {
        struct slice id = rd_bytes(&it);
        if (rows_find_service(r, node, id, &s) && s.origin == REG_ORIGIN_CATALOG) {
            buf_put_bytes(out, id);
        }
    }
    buf_fini(&ids);
}

static void list_catalog_checks(struct reg *r, struct slice node, struct buf *out)
{
    struct buf ids = BUF_INIT;
    struct reg_check c;
    rows_check_ids(r, node, &ids);
    struct rd it = rd_of(buf_slice(&ids));
    while (rd_left(&it) > 0) {
        struct slice id = rd_bytes(&it);
        if (rows_find_check(r, node, id, &c) && c.origin == REG_ORIGIN_CATALOG) {
            buf_put_bytes(out, id);
        }
    }
    buf_fini(&ids);
}

static void delete_from_server(struct reg *r, struct slice node)
{
    struct reg_result unused = {.ok = true};
    struct buf ids = BUF_INIT;
    list_catalog_services(r, node, &ids);
    struct rd it = rd_of(buf_slice(&ids));
    while (rd_left(&it) > 0 && txn_goes_on(r, STEPS_DELETE)) {
        catalog_drop_service(r, node, rd_bytes(&it));
    }
    stored_must(buf_ok(&ids) ? 0 : E_NOMEM, "list of services");
    buf_reset(&ids);
    list_catalog_checks(r, node, &ids);
    stored_must(buf_ok(&ids) ? 0 : E_NOMEM, "list of checks");
    it = rd_of(buf_slice(&ids));
    while (rd_left(&it) > 0 && txn_goes_on(r, STEPS_DELETE)) {
        apply_deregister(r, &(struct reg_deregister){.node = node, .check_id = rd_bytes(&it)},
                         &unused);
    }
    buf_fini(&ids);
}

/* What the catalog brought among the next rows of a server's node. */
struct part {
    struct buf ids;
    struct buf last; /* that was looked at */
    unsigned n, looks;
    bool more;
};

static bool part_take(struct part *p, struct slice id, uint8_t origin)
{
    p->more = p->n == PART_MAX || p->looks == PART_LOOKS;
    if (p->more) {
        return false;
    }
    p->looks++;
    buf_reset(&p->last);
    buf_add_slice(&p->last, id);
    if (origin == REG_ORIGIN_CATALOG) {
        buf_put_bytes(&p->ids, id);
        p->n++;
    }
    return true;
}

static bool part_service(void *arg, const struct reg_service *s)
{
    return part_take(arg, s->id, s->origin);
}

static bool part_check(void *arg, const struct reg_check *c)
{
    return part_take(arg, c->check_id, c->origin);
}

/* Delete the next services, or checks. False: there are no more. */
static bool delete_part(struct reg *r, struct slice node, enum resume_kind at)
{
    struct part p = {.ids = BUF_INIT, .last = BUF_INIT};
    struct buf place = BUF_INIT;
    struct reg_result unused = {.ok = true};
    const struct slice after = resume_cursor_get(r, at, node, &place);
    if (at == RESUME_SERVICES) {
        rows_each_service(r, node, after, part_service, &p);
    } else {
        rows_each_check(r, node, after, part_check, &p);
    }
    stored_must(buf_ok(&p.ids) && buf_ok(&p.last) ? 0 : E_NOMEM, "list of entries");
    for (struct rd it = rd_of(buf_slice(&p.ids)); rd_left(&it) > 0;) {
        struct reg_deregister c = {.node = node};
        *(at == RESUME_SERVICES ? &c.service_id : &c.check_id) = rd_bytes(&it);
        apply_deregister(r, &c, &unused);
    }
    if (p.last.len > 0) {
        resume_cursor_put(r, at, node, buf_slice(&p.last));
    }
    buf_fini(&place);
    buf_fini(&p.last);
    buf_fini(&p.ids);
    return p.more;
}

/* As delete_from_server(), by several commands: the sender goes on while one changes something. */
static void delete_parts(struct reg *r, struct slice node)
{
    if (delete_part(r, node, RESUME_SERVICES) || delete_part(r, node, RESUME_CHECKS)) {
        r->touches++; /* there is more */
        return;
    }
    resume_cursor_put(r, RESUME_SERVICES, node, slice_of(NULL, 0));
    resume_cursor_put(r, RESUME_CHECKS, node, slice_of(NULL, 0));
}

void owner_delete(struct reg *r,
                  const struct reg_deregister *c,
                  bool parts,
                  bool is_final,
                  struct reg_result *out)
{
    struct reg_service s;
    struct reg_check k;
    if (!rows_node_is_server(r, c->node)) {
        if (is_final) {
            agent_marks_add(r, c, REG_MARK_DEREGISTERED);
        } else {
            agent_marks_add_conditional(r, c);
            rejoin_save_instance(r, c->node, c->service_id);
        }
        apply_deregister(r, c, out);
    } else if (c->service_id.len == 0 && c->check_id.len == 0 && parts) {
        delete_parts(r, c->node);
    } else if (c->service_id.len == 0 && c->check_id.len == 0) {
        delete_from_server(r, c->node);
    } else if (c->service_id.len > 0 ? !rows_find_service(r, c->node, c->service_id, &s) ||
                                           s.origin == REG_ORIGIN_CATALOG
                                     : !rows_find_check(r, c->node, c->check_id, &k) ||
                                           k.origin == REG_ORIGIN_CATALOG) {
        apply_deregister(r, c, out);
    }
}
