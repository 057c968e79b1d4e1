/* An update: the records of one subscription, as a server sends them to a client agent.
 *
 * The functions are pure. An agent treats an update as untrusted input. */
#ifndef REGISTRY_CACHE_UPDATE_H_
#define REGISTRY_CACHE_UPDATE_H_

#include "registry/model.h"

enum reg_update_status {
    REG_UPDATE_COMPLETE = 1, /* the items replace all records of the subscription */
    REG_UPDATE_CHANGES,      /* the items are the changed and the removed records */
    REG_UPDATE_UNCHANGED,    /* the agent's records are current */
    REG_UPDATE_DENIED        /* the subscription has ended */
};

enum reg_update_denial {
    REG_DENIAL_PERMISSION = 1, /* no token of the agent may read all records */
    REG_DENIAL_LIMIT,          /* there are too many subscriptions */
    REG_DENIAL_SIZE            /* the records do not fit into an update */
};

enum { REG_SUBSCRIPTIONS_MAX = 4096 }; /* of one agent */

/* The indexes of whole tables, which some lookups report if they are above the service's own. */
struct reg_wide_indexes {
    uint64_t nodes;     /* REG_W_NODES, with ?node-meta= */
    uint64_t instances; /* REG_W_INSTANCES, for a service without instances */
    uint64_t checks;    /* REG_W_CHECKS, for health/checks */
};

struct reg_update {
    uint8_t kind;   /* enum reg_cache_kind */
    uint8_t status; /* enum reg_update_status */
    struct slice name;
    uint64_t store_index;    /* the server's index when it read the records */
    uint64_t restored_index; /* the server's reg_restored_index() */
    uint8_t rules;           /* the server's reg_feature_version() */
    uint8_t denial;          /* enum reg_update_denial; see also reg_update_is_abridged() */
    uint64_t hash;           /* identifies the records after this update; see reg_subscribe */
    uint64_t index;          /* of a service: that of REG_W_SERVICE */
    uint64_t checks_index;   /* of a service: that of REG_W_SERVICE_CHECKS */
    struct reg_wide_indexes
        wide; /* of REG_CACHE_SYSTEM; zeros if the update does not report them */
    struct slice items;
};

/* Returns true if the service is so large that its records lack the long outputs of its checks. */
static inline bool reg_update_is_abridged(const struct reg_update *update)
{
    return update->status != REG_UPDATE_DENIED && update->denial == REG_DENIAL_SIZE;
}

enum { REG_UPDATE_SIZE_MAX = 28 * 1024 * 1024 }; /* bytes; it fits into a connection's queue */

void reg_update_encode(struct buf *out, const struct reg_update *message);
/* Decodes everything except the items. Returns 0 or E_PROTO. */
int reg_update_decode_header(struct slice in, struct reg_update *message);
/* Returns 0 after it has validated every item, E_PROTO, or E_UNSUPPORTED for a newer record. */
int reg_update_decode(struct slice payload, struct reg_update *out);

enum reg_update_item_type {
    REG_ITEM_NODE = 1,
    REG_ITEM_SERVICE,
    REG_ITEM_CHECK,
    REG_ITEM_OTHER /* no record of the catalog */
};

/* The body of a REG_ITEM_OTHER. Agents ignore types that they do not know. */
enum reg_update_extra_type {
    REG_EXTRA_ACL = 1,   /* a record of registry/acl/acl_object.h */
    REG_EXTRA_INVENTORY, /* struct reg_inventory */
    REG_EXTRA_MARKS,     /* all marks of a node (registry/catalog/agent_marks.h) */
    REG_EXTRA_SPLIT,     /* a service's split for lookups (route_split.h); empty if removed */
    REG_EXTRA_PERIODS    /* a node's maintenance and saved checks, as items (cache_periods.c) */
};

/* Services have no token, and checks have no probe. A removed record has only its key fields. */
struct reg_update_item {
    uint8_t type; /* enum reg_update_item_type */
    bool removed;
    uint8_t warmup_step; /* of a service that is warming up; otherwise 0 */
    union {
        struct reg_node node;
        struct reg_service service;
        struct reg_check check;
        struct {
            uint8_t type; /* enum reg_update_extra_type */
            struct slice body;
        } extra;
    };
};

/* Appends @item to @items, without a service's token and a check's probe. */
void reg_update_put_item(struct buf *items, const struct reg_update_item *item);
/* Reads the next item from `rd_of(update->items)`. Returns false at the end. */
bool reg_update_next(struct rd *items, struct reg_update_item *out);

/* The checks of a node that belong to no service. Several subscriptions share these records. The
 * inventory removes a check that only another subscription has reported. */
struct reg_inventory {
    struct slice node;
    bool exists;
    struct reg_list check_ids;
};
void reg_inventory_encode(struct buf *out, const struct reg_inventory *message);
/* Returns 0 or E_PROTO. */
int reg_inventory_decode(struct slice in, struct reg_inventory *message);

/* The payload of AGENT_SUBSCRIBE and AGENT_UNSUBSCRIBE. An agent may subscribe to a name again. */
struct reg_subscribe {
    uint8_t kind; /* enum reg_cache_kind */
    struct slice name;
    uint64_t hash; /* of the last update that the agent has applied; 0 requests all records */
};
void reg_subscribe_encode(struct buf *out, const struct reg_subscribe *message);
/* Returns 0 or E_PROTO. */
int reg_subscribe_decode(struct slice in, struct reg_subscribe *message);

/* Returns whether an agent can subscribe to @name. */
bool reg_cache_name_valid(enum reg_cache_kind kind, struct slice name);
/* Orders two names like slice_cmp(). Those of nodes and services are case-insensitive. */
int reg_cache_name_order(enum reg_cache_kind kind, struct slice a, struct slice b);

#endif
