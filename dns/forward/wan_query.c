/* The query comes first, because the forwarder replaces the ID in its first two bytes. */
#include "dns/forward/wan_query.h"

#include "registry/acl/acl_config.h"

void wan_query_encode(struct buf *out, const struct wan_query *message)
{
    buf_add_slice(out, message->query);
    const size_t query_end = out->len;
    buf_put_u8(out, message->translates);
    buf_put_bytes(out, message->token);
    buf_put_bytes(out, message->definition);
    const size_t size = out->len + sizeof(uint32_t) + message->settings.len + sizeof(uint16_t);
    if (message->settings.len > 0 && size <= WAN_QUERY_MAX) {
        buf_put_bytes(out, message->settings);
    }
    buf_put_u16(out, (uint16_t)(out->len - query_end));
    out->failed = out->failed || out->len > WAN_QUERY_MAX;
}

bool wan_query_decode(struct slice bytes, struct wan_query *out)
{
    if (bytes.len < sizeof(uint16_t)) {
        return false;
    }
    const size_t fields_end = bytes.len - sizeof(uint16_t);
    struct rd trailer = rd_of(slice_from(bytes, fields_end));
    const size_t fields_size = rd_u16(&trailer);
    if (fields_size > fields_end) {
        return false;
    }
    out->query = slice_of(bytes.p, fields_end - fields_size);
    struct rd in = rd_of(slice_of(bytes.p + out->query.len, fields_size));
    out->translates = rd_u8(&in) != 0;
    out->token = rd_bytes(&in);
    out->definition = rd_bytes(&in);
    out->settings = rd_left(&in) > 0 ? rd_bytes(&in) : slice_of(NULL, 0);
    return rd_ok(&in) && out->token.len <= ACL_SECRET_MAX;
}
