/* A block is a raw deflate stream that ends with a sync flush, so it ends at a byte boundary and is
 * not final. Such streams can be concatenated. The brackets and commas between them are stored
 * blocks (RFC 1951 3.2.4), and crc32_combine() gives the checksum of the whole. */
#include "api/http/read/list_blocks.h"

#define ZLIB_CONST
#include <zlib.h>

enum { RAW_DEFLATE_WINDOW = -15, MEMORY_LEVEL = 8, SYNC_FLUSH_SIZE = 16 };

bool list_blocks_add(struct list_blocks *list, struct slice first_key, struct slice json)
{
    struct list_block *block = malloc(sizeof *block + first_key.len + json.len);
    if (block == NULL || !vector_push(&list->blocks, &block)) {
        free(block);
        return false;
    }
    *block = (struct list_block){.first_key = slice_of(block->bytes, first_key.len),
                                 .json = slice_of(block->bytes + first_key.len, json.len)};
    if (first_key.len > 0) {
        memcpy(block->bytes, first_key.p, first_key.len);
    }
    if (json.len > 0) {
        memcpy(block->bytes + first_key.len, json.p, json.len);
    }
    return true;
}

void list_block_free(struct list_block *block)
{
    if (block != NULL) {
        buf_fini(&block->deflated);
        free(block);
    }
}

void list_blocks_fini(struct list_blocks *list)
{
    for (size_t i = 0; i < list->blocks.len; i++) {
        list_block_free(list->blocks.items[i]);
    }
    vector_fini(&list->blocks);
}

struct list_block *list_blocks_find(const struct list_blocks *list, struct slice key)
{
    size_t low = 0;
    size_t high = list->blocks.len;
    while (high - low > 1) {
        const size_t middle = low + (high - low) / 2;
        if (slice_cmp(list->blocks.items[middle]->first_key, key) <= 0) {
            low = middle;
        } else {
            high = middle;
        }
    }
    return list->blocks.items[low];
}

struct list_sizes list_blocks_sizes(const struct list_blocks *list)
{
    struct list_sizes sizes = {.json = 2};
    for (size_t i = 0; i < list->blocks.len; i++) {
        const struct list_block *block = list->blocks.items[i];
        sizes.json += block->json.len + 1;
        sizes.uncompressed += block->deflated.len == 0 ? block->json.len : 0;
        sizes.memory +=
            sizeof *block + block->first_key.len + block->json.len + block->deflated.cap;
    }
    return sizes;
}

void list_blocks_write(const struct list_blocks *list, struct buf *out)
{
    bool first = true;
    /* The limit keeps the buffer from rounding its capacity up, which a cache would count. */
    const size_t max = out->max;
    const size_t size = list_blocks_sizes(list).json;
    out->max = max != 0 ? MIN(max, out->len + size) : out->len + size;
    (void)buf_reserve(out, size); /* a failure stays in @out */
    out->max = max;
    buf_add_char(out, '[');
    for (size_t i = 0; i < list->blocks.len; i++) {
        const struct slice json = list->blocks.items[i]->json;
        buf_add(out, ",", !first && json.len > 0 ? 1 : 0);
        buf_add_slice(out, json);
        first = first && json.len == 0;
    }
    buf_add_char(out, ']');
}

struct gzip_writer {
    struct buf *out;
    z_stream stream;
    bool has_stream;
    uLong crc;
    uint32_t size; /* modulo 2^32, as in the format */
};

static bool gzip_compress_block(struct gzip_writer *writer, struct list_block *block)
{
    z_stream *stream = &writer->stream;
    if (!writer->has_stream) {
        writer->has_stream = deflateInit2(stream, Z_BEST_SPEED, Z_DEFLATED, RAW_DEFLATE_WINDOW,
                                          MEMORY_LEVEL, Z_DEFAULT_STRATEGY) == Z_OK;
    }
    if (!writer->has_stream || deflateReset(stream) != Z_OK) {
        return false;
    }
    const size_t room = deflateBound(stream, block->json.len) + SYNC_FLUSH_SIZE;
    stream->next_in = (const Bytef *)block->json.p;
    stream->avail_in = (uInt)block->json.len;
    stream->next_out = (Bytef *)buf_reserve(&block->deflated, room);
    stream->avail_out = (uInt)room;
    if (stream->next_out == NULL || deflate(stream, Z_SYNC_FLUSH) != Z_OK ||
        stream->avail_out == 0) {
        buf_fini(&block->deflated);
        return false;
    }
    block->deflated.len = room - stream->avail_out;
    buf_shrink(&block->deflated);
    block->crc = (uint32_t)crc32_z(0, (const Bytef *)block->json.p, block->json.len);
    return true;
}

static void gzip_put_char(struct gzip_writer *writer, char c, bool last)
{
    buf_put_u8(writer->out, last);
    buf_put_u16(writer->out, 1);
    buf_put_u16(writer->out, UINT16_MAX - 1); /* the complement of the length */
    buf_add_char(writer->out, c);
    writer->crc = crc32_z(writer->crc, (const Bytef *)&c, 1);
    writer->size++;
}

void list_blocks_write_gzip(struct list_blocks *list, struct buf *out)
{
    static const unsigned char header[] = {0x1f, 0x8b, Z_DEFLATED, 0, 0, 0, 0, 0, 0, 0xff};
    struct gzip_writer writer = {.out = out};
    bool first = true;
    buf_add(out, header, sizeof header);
    gzip_put_char(&writer, '[', false);
    for (size_t i = 0; i < list->blocks.len && buf_ok(out); i++) {
        struct list_block *block = list->blocks.items[i];
        if (block->json.len == 0) {
            continue;
        }
        if (block->deflated.len == 0 && !gzip_compress_block(&writer, block)) {
            out->failed = true;
        }
        if (!first) {
            gzip_put_char(&writer, ',', false);
        }
        first = false;
        buf_add_slice(out, buf_slice(&block->deflated));
        writer.crc = crc32_combine(writer.crc, block->crc, (z_off_t)block->json.len);
        writer.size += (uint32_t)block->json.len;
    }
    gzip_put_char(&writer, ']', true);
    buf_put_u32(out, (uint32_t)writer.crc);
    buf_put_u32(out, writer.size);
    if (writer.has_stream) {
        (void)deflateEnd(&writer.stream); /* it reports that the stream is unfinished */
    }
}
