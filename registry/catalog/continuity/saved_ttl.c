/* Each saved time is a row in T_META, which follows its check to another server:
 *
 *     "ttl", CreateIndex, check ID -> u64 remaining milliseconds */
#include "registry/catalog/continuity/saved_ttl.h"

#include "registry/codec.h"
#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/core/registered.h"
#include "registry/query/rows.h"

struct saved_ttl {
    struct slice check_id;
    uint64_t create_index;
    uint64_t remaining_ms;
};

void reg_save_ttls_add(struct buf *entries,
                       struct slice check_id,
                       uint64_t create_index,
                       uint64_t remaining_ms)
{
    buf_put_bytes(entries, check_id);
    buf_put_u64(entries, create_index);
    buf_put_u64(entries, remaining_ms);
}

static struct saved_ttl saved_ttl_read(struct rd *entries)
{
    struct saved_ttl entry;
    entry.check_id = rd_bytes(entries);
    entry.create_index = rd_u64(entries);
    entry.remaining_ms = rd_u64(entries);
    return entry;
}

static bool saved_ttls_are_valid(struct slice entries)
{
    struct rd in = rd_of(entries);
    for (unsigned n = 0; n < REG_SAVED_TTLS_MAX && rd_left(&in) > 0; n++) {
        if (saved_ttl_read(&in).check_id.len == 0) {
            return false;
        }
    }
    return rd_done(&in);
}

COMMAND_CODEC(reg_save_ttls,
              reg_command_save_ttls,
              REG_CMD_SAVE_TTLS,
              BYTES(node),
              BYTES(entries),
              CHECK(m->node.len > 0 && saved_ttls_are_valid(m->entries)));

static struct slice saved_ttl_key(struct key *k, struct slice check_id, uint64_t create_index)
{
    return registered_row_key(k, "ttl", create_index, check_id);
}

uint64_t reg_saved_ttl_ms(struct reg_reader *rd, struct slice check_id, uint64_t create_index)
{
    struct key k;
    struct slice value;
    if (!tx_get(rd->tx, T_META, saved_ttl_key(&k, check_id, create_index), &value)) {
        return 0;
    }
    struct rd in = rd_of(value);
    return rd_u64(&in);
}

void apply_save_ttls(struct reg *r, const struct reg_save_ttls *c, struct reg_result *out)
{
    (void)out; /* the command cannot fail */
    for (struct rd in = rd_of(c->entries); rd_left(&in) > 0;) {
        const struct saved_ttl entry = saved_ttl_read(&in);
        struct reg_check check;
        struct key k;
        char value[8];
        if (rows_find_check(r, c->node, entry.check_id, &check) &&
            check.create_index == entry.create_index && check.probe.kind == REG_PROBE_TTL &&
            reg_status_of(check.status) != REG_CRITICAL) {
            tx_put(r->tx, T_META, saved_ttl_key(&k, entry.check_id, entry.create_index),
                   index_value(entry.remaining_ms, value));
        }
    }
}

void saved_ttl_delete(struct reg *r, const struct reg_check *check)
{
    struct key k;
    if (check->probe.kind == REG_PROBE_TTL) { /* most of them have no row */
        (void)tx_del(r->tx, T_META, saved_ttl_key(&k, check->check_id, check->create_index));
    }
}
