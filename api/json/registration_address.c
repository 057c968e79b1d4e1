/* Addresses that cannot be meant. One that is no name would go into the catalog all the same, and
 * DNS would answer with it as the target of a CNAME, which nobody can reach. */
#include "api/json/registration_parts.h"
#include "base/net/url.h"

/* What stands in @s behind "http://" or another scheme, without a slash at its end. */
static struct slice without_scheme(struct slice s)
{
    const char *at = s.len < 3 ? NULL : memmem(s.p, s.len, "://", 3);
    if (at == NULL) {
        return s;
    }
    size_t skip = (size_t)(at - s.p) + 3;
    s = slice_of(s.p + skip, s.len - skip);
    s.len -= s.len > 0 && s.p[s.len - 1] == '/';
    return s;
}

/* The host in @s, if it has the form host, host:port, [v6] or [v6]:port. *@port: -1 without one. */
static struct slice host_in(struct slice s, int32_t *port)
{
    struct slice host;
    uint16_t number;
    *port = -1;
    if (define_address_family(s) != 0) {
        return s;
    }
    if (s.len > 2 && s.p[0] == '[' && s.p[s.len - 1] == ']') {
        return slice_of(s.p + 1, s.len - 2);
    }
    if (url_hostport_split(s, &host, &number, NULL) == 0) {
        *port = number;
        return host;
    }
    return s;
}

static bool has_any(struct slice s, const char *chars)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] != '\0' && strchr(chars, s.p[i]) != NULL) {
            return true;
        }
    }
    return false;
}

int define_address_take(struct slice *address,
                        int32_t port,
                        const char *field,
                        struct define_error *e)
{
    int32_t own;
    struct slice rest = without_scheme(*address);
    struct slice host = host_in(rest, &own);
    if (host.len == address->len) {
        return 0;
    }
    if (host.len > 0 && !has_any(host, "/?#@ ") && (own < 0 || own == port)) {
        *address = host;
        return 0;
    }
    return define_refuse(e, 400, "Invalid %s \"%.*s\": specify only the IP address or host name%s",
                         field, address->len > 128 ? 128 : (int)address->len, address->p,
                         own >= 0 ? ", and put the port in Port" : "");
}
