/* The xDS clients that are connected to this process, and the limits on their number and targets.
 *
 * A *client* is one stream. Its thread owns the record, and may read it at any time. It changes the
 * record only through these functions, which any thread may call. They take one lock. */
#ifndef API_XDS_CLIENTS_H_
#define API_XDS_CLIENTS_H_

#include <stdatomic.h>

#include "api/http/endpoint.h"
#include "api/xds/request.h"
#include "api/xds/resources.h"

/* An IPv6 network of 64 bits counts as one address. */
enum {
    XDS_STREAMS_MAX = 65536,
    XDS_ADDRESS_STREAMS_MAX = 16384,
    XDS_TARGETS_MAX = 262144,
    XDS_ADDRESS_TARGETS_MAX = 32768,
    XDS_STREAM_TARGETS_MAX = XDS_REQUEST_NAMES_MAX,
    XDS_TEXT_SIZE = 128, /* longer texts of a client are truncated */
    XDS_REJECTION_SIZE = 400
};

enum xds_target_state {
    XDS_TARGET_WAITING, /* the client has not received an assignment on this stream */
    XDS_TARGET_SERVED,
    XDS_TARGET_DENIED /* the token cannot read the service */
};

struct xds_client_target {
    struct list link;
    struct slice name;
    struct slice service; /* a part of the name */
    _Atomic enum xds_target_state state;
    atomic_uint n_endpoints; /* in the last assignment that was sent */
};

/* The texts are the client's own, and can contain any bytes. */
struct xds_client {
    unsigned char address[ACCESS_ADDRESS];
    int64_t connected_ns; /* Unix time */
    bool is_admitted;     /* the next five fields are set */
    char id[XDS_TEXT_SIZE];
    char cluster[XDS_TEXT_SIZE];
    char user_agent[XDS_TEXT_SIZE]; /* with its version */
    char zone[XDS_TEXT_SIZE];       /* that applies to it */
    char accessor[UUID_LEN + 1];    /* of its token; "" without ACLs */
    char *rejections[XDS_TYPES];    /* of the last response of each type; NULL: none */
    struct list targets;
    unsigned n_targets;
    /* Private. */
    struct list link;
    struct xds_address_usage *usage;
};

/* Lists the zeroed @client. Returns 0, or E_FULL or E_NOMEM, which @e explains. */
int xds_client_add(struct xds_client *client,
                   const unsigned char address[ACCESS_ADDRESS],
                   struct errmsg *e);
/* The client must have no targets. */
void xds_client_remove(struct xds_client *client);
void xds_client_describe(struct xds_client *client, const struct xds_node *node, struct slice zone);
void xds_client_admit(struct xds_client *client, const char *accessor);
/* Stores a copy of the client's error text. NULL records an acceptance. */
void xds_client_set_rejection(struct xds_client *client,
                              enum xds_type type,
                              const struct slice *text);
/* Returns 0, or E_FULL, which @e explains. */
int xds_client_add_target(struct xds_client *client,
                          struct xds_client_target *target,
                          struct errmsg *e);
void xds_client_remove_target(struct xds_client *client, struct xds_client_target *target);

/* Calls @each for every admitted client, the oldest first. @each runs under the lock, and must not
 * call this module. The function releases the lock and sleeps after every few hundred clients, so a
 * serving loop must not call it. It omits the clients that connect meanwhile. */
void xds_clients_each(void (*each)(void *arg, const struct xds_client *client), void *arg);

#endif
