/* A cause failed before what it caused, so causes form trees: each is written with all that hangs
 * on it, one after another, the worst root first. */
#include "api/console/health/unhealthy.h"

#include "api/console/health/health_request.h"
#include "api/console/health/service_row.h"

enum { NEEDS_MARKS = 64 };

struct need {
    const struct view *v;
    const struct health_service *cause;
    bool written;
};

struct needs {
    struct api_req *r;
    const struct health_snapshot *p;
    struct need at[UNHEALTHY_MAX];
    uint32_t n;
};

/* Is the cause of @x among them? */
static bool has_cause(const struct needs *s, const struct need *x)
{
    for (uint32_t i = 0; x->cause != NULL && i < s->n; i++) {
        if (s->at[i].v->s == x->cause) {
            return true;
        }
    }
    return false;
}

static void write_need(struct needs *s, struct need *x, struct json *j)
{
    x->written = true;
    json_obj(j);
    service_members(s->r, j, s->p, x->v, NEEDS_MARKS);
    json_obj_end(j);
}

/* Write the @first, and behind it what it caused, and what that caused in turn. */
static void write_tree(struct needs *s, struct need *first, struct json *j)
{
    struct need *open[UNHEALTHY_MAX]; /* written; what hangs on them may not be */
    uint32_t n = 1;
    open[0] = first;
    write_need(s, first, j);
    while (n > 0) {
        const struct need *on = open[n - 1];
        uint32_t i = 0;
        while (i < s->n && (s->at[i].written || s->at[i].cause != on->v->s)) {
            i++;
        }
        if (i == s->n) {
            n--;
        } else {
            write_need(s, &s->at[i], j);
            open[n++] = &s->at[i]; /* each once, so there is room */
        }
    }
}

uint32_t unhealthy_write(struct api_req *r,
                         struct json *j,
                         const struct health_snapshot *p,
                         const struct view *all,
                         uint32_t n)
{
    const int64_t now_ms = request_time_ms(r);
    struct needs s = {.r = r, .p = p};
    uint32_t count = 0;
    for (uint32_t i = 0; i < n; i++) {
        const bool needed = service_is_unhealthy(r, p, &all[i], now_ms);
        count += needed ? 1 : 0;
        if (needed && s.n < UNHEALTHY_MAX) {
            s.at[s.n++] = (struct need){.v = &all[i], .cause = service_cause(r, p, &all[i])};
        }
    }
    json_key(j, "Needs");
    json_arr(j);
    for (uint32_t i = 0; i < s.n; i++) {
        if (!has_cause(&s, &s.at[i])) {
            write_tree(&s, &s.at[i], j);
        }
    }
    json_arr_end(j);
    return count;
}
