/* raft/admission: which histories conflict, which server stops, and the lineage on disk. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "raft/admission/files.h"
#include "raft/admission/report.h"

#define RECOVERED ((uint64_t)1 << 32)

enum { ID_A = 100, ID_B = 101, ID_C = 102, CONFIG = TERM_ID_CONFIGURATION };

struct history {
    uint64_t commit;
    uint64_t last;
    struct entrymap_term terms[4];
};

static struct peer_report one;
static struct peer_report other;

static void describe(struct peer_report *report, struct history history)
{
    *report = (struct peer_report){.commit = history.commit, .lineage.last = history.last};
    for (unsigned i = 0; history.terms[i].term != 0; i++) {
        report->lineage.terms[report->lineage.n++] = history.terms[i];
        report->term = history.terms[i].term;
    }
}

static void histories_conflict_only_if_raft_cannot_repair_them(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        struct history a, b;
        bool conflict;
    } rows[] = {
        {"an empty server", {0}, {9, 9, {{1, 2, ID_A}}}, false},
        {"a server that is behind",
         {4, 4, {{1, 2, ID_A}}},
         {9, 9, {{1, 2, ID_A}, {5, 3, ID_B}}},
         false},
        {"equal recovery entries after different logs",
         {4, 7, {{1, 2, ID_A}, {6, RECOVERED | 2, CONFIG}, {7, 2 * RECOVERED | 2, CONFIG}}},
         {4, 7, {{1, 2, ID_A}, {7, 2 * RECOVERED | 2, CONFIG}}},
         true},
        {"uncommitted entries",
         {4, 7, {{1, 2, ID_A}}},
         {9, 9, {{1, 2, ID_A}, {5, 3, ID_B}}},
         false},
        {"committed entries", {5, 7, {{1, 2, ID_A}}}, {9, 9, {{1, 2, ID_A}, {5, 3, ID_B}}}, true},
        {"a new leader that lacks them",
         {9, 9, {{1, 2, ID_A}}},
         {4, 5, {{1, 2, ID_A}, {5, 3, ID_B}}},
         true},
        {"a term that is used twice",
         {4, 9, {{1, 2, ID_A}, {5, 3, ID_C}}},
         {4, 9, {{1, 2, ID_A}, {5, 3, ID_B}}},
         true},
        {"a term without its start",
         {9, 9, {{7, 2, TERM_ID_UNKNOWN}}},
         {9, 9, {{1, 2, ID_A}}},
         false},
        {"a later index with an earlier term",
         {90, 90, {{80, 2, TERM_ID_UNKNOWN}}},
         {9, 9, {{5, 3, ID_B}}},
         true},
        {"survivors with logs of different lengths",
         {4, 5, {{1, 2, ID_A}, {5, RECOVERED | 2, CONFIG}}},
         {8, 9, {{1, 2, ID_A}, {9, RECOVERED | 2, CONFIG}}},
         false},
        {"a recovery that loses entries",
         {4, 5, {{1, 2, ID_A}, {5, RECOVERED | 2, CONFIG}}},
         {8, 8, {{1, 2, ID_A}}},
         true},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        describe(&one, rows[i].a);
        describe(&other, rows[i].b);
        if (reports_conflict(&one, &other) != rows[i].conflict ||
            reports_conflict(&other, &one) != rows[i].conflict) {
            fail_msg("%s", rows[i].name);
        }
    }
}

static struct report_verdict judge(const struct peer_report *own, const struct peer_report *peer)
{
    return reports_judge(own, &peer, 1);
}

static void a_recovery_takes_over_only_servers_without_a_quorum(void **state)
{
    (void)state;
    describe(&one, (struct history){4, 4, {{1, 2, ID_A}}});
    describe(&other, (struct history){5, 5, {{1, 2, ID_A}, {5, RECOVERED | 2, CONFIG}}});
    other.leads = true;
    other.serving_ms = 1;
    assert_true(reports_admit(&one, &other));
    assert_true(judge(&one, &other).abstains);
    assert_null(judge(&one, &other).winner);
    one.serving_ms = 1;
    assert_false(reports_admit(&one, &other));
    assert_false(judge(&one, &other).abstains);
}

/* The bits of @variant select a recovery, a single voter, and one of four serving times. */
static void describe_group(struct peer_report *report, uint64_t id, unsigned variant)
{
    static const uint64_t serving_ms[] = {0, 500, REPORT_STARTING_MS, 600000};
    describe(report, (struct history){9, 9, {{5, (variant & 1) != 0 ? RECOVERED : 3, id}}});
    report->is_sole_voter = (variant & 2) != 0;
    report->serving_ms = serving_ms[variant / 4];
    report->leads = report->serving_ms > 0;
}

static void two_groups_never_stop_each_other(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 16 * 16; i++) {
        describe_group(&one, ID_A, i % 16);
        describe_group(&other, ID_B, i / 16);
        const bool stops = judge(&one, &other).winner != NULL;
        assert_false(stops && judge(&other, &one).winner != NULL);
        assert_false(stops && one.serving_ms >= other.serving_ms);
        assert_false(stops && other.is_sole_voter && !one.is_sole_voter && other.term <= one.term);
        assert_false(stops && other.is_sole_voter && one.serving_ms >= REPORT_STARTING_MS);
        assert_false(stops && other.term < one.term);
        assert_true(stops || one.leads || !other.leads || other.term <= one.term);
    }
}

static void the_newest_terms_are_kept_and_stored(void **state)
{
    (void)state;
    enum { TERMS = LINEAGE_TERMS_MAX + 10 };
    static const struct lineage empty;
    char dir[] = "/tmp/rollcall-lineage-XXXXXX";
    char path[sizeof dir + 16];
    struct entrymap log;
    entrymap_init(&log, 1);
    for (uint64_t term = 1; term <= TERMS; term++) {
        assert_int_equal(entrymap_add(&log, term, 8), 0);
    }
    assert_true(lineage_update(&one.lineage, &empty, &log));
    assert_false(lineage_update(&one.lineage, &empty, &log));
    entrymap_fini(&log);
    assert_int_equal(lineage_term_at(&one.lineage, 10), 0);
    assert_int_equal(lineage_term_at(&one.lineage, 11), 11);

    assert_non_null(mkdtemp(dir));
    (void)snprintf(path, sizeof path, "%s/lineage", dir);
    assert_true(lineage_file_store(dir, &one.lineage));
    lineage_file_load(dir, &other.lineage);
    assert_int_equal(other.lineage.last, TERMS);
    assert_memory_equal(other.lineage.terms, one.lineage.terms, sizeof one.lineage.terms);
    assert_int_equal(truncate(path, 100), 0);
    lineage_file_load(dir, &other.lineage);
    assert_int_equal(other.lineage.n, 0);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(dir), 0);
}

static void the_log_replaces_a_missing_file(void **state)
{
    (void)state;
    const struct log_position snapshot = {35, 3};
    struct entrymap log;
    entrymap_init(&log, 25);
    while (log.next < 50) {
        assert_int_equal(entrymap_add(&log, log.next / 10, 8), 0);
    }
    lineage_end_at(&one.lineage, 0, 0);
    lineage_resume(&one.lineage, &log, snapshot, snapshot);
    entrymap_fini(&log);
    assert_int_equal(one.lineage.last, snapshot.index);
    assert_false(lineage_excludes(&one.lineage, snapshot.index, 29, 2));
    assert_true(lineage_excludes(&one.lineage, snapshot.index, 30, 2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(histories_conflict_only_if_raft_cannot_repair_them),
        cmocka_unit_test(a_recovery_takes_over_only_servers_without_a_quorum),
        cmocka_unit_test(two_groups_never_stop_each_other),
        cmocka_unit_test(the_newest_terms_are_kept_and_stored),
        cmocka_unit_test(the_log_replaces_a_missing_file),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
