/* Each message is a list of its fields in their order on the wire (base/codec.h). */
#include "cluster/protocol.h"

#include "registry/codec.h"
#include "registry/command.h"
#include "registry/query/members.h"

/* No error code is this large. The limit keeps a received number within an int. */
enum { ERROR_CODE_MAX = 1000 };

static void error_code_pack(struct buf *out, const int *code)
{
    buf_put_u16(out, (uint16_t)-*code);
}

static void error_code_unpack(struct rd *in, int *code)
{
    *code = -(int)rd_u16(in);
    in->failed = in->failed || *code < -ERROR_CODE_MAX;
}

CODEC(agent_hello,
      E_PROTO,
      ALLOW_TRAILING,
      U8(feature_version),
      ARRAY(cluster),
      U64(incarnation),
      U64(highest_index),
      U64(reconnect_timeout_ms),
      U16(serf_port),
      BYTES(datacenter),
      BYTES(version),
      NESTED(reg_node, node),
      BYTES(tokens.agent),
      BYTES(tokens.fallback),
      BYTES(tokens.dns),
      DEFAULT(flags, 0),
      OPTIONAL(true, U8(flags)),
      DEFAULT(release, SLICE_LIT("")),
      OPTIONAL(true, BYTES(release)),
      DEFAULT(secret, SLICE_LIT("")),
      OPTIONAL(true, BYTES(secret)));

CODEC(agent_tunnel_hello, E_PROTO, ALLOW_TRAILING, ARRAY(ticket));

FIELDS(agent_server, BYTES(name), BYTES(node_id), BYTES(address), U8(status), BOOL(leader));

CODEC(agent_status,
      E_PROTO,
      ALLOW_TRAILING,
      BOOL(has_leader),
      U32(leader_age_ms),
      U32(heartbeat_ms),
      U32(agents),
      ENUM8(n_servers),
      EACH(agent_server, servers, n_servers),
      DEFAULT(feature_version, 0),
      OPTIONAL(true, U8(feature_version)),
      DEFAULT(failure_timeout_ms, 0),
      OPTIONAL(m->failure_timeout_ms != 0, U32(failure_timeout_ms)));
NESTABLE(agent_status);

static void agent_subnets_pack(struct buf *out, const struct slice *subnets)
{
    if (subnets->len > 0) {
        buf_put_bytes(out, *subnets);
    }
}

/* Missing or truncated subnets are empty, and no error. */
static void agent_subnets_unpack(const struct rd *in, struct slice *subnets)
{
    struct rd optional = *in;
    *subnets = rd_bytes(&optional);
}

CODEC(agent_welcome,
      E_PROTO,
      ALLOW_TRAILING,
      ARRAY(cluster),
      ARRAY(ticket),
      BYTES(server),
      NESTED(agent_status, status),
      FIELD(agent_subnets, zone_subnets));

CODEC(agent_refusal, E_PROTO, ALLOW_TRAILING, U8(reason), BYTES(text), BYTES(other_server));

CODEC(agent_call, E_PROTO, ALLOW_TRAILING, U64(id), U8(kind), BYTES(body));

CODEC(agent_response, E_PROTO, ALLOW_TRAILING, U64(id), FIELD(error_code, status), BYTES(body));

ITEM_CODEC(agent_command, E_PROTO, BYTES(token), BYTES(address), BYTES(note), BYTES(command));

ITEM_CODEC(agent_result,
           E_PROTO,
           FIELD(error_code, status),
           FIELD(error_code, rejection),
           BOOL(ok),
           BOOL(changed),
           U64(index),
           BYTES(text));

void agent_reservation_encode(struct buf *out, struct slice node)
{
    const struct reg_deregister command = {
        .node = node, .check_id = SLICE_LIT(REG_SERF_HEALTH), .only_drain = true};
    reg_command_deregister(out, &command);
}

bool agent_is_reservation(const struct reg_deregister *command)
{
    return command->only_drain && command->service_id.len == 0 &&
           slice_is(command->check_id, REG_SERF_HEALTH);
}
