/* Resolves the host names of checks as getaddrinfo() of glibc does, without blocking the loop.
 *
 * Follows changes of /etc/resolv.conf, /etc/hosts and /etc/nsswitch.conf. Caches no DNS responses.
 * A lookup has at most one socket at a time. One thread. Used inside this folder only. */
#ifndef HEALTHCHECK_RESOLVE_UV_H_
#define HEALTHCHECK_RESOLVE_UV_H_

#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

#include "base/err.h"
#include "base/net/ip.h"
#include "base/slice.h"

struct hc_loop;
struct hc_resolver;

enum {
    HC_ADDRS_MAX = 8,     /* addresses kept of one name; further ones are dropped */
    HC_LOOKUPS_MAX = 4096 /* lookups in progress */
};

union hc_addr {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

struct hc_addrs {
    unsigned n;
    union hc_addr a[HC_ADDRS_MAX];
};

/* True when @host is an IP address (or empty: this machine); it is then the only one in @out. */
bool hc_addr_literal(struct slice host, uint16_t port, struct hc_addrs *out);

struct hc_lookup_job;
/* One look-up; embed it. */
struct hc_lookup {
    /* 0: addrs holds at least one. E_NOTFOUND, E_IO: error says why in Go's words
     * ("lookup x: no such host"). Our last touch of the request. */
    void (*done)(struct hc_lookup *lookup, int status);
    struct hc_addrs addrs;
    struct errmsg error;
    struct hc_lookup_job *job; /* private */
};

/* E_NOMEM. */
int hc_resolver_new(struct hc_resolver **out, struct hc_loop *loop, struct errmsg *e);
/* No look-up may be under way. NULL is fine. Handles close with the loop. */
void hc_resolver_free(struct hc_resolver *resolver);

/* Look @host up; done() follows later, never inside this call. E_NOMEM, E_FULL: it will not. */
int hc_lookup_start(struct hc_resolver *resolver,
                    struct hc_lookup *lookup,
                    struct slice host,
                    uint16_t port);
/* Give up: done() will not be called. Harmless when nothing is under way. */
void hc_lookup_cancel(struct hc_lookup *lookup);

#endif
