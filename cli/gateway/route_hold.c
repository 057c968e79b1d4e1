/* A release and the progress of other gateways both come from GET /v1/routes/gateways. */
#include "cli/gateway/route_hold.h"

#include "base/clock.h"

static bool hold_is_proven_by(const struct route_hold *hold, const json_t *report)
{
    return strcmp(object_str(report, "Name"), hold->gateway) != 0 &&
           strcmp(object_str(report, "State"), "current") == 0 &&
           object_int(report, "Index") >= (long long)hold->index;
}

/* Another process that updates the same gateway may have applied the change already, and a report
 * without a hold shows no release. */
static bool hold_is_released_by(const struct route_hold *hold, const json_t *report)
{
    return strcmp(object_str(report, "Name"), hold->gateway) == 0 &&
           (object_int(report, "Released") >= (long long)hold->index ||
            object_int(report, "Index") >= (long long)hold->index);
}

void route_hold_start(struct route_hold *hold, uint64_t index)
{
    hold->index = index;
    hold->has_ended = false;
    hold->proven_ms = 0;
}

int route_hold_check(struct route_hold *hold, struct cli_call *call, struct errmsg *e)
{
    if (hold->has_ended) { /* the report may have lost the release since */
        hold->is_active = false;
        return 0;
    }
    const size_t mark = cli_mark(call);
    struct cli_request *q = cli_get(call, "/v1/routes/gateways");
    const int rc = cli_perform(q, e);
    bool proven = false;
    bool released = false;
    for (size_t i = 0; rc == 0 && i < json_array_size(q->json); i++) {
        proven = proven || hold_is_proven_by(hold, json_array_get(q->json, i));
        released = released || hold_is_released_by(hold, json_array_get(q->json, i));
    }
    cli_release(call, mark);
    const uint64_t now_ms = clock_mono_ms();
    hold->proven_ms = !proven ? 0 : hold->proven_ms == 0 ? now_ms : hold->proven_ms;
    hold->is_active =
        !released && !(proven && now_ms - hold->proven_ms >= hold->policy.after_s * 1000ULL);
    hold->has_ended = !hold->is_active;
    return rc;
}
