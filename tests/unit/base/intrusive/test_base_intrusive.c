/* The hash table and the heap, compared with an array under seeded random operations. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/intrusive/hash_table.h"
#include "base/intrusive/heap.h"
#include "base/list.h"
#include "base/rand.h"

enum { RECORDS = 300, STEPS = 20000 };

struct record {
    struct hash_node by_key;
    struct heap_node timer;
    bool in_table;
    const struct heap *heap; /* the heap that the record should be in, or NULL */
};

/* Three records share each hash. */
static uint64_t hash_of(size_t i)
{
    return i / 3 * 0x9e3779b97f4a7c15U;
}

static unsigned count_matches(const struct hash_table *table, const struct record *r, uint64_t hash)
{
    unsigned count = 0;
    HASH_TABLE_MATCHES(node, table, hash) {
        assert_int_equal(node->hash, hash);
        count += node == &r->by_key;
    }
    return count;
}

static void check_table(size_t buckets_max)
{
    struct record records[RECORDS] = {0};
    struct hash_table table = {.buckets_max = buckets_max};
    struct rng rng;
    size_t len = 0;
    rng_seed(&rng, buckets_max);
    for (unsigned step = 0; step < STEPS; step++) {
        const size_t i = rng_below(&rng, RECORDS);
        struct record *record = &records[i];
        assert_int_equal(count_matches(&table, record, hash_of(i)), record->in_table);
        if (record->in_table) {
            hash_table_remove(&table, &record->by_key);
            len--;
        } else {
            hash_table_insert(&table, &record->by_key, hash_of(i));
            len++;
        }
        record->in_table = !record->in_table;
        assert_int_equal(table.len, len);
    }
    assert_int_equal(table.mask + 1, buckets_max != 0 ? buckets_max : 256);
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&table, &cursor)) != NULL; len--) {
        assert_true(container_of(node, struct record, by_key)->in_table);
        hash_table_remove(&table, node);
        *node = (struct hash_node){0};
    }
    assert_int_equal(len, 0);
    hash_table_fini(&table);
    assert_null(hash_table_next(&table, &(struct hash_cursor){0}));
}

static void a_table_finds_each_node_once(void **state)
{
    (void)state;
    check_table(0);
    check_table(64);
    check_table(1); /* as if the buckets could never be allocated */
}

static uint64_t earliest(const struct record *records, const struct heap *heap)
{
    uint64_t due = UINT64_MAX;
    for (size_t i = 0; i < RECORDS; i++) {
        if (records[i].heap == heap && records[i].timer.due < due) {
            due = records[i].timer.due;
        }
    }
    return due;
}

static void a_heap_has_its_earliest_node_first(void **state)
{
    struct record records[RECORDS] = {0};
    struct heap heaps[2] = {0};
    struct rng rng;
    (void)state;
    rng_seed(&rng, 54);
    for (unsigned step = 0; step < STEPS; step++) {
        struct heap *heap = &heaps[rng_below(&rng, 2)];
        struct record *record = &records[rng_below(&rng, RECORDS)];
        const uint64_t operation = rng_below(&rng, 5);
        if (operation == 0 && heap->first != NULL) {
            record = container_of(heap->first, struct record, timer);
        }
        assert_int_equal(heap_is_set(&record->timer), record->heap != NULL);
        const uint64_t due = operation < 2 ? record->timer.due : step / 10 + rng_below(&rng, 100);
        if (operation < 2) {
            heap_remove(&record->timer);
        } else {
            heap_set(heap, &record->timer, due);
        }
        record->heap = operation < 2 ? NULL : heap;
        assert_int_equal(record->timer.due, due);
        assert_int_equal(heap_next_due(heap), earliest(records, heap));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_table_finds_each_node_once),
        cmocka_unit_test(a_heap_has_its_earliest_node_first),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
