/* The picks of a discovery whose service has a traffic split. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/hash.h"
#include "client/answer.h"
#include "client/balancer.h"
#include "registry/routes/route_split.h"

enum { INSTANCES_MAX = 6 };

static uint64_t now_ms = 1;

static uint64_t read_clock(void)
{
    return now_ms;
}

/* Each word of @instances is an instance, with the IDs "0", "1" and so on. A letter in the word is
 * a tag, and a digit is the weight. "~" is a warm-up at 20%, and "-" stands for nothing. */
static struct instances *decode(const char *instances, const char *split)
{
    struct buf body = BUF_INIT;
    int id = 0;
    for (const char *c = instances; *c != '\0'; c += *c == ' ') {
        int weight = 1;
        int warmup = 0;
        buf_printf(&body, "%c{\"Service\":{\"ID\":\"%d\",\"Tags\":[\"http\"", id == 0 ? '[' : ',',
                   id);
        for (id++; *c != ' ' && *c != '\0'; c++) {
            if (*c >= '1' && *c <= '9') {
                weight = *c - '0';
            } else if (*c == '~') {
                warmup = 20;
            } else if (*c != '-') {
                buf_printf(&body, ",\"%c\"", *c);
            }
        }
        buf_printf(&body, "],\"Weights\":{\"Passing\":%d}},\"WarmupPercent\":%d}", weight, warmup);
    }
    buf_add_char(&body, ']');
    struct instances *list = instances_decode(buf_slice(&body), slice_str(split));
    assert_non_null(list);
    buf_fini(&body);
    return list;
}

static void update(struct balancer *b, const char *instances, const char *split)
{
    struct instances *list = decode(instances, split);
    assert_true(balancer_update(b, list));
    instances_unref(list);
}

static struct balancer *start(uint64_t seed, const char *instances, const char *split)
{
    struct balancer *b = balancer_new(seed, read_clock);
    assert_non_null(b);
    update(b, instances, split);
    return b;
}

/* Returns the ID of the next pick. The call fails if that is @failing, and otherwise succeeds. */
static int call(struct balancer *b, int failing)
{
    const struct rollcall_instance *i = balancer_pick(b);
    assert_non_null(i);
    const int id = i->id[0] - '0';
    rollcall_report_call(i, id != failing);
    rollcall_release(i);
    return id;
}

static void pause_instance(struct balancer *b, int id)
{
    for (int n = 0; call(b, id) != id; n++) {
        assert_true(n < 1000);
    }
}

static void assert_picks(struct balancer *b, const unsigned expected[INSTANCES_MAX])
{
    unsigned got[INSTANCES_MAX] = {0};
    for (int id = 0; id < INSTANCES_MAX; id++) {
        for (unsigned n = 0; n < expected[id]; n++) {
            got[call(b, -1)]++;
        }
    }
    assert_memory_equal(got, expected, sizeof got);
}

#define ASSERT_PICKS(b, ...) assert_picks(b, (const unsigned[INSTANCES_MAX]){__VA_ARGS__})

static void picks_follow_the_split_exactly(void **state)
{
    (void)state;
    static const struct {
        const char *name, *instances, *split;
        unsigned expected[INSTANCES_MAX];
    } rows[] = {
        {"a canary", "a b", "a=95 b=5", {19, 1}},
        {"the size of a group is irrelevant", "a b b b", "a=70 b=30", {7, 1, 1, 1}},
        {"weights apply within a group", "a3 a b9", "a=50 b=50", {3, 1, 4}},
        {"so does a warm-up", "a~ a b~", "a=50 b=50", {1, 5, 6}},
        {"the first tag of the split", "ba b", "a=75 b=25", {3, 1}},
        {"even if it has 0%", "ba b", "a=0 b=100", {0, 5}},
        {"tags are case-sensitive", "A a b", "a=50 b=50", {0, 2, 2}},
        {"an empty group", "a c", "a=20 b=50 c=30", {2, 3}},
        {"no tag of the split", "a - c", "a=1 b=99", {5, 0, 0}},
        {"only instances without a tag", "b -2 c", "a=100 b=0", {0, 2, 1}},
        {"eight tags", "h i", "a=100 b=0 c=0 d=0 e=0 f=0 g=0 h=0", {0, 5}},
        {"a malformed header", "a b", "a=100 b=0 c", {2, 2}},
    };
    for (size_t r = 0; r < sizeof rows / sizeof rows[0]; r++) {
        print_message("%s\n", rows[r].name);
        struct balancer *b = start(r, rows[r].instances, rows[r].split);
        assert_picks(b, rows[r].expected);
        balancer_close(b);
    }
}

static void a_new_header_alone_changes_the_picks(void **state)
{
    (void)state;
    struct balancer *b = start(1, "a b", "a=95 b=5");
    ASSERT_PICKS(b, 19, 1);
    update(b, "a b", "a=50 b=50");
    ASSERT_PICKS(b, 10, 10);
    update(b, "a b", "a=0 b=0 c=100");
    assert_null(balancer_pick(b));
    update(b, "a b", "");
    ASSERT_PICKS(b, 10, 10);
    balancer_close(b);
}

static void lists_with_different_splits_are_not_equal(void **state)
{
    (void)state;
    static const char *const splits[] = {"", "a=95 b=5", "a=90 b=10", "b=5 a=95", "a=95 c=5"};
    enum { N = sizeof splits / sizeof splits[0] };
    for (int n = 0; n < N * N; n++) {
        struct instances *left = decode("a b", splits[n / N]);
        struct instances *right = decode("a b", splits[n % N]);
        assert_int_equal(instances_equal(left, right), n / N == n % N);
        instances_unref(left);
        instances_unref(right);
    }
}

static void updates_do_not_disturb_the_order(void **state)
{
    (void)state;
    struct balancer *steady = start(7, "a a a b b", "a=95 b=5");
    struct balancer *updated = start(7, "a a a b b", "a=95 b=5");
    int last_canary = -1;
    for (int n = 0; n < 200; n++) {
        update(updated, "a a a b b", "a=95 b=5");
        const int id = call(updated, -1);
        assert_int_equal(id, call(steady, -1));
        if (id >= 3) {
            assert_true(last_canary < 0 || n - last_canary == 20);
            last_canary = n;
        }
    }
    balancer_close(steady);
    balancer_close(updated);
}

static void changes_in_one_group_leave_the_other_group_its_share(void **state)
{
    (void)state;
    unsigned got[INSTANCES_MAX] = {0};
    struct balancer *b = start(7, "b b a", "a=90 b=10");
    for (int n = 0; n < 200; n++) {
        update(b, n % 3 == 0 ? "b b a" : "b b a a7", "a=90 b=10");
        got[call(b, -1)]++;
    }
    assert_int_equal(got[0], 10);
    assert_int_equal(got[1], 10);
    balancer_close(b);
}

static void processes_that_pick_once_follow_the_split(void **state)
{
    (void)state;
    unsigned got[INSTANCES_MAX] = {0};
    for (uint64_t n = 0; n < 4000; n++) {
        struct balancer *b = start(hash64(n, SLICE_LIT("seed")), "a a a b b", "a=75 b=25");
        got[call(b, -1)]++;
        balancer_close(b);
    }
    for (int id = 0; id < 5; id++) {
        assert_in_range(got[id], id < 3 ? 900 : 420, id < 3 ? 1100 : 580);
    }
}

static void the_share_of_a_paused_instance_stays_in_its_group(void **state)
{
    (void)state;
    struct balancer *b = start(1, "a b b c", "a=60 b=20 c=20");
    pause_instance(b, 1);
    ASSERT_PICKS(b, 6, 0, 2, 2);
    pause_instance(b, 2);
    ASSERT_PICKS(b, 6, 0, 0, 2);
    now_ms += BALANCER_PAUSE_FIRST_MS;
    ASSERT_PICKS(b, 0, 1, 1, 0); /* the trials */
    ASSERT_PICKS(b, 6, 1, 1, 2);
    balancer_close(b);
}

static void failures_never_lead_to_an_instance_without_a_share(void **state)
{
    (void)state;
    struct balancer *b = start(1, "a b c -", "a=95 b=5 c=0");
    for (int n = 0; n < 1000; n++, now_ms += 100) {
        const struct rollcall_instance *i = balancer_pick(b);
        assert_in_range(i->id[0], '0', '1');
        rollcall_report_call(i, false);
        rollcall_release(i);
    }
    balancer_close(b);
}

static void a_rollback_cancels_the_trials_of_the_canary(void **state)
{
    (void)state;
    struct balancer *b = start(1, "a b", "a=50 b=50");
    pause_instance(b, 1);
    update(b, "a b", "a=100 b=0");
    now_ms += BALANCER_PAUSE_MAX_MS;
    ASSERT_PICKS(b, 20, 0);
    balancer_close(b);
}

static void pauses_and_reports_outlast_a_change_of_groups(void **state)
{
    (void)state;
    struct balancer *b = start(1, "a b c", "a=100 b=0 c=0");
    const struct rollcall_instance *earlier = balancer_pick(b);
    update(b, "a b c", "c=20 b=40 a=40");
    rollcall_report_call(earlier, false);
    rollcall_release(earlier);
    ASSERT_PICKS(b, 0, 4, 2);
    update(b, "a b c", "");
    ASSERT_PICKS(b, 0, 3, 3);
    balancer_close(b);
}

static void malformed_headers_are_ignored(void **state)
{
    (void)state;
    static const char *const texts[] = {"",
                                        " ",
                                        "a",
                                        "a=",
                                        "=100",
                                        "a=99",
                                        "a=101",
                                        "a=60 b=60",
                                        "a=50 a=50",
                                        "a=110 b=-10",
                                        "a=50,b=50",
                                        "a=100 b",
                                        "a=100%",
                                        "a=99.5 b=0.5",
                                        "a=18446744073709551716",
                                        "a = 100",
                                        "a=100 b=0 c=0 d=0 e=0 f=0 g=0 h=0 i=0"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (traffic_split_parse(slice_str(texts[i])).n_tags != 0) {
            fail_msg("accepted \"%s\"", texts[i]);
        }
    }
    assert_int_equal(traffic_split_parse(SLICE_LIT("a=50  A=50 \t")).n_tags, 2);
    assert_true(slice_is(traffic_split_parse(SLICE_LIT("v=1,x=100")).tags[0], "v=1,x"));
}

/* Returns the number of tags that the library reads from a response with @header. */
static unsigned tags_in_response(struct slice header)
{
    struct buf text = BUF_INIT;
    struct answer a;
    buf_printf(&text, "HTTP/1.1 200 OK\r\nx-rollcall-split: %.*s\r\nContent-Length: 2\r\n\r\n[]",
               SLICE_ARGS(header));
    answer_init(&a);
    assert_int_equal(answer_read(&a, buf_slice(&text)), 0);
    const unsigned n_tags = traffic_split_parse(slice_str(a.split)).n_tags;
    answer_fini(&a);
    buf_fini(&text);
    return n_tags;
}

static void the_largest_split_of_a_server_fits(void **state)
{
    (void)state;
    struct route_split split = {.n_groups = SPLIT_GROUPS_MAX};
    struct buf header = BUF_INIT;
    for (int i = 0; i < SPLIT_GROUPS_MAX; i++) {
        memset(split.groups[i].tag, 'a' + i, ROUTE_ID_MAX);
        split.groups[i].percent = i == 0 ? SPLIT_TOTAL - 10 * (SPLIT_GROUPS_MAX - 1) : 10;
    }
    route_split_describe(&header, &split);
    assert_int_equal(tags_in_response(buf_slice(&header)), SPLIT_GROUPS_MAX);
    buf_printf(&header, "%100s", "z=0"); /* a truncated copy would be valid */
    assert_int_equal(tags_in_response(buf_slice(&header)), 0);
    buf_fini(&header);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(picks_follow_the_split_exactly),
        cmocka_unit_test(a_new_header_alone_changes_the_picks),
        cmocka_unit_test(lists_with_different_splits_are_not_equal),
        cmocka_unit_test(updates_do_not_disturb_the_order),
        cmocka_unit_test(changes_in_one_group_leave_the_other_group_its_share),
        cmocka_unit_test(processes_that_pick_once_follow_the_split),
        cmocka_unit_test(the_share_of_a_paused_instance_stays_in_its_group),
        cmocka_unit_test(failures_never_lead_to_an_instance_without_a_share),
        cmocka_unit_test(a_rollback_cancels_the_trials_of_the_canary),
        cmocka_unit_test(pauses_and_reports_outlast_a_change_of_groups),
        cmocka_unit_test(malformed_headers_are_ignored),
        cmocka_unit_test(the_largest_split_of_a_server_fits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
