/* Keeps the network coordinate of this node current. Servers and client agents share this driver.
 *
 * A round obtains a survey, measures the TCP connect time to each landmark, and stores the
 * coordinate if it has moved. All functions run on the thread of the loop. */
#ifndef CLUSTER_COORDINATES_DRIVER_H_
#define CLUSTER_COORDINATES_DRIVER_H_

#include <uv.h>

#include "base/rand.h"
#include "cluster/coordinates.h"

struct coordinate_driver;

/* The driver's access to the catalog. After a function returns 0, the owner reports the result
 * exactly once, possibly inside that call. After an error, the driver retries later. */
struct coordinate_catalog {
    /* The result goes to coordinate_driver_on_survey(). */
    int (*survey)(struct coordinate_driver *driver);
    /* The result goes to coordinate_driver_on_stored(). The owner adds the node's name. */
    int (*store)(struct coordinate_driver *driver, const struct reg_coord *coordinate);
};

/*     IDLE ─► SURVEYING ─► MEASURING ─► STORING ─► IDLE
 * Each step can return to IDLE early, and every state can change to CLOSED. */
enum coordinate_phase {
    COORDINATE_IDLE,
    COORDINATE_SURVEYING,
    COORDINATE_MEASURING,
    COORDINATE_STORING,
    COORDINATE_CLOSED
};

struct coordinate_driver {
    uint32_t agents; /* the owner may set it; many agents spread their rounds over a longer time */
    /* Private. */
    const struct coordinate_catalog *catalog;
    enum coordinate_role role;
    enum coordinate_phase phase;
    struct rng rng;
    uv_timer_t timer; /* starts the next round, or limits a connection attempt */
    uv_tcp_t socket;
    uv_connect_t connect;
    bool has_socket;
    bool check_wanted;      /* coordinate_driver_check() was called during the round */
    uint64_t measure_ms;    /* when a stored coordinate is measured again */
    uint64_t retry_ms;      /* the delay after the next failure */
    uint64_t wait_until_ms; /* for the servers of an incomplete survey; 0: not waiting */
    unsigned confirmations; /* the early rounds that remain */
    unsigned landmark;      /* the index of the landmark that is being measured */
    unsigned samples;       /* the successful connections to it */
    struct coordinate_survey survey;
};

/* Prepares an idle driver. Its memory must remain valid until the loop has ended. */
void coordinate_driver_init(struct coordinate_driver *driver,
                            uv_loop_t *loop,
                            enum coordinate_role role,
                            const struct coordinate_catalog *catalog);
/* Closes the handles. Results that arrive later are ignored. */
void coordinate_driver_close(struct coordinate_driver *driver);

/* Starts a round soon, because the coordinate may be missing. If the catalog has it and no
 * measurement is due, the round ends after the survey. */
void coordinate_driver_check(struct coordinate_driver *driver);

/* Receives a survey, which is copied, or NULL after a failure. */
void coordinate_driver_on_survey(struct coordinate_driver *driver,
                                 const struct coordinate_survey *survey);
void coordinate_driver_on_stored(struct coordinate_driver *driver, bool stored);

#endif
