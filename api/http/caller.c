/* Each proxy appends the address of its own peer to X-Forwarded-For, or adds another header line.
 * The list is therefore read from its end, for as long as a trusted proxy wrote the next entry. */
#include "api/http/caller.h"

#include <string.h>

#include "base/net/ip.h"

enum { HOPS_MAX = 16 }; /* entries that are read; the client of a longer chain is unknown */

#define FORWARDED_FOR "X-Forwarded-For"

/* Every cached read calls this for each header, so it selects the candidate by length. */
static const char *caller_match_proxy_header(struct slice name)
{
    static const char *const by_length[][2] = {[3] = {"Via"},
                                               [9] = {"Forwarded", "X-Real-IP"},
                                               [15] = {FORWARDED_FOR},
                                               [16] = {"X-Forwarded-Host"},
                                               [17] = {"X-Forwarded-Proto"}};
    if (name.len >= sizeof by_length / sizeof by_length[0]) {
        return NULL;
    }
    for (unsigned i = 0; i < 2 && by_length[name.len][i] != NULL; i++) {
        if (slice_ieq(name, slice_of(by_length[name.len][i], name.len))) {
            return by_length[name.len][i];
        }
    }
    return NULL;
}

const char *caller_proxy_header(const struct http_field *fields, unsigned n_fields)
{
    for (unsigned i = 0; i < n_fields; i++) {
        const char *name = caller_match_proxy_header(fields[i].name);
        if (name != NULL && fields[i].value.len > 0) {
            return name;
        }
    }
    return NULL;
}

/* Parses one entry of the list. Some proxies add the client's port. */
static bool caller_parse_entry(struct slice entry, unsigned char address[ACCESS_ADDRESS])
{
    struct slice port;
    return access_address_parse(host_port_split(slice_trim(entry, " \t"), &port), address);
}

static bool caller_is_trusted(const struct api_access *access,
                              const unsigned char address[ACCESS_ADDRESS])
{
    for (size_t i = 0; access != NULL && i < access->n_proxies; i++) {
        if (ip_prefix_equal(access->proxies[i].address, address, access->proxies[i].bits)) {
            return true;
        }
    }
    return false;
}

/* Replaces the address of @caller with @entry, if that address is a trusted proxy and @entry names
 * a host. Returns false otherwise. */
static bool caller_follow(const struct api_access *access,
                          struct slice entry,
                          struct caller *caller)
{
    unsigned char address[ACCESS_ADDRESS];
    if (!caller_is_trusted(access, caller->address) || !caller_parse_entry(entry, address) ||
        ip_is_unspecified(ip_unmap(ip_from_bytes(address, sizeof address)))) {
        return false;
    }
    if (!access_is_localhost(address)) { /* a proxy's localhost is the proxy's host */
        memcpy(caller->address, address, sizeof address);
    }
    return true;
}

/* Follows the entries from the last to the first. Returns false if one cannot be verified, or if
 * there is none. */
static bool caller_follow_chain(const struct api_access *access,
                                const struct http_field *fields,
                                unsigned n_fields,
                                struct caller *caller)
{
    unsigned hops = 0;
    for (unsigned i = n_fields; i-- > 0;) {
        struct slice list = fields[i].value;
        if (!slice_ieq(fields[i].name, SLICE_LIT(FORWARDED_FOR))) {
            continue;
        }
        for (bool has_more = list.len > 0; has_more;) {
            const char *comma = memrchr(list.p, ',', list.len);
            const size_t start = comma == NULL ? 0 : (size_t)(comma - list.p) + 1;
            if (++hops > HOPS_MAX || !caller_follow(access, slice_from(list, start), caller)) {
                return false;
            }
            has_more = comma != NULL;
            list.len = has_more ? start - 1 : 0;
        }
    }
    return hops > 0;
}

static bool caller_read_claim(const struct http_field *fields,
                              unsigned n_fields,
                              struct caller *caller)
{
    const struct slice list = http_field_find(fields, n_fields, FORWARDED_FOR);
    const char *comma = list.len == 0 ? NULL : memchr(list.p, ',', list.len);
    return list.len > 0 &&
           caller_parse_entry(comma == NULL ? list : slice_of(list.p, (size_t)(comma - list.p)),
                              caller->address);
}

struct caller caller_resolve(const struct api_access *access,
                             const unsigned char *peer,
                             const struct http_field *fields,
                             unsigned n_fields,
                             enum caller_policy policy)
{
    struct caller caller = {.source = CALLER_NO_ADDRESS};
    if (peer != NULL) {
        memcpy(caller.address, peer, sizeof caller.address);
        caller.source = CALLER_DIRECT;
    }
    if (caller_proxy_header(fields, n_fields) == NULL) {
        return caller;
    }
    if (policy == CALLER_CLAIMED
            ? caller_read_claim(fields, n_fields, &caller)
            : peer != NULL && caller_follow_chain(access, fields, n_fields, &caller)) {
        caller.source = CALLER_FORWARDED;
    } else if (peer != NULL) {
        caller.source = CALLER_UNKNOWN;
    }
    return caller;
}
