/* Detects DNS rebinding: a web page whose host name was made to resolve to a loopback address.
 *
 * The browser treats the server as the page's own origin, so only the host name in the request
 * reveals the page. The rules are in docs/guides/tls.md. The functions are pure. */
#ifndef API_HTTP_REBINDING_H_
#define API_HTTP_REBINDING_H_

#include "api/http/access.h"
#include "api/http/http1.h"

/* Returns true if a browser on a loopback address sent @head for a host that is not an IP address,
 * "localhost" or one of access->hosts. *@host is then that name without its port, borrowed from
 * @head. @access may be NULL. @client is NULL if the client's address is unknown, which is treated
 * as loopback. */
bool rebinding_suspected(const struct api_access *access,
                         const unsigned char *client,
                         const struct http_head *head,
                         struct slice *host);

#endif
