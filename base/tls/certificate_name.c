#include "base/tls/certificate_name.h"

#include <ctype.h>

enum { LABEL_MAX = 63, DNS_NAME_MAX = 253 };

bool certificate_domain_is_valid(struct slice name)
{
    size_t label = 0;
    for (size_t i = 0; i < name.len; i++) {
        const char c = name.p[i];
        if (c == '.' && label > 0) {
            label = 0;
        } else if ((!isalnum((unsigned char)c) && c != '-' && c != '_') || ++label > LABEL_MAX) {
            return false;
        }
    }
    return label > 0 && name.len <= DNS_NAME_MAX;
}

bool certificate_dns_name_is_valid(struct slice name)
{
    const bool is_wildcard = slice_starts(name, SLICE_LIT("*."));
    return name.len <= DNS_NAME_MAX &&
           certificate_domain_is_valid(is_wildcard ? slice_from(name, 2) : name);
}
