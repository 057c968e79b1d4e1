/* What the trail says of two moments: which instances may be in another state at the one than at
 * the other, so that a picture of the one can be made from that of the other. */
#ifndef API_CONSOLE_HEALTH_BETWEEN_H_
#define API_CONSOLE_HEALTH_BETWEEN_H_

#include "api/console/health/trail.h"

struct turn {
    uint64_t
        of; /* health_instance_hash() of an instance, or health_name_hash() of a node or service */
    uint8_t worst; /* what the worst of those of its checks said then that have changed */
    bool moved;    /* of a service: an instance came or went; nothing else is known then */
};

struct between {
    struct turn *at; /* by `of`, each once; from malloc() */
    size_t n;
    uint64_t *marks;  /* a bit for each hash that is there, and some others */
    uint64_t n_marks; /* a power of two */
};

/* From the moment of the change @known to that of @then. False: the trail does not reach there, and
 * it would take long; or there is no memory. */
bool between_of(struct trail *t,
                struct reg *store,
                uint64_t known,
                uint64_t then,
                struct between *out);
void between_free(struct between *b);
/* NULL: nothing has changed about it. */
const struct turn *between_find(const struct between *b, uint64_t of);

#endif
