/* The file "applied": u64 inode, u64 birth of this very file, u64 index, u64 check of the three. */
#include "registry/disk/shown.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/log/log.h"

enum { NUMBERS = 4 };

static uint64_t check_of(const uint64_t n[NUMBERS])
{
    return hash64_mix(hash64_mix(hash64_mix(HASH64_INIT ^ n[0]) ^ n[1]) ^ n[2]);
}

int shown_open(struct shown *s, const char *dir, struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    uint64_t n[NUMBERS] = {0};
    int rc = file_join(path, dir, "applied", e);
    if (rc != 0) {
        return rc;
    }
    s->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (s->fd < 0) {
        return file_fail(e, "open", path);
    }
    if ((rc = file_identify(path, &s->id, e)) != 0) {
        return rc;
    }
    bool good = pread(s->fd, n, sizeof n, 0) == (ssize_t)sizeof n && n[3] == check_of(n) &&
                n[0] == s->id.inode && n[1] == (uint64_t)s->id.born_ns;
    s->index = good ? n[2] : 0;
    return 0;
}

void shown_set(struct shown *s, uint64_t index)
{
    uint64_t n[NUMBERS] = {s->id.inode, (uint64_t)s->id.born_ns, index, 0};
    n[3] = check_of(n);
    errno = ENOSPC; /* what a short write means */
    if (pwrite(s->fd, n, sizeof n, 0) != (ssize_t)sizeof n) {
        log_fatal("registry", "Cannot record the applied index, exiting: error=\"%s\"",
                  strerror(errno));
    }
}

void shown_close(struct shown *s)
{
    if (s->fd >= 0) {
        (void)close(s->fd); /* nothing waits to be written */
    }
}
