/* routes gateways, routes release: what gateways have reported (api/gateways/gateway_report.h). */
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/date.h"
#include "base/duration.h"
#include "base/escape.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/table.h"

struct gateways_values {
    const char *format;
};

static const struct flag gateways_flags[] = {
    {"format", FLAG_STRING, offsetof(struct gateways_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* ---- showing ---- */

/* "5m20s ago", for a date of an answer. */
static void add_age(struct table *t, const char *date)
{
    const int64_t s_ns = 1000000000;
    int64_t ns;
    struct buf b = BUF_INIT;
    if (date_parse(slice_str(date), &ns) == 0) {
        const int64_t age_ns = clock_wall_ns() - ns;
        duration_format(&b, age_ns < 0 ? 0 : age_ns - age_ns % s_ns);
        buf_add_str(&b, " ago");
    }
    table_add(t, buf_slice(&b));
    buf_fini(&b);
}

/* Why @gateway does not run the routes at its member @key, each line below its name. */
static void add_reason(struct buf *out, const json_t *gateway, const char *key, const char *what)
{
    const json_t *newer = json_object_get(gateway, key);
    if (!json_is_object(newer)) {
        return;
    }
    buf_add_char(out, '\n');
    escape_line(out, "%s %s the routes at index %lld:", object_str(gateway, "Name"), what,
                object_int(newer, "Index"));
    const char *line = object_str(newer, "Error");
    while (*line != '\0') {
        const size_t n = strcspn(line, "\n");
        buf_printf(out, "    %.*s\n", (int)n, line);
        line += n + (line[n] == '\n' ? 1 : 0);
    }
}

static void add_gateway(struct table *t, const json_t *gateway)
{
    char number[32];
    (void)snprintf(number, sizeof number, "%lld", object_int(gateway, "Index"));
    table_add_str(t, object_str(gateway, "Name"));
    table_add_str(t, object_str(gateway, "Format"));
    table_add_str(t, object_str(gateway, "State"));
    table_add_str(t, number);
    add_age(t, object_str(gateway, "Since"));
    add_age(t, object_str(gateway, "Seen"));
}

static void pretty_gateways(struct buf *out, const json_t *root)
{
    static const char *const head[] = {"Name", "Format", "State", "Index", "Since", "Last seen"};
    struct table t;
    if (json_array_size(root) == 0) {
        buf_add_str(out, "No gateway has reported its status.\n");
        return;
    }
    table_init(&t, 6, 2);
    for (size_t i = 0; i < 6; i++) {
        table_add_str(&t, head[i]);
    }
    for (size_t i = 0; i < json_array_size(root); i++) {
        add_gateway(&t, json_array_get(root, i));
    }
    table_print(&t, out);
    table_fini(&t);
    for (size_t i = 0; i < json_array_size(root); i++) {
        add_reason(out, json_array_get(root, i), "Refused", "rejected");
        add_reason(out, json_array_get(root, i), "Waiting", "is delaying");
    }
}

static int gateways_run(struct cli_call *call)
{
    const struct gateways_values *v = call->values;
    return cli_no_arguments(call) != 0 ? 1
                                       : answer_show(&call->client, v->format, "gateways",
                                                     "/v1/routes/gateways", pretty_gateways);
}

const struct cli_command cli_routes_gateways = {
    .name = "routes gateways",
    .args = "[options]",
    .synopsis = "Show the status of each gateway",
    .help =
        "Shows the status that each gateway has reported: the index of its active routes, when it "
        "applied them, and the reason if it rejected or is delaying newer routes. `routes render "
        "-watch` and `routes sync` send these reports.",
    .example = "rollcall routes gateways",
    .flags = gateways_flags,
    .values_size = sizeof(struct gateways_values),
    .http = true,
    .query = true,
    .run = gateways_run,
};

/* ---- releasing ---- */

static int release_routes(const struct cli_call *call, const char *name)
{
    struct buf path = BUF_INIT;
    struct http_answer a;
    struct errmsg e;
    buf_add_str(&path, "/v1/routes/gateways/");
    http_escape_path(&path, slice_str(name));
    buf_add_str(&path, "?release");
    buf_add_char(&path, '\0');
    const int rc =
        http_call_ok(&call->client, "PUT", buf_ok(&path) ? path.p : "/", slice_str(""), &a, &e);
    buf_fini(&path);
    if (rc != 0) {
        return cli_error("Error releasing routes at %s: %s", name, e.text);
    }
    buf_fini(&a.body);
    return 0;
}

static int release_run(struct cli_call *call)
{
    int status = 0;
    if (call->n_args == 0) {
        return cli_usage_error(call, "Expected the name of a gateway that is delaying routes");
    }
    for (int i = 0; i < call->n_args; i++) {
        status |= release_routes(call, call->args[i]);
    }
    return status;
}

const struct cli_command cli_routes_release = {
    .name = "routes release",
    .args = "[options] GATEWAY...",
    .synopsis = "Apply delayed routes on a gateway",
    .help =
        "Makes the given gateways apply their delayed routes immediately. A gateway that runs "
        "`routes render -share` delays a large change until another gateway has applied it.",
    .example = "rollcall routes release edge-2",
    .http = true,
    .query = true,
    .run = release_run,
};
