/* x/change: when the health of anything changed before, or after, a moment: for who goes through
 * time step by step. A reader that has gone back sees nothing of what came later, so this has one
 * of its own. */
#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/listing.h"
#include "base/text/moment.h"
#include "registry/catalog/condition.h"
#include "registry/catalog/service_names.h"
#include "registry/history/changelog.h"

enum {
    CHANGE_BESIDE_MS = 1000, /* who stands at a change stands that much behind it at most */
    CHANGES_MAX = 200000     /* of all kinds, that are looked at */
};

/* -1 or 1; 0: neither. */
static int direction_of(const struct api_req *r)
{
    const struct slice dir = listing_param(r, "dir");
    return slice_is(dir, "-1") ? -1 : slice_is(dir, "1") ? 1 : 0;
}

static bool start_of(struct api_req *r, int64_t *ms)
{
    *ms = request_time_ms(r);
    return request_time_param(r, "from", ms);
}

void console_change_find(struct api_req *r, struct api_resource *res)
{
    int64_t ms;
    res->index = reg_read_index(r->reader);
    res->private_body = true;
    res->is_long = true;
    if (direction_of(r) == 0 || !start_of(r, &ms)) {
        res->status = 400;
        res->error =
            "Invalid value for ?dir or ?from: ?dir must be -1 or 1, and ?from must "
            "be " MOMENT_FORMS;
    }
}

static bool is_of_health(const struct reg_change *c, struct slice service)
{
    if (c->kind != REG_KIND_CHECK) {
        return false;
    }
    const struct reg_check *k = c->exists ? &c->after.check : &c->before.check;
    const enum reg_state from = c->existed ? reg_state_of_check(&c->before.check) : REG_IS_PASSING;
    const enum reg_state to = c->exists ? reg_state_of_check(&c->after.check) : REG_IS_PASSING;
    return from != to && (service.len == 0 || slice_ieq(service, k->service_name));
}

/* 0: there is none, as far as is remembered. */
static int64_t next_change(struct reg_reader *rd, int dir, int64_t from_ms, struct slice service)
{
    const uint64_t at = reg_index_at(rd, from_ms + dir * CHANGE_BESIDE_MS);
    struct reg_change c;
    int64_t ms = 0;
    if (at == 0 && dir < 0) {
        return 0;
    }
    struct reg_changelog *s =
        dir < 0 ? reg_changelog_backward(rd, at) : reg_changelog_forward(rd, at);
    for (unsigned i = 0; ms == 0 && i < CHANGES_MAX && reg_changelog_next(s, &c); i++) {
        ms = is_of_health(&c, service) ? c.ms : 0;
    }
    reg_changelog_end(s);
    return ms;
}

void console_change_render(struct api_req *r, struct buf *out)
{
    struct reg_reader *rd;
    int64_t from_ms;
    if (!start_of(r, &from_ms) || reg_reader_open(r->server->store, NULL, NULL, &rd) != 0) {
        out->failed = true;
        return;
    }
    reg_read_begin(rd);
    (void)reg_read_as(rd, r->acl);
    const int64_t ms = next_change(rd, direction_of(r), from_ms, listing_param(r, "service"));
    reg_read_end(rd);
    reg_reader_close(rd);
    struct json j = json_to(out);
    json_obj(&j);
    json_put_ms(&j, "Time", ms);
    json_obj_end(&j);
}
