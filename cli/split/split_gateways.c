#include "cli/split/split_gateways.h"

#include <string.h>
#include <strings.h>

#include "cli/wait.h"

struct cli_request *split_gateways_request(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/routes/gateways");
    q->is_auxiliary = true;
    return q;
}

bool split_gateways_are_hidden(const struct cli_request *q)
{
    return strcmp(q->response.rights.filtered, "true") == 0;
}

/* Returns true if @gateway runs the state of @service at @index or later. A gateway that withholds
 * the routes of some services keeps its Index, and reports the progress of the others in Applied.
 */
static bool split_gateways_has_applied(const json_t *gateway, const char *service, uint64_t index)
{
    const json_t *applied = json_object_get(gateway, "Applied");
    const json_t *withheld = json_object_get(applied, "Except");
    bool has_service = (uint64_t)object_int(applied, "Index") >= index;
    for (size_t i = 0; has_service && i < json_array_size(withheld); i++) {
        has_service = strcasecmp(array_str(withheld, i), service) != 0;
    }
    /* A gateway that has rejected some objects can report their index nevertheless. */
    const bool is_refused = json_is_object(json_object_get(gateway, "Refused"));
    return has_service || (!is_refused && (uint64_t)object_int(gateway, "Index") >= index);
}

const char *split_gateways_late(const struct cli_request *q, uint64_t index)
{
    struct buf *names = cli_buf(q->call);
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        const json_t *gateway = json_array_get(q->json, i);
        const char *state = object_str(gateway, "State");
        if (!split_gateways_has_applied(gateway, q->call->args[0], index)) {
            buf_printf(names, "%s%s (%s)", names->len > 0 ? ", " : "", object_str(gateway, "Name"),
                       strcmp(state, "current") == 0 ? "updating" : state);
        }
    }
    return cli_string(names);
}

bool split_gateways_read_index(struct cli_call *call, uint64_t *index)
{
    struct cli_request *q = cli_get(call, "/v1/routes");
    q->is_auxiliary = true;
    cli_param(q, "service", call->args[0]);
    cli_param(q, "since", "0"); /* the response has the index of the last change of routes */
    const bool is_read = cli_send(q, "Error reading the routes");
    *index = (uint64_t)object_int(q->json, "Index");
    return is_read;
}

static int split_gateways_fail(const struct cli_call *call, const char *problem)
{
    return cli_error(
        "Error: the change is stored, but -wait has failed: %s. See `%s routes gateways`.", problem,
        call->program);
}

int split_gateways_wait(struct cli_call *call, uint64_t index, int64_t timeout_ns)
{
    const struct cli_request *model = split_gateways_request(call);
    struct cli_wait wait = cli_wait_begin(call, timeout_ns);
    const size_t mark = cli_mark(call);
    while (cli_wait_next(&wait, model)) {
        if (split_gateways_are_hidden(wait.result)) {
            return split_gateways_fail(call, SPLIT_GATEWAYS_HIDDEN);
        }
        if (json_array_size(wait.result->json) == 0) {
            return split_gateways_fail(call, "no gateway reports its state");
        }
        if (split_gateways_late(wait.result, index)[0] == '\0') {
            return 0;
        }
        cli_release(call, mark);
    }
    return split_gateways_fail(call, wait.error.text[0] != '\0'
                                         ? wait.error.text
                                         : cli_sprintf(call, "not confirmed by %s",
                                                       split_gateways_late(wait.result, index)));
}

void split_gateways_warn(struct cli_call *call, uint64_t index)
{
    struct cli_request *q = split_gateways_request(call);
    const char *late = cli_try(q) ? split_gateways_late(q, index) : "";
    if (late[0] != '\0') {
        (void)cli_error("Warning: these gateways have not confirmed the split: %s.", late);
    }
}
