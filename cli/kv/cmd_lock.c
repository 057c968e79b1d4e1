/* lock: runs a program while a lock is held.
 *
 *     this process ──► helper: acquires and monitors the lock, and exits when it is lost
 *                  └─► the program, after the lock is acquired
 *
 * This process makes no request while the program runs. It reads the time of the last renewal from
 * shared memory and enforces the lease (lock_client.h), so a request that hangs cannot delay it. If
 * this process is killed, the helper kills the program. */
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/clock_boot.h"
#include "base/duration.h"
#include "base/thread.h"
#include "cli/acl_hint.h"
#include "cli/child_posix.h"
#include "cli/command.h"
#include "cli/kv/lock_client.h"
#include "cli/process_tree.h"
#include "registry/acl/acl_rules.h"

enum { GRACE_MS = 5000, TICK_MS = 100, STATUS_CHILD = 2 };

struct lock_values {
    const char *n, *monitor_retry, *name, *timeout, *try;
    bool pass_stdin, child_exit_code, verbose;
    struct flag_notes shell;
};

static const struct flag lock_flags_table[] = {
    {"n", FLAG_STRING, offsetof(struct lock_values, n), "number",
     "Maximum number of concurrent holders. The default is 1; a higher number creates a "
     "semaphore."},
    {"name", FLAG_STRING, offsetof(struct lock_values, name), "text",
     "Name of the session. The default is derived from the program."},
    {"timeout", FLAG_STRING, offsetof(struct lock_values, timeout), "duration",
     "Maximum time to wait for the lock, such as 10s. By default, wait indefinitely."},
    {"try", FLAG_STRING, offsetof(struct lock_values, try), "duration", "Alias of -timeout."},
    {"monitor-retry", FLAG_STRING, offsetof(struct lock_values, monitor_retry), "number",
     "Give up the lock after this many consecutive retries, one second apart, in which every "
     "address fails. By default, retry until the lease expires."},
    {"pass-stdin", FLAG_BOOL, offsetof(struct lock_values, pass_stdin), NULL,
     "Connect standard input to the program."},
    {"child-exit-code", FLAG_BOOL, offsetof(struct lock_values, child_exit_code), NULL,
     "Exit with 2 if the program fails. By default, the program's exit status is ignored."},
    {"shell", FLAG_NOTE_BOOL, offsetof(struct lock_values, shell), NULL, CHILD_SHELL_HELP},
    {"verbose", FLAG_BOOL, offsetof(struct lock_values, verbose), NULL, "Print each step."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* The memory that this process shares with the helper. */
struct lock_shared {
    struct lock_client_lease lease;
    _Atomic pid_t program; /* 0: not running */
};

/* The state of the command. A process ID is 0 while the process is not running. */
struct lock_run {
    struct cli_call *call;
    struct lock_client lock;
    int64_t timeout_ms;
    pid_t helper;
    pid_t parent; /* of the helper */
    struct lock_shared *shared;
    struct process_tree tree;
    int child_status;
    bool stopping; /* SIGINT or SIGTERM was received */
};

/* The result of the helper's acquisition. It is small enough for an atomic write. */
struct lock_report {
    int rc;
    struct errmsg why;
};

static void lock_log(const struct lock_run *r, const char *text)
{
    if (((const struct lock_values *)r->call->values)->verbose) {
        (void)cli_println("%s", text); /* a closed output is not an error */
    }
}

/* ---- the helper ---- */

/* Waits until the parent has died, then kills the program and exits, so that the session expires
 * and the program does not outlive it. */
static void *guard_program(void *arg)
{
    const struct lock_run *r = arg;
    sigset_t death;
    (void)sigemptyset(&death); /* these cannot fail */
    (void)sigaddset(&death, SIGHUP);
    while (getppid() == r->parent) {
        (void)sigwaitinfo(&death, NULL); /* the condition is tested again */
    }
    process_tree_kill(atomic_load(&r->shared->program), false);
    _exit(0);
}

static void run_helper(struct lock_run *r, int out)
{
    struct lock_report report = {.rc = 0};
    pthread_t guard;
    sigset_t blocked;
    /* Signals for the whole process group must not stop renewals while the program exits. */
    (void)sigemptyset(&blocked); /* these cannot fail */
    (void)sigaddset(&blocked, SIGHUP);
    (void)sigaddset(&blocked, SIGQUIT);
    (void)sigaddset(&blocked, SIGPIPE);
    (void)sigprocmask(SIG_BLOCK, &blocked, NULL);
    (void)prctl(PR_SET_PDEATHSIG, SIGHUP);
    if (thread_start(&guard, NULL, guard_program, r)) {
        report.rc = lock_client_acquire(&r->lock, r->timeout_ms, &report.why);
        ssize_t n = write(out, &report, sizeof report);
        if (n == (ssize_t)sizeof report && report.rc == 0) {
            lock_client_monitor(&r->lock);
        }
    }
    _exit(0);
}

/* Starts the helper, and sets *@in to the pipe that receives its report. */
static int start_helper(struct lock_run *r, int *in)
{
    int ends[2];
    r->parent = getpid();
    if (pipe(ends) != 0) {
        return cli_error("Lock setup failed: %s", strerror(errno));
    }
    r->helper = fork();
    if (r->helper == 0) {
        (void)close(ends[0]); /* the parent's end */
        run_helper(r, ends[1]);
    }
    (void)close(ends[1]); /* the helper's */
    *in = ends[0];
    if (r->helper < 0) {
        (void)close(ends[0]); /* never used */
        r->helper = 0;
        return cli_error("Lock setup failed: %s", strerror(errno));
    }
    return 0;
}

static void stop_helper(struct lock_run *r)
{
    if (r->helper > 0) {
        (void)kill(r->helper, SIGKILL); /* it may have exited */
        while (waitpid(r->helper, NULL, 0) < 0 && errno == EINTR) {
        }
        r->helper = 0;
    }
}

/* ---- events ---- */

/* Records the processes that have exited. Returns false if there are none. */
static bool lock_reap(struct lock_run *r)
{
    int status = 0;
    pid_t pid;
    bool any = false;
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        any = true;
        if (pid == r->helper) {
            r->helper = 0;
        } else if (pid == r->tree.program) {
            r->tree.program = 0;
            atomic_store(&r->shared->program, 0);
            r->child_status = status;
        }
    }
    return any;
}

/* Waits up to TICK_MS for a process to exit or for a signal. Returns SIGINT or SIGTERM if one was
 * received, otherwise 0. SIGCHLD may have been consumed earlier, so it reaps before it waits. */
static int lock_event(struct lock_run *r, const sigset_t *set)
{
    const struct timespec tick = {.tv_nsec = TICK_MS * 1000000L};
    if (lock_reap(r)) {
        return 0;
    }
    int sig = sigtimedwait(set, NULL, &tick);
    sig = sig == SIGINT || sig == SIGTERM ? sig : 0;
    r->stopping = r->stopping || sig != 0;
    if (sig == SIGINT && r->tree.program > 0) {
        (void)kill(r->tree.program, sig); /* it may have exited */
    }
    (void)lock_reap(r); /* the caller looks at @r */
    return sig;
}

static bool lease_is_older(const struct lock_run *r, uint64_t age_ms)
{
    return atomic_load(&r->shared->lease.renewed_ms) + age_ms <= clock_boot_ms();
}

/* Prints the error @e of the acquisition, and returns 1. After a denial, it suggests the rules for
 * all remaining requests. The server would name one key, which for a semaphore differs in each
 * run. Only the server knows the node of the session rule. */
static int lock_report_failure(const struct lock_run *r, const struct errmsg *e)
{
    const bool is_semaphore = r->lock.limit > 1;
    const char *key = cli_sprintf(r->call, "%s/%s", r->lock.prefix, is_semaphore ? "" : ".lock");
    const struct acl_rule rule = {
        .resource = ACL_KEY, .prefix = is_semaphore, .name = slice_str(key), .access = ACL_WRITE};
    struct buf *key_rule = cli_buf(r->call);
    struct errmsg cause = *e;
    const char *suggested = acl_hint_take_rules(r->call, &cause);
    if (suggested == NULL || !acl_rule_suggest(&rule, key_rule)) {
        return cli_error("Lock acquisition failed: %s", e->text);
    }
    if (slice_starts(slice_str(suggested), SLICE_LIT("session"))) {
        return cli_error("Lock acquisition failed: %s: the token needs these rules: %s %s",
                         cause.text, suggested, cli_string(key_rule));
    }
    return cli_error("Lock acquisition failed: %s: the token needs this rule: %s", cause.text,
                     cli_string(key_rule));
}

/* Waits for the helper's report. Returns 0 if the lock was acquired. */
static int await_lock(struct lock_run *r, const sigset_t *set)
{
    struct lock_report report = {.rc = E_UNKNOWN};
    int in = -1;
    if (start_helper(r, &in) != 0) {
        return 1;
    }
    /* The pipe becomes readable when the helper reports or exits. */
    const struct timespec slice = {.tv_nsec = 20 * 1000000L};
    struct pollfd p = {.fd = in, .events = POLLIN};
    while (!r->stopping && poll(&p, 1, 0) == 0) {
        int sig = sigtimedwait(set, NULL, &slice);
        r->stopping = sig == SIGINT || sig == SIGTERM;
    }
    ssize_t n = r->stopping ? 0 : read(in, &report, sizeof report);
    (void)close(in); /* only read from */
    if (n == (ssize_t)sizeof report && report.rc == 0) {
        return 0;
    }
    if (r->stopping || report.rc == E_TIMEOUT) {
        return cli_error("Shutdown triggered or timeout during lock acquisition");
    }
    return n == (ssize_t)sizeof report
               ? lock_report_failure(r, &report.why)
               : cli_error("Lock acquisition failed: %s", err_text(E_UNKNOWN));
}

/* Stops the program and its descendants. SIGKILL follows SIGTERM after the grace period, or earlier
 * if another holder could start before then. */
static void lock_stop_child(struct lock_run *r, const sigset_t *set)
{
    const uint64_t kill_ms = clock_boot_ms() + GRACE_MS;
    int sig = SIGTERM;
    while (process_tree_signal(&r->tree, sig) > 0 || r->tree.program > 0) {
        if (sig != SIGKILL &&
            (clock_boot_ms() >= kill_ms || lease_is_older(r, LOCK_CLIENT_STOPPED_MS))) {
            sig = SIGKILL;
            continue;
        }
        const int received = lock_event(r, set);
        sig = sig == SIGKILL ? SIGKILL : received == SIGTERM ? SIGTERM : 0;
    }
}

/* Runs the program while the lock is held. Returns the status for -child-exit-code. */
static int run_child(struct lock_run *r, const sigset_t *set)
{
    const struct lock_values *v = r->call->values;
    const struct child c = {.args = r->call->args + 1,
                            .n_args = r->call->n_args - 1,
                            .shell = cli_flag_enabled(&v->shell),
                            .variable = "CONSUL_LOCK_HELD=true",
                            .input = v->pass_stdin ? STDIN_FILENO : -1};
    struct errmsg e;
    char why[64];
    lock_log(r, "Starting handler");
    process_tree_init(&r->tree);
    int rc = lease_is_older(r, KEY_LOCK_LEASE_MS)
                 ? err_set(&e, E_TIMEOUT, "the lease expired before the program could start")
                 : child_start(&c, &r->tree.program, &e);
    if (rc != 0) {
        (void)cli_error("Error starting handler: %s", e.text);
        return STATUS_CHILD;
    }
    atomic_store(&r->shared->program, r->tree.program);
    bool expired = false;
    while (r->tree.program > 0 && r->helper > 0 && !r->stopping && !expired) {
        (void)lock_event(r, set); /* it sets r->stopping */
        expired = lease_is_older(r, KEY_LOCK_LEASE_MS);
    }
    const bool killed = r->tree.program > 0;
    if (killed || r->stopping) {
        /* Print afterwards: a full pipe on standard output must not delay the signals. */
        lock_stop_child(r, set);
        lock_log(r, r->stopping ? "Shutdown triggered, killing child" : "Lock lost, killing child");
        if (expired) {
            (void)cli_error("Lock lost: no server renewed the session for %d s",
                            KEY_LOCK_LEASE_MS / 1000);
        }
    } else {
        lock_log(r, "Child terminated, releasing lock");
    }
    child_result(r->child_status, why);
    if (why[0] != '\0') {
        (void)cli_error("Error running handler: %s", why);
    }
    return why[0] != '\0' && !killed ? STATUS_CHILD : 0;
}

static int lock_release(struct lock_run *r)
{
    struct errmsg e = {""};
    /* The session's TTL releases the lock too, and a supervisor may be waiting for this exit. */
    r->lock.is_giving_up = lease_is_older(r, KEY_LOCK_LEASE_MS);
    int rc = lock_client_release(&r->lock, &e);
    if (rc != 0) {
        r->lock.is_giving_up |= rc == E_CONN;
        return cli_error("Lock release failed: %s", e.text);
    }
    rc = lock_client_delete_key(&r->lock, &e);
    if (rc != 0 && rc != E_BUSY) {
        return cli_error("Lock cleanup failed: %s", e.text);
    }
    lock_log(r, rc == 0 ? "Cleanup succeeded" : "Cleanup aborted, lock in use");
    return 0;
}

/* ---- the command ---- */

static bool lock_number(const char *text, uint64_t *out)
{
    return text == NULL || slice_to_u64(slice_str(text), UINT64_MAX, out);
}

/* Fills @r from the flags and arguments. Returns the exit status. */
static int lock_setup(struct lock_run *r)
{
    const struct lock_values *v = r->call->values;
    const char *timeout = v->timeout != NULL ? v->timeout : v->try;
    int64_t ns = 0;
    r->lock = (struct lock_client){.client = r->call->client, .limit = 1, .retries = UINT64_MAX};
    if (!lock_number(v->n, &r->lock.limit) || r->lock.limit == 0 || r->lock.limit > INT32_MAX) {
        return cli_error("Lock holder limit must be positive");
    }
    if (!lock_number(v->monitor_retry, &r->lock.retries)) {
        return cli_error("Number for 'monitor-retry' must be >= 0");
    }
    if (timeout != NULL && (duration_parse(slice_str(timeout), &ns) != 0 || ns < 0)) {
        return cli_error("Timeout must be positive, such as 10s");
    }
    r->timeout_ms = ns > 0 && ns < 1000000 ? 1 : ns / 1000000;
    char *prefix = r->call->n_args < 2 ? NULL : r->call->args[0];
    while (prefix != NULL && prefix[0] == '/') {
        prefix++;
    }
    for (size_t n = prefix == NULL ? 0 : strlen(prefix); n > 0 && prefix[n - 1] == '/'; n--) {
        prefix[n - 1] = '\0';
    }
    r->lock.prefix = prefix;
    return prefix == NULL || prefix[0] == '\0'
               ? cli_usage_error(r->call, "Key prefix and child command must be specified")
               : 0;
}

/* Creates the session. Its default name describes the program. */
static int open_lock(struct lock_run *r)
{
    const struct lock_values *v = r->call->values;
    struct errmsg e = {""};
    struct buf *name = cli_buf(r->call);
    if (v->name != NULL && v->name[0] != '\0') {
        buf_add_str(name, v->name);
    } else {
        buf_add_str(name, "Consul lock for '");
        for (int i = 1; i < r->call->n_args; i++) {
            buf_printf(name, "%s%s", i > 1 ? " " : "", r->call->args[i]);
        }
        buf_printf(name, "' at '%s'", r->lock.prefix);
    }
    return lock_client_open(&r->lock, cli_string(name), &e) == 0 ? 0 : lock_report_failure(r, &e);
}

static int lock_run(struct cli_call *call)
{
    struct lock_run r = {.call = call};
    sigset_t set;
    (void)sigemptyset(&set); /* these cannot fail for such signals */
    (void)sigaddset(&set, SIGCHLD);
    (void)sigaddset(&set, SIGINT);
    (void)sigaddset(&set, SIGTERM);
    if (lock_setup(&r) != 0) {
        return 1;
    }
    r.shared =
        mmap(NULL, sizeof *r.shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (r.shared == MAP_FAILED) {
        return cli_error("Lock setup failed: %s", strerror(errno));
    }
    r.lock.lease = &r.shared->lease; /* mapped until the process exits */
    if (open_lock(&r) != 0) {
        return 1;
    }
    (void)signal(SIGCHLD, SIG_DFL); /* if it is ignored, waitpid() reports no exit */
    (void)sigprocmask(SIG_BLOCK, &set, NULL);
    lock_log(&r, "Attempting lock acquisition");
    int status = await_lock(&r, &set);
    if (status == 0) {
        int child = run_child(&r, &set);
        stop_helper(&r);
        status = lock_release(&r);
        status = status == 0 && ((const struct lock_values *)call->values)->child_exit_code
                     ? child
                     : status;
    }
    stop_helper(&r);
    lock_client_close(&r.lock);
    return status;
}

const struct cli_command cli_lock = {
    .name = "lock",
    .args = "[options] PREFIX PROGRAM...",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Run a program while holding a lock",
    .help =
        "Acquires the lock at the key PREFIX/.lock, runs the program, and releases the lock. The "
        "program's environment contains CONSUL_LOCK_HELD=true. The lock is compatible with "
        "Consul's lock command, so both can wait for the same key.\n\n"
        "If the lock is lost, or no server has renewed the session for 14 seconds, the program and "
        "its descendants receive SIGTERM, and SIGKILL at most 5 seconds later. The lock delay of "
        "20 seconds keeps other holders out until then. With several addresses in -http-addr, the "
        "lock survives the failure of a server.",
    .example = "rollcall lock -timeout=10s locks/migrate ./migrate.sh",
    .flags = lock_flags_table,
    .values_size = sizeof(struct lock_values),
    .api = CLI_AGENT_API,
    .run = lock_run,
};
