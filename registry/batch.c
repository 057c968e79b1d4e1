/* Writes and reads the header of a batch. */
#include "registry/batch.h"

#include <assert.h>

enum { BATCH_FORMAT = 1, VERSION_OFFSET = 1, ELAPSED_OFFSET = 2, COUNT_OFFSET = 4, ALIGNMENT = 8 };

void reg_batch_begin(struct buf *b, int64_t wall_ns)
{
    assert(b->len == 0);
    buf_put_u8(b, BATCH_FORMAT);
    buf_put_u8(b, FEATURE_VERSION);
    buf_put_u16(b, 0);
    buf_put_u32(b, 0);
    buf_put_u64(b, (uint64_t)wall_ns);
}

void reg_batch_end(struct buf *b, uint32_t count)
{
    for (size_t i = 0; buf_ok(b) && i < sizeof count; i++) {
        b->p[COUNT_OFFSET + i] = (char)(count >> (8 * i));
    }
    while (buf_ok(b) && b->len % ALIGNMENT != 0) {
        buf_put_u8(b, 0);
    }
}

void reg_batch_set_feature_version(char *batch, uint8_t version)
{
    batch[VERSION_OFFSET] = (char)version;
}

void reg_batch_set_elapsed(char *batch, uint16_t steps)
{
    batch[ELAPSED_OFFSET] = (char)(steps & 0xff);
    batch[ELAPSED_OFFSET + 1] = (char)(steps >> 8);
}

int reg_batch_open(struct slice entry, struct reg_batch *batch)
{
    struct rd in = rd_of(entry);
    const uint8_t format = rd_u8(&in);
    batch->feature_version = rd_u8(&in);
    batch->elapsed = rd_u16(&in);
    batch->count = rd_u32(&in);
    batch->wall_ns = (int64_t)rd_u64(&in);
    batch->rest = in;
    const bool valid = rd_ok(&in) && format == BATCH_FORMAT;
    return valid && batch->count <= REG_BATCH_COMMANDS_MAX ? 0 : E_CORRUPT;
}

int reg_batch_next(struct reg_batch *batch, struct reg_command *out)
{
    if (batch->count == 0) {
        return rd_left(&batch->rest) < ALIGNMENT ? E_EOF : E_CORRUPT;
    }
    struct rd peek = batch->rest;
    const size_t size = sizeof(uint32_t) + rd_u32(&peek);
    batch->count--;
    return reg_command_open(rd_raw(&batch->rest, size), out);
}
