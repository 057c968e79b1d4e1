/* An index that is not remembered any more is gone: 410, as for a page that was there. */
#include "api/http/read/read_past.h"

#include "base/clock.h"
#include "base/date.h"
#include "base/text/moment.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"

bool read_past_asked(const struct request *r)
{
    struct slice at;
    return (r->pub.endpoint->flags & API_META) != 0 && api_param(&r->pub, "at", &at);
}

#define INDEX_MAX (UINT64_MAX - 6) /* a larger number is parsed as a time */

/* The index that ?at= means; false: it is none of what it may be. 0: that is not remembered. */
static bool parse_at(struct reg_reader *rd, struct slice s, uint64_t *index)
{
    int64_t ns;
    if (slice_to_u64(s, INDEX_MAX, index)) {
        return true;
    }
    if (!moment_parse(s, clock_wall_ns(), MOMENT_UTC, &ns)) {
        return false;
    }
    *index = reg_index_at(rd, ns / 1000000);
    return true;
}

bool api_time_ms(const struct api_req *r, struct slice s, int64_t *ms)
{
    uint64_t index;
    int64_t ns;
    if (slice_to_u64(s, INDEX_MAX, &index)) {
        const int64_t then = reg_time_of(r->reader, index);
        *ms = then != 0 ? then : *ms;
        return then != 0;
    }
    if (!moment_parse(s, clock_wall_ns(), MOMENT_UTC, &ns)) {
        return false;
    }
    *ms = ns / 1000000;
    return true;
}

void api_set_history_start(struct api_req *r)
{
    struct reg_history h;
    struct buf *text = api_buf(r);
    reg_history(r->reader, &h);
    if (h.from_index > 1) {
        date_format(text, h.from_ms * 1000000);
        api_set_header(r, "X-Rollcall-Since", buf_slice(text));
    }
}

const char *api_history_error(struct api_req *r, uint64_t index)
{
    struct reg_history h;
    struct buf *text = api_buf(r);
    const uint64_t last = reg_read_index(r->reader);
    reg_history(r->reader, &h);
    if (h.from_index == 0) {
        return "This server keeps no history: see the setting history.max_size";
    }
    if (index > last) {
        buf_printf(text, "Index %llu does not exist yet: the latest index is %llu",
                   (unsigned long long)index, (unsigned long long)last);
    } else {
        buf_printf(text, "History is not retained for that time: it starts at index %llu, at ",
                   (unsigned long long)h.from_index);
        date_format(text, h.from_ms * 1000000);
    }
    buf_add_char(text, '\0');
    return buf_ok(text) ? text->p : "History is not retained for that time";
}

bool api_read_at(struct api_req *r, struct api_resource *res, uint64_t *index, int64_t *ms)
{
    struct slice at;
    if (!api_param(r, "at", &at) || !parse_at(r->reader, at, index)) {
        res->status = 400;
        res->error = "Invalid value for ?at: must be " MOMENT_FORMS ", or an index";
        return false;
    }
    *ms = reg_time_of(r->reader, *index);
    if (reg_read_at(r->reader, *index) != 0) {
        res->status = 410;
        res->error = api_history_error(r, *index);
        return false;
    }
    return true;
}

bool read_past_go(struct request *r, struct api_resource *res)
{
    uint64_t index;
    if (!read_past_asked(r)) {
        return true;
    }
    if ((r->pub.endpoint->flags & API_PRESENT) != 0) {
        res->status = 400;
        res->error = "?at is not supported: this endpoint has no history";
        return false;
    }
    int64_t ms;
    if (!api_read_at(&r->pub, res, &index, &ms)) {
        return false;
    }
    buf_printf(&r->extra, "X-Rollcall-At: %llu\r\nX-Rollcall-At-Time: ", (unsigned long long)index);
    date_format(&r->extra, ms * 1000000);
    buf_add_str(&r->extra, "\r\n");
    return true;
}
