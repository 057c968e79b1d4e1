#include "api/console/health/health_request.h"

#include "api/console/health/health_cache.h"
#include "api/endpoints/common.h"
#include "base/clock.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"

/* r->user of these reads: the request may be looked at again, with another picture. */
struct held {
    struct health_snapshot *picture;
};

static void asked_let_go(void *arg)
{
    struct held *h = arg;
    health_snapshot_unref(h->picture);
    h->picture = NULL;
}

static void hold(struct api_req *r, struct health_snapshot *p)
{
    struct held *h = r->user;
    if (h == NULL) {
        h = r->user = api_alloc(r, sizeof *h);
        api_at_end(r, asked_let_go, h);
    }
    asked_let_go(h);
    h->picture = p;
}

static void asked_depend(struct api_req *r, struct api_resource *res)
{
    const struct slice none = {NULL, 0};
    handler_resource(r, res, REG_W_CHECKS, none);
    handler_depend(r, res, REG_W_INSTANCES, none);
}

/* What came of it: @p, or that this takes a thread, or memory. */
static const struct health_snapshot *asked_take(struct api_req *r,
                                                struct api_resource *res,
                                                struct health_snapshot *p)
{
    hold(r, p);
    if (p == NULL && api_is_long_read(r)) {
        res->status = 500;
        res->error = "Out of memory";
    }
    res->is_long = p == NULL;
    return p;
}

static struct health_cache_moment asked_moment(struct api_req *r)
{
    return (struct health_cache_moment){
        .store = r->server->store, .rd = r->reader, .ms = request_time_ms(r)};
}

const struct health_snapshot *health_request_find(struct api_req *r, struct api_resource *res)
{
    const struct health_cache_moment m = asked_moment(r);
    asked_depend(r, res);
    return asked_take(r, res, health_cache_get(r->server->pictures, &m, api_is_long_read(r)));
}

const struct health_snapshot *health_request_find_rough(struct api_req *r, struct api_resource *res)
{
    struct health_cache_moment m = asked_moment(r);
    m.rough = true;
    asked_depend(r, res);
    return asked_take(r, res, health_cache_get(r->server->pictures, &m, api_is_long_read(r)));
}

const struct health_snapshot *health_request_find_service(struct api_req *r,
                                                          struct api_resource *res,
                                                          struct slice name)
{
    const struct health_cache_moment m = asked_moment(r);
    if (!reg_read_is_historical(r->reader)) {
        return health_request_find(r, res);
    }
    asked_depend(r, res);
    return asked_take(
        r, res, api_is_long_read(r) ? health_cache_get_of(r->server->pictures, &m, name) : NULL);
}

const struct health_snapshot *health_request_snapshot(const struct api_req *r)
{
    return ((const struct held *)r->user)->picture;
}

int64_t request_time_ms(struct api_req *r)
{
    struct slice at;
    int64_t ms;
    const int64_t now_ms = clock_wall_ns() / 1000000;
    if (!reg_read_is_historical(r->reader) || !api_param(r, "at", &at)) {
        return now_ms;
    }
    if (api_moment(r, at, &ms)) {
        return ms < now_ms ? ms : now_ms;
    }
    return now_ms;
}

bool request_time_param(const struct api_req *r, const char *name, int64_t *ms)
{
    struct slice v;
    return !api_param(r, name, &v) || v.len == 0 || api_moment(r, v, ms);
}
