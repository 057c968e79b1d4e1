/* Each call lists all processes, sorts them by parent, and visits the tree breadth first. */
#include "cli/process_tree.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/buf.h"

struct process {
    pid_t pid;
    pid_t parent;
    pid_t session;
    bool exited;
    bool visited;
};

struct process_list {
    struct process *items; /* sorted by parent */
    size_t count;
};

/* Reads "PID (NAME) STATE PARENT GROUP SESSION ..." from /proc/@name/stat. */
static bool process_read(const char *name, struct process *out)
{
    char text[512];
    (void)snprintf(text, sizeof text, "/proc/%s/stat", name); /* a file name fits */
    const int fd = open(text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    const ssize_t size = read(fd, text, sizeof text - 1);
    (void)close(fd); /* only read from */
    text[size > 0 ? size : 0] = '\0';
    char *field = strrchr(text, ')');
    if (field == NULL || strlen(field) < 4) {
        return false;
    }
    *out = (struct process){.pid = (pid_t)strtol(text, NULL, 10), .exited = field[2] == 'Z'};
    out->parent = (pid_t)strtol(field + 3, &field, 10);
    (void)strtol(field, &field, 10); /* the process group */
    out->session = (pid_t)strtol(field, NULL, 10);
    return true;
}

static int compare_parents(const void *left, const void *right)
{
    const pid_t a = ((const struct process *)left)->parent;
    const pid_t b = ((const struct process *)right)->parent;
    return (a > b) - (a < b);
}

/* Lists all processes in @storage. The list is empty if /proc is missing or belongs to another PID
 * namespace. */
static struct process_list process_list_read(struct buf *storage)
{
    struct process process;
    DIR *dir = process_read("self", &process) && process.pid == getpid() ? opendir("/proc") : NULL;
    if (dir == NULL) {
        return (struct process_list){NULL, 0};
    }
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;) {
        if (entry->d_name[0] >= '1' && entry->d_name[0] <= '9' &&
            process_read(entry->d_name, &process)) {
            buf_add(storage, &process, sizeof process);
        }
    }
    (void)closedir(dir); /* only read from */
    const struct process_list list = {(void *)storage->p, storage->len / sizeof process};
    if (list.count > 0) {
        qsort(list.items, list.count, sizeof process, compare_parents);
    }
    return list;
}

/* Returns the position of the first child of @parent, if it has one. */
static size_t first_child(const struct process_list *list, pid_t parent)
{
    size_t low = 0;
    for (size_t high = list->count; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (list->items[middle].parent < parent) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

void process_tree_init(struct process_tree *tree)
{
    struct buf storage = BUF_INIT;
    const struct process_list list = process_list_read(&storage);
    *tree = (struct process_tree){.adopter = getpid()};
    for (size_t i = 0; i < list.count; i++) {
        if (list.items[i].parent == tree->adopter &&
            tree->unrelated_count < PROCESS_TREE_UNRELATED_MAX) {
            tree->unrelated[tree->unrelated_count++] = list.items[i].pid;
        }
    }
    buf_fini(&storage);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* if it fails, orphans leave the tree */
}

static bool keeps_session(const struct process_tree *tree, pid_t session)
{
    for (size_t i = 0; i < tree->session_count; i++) {
        if (tree->sessions[i] == session) {
            return true;
        }
    }
    return false;
}

static bool belongs_to_program(const struct process_tree *tree, const struct process *process)
{
    for (size_t i = 0; i < tree->unrelated_count; i++) {
        if (tree->unrelated[i] == process->pid) {
            return false;
        }
    }
    return (tree->spans_sessions && process->parent != tree->adopter) ||
           process->session == getsid(0) || keeps_session(tree, process->session) ||
           (tree->own_session != 0 && process->session == tree->own_session);
}

static void note_own_session(struct process_tree *tree)
{
    if (tree->program > 0 && getsid(tree->program) == tree->program) {
        tree->own_session = tree->program;
    }
}

static void visit_list(const struct process_tree *tree,
                       struct process_list list,
                       process_tree_visit_fn visit,
                       void *arg)
{
    pid_t *queue = calloc(list.count + 1, sizeof *queue);
    size_t queued = 0;
    const pid_t root = tree->adopter > 0 ? tree->adopter : tree->program;
    if (queue != NULL && root > 0) {
        queue[queued++] = root;
    }
    for (size_t next = 0; next < queued; next++) {
        for (size_t i = first_child(&list, queue[next]);
             i < list.count && list.items[i].parent == queue[next]; i++) {
            struct process *child = &list.items[i];
            if (child->visited || !belongs_to_program(tree, child)) {
                continue;
            }
            child->visited = true;
            if (visit(arg, child->pid, child->exited)) {
                queue[queued++] = child->pid;
            }
        }
    }
    free(queue);
}

void process_tree_visit(struct process_tree *tree, process_tree_visit_fn visit, void *arg)
{
    struct buf storage = BUF_INIT;
    note_own_session(tree);
    visit_list(tree, process_list_read(&storage), visit, arg);
    buf_fini(&storage);
}

static bool keep_session(void *arg, pid_t pid, bool is_zombie)
{
    struct process_tree *tree = arg;
    const pid_t session = getsid(pid);
    (void)is_zombie;
    if (session > 0 && !keeps_session(tree, session) &&
        tree->session_count < PROCESS_TREE_SESSIONS_MAX) {
        tree->sessions[tree->session_count++] = session;
    }
    return true;
}

void process_tree_keep_sessions(struct process_tree *tree)
{
    struct process_tree before = *tree;
    tree->session_count = 0;
    process_tree_visit(&before, keep_session, tree);
}

struct broadcast {
    pid_t program;
    int signal;
    size_t signalled;
};

static bool signal_descendant(void *arg, pid_t pid, bool is_zombie)
{
    struct broadcast *broadcast = arg;
    /* A process whose first thread has exited is listed as a zombie, so signal it too. */
    if (pid != broadcast->program && kill(pid, broadcast->signal) == 0 && !is_zombie) {
        broadcast->signalled++;
    }
    return true;
}

size_t process_tree_signal(struct process_tree *tree, int signal)
{
    struct buf storage = BUF_INIT;
    const struct process_list list = process_list_read(&storage); /* before any process exits */
    struct broadcast broadcast = {.program = tree->program, .signal = signal};
    note_own_session(tree);
    broadcast.signalled = tree->program > 0 && kill(tree->program, signal) == 0;
    visit_list(tree, list, signal_descendant, &broadcast);
    buf_fini(&storage);
    return broadcast.signalled;
}

bool process_is_descendant(pid_t pid)
{
    enum { DEPTH_MAX = 64 };
    struct process process = {.parent = pid};
    char name[16];
    for (int depth = 0; depth < DEPTH_MAX; depth++) {
        (void)snprintf(name, sizeof name, "%d", (int)process.parent); /* it fits */
        if (!process_read(name, &process)) {
            return false;
        }
        if (process.parent == getpid()) {
            return true;
        }
    }
    return false;
}

void process_tree_kill(pid_t program, bool spans_sessions)
{
    struct process_tree tree = {.program = program, .spans_sessions = spans_sessions};
    (void)process_tree_signal(&tree, SIGSTOP); /* so that no process forks during the next pass */
    (void)process_tree_signal(&tree, SIGKILL);
}
