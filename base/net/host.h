/* The host in a registered address.
 *
 * The catalog stores the Address of an instance or a node as the client sent it, and some clients
 * send a URL. Code that connects to such an address, compares it or publishes it outside the HTTP
 * API calls host_of() first. Pure. */
#ifndef BASE_NET_HOST_H_
#define BASE_NET_HOST_H_

#include "base/slice.h"

/* Returns the host of "SCHEME://[USER@]HOST[:PORT][/PATH]", "HOST:PORT" or "[HOST]", without
 * brackets, if host_is_valid() accepts it. Any other text is returned unchanged, so the caller must
 * validate the result before it writes it into a configuration. The result points into @address. */
struct slice host_of(struct slice address);

/* Returns true if @name is at most 253 bytes of labels that dots separate. A label has 1 to 63
 * letters, digits, '-' and '_'. */
bool host_is_labels(struct slice name);

/* Returns true for an IP address or a host name, which any configuration can contain unquoted. */
bool host_is_valid(struct slice host);

#endif
