/* The command `kv purge`. It deletes and purges each key, then follows the erasure of the servers'
 * files. The erasure for the last key also covers the earlier ones. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/escape.h"
#include "cli/input.h"
#include "cli/kv/kv.h"

enum { POLL_MS = 100, PROGRESS_DELAY_MS = 2000, PROGRESS_INTERVAL_MS = 10000 };
#define TIMEOUT_DEFAULT_NS (INT64_C(600) * 1000000000)

struct purge_values {
    const char *timeout;
    bool recurse, allow_missing;
};

static const struct flag purge_flags[] = {
    {"allow-missing", FLAG_BOOL, offsetof(struct purge_values, allow_missing), NULL,
     "Succeed even if a key has no value and no history. Use it to repeat a purge after the "
     "history has expired, or if history is disabled."},
    {"recurse", FLAG_BOOL, offsetof(struct purge_values, recurse), NULL,
     "Purge all keys that start with each KEY, including deleted keys. "
     "This requires write permission for the whole prefix."},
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
            if (strcmp(state, explanations[k].state) == 0) {
                (void)cli_error("Server %s %s.", object_str(server, "Name"), explanations[k].text);
            }
        }
    }
    return cli_error(
        "Run this command again to confirm the erasure, or check GET /v1/x/erasure/%lld.", index);
}

static int finish_purge(struct cli_call *call, int64_t timeout_ns, const json_t *erasure)
{
    erasure = await_erasure(call, timeout_ns, erasure);
    if (erasure == NULL) {
        return 1;
    }
    return object_bool(erasure, "Complete") ? 0 : report_incomplete(erasure);
}

struct purge {
    struct cli_call *call;
    size_t mark;           /* later resources belong to the latest key */
    const json_t *erasure; /* of the latest key */
    bool overwritten;      /* another client wrote a key during its purge */
};

/* One argument of the command. */
struct purge_target {
    const json_t *keys; /* with -recurse, in base64 */
    bool can_recurse;   /* the cluster supports the purge of a prefix */
    size_t n_purged;
};

static struct cli_request *key_request(struct cli_call *call,
                                       const char *method,
                                       bool history,
                                       struct slice key)
{
    struct cli_request *q = cli_request(call, method, history ? "/v1/x/kv-history/" : "/v1/kv/");
    cli_path_add(q, key);
    return q;
}

/* Deletes and purges @key, and counts it if it had a value or has history. Versions that are
 * already purged also count, so that a purge can be repeated. Returns false after an error. */
static bool purge_key(struct purge *purge, struct purge_target *target, struct slice key)
{
    struct cli_call *call = purge->call;
    cli_release(call, purge->mark);
    bool existed = json_array_size(target->keys) > 0;
    if (!existed) { /* a server without history reports no versions */
        struct cli_request *read = key_request(call, "GET", false, key);
        existed = cli_try(read);
    }
    struct cli_request *deletion = key_request(call, "DELETE", false, key);
    struct cli_request *history = key_request(call, "DELETE", true, key);
    if (!cli_send(deletion, "Error! Failed purging %.*s", SLICE_ARGS(key)) ||
        !cli_send(history, "Error! Deleted %.*s, but failed purging its history",
                  SLICE_ARGS(key))) {
        return false;
    }
    const json_t *response = cli_json(history);
    purge->erasure = json_object_get(response, "Erasure");
    target->n_purged += existed || object_int(response, "Erased") > 0;
    if (object_bool(response, "KeyExists")) {
        purge->overwritten = true;
        (void)cli_error(
            "Error! Another client wrote %.*s during the purge. Its current value "
            "was kept, even if it equals a purged value. Stop that client, "
            "then run this command again.",
            SLICE_ARGS(key));
    }
    return true;
}

static bool purge_target(struct purge *purge, struct purge_target *target, const char *name)
{
    if (json_array_size(target->keys) == 0) {
        /* A prefix without keys also needs an erasure, because files can hold expired versions. */
        return purge_key(purge, target, slice_str(name));
    }
    struct buf key = BUF_INIT;
    bool ok = true;
    for (size_t i = 0; ok && i < json_array_size(target->keys); i++) {
        const json_t *encoded = json_array_get(target->keys, i);
        buf_reset(&key);
        buf_add_slice(&key, slice_of(json_string_value(encoded), json_string_length(encoded)));
        if (input_base64(&key) != 0 || !slice_starts(buf_slice(&key), slice_str(name))) {
            (void)cli_error("Error! The server listed an invalid key for the prefix %s", name);
            ok = false;
        } else {
            ok = purge_key(purge, target, buf_slice(&key));
        }
    }
    buf_fini(&key);
    return ok;
}

/* Purges the keys below @prefix that the listing lacks, because they are only in an undo copy or in
 * another server's history. Returns false after an error. */
static bool purge_unlisted(struct purge *purge, const char *prefix)
{
    cli_release(purge->call, purge->mark);
    struct cli_request *q = key_request(purge->call, "DELETE", true, slice_str(prefix));
    cli_param_if(q, true, "recurse");
    if (!cli_send(q, "Error! Deleted the keys below %s, but failed purging their history",
                  prefix)) {
        return false;
    }
    purge->erasure = json_object_get(cli_json(q), "Erasure");
    return true;
}

/* Lists the current and deleted keys below @prefix. Returns false after an error. */
static bool list_keys(struct cli_call *call, struct purge_target *target, const char *prefix)
{
    struct cli_request *q = cli_get(call, "/v1/x/kv-history/%s", prefix);
    cli_param_if(q, true, "keys");
    if (!cli_send(q, "Error! Nothing was purged. Failed listing %s", prefix)) {
        return false;
    }
    target->keys = json_object_get(q->json, "Keys");
    target->can_recurse = object_bool(q->json, "CanRecurse");
    if (!object_bool(q->json, "Complete")) {
        (void)cli_error("Error! Nothing was purged. %s has too many keys: use longer prefixes.",
                        prefix);
        return false;
    }
    return true;
}

/* Prints the result for one argument after the erasure, and returns the exit status. */
static int report_target(struct cli_call *call, const struct purge_target *target, const char *name)
{
    const struct purge_values *values = call->values;
    if (!values->recurse && name[strlen(name) - 1] == '/') {
        (void)cli_error("Warning: the keys below %s were not purged. Use -recurse for them.", name);
    }
    if (target->n_purged == 0 && !values->allow_missing) {
        return cli_error(
            "Error! Nothing was purged for %s: it has no value and no history. Check the name, or "
            "use -allow-missing if its history has expired or is only in the undo copy of a "
            "restore.",
            name);
    }
    if (target->n_purged == 0) {
        escape_line(&call->out, "Success! No value or history remains: %s", name);
    } else if (values->recurse) {
        escape_line(&call->out, "Success! Purged %zu %s with prefix: %s", target->n_purged,
                    target->n_purged == 1 ? "key and its history" : "keys and their history", name);
    } else {
        escape_line(&call->out, "Success! Purged key and its history: %s", name);
    }
    return cli_flush(call);
}

static int purge_arguments(struct cli_call *call, int64_t timeout_ns)
{
    const struct purge_values *values = call->values;
    struct purge_target *targets = cli_alloc(call, (size_t)call->n_args * sizeof *targets, free);
    for (int i = 0; values->recurse && i < call->n_args; i++) {
        if (!list_keys(call, &targets[i], kv_key_arg(call, i))) {
            return 1;
        }
    }
    struct purge purge = {.call = call, .mark = cli_mark(call)};
    for (int i = 0; i < call->n_args; i++) {
        const char *name = kv_key_arg(call, i);
        if (!purge_target(&purge, &targets[i], name) ||
            (targets[i].can_recurse && !purge_unlisted(&purge, name))) {
            return 1;
        }
    }
    if (purge.overwritten || finish_purge(call, timeout_ns, purge.erasure) != 0) {
        return 1;
    }
    int status = 0;
    for (int i = 0; i < call->n_args; i++) {
        status |= report_target(call, &targets[i], kv_key_arg(call, i));
    }
    return status;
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
    return purge_arguments(call, timeout_ns);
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
        "Each server rewrites its state file, trims its Raft log, and removes the key from the "
        "undo copies of restores. It also deletes before-conversion/, where it has kept the data "
        "of an earlier release. Name several keys in one command to share that work.\n\n"
        "Exits with 0 when all servers have finished. Exits with 1 if a server has not "
        "finished, for example because it is unreachable or lacks disk space. An unreachable "
        "server erases its files when "
        "it returns. Also exits with 1 if a key has no value and no history. Purged versions "
        "are still history, so you can repeat a purge.\n\n"
        "The values remain in snapshots and backups that were saved earlier, so replace a leaked "
        "secret as well.",
    .example = "rollcall kv purge app/password\nrollcall kv purge -recurse secrets/",
    .flags = purge_flags,
    .values_size = sizeof(struct purge_values),
    .api = CLI_AGENT_API,
    .run = kv_purge_run,
};
