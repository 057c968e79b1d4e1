/* snapshot save and snapshot restore. The messages are Consul's (api/consul.md, section
 * 6). */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/escape.h"
#include "cli/interrupt.h"
#include "cli/progress.h"
#include "cli/snapshot/consul_output.h"
#include "cli/snapshot/snapshot.h"
#include "cli/terminal.h"
#include "registry/snapshot/snapshot_file.h"

/* ---- save ---- */

struct save_values {
    const char *append;
    struct snapshot_options options;
};

static const struct flag save_flags[] = {
    {"append-filename", FLAG_STRING, offsetof(struct save_values, append), "version,dc,node,status",
     "Comma-separated fields to add to the file name before its extension, as in "
     "`backup-dc1.snap`."},
    {"history", FLAG_BOOL, offsetof(struct save_values, options.history), NULL, CLI_HISTORY_HELP},
    {"quiet", FLAG_BOOL, offsetof(struct save_values, options.quiet), NULL, CLI_QUIET_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Returns the agent's value for @word of -append-filename, or NULL if the word is unknown. */
static const char *part_of_name(struct slice word, const json_t *self)
{
    const json_t *config = json_object_get(self, "Config");
    const json_t *consul = json_object_get(json_object_get(self, "Stats"), "consul");
    if (slice_is(word, "status")) {
        return strcmp(object_str(consul, "leader"), "true") == 0 ? "leader" : "follower";
    }
    return slice_is(word, "version") ? object_str(config, "Version")
           : slice_is(word, "dc")    ? object_str(config, "Datacenter")
           : slice_is(word, "node")  ? object_str(config, "NodeName")
                                     : NULL;
}

/* Returns @path with the values that @append names before its extension, or NULL after it has
 * printed an error. */
static const char *save_path(struct cli_call *call, const char *path, const char *append)
{
    struct cli_request *self = cli_get(call, "/v1/agent/self");
    if (!cli_try(self)) {
        (void)cli_error("%s", self->error.text);
        return NULL;
    }
    const char *file = strrchr(path, '/') == NULL ? path : strrchr(path, '/') + 1;
    const char *dot = strrchr(file, '.');
    const char *end = dot == NULL ? file + strlen(file) : dot;
    struct buf *out = cli_buf(call);
    buf_add(out, path, (size_t)(end - path));
    for (size_t n; *append != '\0'; append += n + (append[n] == ',')) {
        n = strcspn(append, ",");
        const char *part = part_of_name(slice_of(append, n), self->json);
        if (part == NULL) {
            (void)cli_error("-append-filename accepts version, dc, node and status, not \"%.*s\"",
                            (int)n, append);
            return NULL;
        }
        buf_add_char(out, '-');
        for (; *part != '\0'; part++) {
            buf_add_char(out, (char)(*part == '/' ? '_' : *part));
        }
    }
    buf_add_str(out, end);
    return cli_string(out);
}

struct download {
    struct snapshot_file *file;
    struct cli_progress progress;
    uint64_t received;
    struct errmsg e; /* the error of storing a piece */
};

static int on_piece(void *arg, struct slice piece)
{
    struct download *d = arg;
    uint64_t done;
    uint64_t size;
    int rc = snapshot_file_add(d->file, piece, &d->e);
    d->received += piece.len;
    snapshot_file_progress(d->file, &done, &size);
    cli_progress_at(&d->progress, done, size);
    return rc;
}

int cli_snapshot_fetch(struct cli_call *call,
                       const char *path,
                       const struct snapshot_options *options,
                       struct archive_meta *meta,
                       struct errmsg *e)
{
    struct download d = {.file = NULL};
    const struct http_transfer t = {.take = on_piece, .arg = &d};
    struct cli_request *q = cli_snapshot_request(call, options, &t);
    int rc = snapshot_file_open(&d.file, path, e);
    if (rc != 0) {
        return rc;
    }
    cli_interrupt(snapshot_file_name(d.file), "\nInterrupted: nothing was saved.\n");
    cli_progress_begin(&d.progress, "Saving", options->quiet);
    rc = cli_perform(q, e);
    cli_progress_end(&d.progress);
    if (rc == 0) {
        rc = snapshot_file_keep(d.file, meta, e);
    } else {
        snapshot_file_drop(d.file);
        if (d.e.text[0] != '\0') {
            *e = d.e;
        } else if (d.received > 0) {
            err_prefix(e,
                       "Error saving snapshot: the transfer failed after %" PRIu64
                       " MB and nothing was saved; check the server's log",
                       d.received / 1000000);
        } else {
            err_prefix(e, "Error saving snapshot");
        }
    }
    cli_interrupt(NULL, NULL);
    return rc;
}

static int save_run(struct cli_call *call)
{
    const struct save_values *v = call->values;
    const char *path = call->args[0];
    if (strcmp(path, "-") == 0) {
        return v->append != NULL
                   ? cli_usage_error(call, "-append-filename cannot be used with standard output")
                   : cli_snapshot_print(call, &v->options);
    }
    path = v->append != NULL ? save_path(call, path, v->append) : path;
    if (path == NULL) {
        return 1;
    }
    struct archive_meta meta = {0};
    struct errmsg e = {""};
    if (cli_snapshot_fetch(call, path, &v->options, &meta, &e) != 0) {
        return cli_error("%s", e.text);
    }
    return cli_println("Saved and verified snapshot to index %" PRIu64, meta.index);
}

const struct cli_command cli_snapshot_save = {
    .name = "snapshot save",
    .args = "[options] FILE",
    .min_args = 1,
    .max_args = 1,
    .args_error = SNAPSHOT_FILE_MISSING,
    .extra_args_error = SNAPSHOT_FILE_EXTRA,
    .synopsis = "Save a snapshot to a file",
    .help =
        "Saves a snapshot of the cluster state. The archive is verified before it is renamed to "
        "FILE. If FILE is -, the archive is written to standard output, and it is complete only if "
        "the command exits with 0.",
    .example = "rollcall snapshot save backup.snap",
    .flags = save_flags,
    .values_size = sizeof(struct save_values),
    .api = CLI_QUERY_API,
    .run = save_run,
};

/* ---- restore ---- */

/* A load balancer may send an undo to any server, but only one has the copy. */
enum { UNDO_ATTEMPTS = 32, STATUS_MISDIRECTED = 421 };

struct restore_values {
    bool dry_run;
    bool quiet;
    bool kv_only;
    bool restore_revoked;
    bool skip_save;
    bool skip_unknown;
    bool trust_health;
    bool yes;
    const char *health_grace;
    const char *undo;
};

static const struct flag restore_flags[] = {
    {"dry-run", FLAG_BOOL, offsetof(struct restore_values, dry_run), NULL,
     "Verify the archive, show the tokens, traffic splits and previews that the restore would "
     "change, and "
     "change nothing."},
    {"health-grace", FLAG_STRING, offsetof(struct restore_values, health_grace), "duration",
     "For a Consul snapshot: how long a node keeps its saved health while no Rollcall agent has "
     "claimed it. The default is 15m, and the maximum is 24h."},
    {"kv-only", FLAG_BOOL, offsetof(struct restore_values, kv_only), NULL,
     "Restore only the KV store. Services, sessions, ACLs and prepared queries are unchanged."},
    {"quiet", FLAG_BOOL, offsetof(struct restore_values, quiet), NULL, CLI_QUIET_HELP},
    {"restore-revoked", FLAG_BOOL, offsetof(struct restore_values, restore_revoked), NULL,
     "Also restore the tokens that this cluster has deleted. By default, they stay deleted."},
    {"skip-save", FLAG_BOOL, offsetof(struct restore_values, skip_save), NULL,
     "Do not save the current state first. The restore cannot be undone."},
    {"skip-unknown", FLAG_BOOL, offsetof(struct restore_values, skip_unknown), NULL,
     CLI_SKIP_UNKNOWN_HELP},
    {"trust-health", FLAG_BOOL, offsetof(struct restore_values, trust_health), NULL,
     "Restore instances that are not registered now with their saved health, including those that "
     "were deregistered since. Use it only if you know that they are running."},
    {"undo", FLAG_STRING, offsetof(struct restore_values, undo), "ID",
     "Instead of FILE, restore the state that the server saved before an earlier restore. That "
     "restore printed the ID."},
    {"yes", FLAG_BOOL, offsetof(struct restore_values, yes), NULL, CLI_YES_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct upload {
    struct cli_call *call;
    FILE *file;
    uint64_t sent;
    uint64_t size;
    struct cli_progress progress;
    bool quiet;
    bool is_dry_run;
    bool waiting; /* the whole file has been sent */
    int sys;      /* errno of a failed read */
};

static int next_piece(void *arg, char *to, size_t capacity)
{
    struct upload *u = arg;
    size_t n = fread(to, 1, capacity, u->file);
    if (n == 0) {
        u->sys = ferror(u->file) ? errno : EIO; /* EIO: the file has been truncated */
        return E_IO;
    }
    u->sent += n;
    cli_progress_at(&u->progress, u->sent, u->size);
    return (int)n;
}

/* Returns the completed share of the restore, from 0 to 1, or -1 if it is unknown. */
static double restore_read_progress(struct cli_call *call)
{
    const size_t mark = cli_mark(call);
    struct cli_request *q = cli_get(call, "/v1/agent/metrics");
    /* Only the restore's server knows the progress, and the restore's request monitors it. */
    const struct http_addresses *all = call->client.to;
    struct http_addresses one = {.n = 1, .proxies = all->proxies};
    one.items[0] = all->items[all->at];
    memcpy(one.ip, all->ip, sizeof one.ip);
    q->client.to = &one;
    q->client.warn = NULL;
    q->client.progress_s = 2;
    (void)cli_try(q);
    double done = -1;
    size_t i;
    json_t *gauge;
    json_array_foreach(json_object_get(q->json, "Gauges"), i, gauge)
    {
        if (strcmp(object_str(gauge, "Name"), "rollcall.snapshot.restored_share") == 0) {
            done = json_number_value(json_object_get(gauge, "Value"));
        }
    }
    cli_release(call, mark);
    return done;
}

/* Runs while the server, which has received the archive, replicates it. */
static void on_idle(void *arg)
{
    struct upload *u = arg;
    if (u->is_dry_run) {
        return;
    }
    if (!u->waiting) {
        u->waiting = true;
        cli_progress_end(&u->progress);
        cli_progress_begin(&u->progress, "Restoring", u->quiet);
        cli_interrupt(NULL,
                      "\n"
                      "Interrupted. The servers have already received the snapshot and continue to "
                      "restore it; their logs show the result.\n");
    }
    double done = u->quiet ? -1 : restore_read_progress(u->call);
    if (done >= 0) {
        cli_progress_at(&u->progress, (uint64_t)(done * (double)u->size), u->size);
    }
}

static void restore_send_file(struct upload *u, struct cli_request *q)
{
    const struct http_transfer transfer = {
        .next = next_piece, .size = u->size, .idle = on_idle, .arg = u};
    if (fseek(u->file, 0, SEEK_SET) != 0) { /* after a dry run */
        u->sys = errno;
        return;
    }
    u->sent = 0;
    q->transfer = &transfer;
    cli_interrupt(NULL, "\nInterrupted: nothing was restored.\n");
    cli_progress_begin(&u->progress, u->is_dry_run ? "Verifying" : "Sending", u->quiet);
    (void)cli_try(q); /* the caller reports a failure */
    q->transfer = NULL;
}

/* Asks for the copy that the server saved before a restore. */
static void restore_send_undo(struct upload *u, struct cli_request *q)
{
    const struct http_transfer transfer = {.idle = on_idle, .arg = u};
    q->transfer = &transfer;
    u->quiet = true; /* the size of the copy is not known here */
    cli_progress_begin(&u->progress, "Restoring", u->quiet);
    for (unsigned attempt = 0; attempt < UNDO_ATTEMPTS; attempt++) {
        if (cli_try(q) || q->response.status != STATUS_MISDIRECTED) {
            break;
        }
    }
    q->transfer = NULL;
}

/* Sends the restore or its dry run, and returns the request with its result. */
static struct cli_request *restore_send(struct upload *u, bool is_dry_run)
{
    const struct restore_values *v = u->call->values;
    struct cli_request *q = cli_request(u->call, "PUT",
                                        is_dry_run   ? "/v1/snapshot/dry-run"
                                        : v->kv_only ? "/v1/snapshot/kv"
                                                     : "/v1/snapshot");
    cli_param(q, "undo", v->undo);
    cli_param(q, "health-grace", v->health_grace);
    cli_param_if(q, is_dry_run && v->kv_only, "kv-only");
    cli_param_if(q, !is_dry_run && v->skip_save, "skip-save");
    cli_param_if(q, v->restore_revoked, "restore-revoked");
    cli_param_if(q, v->skip_unknown, "skip-unknown");
    cli_param_if(q, v->trust_health, "trust-health");
    cli_param_if(q, !is_dry_run, "report");
    u->is_dry_run = is_dry_run;
    if (v->undo != NULL) {
        restore_send_undo(u, q);
    } else {
        restore_send_file(u, q);
    }
    cli_progress_end(&u->progress);
    cli_interrupt(NULL, NULL);
    return q;
}

static const char *split_or_none(const json_t *split, const char *key)
{
    return object_str(split, key)[0] != '\0' ? object_str(split, key) : "no split";
}

static void add_split_list(struct buf *out, const char *heading, const json_t *splits, bool is_kept)
{
    const json_t *listed = json_object_get(splits, "Splits");
    const long long count = object_int(splits, "Count");
    if (count > 0) {
        buf_printf(out, "%s (%lld):\n", heading, count);
    }
    for (size_t i = 0; i < json_array_size(listed); i++) {
        const json_t *split = json_array_get(listed, i);
        escape_line(out, is_kept ? "  %s: keeps %s instead of %s" : "  %s: from %s to %s",
                    object_str(split, "Service"), split_or_none(split, "Before"),
                    split_or_none(split, "After"));
    }
    if (count > (long long)json_array_size(listed)) {
        buf_printf(out, "  and %lld more\n", count - (long long)json_array_size(listed));
    }
}

static void add_preview_list(struct buf *out, const char *heading, const json_t *previews)
{
    const json_t *listed = json_object_get(previews, "Previews");
    const long long count = object_int(previews, "Count");
    if (count > 0) {
        buf_printf(out, "%s (%lld):\n", heading, count);
    }
    for (size_t i = 0; i < json_array_size(listed); i++) {
        const json_t *preview = json_array_get(listed, i);
        const char *before = object_str(preview, "Before");
        const char *after = object_str(preview, "After");
        escape_line(out, "  %s at %s: from %s to %s", object_str(preview, "Service"),
                    object_str(preview, "Host"), before[0] != '\0' ? before : "no preview",
                    after[0] != '\0' ? after : "no preview");
    }
    if (count > (long long)json_array_size(listed)) {
        buf_printf(out, "  and %lld more\n", count - (long long)json_array_size(listed));
    }
}

static void add_release_changes(struct buf *out, const json_t *report, bool is_dry_run)
{
    add_split_list(out, is_dry_run ? "Traffic splits to change" : "Traffic splits changed",
                   json_object_get(report, "SplitsChanged"), false);
    add_split_list(out, is_dry_run ? "Traffic splits to keep" : "Traffic splits kept",
                   json_object_get(report, "SplitsKept"), true);
    add_preview_list(out, is_dry_run ? "Previews to change" : "Previews changed",
                     json_object_get(report, "PreviewsChanged"));
}

static void add_tokens(struct buf *out, const char *heading, const json_t *tokens)
{
    const json_t *listed = json_object_get(tokens, "Tokens");
    const long long count = object_int(tokens, "Count");
    if (count > 0) {
        buf_printf(out, "%s (%lld):\n", heading, count);
    }
    for (size_t i = 0; i < json_array_size(listed); i++) {
        const json_t *token = json_array_get(listed, i);
        buf_add_str(out, "  ");
        escape_add(out, slice_str(object_str(token, "AccessorID")), ESCAPE_FIELD);
        buf_add_str(out, "  ");
        escape_add(out, slice_str(object_str(token, "Description")), ESCAPE_FIELD);
        buf_add_char(out, '\n');
    }
    if (count > (long long)json_array_size(listed)) {
        buf_printf(out, "  and %lld more\n", count - (long long)json_array_size(listed));
    }
}

static void add_revoked_tokens(struct buf *out, const json_t *report)
{
    const json_t *tokens = json_object_get(report, "TokensLeftRevoked");
    add_tokens(out, "Revoked tokens that stay deleted", tokens);
    if (object_int(tokens, "Count") > 0) {
        buf_add_str(out, "To restore them too, use -restore-revoked.\n");
    }
}

static void print_undo_hint(const struct restore_values *v, const json_t *undo)
{
    if (!json_is_object(undo)) {
        (void)cli_error("The previous state was not saved, so this restore cannot be undone.");
        return;
    }
    (void)cli_error(
        "The previous state is saved on server %s (%s) in %s\n"
        "To undo the restore, run this against that server:\n"
        "  rollcall snapshot restore %s-undo=%s",
        object_str(undo, "Node"), object_str(undo, "Address"), object_str(undo, "Path"),
        v->kv_only ? "-kv-only " : "", object_str(undo, "ID"));
    if (object_bool(undo, "History")) {
        (void)cli_error("The earlier history is in that file, and returns with an undo%s.",
                        v->kv_only ? " without -kv-only" : "");
    }
    if (!object_bool(undo, "Complete")) {
        (void)cli_error("Warning: the saved state lacks the writes made while the restore ran.");
    }
}

/* Prints the result to standard output, and advice to standard error. */
static int print_report(struct cli_call *call, const json_t *report)
{
    const long long deregistered = object_int(report, "InstancesLeftDeregistered");
    buf_add_str(&call->out, "Restored snapshot\n");
    add_tokens(&call->out, "Tokens restored", json_object_get(report, "TokensRestored"));
    add_tokens(&call->out, "Tokens removed", json_object_get(report, "TokensRemoved"));
    add_revoked_tokens(&call->out, report);
    add_release_changes(&call->out, report, false);
    cli_consul_report_add(&call->out, json_object_get(report, "Consul"));
    const int status = cli_flush(call);
    if (json_object_get(report, "InstancesLeftCritical") != NULL) {
        const char *hint = object_str(report, "Hint");
        (void)cli_error("Instances left critical: %lld.%s%s",
                        object_int(report, "InstancesLeftCritical"), hint[0] != '\0' ? " " : "",
                        hint);
    }
    if (deregistered > 0) {
        (void)cli_error(
            "Instances that stay deregistered: %lld. To restore them too, use -trust-health.",
            deregistered);
    }
    if (object_bool(report, "HistoryOmitted")) {
        (void)cli_error(
            "Warning: the history was not restored, because the server's disk has no space for "
            "it. It is still in the undo copy.");
    }
    print_undo_hint(call->values, json_object_get(report, "Undo"));
    return status;
}

static void add_planned_changes(struct buf *out, const json_t *report)
{
    add_tokens(out, "Tokens to restore", json_object_get(report, "TokensRestored"));
    add_tokens(out, "Tokens to remove", json_object_get(report, "TokensRemoved"));
    add_release_changes(out, report, true);
}

static int print_dry_run(struct cli_call *call, const json_t *report)
{
    add_planned_changes(&call->out, report);
    buf_add_str(&call->out,
                call->out.len == 0 ? "No token, traffic split or preview would change.\n" : "");
    add_revoked_tokens(&call->out, report);
    cli_consul_report_add(&call->out, json_object_get(report, "Consul"));
    buf_add_str(&call->out, "Dry run: nothing was restored\n");
    return cli_flush(call);
}

/* Returns true if the file is a Rollcall snapshot, and the agent is Consul. Consul's leader would
 * store the file, crash, and fail at each later start. */
static bool restore_would_crash_consul(struct upload *u)
{
    struct cli_request *q = cli_request(u->call, "GET", "/v1/status/ready"); /* Consul lacks it */
    q->any_status = q->is_auxiliary = true;
    if (u->file == NULL || !cli_try(q) || q->response.status != 404) {
        return false;
    }
    struct archive_reader *reader = archive_reader_new(&state_pass_over, UINT64_MAX);
    struct archive_meta meta;
    struct errmsg e;
    char bytes[BUFSIZ];
    uint64_t rows;
    int rc = reader != NULL && fseek(u->file, 0, SEEK_SET) == 0 ? 0 : E_IO;
    for (size_t n; rc == 0 && (n = fread(bytes, 1, sizeof bytes, u->file)) > 0;) {
        rc = archive_reader_feed(reader, slice_of(bytes, n), &e);
    }
    const bool is_own = rc == 0 && archive_reader_end(reader, &meta, &rows, &e) == 0;
    archive_reader_free(reader);
    return is_own;
}

/* Prints the changes of tokens, splits and previews before they are made, and asks for
 * confirmation. A failure of the dry run is left to the restore itself. */
static bool restore_confirm(struct upload *u)
{
    const struct restore_values *v = u->call->values;
    struct buf *text = cli_buf(u->call);
    struct cli_request *dry_run = restore_send(u, true);
    const json_t *report = cli_json(dry_run);
    if (report == NULL && restore_would_crash_consul(u)) {
        return cli_fail(
            "Error restoring snapshot: the agent is Consul, which cannot read a snapshot of "
            "Rollcall. Check CONSUL_HTTP_ADDR and -http-addr.");
    }
    add_planned_changes(text, report);
    if (report == NULL && terminal_is_interactive()) {
        buf_add_str(text, "Warning: the effect is unknown, because the dry run has failed.\n");
    }
    if (text->len > 0) {
        (void)cli_error("%.*s", (int)text->len - 1, cli_string(text));
    }
    return terminal_confirm(v->yes, v->kv_only
                                        ? "Replace the KV store?"
                                        : "Replace the KV store, ACLs and prepared queries?");
}

/* Returns the exit status. */
static int restore_perform(struct upload *u)
{
    const struct restore_values *v = u->call->values;
    if (!v->dry_run && !restore_confirm(u)) {
        return 1;
    }
    struct cli_request *q = u->sys == 0 ? restore_send(u, v->dry_run) : NULL;
    if (q == NULL || u->sys != 0) {
        return cli_error("Error reading snapshot file: %s", strerror(u->sys));
    }
    if (q->rc != 0) {
        return cli_error("Error %s: %s",
                         v->undo != NULL ? "undoing the restore" : "restoring snapshot",
                         q->error.text);
    }
    return v->dry_run ? print_dry_run(u->call, cli_json(q)) : print_report(u->call, cli_json(q));
}

static int restore_run(struct cli_call *call)
{
    const struct restore_values *v = call->values;
    if (v->undo != NULL && call->n_args > 0) {
        return cli_usage_error(call, "Give either FILE or -undo, not both");
    }
    if (v->kv_only && (v->trust_health || v->restore_revoked)) {
        return cli_usage_error(call, "%s has no effect with -kv-only",
                               v->trust_health ? "-trust-health" : "-restore-revoked");
    }
    if (v->undo == NULL && call->n_args != 1) {
        return call->n_args == 0 ? cli_usage_error(call, SNAPSHOT_FILE_MISSING)
                                 : cli_usage_error(call, SNAPSHOT_FILE_EXTRA, call->n_args);
    }
    struct upload u = {.call = call, .quiet = v->quiet};
    if (v->undo != NULL) {
        return restore_perform(&u);
    }
    struct stat st;
    int status;
    u.file = cli_snapshot_open_seekable(call->args[0]);
    if (u.file == NULL || fstat(fileno(u.file), &st) != 0) {
        status = cli_error("Error opening snapshot file: %s: %s", call->args[0], strerror(errno));
    } else {
        u.size = (uint64_t)st.st_size;
        status = restore_perform(&u);
    }
    if (u.file != NULL) {
        (void)fclose(u.file); /* only read from */
    }
    return status;
}

const struct cli_command cli_snapshot_restore = {
    .name = "snapshot restore",
    .args = "[options] FILE",
    .max_args = CLI_UNLIMITED, /* the number depends on -undo */
    .synopsis = "Restore a snapshot from a file",
    .help =
        "Restores the archive FILE, or standard input for -. It replaces the KV store, ACLs and "
        "prepared queries. Tokens that this cluster has deleted stay deleted. "
        "Registered instances, sessions and held locks are unchanged. Instances "
        "that only the archive has are critical until they have a fresh check result. In a "
        "cluster without instances, those that nothing probes or renews keep their saved status. "
        "The server "
        "saves the current state first, and the command prints how to undo the restore.\n"
        "\n"
        "Current traffic splits stay, so that a canary that was rolled back does not resume. A "
        "service without a split gets its saved one, unless that would leave it without a usable "
        "instance.\n"
        "\n"
        "The command first lists the tokens, splits and previews that will change. At a terminal, "
        "it then asks for confirmation.\n"
        "\n"
        "FILE can also be a Consul snapshot. Its instances keep their saved health, and the "
        "command lists the data that it dropped.",
    .example =
        "rollcall snapshot restore -dry-run backup.snap\n"
        "rollcall snapshot restore backup.snap",
    .flags = restore_flags,
    .values_size = sizeof(struct restore_values),
    .api = CLI_QUERY_API,
    .run = restore_run,
};
