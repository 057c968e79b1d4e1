/* Plain files. The node id is written to a temporary name, synced and renamed, so that a crash
 * leaves the old one, the new one or none, never half of one. */
#include "agent/datadir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/log/log.h"
#include "base/text/text_file.h"
#include "raft/log/file.h"
#include "registry/disk/disk.h"

#define CLIENT_MARK "client-agent"

static int datadir_fail(struct errmsg *e, const char *what, const char *path)
{
    int sys = errno;
    return err_set(e, err_from_errno(sys), "data directory: cannot %s %s: %s", what, path,
                   strerror(sys));
}

/* mkdir -p; what is made at the end is for this user alone. */
static int make_path(const char *path, struct errmsg *e)
{
    char part[PATH_MAX];
    size_t n = strlen(path);
    for (size_t i = 1; i <= n; i++) {
        if (path[i] != '/' && path[i] != '\0') {
            continue;
        }
        memcpy(part, path, i);
        part[i] = '\0';
        if (durable_mkdir(part, i == n ? 0700 : 0755) != 0) {
            return datadir_fail(e, "create", part);
        }
    }
    struct stat st;
    if (stat(path, &st) != 0) {
        return datadir_fail(e, "read", path);
    }
    if (!S_ISDIR(st.st_mode)) {
        errno = ENOTDIR;
        return datadir_fail(e, "use", path);
    }
    return 0;
}

/* Is nothing in the directory but what a server makes there? */
static bool datadir_is_ours(const char *path)
{
    static const char *const names[] = {
        ".",          "..",    "lock", "node-id",         "own-name",   "registrations",
        "raft",       "state", "serf", "acl-tokens.json", "lost+found", "acl-bootstrap-reset",
        "pre-restore", CLIENT_MARK, "local-state.bin", "known-servers.bin", "agent-cert.pem",
        "agent-key.pem", "consul-imported", "local-state.bin.old", "host-address",
        "wan-servers.bin", "agent-secret", CONVERSION_FOLDER};
    DIR *d = opendir(path);
    bool ours = d != NULL;
    for (const struct dirent *f; ours && (f = readdir(d)) != NULL;) {
        size_t i = 0;
        while (i < sizeof names / sizeof names[0] && strcmp(f->d_name, names[i]) != 0) {
            i++;
        }
        ours = i < sizeof names / sizeof names[0];
    }
    if (d != NULL) {
        (void)closedir(d); /* only read from */
    }
    return ours;
}

/* Packages, volumes and restored backups bring directories that others may look into. One that has
 * other things in it, too, may be /var. */
static void close_to_others(const char *path)
{
    struct stat st;
    if (stat(path, &st) != 0 || (st.st_mode & 077) == 0 || st.st_uid != geteuid()) {
        return;
    }
    if (!datadir_is_ours(path) || chmod(path, 0700) != 0) {
        log_warn("agent", "The data directory is accessible to other users: path=%s mode=%03o",
                 path, (unsigned)st.st_mode & 0777);
    }
}

/* A directory of the data directory, for this user alone. */
static int make_child(const char *path, struct errmsg *e)
{
    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        return datadir_fail(e, "create", path);
    }
    (void)chmod(path, 0700); /* of another owner: he decides */
    return 0;
}

static int take_lock(struct datadir *d, struct errmsg *e)
{
    char file[PATH_MAX];
    (void)snprintf(file, sizeof file, "%s/lock", d->path); /* fits: see the size of path */
    d->lock_fd = open(file, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (d->lock_fd < 0) {
        return datadir_fail(e, "write to", file);
    }
    if (flock(d->lock_fd, LOCK_EX | LOCK_NB) != 0) {
        int rc = errno == EWOULDBLOCK
                     ? err_set(e, E_BUSY, "data directory %s is in use by another agent", d->path)
                     : datadir_fail(e, "lock", file);
        (void)close(d->lock_fd); /* nothing was written */
        d->lock_fd = -1;
        return rc;
    }
    return 0;
}

static int make_temporary(struct datadir *d, struct errmsg *e)
{
    const char *base = getenv("TMPDIR");
    base = base == NULL || base[0] != '/' ? "/tmp" : base;
    int n = snprintf(d->path, sizeof d->path, "%s/rollcall-dev-XXXXXX", base);
    if (n < 0 || (size_t)n >= sizeof d->path) {
        return err_set(e, E_INVAL, "TMPDIR: path too long");
    }
    if (mkdtemp(d->path) == NULL) {
        const int sys = errno;
        return err_set(e, err_from_errno(sys),
                       "data directory: cannot create a temporary directory in %s: %s; set TMPDIR "
                       "or -data-dir to a writable directory",
                       base, strerror(sys));
    }
    d->temporary = true;
    return 0;
}

static int datadir_store(const char *path, const char *text, struct errmsg *e)
{
    struct durable_file file = {.path = path, .suffix = ".new"};
    const int rc = durable_replace(&file, slice_str(text), e);
    if (rc != 0) {
        err_prefix(e, "data directory");
    }
    return rc;
}

static bool datadir_has_entries(const char *path)
{
    DIR *dir = opendir(path);
    if (dir == NULL) {
        return errno != ENOENT; /* one that cannot be read may have some */
    }
    bool found = false;
    for (const struct dirent *entry; !found && (entry = readdir(dir)) != NULL;) {
        found = strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
    }
    (void)closedir(dir); /* only read from */
    return found;
}

void datadir_require_state(const struct datadir *d)
{
    if (!datadir_has_entries(d->state)) {
        file_exit_lost(d->state, "the directory is missing or empty");
    }
}

/* Verifies that the other role has not used the directory, and creates the entries of @role. */
static int datadir_claim(const struct datadir *d, enum datadir_role role, struct errmsg *e)
{
    char mark[PATH_MAX];
    (void)snprintf(mark, sizeof mark, "%s/" CLIENT_MARK, d->path); /* fits: see the size of path */
    const bool marked = access(mark, F_OK) == 0;
    if (role == DATADIR_SERVER) {
        return !marked ? make_child(d->raft, e)
                       : err_set(e, E_INVAL,
                                 "data_dir: %s belongs to a client agent. Start the agent without "
                                 "-server, or give the server an empty data directory",
                                 d->path);
    }
    if (datadir_has_entries(d->raft) || (!marked && datadir_has_entries(d->state))) {
        return err_set(e, E_INVAL,
                       "data_dir: %s belongs to a server. Start the agent with -server, or give "
                       "the client agent an empty data directory",
                       d->path);
    }
    return marked ? 0 : datadir_store(mark, "", e);
}

int datadir_open(struct datadir *d, const char *path, enum datadir_role role, struct errmsg *e)
{
    *d = (struct datadir){.lock_fd = -1};
    int rc = 0;
    if (path == NULL) {
        rc = make_temporary(d, e);
    } else if (strlen(path) >= sizeof d->path) {
        rc = err_set(e, E_INVAL, "data directory: path too long");
    } else {
        memcpy(d->path, path, strlen(path) + 1);
        rc = make_path(path, e);
    }
    if (rc != 0) {
        return rc;
    }
    (void)snprintf(d->raft, sizeof d->raft, "%s/raft", d->path);
    (void)snprintf(d->state, sizeof d->state, "%s/state", d->path);
    rc = take_lock(d, e);
    if (rc == 0) {
        close_to_others(d->path);
    }
    rc = rc == 0 ? datadir_claim(d, role, e) : rc;
    rc = rc == 0 ? make_child(d->state, e) : rc;
    /* At every start: an earlier one may have been killed between creating an entry and this. */
    if (rc == 0 && !d->temporary && durable_sync_dir(d->path) != 0) {
        rc = datadir_fail(e, "sync", d->path);
    }
    if (rc != 0) {
        datadir_close(d);
    }
    return rc;
}

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
    (void)st;
    (void)type;
    (void)ftw;
    return remove(path);
}

static int datadir_remove_below(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
    return ftw->level == 0 ? 0 : remove_entry(path, st, type, ftw);
}

int datadir_clear_cache(const struct datadir *d, struct errmsg *e)
{
    return nftw(d->state, datadir_remove_below, 16, FTW_DEPTH | FTW_PHYS) == 0
               ? 0
               : datadir_fail(e, "empty", d->state);
}

void datadir_close(struct datadir *d)
{
    if (d->lock_fd >= 0) {
        (void)close(d->lock_fd); /* the kernel drops the lock */
        d->lock_fd = -1;
    }
    if (d->temporary && nftw(d->path, remove_entry, 16, FTW_DEPTH | FTW_PHYS) != 0) {
        log_warn("agent", "Cannot remove the temporary directory: path=%s error=%s", d->path,
                 strerror(errno));
    }
}

/* The id in @file. E_NOTFOUND: there is no such file. */
static int read_id(const char *file, char out[UUID_LEN + 1], struct errmsg *e)
{
    char text[256];
    struct buf content = BUF_INIT;
    const int rc = text_file_read(file, 64 * 1024, 0, &content, e);
    (void)snprintf(text, sizeof text, "%.*s", SLICE_ARGS(buf_slice(&content))); /* an ID fits */
    buf_fini(&content);
    if (rc != 0 && rc != E_INVAL) {
        err_prefix(e, "data directory: cannot read %s", file);
        return rc;
    }
    text[rc == 0 ? strcspn(text, " \t\r\n") : 0] = '\0';
    if (!uuid_valid(slice_str(text))) {
        return err_set(e, E_INVAL,
                       "%s: not a UUID; restore this server's node ID in the file (the log in "
                       "raft/ belongs to that ID), or start with an empty data directory",
                       file);
    }
    memcpy(out, text, UUID_LEN + 1);
    return 0;
}

static int write_id(const char *file, const char *id, struct errmsg *e)
{
    char line[UUID_LEN + 2];
    (void)snprintf(line, sizeof line, "%s\n", id); /* it fits */
    return datadir_store(file, line, e);
}

int datadir_node_id(const struct datadir *d,
                    const char *configured,
                    char out[UUID_LEN + 1],
                    struct errmsg *e)
{
    char file[PATH_MAX];
    (void)snprintf(file, sizeof file, "%s/node-id", d->path); /* fits: see the size of path */
    char stored[UUID_LEN + 1] = "";
    int rc = read_id(file, stored, e);
    if (rc != 0 && rc != E_NOTFOUND) {
        return rc;
    }
    if (configured != NULL) {
        for (size_t i = 0; i <= UUID_LEN; i++) {
            out[i] = slice_lower(configured[i]);
        }
    } else if (rc == 0) {
        memcpy(out, stored, UUID_LEN + 1);
    } else {
        uuid_make(out);
    }
    return strcmp(out, stored) == 0 ? 0 : write_id(file, out, e);
}

void datadir_agent_secret(const struct datadir *d, const char *node_id, char out[UUID_LEN + 1])
{
    char file[PATH_MAX];
    char line[2 * UUID_LEN + 3];
    struct errmsg e;
    (void)snprintf(file, sizeof file, "%s/agent-secret", d->path); /* fits: see the size of path */
    FILE *f = fopen(file, "re");
    char owner[UUID_LEN + 1];
    const bool is_stored = f != NULL && fscanf(f, "%36s %36s", out, owner) == 2 &&
                           strcmp(owner, node_id) == 0; /* a clone gets a secret of its own */
    if (f != NULL) {
        (void)fclose(f); /* only read from */
    }
    if (is_stored) {
        return;
    }
    uuid_make(out);
    (void)snprintf(line, sizeof line, "%s %s\n", out, node_id); /* it fits */
    if (datadir_store(file, line, &e) != 0) {
        log_warn("agent", "Cannot save the agent's secret: error=\"%s\"", e.text);
        out[0] = '\0';
    }
}

int datadir_wants_own_name(const struct datadir *d, bool *wants, struct errmsg *e)
{
    char id[PATH_MAX];
    char mark[PATH_MAX];
    (void)snprintf(id, sizeof id, "%s/node-id", d->path); /* both fit */
    (void)snprintf(mark, sizeof mark, "%s/own-name", d->path);
    if (access(id, F_OK) != 0 && errno == ENOENT) {
        *wants = true;
        return datadir_store(mark, "", e);
    }
    *wants = access(mark, F_OK) == 0;
    return 0;
}
