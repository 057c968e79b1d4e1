#include "cli/split_notice.h"

#include <string.h>

#include "base/clock.h"
#include "base/text/shell.h"
#include "cli/instance.h"

enum { REQUEST_TIMEOUT_MS = 2000 }; /* a warning must not delay a command for long */

bool split_notice_parse(struct cli_call *call, const json_t *response, struct route_split *out)
{
    const char *text = cli_encode(call, response, JSON_COMPACT);
    if (text != NULL && route_split_parse(slice_str(text), out, NULL) == 0) {
        return true;
    }
    out->n_groups = 0;
    return false;
}

unsigned split_notice_group(const struct route_split *split, const json_t *tags)
{
    for (unsigned group = 0; group < split->n_groups; group++) {
        for (size_t i = 0; i < json_array_size(tags); i++) {
            if (strcmp(array_str(tags, i), split->groups[group].tag) == 0) {
                return group;
            }
        }
    }
    return split->n_groups;
}

const json_t *split_notice_send(struct cli_request *q)
{
    q->is_auxiliary = true;
    q->client.deadline_ms = clock_mono_ms() + REQUEST_TIMEOUT_MS;
    q->client.warn = NULL;
    return cli_try(q) ? q->json : NULL;
}

/* Returns the split of @service as the API shows it, or NULL. */
static const json_t *split_notice_read(struct cli_call *call,
                                       const char *service,
                                       struct route_split *out)
{
    const json_t *response = split_notice_send(cli_get(call, "/v1/routes/split/%s", service));
    return split_notice_parse(call, response, out) ? response : NULL;
}

/* Returns true if the instances of @group receive no requests. */
static bool split_notice_is_unused(const struct route_split *split,
                                   const json_t *response,
                                   unsigned group)
{
    const json_t *other = json_object_get(response, "Other");
    return group < split->n_groups ? split->groups[group].percent == 0
                                   : json_number_value(json_object_get(other, "Share")) <= 0;
}

/* Returns the warning that @split gives no requests to @instances. */
static const char *split_notice_text(struct cli_call *call,
                                     const char *service,
                                     const struct route_split *split,
                                     const char *instances)
{
    struct buf *shares = cli_buf(call);
    struct buf *quoted = cli_buf(call);
    route_split_describe(shares, split);
    shell_quote_if_needed(quoted, slice_str(service));
    return cli_sprintf(
        call,
        "the traffic split of %s (%s) %s %s. Set new shares with `%s "
        "routes split %s TAG=PERCENT...`. If no release is in progress, run `%s routes split "
        "-delete %s`.",
        service, cli_string(shares),
        split->for_lookups ? "gives no requests or lookups to" : "gives no gateway requests to",
        instances, call->program, cli_string(quoted), call->program, cli_string(quoted));
}

void split_notice_unused(struct cli_call *call, const char *service, const json_t *entries)
{
    struct route_split split;
    const json_t *response =
        instance_count_passing(entries) > 0 ? split_notice_read(call, service, &split) : NULL;
    json_t *unused = cli_own(call, json_array());
    for (size_t i = 0; response != NULL && i < json_array_size(entries); i++) {
        json_t *entry = json_array_get(entries, i);
        if (instance_passes(entry) &&
            split_notice_is_unused(&split, response,
                                   split_notice_group(&split, instance_tags(entry)))) {
            (void)json_array_append(unused, entry); /* fails only without memory */
        }
    }
    if (response == NULL || json_array_size(unused) == 0) {
        return;
    }
    struct buf *ids = cli_buf(call);
    instance_add_ids(ids, unused);
    (void)cli_error("Warning: %s", split_notice_text(call, service, &split, cli_string(ids)));
}

const char *split_notice_own(struct cli_call *call, const char *service, const json_t *tags)
{
    struct route_split split;
    const json_t *response = split_notice_read(call, service, &split);
    return response != NULL &&
                   split_notice_is_unused(&split, response, split_notice_group(&split, tags))
               ? split_notice_text(call, service, &split, "this instance")
               : NULL;
}

const char *split_notice_outage(struct cli_call *call, const char *service)
{
    struct route_split split;
    const char *outage = object_str(split_notice_read(call, service, &split), "Outage");
    return outage[0] != '\0' ? outage : NULL;
}
