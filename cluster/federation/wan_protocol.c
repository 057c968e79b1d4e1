/* Numbers are little-endian, and each text follows its length as a u32 (base/buf.h). */
#include "cluster/federation/wan_protocol.h"

#include <arpa/inet.h>
#include <stdio.h>

/* Reads a text without control characters that fits into @size bytes with its terminator. */
static void wan_read_text(struct rd *in, char *out, size_t size)
{
    const struct slice text = rd_bytes(in);
    memset(out, 0, size);
    in->failed = in->failed || text.len >= size;
    for (size_t i = 0; !in->failed && i < text.len; i++) {
        in->failed = (unsigned char)text.p[i] < ' ' || text.p[i] == 0x7f;
        out[i] = text.p[i];
    }
}

static bool wan_server_is_valid(const struct reg_wan_server *server)
{
    struct in6_addr address;
    const char *datacenter = server->datacenter;
    return datacenter[0] != '\0' &&
           datacenter[strspn(datacenter, "abcdefghijklmnopqrstuvwxyz0123456789_-")] == '\0' &&
           server->name[0] != '\0' && server->port != 0 &&
           (inet_pton(AF_INET, server->host, &address) == 1 ||
            inet_pton(AF_INET6, server->host, &address) == 1);
}

void wan_server_encode(struct buf *out, const struct reg_wan_server *server)
{
    buf_put_bytes(out, slice_str(server->datacenter));
    buf_put_bytes(out, slice_str(server->name));
    buf_put_bytes(out, slice_str(server->node_id));
    buf_put_bytes(out, slice_str(server->version));
    buf_put_bytes(out, slice_str(server->host));
    buf_put_u16(out, server->port);
    buf_put_u16(out, server->serf_port);
}

bool wan_server_next(struct rd *in, struct reg_wan_server *out)
{
    if (rd_left(in) == 0) {
        return false;
    }
    wan_read_text(in, out->datacenter, sizeof out->datacenter);
    wan_read_text(in, out->name, sizeof out->name);
    wan_read_text(in, out->node_id, sizeof out->node_id);
    wan_read_text(in, out->version, sizeof out->version);
    wan_read_text(in, out->host, sizeof out->host);
    out->port = rd_u16(in);
    out->serf_port = rd_u16(in);
    in->failed = in->failed || !wan_server_is_valid(out);
    return rd_ok(in);
}

void wan_hello_encode(struct buf *out, const struct wan_hello *hello)
{
    buf_add(out, hello->cluster, sizeof hello->cluster);
    wan_server_encode(out, &hello->server);
}

bool wan_hello_next(struct rd *in, struct wan_hello *out)
{
    const struct slice cluster = rd_raw(in, sizeof out->cluster);
    if (!rd_ok(in) || !wan_server_next(in, &out->server)) {
        return false;
    }
    memcpy(out->cluster, cluster.p, sizeof out->cluster);
    return true;
}

int wan_hello_decode(struct slice payload, struct wan_hello *out)
{
    struct rd in = rd_of(payload);
    return wan_hello_next(&in, out) ? 0 : E_PROTO;
}

void wan_status_encode(struct buf *out, const struct wan_status *status)
{
    buf_put_u8(out, status->has_leader);
    buf_put_u8(out, status->has_lists);
    buf_put_bytes(out, status->cluster_names);
    buf_put_bytes(out, status->servers);
    const struct reg_acl_replication *replication = &status->acl_replication;
    buf_put_u8(out, replication->running);
    if (replication->running) {
        buf_put_u64(out, replication->index);
        buf_put_u64(out, (uint64_t)replication->last_success_ns);
        buf_put_u64(out, (uint64_t)replication->last_error_ns);
        buf_put_bytes(out, slice_str(replication->last_error));
    }
    buf_put_u8(out, status->is_leader);
    if (status->removals.len + status->identities.len > 0) {
        buf_put_bytes(out, status->removals);
    }
    if (status->identities.len > 0) {
        buf_put_bytes(out, status->identities);
    }
}

static bool wan_status_has_valid_lists(const struct wan_status *status)
{
    struct reg_wan_server server;
    struct rd names = rd_of(status->cluster_names);
    struct rd servers = rd_of(status->servers);
    unsigned n_names = 0;
    unsigned n_servers = 0;
    for (; rd_ok(&names) && rd_left(&names) > 0; n_names++) {
        (void)rd_bytes(&names); /* only the framing matters */
    }
    while (wan_server_next(&servers, &server)) {
        n_servers++;
    }
    return rd_ok(&names) && rd_ok(&servers) && n_names <= REG_SERVERS_MAX &&
           n_servers <= REG_WAN_MEMBERS_MAX;
}

int wan_status_decode(struct slice payload, struct wan_status *out)
{
    struct rd in = rd_of(payload);
    out->has_leader = rd_u8(&in) != 0;
    out->has_lists = rd_u8(&in) != 0;
    out->cluster_names = rd_bytes(&in);
    out->servers = rd_bytes(&in);
    struct reg_acl_replication *replication = &out->acl_replication;
    *replication = (struct reg_acl_replication){.running = rd_u8(&in) != 0};
    if (replication->running) {
        replication->index = rd_u64(&in);
        replication->last_success_ns = (int64_t)(rd_u64(&in) & INT64_MAX);
        replication->last_error_ns = (int64_t)(rd_u64(&in) & INT64_MAX);
        const struct slice error = rd_bytes(&in);
        (void)snprintf(replication->last_error, sizeof replication->last_error, "%.*s",
                       SLICE_ARGS(error));
    }
    out->is_leader = rd_left(&in) > 0 && rd_u8(&in) != 0;
    out->removals = rd_left(&in) > 0 ? rd_bytes(&in) : slice_of(NULL, 0);
    out->identities = rd_left(&in) > 0 ? rd_bytes(&in) : slice_of(NULL, 0);
    return rd_ok(&in) && wan_status_has_valid_lists(out) ? 0 : E_PROTO;
}

int wan_respond(struct cluster_conn *conn, const struct agent_response *response)
{
    struct buf payload = BUF_INIT;
    agent_response_encode(&payload, response);
    const int rc =
        buf_ok(&payload) ? cluster_conn_send(conn, AGENT_RESPONSE, buf_slice(&payload)) : E_NOMEM;
    buf_fini(&payload);
    return rc;
}
