/* Computes a node's network coordinate from its round-trip times to landmarks: the servers that
 * already have a coordinate. All functions are pure. */
#ifndef CLUSTER_COORDINATES_H_
#define CLUSTER_COORDINATES_H_

#include "registry/catalog/coord.h"

enum { LANDMARKS_MAX = 16, LANDMARK_HOST_SIZE = 64 };

enum coordinate_role { COORDINATE_SERVER, COORDINATE_CLIENT };

struct landmark {
    char host[LANDMARK_HOST_SIZE]; /* an IP address */
    uint16_t port;
    struct reg_coord coordinate; /* without node and segment */
    double rtt_s;                /* 0: not measured. It is not encoded. */
};

/* The catalog's coordinates that one node needs: the response to AGENT_CALL_COORDINATES. */
struct coordinate_survey {
    bool incomplete; /* a live server is expected to become a landmark soon */
    bool has_stored;
    struct reg_coord stored; /* the node's own coordinate, without node and segment */
    unsigned n_landmarks;
    struct landmark landmarks[LANDMARKS_MAX];
};

void coordinate_survey_encode(struct buf *out, const struct coordinate_survey *message);
/* Returns 0 or E_PROTO. It ignores trailing bytes. */
int coordinate_survey_decode(struct slice in, struct coordinate_survey *message);

/* Computes the coordinate that best fits the measured landmarks. A server without landmarks is at
 * the origin. Returns false if no measurement is usable. */
bool coordinate_solve(const struct coordinate_survey *survey,
                      enum coordinate_role role,
                      struct reg_coord *out);

/* Returns whether @solved must replace the stored coordinate: there is none, or the estimate for a
 * measured landmark changes by more than 10 % and more than 0.5 ms. */
bool coordinate_has_moved(const struct coordinate_survey *survey, const struct reg_coord *solved);

#endif
