/* From the configuration to the end: log, data directory, the parts (daemon.h), signals.
 *
 * Signals are blocked before any thread starts and taken by the main thread alone: TERM and INT
 * stop in order, a second one at once; HUP reads the configuration again for what can change while
 * running. CHLD makes it reap the orphans that the process adopts as PID 1. */
#include "agent/daemon/process.h"

#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "agent/config/config_cluster.h"
#include "agent/config/config_exposed.h"
#include "agent/confine.h"
#include "agent/daemon/banner.h"
#include "agent/daemon/config_monitor.h"
#include "agent/daemon/daemon.h"
#include "agent/import/from_consul.h"
#include "agent/leaving.h"
#include "agent/notify.h"
#include "agent/reload.h"
#include "agent/settings/config.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/log_copy.h"
#include "base/log/problems.h"
#include "base/process/reload_signal.h"
#include "base/process/spawn.h"

enum { STOP_SECONDS = 20, SAME_ORDER_MS = 500, REFRESH_SECONDS = 5 };

/* Standard output always: journals and `docker logs` read there. */
static int open_log(const struct config *c, bool *opened, struct errmsg *e)
{
    enum log_level level;
    static char path[4096]; /* for as long as the process lives */
    int rc = config_log_level(c, &level, e);
    if (rc == 0) {
        log_setup(STDOUT_FILENO, level, c->log_json);
    }
    *opened = rc == 0 && c->log_file != NULL && c->log_file[0] != '\0';
    if (*opened) {
        bool dir = c->log_file[strlen(c->log_file) - 1] == '/';
        (void)snprintf(path, sizeof path, "%s%s", c->log_file, dir ? "rollcall.log" : "");
        const struct log_file file = {.path = path,
                                      .rotate_bytes = (uint64_t)c->log_rotate_bytes,
                                      .rotate_ms = (uint64_t)(c->log_rotate_ns / 1000000),
                                      .files_max = (int)c->log_rotate_files};
        rc = log_copy_to_file(&file, e);
        if (rc != 0) {
            err_prefix(e, "log_file");
            return rc;
        }
    }
    if (rc == 0 && c->syslog) {
        rc = log_copy_to_syslog("/dev/log", c->syslog_facility, "rollcall", e);
    }
    return rc;
}

static int write_pid(const struct config *c, struct errmsg *e)
{
    if (c->pid_file == NULL || c->pid_file[0] == '\0') {
        return 0;
    }
    FILE *f = fopen(c->pid_file, "we");
    bool ok = f != NULL && fprintf(f, "%ld\n", (long)getpid()) > 0;
    ok = f != NULL && fclose(f) == 0 && ok;
    return ok ? 0
              : err_set(e, err_from_errno(errno), "pid_file: cannot write %s: %s", c->pid_file,
                        strerror(errno));
}

/* When the stop began; written once, before the handler is installed. */
static uint64_t stop_began_ms;

/* Wrappers such as timeout(1), and terminals with a wrapper in between, deliver one order twice:
 * what follows the first at once is no second order. */
static void end_now(int sig)
{
    static const char slow[] = "==> The agent did not stop in time; forcing exit\n";
    if (sig == SIGALRM) {
        ssize_t n = write(STDERR_FILENO, slow, sizeof slow - 1);
        (void)n; /* nothing is left to try */
    } else if (clock_mono_ms() - stop_began_ms < SAME_ORDER_MS) {
        return;
    }
    _exit(1);
}

/* From here on a second TERM or INT, or too long a wait, ends the process at once. */
static void arm_second_signal(const struct config *c, const sigset_t *set)
{
    struct sigaction now = {.sa_handler = end_now};
    sigset_t more = *set;
    stop_began_ms = clock_mono_ms();
    (void)sigaction(SIGTERM, &now, NULL); /* cannot fail for these three */
    (void)sigaction(SIGINT, &now, NULL);
    (void)sigaction(SIGALRM, &now, NULL);
    (void)sigdelset(&more, SIGHUP);
    (void)sigdelset(&more, RELOAD_SIGNAL);
    (void)pthread_sigmask(SIG_UNBLOCK, &more, NULL);
    (void)alarm(STOP_SECONDS + (unsigned)(c->leave_drain_ns / 1000000000));
}

/* Does a watch start a program? */
static bool watches_need_programs(const struct config *c)
{
    bool needed = false;
    for (size_t i = 0; i < c->watches.n; i++) {
        needed = needed || c->watches.items[i].args != NULL;
    }
    return needed;
}

/* Whether this process may start programs is decided at the start, for good. */
static bool may_start_programs = true;

static int check_programs(const struct config *c, struct errmsg *e)
{
    return may_start_programs || !watches_need_programs(c)
               ? 0
               : err_set(e, E_UNSUPPORTED,
                         "watches: this agent was started without permission to run programs; "
                         "restart it to add a watch that runs one");
}

/* Give up what is not needed, before there is anything worth stealing. */
static void process_confine(const struct config *c)
{
    struct errmsg e = {""};
    if (c->confine == CONFIG_OFF) {
        return;
    }
    const bool may_need_privileges =
        c->checks.scripts_remote || c->checks.scripts_local || watches_need_programs(c);
    may_start_programs = may_need_privileges || config_join_runs_programs(c);
    if (c->confine == CONFIG_UNSET && may_need_privileges && geteuid() != 0) {
        /* ping and sudo would start without the privileges that they live by. */
        log_info("agent",
                 "Process confinement is off, because script checks and watch handlers may need "
                 "privileges. Set confine = true if they do not");
        return;
    }
    if (confine(may_start_programs, &e) != 0) {
        log_warn("agent", "System calls are not filtered: error=\"%s\"", e.text);
    }
}

/* So that an operator reads it in the log before an attacker finds it. */
static void warn_of_exposure(const struct config *c)
{
    const char *exposed[EXPOSED_MAX];
    unsigned n = config_exposed(c, exposed);
    for (unsigned i = 0; i < n; i++) {
        log_warn("agent", "Insecure configuration: %s", exposed[i]);
    }
    if (geteuid() == 0) {
        log_warn("agent", "Running as root, which Rollcall does not require");
    }
}

static struct config_monitor config_monitor;

/* Reads all sources again, and applies the reloadable settings: see daemon_reload.c. */
static enum reload_result process_reload(const struct config_sources *from, struct daemon *d)
{
    struct config c;
    struct errmsg e = {""};
    notify("RELOADING=1");
    reload_begin();
    int rc = config_sources_reload(&c, from, &e);
    rc = rc == 0 ? check_programs(&c, &e) : rc;
    rc = rc == 0 ? daemon_prepare_reload(d, &c, &e) : rc;
    if (rc != 0) {
        const struct errmsg cause = e;
        (void)err_set(&e, rc, "%.480s. No changes were applied", cause.text);
        config_monitor_on_reload(&config_monitor, cause.text);
    } else {
        problem_clear(CONDITION_RELOAD_FAILED, SLICE_LIT("")); /* a task reports a later error */
        size_t n = c.definitions.n;
        rc = daemon_commit_reload(d, &c, &e);
        config_monitor_on_reload(&config_monitor, NULL);
        if (rc == 0) {
            log_info("agent", "Configuration reloaded: definitions=%zu", n);
        }
    }
    if (rc != 0) {
        log_error("agent", "Failed to reload the configuration: error=%s", e.text);
    } else if (e.text[0] != '\0') {
        log_warn("agent", "Changed settings require a restart: keys=\"%s\"", e.text);
    }
    config_fini(&c);
    reload_end(rc, &e);
    notify("READY=1");
    if (rc != 0) {
        return RELOAD_FAILED;
    }
    return e.text[0] == '\0' ? RELOAD_APPLIED : RELOAD_NEEDS_RESTART;
}

/* Why this server must not go on; written before the flag, read after it. */
static struct errmsg end_why;
static atomic_bool end_asked;

static void process_end_twin(const char *at)
{
    (void)err_set(&end_why, E_INVAL,
                  "The server at %s already uses this node name. Choose a unique name with "
                  "-node=NAME or the setting node_name",
                  at);
    atomic_store(&end_asked, true);
    (void)kill(getpid(), SIGTERM); /* taken by the main thread, in wait_for_end() */
}

/* Set when the servers have refused this client agent because a live node has its ID. */
static atomic_bool new_id_asked;

static void process_on_clone(void)
{
    atomic_store(&new_id_asked, true);
    (void)kill(getpid(), SIGHUP); /* taken by the main thread, in wait_for_end() */
}

static enum daemon_exit process_exit_mode(const struct config *c, int sig)
{
    if (leaving_asked()) {
        return DAEMON_LEAVE;
    }
    /* A node that has left raises no alert, so a failed restart would go unnoticed. */
    struct errmsg cause;
    if (!c->server && config_monitor_start_would_fail(&config_monitor, &cause)) {
        log_error("agent",
                  "Stopping without leaving the cluster, because a start would reject the "
                  "configuration. Check it with `rollcall validate`: error=%s",
                  cause.text);
        return DAEMON_STOP;
    }
    const bool leave = sig == SIGINT ? !c->skip_leave_on_interrupt : c->leave_on_terminate;
    return leave ? DAEMON_LEAVE_ON_SIGNAL : DAEMON_STOP;
}

/* The arguments and the result of daemon_start(). */
struct running {
    struct config *config;
    const struct datadir *dir;
    struct daemon_identity id;
    struct daemon_hooks hooks;
    struct daemon *daemon;
    bool has_reloaded;
    unsigned address_findings; /* consecutive checks that have found a better address */
};

static void process_check_files(void)
{
    config_monitor_verify(&config_monitor);
}

static void process_on_replicating(const struct daemon *server)
{
    config_monitor_set_server(&config_monitor, server);
}

static int process_start_daemon(struct running *run, struct errmsg *e)
{
    const int rc = daemon_start(&run->daemon, run->config, run->dir, &run->id, &run->hooks, e);
    if (rc != 0) {
        config_monitor_set_server(&config_monitor, NULL);
    }
    return rc;
}

static void process_stop_daemon(struct running *run)
{
    config_monitor_set_server(&config_monitor, NULL);
    daemon_stop(run->daemon);
    run->daemon = NULL;
}

/* All parts read the node ID without a lock, so they restart to get a new one. */
static int process_replace_node_id(struct running *run, struct errmsg *e)
{
    char id[UUID_LEN + 1];
    uuid_make(id);
    log_warn("agent",
             "Another node has this node's ID. Either the data directory was cloned, or the host "
             "was renamed and the agent token lacks node:write on the old name; then remove that "
             "name with `rollcall force-leave`. Continuing with a new ID: old=%s new=%s",
             run->id.node_id, id);
    daemon_current_address(run->daemon, run->id.address);
    process_stop_daemon(run);
    atomic_store(&new_id_asked, false);
    const int rc = datadir_node_id(run->dir, id, run->id.node_id, e);
    return rc == 0 ? process_start_daemon(run, e) : rc;
}

/* Restarts all parts with the advertised @address, which they too read without a lock. */
static int process_replace_address(struct running *run, const char *address, struct errmsg *e)
{
    log_warn("agent",
             "The address that was detected at the start is outdated or unreachable for the other "
             "servers. Restarting with a new one; set bind_addr to avoid this: old=%s new=%s",
             run->id.address, address);
    process_stop_daemon(run);
    const char *configured = run->config->advertise_addr;
    const char *configured_bind = run->config->bind_addr;
    if (strcmp(run->id.bind, run->id.address) == 0 && (configured == NULL || *configured == '\0')) {
        run->config->bind_addr = address; /* its template may select another interface by now */
    }
    run->config->advertise_addr = address;
    const int rc = daemon_identify(&run->id, run->config, run->dir, e);
    run->config->advertise_addr = configured;
    run->config->bind_addr = configured_bind;
    return rc == 0 ? process_start_daemon(run, e) : rc;
}

/* One finding is not enough, because connections may be in the middle of a reconnect. */
static int process_check_address(struct running *run, struct errmsg *e)
{
    enum { FINDINGS_NEEDED = 2 };
    char address[ADDRESS_SIZE];
    const bool is_found = daemon_find_better_address(run->daemon, address);
    run->address_findings = is_found ? run->address_findings + 1 : 0;
    if (run->address_findings != FINDINGS_NEEDED) {
        return 0;
    }
    if (run->has_reloaded) { /* a restart within the process would undo the reload */
        log_error("agent",
                  "The address that was detected at the start is outdated or unreachable for the "
                  "other servers. Set bind_addr and restart this server: old=%s new=%s",
                  run->id.address, address);
        return 0;
    }
    run->address_findings = 0;
    return process_replace_address(run, address, e);
}

/* Returns the next signal other than SIGCHLD, or -1 after REFRESH_SECONDS. */
static int process_next_signal(const sigset_t *set, siginfo_t *info)
{
    const uint64_t end_ms = clock_mono_ms() + (uint64_t)REFRESH_SECONDS * 1000;
    for (uint64_t now_ms; (now_ms = clock_mono_ms()) < end_ms;) {
        const long left_ms = (long)(end_ms - now_ms);
        const struct timespec left = {left_ms / 1000, left_ms % 1000 * 1000000};
        spawn_reap_orphans();
        const int sig = sigtimedwait(set, info, &left);
        if (sig != SIGCHLD) {
            return sig;
        }
    }
    return -1;
}

/* Returns the signal that ended the wait, or an error. Between signals, it checks the certificate
 * and configuration files. */
static int wait_for_end(const struct config_sources *from,
                        struct running *run,
                        const sigset_t *set,
                        struct errmsg *e)
{
    for (;;) {
        siginfo_t info = {0};
        const int sig = process_next_signal(set, &info);
        if (sig < 0) {
            daemon_refresh(run->daemon);
            config_monitor_check(&config_monitor);
            const int rc = process_check_address(run, e);
            if (rc != 0) {
                return rc;
            }
            continue;
        }
        if (sig != SIGHUP && sig != RELOAD_SIGNAL) {
            log_info("agent", "Caught signal: signal=%s",
                     sig == SIGINT ? "interrupt" : "terminated");
            log_info("agent", "Gracefully shutting down agent...");
            return sig;
        }
        const int rc = atomic_load(&new_id_asked) ? process_replace_node_id(run, e) : 0;
        if (rc != 0) {
            return rc;
        }
        run->has_reloaded = true;
        /* A restarted daemon reloads too, because it has lost the earlier reloads. */
        reload_signal_reply(&info, process_reload(from, run->daemon));
    }
}

/* Serves until a signal arrives, and prepares the daemon for its stop. */
static int process_until_signal(const struct config_sources *from,
                                struct running *run,
                                const sigset_t *set,
                                struct errmsg *e)
{
    const struct config *c = run->config;
    banner_log_started(c, &run->id);
    notify("READY=1");
    if (c->dev) {
        banner_print_hints(c, &run->id);
    }
    const int sig = wait_for_end(from, run, set, e);
    notify("STOPPING=1");
    reload_close();
    arm_second_signal(c, set);
    if (sig > 0) {
        daemon_retire(run->daemon, process_exit_mode(c, sig));
    }
    leaving_end();
    return sig > 0 ? 0 : sig;
}

/* Start, serve until a signal, stop. */
static int process_serve(const struct config_sources *from,
                         struct config *c,
                         const struct datadir *dir,
                         struct from_consul *import,
                         struct errmsg *e)
{
    struct running run = {.config = c, .dir = dir};
    sigset_t set;
    bool own_name = false;
    int rc = c->server ? datadir_wants_own_name(dir, &own_name, e) : 0;
    const char *consul_id = import != NULL ? from_consul_node_id(import) : NULL;
    if (rc == 0 && consul_id != NULL) {
        rc = datadir_node_id(dir, consul_id, run.id.node_id, e);
    }
    if (rc != 0 || (rc = daemon_identify(&run.id, c, dir, e)) != 0) {
        return rc;
    }
    (void)sigemptyset(&set); /* none of these can fail for the signals named */
    (void)sigaddset(&set, SIGTERM);
    (void)sigaddset(&set, SIGINT);
    (void)sigaddset(&set, SIGHUP);
    (void)sigaddset(&set, RELOAD_SIGNAL);
    (void)sigaddset(&set, SIGCHLD);
    (void)signal(SIGCHLD, SIG_DFL); /* if it is ignored, scripts have no exit status */
    (void)pthread_sigmask(SIG_BLOCK, &set, NULL);
    reload_signal_announce();
    banner_print(c, &run.id);
    banner_log_warnings(c, true); /* before the start, because a warning can explain its failure */
    warn_of_exposure(c);
    if (from->from_consul == NULL) {
        from_consul_warn_if_needed(dir->path);
    }
    notify_start_begin();
    run.hooks = (struct daemon_hooks){.leave = leaving_ask,
                                      .reload = reload_ask,
                                      .left = leaving_answered,
                                      .on_twin = own_name ? process_end_twin : NULL,
                                      .on_clone = c->node_id == NULL ? process_on_clone : NULL,
                                      .check_files = process_check_files,
                                      .on_replicating = process_on_replicating,
                                      .import = import};
    rc = process_start_daemon(&run, e);
    notify_start_end();
    if (rc != 0) {
        return rc;
    }
    rc = write_pid(c, e);
    if (rc == 0) {
        rc = process_until_signal(from, &run, &set, e);
    } else {
        arm_second_signal(c, &set);
    }
    process_stop_daemon(&run);
    if (rc == 0 && c->pid_file != NULL && c->pid_file[0] != '\0') {
        (void)unlink(c->pid_file); /* a file left behind does no harm */
    }
    log_info("agent", "Agent stopped");
    return rc == 0 && atomic_load(&end_asked) ? err_set(e, E_INVAL, "%s", end_why.text) : rc;
}

/* Every connection and probe is a descriptor: take all that the system allows. */
static void raise_file_limit(void)
{
    struct rlimit lim;
    if (getrlimit(RLIMIT_NOFILE, &lim) == 0 && lim.rlim_cur < lim.rlim_max) {
        lim.rlim_cur = lim.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &lim); /* then the old limit stays, which works too */
    }
}

/* *@logs: errors belong into the log, too, because it is a file. */
static int process_begin(const struct config_sources *from,
                         struct config *c,
                         bool *logs,
                         struct errmsg *e)
{
    struct datadir dir;
    config_monitor_init(&config_monitor, from);
    int rc = config_sources_load(c, from, e);
    if (rc != 0) {
        return rc;
    }
    rc = open_log(c, logs, e);
    if (rc != 0) {
        return rc;
    }
    rc = datadir_open(&dir, c->data_dir, c->server ? DATADIR_SERVER : DATADIR_CLIENT, e);
    if (rc != 0) {
        return rc;
    }
    (void)umask(027);
    process_confine(c);
    struct from_consul *import = NULL;
    if (from->from_consul != NULL) {
        daemon_await_consul_agent(c);
        rc = from_consul_open(&import, from->from_consul, c, dir.path, e);
    }
    rc = rc == 0 ? process_serve(from, c, &dir, import, e) : rc;
    from_consul_free(import);
    datadir_close(&dir);
    return rc;
}

int process_run(const struct config_sources *from, struct errmsg *e)
{
    struct config c;
    bool logs = false;
    raise_file_limit();
    (void)mallopt(M_ARENA_MAX, 2); /* threads share arenas: less memory kept per thread */
    int rc = process_begin(from, &c, &logs, e);
    config_fini(&c);
    if (rc != 0 && logs) {
        log_error("agent", "Agent failed: error=%s", e->text); /* the log is elsewhere */
    }
    return rc;
}
