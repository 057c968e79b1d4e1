/* A JSON array in blocks that can be replaced separately, with its gzip encoding. Pure.
 *
 * Each block is compressed on its own. After a block is replaced, the gzip encoding of the array
 * needs the compression of only that block. */
#ifndef API_HTTP_READ_LIST_BLOCKS_H_
#define API_HTTP_READ_LIST_BLOCKS_H_

#include "base/buf.h"
#include "base/vector.h"

struct list_block {
    struct slice first_key; /* the block has the elements from this key to that of the next block */
    struct slice json;      /* elements with commas between them; can be empty */
    bool outdated;
    /* Private. */
    struct buf deflated;
    uint32_t crc;
    char bytes[];
};

/* A list of zeros is empty. */
struct list_blocks {
    VECTOR(struct list_block *) blocks; /* sorted by key */
};

/* Appends a block with copies of @first_key and @json. Returns false if memory is exhausted. */
bool list_blocks_add(struct list_blocks *list, struct slice first_key, struct slice json);
void list_block_free(struct list_block *block); /* accepts NULL */
void list_blocks_fini(struct list_blocks *list);

/* Returns the block for the element @key. The list must have a block. */
struct list_block *list_blocks_find(const struct list_blocks *list, struct slice key);

struct list_sizes {
    size_t json;         /* at least the length of the array */
    size_t uncompressed; /* of the blocks that list_blocks_write_gzip() has yet to compress */
    size_t memory;
};
struct list_sizes list_blocks_sizes(const struct list_blocks *list);

/* Appends the array to @out. */
void list_blocks_write(const struct list_blocks *list, struct buf *out);
/* Appends the gzip encoding of the array to @out, which fails if memory is exhausted. */
void list_blocks_write_gzip(struct list_blocks *list, struct buf *out);

#endif
