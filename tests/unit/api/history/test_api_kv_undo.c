/* The decision that an undo makes for one key, and the mark of an undo in history. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/endpoints/undo_note.h"
#include "api/history/kv_undo_plan.h"
#include "registry/history/history_purge.h"

static const struct reg_kv one = {.value = {"1", 1}};
static const struct reg_kv two = {.value = {"2", 1}};
static const struct reg_kv flagged = {.value = {"1", 1}, .flags = 1};
static const struct reg_kv locked = {.value = {"1", 1}, .session = {"s", 1}, .lock_index = 1};
static const struct reg_kv empty = {.value = {"", 0}};
static const struct reg_kv purged = {.lock_index = REG_PURGED_LOCK_INDEX};

static void locks_and_purged_values_block_a_change(void **state)
{
    static const struct {
        const struct reg_kv *target, *current;
        enum kv_undo_action plain, forced;
    } rows[] = {
        {NULL, NULL, KV_UNDO_NONE, KV_UNDO_NONE},
        {&one, &one, KV_UNDO_NONE, KV_UNDO_NONE},
        {&one, &locked, KV_UNDO_NONE, KV_UNDO_NONE},
        {&locked, &one, KV_UNDO_NONE, KV_UNDO_NONE},
        {&empty, NULL, KV_UNDO_CREATE, KV_UNDO_CREATE},
        {&one, &two, KV_UNDO_CHANGE, KV_UNDO_CHANGE},
        {&one, &flagged, KV_UNDO_CHANGE, KV_UNDO_CHANGE},
        {NULL, &one, KV_UNDO_DELETE, KV_UNDO_DELETE},
        {&two, &locked, KV_UNDO_LOCKED, KV_UNDO_CHANGE},
        {NULL, &locked, KV_UNDO_LOCKED, KV_UNDO_DELETE},
        {&purged, NULL, KV_UNDO_PURGED, KV_UNDO_PURGED},
        {&purged, &empty, KV_UNDO_PURGED, KV_UNDO_PURGED},
        {&purged, &locked, KV_UNDO_PURGED, KV_UNDO_PURGED},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (kv_undo_decide(rows[i].target, rows[i].current, false) != rows[i].plain ||
            kv_undo_decide(rows[i].target, rows[i].current, true) != rows[i].forced) {
            fail_msg("row %zu", i);
        }
    }
}

static void stripping_the_mark_returns_the_original_note(void **state)
{
    static const char *const notes[] = {"", "oops", "undone", "undo that"};
    (void)state;
    for (size_t i = 0; i < sizeof notes / sizeof notes[0]; i++) {
        struct buf stored = BUF_INIT;
        undo_note_add(&stored, slice_str(notes[i]));
        struct slice note = buf_slice(&stored);
        assert_true(undo_note_strip(&note));
        assert_false(undo_note_strip(&note));
        assert_true(slice_is(note, notes[i]));
        buf_fini(&stored);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(locks_and_purged_values_block_a_change),
        cmocka_unit_test(stripping_the_mark_returns_the_original_note),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
