/* Writes the nodes, instances and checks of an export. A member is written in its exported view. */
#include "api/migration/consul_export_private.h"
#include "api/migration/node_content.h"
#include "base/hash_map.h"
#include "registry/operator/migration.h"

struct exported_node {
    struct exporter *x;
    struct node_content content;
    struct slice name; /* in Consul */
    bool is_exported;
    struct hash_map ids; /* of its instances or its checks, without regard to case */
};

/* Consul would keep only one of two entries whose IDs differ in case. Rollcall keeps a member's. */
static void export_require_unique(struct exported_node *n, struct slice id)
{
    if (!n->is_exported && !hash_map_put(&n->ids, reg_watch_key(REG_W_NODE, id), 0)) {
        export_note(n->x, n->x->options->lost, "The case of the ID");
    }
}

/* Writes the record of an instance or a check, which is the member @field. */
static void export_entry(const struct exported_node *n,
                         const char *field,
                         const struct schema_field *table,
                         const void *record)
{
    struct msgpack_writer *w = export_begin(n->x, CONSUL_REGISTER);
    pack_bytes(w, "Node", n->name);
    pack_bool(w, "SkipNodeUpdate", true);
    pack_map(w, field);
    export_members(n->x, table, record);
    pack_end(w);
    pack_end(w);
}

static void export_service(const struct exported_node *n, struct reg_service service)
{
    struct exporter *x = n->x;
    struct reg_service stored = {.create_index = 0};
    (void)reg_service_find(x->reader, n->content.node.name, service.id, &stored); /* it exists */
    service.create_index = stored.create_index;
    service.modify_index = stored.modify_index;
    x->subject = (struct export_subject){"instance", service.id, n->content.node.name};
    export_entry(n, "Service", service_schema, &service);
    for (const struct schema_field *field = service_schema; field->name != NULL; field++) {
        if (n->is_exported && (field->flags & SCHEMA_NOT_EXPORTED) != 0 &&
            !schema_is_empty(field, &stored)) {
            export_note(x, x->options->rollcall_only, field->name);
        }
    }
}

static void export_check(const struct exported_node *n, struct reg_check check)
{
    struct exporter *x = n->x;
    struct reg_check stored;
    check.create_index = check.modify_index = x->options->index; /* for a renamed check */
    if (reg_check_find(x->reader, n->content.node.name, check.check_id, &stored)) {
        check.create_index = stored.create_index;
        check.modify_index = stored.modify_index;
        check.service_name = stored.service_name;
        check.service_tags = stored.service_tags;
    }
    check.node = n->name;
    x->subject = (struct export_subject){"check", check.check_id, n->content.node.name};
    export_entry(n, "Check", check_schema, &check);
}

static void export_node(struct exported_node *n, uint64_t create_index, uint64_t modify_index)
{
    const struct node_content *content = &n->content;
    struct node_object node = {content->node, n->x->options->datacenter};
    node.stored.name = n->name = export_node_name(n->x, content->node.name, n->is_exported);
    node.stored.create_index = create_index;
    node.stored.modify_index = modify_index;
    n->x->subject = (struct export_subject){.noun = "node", .name = content->node.name};
    export_record(n->x, CONSUL_REGISTER, node_schema, &node);
    hash_map_clear(&n->ids);
    for (size_t i = 0; i < content->services.len; i++) {
        export_service(n, content->services.items[i]);
        export_require_unique(n, content->services.items[i].id);
    }
    hash_map_clear(&n->ids);
    for (size_t i = 0; i < content->checks.len; i++) {
        export_check(n, content->checks.items[i]);
        export_require_unique(n, content->checks.items[i].check_id);
    }
}

int export_catalog(struct exporter *x)
{
    struct exported_node n = {.x = x, .is_exported = true};
    struct reg_iter all;
    struct reg_node node;
    int rc = node_content_shared(&n.content);
    if (rc == 0) {
        export_node(&n, x->options->index, x->options->index);
    }
    reg_nodes(x->reader, &all);
    while (rc == 0 && reg_nodes_next(&all, &node)) {
        n.is_exported = migration_is_member(x->reader, node.name);
        rc = node_content_load(&n.content, n.is_exported ? NODE_VIEW_EXPORTED : NODE_VIEW_STORED,
                               x->reader, node.name);
        if (rc == 0) {
            export_node(&n, node.create_index, node.modify_index);
        }
    }
    reg_iter_end(&all);
    node_content_fini(&n.content);
    hash_map_fini(&n.ids);
    return rc;
}
