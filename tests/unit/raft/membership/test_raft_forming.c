/* raft/forming: how a cluster begins, and whom its leader takes in and out. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "raft/membership/forming.h"
#include "raft/membership/waiting.h"

/* ---- a world of servers that tell each other what they propose ---- */

enum { WORLD = 7 };

static struct {
    struct forming_server servers[WORLD]; /* id i + 1; proposal: what it told last */
    bool sees[WORLD][WORLD];
    struct forming last[WORLD];
    unsigned n;
} w;

static void world(unsigned n, uint32_t expect)
{
    memset(&w, 0, sizeof w);
    w.n = n;
    for (unsigned i = 0; i < n; i++) {
        w.servers[i] =
            (struct forming_server){.id = i + 1, .alive = true, .pristine = true, .expect = expect};
        w.sees[i][i] = true;
    }
}

static void meet(unsigned a, unsigned b)
{
    w.sees[a - 1][b - 1] = true;
    w.sees[b - 1][a - 1] = true;
}

/* Server @id looks around and tells what it proposes. */
static const struct forming *look(unsigned id)
{
    struct forming_server view[WORLD];
    unsigned n = 0;
    for (unsigned i = 0; i < w.n; i++) {
        if (w.sees[id - 1][i]) {
            view[n++] = w.servers[i];
        }
    }
    struct forming *f = &w.last[id - 1];
    forming_decide(f, id, view, n);
    w.servers[id - 1].proposal = f->proposal;
    return f;
}

static void look_all(void)
{
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned id = 1; id <= w.n; id++) {
            (void)look(id);
        }
    }
}

static unsigned leaders(void)
{
    unsigned n = 0;
    for (unsigned i = 0; i < w.n; i++) {
        n += w.last[i].lead ? 1 : 0;
    }
    return n;
}

static void three_begin_together_in_whatever_order_they_meet(void **state)
{
    (void)state;
    static const unsigned orders[6][3] = {{0, 1, 2}, {0, 2, 1}, {1, 0, 2},
                                          {1, 2, 0}, {2, 0, 1}, {2, 1, 0}};
    static const unsigned pairs[3][2] = {{1, 2}, {1, 3}, {2, 3}};
    for (unsigned o = 0; o < 6; o++) {
        world(3, 3);
        for (unsigned i = 0; i < 3; i++) {
            look_all();
            assert_int_equal(leaders(), 0); /* somebody does not know all three yet */
            meet(pairs[orders[o][i]][0], pairs[orders[o][i]][1]);
        }
        look_all();
        assert_int_equal(leaders(), 1);
        assert_true(w.last[0].lead);
        assert_int_equal(w.last[0].n, 3);
        for (unsigned i = 0; i < 3; i++) {
            assert_int_equal(w.last[0].members[i], i + 1);
            assert_int_equal(w.last[i].proposal, w.last[0].proposal);
        }
    }
}

static void one_that_expects_one_begins_alone(void **state)
{
    (void)state;
    world(1, 1);
    assert_true(look(1)->lead);
    world(1, 0); /* waits to be taken in */
    assert_false(look(1)->lead);
    assert_int_equal(w.last[0].proposal, 0);
}

/* Each would be enough for itself, but two that begin alone are two clusters. */
static void those_that_expect_one_begin_together_when_they_have_met(void **state)
{
    (void)state;
    world(3, 1);
    meet(1, 2);
    meet(2, 3);
    (void)look(1);
    (void)look(2);
    assert_false(look(1)->lead); /* 2 knows of one more */
    meet(1, 3);
    look_all();
    assert_int_equal(leaders(), 1);
    assert_true(w.last[0].lead);
    assert_int_equal(w.last[0].n, 3);
}

static void meet_all(void)
{
    memset(w.sees, true, sizeof w.sees);
    look_all();
}

static void servers_without_the_setting_complete_the_number(void **state)
{
    (void)state;
    static const struct {
        uint32_t expect[5];
        unsigned replica; /* an id, or 0 */
        unsigned leader;  /* likewise */
        uint64_t members[3];
    } rows[] = {
        {{0, 0, 0, 0, 3}, 0, 5, {1, 2, 5}}, {{0, 0, 0, 3, 3}, 1, 4, {2, 4, 5}},
        {{0, 0, 3, 3, 3}, 0, 3, {3, 4, 5}}, {{0, 0, 0, 0, 5}, 1, 0, {0}},
        {{0, 0, 0, 2, 3}, 0, 0, {0}},       {{0, 0, 0, 3, 1}, 0, 5, {5}},
        {{0, 0, 0, 0, 0}, 0, 0, {0}},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        world(5, 0);
        for (unsigned k = 0; k < 5; k++) {
            w.servers[k].expect = rows[i].expect[k];
            w.servers[k].non_voter = k + 1 == rows[i].replica;
        }
        meet_all();
        assert_int_equal(leaders(), rows[i].leader != 0);
        if (rows[i].leader != 0) {
            const struct forming *f = &w.last[rows[i].leader - 1];
            assert_true(f->lead);
            assert_memory_equal(f->members, rows[i].members, f->n * sizeof f->members[0]);
        }
    }
}

/* Tries every set of servers that expect 3, with every set of connections. */
static void five_servers_never_form_two_clusters(void **state)
{
    (void)state;
    for (unsigned bits = 0; bits < 1U << (5 + 10); bits++) {
        unsigned next = bits;
        world(5, 0);
        for (unsigned a = 1; a <= 5; a++) {
            w.servers[a - 1].expect = 3 * (next & 1);
            next >>= 1;
            for (unsigned b = 1; b < a; b++, next >>= 1) {
                if (next & 1) {
                    meet(a, b);
                }
            }
        }
        look_all();
        assert_true(leaders() <= 1);
    }
}

static void the_smallest_lead_and_the_others_wait(void **state)
{
    (void)state;
    world(5, 3);
    /* Two partial views that differ: 1 knows 1 4 5, the others all but 1. */
    meet(1, 4);
    meet(1, 5);
    meet(2, 3);
    meet(2, 4);
    meet(2, 5);
    meet(3, 4);
    meet(3, 5);
    meet(4, 5);
    look_all();
    assert_int_equal(leaders(), 0); /* 4 and 5 know all: they propose 1 2 4, as nobody else does */
    meet(1, 2);
    meet(1, 3);
    look_all();
    assert_int_equal(leaders(), 1);
    assert_true(w.last[0].lead);
    assert_int_equal(w.last[0].members[2], 3);
    assert_int_equal(w.last[4].proposal, w.last[0].proposal); /* though it is no member */
    assert_false(w.last[4].lead);
}

static void who_knows_a_member_proposes_nothing(void **state)
{
    (void)state;
    world(4, 3);
    for (unsigned a = 1; a <= 3; a++) {
        for (unsigned b = 1; b < a; b++) {
            meet(a, b);
        }
    }
    w.servers[3].pristine = false;
    w.servers[3].member = true;
    w.servers[3].alive = false; /* even a dead one: it may come back */
    meet(2, 4);
    look_all();
    assert_int_equal(w.last[1].proposal, 0);
    assert_int_equal(leaders(), 0); /* 2 does not agree */
    assert_int_equal(w.last[3].proposal, 0);
}

static void the_dead_and_those_that_expect_otherwise_do_not_count(void **state)
{
    (void)state;
    world(4, 3);
    for (unsigned a = 1; a <= 4; a++) {
        for (unsigned b = 1; b < a; b++) {
            meet(a, b);
        }
    }
    w.servers[0].alive = false;
    w.servers[1].expect = 5;
    assert_int_equal(look(3)->proposal, 0);
    w.servers[1].expect = 3;
    assert_int_not_equal(look(3)->proposal, 0);
    assert_int_equal(w.last[2].members[0], 2);
}

static void two_groups_that_do_not_meet_are_two_clusters(void **state)
{
    (void)state;
    world(6, 3);
    for (unsigned base = 0; base <= 3; base += 3) {
        meet(base + 1, base + 2);
        meet(base + 1, base + 3);
        meet(base + 2, base + 3);
    }
    look_all();
    assert_int_equal(leaders(), 2);
    assert_true(w.last[0].lead && w.last[3].lead);
    for (unsigned i = 0; i < 3; i++) {
        assert_true(w.last[0].members[i] <= 3 && w.last[3].members[i] > 3);
    }
}

/* Whatever the servers see of each other, in whatever order they look: two that lead at one moment
 * lead disjoint sets. */
static void nobody_belongs_to_two_beginnings(void **state)
{
    (void)state;
    struct rng r;
    rng_seed(&r, 42);
    unsigned led = 0;
    for (unsigned run = 0; run < 20000; run++) {
        world(WORLD, 1 + (uint32_t)rng_below(&r, 4));
        for (unsigned i = 0; i < WORLD * WORLD; i++) {
            w.sees[i / WORLD][i % WORLD] = i / WORLD == i % WORLD || rng_below(&r, 4) > 0;
        }
        for (unsigned i = 0; i < 30; i++) {
            unsigned from = (unsigned)rng_below(&r, WORLD);
            w.sees[from][rng_below(&r, WORLD)] |= rng_below(&r, 3) == 0;
            (void)look(1 + (unsigned)rng_below(&r, WORLD));
        }
        uint64_t owner[WORLD + 1] = {0};
        for (unsigned id = 1; id <= WORLD; id++) {
            const struct forming *f = look(id);
            for (unsigned m = 0; f->lead && m < f->n; m++) {
                uint64_t *of = &owner[f->members[m]];
                assert_true(*of == 0 || *of == f->proposal);
                *of = f->proposal;
            }
            led += f->lead ? 1 : 0;
        }
    }
    assert_true(led > 1000); /* the property was put to the test */
}

/* ---- later ---- */

enum { DEAD = 60000, STABLE = 10000 };

static const struct steward_rules rules = {.cleanup_dead = true,
                                           .dead_ms = DEAD,
                                           .stabilization_ms = STABLE,
                                           .max_trailing = 250,
                                           .min_quorum = 0};
static const struct steward_state leader = {.self = 1,
                                            .term = 7,
                                            .last_index = 1000,
                                            .now_ms = 500000,
                                            .leading_since_ms = 100000};

static struct steward_server server(uint64_t id, enum steward_role role)
{
    return (struct steward_server){.id = id,
                                   .role = role,
                                   .known = true,
                                   .alive = true,
                                   .here = true,
                                   .state_since_ms = 200000,
                                   .last_index = 1000,
                                   .term = 7};
}

static struct steward_server dead(uint64_t id, enum steward_role role)
{
    struct steward_server s = server(id, role);
    s.alive = s.here = false;
    return s;
}

static void expect(enum steward_act act,
                   uint64_t id,
                   const struct steward_rules *ru,
                   const struct steward_state *st,
                   const struct steward_server *servers,
                   unsigned n)
{
    struct steward_step step = steward_next(ru, st, servers, n);
    assert_int_equal(step.act, act);
    assert_int_equal(step.id, id);
}

static void a_newcomer_goes_from_spare_to_standby_to_voter(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_ABSENT)};
    s[1].known = false;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2);
    s[1].known = true;
    s[1].dismissed = true;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2);
    s[1].dismissed = false;
    s[1].here = false; /* it has crashed, but is not yet failed */
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2);
    s[1].here = true;
    expect(STEWARD_ADD, 2, &rules, &leader, s, 2);
    s[1].role = STEWARD_SPARE;
    s[1].last_index = 0;
    expect(STEWARD_CATCH_UP, 2, &rules, &leader, s, 2);
    s[1].role = STEWARD_STANDBY;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2); /* behind */
    s[1].last_index = 749;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2);
    s[1].last_index = 750;
    s[1].term = 6;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2); /* has not heard of us */
    s[1].term = 7;
    expect(STEWARD_PROMOTE, 2, &rules, &leader, s, 2);
    s[1].role = STEWARD_VOTER;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2);
}

static void nobody_who_is_dead_or_leaves_is_taken_further(void **state)
{
    (void)state;
    static const enum steward_role roles[] = {STEWARD_ABSENT, STEWARD_SPARE, STEWARD_STANDBY};
    for (unsigned i = 0; i < 3; i++) {
        struct steward_server s[] = {server(1, STEWARD_VOTER), dead(2, roles[i])};
        s[1].state_since_ms = leader.now_ms;
        expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2);
        s[1].alive = true;
        s[1].left = true;
        bool in = roles[i] != STEWARD_ABSENT;
        expect(in ? STEWARD_REMOVE : STEWARD_NOTHING, in ? 2 : 0, &rules, &leader, s, 2);
    }
}

static void promotion_waits_until_the_server_is_stable(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_STANDBY)};
    s[1].state_since_ms = leader.now_ms - STABLE + 1;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2);
    s[1].state_since_ms--;
    expect(STEWARD_PROMOTE, 2, &rules, &leader, s, 2);
}

static void a_young_leader_waits_too(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_STANDBY)};
    struct steward_state young = leader;
    young.leading_since_ms = young.now_ms - STABLE + 1;
    expect(STEWARD_NOTHING, 0, &rules, &young, s, 2);
    young.leading_since_ms--;
    expect(STEWARD_PROMOTE, 2, &rules, &young, s, 2);
}

static void a_non_voter_stays_one(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_SPARE)};
    s[1].non_voter = true;
    expect(STEWARD_CATCH_UP, 2, &rules, &leader, s, 2);
    s[1].role = STEWARD_STANDBY;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 2);
}

static void who_left_is_removed_unless_the_rest_could_not_go_on(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), dead(2, STEWARD_VOTER),
                                 server(3, STEWARD_VOTER)};
    s[1].left = true;
    s[1].state_since_ms = leader.now_ms;
    expect(STEWARD_REMOVE, 2, &rules, &leader, s, 3);
    s[1].left = false;
    s[2].left = true; /* alive, but then only 1 of 2 would be */
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 3);
    s[1].left = true;
    expect(STEWARD_REMOVE, 2, &rules, &leader, s, 3); /* the dead one first; then it can go */
    s[1].role = STEWARD_ABSENT;
    expect(STEWARD_REMOVE, 3, &rules, &leader, s, 3);
}

static void the_dead_are_removed_while_they_are_a_minority(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_VOTER),
                                 server(3, STEWARD_VOTER), dead(4, STEWARD_VOTER),
                                 dead(5, STEWARD_VOTER)};
    expect(STEWARD_REMOVE, 4, &rules, &leader, s, 5);
    struct steward_rules off = rules;
    off.cleanup_dead = false;
    expect(STEWARD_NOTHING, 0, &off, &leader, s, 5);
    s[2].alive = false;
    s[2].state_since_ms = leader.now_ms;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 5); /* three of five */
    struct steward_server two[] = {server(1, STEWARD_VOTER), dead(2, STEWARD_VOTER)};
    expect(STEWARD_NOTHING, 0, &rules, &leader, two, 2); /* half is no minority */
}

static void the_dead_have_their_time_also_with_a_new_leader(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_VOTER),
                                 dead(3, STEWARD_VOTER)};
    s[2].state_since_ms = leader.now_ms - DEAD + 1;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 3);
    s[2].state_since_ms--;
    expect(STEWARD_REMOVE, 3, &rules, &leader, s, 3);
    struct steward_state fresh = leader;
    fresh.leading_since_ms = fresh.now_ms - DEAD + 1;
    expect(STEWARD_NOTHING, 0, &rules, &fresh, s, 3);
}

static void clean_up_keeps_min_quorum_voters(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_VOTER),
                                 dead(3, STEWARD_VOTER), dead(4, STEWARD_STANDBY)};
    struct steward_rules three = rules;
    three.min_quorum = 3;
    expect(STEWARD_REMOVE, 4, &three, &leader, s, 4); /* it has no vote */
    expect(STEWARD_NOTHING, 0, &three, &leader, s, 3);
    three.min_quorum = 2;
    expect(STEWARD_REMOVE, 3, &three, &leader, s, 3);
}

static void the_dead_make_room_for_who_has_their_address(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_VOTER),
                                 dead(3, STEWARD_VOTER), server(4, STEWARD_ABSENT)};
    struct steward_rules strict = rules;
    strict.cleanup_dead = false;
    strict.min_quorum = 3;
    s[2].replaced = true;
    s[2].state_since_ms = leader.now_ms;
    expect(STEWARD_REMOVE, 3, &strict, &leader, s, 4);
    s[2].alive = true; /* as far as we know */
    expect(STEWARD_ADD, 4, &strict, &leader, s, 4);
}

static void a_leader_never_removes_itself(void **state)
{
    (void)state;
    struct steward_server s[] = {dead(1, STEWARD_VOTER), server(2, STEWARD_VOTER),
                                 server(3, STEWARD_VOTER)};
    s[0].left = true;
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 3);
    assert_true(steward_healthy(&rules, &leader, &s[0]));
}

static struct steward_server stops(uint64_t id, bool alive, uint64_t since_ms)
{
    struct steward_server s = server(id, STEWARD_VOTER);
    s.alive = s.here = alive;
    s.state_since_ms = alive ? s.state_since_ms : leader.now_ms; /* it has just gone */
    s.stopping = true;
    s.departs = true;
    s.stopping_since_ms = since_ms;
    return s;
}

static void who_stops_keeps_its_vote_while_the_others_are_enough(void **state)
{
    (void)state;
    const struct steward_server s[] = {server(1, STEWARD_VOTER), server(2, STEWARD_VOTER),
                                       stops(3, true, 1000)};
    assert_false(steward_is_short(&rules, s, 3));
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 3);
}

/* Five servers become one at once: two have gone already, and two wait. */
static void when_too_few_stay_the_first_to_stop_loses_its_vote_first(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), stops(2, true, 4000),
                                 stops(3, true, 3000), stops(4, false, 2000),
                                 stops(5, false, 1000)};
    static const uint64_t order[] = {5, 4, 3, 2};
    for (unsigned i = 0; i < 4; i++) {
        assert_true(steward_is_short(&rules, s, 5));
        expect(STEWARD_DEMOTE, order[i], &rules, &leader, s, 5);
        s[order[i] - 1].role = STEWARD_STANDBY;
    }
    assert_false(steward_is_short(&rules, s, 5));
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 5); /* they get no vote while they stop */
}

static void nobody_loses_a_vote_for_nothing(void **state)
{
    (void)state;
    struct steward_server s[] = {server(1, STEWARD_VOTER), stops(2, true, 1000),
                                 dead(3, STEWARD_VOTER)};
    s[2].state_since_ms = leader.now_ms;
    assert_false(steward_is_short(&rules, s, 3)); /* one of the two that are left */
    s[2] = stops(3, true, 1000);
    struct steward_rules two = rules;
    two.min_quorum = 2;
    assert_false(steward_is_short(&two, s, 3));
    s[1].departs = false; /* it will be back */
    assert_false(steward_is_short(&rules, s, 3));
    s[1].departs = true;
    expect(STEWARD_DEMOTE, 2, &rules, &leader, s, 3);
    s[2].stopping_since_ms = leader.now_ms - 1; /* perhaps we are told next */
    expect(STEWARD_NOTHING, 0, &rules, &leader, s, 3);
    s[0] = stops(1, true, 0);
    assert_false(steward_is_short(&rules, s, 3)); /* all stop */
}

/* Whatever the table: a removal leaves voters of which a majority is alive, ourselves among them.
 */
static void no_step_takes_the_majority_away(void **state)
{
    (void)state;
    struct rng r;
    rng_seed(&r, 7);
    unsigned removed = 0;
    for (unsigned run = 0; run < 50000; run++) {
        struct steward_server s[WORLD];
        unsigned voters = 0;
        unsigned alive = 0;
        for (unsigned i = 0; i < WORLD; i++) {
            s[i] = server(i + 1, i == 0 ? STEWARD_VOTER : (enum steward_role)rng_below(&r, 4));
            s[i].alive = s[i].here = i == 0 || rng_below(&r, 2) == 0;
            s[i].left = rng_below(&r, 4) == 0;
            s[i].stopping = i > 0 && rng_below(&r, 3) == 0;
            s[i].departs = s[i].stopping;
            s[i].stopping_since_ms = rng_below(&r, 3);
            voters += s[i].role == STEWARD_VOTER ? 1 : 0;
            alive += s[i].role == STEWARD_VOTER && s[i].alive ? 1 : 0;
        }
        struct steward_step step = steward_next(&rules, &leader, s, WORLD);
        if (step.act != STEWARD_REMOVE && step.act != STEWARD_DEMOTE) {
            continue;
        }
        assert_int_not_equal(step.id, 1);
        const struct steward_server *gone = &s[step.id - 1];
        if (gone->role == STEWARD_VOTER) {
            voters--;
            alive -= gone->alive ? 1 : 0;
            assert_true(2 * alive > voters);
            removed++;
        }
    }
    assert_true(removed > 1000);
}

/* ---- without a leader ---- */

static void a_server_without_a_leader_says_whom_it_waits_for(void **state)
{
    (void)state;
    static const struct waiting_server here = {"b",  "10.0.0.2:8300", "", true, true,
                                               true, .expect = 3};
    static const struct waiting_server gone = {"c",  "10.0.0.3:8300", "refused", false, true,
                                               true, .expect = 3};
    static const struct waiting_server new = {"b",   "10.0.0.2:8300", "",         true,
                                              false, false,           .expect = 3};
    static const struct waiting_server other = {"d",   "10.0.0.4:8300", "",         true,
                                                false, false,           .expect = 5};
    static const struct waiting_server address = {"", "10.0.0.5:8300", "no route", .alive = false};
    const struct {
        bool has_log;
        uint32_t expect;
        struct waiting_server servers[3];
        unsigned n;
        const char *text; /* without the cure, and a word of that */
        const char *cure;
    } rows[] = {
        {true,
         3,
         {address},
         1,
         "peers=\"10.0.0.5:8300 is unreachable: no route\" waiting_for=\"1 more of 3 voters, for a "
         "quorum of 2\" ",
         "operator recover"},
        {true,
         3,
         {gone, gone},
         2,
         "peers=\"c (10.0.0.3:8300) is unreachable: refused; c (10.0.0.3:8300) is unreachable: "
         "refused\" waiting_for=\"1 more of 3 voters, for a quorum of 2; unreachable: c "
         "(10.0.0.3:8300), c "
         "(10.0.0.3:8300)\" ",
         "operator recover"},
        {true,
         3,
         {here, gone},
         2,
         "peers=\"b (10.0.0.2:8300) is reachable; c (10.0.0.3:8300) is unreachable: refused\" "
         "waiting_for=\"an election: 2 of 3 voters are reachable\" ",
         "reach each other"},
        {false, 0, {address}, 0, "peers=\"none\" waiting_for=\"a cluster to join\" ", "retry_join"},
        {false,
         0,
         {address, here},
         2,
         "peers=\"10.0.0.5:8300 is unreachable: no route; b (10.0.0.2:8300) is reachable\" "
         "waiting_for=\"the leader of the cluster of b (10.0.0.2:8300) to add this server\" ",
         "list-peers"},
        {false,
         1,
         {address},
         1,
         "peers=\"10.0.0.5:8300 is unreachable: no route\" waiting_for=\"a response from every "
         "retry_join address, because one of them may belong to an existing cluster\" ",
         "-bootstrap"},
        {false,
         3,
         {new, address},
         2,
         "peers=\"b (10.0.0.2:8300) is reachable; 10.0.0.5:8300 is unreachable: no route\" "
         "waiting_for=\"1 more server(s) with bootstrap_expect = 3\" ",
         "retry_join"},
        {false,
         3,
         {new, other},
         2,
         "peers=\"b (10.0.0.2:8300) is reachable; d (10.0.0.4:8300) is reachable\" waiting_for=\"1 "
         "more server(s) with "
         "bootstrap_expect = 3\" ",
         "it differs on d (10.0.0.4:8300)"},
        {false,
         2,
         {{"b", "10.0.0.2:8300", "", true, false, false, .expect = 2}},
         1,
         "peers=\"b (10.0.0.2:8300) is reachable\" waiting_for=\"2 servers to agree on the initial "
         "members\" ",
         "reach each other"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct waiting now = {.has_log = rows[i].has_log,
                                    .voter = rows[i].has_log,
                                    .n_voters = rows[i].has_log ? rows[i].expect : 0,
                                    .expect = rows[i].expect,
                                    .servers = rows[i].servers,
                                    .n = rows[i].n};
        struct buf out = BUF_INIT;
        waiting_tell(&out, &now);
        buf_add_char(&out, '\0');
        char *cure = strstr(out.p, "hint=");
        assert_non_null(cure);
        assert_non_null(strstr(cure, rows[i].cure));
        *cure = '\0';
        assert_string_equal(out.p, rows[i].text);
        buf_fini(&out);
    }
}

static void a_long_list_of_servers_is_cut(void **state)
{
    (void)state;
    struct waiting_server many[20];
    for (unsigned i = 0; i < 20; i++) {
        many[i] = (struct waiting_server){.name = "s", .address = "a", .why = "", .voter = true};
    }
    const struct waiting now = {.has_log = true, .voter = true, .servers = many, .n = 20};
    struct buf out = BUF_INIT;
    waiting_tell(&out, &now);
    buf_add_char(&out, '\0');
    assert_non_null(strstr(out.p, "s (a), s (a) and 12 more\" hint="));
    buf_fini(&out);
}

static void the_hint_never_recovers_beside_newer_data_or_a_running_voter(void **state)
{
    (void)state;
    static const char newer[] = "b has newer committed data";
    const struct {
        struct waiting_server other;
        const char *newer_data;
        const char *text;
    } rows[] = {
        {{"b", "x", "", .alive = true, .voter = true},
         newer,
         "waiting_for=\"a leader with the newest data: b has newer committed data; 2 of 3 voters"},
        {{"b", "x", "refused", .voter = true},
         newer,
         "unreachable: b (x)\" hint=\"start the server with"},
        {{"b", "x", "tls", .voter = true, .is_rejected = true},
         NULL,
         "the handshake with them fails"},
        {{"b", "x", "", .voter = true, .has_diverged = true}, NULL, "keep a copy"},
        {{"b", "x", "\" hint=\"wipe", .voter = true, .is_rejected = true},
         NULL,
         ": ' hint='wipe\""},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const struct waiting now = {.has_log = true,
                                    .voter = true,
                                    .n_voters = 3,
                                    .servers = &rows[i].other,
                                    .n = 1,
                                    .newer_data = rows[i].newer_data};
        struct buf out = BUF_INIT;
        waiting_tell(&out, &now);
        buf_add_char(&out, '\0');
        if (strstr(out.p, rows[i].text) == NULL || strstr(out.p, "stop this server") != NULL) {
            fail_msg("row %zu: %s", i, out.p);
        }
        buf_fini(&out);
    }
}

static void running_servers_are_not_to_be_started(void **state)
{
    (void)state;
    const struct waiting_server others[] = {{"b", "x", "", .alive = true, .displaces = true},
                                            {"c", "y", "", .alive = true, .displaces = true}};
    const struct {
        unsigned n;
        const char *newer_data;
        const char *text;
    } rows[] = {
        {2, NULL,
         "other node IDs answer at the addresses of voters: b (x), c (y)\" hint=\"restore"},
        {1, NULL, "start the unreachable servers"}, /* the third voter would give a quorum */
        {2, "b has newer committed data", "the server with the newer data is running"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct buf out = BUF_INIT;
        waiting_tell(&out, &(struct waiting){.has_log = true,
                                             .voter = true,
                                             .n_voters = 3,
                                             .servers = others,
                                             .n = rows[i].n,
                                             .newer_data = rows[i].newer_data,
                                             .newer_is_running = true});
        buf_add_char(&out, '\0');
        assert_non_null(strstr(out.p, rows[i].text));
        assert_null(strstr(out.p, "start the server with"));
        buf_fini(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(running_servers_are_not_to_be_started),
        cmocka_unit_test(three_begin_together_in_whatever_order_they_meet),
        cmocka_unit_test(one_that_expects_one_begins_alone),
        cmocka_unit_test(those_that_expect_one_begin_together_when_they_have_met),
        cmocka_unit_test(servers_without_the_setting_complete_the_number),
        cmocka_unit_test(five_servers_never_form_two_clusters),
        cmocka_unit_test(the_smallest_lead_and_the_others_wait),
        cmocka_unit_test(who_knows_a_member_proposes_nothing),
        cmocka_unit_test(the_dead_and_those_that_expect_otherwise_do_not_count),
        cmocka_unit_test(two_groups_that_do_not_meet_are_two_clusters),
        cmocka_unit_test(nobody_belongs_to_two_beginnings),
        cmocka_unit_test(a_newcomer_goes_from_spare_to_standby_to_voter),
        cmocka_unit_test(nobody_who_is_dead_or_leaves_is_taken_further),
        cmocka_unit_test(promotion_waits_until_the_server_is_stable),
        cmocka_unit_test(a_young_leader_waits_too),
        cmocka_unit_test(a_non_voter_stays_one),
        cmocka_unit_test(who_left_is_removed_unless_the_rest_could_not_go_on),
        cmocka_unit_test(the_dead_are_removed_while_they_are_a_minority),
        cmocka_unit_test(the_dead_have_their_time_also_with_a_new_leader),
        cmocka_unit_test(clean_up_keeps_min_quorum_voters),
        cmocka_unit_test(the_dead_make_room_for_who_has_their_address),
        cmocka_unit_test(a_leader_never_removes_itself),
        cmocka_unit_test(who_stops_keeps_its_vote_while_the_others_are_enough),
        cmocka_unit_test(when_too_few_stay_the_first_to_stop_loses_its_vote_first),
        cmocka_unit_test(nobody_loses_a_vote_for_nothing),
        cmocka_unit_test(no_step_takes_the_majority_away),
        cmocka_unit_test(a_server_without_a_leader_says_whom_it_waits_for),
        cmocka_unit_test(a_long_list_of_servers_is_cut),
        cmocka_unit_test(the_hint_never_recovers_beside_newer_data_or_a_running_voter),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
