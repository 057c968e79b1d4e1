/* Numbers are little-endian, and each slice follows its length as a u32 (base/buf.h). */
#include "cluster/server/membership_protocol.h"

#include <string.h>

static int membership_decoded(const struct rd *in)
{
    return rd_ok(in) ? 0 : E_PROTO;
}

static bool membership_text_is_valid(struct slice text, size_t max)
{
    return text.len > 0 && text.len <= max && memchr(text.p, '\0', text.len) == NULL;
}

void member_claim_encode(struct buf *out, const struct member_claim *claim)
{
    struct buf node = BUF_INIT;
    reg_node_encode(&node, &claim->node);
    out->failed = out->failed || !buf_ok(&node);
    buf_put_u64(out, claim->incarnation);
    buf_put_u8(out, claim->may_write_node);
    buf_put_u64(out, claim->settings.reconnect_timeout_ms);
    buf_put_u16(out, claim->settings.port);
    buf_put_bytes(out, claim->settings.version);
    buf_put_bytes(out, buf_slice(&node));
    buf_put_u8(out, claim->settings.feature_version);
    buf_put_bytes(out, claim->settings.release);
    buf_fini(&node);
}

int member_claim_decode(struct slice in, struct member_claim *out)
{
    struct rd fields = rd_of(in);
    out->incarnation = rd_u64(&fields);
    out->may_write_node = rd_u8(&fields) != 0;
    out->settings.reconnect_timeout_ms = rd_u64(&fields);
    out->settings.port = rd_u16(&fields);
    out->settings.version = rd_bytes(&fields);
    if (reg_node_decode(rd_bytes(&fields), &out->node) != 0) {
        return E_PROTO;
    }
    out->settings.feature_version = rd_left(&fields) > 0 ? rd_u8(&fields) : 0;
    out->settings.release = rd_left(&fields) > 0 ? rd_bytes(&fields) : SLICE_LIT("");
    const bool valid = membership_text_is_valid(out->node.name, REG_MEMBER_NAME_MAX) &&
                       membership_text_is_valid(out->node.address, REG_MEMBER_ADDRESS_MAX) &&
                       uuid_valid(out->node.id) &&
                       out->settings.version.len <= REG_MEMBER_VERSION_MAX &&
                       out->settings.release.len <= REG_MEMBER_VERSION_MAX;
    return valid ? membership_decoded(&fields) : E_PROTO;
}

void connection_event_encode(struct buf *out, const struct connection_event *event)
{
    buf_put_u64(out, event->connection);
    buf_put_u64(out, event->age_ms);
    buf_put_u8(out, event->leave);
    buf_put_u8(out, event->ended);
    buf_put_u8(out, event->loss);
    buf_put_bytes(out, event->claim);
}

int connection_event_decode(struct rd *in, struct connection_event *out)
{
    out->connection = rd_u64(in);
    out->age_ms = rd_u64(in);
    out->leave = rd_u8(in);
    out->ended = rd_u8(in) != 0;
    out->loss = rd_u8(in);
    out->claim = rd_bytes(in);
    const bool valid = out->leave <= AGENT_LEAVE_NOW && out->loss <= MEMBER_SERVER_STOPPING;
    return valid ? membership_decoded(in) : E_PROTO;
}

static void membership_report_encode(struct buf *out, const struct membership_report *report)
{
    buf_put_u64(out, report->term);
    buf_put_u64(out, report->session);
    buf_put_u64(out, report->sequence);
    buf_put_u64(out, report->polled_ms);
    buf_put_u64(out, report->departures);
    buf_put_u8(out, report->complete);
    buf_put_u8(out, report->stopping);
    buf_put_bytes(out, report->events);
}

static void membership_report_decode(struct rd *in, struct membership_report *out)
{
    out->term = rd_u64(in);
    out->session = rd_u64(in);
    out->sequence = rd_u64(in);
    out->polled_ms = rd_u64(in);
    out->departures = rd_u64(in);
    out->complete = rd_u8(in) != 0;
    out->stopping = rd_u8(in) != 0;
    out->events = rd_bytes(in);
}

void membership_message_encode(struct buf *out, const struct membership_message *message)
{
    buf_put_u8(out, message->kind);
    switch ((enum membership_message_kind)message->kind) {
        case MEMBERSHIP_REPORT:
            membership_report_encode(out, &message->report);
            return;
        case MEMBERSHIP_POLL:
            buf_put_u64(out, message->poll.term);
            buf_put_u64(out, message->poll.leader_ms);
            return;
        case MEMBERSHIP_FORCE_LEAVE:
            buf_put_bytes(out, message->force_leave.node);
            buf_put_u8(out, message->force_leave.prune);
            return;
    }
}

int membership_message_decode(struct slice in, struct membership_message *out)
{
    struct rd fields = rd_of(in);
    out->kind = rd_u8(&fields);
    switch (out->kind) {
        case MEMBERSHIP_REPORT:
            membership_report_decode(&fields, &out->report);
            break;
        case MEMBERSHIP_POLL:
            out->poll.term = rd_u64(&fields);
            out->poll.leader_ms = rd_u64(&fields);
            break;
        case MEMBERSHIP_FORCE_LEAVE:
            out->force_leave.node = rd_bytes(&fields);
            out->force_leave.prune = rd_u8(&fields) != 0;
            break;
        default:
            return E_PROTO;
    }
    return membership_decoded(&fields);
}

void member_verdict_encode(struct buf *out, const struct member_verdict *verdict)
{
    buf_put_u64(out, verdict->connection);
    buf_put_u8(out, verdict->kind);
    buf_put_u8(out, verdict->reason);
    buf_put_bytes(out, verdict->text);
}

int member_verdict_decode(struct rd *in, struct member_verdict *out)
{
    out->connection = rd_u64(in);
    out->kind = rd_u8(in);
    out->reason = rd_u8(in);
    out->text = rd_bytes(in);
    const bool valid = out->kind >= VERDICT_REGISTERED && out->kind <= VERDICT_LEFT;
    return valid ? membership_decoded(in) : E_PROTO;
}

void member_departure_encode(struct buf *out, const struct member_departure *departure)
{
    buf_put_bytes(out, departure->member.name);
    buf_put_bytes(out, departure->member.id);
    buf_put_bytes(out, departure->member.address);
    buf_put_bytes(out, departure->member.settings.version);
    buf_put_u16(out, departure->member.settings.port);
    buf_put_u8(out, departure->listed);
    buf_put_u64(out, departure->age_ms);
}

int member_departure_decode(struct rd *in, struct member_departure *out)
{
    *out = (struct member_departure){.member.status = REG_SERVER_LEFT};
    out->member.name = rd_bytes(in);
    out->member.id = rd_bytes(in);
    out->member.address = rd_bytes(in);
    out->member.settings.version = rd_bytes(in);
    out->member.settings.port = rd_u16(in);
    out->listed = rd_u8(in) != 0;
    out->age_ms = rd_u64(in);
    return membership_decoded(in);
}

void membership_summary_encode(struct buf *out, const struct membership_summary *summary)
{
    buf_put_u32(out, summary->alive);
    buf_put_u32(out, summary->failed);
    buf_put_u64(out, summary->next_departure);
    buf_put_bytes(out, summary->verdicts);
    buf_put_bytes(out, summary->departures);
}

int membership_summary_decode(struct slice in, struct membership_summary *out)
{
    struct rd fields = rd_of(in);
    out->alive = rd_u32(&fields);
    out->failed = rd_u32(&fields);
    out->next_departure = rd_u64(&fields);
    out->verdicts = rd_bytes(&fields);
    out->departures = rd_bytes(&fields);
    return membership_decoded(&fields);
}
