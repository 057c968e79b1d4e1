/* Turns transitions into the state intervals of one instance, for timelines and the histogram, and
 * finds flapping instances.
 *
 * The iterator starts with the checks that the reader shows, and reverts the transitions from the
 * newest to the oldest. It covers one ID on one node. To follow an instance to its previous owning
 * server, start another iterator at transitions_moved_from(). */
#ifndef API_CONSOLE_HEALTH_INTERVALS_H_
#define API_CONSOLE_HEALTH_INTERVALS_H_

#include "api/console/health/transitions.h"

/* A period in which the instance was registered. Adjacent intervals can have the same state. */
struct interval {
    enum reg_state state;
    uint64_t index;         /* of the change that started it; 0 if it precedes all transitions */
    int64_t from_ms, to_ms; /* to_ms is INT64_MAX for the current interval */
    const struct transition *registration; /* NULL unless a registration started it */
};

struct interval_source {
    struct slice node, id;
    bool cluster_owned;
    bool passing; /* the instance is known to be passing, so its checks need not be read */
};

/* The fields are private. */
struct intervals {
    const struct transition *own, *node;  /* the next transitions to revert */
    int checks[CHECK_SCOPES][REG_STATES]; /* the number of checks in each state */
    bool registered, cluster_owned, done;
    int64_t start_ms, to_ms;
};

/* @all must end at the index of @rd, and be filtered by the same ACLs. */
void intervals_begin(struct intervals *it,
                     const struct transitions *all,
                     struct reg_reader *rd,
                     const struct interval_source *source);
/* Return the next interval, newest first. */
bool intervals_next(struct intervals *it, struct interval *out);

/* An instance is flapping if its checks changed state at least five times in ten minutes. */
enum { FLAPPING_CHANGES = 5, FLAPPING_WINDOW_MS = 10 * 60 * 1000 };

struct flapping {
    uint64_t service;  /* health_name_hash() */
    uint64_t instance; /* health_instance_hash() */
    uint32_t changes;
    int64_t until_ms; /* when the fifth newest change leaves the window */
};

/* Append a struct flapping to @out for each flapping instance. @window holds the transitions of
 * ten minutes. The result can include instances that are no longer registered. */
void flapping_find(const struct transitions *window, struct buf *out);

#endif
