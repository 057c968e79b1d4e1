/* run: registers a program while it runs, and drains it before it stops.
 *
 * This thread handles signals and never waits for another process. Other threads send the requests,
 * the log messages and the notifications for systemd. */
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/net/run_notes.h"
#include "cli/child_posix.h"
#include "cli/object.h"
#include "cli/run/run_definition.h"
#include "cli/run/run_leftovers.h"
#include "cli/run/run_log.h"
#include "cli/run/run_notify.h"
#include "cli/run/run_port.h"
#include "cli/run/run_signals.h"
#include "cli/run/run_split.h"
#include "cli/run/run_stop.h"
#include "client/client.h"
#include "client/registration/supervision.h"

enum {
    DRAIN_MAX_S = 3600,
    EXIT_MAX_MS = 3000,          /* for all requests after the program's exit */
    FIRST_REGISTRATION_MS = 1000 /* of those, so that history has a program that fails at once */
};

struct run_values {
    struct definition_flags definition; /* must be first */
    const char *file, *drain, *stop_signal;
    const char *addresses; /* from -http-addr */
};

static const struct flag run_flags[] = {
    DEFINITION_FLAG("id",
                    FLAG_STRING,
                    id,
                    "value",
                    "ID of the instance. The default is NAME-ADDRESS-PORT. It contains the host "
                    "name if the address is empty or a loopback address."),
    DEFINITION_FLAG("address",
                    FLAG_STRING,
                    address,
                    "value",
                    "Address of the instance. The default is the address from which this host "
                    "reaches the registry, or the node's address with an agent on this host."),
    DEFINITION_FLAGS(RUN_CHECK_INTERVAL, RUN_DEREGISTER_AFTER),
    {"definition", FLAG_STRING, offsetof(struct run_values, file), "path",
     "HCL or JSON file that defines one service. Other flags replace its values, and add to its "
     "tags, routes and checks."},
    {"drain", FLAG_STRING, offsetof(struct run_values, drain), "duration",
     "Time between the removal from lookups and the signal to the program. The default is 5s."},
    {"stop-signal", FLAG_STRING, offsetof(struct run_values, stop_signal), "signal",
     "Signal that stops the program gracefully, such as QUIT for nginx. The program receives it "
     "after the drain. Only this signal, SIGTERM and SIGINT then start a drain. By default, the "
     "program receives the signal that started the drain."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct run {
    struct run_definition definition;
    struct run_stop stop;
    struct rollcall *client;
    bool shares_port;
};

static void run_on_log(void *arg, const char *line)
{
    (void)arg;
    run_log("rollcall run: %s", line);
}

/* Deregisters the instance, and meanwhile stops the processes that the program has left. */
static void run_finish(struct run *r, const char *note)
{
    struct run_stop *stop = &r->stop;
    const uint64_t end_ms = clock_mono_ms() + EXIT_MAX_MS;
    if (!r->shares_port) {
        supervision_wait_registered(stop->supervision, FIRST_REGISTRATION_MS);
    }
    const bool port_is_in_use = r->shares_port &&
                                process_tree_signal(&stop->program.tree, 0) == 0 &&
                                run_port_is_in_use(stop->address, stop->port);
    supervision_finish(stop->supervision, note, port_is_in_use, end_ms);
    run_leftovers_stop(stop);
    client_free_by(r->client, end_ms);
}

/* Starts the registration, which does not wait for a server. */
static int run_register(struct run *r, struct cli_call *call, struct errmsg *error)
{
    const struct run_values *v = call->values;
    const struct rollcall_options options = {.size = sizeof options,
                                             .addresses = v->addresses,
                                             .timeout_ms = EXIT_MAX_MS,
                                             .server_name = call->client.tls_name,
                                             .log = run_on_log};
    const struct supervision_options supervision = {.define = run_definition_complete,
                                                    .arg = &r->definition,
                                                    .on_passing = run_split_on_passing,
                                                    .port_is_foreign = run_port_is_foreign,
                                                    .shares_port = r->shares_port};
    struct rollcall_error e;
    if (client_new_with_credentials(&options, call->client.credentials, &r->client, &e) != 0 ||
        supervision_start(r->client, &supervision, &r->stop.supervision, &e) != 0) {
        rollcall_free(r->client);
        return err_set(error, E_INVAL, "%s", e.text);
    }
    return 0;
}

static int run_setup(struct run *r, struct cli_call *call, struct errmsg *e)
{
    const struct run_values *v = call->values;
    struct run_stop *stop = &r->stop;
    int64_t drain_ns = 0;
    const char *first = call->args[0];
    if (call->n_args > 1 && strcmp(call->args[1], "--") == 0 && strpbrk(first, ":/") != NULL &&
        access(first, X_OK) != 0) {
        return err_set(
            e, E_INVAL,
            "\"%s\" is no program; write the value of -check-tcp or -check-grpc after \"=\"",
            first);
    }
    stop->drain = v->drain != NULL ? v->drain : "5s";
    if (definition_check_duration("-drain", stop->drain, 0, DRAIN_MAX_S, e) != 0 ||
        (v->stop_signal != NULL && run_signal_parse(v->stop_signal, &stop->stop_signal, e) != 0) ||
        run_definition_init(&r->definition, call, &v->definition, v->file, e) != 0) {
        return E_INVAL;
    }
    (void)duration_parse(slice_str(stop->drain), &drain_ns); /* it is valid */
    stop->drain_ms = (uint64_t)drain_ns / 1000000;
    stop->address = object_str(r->definition.service, "Address");
    stop->port = (uint16_t)definition_port(r->definition.service);
    r->shares_port =
        !run_program_inherits_sockets() && run_port_is_in_use(stop->address, stop->port);
    const json_t *meta = json_object_get(r->definition.service, "Meta");
    run_port_watch(strcasecmp(object_str(meta, "shared-address"), "true") == 0 ? 0 : stop->port);
    return run_program_init(&stop->program, e);
}

/* Runs the program until it exits, and returns the command's exit status. */
static int run_supervise(struct run *r, struct cli_call *call)
{
    char result[64];
    const int failure = run_program_start(&r->stop.program, call);
    if (failure != 0) {
        run_finish(r, cli_sprintf(call, RUN_NOTE_NOT_STARTED " (exit status %d)", failure));
        return failure;
    }
    do {
        run_stop_wait_for_exit(&r->stop);
    } while (run_leftovers_adopt_successor(&r->stop));
    const int status = r->stop.program.status;
    child_result(status, result);
    const bool is_interrupted = WIFSIGNALED(status) && WTERMSIG(status) == SIGINT; /* Ctrl-C */
    const char *event = r->stop.state != RUN_RUNNING || is_interrupted ? RUN_NOTE_STOPPED
                        : status == 0                                  ? RUN_NOTE_EXITED
                                                                       : RUN_NOTE_FAILED;
    run_finish(r,
               cli_sprintf(call, "%s (%s)", event, result[0] != '\0' ? result : "exit status 0"));
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

static int run_execute(struct cli_call *call)
{
    struct run r = {.client = NULL};
    struct errmsg e;
    if (run_setup(&r, call, &e) != 0) {
        return cli_error("Error: %s", e.text);
    }
    const bool is_ready = run_log_start(&e) == 0 && run_notify_start(&e) == 0 &&
                          run_split_start(call, r.definition.service, &e) == 0 &&
                          run_register(&r, call, &e) == 0;
    const int status = is_ready ? run_supervise(&r, call) : cli_error("Error: %s", e.text);
    run_program_fini(&r.stop.program);
    run_notify_stop();
    run_split_stop();
    run_log_stop();
    run_program_repeat_fatal_signal(&r.stop.program, r.stop.state != RUN_RUNNING);
    return status;
}

static bool run_prepare(struct cli_call *call, struct http_flag_values *http)
{
    ((struct run_values *)call->values)->addresses = http->address;
    return true;
}

const struct cli_command cli_run_program = {
    .name = "run",
    .args = "[options] -- PROGRAM [ARGUMENT...]",
    .min_args = 1,
    .max_args = CLI_UNLIMITED,
    .args_error =
        "Expected a program after the options, as in: run -name=web -port=8080 -- ./server",
    .synopsis = "Run a program as a registered service instance",
    .help =
        "Starts the program and registers it. The instance is in lookups while its checks pass. "
        "Without a check flag or a check in the definition, it gets a TCP check of its port. An "
        "unreachable registry does not delay the start, and a lost instance is registered "
        "again. While another program has the port, the registration waits.\n\n"
        "On SIGTERM or SIGINT, the command takes the instance out of lookups, waits for -drain, "
        "passes the signal to the program, and waits for its exit. The registry can add at most 4 "
        "seconds to the drain. A second signal skips the drain, unless it follows within a second. "
        "The stop signals of base images also drain: SIGQUIT, SIGWINCH, and SIGUSR1 for HAProxy. "
        "If the program survives one, the instance returns to lookups. Other signals, such as "
        "SIGHUP, are passed on at once. In a terminal, Ctrl-C reaches the program directly.\n\n"
        "When the program exits, the command deregisters the instance, which takes at most 3 "
        "seconds, and records the exit status in history. It exits with that status, with 128 plus "
        "the number of a fatal signal, or with 126 or 127 if the program cannot be executed. "
        "Under systemd, it exits with the signal of a crash.",
    .example =
        "rollcall run -name=web -port=8080 -check-http=/ -route='GET /shop' \\\n"
        "    -meta=version=v2 -- python3 -m http.server 8080",
    .flags = run_flags,
    .values_size = sizeof(struct run_values),
    .api = CLI_AGENT_API,
    .prepare = run_prepare,
    .run = run_execute,
};
