/* watch: prints the result of a query, or runs a handler after each change. The query and the
 * handler's input are those of a watch in a configuration file. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "agent/config/loader.h"
#include "agent/watches/watch_view.h"
#include "base/text/json.h"
#include "cli/child_posix.h"
#include "cli/command.h"
#include "cli/notice.h"
#include "cli/object.h"

enum { QUERY_WAIT_S = 60, RETRY_FIRST_S = 5, RETRY_MAX_S = 180 };

struct watch_values {
    const char *type, *key, *prefix, *service, *state, *name, *filter, *passing;
    struct flag_list tag;
    struct flag_notes shell;
};

static const struct flag watch_flags[] = {
    {"type", FLAG_STRING, offsetof(struct watch_values, type), "type",
     "Type of watch: key, keyprefix, services, nodes, service, checks or event. Required."},
    {"key", FLAG_STRING, offsetof(struct watch_values, key), "key",
     "For type key: the key to watch."},
    {"prefix", FLAG_STRING, offsetof(struct watch_values, prefix), "text",
     "For type keyprefix: the prefix to watch."},
    {"service", FLAG_STRING, offsetof(struct watch_values, service), "name",
     "For types service and checks: the service to watch."},
    {"tag", FLAG_LIST, offsetof(struct watch_values, tag), "tag",
     "For type service: include only instances with this tag; may be repeated."},
    {"passingonly", FLAG_BOOL_TEXT, offsetof(struct watch_values, passing), NULL,
     "For type service: include only instances whose checks are passing. Without -tag and "
     "-filter, a traffic split for lookups applies."},
    {"state", FLAG_STRING, offsetof(struct watch_values, state), "status",
     "For type checks: the status to watch (any, passing, warning or critical)."},
    {"name", FLAG_STRING, offsetof(struct watch_values, name), "name",
     "For type event: include only events with this name."},
    {"filter", FLAG_STRING, offsetof(struct watch_values, filter), "expression",
     "Include only results that match this filter expression."},
    {"shell", FLAG_NOTE_BOOL, offsetof(struct watch_values, shell), NULL, CHILD_SHELL_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* ---- the query ---- */

static void watch_set(json_t *watch, const char *key, const char *value)
{
    object_set_str(watch, key, value != NULL && value[0] != '\0' ? value : NULL);
}

/* Returns the path of the query, which the configuration parser builds, or NULL with @e. */
static const char *watch_path(struct cli_call *call, bool passing, struct errmsg *e)
{
    const struct watch_values *v = call->values;
    static const char place[] = ": watches: ";
    static struct config c; /* too large for the stack */
    json_t *o = json_pack("{s:[s]}", "args", "true");
    watch_set(o, "type", v->type);
    watch_set(o, "key", v->key);
    watch_set(o, "prefix", v->prefix);
    watch_set(o, "service", v->service);
    watch_set(o, "state", v->state);
    watch_set(o, "name", v->name);
    watch_set(o, "filter", v->filter);
    json_t *tags = json_array();
    for (size_t i = 0; i < v->tag.n; i++) {
        (void)json_array_append_new(tags, json_string(v->tag.items[i]));
    }
    (void)json_object_set_new(o, "tag", tags); /* the parser reports a missing value */
    (void)json_object_set_new(o, "passingonly", json_boolean(passing));
    const char *text =
        cli_encode(call, cli_own(call, json_pack("{s:[o]}", "watches", o)), JSON_COMPACT);
    config_init(&c, true);
    int rc = text == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM))
                          : config_load_text(&c, text, strlen(text), "", e);
    const char *path =
        rc == 0 && c.watches.n == 1 ? cli_sprintf(call, "%s", c.watches.items[0].path) : NULL;
    if (rc != 0 && strncmp(e->text, place, sizeof place - 1) == 0) {
        memmove(e->text, e->text + sizeof place - 1, strlen(e->text) - sizeof place + 2);
    }
    config_fini(&c);
    return path;
}

/* ---- the handler ---- */

static int print_result(struct cli_call *call, struct slice body)
{
    json_pretty(&call->out, slice_of(body.p, body.len - 1)); /* without its line feed */
    buf_add_char(&call->out, '\n');
    return cli_flush(call);
}

static volatile sig_atomic_t handler_pid; /* 0: none runs */

/* As in Consul, the handler gets the signal and the command succeeds. */
static void on_stop_signal(int sig)
{
    if (handler_pid > 0) {
        (void)kill(handler_pid, sig); /* it may already have exited */
    }
    _exit(0);
}

/* Returns a file in memory with @body, so that a handler that does not read cannot block. */
static int open_input(struct slice body)
{
    int fd = memfd_create("watch", MFD_CLOEXEC);
    while (fd >= 0 && body.len > 0) {
        ssize_t n = write(fd, body.p, body.len);
        if (n < 0 && errno != EINTR) {
            (void)close(fd); /* it exists only in memory */
            return -1;
        }
        body.p += n > 0 ? n : 0;
        body.len -= n > 0 ? (size_t)n : 0;
    }
    return fd >= 0 && lseek(fd, 0, SEEK_SET) == 0 ? fd : -1;
}

/* Runs the handler with @body as its input. Returns the exit status. */
static int handle_result(struct cli_call *call, bool shell, uint64_t index, struct slice body)
{
    char variable[48];
    char why[64];
    struct errmsg e;
    pid_t pid;
    int status = 0;
    int input = open_input(body);
    if (input < 0) {
        return cli_error("Error encoding output: %s", strerror(errno));
    }
    (void)snprintf(variable, sizeof variable, "CONSUL_INDEX=%llu", (unsigned long long)index);
    const struct child c = {.args = call->args,
                            .n_args = call->n_args,
                            .shell = shell,
                            .variable = variable,
                            .input = input};
    int rc = child_start(&c, &pid, &e);
    (void)close(input); /* the child has its own */
    if (rc != 0) {
        return cli_error("Error starting handler: %s", e.text);
    }
    handler_pid = pid;
    for (pid_t exited = 0; exited >= 0 && exited != pid;) {
        exited = (pid_t)TEMP_FAILURE_RETRY(waitpid(-1, &status, 0)); /* PID 1 also has orphans */
    }
    handler_pid = 0;
    child_reap_orphans();
    child_result(status, why);
    return why[0] == '\0' ? 0 : cli_error("Error executing handler: %s", why);
}

/* ---- the loop ---- */

static int watch_loop(struct cli_call *call, const char *path, bool shell)
{
    const struct watch_values *v = call->values;
    struct watch_view view = {.delivers_events = call->n_args > 0 && strcmp(v->type, "event") == 0};
    unsigned retry_s = RETRY_FIRST_S;
    for (;;) {
        struct http_answer a = {.status = 0};
        struct errmsg e;
        int rc = watch_view_ask(&view, &call->client, path, QUERY_WAIT_S, &a, &e);
        if (rc != 0 && !view.any && rc != E_BUSY) {
            return cli_error("Error querying agent: %s", e.text);
        }
        if (rc != 0) {
            (void)cli_error("Watch errored: type=%s error=\"%s\" retry=%us", v->type, e.text,
                            retry_s);
            (void)sleep(retry_s); /* a shorter delay is harmless */
            retry_s = 2 * retry_s < RETRY_MAX_S ? 2 * retry_s : RETRY_MAX_S;
            continue;
        }
        retry_s = RETRY_FIRST_S;
        notice_update(call, &a);
        uint64_t index = a.index;
        int status = 0;
        if (watch_view_take(&view, v->type, &a)) {
            status = !buf_ok(&a.body)   ? cli_error("Error encoding output: %s", err_text(E_NOMEM))
                     : call->n_args > 0 ? handle_result(call, shell, index, buf_slice(&a.body))
                                        : print_result(call, buf_slice(&a.body));
        }
        buf_fini(&a.body);
        if (status != 0 || call->n_args == 0) {
            return status;
        }
    }
}

static int watch_run(struct cli_call *call)
{
    const struct watch_values *v = call->values;
    const struct sigaction end = {.sa_handler = on_stop_signal};
    struct errmsg e = {""};
    bool passing = false;
    if (v->type == NULL || v->type[0] == '\0') {
        return cli_usage_error(call, "Watch type must be specified");
    }
    if (v->passing != NULL && flags_parse_bool(v->passing, &passing) != 0) {
        return cli_error("Failed to parse passingonly flag: \"%s\" is not true or false",
                         v->passing);
    }
    const char *path = watch_path(call, passing, &e);
    if (path == NULL) {
        return cli_error("%s", e.text[0] == '\0' ? err_text(E_NOMEM) : e.text);
    }
    (void)sigaction(SIGINT, &end, NULL); /* these can be caught */
    (void)sigaction(SIGTERM, &end, NULL);
    return watch_loop(call, path, cli_flag_enabled(&v->shell));
}

const struct cli_command cli_watch = {
    .name = "watch",
    .args = "[options] [PROGRAM...]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Run a program when keys, services, nodes or checks change",
    .help =
        "Without PROGRAM, prints the current result as JSON and exits. With PROGRAM, runs it with "
        "the result on standard input, and runs it again whenever the result changes. The "
        "environment variable CONSUL_INDEX contains the index of the result. The command exits if "
        "the program fails. With -type=event, PROGRAM receives only the events that are fired "
        "after the command has started.",
    .example = "rollcall watch -type=service -service=web -passingonly=true",
    .flags = watch_flags,
    .values_size = sizeof(struct watch_values),
    .api = CLI_QUERY_API,
    .long_running = true,
    .run = watch_run,
};
