/* The input goes through a file in memory, not a pipe: a program that writes before it reads can
 * not block us, nor we it. The program leads a process group of its own, so that what it has
 * started ends with it. */
#include "agent/watches/watch_handler_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

enum { LOOK_MS = 100 /* how often *stop is looked at */ };

/* Descriptors of a run; -1 = none. */
struct ends {
    int input;
    int ours;   /* where its output is read */
    int theirs; /* where it is written */
};

static void close_all(struct ends *f)
{
    int *const all[] = {&f->input, &f->ours, &f->theirs};
    for (size_t i = 0; i < 3; i++) {
        if (*all[i] >= 0) {
            (void)close(*all[i]); /* memory and pipes: nothing to lose */
            *all[i] = -1;
        }
    }
}

static int open_ends(struct ends *f, struct slice input, struct errmsg *e)
{
    int pipes[2] = {-1, -1};
    *f = (struct ends){-1, -1, -1};
    f->input = memfd_create("watch", MFD_CLOEXEC);
    bool good = f->input >= 0 && pipe2(pipes, O_CLOEXEC) == 0;
    f->ours = pipes[0];
    f->theirs = pipes[1];
    while (good && input.len > 0) {
        ssize_t n = write(f->input, input.p, input.len);
        good = n > 0 || (n < 0 && errno == EINTR);
        input.p += n > 0 ? n : 0;
        input.len -= n > 0 ? (size_t)n : 0;
    }
    good = good && lseek(f->input, 0, SEEK_SET) == 0;
    if (!good) {
        int rc = err_set(e, E_IO, "cannot pass the input to the handler: %s", strerror(errno));
        close_all(f);
        return rc;
    }
    return 0;
}

extern char **environ;

/* The environment with CONSUL_INDEX in front, where it counts; to be freed. NULL without memory. */
static char **environment(char index[48])
{
    size_t n = 0;
    while (environ[n] != NULL) {
        n++;
    }
    char **out = calloc(n + 2, sizeof *out);
    if (out == NULL) {
        return NULL;
    }
    size_t at = 0;
    out[at++] = index;
    for (size_t i = 0; i < n; i++) {
        if (strncmp(environ[i], "CONSUL_INDEX=", 13) != 0) {
            out[at++] = environ[i];
        }
    }
    return out;
}

/* Its signals are as a shell would have them: this process blocks and ignores some. */
static int attributes(posix_spawnattr_t *a)
{
    sigset_t none;
    sigset_t usual;
    (void)sigemptyset(&none); /* these cannot fail for such signals */
    (void)sigemptyset(&usual);
    (void)sigaddset(&usual, SIGPIPE);
    (void)sigaddset(&usual, SIGTERM);
    (void)sigaddset(&usual, SIGINT);
    (void)sigaddset(&usual, SIGHUP);
    int rc = posix_spawnattr_init(a);
    if (rc == 0) {
        (void)posix_spawnattr_setflags(
            a, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
        (void)posix_spawnattr_setpgroup(a, 0); /* setters cannot fail */
        (void)posix_spawnattr_setsigmask(a, &none);
        (void)posix_spawnattr_setsigdefault(a, &usual);
    }
    return rc;
}

static int spawn(pid_t *pid, const char *const *args, uint64_t index, const struct ends *f)
{
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attr;
    char text[48];
    (void)snprintf(text, sizeof text, "CONSUL_INDEX=%llu", (unsigned long long)index);
    char **env = environment(text);
    int rc = env == NULL ? ENOMEM : attributes(&attr);
    if (rc != 0) {
        free(env);
        return rc;
    }
    rc = posix_spawn_file_actions_init(&files);
    if (rc == 0) {
        rc = posix_spawn_file_actions_adddup2(&files, f->input, STDIN_FILENO);
        rc = rc == 0 ? posix_spawn_file_actions_adddup2(&files, f->theirs, STDOUT_FILENO) : rc;
        rc = rc == 0 ? posix_spawn_file_actions_adddup2(&files, f->theirs, STDERR_FILENO) : rc;
        /* exec takes pointers to what it does not change */
        rc = rc == 0
                 ? posix_spawnp(pid, args[0], &files, &attr, (char *const *)(const void *)args, env)
                 : rc;
        (void)posix_spawn_file_actions_destroy(&files); /* cannot fail */
    }
    (void)posix_spawnattr_destroy(&attr); /* the same */
    free(env);
    return rc;
}

/* One look at its output. False: no more will come. */
static bool drain(int fd, struct buf *output)
{
    char chunk[4096];
    struct pollfd p = {.fd = fd, .events = POLLIN};
    if (poll(&p, 1, LOOK_MS) <= 0) {
        return true;
    }
    ssize_t n = read(fd, chunk, sizeof chunk);
    size_t room = output->len < WATCH_OUTPUT_MAX ? WATCH_OUTPUT_MAX - output->len : 0;
    if (n > 0) {
        buf_add(output, chunk, (size_t)n < room ? (size_t)n : room);
    }
    return n > 0 || (n < 0 && errno == EINTR);
}

/* Until it has ended; what it left running may keep the pipe open and is not waited for. */
static int wait_for(pid_t pid, int fd, const atomic_bool *stop, struct buf *output)
{
    bool more = true;
    int status = 0;
    pid_t ended = 0;
    while (ended == 0) {
        if (atomic_load(stop)) {
            (void)kill(-pid, SIGKILL); /* it may have ended by itself */
        }
        if (more) {
            more = drain(fd, output);
        } else {
            (void)poll(NULL, 0, LOOK_MS / 10);
        }
        ended = waitpid(pid, &status, WNOHANG);
        ended = ended < 0 && errno == EINTR ? 0 : ended;
    }
    struct pollfd p = {.fd = fd, .events = POLLIN};
    for (int i = 0; i < WATCH_OUTPUT_MAX && more && poll(&p, 1, 0) > 0; i++) {
        more = drain(fd, output);
    }
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

int watch_handler_run(const char *const *args,
                      struct slice input,
                      uint64_t index,
                      const atomic_bool *stop,
                      struct buf *output,
                      int *status,
                      struct errmsg *e)
{
    struct ends f;
    pid_t pid;
    int rc = open_ends(&f, input, e);
    if (rc != 0) {
        return rc;
    }
    int sys = spawn(&pid, args, index, &f);
    (void)close(f.theirs); /* its own copy keeps the pipe open */
    f.theirs = -1;
    if (sys != 0) {
        rc = err_set(e, err_from_errno(sys), "cannot run \"%s\": %s", args[0], strerror(sys));
    } else {
        *status = wait_for(pid, f.ours, stop, output);
    }
    close_all(&f);
    return rc;
}
