/* raft/contact and hc_ttl_postponement(): when heartbeats are accepted, and when a TTL may expire.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "healthcheck/lifecycle/ttl.h"
#include "raft/contact.h"

enum { START = 100000, LEASE = 1000, GRACE = 2500, TTL = 10000, MS_NS = 1000000 };

static struct contact contact;

static enum reg_contact_state state_at(uint64_t now_ms)
{
    return contact_read(&contact, now_ms).state;
}

static void confirm(uint64_t index, uint64_t applied_index, uint64_t now_ms)
{
    contact_confirm(&contact, now_ms, index, now_ms);
    contact_step(&contact, applied_index, false, now_ms);
}

static uint64_t postponement_at(uint64_t now_ms)
{
    const uint64_t ttl_ns = (uint64_t)TTL * MS_NS;
    return hc_ttl_postponement(ttl_ns, contact_read(&contact, now_ms), now_ms * MS_NS) / MS_NS;
}

static int setup(void **state)
{
    (void)state;
    contact_init(&contact, 500, 7000, START);
    confirm(5, 5, START);
    return 0;
}

static void heartbeats_wait_and_then_fail(void **state)
{
    (void)state;
    assert_int_equal(state_at(START + LEASE - 1), REG_CONTACT_OK);
    assert_int_equal(state_at(START + LEASE), REG_CONTACT_WAITING);
    assert_int_equal(state_at(START + LEASE + GRACE), REG_CONTACT_LOST);
    contact_expect(&contact, START + 9000);
    assert_int_equal(state_at(START + 9000), REG_CONTACT_WAITING);
}

static void a_late_response_grants_no_lease(void **state)
{
    (void)state;
    contact_confirm(&contact, START + 250, 5, START + 9000);
    contact_step(&contact, 5, false, START + 9000);
    assert_int_equal(state_at(START + 9000), REG_CONTACT_LOST);
}

static void the_store_has_to_catch_up_after_a_partition(void **state)
{
    (void)state;
    confirm(9, 5, START + 2000);
    assert_int_equal(state_at(START + 2000), REG_CONTACT_WAITING);
    contact_step(&contact, 9, false, START + 2100);
    assert_int_equal(state_at(START + 2100), REG_CONTACT_OK);
}

static void a_stalled_store_loses_contact_but_keeps_the_lease(void **state)
{
    (void)state;
    uint64_t now_ms = START + 250;
    for (; now_ms < START + 250 + LEASE + GRACE; now_ms += 250) {
        confirm(6, 5, now_ms);
        assert_int_equal(state_at(now_ms), REG_CONTACT_OK);
    }
    assert_int_equal(state_at(now_ms), REG_CONTACT_LOST);
    assert_true(contact_has_lease(&contact, now_ms));
}

static void a_sole_voter_needs_no_confirmation(void **state)
{
    (void)state;
    contact_step(&contact, 5, true, START);
    assert_int_equal(state_at(START + 60000), REG_CONTACT_OK);
}

static void only_refused_heartbeats_restart_a_ttl(void **state)
{
    (void)state;
    confirm(5, 5, START + 2000); /* an election */
    assert_int_equal(postponement_at(START + 2400), 600);
    confirm(5, 5, START + 2900);
    assert_int_equal(postponement_at(START + 3000), 0);
    assert_true(postponement_at(START + 50000) > 0);
    confirm(5, 5, START + 60000);
    assert_int_equal(postponement_at(START + 60500), TTL - 500);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(heartbeats_wait_and_then_fail, setup),
        cmocka_unit_test_setup(a_late_response_grants_no_lease, setup),
        cmocka_unit_test_setup(the_store_has_to_catch_up_after_a_partition, setup),
        cmocka_unit_test_setup(a_stalled_store_loses_contact_but_keeps_the_lease, setup),
        cmocka_unit_test_setup(a_sole_voter_needs_no_confirmation, setup),
        cmocka_unit_test_setup(only_refused_heartbeats_restart_a_ttl, setup),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
