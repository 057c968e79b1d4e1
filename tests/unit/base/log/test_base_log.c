/* base/log/log.c: a reader that has stopped, or is slow, holds nobody up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <sys/wait.h>
#include <unistd.h>

#include "base/log/log.h"

enum { LINES = 1000, LINE = 1000 /* bytes: more than a pipe takes in all */ };

/* The numbers of the lines in @text, which follow each other from 0; then how many were lost. */
static int check(char *text, unsigned long *lost)
{
    int next = 0;
    *lost = 0;
    for (char *line = strtok(text, "\n"); line != NULL; line = strtok(NULL, "\n")) {
        const char *told =
            strstr(line, "Log lines were dropped because the log output was blocked: lines=");
        const char *number = strstr(line, "number=");
        if (told != NULL) {
            *lost = strtoul(strchr(told, '=') + 1, NULL, 10);
        } else if (number != NULL && *lost == 0) {
            assert_int_equal(strtol(number + 7, NULL, 10), next++);
        }
    }
    return next;
}

static void nobody_waits_for_a_reader_that_has_stopped(void **state)
{
    (void)state;
    static char text[LINES * LINE];
    char fill[LINE] = "";
    int ends[2];
    size_t n = 0;
    unsigned long lost;
    memset(fill, 'x', LINE - 100);
    assert_int_equal(pipe(ends), 0);
    log_setup(ends[1], LOG_LEVEL_INFO, false);
    for (int i = 0; i < LINES; i++) {
        log_info("test", "A line: number=%d %s", i, fill);
    }
    ssize_t some = read(ends[0], text, sizeof text); /* it goes on */
    assert_true(some > 0);
    n += (size_t)some;
    log_info("test", "The next");
    assert_int_equal(close(ends[1]), 0);
    while ((some = read(ends[0], text + n, sizeof text - 1 - n)) > 0) {
        n += (size_t)some;
    }
    assert_int_equal(close(ends[0]), 0);
    text[n] = '\0';
    assert_non_null(strstr(text, "The next\n"));
    int whole = check(text, &lost);
    assert_true(whole > 0);
    assert_int_equal(whole + (int)lost, LINES);
}

/* It takes 200 KB a second. Were it waited for, it would get all. */
static void a_slow_reader_is_not_waited_for_all_the_time(void **state)
{
    (void)state;
    static char text[2 * LINES * LINE];
    char fill[LINE] = "";
    int ends[2];
    int status;
    memset(fill, 'x', LINE - 100);
    assert_int_equal(pipe(ends), 0);
    pid_t reader = fork();
    if (reader == 0) {
        size_t n = 0;
        int lines = 0;
        (void)close(ends[1]);
        for (ssize_t some; (some = read(ends[0], text + n, LINE)) > 0; n += (size_t)some) {
            (void)usleep(5000);
        }
        for (const char *at = text; (at = strstr(at, "number=")) != NULL; at++) {
            lines++;
        }
        _exit(lines == LINES);
    }
    assert_int_equal(close(ends[0]), 0);
    log_setup(ends[1], LOG_LEVEL_INFO, false);
    for (int i = 0; i < LINES; i++) {
        log_info("test", "A line: number=%d %s", i, fill);
    }
    log_setup(2, LOG_LEVEL_INFO, false);
    assert_int_equal(close(ends[1]), 0);
    assert_int_equal(waitpid(reader, &status, 0), reader);
    assert_int_equal(status, 0);
}

static void a_reader_that_is_behind_learns_why_the_process_ended(void **state)
{
    (void)state;
    char text[LINE];
    char last[LINE] = "";
    int ends[2];
    int full[2];
    assert_int_equal(pipe(ends) | pipe(full), 0);
    pid_t writer = fork();
    if (writer == 0) {
        memset(text, 'x', sizeof text);
        log_setup(ends[1], LOG_LEVEL_INFO, false);
        for (int i = 0; i < LINES; i++) {
            log_info("test", "%.900s", text);
        }
        (void)close(full[1]);
        log_fatal("test", "This is why");
    }
    assert_int_equal(close(ends[1]) | close(full[1]), 0);
    assert_int_equal(read(full[0], text, 1), 0);
    FILE *log = fdopen(ends[0], "r");
    assert_non_null(log);
    while (fgets(text, sizeof text, log) != NULL) {
        memcpy(last, text, sizeof last);
    }
    assert_non_null(strstr(last, "This is why"));
    assert_int_equal(fclose(log) | close(full[0]), 0);
    assert_int_equal(waitpid(writer, NULL, 0), writer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nobody_waits_for_a_reader_that_has_stopped),
        cmocka_unit_test(a_slow_reader_is_not_waited_for_all_the_time),
        cmocka_unit_test(a_reader_that_is_behind_learns_why_the_process_ended),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
