/* Remembers the services and nodes of a running gateway, to distinguish a removal from a record
 * that is only missing: ACLs hide it, or an empty cluster has replaced the previous one. Unlike the
 * server's check (api/gateways/route_access.h), this needs no history. One thread. */
#ifndef CLI_GATEWAY_INVENTORY_H_
#define CLI_GATEWAY_INVENTORY_H_

#include "cli/request.h"

/* The names are read this long after an ordinary update, which therefore does not wait for them. */
enum { INVENTORY_DELAY_S = 5 };

/* In ascending order of severity. */
enum inventory_loss { LOST_NOTHING, LOST_SERVICES, LOST_NODES, LOST_CLUSTER };

struct inventory {
    struct cli_call *call;
    const char *service, *gateway; /* the filters of the rendering; borrowed, may be NULL */
    /* The results of inventory_check(), initially zero. */
    enum inventory_loss loss;
    struct errmsg reason;     /* of the loss, with the remedy */
    uint64_t fingerprint;     /* of the lost names */
    uint64_t refresh_ms;      /* when the names must be read again; 0 if they are current */
    bool was_refreshed;       /* the last check has read them */
    json_t *services, *nodes; /* sets of names, including the lost ones */
    /* Private. */
    uint64_t index, hash, names_hash; /* of the previous rendering */
    bool filtered;                    /* ACLs hid a part of that rendering */
    bool recovering; /* the previous check found that the cause of the loss is gone */
};

/* Sets @inventory->loss to what the gateway would lose by applying @rendering. Returns an error if
 * the server cannot be queried; the rendering must not be applied then. */
int inventory_check(struct inventory *inventory,
                    const struct http_answer *rendering,
                    struct errmsg *e);
void inventory_fini(struct inventory *inventory);

#endif
