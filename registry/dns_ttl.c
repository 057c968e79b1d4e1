#include "registry/dns_ttl.h"

int64_t dns_service_ttl_ns(const struct config_ttls *ttls, struct slice service)
{
    int64_t ttl_ns = 0;
    size_t longest = 0; /* of the matching patterns so far, with the asterisk */
    for (unsigned i = 0; i < ttls->n; i++) {
        const struct config_ttl *entry = &ttls->items[i];
        const struct slice name = slice_str(entry->name);
        if (name.len == 0 || name.p[name.len - 1] != '*') {
            if (slice_ieq(name, service)) {
                return entry->ns;
            }
        } else if (name.len > longest && name.len - 1 <= service.len &&
                   slice_ieq(slice_of(name.p, name.len - 1), slice_of(service.p, name.len - 1))) {
            longest = name.len;
            ttl_ns = entry->ns;
        }
    }
    return ttl_ns;
}
