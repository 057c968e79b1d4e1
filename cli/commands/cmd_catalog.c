/* catalog datacenters, catalog instances, catalog nodes and catalog services. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/escape.h"
#include "base/net/ip.h"
#include "base/text/suggest.h"
#include "cli/columns.h"
#include "cli/instance.h"
#include "cli/show.h"
#include "cli/split_notice.h"

enum { SHORT_ID_LENGTH = 8, STATUS_NO_INSTANCES = 2 };

#define FORMAT_FLAG(values)                                                   \
    {"format", FLAG_STRING, offsetof(struct values, format), "{pretty|json}", \
     "Output format: pretty (default) or json."}

/* Adds a parameter for each "key=value" or "key:value" in @pairs. */
static void catalog_add_node_meta(struct cli_request *q, const struct flag_list *pairs)
{
    for (size_t i = 0; i < pairs->n; i++) {
        const char *pair = pairs->items[i];
        const int length = (int)strcspn(pair, "=:");
        const char *value = pair[length] != '\0' ? pair + length + 1 : "";
        cli_param(q, "node-meta", cli_sprintf(q->call, "%.*s:%s", length, pair, value));
    }
}

static int catalog_report_empty(const struct cli_request *q, const char *noun)
{
    if (cli_report_filtered(q, noun) != 0) {
        return 1;
    }
    return cli_println("No %s match the given query - try expanding your search.", noun);
}

/* Prints @result, which is derived from the response of @q. Only an empty result can fail. */
static int catalog_print_json(const struct cli_request *q, const json_t *result, const char *noun)
{
    const bool is_empty = json_array_size(result) + json_object_size(result) == 0;
    return is_empty && cli_report_filtered(q, noun) != 0
               ? 1
               : cli_show_json(q->call, "json", result, NULL);
}

struct datacenters_values {
    const char *format;
};

static const struct flag datacenters_flags[] = {
    FORMAT_FLAG(datacenters_values),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int datacenters_run(struct cli_call *call)
{
    const struct datacenters_values *v = call->values;
    struct cli_request *q = cli_get(call, "/v1/catalog/datacenters");
    if (!cli_format_check(v->format) || !cli_send(q, "Error listing datacenters")) {
        return 1;
    }
    if (cli_format_is_json(v->format)) {
        return catalog_print_json(q, q->json, "datacenters");
    }
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        escape_line(&call->out, "%s", array_str(q->json, i));
    }
    return cli_flush(call);
}

const struct cli_command cli_catalog_datacenters = {
    .name = "catalog datacenters",
    .synopsis = "List datacenters",
    .help = "Prints the name of each known datacenter on its own line.",
    .example = "rollcall catalog datacenters",
    .flags = datacenters_flags,
    .values_size = sizeof(struct datacenters_values),
    .api = CLI_QUERY_API,
    .run = datacenters_run,
};

struct instances_values {
    bool passing;
    const char *filter, *format;
    struct flag_list tags, node_meta;
};

static const struct flag instances_flags[] = {
    {"filter", FLAG_STRING, offsetof(struct instances_values, filter), "expression",
     "Show only instances that match this filter expression, such as Service.Meta.version==v2."},
    FORMAT_FLAG(instances_values),
    {"node-meta", FLAG_LIST, offsetof(struct instances_values, node_meta), "key=value",
     "Show only instances on nodes with this metadata; may be repeated."},
    {"passing", FLAG_BOOL, offsetof(struct instances_values, passing), NULL,
     "Show only instances whose checks are all passing, whatever their share of a traffic split."},
    {"tag", FLAG_LIST, offsetof(struct instances_values, tags), "tag",
     "Show only instances with this tag; may be repeated."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static void cell_health(struct table *t, const json_t *entry)
{
    table_add_str(t, instance_health(entry));
}

static void cell_health_reason(struct table *t, const json_t *entry)
{
    struct buf text = BUF_INIT;
    instance_add_reason(&text, entry);
    table_take(t, &text);
}

static void cell_instance_id(struct table *t, const json_t *service)
{
    table_add_str(t, object_str(service, "ID"));
}

static void cell_node_name(struct table *t, const json_t *node)
{
    table_add_str(t, object_str(node, "Node"));
}

static void cell_instance_address(struct table *t, const json_t *entry)
{
    const json_t *service = json_object_get(entry, "Service");
    const json_t *ports = json_object_get(service, "Ports");
    const long long port = object_int(service, "Port");
    const char *host = object_str(service, "Address");
    struct buf text = BUF_INIT;
    host = host[0] != '\0' ? host : object_str(json_object_get(entry, "Node"), "Address");
    if (object_str(service, "SocketPath")[0] != '\0') {
        buf_printf(&text, "unix:%s", object_str(service, "SocketPath"));
    } else if (port == 0) {
        buf_add_str(&text, host);
    } else {
        const bool needs_brackets = ip_version(slice_str(host)) == 6;
        buf_printf(&text, needs_brackets ? "[%s]:%lld" : "%s:%lld", host, port);
    }
    for (size_t i = 0; i < json_array_size(ports); i++) {
        const json_t *named = json_array_get(ports, i);
        buf_printf(&text, "%s%s=%lld%s", i == 0 ? " (" : ",", object_str(named, "Name"),
                   object_int(named, "Port"), i + 1 == json_array_size(ports) ? ")" : "");
    }
    table_take(t, &text);
}

static void cell_instance_tags(struct table *t, const json_t *service)
{
    struct buf text = BUF_INIT;
    array_join(&text, json_object_get(service, "Tags"), ",");
    table_take(t, &text);
}

static void instances_pretty(struct buf *out, const json_t *entries)
{
    static const struct column columns[] = {
        {"ID", "Service", cell_instance_id, NO_WRAP},
        {"Node", "Node", cell_node_name, NO_WRAP},
        {"Address", NULL, cell_instance_address, NO_WRAP},
        {"Health", NULL, cell_health, NO_WRAP},
        {"Tags", "Service", cell_instance_tags, WRAP},
        {"Reason", NULL, cell_health_reason, WRAP},
    };
    if (json_array_size(entries) > 0) {
        columns_print(out, COLUMNS(columns), entries);
    }
}

/* Explains why @q has returned no instance, and returns the exit status. */
static int instances_report_empty(const struct cli_request *q)
{
    const char *name = q->call->args[0];
    if (cli_report_filtered(q, "instances") != 0) {
        return 1;
    }
    struct cli_request *services = cli_get(q->call, "/v1/catalog/services?");
    services->is_auxiliary = true;
    const bool has_names = cli_try(services);
    struct suggest similar = suggest_for(name);
    bool exists = false;
    for (void *at = json_object_iter(services->json); at != NULL;
         at = json_object_iter_next(services->json, at)) {
        exists = exists || strcasecmp(json_object_iter_key(at), name) == 0;
        suggest_try(&similar, json_object_iter_key(at));
    }
    struct buf *message = cli_buf(q->call);
    if (exists || !has_names || q->response.rights.filtered[0] != '\0') {
        escape_line(message, "No instances of \"%s\" match the given query.", name);
    } else if (similar.best != NULL) {
        escape_line(message, "Service \"%s\" was not found. Did you mean \"%s\"?", name,
                    similar.best);
    } else {
        escape_line(message,
                    "Service \"%s\" is not registered, or the token cannot read it. `%s catalog "
                    "services` lists the services.",
                    name, q->call->program);
    }
    (void)cli_error("%.*s", (int)message->len - 1, cli_string(message));
    return STATUS_NO_INSTANCES;
}

static int instances_run(struct cli_call *call)
{
    const struct instances_values *v = call->values;
    struct cli_request *q = instance_request(call, call->args[0]);
    cli_param(q, "filter", v->filter);
    for (size_t i = 0; i < v->tags.n; i++) {
        cli_param(q, "tag", v->tags.items[i]);
    }
    catalog_add_node_meta(q, &v->node_meta);
    if (!cli_format_check(v->format) || !cli_send(q, "Error listing instances")) {
        return 1;
    }
    /* ?passing would also omit the instances to which a traffic split gives no share. */
    for (size_t i = json_array_size(q->json); v->passing && i-- > 0;) {
        if (!instance_passes(json_array_get(q->json, i))) {
            (void)json_array_remove(q->json, i); /* the index is valid */
        }
    }
    const int status = json_array_size(q->json) > 0 ? 0 : instances_report_empty(q);
    if (status == 1 || cli_show_json(call, v->format, q->json, instances_pretty) != 0) {
        return 1;
    }
    split_notice_unused(call, call->args[0], q->json);
    return status;
}

const struct cli_command cli_catalog_instances = {
    .name = "catalog instances",
    .args = "[options] SERVICE",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Expected one service name",
    .synopsis = "List the instances of a service",
    .help =
        "Lists the instances of SERVICE in all zones, with their node, address, health and tags. "
        "The health is passing, warning, critical or maintenance. The reason describes the worst "
        "check of the instance or its node. An instance without an address has that of its "
        "node.\n\n"
        "-format=json prints the response of /v1/health/service/SERVICE, which has all checks. "
        "The exit status is 2 if no instance is listed, and 1 after an error.",
    .example =
        "rollcall catalog instances web\n"
        "rollcall catalog instances -format=json web",
    .flags = instances_flags,
    .values_size = sizeof(struct instances_values),
    .api = CLI_QUERY_API,
    .run = instances_run,
};

struct nodes_values {
    bool detailed;
    const char *service, *filter, *near, *format;
    struct flag_list node_meta;
};

static const struct flag nodes_flags[] = {
    {"detailed", FLAG_BOOL, offsetof(struct nodes_values, detailed), NULL,
     "Show full IDs, tagged addresses and metadata."},
    {"filter", FLAG_STRING, offsetof(struct nodes_values, filter), "expression",
     "Show only results that match this filter expression."},
    FORMAT_FLAG(nodes_values),
    {"near", FLAG_STRING, offsetof(struct nodes_values, near), "node",
     "Sort by estimated round-trip time from this node. _agent means the agent's own node."},
    {"node-meta", FLAG_LIST, offsetof(struct nodes_values, node_meta), "key=value",
     "Show only nodes with this metadata; may be repeated."},
    {"service", FLAG_STRING, offsetof(struct nodes_values, service), "name",
     "Show only nodes that provide this service."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static void cell_map(struct table *t, const json_t *map)
{
    struct buf text = BUF_INIT;
    object_join(&text, map, ", ");
    table_take(t, &text);
}

static void cell_short_id(struct table *t, const json_t *node)
{
    table_printf(t, "%.*s", SHORT_ID_LENGTH, object_str(node, "ID"));
}

static int nodes_run(struct cli_call *call)
{
    const struct nodes_values *v = call->values;
    struct cli_request *q = v->service != NULL
                                ? cli_get(call, "/v1/catalog/service/%s?", v->service)
                                : cli_get(call, "/v1/catalog/nodes?");
    cli_param(q, "near", v->near);
    cli_param(q, "filter", v->filter);
    catalog_add_node_meta(q, &v->node_meta);
    if (!cli_format_check(v->format) || !cli_send(q, "Error listing nodes")) {
        return 1;
    }
    if (cli_format_is_json(v->format)) {
        return catalog_print_json(q, q->json, "nodes");
    }
    if (json_array_size(q->json) == 0) {
        return catalog_report_empty(q, "nodes");
    }
    const struct column columns[] = {
        {"Node", "Node", cell_value, NO_WRAP},
        {"ID", v->detailed ? "ID" : NULL, v->detailed ? cell_value : cell_short_id, NO_WRAP},
        {"Address", "Address", cell_value, NO_WRAP},
        {"DC", "Datacenter", cell_value, NO_WRAP},
        {"TaggedAddresses", "TaggedAddresses", cell_map, NO_WRAP},
        {"Meta", v->service != NULL ? "NodeMeta" : "Meta", cell_map, NO_WRAP},
    };
    columns_print(&call->out, columns, v->detailed ? 6 : 4, q->json);
    return cli_flush(call);
}

const struct cli_command cli_catalog_nodes = {
    .name = "catalog nodes",
    .synopsis = "List nodes",
    .help =
        "Lists the nodes in the catalog. With -service, lists only the nodes that run that "
        "service.",
    .example = "rollcall catalog nodes -service=web",
    .flags = nodes_flags,
    .values_size = sizeof(struct nodes_values),
    .api = CLI_QUERY_API,
    .run = nodes_run,
};

struct services_values {
    bool tags;
    const char *node, *format;
    struct flag_list node_meta;
};

static const struct flag services_flags[] = {
    FORMAT_FLAG(services_values),
    {"node", FLAG_STRING, offsetof(struct services_values, node), "name",
     "Show only the services of this node."},
    {"node-meta", FLAG_LIST, offsetof(struct services_values, node_meta), "key=value",
     "Show only services on nodes with this metadata; may be repeated."},
    {"tags", FLAG_BOOL, offsetof(struct services_values, tags), NULL,
     "Show the tags of each service next to its name."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Converts a response of catalog/node to {"name": [tags]}. The caller releases the result. */
static json_t *services_of_node(const json_t *root)
{
    json_t *all = json_object();
    json_t *services = json_object_get(root, "Services");
    const char *id;
    json_t *s;
    json_object_foreach(services, id, s)
    {
        const char *name = object_str(s, "Service");
        json_t *tags = json_object_get(all, name);
        if (tags == NULL) {
            tags = json_array();
            if (json_object_set_new(all, name, tags) != 0) {
                continue; /* out of memory: leave the service out */
            }
        }
        if (json_is_array(json_object_get(s, "Tags"))) {
            (void)json_array_extend(tags, json_object_get(s, "Tags")); /* likewise */
        }
    }
    return all;
}

static void catalog_add_services(struct buf *out, const json_t *services, bool with_tags)
{
    struct table t;
    size_t count;
    const char **names = sorted_names(services, &count);
    table_init(&t, 2, 6);
    for (size_t i = 0; i < count; i++) {
        struct buf text = BUF_INIT;
        size_t n_tags;
        const char **tags = sorted_names(json_object_get(services, names[i]), &n_tags);
        for (size_t k = 0; with_tags && k < n_tags; k++) {
            buf_printf(&text, "%s%s", k > 0 ? "," : "", tags[k]);
        }
        free(tags);
        table_add_str(&t, names[i]);
        table_take(&t, &text);
    }
    table_print(&t, out);
    free(names);
}

/* Explains an empty result of catalog/node if the token can read no service. That endpoint
 * suggests only the rule for its node, because the node is also a result. Returns the exit status.
 */
static int services_report_unreadable(const struct cli_request *of_node)
{
    const char *node_rule = of_node->response.rights.missing;
    if (node_rule[0] == '\0' && !json_is_object(of_node->json)) {
        return 0; /* the node does not exist */
    }
    struct cli_request *all = cli_get(of_node->call, "/v1/catalog/services");
    const char *service_rule = all->response.rights.missing;
    all->is_auxiliary = true;
    if (!cli_try(all) || service_rule[0] == '\0') {
        return 0;
    }
    if (node_rule[0] == '\0') {
        (void)cli_error("Warning: the token is not allowed to read any services: it needs %s",
                        service_rule);
        return 0;
    }
    struct cli_request both = *of_node;
    const int length = snprintf(both.response.rights.missing, sizeof both.response.rights.missing,
                                "%s %s", node_rule, service_rule);
    const bool fits = length > 0 && (size_t)length < sizeof both.response.rights.missing;
    return cli_report_filtered(fits ? &both : of_node, "services");
}

static int services_run(struct cli_call *call)
{
    const struct services_values *v = call->values;
    struct cli_request *q = v->node != NULL ? cli_get(call, "/v1/catalog/node/%s?", v->node)
                                            : cli_get(call, "/v1/catalog/services?");
    catalog_add_node_meta(q, &v->node_meta);
    if (!cli_format_check(v->format) || !cli_send(q, "Error listing services")) {
        return 1;
    }
    const json_t *services = v->node != NULL ? cli_own(call, services_of_node(q->json)) : q->json;
    if (v->node != NULL && json_object_size(services) == 0 && services_report_unreadable(q) != 0) {
        return 1;
    }
    if (cli_format_is_json(v->format)) {
        return catalog_print_json(q, services, "services");
    }
    if (json_object_size(services) == 0) {
        return catalog_report_empty(q, "services");
    }
    catalog_add_services(&call->out, services, v->tags);
    return cli_flush(call);
}

const struct cli_command cli_catalog_services = {
    .name = "catalog services",
    .extra_args_advice =
        "To list the instances of a service, run `rollcall catalog instances SERVICE`.",
    .synopsis = "List services",
    .help =
        "Lists the names of the services in the catalog. With -node, lists only the services on "
        "that node.",
    .example = "rollcall catalog services -tags",
    .flags = services_flags,
    .values_size = sizeof(struct services_values),
    .api = CLI_QUERY_API,
    .run = services_run,
};
