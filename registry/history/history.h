/* For how long the past is kept (mvcc.h), and which change was the last one at a time.
 *
 * Times are those of the log, the leader's time of day. What is kept begins at the
 * *floor*: the index from which on every read of the past is whole. The leader raises it for all
 * servers with time, or when the past takes more room than it may; a restore sets it to now. Rows
 * behind it go little by little, with the entries that are applied. */
#ifndef REGISTRY_HISTORY_HISTORY_H_
#define REGISTRY_HISTORY_HISTORY_H_

#include "base/err.h"
#include "registry/store.h"

/* The command: forget something of what is remembered. */
enum reg_history_verb {
    REG_HISTORY_FORGET = 1, /* all that was before the change @index; a leader's */
    /* What @key said before the change @index, in REG_PURGE_VERSIONS versions. */
    REG_HISTORY_PURGE_KEY,
    /* The name of the token with the accessor @key, in a limited number of the versions that
     * ended at or before the change @index. 0 selects the newest versions. */
    REG_HISTORY_PURGE_TOKEN
};
enum { REG_PURGE_VERSIONS = 100 };
struct reg_history_op {
    uint8_t verb; /* enum reg_history_verb */
    uint64_t index;
    struct slice key;
};
void reg_command_history(struct buf *b, const struct reg_history_op *c);
int reg_history_op_decode(struct slice body, struct reg_history_op *c); /* 0 or E_CORRUPT */
/* Return the index for the REG_HISTORY_PURGE_TOKEN that follows the applied one with @index, or 0
 * if no version is left. Call it between reg_read_begin() and reg_read_end(). */
uint64_t reg_purge_token_next(struct reg_reader *rd, struct slice accessor, uint64_t index);
/* On the leader, any thread: is there too much, or too old a past? Then @cmd gets the command. */
bool reg_history_due(struct reg *r, struct buf *cmd);

/* What is remembered. */
struct reg_history {
    uint64_t from_index; /* the floor; 0: nothing is */
    int64_t from_ms;     /* when that was */
    uint64_t bytes;      /* that it takes */
};
/* Between reg_read_begin() and reg_read_end(), before it went back. */
void reg_history(struct reg_reader *rd, struct reg_history *out);

/* The index of the last change up to @ms, in Unix time; that of now if it is in the future. 0: it
 * is not remembered. */
uint64_t reg_index_at(struct reg_reader *rd, int64_t ms);
/* When the change @index was, in ms; 0: it is not remembered. */
int64_t reg_time_of(struct reg_reader *rd, uint64_t index);
/* Until reg_read_end() all look-ups see what was there after the change @index. Indexes of
 * resources are at most that. E_NOTFOUND: that is not remembered, or it is in the future. */
int reg_read_at(struct reg_reader *rd, uint64_t index);
/* Each bracket of @rd from now on begins with reg_read_at(@index); 0: none does. Only while that is
 * remembered: else it shows what is. */
void reg_reader_stay(struct reg_reader *rd, uint64_t index);
/* Did this one go back? */
bool reg_read_is_historical(const struct reg_reader *rd);

#endif
