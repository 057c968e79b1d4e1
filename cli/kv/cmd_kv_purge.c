/* The command `kv purge`. It deletes and purges each key, then follows the erasure of the servers'
 * files. The erasure for the last key also covers the earlier ones. */
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/escape.h"
#include "cli/kv/kv.h"

enum { POLL_MS = 100, PROGRESS_DELAY_MS = 2000, PROGRESS_INTERVAL_MS = 10000 };
#define TIMEOUT_DEFAULT_NS (INT64_C(600) * 1000000000)

struct purge_values {
    const char *timeout;
};

static const struct flag purge_flags[] = {
    {"timeout", FLAG_STRING, offsetof(struct purge_values, timeout), "duration",
     "How long to wait for the servers to erase their files. The default is 10m. The erasure "
     "continues after the timeout."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const struct {
    const char *state;
    const char *text;
} explanations[] = {
    {"running", "is still erasing its files, and continues in the background"},
    {"unreachable", "is unreachable, and erases its files when it returns"},
    {"no-space", "needs free disk space for a second state file, and retries until it has it"},
    {"failed", "cannot erase its files and retries; see its log"},
    {"unsupported", "runs a release that cannot erase files"},
};

static size_t count_servers(const json_t *erasure, const char *state)
{
    const json_t *servers = json_object_get(erasure, "Servers");
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(servers); i++) {
        count += strcmp(object_str(json_array_get(servers, i), "State"), state) == 0;
    }
    return count;
}

/* Polls until no server is erasing, or until the timeout. Returns the latest progress, or NULL
 * after it has printed an error. */
static const json_t *await_erasure(struct cli_call *call, int64_t timeout_ns, const json_t *erasure)
{
    const uint64_t start_ms = clock_mono_ms();
    uint64_t progress_ms = start_ms + PROGRESS_DELAY_MS;
    const char *index = cli_sprintf(call, "%lld", object_int(erasure, "Index"));
    const size_t mark = cli_mark(call);
    while (count_servers(erasure, "running") > 0 &&
           clock_mono_ms() - start_ms < (uint64_t)(timeout_ns / 1000000)) {
        if (clock_mono_ms() >= progress_ms) {
            (void)cli_error("Erasing the data files: %zu of %zu servers complete",
                            count_servers(erasure, "complete"),
                            json_array_size(json_object_get(erasure, "Servers")));
            progress_ms += PROGRESS_INTERVAL_MS;
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
        cli_release(call, mark);
        struct cli_request *q = cli_get(call, "/v1/x/erasure/%s", index);
        if (!cli_send(q,
                      "Error! The values were removed from history, but the erasure of the data "
                      "files is unconfirmed")) {
            return NULL;
        }
        erasure = q->json;
    }
    return erasure;
}

/* Explain why the erasure is incomplete, and return the exit status. */
static int report_incomplete(const json_t *erasure)
{
    const json_t *servers = json_object_get(erasure, "Servers");
    const long long index = object_int(erasure, "Index");
    (void)cli_error("Error! The values were removed from history, but remain in data files.");
    for (size_t i = 0; i < json_array_size(servers); i++) {
        const json_t *server = json_array_get(servers, i);
        const char *state = object_str(server, "State");
        for (size_t k = 0; k < sizeof explanations / sizeof explanations[0]; k++) {
            if (strcmp(state, explanations[k].state) == 0 &&
                (index != 0 || strcmp(state, "unsupported") == 0)) {
                (void)cli_error("Server %s %s.", object_str(server, "Name"), explanations[k].text);
            }
        }
    }
    if (index == 0) {
        return cli_error(
            "Upgrade all servers and finalize the upgrade, then run this command again.");
    }
    return cli_error(
        "Run this command again to confirm the erasure, or check GET /v1/x/erasure/%lld.", index);
}

static int finish_purge(struct cli_call *call, int64_t timeout_ns, const json_t *erasure)
{
    if (object_int(erasure, "Index") != 0) {
        erasure = await_erasure(call, timeout_ns, erasure);
        if (erasure == NULL) {
            return 1;
        }
    }
    if (!object_bool(erasure, "Complete")) {
        return report_incomplete(erasure);
    }
    for (int i = 0; i < call->n_args; i++) {
        escape_line(&call->out, "Success! Purged key and its history: %s", kv_key_arg(call, i));
    }
    return cli_flush(call);
}

static int kv_purge_run(struct cli_call *call)
{
    const struct purge_values *values = call->values;
    int64_t timeout_ns = TIMEOUT_DEFAULT_NS;
    bool missing = call->n_args == 0;
    for (int i = 0; i < call->n_args; i++) {
        missing = missing || kv_key_arg(call, i)[0] == '\0';
        if (i > 0 && call->args[i][0] == '-') { /* never delete a key for a misplaced option */
            return cli_usage_error(call, "Error! Options must precede the keys: %s", call->args[i]);
        }
    }
    if (missing) {
        return cli_usage_error(call, "Error! Missing KEY argument");
    }
    if (values->timeout != NULL &&
        (duration_parse(slice_str(values->timeout), &timeout_ns) != 0 || timeout_ns < 0)) {
        return cli_usage_error(call, "Error! Invalid -timeout \"%s\": use a duration such as 30s",
                               values->timeout);
    }
    const size_t mark = cli_mark(call);
    const json_t *response = NULL;
    int status = 0;
    for (int i = 0; i < call->n_args; i++) {
        const char *key = kv_key_arg(call, i);
        cli_release(call, mark);
        struct cli_request *deletion = cli_request(call, "DELETE", "/v1/kv/%s", key);
        struct cli_request *purge = cli_request(call, "DELETE", "/v1/x/kv-history/%s", key);
        if (!cli_send(deletion, "Error! Failed purging %s", key) ||
            !cli_send(purge, "Error! Deleted %s, but failed purging its history", key)) {
            return 1;
        }
        response = cli_json(purge);
        if (object_bool(response, "KeyExists")) {
            status = cli_error(
                "Error! Another client wrote %s during the purge. Its current value "
                "was kept, even if it equals a purged value. Stop that client, "
                "then run this command again.",
                key);
        }
    }
    return status == 0 ? finish_purge(call, timeout_ns, json_object_get(response, "Erasure"))
                       : status;
}

const struct cli_command cli_kv_purge = {
    .name = "kv purge",
    .args = "[options] KEY...",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Delete a key and erase its values from history and from disk",
    .help =
        "Deletes each key, and erases all of its values from history and from the data directory "
        "of every server. Use it to remove a secret that was stored by mistake. History keeps the "
        "time and author of each change, and marks the versions as purged.\n\n"
        "Each server rewrites its state file, trims its Raft log, and deletes the undo copies of "
        "earlier restores. Name several keys in one command to share that work.\n\n"
        "Exits with 0 when all servers have finished. Exits with 1 if a server is unreachable, "
        "lacks disk space or runs an older release. An unreachable server erases its files when "
        "it returns.\n\n"
        "The values remain in snapshots and backups that were saved earlier, so replace a leaked "
        "secret as well.",
    .example = "rollcall kv purge app/password",
    .flags = purge_flags,
    .values_size = sizeof(struct purge_values),
    .api = CLI_AGENT_API,
    .run = kv_purge_run,
};
