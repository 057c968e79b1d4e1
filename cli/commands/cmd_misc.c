/* The small commands: info, keygen, leave. */
#include <stdlib.h>
#include <string.h>

#include "base/encoding.h"
#include "base/rand.h"
#include "cli/request.h"
#include "cli/command.h"

static int info_run(struct cli_call *call)
{
    struct errmsg e;
    json_t *root = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (answer_get(&call->client, "/v1/agent/self", &root, &e) != 0) {
        return cli_error("Error querying agent: %s", e.text);
    }
    struct buf out = BUF_INIT;
    const json_t *stats = json_object_get(root, "Stats");
    size_t n;
    const char **sections = sorted_names(stats, &n);
    for (size_t i = 0; i < n; i++) {
        const json_t *section = json_object_get(stats, sections[i]);
        size_t m;
        const char **keys = sorted_names(section, &m);
        buf_printf(&out, "%s:\n", sections[i]);
        for (size_t j = 0; j < m; j++) {
            buf_printf(&out, "\t%s = %s\n", keys[j], object_str(section, keys[j]));
        }
        free(keys);
    }
    free(sections);
    int status = cli_print(&out);
    buf_fini(&out);
    json_decref(root);
    return status;
}

const struct cli_command cli_info = {
    .name = "info",
    .args = "[options]",
    .synopsis = "Show the agent's runtime statistics",
    .help =
        "Prints the agent's statistics, such as its Raft state and build information, grouped by "
        "section. On a client agent, the section rollcall shows whether the agent is connected, "
        "and to which server.",
    .example = "rollcall info",
    .http = true,
    .run = info_run,
};

static int keygen_run(struct cli_call *call)
{
    unsigned char key[32];
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    rand_bytes(key, sizeof key);
    struct buf out = BUF_INIT;
    base64_add(&out, slice_of((const char *)key, sizeof key));
    buf_add_char(&out, '\n');
    int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

const struct cli_command cli_keygen = {
    .name = "keygen",
    .args = "",
    .synopsis = "Generate a cluster encryption key",
    .help = "Prints a random 32-byte key in base64, for the setting `encrypt`.",
    .example = "rollcall keygen",
    .run = keygen_run,
};

static int cli_leave_run(struct cli_call *call)
{
    struct http_answer a;
    struct errmsg e;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (http_call_ok(&call->client, "PUT", "/v1/agent/leave", slice_str(""), &a, &e) != 0) {
        return cli_error("Error leaving: %s", e.text);
    }
    buf_fini(&a.body);
    return cli_print_text("Graceful leave complete\n");
}

const struct cli_command cli_leave = {
    .name = "leave",
    .args = "[options]",
    .synopsis = "Remove an agent from the cluster and stop it",
    .help =
        "Makes the agent leave its cluster permanently and then shut down gracefully. The node and "
        "the services of a client agent are removed from the catalog at once.",
    .example = "rollcall leave",
    .http = true,
    .run = cli_leave_run,
};
