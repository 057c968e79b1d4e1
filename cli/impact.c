#include "cli/impact.h"

#include "base/clock.h"
#include "base/escape.h"

enum { REQUEST_TIMEOUT_MS = 3000 };

static bool impact_send(struct cli_request *q)
{
    q->is_auxiliary = true;
    q->client.deadline_ms = clock_mono_ms() + REQUEST_TIMEOUT_MS;
    q->client.warn = NULL;
    return cli_try(q) && cli_json(q) != NULL;
}

json_t *impact_locate(struct cli_call *call, const char *id)
{
    struct cli_request *q = id != NULL
                                ? cli_request(call, "PUT", "/v1/agent/service/maintenance/%s", id)
                                : cli_request(call, "PUT", "/v1/agent/maintenance");
    cli_param_if(q, true, "dry-run");
    return impact_send(q) ? q->json : NULL;
}

struct cli_request *impact_request(struct cli_call *call, json_t *selection)
{
    struct cli_request *q = cli_request(call, "PUT", "/v1/x/impact");
    q->body = slice_str(selection != NULL ? cli_encode(call, cli_own(call, selection), JSON_COMPACT)
                                          : "{}");
    return q;
}

static void impact_add_service(struct cli_call *call, struct buf *out, const json_t *service)
{
    const json_t *consumers = json_object_get(service, "Consumers");
    const char *warning = object_str(service, "Warning");
    struct buf *names = cli_buf(call);
    for (size_t i = 0; i < json_array_size(consumers); i++) {
        buf_printf(names, "%s%s", i == 0 ? " Consumers: " : ", ", array_str(consumers, i));
    }
    buf_add_str(names, object_bool(service, "MoreConsumers") ? ", and more" : "");
    if (warning[0] != '\0') {
        escape_line(out, "Warning: %s%s", warning, cli_string(names));
    } else {
        escape_line(out, "Callers of %s will use its other instances.%s",
                    object_str(service, "Name"), cli_string(names));
    }
}

bool impact_show(struct cli_request *q, bool warnings_only)
{
    if (!impact_send(q)) {
        (void)cli_error("Warning: the effect on callers is unknown: %s", q->error.text);
        return true;
    }
    const json_t *services = json_object_get(q->json, "Services");
    const json_t *backups = json_object_get(q->json, "Backups");
    struct buf *text = cli_buf(q->call);
    bool is_risky = false;
    for (size_t i = 0; i < json_array_size(services); i++) {
        const json_t *service = json_array_get(services, i);
        const bool has_warning = object_str(service, "Warning")[0] != '\0';
        if (has_warning || !warnings_only) {
            impact_add_service(q->call, text, service);
        }
        is_risky |= has_warning;
    }
    for (size_t i = 0; i < json_array_size(backups); i++) {
        escape_line(text, "Warning: %s", array_str(backups, i));
    }
    if (object_str(q->json, "Refusal")[0] != '\0') {
        escape_line(text, "Warning: %s", object_str(q->json, "Refusal"));
    }
    if (text->len > 0) {
        (void)cli_error("%.*s", (int)text->len - 1, cli_string(text));
    }
    return is_risky;
}

void impact_show_removal(struct cli_call *call, const char *target)
{
    struct cli_request *q = impact_request(call, NULL);
    cli_param(q, "server", target);
    (void)impact_show(q, true); /* the removal of a lost member needs no confirmation */
}
