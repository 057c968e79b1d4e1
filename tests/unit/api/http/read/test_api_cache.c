/* api/: the size of the response cache. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "api/http/read/cache.h"
#include "base/rand.h"

enum { CACHE_BYTES = 1024 * 1024, BODY_BYTES = 32 * 1024, ENTRIES = 30 };

static const struct api_resource unwatched = {.status = 200};

/* Create a response that compresses to about three quarters of its size. */
static struct answer *response_new(uint64_t seed)
{
    struct rng rng;
    struct answer *a = answer_new();
    assert_non_null(a);
    rng_seed(&rng, seed);
    for (size_t i = 0; i < BODY_BYTES; i++) {
        buf_add_char(&a->body, (char)rng_below(&rng, 64));
    }
    return a;
}

static void empty_key_is_not_cached(void **state)
{
    struct cache *cache = cache_new(NULL, CACHE_BYTES);
    struct answer *a = response_new(1);
    (void)state;
    cache_put(cache, slice_of(NULL, 0), a, &unwatched);
    assert_int_equal(cache_bytes(cache), 0);
    assert_null(cache_find(cache, slice_of(NULL, 0)));
    answer_unref(a);
    cache_free(cache);
}

static void compressed_bodies_count_towards_the_limits(void **state)
{
    struct cache *cache = cache_new(NULL, CACHE_BYTES);
    struct gzipper *gzipper = gzipper_new();
    struct answer *answers[ENTRIES];
    char keys[ENTRIES];
    uint64_t held = 0;
    (void)state;
    for (size_t i = 0; i < ENTRIES; i++) {
        keys[i] = (char)i;
        answers[i] = response_new(i);
        cache_put(cache, slice_of(&keys[i], 1), answer_hold(answers[i], &held), &unwatched);
    }
    size_t total = 0;
    for (size_t i = 0; i < ENTRIES; i++) {
        answer_pack(answers[i], gzipper);
        assert_in_range(answers[i]->gzip.cap, BODY_BYTES / 2, BODY_BYTES - 1);
        total += answer_size(answers[i]);
    }
    assert_int_equal(held, total);

    size_t cached = 0;
    for (size_t i = 0; i < ENTRIES; i++) {
        cached += cache_find(cache, slice_of(&keys[i], 1)) != NULL ? answer_size(answers[i]) : 0;
        answer_release(answers[i], &held);
        answer_unref(answers[i]);
    }
    assert_in_range(cached, CACHE_BYTES / 2, CACHE_BYTES);
    assert_int_equal(held, 0);
    cache_clear(cache);
    assert_int_equal(cache_bytes(cache), 0);
    cache_free(cache);
    gzipper_free(gzipper);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(empty_key_is_not_cached),
        cmocka_unit_test(compressed_bodies_count_towards_the_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
