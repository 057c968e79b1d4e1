/* A sample is the kernel's round-trip time of a TCP handshake, so a busy thread on either side does
 * not distort it. The smallest of several samples excludes queueing delays. The connections open
 * one after another and carry no data. */
#include "cluster/coordinates_driver.h"

#include <netinet/tcp.h>

#include "base/list.h"

enum {
    SAMPLES = 3,
    CONNECT_TIMEOUT_MS = 2000,
    INTERVAL_MS = 10 * 60 * 1000,
    CHECK_DELAY_MS = 200,
    RETRY_FIRST_DELAY_MS = 1000,
    INCOMPLETE_WAIT_MS = 10000,
    MS_PER_AGENT = 20 /* all agents together run about 50 rounds per second at most */
};

/* The extra rounds after a first coordinate, whose landmarks may still have been moving. Each
 * begins after one to two times the delay, so client agents measure after the servers. */
static const struct {
    unsigned rounds;
    uint64_t delay_ms;
} CONFIRMATIONS[] = {[COORDINATE_SERVER] = {3, 2000}, [COORDINATE_CLIENT] = {1, 14000}};

static void driver_on_round_due(uv_timer_t *timer);
static void driver_measure_next(struct coordinate_driver *driver);

/* ---- scheduling ---- */

static uint64_t driver_now_ms(const struct coordinate_driver *driver)
{
    return uv_now(driver->timer.loop);
}

/* Returns a random delay of at least @delay_ms, so that nodes do not act at the same time. */
static uint64_t driver_spread_ms(struct coordinate_driver *driver, uint64_t delay_ms)
{
    const uint64_t spread_ms = delay_ms / 8 + (uint64_t)driver->agents * MS_PER_AGENT;
    return delay_ms + rng_below(&driver->rng, spread_ms);
}

static void driver_end_round(struct coordinate_driver *driver, uint64_t delay_ms)
{
    driver->phase = COORDINATE_IDLE;
    (void)uv_timer_start(&driver->timer, driver_on_round_due, delay_ms, 0); /* it is open */
    if (driver->check_wanted) {
        coordinate_driver_check(driver);
    }
}

static void driver_retry(struct coordinate_driver *driver)
{
    const uint64_t delay_ms = driver_spread_ms(driver, driver->retry_ms);
    driver->retry_ms = MIN(driver->retry_ms * 2, (uint64_t)INTERVAL_MS);
    driver_end_round(driver, delay_ms);
}

/* Ends a round after which the catalog has a current coordinate. */
static void driver_rest(struct coordinate_driver *driver)
{
    uint64_t interval_ms = INTERVAL_MS;
    if (!driver->survey.has_stored) {
        driver->confirmations = CONFIRMATIONS[driver->role].rounds;
    }
    if (driver->confirmations > 0) {
        driver->confirmations--;
        interval_ms = CONFIRMATIONS[driver->role].delay_ms;
        interval_ms += rng_below(&driver->rng, interval_ms);
    }
    const uint64_t delay_ms = driver_spread_ms(driver, interval_ms);
    driver->measure_ms = driver_now_ms(driver) + delay_ms;
    driver->retry_ms = RETRY_FIRST_DELAY_MS;
    driver->wait_until_ms = 0;
    driver_end_round(driver, delay_ms);
}

void coordinate_driver_check(struct coordinate_driver *driver)
{
    driver->check_wanted = driver->phase != COORDINATE_IDLE;
    if (driver->check_wanted) {
        return;
    }
    const uint64_t delay_ms = driver_spread_ms(driver, CHECK_DELAY_MS);
    driver->retry_ms = RETRY_FIRST_DELAY_MS;
    if (!uv_is_active((uv_handle_t *)&driver->timer) ||
        uv_timer_get_due_in(&driver->timer) > delay_ms) {
        (void)uv_timer_start(&driver->timer, driver_on_round_due, delay_ms, 0); /* it is open */
    }
}

/* ---- storing ---- */

void coordinate_driver_on_stored(struct coordinate_driver *driver, bool stored)
{
    if (driver->phase != COORDINATE_STORING) {
        return;
    }
    if (stored) {
        driver_rest(driver);
    } else {
        driver_retry(driver);
    }
}

static void driver_solve(struct coordinate_driver *driver)
{
    struct reg_coord solved;
    if (!coordinate_solve(&driver->survey, driver->role, &solved)) {
        driver_retry(driver);
        return;
    }
    if (!coordinate_has_moved(&driver->survey, &solved)) {
        driver_rest(driver);
        return;
    }
    driver->phase = COORDINATE_STORING;
    if (driver->catalog->store(driver, &solved) != 0) {
        driver_retry(driver);
    }
}

/* ---- measuring ---- */

static void driver_next_landmark(struct coordinate_driver *driver)
{
    driver->landmark++;
    driver->samples = 0;
}

static void driver_on_socket_closed(uv_handle_t *handle)
{
    struct coordinate_driver *driver = container_of(handle, struct coordinate_driver, socket);
    if (driver->phase == COORDINATE_MEASURING) {
        driver_measure_next(driver);
    }
}

/* Ends a sample. @rtt_s is 0 after a failure, which also ends the samples of that landmark. */
static void driver_end_sample(struct coordinate_driver *driver, double rtt_s)
{
    struct landmark *landmark = &driver->survey.landmarks[driver->landmark];
    if (rtt_s > 0 && (landmark->rtt_s <= 0 || rtt_s < landmark->rtt_s)) {
        landmark->rtt_s = rtt_s;
    }
    if (rtt_s <= 0 || ++driver->samples == SAMPLES) {
        driver_next_landmark(driver);
    }
    (void)uv_timer_stop(&driver->timer); /* cannot fail */
    driver->has_socket = false;
    uv_close((uv_handle_t *)&driver->socket, driver_on_socket_closed);
}

/* Returns the duration of the handshake, or 0 if it is unknown or includes a retransmission. */
static double driver_handshake_rtt_s(const uv_tcp_t *socket)
{
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    uv_os_fd_t fd;
    if (uv_fileno((const uv_handle_t *)socket, &fd) != 0 ||
        getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0 || info.tcpi_total_retrans > 0) {
        return 0;
    }
    return info.tcpi_rtt / 1e6;
}

static void driver_on_connected(uv_connect_t *connect, int status)
{
    struct coordinate_driver *driver = container_of(connect, struct coordinate_driver, connect);
    if (driver->has_socket) {
        driver_end_sample(driver, status == 0 ? driver_handshake_rtt_s(&driver->socket) : 0);
    }
}

static void driver_on_connect_timeout(uv_timer_t *timer)
{
    driver_end_sample(container_of(timer, struct coordinate_driver, timer), 0);
}

static int driver_connect(struct coordinate_driver *driver, const struct landmark *landmark)
{
    struct sockaddr_storage address;
    if (uv_ip4_addr(landmark->host, landmark->port, (struct sockaddr_in *)&address) != 0 &&
        uv_ip6_addr(landmark->host, landmark->port, (struct sockaddr_in6 *)&address) != 0) {
        return UV_EINVAL;
    }
    return uv_tcp_connect(&driver->connect, &driver->socket, (const struct sockaddr *)&address,
                          driver_on_connected);
}

static void driver_measure_next(struct coordinate_driver *driver)
{
    if (driver->landmark == driver->survey.n_landmarks) {
        driver_solve(driver);
        return;
    }
    /* These two calls cannot fail. */
    (void)uv_tcp_init(driver->timer.loop, &driver->socket);
    (void)uv_timer_start(&driver->timer, driver_on_connect_timeout, CONNECT_TIMEOUT_MS, 0);
    driver->has_socket = true;
    if (driver_connect(driver, &driver->survey.landmarks[driver->landmark]) != 0) {
        driver_end_sample(driver, 0);
    }
}

/* ---- surveying ---- */

/* A first coordinate waits for the missing landmarks, but some servers never become one. */
static bool driver_waits_for_landmarks(struct coordinate_driver *driver)
{
    if (driver->survey.has_stored || !driver->survey.incomplete) {
        return false;
    }
    if (driver->wait_until_ms == 0) {
        driver->wait_until_ms = driver_now_ms(driver) + INCOMPLETE_WAIT_MS;
    }
    return driver_now_ms(driver) < driver->wait_until_ms;
}

void coordinate_driver_on_survey(struct coordinate_driver *driver,
                                 const struct coordinate_survey *survey)
{
    if (driver->phase != COORDINATE_SURVEYING) {
        return;
    }
    if (survey == NULL) {
        driver_retry(driver);
        return;
    }
    const uint64_t now_ms = driver_now_ms(driver);
    driver->survey = *survey;
    if (survey->has_stored && now_ms < driver->measure_ms) {
        driver_end_round(driver, driver->measure_ms - now_ms);
    } else if (driver_waits_for_landmarks(driver)) {
        driver_end_round(driver, driver_spread_ms(driver, RETRY_FIRST_DELAY_MS));
    } else {
        driver->phase = COORDINATE_MEASURING;
        driver->landmark = 0;
        driver->samples = 0;
        driver_measure_next(driver);
    }
}

static void driver_on_round_due(uv_timer_t *timer)
{
    struct coordinate_driver *driver = container_of(timer, struct coordinate_driver, timer);
    driver->phase = COORDINATE_SURVEYING;
    if (driver->catalog->survey(driver) != 0) {
        driver_retry(driver);
    }
}

/* ---- life cycle ---- */

void coordinate_driver_init(struct coordinate_driver *driver,
                            uv_loop_t *loop,
                            enum coordinate_role role,
                            const struct coordinate_catalog *catalog)
{
    uint64_t seed;
    *driver = (struct coordinate_driver){
        .catalog = catalog, .role = role, .retry_ms = RETRY_FIRST_DELAY_MS};
    rand_bytes(&seed, sizeof seed);
    rng_seed(&driver->rng, seed);
    (void)uv_timer_init(loop, &driver->timer); /* cannot fail */
}

void coordinate_driver_close(struct coordinate_driver *driver)
{
    driver->phase = COORDINATE_CLOSED;
    uv_close((uv_handle_t *)&driver->timer, NULL);
    if (driver->has_socket) {
        driver->has_socket = false;
        uv_close((uv_handle_t *)&driver->socket, NULL);
    }
}
