/* Up to which log entry clients may have seen the state. A server that starts goes back to its
 * checkpoint; before it answers it applies its own log up to here, so that nobody sees the state go
 * back. Header for registry/ only.
 *
 * The note is not synced: the death of the process leaves it as it is, and after a power cut it may
 * be too old, which does no harm. It counts in the file that it was written to, not in a copy:
 * whoever copies files one by one gets a note that is newer than the log. */
#ifndef REGISTRY_SHOWN_H_
#define REGISTRY_SHOWN_H_

#include "registry/storage/files.h"

struct shown {
    int fd;
    struct file_id id;
    uint64_t index; /* as noted; 0: nothing is known */
};

/* Open or make the note in @dir, and read it. */
int shown_open(struct shown *s, const char *dir, struct errmsg *e);
/* Before a transaction that holds the entry @index can be read. A failure ends the process. */
void shown_set(struct shown *s, uint64_t index);
void shown_close(struct shown *s); /* also when it was never opened: then its fd is -1 */

#endif
