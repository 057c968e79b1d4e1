/* Reads of earlier states, and the mapping between indexes and times.
 *
 * History starts at the *floor*: the oldest index at which every read is complete.
 * registry/history/ records the history and raises the floor. */
#ifndef REGISTRY_CORE_HISTORY_READ_H_
#define REGISTRY_CORE_HISTORY_READ_H_

#include "registry/core/reader.h"

struct reg_history {
    uint64_t from_index; /* the floor; 0: there is no history */
    int64_t from_ms;     /* the time of the floor */
    uint64_t bytes;
};

/* Describe the retained history. Call this and the next five between reg_read_begin() and
 * reg_read_end(). */
void reg_history(struct reg_reader *reader, struct reg_history *out);
/* Return the index of the last change at or before @ms, or 0 if @ms precedes the floor. */
uint64_t reg_index_at(struct reg_reader *reader, int64_t ms);
/* Return the time of the change @index, or 0 if it precedes the floor. */
int64_t reg_time_of(struct reg_reader *reader, uint64_t index);
/* Return the last index before the log entry of the change @index, or an earlier index if the
 * entry's start is unknown. The result is never below the floor. */
uint64_t reg_index_before_entry(struct reg_reader *reader, uint64_t index);
/* Show the state as of @index until reg_read_end(). The indexes of resources are capped at @index.
 * Returns E_NOTFOUND if @index precedes the floor or is in the future. */
int reg_read_at(struct reg_reader *reader, uint64_t index);
/* Call @read while the reader shows the state as of @index, or its own state if reg_read_at()
 * fails. The reader then returns to its own state. */
void reg_read_earlier(struct reg_reader *reader, uint64_t index, void (*read)(void *), void *arg);
/* Make each later reg_read_begin() call reg_read_at(@index); 0 ends that. If that call fails, the
 * reader shows the current state. */
void reg_reader_stay(struct reg_reader *reader, uint64_t index);
/* Return whether the reader shows an earlier state. */
bool reg_read_is_historical(const struct reg_reader *reader);

/* The remaining declarations are for registry/ only. */

struct tx;
/* The row of T_META that holds the floor: u64 index, i64 time. */
extern const struct slice history_floor_key;
/* Return the floor and its time, or zeros without history. It works in any transaction. */
struct reg_history history_floor(struct tx *tx);

#endif
