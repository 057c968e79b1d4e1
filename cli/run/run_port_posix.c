/* A bind() shows whether a port is in use. /proc shows which process holds the socket. */
#include "cli/run/run_port.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/net/ip.h"

/* Sockets with SO_REUSEADDR conflict only with a listener, so this test disturbs no other bind. */
static bool run_bind_fails(const char *host, uint16_t port)
{
    struct sockaddr_storage address;
    const int on = 1;
    (void)sockaddr_parse(slice_str(host), port, &address); /* the caller has validated it */
    const int fd = socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    const bool in_use = setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
                        bind(fd, (struct sockaddr *)&address, sockaddr_size(&address)) != 0 &&
                        errno == EADDRINUSE;
    (void)close(fd); /* never connected */
    return in_use;
}

bool run_port_is_in_use(const char *address, uint16_t port)
{
    return ip_version(slice_str(address)) != 0
               ? run_bind_fails(address, port)
               : run_bind_fails("0.0.0.0", port) || run_bind_fails("::", port);
}

static bool run_holds_socket(pid_t pid, unsigned long long inode)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/%d/fd", (int)pid); /* it fits */
    DIR *dir = opendir(path);
    if (dir == NULL) {
        return false;
    }
    const int fd = dirfd(dir);
    bool found = false;
    for (const struct dirent *entry; fd >= 0 && !found && (entry = readdir(dir)) != NULL;) {
        struct stat file;
        found = fstatat(fd, entry->d_name, &file, 0) == 0 && S_ISSOCK(file.st_mode) &&
                file.st_ino == inode;
    }
    (void)closedir(dir); /* only read from */
    return found;
}

/* Reads the rows "NUMBER ADDRESS:PORT PEER STATE ... INODE" of @table. Listeners come first. */
static bool run_holds_listener(const char *table, pid_t pid, uint16_t port)
{
    FILE *file = fopen(table, "re");
    if (file == NULL) {
        return false;
    }
    char row[256];
    bool found = false;
    while (!found && fgets(row, sizeof row, file) != NULL) {
        char own_port[8];
        char state[4];
        char inode[24];
        if (sscanf(row, "%*s %*[0-9A-F]:%7s %*s %3s %*s %*s %*s %*s %*s %23s", own_port, state,
                   inode) != 3) {
            continue; /* the heading */
        }
        if (strcmp(state, "0A") != 0) {
            break;
        }
        found =
            strtoul(own_port, NULL, 16) == port && run_holds_socket(pid, strtoull(inode, NULL, 10));
    }
    (void)fclose(file); /* only read from */
    return found;
}

bool run_port_is_held_by(pid_t pid, uint16_t port)
{
    return run_holds_listener("/proc/net/tcp", pid, port) ||
           run_holds_listener("/proc/net/tcp6", pid, port);
}
