/* The tree is visited breadth first, so a full snapshot lacks only the most distant descendants. */
#include "cli/run/run_snapshot.h"

#include <signal.h>

#include "cli/run/run_port.h"

static bool run_snapshot_add(void *arg, pid_t pid, bool is_zombie)
{
    struct run_snapshot *s = arg;
    struct run_process process;
    if (is_zombie || s->count == RUN_PROCESSES_MAX || !run_process_read(pid, &process)) {
        return false;
    }
    if (process.is_wrapper) {
        s->may_forward |= process.is_shell && (process.caught & run_signal_bit(SIGTERM)) != 0;
        return true;
    }
    const bool holds_port = run_port_is_held_by(pid, s->port);
    s->entries[s->count++] = (struct run_snapshot_entry){.pid = pid,
                                                         .caught = process.caught,
                                                         .ignored = process.ignored,
                                                         .holds_port = holds_port,
                                                         .is_server = holds_port};
    return !holds_port;
}

/* Returns the entry of the nearest recorded ancestor of @entry, or NULL. */
static struct run_snapshot_entry *run_snapshot_parent(struct run_snapshot *s,
                                                      const struct run_snapshot_entry *entry)
{
    struct run_process process = {.parent = entry->pid};
    for (size_t depth = 0; depth < RUN_PROCESSES_MAX && run_process_read(process.parent, &process);
         depth++) {
        for (struct run_snapshot_entry *other = s->entries; other < entry; other++) {
            if (other->pid == process.parent) {
                return other;
            }
        }
    }
    return NULL;
}

/* Each entry follows its parent, so one pass in each direction is enough. */
static void run_snapshot_mark_relatives(struct run_snapshot *s)
{
    struct run_snapshot_entry *parents[RUN_PROCESSES_MAX] = {NULL};
    for (size_t i = s->count; i-- > 0;) {
        parents[i] = run_snapshot_parent(s, &s->entries[i]);
        if (parents[i] != NULL) {
            parents[i]->is_ancestor |= s->entries[i].is_server || s->entries[i].is_ancestor;
        }
    }
    for (size_t i = 0; i < s->count; i++) {
        struct run_snapshot_entry *entry = &s->entries[i];
        const struct run_snapshot_entry *parent = parents[i];
        entry->is_helper = parent != NULL && !entry->is_server && !entry->is_ancestor &&
                           (parent->is_helper || (parent->is_ancestor &&
                                                  (parent->caught & run_signal_bit(SIGTERM)) == 0));
    }
}

void run_snapshot_read(struct process_tree *tree, uint16_t port, struct run_snapshot *out)
{
    const struct run_snapshot previous = *out;
    struct run_process program;
    run_process_read_target(tree, &program);
    process_tree_keep_sessions(tree);
    const bool has_exited = program.pid == 0 || program.has_exited;
    *out = (struct run_snapshot){
        .is_wrapper = has_exited ? !previous.is_read || previous.is_wrapper : program.is_wrapper,
        .is_read = true,
        .may_forward = !program.is_wrapper && (program.handled & run_signal_bit(SIGTERM)) != 0,
        .port = port};
    process_tree_visit(tree, run_snapshot_add, out);
    for (size_t i = 0; i < out->count; i++) {
        struct run_snapshot_entry *entry = &out->entries[i];
        entry->is_server |= run_snapshot_held_port(&previous, entry->pid);
        if (program.is_shell && out->foreground == 0 && entry->holds_port &&
            run_process_is_foreground(entry->pid, program.pid)) {
            out->foreground = entry->pid;
        }
    }
    run_snapshot_mark_relatives(out);
}

static const struct run_snapshot_entry *run_snapshot_find(const struct run_snapshot *s, pid_t pid)
{
    for (size_t i = 0; i < s->count; i++) {
        if (s->entries[i].pid == pid) {
            return &s->entries[i];
        }
    }
    return NULL;
}

bool run_snapshot_held_port(const struct run_snapshot *s, pid_t pid)
{
    const struct run_snapshot_entry *entry = run_snapshot_find(s, pid);
    return entry != NULL && entry->is_server;
}

bool run_snapshot_is_ancestor(const struct run_snapshot *s, pid_t pid)
{
    const struct run_snapshot_entry *entry = run_snapshot_find(s, pid);
    return entry != NULL && entry->is_ancestor && !entry->is_server;
}

bool run_snapshot_is_helper(const struct run_snapshot *s, pid_t pid)
{
    const struct run_snapshot_entry *entry = run_snapshot_find(s, pid);
    return entry != NULL && entry->is_helper;
}

bool run_snapshot_has_server(const struct run_snapshot *s)
{
    for (size_t i = 0; i < s->count; i++) {
        if (s->entries[i].is_server) {
            return true;
        }
    }
    return false;
}

void run_snapshot_mark_closed(struct run_snapshot *s)
{
    for (size_t i = 0; i < s->count; i++) {
        s->entries[i].is_stopping = s->entries[i].is_server && !s->entries[i].holds_port;
    }
}

void run_snapshot_mark_signalled(struct run_snapshot *s, int number, bool includes_default)
{
    for (size_t i = 0; i < s->count; i++) {
        struct run_snapshot_entry *entry = &s->entries[i];
        const uint64_t mask = includes_default ? ~entry->ignored : entry->caught;
        entry->is_stopping = (mask & run_signal_bit(number)) != 0;
    }
}

bool run_snapshot_server_finishes(const struct run_snapshot *s)
{
    for (size_t i = 0; i < s->count; i++) {
        struct run_process server;
        if (s->entries[i].is_server && run_process_read(s->entries[i].pid, &server) &&
            !server.has_exited && run_snapshot_shows_shutdown(s, &server, SIGTERM)) {
            return true;
        }
    }
    return false;
}

bool run_snapshot_server_stops(const struct run_snapshot *s)
{
    for (size_t i = 0; i < s->count; i++) {
        struct run_process server;
        if (s->entries[i].is_server &&
            (!s->entries[i].holds_port || !run_process_read(s->entries[i].pid, &server) ||
             run_snapshot_shows_shutdown(s, &server, SIGTERM))) {
            return true;
        }
    }
    return false;
}

bool run_snapshot_shows_shutdown(const struct run_snapshot *s,
                                 const struct run_process *process,
                                 int number)
{
    const struct run_snapshot_entry *before = run_snapshot_find(s, process->pid);
    return before != NULL && (before->is_stopping ||
                              (before->caught & ~process->caught & run_signal_bit(number)) != 0 ||
                              (before->holds_port && !run_port_is_held_by(process->pid, s->port)));
}
