/* api/: the log of a channel, in which clients keep their places. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "api/http/read/channel.h"

enum { PART = 5000 /* bytes that get a part of the log of their own */ };

static struct api_channels all = {.n = 1};

static void channel_begin(struct api_channel *c, uint64_t begin)
{
    *c = (struct api_channel){.all = &all, .begin = begin};
    list_push(&all.list, &c->link);
    list_init(&c->log);
}

static void channel_end(struct api_channel *c)
{
    channel_reset(c, 0);
    list_remove(&c->link);
    assert_int_equal(c->bytes, 0);
    assert_true(!list_empty(&all.list) || (all.bytes == 0 && all.pending == 0));
}

static void write_mark(struct api_channel *c, const char *text, uint64_t index)
{
    buf_add_str(api_channel_out(c), text);
    api_channel_mark(c, index);
}

/* What a client is sent, one text after the other, that knows all up to @at. NULL: nothing can be
 * found for it. */
static const char *next_text(struct api_channel *c, uint64_t at)
{
    static char text[100];
    struct channel_text t;
    size_t len = 0;
    enum channel_place place;
    text[0] = '\0';
    while ((place = channel_seek(c, at, &t)) == CHANNEL_FOUND) {
        const size_t n = t.end - t.begin;
        assert_in_range(n, 1, t.left);
        assert_true(t.upto > at);
        at = t.upto;
        (void)snprintf(text + len, sizeof text - len, "%.*s", (int)n, t.answer->body.p + t.begin);
        len = strlen(text);
    }
    return place == CHANNEL_GONE ? NULL : text;
}

static void a_client_goes_on_behind_its_mark(void **state)
{
    static const struct {
        uint64_t at;
        const char *text;
    } rows[] = {
        {10, "a\nbb\ncccc\nd\n"}, /* just where the log begins */
        {12, "bb\ncccc\nd\n"},
        {13, "bb\ncccc\nd\n"}, /* a change that it was not told of, as it concerns others */
        {15, "cccc\nd\n"},
        {16, "d\n"},
        {17, ""},
        {99, ""}, /* of another server that is ahead */
    };
    struct api_channel c;
    (void)state;
    channel_begin(&c, 10);
    write_mark(&c, "a\n", 12);
    write_mark(&c, "bb\n", 15);
    assert_true(channel_cut(&c, 0));
    assert_false(channel_cut(&c, 0));
    write_mark(&c, "cccc\n", 16);
    write_mark(&c, "d\n", 17);
    assert_true(channel_cut(&c, 0));
    assert_null(next_text(&c, 9)); /* it was told before */
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_string_equal(next_text(&c, rows[i].at), rows[i].text);
    }
    channel_end(&c);
}

/* Connections send it from where it is. */
static void what_was_told_stays_where_it_is(void **state)
{
    struct api_channel c;
    struct channel_text first, last;
    (void)state;
    channel_begin(&c, 0);
    write_mark(&c, "first\n", 1);
    assert_true(channel_cut(&c, 0));
    assert_int_equal(channel_seek(&c, 0, &first), CHANNEL_FOUND);
    struct answer *held = answer_ref(first.answer);
    const char *place = held->body.p;
    for (uint64_t i = 2; i < 10000; i++) {
        write_mark(&c, "another one\n", i);
        assert_true(channel_cut(&c, 0));
        assert_int_equal(channel_seek(&c, i - 1, &last), CHANNEL_FOUND);
        assert_memory_equal(last.answer->body.p + last.begin, "another one\n",
                            last.end - last.begin);
        assert_int_equal(last.upto, i);
    }
    channel_reset(&c, 10000);
    assert_ptr_equal(held->body.p, place);
    assert_memory_equal(place, "first\n", 6);
    answer_unref(held);
    channel_end(&c);
}

static void the_log_takes_no_more_memory_than_it_may(void **state)
{
    static const struct {
        unsigned channels;
        size_t line, most;
    } rows[] = {
        {1, 2, CHANNEL_BYTES},
        {1, 300, CHANNEL_BYTES},
        {1, CHANNEL_BYTES / 4, CHANNEL_BYTES},
    };
    struct api_channel c;
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const uint64_t lines = 4 * rows[i].most / rows[i].line;
        all.n = rows[i].channels;
        channel_begin(&c, 0);
        for (uint64_t n = 1; n <= lines; n++) {
            char *to = buf_reserve(api_channel_out(&c), rows[i].line);
            assert_non_null(to);
            memset(to, 'x', rows[i].line);
            api_channel_out(&c)->len += rows[i].line;
            api_channel_mark(&c, n);
            assert_true(channel_cut(&c, 0));
            assert_true(c.bytes <= rows[i].most);
        }
        assert_true(c.bytes >= rows[i].most / 2); /* and not much less */
        assert_null(next_text(&c, c.begin - 1));
        assert_string_not_equal(next_text(&c, c.begin), "");
        channel_end(&c);
        assert_int_equal(c.bytes, 0);
    }
    all.n = 1;
}

static void the_newest_text_stays_however_long_it_is(void **state)
{
    struct api_channel c;
    (void)state;
    channel_begin(&c, 0);
    write_mark(&c, "x\n", 20);
    assert_true(channel_cut(&c, 0));
    char *to = buf_reserve(api_channel_out(&c), 2 * CHANNEL_BYTES);
    assert_non_null(to);
    memset(to, 'x', 2 * CHANNEL_BYTES);
    api_channel_out(&c)->len += 2 * CHANNEL_BYTES;
    api_channel_mark(&c, 21);
    assert_true(channel_cut(&c, 0));
    assert_int_equal(c.begin, 20);
    assert_string_not_equal(next_text(&c, 20), "");
    channel_end(&c);
}

enum { MANY = 400 };

static struct api_channel many[MANY];

static void many_begin(void)
{
    all.n = MANY;
    for (size_t i = 0; i < MANY; i++) {
        channel_begin(&many[i], 0);
    }
}

static void many_end(void)
{
    for (size_t i = 0; i < MANY; i++) {
        channel_end(&many[i]);
    }
    all.n = 1;
    all.pending_shared = 0;
}

/* Add a change of @lines lines of @size bytes to the first @n channels, as one look does. */
static void many_write(size_t n, uint64_t index, size_t lines, size_t size)
{
    char *text = malloc(size);
    assert_non_null(text);
    memset(text, 'x', size);
    memcpy(text, &index, sizeof index);
    for (size_t i = 0; i < lines * n; i++) {
        api_channel_add(&many[i % n], slice_of(text, size));
        assert_true(all.bytes + all.pending <= CHANNELS_BYTES);
    }
    free(text);
    for (size_t i = 0; i < n; i++) {
        write_mark(&many[i], "\n", index);
    }
    for (size_t i = 0; i < n; i++) {
        if (buf_ok(&many[i].out)) {
            assert_true(channel_cut(&many[i], 0));
        } else {
            channel_reset(&many[i], index);
        }
    }
    all.pending_shared = 0;
    channels_trim(&all);
    assert_true(all.bytes <= CHANNELS_LOG_BYTES);
}

static void long_text_is_stored_once_for_all_channels(void **state)
{
    enum { SIZE = 100000, CHANGES = 20 };
    struct channel_text first, last;
    (void)state;
    many_begin();
    for (uint64_t index = 1; index <= CHANGES; index++) {
        many_write(MANY, index, 1, SIZE);
    }
    for (uint64_t at = 0; at < CHANGES; at++) {
        assert_int_equal(channel_seek(&many[0], at, &first), CHANNEL_FOUND);
        assert_int_equal(channel_seek(&many[MANY - 1], at, &last), CHANNEL_FOUND);
        assert_int_equal(first.left, (CHANGES - at) * (SIZE + 1));
        assert_int_equal(first.n_inserts, 1);
        assert_ptr_equal(first.inserts->shared, last.inserts->shared);
        assert_memory_equal(first.inserts->shared->answer->body.p, &first.upto, sizeof first.upto);
    }
    many_end();
}

static void seek_skips_shared_text_before_the_mark(void **state)
{
    static char text[CHANNEL_SHARED_MIN];
    struct api_channel c;
    struct channel_text t;
    (void)state;
    channel_begin(&c, 0);
    for (uint64_t index = 1; index <= 3; index++) {
        text[0] = (char)index;
        api_channel_add(&c, slice_of(text, sizeof text));
        write_mark(&c, "\n", index);
    }
    assert_true(channel_cut(&c, 0));
    for (uint64_t at = 0; at < 3; at++) {
        assert_int_equal(channel_seek(&c, at, &t), CHANNEL_FOUND);
        assert_int_equal(t.n_inserts, 3 - at);
        assert_int_equal(t.inserts->offset, t.begin);
        assert_int_equal(t.inserts->shared->answer->body.p[0], at + 1);
    }
    channel_end(&c);
    all.pending_shared = 0;
}

static void all_channels_together_stay_within_the_limit(void **state)
{
    static const struct {
        uint64_t changes;
        size_t lines, size;
    } rows[] = {
        {60, 1, CHANNEL_SHARED_MIN - 1},  /* copies in each log */
        {2, 128, CHANNEL_SHARED_MIN - 1}, /* copies in one change */
        {40, 1, 500000},                  /* shared texts */
    };
    struct channel_text t;
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct api_channel *quiet = &many[MANY - 1];
        many_begin();
        write_mark(quiet, "kept\n", 1);
        assert_true(channel_cut(quiet, 0));
        for (uint64_t index = 1; index <= rows[i].changes; index++) {
            many_write(MANY - 1, index, rows[i].lines, rows[i].size);
        }
        assert_int_equal(channel_seek(&many[0], 0, &t), CHANNEL_GONE);
        assert_string_equal(next_text(quiet, 0), "kept\n");
        many_end();
    }
}

static void who_knows_a_part_of_a_start_gets_the_rest(void **state)
{
    static const struct {
        uint64_t at;
        size_t begin;
    } rows[] = {{0, 0}, {9, 0}, {10, 100}, {11, 100}, {12, 250}, {13, 250}, {20, 260}, {99, 260}};
    struct api_start s = {.from = 8};
    (void)state;
    assert_int_equal(channel_marks_end(s.marks, s.n_marks, 99), 0); /* it tells everything */
    api_start_mark(&s, 10, 100);
    api_start_mark(&s, 12, 250);
    api_start_mark(&s, 20, 255);
    api_start_mark(&s, 20, 260); /* its last line */
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(channel_marks_end(s.marks, s.n_marks, rows[i].at), rows[i].begin);
    }
    api_start_unmark(&s);
    assert_int_equal(channel_marks_end(s.marks, s.n_marks, 99), 0);
    free(s.marks);
}

/* Ten thousand channels that tell nothing for hours must not cost more and more. */
static void a_sign_of_life_is_in_no_log(void **state)
{
    struct api_channel c;
    (void)state;
    channel_begin(&c, 10);
    for (uint64_t i = 11; i < 100; i++) {
        write_mark(&c, "alive\n", i);
        channel_cut_sign(&c);
        assert_int_equal(c.bytes, 0);
        assert_memory_equal(c.sign_text->body.p, "alive\n", c.sign_text->body.len);
    }
    assert_string_equal(next_text(&c, 10), "");
    write_mark(&c, "new\n", 100);
    assert_true(channel_cut(&c, 0));
    assert_null(c.sign_text); /* it would tell an older index than the text */
    assert_string_equal(next_text(&c, 50), "new\n");
    channel_end(&c);
}

static void what_all_have_stays_for_a_while(void **state)
{
    struct api_channel c;
    char line[PART + 1];
    (void)state;
    memset(line, 'x', PART);
    line[PART] = '\0';
    channel_begin(&c, 0);
    c.n_clients = 100 * PART / CHANNEL_KEEP;
    for (uint64_t i = 1; i <= 80; i++) {
        write_mark(&c, line, i);
        assert_true(channel_cut(&c, 100 * i));
    }
    channel_tidy(&c, 80, 8000); /* all of it may be asked for */
    assert_int_equal(c.begin, 0);
    channel_tidy(&c, 0, 8000 + 10 * CHANNEL_KEEP_MS); /* somebody has none of it */
    assert_int_equal(c.begin, 0);
    channel_tidy(&c, 80, 4000 + CHANNEL_KEEP_MS);
    assert_in_range(c.begin, 10, 40);
    const uint64_t begin = c.begin;
    c.n_clients /= 4; /* few are left who could come back */
    channel_tidy(&c, 80, 4000 + CHANNEL_KEEP_MS);
    assert_in_range(c.begin, begin + 1, 79);
    assert_in_range(c.bytes, 1, c.n_clients * CHANNEL_KEEP);
    channel_tidy(&c, 80, 8000 + CHANNEL_KEEP_MS);
    assert_int_equal(c.begin, 80);
    assert_int_equal(c.bytes, 0);
    assert_string_equal(next_text(&c, 80), "");
    assert_null(next_text(&c, 79));
    channel_end(&c);
}

static void what_is_told_anew_leaves_no_place(void **state)
{
    struct api_channel c;
    (void)state;
    channel_begin(&c, 0);
    write_mark(&c, "a\n", 1);
    assert_true(channel_cut(&c, 0));
    write_mark(&c, "half", 2);
    channel_reset(&c, 5);
    assert_false(channel_cut(&c, 0));
    assert_null(next_text(&c, 4));
    assert_string_equal(next_text(&c, 5), "");
    channel_end(&c);
}

/* libuv runs timers that are due before it lets the loop do anything else: one that is set anew to
 * be due at once would run for ever. */
static void the_loop_is_never_woken_at_once(void **state)
{
    static struct api_loop a;
    uv_loop_t uv;
    struct api_channel c;
    struct api_channels late = {.loop = &a, .touched = true};
    (void)state;
    assert_int_equal(uv_loop_init(&uv), 0);
    a.uv = &uv;
    a.channels = &late;
    channel_begin(&c, 0);
    list_init(&late.signs);
    assert_true(channels_deadline(&a) == UINT64_MAX);
    list_push(&late.signs, &c.sign);
    assert_true(channels_deadline(&a) > uv_now(&uv));
    late.next_look_ms = UINT64_MAX;
    assert_true(channels_deadline(&a) > uv_now(&uv));
    channel_end(&c);
    assert_int_equal(uv_loop_close(&uv), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_client_goes_on_behind_its_mark),
        cmocka_unit_test(what_was_told_stays_where_it_is),
        cmocka_unit_test(the_log_takes_no_more_memory_than_it_may),
        cmocka_unit_test(the_newest_text_stays_however_long_it_is),
        cmocka_unit_test(long_text_is_stored_once_for_all_channels),
        cmocka_unit_test(seek_skips_shared_text_before_the_mark),
        cmocka_unit_test(all_channels_together_stay_within_the_limit),
        cmocka_unit_test(who_knows_a_part_of_a_start_gets_the_rest),
        cmocka_unit_test(a_sign_of_life_is_in_no_log),
        cmocka_unit_test(what_all_have_stays_for_a_while),
        cmocka_unit_test(what_is_told_anew_leaves_no_place),
        cmocka_unit_test(the_loop_is_never_woken_at_once),
    };
    list_init(&all.list);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
