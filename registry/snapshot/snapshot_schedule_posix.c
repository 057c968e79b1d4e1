/* Snapshots have no cluster ID, and a rebuilt cluster with configured node IDs would have the same
 * one. Instead, each serfHealth check has a stamp: the index and the time of its last status
 * change. Two snapshots with a common stamp are from one cluster. They are from different clusters
 * if the older one lacks a stamp although it has reached that stamp's index.
 *
 * Files are read only up to the end of the checks, which precede the keys. */
#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/log/log.h"
#include "registry/model.h"
#include "registry/query/members.h"
#include "registry/snapshot/snapshot_file.h"
#include "registry/snapshot/snapshot_schedule.h"

enum {
    STAMPS_MAX = 16,
    SUBDIRECTORIES_MAX = 8,
    DAMAGED_MAX = SNAPSHOT_RETAIN_MAX, /* files that a search skips */
    NAME_ROOM = 64,                    /* for the name of a file or a subdirectory */
    DIR_SIZE = PATH_MAX - NAME_ROOM
};

enum summary_kind {
    SUMMARY_NONE,   /* the file is missing or damaged */
    SUMMARY_OPAQUE, /* it is unreadable or from Consul */
    SUMMARY_READ
};

struct summary {
    enum summary_kind kind;
    int64_t date_ns;
    uint64_t index;
    unsigned checks_table;
    struct reg_since stamps[STAMPS_MAX]; /* the oldest ones; only for the new snapshot */
    unsigned n_stamps;
    const struct summary *saved; /* the new snapshot, or NULL if this is its summary */
    bool shares_stamp;           /* with `saved` */
};

static int summary_on_header(void *arg, const struct state_header *header, struct slice body)
{
    struct summary *summary = arg;
    (void)body;
    summary->index = header->index;
    for (unsigned i = 0; i < header->n_tables; i++) {
        if (strcmp(header->tables[i], "checks") == 0) {
            summary->checks_table = i + 1;
        }
    }
    return 0;
}

static void summary_keep_stamp(struct summary *summary, struct reg_since stamp)
{
    if (summary->n_stamps < STAMPS_MAX) {
        summary->stamps[summary->n_stamps++] = stamp;
        return;
    }
    struct reg_since *newest = &summary->stamps[0];
    for (unsigned i = 1; i < STAMPS_MAX; i++) {
        newest = summary->stamps[i].index > newest->index ? &summary->stamps[i] : newest;
    }
    *newest = stamp.index < newest->index ? stamp : *newest;
}

static int summary_on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct summary *summary = arg;
    struct reg_check check;
    (void)key;
    if (table != summary->checks_table) {
        return table < summary->checks_table ? 0 : E_CANCELED;
    }
    if (reg_check_decode(value, &check) != 0 || !slice_is(check.check_id, REG_SERF_HEALTH)) {
        return 0;
    }
    const struct reg_since stamp = reg_since_of(&check);
    const struct summary *saved = summary->saved;
    if (saved == NULL && stamp.ms != 0) {
        summary_keep_stamp(summary, stamp);
    }
    for (unsigned i = 0; saved != NULL && i < saved->n_stamps; i++) {
        if (saved->stamps[i].index == stamp.index && saved->stamps[i].ms == stamp.ms) {
            summary->shares_stamp = true;
        }
    }
    return 0;
}

/* Fills @summary from the file @path. Returns an error only for a fault that may be temporary. */
static int summary_read(struct summary *summary, const char *path, struct errmsg *e)
{
    const struct state_visitor visitor = {summary_on_header, summary_on_row, summary};
    FILE *file = fopen(path, "rbe");
    if (file == NULL) {
        const int error = errno;
        summary->kind = error == ENOENT ? SUMMARY_NONE : SUMMARY_OPAQUE;
        return error == ENOENT || error == EACCES
                   ? 0
                   : err_set(e, err_from_errno(error), "cannot read %s: %s", path, strerror(error));
    }
    struct archive_reader *reader = archive_reader_new(&visitor, UINT64_MAX);
    int rc = reader == NULL ? E_NOMEM : 0;
    while (rc == 0 && !feof(file)) {
        char piece[16384];
        const size_t size = fread(piece, 1, sizeof piece, file);
        rc = ferror(file) ? E_IO : archive_reader_feed(reader, slice_of(piece, size), NULL);
    }
    if (rc == 0) {
        struct archive_meta meta;
        uint64_t rows;
        rc = archive_reader_end(reader, &meta, &rows, NULL);
    }
    archive_reader_free(reader);
    (void)fclose(file); /* it was only read */
    summary->kind = rc == E_UNSUPPORTED ? SUMMARY_OPAQUE : SUMMARY_NONE;
    if (rc == 0 || rc == E_CANCELED) {
        summary->kind = SUMMARY_READ;
    }
    return rc == E_NOMEM || rc == E_IO ? err_set(e, rc, "cannot read %s: %s", path, err_text(rc))
                                       : 0;
}

/* Summarizes the newest or the oldest undamaged snapshot in @dir, and compares it with @saved. */
static int summary_find(struct summary *out,
                        const char *dir,
                        bool newest,
                        const struct summary *saved,
                        struct errmsg *e)
{
    int rc = 0;
    int64_t date_ns = newest ? INT64_MAX : 0;
    *out = (struct summary){.kind = SUMMARY_NONE};
    for (unsigned i = 0; rc == 0 && out->kind == SUMMARY_NONE && i < DAMAGED_MAX; i++) {
        date_ns =
            newest ? snapshot_folder_newest(dir, date_ns - 1) : snapshot_folder_next(dir, date_ns);
        if (date_ns == 0) {
            break;
        }
        struct buf path = BUF_INIT;
        snapshot_folder_name(&path, dir, date_ns);
        *out = (struct summary){.date_ns = date_ns, .saved = saved};
        rc = buf_ok(&path) ? summary_read(out, path.p, e)
                           : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        buf_fini(&path);
    }
    return rc;
}

/* Returns true unless there is evidence that @saved and @old are from different clusters. */
static bool summary_continues(const struct summary *saved, const struct summary *old)
{
    bool is_later = saved->kind == old->kind && saved->index >= old->index;
    for (unsigned i = 0; i < saved->n_stamps; i++) {
        is_later = is_later && saved->stamps[i].index > old->index;
    }
    return old->shares_stamp || is_later;
}

/* Writes the path of subdirectory @number, or of the directory itself for 0. */
static void schedule_directory(const char *dir, int number, char out[DIR_SIZE])
{
    /* snapshot_schedule_begin() has checked the length. */
    (void)snprintf(out, DIR_SIZE, number == 0 ? "%s" : "%s/cluster-%d", dir, number);
}

/* Moves the snapshots of @dir to its subdirectory @number. */
static int schedule_set_aside(const char *dir, int number, struct errmsg *e)
{
    char target[DIR_SIZE];
    schedule_directory(dir, number, target);
    DIR *files = durable_mkdir(target, 0700) == 0 ? opendir(dir) : NULL;
    int error = files == NULL ? errno : 0;
    for (const struct dirent *file;
         files != NULL && error == 0 && (file = readdir(files)) != NULL;) {
        char from[PATH_MAX];
        char to[PATH_MAX];
        if (fnmatch("consul-*.snap", file->d_name, 0) == 0 &&
            snprintf(from, sizeof from, "%s/%s", dir, file->d_name) < PATH_MAX &&
            snprintf(to, sizeof to, "%s/%s", target, file->d_name) < PATH_MAX &&
            rename(from, to) != 0) {
            error = errno;
        }
    }
    if (files != NULL) {
        (void)closedir(files); /* it was only read */
    }
    if (error != 0 || durable_sync_dir(target) != 0) {
        return err_set(e, E_IO, "cannot move the earlier snapshots to %s: %s", target,
                       strerror(error != 0 ? error : errno));
    }
    log_info("snapshot", "Moved the snapshots from before the restore: directory=%s", target);
    return 0;
}

/* Returns the number of the directory for the saved snapshot, or an error. */
static int schedule_choose(const struct scheduled_snapshot *s,
                           uint64_t restore_index,
                           struct errmsg *e)
{
    struct summary saved = {.saved = NULL};
    struct summary previous = {.kind = SUMMARY_NONE}; /* the newest in the chosen directory */
    int rc = summary_read(&saved, s->path, e);
    int chosen = -1;
    int unused = -1;
    for (int number = 0; number <= SUBDIRECTORIES_MAX; number++) {
        char dir[DIR_SIZE];
        struct summary oldest;
        struct summary newest;
        schedule_directory(s->dir, number, dir);
        rc = rc == 0 ? summary_find(&oldest, dir, false, &saved, e) : rc;
        rc = rc == 0 ? summary_find(&newest, dir, true, &saved, e) : rc;
        if (rc != 0) {
            return rc;
        }
        /* An earlier release may have added this cluster's files to those of another cluster. */
        const bool matches = summary_continues(&saved, &newest) &&
                             summary_continues(&saved, &oldest) &&
                             (newest.shares_stamp || restore_index <= newest.index);
        if (number == 0 && (newest.kind == SUMMARY_NONE || (matches && newest.shares_stamp))) {
            return 0;
        }
        if (newest.kind == SUMMARY_NONE) {
            unused = unused < 0 ? number : unused;
        } else if (matches &&
                   (newest.shares_stamp == previous.shares_stamp ? newest.date_ns > previous.date_ns
                                                                 : newest.shares_stamp)) {
            chosen = number; /* without proof, the cluster that saved last is the likely one */
            previous = newest;
        }
    }
    /* The restore may have used an unrelated snapshot, so the earlier files must not expire. */
    if (chosen != 0 && unused > 0 && restore_index > previous.index) {
        return schedule_set_aside(s->dir, unused, e);
    }
    chosen = chosen < 0 ? unused : chosen;
    return chosen >= 0 ? chosen
                       : err_set(e, E_FULL,
                                 "%s holds the snapshots of %d other clusters; delete the "
                                 "cluster-* subdirectories that you do not need",
                                 s->dir, SUBDIRECTORIES_MAX + 1);
}

int64_t snapshot_schedule_newest(const char *dir, int64_t now_ns)
{
    int64_t newest_ns = 0;
    for (int number = 0; number <= SUBDIRECTORIES_MAX; number++) {
        char path[DIR_SIZE];
        schedule_directory(dir, number, path);
        const int64_t date_ns = snapshot_folder_newest(path, now_ns);
        newest_ns = date_ns > newest_ns ? date_ns : newest_ns;
    }
    return newest_ns;
}

int snapshot_schedule_begin(struct scheduled_snapshot *s, struct errmsg *e)
{
    if (strlen(s->dir) >= DIR_SIZE - NAME_ROOM) {
        return err_set(e, E_INVAL, "the path of the snapshot directory is too long");
    }
    (void)snprintf(s->path, sizeof s->path, "%s/consul-%" PRId64 ".snap" SNAPSHOT_PENDING, s->dir,
                   s->date_ns);
    return snapshot_folder_make(s->dir, e);
}

static int schedule_move(struct scheduled_snapshot *s, const char *dir, struct errmsg *e)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/consul-%" PRId64 ".snap", dir, s->date_ns); /* it fits */
    if (durable_mkdir(dir, 0700) != 0 || rename(s->path, path) != 0 || durable_sync_dir(dir) != 0) {
        return err_set(e, err_from_errno(errno), "cannot store %s: %s", path, strerror(errno));
    }
    memcpy(s->path, path, strlen(path) + 1);
    return 0;
}

int snapshot_schedule_finish(struct scheduled_snapshot *s,
                             const struct archive_meta *meta,
                             struct errmsg *e)
{
    char dir[DIR_SIZE];
    unsigned removed;
    const int number = schedule_choose(s, meta->restore_index, e);
    schedule_directory(s->dir, number, dir);
    int rc = number < 0 ? number : schedule_move(s, dir, e);
    if (rc != 0) {
        (void)unlink(s->path); /* if this fails, the next retention deletes it */
        return rc;
    }
    s->diverted = number > 0;
    if (s->diverted) {
        log_warn(
            "snapshot",
            "The snapshot directory holds snapshots of another cluster, or unreadable ones, so "
            "this cluster uses a subdirectory. If it replaces a lost cluster, restore the newest. "
            "Otherwise, move them away: "
            "directory=%s subdirectory=%s",
            s->dir, dir);
        rc = snapshot_folder_tidy(s->dir, s->date_ns, 0, &removed, e); /* only unfinished files */
    }
    return rc == 0 ? snapshot_folder_tidy(dir, s->date_ns, s->retain, &removed, e) : rc;
}
