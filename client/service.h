/* The definition of a service: checked and copied once, written as JSON for each registration.
 *
 * Owns its copies. Knows no server: the address by which the service is reached comes with the
 * call. */
#ifndef CLIENT_SERVICE_H_
#define CLIENT_SERVICE_H_

#include <jansson.h>
#include <stdint.h>

#include "base/buf.h"
#include "client/rollcall.h"

enum {
    SERVICE_ID_MAX = 255,
    SERVICE_META_MAX = 64,       /* pairs, routes among them: Consul's limits, as the next two */
    SERVICE_META_KEY_MAX = 128,  /* bytes */
    SERVICE_META_VALUE_MAX = 512 /* bytes */
};

struct service {
    json_t *body; /* without address and checks */
    char id[SERVICE_ID_MAX + 1];
    char ttl_check[SERVICE_ID_MAX + 8]; /* the id of its TTL check */
    char *address;                      /* NULL: found when it is registered */
    char *http;
    char *grpc;
    char *tcp;
    json_t *probe_options; /* the members that the HTTP, gRPC and TCP checks share */
    bool uses_tls;         /* for those checks */
    struct buf warnings;   /* for the log; a NUL follows each */
    uint16_t port;
    uint32_t interval_ms;
    uint32_t ttl_ms; /* 0: no TTL check */
    uint32_t forget_ms;
    bool has_stamp; /* its Meta has the stamp of client/ownership.h */
};

/* Check and copy @given. ROLLCALL_EINVAL: @e names the field; nothing is to be freed then. */
int service_init(struct service *s, const struct rollcall_service *given, struct rollcall_error *e);
void service_fini(struct service *s);

/* Adds the @stamp of client/ownership.h to the Meta of @s, or a warning if the Meta is full. */
int service_add_stamp(struct service *s, const char *stamp, struct rollcall_error *e);

/* Adds the route @line, which has no ID, to @meta. @number is its position among such routes, from
 * 1. */
int service_add_unnamed_route(json_t *meta,
                              const char *line,
                              unsigned number,
                              struct rollcall_error *e);

/* Returns true if a check of @s probes the service's own address. */
bool service_probes_own_address(const struct service *s);

/* Append the body that registers @s, whose TTL check begins as @status ("passing"). @own is the
 * address to give when the user gave none; "": the registry is on this host, and knows. The
 * checks then probe @node, the address of its node, if that is not empty.
 * Without memory @out has failed. */
void service_write(const struct service *s,
                   const char *own,
                   const char *node,
                   const char *status,
                   struct buf *out);

#endif
