/* The configuration is one row of T_META. A command contains the same record, whose indexes are
 * ignored. */
#include "registry/operator/autopilot.h"

#include "registry/codec.h"
#include "registry/core/reader_state.h"

static const struct slice row_key = {"autopilot", 9};

FIELDS(reg_autopilot,
       VERSION(1),
       BOOL(cleanup_dead_servers),
       BOOL(disable_upgrade_migration),
       I64(last_contact_threshold_ns),
       I64(server_stabilization_ns),
       U64(max_trailing_logs),
       U64(min_quorum),
       BYTES(redundancy_zone_tag),
       BYTES(upgrade_version_tag),
       U64(create_index),
       U64(modify_index));

FIELDS(reg_autopilot_op, BOOL(cas), U64(index), FIELD(reg_autopilot, a));
DECODER(reg_autopilot_op_decode, reg_autopilot_op, E_CORRUPT, REJECT_TRAILING);

struct reg_autopilot reg_autopilot_default(void)
{
    return (struct reg_autopilot){
        .cleanup_dead_servers = true,
        .last_contact_threshold_ns = 200000000,
        .server_stabilization_ns = 10000000000,
        .max_trailing_logs = 250,
    };
}

/* What is stored. False: nothing, and @a holds the defaults. */
static bool load(struct tx *tx, struct reg_autopilot *a)
{
    struct slice v;
    if (!tx_get(tx, T_META, row_key, &v)) {
        *a = reg_autopilot_default();
        a->create_index = a->modify_index = 1;
        return false;
    }
    stored_must(reg_autopilot_unpack_row(v, a), "autopilot configuration");
    return true;
}

void reg_command_autopilot(struct buf *b, const struct reg_autopilot *a, bool cas, uint64_t index)
{
    size_t at = reg_command_begin(b, REG_CMD_AUTOPILOT);
    reg_autopilot_op_pack(b, &(struct reg_autopilot_op){.cas = cas, .index = index, .a = *a});
    reg_command_end(b, at);
}

void reg_autopilot_get(struct reg_reader *rd, struct reg_autopilot *out)
{
    (void)load(rd->tx, out); /* the defaults will do as well */
}

void apply_autopilot(struct reg *r, const struct reg_autopilot_op *c, struct reg_result *out)
{
    struct reg_autopilot was;
    struct reg_autopilot a = c->a;
    bool had = load(r->tx, &was);
    if (c->cas && was.modify_index != c->index) {
        out->ok = false;
        return;
    }
    a.create_index = had ? was.create_index : r->state.index;
    a.modify_index = r->state.index;
    buf_reset(&r->scratch);
    reg_autopilot_pack(&r->scratch, &a);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "autopilot configuration");
    tx_put(r->tx, T_META, row_key, buf_slice(&r->scratch));
}
