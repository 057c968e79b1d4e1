#include "cli/service_table.h"

#include <string.h>

static void cell_healthy(struct table *t, const json_t *service)
{
    table_printf(t, "%lld of %lld", object_int(service, "Healthy"), object_int(service, "Total"));
}

static void cell_service_reason(struct table *t, const json_t *service)
{
    const char *cause = object_str(json_object_get(service, "Cause"), "Service");
    if (cause[0] != '\0') {
        table_printf(t, "its dependency %s is failing: %s", cause, object_str(service, "Why"));
    } else if (strcmp(object_str(service, "State"), "maintenance") == 0) {
        table_printf(t, "in maintenance: %s", object_str(service, "Why"));
    } else {
        table_add_str(t, object_str(service, "Why"));
    }
}

void service_table_add(struct buf *out, const json_t *services)
{
    static const struct column service_columns[] = {
        {"Service", "Service", cell_value, WRAP},
        {"Healthy", NULL, cell_healthy, NO_WRAP},
        {"Since", "Since", cell_time, NO_WRAP},
        {"Reason", NULL, cell_service_reason, WRAP},
    };
    columns_print(out, COLUMNS(service_columns), services);
}
