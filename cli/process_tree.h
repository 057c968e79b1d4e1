/* Signals for a program and the processes that it has started.
 *
 * The program stays in the caller's process group, so that terminals and supervisors reach both.
 * Its descendants are therefore found in /proc. A descendant that has started its own session, as
 * daemons do, is not part of the tree, unless spans_sessions is set. Without /proc, the tree is
 * only the program. */
#ifndef CLI_PROCESS_TREE_H_
#define CLI_PROCESS_TREE_H_

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

enum { PROCESS_TREE_UNRELATED_MAX = 64, PROCESS_TREE_SESSIONS_MAX = 64 };

struct process_tree {
    pid_t program; /* set by the caller; 0 before the start and after the program was reaped */
    bool spans_sessions; /* set by the caller: only an orphan can leave the tree by its session */
    /* private */
    pid_t adopter; /* the process that inherits the program's orphans; 0: unknown */
    pid_t unrelated[PROCESS_TREE_UNRELATED_MAX]; /* children of the adopter before the start */
    size_t unrelated_count;
    pid_t own_session; /* the session that the program has started, if any */
    pid_t sessions[PROCESS_TREE_SESSIONS_MAX]; /* from process_tree_keep_sessions() */
    size_t session_count;
};

/* Makes the calling process inherit orphaned descendants, so that they stay in the tree. Call it
 * before starting the program. A tree that is only zeroed does not contain orphans. */
void process_tree_init(struct process_tree *tree);

/* Sends @signal, which may be 0, to each running process. Returns how many accepted it. */
size_t process_tree_signal(struct process_tree *tree, int signal);

/* Returns true if the children of @pid must be visited too. */
typedef bool (*process_tree_visit_fn)(void *arg, pid_t pid, bool is_zombie);

/* Calls @visit for the program and the adopted orphans, and then for their descendants. It needs
 * process_tree_init(), and visits nothing without /proc. */
void process_tree_visit(struct process_tree *tree, process_tree_visit_fn visit, void *arg);

/* Records the sessions of the current processes, which then stay in the tree as orphans. */
void process_tree_keep_sessions(struct process_tree *tree);

/* Returns true if @pid is a descendant of the calling process, in any session. */
bool process_is_descendant(pid_t pid);

/* Kills @program and its descendants. The caller need not be its parent. 0 is ignored. */
void process_tree_kill(pid_t program, bool spans_sessions);

#endif
