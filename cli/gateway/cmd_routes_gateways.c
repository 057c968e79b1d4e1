/* routes gateways and routes release, which use the reports of
 * api/gateways/reports/gateway_report.h. */
#include <string.h>

#include "base/clock.h"
#include "base/date.h"
#include "base/duration.h"
#include "base/escape.h"
#include "cli/columns.h"
#include "cli/show.h"

struct gateways_values {
    const char *format;
};

static const struct flag gateways_flags[] = {
    {"format", FLAG_STRING, offsetof(struct gateways_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* ---- routes gateways ---- */

/* Adds the age of @date, such as "5m20s ago". */
static void cell_age(struct table *t, const json_t *date)
{
    const int64_t s_ns = 1000000000;
    int64_t ns;
    struct buf b = BUF_INIT;
    if (date_parse(slice_str(json_string_value(date)), &ns) == 0) {
        const int64_t age_ns = clock_wall_ns() - ns;
        duration_format(&b, age_ns < 0 ? 0 : age_ns - age_ns % s_ns);
        buf_add_str(&b, " ago");
    }
    table_take(t, &b);
}

/* Appends the reason why @gateway does not run the routes in its field @key. */
static void add_reason(struct buf *out, const json_t *gateway, const char *key, const char *verb)
{
    const json_t *newer = json_object_get(gateway, key);
    if (!json_is_object(newer)) {
        return;
    }
    buf_add_char(out, '\n');
    escape_line(out, "%s %s the routes at index %lld:", object_str(gateway, "Name"), verb,
                object_int(newer, "Index"));
    const char *line = object_str(newer, "Error");
    while (*line != '\0') {
        const size_t n = strcspn(line, "\n");
        buf_printf(out, "    %.*s\n", (int)n, line);
        line += n + (line[n] == '\n' ? 1 : 0);
    }
}

static void pretty_gateways(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Name", "Name", cell_value, NO_WRAP},   {"Format", "Format", cell_value, NO_WRAP},
        {"State", "State", cell_value, NO_WRAP}, {"Index", "Index", cell_int, NO_WRAP},
        {"Since", "Since", cell_age, NO_WRAP},   {"Last seen", "Seen", cell_age, NO_WRAP},
    };
    if (json_array_size(root) == 0) {
        buf_add_str(out, "No gateway has reported its status.\n");
        return;
    }
    columns_print(out, COLUMNS(columns), root);
    for (size_t i = 0; i < json_array_size(root); i++) {
        add_reason(out, json_array_get(root, i), "Refused", "rejected");
        add_reason(out, json_array_get(root, i), "Waiting", "is delaying");
    }
}

static int gateways_run(struct cli_call *call)
{
    const struct gateways_values *v = call->values;
    return cli_show(cli_get(call, "/v1/routes/gateways"), v->format, "gateways", pretty_gateways);
}

const struct cli_command cli_routes_gateways = {
    .name = "routes gateways",
    .synopsis = "Show the status of each gateway",
    .help =
        "Shows the status that each gateway has reported: the index of its active routes, when it "
        "applied them, and the reason if it rejected or is delaying newer routes. `routes render "
        "-watch` and `routes sync` send these reports.",
    .example = "rollcall routes gateways",
    .flags = gateways_flags,
    .values_size = sizeof(struct gateways_values),
    .api = CLI_QUERY_API,
    .run = gateways_run,
};

/* ---- routes release ---- */

static int release_run(struct cli_call *call)
{
    const size_t mark = cli_mark(call);
    int status = 0;
    for (int i = 0; i < call->n_args; i++) {
        struct cli_request *q = cli_request(call, "PUT", "/v1/routes/gateways/%s", call->args[i]);
        cli_param_if(q, true, "release");
        status = cli_send(q, "Error releasing routes at %s", call->args[i]) ? status : 1;
        cli_release(call, mark);
    }
    return status;
}

const struct cli_command cli_routes_release = {
    .name = "routes release",
    .args = "[options] GATEWAY...",
    .min_args = 1,
    .max_args = CLI_UNLIMITED,
    .args_error = "Expected the name of a gateway that is delaying routes",
    .synopsis = "Apply delayed routes on a gateway",
    .help =
        "Makes the given gateways apply their delayed routes within 5 s. A gateway that runs "
        "`routes render -share` delays a large change until another gateway has applied it.",
    .example = "rollcall routes release edge-2",
    .api = CLI_QUERY_API,
    .run = release_run,
};
