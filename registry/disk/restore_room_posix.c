/* What a restore takes of a disk:
 *
 *     the archive       on the server that was given it, until it is restored
 *     the new state     with a quarter more, as its pages are not full; the old one is there still
 *     the log           between two checkpoints; others leave that room anyway (reg_spool_room())
 *
 * What is free in the file of the state is used first. While a server is older, each row is there
 * three times: in the log, staged and in its place. */
#include <inttypes.h>
#include <unistd.h>

#include "registry/core/state.h"
#include "registry/disk/disk.h"
#include "registry/disk/restore_room.h"
#include "registry/history/history_writer.h"
#include "registry/snapshot/snapshot.h"

enum {
    LOOK_SIZE = 64 * 1024,
    PAST_COPIES = 8, /* an archive has whole what is stored as differences */
    MB = 1000000
};

uint64_t reg_restore_max(uint64_t state_max)
{
    return state_max == 0 ? UINT64_MAX : state_max + state_max / 4;
}

uint64_t reg_restore_max_past(const struct reg *r, uint64_t state_max)
{
    return state_max == 0 ? UINT64_MAX
                          : reg_restore_max(state_max) + PAST_COPIES * history_size_max(r);
}

/* Bytes of the disk that the state's file has and does not use. Where it has holes there are none.
 */
static uint64_t free_inside(struct reg *r)
{
    struct reg_space s;
    reg_space(r, &s);
    struct tables *t = reg_tables_ref(r);
    const uint64_t disk = tables_on_disk(t);
    tables_unref(t);
    return disk > s.used + s.aside ? disk - s.used - s.aside : 0;
}

static uint64_t needed(struct reg *r, uint64_t bytes)
{
    uint64_t all = bytes + bytes / 4;
    uint64_t there = free_inside(r);
    return all > there ? all - there : 0;
}

static int no_room(uint64_t need, uint64_t room, struct errmsg *e)
{
    return err_set(e, E_NOSPACE,
                   "restoring this snapshot needs %" PRIu64
                   " MB of free space in each server's data directory, but this server has %" PRIu64
                   " MB; free some space and try again",
                   need / MB + 1, room / MB);
}

int reg_restore_room(struct reg *r, int fd, uint64_t bytes, struct errmsg *e)
{
    uint64_t room = fd < 0 ? UINT64_MAX : reg_spool_room(fd);
    return needed(r, bytes) <= room ? 0 : no_room(needed(r, bytes), room, e);
}

static int note_past(void *has_past, const struct state_header *h, struct slice body)
{
    (void)body;
    *(bool *)has_past = reg_snapshot_past(h) != 0;
    return 0;
}

/* The size of state.bin, which stands near the beginning, as does what tables it has; 0: not there,
 * or it is no archive. */
static uint64_t find_size(int fd, bool *has_past)
{
    const struct state_visitor visitor = {note_past, state_pass_over.row, has_past};
    struct archive_reader *reader = archive_reader_new(&visitor, UINT64_MAX);
    char bytes[LOOK_SIZE];
    ssize_t n = pread(fd, bytes, sizeof bytes, 0);
    uint64_t done;
    uint64_t size = 0;
    if (reader != NULL && n > 0) {
        (void)archive_reader_feed(reader, slice_of(bytes, (size_t)n), NULL); /* told at the end */
        archive_reader_progress(reader, &done, &size);
    }
    archive_reader_free(reader);
    return size;
}

int reg_restore_look(struct reg *r,
                     int fd,
                     uint64_t announced,
                     uint64_t state_max,
                     struct errmsg *e)
{
    bool has_past = false;
    uint64_t size = find_size(fd, &has_past);
    uint64_t room = reg_spool_room(fd);
    uint64_t need = needed(r, size) + announced;
    if (size > (has_past ? reg_restore_max_past(r, state_max) : reg_restore_max(state_max))) {
        return err_set(e, E_TOOBIG,
                       "the snapshot contains %" PRIu64
                       " MB of data, but limits.state_max_size allows %" PRIu64
                       " MB; raise the limit on each server",
                       size / MB + 1, state_max / MB);
    }
    return need <= room ? 0 : no_room(need, room, e);
}
