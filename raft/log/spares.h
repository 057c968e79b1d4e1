/* Segments that are no longer needed, kept for the next ones (segment.h). For raft/log/ only.
 *
 * They are files "spare-1", "spare-2" and so on; the last is taken first. Versions that know none
 * leave them alone. */
#ifndef RAFT_LOG_SPARES_H_
#define RAFT_LOG_SPARES_H_

#include "base/err.h"
#include "raft/log/file.h"
#include "raft/log/segment.h"

/* A checkpoint makes two or three of them. */
enum { SPARES_MAX = 4 };

struct spares {
    const struct file_ops *ops;
    const char *dir; /* borrowed */
    unsigned n;
};

/* Look how many there are in @dir. */
void spares_init(struct spares *s, const struct file_ops *ops, const char *dir);
/* Keep the file @path, which was full; or remove it, if there are enough. Durably. E_IO ... */
int spares_add(struct spares *s, const char *path, struct errmsg *e);
/* Durably remove all spares. */
int spares_clear(struct spares *s, struct errmsg *e);
/* Make a segment of one that has @size bytes, as segment_create() does. E_NOTFOUND: there is none.
 */
int spares_take(struct spares *s,
                const struct segment_header *header,
                uint64_t size,
                struct segment **out,
                struct errmsg *e);

#endif
