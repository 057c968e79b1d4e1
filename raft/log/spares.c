/* Each change of a name is synced before the next, so the numbers have no gap. Were there one, what
 * lies behind it would be replaced in time. */
#include "raft/log/spares.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

enum { PATH = 4096 };

static int spares_path(const struct spares *s, unsigned number, char out[PATH], struct errmsg *e)
{
    return snprintf(out, PATH, "%s/spare-%u", s->dir, number) < PATH
               ? 0
               : err_set(e, E_INVAL, "the path %s is too long", s->dir);
}

void spares_init(struct spares *s, const struct file_ops *ops, const char *dir)
{
    *s = (struct spares){.ops = ops, .dir = dir};
    char path[PATH];
    while (s->n < SPARES_MAX && spares_path(s, s->n + 1, path, NULL) == 0) {
        int fd = ops->open(path, O_RDONLY, 0);
        if (fd < 0) {
            return; /* one that cannot be opened is replaced */
        }
        (void)ops->close(fd); /* nothing was written */
        s->n++;
    }
}

static int spares_remove(const struct spares *s, const char *path, struct errmsg *e)
{
    return s->ops->unlink(path) == 0 && s->ops->sync_dir(s->dir) == 0
               ? 0
               : err_set(e, err_from_errno(errno), "cannot remove %s: %s", path, strerror(errno));
}

int spares_add(struct spares *s, const char *path, struct errmsg *e)
{
    char to[PATH];
    if (s->n == SPARES_MAX) {
        return spares_remove(s, path, e);
    }
    int rc = spares_path(s, s->n + 1, to, e);
    if (rc == 0 && (s->ops->rename(path, to) != 0 || s->ops->sync_dir(s->dir) != 0)) {
        rc = err_set(e, err_from_errno(errno), "cannot rename %s: %s", path, strerror(errno));
    }
    s->n += rc == 0;
    return rc;
}

int spares_clear(struct spares *s, struct errmsg *e)
{
    char path[PATH];
    bool removed = false;
    for (unsigned number = SPARES_MAX; number > 0; number--) { /* also those after a gap */
        const int rc = spares_path(s, number, path, e);
        if (rc != 0) {
            return rc;
        }
        if (s->ops->unlink(path) == 0) {
            removed = true;
        } else if (errno != ENOENT) {
            return err_set(e, err_from_errno(errno), "cannot remove %s: %s", path, strerror(errno));
        }
    }
    s->n = 0;
    if (removed && s->ops->sync_dir(s->dir) != 0) {
        return err_set(e, err_from_errno(errno), "cannot sync %s: %s", s->dir, strerror(errno));
    }
    return 0;
}

int spares_take(struct spares *s,
                const struct segment_header *header,
                uint64_t size,
                struct segment **out,
                struct errmsg *e)
{
    int rc = E_NOTFOUND;
    while (rc == E_NOTFOUND && s->n > 0) {
        char path[PATH];
        if ((rc = spares_path(s, s->n, path, e)) != 0) {
            return rc;
        }
        rc = segment_reuse(s->ops, s->dir, path, header, size, out, e);
        if (rc == E_NOTFOUND) { /* another version's size */
            int removed = spares_remove(s, path, e);
            rc = removed == 0 ? rc : removed;
        }
        s->n--;
    }
    return rc;
}
