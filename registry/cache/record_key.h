/* The key of a node, instance or check, and lists of such keys. Pure. */
#ifndef REGISTRY_CACHE_RECORD_KEY_H_
#define REGISTRY_CACHE_RECORD_KEY_H_

#include "registry/cache/update.h"

struct record_key {
    uint8_t type; /* enum reg_update_item_type */
    struct slice node;
    struct slice id; /* empty for a node */
};

/* Returns the key of @item, which is not a REG_ITEM_OTHER. */
struct record_key record_key_of(const struct reg_update_item *item);
/* Returns the item that removes the record. */
struct reg_update_item record_key_removal(struct record_key key);
/* Returns a hash that is equal on all machines, and for all spellings of the node. */
uint64_t record_key_hash(struct record_key key);

void record_key_append(struct buf *list, struct record_key key);
/* Reads the next key of a list. Returns false at the end. */
bool record_key_next(struct rd *list, struct record_key *out);

#endif
