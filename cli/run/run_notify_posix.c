/* One thread receives a datagram, filters its lines, and sends it on. It blocks while systemd is
 * busy, as the program itself would.
 *
 * Any user can send to the socket, because the program may drop its privileges. systemd trusts what
 * the command sends, so the relay checks each sender. */
#include "cli/run/run_notify.h"

#include <errno.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/rand.h"
#include "base/slice.h"
#include "cli/process_tree.h"
#include "cli/run/run_log.h"
#include "cli/run/run_thread.h"

enum { TEXT_MAX = 16384, FDS_MAX = 253 /* the kernel's limit for one message */ };

struct notify_address {
    struct sockaddr_un socket;
    socklen_t size;
};

struct notification {
    char text[TEXT_MAX];
    size_t size;
    int fds[FDS_MAX];
    size_t fd_count;
    struct ucred sender;
    bool is_truncated;
};

union notify_control {
    struct cmsghdr alignment;
    char bytes[CMSG_SPACE(sizeof(struct ucred)) + CMSG_SPACE(FDS_MAX * sizeof(int))];
};

static struct {
    int fd;
    struct notify_address own, systemd;
    struct run_thread thread;
    atomic_bool is_stopping;
} relay = {.fd = -1};

/* ---- messages ---- */

/* Returns false if no more messages can arrive. */
static bool notify_receive(struct notification *n)
{
    union notify_control control;
    struct msghdr message = {.msg_iov = &(struct iovec){n->text, sizeof n->text},
                             .msg_iovlen = 1,
                             .msg_control = &control,
                             .msg_controllen = sizeof control};
    const ssize_t size = TEMP_FAILURE_RETRY(recvmsg(relay.fd, &message, MSG_CMSG_CLOEXEC));
    if (size < 0 || (size == 0 && atomic_load(&relay.is_stopping))) {
        return false;
    }
    n->size = (size_t)size;
    n->fd_count = 0;
    n->sender = (struct ucred){.uid = (uid_t)-1};
    n->is_truncated = (message.msg_flags & (MSG_TRUNC | MSG_CTRUNC)) != 0;
    for (struct cmsghdr *c = CMSG_FIRSTHDR(&message); c != NULL; c = CMSG_NXTHDR(&message, c)) {
        const size_t data_size = c->cmsg_len - CMSG_LEN(0);
        if (c->cmsg_type == SCM_CREDENTIALS && data_size == sizeof n->sender) {
            memcpy(&n->sender, CMSG_DATA(c), data_size);
        } else if (c->cmsg_type == SCM_RIGHTS && data_size <= sizeof n->fds) {
            memcpy(n->fds, CMSG_DATA(c), data_size);
            n->fd_count = data_size / sizeof(int);
        }
    }
    return true;
}

static void notify_close_fds(struct notification *n)
{
    while (n->fd_count > 0) {
        (void)close(n->fds[--n->fd_count]); /* never used here */
    }
}

/* Removes MAINPID=, MAINPIDFDID=, and MAINPIDFD= with its descriptor. */
static void notify_remove_main_pid(struct notification *n)
{
    size_t kept = 0;
    for (size_t start = 0, end = 0; start < n->size; start = end) {
        const char *line_feed = memchr(n->text + start, '\n', n->size - start);
        end = line_feed != NULL ? (size_t)(line_feed - n->text) + 1 : n->size;
        const struct slice line = slice_of(n->text + start, end - start);
        if (slice_starts(line, SLICE_LIT("MAINPIDFD=1"))) {
            notify_close_fds(n);
        }
        if (!slice_starts(line, SLICE_LIT("MAINPID"))) {
            memmove(n->text + kept, line.p, line.len);
            kept += line.len;
        }
    }
    n->size = kept;
}

static bool notify_send(struct notification *n)
{
    union notify_control control = {.bytes = {0}};
    struct msghdr message = {.msg_name = &relay.systemd.socket,
                             .msg_namelen = relay.systemd.size,
                             .msg_iov = &(struct iovec){n->text, n->size},
                             .msg_iovlen = 1};
    if (n->fd_count > 0) {
        const size_t data_size = n->fd_count * sizeof(int);
        control.alignment = (struct cmsghdr){
            .cmsg_len = CMSG_LEN(data_size), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
        memcpy(control.bytes + CMSG_LEN(0), n->fds, data_size);
        message.msg_control = &control;
        message.msg_controllen = CMSG_SPACE(data_size);
    }
    return TEMP_FAILURE_RETRY(sendmsg(relay.fd, &message, MSG_NOSIGNAL)) >= 0;
}

/* A process of the command's user is accepted even after its exit: it could also signal us. */
static bool notify_accepts(const struct ucred *sender)
{
    return sender->uid == geteuid() || process_is_descendant(sender->pid);
}

static void notify_relay(void)
{
    struct notification n;
    bool has_failed = false;
    while (notify_receive(&n)) {
        notify_remove_main_pid(&n);
        if (n.size > 0 && !n.is_truncated && notify_accepts(&n.sender)) {
            const bool is_sent = notify_send(&n);
            if (!is_sent && !has_failed) {
                run_log("rollcall run: cannot relay a notification to systemd: %s",
                        strerror(errno));
            }
            has_failed = !is_sent;
        }
        notify_close_fds(&n); /* the sender of BARRIER=1 waits until all copies are closed */
    }
}

/* ---- the socket ---- */

/* Parses a path, or "@" and an abstract name. */
static bool notify_parse_address(const char *text, struct notify_address *out)
{
    const size_t size = text != NULL ? strlen(text) : 0;
    if (size < 2 || size >= sizeof out->socket.sun_path || (text[0] != '/' && text[0] != '@')) {
        return false;
    }
    *out =
        (struct notify_address){.socket.sun_family = AF_UNIX,
                                .size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size)};
    memcpy(out->socket.sun_path, text, size);
    out->socket.sun_path[0] = text[0] == '@' ? '\0' : '/';
    return true;
}

/* A path is preferred, because some programs cannot send to an abstract name. */
static bool notify_bind(void)
{
    static const char *const prefixes[] = {"/run/", "/tmp/", "@"};
    char id[UUID_LEN + 1];
    uuid_make(id);
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        char name[64];
        struct notify_address address;
        (void)snprintf(name, sizeof name, "%srollcall-notify-%s", prefixes[i], id); /* it fits */
        if (notify_parse_address(name, &address) &&
            bind(relay.fd, (struct sockaddr *)&address.socket, address.size) == 0) {
            relay.own = address;
            return (name[0] == '@' || chmod(name, 0666) == 0) &&
                   setenv("NOTIFY_SOCKET", name, 1) == 0;
        }
    }
    return false;
}

int run_notify_start(struct errmsg *e)
{
    const int on = 1;
    if (!notify_parse_address(getenv("NOTIFY_SOCKET"), &relay.systemd)) {
        return 0;
    }
    relay.fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (relay.fd < 0 && errno == EAFNOSUPPORT) {
        return 0; /* RestrictAddressFamilies= prevents the program's notifications too */
    }
    if (relay.fd < 0 || setsockopt(relay.fd, SOL_SOCKET, SO_PASSCRED, &on, sizeof on) != 0 ||
        !notify_bind()) {
        return err_set(e, err_from_errno(errno), "cannot create a socket for NOTIFY_SOCKET: %s",
                       strerror(errno));
    }
    return run_thread_start(&relay.thread, "run-notify", notify_relay, e);
}

void run_notify_stop(void)
{
    if (relay.own.socket.sun_path[0] == '/') {
        (void)unlink(relay.own.socket.sun_path); /* a cleanup may have removed it */
    }
    if (relay.fd >= 0) {
        atomic_store(&relay.is_stopping, true);
        (void)shutdown(relay.fd, SHUT_RD); /* queued messages can still be read */
        run_thread_finish(&relay.thread);
    }
}
