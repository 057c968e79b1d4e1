/* run: registers a program while it runs, and drains it before it stops.
 *
 *     running ── SIGTERM ──► draining ── the time is up ──► stopping
 *        └──────────────────────┴── the program exits ─────────┴──► deregistering
 *
 * This thread handles signals and never waits for a request. The library's thread sends them. */
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/duration.h"
#include "cli/child_posix.h"
#include "cli/object.h"
#include "cli/run/run_definition.h"
#include "cli/run/run_program.h"
#include "client/client.h"
#include "client/registration/supervision.h"

enum {
    DRAIN_MAX_S = 3600,
    /* Covers an election. With the default drain, it stays below Docker's 10 s before SIGKILL. */
    CONFIRM_MAX_MS = 4000,
    EXIT_MAX_MS = 3000,           /* for all requests after the program's exit */
    FIRST_REGISTRATION_MS = 1000, /* of those, so that history has a program that fails at once */
    DRAIN_TICK_MS = 20,
    IDLE_TICK_MS = 60000
};

struct run_values {
    struct definition_flags definition; /* must be first */
    const char *file, *drain;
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
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct run {
    struct run_definition definition;
    struct run_program program;
    struct rollcall *client;
    struct supervision *supervision;
    const char *address; /* may be empty */
    uint16_t port;
    bool shares_port;
    const char *drain;
    uint64_t drain_ms;
    bool is_stopping; /* a stop was requested */
};

static void run_log(void *arg, const char *line)
{
    (void)arg;
    flockfile(stderr);
    (void)cli_error("rollcall run: %s", line);
    funlockfile(stderr);
}

/* Waits until the program may receive its stop signal, or has exited. The drain time starts when
 * the removal from lookups is confirmed. Returns the signal to pass on. */
static int run_drain(struct run *r, int number)
{
    const uint64_t start_ms = clock_mono_ms();
    uint64_t end_ms = start_ms + MAX(r->drain_ms, CONFIRM_MAX_MS);
    bool is_confirmed = false;
    while (r->program.tree.program > 0 && clock_mono_ms() < end_ms) {
        const enum supervision_drain drain = supervision_drain(r->supervision);
        if (drain == SUPERVISION_DRAIN_UNNECESSARY) {
            return number;
        }
        if (drain == SUPERVISION_DRAIN_CONFIRMED && !is_confirmed) {
            is_confirmed = true;
            end_ms = MIN(clock_mono_ms(), start_ms + CONFIRM_MAX_MS) + r->drain_ms;
            char line[128];
            (void)snprintf(line, sizeof line, "draining for %.32s; a second signal skips the wait",
                           r->drain);
            run_log(NULL, line);
        }
        const int second = run_program_wait(&r->program, DRAIN_TICK_MS);
        if (second != 0) {
            return second;
        }
    }
    if (r->program.tree.program == 0) {
        run_log(NULL,
                "the program exited before the drain ended, so requests may have failed; signal "
                "only this command, with KillMode=mixed under systemd");
    } else if (!is_confirmed) {
        run_log(NULL,
                "the registry did not confirm the removal from lookups; stopping the program");
    }
    return number;
}

static void run_supervise(struct run *r)
{
    while (r->program.tree.program > 0) {
        int number = run_program_wait(&r->program, IDLE_TICK_MS);
        if (number != 0 && !r->is_stopping) {
            r->is_stopping = true;
            number = run_drain(r, number);
        }
        if (number != 0) {
            run_program_signal(&r->program, number);
        }
    }
}

/* Deregisters the instance, and meanwhile stops the processes that the program has left. */
static void run_finish(struct run *r, const char *note)
{
    const uint64_t end_ms = clock_mono_ms() + EXIT_MAX_MS;
    if (!r->shares_port) {
        supervision_wait_registered(r->supervision, FIRST_REGISTRATION_MS);
    }
    const bool port_is_in_use = r->shares_port && process_tree_signal(&r->program.tree, 0) == 0 &&
                                run_port_is_in_use(r->address, r->port);
    supervision_finish(r->supervision, note, port_is_in_use, end_ms);
    run_program_fini(&r->program);
    client_free_by(r->client, end_ms);
}

/* Starts the registration, which does not wait for a server. */
static int run_register(struct run *r, struct cli_call *call)
{
    const struct run_values *v = call->values;
    const struct rollcall_options options = {.size = sizeof options,
                                             .addresses = v->addresses,
                                             .timeout_ms = EXIT_MAX_MS,
                                             .server_name = call->client.tls_name,
                                             .log = run_log};
    const struct supervision_options supervision = {
        .define = run_definition_complete, .arg = &r->definition, .shares_port = r->shares_port};
    struct rollcall_error e;
    if (client_new_with_credentials(&options, call->client.credentials, &r->client, &e) != 0 ||
        supervision_start(r->client, &supervision, &r->supervision, &e) != 0) {
        rollcall_free(r->client);
        return cli_error("Error: %s", e.text);
    }
    return 0;
}

static int run_setup(struct run *r, struct cli_call *call, struct errmsg *e)
{
    const struct run_values *v = call->values;
    int64_t drain_ns = 0;
    const char *first = call->args[0];
    if (call->n_args > 1 && strcmp(call->args[1], "--") == 0 && strpbrk(first, ":/") != NULL &&
        access(first, X_OK) != 0) {
        return err_set(
            e, E_INVAL,
            "\"%s\" is no program; write the value of -check-tcp or -check-grpc after \"=\"",
            first);
    }
    r->drain = v->drain != NULL ? v->drain : "5s";
    if (definition_check_duration("-drain", r->drain, 0, DRAIN_MAX_S, e) != 0 ||
        run_definition_init(&r->definition, call, &v->definition, v->file, e) != 0) {
        return E_INVAL;
    }
    (void)duration_parse(slice_str(r->drain), &drain_ns); /* it is valid */
    r->drain_ms = (uint64_t)drain_ns / 1000000;
    r->address = object_str(r->definition.service, "Address");
    r->port = (uint16_t)definition_port(r->definition.service);
    r->shares_port = !run_program_inherits_sockets() && run_port_is_in_use(r->address, r->port);
    return run_program_init(&r->program, e);
}

static int run_execute(struct cli_call *call)
{
    struct run r = {.client = NULL};
    struct errmsg e;
    char result[64];
    if (run_setup(&r, call, &e) != 0) {
        return cli_error("Error: %s", e.text);
    }
    if (run_register(&r, call) != 0) {
        run_program_fini(&r.program);
        return 1;
    }
    const int failure = run_program_start(&r.program, call);
    if (failure != 0) {
        run_finish(&r, cli_sprintf(call, "program could not start (exit status %d)", failure));
        return failure;
    }
    run_supervise(&r);
    const int status = r.program.status;
    child_result(status, result);
    const bool is_interrupted = WIFSIGNALED(status) && WTERMSIG(status) == SIGINT; /* Ctrl-C */
    const char *event = r.is_stopping || is_interrupted ? "stopped on request"
                        : status == 0                   ? "exited"
                                                        : "failed";
    run_finish(&r, cli_sprintf(call, "program %s (%s)", event,
                               result[0] != '\0' ? result : "exit status 0"));
    if (is_interrupted) {
        run_program_repeat_interrupt(&r.program);
    }
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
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
        "again.\n\n"
        "On SIGTERM or SIGINT, the command takes the instance out of lookups, waits for -drain, "
        "and then passes the signal to the program. The registry can add at most 4 seconds to "
        "that wait, and a second signal skips it. Other signals, such as SIGHUP, are passed on at "
        "once. In a terminal, Ctrl-C reaches the program directly.\n\n"
        "When the program exits, the command deregisters the instance, which takes at most 3 "
        "seconds, and records the exit status in history. It exits with that status, with 128 plus "
        "the number of a fatal signal, or with 126 or 127 if the program cannot be executed.",
    .example =
        "rollcall run -name=web -port=8080 -check-http=/ -route='GET /shop' \\\n"
        "    -meta=version=v2 -- python3 -m http.server 8080",
    .flags = run_flags,
    .values_size = sizeof(struct run_values),
    .api = CLI_AGENT_API,
    .prepare = run_prepare,
    .run = run_execute,
};
