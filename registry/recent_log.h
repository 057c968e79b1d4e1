/* A log of the most recent writes, in memory. Only registry/ may use this header.
 *
 * It lets a reader update an earlier result instead of computing it again. The log is local to one
 * server, and never affects a result. It can contain writes that were rolled back or are not yet
 * committed, so an entry only names a row, which the reader then reads in its own transaction.
 *
 * A position is the number of entries before it. The log keeps between RECENT_LOG_ENTRIES and twice
 * as many entries. All functions are thread-safe. */
#ifndef REGISTRY_RECENT_LOG_H_
#define REGISTRY_RECENT_LOG_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

enum { RECENT_LOG_ENTRIES = 2048, RECENT_LOG_KEY_MAX = 511 };

struct recent_log;

struct recent_entry {
    uint64_t tag; /* the writer defines the meaning of all fields */
    uint8_t kind;
    struct slice key;
};

/* Returns NULL if memory is exhausted. */
struct recent_log *recent_log_new(void);
void recent_log_free(struct recent_log *log); /* accepts NULL */

/* Appends a copy of @entry. If memory is exhausted or the key is too long, it resets the log. */
void recent_log_add(struct recent_log *log, const struct recent_entry *entry);
/* Discards all entries, and invalidates all earlier positions. Call it for a write that entries
 * cannot describe, before that write becomes visible. */
void recent_log_reset(struct recent_log *log);
/* Declares that new read transactions see the writes of all entries. */
void recent_log_commit(struct recent_log *log);

/* Returns the position of the last recent_log_commit(). It is never 0. */
uint64_t recent_log_committed(const struct recent_log *log);
/* Returns the position after the last entry. */
uint64_t recent_log_end(struct recent_log *log);

/* Calls @visit for the entries from the position @since on, newest first, until it returns false.
 * The log is locked meanwhile. Returns true if every entry since that position was visited. */
bool recent_log_visit(struct recent_log *log,
                      uint64_t since,
                      bool (*visit)(void *arg, const struct recent_entry *entry),
                      void *arg);

#endif
