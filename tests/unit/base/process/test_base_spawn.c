/* Tests what a child of spawn_process() inherits. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/process/spawn.h"

/* Runs @script in a shell without input, and compares its output and errors with @expected. */
static void assert_output(struct spawn_options options, const char *script, const char *expected)
{
    const char *const argv[] = {"sh", "-c", script, NULL};
    char output[256] = "";
    int ends[2];
    pid_t pid;
    assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
    options.argv = argv;
    options.input_fd = -1;
    options.output_fd = ends[1];
    assert_int_equal(spawn_process(&options, &pid), 0);
    assert_int_equal(close(ends[1]), 0);
    assert_int_equal(waitpid(pid, NULL, 0), pid);
    assert_true(read(ends[0], output, sizeof output - 1) >= 0);
    assert_int_equal(close(ends[0]), 0);
    assert_string_equal(output, expected);
}

static void variable_replaces_only_its_own_name(void **state)
{
    (void)state;
    assert_int_equal(setenv("SPAWN_A", "old", 1), 0);
    assert_int_equal(setenv("SPAWN_AB", "kept", 1), 0);
    assert_output((struct spawn_options){.variable = "SPAWN_A=new"},
                  "cat; echo $SPAWN_A; echo $SPAWN_AB >&2", "new\nkept\n");
}

static void only_listed_signals_are_reset(void **state)
{
    (void)state;
    static const char script[] = "kill -HUP $$; echo alive";
    static const int with_hup[] = {SIGTERM, SIGHUP, 0};
    static const int without_hup[] = {SIGTERM, 0};
    assert_true(signal(SIGHUP, SIG_IGN) != SIG_ERR);
    assert_output((struct spawn_options){.default_signals = without_hup}, script, "alive\n");
    assert_output((struct spawn_options){.default_signals = with_hup}, script, "");
    assert_output((struct spawn_options){.default_signals = NULL}, script, "");
    assert_true(signal(SIGHUP, SIG_DFL) != SIG_ERR);
}

static void new_group_is_optional(void **state)
{
    (void)state;
    static const char script[] = "set -- $(cat /proc/$$/stat); [ $5 = $$ ] && echo leader";
    assert_output((struct spawn_options){.new_group = true}, script, "leader\n");
    assert_output((struct spawn_options){.new_group = false}, script, "");
}

static void other_descriptors_are_closed_on_request(void **state)
{
    (void)state;
    static const char script[] = "[ -e /proc/$$/fd/77 ] && echo open";
    assert_int_equal(dup2(STDERR_FILENO, 77), 77);
    assert_output((struct spawn_options){.keep_other_fds = true}, script, "open\n");
    assert_output((struct spawn_options){.keep_other_fds = false}, script, "");
    assert_int_equal(close(77), 0);
}

static void missing_program_is_an_error(void **state)
{
    (void)state;
    const char *const argv[] = {"/nonexistent/program", NULL};
    const struct spawn_options options = {.argv = argv, .input_fd = -1, .output_fd = -1};
    pid_t pid;
    assert_int_equal(spawn_process(&options, &pid), ENOENT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(variable_replaces_only_its_own_name),
        cmocka_unit_test(only_listed_signals_are_reset),
        cmocka_unit_test(new_group_is_optional),
        cmocka_unit_test(other_descriptors_are_closed_on_request),
        cmocka_unit_test(missing_program_is_an_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
