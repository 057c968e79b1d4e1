/* Measures the network coordinate of a client agent, and sends it over the control connection. All
 * functions run on the connection thread. */
#ifndef CLUSTER_CLIENT_CLIENT_COORDINATES_H_
#define CLUSTER_CLIENT_CLIENT_COORDINATES_H_

#include "cluster/client/server_link.h"
#include "cluster/coordinates_driver.h"
#include "registry/acl/acl_config.h"
#include "registry/cache/update.h"

/* All pointers are borrowed until the loop has ended. */
struct client_coordinates_options {
    uv_loop_t *loop;
    struct server_link *link;
    const char *node;
    struct acl_config *acl; /* may be NULL */
};

/* A zeroed structure is valid, and means that coordinates are disabled. */
struct client_coordinates {
    /* Private. */
    struct client_coordinates_options options;
    bool running;
    bool logged_denial;
    struct coordinate_driver driver;
};

void client_coordinates_start(struct client_coordinates *coordinates,
                              const struct client_coordinates_options *options);
void client_coordinates_stop(struct client_coordinates *coordinates);

/* Receives an update of the local node. The first round follows the first update. @agents is the
 * number of client agents in the datacenter. */
void client_coordinates_on_update(struct client_coordinates *coordinates,
                                  const struct reg_update *update,
                                  uint32_t agents);
/* Retries a coordinate that the previous tokens could not write. */
void client_coordinates_tokens_changed(struct client_coordinates *coordinates);

#endif
