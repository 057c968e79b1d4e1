/* raft/: servers meet, fail, die, leave, move, and do not go together. */
#include "raft/net/shared.h"
#include "tests/unit/raft/net/raft_peers.h"

/* ---- meeting ---- */

static bool all_met(void)
{
    for (unsigned a = 1; a <= SERVERS; a++) {
        for (unsigned b = a + 1; b <= SERVERS; b++) {
            if (!connected(a, b)) {
                return false;
            }
        }
    }
    return true;
}

static void servers_that_join_in_a_chain_all_meet(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    start(3, 2);
    start(4, 3);
    WAIT_FOR(all_met);
    for (unsigned a = 1; a <= SERVERS; a++) {
        unsigned n = 0;
        for (const struct peer *p; (p = peers_at(nodes[a].p, n)) != NULL; n++) {
            assert_int_equal(p->state, PEER_ALIVE);
            assert_string_equal(p->hello.name, p->raft_id == p->hello.raft_id ? p->hello.name : "");
            assert_string_equal(p->address, address_of(p->raft_id));
            assert_int_equal(p->status.n_known, 0);
        }
        assert_int_equal(n, SERVERS - 1); /* no address is left over, and it is not there itself */
        assert_true(nodes[a].changes > 0);
    }
}

static const struct peers *ourselves_in; /* whose rows are looked at */

static bool ourselves_known(void)
{
    return ourselves_in->n_rows == 1 && ourselves_in->rows[0]->ourselves;
}

static void a_server_that_reaches_itself_remembers_so(void **state)
{
    (void)state;
    start(1, 0);
    peers_know(nodes[1].p, 1, address_of(1)); /* ignored */
    assert_null(peers_at(nodes[1].p, 0));
    char own[WIRE_ADDRESS];
    (void)snprintf(own, sizeof own, "%s", address_of(1));
    struct row *r = row_add(nodes[1].p, 0, own);
    r->wanted = true;
    dial_now(nodes[1].p, r);
    ourselves_in = nodes[1].p;
    WAIT_FOR(ourselves_known);
    assert_null(peers_at(nodes[1].p, 0));
}

static void a_waiting_join_ends_when_a_name_resolves_to_the_own_address(void **state)
{
    (void)state;
    start(1, 0);
    struct peers *peers = nodes[1].p;
    char own[WIRE_ADDRESS];
    (void)snprintf(own, sizeof own, "%s", address_of(1));
    memset(&joined, 0, sizeof joined);
    peers_join(peers, own, on_joined, NULL);

    /* The connection of the name completes before the joined address is dialed. */
    struct row *named = row_add(peers, 0, "localhost:1");
    named->wanted = true;
    (void)snprintf(named->pub.why, sizeof named->pub.why, "no such host");
    dial_ourselves(peers, named, own);
    assert_string_equal(named->pub.why, "");
    WAIT_FOR(join_told);
    assert_int_equal(joined.status, 0);
}

static void a_server_of_the_configuration_is_found_without_joining(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 0);
    peers_know(nodes[1].p, 2, address_of(2));
    assert_int_equal(seen(1, 2)->state, PEER_UNKNOWN);
    WAIT_FOR(first_two_met);
}

static void joining_tells_how_it_went(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 0);
    join(1, address_of(2));
    assert_int_equal(joined.status, 0);
    assert_true(sees(1, 2, PEER_ALIVE));
    join(1, address_of(2)); /* again */
    assert_int_equal(joined.status, 0);
    join(1, address_of(1));
    assert_int_equal(joined.status, 0);
    join(1, "127.0.0.1:0");
    assert_int_equal(joined.status, E_INVAL);
    char nobody[WIRE_ADDRESS];
    (void)snprintf(nobody, sizeof nobody, "127.0.0.1:%u", test_port());
    join(1, nobody);
    assert_int_equal(joined.status, E_CONN);
    assert_non_null(strstr(joined.text, "connection refused"));
    join(1, "no-such-host.invalid:8300");
    assert_int_equal(joined.status, E_NOTFOUND);
    assert_non_null(strstr(joined.text, "lookup no-such-host.invalid"));
    /* Nothing of the failures is left. */
    assert_int_equal(peers_at(nodes[1].p, 0)->raft_id, 2);
    assert_null(peers_at(nodes[1].p, 1));
}

static uint64_t since_ms;

static bool first_has_asked_all(void)
{
    since_ms = peers_asked_all(nodes[1].p);
    return since_ms != 0;
}

static bool first_misses_one(void)
{
    return peers_asked_all(nodes[1].p) == 0;
}

static void a_server_knows_whether_all_addresses_have_answered(void **state)
{
    (void)state;
    struct peers_options one = options_of(1);
    struct peers_options two = options_of(2);
    char at[2][WIRE_ADDRESS];
    const char *join[3] = {at[0], at[1], "no-such-host.invalid:8300"};
    one.port = test_port();
    two.port = test_port();
    (void)snprintf(at[0], WIRE_ADDRESS, "localhost:%u", two.port);
    (void)snprintf(at[1], WIRE_ADDRESS, "127.0.0.1:%u", one.port);
    one.join = join;
    one.n_join = 2;
    node_start(&two);
    node_start(&one);
    WAIT_FOR(first_has_asked_all); /* another server, by name, and itself */
    node_close(&nodes[2]);
    WAIT_FOR(first_misses_one);
    node_close(&nodes[1]);
    WAIT_FOR(all_closed);
    one.n_join = 3;
    node_start(&two);
    node_start(&one);
    WAIT_FOR(first_two_met);
    assert_false(run_until(first_has_asked_all, 1500)); /* a name without an address */
}

static void a_server_is_found_by_name(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 0);
    char name[WIRE_ADDRESS];
    (void)snprintf(name, sizeof name, "localhost:%u", peers_port(nodes[2].p));
    join(1, name);
    assert_int_equal(joined.status, 0); /* though it may lead to ::1 first, where nobody is */
    WAIT_FOR(first_two_met);
}

static bool three_met(void)
{
    return connected(1, 2) && connected(1, 3) && connected(2, 3);
}

/* Without a node, getaddrinfo() leads to ::1 and 127.0.0.1. */
static void a_name_with_several_addresses_stands_for_several_servers(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 0);
    struct peers_options o = options_of(3);
    o.bind = "::1";
    o.port = peers_port(nodes[2].p);
    (void)snprintf(o.self.host, sizeof o.self.host, "::1");
    struct peers *p;
    nodes[3] = (struct node){.stream_fd = -1};
    const bool has_v6 = peers_start(&p, &o, NULL) == 0;
    if (has_v6) {
        nodes[3].id = 3;
        nodes[3].p = p;
    }
    struct row *r = row_add(nodes[1].p, 0, "two.invalid:1");
    r->wanted = true;
    r->next_ms = UINT64_MAX; /* it is not to be looked up */
    struct addrinfo *all = NULL;
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    assert_int_equal(getaddrinfo(NULL, "1", &hints, &all), 0);
    dial_found(nodes[1].p, r, all, o.port);
    WAIT_FOR(has_v6 ? three_met : first_two_met);
    assert_null(row_find_address(nodes[1].p, "two.invalid:1"));
}

static void addresses_are_read(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *host; /* NULL: refused */
        uint16_t port;
    } rows[] = {
        {"10.0.0.1", "10.0.0.1", 8300},
        {"10.0.0.1:8310", "10.0.0.1", 8310},
        {"10.0.0.1:8301", "10.0.0.1", 8300},
        {"a.b.c", "a.b.c", 8300},
        {"::1", "::1", 8300},
        {"[::1]", "::1", 8300},
        {"[::1]:8310", "::1", 8310},
        {"fe80::1:2", "fe80::1:2", 8300},
        {"[::1]:8301", "::1", 8300},
        {"", NULL, 0},
        {":8300", NULL, 0},
        {"a:", NULL, 0},
        {"a:0", NULL, 0},
        {"a:65536", NULL, 0},
        {"a:8300x", NULL, 0},
        {"[::1", NULL, 0},
        {"[::1]x", NULL, 0},
        {"[]:8300", NULL, 0},
    };
    const struct peers p = {.default_port = 8300, .serf_port = 8301};
    for (unsigned i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct address a;
        int rc = address_parse(&p, rows[i].text, &a);
        bool good = rows[i].host == NULL
                        ? rc == E_INVAL
                        : rc == 0 && strcmp(a.host, rows[i].host) == 0 && a.port == rows[i].port;
        if (!good) {
            fail_msg("%s: %s", rows[i].text, err_name(rc));
        }
    }
}

static bool one_and_two_have_met(void)
{
    const struct peer *a = peers_find(nodes[1].p, 2);
    const struct peer *b = peers_find(nodes[2].p, 1);
    return a != NULL && b != NULL && a->connected && b->connected;
}

/* Configurations for Consul name its port for gossip. */
static void servers_join_at_the_side_port_too_and_one_that_is_taken_is_no_error(void **state)
{
    (void)state;
    char text[WIRE_ADDRESS];
    const char *const join[] = {text};
    struct peers_options o = options_of(1);
    o.side_port = test_port();
    node_start(&o);
    (void)snprintf(text, sizeof text, "127.0.0.1:%u", (unsigned)o.side_port);
    struct peers_options other = options_of(2);
    other.side_port = o.side_port;
    other.join = join;
    other.n_join = 1;
    node_start(&other);
    WAIT_FOR(one_and_two_have_met);
}

static void a_port_in_use_is_told(void **state)
{
    (void)state;
    start(1, 0);
    struct peers_options o = options_of(2);
    o.port = peers_port(nodes[1].p);
    struct peers *p;
    struct errmsg e = {""};
    assert_int_equal(peers_start(&p, &o, &e), E_ADDRINUSE);
    assert_non_null(strstr(e.text, "address already in use"));
    o.bind = "localhost";
    assert_int_equal(peers_start(&p, &o, &e), E_INVAL);
    const char *bad[] = {"a:b:c:"};
    o.bind = "127.0.0.1";
    o.port = 0;
    o.join = bad;
    bad[0] = "host:port";
    o.n_join = 1;
    assert_int_equal(peers_start(&p, &o, &e), E_INVAL);
    assert_non_null(strstr(e.text, "host:port"));
}

/* ---- how they are ---- */

static bool second_died(void)
{
    return nodes[1].died == 2;
}

static bool second_failed(void)
{
    return sees(1, 2, PEER_FAILED);
}

static bool second_alive(void)
{
    return sees(1, 2, PEER_ALIVE);
}

static bool second_left(void)
{
    return sees(1, 2, PEER_LEFT);
}

static bool second_leaving(void)
{
    return sees(1, 2, PEER_LEAVING);
}

static bool second_closed(void)
{
    return nodes[2].closed;
}

static void a_process_that_ends_is_noticed_before_it_counts_as_failed(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    WAIT_FOR(first_two_met);
    node_close(&nodes[2]);
    WAIT_FOR(second_died);
    assert_false(seen(1, 2)->connected);
    WAIT_FOR(second_failed);
    assert_false(seen(1, 2)->connected);
}

static void silence_is_failure_and_a_word_is_life(void **state)
{
    (void)state;
    start(1, 0);
    raw_enter(&raws[0], 2);
    assert_true(sees(1, 2, PEER_ALIVE));
    uint64_t heard = seen(1, 2)->heard_ms;
    assert_true(heard > 0);
    WAIT_FOR(second_failed);
    assert_true(seen(1, 2)->since_ms >= heard + FAIL_MS);
    const struct wire_status s = {.term = 7, .last_index = 8};
    raw_status(&raws[0], &s);
    WAIT_FOR(second_alive);
    assert_int_equal(seen(1, 2)->status.term, 7);
    assert_int_equal(nodes[1].died, 0); /* its connection never broke */
    raw_end(&raws[0]);
}

static bool second_knows_a_leader(void)
{
    return seen(1, 2)->status.leader == 2;
}

static void status_comes_across(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    WAIT_FOR(first_two_met);
    struct wire_status s = {.term = 3, .commit_index = 4, .leader = 2, .pristine = true};
    peers_set_status(nodes[2].p, &s);
    unsigned before = nodes[1].changes;
    WAIT_FOR(second_knows_a_leader);
    assert_int_equal(seen(1, 2)->status.commit_index, 4);
    assert_true(seen(1, 2)->status.pristine);
    (void)uv_run(&loop, UV_RUN_ONCE);
    assert_true(nodes[1].changes > before);
}

static bool first_and_third_met(void)
{
    return connected(1, 3);
}

static void set_leaving(uint64_t id)
{
    const struct wire_status s = {.leaving = true};
    peers_set_status(nodes[id].p, &s);
}

static void a_server_that_leaves_has_left_when_it_is_gone(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    WAIT_FOR(first_two_met);
    set_leaving(2);
    WAIT_FOR(second_leaving);
    assert_false(peers_forget(nodes[1].p, 2, false)); /* it is still there */
    node_close(&nodes[2]);
    WAIT_FOR(second_left);
    assert_int_equal(nodes[1].died, 0);
    WAIT_FOR(second_closed);
    /* Others are not told of it, and it is taken up again when it calls. */
    start(3, 1);
    WAIT_FOR(first_and_third_met);
    assert_null(seen(3, 2));
    start(2, 1);
    WAIT_FOR(first_two_met);
    assert_true(sees(1, 2, PEER_ALIVE));
}

static void one_that_leaves_and_falls_silent_has_left(void **state)
{
    (void)state;
    start(1, 0);
    raw_enter(&raws[0], 2);
    const struct wire_status s = {.leaving = true};
    raw_status(&raws[0], &s);
    WAIT_FOR(second_left);
    WAIT_FOR(raw_got_eof); /* no late word brings it back */
    raw_end(&raws[0]);
}

static void a_server_whose_death_is_told_before_it_is_noticed_has_left(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    WAIT_FOR(first_two_met);
    uint64_t heard = seen(1, 2)->heard_ms;
    node_close(&nodes[2]);
    while (clock_mono_ms() <= heard) {
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    }
    assert_false(peers_forget(nodes[1].p, 2, false));
    WAIT_FOR(second_left);
    WAIT_FOR(second_closed);
}

static void a_failed_server_is_forgotten_and_rumours_do_not_bring_it_back(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    start(3, 1);
    WAIT_FOR(first_two_met);
    WAIT_FOR(first_and_third_met);
    assert_false(peers_forget(nodes[1].p, 2, true)); /* alive ... */
    assert_false(peers_forget(nodes[1].p, 99, true));
    uint64_t told = clock_mono_ms();
    while (seen(1, 2)->heard_ms <= told) { /* ... as it goes on to say */
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    node_close(&nodes[2]);
    WAIT_FOR(second_failed);
    assert_true(peers_forget(nodes[1].p, 2, false));
    assert_true(sees(1, 2, PEER_LEFT));
    assert_true(peers_forget(nodes[1].p, 2, true));
    assert_null(seen(1, 2));
    uint64_t before = seen(1, 3)->heard_ms;
    while (seen(1, 3)->heard_ms < before + 3 * (uint64_t)STATUS_MS) { /* 3 goes on telling */
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    assert_null(seen(1, 2));
    assert_int_equal(peers_at(nodes[1].p, 0)->raft_id, 3);
    assert_null(peers_at(nodes[1].p, 1));
    WAIT_FOR(second_closed);
    start(2, 1); /* itself may come back */
    WAIT_FOR(first_two_met);
}

/* ---- moving ---- */

static char old_address[WIRE_ADDRESS];

static bool second_moved(void)
{
    return connected(1, 2) && strcmp(seen(1, 2)->address, old_address) != 0;
}

static void a_server_that_comes_back_elsewhere_is_the_same(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    start(3, 1);
    WAIT_FOR(first_two_met);
    WAIT_FOR(first_and_third_met);
    (void)snprintf(old_address, sizeof old_address, "%s", address_of(2));
    node_close(&nodes[2]);
    WAIT_FOR(second_closed);
    start(2, 3); /* another port; 1 is told by it, or by 3 */
    WAIT_FOR(second_moved);
    assert_string_equal(seen(1, 2)->address, address_of(2));
}

static void a_second_server_with_the_same_id_is_refused_while_the_first_is_alive(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    WAIT_FOR(first_two_met);
    start(3, 0);
    struct node *twin = &nodes[4];
    struct peers_options o = options_of(2);
    o.arg = twin;
    node_start(&o);
    join(4, address_of(1));
    assert_int_equal(joined.status, E_DENIED);
    assert_non_null(strstr(joined.text, "node ID"));
    assert_true(connected(1, 2));
    assert_string_equal(seen(1, 2)->address, address_of(2));
    /* And one with the id of the server that it calls. */
    join(4, address_of(2));
    assert_int_equal(joined.status, E_DENIED);
}

/* ---- not going together ---- */

static void servers_of_other_clusters_and_datacenters_are_refused(void **state)
{
    (void)state;
    struct peers_options o = options_of(1);
    o.self.cluster[0] = 1;
    node_start(&o);
    o = options_of(2);
    o.self.cluster[0] = 2;
    node_start(&o);
    o = options_of(3);
    (void)snprintf(o.self.datacenter, sizeof o.self.datacenter, "dc2");
    node_start(&o);
    join(1, address_of(2));
    assert_int_equal(joined.status, E_DENIED);
    assert_non_null(strstr(joined.text, "different clusters"));
    assert_non_null(strstr(joined.text, "01000000"));
    assert_non_null(strstr(joined.text, "02000000"));
    join(3, address_of(1));
    assert_int_equal(joined.status, E_DENIED);
    assert_non_null(strstr(joined.text, "datacenters differ"));
    assert_null(peers_at(nodes[1].p, 0));
    assert_null(peers_at(nodes[2].p, 0));
    assert_null(peers_at(nodes[3].p, 0));
}

static void a_server_that_keeps_to_itself_says_so(void **state)
{
    (void)state;
    struct peers_options o = options_of(1);
    o.self.sole = true;
    node_start(&o);
    start(2, 0);
    join(2, address_of(1));
    assert_int_equal(joined.status, E_DENIED);
    assert_non_null(strstr(joined.text, "node-1 runs with -dev"));
    join(1, address_of(2));
    assert_int_equal(joined.status, E_DENIED);
    assert_null(peers_at(nodes[1].p, 0));
    assert_null(peers_at(nodes[2].p, 0));
}

static void settings_that_differ_are_named_and_those_left_out_are_not(void **state)
{
    (void)state;
    static const struct {
        const char *ours, *theirs;
        const char *keys; /* that differ, in their order */
    } rows[] = {
        {"", "", ""},
        {"domain=a.\n", "", ""}, /* it is older, or leaves it to the others */
        {"domain=a.\n", "domain=a.\n", ""},
        {"domain=a.\nx=1\ny=2\n", "y=3\ndomain=b.\nx=1\nz=1\n", "domain a. b. y 2 3 "},
        {"x=\nno line\n=\ny=1=2", "y=1=3\nx", "y 1=2 1=3 "},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct slice ours = slice_str(rows[i].ours);
        struct shared_setting s;
        char found[64] = "";
        size_t n = 0;
        while (shared_differs(&ours, slice_str(rows[i].theirs), &s)) {
            n +=
                (size_t)snprintf(found + n, sizeof found - n, "%.*s %.*s %.*s ", (int)s.key.len,
                                 s.key.p, (int)s.ours.len, s.ours.p, (int)s.theirs.len, s.theirs.p);
            assert_true(n < sizeof found);
        }
        assert_string_equal(found, rows[i].keys);
    }
}

static bool dialed(void)
{
    raws[1].fd = accept4(raws[0].fd, NULL, NULL, SOCK_NONBLOCK);
    return raws[1].fd >= 0;
}

static bool second_raw_got_eof(void)
{
    int rc;
    while ((rc = raw_receive(&raws[1])) == 0) {
    }
    return rc == E_EOF;
}

/* The one that calls looks, too: an answerer might not have noticed. */
static void an_answer_from_another_cluster_is_refused(void **state)
{
    (void)state;
    struct peers_options o = options_of(1);
    o.self.cluster[0] = 1;
    node_start(&o);
    raw_begin(&raws[0], socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0));
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t n = sizeof a;
    assert_int_equal(bind(raws[0].fd, (struct sockaddr *)&a, n), 0);
    assert_int_equal(listen(raws[0].fd, 1), 0);
    assert_int_equal(getsockname(raws[0].fd, (struct sockaddr *)&a, &n), 0);
    char address[WIRE_ADDRESS];
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", ntohs(a.sin_port));
    memset(&joined, 0, sizeof joined);
    peers_join(nodes[1].p, address, on_joined, NULL);
    raw_begin(&raws[1], -1);
    WAIT_FOR(dialed);
    struct wire_hello h = hello_of(2);
    h.port = ntohs(a.sin_port);
    h.cluster[0] = 2;
    raw_hello(&raws[1], FRAME_WELCOME, &h);
    WAIT_FOR(join_told);
    assert_int_equal(joined.status, E_DENIED);
    WAIT_FOR(second_raw_got_eof);
    assert_null(seen(1, 2));
    raw_end(&raws[0]);
    raw_end(&raws[1]);
}

static bool parted(void)
{
    return sees(1, 2, PEER_FAILED) && sees(2, 1, PEER_FAILED) && !seen(1, 2)->connected &&
           !seen(2, 1)->connected;
}

static bool second_is_member(void)
{
    return connected(1, 2) && seen(1, 2)->hello.cluster[0] == 1;
}

static void servers_that_become_members_tell_the_others(void **state)
{
    (void)state;
    static const uint8_t one[WIRE_CLUSTER_ID] = {1};
    static const uint8_t two[WIRE_CLUSTER_ID] = {2};
    start(1, 0);
    start(2, 1);
    WAIT_FOR(first_two_met);
    peers_set_cluster(nodes[2].p, one);
    WAIT_FOR(second_is_member);
    peers_set_cluster(nodes[1].p, two);
    WAIT_FOR(parted);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(servers_that_join_in_a_chain_all_meet, setup, teardown),
        cmocka_unit_test_setup_teardown(a_server_that_reaches_itself_remembers_so, setup, teardown),
        cmocka_unit_test_setup_teardown(a_waiting_join_ends_when_a_name_resolves_to_the_own_address,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_server_of_the_configuration_is_found_without_joining,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(joining_tells_how_it_went, setup, teardown),
        cmocka_unit_test_setup_teardown(a_server_knows_whether_all_addresses_have_answered, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_server_is_found_by_name, setup, teardown),
        cmocka_unit_test_setup_teardown(a_name_with_several_addresses_stands_for_several_servers,
                                        setup, teardown),
        cmocka_unit_test(addresses_are_read),
        cmocka_unit_test_setup_teardown(
            servers_join_at_the_side_port_too_and_one_that_is_taken_is_no_error, setup, teardown),
        cmocka_unit_test_setup_teardown(a_port_in_use_is_told, setup, teardown),
        cmocka_unit_test_setup_teardown(a_process_that_ends_is_noticed_before_it_counts_as_failed,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(silence_is_failure_and_a_word_is_life, setup, teardown),
        cmocka_unit_test_setup_teardown(status_comes_across, setup, teardown),
        cmocka_unit_test_setup_teardown(a_server_that_leaves_has_left_when_it_is_gone, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(one_that_leaves_and_falls_silent_has_left, setup, teardown),
        cmocka_unit_test_setup_teardown(a_server_whose_death_is_told_before_it_is_noticed_has_left,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_failed_server_is_forgotten_and_rumours_do_not_bring_it_back, setup, teardown),
        cmocka_unit_test_setup_teardown(a_server_that_comes_back_elsewhere_is_the_same, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_second_server_with_the_same_id_is_refused_while_the_first_is_alive, setup, teardown),
        cmocka_unit_test_setup_teardown(servers_of_other_clusters_and_datacenters_are_refused,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_server_that_keeps_to_itself_says_so, setup, teardown),
        cmocka_unit_test(settings_that_differ_are_named_and_those_left_out_are_not),
        cmocka_unit_test_setup_teardown(an_answer_from_another_cluster_is_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(servers_that_become_members_tell_the_others, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
