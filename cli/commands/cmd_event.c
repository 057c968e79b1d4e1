/* event: fires a user event. */
#include "cli/request.h"

struct event_values {
    const char *name, *node, *service, *tag;
};

static const struct flag event_flags[] = {
    {"name", FLAG_STRING, offsetof(struct event_values, name), "name",
     "Name of the event; required."},
    {"node", FLAG_STRING, offsetof(struct event_values, node), "regexp",
     "Deliver the event only to agents whose node name matches this regular expression."},
    {"service", FLAG_STRING, offsetof(struct event_values, service), "regexp",
     "Deliver the event only to agents with a service whose name matches this regular expression."},
    {"tag", FLAG_STRING, offsetof(struct event_values, tag), "regexp",
     "With -service: the service must also have a tag that matches this regular expression."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int event_run(struct cli_call *call)
{
    const struct event_values *v = call->values;
    if (v->name == NULL || v->name[0] == '\0') {
        return cli_usage_error(call, "Event name not specified");
    }
    if (call->n_args > 1) {
        return cli_usage_error(call, "Too many command line arguments");
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/event/fire/%s?", v->name);
    cli_param(q, "node", v->node);
    cli_param(q, "service", v->service);
    cli_param(q, "tag", v->tag);
    q->body = slice_str(cli_arg(call, 0));
    if (!cli_send(q, "Error firing event")) {
        return 1;
    }
    return cli_println("Event ID: %s", object_str(cli_json(q), "ID"));
}

const struct cli_command cli_event = {
    .name = "event",
    .args = "[options] [PAYLOAD]",
    .max_args = CLI_UNLIMITED, /* a missing -name is reported first */
    .synopsis = "Send a user event",
    .help =
        "Sends a user event with an optional payload and prints its ID. Clients receive events "
        "from /v1/event/list or with a watch of type event.",
    .example = "rollcall event -name=deploy v1.4.2",
    .flags = event_flags,
    .values_size = sizeof(struct event_values),
    .api = CLI_QUERY_API,
    .run = event_run,
};
