/* The records are first encoded into one buffer, each after a byte for its kind. They are decoded
 * when the buffer is complete, because it moves while it grows. */
#include "api/migration/node_content.h"

#include "api/json/mesh_types.h"
#include "api/json/objects.h"
#include "api/migration/consul_json.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/operator/migration.h"
#include "registry/query/members.h"

enum record_kind { RECORD_NODE, RECORD_SERVICE, RECORD_CHECK };

#define NO_TEXT slice_of(NULL, 0)

/* ---- loading ---- */

/* Moves content->scratch into the records. */
static void content_keep(struct node_content *content, enum record_kind kind)
{
    buf_put_u8(&content->records, (uint8_t)kind);
    buf_put_bytes(&content->records, buf_slice(&content->scratch));
    content->records.failed =
        content->records.failed || !buf_ok(&content->scratch) || content->memory.out_of_memory;
    buf_reset(&content->scratch);
    fields_reset(&content->memory);
}

/* Consul adds keys of its own: consul-version to a node that shares an address with an agent, and
 * virtual addresses to the instances of the mesh. */
static struct reg_list content_without_consul_keys(struct fields *memory, struct reg_list map)
{
    struct buf storage = BUF_INIT;
    struct reg_list_builder list;
    struct schema_tuple entry;
    reg_list_begin(&list, &storage);
    for (struct rd all = reg_list_iter(map); schema_next_tuple(&all, 2, &entry);) {
        if (!slice_is(entry.item[0], "consul-version") &&
            !slice_starts(entry.item[0], SLICE_LIT("consul-virtual"))) {
            reg_list_add(&list, entry.item[0]);
            reg_list_add(&list, entry.item[1]);
        }
    }
    return fields_keep_list(memory, &list);
}

static int on_content_json(const char *bytes, size_t size, void *text)
{
    buf_add(text, bytes, size);
    return 0;
}

static struct slice content_exported_mesh(struct fields *memory,
                                          const struct mesh_type *type,
                                          struct slice text)
{
    struct buf sorted = BUF_INIT;
    bool is_complete;
    json_t *value = mesh_export(type, text, &is_complete);
    sorted.failed = value != NULL && json_dump_callback(value, on_content_json, &sorted,
                                                        JSON_COMPACT | JSON_SORT_KEYS) != 0;
    json_decref(value);
    return fields_keep(memory, &sorted);
}

/* In the exported view, reduces @record to the values that Consul gets, and gives them one form
 * whether they come from Rollcall or from Consul. They are valid until content_keep(). */
static void content_apply_view(struct node_content *content,
                               const struct schema_field *table,
                               void *record)
{
    if (content->view != NODE_VIEW_EXPORTED) {
        return;
    }
    for (const struct schema_field *field = table; field->name != NULL; field++) {
        void *value = (char *)record + field->offset;
        if ((field->flags & SCHEMA_NOT_EXPORTED) != 0 || schema_is_empty(field, record)) {
            memset(value, 0, field->size);
        } else if (field->type == SCHEMA_MESH) {
            *(struct slice *)value =
                content_exported_mesh(&content->memory, field->mesh, *(struct slice *)value);
        } else if (field->type == SCHEMA_MAP || field->type == SCHEMA_ADDRESSES) {
            *(struct reg_list *)value =
                content_without_consul_keys(&content->memory, *(struct reg_list *)value);
        }
    }
}

static void content_add_node(struct node_content *content, struct reg_node node)
{
    struct node_object object = {.stored = node};
    object.stored.create_index = object.stored.modify_index = 0;
    content_apply_view(content, node_schema, &object);
    reg_node_encode(&content->scratch, &object.stored);
    content_keep(content, RECORD_NODE);
}

static void content_add_service(struct node_content *content, struct reg_service service)
{
    service.node = NO_TEXT;
    service.create_index = service.modify_index = 0;
    if (content->view == NODE_VIEW_EXPORTED && service.origin == REG_ORIGIN_SYSTEM) {
        return; /* `consul` must resolve to one cluster only */
    }
    content_apply_view(content, service_schema, &service);
    reg_service_encode(&content->scratch, &service);
    content_keep(content, RECORD_SERVICE);
}

static void content_add_check(struct node_content *content, struct reg_check check)
{
    const bool is_node_health = slice_is(check.check_id, REG_SERF_HEALTH);
    if (is_node_health) {
        content->has_agent = true;
        content->is_alive = reg_status_of(check.status) == REG_PASSING;
    }
    if (check.service_id.len > 0) { /* both catalogs copy these from the instance */
        check.service_name = check.service_tags.raw = NO_TEXT;
    }
    check.node = check.since = NO_TEXT;
    check.create_index = check.modify_index = 0;
    if (content->view == NODE_VIEW_MIRRORED) {
        check.probe = (struct reg_probe){.kind = REG_PROBE_NONE};
    } else if (content->view == NODE_VIEW_EXPORTED && slice_is(check.service_id, "consul")) {
        return; /* Consul cannot store a check without its instance */
    } else if (content->view == NODE_VIEW_EXPORTED && is_node_health) {
        check.check_id = SLICE_LIT(MIGRATION_HEALTH_CHECK);
    }
    content_apply_view(content, check_schema, &check);
    reg_check_encode(&content->scratch, &check);
    content_keep(content, RECORD_CHECK);
}

static void content_begin(struct node_content *content, enum node_view view)
{
    content->exists = content->has_agent = content->is_alive = false;
    content->node = (struct reg_node){.name = NO_TEXT};
    content->services.len = content->checks.len = 0;
    content->view = view;
    buf_reset(&content->records);
}

static int content_order_services(const void *a, const void *b)
{
    return slice_cmp(((const struct reg_service *)a)->id, ((const struct reg_service *)b)->id);
}

static int content_order_checks(const void *a, const void *b)
{
    const struct reg_check *left = a;
    const struct reg_check *right = b;
    const int order = slice_cmp(left->service_id, right->service_id);
    return order != 0 ? order : slice_cmp(left->check_id, right->check_id);
}

static int content_end(struct node_content *content)
{
    bool ok = buf_ok(&content->records);
    for (struct rd all = rd_of(buf_slice(&content->records)); ok && rd_left(&all) > 0;) {
        const uint8_t kind = rd_u8(&all);
        const struct slice record = rd_bytes(&all);
        struct reg_service service;
        struct reg_check check;
        if (kind == RECORD_NODE) {
            ok = content->exists = reg_node_decode(record, &content->node) == 0;
        } else if (kind == RECORD_SERVICE) {
            ok = reg_service_decode(record, &service) == 0 &&
                 vector_push(&content->services, &service);
        } else {
            ok = reg_check_decode(record, &check) == 0 && vector_push(&content->checks, &check);
        }
    }
    if (content->services.len > 1) {
        qsort(content->services.items, content->services.len, sizeof(struct reg_service),
              content_order_services);
    }
    if (content->checks.len > 1) {
        qsort(content->checks.items, content->checks.len, sizeof(struct reg_check),
              content_order_checks);
    }
    return ok ? 0 : E_NOMEM;
}

int node_content_load(struct node_content *content,
                      enum node_view view,
                      struct reg_reader *reader,
                      struct slice name)
{
    struct reg_node node;
    struct reg_service service;
    struct reg_check check;
    struct reg_iter all;
    content_begin(content, view);
    if (!reg_node_find(reader, name, &node)) {
        return 0;
    }
    content_add_node(content, node);
    reg_node_services(reader, &all, name);
    while (reg_node_services_next(&all, &service)) {
        content_add_service(content, service);
    }
    reg_iter_end(&all);
    reg_node_checks(reader, &all, name);
    while (reg_checks_next(&all, &check)) {
        content_add_check(content, check);
    }
    reg_iter_end(&all);
    return content_end(content);
}

/* The mark of an imported check would let it expire, although the mirror keeps it current. */
static int on_content_record(void *arg, const char *table, struct slice record)
{
    struct reg_node node;
    struct reg_service service;
    struct reg_check check;
    if (strcmp(table, "nodes") == 0 && reg_node_decode(record, &node) == 0) {
        content_add_node(arg, node);
    } else if (strcmp(table, "services") == 0 && reg_service_decode(record, &service) == 0) {
        content_add_service(arg, service);
    } else if (strcmp(table, "checks") == 0 && reg_check_decode(record, &check) == 0) {
        if (check.probe.kind == REG_PROBE_NONE) {
            check.probe.header.raw = NO_TEXT;
        }
        content_add_check(arg, check);
    } else {
        return E_CORRUPT;
    }
    return 0;
}

static int content_require_unique_ids(const struct node_content *content, struct errmsg *e)
{
    const struct reg_service *services = content->services.items;
    const struct reg_check *checks = content->checks.items;
    for (size_t i = 1; i < content->services.len; i++) {
        if (content_order_services(&services[i - 1], &services[i]) == 0) {
            return err_set(e, E_INVAL, "the service ID \"%.*s\" is listed twice",
                           SLICE_ARGS(services[i].id));
        }
    }
    for (size_t i = 1; i < content->checks.len; i++) {
        if (content_order_checks(&checks[i - 1], &checks[i]) == 0) {
            return err_set(e, E_INVAL, "the check ID \"%.*s\" is listed twice",
                           SLICE_ARGS(checks[i].check_id));
        }
    }
    return 0;
}

int node_content_parse(struct node_content *content,
                       enum node_view view,
                       struct slice text,
                       struct errmsg *e)
{
    const struct consul_import_options options = {.skip_unknown = false};
    const struct consul_json_sink sink = {on_content_record, content};
    content_begin(content, view);
    const int rc = consul_json_convert(&options, CONSUL_REGISTER, text, &sink, e);
    if (rc != 0) {
        return rc;
    }
    if (content_end(content) != 0) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return content_require_unique_ids(content, e);
}

int node_content_shared(struct node_content *content)
{
    content_begin(content, NODE_VIEW_EXPORTED);
    content_add_node(content, (struct reg_node){.name = SLICE_LIT(MIGRATION_SHARED_NODE),
                                                .address = SLICE_LIT("127.0.0.1")});
    content_add_check(content, (struct reg_check){.check_id = SLICE_LIT(REG_SERF_HEALTH),
                                                  .name = SLICE_LIT("Rollcall cluster"),
                                                  .status = SLICE_LIT("passing")});
    return content_end(content);
}

void node_content_fini(struct node_content *content)
{
    vector_fini(&content->services);
    vector_fini(&content->checks);
    buf_fini(&content->records);
    buf_fini(&content->scratch);
}

/* ---- comparing ---- */

struct comparison {
    const struct node_content *want;
    const struct node_content *have;
    const struct node_changes *changes;
    size_t next_check; /* of `want` */
    VECTOR(struct reg_check) changed;
};

const struct reg_service *node_content_find_service(const struct node_content *content,
                                                    struct slice id)
{
    const struct reg_service key = {.id = id};
    return content->services.len == 0
               ? NULL
               : bsearch(&key, content->services.items, content->services.len, sizeof key,
                         content_order_services);
}

static bool content_has_check(const struct node_content *content, const struct reg_check *check)
{
    const struct reg_check *found = content->checks.len == 0
                                        ? NULL
                                        : bsearch(check, content->checks.items, content->checks.len,
                                                  sizeof *check, content_order_checks);
    return found != NULL && reg_check_same(found, check);
}

/* Puts @change with the checks of the instance @service_id that differ. A changed instance needs
 * all of them, because they repeat its name and tags. */
static int compare_group(struct comparison *c, struct reg_register change, struct slice service_id)
{
    c->changed.len = 0;
    for (; c->next_check < c->want->checks.len; c->next_check++) {
        const struct reg_check *check = &c->want->checks.items[c->next_check];
        const int order = slice_cmp(check->service_id, service_id);
        if (order > 0) {
            break;
        }
        const bool is_needed =
            (change.flags & REG_REG_SERVICE) != 0 || !content_has_check(c->have, check);
        if (order == 0 && is_needed && !vector_push(&c->changed, check)) {
            return E_NOMEM;
        }
    }
    int rc = 0;
    for (size_t sent = 0; rc == 0 && (change.flags != 0 || sent < c->changed.len);) {
        change.n_checks = (unsigned)MIN(c->changed.len - sent, REG_CHECKS_MAX);
        change.checks = change.n_checks > 0 ? c->changed.items + sent : NULL;
        rc = c->changes->put(c->changes->arg, &change);
        sent += change.n_checks;
        change.flags = 0;
    }
    return rc;
}

static int compare_puts(struct comparison *c)
{
    struct reg_node known = c->have->node;
    known.name = c->want->node.name;
    const bool same_node = c->have->exists && reg_node_same(&known, &c->want->node);
    struct reg_register change = {.flags = same_node ? 0 : REG_REG_NODE, .node = c->want->node};
    int rc = compare_group(c, change, NO_TEXT);
    for (size_t i = 0; rc == 0 && i < c->want->services.len; i++) {
        change.service = c->want->services.items[i];
        const struct reg_service *had = node_content_find_service(c->have, change.service.id);
        change.flags = had != NULL && reg_service_same(had, &change.service) ? 0 : REG_REG_SERVICE;
        rc = compare_group(c, change, change.service.id);
    }
    return rc;
}

/* The checks of a removed instance go with it. Removing them first would make it look healthy. */
static int compare_removals(const struct comparison *c)
{
    struct hash_map wanted = {0};
    for (size_t i = 0; i < c->want->checks.len; i++) {
        (void)hash_map_put(&wanted, hash64(HASH64_INIT, c->want->checks.items[i].check_id), 0);
    }
    int rc = wanted.failed ? E_NOMEM : 0;
    for (size_t i = 0; rc == 0 && i < c->have->services.len; i++) {
        const struct reg_deregister change = {.node = c->want->node.name,
                                              .service_id = c->have->services.items[i].id};
        if (node_content_find_service(c->want, change.service_id) == NULL) {
            rc = c->changes->remove(c->changes->arg, &change);
        }
    }
    for (size_t i = 0; rc == 0 && i < c->have->checks.len; i++) {
        const struct reg_check *check = &c->have->checks.items[i];
        const bool owner_stays = check->service_id.len == 0 ||
                                 node_content_find_service(c->want, check->service_id) != NULL;
        if (owner_stays && hash_map_find(&wanted, hash64(HASH64_INIT, check->check_id)) == NULL) {
            rc = c->changes->remove(
                c->changes->arg,
                &(struct reg_deregister){.node = c->want->node.name, .check_id = check->check_id});
        }
    }
    hash_map_fini(&wanted);
    return rc;
}

int node_content_compare(const struct node_content *want,
                         const struct node_content *have,
                         const struct node_changes *changes)
{
    struct comparison comparison = {.want = want, .have = have, .changes = changes};
    const int rc = compare_puts(&comparison);
    vector_fini(&comparison.changed);
    return rc != 0 ? rc : compare_removals(&comparison);
}
