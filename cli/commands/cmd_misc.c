/* info, keygen and leave. */
#include <stdlib.h>

#include "base/encoding.h"
#include "base/rand.h"
#include "cli/impact.h"
#include "cli/terminal.h"

static int info_run(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/agent/self");
    if (!cli_send(q, "Error querying agent")) {
        return 1;
    }
    const json_t *stats = json_object_get(q->json, "Stats");
    size_t n_sections;
    const char **sections = sorted_names(stats, &n_sections);
    for (size_t i = 0; i < n_sections; i++) {
        const json_t *section = json_object_get(stats, sections[i]);
        size_t n_keys;
        const char **keys = sorted_names(section, &n_keys);
        buf_printf(&call->out, "%s:\n", sections[i]);
        for (size_t k = 0; k < n_keys; k++) {
            buf_printf(&call->out, "\t%s = %s\n", keys[k], object_str(section, keys[k]));
        }
        free(keys);
    }
    free(sections);
    return cli_flush(call);
}

const struct cli_command cli_info = {
    .name = "info",
    .synopsis = "Show the agent's runtime statistics",
    .help =
        "Prints the agent's statistics, such as its Raft state and build information, grouped by "
        "section. On a client agent, the section rollcall shows whether the agent is connected, "
        "and to which server.",
    .example = "rollcall info",
    .api = CLI_AGENT_API,
    .run = info_run,
};

static int keygen_run(struct cli_call *call)
{
    char key[32];
    rand_bytes(key, sizeof key);
    base64_add(&call->out, slice_of(key, sizeof key));
    buf_add_char(&call->out, '\n');
    return cli_flush(call);
}

const struct cli_command cli_keygen = {
    .name = "keygen",
    .args = "",
    .synopsis = "Generate a cluster encryption key",
    .help = "Prints a random 32-byte key in base64, for the setting `encrypt`.",
    .example = "rollcall keygen",
    .run = keygen_run,
};

struct leave_values {
    bool force, yes;
};

static const struct flag leave_flags[] = {
    {"force", FLAG_BOOL, offsetof(struct leave_values, force), NULL,
     "Leave even if the remaining servers would have no quorum."},
    {"yes", FLAG_BOOL, offsetof(struct leave_values, yes), NULL, CLI_YES_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int cli_leave_run(struct cli_call *call)
{
    const struct leave_values *v = call->values;
    struct cli_request *impact = impact_request(call, NULL);
    cli_param_if(impact, true, "leave");
    (void)impact_show(impact, false); /* it asks in any case */
    if (!terminal_confirm(v->yes, "Remove the agent from the cluster, and stop it?")) {
        return 1;
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/agent/leave");
    cli_param_if(q, v->force, "force");
    return cli_send(q, "Error leaving") ? cli_println("Graceful leave complete") : 1;
}

const struct cli_command cli_leave = {
    .name = "leave",
    .synopsis = "Remove an agent from the cluster and stop it",
    .help =
        "Makes the agent leave its cluster permanently and then shut down gracefully. The node and "
        "the services of a client agent are removed from the catalog at once.\n\n"
        "The command first shows the effect on callers, and the backups on the agent's host. At a "
        "terminal, it then asks for confirmation. A server refuses to leave if that would end the "
        "quorum.",
    .example = "rollcall leave",
    .flags = leave_flags,
    .values_size = sizeof(struct leave_values),
    .api = CLI_AGENT_API,
    .run = cli_leave_run,
};
