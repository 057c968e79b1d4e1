/* The suffix of a cache key is: zone, node, u32 zone length, u32 node length, line feed. A key
 * without a suffix ends with its request target, which contains no line feed. */
#include "api/http/request/tunnel_origin.h"

#include <stdio.h>

#include "base/encoding.h"

enum { ORIGIN_MARK = '\n', ORIGIN_TRAILER_SIZE = 2 * sizeof(uint32_t) + 1 };

struct origin_suffix {
    struct slice key; /* without the suffix */
    struct slice zone;
    struct slice node;
};

static void tunnel_origin_read_caller(struct request *r)
{
    if (access_address_parse(api_header(&r->pub, ORIGIN_HEADER_CALLER), r->client)) {
        r->has_client = true;
    }
}

void tunnel_origin_read(struct request *r, const char *node)
{
    const struct slice zone = api_header(&r->pub, ORIGIN_HEADER_ZONE);
    r->pub.agent_node = api_copy(&r->pub, slice_str(node));
    r->pub.is_from_wan = node[0] == '\0';
    r->pub.has_default_token = api_header(&r->pub, ORIGIN_HEADER_DEFAULT_TOKEN).len > 0;
    tunnel_origin_read_caller(r);
    if (zone.len > 0) {
        struct buf decoded = BUF_INIT;
        percent_decode(&decoded, zone);
        r->zone.forwarded = api_copy(&r->pub, buf_slice(&decoded));
        buf_fini(&decoded);
    }
}

const char *tunnel_origin_ui_path(struct request *r)
{
    if (!r->loop->opts.tunnels) {
        return r->loop->server->ui_path;
    }
    const struct slice path = api_header(&r->pub, ORIGIN_HEADER_UI_PATH);
    if (path.len == 0 || path.p[0] != '/' || path.p[path.len - 1] != '/') {
        return NULL;
    }
    return memcpy(api_alloc(&r->pub, path.len + 1), path.p, path.len);
}

static bool tunnel_origin_needs_node(const struct api_req *r)
{
    return (r->endpoint->flags & API_BY_AGENT) != 0 || slice_is(api_value(r, "near"), "_agent");
}

void tunnel_origin_add_suffix(struct request *r, struct buf *key)
{
    const bool by_zone = (r->pub.endpoint->flags & API_BY_ZONE) != 0 && !api_flag(&r->pub, "zone");
    const bool by_node = tunnel_origin_needs_node(&r->pub);
    if (!by_zone && !by_node) {
        return;
    }
    const struct slice zone = by_zone ? r->zone.forwarded : SLICE_LIT("");
    const struct slice node = by_node ? r->pub.agent_node : SLICE_LIT("");
    buf_add_slice(key, zone);
    buf_add_slice(key, node);
    buf_put_u32(key, (uint32_t)zone.len);
    buf_put_u32(key, (uint32_t)node.len);
    buf_add_char(key, ORIGIN_MARK);
    r->zone.used = r->zone.used || by_node; /* keeps the suffix in the response cache */
}

static struct origin_suffix tunnel_origin_split(struct slice key)
{
    if (key.len <= ORIGIN_TRAILER_SIZE || key.p[key.len - 1] != ORIGIN_MARK) {
        return (struct origin_suffix){.key = key};
    }
    struct rd trailer = rd_of(slice_from(key, key.len - ORIGIN_TRAILER_SIZE));
    const size_t zone_size = rd_u32(&trailer);
    const size_t node_size = rd_u32(&trailer);
    const size_t key_size = key.len - ORIGIN_TRAILER_SIZE - node_size - zone_size;
    return (struct origin_suffix){.key = slice_of(key.p, key_size),
                                  .zone = slice_of(key.p + key_size, zone_size),
                                  .node = slice_of(key.p + key_size + zone_size, node_size)};
}

struct slice tunnel_origin_strip(struct slice key)
{
    return tunnel_origin_split(key).key;
}

void tunnel_origin_restore(struct request *r, struct slice key)
{
    const struct origin_suffix suffix = tunnel_origin_split(key);
    r->zone.forwarded = api_copy(&r->pub, suffix.zone);
    r->pub.agent_node = api_copy(&r->pub, suffix.node);
    r->zone.used = suffix.node.len > 0;
}
