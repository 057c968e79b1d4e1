#include "api/http/capacity.h"

#include "api/http/request.h"

void capacity_look(struct api_loop *a)
{
    const struct api_server *s = a->server;
    capacity_measure(&a->capacity, a->reader, s->cluster, s->state_max, s->live_max);
}

const char *capacity_refusal(struct api_loop *a, struct slice command)
{
    return capacity_admit_command(&a->capacity, a->reader, command);
}
