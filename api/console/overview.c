/* x/overview: who needs somebody, since when and why, and how all the others are.
 *
 * It stays short however much there is: some rows in full, the worst first, a few numbers for each
 * of many others, and counts for the rest. */
#include <math.h>
#include <stdlib.h>

#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/health/service_row.h"
#include "api/console/health/unhealthy.h"
#include "api/console/suggestions.h"
#include "base/clock.h"
#include "base/log/metrics.h"
#include "registry/history/history.h"

enum { ROLL_MAX = 1200 };

void console_overview_find(struct api_req *r, struct api_resource *res)
{
    const struct health_snapshot *p = health_request_find_rough(r, res);
    res->is_long = res->is_long || (p != NULL && view_all_is_long(p, r->acl));
    /* An instance may fail for too long by now, and the figures move, without any change. */
    res->keep_ms = 1000;
}

/* Of each: name, state, how many answer, how many there are. */
static void put_roll(struct json *j, const struct view *all, uint32_t n)
{
    json_key(j, "Roll");
    json_arr(j);
    for (uint32_t i = 0; i < n && i < ROLL_MAX; i++) {
        json_arr(j);
        json_str(j, all[i].s->name);
        json_u64(j, all[i].state);
        json_u64(j, all[i].healthy);
        json_u64(j, all[i].total);
        json_arr_end(j);
    }
    json_arr_end(j);
}

/* "Last": the trouble that ended last; null in the past, where it would take long to find. */
static void put_last(struct api_req *r, struct json *j, const struct view *all, uint32_t n)
{
    const struct view *last = NULL;
    for (uint32_t i = 0; !reg_read_is_historical(r->reader) && i < n; i++) {
        const struct view *v = &all[i];
        if (v->recovered != NULL &&
            (last == NULL || v->recovered->index > last->recovered->index)) {
            last = v;
        }
    }
    json_key(j, "Last");
    if (last == NULL) {
        json_nil(j);
    } else {
        json_obj(j);
        json_put_str(j, "Service", last->s->name);
        json_put_ms(j, "Ended", last->recovered->since_ms);
        json_obj_end(j);
    }
}

/* ---- figures of this server ---- */

struct figures {
    double write_ms, told_ms, checks; /* NAN: not known */
};

static void take_figure(void *to, const struct metric_point *p)
{
    struct figures *f = to;
    if (strcmp(p->spec->name, "consul.raft.commitTime") == 0 && p->count > 0) {
        f->write_ms = p->quantiles[2];
    } else if (strcmp(p->spec->name, "rollcall.gateways.told") == 0 && p->count > 0) {
        f->told_ms = p->quantiles[2];
    } else if (strcmp(p->spec->name, "rollcall.check.probe") == 0) {
        f->checks = (double)p->count;
    }
}

static void put_figure(struct json *j, const char *key, double v)
{
    json_key(j, key);
    if (isfinite(v)) {
        json_f64(j, round(v * 100) / 100);
    } else {
        json_nil(j);
    }
}

static void put_figures(struct api_req *r, struct json *j)
{
    struct figures f = {NAN, NAN, NAN};
    struct metrics_interval interval = {.seconds = 1};
    if (!reg_read_is_historical(r->reader)) {
        metrics_read(clock_mono_ms(), clock_wall_ns(), &interval, take_figure, &f);
    }
    json_key(j, "Figures");
    json_obj(j);
    put_figure(j, "WriteP99Ms", f.write_ms);
    put_figure(j, "ChangeToGatewayP99Ms", f.told_ms);
    put_figure(j, "ChecksPerSecond", f.checks / interval.seconds);
    json_obj_end(j);
}

void console_overview_render(struct api_req *r, struct buf *out)
{
    const struct health_snapshot *p = health_request_snapshot(r);
    uint32_t n;
    struct view *all = view_all(p, r->acl, &n);
    uint64_t instances = 0;
    for (uint32_t i = 0; i < n; i++) {
        instances += all[i].total;
    }
    struct json j = json_to(out);
    json_obj(&j);
    json_put_ms(&j, "Time", request_time_ms(r));
    json_put_u64(&j, "Services", n);
    json_put_u64(&j, "Instances", instances);
    const uint32_t needs = unhealthy_write(r, &j, p, all, n);
    json_put_u64(&j, "NeedsTotal", needs);
    put_roll(&j, all, n);
    put_last(r, &j, all, n);
    json_key(&j, "Tidy");
    json_arr(&j);
    if (needs == 0 && !reg_read_is_historical(r->reader)) {
        suggestions_write(r, &j, all, n);
    }
    json_arr_end(&j);
    put_figures(r, &j);
    json_obj_end(&j);
    free(all);
}
