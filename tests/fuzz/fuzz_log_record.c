/* Whatever is in the files of the raft directory: decoding stays inside the input, and what decodes
 * encodes to the same bytes. The first byte of the input picks the decoder, or a whole file. A
 * wrong CRC would end every try, so the input's CRC is made right first where the layout has one
 * place for it; in a log file that holds for some of its records, and the rest is as it comes. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/log/log.h"
#include "raft/log/segment.h"
#include "raft/log/votefile.h"
#include "raft/membership/identity.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SALT = 42, OFFSET = 4096, CRC_AT = 4, FRAME_CRC_AT = 8, FRAME_CRC_FROM = 12 };
enum { LOG_FILE = 0xfe, OTHER_FILES = 0xff }; /* first bytes */

static void put_crc(char *p, uint32_t crc)
{
    for (int i = 0; i < 4; i++) {
        p[i] = (char)((crc >> (8 * i)) & 0xff);
    }
}

/* A frame with its CRC mended. */
static void mend_frame(char *p, size_t n)
{
    if (n > FRAME_CRC_FROM) {
        put_crc(p + FRAME_CRC_AT, crc32c(0, p + FRAME_CRC_FROM, n - FRAME_CRC_FROM));
    }
}

/* Encoding what the header claims over the bytes that follow yields the CRC that would be right. */
static void try_record(char *p, size_t n)
{
    struct record r;
    struct slice payload;
    uint64_t need;
    int rc = record_decode(slice_of(p, n), SALT, OFFSET, &r, &payload, &need);
    if (n >= RECORD_HEADER && r.length <= RECORD_PAYLOAD_MAX && record_size(r.length) <= n) {
        char header[RECORD_HEADER];
        record_encode(header, &r, p + RECORD_HEADER, SALT, OFFSET);
        memcpy(p + CRC_AT, header + CRC_AT, 4);
        rc = record_decode(slice_of(p, n), SALT, OFFSET, &r, &payload, &need);
    }
    if (rc != 0) {
        return;
    }
    assert(payload.len == r.length && need <= n);
    char header[RECORD_HEADER];
    record_encode(header, &r, payload.p, SALT, OFFSET);
    assert(memcmp(header, p, RECORD_HEADER) == 0);
    /* It is a record nowhere else. */
    assert(record_decode(slice_of(p, n), SALT, OFFSET + RECORD_ALIGN, &r, &payload, &need) != 0);
}

static void try_snapshot(char *p, size_t n)
{
    mend_frame(p, n);
    struct snapshot_meta m;
    struct snapshot_server servers[SNAPSHOT_SERVERS_MAX];
    if (snapshot_meta_decode(slice_of(p, n), &m, servers) != 0) {
        return;
    }
    struct snapshot_token token;
    (void)snapshot_token_decode(m.token, &token);
    struct buf again = BUF_INIT;
    snapshot_meta_encode(&again, &m);
    assert(buf_ok(&again) && again.len == n && memcmp(again.p, p, n) == 0);
    buf_fini(&again);
}

static void try_fixed(char *p, size_t n)
{
    struct segment_header h;
    struct term_slot t;
    uint64_t first;
    mend_frame(p, n < SEGMENT_HEADER ? n : SEGMENT_HEADER);
    if (segment_header_decode(slice_of(p, n), &h) == 0) {
        char again[SEGMENT_HEADER];
        segment_header_encode(again, &h);
        assert(memcmp(again, p, sizeof again) == 0);
    }
    mend_frame(p, n < TERM_SLOT ? n : TERM_SLOT);
    if (term_slot_decode(slice_of(p, n), &t) == 0) {
        char again[TERM_SLOT];
        term_slot_encode(again, &t);
        assert(memcmp(again, p, sizeof again) == 0);
    }
    if (segment_name_parse(p, &first)) { /* the copy ends with a zero */
        char again[SEGMENT_NAME];
        segment_name(again, first);
        assert(strcmp(again, p) == 0);
    }
}

/* ---- a disk that has one file, whatever its name ---- */

static struct slice disk;

static int disk_open(const char *path, int flags, mode_t mode)
{
    (void)path;
    (void)flags;
    (void)mode;
    return 3;
}

static int disk_ok(int fd)
{
    (void)fd;
    return 0;
}

static ssize_t disk_pread(int fd, void *p, size_t n, off_t at)
{
    (void)fd;
    size_t left = (size_t)at < disk.len ? disk.len - (size_t)at : 0;
    n = n < left ? n : left;
    if (n > 0) {
        memcpy(p, disk.p + at, n);
    }
    return (ssize_t)n;
}

static ssize_t disk_pwritev(int fd, const struct iovec *iov, int n, off_t at)
{
    ssize_t all = 0;
    (void)fd;
    (void)at;
    for (int i = 0; i < n; i++) {
        all += (ssize_t)iov[i].iov_len;
    }
    return all; /* nobody reads it again */
}

static int disk_resize(int fd, off_t len)
{
    (void)fd;
    assert(len >= 0 && (size_t)len <= disk.len);
    return 0;
}

static off_t disk_size(int fd)
{
    (void)fd;
    return (off_t)disk.len;
}

static off_t disk_data(int fd, off_t at)
{
    (void)fd;
    return at;
}

static int disk_sync_dir(const char *path)
{
    (void)path;
    return 0;
}

static const struct file_ops ops = {.open = disk_open,
                                    .close = disk_ok,
                                    .pread = disk_pread,
                                    .pwritev = disk_pwritev,
                                    .fdatasync = disk_ok,
                                    .allocate = disk_resize,
                                    .truncate = disk_resize,
                                    .size = disk_size,
                                    .data = disk_data,
                                    .sync_dir = disk_sync_dir};

static int on_record(void *arg, const struct record *r, struct slice payload)
{
    uint64_t *index = arg;
    assert(r->index == (*index)++ && payload.len == r->length);
    return 0;
}

/* The first byte: so many records are good, with indexes that go up; then whether it is the last
 * file. */
static void try_segment(char *p, size_t n)
{
    struct segment_header h;
    if (n < 2 + SEGMENT_HEADER) {
        return;
    }
    const unsigned good = (unsigned char)p[0];
    const bool last = p[1] % 2 == 0;
    disk = slice_of(p + 2, n - 2);
    mend_frame(p + 2, SEGMENT_HEADER);
    if (segment_header_decode(disk, &h) != 0) {
        return;
    }
    size_t at = SEGMENT_HEADER;
    for (unsigned i = 0; i < good && disk.len - at >= RECORD_HEADER; i++) {
        struct record r = {.index = 0};
        struct slice payload;
        uint64_t need;
        char *to = p + 2 + at;
        (void)record_decode(slice_of(to, disk.len - at), h.salt, at, &r, &payload, &need);
        if (r.length > disk.len - at || record_size(r.length) > disk.len - at) {
            break;
        }
        r.index = h.first_index + i;
        r.group = r.group > r.index || r.group == 0 ? r.index : r.group;
        const size_t size = record_size(r.length);
        char header[RECORD_HEADER];
        record_encode(header, &r, to + RECORD_HEADER, h.salt, at);
        memcpy(to, header, sizeof header);
        memset(to + RECORD_HEADER + r.length, 0, size - RECORD_HEADER - r.length);
        at += size;
    }
    struct segment *s = NULL;
    struct errmsg e = {""};
    uint64_t index = h.first_index;
    int rc = segment_load(&ops, "d", h.first_index, last, on_record, &index, &s, &e);
    assert(rc == 0 || e.text[0] != '\0');
    assert(s == NULL || (s->next_index == index && s->end <= disk.len));
    segment_free(&ops, s);
}

static void try_files(char *p, size_t n)
{
    struct votefile v;
    struct errmsg e = {""};
    uint8_t id[WIRE_CLUSTER_ID];
    disk = slice_of(p, n);
    assert(identity_load(&ops, "d", id, &e) == 0 || e.text[0] != '\0');
    mend_frame(p, n < TERM_SLOT ? n : TERM_SLOT);
    if (votefile_open(&v, "d", 1, true, &ops, &e) == 0) {
        votefile_close(&v);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    size_t n = size - 1;
    char *copy = malloc(n + 1); /* exact, so that reading past it is seen */
    if (copy == NULL) {
        return 0;
    }
    memcpy(copy, data + 1, n);
    copy[n] = 0;
    log_set_level(LOG_LEVEL_ERROR); /* a line for each file that is mended would cost the most */
    if (data[0] >= LOG_FILE) {
        (data[0] == LOG_FILE ? try_segment : try_files)(copy, n);
        free(copy);
        return 0;
    }
    switch (data[0] % 3) {
        case 0:
            try_record(copy, n);
            break;
        case 1:
            try_snapshot(copy, n);
            break;
        default:
            try_fixed(copy, n);
    }
    free(copy);
    return 0;
}
