/* The signal masks are hexadecimal fields of /proc/PID/status. */
#include "cli/run/run_process.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/slice.h"

static FILE *run_process_open(pid_t pid, const char *name)
{
    char path[48];
    (void)snprintf(path, sizeof path, "/proc/%d/%s", (int)pid, name); /* it fits */
    return fopen(path, "re");
}

bool run_proc_is_usable(void)
{
    char self[16] = "";
    return readlink("/proc/self", self, sizeof self - 1) > 0 && strtol(self, NULL, 10) == getpid();
}

/* Returns the name of the function that BusyBox performs, which is stored in @text. */
static const char *run_busybox_function(pid_t pid, char text[PATH_MAX])
{
    FILE *file = run_process_open(pid, "cmdline");
    if (file == NULL) {
        return "";
    }
    memset(text, 0, PATH_MAX);
    (void)!fread(text, 1, PATH_MAX - 2, file); /* after a failure, the name is empty */
    (void)fclose(file);                        /* only read from */
    return strcmp(basename(text), "busybox") == 0 ? text + strlen(text) + 1 : basename(text);
}

/* The name of a script's process is that of the script, so this tests the executable. */
static bool run_process_is_shell(pid_t pid)
{
    static const char *const shells[] = {"sh", "ash", "bash", "dash", "ksh", "mksh", "zsh"};
    char path[32];
    char text[PATH_MAX] = "";
    (void)snprintf(path, sizeof path, "/proc/%d/exe", (int)pid); /* it fits */
    (void)!readlink(path, text, sizeof text - 1); /* after a failure, the name is empty */
    char *file = basename(text);
    file[strcspn(file, " ")] = '\0'; /* removes " (deleted)" */
    const char *name = strcmp(file, "busybox") == 0 ? run_busybox_function(pid, text) : file;
    for (size_t i = 0; i < sizeof shells / sizeof shells[0]; i++) {
        if (strcmp(name, shells[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* During sigwait(), the awaited signals appear in no mask. */
static bool run_process_is_in_sigwait(pid_t pid)
{
    char function[64];
    FILE *file = run_process_open(pid, "wchan");
    if (file == NULL) {
        return false;
    }
    const bool waits =
        fgets(function, sizeof function, file) != NULL && strstr(function, "sigtimedwait") != NULL;
    (void)fclose(file); /* only read from */
    return waits;
}

bool run_process_read(pid_t pid, struct run_process *out)
{
    *out = (struct run_process){.pid = pid};
    FILE *file = run_proc_is_usable() ? run_process_open(pid, "status") : NULL;
    if (file == NULL) {
        return false;
    }
    uint64_t blocked = 0;
    out->is_shell = run_process_is_shell(pid); /* first, so that has_exited shows a failure */
    out->has_exited = true;
    for (char line[256]; fgets(line, sizeof line, file) != NULL;) {
        uint64_t *mask = slice_starts(slice_str(line), SLICE_LIT("SigBlk:"))   ? &blocked
                         : slice_starts(slice_str(line), SLICE_LIT("SigIgn:")) ? &out->ignored
                         : slice_starts(slice_str(line), SLICE_LIT("SigCgt:")) ? &out->caught
                                                                               : NULL;
        if (mask != NULL) {
            *mask = strtoull(strchr(line, ':') + 1, NULL, 16);
        }
        if (slice_starts(slice_str(line), SLICE_LIT("PPid:"))) {
            out->parent = (pid_t)strtol(strchr(line, ':') + 1, NULL, 10);
        }
        if (slice_starts(slice_str(line), SLICE_LIT("VmSize:"))) {
            out->has_exited = false;
        }
        (void)sscanf(line, "Name: %15[^\n]", out->name); /* it matches one line */
    }
    (void)fclose(file); /* only read from */
    out->is_npm = slice_starts(slice_str(out->name), SLICE_LIT("npm "));
    out->is_launcher =
        !out->is_shell && (strcmp(out->name, "su") == 0 || strcmp(out->name, "runuser") == 0 ||
                           strcmp(out->name, "setsid") == 0);
    out->is_wrapper = out->is_shell || out->is_npm || out->is_launcher || out->has_exited;
    out->handled = out->caught | (run_process_is_in_sigwait(pid) ? ~out->ignored : blocked);
    return true;
}

static bool run_target_descend(void *arg, pid_t pid, bool is_zombie)
{
    struct run_process *target = arg;
    struct run_process process;
    if (target->is_launcher && !is_zombie && run_process_read(pid, &process) &&
        process.parent == target->pid && kill(pid, 0) == 0) {
        *target = process;
    }
    return target->is_launcher && target->pid == pid;
}

void run_process_read_target(struct process_tree *tree, struct run_process *out)
{
    if (run_process_read(tree->program, out) && out->is_launcher) {
        process_tree_visit(tree, run_target_descend, out);
    }
}

static bool run_is_own_input(const char *path)
{
    struct stat own;
    struct stat other;
    return fstat(STDIN_FILENO, &own) == 0 && stat(path, &other) == 0 &&
           own.st_dev == other.st_dev && own.st_ino == other.st_ino;
}

void run_process_mark_input(void)
{
    const int fd = run_is_own_input("/dev/null") ? open("/dev/null", O_RDWR | O_APPEND) : -1;
    if (fd >= 0) {
        (void)dup2(fd, STDIN_FILENO); /* after a failure, no process has the mark */
        (void)close(fd);              /* never used */
    }
}

static bool run_process_input_is_marked(pid_t pid)
{
    FILE *file = run_process_open(pid, "fdinfo/0");
    if (file == NULL) {
        return false;
    }
    char flags[16];
    const bool is_marked = fscanf(file, "pos: %*s flags: %15s", flags) == 1 &&
                           (strtoul(flags, NULL, 8) & O_APPEND) != 0;
    (void)fclose(file); /* only read from */
    return is_marked;
}

/* POSIX requires a shell to open /dev/null as the input of a background command. With job control,
 * the command gets its own process group instead, but no session. */
bool run_process_is_foreground(pid_t pid, pid_t shell)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/%d/fd/0", (int)pid); /* it fits */
    return (getpgid(pid) == getpgid(shell) || getsid(pid) != getsid(shell)) &&
           run_is_own_input(path) &&
           (!run_is_own_input("/dev/null") || run_process_input_is_marked(pid));
}

static bool run_processes_add(void *arg, pid_t pid, bool is_zombie)
{
    struct run_processes *list = arg;
    struct run_process process;
    if (is_zombie || !run_process_read(pid, &process)) {
        return false;
    }
    if (!process.is_wrapper && list->count < RUN_PROCESSES_MAX) {
        list->items[list->count++] = process;
    }
    return process.is_wrapper;
}

void run_processes_read(struct process_tree *tree, struct run_processes *out)
{
    out->count = 0;
    process_tree_visit(tree, run_processes_add, out);
}
