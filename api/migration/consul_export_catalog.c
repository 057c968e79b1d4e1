/* Writes the nodes, instances and checks of an export. A member is written in its exported view. */
#include "api/json/decode.h"
#include "api/migration/consul_export_private.h"
#include "api/migration/node_content.h"
#include "base/duration.h"
#include "registry/migration.h"

struct exported_node {
    struct exporter *x;
    struct node_content content;
    bool is_exported;
};

/* Opens the record for an instance or a check, and the map @field in it. */
static struct msgpack_writer *export_begin_entry(const struct exported_node *n,
                                                 const char *field,
                                                 uint64_t create_index,
                                                 uint64_t modify_index)
{
    const uint64_t index = n->x->options->index;
    struct msgpack_writer *w = export_begin(n->x, CONSUL_REGISTER, index, index);
    export_node_name(n->x, n->content.node.name, n->is_exported);
    pack_bool(w, "SkipNodeUpdate", true);
    pack_map(w, field);
    pack_u64(w, "CreateIndex", create_index);
    pack_u64(w, "ModifyIndex", modify_index);
    return w;
}

static void export_addresses(struct msgpack_writer *w, struct reg_list addresses)
{
    struct slice name;
    struct slice packed;
    if (reg_list_count(addresses) == 0) {
        return;
    }
    pack_map(w, "TaggedAddresses");
    for (struct rd all = reg_list_iter(addresses);
         reg_list_next(&all, &name) && reg_list_next(&all, &packed);) {
        struct slice address = {NULL, 0};
        int32_t port = 0;
        (void)decode_addr_split(packed, &address, &port); /* a stored value is well-formed */
        pack_bytes(w, NULL, name);
        pack_map(w, NULL);
        pack_bytes(w, "Address", address);
        pack_i64(w, "Port", port);
        pack_end(w);
    }
    pack_end(w);
}

static void export_service(const struct exported_node *n, const struct reg_service *service)
{
    struct reg_service stored = {.create_index = 0};
    (void)reg_service_find(n->x->reader, n->content.node.name, service->id,
                           &stored); /* it exists */
    struct msgpack_writer *w =
        export_begin_entry(n, "Service", stored.create_index, stored.modify_index);
    pack_bytes(w, "ID", service->id);
    pack_bytes(w, "Service", service->name);
    pack_strings(w, "Tags", service->tags);
    pack_bytes(w, "Address", service->address);
    export_addresses(w, service->tagged);
    pack_string_map(w, "Meta", service->meta);
    pack_i64(w, "Port", service->port);
    pack_bytes(w, "SocketPath", service->socket_path);
    pack_bool(w, "EnableTagOverride", service->enable_tag_override);
    pack_map(w, "Weights");
    pack_i64(w, "Passing", service->weight_passing);
    pack_i64(w, "Warning", service->weight_warning);
    pack_end(w);
    pack_end(w);
    pack_end(w);
}

/* Rollcall has generated the text, so its fields have Consul's types, except for the durations. */
static void export_definition(struct msgpack_writer *w, struct slice text)
{
    static const char *const durations[] = {"Interval", "Timeout",
                                            "DeregisterCriticalServiceAfter"};
    json_t *definition = text.len == 0 ? NULL : json_loadb(text.p, text.len, JSON_ALLOW_NUL, NULL);
    if (definition == NULL) {
        return;
    }
    for (size_t i = 0; i < sizeof durations / sizeof durations[0]; i++) {
        const char *shown = json_string_value(json_object_get(definition, durations[i]));
        int64_t ns = 0;
        (void)duration_parse(slice_str(shown != NULL ? shown : "0"), &ns); /* otherwise it is 0 */
        if (json_object_set_new(definition, durations[i], json_integer(ns)) != 0) {
            w->out->failed = true;
        }
    }
    if (json_integer_value(json_object_get(definition, "OutputMaxSize")) < 0) {
        (void)json_object_del(definition, "OutputMaxSize"); /* Consul's field is unsigned */
    }
    pack_json(w, "Definition", definition);
    json_decref(definition);
}

static void export_check(const struct exported_node *n, const struct reg_check *check)
{
    const uint64_t index = n->x->options->index;
    struct reg_check stored;
    if (!reg_check_find(n->x->reader, n->content.node.name, check->check_id, &stored)) {
        stored =
            (struct reg_check){.create_index = index, .modify_index = index}; /* it is renamed */
    }
    struct msgpack_writer *w =
        export_begin_entry(n, "Check", stored.create_index, stored.modify_index);
    export_node_name(n->x, n->content.node.name, n->is_exported);
    pack_bytes(w, "CheckID", check->check_id);
    pack_bytes(w, "Name", check->name);
    pack_bytes(w, "Status", check->status);
    pack_bytes(w, "Notes", check->notes);
    pack_bytes(w, "Output", check->output);
    pack_bytes(w, "ServiceID", check->service_id);
    pack_bytes(w, "Type", check->type);
    pack_bytes(w, "Interval", check->interval);
    pack_bytes(w, "Timeout", check->timeout);
    pack_i64(w, "ExposedPort", check->exposed_port);
    export_definition(w, check->definition);
    pack_end(w);
    pack_end(w);
}

static void export_node(const struct exported_node *n, uint64_t create_index, uint64_t modify_index)
{
    const struct node_content *content = &n->content;
    struct msgpack_writer *w = export_begin(n->x, CONSUL_REGISTER, create_index, modify_index);
    export_node_name(n->x, content->node.name, n->is_exported);
    pack_bytes(w, "Datacenter", n->x->options->datacenter);
    pack_bytes(w, "ID", content->node.id);
    pack_bytes(w, "Address", content->node.address);
    pack_string_map(w, "TaggedAddresses", content->node.tagged);
    pack_string_map(w, "NodeMeta", content->node.meta);
    pack_end(w);
    for (size_t i = 0; i < content->services.len; i++) {
        export_service(n, &content->services.items[i]);
    }
    for (size_t i = 0; i < content->checks.len; i++) {
        export_check(n, &content->checks.items[i]);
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
    return rc;
}
