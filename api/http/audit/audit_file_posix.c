/* The file is looked at by its name before each batch of lines: so it is found gone without a
 * signal, and its size is right whoever else cuts it. */
#include "api/http/audit/audit_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log/log.h"
#include "base/log/rotation.h"

/* The folders above @path; what cannot be made shows when the file is opened. */
static void make_folders(const char *path)
{
    char part[PATH_MAX];
    for (size_t i = 1; path[i] != '\0' && i < sizeof part; i++) {
        if (path[i] == '/') {
            memcpy(part, path, i);
            part[i] = '\0';
            (void)mkdir(part, 0750);
        }
    }
}

int audit_file_open(struct audit_file *f, int64_t now_ns, struct errmsg *e)
{
    const int flags = O_WRONLY | O_APPEND | O_CLOEXEC | O_NONBLOCK; /* the last is for pipes */
    f->fd = open(f->o->path, flags);
    if (f->fd < 0 && errno == ENOENT) {
        make_folders(f->o->path);
        f->fd = open(f->o->path, flags | O_CREAT, 0600);
        if (f->fd >= 0) {
            (void)fchmod(f->fd, f->o->mode); /* else it stays closed to others */
        }
    }
    f->opened_ns = now_ns;
    return f->fd >= 0 ? 0
                      : err_set(e, err_from_errno(errno), "audit.path: cannot open \"%s\": %s",
                                f->o->path, strerror(errno));
}

void audit_file_close(struct audit_file *f)
{
    if (f->fd >= 0 && close(f->fd) != 0) { /* NFS reports failed writes here */
        log_error("audit", "Closing the audit log failed, so records may be lost: error=\"%s\"",
                  strerror(errno));
    }
    f->fd = -1;
}

/* ---- old files ---- */

static void rotate(struct audit_file *f, int64_t now_ns)
{
    const size_t keep = f->o->files_max == 0 ? ROTATION_KEEP_ALL : f->o->files_max;
    if (rotation_rotate(f->o->path, now_ns, keep) == 0) {
        audit_file_close(f);
        f->stays = false;
    } else if (!f->stays) {
        f->stays = true;
        log_warn("audit", "Cannot rotate the audit log, so the file keeps growing: error=\"%s\"",
                 strerror(errno));
    }
}

static bool is_due(const struct audit_file *f, const struct stat *st, int64_t now_ns)
{
    const struct audit_options *o = f->o;
    return st->st_size > 0 && ((o->rotate_bytes > 0 && (uint64_t)st->st_size >= o->rotate_bytes) ||
                               (o->rotate_ns > 0 && now_ns - f->opened_ns >= o->rotate_ns));
}

/* What is open is what the name says, and not due to be rotated. */
static int ready(struct audit_file *f, int64_t now_ns, struct errmsg *e)
{
    struct stat own;
    struct stat named;
    struct stat link;
    f->opened_ns = f->opened_ns < now_ns ? f->opened_ns : now_ns; /* the clock may be set back */
    if (f->fd >= 0 && fstat(f->fd, &own) == 0) {
        bool there = stat(f->o->path, &named) == 0;
        if (there ? named.st_ino != own.st_ino || named.st_dev != own.st_dev : errno == ENOENT) {
            audit_file_close(f);
        } else if (is_due(f, &own, now_ns) && lstat(f->o->path, &link) == 0 &&
                   S_ISREG(link.st_mode)) { /* never /dev/stdout, whatever it leads to */
            rotate(f, now_ns);
        }
    }
    return f->fd >= 0 ? 0 : audit_file_open(f, now_ns, e);
}

/* ---- lines ---- */

/* @s is what is left of the text that begins at @from: take back the half line at the end of the
 * file. A pipe has what it has, and gets the other half later. */
static void take_back(const struct audit_file *f, const char *from, struct slice *s)
{
    size_t half = 0;
    while (s->p - half > from && s->p[-(ptrdiff_t)half - 1] != '\n') {
        half++;
    }
    off_t end = half > 0 ? lseek(f->fd, 0, SEEK_CUR) : -1;
    if (end >= (off_t)half && ftruncate(f->fd, end - (off_t)half) == 0) {
        *s = slice_of(s->p - half, s->len + half);
    }
}

int audit_file_write(struct audit_file *f, struct slice *lines, int64_t now_ns, struct errmsg *e)
{
    const char *from = lines->p;
    int rc = ready(f, now_ns, e);
    while (rc == 0 && lines->len > 0) {
        ssize_t n = write(f->fd, lines->p, lines->len);
        if (n >= 0) {
            *lines = slice_of(lines->p + n, lines->len - (size_t)n);
        } else if (errno != EINTR) {
            rc = errno == EAGAIN ? E_AGAIN : err_from_errno(errno);
            (void)err_set(e, rc, "%s", strerror(errno));
            take_back(f, from, lines);
        }
    }
    return rc;
}

void audit_file_wait(const struct audit_file *f, int rc)
{
    struct pollfd p = {.fd = rc == E_AGAIN ? f->fd : -1, .events = POLLOUT};
    (void)poll(&p, 1, (int)f->o->retry_ms); /* however it ends, the next try tells */
}
