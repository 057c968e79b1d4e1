/* Versions with data format 1 kept the state like this:
 *
 *     live/data.mdb         the state, never synced
 *     live/boot             boot id of the kernel under which it was last opened
 *     live/clean            it was synced and closed
 *     checkpoint-<n>.mdb    synced copy of what came up to log entry n
 *
 * The live file counts if this kernel has not restarted since, or if it was closed clean; else the
 * newest copy does. The one that counts gets a second name, as the data file of a new checkpoint.
 * Then the old names go. */
#include "registry/convert/old_files.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/log/log.h"
#include "registry/disk/checkpoint.h"

enum { BOOT_ID_SIZE = 64 };

struct old_state {
    char path[FILE_PATH_SIZE]; /* "": there is none */
    struct state s;
    struct tables_root root;
};

/* Is the content of @path that of @other? */
static bool same_line(const char *path, const char *other)
{
    char got[2][BOOT_ID_SIZE] = {{0}};
    const char *const paths[] = {path, other};
    for (int i = 0; i < 2; i++) {
        int fd = open(paths[i], O_RDONLY | O_CLOEXEC);
        ssize_t n = fd < 0 ? -1 : read(fd, got[i], BOOT_ID_SIZE - 1);
        if (fd >= 0) {
            (void)close(fd); /* only read */
        }
        if (n <= 0) {
            return false;
        }
    }
    return strcmp(got[0], got[1]) == 0;
}

/* The number in "checkpoint-<n>.mdb"; false for any other name. */
static bool copy_number(const char *name, uint64_t *index)
{
    int end = 0;
    return sscanf(name, "checkpoint-%20" SCNu64 ".mdb%n", index, &end) == 1 && end > 0 &&
           name[end] == '\0';
}

/* The newest copy, *@any: is there one? With @remove all go. */
static int look_at_copies(const char *dir,
                          bool remove,
                          uint64_t *newest,
                          bool *any,
                          struct errmsg *e)
{
    DIR *d = opendir(dir);
    if (d == NULL) {
        return file_fail(e, "list", dir);
    }
    struct dirent *de;
    uint64_t index;
    *any = false;
    while ((de = readdir(d)) != NULL) {
        if (!copy_number(de->d_name, &index)) {
            continue;
        }
        if (remove) {
            (void)unlinkat(dirfd(d), de->d_name, 0); /* tried again at the next start */
        } else if (!*any || index > *newest) {
            *newest = index;
            *any = true;
        }
    }
    (void)closedir(d);
    return 0;
}

/* Take @path for the state if it holds more than what was found so far. */
static int old_consider(struct old_state *best, const char *path, struct errmsg *e)
{
    struct old_state found = {.path = ""};
    int rc = checkpoint_inspect(path, &found.s, &found.root, e);
    if (rc == 0 && (best->path[0] == '\0' || found.s.raft_index > best->s.raft_index)) {
        (void)snprintf(found.path, sizeof found.path, "%s", path); /* of the same size */
        *best = found;
    }
    return rc;
}

/* The live file may be empty or damaged: then the copy counts, or the log has it all. */
static int old_consider_live(struct old_state *best, const char *path, struct errmsg *e)
{
    struct errmsg why = {""};
    int rc = old_consider(best, path, &why);
    if (rc == E_CORRUPT) {
        log_warn("registry", "Ignoring a corrupt state file: error=\"%s\"", why.text);
        return 0;
    }
    return rc == 0 ? 0 : err_set(e, rc, "%s", why.text);
}

static int old_find_best(const char *dir, struct old_state *best, struct errmsg *e)
{
    char live[FILE_PATH_SIZE];
    char boot[FILE_PATH_SIZE];
    char clean[FILE_PATH_SIZE];
    char copy[FILE_PATH_SIZE];
    char name[64];
    uint64_t newest = 0;
    bool any;
    int rc = file_join(live, dir, "live/data.mdb", e);
    if (rc != 0 || (rc = file_join(boot, dir, "live/boot", e)) != 0 ||
        (rc = file_join(clean, dir, "live/clean", e)) != 0 ||
        (rc = look_at_copies(dir, false, &newest, &any, e)) != 0) {
        return rc;
    }
    if (file_exists(live) &&
        (file_exists(clean) || same_line(boot, "/proc/sys/kernel/random/boot_id"))) {
        rc = old_consider_live(best, live, e);
    }
    if (rc == 0 && any) {
        (void)snprintf(name, sizeof name, "checkpoint-%" PRIu64 ".mdb", newest); /* it fits */
        rc = file_join(copy, dir, name, e);
        if (rc == 0 && (best->path[0] == '\0' || newest > best->s.raft_index)) {
            rc = old_consider(best, copy, e);
        }
    }
    return rc;
}

/* Make it the data file of a new checkpoint. */
static int old_take_over(const char *dir,
                         const struct old_state *old,
                         struct checkpoint *c,
                         struct errmsg *e)
{
    char to[FILE_PATH_SIZE];
    uint64_t number = c->number + 1;
    int rc = data_path(to, dir, number, e);
    if (rc != 0) {
        return rc;
    }
    (void)unlink(to); /* left by a start that was cut off */
    if ((rc = file_sync(old->path, e)) != 0 || (rc = file_link(old->path, to, e)) != 0 ||
        (rc = file_sync_dir(dir, e)) != 0) {
        return rc;
    }
    *c = (struct checkpoint){
        .raft_index = old->s.raft_index, .raft_term = old->s.raft_term, .root = old->root};
    rc = checkpoint_name_file(c, dir, number, e);
    c->tables = 0; /* some may be missing, or not as they would be now */
    return rc == 0 ? checkpoint_store(dir, c, e) : rc;
}

int old_files_inspect(const char *dir, uint64_t *raft_index, struct errmsg *e)
{
    struct old_state best = {.path = ""};
    const int rc = old_find_best(dir, &best, e);
    *raft_index = best.s.raft_index;
    return rc;
}

int old_files_adopt(const char *dir, struct errmsg *e)
{
    char live_dir[FILE_PATH_SIZE];
    struct old_state best = {.path = ""};
    struct checkpoint c;
    uint64_t newest;
    bool any;
    int rc = checkpoint_load(dir, &c, e);
    rc = rc == 0 || rc == E_NOTFOUND ? old_find_best(dir, &best, e) : rc;
    if (rc == 0 && best.s.raft_index > c.raft_index) {
        rc = old_take_over(dir, &best, &c, e);
    }
    rc = rc == 0 ? file_join(live_dir, dir, "live", e) : rc;
    rc = rc == 0 ? file_remove_tree(live_dir, e) : rc;
    return rc == 0 ? look_at_copies(dir, true, &newest, &any, e) : rc;
}
