/* The command `kv undo`. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/escape.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/timestamp.h"
#include "cli/undo_request.h"

enum { PREVIEW_KEYS_MAX = 20, INDEX_TEXT_SIZE = 24, ANSWER_SIZE = 16 };

struct undo_flags {
    bool recurse, force, skip_blocked, dry_run, yes;
    const char *to, *index, *note;
};

static const struct flag undo_flags[] = {
    {"dry-run", FLAG_BOOL, offsetof(struct undo_flags, dry_run), NULL,
     "Print the changes without applying them."},
    {"force", FLAG_BOOL, offsetof(struct undo_flags, force), NULL,
     "Also revert keys that a session has locked. With -index, also revert the later changes to "
     "the key."},
    {"index", FLAG_STRING, offsetof(struct undo_flags, index), "index",
     "Index of the change to revert, as shown by `kv history`. The default is the latest change."},
    {"note", FLAG_STRING, offsetof(struct undo_flags, note), "text",
     "Reason for the revert, shown by `kv history`."},
    {"recurse", FLAG_BOOL, offsetof(struct undo_flags, recurse), NULL,
     "Revert all keys that start with the prefix. Requires -to."},
    {"skip-blocked", FLAG_BOOL, offsetof(struct undo_flags, skip_blocked), NULL,
     "Leave locked keys and keys with a purged value unchanged, and revert the other keys."},
    {"to", FLAG_STRING, offsetof(struct undo_flags, to), "time",
     "Revert to the state at this point: a time such as 14:03, an offset such as -10m, or an "
     "index. A plain number is an index."},
    {"yes", FLAG_BOOL, offsetof(struct undo_flags, yes), NULL, "Do not ask for confirmation."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Returns the response, or NULL after it has printed an error. @to and @cas may be NULL. */
static json_t *send_undo(const struct cli_call *call,
                         struct undo_request *request,
                         const char *to,
                         const char *cas)
{
    const struct undo_flags *flags = call->values;
    const char *key = call->args[0];
    struct buf path = BUF_INIT;
    buf_add_str(&path, "/v1/x/kv-undo/");
    http_escape_path(&path, slice_str(key[0] == '/' ? key + 1 : key));
    buf_add_char(&path, '?');
    query_add(&path, "index", flags->index);
    query_add(&path, "to", to);
    query_add(&path, "cas", cas);
    query_add(&path, "note", flags->note);
    buf_add_str(&path, flags->recurse ? "recurse&" : "");
    buf_add_str(&path, flags->force ? "force&" : "");
    buf_add_str(&path, flags->skip_blocked ? "skip-blocked&" : "");
    request->path = buf_ok(&path) ? buf_slice(&path) : SLICE_LIT("/?");
    json_t *response = undo_request_send(request);
    buf_fini(&path);
    return response;
}

/* Prints the target on standard error, so that the output stays a list of changes. */
static void print_target(const json_t *response)
{
    char time[MOMENT_TYPED_MAX];
    if (object_int(response, "To") > 0) { /* earlier releases do not return it */
        (void)cli_error("Target: the state at %s (index %lld)",
                        moment_text(object_str(response, "ToTime"), time),
                        object_int(response, "To"));
    }
}

static void add_key_changes(struct buf *out, const json_t *response, size_t max)
{
    const json_t *keys = json_object_get(response, "Keys");
    const json_t *skipped = json_object_get(response, "Skipped");
    for (size_t i = 0; i < json_array_size(keys) && i < max; i++) {
        const json_t *key = json_array_get(keys, i);
        escape_line(out, "%s %s", object_str(key, "Act"), object_str(key, "Key"));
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

static int print_undone_keys(const json_t *response, bool dry_run, bool filtered)
{
    struct buf out = BUF_INIT;
    const size_t skipped = json_array_size(json_object_get(response, "Skipped"));
    add_key_changes(&out, response, SIZE_MAX);
    if (json_array_size(json_object_get(response, "Keys")) == 0) {
        buf_add_str(&out,
                    skipped > 0 ? "No keys were reverted\n" : "No keys need to be reverted\n");
    } else if (!dry_run) {
        buf_add_str(&out, skipped > 0 || filtered ? "" : "Success! ");
        add_counts(&out, response, true);
        if (skipped > 0) {
            add_key_count(&out, "; skipped", skipped);
        }
        buf_add_char(&out, '\n');
    }
    const int status = cli_print(&out);
    buf_fini(&out);
    if (filtered) {
        (void)cli_error("Warning: keys that the token cannot read or list were left unchanged");
    }
    return status;
}

static bool confirm(const json_t *preview)
{
    struct buf out = BUF_INIT;
    char answer[ANSWER_SIZE];
    add_key_changes(&out, preview, PREVIEW_KEYS_MAX);
    add_counts(&out, preview, false);
    buf_add_str(&out, "? Type yes to continue: ");
    const bool shown = cli_print(&out) == 0;
    buf_fini(&out);
    return shown && fgets(answer, sizeof answer, stdin) != NULL && strcmp(answer, "yes\n") == 0;
}

/* Applies a confirmed preview. The target and ?cas keep the undo from changing any other key. */
static json_t *send_confirmed(const struct cli_call *call,
                              struct undo_request *request,
                              const char *to,
                              const json_t *preview)
{
    char target[INDEX_TEXT_SIZE];
    char cas[INDEX_TEXT_SIZE];
    (void)snprintf(target, sizeof target, "%lld", object_int(preview, "To"));
    (void)snprintf(cas, sizeof cas, "%lld", object_int(preview, "Index"));
    request->dry_run = false;
    return send_undo(call, request, object_int(preview, "To") > 0 ? target : to, cas);
}

static int run_kv_undo(struct cli_call *call)
{
    const struct undo_flags *flags = call->values;
    const char *to = flags->to;
    char time[MOMENT_TYPED_MAX];
    if (call->n_args != 1) {
        return cli_usage_error(call, "Error! Missing KEY argument");
    }
    if (flags->recurse && to == NULL) {
        return cli_error("Error! -recurse requires -to, the time or index to revert to");
    }
    if (!moment_typed("to", &to, time)) {
        return 1;
    }
    const bool asks = flags->recurse && !flags->dry_run && !flags->yes &&
                      isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1;
    struct undo_request request = {.client = &call->client,
                                   .dry_run = flags->dry_run || asks,
                                   .unit = "keys",
                                   .refusal_prefix = "Nothing was changed"};
    json_t *response = send_undo(call, &request, to, NULL);
    if (to != NULL) {
        print_target(response);
    }
    if (asks && json_array_size(json_object_get(response, "Keys")) > 0) {
        json_t *preview = response;
        if (!confirm(preview)) {
            json_decref(preview);
            return cli_error("Nothing was changed");
        }
        response = send_confirmed(call, &request, to, preview);
        json_decref(preview);
    }
    const int status =
        response != NULL ? print_undone_keys(response, flags->dry_run, request.filtered) : 1;
    json_decref(response);
    return status;
}

const struct cli_command cli_kv_undo = {
    .name = "kv undo",
    .args = "[options] KEY_OR_PREFIX",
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
    .http = true,
    .run = run_kv_undo,
};
