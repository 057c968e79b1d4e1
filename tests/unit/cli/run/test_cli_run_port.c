/* cli/run/run_port.h: the shortcuts of the search for a port's holder do not change its result. */
#include <assert.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "cli/run/run_port.h"

enum { MANY_SEARCHES = 5 };

static struct sockaddr_in address;

/* Listens on the test's port, which the first call selects. */
static int listen_on_test_port(void)
{
    socklen_t size = sizeof address;
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert(fd >= 0);
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(fd, 1), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &size), 0);
    return fd;
}

/* Opens a listener that no process holds, because it is in an unread message. It exists until the
 * returned descriptor is closed. */
static int listen_without_holder(void)
{
    int pair[2];
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
    const struct msghdr message = {.msg_control = control, .msg_controllen = sizeof control};
    struct cmsghdr *header = (struct cmsghdr *)(void *)control;
    assert_int_equal(socketpair(AF_UNIX, SOCK_DGRAM, 0, pair), 0);
    const int fd = listen_on_test_port();
    *header = (struct cmsghdr){
        .cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(header), &fd, sizeof fd);
    assert_int_equal(sendmsg(pair[1], &message, 0), 0);
    assert_int_equal(close(fd) + close(pair[1]), 0);
    return pair[0];
}

static void repeated_searches_follow_the_holder(void **state)
{
    (void)state;
    const int older = listen_without_holder();
    run_port_watch(ntohs(address.sin_port));
    for (int i = 0; i < MANY_SEARCHES; i++) {
        assert_true(run_port_is_foreign("127.0.0.1"));
    }
    assert_int_equal(close(older), 0);

    const int own = listen_on_test_port();
    assert_false(run_port_is_foreign("127.0.0.1"));
    const int moved = dup(own);
    assert_int_equal(dup2(STDERR_FILENO, own), own); /* the known descriptor is another file now */
    assert_false(run_port_is_foreign("127.0.0.1"));

    assert_int_equal(close(moved), 0);
    const int newer = listen_without_holder();
    assert_true(run_port_is_foreign("127.0.0.1"));
    assert_int_equal(close(newer) + close(own), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(repeated_searches_follow_the_holder)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
