/* The limits of names are those of RFC 1035, section 2.3.4. */
#include "base/net/host.h"

#include <string.h>

#include "base/net/ip.h"

enum { NAME_MAX_LEN = 253, LABEL_MAX_LEN = 63 };

/* Returns the host and port of a URL, or all of @address if it has no scheme. */
static struct slice host_authority(struct slice address)
{
    const char *separator = memmem(address.p, address.len, "://", 3);
    if (separator == NULL) {
        return address;
    }
    size_t start = (size_t)(separator - address.p) + 3;
    size_t end = start;
    for (; end < address.len && address.p[end] != '/' && address.p[end] != '?' &&
           address.p[end] != '#';
         end++) {
        start = address.p[end] == '@' ? end + 1 : start;
    }
    return slice_of(address.p + start, end - start);
}

struct slice host_of(struct slice address)
{
    if (address.len == 0) {
        return address;
    }
    struct slice port;
    uint64_t number;
    const struct slice host = host_port_split(host_authority(address), &port);
    const bool port_is_valid =
        port.len == 0 ||
        (port.p[0] == ':' && slice_to_u64(slice_from(port, 1), UINT16_MAX, &number));
    return host.len < address.len && port_is_valid && host_is_valid(host) ? host : address;
}

bool host_is_labels(struct slice name)
{
    size_t label_len = 0;
    for (size_t i = 0; i < name.len; i++) {
        const char c = slice_lower(name.p[i]);
        const bool in_label =
            (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_';
        if (c == '.' ? label_len == 0 : !in_label || label_len == LABEL_MAX_LEN) {
            return false;
        }
        label_len = c == '.' ? 0 : label_len + 1;
    }
    return label_len > 0 && name.len <= NAME_MAX_LEN;
}

/* The last label of a name is not a number (RFC 3696, section 2). The C library would read
 * "010.0.1" or "0xa" as an IPv4 address that the user did not intend. */
bool host_is_valid(struct slice host)
{
    if (ip_version(host) != 0) {
        return true;
    }
    host.len -= host.len > 0 && host.p[host.len - 1] == '.';
    if (!host_is_labels(host)) {
        return false;
    }
    const char *dot = memrchr(host.p, '.', host.len);
    const struct slice last = dot == NULL ? host : slice_from(host, (size_t)(dot - host.p) + 1);
    if (last.len > 2 && last.p[0] == '0' && slice_lower(last.p[1]) == 'x') {
        return slice_trim(slice_from(last, 2), "0123456789abcdefABCDEF").len > 0;
    }
    return slice_trim(last, "0123456789").len > 0;
}
