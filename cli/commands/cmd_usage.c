/* operator usage instances: how many services and instances there are. */
#include <stdio.h>
#include <stdlib.h>

#include "cli/request.h"
#include "cli/command.h"
#include "cli/table.h"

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

static void add_count(struct table *t, long long n)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%lld", n); /* it fits */
    table_add_str(t, text);
}

/* One row for each datacenter, or for each type of the mesh in it. */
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
                add_count(&t, object_int(dc, "Services"));
            } else {
                table_add_str(&t, names[k]);
            }
            add_count(&t, instances);
            sums[0] += object_int(dc, "Services");
            sums[1] += instances;
        }
        free(names);
    }
    if (all) {
        table_add_str(&t, "");
        table_add_str(&t, "");
        table_add_str(&t, "");
        table_add_str(&t, "Total");
        if (billable) {
            add_count(&t, sums[0]);
        } else {
            table_add_str(&t, "");
        }
        add_count(&t, sums[1]);
    }
    table_print(&t, out);
    table_fini(&t);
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

/* Adds the datacenters that @usage lacks. */
static int usage_add_datacenters(struct http_client client, json_t *usage, struct errmsg *e)
{
    json_t *names = NULL;
    int rc = answer_get(&client, "/v1/catalog/datacenters", &names, e);
    for (size_t i = 0; rc == 0 && i < json_array_size(names); i++) {
        json_t *other = NULL;
        client.datacenter = json_string_value(json_array_get(names, i));
        if (client.datacenter != NULL && json_object_get(usage, client.datacenter) == NULL) {
            rc = answer_get(&client, "/v1/operator/usage", &other, e);
        }
        if (other != NULL && json_object_update(usage, json_object_get(other, "Usage")) != 0) {
            rc = err_set(e, E_PROTO, "the response of a datacenter has no Usage");
        }
        json_decref(other);
    }
    json_decref(names);
    return rc;
}

static int usage_run(struct cli_call *call)
{
    const struct usage_values *v = call->values;
    struct errmsg e;
    json_t *root = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (v->billable && v->connect) {
        return cli_error("Cannot specify both -billable and -connect flags");
    }
    if (answer_get(&call->client, "/v1/operator/usage", &root, &e) != 0 ||
        (v->all && usage_add_datacenters(call->client, json_object_get(root, "Usage"), &e) != 0)) {
        json_decref(root);
        return cli_error("Error fetching usage information: %s", e.text);
    }
    struct buf out = BUF_INIT;
    const json_t *usage = json_object_get(root, "Usage");
    if (!v->connect) {
        add_totals(&out, usage);
        buf_add_str(&out, "\nBillable Services\n");
        add_usage_table(&out, usage, true, v->all);
        buf_add_char(&out, '\n');
    }
    if (!v->billable) {
        buf_add_str(&out, "Connect Services\n");
        add_usage_table(&out, usage, false, v->all);
    }
    int status = cli_print(&out);
    buf_fini(&out);
    json_decref(root);
    return status;
}

const struct cli_command cli_operator_usage_instances = {
    .name = "operator usage instances",
    .args = "[options]",
    .synopsis = "Count services and instances",
    .help =
        "Prints the number of services and instances. Service mesh instances are counted by kind.",
    .example = "rollcall operator usage instances",
    .flags = usage_flags,
    .values_size = sizeof(struct usage_values),
    .http = true,
    .query = true,
    .run = usage_run,
};
