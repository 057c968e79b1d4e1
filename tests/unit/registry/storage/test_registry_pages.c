/* registry/: a scan releases the mapping of the state file, and no other memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <fcntl.h>
#include <unistd.h>

#include "registry/core/state.h"
#include "registry/storage/pages.h"
#include "tests/support/store.h"

enum { VALUE_SIZE = 64 * 1024 };

static struct test_store store;
static char value[VALUE_SIZE + 1];

static int setup(void **state)
{
    (void)state;
    memset(value, 'v', VALUE_SIZE);
    test_store_open(&store);
    (void)test_put(&store, "key", value);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

/* Tell whether the page at @address is present in the page table of this process. */
static bool is_resident(const void *address)
{
    uint64_t entry = 0;
    const uintptr_t page = (uintptr_t)address / (uintptr_t)sysconf(_SC_PAGESIZE);
    const int fd = open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(pread(fd, &entry, sizeof entry, (off_t)(page * sizeof entry)), sizeof entry);
    assert_int_equal(close(fd), 0);
    return entry >> 63 != 0;
}

static void mapping_is_released_at_the_threshold(void **state)
{
    struct slice key;
    struct slice row;
    struct pages pages = {.tx = reg_read_tx_new(store.reg)};
    (void)state;
    tx_read_begin(pages.tx);
    void *cursor = tx_cursor(pages.tx, T_KV);
    assert_true(tx_seek(cursor, slice_of(NULL, 0), &key, &row));
    const char *middle = row.p + row.len / 2;
    assert_int_equal(*middle, 'v');

    pages_read(&pages, PAGES_RELEASE_BYTES - 1);
    assert_true(is_resident(middle));
    pages_read(&pages, 1);
    assert_false(is_resident(middle));
    assert_non_null(memmem(row.p, row.len, value, VALUE_SIZE));

    tx_cursor_free(cursor);
    tx_read_end(pages.tx);
    tx_read_free(pages.tx);
}

/* LMDB keeps the changed pages of a write transaction on the heap. */
static void rows_on_the_heap_are_not_released(void **state)
{
    struct slice row;
    struct tx *reader = reg_read_tx_new(store.reg);
    struct pages pages = {.tx = tx_write_begin(tx_tables(reader))};
    (void)state;
    tx_put(pages.tx, T_META, SLICE_LIT("a"), slice_str(value));

    pages_read(&pages, PAGES_RELEASE_BYTES);
    assert_true(tx_get(pages.tx, T_META, SLICE_LIT("a"), &row));
    assert_true(slice_eq(row, slice_str(value)));

    assert_true(tx_del(pages.tx, T_META, SLICE_LIT("a")));
    tx_write_commit(pages.tx);
    tx_read_free(reader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(mapping_is_released_at_the_threshold, setup, teardown),
        cmocka_unit_test_setup_teardown(rows_on_the_heap_are_not_released, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
