/* An arena holds parsed values until it is full, and is wiped when it is closed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/text/json_memory.h"

static bool arena_contains(const struct json_arena *arena, const char *text)
{
    return memmem(arena->bytes, sizeof arena->bytes, text, strlen(text)) != NULL;
}

static void a_closed_arena_keeps_no_secret(void **state)
{
    (void)state;
    struct json_arena arena = {0};
    json_arena_open(&arena);
    json_t *root = json_arena_load(SLICE_LIT("{\"Token\":\"secret\"}"), 0, NULL);
    assert_true(arena_contains(&arena, "secret"));
    json_decref(root);
    json_arena_close(&arena);
    assert_false(arena_contains(&arena, "secret"));
}

static void a_document_can_be_larger_than_the_arena(void **state)
{
    (void)state;
    struct buf text = BUF_INIT;
    struct json_arena outer;
    struct json_arena inner;
    for (int i = 0; i < 2000; i++) {
        buf_printf(&text, "%c\"value-%d\"", i == 0 ? '[' : ',', i);
    }
    buf_add_char(&text, ']');
    json_arena_open(&outer);
    json_t *root = json_arena_load(buf_slice(&text), 0, NULL);
    json_arena_open(&inner);
    char *dumped = json_dumps(root, JSON_COMPACT);
    assert_true(slice_is(buf_slice(&text), dumped));
    free(dumped);
    json_decref(root);
    json_arena_close(&inner);
    json_arena_close(&outer);
    buf_fini(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_closed_arena_keeps_no_secret),
        cmocka_unit_test(a_document_can_be_larger_than_the_arena),
    };
    json_memory_install();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
