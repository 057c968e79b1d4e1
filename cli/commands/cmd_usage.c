/* operator usage instances: counts services and instances. */
#include <stdlib.h>

#include "cli/request.h"
#include "cli/table.h"

#define USAGE_ERROR "Error fetching usage information"

struct usage_values {
    bool all, billable, connect;
};

static const struct flag usage_flags[] = {
    {"all-datacenters", FLAG_BOOL, offsetof(struct usage_values, all), NULL,
     "Show each datacenter and the total."},
    {"billable", FLAG_BOOL, offsetof(struct usage_values, billable), NULL,
     "Show only services that are not part of a service mesh."},
    {"connect", FLAG_BOOL, offsetof(struct usage_values, connect), NULL,
     "Show only service mesh instances."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Appends a row for each datacenter, or without @billable for each mesh type in it. */
static void add_usage_table(struct buf *out, const json_t *usage, bool billable, bool all)
{
    struct table t;
    long long sums[2] = {0, 0};
    size_t n;
    const char **dcs = sorted_names(usage, &n);
    table_init(&t, all ? 3 : 2, 6);
    if (all) {
        table_add_str(&t, "Datacenter");
    }
    table_add_str(&t, billable ? "Services" : "Type");
    table_add_str(&t, "Service instances");
    for (size_t i = 0; i < n; i++) {
        const json_t *dc = json_object_get(usage, dcs[i]);
        const json_t *types = json_object_get(dc, "ConnectServiceInstances");
        size_t rows;
        const char **names = sorted_names(types, &rows);
        for (size_t k = 0; k < (billable ? 1 : rows); k++) {
            long long instances =
                billable ? object_int(dc, "BillableServiceInstances") : object_int(types, names[k]);
            if (all) {
                table_add_str(&t, dcs[i]);
            }
            if (billable) {
                table_printf(&t, "%lld", object_int(dc, "Services"));
            } else {
                table_add_str(&t, names[k]);
            }
            table_printf(&t, "%lld", instances);
            sums[0] += object_int(dc, "Services");
            sums[1] += instances;
        }
        free(names);
    }
    if (all) {
        table_add_all(&t, "", "", "", "Total");
        if (billable) {
            table_printf(&t, "%lld", sums[0]);
        } else {
            table_add_str(&t, "");
        }
        table_printf(&t, "%lld", sums[1]);
    }
    table_print(&t, out);
    free(dcs);
}

static void add_totals(struct buf *out, const json_t *usage)
{
    long long total = 0;
    size_t n;
    const char **dcs = sorted_names(usage, &n);
    for (size_t i = 0; i < n; i++) {
        total += object_int(json_object_get(usage, dcs[i]), "BillableServiceInstances");
    }
    buf_printf(out, "Billable Service Instances Total: %lld\n", total);
    for (size_t i = 0; i < n; i++) {
        buf_printf(out, "%s Billable Service Instances: %lld\n", dcs[i],
                   object_int(json_object_get(usage, dcs[i]), "BillableServiceInstances"));
    }
    free(dcs);
}

/* Adds the datacenters that @usage lacks. Returns false after it has printed an error. */
static bool usage_add_datacenters(struct cli_call *call, json_t *usage)
{
    struct cli_request *names = cli_get(call, "/v1/catalog/datacenters");
    if (!cli_send(names, USAGE_ERROR)) {
        return false;
    }
    const size_t mark = cli_mark(call);
    for (size_t i = 0; i < json_array_size(names->json); i++) {
        const char *name = json_string_value(json_array_get(names->json, i));
        if (name == NULL || json_object_get(usage, name) != NULL) {
            continue;
        }
        struct cli_request *q = cli_get(call, "/v1/operator/usage");
        q->client.datacenter = name;
        if (!cli_send(q, USAGE_ERROR)) {
            return false;
        }
        if (json_object_update(usage, json_object_get(q->json, "Usage")) != 0) {
            (void)cli_error(USAGE_ERROR ": the response of a datacenter has no Usage");
            return false;
        }
        cli_release(call, mark);
    }
    return true;
}

static int usage_run(struct cli_call *call)
{
    const struct usage_values *v = call->values;
    if (v->billable && v->connect) {
        return cli_error("Cannot specify both -billable and -connect flags");
    }
    struct cli_request *q = cli_get(call, "/v1/operator/usage");
    if (!cli_send(q, USAGE_ERROR)) {
        return 1;
    }
    json_t *usage = json_object_get(q->json, "Usage");
    if (v->all && !usage_add_datacenters(call, usage)) {
        return 1;
    }
    if (!v->connect) {
        add_totals(&call->out, usage);
        buf_add_str(&call->out, "\nBillable Services\n");
        add_usage_table(&call->out, usage, true, v->all);
        buf_add_char(&call->out, '\n');
    }
    if (!v->billable) {
        buf_add_str(&call->out, "Connect Services\n");
        add_usage_table(&call->out, usage, false, v->all);
    }
    return cli_flush(call);
}

const struct cli_command cli_operator_usage_instances = {
    .name = "operator usage instances",
    .synopsis = "Count services and instances",
    .help =
        "Prints the number of services and instances. Service mesh instances are counted by kind.",
    .example = "rollcall operator usage instances",
    .flags = usage_flags,
    .values_size = sizeof(struct usage_values),
    .api = CLI_QUERY_API,
    .run = usage_run,
};
