/* A list of what is denied, not of what is allowed: libraries, check scripts and kernels to come
 * may need calls that nobody thought of. Systemd has the other kind (SystemCallFilter). What is on
 * the list is there because it is powerful, or has been the way into kernels, and because neither a
 * registry nor a check of a service has business with it.
 *
 * A filter is a program for the kernel's own small machine: load the architecture, then the number
 * of the call, and compare. There are two:
 *
 *   missing   calls that libraries try, and do without on kernels that lack them: ENOSYS, silently
 *   denied    all others: EPERM. Where nothing may start a program, the kernel holds the call until
 *             a thread here has logged its name and answered it
 *
 * No call is answered by a signal: threads that block signals, as those of libraries do, would end
 * the process. */
#include "agent/confine.h"

#include <errno.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <semaphore.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/log/log.h"
#include "base/thread.h"

#if defined(__x86_64__)
#define NATIVE AUDIT_ARCH_X86_64
#elif defined(__aarch64__)
#define NATIVE AUDIT_ARCH_AARCH64
#endif

#ifdef NATIVE

enum { OTHER_ABI = 0x40000000 }; /* x32's numbers have this bit */
enum {
    NAMESPACES = CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER |
                 CLONE_NEWPID | CLONE_NEWNET
};

static const struct {
    unsigned number;
    const char *name;
} denied[] = {
#define ROW(name)         \
    {                     \
        SYS_##name, #name \
    }
    /* Starting programs: these two are skipped where that is allowed. */
    ROW(execve),
    ROW(execveat),
/* Other processes, and the kernel's own doors to them. */
#ifndef __SANITIZE_ADDRESS__ /* which looks for leaks by it */
    ROW(ptrace),
#endif
    ROW(process_vm_readv),
    ROW(process_vm_writev),
#ifdef SYS_pidfd_getfd
    ROW(pidfd_getfd),
#endif
    ROW(perf_event_open),
    ROW(bpf),
    ROW(userfaultfd),
    ROW(add_key),
    ROW(request_key),
    ROW(keyctl),
    /* Namespaces, mounts, files by handle. */
    ROW(unshare),
    ROW(setns),
    ROW(mount),
    ROW(umount2),
    ROW(pivot_root),
    ROW(open_tree),
    ROW(move_mount),
    ROW(fsopen),
    ROW(fsmount),
#ifdef SYS_mount_setattr
    ROW(mount_setattr),
#endif
    ROW(open_by_handle_at),
    /* The machine. */
    ROW(init_module),
    ROW(finit_module),
    ROW(delete_module),
    ROW(kexec_load),
    ROW(reboot),
    ROW(swapon),
    ROW(swapoff),
    ROW(acct),
    ROW(settimeofday),
    ROW(clock_settime),
    ROW(clock_adjtime),
    ROW(adjtimex),
    ROW(sethostname),
    ROW(setdomainname),
#ifdef SYS_kexec_file_load
    ROW(kexec_file_load),
#endif
#ifdef SYS_iopl
    ROW(iopl),
    ROW(ioperm),
#endif
#undef ROW
};
enum { DENIED = sizeof denied / sizeof denied[0], PROGRAMS = 2 };

enum { HEAD = 6, TAIL = 5, PROGRAM_MAX = HEAD + 2 * DENIED + TAIL };

static int install(struct sock_filter *code, size_t n, unsigned flags)
{
    const struct sock_fprog program = {.len = (unsigned short)n, .filter = code};
    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
}

static int install_missing(void)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        /* A filter cannot see what clone3 is asked for; without it the C library takes clone. */
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone3, 1, 0),
        /* libuv waits by epoll then. */
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_uring_setup, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    return install(code, sizeof code / sizeof code[0], 0);
}

/* @deny is what becomes of a call on the list. Returns what seccomp() does. */
static int install_denied(bool programs, unsigned deny, unsigned flags)
{
    struct sock_filter code[PROGRAM_MAX];
    size_t n = HEAD;
    const struct sock_filter head[HEAD] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, arch)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, NATIVE, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, deny),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, OTHER_ABI, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, deny),
    };
    memcpy(code, head, sizeof head);
    for (size_t i = programs ? PROGRAMS : 0; i < DENIED; i++) {
        code[n++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, denied[i].number, 0, 1);
        code[n++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, deny);
    }
    /* New processes and threads, but not in namespaces of their own. */
    const struct sock_filter tail[TAIL] = {
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args)),
        BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, NAMESPACES, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, deny),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    memcpy(code + n, tail, sizeof tail);
    return install(code, n + TAIL, flags);
}

static const char *name_of(int number)
{
    for (size_t i = 0; i < DENIED; i++) {
        if (denied[i].number == (unsigned)number) {
            return denied[i].name;
        }
    }
    return number == SYS_clone ? "clone" : "foreign architecture";
}

static sem_t refusing; /* posted when the thread of refuse_calls() runs */

/* Logs and refuses one call after the other, for as long as the process lives. */
static void *refuse_calls(void *arg)
{
    int fd = (int)(intptr_t)arg;
    (void)sem_post(&refusing); /* cannot fail */
    for (;;) {
        struct seccomp_notif call = {0};
        if (ioctl(fd, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) {
            if (errno == EINTR || errno == ENOENT) { /* the caller was killed meanwhile */
                continue;
            }
            (void)close(fd); /* from now on the kernel answers ENOSYS */
            return NULL;
        }
        log_error("agent", "Blocked an unexpected system call: call=\"%s\" number=%d",
                  name_of(call.data.nr), call.data.nr);
        struct seccomp_notif_resp answer = {.id = call.id, .error = -EPERM};
        (void)ioctl(fd, SECCOMP_IOCTL_NOTIF_SEND, &answer); /* fails for one that was killed */
    }
}

/* False where the kernel (before 5.0), or somebody who watches this process already, is against it.
 */
static bool deny_by_name(void)
{
    int fd = install_denied(false, SECCOMP_RET_USER_NOTIF, SECCOMP_FILTER_FLAG_NEW_LISTENER);
    if (fd < 0) {
        return false;
    }
    pthread_t thread;
    (void)sem_init(&refusing, 0, 0); /* cannot fail for these arguments */
    if (!thread_start(&thread, "denied-calls", refuse_calls, (void *)(intptr_t)fd)) {
        (void)close(fd);
        return true;
    }
    /* A starting thread can hold an allocator lock, which isolate_run() must not copy. */
    (void)TEMP_FAILURE_RETRY(sem_wait(&refusing));
    (void)pthread_detach(thread); /* fails only for a thread that is none */
    return true;
}

static int deny(bool programs)
{
    const unsigned fail = SECCOMP_RET_ERRNO | EPERM;
    if (!programs && deny_by_name()) {
        return 0;
    }
    /* The flag lets the kernel's log name what is denied; kernels before 4.14 do not know it. */
    int rc = install_denied(programs, fail, SECCOMP_FILTER_FLAG_LOG);
    return rc == 0 ? 0 : install_denied(programs, fail, 0);
}

int confine(bool programs, struct errmsg *e)
{
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) {
        return err_set(e, E_UNSUPPORTED, "no_new_privs: %s", strerror(errno));
    }
    return install_missing() == 0 && deny(programs) == 0
               ? 0
               : err_set(e, E_UNSUPPORTED, "seccomp: %s", strerror(errno));
}

void confine_hide_forbidden_clone3(void)
{
    /* A kernel that has the call rejects these arguments with EINVAL. Of two filters that return an
     * error, the newer one decides. */
    if (syscall(SYS_clone3, NULL, (size_t)0) < 0 && errno == EPERM &&
        prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0) {
        (void)install_missing(); /* after a failure, the first thread reports the error */
    }
}

#else

void confine_hide_forbidden_clone3(void)
{
    /* There is no filter for this CPU architecture. */
}

int confine(bool programs, struct errmsg *e)
{
    (void)programs;
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
               ? err_set(e, E_UNSUPPORTED, "seccomp: no filter for this CPU architecture")
               : err_set(e, E_UNSUPPORTED, "no_new_privs: %s", strerror(errno));
}

#endif
