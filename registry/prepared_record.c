/* Encodes and decodes prepared queries. */
#include "registry/prepared_record.h"

#include "registry/command.h"

static void put_list(struct buf *b, struct reg_list l)
{
    buf_put_bytes(b, l.raw);
}

static struct reg_list get_list(struct rd *r)
{
    struct reg_list l = {rd_bytes(r)};
    r->failed = r->failed || !reg_list_valid(l);
    return l;
}

void reg_prepared_encode(struct buf *b, const struct reg_prepared *q)
{
    buf_put_u8(b, 1);
    buf_put_bytes(b, q->id);
    buf_put_bytes(b, q->name);
    buf_put_bytes(b, q->session);
    buf_put_bytes(b, q->token);
    buf_put_bytes(b, q->template_type);
    buf_put_bytes(b, q->template_regexp);
    buf_put_u8(b, q->remove_empty_tags);
    buf_put_bytes(b, q->service);
    buf_put_u32(b, (uint32_t)q->failover_nearest);
    put_list(b, q->failover_dcs);
    buf_put_u8(b, q->only_passing);
    put_list(b, q->ignore_checks);
    buf_put_bytes(b, q->near);
    put_list(b, q->tags);
    put_list(b, q->node_meta);
    put_list(b, q->service_meta);
    buf_put_u8(b, q->connect);
    buf_put_bytes(b, q->ttl);
    buf_put_u64(b, q->create_index);
    buf_put_u64(b, q->modify_index);
}

int reg_prepared_decode(struct slice s, struct reg_prepared *q)
{
    struct rd r = rd_of(s);
    bool known = rd_u8(&r) == 1;
    q->id = rd_bytes(&r);
    q->name = rd_bytes(&r);
    q->session = rd_bytes(&r);
    q->token = rd_bytes(&r);
    q->template_type = rd_bytes(&r);
    q->template_regexp = rd_bytes(&r);
    q->remove_empty_tags = rd_u8(&r) != 0;
    q->service = rd_bytes(&r);
    q->failover_nearest = (int32_t)rd_u32(&r);
    q->failover_dcs = get_list(&r);
    q->only_passing = rd_u8(&r) != 0;
    q->ignore_checks = get_list(&r);
    q->near = rd_bytes(&r);
    q->tags = get_list(&r);
    q->node_meta = get_list(&r);
    q->service_meta = get_list(&r);
    q->connect = rd_u8(&r) != 0;
    q->ttl = rd_bytes(&r);
    q->create_index = rd_u64(&r);
    q->modify_index = rd_u64(&r);
    return known && rd_done(&r) ? 0 : E_CORRUPT;
}

void reg_command_prepared(struct buf *b, const struct reg_prepared_op *c)
{
    const size_t at = reg_command_begin(b, REG_CMD_PREPARED);
    buf_put_u8(b, c->verb);
    reg_prepared_encode(b, &c->q);
    reg_command_end(b, at);
}

int reg_prepared_op_decode(struct slice body, struct reg_prepared_op *c)
{
    if (body.len == 0) {
        return E_CORRUPT;
    }
    c->verb = (uint8_t)body.p[0];
    return reg_prepared_decode(slice_of(body.p + 1, body.len - 1), &c->q);
}
