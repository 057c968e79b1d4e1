/* base/file_read, base/text/text_file: limits, errors and encodings. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/text/text_file.h"

/* Reads a file that contains @content. */
static int read_text(struct slice content, size_t max, struct buf *out, struct errmsg *e)
{
    char path[64];
    const int fd = memfd_create("text", MFD_CLOEXEC);
    assert_int_equal(write(fd, content.p, content.len), content.len);
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    const int rc = text_file_read(path, max, 0, out, e);
    assert_int_equal(close(fd), 0);
    return rc;
}

static void a_byte_order_mark_selects_the_encoding(void **state)
{
    (void)state;
    const struct {
        struct slice from, to;
    } rows[] = {
        {SLICE_LIT(""), SLICE_LIT("")},
        {SLICE_LIT("{\xc3\xbc"), SLICE_LIT("{\xc3\xbc")},
        {SLICE_LIT("\xef\xbb\xbf{}"), SLICE_LIT("{}")},
        {SLICE_LIT("\xff\xfe"), SLICE_LIT("")},
        {SLICE_LIT("\xff\xfe{\0\xfc\0"), SLICE_LIT("{\xc3\xbc")},
        {SLICE_LIT("\xfe\xff\0{\x20\xac"), SLICE_LIT("{\xe2\x82\xac")},
        {SLICE_LIT("\xff\xfe\"\0\r\0\n\0\n\0\\\0n\0"), SLICE_LIT("\"\r\n\n\\n")},
        {SLICE_LIT("\xff\xfe\x3d\xd8\x00\xde"), SLICE_LIT("\xf0\x9f\x98\x80")},
        {SLICE_LIT("\xfe\xff\xdb\xff\xdf\xff"), SLICE_LIT("\xf4\x8f\xbf\xbf")},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf text = BUF_INIT;
        struct errmsg e = {""};
        if (read_text(rows[i].from, 100, &text, &e) != 0 ||
            !slice_eq(buf_slice(&text), rows[i].to)) {
            fail_msg("row %zu: %s", i, e.text);
        }
        buf_fini(&text);
    }
}

static void an_error_names_the_encoding_and_the_line(void **state)
{
    (void)state;
    const struct {
        struct slice content;
        const char *error;
    } rows[] = {
        {SLICE_LIT("{\0}\0"), "UTF-16 without a byte order mark"},
        {SLICE_LIT("\0{\0}"), "UTF-16 without a byte order mark"},
        {SLICE_LIT("\xff\xfe\n\0\0\0"), "line 2 contains a NUL byte; save"},
        {SLICE_LIT("\xff\xfe\0\0{\0\0\0"), "the file is in UTF-32"},
        {SLICE_LIT("\0\0\xfe\xff\0\0\0{"), "the file is in UTF-32"},
        {SLICE_LIT("\xff\xfe\n\0\x3d\xd8x\0"), "line 2 is not valid UTF-16"},
        {SLICE_LIT("\xff\xfe\x00\xde"), "line 1 is not valid UTF-16"},
        {SLICE_LIT("\xff\xfex\0y"), "line 1 is not valid UTF-16"},
        {SLICE_LIT("a\r\nK\xf6ln"), "line 2 is not valid UTF-8"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf text = BUF_INIT;
        struct errmsg e = {""};
        if (read_text(rows[i].content, 100, &text, &e) != E_INVAL ||
            strstr(e.text, rows[i].error) == NULL) {
            fail_msg("row %zu: %s", i, e.text);
        }
        buf_fini(&text);
    }
}

static void a_caller_can_keep_invalid_utf8(void **state)
{
    (void)state;
    struct buf text = BUF_INIT;
    buf_add_str(&text, "\xef\xbb\xbfK\xf6ln");
    assert_int_equal(text_file_decode(&text, FILE_KEEP_INVALID_UTF8, NULL), 0);
    assert_true(slice_is(buf_slice(&text), "K\xf6ln"));
    buf_fini(&text);
}

static void the_limit_is_exact(void **state)
{
    (void)state;
    struct buf text = BUF_INIT;
    assert_int_equal(read_text(SLICE_LIT("1234"), 4, &text, NULL), 0);
    buf_fini(&text);
    assert_int_equal(read_text(SLICE_LIT("12345"), 4, &text, NULL), E_TOOBIG);
    assert_true(slice_is(buf_slice(&text), "1234"));
    buf_fini(&text);
    assert_int_equal(file_read("/dev/zero", 100000, 0, &text, NULL), E_TOOBIG);
    assert_int_equal(text.len, 100000);
    buf_fini(&text);
}

static void a_system_error_sets_errno(void **state)
{
    (void)state;
    struct buf text = BUF_INIT;
    struct errmsg e = {""};
    assert_int_equal(file_read("/proc/self/missing", 10, 0, &text, &e), E_NOTFOUND);
    assert_int_not_equal(file_read("/", 10, 0, &text, &e), 0);
    assert_int_equal(errno, EISDIR);
    assert_string_equal(e.text, strerror(EISDIR));
    buf_fini(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_byte_order_mark_selects_the_encoding),
        cmocka_unit_test(an_error_names_the_encoding_and_the_line),
        cmocka_unit_test(a_caller_can_keep_invalid_utf8),
        cmocka_unit_test(the_limit_is_exact),
        cmocka_unit_test(a_system_error_sets_errno),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
