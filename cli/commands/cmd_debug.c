/* debug: collects diagnostic data in an archive.
 *
 * Static data is requested once. The log and the metrics are each streamed by a child process,
 * which is killed when the duration is over. The files stay in a folder until the archive is
 * complete. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <zlib.h>

#include "base/durable.h"
#include "base/duration.h"
#include "base/text/json.h"
#include "cli/request.h"
#include "registry/snapshot/tar.h"

#define DEBUG_SECOND_NS ((int64_t)1000000000)

static const struct source {
    const char *target; /* for -capture */
    const char *file;
    const char *path; /* below /v1/ */
    const char *parameter;
    bool follow;
} sources[] = {
    {"host", "host.json", "agent/host", NULL, false},
    {"agent", "agent.json", "agent/self", NULL, false},
    {"members", "members.json", "agent/members", "wan=1", false},
    {"members", "listpeers.json", "operator/raft/configuration", NULL, false},
    {"metrics", "metrics.json", "agent/metrics/stream", NULL, true},
    {"logs", "consul.log", "agent/monitor", "loglevel=debug", true},
};
enum { SOURCES = sizeof sources / sizeof sources[0] };

struct debug_values {
    const char *interval, *duration, *output;
    struct flag_list capture;
    struct flag_notes archive;
};

static const struct flag debug_flags[] = {
    {"capture", FLAG_LIST, offsetof(struct debug_values, capture), "target",
     "Data to capture: host, agent, members, metrics or logs; may be repeated. The default is all "
     "of them."},
    {"duration", FLAG_STRING, offsetof(struct debug_values, duration), "duration",
     "How long to record logs and metrics. The default is 5m, and the minimum is 10s."},
    {"interval", FLAG_STRING, offsetof(struct debug_values, interval), "duration",
     "Accepted for Consul compatibility. Rollcall captures no profiles."},
    {"output", FLAG_STRING, offsetof(struct debug_values, output), "path",
     "Name of the output directory, and of the archive without its extension. The default is "
     "`consul-debug-TIME`."},
    {"archive", FLAG_NOTE_BOOL, offsetof(struct debug_values, archive), NULL,
     "Pack the output into a .tar.gz file. The default is true; -archive=false keeps the "
     "directory."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static bool captures(const struct debug_values *v, const char *target)
{
    bool found = v->capture.n == 0;
    for (size_t i = 0; i < v->capture.n; i++) {
        const char *given = v->capture.items[i];
        found = found || strcmp(given, target) == 0 ||
                (strcmp(given, "cluster") == 0 && strcmp(target, "members") == 0);
    }
    return found;
}

static struct cli_request *debug_request(struct cli_call *call, const struct source *s)
{
    struct cli_request *q = cli_request(call, "GET", "/v1/%s", s->path);
    cli_param_if(q, s->parameter != NULL, s->parameter);
    return q;
}

/* ---- files ---- */

static FILE *create_in(int dir, const char *name)
{
    int fd = openat(dir, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    FILE *f = fd < 0 ? NULL : fdopen(fd, "wb");
    if (f == NULL && fd >= 0) {
        (void)close(fd); /* nothing was written */
    }
    return f;
}

/* Writes @text to the new file @name. Returns the exit status. */
static int debug_write(int dir, const char *name, struct slice text)
{
    FILE *f = create_in(dir, name);
    bool good = f != NULL && fwrite(text.p, 1, text.len, f) == text.len;
    good = f != NULL && fclose(f) == 0 && good;
    return good ? 0 : cli_error("==> cannot write %s: %s", name, strerror(errno));
}

/* A failure is only printed, because the other files are still useful. */
static void capture_once(struct cli_call *call, int dir, const struct source *s)
{
    struct cli_request *q = debug_request(call, s);
    if (!cli_send(q, "==> Static capture failed: %s", s->file)) {
        return;
    }
    const struct slice body = buf_slice(&q->response.body);
    struct buf *text = cli_buf(call);
    if (body.len > 0 && memchr(body.p, '\n', body.len) != NULL) {
        buf_add_slice(text, body); /* it is already indented */
    } else {
        json_pretty(text, body);
    }
    buf_add_char(text, '\n');
    if (buf_ok(text)) {
        (void)debug_write(dir, s->file, buf_slice(text));
    }
}

/* ---- streams ---- */

static int write_piece(void *arg, struct slice piece)
{
    return fwrite(piece.p, 1, piece.len, arg) == piece.len && fflush(arg) == 0 ? 0 : E_IO;
}

/* A stream may be idle for any time. */
static void on_stream_idle(void *arg)
{
    (void)arg;
}

/* Starts a process that writes the stream @s to its file. Returns its ID, or 0. */
static pid_t follow_source(struct cli_call *call, int dir, const struct source *s)
{
    pid_t parent = getpid();
    pid_t pid = fork();
    if (pid != 0) {
        return pid < 0 ? 0 : pid;
    }
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* only the parent stops this process */
    FILE *f = getppid() == parent ? create_in(dir, s->file) : NULL;
    struct cli_request *q = debug_request(call, s);
    q->transfer = &(struct http_transfer){.take = write_piece, .idle = on_stream_idle, .arg = f};
    if (f != NULL) {
        (void)cli_send(q, "==> Error encountered during collection: %s", s->file);
    }
    _exit(0);
}

/* Records the streams for @seconds, or until SIGINT or SIGTERM. */
static void capture_followed(struct cli_call *call, int dir, int64_t seconds)
{
    const struct timespec rest = {.tv_sec = seconds};
    sigset_t ends; /* they stay blocked, so that the archive is still written */
    pid_t pids[SOURCES];
    size_t n = 0;
    (void)sigemptyset(&ends); /* these cannot fail for such signals */
    (void)sigaddset(&ends, SIGINT);
    (void)sigaddset(&ends, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &ends, NULL);
    for (size_t i = 0; i < SOURCES; i++) {
        if (sources[i].follow && captures(call->values, sources[i].target)) {
            pid_t pid = follow_source(call, dir, &sources[i]);
            pids[n] = pid;
            n += pid > 0;
        }
    }
    while (n > 0 && sigtimedwait(&ends, NULL, &rest) < 0 &&
           errno == EINTR) { /* after SIGSTOP, for example */
    }
    for (size_t i = 0; i < n; i++) {
        (void)kill(pids[i], SIGKILL); /* it flushes each piece, and may have exited */
        while (waitpid(pids[i], NULL, 0) < 0 && errno == EINTR) {
        }
    }
}

/* ---- the archive ---- */

static bool pack_file(gzFile out, int dir, const char *folder, const char *name)
{
    static const char zeros[TAR_BLOCK];
    char header[TAR_BLOCK];
    char path[TAR_NAME_MAX + 1];
    char piece[16384];
    struct stat st;
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return errno == ENOENT; /* it was not captured */
    }
    bool good = fstat(fd, &st) == 0;
    int n = snprintf(path, sizeof path, "%s/%s", folder, name);
    good = good && n > 0 && (size_t)n < sizeof path;
    uint64_t left = good ? (uint64_t)st.st_size : 0;
    if (good) {
        tar_header(header, path, left, st.st_mtime);
        good = gzwrite(out, header, sizeof header) == (int)sizeof header;
    }
    while (good && left > 0) {
        ssize_t got = read(fd, piece, left < sizeof piece ? (size_t)left : sizeof piece);
        good = got > 0 && gzwrite(out, piece, (unsigned)got) == got;
        left -= good ? (uint64_t)got : 0;
    }
    unsigned padding = good ? tar_padding((uint64_t)st.st_size) : 0;
    good = good && (padding == 0 || gzwrite(out, zeros, padding) == (int)padding);
    (void)close(fd); /* only read from */
    return good;
}

static void remove_folder(int dir, const char *path)
{
    for (size_t i = 0; i < SOURCES; i++) {
        (void)unlinkat(dir, sources[i].file, 0); /* it may not be there */
    }
    (void)unlinkat(dir, "index.json", 0); /* likewise */
    (void)rmdir(path);                    /* it stays if it has other files */
}

/* Makes the captured files durable. Returns 0, or 1 after printing an error. */
static int sync_captured(int dir, const char *path)
{
    bool good = true;
    for (size_t i = 0; good && i <= SOURCES; i++) {
        const int fd =
            openat(dir, i < SOURCES ? sources[i].file : "index.json", O_RDONLY | O_CLOEXEC);
        good = fd < 0 ? errno == ENOENT : fsync(fd) == 0;
        if (fd >= 0) {
            (void)close(fd); /* only synced */
        }
    }
    good = good && durable_sync_dir(path) == 0 && durable_sync_parent(path) == 0;
    return good ? 0 : cli_error("==> cannot write %s: %s", path, strerror(errno));
}

/* Writes all files to @archive, below the name of the folder. Returns the exit status. */
static int pack_folder(int dir, const char *path, const char *archive)
{
    static const char end[2 * TAR_BLOCK];
    const char *slash = strrchr(path, '/');
    const char *folder = slash == NULL ? path : slash + 1;
    int fd = open(archive, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    gzFile out = fd < 0 ? NULL : gzdopen(fd, "wb");
    bool good = out != NULL && pack_file(out, dir, folder, "index.json");
    for (size_t i = 0; i < SOURCES; i++) {
        good = good && pack_file(out, dir, folder, sources[i].file);
    }
    good = good && gzwrite(out, end, sizeof end) == (int)sizeof end;
    good = good && gzflush(out, Z_FINISH) == Z_OK && durable_sync_file(fd, archive) == 0;
    int sys = errno;
    good = out != NULL && gzclose(out) == Z_OK && good;
    if (good) {
        return 0;
    }
    if (fd >= 0) {
        (void)unlink(archive); /* it is of no use */
    }
    return cli_error("==> Archive creation failed: %s: %s; the captured files are in %s", archive,
                     strerror(sys), path);
}

/* ---- the command ---- */

/* Validates -interval and -duration. Returns the exit status. */
static int debug_times(const struct debug_values *v, int64_t *duration)
{
    int64_t interval = 5 * DEBUG_SECOND_NS; /* it is validated, but has no effect */
    *duration = 300 * DEBUG_SECOND_NS;
    if ((v->interval != NULL && duration_parse(slice_str(v->interval), &interval) != 0) ||
        (v->duration != NULL && duration_parse(slice_str(v->duration), duration) != 0)) {
        return cli_error("==> Capture validation failed: expected a duration such as 30s or 2m");
    }
    if (*duration < 10 * DEBUG_SECOND_NS) {
        return cli_error("==> Capture validation failed: duration must be longer than 10s");
    }
    if (interval < 5 * DEBUG_SECOND_NS) {
        return cli_error("==> Capture validation failed: interval must be longer than 5s");
    }
    return *duration >= interval
               ? 0
               : cli_error("==> Capture validation failed: duration must be longer than interval");
}

static int debug_targets(const struct debug_values *v)
{
    for (size_t i = 0; i < v->capture.n; i++) {
        const char *given = v->capture.items[i];
        bool known = strcmp(given, "pprof") == 0 || strcmp(given, "cluster") == 0;
        for (size_t k = 0; k < SOURCES; k++) {
            known = known || strcmp(given, sources[k].target) == 0;
        }
        if (!known) {
            return cli_error("==> Capture validation failed: target not found: %s", given);
        }
        if (strcmp(given, "pprof") == 0) {
            (void)cli_error("==> [WARN] Unable to capture pprof: Rollcall has no Go profiles");
        }
    }
    return 0;
}

/* Writes index.json, which describes the archive. */
static int write_index(struct cli_call *call, int dir, const char *version, int64_t duration)
{
    const struct debug_values *v = call->values;
    json_t *targets = json_array();
    for (size_t i = 0; i < SOURCES; i++) {
        bool again = i > 0 && strcmp(sources[i].target, sources[i - 1].target) == 0;
        if (!again && captures(v, sources[i].target)) {
            (void)json_array_append_new(targets,
                                        json_string(sources[i].target)); /* only informative */
        }
    }
    struct buf *time = cli_buf(call);
    duration_format(time, duration);
    const json_t *index =
        cli_own(call, json_pack("{s:i,s:s,s:s,s:s,s:o}", "Version", 1, "AgentVersion", version,
                                "Interval", v->interval == NULL ? "30s" : v->interval, "Duration",
                                cli_string(time), "Targets", targets));
    return debug_write(dir, "index.json", slice_str(cli_encode(call, index, JSON_INDENT(4))));
}

/* Captures into the folder @path, which is open as @dir. Returns the exit status. */
static int debug_capture(struct cli_call *call,
                         int dir,
                         const char *path,
                         const char *version,
                         int64_t duration)
{
    const struct debug_values *v = call->values;
    const bool pack = cli_flag_enabled(&v->archive);
    const char *archive = cli_sprintf(call, "%s%s", path, pack ? ".tar.gz" : "");
    if (cli_println(
            "==> Starting debugger and capturing static information...\n"
            "     Agent Version: '%s'\n          Duration: '%llds'\n            Output: '%s'",
            version, (long long)(duration / DEBUG_SECOND_NS), archive) != 0) {
        return 1;
    }
    for (size_t i = 0; i < SOURCES; i++) {
        if (!sources[i].follow && captures(v, sources[i].target)) {
            capture_once(call, dir, &sources[i]);
        }
    }
    capture_followed(call, dir, duration / DEBUG_SECOND_NS);
    if (write_index(call, dir, version, duration) != 0 ||
        (pack ? pack_folder(dir, path, archive) : sync_captured(dir, path)) != 0) {
        return 1;
    }
    if (pack) {
        remove_folder(dir, path);
    }
    return cli_println("    Saved debug archive: %s", archive);
}

static int debug_run(struct cli_call *call)
{
    const struct debug_values *v = call->values;
    int64_t duration;
    struct cli_request *self = cli_get(call, "/v1/agent/self");
    if (debug_times(v, &duration) != 0 || debug_targets(v) != 0 ||
        !cli_send(self, "==> Capture validation failed: error querying target agent")) {
        return 1;
    }
    char default_path[64];
    const time_t now = time(NULL);
    struct tm local;
    (void)strftime(default_path, sizeof default_path, "consul-debug-%Y-%m-%dT%H-%M-%S%z",
                   localtime_r(&now, &local));
    const char *path = v->output == NULL || v->output[0] == '\0' ? default_path : v->output;
    if (mkdir(path, 0700) != 0) {
        return cli_error("==> Capture validation failed: cannot create the directory %s: %s", path,
                         strerror(errno));
    }
    const int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return cli_error("==> %s", strerror(errno));
    }
    const char *version = object_str(json_object_get(self->json, "Config"), "Version");
    const int status = debug_capture(call, dir, path, version, duration);
    (void)close(dir); /* only read from */
    return status;
}

const struct cli_command cli_debug = {
    .name = "debug",
    .synopsis = "Capture logs, metrics and agent state in an archive",
    .help =
        "Records the agent's logs, metrics and state for a period and packs them into one archive "
        "for troubleshooting. Ctrl-C stops the recording early. The archive contains no tokens or "
        "encryption keys, but it does contain the names of services, nodes and KV keys.",
    .example = "rollcall debug -duration=1m -output=incident",
    .flags = debug_flags,
    .values_size = sizeof(struct debug_values),
    .api = CLI_AGENT_API,
    .run = debug_run,
};
