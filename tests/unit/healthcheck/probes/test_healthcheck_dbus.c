/* healthcheck/probes/dbus_message.c: addresses, and responses that a working bus does not send.
 * test_healthcheck_systemd.c exchanges requests and responses with libsystemd. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "healthcheck/probes/dbus_message.h"

#define ACCEPTED "DATA\r\nOK 0123\r\n"
#define SIGNAL "l\4\0\1\0\0\0\0\1\0\0\0\0\0\0\0"
/* A big-endian reply to the query, up to the sub state of the unit. */
#define REPLY                                                 \
    "B\2\0\1\0\0\0\x3c\0\0\0\7\0\0\0\x1b"                     \
    "\5\1u\0\0\0\0\2"                                         \
    "\x08\1g\0\x0d"                                           \
    "a(ssssssouso)\0\0\0\0\0\0"                               \
    "\0\0\0\x34\0\0\0\0"                                      \
    "\0\0\0\3web\0\0\0\0\0\0\0\0\0\0\0\0\6loaded\0\0\0\0\0\6" \
    "active\0\0\0\0\0\7running\0"

static void a_response_is_decoded_only_when_it_is_complete(void **state)
{
    (void)state;
    const struct slice response = SLICE_LIT(ACCEPTED SIGNAL REPLY);
    struct hc_dbus_unit unit;
    for (size_t len = 0; len < response.len; len++) {
        assert_int_equal(hc_dbus_response_decode(slice_of(response.p, len), &unit), E_AGAIN);
    }
    assert_int_equal(hc_dbus_response_decode(response, &unit), 0);
    assert_true(slice_is(unit.load_state, "loaded"));
    assert_true(slice_is(unit.active_state, "active"));
    assert_true(slice_is(unit.sub_state, "running"));
}

static void invalid_responses_are_rejected(void **state)
{
    (void)state;
    const struct {
        struct slice response;
        int rc;
    } rows[] = {
        {SLICE_LIT("REJECTED ANONYMOUS\r\n"), E_DENIED},
        {SLICE_LIT("HTTP/1.1 400 Bad Request\r\n"), E_PROTO},
        {SLICE_LIT(ACCEPTED "x\2\0\1\0\0\0\0\1\0\0\0\0\0\0\0"), E_PROTO}, /* byte order */
        {SLICE_LIT(ACCEPTED "l\3\0\1\0\0\0\0\1\0\0\0\0\0\0\0"), E_PROTO}, /* no error name */
        {SLICE_LIT(ACCEPTED "l\2\0\1\0\0\0\0\1\0\0\0\x08\0\0\0\5\1u\0\2\0\0\0"), E_PROTO},
        {SLICE_LIT(ACCEPTED "l\2\0\1\xff\xff\xff\xff\1\0\0\0\1\0\0\0"), E_TOOBIG},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct hc_dbus_unit unit;
        assert_int_equal(hc_dbus_response_decode(rows[i].response, &unit), rows[i].rc);
    }
}

static void endless_signals_reach_the_size_limit(void **state)
{
    (void)state;
    struct buf response = BUF_INIT;
    buf_add_str(&response, ACCEPTED);
    while (response.len < HC_DBUS_RESPONSE_MAX) {
        buf_add_slice(&response, SLICE_LIT(SIGNAL));
    }
    struct hc_dbus_unit unit;
    assert_int_equal(hc_dbus_response_decode(buf_slice(&response), &unit), E_TOOBIG);
    buf_fini(&response);
}

static void the_first_unix_address_is_used(void **state)
{
    (void)state;
    const struct {
        const char *addresses;
        struct slice path; /* empty: there is none */
    } rows[] = {
        {"unix:path=/run/bus", SLICE_LIT("/run/bus\0")},
        {"tcp:path=x;unix:guid=1,path=/a%20b;unix:path=/c", SLICE_LIT("/a b\0")},
        {"unix:abstract=bus", SLICE_LIT("\0bus")},
        {"unix:path=", SLICE_LIT("")},
        {"unix", SLICE_LIT("")},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct sockaddr_un address;
        const size_t size = hc_dbus_address_parse(slice_str(rows[i].addresses), &address);
        const size_t len = size == 0 ? 0 : size - offsetof(struct sockaddr_un, sun_path);
        assert_true(slice_eq(slice_of(address.sun_path, len), rows[i].path));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_response_is_decoded_only_when_it_is_complete),
        cmocka_unit_test(invalid_responses_are_rejected),
        cmocka_unit_test(endless_signals_reach_the_size_limit),
        cmocka_unit_test(the_first_unix_address_is_used),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
