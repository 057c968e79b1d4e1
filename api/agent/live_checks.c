#include "api/agent/live_checks.h"

#include <stdlib.h>

#include "api/endpoints/common.h"

void live_checks_request(struct api_req *r,
                         void (*done)(struct api_req *r, struct reg_probe_req *live))
{
    struct reg_probe_req request = {.op = REG_PROBE_REQ_LIVE};
    if (r->server->prober == NULL) {
        done(r, &request);
    } else {
        api_probe(r, &request, done);
    }
}

static int live_checks_compare(const void *a, const void *b)
{
    const struct reg_live_check *x = a;
    const struct reg_live_check *y = b;
    return slice_cmp(x->check_id, y->check_id);
}

void live_checks_sort(struct reg_probe_req *live)
{
    if (live->n_live > 1) {
        qsort(live->live, live->n_live, sizeof *live->live, live_checks_compare);
    }
}

void live_checks_apply(const struct api_req *r,
                       const struct reg_probe_req *live,
                       struct reg_check *check)
{
    if (live->n_live == 0 || !slice_ieq(check->node, handler_node(r))) {
        return;
    }
    const struct reg_live_check key = {.check_id = check->check_id};
    const struct reg_live_check *found =
        bsearch(&key, live->live, live->n_live, sizeof key, live_checks_compare);
    if (found != NULL) {
        check->status = found->status;
        check->output = found->output;
    }
}
