/* follow take-over and follow hand-back: the two commands that change which cluster accepts writes.
 * Each runs the operator's command when the leader waits for it, and then reports its result. */
#include <string.h>

#include "cli/child_posix.h"
#include "cli/follow/follow.h"
#include "cli/interrupt.h"

enum { COMMAND_TIMEOUT_S = 10, FENCE_REPORT_WAIT_MS = 3000 };

struct switch_plan {
    const char *action;
    const char *command_phase;
    const char *command_effect;
    const char *from; /* the phase after a failure */
    const char *to;
};

static const struct switch_plan TAKE_OVER = {"take-over", "take-over-fence", "enable", "following",
                                             "taken-over"};
static const struct switch_plan HAND_BACK = {"hand-back", "hand-back-unfence", "remove",
                                             "taken-over", "following"};

struct switch_run {
    const struct switch_plan *plan;
    const struct follow_values *values;
    struct follow_watch *watch;
    unsigned timeout_s;
    bool has_run_command;
};

static int switch_execute(const struct switch_run *run, const char *line, struct errmsg *e)
{
    char *copy = cli_sprintf(run->watch->call, "%s", line);
    const struct child child = {.args = &copy, .n_args = 1, .shell = true, .input = -1};
    return child_run(&child, run->timeout_s, NULL, e);
}

/* If the report does not arrive, the leader decides by itself after the timeout. */
static void switch_run_command(struct switch_run *run)
{
    struct errmsg e = {""};
    run->has_run_command = true;
    (void)cli_println("Writes are paused. Running the command to %s Consul's write fence ...",
                      run->plan->command_effect); /* the last line reports a closed output */
    if (switch_execute(run, run->values->exec, &e) != 0) {
        err_prefix(&e, "the -exec command failed");
        (void)cli_error("%s", e.text); /* the leader decides what follows */
    }
    json_t *body = json_pack("{s:s}", "Failure", e.text);
    if (body == NULL) {
        body = json_pack("{s:s}", "Failure", "the -exec command failed");
    }
    (void)follow_act(run->watch, "continue", cli_own(run->watch->call, body),
                     &e); /* the status has the result */
}

static int switch_await_end(struct switch_run *run, json_t *body, struct errmsg *e)
{
    struct follow_watch *watch = run->watch;
    (void)json_object_set_new(body, "Timeout",
                              json_sprintf("%us", run->timeout_s)); /* it has a default */
    int rc = follow_act(watch, run->plan->action, body, e);
    if (rc != 0) {
        return rc;
    }
    cli_interrupt(NULL,
                  "Interrupted. The leader completes or cancels the step by itself; run `rollcall "
                  "follow status` for the result.");
    (void)cli_println("Rehearsing the %s ...", run->plan->action); /* as above */
    while ((rc = follow_poll(watch, e)) == 0 &&
           strncmp(object_str(watch->status, "Phase"), run->plan->action,
                   strlen(run->plan->action)) == 0) {
        if (follow_is_in(watch, run->plan->command_phase) && !run->has_run_command) {
            switch_run_command(run);
        }
    }
    cli_interrupt(NULL, NULL);
    return rc;
}

static int switch_explain_failed_take_over(struct switch_run *run)
{
    struct errmsg e = {""};
    if (run->has_run_command && run->values->undo_exec != NULL &&
        switch_execute(run, run->values->undo_exec, &e) != 0) {
        (void)cli_error("The -undo-exec command failed: %s", e.text); /* the state follows */
    }
    if (run->has_run_command && follow_await_mirror(run->watch, FENCE_REPORT_WAIT_MS, &e) != 0) {
        return cli_error(
            "Consul still has all data, and Rollcall follows it. This needs attention: %s", e.text);
    }
    return cli_error(
        "Consul still has all data, and Rollcall follows it. Fix the cause, and repeat the "
        "take-over.");
}

static int switch_report(struct switch_run *run)
{
    struct follow_watch *watch = run->watch;
    struct errmsg e = {""};
    const double pause_s = (double)object_int(watch->status, "PauseMs") / 1000;
    if (!follow_is_in(watch, run->plan->to)) {
        const char *failure = object_str(watch->status, "Failure");
        (void)cli_error(
            "The %s failed: %s", run->plan->action,
            failure[0] != '\0' ? failure : "the migration is in another phase"); /* more follows */
        if (!follow_is_in(watch, run->plan->from)) {
            return cli_error("See `rollcall follow status`.");
        }
        return run->plan == &TAKE_OVER
                   ? switch_explain_failed_take_over(run)
                   : cli_error(
                         "Rollcall still has all data, and accepts writes. Enable the write fence "
                         "again on every Consul server, fix the cause, and repeat the hand-back.");
    }
    if (run->plan == &TAKE_OVER) {
        return cli_println(
            "Rollcall has taken over. Writes were paused for %.1f s.\n"
            "Keep Consul's write fence. `rollcall follow hand-back` returns to Consul.",
            pause_s);
    }
    const int rc = follow_await_mirror(watch, FENCE_REPORT_WAIT_MS, &e);
    const char *omitted = object_str(watch->status, "Omitted");
    const char *result = "Consul has all data again, and Rollcall follows it";
    if (omitted[0] != '\0') {
        (void)cli_error("Warning: Consul did not get settings that only Rollcall uses: %s.",
                        omitted); /* the result follows */
        result = "Consul has the other data again, and Rollcall follows it";
    }
    if (rc != 0 && object_str(watch->status, "Error")[0] != '\0') {
        return cli_error("%s. This needs attention: %s", result, e.text);
    }
    return cli_println("%s. Writes were paused for %.1f s.", result, pause_s);
}

static int switch_perform(struct cli_call *call, const struct switch_plan *plan, json_t *body)
{
    struct switch_run run = {.plan = plan,
                             .values = call->values,
                             .watch = follow_watch_new(call),
                             .timeout_s = COMMAND_TIMEOUT_S};
    struct errmsg e = {""};
    if (run.values->exec == NULL || run.values->exec[0] == '\0') {
        return cli_usage_error(
            call, "Set -exec to a command that can %s the write fence on every Consul server",
            plan->command_effect);
    }
    if (!follow_parse_timeout(run.values->timeout, &run.timeout_s)) {
        return 1;
    }
    const enum follow_step step = plan == &TAKE_OVER ? FOLLOW_TAKE_OVER : FOLLOW_HAND_BACK;
    if (!run.values->force && follow_check_order(call, step, &e) != 0) {
        return cli_error("Cannot start the %s: %s", plan->action, e.text);
    }
    return switch_await_end(&run, body, &e) == 0
               ? switch_report(&run)
               : cli_error("Error in the %s: %s", plan->action, e.text);
}

#define TIMEOUT_FLAG                                         \
    {"timeout", FLAG_STRING, FOLLOW_AT(timeout), "duration", \
     "Time after which a command is stopped and counts as failed. The default is 10s."}

#define FORCE_FLAG                               \
    {"force", FLAG_BOOL, FOLLOW_AT(force), NULL, \
     "Do not check that federated datacenters move in the right order."}

/* ---- follow take-over ---- */

static int follow_take_over_run(struct cli_call *call)
{
    return switch_perform(call, &TAKE_OVER, cli_own(call, json_object()));
}

static const struct flag take_over_flags[] = {
    {"exec", FLAG_STRING, FOLLOW_AT(exec), "command",
     "Shell command that enables the write fence on every Consul server. This flag is required."},
    FORCE_FLAG,
    TIMEOUT_FLAG,
    {"undo-exec", FLAG_STRING, FOLLOW_AT(undo_exec), "command",
     "Shell command that removes the write fence again. It runs if the take-over fails after "
     "-exec."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

const struct cli_command cli_follow_take_over = {
    .name = "follow take-over",
    .args = "-exec=COMMAND [options]",
    .synopsis = "Move the keys, sessions and locks to Rollcall",
    .help =
        "Pauses writes, runs the command that makes Consul read-only, and copies Consul's keys and "
        "sessions. Then Rollcall applies the paused writes itself. Reads continue, and locks keep "
        "their holders. No Consul agent may have services, and every Consul server must respond. "
        "In a federation with ACLs, the primary datacenter takes over last.\n"
        "\n"
        "The write fence is this setting on every Consul server, followed by `consul reload`: "
        "limits { request_limits { mode = \"enforcing\", write_rate = 0 } }. The pause includes "
        "the time that the command needs. A write that is paused for 10 seconds fails with 503.\n"
        "\n"
        "After a failure, Consul keeps all data. It accepts writes again when the fence is "
        "removed.",
    .example = "rollcall follow take-over -exec='./fence.sh on' -undo-exec='./fence.sh off'",
    .flags = take_over_flags,
    .values_size = sizeof(struct follow_values),
    .api = CLI_AGENT_API,
    .run = follow_take_over_run,
};

/* ---- follow hand-back ---- */

static int follow_hand_back_run(struct cli_call *call)
{
    json_t *body = cli_own(call, json_object());
    if (call->n_args == 1 && !follow_add_settings(body, call->values, call->args[0])) {
        return 1;
    }
    return switch_perform(call, &HAND_BACK, body);
}

static const struct flag hand_back_flags[] = {
    FOLLOW_CONSUL_FLAGS,
    {"exec", FLAG_STRING, FOLLOW_AT(exec), "command",
     "Shell command that removes the write fence from every Consul server. This flag is required."},
    FORCE_FLAG,
    TIMEOUT_FLAG,
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

const struct cli_command cli_follow_hand_back = {
    .name = "follow hand-back",
    .args = "-exec=COMMAND [options] [URL[,URL...]]",
    .max_args = 1,
    .args_error = "Separate the URLs of Consul's servers with commas",
    .synopsis = "Move the keys, sessions, locks and ACLs back to Consul",
    .help =
        "Pauses writes, replaces the data in the read-only Consul with Rollcall's, and runs the "
        "command that removes the write fence. Rollcall then follows Consul, as before the "
        "take-over. Reads continue, and locks keep their holders. In a federation with ACLs, the "
        "primary datacenter hands back first.\n"
        "\n"
        "After a failure, Rollcall keeps all data and accepts writes again.\n"
        "\n"
        "URLs and the -consul options are needed only after `rollcall follow stop`, or for another "
        "Consul cluster. The hand-back overwrites the data of that cluster.",
    .example = "rollcall follow hand-back -exec='./fence.sh off'",
    .flags = hand_back_flags,
    .values_size = sizeof(struct follow_values),
    .api = CLI_AGENT_API,
    .run = follow_hand_back_run,
};
