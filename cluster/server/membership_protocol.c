/* Each message is a list of its fields in their order on the wire (base/codec.h). */
#include "cluster/server/membership_protocol.h"

#include <string.h>

#include "registry/codec.h"

static bool membership_text_is_valid(struct slice text, size_t max)
{
    return text.len > 0 && text.len <= max && memchr(text.p, '\0', text.len) == NULL;
}

static bool member_claim_is_valid(const struct member_claim *claim)
{
    return membership_text_is_valid(claim->node.name, REG_MEMBER_NAME_MAX) &&
           membership_text_is_valid(claim->node.address, REG_MEMBER_ADDRESS_MAX) &&
           uuid_valid(claim->node.id) && claim->settings.version.len <= REG_MEMBER_VERSION_MAX &&
           claim->settings.release.len <= REG_MEMBER_VERSION_MAX &&
           claim->settings.secret_hash.len <= REG_MEMBER_HASH_MAX;
}

CODEC(member_claim,
      E_PROTO,
      ALLOW_TRAILING,
      U64(incarnation),
      BOOL(may_write_node),
      U64(settings.reconnect_timeout_ms),
      U16(settings.port),
      BYTES(settings.version),
      NESTED(reg_node, node),
      U8(settings.feature_version),
      BYTES(settings.release),
      DEFAULT(settings.secret_hash, SLICE_LIT("")),
      OPTIONAL(true, BYTES(settings.secret_hash)),
      CHECK(member_claim_is_valid(m)));

ITEM_CODEC(connection_event,
           E_PROTO,
           U64(connection),
           U64(age_ms),
           U8(leave),
           BOOL(ended),
           U8(loss),
           BYTES(claim),
           CHECK(m->leave <= AGENT_LEAVE_NOW && m->loss <= MEMBER_SERVER_STOPPING));

FIELDS(membership_report,
       U64(term),
       U64(session),
       U64(sequence),
       U64(polled_ms),
       U64(departures),
       BOOL(complete),
       BOOL(stopping),
       BYTES(events));

CODEC(membership_message,
      E_PROTO,
      ALLOW_TRAILING,
      U8(kind),
      CHECK(m->kind >= MEMBERSHIP_REPORT && m->kind <= MEMBERSHIP_FORCE_LEAVE),
      WHEN(m->kind == MEMBERSHIP_REPORT, FIELD(membership_report, report)),
      WHEN(m->kind == MEMBERSHIP_POLL, U64(poll.term), U64(poll.leader_ms)),
      WHEN(m->kind == MEMBERSHIP_FORCE_LEAVE, BYTES(force_leave.node), BOOL(force_leave.prune)));

ITEM_CODEC(member_verdict,
           E_PROTO,
           U64(connection),
           U8(kind),
           U8(reason),
           BYTES(text),
           CHECK(m->kind >= VERDICT_REGISTERED && m->kind <= VERDICT_LEFT));

ITEM_CODEC(member_departure,
           E_PROTO,
           CLEAR(),
           DEFAULT(member.status, REG_SERVER_LEFT),
           BYTES(member.name),
           BYTES(member.id),
           BYTES(member.address),
           BYTES(member.settings.version),
           U16(member.settings.port),
           BOOL(listed),
           U64(age_ms));

CODEC(membership_summary,
      E_PROTO,
      ALLOW_TRAILING,
      U32(alive),
      U32(failed),
      U64(next_departure),
      BYTES(verdicts),
      BYTES(departures));
