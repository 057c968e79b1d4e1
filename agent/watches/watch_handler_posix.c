/* The input goes through a file in memory, not a pipe: a program that writes before it reads can
 * not block us, nor we it. The program leads a process group of its own, so that what it has
 * started ends with it. */
#include "agent/watches/watch_handler_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/process/spawn.h"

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

static int spawn(pid_t *pid, const char *const *args, uint64_t index, const struct ends *f)
{
    static const int default_signals[] = {SIGPIPE, SIGTERM, SIGINT, SIGHUP, 0};
    char variable[48];
    (void)snprintf(variable, sizeof variable, "CONSUL_INDEX=%llu", (unsigned long long)index);
    const struct spawn_options options = {.argv = args,
                                          .variable = variable,
                                          .input_fd = f->input,
                                          .output_fd = f->theirs,
                                          .default_signals = default_signals,
                                          .new_group = true};
    return spawn_process(&options, pid);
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
