/* Writes the changes of Rollcall's members to Consul's catalog.
 *
 * A node or an instance is sent with its checks in one catalog registration, because Consul's
 * transactions drop some fields of an instance. Changed checks and removals, which are far more
 * frequent, are collected in transactions. Those are sent later than the registrations before them.
 */
#include "agent/migration/migrator_private.h"
#include "api/json/render.h"
#include "base/clock.h"

enum { TXN_OPERATIONS_MAX = 64, TXN_SIZE = 128 * 1024 };

struct node_export {
    struct mirror_pass *pass;
    struct errmsg *e;
};

static void export_put_node_name(struct json *j, struct slice node)
{
    struct buf name = BUF_INIT;
    buf_add_slice(&name, node);
    buf_add_str(&name, MIGRATION_NODE_SUFFIX);
    json_put_str(j, "Node", buf_slice(&name));
    j->b->failed = j->b->failed || !buf_ok(&name);
    buf_fini(&name);
}

static void export_write_check(struct json *j, struct slice node, const struct reg_check *check)
{
    json_obj(j);
    export_put_node_name(j, node);
    json_put_str(j, "CheckID", check->check_id);
    json_put_optional_str(j, "Name", check->name);
    json_put_optional_str(j, "Status", check->status);
    json_put_optional_str(j, "Notes", check->notes);
    json_put_optional_str(j, "Output", check->output);
    json_put_optional_str(j, "ServiceID", check->service_id);
    json_obj_end(j);
}

static void export_write_service(struct json *j, const struct reg_service *service)
{
    json_obj_member(j, "Service");
    json_put_str(j, "ID", service->id);
    json_put_str(j, "Service", service->name);
    json_key(j, "Tags");
    render_strings(j, service->tags);
    json_put_str(j, "Address", service->address);
    json_key(j, "TaggedAddresses");
    render_addresses(j, service->tagged);
    json_key(j, "Meta");
    render_map_or_null(j, service->meta);
    json_put_i64(j, "Port", service->port);
    json_put_optional_str(j, "SocketPath", service->socket_path);
    json_obj_member(j, "Weights");
    json_put_i64(j, "Passing", service->weight_passing);
    json_put_i64(j, "Warning", service->weight_warning);
    json_obj_end(j);
    json_put_bool(j, "EnableTagOverride", service->enable_tag_override);
    json_obj_end(j);
}

static int export_register(struct mirror_pass *pass,
                           const struct reg_register *change,
                           struct errmsg *e)
{
    struct buf body = BUF_INIT;
    struct json j = json_to(&body);
    json_obj(&j);
    export_put_node_name(&j, change->node.name);
    json_put_str(&j, "Address", change->node.address);
    json_key(&j, "TaggedAddresses");
    render_map_or_null(&j, change->node.tagged);
    json_key(&j, "NodeMeta");
    render_map_or_null(&j, change->node.meta);
    if ((change->flags & REG_REG_SERVICE) != 0) {
        export_write_service(&j, &change->service);
    }
    json_arr_member(&j, "Checks");
    for (unsigned i = 0; i < change->n_checks; i++) {
        export_write_check(&j, change->node.name, &change->checks[i]);
    }
    json_arr_end(&j);
    json_obj_end(&j);
    const int rc = consul_api_put(pass->migrator, "/v1/catalog/register", &body, e);
    buf_fini(&body);
    return rc;
}

/* ---- transactions ---- */

int export_flush(struct mirror_pass *pass, struct errmsg *e)
{
    if (pass->n_operations == 0) {
        return 0;
    }
    buf_add_char(&pass->operations, ']');
    const int rc = consul_api_put(pass->migrator, "/v1/txn", &pass->operations, e);
    buf_reset(&pass->operations);
    pass->n_operations = 0;
    return rc;
}

/* Opens an operation, and its member @kind with the verb. */
static struct json export_begin_operation(struct mirror_pass *pass,
                                          const char *kind,
                                          const char *verb)
{
    struct json j = json_to(&pass->operations);
    buf_add_char(j.b, pass->n_operations++ == 0 ? '[' : ',');
    json_obj(&j);
    json_obj_member(&j, kind);
    json_put_cstr(&j, "Verb", verb);
    return j;
}

static int export_end_operation(struct mirror_pass *pass, struct json *j, struct errmsg *e)
{
    json_obj_end(j);
    json_obj_end(j);
    const bool is_full =
        pass->n_operations == TXN_OPERATIONS_MAX || pass->operations.len >= TXN_SIZE;
    return is_full ? export_flush(pass, e) : 0;
}

static int export_check_operation(const struct node_export *x,
                                  const char *verb,
                                  struct slice node,
                                  const struct reg_check *check)
{
    struct json j = export_begin_operation(x->pass, "Check", verb);
    json_key(&j, "Check");
    export_write_check(&j, node, check);
    return export_end_operation(x->pass, &j, x->e);
}

/* ---- changes ---- */

static int on_export_put(void *arg, const struct reg_register *change)
{
    const struct node_export *x = arg;
    if (change->flags != 0) {
        return clock_mono_ms() < x->pass->export_until_ms ? export_register(x->pass, change, x->e)
                                                          : E_AGAIN;
    }
    int rc = 0;
    for (unsigned i = 0; rc == 0 && i < change->n_checks; i++) {
        rc = export_check_operation(x, "set", change->node.name, &change->checks[i]);
    }
    return rc;
}

static int on_export_remove(void *arg, const struct reg_deregister *change)
{
    const struct node_export *x = arg;
    if (change->service_id.len == 0) {
        return export_check_operation(x, "delete", change->node,
                                      &(struct reg_check){.check_id = change->check_id});
    }
    struct json j = export_begin_operation(x->pass, "Service", "delete");
    export_put_node_name(&j, change->node);
    json_obj_member(&j, "Service");
    json_put_str(&j, "ID", change->service_id);
    json_obj_end(&j);
    return export_end_operation(x->pass, &j, x->e);
}

int export_node(struct mirror_pass *pass,
                const struct node_content *want,
                const struct node_content *have,
                struct errmsg *e)
{
    struct node_export x = {pass, e};
    return node_content_compare(want, have,
                                &(struct node_changes){on_export_put, on_export_remove, &x});
}

int export_remove_node(struct mirror_pass *pass, struct slice name, struct errmsg *e)
{
    struct json j = export_begin_operation(pass, "Node", "delete");
    json_obj_member(&j, "Node");
    export_put_node_name(&j, name);
    json_obj_end(&j);
    return export_end_operation(pass, &j, e);
}
