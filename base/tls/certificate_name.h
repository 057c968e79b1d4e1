/* The rule for DNS names in the certificates that Rollcall issues. Go's clients reject a whole
 * certificate for one malformed name, although OpenSSL accepts it. The functions are pure. */
#ifndef BASE_TLS_CERTIFICATE_NAME_H_
#define BASE_TLS_CERTIFICATE_NAME_H_

#include <stdbool.h>

#include "base/slice.h"

/* Returns true if @name has at most 253 bytes, and each of its labels has 1 to 63 letters, digits,
 * hyphens or underscores. A name constraint must be such a name. */
bool certificate_domain_is_valid(struct slice name);
/* Returns true if @name can be a subject alternative name: a domain with an optional "*." first. */
bool certificate_dns_name_is_valid(struct slice name);

#endif
