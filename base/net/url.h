/* URLs of HTTP checks: parsing, redirect targets, host:port pairs. After Go's net/url as far as a
 * probe shows it. Pure. */
#ifndef BASE_URL_H_
#define BASE_URL_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/slice.h"

enum {
    URL_MAX = 8192,    /* bytes of a URL; longer ones are refused */
    URL_HOST_MAX = 255 /* bytes of a host name */
};

/* All slices point into the text that was parsed. */
struct url {
    bool tls;              /* https */
    struct slice userinfo; /* without '@'; still escaped */
    struct slice
        host; /* without brackets or zone; empty in "http://:80", which means this machine */
    struct slice zone;     /* of an IPv6 address: "eth0" in "[fe80::1%25eth0]" */
    bool ipv6;             /* the host was bracketed */
    uint16_t port;         /* the default where none was given */
    struct slice hostport; /* as written: what a Host header says */
    struct slice path;     /* from "/" on, query included, fragment removed; may be empty */
};

/* Parse an absolute http or https URL. Returns 0, or E_INVAL (E_TOOBIG) with Go's words in @e. */
int url_parse(struct slice s, struct url *u, struct errmsg *e);

/* True when @ref names a host of its own: "http://x/", "//x/". */
bool url_has_host(struct slice ref);

/* Append the absolute URL that @ref, the value of a Location header, means relative to @base
 * (RFC 3986 5.2). It is not yet parsed. */
void url_resolve(struct buf *out, const struct url *base, struct slice ref);

/* Append the request target of @u: its path and query, "/" when empty, with the bytes that may not
 * stand in a request line percent-encoded. */
void url_target(struct buf *out, const struct url *u);

/* Append @s, a URL, without the parts that can hold a credential: its user and password become
 * ***, and so do its query and fragment. The URL may be invalid. */
void url_show(struct buf *out, struct slice s);

/* Split "host:port", "[v6]:port" or ":port". Names of ports other than numbers are refused.
 * Returns 0, or E_INVAL with Go's words in @e ("address x: missing port in address"). */
int url_hostport_split(struct slice s, struct slice *host, uint16_t *port, struct errmsg *e);

/* Removes the zone from an IPv6 address such as "fe80::1%eth0" and returns it. Returns an empty
 * slice if *@host has no zone. */
struct slice url_zone_split(struct slice *host);

/* Does @host, a name or an address, mean each machine itself? */
bool url_is_loopback(struct slice host);

#endif
