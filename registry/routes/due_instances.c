/* The samples that are not due yet form a queue. A full queue omits new samples. */
#include "registry/routes/due_instances.h"

#include <stdatomic.h>
#include <sys/param.h>

#include "registry/routes/route.h"

enum { SAMPLES_MAX = 16 };

static struct {
    uint64_t index, due_ms;
} samples[SAMPLES_MAX];
static unsigned first, count;
static _Atomic uint64_t due_index;

static uint64_t due_instances_newest(struct reg_reader *reader, bool imports)
{
    uint64_t newest = 0;
    struct slice previous = {NULL, 0};
    struct reg_iter it;
    struct reg_route route;
    reg_routes(reader, &it, slice_of(NULL, 0));
    while (reg_routes_next(&it, &route)) {
        if ((imports || !reg_route_is_import(&route)) && !slice_eq(route.service, previous)) {
            const uint64_t index = reg_index(reader, REG_W_SERVICE, route.service);
            newest = MAX(newest, index);
            previous = route.service;
        }
    }
    reg_iter_end(&it);
    return newest;
}

void due_instances_sample(struct reg_reader *reader,
                          bool imports,
                          uint64_t now_ms,
                          uint64_t delay_ms)
{
    for (; count > 0 && samples[first].due_ms <= now_ms; count--) {
        due_index = samples[first].index;
        first = (first + 1) % SAMPLES_MAX;
    }
    if (count < SAMPLES_MAX) {
        const unsigned last = (first + count++) % SAMPLES_MAX;
        samples[last].index = due_instances_newest(reader, imports);
        samples[last].due_ms = now_ms + delay_ms;
    }
}

uint64_t due_instances_index(void)
{
    return due_index;
}
