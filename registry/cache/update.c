/* Numbers are little-endian, and each slice follows its length as a u32 (base/buf.h).
 *
 *     update  u8 kind, u8 status, u8 rules, u8 denial, name, u64 store index, u64 restored index,
 *             u64 hash, u64 index, u64 checks index,
 *             3 u64 table-wide indexes (only for REG_CACHE_SYSTEM), items
 *     item    u8 type, u8 removed, u8 detail, body
 *
 * The body is a record of model.h, or the node and ID of a removed one. The detail is the warm-up
 * step of a service, or the type of a REG_ITEM_OTHER. */
#include "registry/cache/update.h"

#include "registry/acl/acl_object.h"
#include "registry/catalog/warmup.h"
#include "registry/codec.h"
#include "registry/feature.h"
#include "registry/ports.h"
#include "registry/routes/route_split.h"

/* A cache counts on from the highest index that it has received, which must leave room for that. */
#define UPDATE_INDEX_MAX (UINT64_C(1) << 62)

enum { UPDATE_SPLIT_MAX = 4096 }; /* bytes; more than route_split_encode() writes */

bool reg_cache_name_valid(enum reg_cache_kind kind, struct slice name)
{
    switch (kind) {
        case REG_CACHE_SYSTEM:
            return name.len == 0;
        case REG_CACHE_NODE:
        case REG_CACHE_SERVICE:
            return name.len > 0 && name.len <= REG_NAME_MAX;
        case REG_CACHE_TOKEN:
            return name.len == REG_ACL_HASH;
    }
    return false;
}

int reg_cache_name_order(enum reg_cache_kind kind, struct slice a, struct slice b)
{
    if (kind == REG_CACHE_TOKEN) {
        return slice_cmp(a, b);
    }
    for (size_t i = 0; i < a.len && i < b.len; i++) {
        const int difference = slice_lower(a.p[i]) - slice_lower(b.p[i]);
        if (difference != 0) {
            return difference;
        }
    }
    return (a.len > b.len) - (a.len < b.len);
}

CODEC(reg_subscribe,
      E_PROTO,
      ALLOW_TRAILING,
      U8(kind),
      BYTES(name),
      U64(hash),
      CHECK(reg_cache_name_valid(m->kind, m->name)));

CODEC(reg_inventory,
      E_PROTO,
      ALLOW_TRAILING,
      BYTES(node),
      BOOL(exists),
      VALID_LIST(check_ids),
      CHECK(m->node.len > 0));

/* ---- items ---- */

static void update_strip_secrets(struct reg_update_item *item)
{
    if (item->type == REG_ITEM_SERVICE) {
        item->service.token = slice_of(NULL, 0);
    } else if (item->type == REG_ITEM_CHECK) {
        item->check.probe = (struct reg_probe){.kind = REG_PROBE_NONE};
        item->check.since.len = item->check.since.len < REG_SINCE_SIZE ? 0 : REG_SINCE_SIZE;
    }
}

static void update_put_removal(struct buf *out, const struct reg_update_item *item)
{
    if (item->type == REG_ITEM_NODE) {
        buf_put_bytes(out, item->node.name);
        buf_put_bytes(out, slice_of(NULL, 0));
    } else if (item->type == REG_ITEM_SERVICE) {
        buf_put_bytes(out, item->service.node);
        buf_put_bytes(out, item->service.id);
    } else {
        buf_put_bytes(out, item->check.node);
        buf_put_bytes(out, item->check.check_id);
    }
}

static void update_put_body(struct buf *out, const struct reg_update_item *item)
{
    if (item->type == REG_ITEM_OTHER) {
        buf_add_slice(out, item->extra.body);
    } else if (item->removed) {
        update_put_removal(out, item);
    } else if (item->type == REG_ITEM_NODE) {
        reg_node_encode(out, &item->node);
    } else if (item->type == REG_ITEM_SERVICE) {
        reg_service_encode(out, &item->service);
    } else {
        reg_check_encode(out, &item->check);
    }
}

void reg_update_put_item(struct buf *items, const struct reg_update_item *item)
{
    struct reg_update_item stripped = *item;
    update_strip_secrets(&stripped);
    buf_put_u8(items, item->type);
    buf_put_u8(items, item->removed);
    buf_put_u8(items, item->type == REG_ITEM_OTHER ? item->extra.type : item->warmup_step);
    const size_t at = codec_length_begin(items);
    update_put_body(items, &stripped);
    codec_length_end(items, at);
}

static int update_read_removal(struct slice body, struct reg_update_item *out)
{
    struct rd in = rd_of(body);
    const struct slice node = rd_bytes(&in);
    const struct slice id = rd_bytes(&in);
    if (out->type == REG_ITEM_NODE) {
        out->node = (struct reg_node){.name = node};
    } else if (out->type == REG_ITEM_SERVICE) {
        out->service = (struct reg_service){.node = node, .id = id};
    } else {
        out->check = (struct reg_check){.node = node, .check_id = id};
    }
    return rd_ok(&in) ? 0 : E_PROTO;
}

static int update_read_record(struct slice body, struct reg_update_item *out)
{
    int rc;
    if (out->type == REG_ITEM_NODE) {
        rc = reg_node_decode(body, &out->node);
    } else if (out->type == REG_ITEM_SERVICE) {
        rc = reg_service_decode(body, &out->service);
    } else {
        rc = reg_check_decode(body, &out->check);
    }
    update_strip_secrets(out);
    return rc == 0 ? 0 : E_UNSUPPORTED;
}

static int update_read_item(struct rd *items, struct reg_update_item *out)
{
    out->type = rd_u8(items);
    out->removed = rd_u8(items) != 0;
    const uint8_t detail = rd_u8(items);
    const struct slice body = rd_bytes(items);
    if (!rd_ok(items) || out->type < REG_ITEM_NODE || out->type > REG_ITEM_OTHER) {
        return E_PROTO;
    }
    out->warmup_step = out->type == REG_ITEM_SERVICE ? detail : 0;
    if (out->type == REG_ITEM_OTHER) {
        out->extra.type = detail;
        out->extra.body = body;
        return 0;
    }
    return out->removed ? update_read_removal(body, out) : update_read_record(body, out);
}

bool reg_update_next(struct rd *items, struct reg_update_item *out)
{
    return rd_left(items) > 0 && update_read_item(items, out) == 0;
}

/* ---- validation ---- */

static bool update_map_valid(struct reg_list map)
{
    return reg_list_valid(map) && reg_list_count(map) % 2 == 0;
}

/* Returns whether @update may contain a record of @node. */
static bool update_covers_node(const struct reg_update *update, struct slice node)
{
    if (update->kind == REG_CACHE_NODE) {
        return slice_ieq(node, update->name);
    }
    return update->kind == REG_CACHE_SERVICE && node.len > 0;
}

static bool update_service_valid(const struct reg_update *update,
                                 const struct reg_update_item *item)
{
    const struct reg_service *service = &item->service;
    if (!update_covers_node(update, service->node) || service->id.len == 0) {
        return false;
    }
    if (item->removed) {
        return true;
    }
    if (update->kind == REG_CACHE_SERVICE && !slice_ieq(service->name, update->name)) {
        return false;
    }
    return service->name.len > 0 && service->origin <= REG_ORIGIN_CLUSTER &&
           item->warmup_step < WARMUP_STEPS && reg_list_valid(service->tags) &&
           update_map_valid(service->tagged) && update_map_valid(service->meta) &&
           reg_ports_valid(service->ports);
}

static bool update_check_valid(const struct reg_update *update, const struct reg_check *check)
{
    return update_covers_node(update, check->node) && check->check_id.len > 0 &&
           check->origin <= REG_ORIGIN_CLUSTER && reg_list_valid(check->service_tags);
}

static bool update_acl_valid(const struct reg_update *update, const struct reg_acl *acl)
{
    if (update->kind != REG_CACHE_SYSTEM && update->kind != REG_CACHE_TOKEN) {
        return false;
    }
    switch (acl->kind) {
        case REG_ACL_TOKEN:
            return update->kind == REG_CACHE_SYSTEM ? acl->secret.len == REG_ACL_HASH
                                                    : slice_eq(acl->secret, update->name);
        case REG_ACL_POLICY:
        case REG_ACL_ROLE:
            return true;
        case REG_ACL_SYSTEM:
            return update->kind == REG_CACHE_SYSTEM && acl->secret.len == REG_ACL_SALT;
        default:
            return false;
    }
}

static int update_check_extra(const struct reg_update *update, uint8_t type, struct slice body)
{
    if (type == REG_EXTRA_ACL) {
        struct reg_acl acl;
        if (reg_acl_decode(body, &acl) != 0) {
            return E_UNSUPPORTED;
        }
        return update_acl_valid(update, &acl) ? 0 : E_PROTO;
    }
    struct reg_update_item item;
    for (struct rd in = rd_of(body); type == REG_EXTRA_PERIODS && rd_left(&in) > 0;) {
        if (!reg_update_next(&in, &item) || item.type != REG_ITEM_CHECK || item.removed ||
            !update_check_valid(update, &item.check)) {
            return E_PROTO;
        }
    }
    if (type == REG_EXTRA_INVENTORY) {
        struct reg_inventory inventory;
        const bool valid = reg_inventory_decode(body, &inventory) == 0 &&
                           update_covers_node(update, inventory.node);
        return valid ? 0 : E_PROTO;
    }
    return 0;
}

static int update_check_split(const struct reg_update *update, const struct reg_update_item *item)
{
    const struct slice body = item->extra.body;
    if (update->kind != REG_CACHE_SERVICE || body.len > UPDATE_SPLIT_MAX) {
        return E_PROTO;
    }
    if (item->removed) {
        return body.len == 0 ? 0 : E_PROTO;
    }
    struct route_split split;
    if (route_split_parse(body, &split, NULL) != 0) {
        return E_UNSUPPORTED; /* a later release may allow more */
    }
    return split.for_lookups ? 0 : E_PROTO;
}

static int update_check_item(const struct reg_update *update, const struct reg_update_item *item)
{
    if (item->removed && update->status != REG_UPDATE_CHANGES) {
        return E_PROTO;
    }
    if (item->type == REG_ITEM_OTHER && item->extra.type == REG_EXTRA_SPLIT) {
        return update_check_split(update, item);
    }
    if (item->type == REG_ITEM_OTHER) {
        return update_check_extra(update, item->extra.type, item->extra.body);
    }
    bool valid;
    if (item->type == REG_ITEM_NODE) {
        valid = update_covers_node(update, item->node.name) &&
                update_map_valid(item->node.tagged) && update_map_valid(item->node.meta);
    } else if (item->type == REG_ITEM_SERVICE) {
        valid = update_service_valid(update, item);
    } else {
        valid = update_check_valid(update, &item->check);
    }
    return valid ? 0 : E_PROTO;
}

/* ---- updates ---- */

static bool update_status_valid(const struct reg_update *update)
{
    switch (update->status) {
        case REG_UPDATE_COMPLETE:
            return true;
        case REG_UPDATE_CHANGES: /* ACL records are always sent completely */
            return update->kind == REG_CACHE_NODE || update->kind == REG_CACHE_SERVICE;
        case REG_UPDATE_UNCHANGED:
        case REG_UPDATE_DENIED:
            return update->items.len == 0;
        default:
            return false;
    }
}

static bool update_indexes_valid(const struct reg_update *update)
{
    const uint64_t limit = update->store_index;
    return limit <= UPDATE_INDEX_MAX && update->index <= limit && update->checks_index <= limit &&
           update->wide.nodes <= limit && update->wide.instances <= limit &&
           update->wide.checks <= limit;
}

FIELDS(reg_update,
       CLEAR(),
       U8(kind),
       U8(status),
       U8(rules),
       U8(denial),
       BYTES(name),
       U64(store_index),
       U64(restored_index),
       U64(hash),
       U64(index),
       U64(checks_index),
       WHEN(m->kind == REG_CACHE_SYSTEM, U64(wide.nodes), U64(wide.instances), U64(wide.checks)),
       BYTES(items),
       CHECK(update_indexes_valid(m) && update_status_valid(m)),
       CHECK(reg_cache_name_valid(m->kind, m->name)));
ENCODER(reg_update_encode, reg_update);
DECODER(reg_update_decode_header, reg_update, E_PROTO, ALLOW_TRAILING);

int reg_update_decode(struct slice payload, struct reg_update *out)
{
    int rc = reg_update_decode_header(payload, out);
    struct rd items = rd_of(out->items);
    while (rc == 0 && rd_left(&items) > 0) {
        struct reg_update_item item;
        rc = update_read_item(&items, &item);
        if (rc == 0) {
            rc = update_check_item(out, &item);
        }
    }
    return rc;
}
