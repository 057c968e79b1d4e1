/* The file is made with the mode that the umask leaves, then given away: nobody connects between.
 */
#include "base/net/unix_socket.h"
#include "base/process/static_link.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { UNIX_BACKLOG = 1024 };

/* What a process that ended in disorder has left behind goes. */
static int make_way(const char *path, const struct sockaddr_un *at, struct errmsg *e)
{
    struct stat st;
    if (lstat(path, &st) != 0) {
        return 0; /* bind() tells what else is wrong */
    }
    if (!S_ISSOCK(st.st_mode)) {
        return err_set(e, E_EXISTS, "unix://%s: the file exists and is not a socket", path);
    }
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool answers = fd >= 0 && connect(fd, (const struct sockaddr *)at, sizeof *at) == 0;
    if (fd >= 0) {
        (void)close(fd); /* never used */
    }
    if (answers) {
        return err_set(e, E_ADDRINUSE, "unix://%s: another process is listening on this socket",
                       path);
    }
    (void)unlink(path); /* bind() tells if it stays */
    return 0;
}

/* The id of a name, or of digits; (unsigned)-1 for "". False: there is none. */
static bool find_id(const char *name, bool group, unsigned *id)
{
    char *end;
    *id = (unsigned)-1;
    if (name == NULL || name[0] == '\0') {
        return true;
    }
    unsigned long number = strtoul(name, &end, 10);
    const struct group *g = group ? getgrnam(name) : NULL;
    const struct passwd *u = group ? NULL : getpwnam(name);
    *id = g != NULL ? g->gr_gid : u != NULL ? u->pw_uid : (unsigned)number;
    return g != NULL || u != NULL || (*end == '\0' && number < (unsigned)-1);
}

static int give_away(const char *path, const struct unix_socket_owner *o, struct errmsg *e)
{
    unsigned user;
    unsigned group;
    char *end = NULL;
    bool has_mode = o->mode != NULL && o->mode[0] != '\0';
    unsigned long mode = has_mode ? strtoul(o->mode, &end, 8) : 0;
    const bool has_user = find_id(o->user, false, &user);
    if (!has_user || !find_id(o->group, true, &group)) {
        return err_set(e, E_INVAL, "unix_sockets: unknown %s \"%.64s\"; %s",
                       has_user ? "group" : "user", has_user ? o->group : o->user,
                       static_link_detected()
                           ? "a static build reads only /etc/passwd and /etc/group, so use the "
                             "numeric ID for an account of a directory service"
                           : "correct the name or use the numeric ID");
    }
    if (has_mode && (*end != '\0' || mode > 0777)) {
        return err_set(e, E_INVAL,
                       "unix_sockets: mode \"%.16s\" is not an octal value such as \"0770\"",
                       o->mode);
    }
    return chown(path, user, group) == 0 && (!has_mode || chmod(path, (mode_t)mode) == 0)
               ? 0
               : err_set(e, err_from_errno(errno),
                         "unix_sockets: cannot set the owner or mode of %s: %s", path,
                         strerror(errno));
}

int unix_socket_listen(const char *path, const struct unix_socket_owner *owner, struct errmsg *e)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof at.sun_path) {
        return err_set(e, E_INVAL, "unix://%.64s...: the path is too long", path);
    }
    memcpy(at.sun_path, path, strlen(path) + 1);
    int rc = make_way(path, &at, e);
    if (rc != 0) {
        return rc;
    }
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || bind(fd, (const struct sockaddr *)&at, sizeof at) != 0) {
        rc = err_set(e, err_from_errno(errno), "cannot listen on unix://%s: %s", path,
                     strerror(errno));
        if (fd >= 0) {
            (void)close(fd); /* never used */
        }
        return rc;
    }
    rc = give_away(path, owner, e);
    if (rc == 0 && listen(fd, UNIX_BACKLOG) != 0) {
        rc = err_set(e, err_from_errno(errno), "cannot listen on unix://%s: %s", path,
                     strerror(errno));
    }
    if (rc != 0) {
        unix_socket_close(fd, path);
        return rc;
    }
    return fd;
}

void unix_socket_close(int fd, const char *path)
{
    (void)unlink(path); /* a file left behind gives way at the next start */
    (void)close(fd);
}
