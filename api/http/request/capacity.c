#include "api/http/request/capacity.h"

#include "api/http/request/request.h"

void capacity_look(struct api_loop *a)
{
    const struct api_server *s = a->server;
    capacity_measure(&a->capacity, a->reader, s->cluster, s->state_max, s->live_max);
}

const char *capacity_refusal(struct api_loop *a, struct slice command)
{
    /* The first write after a start or a change of the limit can precede the timer. */
    if (a->capacity.last.state_max != a->server->state_max) {
        capacity_look(a);
    }
    return capacity_admit_command(&a->capacity, a->reader, command);
}
