/* Where the HTTP client asks: addresses as -http-addr and CONSUL_HTTP_ADDR name them, after
 * Consul's client. Pure. */
#ifndef BASE_HTTP_ADDRESS_H_
#define BASE_HTTP_ADDRESS_H_

#include <stdbool.h>

#include "base/buf.h"
#include "base/err.h"

enum { HTTP_SOCKET_PATH_MAX = 108 }; /* with its NUL: what the system takes */

struct http_address {
    char host[256]; /* begins with a slash: the path of a unix socket, and there is no port */
    char port[8];
    char path[256]; /* before that of each request, such as "/team-b/consul"; "" for none */
    char user[256]; /* "name:password"; "" for none */
    bool https;
};

/* "host", "host:port" or "[v6]:port", with http://, https:// or "name:password@" before and a path
 * behind. Without a port it is 8500, or 8501 with https; behind a path stands a gateway, so then it
 * is 80 or 443. Or "unix:///path". @https: it speaks that in any case. E_INVAL with @e. */
int http_address_parse(struct http_address *a, struct slice text, bool https, struct errmsg *e);
/* Like http_address_parse(), but the default port is always 80, or 443 with https. */
int http_address_parse_url(struct http_address *a, struct slice text, struct errmsg *e);

/* Append "@name: Basic ..." with CR LF, for "name:password" or a name alone. */
void http_add_basic(struct buf *out, const char *name, struct slice user);

#endif
