/* healthcheck/probes/probe_script_posix.c: scripts that end, talk, hang and multiply. Only those that are
 * to time out get a short time-out. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "healthcheck/probes/probe.h"

#define SHORT_NS ((int64_t)100000000)
enum { OUTPUT_MAX = 64 };

static struct hc_loop loop;
static struct hc_probe probe;
static bool finished;
static struct buf args;
static struct reg_probe def;

static void on_done(struct hc_probe *p)
{
    (void)p;
    finished = true;
    uv_stop(&loop.uv);
}

static int set_up(void **state)
{
    (void)state;
    struct errmsg e;
    sigset_t all;
    sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL); /* as on the probe thread */
    assert_int_equal(hc_loop_init(&loop, 1, &e), 0);
    hc_probe_init(&probe, &loop, on_done);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    hc_probe_fini(&probe);
    hc_loop_fini(&loop);
    buf_fini(&args);
    return 0;
}

static void begin(const char *const *argv, int64_t timeout_ns)
{
    struct reg_list_builder lb;
    buf_reset(&args);
    reg_list_begin(&lb, &args);
    for (; *argv != NULL; argv++) {
        reg_list_add(&lb, slice_str(*argv));
    }
    def = (struct reg_probe){
        .kind = REG_PROBE_SCRIPT, .args = reg_list_end(&lb), .timeout_ns = timeout_ns};
    finished = false;
    hc_probe_start(&probe, &def, OUTPUT_MAX);
}

static void finish(void)
{
    while (!finished) {
        (void)uv_run(&loop.uv, UV_RUN_DEFAULT);
    }
}

static void shell(const char *text, int64_t timeout_ns)
{
    const char *const argv[] = {"/bin/sh", "-c", text, NULL};
    begin(argv, timeout_ns);
    finish();
}

static void expect(enum reg_status status, const char *output)
{
    struct slice got = buf_slice(&probe.output);
    if (probe.status != status || !slice_is(got, output)) {
        fail_msg("status %d, output \"%.*s\"\nwant %d, \"%s\"", (int)probe.status, (int)got.len,
                 got.p, (int)status, output);
    }
}

static void the_exit_code_is_the_status(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        enum reg_status status;
        const char *output;
    } rows[] = {
        {"echo out; echo err >&2", REG_PASSING, "out\nerr\n"},
        {"exit 0", REG_PASSING, ""},
        {"echo so so; exit 1", REG_WARNING, "so so\n"},
        {"echo bad; exit 2", REG_CRITICAL, "bad\n"},
        {"exit 255", REG_CRITICAL, ""},
        {"kill -9 $$", REG_CRITICAL, ""},
        {"cat", REG_PASSING, ""}, /* nothing to read */
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        shell(rows[i].text, 0);
        expect(rows[i].status, rows[i].output);
    }
}

static void what_cannot_be_started_says_why(void **state)
{
    (void)state;
    static const struct {
        const char *program;
        const char *output;
    } rows[] = {
        {"no-such-program", "exec: \"no-such-program\": executable file not found in $PATH"},
        {"/no/such/program", "fork/exec /no/such/program: no such file or directory"},
        {"/etc/passwd", "fork/exec /etc/passwd: permission denied"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const char *const argv[] = {rows[i].program, NULL};
        begin(argv, 0);
        finish();
        expect(REG_CRITICAL, rows[i].output);
    }
}

static void programs_are_found_on_the_path(void **state)
{
    (void)state;
    const char *const argv[] = {"printf", "%s|", "a b", "", "c", NULL};
    begin(argv, 0);
    finish();
    expect(REG_PASSING, "a b||c|");
}

static void the_tail_of_a_long_output_is_kept(void **state)
{
    (void)state;
    char want[OUTPUT_MAX + 64];
    shell("head -c 1000000 /dev/zero | tr '\\0' a; printf end", 0);
    int n = snprintf(want, sizeof want, "Captured %d of 1000003 bytes\n...\n", OUTPUT_MAX);
    memset(want + n, 'a', OUTPUT_MAX - 3);
    memcpy(want + n + OUTPUT_MAX - 3, "end", 4);
    expect(REG_PASSING, want);
}

static void endless_output_ends_with_the_time_out(void **state)
{
    (void)state;
    shell("while :; do echo yes; done", SHORT_NS);
    assert_int_equal(probe.status, REG_CRITICAL);
    assert_true(
        slice_starts(buf_slice(&probe.output), SLICE_LIT("Timed out (100ms) running check")));
    assert_in_range(probe.output.len, 1, OUTPUT_MAX + 100);
}

/* The process @pid is gone, or only waits to be reaped by whoever inherited it. */
static bool is_gone(int pid)
{
    char path[64];
    char state = 'Z';
    (void)snprintf(path, sizeof path, "/proc/%d/stat", pid);
    FILE *f = fopen(path, "r");
    if (f != NULL) {
        if (fscanf(f, "%*d (%*[^)]) %c", &state) != 1) {
            state = 'Z';
        }
        (void)fclose(f);
    }
    return state == 'Z' || state == 'X';
}

static void a_time_out_ends_the_whole_group(void **state)
{
    (void)state;
    char path[] = "/tmp/rollcall-script-XXXXXX";
    char text[256];
    int pid = 0;
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    (void)snprintf(text, sizeof text, "sleep 1000 & trap '' TERM; echo hi; echo $! >%s; wait", path);
    begin((const char *const[]){"/bin/sh", "-c", text, NULL}, SHORT_NS * 5);
    for (char first; pread(fd, &first, 1, 0) == 0;) {
        (void)usleep(1000); /* the timeout cannot fire before finish() runs the loop */
    }
    finish();
    expect(REG_CRITICAL, "Timed out (500ms) running check\n\nhi\n");
    FILE *f = fdopen(fd, "r");
    assert_non_null(f);
    assert_int_equal(fscanf(f, "%d", &pid), 1);
    (void)fclose(f);
    (void)unlink(path);
    while (!is_gone(pid)) {
        (void)usleep(1000); /* the kernel is at it; the run's limit ends a test that fails */
    }
}

static void what_stays_in_the_background_is_not_waited_for(void **state)
{
    (void)state;
    int pid = 0;
    shell("sleep 1000 & echo $!", 0);
    assert_int_equal(probe.status, REG_PASSING);
    buf_add_char(&probe.output, '\0');
    assert_int_equal(sscanf(probe.output.p, "%d", &pid), 1);
    assert_false(is_gone(pid));
    assert_int_equal(kill(pid, SIGKILL), 0);
}

static void signals_are_as_programs_expect_them(void **state)
{
    (void)state;
    /* the last seven digits: the system's own, 32 and 33, are the library's business */
    shell("grep -E '^Sig(Blk|Ign)' /proc/self/status | sed 's/.*\\(.......\\)$/\\1/'", 0);
    expect(REG_PASSING, "0000000\n0000000\n");
}

static void nothing_of_ours_is_open_in_a_script(void **state)
{
    (void)state;
    int leak = dup(1); /* without CLOEXEC */
    /* The shell itself looks, without a pipe; what it opened to find the names is closed by then. */
    shell("for f in /proc/$$/fd/*; do if [ -L $f ]; then echo ${f##*/}; fi; done", 0);
    expect(REG_PASSING, "0\n1\n2\n");
    (void)close(leak);
}

static void a_canceled_script_is_killed(void **state)
{
    (void)state;
    const char *const argv[] = {"sleep", "1000", NULL};
    begin(argv, 0);
    int pid = probe.script.pid;
    hc_probe_cancel(&probe);
    finish();
    assert_true(probe.canceled);
    assert_int_equal(kill(pid, 0), -1); /* reaped */
    assert_int_equal(errno, ESRCH);
    shell("exit 0", 0);
    expect(REG_PASSING, "");
}

/* Makes pidfd_open and all later system calls fail for the rest of the process. */
static int emulate_old_kernel(void **state)
{
    (void)state;
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, SYS_pidfd_open, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog program = {.len = sizeof code / sizeof code[0], .filter = code};
    assert_int_equal(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program);
}

#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    closefrom(3); /* whoever started us may have left something open, which scripts would inherit */
    const struct CMUnitTest tests[] = {
        T(the_exit_code_is_the_status),
        T(what_cannot_be_started_says_why),
        T(programs_are_found_on_the_path),
        T(the_tail_of_a_long_output_is_kept),
        T(endless_output_ends_with_the_time_out),
        T(a_time_out_ends_the_whole_group),
        T(what_stays_in_the_background_is_not_waited_for),
        T(signals_are_as_programs_expect_them),
        T(nothing_of_ours_is_open_in_a_script),
        T(a_canceled_script_is_killed),
    };
    const int failures = cmocka_run_group_tests(tests, NULL, NULL);
    return failures + cmocka_run_group_tests(tests, emulate_old_kernel, NULL);
}
