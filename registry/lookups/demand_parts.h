/* What counts demand, and what joins it. Header for registry/ only; the public part is demand.h. */
#ifndef REGISTRY_DEMAND_PARTS_H_
#define REGISTRY_DEMAND_PARTS_H_

#include <pthread.h>

#include "base/list.h"
#include "base/rand.h"
#include "registry/lookups/demand.h"

struct demand_pair {
    uint64_t subject; /* 0: the place is free */
    unsigned char address[DEMAND_ADDRESS];
    uint64_t token;   /* a hash of its accessor; 0: none */
    uint16_t service; /* the subject's name; 0: it has none */
    uint16_t name;    /* the client's; on a client agent, the token's accessor or 0 */
    uint8_t way;      /* enum demand_way */
    uint8_t by : 4;   /* enum demand_asker */
    uint8_t origin : 4;    /* enum demand_origin */
    uint16_t unidentified; /* the name of consumer_name.unidentified; 0: none */
    uint32_t unreported; /* on a client agent: lookups since the last report of this pair */
    uint32_t next_round; /* ... and the first round in which it is reported again */
    uint32_t since_s; /* when it was read first; all times are Unix time */
    uint32_t last_s;
    uint32_t now;    /* reads in the window of @last_s ... */
    uint32_t before; /* ... and in the one before it */
};

/* Of one reader: sets of DEMAND_SET places; subject and client tell which set. Grows by doubling.
 */
enum { DEMAND_SET = 4 };
struct demand_table {
    struct list link;     /* demand.tables */
    pthread_mutex_t lock; /* other threads hold it only for a copy or a report */
    size_t pairs_max;
    size_t n_sets;        /* a power of two */
    struct demand_pair *pairs;
};

struct demand_name {
    uint64_t id; /* demand_subject() of it as a service */
    char *text;
};

struct demand {
    _Atomic int64_t dropped_s; /* the latest lookup that was lost because of a limit; 0: none */
    atomic_bool has_new_pair;  /* since the last report of this client agent */
    uint32_t round;            /* only the agent's connection thread uses this and the next */
    bool is_round_unfinished;
    pthread_mutex_t view_lock; /* of @view; comes before the next */
    struct demand_view *view;
    pthread_mutex_t lock; /* of all below; comes before that of a table */
    struct list tables;
    struct demand_name *names; /* from 1 on; never moved or freed before the end */
    uint16_t n_names;
    uint32_t *index; /* places in @names, by id; 0: free */
    size_t n_index;  /* a power of two */
};

struct demand *demand_new(void); /* NULL without memory */
void demand_free(struct demand *d);
void demand_leave(struct reg_reader *rd); /* the reader closes */

#endif
