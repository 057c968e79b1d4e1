/* snapshot save and restore. Texts are Consul's (docs/internals/consul.md 6). */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/escape.h"
#include "cli/request.h"
#include "cli/interrupt.h"
#include "cli/progress.h"
#include "cli/snapshot/consul_output.h"
#include "cli/snapshot/snapshot.h"
#include "registry/snapshot/snapshot_file.h"

const char *cli_snapshot_argument(const struct cli_call *call)
{
    if (call->n_args == 0) {
        (void)cli_usage_error(call, "Missing FILE argument");
        return NULL;
    }
    if (call->n_args > 1) {
        (void)cli_usage_error(call, "Too many arguments (expected 1, got %d)", call->n_args);
        return NULL;
    }
    return call->args[0];
}

/* ---- save ---- */

struct save_values {
    const char *append;
    struct snapshot_wish wish;
};

static const struct flag save_flags[] = {
    {"append-filename", FLAG_STRING, offsetof(struct save_values, append), "version,dc,node,status",
     "Comma-separated fields to add to the file name before its extension, as in "
     "`backup-dc1.snap`."},
    {"history", FLAG_BOOL, offsetof(struct save_values, wish.history), NULL, CLI_HISTORY_HELP},
    {"quiet", FLAG_BOOL, offsetof(struct save_values, wish.quiet), NULL, CLI_QUIET_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* What the agent says about @what; NULL: nobody knows that word. */
static const char *part_of_name(struct slice what, const json_t *self)
{
    const json_t *config = json_object_get(self, "Config");
    const json_t *consul = json_object_get(json_object_get(self, "Stats"), "consul");
    if (slice_is(what, "status")) {
        return strcmp(object_str(consul, "leader"), "true") == 0 ? "leader" : "follower";
    }
    return slice_is(what, "version") ? object_str(config, "Version")
           : slice_is(what, "dc")    ? object_str(config, "Datacenter")
           : slice_is(what, "node")  ? object_str(config, "NodeName")
                                     : NULL;
}

/* @path with what @append asks for before its extension. */
static int name_of_save(const struct http_client *c,
                        const char *path,
                        const char *append,
                        struct buf *out,
                        struct errmsg *e)
{
    json_t *self;
    int rc = answer_get(c, "/v1/agent/self", &self, e);
    if (rc != 0) {
        return rc;
    }
    const char *file = strrchr(path, '/') == NULL ? path : strrchr(path, '/') + 1;
    const char *dot = strrchr(file, '.');
    const char *end = dot == NULL ? file + strlen(file) : dot;
    buf_add(out, path, (size_t)(end - path));
    for (size_t n; rc == 0 && *append != '\0'; append += n + (append[n] == ',')) {
        n = strcspn(append, ",");
        const char *part = part_of_name(slice_of(append, n), self);
        if (part == NULL) {
            rc = err_set(e, E_INVAL,
                         "-append-filename accepts version, dc, node and status, not \"%.*s\"",
                         (int)n, append);
        }
        buf_add_char(out, '-');
        for (; part != NULL && *part != '\0'; part++) {
            buf_add_char(out, *part == '/' ? '_' : *part);
        }
    }
    buf_add_str(out, end);
    buf_add_char(out, '\0');
    json_decref(self);
    return rc == 0 && !buf_ok(out) ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : rc;
}

struct download {
    struct snapshot_file *file;
    struct cli_progress progress;
    uint64_t taken;
    struct errmsg e; /* what taking a piece failed of */
};

static int on_piece(void *arg, struct slice piece)
{
    struct download *d = arg;
    uint64_t done;
    uint64_t size;
    int rc = snapshot_file_add(d->file, piece, &d->e);
    d->taken += piece.len;
    snapshot_file_progress(d->file, &done, &size);
    cli_progress_at(&d->progress, done, size);
    return rc;
}

int cli_snapshot_fetch(const struct http_client *c,
                       const char *path,
                       const struct snapshot_wish *wish,
                       struct archive_meta *meta,
                       struct errmsg *e)
{
    struct download d = {.file = NULL};
    struct http_answer a = {.status = 0};
    const struct http_transfer t = {.take = on_piece, .arg = &d};
    int rc = snapshot_file_open(&d.file, path, e);
    if (rc != 0) {
        return rc;
    }
    cli_interrupt(snapshot_file_name(d.file), "\nInterrupted: nothing was saved.\n");
    cli_progress_begin(&d.progress, "Saving", wish->quiet);
    rc = http_transfer(c, "GET", cli_snapshot_path(wish), &t, &a, e);
    buf_fini(&a.body);
    cli_progress_end(&d.progress);
    if (rc == 0) {
        rc = snapshot_file_keep(d.file, meta, e);
        if (rc == 0 && wish->history && !cli_snapshot_has_past(path)) {
            rc = err_set(
                e, E_UNSUPPORTED,
                "Saved without history, because the server's version does not support -history: %s",
                path);
        }
    } else {
        snapshot_file_drop(d.file);
        if (d.e.text[0] != '\0') {
            *e = d.e;
        } else if (d.taken > 0) {
            err_prefix(e,
                       "Error saving snapshot: the transfer failed after %" PRIu64
                       " MB and nothing was saved; check the server's log",
                       d.taken / 1000000);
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
    const char *path = cli_snapshot_argument(call);
    struct archive_meta meta;
    struct errmsg e = {""};
    char text[64];
    struct buf name = BUF_INIT;
    if (path == NULL) {
        return 1;
    }
    if (strcmp(path, "-") == 0) {
        return v->append != NULL
                   ? cli_usage_error(call, "-append-filename cannot be used with standard output")
               : cli_snapshot_print(&call->client, &v->wish, &e) == 0 ? 0
                                                                      : cli_error("%s", e.text);
    }
    int rc = v->append == NULL ? 0 : name_of_save(&call->client, path, v->append, &name, &e);
    if (rc == 0) {
        rc = cli_snapshot_fetch(&call->client, v->append == NULL ? path : name.p, &v->wish, &meta,
                                &e);
    }
    buf_fini(&name);
    if (rc != 0) {
        return cli_error("%s", e.text);
    }
    (void)snprintf(text, sizeof text, "Saved and verified snapshot to index %" PRIu64 "\n",
                   meta.index); /* a number fits */
    return cli_print_text(text);
}

const struct cli_command cli_snapshot_save = {
    .name = "snapshot save",
    .args = "[options] FILE",
    .synopsis = "Save a snapshot to a file",
    .help =
        "Saves a snapshot of the cluster state. The archive is verified before it is renamed to "
        "FILE. If FILE is -, the archive is written to standard output, and it is complete only if "
        "the command exits with 0.",
    .example = "rollcall snapshot save backup.snap",
    .flags = save_flags,
    .values_size = sizeof(struct save_values),
    .http = true,
    .query = true,
    .run = save_run,
};

/* ---- restore ---- */

/* A load balancer may send an undo to any server, but only one has the copy. */
enum { UNDO_ATTEMPTS = 32, STATUS_MISDIRECTED = 421 };

struct restore_values {
    bool quiet;
    bool kv_only;
    bool skip_save;
    bool skip_unknown;
    bool trust_health;
    const char *health_grace;
    const char *undo;
};

static const struct flag restore_flags[] = {
    {"health-grace", FLAG_STRING, offsetof(struct restore_values, health_grace), "duration",
     "For a Consul snapshot: how long a node keeps its saved health while no Rollcall agent has "
     "claimed it. The default is 15m, and the maximum is 24h."},
    {"kv-only", FLAG_BOOL, offsetof(struct restore_values, kv_only), NULL,
     "Restore only the KV store. Services, sessions, ACLs and prepared queries are unchanged."},
    {"quiet", FLAG_BOOL, offsetof(struct restore_values, quiet), NULL, CLI_QUIET_HELP},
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
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct upload {
    const struct http_client *client;
    const char *target; /* path and query of the request */
    FILE *file;
    uint64_t sent;
    uint64_t size;
    struct cli_progress progress;
    bool quiet;
    bool waiting; /* all is sent */
    int sys;      /* errno of a failed read */
};

static int next_piece(void *arg, char *to, size_t room)
{
    struct upload *u = arg;
    errno = 0;
    size_t n = fread(to, 1, room, u->file);
    if (n == 0) {
        u->sys = errno != 0 ? errno : EIO; /* it has become shorter meanwhile */
        return E_IO;
    }
    u->sent += n;
    cli_progress_at(&u->progress, u->sent, u->size);
    return (int)n;
}

/* What the server tells of the restore, from 0 to 1; less: nothing. */
static double ask_progress(const struct http_client *c)
{
    json_t *root;
    json_t *gauge;
    size_t i;
    double done = -1;
    /* Only the restore's server knows the progress, and the restore's request monitors it. */
    struct http_addresses one = {.n = 1, .proxies = c->to->proxies};
    struct http_client client = *c;
    one.items[0] = c->to->items[c->to->at];
    memcpy(one.ip, c->to->ip, sizeof one.ip);
    client.to = &one;
    client.warn = NULL;
    client.progress_s = 2;
    if (answer_get(&client, "/v1/agent/metrics", &root, NULL) != 0) {
        return done;
    }
    json_array_foreach(json_object_get(root, "Gauges"), i, gauge)
    {
        if (strcmp(object_str(gauge, "Name"), "rollcall.snapshot.restored_share") == 0) {
            done = json_number_value(json_object_get(gauge, "Value"));
        }
    }
    json_decref(root);
    return done;
}

/* The server has the archive, and puts it through the log. */
static void on_idle(void *arg)
{
    struct upload *u = arg;
    if (!u->waiting) {
        u->waiting = true;
        cli_progress_end(&u->progress);
        cli_progress_begin(&u->progress, "Restoring", u->quiet);
        cli_interrupt(NULL,
                      "\n"
                      "Interrupted. The servers have already received the snapshot and continue to "
                      "restore it; their logs show the result.\n");
    }
    double done = u->quiet ? -1 : ask_progress(u->client);
    if (done >= 0) {
        cli_progress_at(&u->progress, (uint64_t)(done * (double)u->size), u->size);
    }
}

static int restore_from(struct upload *u, const char *path, struct http_answer *a, struct errmsg *e)
{
    struct stat st;
    u->file = cli_snapshot_open(path);
    if (u->file == NULL || fstat(fileno(u->file), &st) != 0) {
        return err_set(e, err_from_errno(errno), "Error opening snapshot file: %s: %s", path,
                       strerror(errno));
    }
    u->size = (uint64_t)st.st_size;
    const struct http_transfer t = {.next = next_piece, .size = u->size, .idle = on_idle, .arg = u};
    cli_interrupt(NULL, "\nInterrupted: nothing was restored.\n");
    cli_progress_begin(&u->progress, "Sending", u->quiet);
    int rc = http_transfer(u->client, "PUT", u->target, &t, a, e);
    cli_progress_end(&u->progress);
    cli_interrupt(NULL, NULL);
    if (u->sys != 0) {
        return err_set(e, E_IO, "Error reading snapshot file: %s", strerror(u->sys));
    }
    if (rc != 0) {
        err_prefix(e, "Error restoring snapshot");
    }
    return rc;
}

static int restore_undo_copy(struct upload *u, struct http_answer *a, struct errmsg *e)
{
    const struct http_transfer t = {.idle = on_idle, .arg = u};
    int rc;
    unsigned attempts = 0;
    u->quiet = true; /* the size of the copy is not known here */
    cli_progress_begin(&u->progress, "Restoring", u->quiet);
    do {
        rc = http_transfer(u->client, "PUT", u->target, &t, a, e);
    } while (rc != 0 && a->status == STATUS_MISDIRECTED && ++attempts < UNDO_ATTEMPTS);
    cli_progress_end(&u->progress);
    cli_interrupt(NULL, NULL);
    if (rc != 0) {
        err_prefix(e, "Error undoing the restore");
    }
    return rc;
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

static void print_undo_hint(const struct restore_values *v, const json_t *undo)
{
    if (!json_is_object(undo)) {
        (void)cli_error("The previous state was not saved%s, so this restore cannot be undone.",
                        v->skip_save ? "" : " by this older server");
        return;
    }
    (void)cli_error(
        "The previous state is saved on server %s (%s) in %s\n"
        "To undo the restore, run this against that server:\n"
        "  rollcall snapshot restore %s-undo=%s",
        object_str(undo, "Node"), object_str(undo, "Address"), object_str(undo, "Path"),
        v->kv_only ? "-kv-only " : "", object_str(undo, "ID"));
    if (!json_is_true(json_object_get(undo, "Complete"))) {
        (void)cli_error("Warning: the saved state lacks the writes made while the restore ran.");
    }
}

/* Prints the result to standard output, and advice to standard error. An older server sends no
 * report. */
static int print_report(const struct restore_values *v, struct slice body)
{
    struct buf out = BUF_INIT;
    json_t *report = body.len == 0 ? NULL : json_loadb(body.p, body.len, JSON_ALLOW_NUL, NULL);
    const long long deregistered = object_int(report, "InstancesLeftDeregistered");
    buf_add_str(&out, "Restored snapshot\n");
    add_tokens(&out, "Tokens restored", json_object_get(report, "TokensRestored"));
    add_tokens(&out, "Tokens removed", json_object_get(report, "TokensRemoved"));
    cli_consul_report_add(&out, json_object_get(report, "Consul"));
    const int status = cli_print(&out);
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
    print_undo_hint(v, json_object_get(report, "Undo"));
    json_decref(report);
    buf_fini(&out);
    return status;
}

static void build_target(struct buf *target, const struct restore_values *v)
{
    buf_add_str(target, v->kv_only ? "/v1/snapshot/kv?" : "/v1/snapshot?");
    query_add(target, "undo", v->undo);
    query_add(target, "health-grace", v->health_grace);
    buf_printf(target, "%s%s%sreport", v->skip_save ? "skip-save&" : "",
               v->skip_unknown ? "skip-unknown&" : "", v->trust_health ? "trust-health&" : "");
    buf_add_char(target, '\0');
}

static int restore_run(struct cli_call *call)
{
    const struct restore_values *v = call->values;
    if (v->undo != NULL && call->n_args > 0) {
        return cli_usage_error(call, "Give either FILE or -undo, not both");
    }
    if (v->kv_only && v->trust_health) {
        return cli_usage_error(call, "-trust-health has no effect with -kv-only");
    }
    const char *path = v->undo != NULL ? "" : cli_snapshot_argument(call);
    if (path == NULL) {
        return 1;
    }
    struct buf target = BUF_INIT;
    struct http_answer a = {.body = BUF_INIT};
    struct errmsg e = {""};
    build_target(&target, v);
    struct upload u = {.client = &call->client, .target = target.p, .quiet = v->quiet};
    const int rc = !buf_ok(&target)  ? err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM))
                   : v->undo != NULL ? restore_undo_copy(&u, &a, &e)
                                     : restore_from(&u, path, &a, &e);
    if (u.file != NULL) {
        (void)fclose(u.file); /* only read from */
    }
    const int status = rc == 0 ? print_report(v, buf_slice(&a.body)) : cli_error("%s", e.text);
    buf_fini(&a.body);
    buf_fini(&target);
    return status;
}

const struct cli_command cli_snapshot_restore = {
    .name = "snapshot restore",
    .args = "[options] FILE",
    .synopsis = "Restore a snapshot from a file",
    .help =
        "Restores the archive FILE, or standard input for -. It replaces the KV store, ACLs and "
        "prepared queries. Registered instances, sessions and held locks are unchanged. Instances "
        "that only the archive has are critical until they have a fresh check result. In a "
        "cluster without instances, those that nothing probes or renews keep their saved status. "
        "The server "
        "saves the current state first, and the command prints how to undo the restore.\n"
        "\n"
        "FILE can also be a Consul snapshot. Its instances keep their saved health, and the "
        "command lists the data that it dropped.",
    .example = "rollcall snapshot restore backup.snap",
    .flags = restore_flags,
    .values_size = sizeof(struct restore_values),
    .http = true,
    .query = true,
    .run = restore_run,
};
