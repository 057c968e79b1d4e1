#include "cli/split_notice.h"

#include <string.h>

#include "base/escape.h"
#include "cli/instance.h"

enum { REQUEST_TIMEOUT_S = 2 }; /* a warning must not delay a command for long */

bool split_notice_parse(struct cli_call *call, const json_t *response, struct route_split *out)
{
    const char *text = cli_encode(call, response, JSON_COMPACT);
    if (text != NULL && route_split_parse(slice_str(text), out, NULL) == 0) {
        return true;
    }
    out->n_groups = 0;
    return false;
}

unsigned split_notice_group(const struct route_split *split, const json_t *entry)
{
    const json_t *tags = instance_tags(entry);
    for (unsigned group = 0; group < split->n_groups; group++) {
        for (size_t i = 0; i < json_array_size(tags); i++) {
            if (strcmp(array_str(tags, i), split->groups[group].tag) == 0) {
                return group;
            }
        }
    }
    return split->n_groups;
}

/* Returns the split of @service as the API shows it, or NULL. */
static const json_t *split_notice_read(struct cli_call *call,
                                       const char *service,
                                       struct route_split *out)
{
    struct cli_request *q = cli_get(call, "/v1/routes/split/%s", service);
    q->is_auxiliary = true;
    q->client.progress_s = REQUEST_TIMEOUT_S;
    q->client.warn = NULL;
    return cli_try(q) && split_notice_parse(call, q->json, out) ? q->json : NULL;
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

/* Returns "the traffic split of web (v1=100 v2=0)". */
static const char *split_notice_name(struct cli_call *call,
                                     const char *service,
                                     const struct route_split *split)
{
    struct buf *name = cli_buf(call);
    buf_add_str(name, "the traffic split of ");
    escape_add(name, slice_str(service), ESCAPE_FIELD);
    buf_add_str(name, " (");
    route_split_describe(name, split);
    buf_add_char(name, ')');
    return cli_string(name);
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
            split_notice_is_unused(&split, response, split_notice_group(&split, entry))) {
            (void)json_array_append(unused, entry); /* fails only without memory */
        }
    }
    if (response == NULL || json_array_size(unused) == 0) {
        return;
    }
    struct buf *ids = cli_buf(call);
    instance_add_ids(ids, unused);
    (void)cli_error(
        "Warning: %s gives no gateway requests to %s. Set new shares with `%s routes split %s "
        "TAG=PERCENT...`. If no release is in progress, run `%s routes split -delete %s`.",
        split_notice_name(call, service, &split), cli_string(ids), call->program, service,
        call->program, service);
}
