/* x/change: the time of the previous or next health change, for stepping through history. */
#include "api/console/health/health_request.h"
#include "api/history/handlers.h"
#include "base/text/json_emit.h"
#include "base/text/moment.h"
#include "registry/catalog/condition.h"
#include "registry/catalog/service_names.h"
#include "registry/history/changelog.h"

enum {
    CURRENT_CHANGE_MS = 1000, /* a change this close to ?from is the current one, and is skipped */
    CHANGES_MAX = 200000      /* that one request examines */
};

/* Return ?dir, or 0 if it is neither -1 nor 1. */
static int parse_direction(const struct api_req *r)
{
    const struct slice dir = api_value(r, "dir");
    return slice_is(dir, "-1") ? -1 : slice_is(dir, "1") ? 1 : 0;
}

void console_change_find(struct api_req *r, struct api_resource *res)
{
    int64_t ms;
    res->index = reg_read_index(r->reader);
    res->private_body = res->is_long = true;
    if (parse_direction(r) == 0 || !request_time_param(r, "from", &ms)) {
        res->status = 400;
        res->error =
            "Invalid value for ?dir or ?from: ?dir must be -1 or 1, and ?from must "
            "be " MOMENT_FORMS;
    }
}

static bool changes_state(const struct reg_change *c)
{
    const enum reg_state from = c->existed ? reg_state_of_check(&c->before.check) : REG_IS_PASSING;
    const enum reg_state to = c->exists ? reg_state_of_check(&c->after.check) : REG_IS_PASSING;
    return from != to;
}

/* Return the time of the nearest change in the direction @dir, or 0 if history has none. */
static int64_t next_change(struct reg_reader *rd, int dir, int64_t from_ms, struct slice service)
{
    const uint64_t at = reg_index_at(rd, from_ms + dir * CURRENT_CHANGE_MS);
    struct reg_change c;
    int64_t ms = 0;
    if (at == 0 && dir < 0) {
        return 0;
    }
    struct reg_changelog *log =
        dir < 0 ? reg_changelog_backward(rd, at) : reg_changelog_forward(rd, at);
    reg_changelog_filter_kinds(log, 1U << REG_KIND_CHECK);
    reg_changelog_filter_transitions(log);
    if (service.len > 0) {
        reg_changelog_filter_service(log, service, false);
    }
    for (unsigned i = 0; ms == 0 && i < CHANGES_MAX && reg_changelog_next(log, &c); i++) {
        ms = changes_state(&c) ? c.ms : 0;
    }
    reg_changelog_end(log);
    return ms;
}

void console_change_render(struct api_req *r, struct buf *out)
{
    /* The request's reader can be historical, and then does not see later changes. */
    struct reg_reader *rd;
    int64_t from_ms = request_time_ms(r);
    if (!request_time_param(r, "from", &from_ms) ||
        reg_reader_open(r->server->store, NULL, NULL, &rd) != 0) {
        out->failed = true;
        return;
    }
    reg_read_begin(rd);
    (void)reg_read_as(rd, r->acl);
    const int64_t ms = next_change(rd, parse_direction(r), from_ms, api_value(r, "service"));
    reg_read_end(rd);
    reg_reader_close(rd);
    struct json j = json_to(out);
    json_emit(&j, "{Time:?}", J_TIME_MS(ms));
}
