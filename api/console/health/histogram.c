/* x/tape: how many instances failed, or had a warning, in each part of a time.
 *
 * An instance counts once in a part, as its worst state there. */
#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/health/spells.h"
#include "api/console/listing.h"
#include "api/endpoints/common.h"

enum { TAPE_PARTS = 320, TAPE_PARTS_MAX = 2000, TAPE_HOURS = 24 };

struct tape {
    struct spell_query q;
    uint64_t n;
};

/* ---- what is asked ---- */

/* False: something is wrong. */
static bool tape_of(struct api_req *r, struct tape *t)
{
    const struct slice parts = listing_param(r, "n");
    t->q.to_ms = request_time_ms(r);
    t->n = TAPE_PARTS;
    t->q.service = listing_param(r, "service");
    bool good = request_time_param(r, "to", &t->q.to_ms);
    t->q.from_ms = t->q.to_ms - TAPE_HOURS * INT64_C(3600000);
    good = good && request_time_param(r, "from", &t->q.from_ms);
    return good && (parts.len == 0 || handler_uint(parts, &t->n)) && t->n > 0 &&
           t->n <= TAPE_PARTS_MAX && t->q.from_ms < t->q.to_ms;
}

void console_histogram_find(struct api_req *r, struct api_resource *res)
{
    struct tape t;
    if (!tape_of(r, &t)) {
        res->status = 400;
        res->error =
            "Invalid value: ?from and ?to must be times such as 2026-01-31T14:03:00Z or -1h, ?from "
            "must be before ?to, and ?n must be a number up to 2000";
        return;
    }
    (void)health_request_find_rough(r, res); /* @res says what it needs */
    res->is_long = true;            /* the trail */
    res->keep_ms = 5000;            /* it moves with time */
}

/* ---- parts ---- */

struct parts {
    uint32_t *critical, *warning;
    uint8_t *worst; /* of the instance that is being counted: 0 nothing, 1 warning, 2 critical */
};

static uint64_t tape_part(const struct tape *t, int64_t ms)
{
    const uint64_t i = (uint64_t)(ms - t->q.from_ms) * t->n / (uint64_t)(t->q.to_ms - t->q.from_ms);
    return i < t->n ? i : t->n - 1;
}

/* Count one instance, which went through @s, @n spells. */
static void count_instance(const struct tape *t,
                           const struct parts *p,
                           const struct spell *s,
                           size_t n)
{
    uint64_t first = t->n;
    uint64_t last = 0;
    for (size_t i = 0; i < n; i++) {
        const uint64_t from = tape_part(t, s[i].from_ms);
        const uint64_t to = tape_part(t, s[i].to_ms);
        const uint8_t bad = s[i].state == REG_IS_WARNING ? 1 : 2;
        first = from < first ? from : first;
        last = to > last ? to : last;
        for (uint64_t k = from; k <= to; k++) {
            p->worst[k] = bad > p->worst[k] ? bad : p->worst[k];
        }
    }
    for (uint64_t k = first; k <= last && k < t->n; k++) {
        p->critical[k] += p->worst[k] == 2 ? 1 : 0;
        p->warning[k] += p->worst[k] == 1 ? 1 : 0;
        p->worst[k] = 0;
    }
}

static void count_all(const struct tape *t, const struct parts *p, const struct buf *spells)
{
    const struct spell *s = (const struct spell *)(const void *)spells->p;
    const size_t n = spells->len / sizeof *s;
    for (size_t i = 0, end; i < n; i = end) {
        for (end = i + 1; end < n && s[end].of == s[i].of;) {
            end++;
        }
        count_instance(t, p, &s[i], end - i);
    }
}

static void put_parts(struct json *j, const char *key, const uint32_t *counts, uint64_t n)
{
    json_key(j, key);
    json_arr(j);
    for (uint64_t i = 0; i < n; i++) {
        json_u64(j, counts[i]);
    }
    json_arr_end(j);
}

void console_histogram_render(struct api_req *r, struct buf *out)
{
    struct tape t;
    struct buf *spells = api_buf(r);
    if (!tape_of(r, &t) || !spells_of(r, &t.q, spells)) {
        out->failed = true;
        return;
    }
    const struct parts p = {.critical = api_alloc(r, t.n * sizeof *p.critical),
                            .warning = api_alloc(r, t.n * sizeof *p.warning),
                            .worst = api_alloc(r, t.n)};
    count_all(&t, &p, spells);
    struct json j = json_to(out);
    json_obj(&j);
    json_put_ms(&j, "From", t.q.from_ms);
    json_put_ms(&j, "To", t.q.to_ms);
    put_parts(&j, "Critical", p.critical, t.n);
    put_parts(&j, "Warning", p.warning, t.n);
    json_obj_end(&j);
}
