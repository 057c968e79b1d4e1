/* transport/discovery: the syntax of entries, and the results of commands. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "transport/discovery/lookup.h"

enum { PATIENT_MS = 60000 };

static void entries_are_parsed(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int code;
        const char *expected; /* the label, or a part of the error */
    } rows[] = {
        {"provider=srv service=a proto=udp domain=b.c", 0, "srv:_a._udp.b.c"},
        {" domain = b.  \"service\"=\"a\" x=\"1 \\\" =\" provider=srv ", 0, "srv:_a._tcp.b."},
        {"provider=\"srv\" service=a proto=\"\" domain=b", 0, "srv:_a._tcp.b"},
        {"provider=srv service=a", E_INVAL, "needs a service and a domain"},
        {"provider=srv service=a service=b domain=c", E_INVAL, "service is given twice"},
        {"provider=srv service=a domain=\"b c\"", E_INVAL, "valid DNS name"},
        {"provider=srv service=a domain=\"b\\", E_INVAL, "item 3 is not"},
        {"provider=srv key=SECRET=", E_INVAL, "item 3 is not"},
        {"provider=srv SECRET", E_INVAL, "item 2 is not"},
        {"provider=", E_INVAL, "item 1 is not"},
        {"myprovider=SECRET", E_INVAL, "no valid name"},
        {"provider=aws key=SECRET==", E_UNSUPPORTED, "provider=aws is not supported"},
        {"exec= /bin/list \t provider=aws SECRET", 0, "exec:/bin/list"},
        {"exec= ", E_INVAL, "followed by a program"},
        {"exec=KEY=SECRET list", E_INVAL, "without a shell"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct discovery_entry entry;
        struct errmsg e = {""};
        const int rc = discovery_entry_parse(&entry, rows[i].text, &e);
        const char *got = rc == 0 ? entry.label : e.text;
        if (rc != rows[i].code || strstr(got, rows[i].expected) == NULL ||
            strstr(got, "SECRET") != NULL) {
            fail_msg("%s: got %d, \"%s\"", rows[i].text, rc, got);
        }
    }
}

static void the_length_of_a_command_is_limited(void **state)
{
    (void)state;
    struct discovery_entry entry;
    char text[sizeof "exec=" + DISCOVERY_ENTRY_SIZE] = "exec=";
    memset(text + strlen(text), 'a', DISCOVERY_ENTRY_SIZE);
    assert_int_equal(discovery_entry_parse(&entry, text, NULL), E_INVAL);
    text[sizeof text - 2] = '\0';
    assert_int_equal(discovery_entry_parse(&entry, text, NULL), 0);
}

static struct discovery_result run(const char *text, unsigned timeout_ms)
{
    struct discovery_lookup lookup = {.timeout_ms = timeout_ms};
    assert_int_equal(discovery_entry_parse(&lookup.entry, text, NULL), 0);
    discovery_lookup_command(&lookup);
    return lookup.result;
}

static void commands_yield_addresses_or_a_cause(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int code;
        const char *expected; /* the addresses, or a part of the error */
    } rows[] = {
        {"exec=echo 10.0.0.1 \"10.0.0.2\" 10.0.0.1 10.0.0.1:9", 0,
         "10.0.0.1/0 10.0.0.2/0 10.0.0.1/9 "},
        {"exec=printf %s\\r\\n 0::1 [::2]:8301 fe80::1%eth0", 0, "::1/0 ::2/8301 fe80::1/0 "},
        {"exec=true", E_NOTFOUND, "printed no address"},
        {"exec=echo 10.0.0.1 None", E_PROTO, "word 2 of the command's output is not"},
        {"exec=echo 10.0.0.1:0", E_PROTO, "word 1"},
        {"exec=printf 10.0.0.1\\0", E_PROTO, "not text"},
        {"exec=false", E_IO, "exited with status 1"},
        {"exec=cat /nonexistent/SECRET", E_IO, "status 1: cat: [hidden]: "},
        {"exec=sh -c kill${IFS}-9${IFS}$$", E_IO, "terminated by signal 9"},
        {"exec=/nonexistent", E_IO, "cannot run the command: No such file"},
        {"exec=yes 10.0.0.1", E_IO, "printed more than 65536 bytes"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct discovery_result result = run(rows[i].text, PATIENT_MS);
        struct buf got = BUF_INIT;
        for (unsigned j = 0; j < result.count; j++) {
            buf_printf(&got, "%s/%u ", result.addresses[j].ip, result.addresses[j].port);
        }
        const bool matches =
            rows[i].code == 0
                ? slice_is(buf_slice(&got), rows[i].expected)
                : result.count == 0 && strstr(result.why.text, rows[i].expected) != NULL;
        buf_fini(&got);
        if (result.status != rows[i].code || !matches) {
            fail_msg("%s: got %d, \"%s\"", rows[i].text, result.status, result.why.text);
        }
    }
}

static void a_command_is_killed_at_its_timeout(void **state)
{
    (void)state;
    assert_int_equal(run("exec=sleep 600", 1).status, E_TIMEOUT);
    assert_int_equal(run("exec=sh -c yes>&2", 50).status, E_TIMEOUT);
}

static void too_many_addresses_yield_a_selection(void **state)
{
    (void)state;
    const struct discovery_result result = run("exec=seq -f 10.0.0.%g 200", PATIENT_MS);
    assert_int_equal(result.status, E_TOOBIG);
    assert_int_equal(result.count, DISCOVERY_ADDRESSES_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(entries_are_parsed),
        cmocka_unit_test(the_length_of_a_command_is_limited),
        cmocka_unit_test(commands_yield_addresses_or_a_cause),
        cmocka_unit_test(a_command_is_killed_at_its_timeout),
        cmocka_unit_test(too_many_addresses_yield_a_selection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
