/* The messages about client agents between servers. No sequence of reports may end the leader.
 *
 * An input is a sequence of u8 action, u32 length and payload. The action selects the sender, the
 * time that passes, and the outcome of the tracker's writes. */
#include <assert.h>

#include "cluster/server/liveness.h"
#include "cluster/server/membership_departures.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint8_t permit_claim(void *arg, const struct member_claim *claim, struct errmsg *why)
{
    (void)arg;
    (void)claim;
    (void)why;
    return 0;
}

static void read_summary(struct slice payload, struct departures *departures, uint64_t now_ms)
{
    struct membership_summary summary;
    struct member_verdict verdict;
    struct member_departure departure;
    if (membership_summary_decode(payload, &summary) != 0) {
        return;
    }
    struct rd in = rd_of(summary.verdicts);
    while (member_verdict_decode(&in, &verdict) == 0) {
        assert(verdict.text.len <= payload.len);
    }
    in = rd_of(summary.departures);
    while (member_departure_decode(&in, &departure) == 0) {
        departures_add(departures, &departure, now_ms);
    }
}

static void read_message(struct slice payload,
                         struct tracker *tracker,
                         uint64_t server,
                         uint64_t now_ms)
{
    struct membership_message message;
    struct buf verdicts = BUF_INIT;
    if (membership_message_decode(payload, &message) != 0) {
        return;
    }
    if (message.kind == MEMBERSHIP_REPORT) {
        (void)tracker_on_report(tracker, server, &message.report, now_ms, &verdicts);
    } else if (message.kind == MEMBERSHIP_FORCE_LEAVE) {
        tracker_force_leave(tracker, message.force_leave.node, message.force_leave.prune);
    }
    buf_fini(&verdicts);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct tracker_server servers[] = {{1, TRACKER_SERVER_ALIVE},
                                                    {2, TRACKER_SERVER_ALIVE}};
    struct tracker *tracker = tracker_new(&(struct tracker_options){
        .term = 1, .reconnect_timeout_ms = 10000, .check_claim = permit_claim});
    struct departures departures;
    struct tracker_write write;
    bool writing = false;
    uint64_t now_ms = 1;
    assert(tracker != NULL);
    departures_init(&departures);
    tracker_set_servers(tracker, servers, 2);
    for (struct rd in = rd_of(slice_of((const char *)data, size)); rd_ok(&in);) {
        const uint8_t action = rd_u8(&in);
        const struct slice payload = rd_bytes(&in);
        now_ms += (uint64_t)(action >> 3) * 250;
        read_summary(payload, &departures, now_ms);
        read_message(payload, tracker, 1 + (action & 1u), now_ms);
        (void)tracker_step(tracker, now_ms);
        if (writing) {
            tracker_written(tracker, write.agent, (enum tracker_outcome)(action >> 1 & 3), "");
        }
        writing = tracker_next_write(tracker, &write);
    }
    departures_fini(&departures);
    tracker_free(tracker);
    return 0;
}
