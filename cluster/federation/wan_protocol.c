/* Numbers are little-endian, and each text follows its length as a u32 (base/buf.h). */
#include "cluster/federation/wan_protocol.h"

#include <stdio.h>

#include "base/codec.h"
#include "base/net/ip.h"

static bool wan_text_is_printable(const char *text)
{
    while ((unsigned char)*text >= ' ' && *text != 0x7f) {
        text++;
    }
    return *text == '\0';
}

static bool wan_server_is_valid(const struct reg_wan_server *server)
{
    const char *datacenter = server->datacenter;
    return datacenter[0] != '\0' &&
           datacenter[strspn(datacenter, "abcdefghijklmnopqrstuvwxyz0123456789_-")] == '\0' &&
           wan_text_is_printable(server->name) && wan_text_is_printable(server->node_id) &&
           wan_text_is_printable(server->version) && server->name[0] != '\0' && server->port != 0 &&
           ip_version(slice_str(server->host)) != 0;
}

FIELDS(reg_wan_server,
       CLEAR(),
       TEXT(datacenter),
       TEXT(name),
       TEXT(node_id),
       TEXT(version),
       TEXT(host),
       U16(port),
       U16(serf_port),
       CHECK(wan_server_is_valid(m)));
ENCODER(wan_server_encode, reg_wan_server);

bool wan_server_next(struct rd *in, struct reg_wan_server *out)
{
    if (rd_left(in) == 0) {
        return false;
    }
    reg_wan_server_unpack(in, out);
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
    if (!wan_hello_next(&in, out)) {
        return E_PROTO;
    }
    return rd_left(&in) > 0 && rd_u8(&in) < FEATURE_FLOOR ? E_OUTDATED : 0;
}

static void wan_replication_pack(struct buf *out, const struct reg_acl_replication *replication)
{
    buf_put_u8(out, replication->running);
    if (replication->running) {
        buf_put_u64(out, replication->index);
        buf_put_u64(out, (uint64_t)replication->last_success_ns);
        buf_put_u64(out, (uint64_t)replication->last_error_ns);
        buf_put_bytes(out, slice_str(replication->last_error));
    }
}

static void wan_replication_unpack(struct rd *in, struct reg_acl_replication *replication)
{
    replication->running = rd_u8(in) != 0;
    if (replication->running) {
        replication->index = rd_u64(in);
        replication->last_success_ns = (int64_t)(rd_u64(in) & INT64_MAX);
        replication->last_error_ns = (int64_t)(rd_u64(in) & INT64_MAX);
        const struct slice error = rd_bytes(in);
        (void)snprintf(replication->last_error, sizeof replication->last_error, "%.*s",
                       SLICE_ARGS(error));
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

CODEC(wan_status,
      E_PROTO,
      ALLOW_TRAILING,
      CLEAR(),
      BOOL(has_leader),
      BOOL(has_lists),
      BYTES(cluster_names),
      BYTES(servers),
      FIELD(wan_replication, acl_replication),
      BOOL(is_leader),
      OPTIONAL(m->removals.len + m->identities.len > 0 || m->stale_index != 0, BYTES(removals)),
      OPTIONAL(m->identities.len > 0 || m->stale_index != 0, BYTES(identities)),
      OPTIONAL(m->stale_index != 0, U64(stale_index)),
      CHECK(wan_status_has_valid_lists(m)));

int wan_respond(struct cluster_conn *conn, const struct agent_response *response)
{
    struct buf payload = BUF_INIT;
    agent_response_encode(&payload, response);
    const int rc =
        buf_ok(&payload) ? cluster_conn_send(conn, AGENT_RESPONSE, buf_slice(&payload)) : E_NOMEM;
    buf_fini(&payload);
    return rc;
}
