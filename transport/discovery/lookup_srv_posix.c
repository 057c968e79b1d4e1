/* The C library's stub resolver sends the query, so /etc/resolv.conf applies and no NSS module is
 * needed. The targets are resolved like the host name of a plain join address. Priorities and
 * weights are ignored, because an agent tries all addresses. */
#include "transport/discovery/lookup.h"

#include <netdb.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/net/localhost.h"

enum { SRV_PORT_OFFSET = 4, SRV_TARGET_OFFSET = 6 }; /* in the data of a record (RFC 2782) */

static unsigned srv_u16(const uint8_t *at)
{
    return ((unsigned)at[0] << 8) | at[1];
}

/* A target is an absolute name, so it is first resolved without the search domains. /etc/hosts
 * matches only the name without the final dot. Returns the result of getaddrinfo(). */
static int srv_resolve(const char *target, struct addrinfo **list)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    char absolute[NS_MAXDNAME + 1];
    (void)snprintf(absolute, sizeof absolute, "%s.", target); /* it fits */
    const int rc = getaddrinfo(absolute, NULL, &hints, list);
    return rc == EAI_NONAME ? getaddrinfo(localhost_fallback(target), NULL, &hints, list) : rc;
}

static void srv_add_target(struct discovery_lookup *lookup, const char *target, uint16_t port)
{
    struct discovery_result *result = &lookup->result;
    struct addrinfo *list = NULL;
    const int rc = srv_resolve(target, &list);
    if (rc != 0) {
        const bool is_absent = rc == EAI_NONAME || rc == EAI_NODATA;
        if (result->status == 0 || result->status == E_NOTFOUND) { /* keep the worse error */
            result->status = err_set(&result->why, is_absent ? E_NOTFOUND : E_IO,
                                     "cannot resolve the target %.255s: %s", target,
                                     is_absent ? "no such host" : gai_strerror(rc));
        }
        return;
    }
    bool has_family = false;
    for (const struct addrinfo *item = list; item != NULL; item = item->ai_next) {
        has_family = has_family || item->ai_family == lookup->family;
    }
    for (const struct addrinfo *item = list; item != NULL; item = item->ai_next) {
        struct discovery_address address = {.port = port};
        if ((!has_family || item->ai_family == lookup->family) &&
            getnameinfo(item->ai_addr, item->ai_addrlen, address.ip, sizeof address.ip, NULL, 0,
                        NI_NUMERICHOST) == 0) {
            discovery_result_add(result, &address);
        }
    }
    freeaddrinfo(list);
}

/* Returns the position after a name and @fixed further bytes, or NULL if they exceed @end. */
static const uint8_t *srv_skip_name(const uint8_t *at, const uint8_t *end, ptrdiff_t fixed)
{
    const int size = at == NULL ? -1 : dn_skipname(at, end);
    return size < 0 || end - at < size + fixed ? NULL : at + size + fixed;
}

/* Adds the targets of the response from @start to @end. Returns false if it is malformed. */
static bool srv_read_response(struct discovery_lookup *lookup,
                              const uint8_t *start,
                              const uint8_t *end,
                              uint64_t deadline_ms)
{
    if (end - start < NS_HFIXEDSZ || srv_u16(start + 4) != 1) { /* the number of questions */
        return false;
    }
    const uint8_t *at = srv_skip_name(start + NS_HFIXEDSZ, end, NS_QFIXEDSZ);
    for (unsigned answers = srv_u16(start + 6); answers > 0; answers--) {
        const uint8_t *data = srv_skip_name(at, end, NS_RRFIXEDSZ);
        if (data == NULL || end - data < (ptrdiff_t)srv_u16(data - NS_INT16SZ)) {
            return false;
        }
        at = data + srv_u16(data - NS_INT16SZ);
        if (srv_u16(data - NS_RRFIXEDSZ) != ns_t_srv) {
            continue; /* a CNAME record */
        }
        char target[NS_MAXDNAME];
        if (at - data <= SRV_TARGET_OFFSET ||
            dn_expand(start, end, data + SRV_TARGET_OFFSET, target, NS_MAXDNAME) < 0) {
            return false;
        }
        if (atomic_load(&lookup->canceled) || clock_mono_ms() >= deadline_ms) {
            lookup->result.status =
                err_set(&lookup->result.why, E_TIMEOUT, "resolving the targets timed out");
            return true;
        }
        /* The target "." means that the service is not available. */
        const uint16_t port = (uint16_t)srv_u16(data + SRV_PORT_OFFSET);
        if (target[0] != '\0' && port != 0) {
            srv_add_target(lookup, target, port);
        }
    }
    return true;
}

void discovery_lookup_srv(struct discovery_lookup *lookup)
{
    struct discovery_result *result = &lookup->result;
    const uint64_t deadline_ms = clock_mono_ms() + lookup->timeout_ms;
    struct __res_state resolver = {0};
    uint8_t *response = malloc(NS_MAXMSG);
    if (response == NULL || res_ninit(&resolver) != 0) {
        free(response);
        result->status = err_set(&result->why, E_NOMEM, "cannot initialize the resolver");
        return;
    }
    const int size =
        res_nsearch(&resolver, lookup->entry.srv_name, ns_c_in, ns_t_srv, response, NS_MAXMSG);
    const int error = resolver.res_h_errno;
    res_nclose(&resolver);
    if (size < 0 && error != HOST_NOT_FOUND && error != NO_DATA) {
        result->status =
            err_set(&result->why, E_IO, "the DNS servers do not respond, or return an error");
    } else if (size > NS_MAXMSG ||
               (size >= 0 && !srv_read_response(lookup, response, response + size, deadline_ms))) {
        result->status = err_set(&result->why, E_PROTO, "the DNS response is malformed");
    } else if (result->count == 0 && result->status == 0) {
        result->status = err_set(&result->why, E_NOTFOUND, "the name has no usable SRV record");
    }
    free(response);
}
