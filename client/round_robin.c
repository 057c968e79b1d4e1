#include "client/round_robin.h"

#include "base/divisor.h"

__extension__ typedef unsigned __int128 u128;

void round_robin_resize(struct round_robin *r, uint64_t total)
{
    r->total = total;
    if (total == 0) {
        return;
    }
    r->step = (uint64_t)((u128)total * 618 / 1000);
    while (greatest_common_divisor(r->step, total) > 1) {
        r->step++;
    }
    r->point = (uint64_t)((u128)(r->turns % total) * r->step % total);
}
