/* The solver of network coordinates, on networks whose round-trip times are known. */
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "cluster/coordinates.h"

enum { SERVERS = 5 };

/* Five regions. Some of the times violate the triangle inequality. */
static const double REGIONS_MS[SERVERS][SERVERS] = {{0, 12, 65, 75, 90},
                                                    {12, 0, 50, 85, 100},
                                                    {65, 50, 0, 130, 145},
                                                    {75, 85, 130, 0, 25},
                                                    {90, 100, 145, 25, 0}};

/* Returns a survey of the first @count servers. A time of 0 is a landmark that was not measured. */
static struct coordinate_survey survey_of(const struct reg_coord *servers,
                                          const double *rtt_ms,
                                          unsigned count)
{
    struct coordinate_survey survey = {.n_landmarks = count};
    for (unsigned i = 0; i < count; i++) {
        survey.landmarks[i] = (struct landmark){"192.0.2.1", 8300, servers[i], rtt_ms[i] / 1000};
    }
    return survey;
}

static void place_servers(struct reg_coord *servers, const double rtt_ms[][SERVERS], unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        const struct coordinate_survey survey = survey_of(servers, rtt_ms[i], i);
        assert_true(coordinate_solve(&survey, COORDINATE_SERVER, &servers[i]));
    }
}

static struct reg_coord place_client(const struct reg_coord *servers,
                                     const double *rtt_ms,
                                     unsigned count)
{
    const struct coordinate_survey survey = survey_of(servers, rtt_ms, count);
    struct reg_coord client;
    assert_true(coordinate_solve(&survey, COORDINATE_CLIENT, &client));
    return client;
}

static void assert_estimate(const struct reg_coord *a, const struct reg_coord *b, double rtt_ms)
{
    const double estimate_ms = reg_coord_distance(a, b) * 1000;
    if (fabs(estimate_ms - rtt_ms) > 0.1 * rtt_ms + 0.2) {
        fail_msg("the estimate is %.3f ms instead of %.3f ms", estimate_ms, rtt_ms);
    }
}

static void servers_that_are_placed_in_turn_estimate_each_other(void **state)
{
    (void)state;
    struct reg_coord servers[SERVERS];
    place_servers(servers, REGIONS_MS, SERVERS);
    for (unsigned i = 0; i < SERVERS; i++) {
        for (unsigned j = 0; j < i; j++) {
            assert_estimate(&servers[i], &servers[j], REGIONS_MS[i][j]);
        }
    }
}

static void servers_stop_moving_on_an_unchanged_network(void **state)
{
    (void)state;
    struct reg_coord servers[SERVERS];
    place_servers(servers, REGIONS_MS, SERVERS);
    for (unsigned i = 0; i < SERVERS; i++) {
        struct coordinate_survey survey = survey_of(servers, REGIONS_MS[i], SERVERS);
        struct reg_coord solved;
        survey.has_stored = true;
        survey.stored = servers[i];
        assert_true(coordinate_solve(&survey, COORDINATE_SERVER, &solved));
        assert_false(coordinate_has_moved(&survey, &solved));
    }
}

static void clients_in_three_zones_are_nearest_to_their_own_zone(void **state)
{
    (void)state;
    static const double zones_ms[][SERVERS] = {{0.2, 2, 4}, {2, 0.2, 3}, {4, 3, 0.2}};
    struct reg_coord servers[3];
    struct reg_coord clients[3];
    place_servers(servers, zones_ms, 3);
    for (unsigned i = 0; i < 3; i++) {
        clients[i] = place_client(servers, zones_ms[i], 3);
    }
    for (unsigned i = 0; i < 3; i++) {
        for (unsigned j = 0; j < 3; j++) {
            assert_estimate(&clients[i], &servers[j], zones_ms[i][j]);
            assert_estimate(&clients[i], &clients[j], zones_ms[i][j]);
        }
    }
}

static void distant_clients_of_adjacent_servers_do_not_appear_close(void **state)
{
    (void)state;
    static const double rack_ms[][SERVERS] = {{0}, {0.05}, {0.04, 0.06}};
    struct reg_coord servers[3];
    place_servers(servers, rack_ms, 3);
    for (unsigned count = 1; count <= 3; count++) {
        const struct reg_coord a = place_client(servers, (double[]){20, 20.4, 20.2}, count);
        const struct reg_coord b = place_client(servers, (double[]){40, 40.4, 40.2}, count);
        assert_estimate(&a, &servers[0], 20);
        assert_estimate(&a, &b, 60);
    }
}

static void only_a_change_above_ten_percent_and_above_noise_is_a_move(void **state)
{
    (void)state;
    static const struct {
        double before_ms, after_ms;
        bool moved;
    } cases[] = {
        {20, 21.9, false}, {20, 22.2, true}, {20, 17, true}, {0.1, 0.5, false}, {0.1, 0.7, true}};
    struct reg_coord server;
    reg_coord_origin(&server);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct coordinate_survey survey = survey_of(&server, &cases[i].after_ms, 1);
        const struct reg_coord solved = place_client(&server, &cases[i].after_ms, 1);
        assert_true(coordinate_has_moved(&survey, &solved));
        survey.has_stored = true;
        survey.stored = place_client(&server, &cases[i].before_ms, 1);
        assert_int_equal(coordinate_has_moved(&survey, &solved), cases[i].moved);
    }
}

static void unusable_landmarks_give_no_coordinate(void **state)
{
    (void)state;
    const struct reg_coord servers[] = {{.vec = {1e308}}, {.vec = {-1e308}}};
    const struct coordinate_survey empty = {0};
    const struct coordinate_survey unreachable = survey_of(servers, (double[]){0, 0}, 2);
    const struct coordinate_survey overflowing = survey_of(servers, (double[]){1, 2}, 2);
    struct reg_coord solved;
    assert_false(coordinate_solve(&empty, COORDINATE_CLIENT, &solved));
    assert_false(coordinate_solve(&unreachable, COORDINATE_CLIENT, &solved));
    assert_false(coordinate_solve(&unreachable, COORDINATE_SERVER, &solved));
    assert_true(!coordinate_solve(&overflowing, COORDINATE_CLIENT, &solved) ||
                reg_coord_valid(&solved));
}

static void a_survey_decodes_only_when_it_is_complete(void **state)
{
    (void)state;
    struct reg_coord servers[SERVERS];
    struct buf encoded = BUF_INIT;
    struct coordinate_survey decoded;
    place_servers(servers, REGIONS_MS, SERVERS);
    struct coordinate_survey survey = survey_of(servers, REGIONS_MS[0], SERVERS);
    survey.has_stored = true;
    survey.stored = servers[1];
    coordinate_survey_encode(&encoded, &survey);
    for (size_t length = 0; length < encoded.len; length++) {
        assert_int_equal(coordinate_survey_decode(slice_of(encoded.p, length), &decoded), E_PROTO);
    }
    assert_int_equal(coordinate_survey_decode(buf_slice(&encoded), &decoded), 0);
    assert_int_equal(decoded.n_landmarks, SERVERS);
    assert_string_equal(decoded.landmarks[4].host, "192.0.2.1");
    assert_estimate(&decoded.stored, &decoded.landmarks[4].coordinate, REGIONS_MS[1][4]);
    buf_fini(&encoded);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(servers_that_are_placed_in_turn_estimate_each_other),
        cmocka_unit_test(servers_stop_moving_on_an_unchanged_network),
        cmocka_unit_test(clients_in_three_zones_are_nearest_to_their_own_zone),
        cmocka_unit_test(distant_clients_of_adjacent_servers_do_not_appear_close),
        cmocka_unit_test(only_a_change_above_ten_percent_and_above_noise_is_a_move),
        cmocka_unit_test(unusable_landmarks_give_no_coordinate),
        cmocka_unit_test(a_survey_decodes_only_when_it_is_complete),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
