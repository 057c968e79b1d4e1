/* The first response has the log index to reach, because the responding server has then applied all
 * committed writes. The endpoint has no blocking query, so it is polled. */
#include "cli/split/split_servers.h"

#include <string.h>

#include "base/escape.h"

#define WAIT_FAILED "Error: the change is stored, but "

/* The names of the servers that lack the change, with their addresses and states. */
struct late_servers {
    const char *awaited, *skipped;
    bool awaits_unreachable;
};

static void split_servers_add_name(struct buf *names, const json_t *server)
{
    const char *name = object_str(server, "Name"); /* empty without node:read */
    const char *state = object_str(server, "State");
    buf_add_str(names, names->len > 0 ? ", " : "");
    escape_add(names, slice_str(name), ESCAPE_FIELD);
    buf_printf(names, "%s%s (%s)", name[0] != '\0' ? " at " : "", object_str(server, "Address"),
               strcmp(state, "running") == 0 ? "lagging" : state);
}

static struct late_servers split_servers_find_late(struct cli_call *call,
                                                   const json_t *servers,
                                                   long long index,
                                                   bool skips_unreachable)
{
    struct buf *awaited = cli_buf(call);
    struct buf *skipped = cli_buf(call);
    bool awaits_unreachable = false;
    for (size_t i = 0; i < json_array_size(servers); i++) {
        const json_t *server = json_array_get(servers, i);
        if (object_int(server, "AppliedIndex") >= index) {
            continue;
        }
        const char *state = object_str(server, "State");
        const bool is_unreachable = strcmp(state, "unreachable") == 0;
        const bool is_skipped = strcmp(state, "stopped") == 0 || strcmp(state, "removed") == 0 ||
                                (is_unreachable && skips_unreachable);
        awaits_unreachable = awaits_unreachable || (is_unreachable && !is_skipped);
        split_servers_add_name(is_skipped ? skipped : awaited, server);
    }
    return (struct late_servers){cli_string(awaited), cli_string(skipped), awaits_unreachable};
}

static enum split_servers_result split_servers_report(const struct late_servers *late)
{
    if (late->skipped[0] != '\0') {
        (void)cli_error(
            "Warning: these servers were skipped, and have not confirmed the change: %s. If one of "
            "them is running, its lookups can follow the previous split until it has caught up.",
            late->skipped);
    }
    if (late->awaited[0] == '\0') {
        return late->skipped[0] != '\0' ? SPLIT_SERVERS_SKIPPED : SPLIT_SERVERS_ALL;
    }
    (void)cli_error(WAIT_FAILED
                    "these servers have not confirmed it: %s. Their lookups can still follow the "
                    "previous split. Repair or stop them.%s",
                    late->awaited,
                    late->awaits_unreachable
                        ? " If an unreachable server is down, add -skip-unreachable."
                        : "");
    return SPLIT_SERVERS_FAILED;
}

enum split_servers_result split_servers_wait(struct cli_call *call,
                                             struct cli_wait wait,
                                             bool skips_unreachable)
{
    struct cli_request *model = cli_get(call, "/v1/status/cluster");
    cli_param_if(model, true, "replication");
    struct late_servers late = {.awaited = "", .skipped = ""};
    long long index = -1;
    const size_t mark = cli_mark(call);
    while (cli_wait_next(&wait, model)) {
        const json_t *replication = json_object_get(wait.result->json, "Replication");
        cli_release(call, mark);
        index = index < 0 ? object_int(replication, "AppliedIndex") : index;
        late = split_servers_find_late(call, json_object_get(replication, "Servers"), index,
                                       skips_unreachable);
        if (late.awaited[0] == '\0') {
            break;
        }
    }
    if (wait.error.text[0] != '\0') {
        (void)cli_error(WAIT_FAILED "the servers have not confirmed it: %s", wait.error.text);
        return SPLIT_SERVERS_FAILED;
    }
    return split_servers_report(&late);
}

const char *split_servers_summary(enum split_servers_result result)
{
    return result == SPLIT_SERVERS_ALL ? "All servers have applied it."
                                       : "The other servers have applied it.";
}
