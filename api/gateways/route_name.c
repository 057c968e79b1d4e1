/* An escape never contains ".." or ".-", so these separate the parts of a name. */
#include "api/gateways/route_name.h"

#include "base/encoding.h"
#include "base/hash.h"

/* Four parts fit into a YAML key, which has at most 1,024 bytes. */
enum { PART_MAX = 200, PART_KEPT = 182 };

static bool is_name_char(char c)
{
    static const uint64_t letters_digits_dashes[4] = {0x03ff200000000000, 0x07fffffe87fffffe, 0, 0};
    const unsigned char byte = (unsigned char)c;
    return (letters_digits_dashes[byte >> 6] >> (byte & 63) & 1) != 0;
}

void route_name(struct buf *out, struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        const size_t start = i;
        while (i < text.len && is_name_char(text.p[i])) {
            i++;
        }
        buf_add(out, text.p + start, i - start);
        if (i < text.len) {
            const unsigned char c = (unsigned char)text.p[i];
            buf_add(out, (char[]){'.', hex_digit(c >> 4), hex_digit(c)}, 3);
        }
    }
}

/* Replaces the end of the part that begins at @start with a hash, if the part is too long. */
static void name_shorten_part(struct buf *out, size_t start)
{
    if (buf_ok(out) && out->len - start > PART_MAX) {
        const uint64_t hash = hash64(0, slice_from(buf_slice(out), start));
        out->len = start + PART_KEPT;
        buf_printf(out, ".-%016llx", (unsigned long long)hash);
    }
}

static void name_add_part(struct buf *out, const char *separator, struct slice text)
{
    buf_add_str(out, separator);
    const size_t start = out->len;
    route_name(out, text);
    name_shorten_part(out, start);
}

void route_service_name(struct buf *out, struct slice service)
{
    const size_t start = out->len;
    route_name(out, service);
    for (size_t i = start; i < out->len; i++) {
        out->p[i] = slice_lower(out->p[i]);
    }
    name_shorten_part(out, start);
}

void route_upstream_name(struct buf *out, const struct reg_route *route, uint64_t variant)
{
    route_service_name(out, route->service);
    if (variant != 0) {
        buf_printf(out, ".-pool-%016llx", (unsigned long long)variant);
    }
    if (route->subset.len > 0) {
        name_add_part(out, "..", route->subset);
    }
    if (route->port.len > 0) {
        name_add_part(out, "....", route->port);
        buf_add_char(out, '.'); /* otherwise the port "https" would look like a scheme */
    }
    if (route->verify_none || route->tls_name.len > 0) { /* no host name has a "_" */
        name_add_part(out, route->verify_none ? "..._" : "...", route->tls_name);
    }
    if (route->scheme != ROUTE_HTTP) { /* the maps for nginx expect it at the end */
        buf_printf(out, "...%s", route_scheme_names[route->scheme]);
    }
}
