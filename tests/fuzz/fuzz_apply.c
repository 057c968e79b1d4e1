/* What another server sends and the leader lets into the log: every server applies it, and none
 * ends by that. An input is a log entry, as for fuzz_command; its commands are looked at one by
 * one, and those that pass become the entries of a new store. */
#include <assert.h>

#include "registry/batch.h"
#include "registry/core/state.h"
#include "registry/gc/gc_private.h"
#include "registry/machine/commands.h"
#include "tests/fuzz/quiet.h"
#include "tests/support/store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct reg_decoded *room;

/* The next command of @batch with its length, as servers send it. */
static bool next(struct reg_batch *batch, struct slice *command)
{
    struct reg_command parts;
    const char *at = batch->rest.p;
    if (reg_batch_next(batch, &parts) != 0) {
        return false;
    }
    *command = slice_of(at, 5 + parts.body.len);
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reg_batch batch;
    struct slice command;
    struct errmsg e;
    struct test_store s = {.history_bytes = 0};
    struct buf one = BUF_INIT;
    if (room == NULL) {
        quiet();
        room = reg_decoded_new();
        assert(room != NULL);
    }
    if (reg_batch_open(slice_of((const char *)data, size), &batch) != 0) {
        return -1;
    }
    test_store_open(&s);
    if (batch.feature_version >= 3) { /* the byte selects a store that defers all possible work */
        s.reg->gc->inline_max_us = s.reg->gc->inline_rows_min = 0;
        s.reg->gc->step_us = 1;
    }
    while (next(&batch, &command)) {
        if (reg_command_validate(room, command, &e) == 0) {
            buf_add_slice(&one, command);
            free(test_store_apply(&s, &one, batch.wall_ns).payload);
        }
    }
    test_store_close(&s);
    buf_fini(&one);
    return 0;
}
