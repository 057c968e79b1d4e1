/* A load reads the file into one image and goes through the records in it. segment_judge_tail()
 * decides on that same image whether the tail is torn or damaged. */
#include "raft/log/segment.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "raft/log/image.h"

enum { ZEROS = 64 * 1024, PAGE = 4096, FINISH_PARTS = 64 };

static const char zeros[ZEROS];

void segment_name(char out[SEGMENT_NAME], uint64_t first_index)
{
    (void)snprintf(out, SEGMENT_NAME, "%020" PRIu64 ".log", first_index); /* 24 characters */
}

bool segment_name_parse(const char *name, uint64_t *first_index)
{
    char *end;
    if (strlen(name) != 24 || strspn(name, "0123456789") != 20) {
        return false;
    }
    errno = 0;
    *first_index = strtoull(name, &end, 10);
    return errno == 0 && strcmp(end, ".log") == 0 && *first_index > 0;
}

static struct segment *segment_new(const char *dir, uint64_t first_index)
{
    char name[SEGMENT_NAME];
    segment_name(name, first_index);
    struct segment *seg = calloc(1, sizeof *seg);
    if (seg == NULL || asprintf(&seg->path, "%s/%s", dir, name) < 0) {
        free(seg);
        return NULL;
    }
    list_init(&seg->link);
    seg->fd = -1;
    seg->next_index = first_index;
    seg->end = SEGMENT_HEADER;
    return seg;
}

void segment_free(const struct file_ops *ops, struct segment *seg)
{
    if (seg == NULL) {
        return;
    }
    if (seg->fd >= 0) {
        (void)ops->close(seg->fd); /* what matters was synced before */
    }
    free(seg->path);
    free(seg);
}

static int segment_fail(struct errmsg *e, const char *what, const char *path, int sys)
{
    int rc = err_from_errno(sys);
    return err_set(e, rc, "cannot %s %s: %s", what, path, strerror(sys));
}

static int segment_write_header(const struct file_ops *ops, struct segment *seg, struct errmsg *e)
{
    char bytes[PAGE] = {0}; /* a whole one, so that it need not be read */
    segment_header_encode(bytes, &seg->header);
    struct iovec iov = {bytes, seg->size < PAGE ? (size_t)seg->size : PAGE};
    int sys = 0;
    if (file_write_all(ops, seg->fd, &iov, 1, 0, &sys) != 0) {
        return segment_fail(e, "write", seg->path, sys);
    }
    return ops->fdatasync(seg->fd) == 0 ? 0 : segment_fail(e, "sync", seg->path, errno);
}

static struct segment *segment_begin(const char *dir,
                                     const struct segment_header *header,
                                     uint64_t size)
{
    struct segment *seg = segment_new(dir, header->first_index);
    if (seg != NULL) {
        seg->header = *header;
        seg->size = size;
    }
    return seg;
}

int segment_create(const struct file_ops *ops,
                   const char *dir,
                   const struct segment_header *header,
                   uint64_t size,
                   struct segment **out,
                   struct errmsg *e)
{
    struct segment *seg = segment_begin(dir, header, size);
    if (seg == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    seg->written = SEGMENT_HEADER;
    int rc = 0;
    seg->fd = ops->open(seg->path, O_RDWR | O_CREAT | O_EXCL, 0600);
    if (seg->fd < 0) {
        rc = segment_fail(e, "create", seg->path, errno);
    } else if (ops->allocate(seg->fd, (off_t)size) != 0) {
        rc = segment_fail(e, "reserve space for", seg->path, errno);
    } else if ((rc = segment_write_header(ops, seg, e)) == 0 && ops->sync_dir(dir) != 0) {
        rc = segment_fail(e, "sync", dir, errno);
    }
    if (rc != 0) {
        segment_free(ops, seg);
        return rc;
    }
    *out = seg;
    return 0;
}

int segment_reuse(const struct file_ops *ops,
                  const char *dir,
                  const char *spare,
                  const struct segment_header *header,
                  uint64_t size,
                  struct segment **out,
                  struct errmsg *e)
{
    struct segment *seg = segment_begin(dir, header, size);
    if (seg == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    seg->written = size;
    int rc = 0;
    seg->fd = ops->open(spare, O_RDWR, 0);
    if (seg->fd < 0) {
        rc = errno == ENOENT ? E_NOTFOUND : segment_fail(e, "open", spare, errno);
    } else if (ops->size(seg->fd) != (off_t)size) {
        rc = E_NOTFOUND;
    } else if ((rc = segment_write_header(ops, seg, e)) == 0 &&
               (ops->rename(spare, seg->path) != 0 || ops->sync_dir(dir) != 0)) {
        rc = segment_fail(e, "rename", spare, errno);
    }
    if (rc != 0) {
        segment_free(ops, seg);
        return rc;
    }
    *out = seg;
    return 0;
}

/* ---- reading ---- */

/* Does a record begin at seg->end whose rest is missing? What is left of an earlier life of the
 * file has lower indexes. */
static bool segment_is_torn(const struct segment *seg, const struct image *im)
{
    struct record record;
    uint32_t crc;
    return record_peek(slice_of(im->p + seg->end, im->len - seg->end), &record, &crc) == 0 &&
           record.index == seg->next_index;
}

/* No valid record stands at seg->end, and the image has something behind that. Was a write torn, or
 * is the file damaged? segment.h says how to tell. Returns 0 for torn, or if nothing was written
 * there in this life of the file. */
static int segment_judge_tail(const struct segment *seg,
                              struct image *im,
                              bool last,
                              bool *torn,
                              struct errmsg *e)
{
    const struct image_search search = {seg->header.salt, seg->next_index};
    struct record behind;
    uint64_t first_at = 0;
    int rc = image_find(im, &search, seg->end, &behind, &first_at);
    bool found = rc == 0;
    uint64_t at = first_at;
    struct record next;
    while (rc == 0 && (rc = image_find(im, &search, at, &next, &at)) == 0) {
        behind = next; /* the last one's group is the latest, so it tells most */
    }
    if (rc != E_NOTFOUND) {
        return err_set(e, rc, "cannot read %s: %s", seg->path, err_text(rc));
    }
    *torn = found || segment_is_torn(seg, im);
    if (last && (!found || behind.group <= seg->next_index)) {
        return 0;
    }
    if (!found) {
        return err_set(e, E_CORRUPT,
                       "%s is corrupt at offset %" PRIu64 " (entry %" PRIu64
                       ") and is not the last segment. No files were changed. In a cluster, empty "
                       "the data directory so that this server rejoins. On a single server, "
                       "restore the data directory from a backup",
                       seg->path, seg->end, seg->next_index);
    }
    return err_set(e, E_CORRUPT,
                   "%s is corrupt at offset %" PRIu64 " (entry %" PRIu64
                   "), but intact entries follow at offset %" PRIu64
                   ". No files were changed. In a cluster, empty the data directory so that this "
                   "server rejoins. On a single server, restore the data directory from a backup",
                   seg->path, seg->end, seg->next_index, first_at);
}

/* A record that is whole but cannot follow what is before it. */
static int segment_refuse_order(const struct segment *seg,
                                const struct record *record,
                                struct errmsg *e)
{
    return err_set(
        e, E_CORRUPT,
        "%s contains entry %" PRIu64 " (term %" PRIu64 ") at offset %" PRIu64
        ", expected entry %" PRIu64 " (term %" PRIu64
        " or later). No files were changed. In a cluster, empty the data directory so that this "
        "server rejoins. On a single server, restore the data directory from a backup",
        seg->path, record->index, record->term, seg->end, seg->next_index, seg->last_term);
}

/* Visit the valid records one after the other; seg->end is behind the last one then. */
static int segment_walk(struct segment *seg,
                        const struct image *im,
                        segment_visit visit,
                        void *arg,
                        struct errmsg *e)
{
    while (seg->end < im->data) {
        struct record record;
        struct slice payload;
        uint64_t need;
        struct slice in = slice_of(im->p + seg->end, im->len - seg->end);
        if (record_decode(in, seg->header.salt, seg->end, &record, &payload, &need) != 0) {
            break;
        }
        if (record.index != seg->next_index || record.term < seg->last_term) {
            return segment_refuse_order(seg, &record, e);
        }
        int rc = visit == NULL ? 0 : visit(arg, &record, payload);
        if (rc != 0) {
            return rc;
        }
        seg->next_index++;
        seg->last_term = record.term;
        seg->end += need;
    }
    return 0;
}

/* Cut the file at seg->end and reserve the space again, so that nothing of the torn write can be
 * taken for a record later. */
static int segment_erase_tail(const struct file_ops *ops,
                              struct segment *seg,
                              int fd,
                              struct errmsg *e)
{
    if (ops->truncate(fd, (off_t)seg->end) != 0) {
        return segment_fail(e, "truncate", seg->path, errno);
    }
    if (ops->allocate(fd, (off_t)seg->size) != 0 || ops->fdatasync(fd) != 0) {
        return segment_fail(e, "reserve space for", seg->path, errno);
    }
    seg->written = seg->end;
    return 0;
}

/* Fill @seg from its open file. *@whole is false for a creation that did not complete. */
static int segment_load_file(const struct file_ops *ops,
                             struct segment *seg,
                             int fd,
                             bool last,
                             segment_visit visit,
                             void *arg,
                             bool *whole,
                             struct errmsg *e)
{
    struct image im;
    int rc = image_read(&im, ops, fd, seg->path, e);
    if (rc != 0) {
        return rc;
    }
    uint64_t first_index = seg->next_index;
    *whole = true;
    if (segment_header_decode(slice_of(im.p, im.len), &seg->header) != 0 ||
        seg->header.first_index != first_index) {
        /* The header is synced before the first record is written. */
        *whole = false;
        rc = last && im.data <= SEGMENT_HEADER
                 ? 0
                 : err_set(e, E_CORRUPT,
                           "the header of %s is corrupt. No files were changed. In a cluster, "
                           "empty the data directory so that this server rejoins. On a single "
                           "server, restore the data directory from a backup",
                           seg->path);
        goto out;
    }
    seg->size = im.len;
    rc = segment_walk(seg, &im, visit, arg, e);
    seg->written = seg->end;
    if (rc == 0 && im.data > seg->end) {
        bool torn = false;
        rc = segment_judge_tail(seg, &im, last, &torn, e);
        if (rc == 0 && torn) {
            log_warn(
                "raft",
                "Truncated an incomplete write at the end of the Raft log: file=%s offset=%" PRIu64
                " bytes=%" PRIu64 " next_index=%" PRIu64,
                seg->path, seg->end, im.data - seg->end, seg->next_index);
        }
        rc = rc == 0 ? segment_erase_tail(ops, seg, fd, e) : rc;
    }
out:
    image_free(&im);
    return rc;
}

int segment_load(const struct file_ops *ops,
                 const char *dir,
                 uint64_t first_index,
                 bool last,
                 segment_visit visit,
                 void *arg,
                 struct segment **out,
                 struct errmsg *e)
{
    *out = NULL;
    struct segment *seg = segment_new(dir, first_index);
    if (seg == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    int fd = ops->open(seg->path, last ? O_RDWR : O_RDONLY, 0);
    if (fd < 0) {
        int rc = segment_fail(e, "open", seg->path, errno);
        segment_free(ops, seg);
        return rc;
    }
    bool whole = false;
    int rc = segment_load_file(ops, seg, fd, last, visit, arg, &whole, e);
    (void)ops->close(fd); /* a cut was synced */
    if (rc != 0 || !whole) {
        segment_free(ops, seg);
        return rc;
    }
    *out = seg;
    return 0;
}

/* ---- writing ---- */

int segment_open(const struct file_ops *ops, struct segment *seg, struct errmsg *e)
{
    assert(seg->fd < 0);
    seg->fd = ops->open(seg->path, O_RDWR, 0);
    if (seg->fd < 0) {
        return segment_fail(e, "open", seg->path, errno);
    }
    /* A killed process leaves records in the page cache that were never synced; they count as
     * stored from now on. */
    return ops->fdatasync(seg->fd) == 0 ? 0 : segment_fail(e, "sync", seg->path, errno);
}

/* Parts of one write: per record header, payload, padding; then zeros ahead. */
struct parts {
    struct iovec iov[3 * SEGMENT_RECORDS_PER_WRITE + SEGMENT_ZERO_AHEAD / ZEROS + 1];
    int n;
    uint64_t bytes;
};

static void parts_add(struct parts *ps, const void *data, uint64_t n)
{
    if (n == 0) {
        return;
    }
    char *bytes = NULL;
    memcpy(&bytes, &data, sizeof bytes); /* iov_base is not const; pwritev only reads */
    ps->iov[ps->n++] = (struct iovec){bytes, (size_t)n};
    ps->bytes += n;
}

/* Zeros up to the end of the page, or further when this write is the first to reach its blocks. */
static void parts_zero_ahead(struct parts *ps, struct segment *seg, bool far)
{
    uint64_t end = seg->end + ps->bytes;
    uint64_t step = far && end > seg->written ? SEGMENT_ZERO_AHEAD : PAGE;
    uint64_t to = (end + step - 1) / step * step;
    to = to < seg->size ? to : seg->size;
    for (uint64_t at = end; at < to; at += ZEROS) {
        parts_add(ps, zeros, to - at < ZEROS ? to - at : ZEROS);
    }
    seg->written = to > seg->written ? to : seg->written;
}

int segment_append(const struct file_ops *ops,
                   struct segment *seg,
                   const struct segment_entry *entries,
                   unsigned n,
                   uint64_t group,
                   bool zero_far,
                   struct errmsg *e)
{
    assert(seg->fd >= 0);
    assert(n > 0 && n <= SEGMENT_RECORDS_PER_WRITE);
    assert(group > 0 && group <= seg->next_index);
    char headers[SEGMENT_RECORDS_PER_WRITE][RECORD_HEADER];
    struct parts ps; /* with the headers 22 KB */
    ps.n = 0;
    ps.bytes = 0;
    for (unsigned i = 0; i < n; i++) {
        const struct segment_entry *en = &entries[i];
        const struct record record = {seg->next_index + i, en->term, group, en->type, en->length};
        record_encode(headers[i], &record, en->payload, seg->header.salt, seg->end + ps.bytes);
        parts_add(&ps, headers[i], RECORD_HEADER);
        parts_add(&ps, en->payload, en->length);
        parts_add(&ps, zeros, record_size(en->length) - RECORD_HEADER - en->length);
    }
    uint64_t bytes = ps.bytes;
    assert(seg->end + bytes <= seg->size);
    parts_zero_ahead(&ps, seg, zero_far);
    int sys = 0;
    if (file_write_all(ops, seg->fd, ps.iov, ps.n, seg->end, &sys) != 0) {
        return segment_fail(e, "write", seg->path, sys);
    }
    seg->end += bytes;
    seg->next_index += n;
    seg->last_term = entries[n - 1].term;
    return 0;
}

int segment_finish(const struct file_ops *ops, struct segment *seg, struct errmsg *e)
{
    uint64_t at = seg->end;
    while (at < seg->size) {
        struct parts ps = {.n = 0};
        while (ps.n < FINISH_PARTS && at + ps.bytes < seg->size) {
            uint64_t left = seg->size - at - ps.bytes;
            parts_add(&ps, zeros, left < ZEROS ? left : ZEROS);
        }
        int sys = 0;
        if (file_write_all(ops, seg->fd, ps.iov, ps.n, at, &sys) != 0) {
            return segment_fail(e, "write", seg->path, sys);
        }
        at += ps.bytes;
    }
    return 0;
}

int segment_clear_unused(const struct file_ops *ops, struct segment *seg, struct errmsg *e)
{
    assert(seg->fd >= 0);
    return segment_erase_tail(ops, seg, seg->fd, e);
}

/* Where a record begins, found by walking. */
struct seek {
    uint64_t index;
    uint64_t at;
    uint64_t term; /* of the record in front of it */
};

static int seek_visit(void *arg, const struct record *record, struct slice payload)
{
    (void)payload;
    struct seek *seek = arg;
    if (record->index == seek->index) {
        return E_EOF;
    }
    seek->at += record_size(record->length);
    seek->term = record->term;
    return 0;
}

int segment_cut(const struct file_ops *ops, struct segment *seg, uint64_t index, struct errmsg *e)
{
    assert(seg->fd >= 0);
    assert(index >= seg->header.first_index && index <= seg->next_index);
    struct image im;
    int rc = image_read(&im, ops, seg->fd, seg->path, e);
    if (rc != 0) {
        return rc;
    }
    struct segment copy = *seg;
    copy.next_index = seg->header.first_index;
    copy.end = SEGMENT_HEADER;
    copy.last_term = 0;
    struct seek seek = {index, SEGMENT_HEADER, 0};
    rc = segment_walk(&copy, &im, seek_visit, &seek, e);
    image_free(&im);
    if (rc != 0 && rc != E_EOF) {
        return rc;
    }
    if (rc == 0 && copy.next_index != index) { /* E_EOF: it was found; 0: it may be the next one */
        return err_set(e, E_CORRUPT, "%s is corrupt before entry %" PRIu64, seg->path, index);
    }
    seg->end = seek.at;
    seg->next_index = index;
    seg->last_term = seek.term;
    return segment_erase_tail(ops, seg, seg->fd, e);
}
