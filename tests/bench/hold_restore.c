/* An archive of the store that is there, restored into it: all but the command that ends it. */
#include <string.h>

#include "base/log/log.h"
#include "registry/snapshot/snapshot.h"
#include "tests/bench/hold.h"

enum { PIECE = 192 * 1024 };

struct restoring {
    struct buf bytes, header, rows;
    struct state_header h;
    uint64_t pieces;
    uint64_t n;    /* rows */
    bool is_older; /* it knows of no service and no check yet */
};

static void restoring_send(enum reg_command_type type, uint64_t n, struct slice bytes)
{
    if (hold_in_batch > 0) {
        (void)hold_flush();
    }
    reg_command_restore(&hold_batch, type, &(struct reg_restore){1, n, bytes});
    hold_in_batch++;
}

static int on_bytes(void *arg, struct slice bytes)
{
    struct restoring *a = arg;
    buf_add_slice(&a->bytes, bytes);
    return 0;
}

static int on_header(void *arg, const struct state_header *h, struct slice body)
{
    struct restoring *a = arg;
    a->h = *h;
    buf_add_slice(&a->header, body);
    return 0;
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct restoring *a = arg;
    const char *name = a->h.tables[table - 1];
    if (!a->is_older || (strcmp(name, "services") != 0 && strcmp(name, "checks") != 0)) {
        state_row_encode(&a->rows, table, key, value);
        a->n++;
    }
    return 0;
}

static void restore(bool is_older)
{
    struct restoring a = {.is_older = is_older};
    const struct archive_sink sink = {on_bytes, &a};
    const struct reg_snapshot_by by = {"id", "127.0.0.1:8300", 1};
    const struct state_visitor visitor = {on_header, on_row, &a};
    struct archive_meta meta;
    struct errmsg e;
    uint64_t index;
    uint64_t n;
    struct archive_reader *r = archive_reader_new(&visitor, UINT64_C(1) << 32);
    if (reg_snapshot_write(hold_store, &sink, &by, &index, &e) != 0 || r == NULL ||
        archive_reader_feed(r, buf_slice(&a.bytes), &e) != 0 ||
        archive_reader_end(r, &meta, &n, &e) != 0) {
        log_fatal("bench", "restoring: %s", e.text);
    }
    archive_reader_free(r);
    restoring_send(REG_CMD_RESTORE_BEGIN, a.n, buf_slice(&a.header));
    struct buf piece = BUF_INIT;
    struct rd rd = rd_of(buf_slice(&a.rows));
    unsigned table;
    struct slice k;
    struct slice v;
    while (state_row_next(&rd, &table, &k, &v) == 0) {
        state_row_encode(&piece, table, k, v);
        if (piece.len >= PIECE) {
            restoring_send(REG_CMD_RESTORE_ROWS, a.pieces++, buf_slice(&piece));
            buf_reset(&piece);
        }
    }
    restoring_send(REG_CMD_RESTORE_ROWS, a.pieces, buf_slice(&piece));
    restoring_send(REG_CMD_RESTORE_END, a.n, slice_of(NULL, 0));
    hold_in_batch--; /* the caller counts it */
    buf_fini(&piece);
    buf_fini(&a.bytes);
    buf_fini(&a.header);
    buf_fini(&a.rows);
}

void act_restore(void)
{
    restore(false);
}

void act_restore_older(void)
{
    restore(true);
}
