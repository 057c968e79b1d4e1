/* Runs one scenario of a client's life for test_lifecycle.py, and exits with 0 if it succeeds:
 *
 *     client-lifecycle SCENARIO [TTL_MS]
 *
 * This program replaces getaddrinfo() and OpenSSL's allocator, so that a library thread holds a
 * lock at a chosen moment. It can also stop the monotonic clock, so that no result depends on the
 * machine's speed. */
#include <dlfcn.h>
#include <err.h>
#include <netdb.h>
#include <openssl/crypto.h>
#include <poll.h>
#include <pthread.h>
#include <rollcall.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { SHORT_TIMEOUT_S = 1, LONG_TIMEOUT_MS = 60000 };
enum trap { TRAP_NONE, TRAP_LOOKUP, TRAP_OPENSSL, TRAP_LOOKUP_FOREVER };

static _Atomic enum trap trap;
static pthread_mutex_t global_lock = PTHREAD_MUTEX_INITIALIZER;
static sem_t trapped;
static sem_t forking;
static struct rollcall *client_of_handler;
static atomic_long stopped_clock_s; /* 0: the clock runs */
static atomic_bool advances_clock;  /* after the next read of the main thread */

/* ---- replaced functions ---- */

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec *time)
{
    if (clock != CLOCK_MONOTONIC || stopped_clock_s == 0) {
        return (int)syscall(SYS_clock_gettime, clock, time);
    }
    *time = (struct timespec){.tv_sec = stopped_clock_s};
    if (gettid() == getpid() && atomic_exchange(&advances_clock, false)) {
        stopped_clock_s += SHORT_TIMEOUT_S;
    }
    return 0;
}

/* The first library thread that reaches the trap @kind holds the lock until a fork has begun. */
static void reach_trap(enum trap kind)
{
    const struct timespec pause = {.tv_nsec = 50000000};
    if (gettid() != getpid() && atomic_compare_exchange_strong(&trap, &kind, TRAP_NONE)) {
        pthread_mutex_lock(&global_lock);
        sem_post(&trapped);
        sem_wait(&forking);
        nanosleep(&pause, NULL); /* an unguarded fork happens now */
        pthread_mutex_unlock(&global_lock);
    }
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int getaddrinfo(const char *host,
                const char *port,
                const struct addrinfo *hints,
                struct addrinfo **found)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = NULL;
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (trap == TRAP_LOOKUP_FOREVER && gettid() != getpid()) {
        sem_post(&trapped);
        pause(); /* the thread receives no signals */
    }
    reach_trap(TRAP_LOOKUP);
    return real(host, port, hints, found);
}

static void *openssl_allocate(size_t size, const char *file, int line)
{
    (void)file;
    (void)line;
    reach_trap(TRAP_OPENSSL);
    return malloc(size);
}

static void on_fork(void)
{
    sem_post(&forking);
}

static void on_late_fork(void)
{
    if (client_of_handler != NULL && rollcall_put(client_of_handler, "a", "b", 1, NULL) != 0) {
        errx(1, "the fork handler cannot write");
    }
}

/* It runs before the library's constructor, so its handler runs after the library's. */
__attribute__((constructor(101))) static void install_late_handler(void)
{
    pthread_atfork(on_late_fork, NULL, NULL);
}

/* ---- helpers ---- */

static void log_line(void *arg, const char *line)
{
    (void)arg;
    (void)fprintf(stderr, "%s\n", line);
}

static struct rollcall *new_client(uint32_t timeout_ms)
{
    const struct rollcall_options options = {
        .size = sizeof options, .timeout_ms = timeout_ms, .log = log_line};
    struct rollcall *client = NULL;
    struct rollcall_error e;
    if (rollcall_new(&options, &client, &e) != 0) {
        errx(1, "%s", e.text);
    }
    return client;
}

/* Without a TTL, the service has an HTTP check of CHECK_URL. */
static struct rollcall_registration *add_service(struct rollcall *client,
                                                 const char *id,
                                                 uint32_t ttl_ms)
{
    const char *address = getenv("FIND_ADDRESS") != NULL ? NULL : "127.0.0.71";
    const struct rollcall_service service = {.size = sizeof service,
                                             .name = "web",
                                             .id = id,
                                             .address = address,
                                             .port = 80,
                                             .http = ttl_ms == 0 ? getenv("CHECK_URL") : NULL,
                                             .ttl_ms = ttl_ms};
    struct rollcall_registration *registration = NULL;
    struct rollcall_error e;
    if (rollcall_register(client, &service, &registration, &e) != 0) {
        errx(1, "%s", e.text);
    }
    return registration;
}

static void run_in_child(bool (*succeeds)(void *arg), void *arg)
{
    int status = 0;
    const pid_t child = fork();
    if (child == 0) {
        _exit(succeeds(arg) ? 0 : 1);
    }
    if (child < 0 || waitpid(child, &status, 0) != child || status != 0) {
        errx(1, "the child failed with the status %d", status);
    }
}

static bool can_use_own_client(void *arg)
{
    (void)arg;
    if (pthread_mutex_trylock(&global_lock) != 0) {
        warnx("the child has inherited a lock");
        return false;
    }
    trap = TRAP_NONE;
    stopped_clock_s = 0;
    struct rollcall *client = new_client(LONG_TIMEOUT_MS);
    const int rc = rollcall_put(client, "child", "up", 2, NULL);
    rollcall_free(client);
    return rc == 0;
}

static bool does_not_hold(void *lock)
{
    return !rollcall_locked(lock);
}

static void fork_in_callback(void *done, const struct rollcall_value *const *values, size_t count)
{
    (void)values;
    if (count == 0) {
        run_in_child(can_use_own_client, NULL);
        sem_post(done);
    }
}

/* ---- scenarios ---- */

static void fork_at(enum trap kind)
{
    stopped_clock_s = kind == TRAP_LOOKUP_FOREVER ? 0 : 1;
    trap = kind;
    struct rollcall *client = new_client(kind == TRAP_LOOKUP_FOREVER ? 100 : LONG_TIMEOUT_MS);
    add_service(client, "web-1", LONG_TIMEOUT_MS);
    sem_wait(&trapped);
    run_in_child(can_use_own_client, NULL);
    stopped_clock_s = 0;
    rollcall_free(client);
}

static void fork_with_handles(void)
{
    struct rollcall *client = new_client(LONG_TIMEOUT_MS);
    rollcall_lock_handle *lock = NULL;
    rollcall_watch_handle *watch = NULL;
    if (rollcall_lock(client, "lock", NULL, 0, NULL, NULL, &lock, NULL) != 0 ||
        rollcall_watch(client, "child", fork_in_callback, &trapped, &watch, NULL) != 0) {
        errx(1, "cannot create the handles");
    }
    run_in_child(does_not_hold, lock);
    sem_wait(&trapped);
    rollcall_free(client);
}

static void fork_with_handler(void)
{
    client_of_handler = new_client(LONG_TIMEOUT_MS);
    run_in_child(can_use_own_client, NULL);
    rollcall_free(client_of_handler);
}

/* Frees a client with two services when the input ends. With @stops_clock, the clock advances by
 * exactly the timeout, so the call never returns if it needs more. */
static void free_two_services(bool stops_clock)
{
    stopped_clock_s = stops_clock ? 1 : 0;
    struct rollcall *client = new_client(stops_clock ? SHORT_TIMEOUT_S * 1000 : LONG_TIMEOUT_MS);
    add_service(client, "web-1", LONG_TIMEOUT_MS);
    add_service(client, "web-2", LONG_TIMEOUT_MS);
    (void)getchar();
    advances_clock = stops_clock;
    rollcall_free(client);
}

static void drain(struct rollcall_registration *registration, uint32_t drain_ms)
{
    struct rollcall_error e = {""};
    rollcall_drain(registration, drain_ms);
    const int rc = rollcall_drained(registration, LONG_TIMEOUT_MS, &e);
    (void)fprintf(stderr, "drained: %d %s\n", rc, e.text);
}

/* Calls rollcall_heartbeat() until the next line of the input arrives. */
static void run_loop(struct rollcall_registration *registration)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    struct rollcall_error e;
    do {
        if (rollcall_heartbeat(registration, &e) != 0) {
            errx(1, "%s", e.text);
        }
    } while (poll(&input, 1, 50) == 0);
}

/* Each line of the input is "drain MS", "loop", "hang" or a report. A report is its note, which
 * starts with "critical" for that status. */
static void serve(uint32_t ttl_ms)
{
    char line[64];
    struct rollcall *client = new_client(LONG_TIMEOUT_MS);
    struct rollcall_registration *registration = add_service(client, "web-1", ttl_ms);
    while (fgets(line, sizeof line, stdin) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        const bool fails = strncmp(line, "critical", strlen("critical")) == 0;
        if (strncmp(line, "drain ", strlen("drain ")) == 0) {
            drain(registration, (uint32_t)strtoul(line + strlen("drain "), NULL, 10));
        } else if (strcmp(line, "loop") == 0) {
            run_loop(registration);
        } else if (strcmp(line, "hang") != 0) {
            rollcall_report(registration, fails ? ROLLCALL_CRITICAL : ROLLCALL_PASSING, line);
        }
    }
    rollcall_free(client);
}

int main(int argc, char **argv)
{
    const char *scenario = argc > 1 ? argv[1] : "";
    sem_init(&trapped, 0, 0);
    sem_init(&forking, 0, 0);
    pthread_atfork(on_fork, NULL, NULL); /* it runs before the library's handler */
    CRYPTO_set_mem_functions(openssl_allocate, NULL, NULL);
    if (strcmp(scenario, "fork-in-lookup") == 0) {
        fork_at(TRAP_LOOKUP);
    } else if (strcmp(scenario, "fork-in-openssl") == 0) {
        fork_at(TRAP_OPENSSL);
    } else if (strcmp(scenario, "hanging-lookup") == 0) {
        fork_at(TRAP_LOOKUP_FOREVER);
    } else if (strcmp(scenario, "fork-with-handles") == 0) {
        fork_with_handles();
    } else if (strcmp(scenario, "fork-with-handler") == 0) {
        fork_with_handler();
    } else if (strcmp(scenario, "free") == 0 || strcmp(scenario, "free-in-time") == 0) {
        free_two_services(strcmp(scenario, "free-in-time") == 0);
    } else if (strcmp(scenario, "serve") == 0 && argc == 3) {
        serve((uint32_t)strtoul(argv[2], NULL, 10));
    } else {
        errx(2, "usage: client-lifecycle SCENARIO [TTL_MS]");
    }
    return 0;
}
