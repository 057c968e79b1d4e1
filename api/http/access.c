/* Addresses of both families are compared as IPv6, so a dual-stack socket's "::ffff:10.0.0.1" is in
 * 10.0.0.0/8. */
#include "api/http/access.h"

#include <string.h>

#include "base/net/ip.h"

static struct ip access_ip(const unsigned char address[ACCESS_ADDRESS])
{
    return ip_unmap(ip_from_bytes(address, ACCESS_ADDRESS));
}

bool access_is_v4(const unsigned char address[ACCESS_ADDRESS])
{
    return access_ip(address).len == IPV4_LEN;
}

bool access_is_loopback(const unsigned char address[ACCESS_ADDRESS])
{
    return ip_is_loopback(access_ip(address));
}

bool access_is_localhost(const unsigned char address[ACCESS_ADDRESS])
{
    static const unsigned char v4[ACCESS_ADDRESS] = {[10] = 0xff, 0xff, 127, 0, 0, 1};
    static const unsigned char v6[ACCESS_ADDRESS] = {[15] = 1};
    return memcmp(address, v4, sizeof v4) == 0 || memcmp(address, v6, sizeof v6) == 0;
}

void access_text(const unsigned char address[ACCESS_ADDRESS], char text[ACCESS_TEXT])
{
    (void)ip_format(access_ip(address), text);
}

bool access_address_parse(struct slice text, unsigned char address[ACCESS_ADDRESS])
{
    struct ip ip;
    if (text.len >= ACCESS_TEXT || !ip_parse(slice_before_nul(text), &ip)) {
        return false;
    }
    memcpy(address, ip_map(ip).bytes, ACCESS_ADDRESS);
    return true;
}

bool access_network_parse(const char *text, struct access_network *out)
{
    const char *slash = strchr(text, '/');
    struct ip ip;
    uint64_t bits;
    if (slash == NULL || !ip_parse(slice_of(text, (size_t)(slash - text)), &ip) ||
        strlen(slash + 1) > 3 || !slice_to_u64(slice_str(slash + 1), ip.len * 8ULL, &bits)) {
        return false;
    }
    out->bits = (unsigned)bits + (ip.len == IPV4_LEN ? 96 : 0);
    memcpy(out->address, ip_map(ip).bytes, ACCESS_ADDRESS);
    return true;
}

bool access_is_blocked(const struct api_access *a, struct slice path)
{
    for (size_t i = 0; i < a->n_blocked; i++) {
        if (slice_starts(path, slice_str(a->blocked[i]))) {
            return true;
        }
    }
    return false;
}

bool access_may_write(const struct api_access *a, const unsigned char address[ACCESS_ADDRESS])
{
    for (size_t i = 0; i < a->n_writers; i++) {
        if (ip_prefix_equal(a->writers[i].address, address, a->writers[i].bits)) {
            return true;
        }
    }
    return a->n_writers == 0;
}

bool access_is_foreign(const struct api_access *a, struct slice origin, struct slice host)
{
    static const char allowed[] = "Access-Control-Allow-Origin";
    if (origin.len == 0 ||
        (a != NULL && a->headers.len > 0 &&
         memmem(a->headers.p, a->headers.len, allowed, strlen(allowed)) != NULL)) {
        return false;
    }
    const char *name = memmem(origin.p, origin.len, "://", 3);
    if (name == NULL) {
        return true; /* "null": a page that hides where it is from */
    }
    name += 3;
    return !slice_ieq(slice_of(name, origin.len - (size_t)(name - origin.p)), host);
}
