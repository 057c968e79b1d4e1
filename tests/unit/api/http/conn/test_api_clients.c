/* api/: how many connections a client may have. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "api/http/conn/clients.h"
#include "tests/support/api.h"

/* The @n-th address of IPv4. */
static const unsigned char *address(unsigned n)
{
    static unsigned char a[ACCESS_ADDRESS] = {[10] = 0xff, [11] = 0xff};
    memcpy(a + 12, &n, sizeof n);
    return a;
}

/* The @n-th address of the IPv6 network @network. */
static const unsigned char *address6(unsigned char network, unsigned n)
{
    static unsigned char a[ACCESS_ADDRESS];
    a[0] = 0xfd;
    a[7] = network;
    memcpy(a + 12, &n, sizeof n);
    return a;
}

static void each_address_has_a_count_of_its_own(void **state)
{
    (void)state;
    struct clients *c = clients_new(2);
    assert_non_null(c);
    struct client *one = clients_enter(c, address(1));
    assert_ptr_equal(clients_enter(c, address(1)), one);
    assert_null(clients_enter(c, address(1)));
    struct client *other = clients_enter(c, address(2));
    assert_non_null(other);
    clients_leave(c, one);
    assert_ptr_equal(clients_enter(c, address(1)), one);
    assert_null(clients_enter(c, address(1)));
    clients_leave(c, one);
    clients_leave(c, one);
    clients_leave(c, other);
    clients_free(c); /* asserts that nobody is left */
}

static void many_addresses_are_told_apart(void **state)
{
    (void)state;
    enum { MANY = 5000 };
    static struct client *all[MANY];
    struct clients *c = clients_new(1);
    assert_non_null(c);
    for (unsigned i = 0; i < MANY; i++) {
        all[i] = clients_enter(c, address(i));
        assert_non_null(all[i]);
    }
    for (unsigned i = 0; i < MANY; i++) {
        assert_null(clients_enter(c, address(i)));
        clients_leave(c, all[i]);
    }
    clients_free(c);
}

static void requests_of_many_streams_have_the_same_bound(void **state)
{
    (void)state;
    struct clients *c = clients_new(3);
    struct client *one = clients_enter(c, address6(1, 1));
    struct client *near = clients_enter(c, address6(1, 2));
    struct client *far = clients_enter(c, address(1));
    assert_true(client_stream_begins(c, one) && client_stream_begins(c, near) &&
                client_stream_begins(c, near));
    assert_false(client_stream_begins(c, one));
    assert_true(client_stream_begins(c, far));
    client_stream_ends(near);
    assert_true(client_stream_begins(c, one));
    clients_leave(c, one);
    clients_leave(c, near);
    clients_leave(c, far);
    clients_free(c);
}

static void the_addresses_of_a_network_share_what_there_is(void **state)
{
    (void)state;
    struct clients *c = clients_new(3);
    struct client *all[4];
    clients_allow(c, 2);
    for (unsigned i = 0; i < 3; i++) {
        all[i] = clients_enter(c, address6(1, i / 2));
        assert_non_null(all[i]);
        assert_true(i != 1 || clients_enter(c, address6(1, 0)) == NULL); /* two are busy */
    }
    assert_null(clients_enter(c, address6(1, 7)));
    all[3] = clients_enter(c, address6(2, 7));
    assert_non_null(all[3]);
    for (unsigned i = 0; i < 4; i++) {
        clients_leave(c, all[i]);
    }
    clients_free(c);
}

/* Its count must not be mixed up with that of its network, which would never get empty again. */
static void the_last_address_of_a_network_is_one_like_the_others(void **state)
{
    (void)state;
    unsigned char last[ACCESS_ADDRESS];
    struct clients *c = clients_new(2);
    memset(last, 0xff, sizeof last);
    memcpy(last, address6(1, 0), 8);
    for (unsigned i = 0; i < 3; i++) {
        struct client *one = clients_enter(c, last);
        assert_non_null(one);
        clients_leave(c, one);
    }
    clients_free(c);
}

static void who_waits_for_a_change_is_no_load(void **state)
{
    (void)state;
    struct clients *c = clients_new(4);
    struct client *one = clients_enter(c, address(1));
    assert_ptr_equal(clients_enter(c, address(1)), one);
    clients_allow(c, 2); /* also when they were there before */
    assert_null(clients_enter(c, address(1)));
    client_waits(one, true);
    assert_ptr_equal(clients_enter(c, address(1)), one);
    assert_null(clients_enter(c, address(1)));
    client_waits(one, true);
    assert_ptr_equal(clients_enter(c, address(1)), one);
    client_waits(one, true);
    assert_null(clients_enter(c, address(1))); /* four are four */
    for (int i = 0; i < 3; i++) {
        client_waits(one, false); /* they may all come back */
    }
    for (int i = 0; i < 4; i++) {
        clients_leave(c, one);
    }
    clients_free(c);
}

static void one_connection_too_many_is_told_so_and_closed(void **state)
{
    (void)state;
    static struct test_api t;
    struct test_client a = {.fd = -1};
    struct test_client b = {.fd = -1};
    test_api_init(&t);
    t.known_leader = true;
    t.server.clients = clients_new(1);
    test_api_start(&t);
    test_client_open(&t, &a);
    assert_string_equal(test_client_ask(&t, &a, "GET /v1/agent/services"), "{}");
    test_client_open(&t, &b);
    test_client_wait(&t, &b);
    assert_int_equal(b.status, 429);
    assert_string_equal(b.body.p,
                        "Your IP is issuing too many concurrent connections, please rate limit "
                        "your calls\n");
    char value[128];
    assert_string_equal(test_client_header(&b, "Connection", value), "close");
    test_client_close(&b, false);
    test_client_open(&t, &b); /* a probe comes from where clients come from, too */
    assert_string_equal(test_client_ask(&t, &b, "GET /v1/status/leader"), "\"10.0.0.1:8300\"");
    assert_string_equal(test_client_header(&b, "Connection", value), "close");
    test_client_close(&b, false);
    test_client_open(&t, &b);
    (void)test_client_ask(&t, &b, "GET /v1/agent/services");
    assert_int_equal(b.status, 429);
    test_client_close(&b, false);
    assert_string_equal(test_client_ask(&t, &a, "GET /v1/agent/services"), "{}");

    test_client_close(&a, false);
    unsigned turns = 0;
    struct api_stats stats;
    do { /* until its end has been seen */
        test_api_turn(&t, &turns);
        api_loop_stats(t.loop, &stats);
    } while (stats.connections > 0);
    test_client_open(&t, &b);
    assert_string_equal(test_client_ask(&t, &b, "GET /v1/agent/services"), "{}");
    test_client_close(&b, true);
    test_api_stop(&t);
    clients_free(t.server.clients);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_address_has_a_count_of_its_own),
        cmocka_unit_test(many_addresses_are_told_apart),
        cmocka_unit_test(the_addresses_of_a_network_share_what_there_is),
        cmocka_unit_test(the_last_address_of_a_network_is_one_like_the_others),
        cmocka_unit_test(who_waits_for_a_change_is_no_load),
        cmocka_unit_test(requests_of_many_streams_have_the_same_bound),
        cmocka_unit_test(one_connection_too_many_is_told_so_and_closed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
