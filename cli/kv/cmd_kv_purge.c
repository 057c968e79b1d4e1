/* The command `kv purge`. */
#include "cli/api_call.h"
#include "cli/command.h"

static const char *key_of(const char *arg)
{
    return arg[0] == '/' ? arg + 1 : arg;
}

static int kv_purge_run(struct cli_call *call)
{
    static const char *const steps[] = {"/v1/kv/", "/v1/x/kv-history/"};
    struct buf out = BUF_INIT;
    if (call->n_args != 1 || key_of(call->args[0])[0] == '\0') {
        return cli_misuse(call, "Error! Missing KEY argument");
    }
    const char *key = key_of(call->args[0]);
    for (size_t i = 0; i < 2; i++) {
        struct buf path = BUF_INIT;
        struct http_answer a;
        struct errmsg e;
        buf_add_str(&path, steps[i]);
        http_escape_path(&path, slice_str(key));
        buf_add_char(&path, '\0');
        const int rc = http_call_ok(&call->client, "DELETE", buf_ok(&path) ? path.p : "/",
                                    slice_str(""), &a, &e);
        buf_fini(&path);
        if (rc != 0) {
            return cli_error("Error! Failed purging %s: %s", key, e.text);
        }
        buf_fini(&a.body);
    }
    buf_printf(&out, "Success! Purged key and its history: %s\n", key);
    const int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

const struct cli_command cli_kv_purge = {
    .name = "kv purge",
    .args = "[options] KEY",
    .synopsis = "Delete a key and erase its values from the history",
    .help =
        "Deletes a key and erases all of its values from the history. Use it to remove a secret "
        "that was stored by mistake. The history keeps the time and author of each change.\n\n"
        "The values remain in snapshots that were saved earlier, and in each server's Raft log "
        "until the log is compacted.",
    .example = "rollcall kv purge app/password",
    .http = true,
    .run = kv_purge_run,
};
