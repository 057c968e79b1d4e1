/* A mark is an expiring row whose value is also its encoding: u64 entry, u64 index, u8 action. */
#include "registry/catalog/agent_marks.h"

#include "base/hash.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/reader_state.h"
#include "registry/gc/expiring_rows.h"

enum { MARKS_EXPIRED_AT_ONCE = 64 };

static const struct expiring_set marks_set = {"agent-mark", 65536,
                                              (int64_t)30 * 24 * 3600 * 1000000000};

uint64_t reg_mark_entry(bool is_service, struct slice id)
{
    return hash64_mix(hash64(hash64_mix(HASH64_INIT + is_service), id));
}

void reg_marks_read(struct reg_reader *rd, struct slice node_id, struct buf *out)
{
    struct key room;
    struct slice key;
    struct slice stored;
    const struct slice prefix = expiring_key(&room, &marks_set, node_id, SLICE_LIT(""));
    void *cursor = tx_cursor(rd->tx, T_META);
    for (bool more = tx_seek(cursor, prefix, &key, &stored); more && slice_starts(key, prefix);
         more = tx_next(cursor, &key, &stored)) {
        buf_add_slice(out, expiring_decode(stored).value);
    }
    tx_cursor_free(cursor);
}

bool reg_marks_next(struct rd *in, struct reg_mark *out)
{
    out->entry = rd_u64(in);
    out->index = rd_u64(in);
    out->action = rd_u8(in);
    return rd_ok(in) && out->action < REG_MARK_ACTIONS;
}

static bool marks_entry_has_agent(struct reg *r, const struct reg_deregister *entry)
{
    struct reg_service service;
    struct reg_check check;
    if (entry->service_id.len > 0) {
        return rows_find_service(r, entry->node, entry->service_id, &service) &&
               reg_origin_is_agent(service.origin);
    }
    return rows_find_check(r, entry->node, entry->check_id, &check) &&
           reg_origin_is_agent(check.origin);
}

static void marks_store(struct reg *r,
                        struct slice node_id,
                        const struct reg_deregister *entry,
                        enum reg_mark_action action,
                        bool is_conditional)
{
    const bool is_service = entry->service_id.len > 0;
    struct key key;
    struct buf mark = BUF_INIT;
    const uint64_t hash =
        reg_mark_entry(is_service, is_service ? entry->service_id : entry->check_id);
    buf_put_u64(&mark, hash);
    (void)expiring_key(&key, &marks_set, node_id, buf_slice(&mark));
    buf_reset(&mark);
    buf_put_u64(&mark, is_conditional ? hash64_mix(~hash) : hash);
    buf_put_u64(&mark, r->state.index);
    buf_put_u8(&mark, (uint8_t)action);
    stored_must(buf_ok(&mark) ? 0 : E_NOMEM, "mark");
    expiring_put(r, &marks_set, key_slice(&key), buf_slice(&mark));
    buf_fini(&mark);
}

static void marks_put(struct reg *r,
                      const struct reg_deregister *entry,
                      enum reg_mark_action action,
                      bool is_conditional)
{
    struct reg_node node;
    if (marks_entry_has_agent(r, entry) && handover_is_client_node(r, entry->node) &&
        rows_find_node(r, entry->node, &node)) {
        marks_store(r, node.id, entry, action, is_conditional);
    }
}

void agent_marks_add_check(struct reg *r, struct slice node_id, struct slice id)
{
    marks_store(r, node_id, &(struct reg_deregister){.check_id = id}, REG_MARK_DEREGISTERED, false);
}

void agent_marks_add(struct reg *r, const struct reg_deregister *entry, enum reg_mark_action action)
{
    marks_put(r, entry, action, false);
}

void agent_marks_add_conditional(struct reg *r, const struct reg_deregister *entry)
{
    if (r->feature_version < FEATURE_AGENT_RESYNC) {
        marks_put(r, entry, REG_MARK_DEREGISTERED, true);
    }
}

void agent_marks_expire(struct reg *r)
{
    expiring_collect(r, &marks_set, MARKS_EXPIRED_AT_ONCE);
}
