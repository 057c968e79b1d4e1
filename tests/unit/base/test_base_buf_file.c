/* Buffers whose memory is a file. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/buf_file.h"

static int new_file(void)
{
    FILE *f = tmpfile();
    assert_non_null(f);
    int fd = dup(fileno(f));
    assert_true(fd >= 0);
    assert_int_equal(fclose(f), 0);
    return fd;
}

static void it_grows_and_keeps_what_it_holds(void **state)
{
    (void)state;
    enum { N = 3000 * 1000 }; /* 12 MB: from memory to the file, and several steps there */
    struct buf b = BUF_INIT;
    assert_int_equal(buf_file_open(&b, new_file()), 0);
    for (uint32_t i = 0; i < N; i++) {
        buf_put_u32(&b, i);
    }
    buf_file_seal(&b);
    assert_true(buf_ok(&b));
    struct rd r = rd_of(buf_slice(&b));
    uint32_t same = 0;
    while (rd_left(&r) > 0 && rd_u32(&r) == same) {
        same++;
    }
    assert_int_equal(same, N);
    buf_fini(&b);
    assert_null(b.home);
}

static void it_fails_where_there_is_no_room(void **state)
{
    (void)state;
    int ends[2];
    struct buf b = BUF_INIT;
    assert_int_equal(pipe(ends), 0); /* has no blocks to reserve */
    assert_int_equal(buf_file_open(&b, ends[1]), 0);
    buf_add_str(&b, "hello");
    assert_true(buf_ok(&b)); /* in memory */
    assert_null(buf_reserve(&b, BUF_FILE_FROM));
    assert_true(slice_is(buf_slice(&b), "hello"));
    buf_fini(&b);
    (void)close(ends[0]);
}

static void nothing_is_beyond_its_limit(void **state)
{
    (void)state;
    struct buf b = BUF_INIT;
    assert_int_equal(buf_file_open(&b, new_file()), 0);
    b.max = 4;
    buf_add_str(&b, "hell");
    assert_true(buf_ok(&b));
    buf_add_str(&b, "o");
    assert_false(buf_ok(&b));
    buf_file_seal(&b);
    assert_null(b.home); /* so little needs none */
    assert_true(slice_is(buf_slice(&b), "hell"));
    buf_fini(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_grows_and_keeps_what_it_holds),
        cmocka_unit_test(it_fails_where_there_is_no_room),
        cmocka_unit_test(nothing_is_beyond_its_limit),
    };
    return cmocka_run_group_tests_name("buffers on files", tests, NULL, NULL);
}
