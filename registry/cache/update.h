/* An update: the records of one subscription, as a server sends them to a client agent.
 *
 * The functions are pure. An agent treats an update as untrusted input. */
#ifndef REGISTRY_CACHE_UPDATE_H_
#define REGISTRY_CACHE_UPDATE_H_

#include "registry/model.h"

enum reg_cache_kind {
    REG_CACHE_SYSTEM = 1, /* the ACL mode, the salt and the anonymous token; the name is empty */
    REG_CACHE_NODE,       /* a node with its services and checks */
    REG_CACHE_SERVICE,    /* the instances of a service with their nodes and checks */
    REG_CACHE_TOKEN       /* a token with its roles and policies; the name is the secret's hash */
};

enum reg_update_status {
    REG_UPDATE_COMPLETE = 1, /* the items replace all records of the subscription */
    REG_UPDATE_CHANGES,      /* the items are the changed and the removed records */
    REG_UPDATE_UNCHANGED,    /* the agent's records are current */
    REG_UPDATE_DENIED        /* the subscription has ended */
};

struct reg_update {
    uint8_t kind;   /* enum reg_cache_kind */
    uint8_t status; /* enum reg_update_status */
    struct slice name;
    uint64_t store_index;    /* the server's index when it read the records */
    uint64_t restored_index; /* the server's reg_restored_index() */
    struct slice items;
};

/* Returns 0 after it has validated every item, E_PROTO, or E_UNSUPPORTED for a newer record. */
int reg_update_decode(struct slice payload, struct reg_update *out);

enum reg_update_item_type {
    REG_ITEM_NODE = 1,
    REG_ITEM_SERVICE,
    REG_ITEM_CHECK,
    REG_ITEM_OTHER /* concerns only the cache */
};

/* Services have no token, and checks have no probe. A removed record has only its key fields. */
struct reg_update_item {
    uint8_t type; /* enum reg_update_item_type */
    bool removed;
    union {
        struct reg_node node;
        struct reg_service service;
        struct reg_check check;
    };
};

/* Reads the next item from `rd_of(update->items)`. Returns false at the end. */
bool reg_update_next(struct rd *items, struct reg_update_item *out);

#endif
