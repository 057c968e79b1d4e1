/* The command `kv undo`. */
#include <string.h>

#include "base/escape.h"
#include "cli/kv/kv.h"
#include "cli/terminal.h"
#include "cli/timestamp.h"
#include "cli/undo_request.h"

enum { PREVIEW_KEYS_MAX = 20 };

struct undo_flags {
    bool recurse, force, skip_blocked, dry_run, yes;
    const char *to, *index, *note;
};

static const struct flag undo_flags[] = {
    {"dry-run", FLAG_BOOL, offsetof(struct undo_flags, dry_run), NULL,
     "Print the changes without applying them."},
    {"force", FLAG_BOOL, offsetof(struct undo_flags, force), NULL,
     "Also revert keys that a session has locked, and traffic splits that would give a share to a "
     "tag without a passing instance, or would stop applying to lookups. With -index, also revert "
     "the later changes to the key."},
    {"index", FLAG_STRING, offsetof(struct undo_flags, index), "index",
     "Index of the change to revert, as shown by `kv history`. The default is the latest change."},
    {"note", FLAG_STRING, offsetof(struct undo_flags, note), "text",
     "Reason for the revert, shown by `kv history`."},
    {"recurse", FLAG_BOOL, offsetof(struct undo_flags, recurse), NULL,
     "Revert all keys that start with the prefix. Requires -to."},
    {"skip-blocked", FLAG_BOOL, offsetof(struct undo_flags, skip_blocked), NULL,
     "Leave locked keys, keys with a purged value and traffic splits that need -force "
     "unchanged, and revert the other keys."},
    {"to", FLAG_STRING, offsetof(struct undo_flags, to), "time",
     "Revert to the state at this point: a time such as 14:03, an offset such as -10m, or an "
     "index. A plain number is an index."},
    {"yes", FLAG_BOOL, offsetof(struct undo_flags, yes), NULL, CLI_YES_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Returns the completed request, or NULL after it has printed an error. @to and @cas may be NULL.
 */
static struct cli_request *send_undo(struct cli_call *call,
                                     bool dry_run,
                                     const char *to,
                                     const char *cas)
{
    const struct undo_flags *flags = call->values;
    struct cli_request *q = cli_request(call, "PUT", "/v1/x/kv-undo/%s", kv_key_arg(call, 0));
    cli_param(q, "index", flags->index);
    cli_param(q, "to", to);
    cli_param(q, "cas", cas);
    cli_param(q, "note", flags->note);
    cli_param_if(q, flags->recurse, "recurse");
    cli_param_if(q, flags->force, "force");
    cli_param_if(q, flags->skip_blocked, "skip-blocked");
    return undo_request_send(q, dry_run, "keys", "Nothing was changed") != NULL ? q : NULL;
}

/* Prints the target on standard error, so that the output stays a list of changes. */
static void print_target(const json_t *response)
{
    char time[TIMESTAMP_SIZE];
    (void)cli_error("Target: the state at %s (index %lld)",
                    timestamp_format(object_str(response, "ToTime"), time),
                    object_int(response, "To"));
}

static void add_key_changes(struct buf *out, const json_t *response, size_t max)
{
    const json_t *keys = json_object_get(response, "Keys");
    const json_t *skipped = json_object_get(response, "Skipped");
    for (size_t i = 0; i < json_array_size(keys) && i < max; i++) {
        const json_t *key = json_array_get(keys, i);
        escape_line(out, "%s %s", object_str(key, "Act"), object_str(key, "Key"));
        const char *before = object_str(key, "SplitBefore");
        const char *after = object_str(key, "SplitAfter");
        if (before[0] != '\0' || after[0] != '\0') {
            escape_line(out, "  from %s to %s", before[0] != '\0' ? before : "no split",
                        after[0] != '\0' ? after : "no split");
        }
        if (object_str(key, "Warning")[0] != '\0') {
            escape_line(out, "  Warning: %s.", object_str(key, "Warning"));
        }
    }
    if (json_array_size(keys) > max) {
        buf_printf(out, "... and %zu more; -dry-run lists all\n", json_array_size(keys) - max);
    }
    for (size_t i = 0; i < json_array_size(skipped); i++) {
        const json_t *key = json_array_get(skipped, i);
        escape_line(out, "skip %s (%s)", object_str(key, "Key"), object_str(key, "Reason"));
    }
}

static void add_key_count(struct buf *out, const char *verb, size_t n)
{
    buf_printf(out, "%s %zu key%s", verb, n, n == 1 ? "" : "s");
}

/* Adds a phrase such as "Restored 2 keys and deleted 1 key", or its imperative. */
static void add_counts(struct buf *out, const json_t *response, bool done)
{
    const json_t *keys = json_object_get(response, "Keys");
    size_t deleted = 0;
    for (size_t i = 0; i < json_array_size(keys); i++) {
        deleted += strcmp(object_str(json_array_get(keys, i), "Act"), "delete") == 0;
    }
    const size_t restored = json_array_size(keys) - deleted;
    if (restored == 0) {
        add_key_count(out, done ? "Deleted" : "Delete", deleted);
        return;
    }
    add_key_count(out, done ? "Restored" : "Restore", restored);
    if (deleted > 0) {
        add_key_count(out, done ? " and deleted" : " and delete", deleted);
    }
}

static int print_undone_keys(struct cli_call *call,
                             const json_t *response,
                             bool dry_run,
                             bool filtered)
{
    const size_t skipped = json_array_size(json_object_get(response, "Skipped"));
    add_key_changes(&call->out, response, SIZE_MAX);
    if (json_array_size(json_object_get(response, "Keys")) == 0) {
        buf_add_str(&call->out,
                    skipped > 0 ? "No keys were reverted\n" : "No keys need to be reverted\n");
    } else if (!dry_run) {
        buf_add_str(&call->out, skipped > 0 || filtered ? "" : "Success! ");
        add_counts(&call->out, response, true);
        if (skipped > 0) {
            add_key_count(&call->out, "; skipped", skipped);
        }
        buf_add_char(&call->out, '\n');
    }
    const int status = cli_flush(call);
    if (filtered) {
        (void)cli_error("Warning: keys that the token cannot read or list were left unchanged");
    }
    return status;
}

static bool confirm_undo(struct cli_call *call, const json_t *preview)
{
    struct buf *question = cli_buf(call);
    add_key_changes(&call->out, preview, PREVIEW_KEYS_MAX);
    add_counts(question, preview, false);
    buf_add_char(question, '?');
    return cli_flush(call) == 0 && terminal_ask(cli_string(question));
}

static int run_kv_undo(struct cli_call *call)
{
    const struct undo_flags *flags = call->values;
    const char *to = flags->to;
    if (flags->recurse && to == NULL) {
        return cli_error("Error! -recurse requires -to, the time or index to revert to");
    }
    if (!timestamp_convert_flag(call, "to", &to)) {
        return 1;
    }
    const bool prompts =
        flags->recurse && !flags->dry_run && !flags->yes && terminal_is_interactive();
    const struct cli_request *q = send_undo(call, flags->dry_run || prompts, to, NULL);
    if (q != NULL && to != NULL) {
        print_target(q->json);
    }
    if (q != NULL && prompts && json_array_size(json_object_get(q->json, "Keys")) > 0) {
        if (!confirm_undo(call, q->json)) {
            return 1;
        }
        /* The preview's target and index keep the undo from changing any other key. */
        if (object_int(q->json, "To") > 0) {
            to = cli_sprintf(call, "%lld", object_int(q->json, "To"));
        }
        q = send_undo(call, false, to, cli_sprintf(call, "%lld", object_int(q->json, "Index")));
    }
    return q != NULL ? print_undone_keys(call, q->json, flags->dry_run, undo_request_is_filtered(q))
                     : 1;
}

const struct cli_command cli_kv_undo = {
    .name = "kv undo",
    .args = "[options] KEY_OR_PREFIX",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Error! Missing KEY argument",
    .synopsis = "Revert changes to a key or a prefix",
    .help =
        "Reverts the latest change to a key. With -to, reverts all changes since that time. With "
        "-recurse and -to, reverts all keys under a prefix; on a terminal, it shows the changes "
        "and asks for confirmation first.\n\n"
        "The command changes nothing if a key to revert is locked, or if its earlier value was "
        "purged. A large undo runs in several transactions. A concurrent write to one of its keys "
        "is not overwritten: the undo stops, and the error says how to finish or revert it.",
    .example =
        "rollcall kv undo app/limit\n"
        "# Preview a revert of all keys under app/ to their state ten minutes ago\n"
        "rollcall kv undo -recurse -to=-10m -dry-run app/",
    .flags = undo_flags,
    .values_size = sizeof(struct undo_flags),
    .api = CLI_AGENT_API,
    .run = run_kv_undo,
};
