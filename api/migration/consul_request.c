#include "api/migration/consul_request.h"

#include "api/json/objects.h"
#include "registry/operator/migration.h"

/* The records have no node name, so their tables omit this member. */
static void request_put_node(struct json *j, struct slice node)
{
    struct buf name = BUF_INIT;
    buf_add_slice(&name, node);
    buf_add_str(&name, MIGRATION_NODE_SUFFIX);
    json_emit(j, "Node:?", J(&name));
    buf_fini(&name);
}

static void request_put_check(struct json *j, struct slice node, const struct reg_check *check)
{
    json_obj(j);
    request_put_node(j, node);
    schema_render_members(j, check_schema, check, SCHEMA_FOR_REQUEST);
    json_obj_end(j);
}

void consul_request_register(struct json *j, const struct reg_register *change)
{
    struct node_object node = {.stored = change->node};
    node.stored.name = slice_of(NULL, 0);
    json_obj(j);
    request_put_node(j, change->node.name);
    schema_render_members(j, node_schema, &node, SCHEMA_FOR_REQUEST);
    if ((change->flags & REG_REG_SERVICE) != 0) {
        json_key(j, "Service");
        schema_render(j, service_schema, &change->service, SCHEMA_FOR_REQUEST);
    }
    json_arr_member(j, "Checks");
    for (unsigned i = 0; i < change->n_checks; i++) {
        request_put_check(j, change->node.name, &change->checks[i]);
    }
    json_emit(j, "]}");
}

void consul_request_operation(struct json *j, const struct consul_operation *operation)
{
    if (operation->check != NULL) {
        json_emit(j, "{Check:{Verb:?,Check:", J(operation->verb));
        request_put_check(j, operation->node, operation->check);
    } else if (operation->service != NULL) {
        json_emit(j, "{Service:{Verb:?", J(operation->verb));
        request_put_node(j, operation->node);
        json_key(j, "Service");
        schema_render(j, service_schema, operation->service, SCHEMA_FOR_REQUEST);
    } else {
        json_emit(j, "{Node:{Verb:?,Node:{", J(operation->verb));
        request_put_node(j, operation->node);
        json_obj_end(j);
    }
    json_emit(j, "}}");
}
