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
#include "cli/process_tree.h"
#include "cli/run/run_log.h"
#include "cli/run/run_process.h"

enum {
    LISTENERS_MAX = 256, /* sockets on one port; further ones are ignored */
    SEARCHES_MAX = 3,    /* that find no holder, before the listener counts as the program's */
    FD_PATH_SIZE = 48
};

struct listeners {
    unsigned long long inodes[LISTENERS_MAX];
    size_t count;
};

/* A search for a process that holds one of the listeners. */
struct holder_search {
    struct listeners listeners;
    unsigned long long found; /* the inode, or 0 */
    char path[FD_PATH_SIZE];  /* of the descriptor that was found */
    bool is_incomplete;       /* /proc hides the descriptors of a process */
};

static struct {
    uint16_t port;
    struct listeners before; /* the program's start */
    unsigned long long own;  /* the last listener that the program was seen to hold, or 0 */
    char own_path[FD_PATH_SIZE];
    unsigned n_failed_searches;
    bool is_foreign;
} watch;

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

static bool run_listeners_have(const struct listeners *listeners, unsigned long long inode)
{
    for (size_t i = 0; i < listeners->count; i++) {
        if (listeners->inodes[i] == inode) {
            return true;
        }
    }
    return false;
}

/* Parses an address of /proc/net/tcp, which consists of 32-bit words in the host's byte order. */
static struct ip run_parse_address(const char *hex)
{
    struct ip ip = {.len = 0};
    for (; strlen(hex) >= 8 && ip.len < IPV6_LEN; hex += 8, ip.len += sizeof(uint32_t)) {
        char digits[9] = "";
        const uint32_t word = (uint32_t)strtoul(memcpy(digits, hex, 8), NULL, 16);
        memcpy(ip.bytes + ip.len, &word, sizeof word);
    }
    return ip_unmap(ip);
}

/* Reads the rows "NUMBER ADDRESS:PORT PEER STATE ... INODE" of @table. Listeners come first. */
static void run_listeners_add(struct listeners *out, const char *table, struct ip ip, uint16_t port)
{
    FILE *file = fopen(table, "re");
    if (file == NULL) {
        return;
    }
    char row[256];
    while (out->count < LISTENERS_MAX && fgets(row, sizeof row, file) != NULL) {
        char address[33];
        char own_port[8];
        char state[4];
        char inode[24];
        if (sscanf(row, "%*s %32[0-9A-F]:%7s %*s %3s %*s %*s %*s %*s %*s %23s", address, own_port,
                   state, inode) != 4) {
            continue; /* the heading */
        }
        if (strcmp(state, "0A") != 0) {
            break;
        }
        const struct ip bound = run_parse_address(address);
        if (strtoul(own_port, NULL, 16) == port &&
            (ip.len == 0 || ip_is_unspecified(bound) || ip_equal(bound, ip))) {
            out->inodes[out->count++] = strtoull(inode, NULL, 10);
        }
    }
    (void)fclose(file); /* only read from */
}

/* Lists the listeners of @port, at @address if that is an IP address, and otherwise at any. */
static void run_listeners_read(struct listeners *out, const char *address, uint16_t port)
{
    struct ip ip;
    ip = ip_parse(slice_str(address), &ip) ? ip_unmap(ip) : (struct ip){.len = 0};
    out->count = 0;
    run_listeners_add(out, "/proc/net/tcp", ip, port);
    run_listeners_add(out, "/proc/net/tcp6", ip, port);
}

/* Implements process_tree_visit_fn for a struct holder_search. */
static bool run_search_process(void *arg, pid_t pid, bool is_zombie)
{
    struct holder_search *search = arg;
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/%d/fd", (int)pid); /* it fits */
    DIR *dir = opendir(path);
    if (dir == NULL) {
        search->is_incomplete |= errno == EACCES && !is_zombie;
        return true;
    }
    const int fd = dirfd(dir);
    for (const struct dirent *entry;
         fd >= 0 && search->found == 0 && (entry = readdir(dir)) != NULL;) {
        struct stat file;
        if (fstatat(fd, entry->d_name, &file, 0) != 0) {
            search->is_incomplete |= errno == EACCES;
        } else if (S_ISSOCK(file.st_mode) && run_listeners_have(&search->listeners, file.st_ino)) {
            search->found = file.st_ino;
            (void)snprintf(search->path, sizeof search->path, "%s/%.12s", path, entry->d_name);
        }
    }
    (void)closedir(dir); /* only read from */
    return search->found == 0;
}

bool run_port_is_held_by(pid_t pid, uint16_t port)
{
    struct holder_search search = {.found = 0};
    run_listeners_read(&search.listeners, "", port);
    return search.listeners.count > 0 && !run_search_process(&search, pid, false);
}

void run_port_watch(uint16_t port)
{
    watch.port = run_proc_is_usable() ? port : 0;
    run_listeners_read(&watch.before, "", watch.port);
}

/* A listener that no process of the program holds may still be the program's, as with `docker run`.
 * It is foreign only if it is older than the program, or has replaced the program's own. */
static bool run_port_has_other_holder(const char *address)
{
    struct holder_search search = {.found = 0};
    struct process_tree descendants = {.program = getpid(), .spans_sessions = true};
    struct stat own;
    struct ip ip;
    /* The kernel needs milliseconds to list the sockets, so the usual cases avoid that. */
    if (watch.own != 0 ? stat(watch.own_path, &own) == 0 && own.st_ino == watch.own
                       : watch.before.count == 0 && watch.n_failed_searches >= SEARCHES_MAX) {
        return false;
    }
    run_listeners_read(&search.listeners, address, watch.port);
    if (search.listeners.count == 0 || run_listeners_have(&search.listeners, watch.own)) {
        return false;
    }
    if (run_search_process(&search, getpid(), false)) { /* it holds the sockets from systemd */
        process_tree_visit(&descendants, run_search_process, &search);
    }
    if (search.found != 0) {
        watch.own = search.found;
        memcpy(watch.own_path, search.path, sizeof watch.own_path);
        return false;
    }
    watch.n_failed_searches += watch.n_failed_searches < SEARCHES_MAX;
    bool are_older = true;
    for (size_t i = 0; i < search.listeners.count; i++) {
        are_older = are_older && run_listeners_have(&watch.before, search.listeners.inodes[i]);
    }
    /* The last test fails for an address of another host, as behind NAT. */
    return (are_older || (watch.own != 0 && !search.is_incomplete)) &&
           (!ip_parse(slice_str(address), &ip) || ip_is_loopback(ip) || ip_is_own(ip, true));
}

bool run_port_is_foreign(const char *address)
{
    const bool was_foreign = watch.is_foreign;
    watch.is_foreign = watch.port != 0 && run_port_has_other_holder(address);
    if (watch.is_foreign && !was_foreign) {
        run_log(
            "rollcall run: another program has port %u, so the registration waits; if that "
            "program is a proxy for this one, add -meta=shared-address=true",
            watch.port);
    }
    return watch.is_foreign;
}
