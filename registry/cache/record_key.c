/* A list is the concatenation of the type, node and ID of each key. */
#include "registry/cache/record_key.h"

#include "base/hash.h"
#include "registry/watch.h"

struct record_key record_key_of(const struct reg_update_item *item)
{
    if (item->type == REG_ITEM_SERVICE) {
        return (struct record_key){item->type, item->service.node, item->service.id};
    }
    if (item->type == REG_ITEM_CHECK) {
        return (struct record_key){item->type, item->check.node, item->check.check_id};
    }
    return (struct record_key){.type = item->type, .node = item->node.name};
}

struct reg_update_item record_key_removal(struct record_key key)
{
    struct reg_update_item item = {.type = key.type, .removed = true};
    if (key.type == REG_ITEM_SERVICE) {
        item.service = (struct reg_service){.node = key.node, .id = key.id};
    } else if (key.type == REG_ITEM_CHECK) {
        item.check = (struct reg_check){.node = key.node, .check_id = key.id};
    } else {
        item.node = (struct reg_node){.name = key.node};
    }
    return item;
}

uint64_t record_key_hash(struct record_key key)
{
    const uint64_t node = reg_watch_key(REG_W_NODE, key.node);
    return hash64_mix(hash64(hash64_mix(node + key.type), key.id));
}

void record_key_append(struct buf *list, struct record_key key)
{
    buf_put_u8(list, key.type);
    buf_put_bytes(list, key.node);
    buf_put_bytes(list, key.id);
}

bool record_key_next(struct rd *list, struct record_key *out)
{
    if (rd_left(list) == 0) {
        return false;
    }
    out->type = rd_u8(list);
    out->node = rd_bytes(list);
    out->id = rd_bytes(list);
    return rd_ok(list);
}
