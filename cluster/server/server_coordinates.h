/* A server's part in network coordinates: it measures its own, and gives surveys to client agents.
 *
 * The servers begin when the first client agent requests a survey. A cluster without such an agent
 * measures and writes nothing. All functions run on the agent listener's thread. */
#ifndef CLUSTER_SERVER_SERVER_COORDINATES_H_
#define CLUSTER_SERVER_SERVER_COORDINATES_H_

#include "cluster/coordinates_driver.h"
#include "registry/core/store.h"
#include "registry/query/members.h"

/* All pointers are borrowed until the loop has ended. */
struct server_coordinates_options {
    uv_loop_t *loop;
    const char *node;
    struct reg_reader *reader;
    struct queue *replies;
    struct reg_proposer *proposer;
    struct reg_read_barrier *read_barrier;
    struct reg_cluster *cluster;
    struct reg_members *members;
};

/* A zeroed structure is valid, and means that coordinates are disabled. */
struct server_coordinates {
    /* Private. */
    struct server_coordinates_options options;
    bool running;
    bool wanted; /* a client agent uses coordinates */
    bool proposing;
    struct reg_sub changes;
    struct reg_proposal proposal;
    struct coordinate_driver driver;
};

/* Returns 0 or E_NOMEM. */
int server_coordinates_start(struct server_coordinates *coordinates,
                             const struct server_coordinates_options *options);
/* Closes the handles. The owner then runs its loop until server_coordinates_is_idle(). */
void server_coordinates_stop(struct server_coordinates *coordinates);
/* Returns true if no reply is outstanding. */
bool server_coordinates_is_idle(const struct server_coordinates *coordinates);

/* Appends the survey for the client agent @node. @view is the current view of the cluster. Returns
 * 0, or E_UNSUPPORTED if coordinates are disabled. */
int server_coordinates_survey(struct server_coordinates *coordinates,
                              const struct reg_cluster_view *view,
                              struct slice node,
                              struct buf *out);

#endif
