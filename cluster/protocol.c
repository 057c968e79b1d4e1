/* Numbers are little-endian, and each slice follows its length as a u32 (base/buf.h). */
#include "cluster/protocol.h"

#include <string.h>

#include "base/version.h"

/* No error code is this large. The limit keeps a received number within an int. */
enum { ERROR_CODE_MAX = 1000 };

static int protocol_outcome(const struct rd *in)
{
    return rd_ok(in) ? 0 : E_PROTO;
}

static void protocol_read_array(struct rd *in, uint8_t *out, size_t size)
{
    const struct slice bytes = rd_raw(in, size);
    memset(out, 0, size);
    if (bytes.len > 0) {
        memcpy(out, bytes.p, bytes.len);
    }
}

static void protocol_put_code(struct buf *out, int code)
{
    buf_put_u16(out, (uint16_t)-code);
}

static int protocol_read_code(struct rd *in)
{
    const uint16_t code = rd_u16(in);
    if (code > ERROR_CODE_MAX) {
        in->failed = true;
    }
    return -(int)code;
}

void agent_hello_encode(struct buf *out, const struct agent_hello *hello)
{
    struct buf node = BUF_INIT;
    reg_node_encode(&node, &hello->node);
    out->failed = out->failed || !buf_ok(&node);
    buf_put_u8(out, hello->feature_version);
    buf_add(out, hello->cluster, sizeof hello->cluster);
    buf_put_u64(out, hello->incarnation);
    buf_put_u64(out, hello->highest_index);
    buf_put_u64(out, hello->reconnect_timeout_ms);
    buf_put_u16(out, hello->serf_port);
    buf_put_bytes(out, hello->datacenter);
    buf_put_bytes(out, hello->version);
    buf_put_bytes(out, buf_slice(&node));
    buf_put_bytes(out, hello->tokens.agent);
    buf_put_bytes(out, hello->tokens.fallback);
    buf_put_bytes(out, hello->tokens.dns);
    buf_put_u8(out, hello->flags);
    buf_put_bytes(out, hello->release);
    buf_fini(&node);
}

int agent_hello_decode(struct slice payload, struct agent_hello *out)
{
    struct rd in = rd_of(payload);
    out->feature_version = rd_u8(&in);
    protocol_read_array(&in, out->cluster, sizeof out->cluster);
    out->incarnation = rd_u64(&in);
    out->highest_index = rd_u64(&in);
    out->reconnect_timeout_ms = rd_u64(&in);
    out->serf_port = rd_u16(&in);
    out->datacenter = rd_bytes(&in);
    out->version = rd_bytes(&in);
    const struct slice node = rd_bytes(&in);
    out->tokens.agent = rd_bytes(&in);
    out->tokens.fallback = rd_bytes(&in);
    out->tokens.dns = rd_bytes(&in);
    out->flags = rd_left(&in) > 0 ? rd_u8(&in) : 0;
    out->release = rd_left(&in) > 0 ? rd_bytes(&in) : SLICE_LIT(ROLLCALL_FIRST_VERSION);
    return rd_ok(&in) && reg_node_decode(node, &out->node) == 0 ? 0 : E_PROTO;
}

void agent_tunnel_hello_encode(struct buf *out, const struct agent_tunnel_hello *hello)
{
    buf_add(out, hello->ticket, sizeof hello->ticket);
}

int agent_tunnel_hello_decode(struct slice payload, struct agent_tunnel_hello *out)
{
    struct rd in = rd_of(payload);
    protocol_read_array(&in, out->ticket, sizeof out->ticket);
    return protocol_outcome(&in);
}

void agent_status_encode(struct buf *out, const struct agent_status *status)
{
    buf_put_u8(out, status->has_leader);
    buf_put_u32(out, status->leader_age_ms);
    buf_put_u32(out, status->heartbeat_ms);
    buf_put_u32(out, status->agents);
    buf_put_u8(out, (uint8_t)status->n_servers);
    for (unsigned i = 0; i < status->n_servers; i++) {
        const struct agent_server *server = &status->servers[i];
        buf_put_bytes(out, server->name);
        buf_put_bytes(out, server->node_id);
        buf_put_bytes(out, server->address);
        buf_put_u8(out, server->status);
        buf_put_u8(out, server->leader);
    }
    if (status->feature_version >= FEATURE_AGENT_VERSION) {
        buf_put_u8(out, status->feature_version);
    }
}

int agent_status_decode(struct slice payload, struct agent_status *out)
{
    struct rd in = rd_of(payload);
    out->has_leader = rd_u8(&in) != 0;
    out->leader_age_ms = rd_u32(&in);
    out->heartbeat_ms = rd_u32(&in);
    out->agents = rd_u32(&in);
    out->n_servers = rd_u8(&in);
    if (out->n_servers > REG_SERVERS_MAX) {
        return E_PROTO;
    }
    for (unsigned i = 0; i < out->n_servers; i++) {
        struct agent_server *server = &out->servers[i];
        server->name = rd_bytes(&in);
        server->node_id = rd_bytes(&in);
        server->address = rd_bytes(&in);
        server->status = rd_u8(&in);
        server->leader = rd_u8(&in) != 0;
    }
    out->feature_version = rd_left(&in) > 0 ? rd_u8(&in) : 0;
    return protocol_outcome(&in);
}

void agent_welcome_encode(struct buf *out, const struct agent_welcome *welcome)
{
    struct buf status = BUF_INIT;
    agent_status_encode(&status, &welcome->status);
    out->failed = out->failed || !buf_ok(&status);
    buf_add(out, welcome->cluster, sizeof welcome->cluster);
    buf_add(out, welcome->ticket, sizeof welcome->ticket);
    buf_put_bytes(out, welcome->server);
    buf_put_bytes(out, buf_slice(&status));
    if (welcome->zone_subnets.len > 0) {
        buf_put_bytes(out, welcome->zone_subnets);
    }
    buf_fini(&status);
}

int agent_welcome_decode(struct slice payload, struct agent_welcome *out)
{
    struct rd in = rd_of(payload);
    protocol_read_array(&in, out->cluster, sizeof out->cluster);
    protocol_read_array(&in, out->ticket, sizeof out->ticket);
    out->server = rd_bytes(&in);
    const struct slice status = rd_bytes(&in);
    struct rd optional = in;
    out->zone_subnets = rd_bytes(&optional);
    return rd_ok(&in) ? agent_status_decode(status, &out->status) : E_PROTO;
}

void agent_refusal_encode(struct buf *out, const struct agent_refusal *refusal)
{
    buf_put_u8(out, refusal->reason);
    buf_put_bytes(out, refusal->text);
    buf_put_bytes(out, refusal->other_server);
}

int agent_refusal_decode(struct slice payload, struct agent_refusal *out)
{
    struct rd in = rd_of(payload);
    out->reason = rd_u8(&in);
    out->text = rd_bytes(&in);
    out->other_server = rd_bytes(&in);
    return protocol_outcome(&in);
}

void agent_call_encode(struct buf *out, const struct agent_call *call)
{
    buf_put_u64(out, call->id);
    buf_put_u8(out, call->kind);
    buf_put_bytes(out, call->body);
}

int agent_call_decode(struct slice payload, struct agent_call *out)
{
    struct rd in = rd_of(payload);
    out->id = rd_u64(&in);
    out->kind = rd_u8(&in);
    out->body = rd_bytes(&in);
    return protocol_outcome(&in);
}

void agent_response_encode(struct buf *out, const struct agent_response *response)
{
    buf_put_u64(out, response->id);
    protocol_put_code(out, response->status);
    buf_put_bytes(out, response->body);
}

int agent_response_decode(struct slice payload, struct agent_response *out)
{
    struct rd in = rd_of(payload);
    out->id = rd_u64(&in);
    out->status = protocol_read_code(&in);
    out->body = rd_bytes(&in);
    return protocol_outcome(&in);
}

void agent_command_encode(struct buf *out, const struct agent_command *command)
{
    buf_put_bytes(out, command->token);
    buf_put_bytes(out, command->address);
    buf_put_bytes(out, command->note);
    buf_put_bytes(out, command->command);
}

int agent_command_decode(struct rd *body, struct agent_command *out)
{
    out->token = rd_bytes(body);
    out->address = rd_bytes(body);
    out->note = rd_bytes(body);
    out->command = rd_bytes(body);
    return protocol_outcome(body);
}

void agent_result_encode(struct buf *out, const struct agent_result *result)
{
    protocol_put_code(out, result->status);
    protocol_put_code(out, result->rejection);
    buf_put_u8(out, result->ok);
    buf_put_u8(out, result->changed);
    buf_put_u64(out, result->index);
    buf_put_bytes(out, result->text);
}

int agent_result_decode(struct rd *body, struct agent_result *out)
{
    out->status = protocol_read_code(body);
    out->rejection = protocol_read_code(body);
    out->ok = rd_u8(body) != 0;
    out->changed = rd_u8(body) != 0;
    out->index = rd_u64(body);
    out->text = rd_bytes(body);
    return protocol_outcome(body);
}
