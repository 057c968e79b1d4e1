/* Any part's checksum is the difference of two that begin at the start of the file. Those are kept
 * for each SUMS_STEP bytes, and made when the first header that could be right turns up. */
#include "raft/log/image.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/hash.h"
#include "raft/log/segment.h"

enum { READ_CHUNK = 1024 * 1024, SUMS_STEP = 256 };

/* calloc() of this size is fresh zero pages: the holes that are not read cost no memory. */
int image_read(struct image *im,
               const struct file_ops *ops,
               int fd,
               const char *path,
               struct errmsg *e)
{
    *im = (struct image){.p = NULL};
    off_t size = ops->size(fd);
    if (size < 0 || size > SEGMENT_FILE_MAX) {
        return err_set(e, size < 0 ? E_IO : E_CORRUPT, "cannot read %s: invalid file size", path);
    }
    im->len = (uint64_t)size;
    im->p = calloc(1, im->len + RECORD_ALIGN);
    if (im->p == NULL) {
        return err_set(e, E_NOMEM, "cannot read %s: %s", path, err_text(E_NOMEM));
    }
    uint64_t at = 0;
    while (at < im->len) {
        off_t found = ops->data(fd, (off_t)at);
        at = found < 0 ? at : (uint64_t)found;
        if (at >= im->len) {
            break;
        }
        size_t want = im->len - at < READ_CHUNK ? (size_t)(im->len - at) : READ_CHUNK;
        size_t got = 0;
        int rc = file_pread(ops, fd, im->p + at, want, at, &got);
        if (rc != 0 || got == 0) {
            image_free(im);
            return err_set(e, rc == 0 ? E_IO : rc, "cannot read %s at offset %" PRIu64, path, at);
        }
        at += got;
        im->data = at;
    }
    while (im->data > 0 && im->p[im->data - 1] == 0) {
        im->data--;
    }
    return 0;
}

void image_free(struct image *im)
{
    free(im->p);
    free(im->sums);
    *im = (struct image){.p = NULL};
}

static int image_make_sums(struct image *im)
{
    im->sums = malloc((im->len / SUMS_STEP + 1) * sizeof *im->sums);
    if (im->sums == NULL) {
        return E_NOMEM;
    }
    im->sums[0] = 0;
    for (uint64_t i = 1; i <= im->len / SUMS_STEP; i++) {
        im->sums[i] = crc32c(im->sums[i - 1], im->p + (i - 1) * SUMS_STEP, SUMS_STEP);
    }
    return 0;
}

/* Of all before @at. */
static uint32_t image_sum(const struct image *im, uint64_t at)
{
    uint64_t step = at / SUMS_STEP;
    return crc32c(im->sums[step], im->p + step * SUMS_STEP, at % SUMS_STEP);
}

/* Is there a record at @at? It is one if record_decode() would say so. 0, E_NOTFOUND, E_NOMEM. */
static int image_try(struct image *im,
                     const struct image_search *search,
                     uint64_t at,
                     struct record *record)
{
    uint32_t crc;
    if (record_peek(slice_of(im->p + at, im->len - at), record, &crc) != 0 ||
        record->index < search->index || record_size(record->length) > im->len - at) {
        return E_NOTFOUND;
    }
    if (im->sums == NULL && image_make_sums(im) != 0) {
        return E_NOMEM;
    }
    uint64_t from = at + RECORD_SUMMED;
    uint64_t to = at + RECORD_HEADER + record->length;
    uint32_t before = image_sum(im, from) ^ record_sum_begin(search->salt, at);
    if (crc32c_join(before, image_sum(im, to), to - from) != crc) {
        return E_NOTFOUND;
    }
    for (; to < at + record_size(record->length); to++) {
        if (im->p[to] != 0) {
            return E_NOTFOUND;
        }
    }
    return 0;
}

int image_find(struct image *im,
               const struct image_search *search,
               uint64_t from,
               struct record *record,
               uint64_t *at)
{
    uint64_t off = (from + RECORD_ALIGN) / RECORD_ALIGN * RECORD_ALIGN;
    for (; off + RECORD_HEADER <= im->data; off += RECORD_ALIGN) {
        int rc = image_try(im, search, off, record);
        if (rc != E_NOTFOUND) {
            *at = rc == 0 ? off : *at;
            return rc;
        }
    }
    return E_NOTFOUND;
}
