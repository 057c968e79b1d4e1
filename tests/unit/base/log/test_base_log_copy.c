/* base/log/log_copy_posix.c: a file and syslog get what the output gets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/log/log.h"
#include "base/log/log_copy.h"

static char dir[] = "/tmp/test-log-copy-XXXXXX";

static void facilities_have_names(void **state)
{
    (void)state;
    assert_int_equal(log_facility("LOCAL0"), 16 << 3);
    assert_int_equal(log_facility("daemon"), 3 << 3);
    assert_int_equal(log_facility("LOCAL8"), -1);
    assert_int_equal(log_facility(""), -1);
}

static void each_line_goes_to_all_places(void **state)
{
    (void)state;
    struct errmsg e = {""};
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    char file[64];
    char text[1024];
    int out[2];
    assert_int_equal(pipe(out), 0);
    assert_non_null(mkdtemp(dir));
    (void)snprintf(file, sizeof file, "%s/log", dir);
    (void)snprintf(at.sun_path, sizeof at.sun_path, "%s/syslog", dir);
    log_setup(out[1], LOG_LEVEL_INFO, false);
    assert_int_equal(log_copy_to_file(&(struct log_file){.path = "/no/such/directory/log"}, &e),
                     E_NOTFOUND);
    assert_int_equal(log_copy_to_file(&(struct log_file){.path = file}, &e), 0);
    assert_int_equal(log_copy_to_syslog(at.sun_path, "LOCAL9", "rollcall", &e), E_INVAL);
    assert_int_equal(log_copy_to_syslog(at.sun_path, "LOCAL0", "rollcall", &e), 0);

    log_info("test", "Nobody listens yet");
    int syslog = socket(AF_UNIX, SOCK_DGRAM, 0);
    assert_int_equal(bind(syslog, (const struct sockaddr *)&at, sizeof at), 0);
    log_warn("test", "Trouble: number=%d", 1);
    log_debug("test", "Nobody asked for this");

    ssize_t n = recv(syslog, text, sizeof text - 1, MSG_DONTWAIT);
    assert_true(n > 0);
    text[n] = '\0';
    assert_non_null(strstr(text, "<132>")); /* LOCAL0, warning */
    assert_non_null(strstr(text, " rollcall["));
    assert_non_null(strstr(text, "[WARN]  test: Trouble: number=1"));
    assert_null(strchr(text, '\n'));
    assert_true(recv(syslog, text, sizeof text, MSG_DONTWAIT) < 0);

    FILE *f = fopen(file, "r");
    assert_non_null(f);
    size_t len = fread(text, 1, sizeof text - 1, f);
    text[len] = '\0';
    assert_non_null(strstr(text, "test: Nobody listens yet\n"));
    assert_non_null(strstr(text, "test: Trouble: number=1\n"));
    char same[1024];
    assert_int_equal(read(out[0], same, sizeof same), len);
    assert_memory_equal(same, text, len);

    assert_int_equal(fclose(f), 0);
    assert_int_equal(close(syslog), 0);
    log_setup(2, LOG_LEVEL_INFO, false);
    assert_int_equal(unlink(file), 0);
    assert_int_equal(unlink(at.sun_path), 0);
    assert_int_equal(rmdir(dir), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(facilities_have_names),
        cmocka_unit_test(each_line_goes_to_all_places),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
