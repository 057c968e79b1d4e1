/* A reading visits each record once, and compares its version with that of the last reading.
 *
 * A version is a hash of the record's indexes and of its context. The context of a check is its
 * instance, and that of a node is its instances. Another subscription of an agent can remove an
 * instance together with these records, so they are sent again whenever the instance is. */
#include "registry/cache/export.h"

#include "base/hash.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_object.h"
#include "registry/cache/record_key.h"
#include "registry/catalog/agent_marks.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/warmup.h"
#include "registry/routes/route_split.h"

enum { ABRIDGED_OUTPUT_MAX = 64 }; /* bytes */

struct reading {
    const struct reg_export *previous;
    struct reg_export next;
    struct reg_reader *rd;
    struct buf *changes;
    struct buf *complete;
    uint64_t restored_index; /* a restore can give the same indexes to other records */
    struct slice last_service;
    struct buf scratch;
    struct buf check_ids;
    struct buf periods; /* the body of REG_EXTRA_PERIODS */
    bool failed;
};

void reg_export_fini(struct reg_export *export)
{
    buf_fini(&export->services);
    buf_fini(&export->accessor);
    buf_fini(&export->keys);
    hash_map_fini(&export->versions);
    *export = (struct reg_export){.kind = export->kind, .name = export->name};
}

static uint64_t export_combine(uint64_t hash, uint64_t value)
{
    return hash64_mix(hash64_mix(hash) + value + HASH64_INIT);
}

static bool export_is_full(const struct reading *reading)
{
    return reading->next.versions.len > REG_EXPORT_RECORDS_MAX;
}

/* Encodes @item where it is needed. Returns false if this reading has visited @key before. */
static bool export_emit(struct reading *reading,
                        const struct reg_update_item *item,
                        uint64_t key,
                        uint64_t version)
{
    if (hash_map_find(&reading->next.versions, key) != NULL) {
        return false;
    }
    version = export_combine(version, reading->restored_index);
    (void)hash_map_put(&reading->next.versions, key, version); /* it is new */
    const uint64_t *previous = hash_map_find(&reading->previous->versions, key);
    if (reading->changes != NULL && (previous == NULL || *previous != version)) {
        reg_update_put_item(reading->changes, item);
    }
    if (reading->complete != NULL) {
        reg_update_put_item(reading->complete, item);
    }
    return true;
}

/* ---- services and nodes ---- */

static void export_record(struct reading *reading,
                          const struct reg_update_item *item,
                          uint64_t version)
{
    const struct record_key key = record_key_of(item);
    const uint64_t key_hash = record_key_hash(key);
    if (export_emit(reading, item, key_hash, version)) {
        record_key_append(&reading->next.keys, key);
        /* After a recovery that lost writes, a record can have its old index with other content. */
        buf_reset(&reading->scratch);
        reg_update_put_item(&reading->scratch, item);
        reading->failed = reading->failed || !buf_ok(&reading->scratch);
        reading->next.full_size += reading->scratch.len;
        const uint32_t content = crc32c(0, reading->scratch.p, reading->scratch.len);
        reading->next.hash += export_combine(key_hash + content, version);
    }
}

static void export_note_service(struct reading *reading, struct slice name)
{
    if (!slice_ieq(name, reading->last_service)) {
        reading->last_service = name;
        buf_put_bytes(&reading->next.services, name);
    }
}

static void export_check(struct reading *reading, const struct reg_check *check, uint64_t context)
{
    struct reg_update_item item = {.type = REG_ITEM_CHECK, .check = *check};
    if (check->service_id.len > 0) {
        export_note_service(reading, check->service_name);
    }
    /* The checks of a node are shared with other services, so they stay complete. */
    if (reading->next.is_abridged && check->service_id.len > 0 &&
        check->output.len > ABRIDGED_OUTPUT_MAX) {
        reading->next.full_size += check->output.len;
        item.check.output.len = 0;
    }
    export_record(reading, &item, export_combine(check->modify_index, context));
    if (reading->next.kind == REG_CACHE_NODE && reg_maintenance_period(check).len > 0) {
        reg_update_put_item(&reading->periods, &item);
    }
}

static void export_instance(struct reading *reading, const struct reg_service *service)
{
    struct reg_update_item item = {.type = REG_ITEM_SERVICE, .service = *service};
    if (reading->next.kind == REG_CACHE_SERVICE) {
        item.warmup_step = (uint8_t)(reg_warmup_step(reading->rd, service) % WARMUP_STEPS);
    }
    export_note_service(reading, service->name);
    export_record(reading, &item, export_combine(service->modify_index, item.warmup_step));

    struct reg_iter it;
    struct reg_check check;
    reg_instance_checks(reading->rd, &it, service->node, service->id);
    while (!export_is_full(reading) && reg_checks_next(&it, &check)) {
        export_check(reading, &check, service->modify_index);
        reading->next.has_detached_checks |= !slice_ieq(check.service_name, service->name);
    }
    reg_iter_end(&it);
}

/* An inventory is sent after any change of the node's checks, also if a check was added and removed
 * between two readings, and when the node returns. It is not part of the hash, which would change
 * too often. */
static void export_inventory(struct reading *reading, const struct reg_inventory *inventory)
{
    buf_reset(&reading->scratch);
    reg_inventory_encode(&reading->scratch, inventory);
    reading->failed = reading->failed || !buf_ok(&reading->scratch);
    const struct reg_update_item item = {
        .type = REG_ITEM_OTHER, .extra = {REG_EXTRA_INVENTORY, buf_slice(&reading->scratch)}};
    const struct record_key key = {.type = REG_ITEM_OTHER, .node = inventory->node};
    const uint64_t version = export_combine(
        reg_index(reading->rd, REG_W_NODE_CHECKS, inventory->node), inventory->exists);
    (void)export_emit(reading, &item, record_key_hash(key), version); /* a repeat is harmless */
}

/* Exports a node with the checks that belong to no service. */
static void export_host(struct reading *reading, struct slice name, uint64_t context)
{
    struct reg_update_item item = {.type = REG_ITEM_NODE};
    struct reg_inventory inventory = {.node = name};
    inventory.exists = reg_node_find(reading->rd, name, &item.node);
    if (inventory.exists) {
        export_record(reading, &item, export_combine(item.node.modify_index, context));
    }
    struct reg_list_builder ids;
    struct reg_iter it;
    struct reg_check check;
    buf_reset(&reading->check_ids);
    reg_list_begin(&ids, &reading->check_ids);
    reg_instance_checks(reading->rd, &it, name, slice_of(NULL, 0));
    while (!export_is_full(reading) && reg_checks_next(&it, &check)) {
        export_check(reading, &check, context);
        reg_list_add(&ids, check.check_id);
    }
    reg_iter_end(&it);
    inventory.check_ids = reg_list_end(&ids);
    reading->failed = reading->failed || !buf_ok(&reading->check_ids);
    export_inventory(reading, &inventory);
}

/* A check can keep its service name when its instance is renamed. health/checks lists it under that
 * name, although the instance belongs to another service. */
static void export_detached_checks(struct reading *reading, struct slice service)
{
    struct reg_iter it;
    struct reg_check check;
    reg_service_checks(reading->rd, &it, service);
    while (!export_is_full(reading) && reg_checks_next(&it, &check)) {
        const struct record_key key = {REG_ITEM_CHECK, check.node, check.check_id};
        if (hash_map_find(&reading->next.versions, record_key_hash(key)) == NULL) {
            reading->next.has_detached_checks = true;
            export_check(reading, &check, 0);
            export_host(reading, check.node, check.modify_index);
        }
    }
    reg_iter_end(&it);
}

/* Exports the split of @service if it applies to lookups, and otherwise its removal. */
static void export_split(struct reading *reading, struct slice service)
{
    const uint64_t key = hash64_mix(REG_EXTRA_SPLIT);
    struct reg_update_item item = {.type = REG_ITEM_OTHER, .extra = {.type = REG_EXTRA_SPLIT}};
    struct route_split split;
    if (route_split_find_for_lookups(reading->rd, service, &split)) {
        buf_reset(&reading->scratch);
        route_split_encode(&reading->scratch, &split);
        reading->failed = reading->failed || !buf_ok(&reading->scratch);
        item.extra.body = buf_slice(&reading->scratch);
        const uint64_t version = hash64(HASH64_INIT, item.extra.body);
        (void)export_emit(reading, &item, key, version); /* a service has one split */
        reading->next.hash += export_combine(key, version);
    } else if (reading->changes != NULL &&
               hash_map_find(&reading->previous->versions, key) != NULL) {
        item.removed = true;
        reg_update_put_item(reading->changes, &item);
    }
}

static void export_service(struct reading *reading, struct slice name)
{
    struct reg_iter it;
    struct reg_service service;
    uint64_t context = 0;
    export_note_service(reading, name);
    reg_instances(reading->rd, &it, name);
    bool more = reg_instances_next(&it, &service);
    while (more && !export_is_full(reading)) {
        const struct slice node = service.node;
        export_instance(reading, &service);
        context = export_combine(context, service.modify_index);
        more = reg_instances_next(&it, &service);
        if (!more || !slice_ieq(service.node, node)) { /* the instances are sorted by node */
            export_host(reading, node, context);
            context = 0;
        }
    }
    reg_iter_end(&it);
    export_detached_checks(reading, name);
    export_split(reading, name);
    reading->next.index = reg_index(reading->rd, REG_W_SERVICE, name);
    reading->next.checks_index = reg_index(reading->rd, REG_W_SERVICE_CHECKS, name);
    reading->next.hash += export_combine(reading->next.index, 0);
}

/* A new mark comes with a change of the node, so the marks need not be part of the hash. */
static void export_marks(struct reading *reading, struct slice name)
{
    struct reg_node node;
    if (!reg_node_find(reading->rd, name, &node)) {
        return;
    }
    buf_reset(&reading->scratch);
    reg_marks_read(reading->rd, node.id, &reading->scratch);
    reading->failed = reading->failed || !buf_ok(&reading->scratch);
    const struct reg_update_item item = {.type = REG_ITEM_OTHER,
                                         .extra = {REG_EXTRA_MARKS, buf_slice(&reading->scratch)}};
    if (item.extra.body.len > 0) {
        (void)export_emit(reading, &item, hash64_mix(REG_EXTRA_MARKS),
                          hash64(node.modify_index, item.extra.body));
    }
}

static bool export_saved_check(void *arg, bool is_host, const struct reg_check *check)
{
    enum { PERIODS_SIZE_MAX = 4 * 1024 * 1024 }; /* the agent lacks any further saved checks */
    struct reading *reading = arg;
    (void)is_host;
    if (check->service_id.len > 0) {
        export_note_service(reading, check->service_name);
    }
    reg_update_put_item(&reading->periods,
                        &(struct reg_update_item){.type = REG_ITEM_CHECK, .check = *check});
    return reading->periods.len < PERIODS_SIZE_MAX;
}

/* Exports the checks that a registration on the node would get, or the end of the last one. */
static void export_periods(struct reading *reading, struct slice name)
{
    const uint64_t key = hash64_mix(REG_EXTRA_PERIODS);
    reg_saved_checks_each(reading->rd, (struct reg_scope){.name = name}, export_saved_check,
                          reading);
    reading->failed = reading->failed || !buf_ok(&reading->periods);
    const struct reg_update_item item = {
        .type = REG_ITEM_OTHER, .extra = {REG_EXTRA_PERIODS, buf_slice(&reading->periods)}};
    if (item.extra.body.len > 0) {
        const uint64_t version = hash64(HASH64_INIT, item.extra.body);
        (void)export_emit(reading, &item, key, version); /* a node has one such item */
        reading->next.hash += export_combine(key, version);
    } else if (reading->changes != NULL &&
               hash_map_find(&reading->previous->versions, key) != NULL) {
        reg_update_put_item(reading->changes, &item);
    }
}

static void export_node(struct reading *reading, struct slice name)
{
    struct reg_iter it;
    struct reg_service service;
    export_host(reading, name, 0);
    export_marks(reading, name);
    reg_node_services(reading->rd, &it, name);
    while (!export_is_full(reading) && reg_node_services_next(&it, &service)) {
        export_instance(reading, &service);
    }
    reg_iter_end(&it);
    if (reg_reader_feature_version(reading->rd) >= FEATURE_SAVED_CHECKS) {
        export_periods(reading, name);
    }
    reading->next.hash += export_combine(reg_index(reading->rd, REG_W_NODE, name),
                                         reg_index(reading->rd, REG_W_NODE_CHECKS, name));
}

static void export_removals(struct reading *reading)
{
    struct record_key key;
    for (struct rd in = rd_of(buf_slice(&reading->previous->keys)); record_key_next(&in, &key);) {
        if (hash_map_find(&reading->next.versions, record_key_hash(key)) == NULL) {
            const struct reg_update_item removal = record_key_removal(key);
            reg_update_put_item(reading->changes, &removal);
        }
    }
}

/* ---- ACLs ---- */

/* Exports the fields of @acl that authorization needs. A token's sealed secret is not among them.
 */
static void export_acl(struct reading *reading, const struct reg_acl *acl)
{
    struct reg_acl stripped = *acl;
    stripped.config = slice_of(NULL, 0);
    stripped.description = slice_of(NULL, 0);
    stripped.method = slice_of(NULL, 0);
    if (acl->kind == REG_ACL_TOKEN && acl->method.len > 0 && acl->expires_ns != 0) {
        stripped.ttl_ns = acl->expires_ns - acl->created_ns; /* see acl_known_add() */
    }
    buf_reset(&reading->scratch);
    reg_acl_encode(&reading->scratch, &stripped);
    reading->failed = reading->failed || !buf_ok(&reading->scratch);
    const struct reg_update_item item = {.type = REG_ITEM_OTHER,
                                         .extra = {REG_EXTRA_ACL, buf_slice(&reading->scratch)}};
    const uint64_t key = hash64(hash64_mix(acl->kind), acl->id);
    if (export_emit(reading, &item, key, acl->modify_index)) {
        reading->next.hash += export_combine(
            key, crc32c(0, item.extra.body.p, item.extra.body.len) + acl->modify_index);
    }
}

static void export_policies(struct reading *reading, struct reg_list ids)
{
    struct reg_acl policy;
    struct slice id;
    for (struct rd in = reg_list_iter(ids); reg_list_next(&in, &id);) {
        if (reg_acl_find(reading->rd, REG_ACL_POLICY, id, &policy)) {
            export_acl(reading, &policy);
        }
    }
}

static void export_token(struct reading *reading, const struct reg_acl *token)
{
    struct reg_acl role;
    struct slice id;
    buf_add_slice(&reading->next.accessor, token->id);
    export_acl(reading, token);
    export_policies(reading, token->policies);
    for (struct rd in = reg_list_iter(token->roles); reg_list_next(&in, &id);) {
        if (reg_acl_find(reading->rd, REG_ACL_ROLE, id, &role)) {
            export_acl(reading, &role);
            export_policies(reading, role.policies);
        }
    }
}

static void export_system(struct reading *reading)
{
    struct reg_acl acl;
    if (reg_acl_find(reading->rd, REG_ACL_SYSTEM, SLICE_LIT("system"), &acl)) {
        export_acl(reading, &acl);
    }
    if (reg_acl_find(reading->rd, REG_ACL_SYSTEM, SLICE_LIT("settings"), &acl)) {
        export_acl(reading, &acl);
    }
    if (reg_acl_find(reading->rd, REG_ACL_TOKEN, SLICE_LIT(ACL_ANONYMOUS_ID), &acl)) {
        export_token(reading, &acl);
    }
}

/* ---- readings ---- */

static void export_visit(struct reading *reading)
{
    const struct slice name = reading->next.name;
    struct reg_acl token;
    switch (reading->next.kind) {
        case REG_CACHE_SYSTEM:
            export_system(reading);
            break;
        case REG_CACHE_NODE:
            export_node(reading, name);
            break;
        case REG_CACHE_SERVICE:
            export_service(reading, name);
            break;
        case REG_CACHE_TOKEN:
            if (reg_acl_find_secret(reading->rd, (const unsigned char *)name.p, &token)) {
                export_token(reading, &token);
            }
            break;
    }
}

static int export_status(const struct reading *reading)
{
    const struct reg_export *next = &reading->next;
    if (export_is_full(reading)) {
        return E_TOOBIG;
    }
    const bool failed = reading->failed || next->versions.failed || !buf_ok(&next->keys) ||
                        !buf_ok(&next->services) || !buf_ok(&next->accessor);
    return failed ? E_NOMEM : 0;
}

int reg_export_read(struct reg_export *export,
                    struct reg_reader *rd,
                    struct buf *changes,
                    struct buf *complete)
{
    struct reading reading = {
        .previous = export,
        .next = {.kind = export->kind, .name = export->name, .is_abridged = export->is_abridged},
        .rd = rd,
        .changes = changes,
        .complete = complete,
        .restored_index = reg_restored_index(rd)};
    export_visit(&reading);
    if (changes != NULL) {
        export_removals(&reading);
    }
    buf_fini(&reading.scratch);
    buf_fini(&reading.check_ids);
    buf_fini(&reading.periods);
    const int rc = export_status(&reading);
    if (rc != 0) {
        reg_export_fini(&reading.next);
        return rc;
    }
    reading.next.hash = export_combine(reading.next.hash, reading.restored_index) | 1;
    reg_export_fini(export);
    *export = reading.next;
    return 0;
}
