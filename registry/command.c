/* Commands contain records in their stored form (model.c), so the log carries a new field of a
 * record without a change here. */
#include "registry/command.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/rand.h"
#include "registry/author.h"

enum { LENGTH_SIZE = 4 };

/* ---- Framing ---- */

/* Reserves the length that precedes a command or a record, and returns its offset. */
static size_t length_begin(struct buf *b)
{
    const size_t at = b->len;
    buf_put_u32(b, 0);
    return at;
}

static void length_write(char *to, size_t len)
{
    for (size_t i = 0; i < LENGTH_SIZE; i++) {
        to[i] = (char)(len >> (8 * i));
    }
}

/* Sets the length at @at to the number of bytes that were appended after it. */
static void length_end(struct buf *b, size_t at)
{
    if (buf_ok(b)) {
        length_write(b->p + at, b->len - at - LENGTH_SIZE);
    }
}

size_t reg_command_begin(struct buf *b, enum reg_command_type type)
{
    const size_t at = length_begin(b);
    buf_put_u8(b, (uint8_t)type);
    return at;
}

void reg_command_end(struct buf *b, size_t at)
{
    b->failed = b->failed || b->len - at - LENGTH_SIZE > REG_COMMAND_SIZE_MAX;
    length_end(b, at);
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
    if (body->len < LENGTH_SIZE) {
        return E_CORRUPT;
    }
    struct rd end = rd_of(slice_from(*body, body->len - LENGTH_SIZE));
    const size_t size = rd_u32(&end);
    if (size > body->len - LENGTH_SIZE) {
        return E_CORRUPT;
    }
    body->len -= LENGTH_SIZE + size;
    *scope = (struct slice){body->p + body->len, size};
    *type ^= WRITE_SCOPE_BIT;
    return 0;
}

struct slice write_scope_strip(struct slice command, char head[REG_COMMAND_HEAD])
{
    uint8_t type = (uint8_t)command.p[LENGTH_SIZE];
    struct slice body = slice_from(command, REG_COMMAND_HEAD);
    struct slice scope;
    (void)write_scope_split(&type, &body, &scope); /* an error changes nothing */
    length_write(head, body.len + 1);
    head[LENGTH_SIZE] = (char)type;
    return body;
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
    size_t mark = length_begin(b);
    reg_node_encode(b, &c->node);
    length_end(b, mark);
    if ((c->flags & REG_REG_SERVICE) != 0) {
        mark = length_begin(b);
        reg_service_encode(b, &c->service);
        length_end(b, mark);
    }
    buf_put_u16(b, (uint16_t)c->n_checks);
    for (unsigned i = 0; i < c->n_checks; i++) {
        mark = length_begin(b);
        reg_check_encode(b, &c->checks[i]);
        length_end(b, mark);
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

void reg_command_deregister(struct buf *b, const struct reg_deregister *c)
{
    const size_t at = reg_command_begin(b, REG_CMD_DEREGISTER);
    buf_put_bytes(b, c->node);
    buf_put_bytes(b, c->service_id);
    buf_put_bytes(b, c->check_id);
    reg_command_end(b, at);
}

int reg_deregister_decode(struct slice body, struct reg_deregister *c)
{
    struct rd r = rd_of(body);
    c->node = rd_bytes(&r);
    c->service_id = rd_bytes(&r);
    c->check_id = rd_bytes(&r);
    return rd_done(&r) ? 0 : E_CORRUPT;
}

void reg_command_check_status(struct buf *b, const struct reg_check_status *c)
{
    const size_t at = reg_command_begin(b, REG_CMD_CHECK_STATUS);
    buf_put_bytes(b, c->node);
    buf_put_bytes(b, c->check_id);
    buf_put_bytes(b, c->status);
    buf_put_bytes(b, c->output);
    buf_put_u64(b, c->create_index);
    if (c->modify_index != 0) { /* older logs have no such field */
        buf_put_u64(b, c->modify_index);
    }
    reg_command_end(b, at);
}

int reg_check_status_decode(struct slice body, struct reg_check_status *c)
{
    struct rd r = rd_of(body);
    c->node = rd_bytes(&r);
    c->check_id = rd_bytes(&r);
    c->status = rd_bytes(&r);
    c->output = rd_bytes(&r);
    c->create_index = rd_u64(&r);
    bool has = rd_ok(&r) && rd_left(&r) > 0;
    c->modify_index = has ? rd_u64(&r) : 0;
    return rd_done(&r) && has == (c->modify_index != 0) ? 0 : E_CORRUPT;
}

/* ---- Keys and sessions ---- */

static bool has_session(const struct reg_kv_op *c)
{
    return c->verb == REG_KV_LOCK || c->verb == REG_KV_UNLOCK || c->verb == REG_KV_CHECK_SESSION;
}

static void put_kv_op(struct buf *b, const struct reg_kv_op *c)
{
    buf_put_u8(b, c->verb);
    buf_put_bytes(b, c->key);
    buf_put_u64(b, c->flags);
    buf_put_u64(b, c->index);
    buf_put_bytes(b, c->value);
    if (has_session(c)) { /* older verbs have no such field */
        buf_put_bytes(b, c->session);
    }
}

static void get_kv_op(struct rd *r, struct reg_kv_op *c)
{
    c->verb = rd_u8(r);
    c->key = rd_bytes(r);
    c->flags = rd_u64(r);
    c->index = rd_u64(r);
    c->value = rd_bytes(r);
    c->session = has_session(c) ? rd_bytes(r) : slice_of(NULL, 0);
}

void reg_command_kv(struct buf *b, const struct reg_kv_op *c)
{
    const size_t at = reg_command_begin(b, REG_CMD_KV);
    put_kv_op(b, c);
    reg_command_end(b, at);
}

int reg_kv_op_decode(struct slice body, struct reg_kv_op *c)
{
    struct rd r = rd_of(body);
    get_kv_op(&r, c);
    return rd_done(&r) ? 0 : E_CORRUPT;
}

void reg_command_session(struct buf *b, const struct reg_session_op *c)
{
    const size_t at = reg_command_begin(b, REG_CMD_SESSION);
    buf_put_u8(b, c->verb);
    size_t mark = length_begin(b);
    reg_session_encode(b, &c->session);
    length_end(b, mark);
    reg_command_end(b, at);
}

int reg_session_op_decode(struct slice body, struct reg_session_op *c)
{
    struct rd r = rd_of(body);
    c->verb = rd_u8(&r);
    if (reg_session_decode(rd_bytes(&r), &c->session) != 0 ||
        !reg_list_valid(c->session.node_checks) || !reg_list_valid(c->session.service_checks)) {
        return E_CORRUPT;
    }
    return rd_done(&r) ? 0 : E_CORRUPT;
}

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

/* Older servers read this text only if the verb is unknown. */
static const struct slice free_ids_mark = {"free", 4};

static void put_txn_op(struct buf *b, const struct reg_txn_op *op)
{
    if (op->kind == REG_TXN_KV) {
        put_kv_op(b, &op->kv);
        return;
    }
    buf_put_u8(b, op->kind);
    buf_put_u8(b, op->verb);
    buf_put_bytes(b, op->free_ids ? free_ids_mark : op->unknown);
    size_t mark = length_begin(b);
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_NODE:
            reg_node_encode(b, &op->node);
            break;
        case REG_TXN_SERVICE:
            reg_service_encode(b, &op->service);
            break;
        case REG_TXN_CHECK:
            reg_check_encode(b, &op->check);
            break;
        case REG_TXN_KV:
            break;
    }
    length_end(b, mark);
}

static int get_txn_op(struct rd *r, struct reg_txn_op *op)
{
    struct rd begin = *r;
    *op = (struct reg_txn_op){.kind = rd_u8(r)};
    if (op->kind < REG_TXN_NODE) {
        *r = begin;
        op->kind = REG_TXN_KV;
        get_kv_op(r, &op->kv);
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

void reg_command_restore(struct buf *b, enum reg_command_type type, const struct reg_restore *c)
{
    const size_t at = reg_command_begin(b, type);
    buf_put_u64(b, c->id);
    buf_put_u64(b, c->count);
    buf_put_bytes(b, c->bytes);
    reg_command_end(b, at);
}

int reg_restore_decode(struct slice body, struct reg_restore *c)
{
    struct rd r = rd_of(body);
    c->id = rd_u64(&r);
    c->count = rd_u64(&r);
    c->bytes = rd_bytes(&r);
    return rd_done(&r) ? 0 : E_CORRUPT;
}
