/* Strings end with a zero byte, so that the decoded options can point into the message. A decoder
 * ignores further fields at the end. */
#include "dns/caller_settings.h"

#define SECOND_NS INT64_C(1000000000)

_Static_assert(CONFIG_UNSET == 0 && CONFIG_OFF == 1 && CONFIG_ON == 2,
               "enable_truncate is encoded with these values");

static void caller_put_text(struct buf *out, struct slice text)
{
    buf_add_slice(out, text);
    buf_put_u8(out, 0);
}

static const char *caller_read_text(struct rd *in)
{
    const char *text = in->p;
    while (rd_u8(in) != 0) { /* it returns 0 at the end of the input */
    }
    return rd_ok(in) ? text : "";
}

/* Returns true if the service_ttl key @key matches a label of the question. */
static bool caller_matches_label(const struct dns_query *query, struct slice key)
{
    const bool is_prefix = key.len > 0 && key.p[key.len - 1] == '*';
    key.len -= is_prefix;
    for (const uint8_t *at = query->name; *at != 0; at += 1 + *at) {
        const struct slice label = slice_of((const char *)at + 1, *at);
        const struct slice bare = slice_from(label, label.p[0] == '_'); /* RFC 2782 */
        if (is_prefix ? slice_istarts(label, key) || slice_istarts(bare, key)
                      : slice_ieq(label, key) || slice_ieq(bare, key)) {
            return true;
        }
    }
    return false;
}

/* Writes the entries that match the question. Only the server knows the service of a prepared
 * query, so such a question also gets the other entries, as far as they fit. */
static void caller_put_ttls(struct buf *out,
                            const struct dns_options *options,
                            const struct dns_query *query)
{
    const size_t end = out->len + DNS_CALLER_TTL_BYTES;
    const unsigned passes = caller_matches_label(query, SLICE_LIT("query")) ? 2 : 1;
    for (unsigned pass = 0; pass < passes; pass++) {
        for (unsigned i = 0; i < options->settings.service_ttl.n; i++) {
            const struct slice key = slice_str(options->settings.service_ttl.items[i].name);
            if (caller_matches_label(query, key) == (pass == 0) &&
                out->len + key.len + 1 + sizeof(uint32_t) <= end) {
                caller_put_text(out, key);
                buf_put_u32(out, dns_ttl_seconds(options->settings.service_ttl.items[i].ns));
            }
        }
    }
}

void dns_caller_settings_encode(struct buf *out,
                                const struct dns_zone *zone,
                                const struct dns_query *query)
{
    const struct dns_options *options = &zone->options;
    const size_t start = out->len;
    buf_put_u16(out, 0);
    caller_put_text(out, slice_str(options->domain));
    caller_put_text(out, slice_str(options->alt_domain));
    buf_put_u32(out, dns_ttl_seconds(options->settings.node_ttl_ns));
    buf_put_u32(out, (uint32_t)options->settings.soa_min_ttl);
    buf_put_u8(out, options->settings.only_passing);
    buf_put_u8(out, options->settings.node_meta_txt);
    caller_put_ttls(out, options, query);
    if (!buf_ok(out)) {
        return;
    }
    const size_t end = out->len;
    out->len = start; /* overwrites the length */
    buf_put_u16(out, (uint16_t)(end - start - sizeof(uint16_t)));
    out->len = end;

    buf_put_u8(out, (uint8_t)options->settings.enable_truncate);
    buf_put_u8(out, options->settings.disable_compression);
    buf_put_u32(out, (uint32_t)options->settings.udp_answer_limit);
    buf_put_u32(out, (uint32_t)options->settings.a_record_limit);
    buf_put_u32(out, (uint32_t)options->settings.soa_refresh);
    buf_put_u32(out, (uint32_t)options->settings.soa_retry);
    buf_put_u32(out, (uint32_t)options->settings.soa_expire);
    buf_put_u8(out, dns_limits_stale(&options->settings));
    buf_put_u64(out, dns_max_stale_ms(&options->settings));
    buf_put_u8(out, options->settings.recursors.n != 0);
    caller_put_text(out, slice_of(options->node, query->nsid ? zone->nsid_len : 0));
}

static bool caller_read_plan_inputs(struct dns_caller_settings *out, struct dns_options *options)
{
    struct rd in = rd_of(out->plan_inputs);
    options->domain = caller_read_text(&in);
    options->alt_domain = caller_read_text(&in);
    options->settings.node_ttl_ns = rd_u32(&in) * SECOND_NS;
    options->settings.soa_min_ttl = rd_u32(&in);
    options->settings.only_passing = rd_u8(&in) != 0;
    options->settings.node_meta_txt = rd_u8(&in) != 0;
    options->settings.service_ttl.items = out->ttls;
    options->settings.service_ttl.n = 0;
    while (rd_ok(&in) && rd_left(&in) > 0 &&
           options->settings.service_ttl.n < DNS_CALLER_TTLS_MAX) {
        struct config_ttl *ttl = &out->ttls[options->settings.service_ttl.n++];
        ttl->name = caller_read_text(&in);
        ttl->ns = rd_u32(&in) * SECOND_NS;
    }
    return rd_done(&in);
}

bool dns_caller_settings_decode(struct dns_caller_settings *out,
                                const struct dns_zone *own,
                                struct slice encoded)
{
    struct dns_options options = own->options;
    struct rd in = rd_of(encoded);
    const size_t plan_size = rd_u16(&in);
    out->plan_inputs = rd_raw(&in, plan_size);
    const uint8_t truncate = rd_u8(&in);
    options.settings.disable_compression = rd_u8(&in) != 0;
    options.settings.udp_answer_limit = rd_u32(&in);
    options.settings.a_record_limit = rd_u32(&in);
    options.settings.soa_refresh = rd_u32(&in);
    options.settings.soa_retry = rd_u32(&in);
    options.settings.soa_expire = rd_u32(&in);
    const bool limits_stale = rd_u8(&in) != 0;
    const uint64_t max_stale_ms = rd_u64(&in);
    options.settings.allow_stale = true;
    options.settings.max_stale_ns = limits_stale && max_stale_ms < REG_AGE_UNKNOWN_MS
                                        ? (int64_t)max_stale_ms * 1000000
                                        : INT64_MAX;
    const bool has_recursors = rd_u8(&in) != 0;
    options.settings.recursors.n = has_recursors ? 0 : options.settings.recursors.n;
    options.node = caller_read_text(&in);
    if (!rd_ok(&in) || encoded.len > DNS_CALLER_SETTINGS_MAX || truncate > CONFIG_ON ||
        !caller_read_plan_inputs(out, &options)) {
        return false;
    }
    options.settings.enable_truncate = (enum config_switch)truncate;
    return dns_zone_init(&out->zone, &options, NULL) == 0;
}
