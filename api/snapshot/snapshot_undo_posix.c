/* The copies are files of registry/snapshot/snapshot_file.h, so each is verified and synced before
 * it gets its name. */
#include "api/snapshot/snapshot_undo.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "registry/snapshot/restore_options.h"
#include "registry/snapshot/snapshot_file.h"

enum { DISK_CHECK_BYTES = 4 * 1024 * 1024, NUMBER_DIGITS_MAX = 19 };

bool undo_id_parse(struct slice id, int64_t *number, struct slice *node)
{
    const struct slice digits = slice_digits(id);
    const uint64_t value = slice_to_u64_or(digits, INT64_MAX, 0);
    if (value == 0 || digits.len > NUMBER_DIGITS_MAX || digits.len + 1 >= id.len ||
        id.p[digits.len] != '@') {
        return false;
    }
    *number = (int64_t)value;
    *node = slice_from(id, digits.len + 1);
    return true;
}

/* The store's directory is in the data directory, whose path has at most 4,096 bytes. */
static void get_directory(const struct api_server *server, char out[UNDO_PATH_SIZE])
{
    reg_restore_undo_dir(server->store, out, UNDO_PATH_SIZE);
}

static int undo_set_path(struct undo_copy *copy, const char *directory, struct errmsg *e)
{
    struct buf path = BUF_INIT;
    snapshot_folder_name(&path, directory, copy->number);
    const bool fits = buf_ok(&path) && path.len <= sizeof copy->path;
    if (fits) {
        memcpy(copy->path, path.p, path.len);
    }
    buf_fini(&path);
    return fits ? 0 : err_set(e, E_TOOBIG, "the path of the data directory is too long");
}

/* The numbers of the copies always increase, so the highest is the newest whatever the clock says.
 */
static int64_t highest_number(const char *directory)
{
    return snapshot_folder_newest(directory, INT64_MAX - 1);
}

static int choose_name(struct undo_copy *copy, const char *directory, struct errmsg *e)
{
    const int64_t newest = highest_number(directory);
    const int64_t now = clock_wall_ns();
    copy->number = now > newest || newest == INT64_MAX ? now : newest + 1;
    return undo_set_path(copy, directory, e);
}

struct writer {
    struct snapshot_file *file;
    int directory_fd;
    size_t unchecked; /* bytes written since the free space was checked */
    struct errmsg e;
};

/* Stops before the copy uses the space that is reserved for the Raft log. */
static int write_bytes(void *arg, struct slice bytes)
{
    struct writer *w = arg;
    w->unchecked += bytes.len;
    if (w->unchecked >= DISK_CHECK_BYTES) {
        w->unchecked = 0;
        if (reg_spool_room(w->directory_fd) < DISK_CHECK_BYTES) {
            return err_set(&w->e, E_NOSPACE, "the disk of the data directory is nearly full");
        }
    }
    return snapshot_file_add(w->file, bytes, &w->e);
}

static int undo_write_archive(const char *directory,
                              const char *path,
                              const struct api_server *server,
                              struct reg_snapshot *snapshot,
                              struct errmsg *e)
{
    struct archive_meta meta;
    struct writer w = {.directory_fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC),
                       .unchecked = DISK_CHECK_BYTES};
    if (w.directory_fd < 0) {
        return err_set(e, err_from_errno(errno), "cannot open \"%s\": %s", directory,
                       strerror(errno));
    }
    const struct reg_snapshot_by by = {.server_id = server->node_id,
                                       .server_address = server->address,
                                       .wall_ns = clock_wall_ns()};
    int rc = snapshot_file_open(&w.file, path, e);
    if (rc == 0) {
        rc = reg_snapshot_put(snapshot, &(struct archive_sink){write_bytes, &w}, &by, e);
    }
    if (rc == 0) {
        rc = snapshot_file_keep(w.file, &meta, e);
    } else {
        snapshot_file_drop(w.file);
    }
    if (w.e.text[0] != '\0') {
        *e = w.e;
    }
    (void)close(w.directory_fd); /* only read */
    return rc;
}

int undo_copy_save(struct undo_copy *copy,
                   const struct api_server *server,
                   struct reg_snapshot *snapshot,
                   struct errmsg *e)
{
    char directory[UNDO_PATH_SIZE];
    struct undo_copy saved = *copy;
    get_directory(server, directory);
    int rc = snapshot_folder_make(directory, e);
    if (rc == 0 && saved.number == 0) {
        rc = choose_name(&saved, directory, e);
    }
    if (rc == 0) {
        rc = undo_write_archive(directory, saved.path, server, snapshot, e);
    }
    if (rc == 0) {
        *copy = saved;
    }
    return rc;
}

void undo_copy_remove(struct undo_copy *copy)
{
    if (copy->number != 0) {
        (void)unlink(copy->path); /* otherwise retention deletes it later */
        copy->number = 0;
    }
}

void undo_copies_prune(const struct api_server *server)
{
    char directory[UNDO_PATH_SIZE];
    struct errmsg e;
    unsigned removed;
    get_directory(server, directory);
    if (snapshot_folder_tidy(directory, highest_number(directory), UNDO_COPIES_KEPT, &removed,
                             &e) != 0) {
        log_warn("agent", "Cannot delete old undo copies: error=\"%s\"", e.text);
    }
}

int undo_copy_open(const struct api_server *server, int64_t number, int *fd, struct errmsg *e)
{
    char directory[UNDO_PATH_SIZE];
    struct undo_copy copy = {.number = number};
    get_directory(server, directory);
    const int rc = undo_set_path(&copy, directory, e);
    if (rc != 0) {
        return rc;
    }
    *fd = open(copy.path, O_RDONLY | O_CLOEXEC);
    if (*fd >= 0) {
        return 0;
    }
    if (errno == ENOENT) {
        return err_set(e, E_NOTFOUND,
                       "server %s has no undo copy %" PRId64
                       "; it keeps the copies of its last %d restores in \"%s\"",
                       server->node, number, UNDO_COPIES_KEPT, directory);
    }
    return err_set(e, err_from_errno(errno), "cannot open \"%s\": %s", copy.path, strerror(errno));
}
