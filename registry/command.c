/* Commands contain records in their stored form (model.c), so the log carries a new field of a
 * record without a change here. */
#include "registry/command.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/rand.h"
#include "registry/author.h"
#include "registry/codec.h"

/* ---- Framing ---- */

size_t reg_command_begin(struct buf *b, enum reg_command_type type)
{
    const size_t at = codec_length_begin(b);
    buf_put_u8(b, (uint8_t)type);
    return at;
}

void reg_command_end(struct buf *b, size_t at)
{
    b->failed = b->failed || b->len - at - CODEC_LENGTH_SIZE > REG_COMMAND_SIZE_MAX;
    codec_length_end(b, at);
}

int reg_command_open(struct slice encoded, struct reg_command *out)
{
    struct rd in = rd_of(encoded);
    const struct slice content = rd_bytes(&in);
    if (!rd_done(&in) || content.len == 0 || content.len > REG_COMMAND_SIZE_MAX) {
        return E_CORRUPT;
    }
    out->type = (uint8_t)content.p[0];
    out->body = slice_from(content, 1);
    if (write_scope_split(&out->type, &out->body, &out->scope) != 0) {
        return E_CORRUPT;
    }
    return reg_author_split(&out->type, &out->body, &out->author);
}

int write_scope_split(uint8_t *type, struct slice *body, struct slice *scope)
{
    *scope = (struct slice){NULL, 0};
    if ((*type & WRITE_SCOPE_BIT) == 0) {
        return 0;
    }
    if (body->len < CODEC_LENGTH_SIZE) {
        return E_CORRUPT;
    }
    struct rd end = rd_of(slice_from(*body, body->len - CODEC_LENGTH_SIZE));
    const size_t size = rd_u32(&end);
    if (size > body->len - CODEC_LENGTH_SIZE) {
        return E_CORRUPT;
    }
    body->len -= CODEC_LENGTH_SIZE + size;
    *scope = (struct slice){body->p + body->len, size};
    *type ^= WRITE_SCOPE_BIT;
    return 0;
}

void result_fail(struct reg_result *out, int status, const char *fmt, ...)
{
    va_list ap;
    out->status = status;
    out->ok = false;
    va_start(ap, fmt);
    (void)vsnprintf(out->text, sizeof out->text, fmt, ap); /* a long message is truncated */
    va_end(ap);
}

/* ---- The catalog ---- */

void reg_command_register(struct buf *b, const struct reg_register *c)
{
    assert(c->n_checks <= REG_CHECKS_MAX);
    const size_t at = reg_command_begin(b, REG_CMD_REGISTER);
    buf_put_u32(b, c->flags);
    reg_node_nested_pack(b, &c->node);
    if ((c->flags & REG_REG_SERVICE) != 0) {
        reg_service_nested_pack(b, &c->service);
    }
    buf_put_u16(b, (uint16_t)c->n_checks);
    for (unsigned i = 0; i < c->n_checks; i++) {
        reg_check_nested_pack(b, &c->checks[i]);
    }
    if ((c->flags & REG_REG_REPLACE_AUTHORIZED) != 0) {
        buf_put_u64(b, c->authorized_index);
    }
    reg_command_end(b, at);
}

int reg_register_open(struct slice body, struct reg_register *c, struct rd *checks)
{
    *checks = rd_of(body);
    memset(c, 0, sizeof *c);
    c->flags = rd_u32(checks);
    if (reg_node_decode(rd_bytes(checks), &c->node) != 0) {
        return E_CORRUPT;
    }
    if ((c->flags & REG_REG_SERVICE) != 0 &&
        reg_service_decode(rd_bytes(checks), &c->service) != 0) {
        return E_CORRUPT;
    }
    c->n_checks = rd_u16(checks);
    return rd_ok(checks) ? 0 : E_CORRUPT;
}

int reg_register_decode(struct slice body,
                        struct reg_register *c,
                        struct reg_check *checks,
                        unsigned checks_max)
{
    struct rd r;
    if (reg_register_open(body, c, &r) != 0 || c->n_checks > checks_max) {
        return E_CORRUPT;
    }
    for (unsigned i = 0; i < c->n_checks; i++) {
        if (reg_check_decode(rd_bytes(&r), &checks[i]) != 0) {
            return E_CORRUPT;
        }
    }
    c->checks = checks;
    c->authorized_index = (c->flags & REG_REG_REPLACE_AUTHORIZED) != 0 ? rd_u64(&r) : 0;
    return rd_done(&r) ? 0 : E_CORRUPT;
}

COMMAND_CODEC(reg_deregister,
              reg_command_deregister,
              REG_CMD_DEREGISTER,
              BYTES(node),
              BYTES(service_id),
              BYTES(check_id),
              DEFAULT(decided_index, 0),
              DEFAULT(only_drain, false),
              OPTIONAL(m->decided_index != 0 || m->only_drain,
                       U64(decided_index),
                       OPTIONAL(m->only_drain, BOOL(only_drain), CHECK(m->only_drain)),
                       CHECK(m->decided_index != 0 || m->only_drain)));

/* Older logs have no modify_index. */
COMMAND_CODEC(reg_check_status,
              reg_command_check_status,
              REG_CMD_CHECK_STATUS,
              BYTES(node),
              BYTES(check_id),
              BYTES(status),
              BYTES(output),
              U64(create_index),
              DEFAULT(modify_index, 0),
              OPTIONAL(m->modify_index != 0, U64(modify_index), CHECK(m->modify_index != 0)));

/* ---- Keys and sessions ---- */

static bool has_session(const struct reg_kv_op *c)
{
    return c->verb == REG_KV_LOCK || c->verb == REG_KV_UNLOCK || c->verb == REG_KV_CHECK_SESSION;
}

/* Older verbs have no session. */
COMMAND_CODEC(reg_kv_op,
              reg_command_kv,
              REG_CMD_KV,
              CLEAR(),
              U8(verb),
              BYTES(key),
              U64(flags),
              U64(index),
              BYTES(value),
              WHEN(has_session(m), BYTES(session)));

COMMAND_CODEC(reg_session_op,
              reg_command_session,
              REG_CMD_SESSION,
              U8(verb),
              NESTED(reg_session, session),
              CHECK(reg_list_valid(m->session.node_checks) &&
                    reg_list_valid(m->session.service_checks)));

/* Consul prints the byte with Go's %#U. */
static void session_id_fail(struct reg_result *out, char c)
{
    result_fail(out, E_INVAL,
                "failed session lookup: index error: Invalid UUID: encoding/hex: invalid byte: "
                "U+%04X '%c'",
                (unsigned)(unsigned char)c, c);
}

bool reg_session_id_ok(struct slice id, struct reg_result *out)
{
    if (id.len != UUID_LEN) {
        result_fail(out, E_INVAL, "failed session lookup: index error: UUID must be 36 characters");
        return false;
    }
    for (size_t i = 0; i < id.len; i++) {
        char c = slice_lower(id.p[i]);
        bool hex = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
        bool dash = i == 8 || i == 13 || i == 18 || i == 23;
        if (dash ? c != '-' : !hex) {
            session_id_fail(out, id.p[i]);
            return false;
        }
    }
    return true;
}

/* ---- Transactions ---- */

/* This text is stored in the place of an unknown verb. */
static const struct slice free_ids_mark = {"free", 4};

static void put_txn_op(struct buf *b, const struct reg_txn_op *op)
{
    if (op->kind == REG_TXN_KV) {
        reg_kv_op_pack(b, &op->kv);
        return;
    }
    buf_put_u8(b, op->kind);
    buf_put_u8(b, op->verb);
    buf_put_bytes(b, op->free_ids ? free_ids_mark : op->unknown);
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_NODE:
            reg_node_nested_pack(b, &op->node);
            break;
        case REG_TXN_SERVICE:
            reg_service_nested_pack(b, &op->service);
            break;
        case REG_TXN_CHECK:
            reg_check_nested_pack(b, &op->check);
            break;
        case REG_TXN_KV:
            break;
    }
}

static int get_txn_op(struct rd *r, struct reg_txn_op *op)
{
    struct rd begin = *r;
    *op = (struct reg_txn_op){.kind = rd_u8(r)};
    if (op->kind < REG_TXN_NODE) {
        *r = begin;
        op->kind = REG_TXN_KV;
        reg_kv_op_unpack(r, &op->kv);
        return 0;
    }
    op->verb = rd_u8(r);
    op->unknown = rd_bytes(r);
    op->free_ids = op->verb != 0 && slice_eq(op->unknown, free_ids_mark);
    struct slice record = rd_bytes(r);
    if (op->verb > REG_TXN_DELETE_CAS) {
        return E_CORRUPT;
    }
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_NODE:
            return reg_node_decode(record, &op->node);
        case REG_TXN_SERVICE:
            return reg_service_decode(record, &op->service);
        case REG_TXN_CHECK:
            return reg_check_decode(record, &op->check);
        case REG_TXN_KV:
            break;
    }
    return E_CORRUPT;
}

void reg_command_txn(struct buf *b, const struct reg_txn *c)
{
    assert(c->n <= REG_TXN_OPS_MANY);
    const size_t at = reg_command_begin(b, REG_CMD_TXN);
    buf_put_u16(b, (uint16_t)c->n);
    for (unsigned i = 0; i < c->n; i++) {
        put_txn_op(b, &c->ops[i]);
    }
    reg_command_end(b, at);
}

int reg_txn_decode(struct slice body, struct reg_txn *c, struct reg_txn_op *ops)
{
    struct rd r = rd_of(body);
    c->ops = ops;
    c->n = rd_u16(&r);
    if (c->n > REG_TXN_OPS_MANY) {
        return E_CORRUPT;
    }
    for (unsigned i = 0; i < c->n; i++) {
        if (get_txn_op(&r, &ops[i]) != 0) {
            return E_CORRUPT;
        }
    }
    return rd_done(&r) ? 0 : E_CORRUPT;
}

/* ---- Restores ---- */

FIELDS(reg_restore, U64(id), U64(count), BYTES(bytes));
DECODER(reg_restore_decode, reg_restore, E_CORRUPT, REJECT_TRAILING);

void reg_command_restore(struct buf *b, enum reg_command_type type, const struct reg_restore *c)
{
    const size_t at = reg_command_begin(b, type);
    reg_restore_pack(b, c);
    reg_command_end(b, at);
}
