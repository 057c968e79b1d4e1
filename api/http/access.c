/* Addresses of both families are compared as IPv6, so a dual-stack socket's "::ffff:10.0.0.1" is in
 * 10.0.0.0/8. */
#include "api/http/access.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

static const unsigned char mapped[12] = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

bool access_is_v4(const unsigned char address[ACCESS_ADDRESS])
{
    return memcmp(address, mapped, sizeof mapped) == 0;
}

bool access_is_loopback(const unsigned char address[ACCESS_ADDRESS])
{
    static const unsigned char v6[ACCESS_ADDRESS] = {[ACCESS_ADDRESS - 1] = 1};
    if (access_is_v4(address)) {
        return address[ACCESS_ADDRESS - 4] == 127;
    }
    return memcmp(address, v6, sizeof v6) == 0;
}

void access_text(const unsigned char address[ACCESS_ADDRESS], char text[ACCESS_TEXT])
{
    bool v4 = access_is_v4(address);
    (void)inet_ntop(v4 ? AF_INET : AF_INET6, address + (v4 ? sizeof mapped : 0), text,
                    ACCESS_TEXT); /* it fits */
}

bool access_address_parse(const char *text, unsigned char address[ACCESS_ADDRESS])
{
    if (inet_pton(AF_INET6, text, address) == 1) {
        return true;
    }
    memcpy(address, mapped, sizeof mapped);
    return inet_pton(AF_INET, text, address + sizeof mapped) == 1;
}

bool access_network_parse(const char *text, struct access_network *out)
{
    char address[64];
    const char *slash = strchr(text, '/');
    if (slash == NULL || (size_t)(slash - text) >= sizeof address) {
        return false;
    }
    memcpy(address, text, (size_t)(slash - text));
    address[slash - text] = '\0';
    size_t digits = strlen(slash + 1);
    if (digits == 0 || digits > 3 || strspn(slash + 1, "0123456789") != digits) {
        return false;
    }
    unsigned bits = (unsigned)strtoul(slash + 1, NULL, 10);
    *out = (struct access_network){.bits = bits};
    if (strchr(address, ':') != NULL) {
        return bits <= 128 && access_address_parse(address, out->address);
    }
    out->bits += 96;
    return bits <= 32 && access_address_parse(address, out->address);
}

static bool contains(const struct access_network *n, const unsigned char address[ACCESS_ADDRESS])
{
    unsigned whole = n->bits / 8;
    unsigned rest = n->bits % 8;
    if (memcmp(n->address, address, whole) != 0) {
        return false;
    }
    return rest == 0 || ((n->address[whole] ^ address[whole]) >> (8 - rest)) == 0;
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
        if (contains(&a->writers[i], address)) {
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
