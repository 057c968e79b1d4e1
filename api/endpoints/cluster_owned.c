/* The lookup and the read barrier of heartbeats. */
#include "api/endpoints/common.h"
#include "api/endpoints/ownership.h"

enum { LOOKS_MAX = 8 }; /* in one request; each further one means that it moved again */

bool owned_check(struct api_req *r, struct slice id, struct reg_check *c)
{
    const struct resolver_caller caller = ownership_caller(r);
    const enum target_match match = resolver_find_check(r->reader, &caller, id, c);
    r->is_other_host = match == TARGET_OTHER_HOST;
    return match != TARGET_MISSING;
}

static bool look(struct api_req *r, unsigned max, api_call_fn then)
{
    if (!r->server->cluster_owned || r->repeats >= max) {
        return false;
    }
    r->repeats++;
    api_await_fresh(r, false, then);
    return true;
}

bool owned_try_fresh(struct api_req *r, api_call_fn then)
{
    bool unsure = r->server->cluster_owned && r->repeats == 0 && !api_is_fresh(r);
    if (unsure) {
        r->repeats++;
        api_try_fresh(r, then);
    }
    return unsure;
}

bool owned_not_found(struct api_req *r, api_call_fn then)
{
    return look(r, 1, then);
}

bool owned_moved(struct api_req *r, api_call_fn then)
{
    return look(r, LOOKS_MAX, then);
}
