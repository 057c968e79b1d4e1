/* The settings that the HTTP API reads directly from the configuration. */
#ifndef API_HTTP_SETTINGS_H_
#define API_HTTP_SETTINGS_H_

#include <stdbool.h>
#include <stdint.h>

/* The settings of the endpoints. A reload changes them only while the serving threads are paused.
 */
struct api_settings {
    bool route_imports;      /* the tags for Fabio and Traefik define routes */
    bool unique_service_ids; /* a registration replaces its ID at other addresses */
    bool use_client_address; /* derived: it is not false; see api/endpoints/client_address.h */
    bool replaces_all_nodes; /* derived: use_client_address is set to true explicitly */
    bool translate_wan_addrs;
    uint64_t kv_value_max;   /* bytes of a KV value */
    uint64_t txn_body_max;   /* bytes of a transaction */
    uint64_t snapshot_max;   /* bytes of a snapshot to restore */
    int64_t wait_default_ns; /* of a blocking query without ?wait */
    int64_t wait_max_ns;     /* of any blocking query */
    int64_t session_ttl_min_ns;
    int64_t discovery_max_stale_ns; /* 0: catalog and health reads are not stale by default */
    bool never_stale;               /* derived: discovery_max_stale is set to 0 explicitly */
    bool acl_down_deny;             /* derived: acl.down_policy is "deny" */
};

/* The limits of connections. They need a restart, and all must be positive. */
struct api_connection_settings {
    uint64_t header_max;  /* bytes */
    uint64_t held_max;    /* bytes held for clients: request/client_memory.h */
    int64_t handshake_ns; /* from accepting a connection to the end of the TLS handshake */
    int64_t header_ns;    /* from the first byte to the last header */
    int64_t body_ns;      /* for a body, plus 1 s for each KiB */
    int64_t send_ns;      /* without progress in sending */
    int64_t idle_ns;      /* between two requests */
};

#endif
