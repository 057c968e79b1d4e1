/* Row versions. Header for registry/ only; history.h decides how long they are retained.
 *
 * Each change has a number, the registry index. The writer keeps the previous version of every row
 * that a numbered change writes. A reader that moves to a number sees each row as it was after that
 * change, through the functions of tables.h, so every query also works on history.
 *
 * Only the tables that queries need are versioned (mvcc_rows.h); the others show their current
 * rows. T_BY_STATE is one of those, because it would triple the cost of a check result.
 * reg_state_checks() reads the checks instead. */
#ifndef REGISTRY_STORAGE_MVCC_H_
#define REGISTRY_STORAGE_MVCC_H_

#include "base/log/log.h"
#include "base/vector.h"
#include "registry/storage/tables.h"

#define MVCC_NUMBER_MAX ((UINT64_MAX >> 8) - 1) /* keys have 7 bytes for a number */

/* Identifies a row of a table. */
struct mvcc_row {
    enum table table;
    struct slice key;
};

/* Start the change @number at the Unix time @ms; neither decreases. 0 disables versioning. @by is
 * the encoded author (author.h) or empty, and is borrowed until the next call or the entry ends. */
void tx_history_begin(struct tx *tx, uint64_t number, int64_t ms, struct slice by);
/* Repair the journal's times after a clock that ran ahead was corrected. Call it before the first
 * tx_history_begin() of an entry at @now_ms, @passed_ms after the previous entry by the log clock.
 */
void mvcc_rewind(struct tx *tx, int64_t now_ms, int64_t passed_ms);
/* End the log entry. */
void tx_history_end(struct tx *tx);
/* Write the history that is only in memory, so that the data file is complete. */
void mvcc_write(struct tx *tx);
/* Examine about @rows rows, continuing from the previous call, and delete the versions that ended
 * at or before the change @upto. Returns true when none is left. */
bool mvcc_expire(struct tx *tx, uint64_t upto, unsigned rows);
/* Return the size of the history in bytes, including the change log's index. */
uint64_t mvcc_size(struct tx *tx);

/* Show the state after the change @number until tx_read_end(). 0 selects the current state. */
void tx_read_at(struct tx *tx, uint64_t number);
uint64_t tx_read_index(const struct tx *tx);
/* Reconstructed rows are allocated, and stay valid until tx_read_end(). tx_mvcc_release() frees
 * those that were allocated since tx_mvcc_mark() returned @mark. */
const void *tx_mvcc_mark(const struct tx *tx);
void tx_mvcc_release(struct tx *tx, const void *mark);
/* Exit the process unless @ok, the result of an allocation. */
static inline void mvcc_require_memory(bool ok)
{
    if (!ok) {
        log_fatal("registry", "Out of memory for the history");
    }
}

enum { JOURNAL_ROW_SIZE = 1500 }; /* after this many bytes, the next change starts a new row */

/* A row of the journal, which holds changes of one log entry. */
struct journal_row {
    uint64_t first, last;
    int64_t ms;
    struct rd items; /* those that journal_item_next() has not returned yet */
};
/* Find the last row that starts at or before @number, or that is not later than @ms. */
bool journal_at(struct tx *tx, uint64_t number, struct journal_row *out);
bool journal_at_time(struct tx *tx, int64_t ms, struct journal_row *out);
/* Find the first row that starts at or after @number. */
bool journal_from(struct tx *tx, uint64_t number, struct journal_row *out);
/* Return the first recorded change of the log entry that has the change @number. A change that the
 * journal lacks is treated as part of the previous row, even if that is of an earlier entry. An
 * entry that ends with a full row cannot be distinguished from a next one with the same time. */
uint64_t journal_entry_start(struct tx *tx, uint64_t number);
/* Return the nearest number in the journal from @number on in the given direction, or 0. */
uint64_t journal_seek(struct tx *tx, uint64_t number, bool backward);

struct mvcc_command {
    int64_t ms;
    struct slice author; /* encoded (author.h), or empty */
};
typedef void (*mvcc_row_fn)(void *arg, struct mvcc_row row);
/* Return the time and author of the change @number. Unless @each is NULL, call it for the records
 * that the change wrote. */
struct mvcc_command mvcc_read_command(struct tx *tx, uint64_t number, mvcc_row_fn each, void *arg);

/* As tx_get(), for a record that had the value @next one change later. This is faster. */
bool mvcc_get_previous(struct tx *tx, struct mvcc_row row, struct slice next, struct slice *value);
/* Return the last change up to @number that stored a version of the row in T_VERSIONS, or 0. */
uint64_t mvcc_last_version(struct tx *tx, struct mvcc_row row, uint64_t number);
/* Return whether the row exists now or has a version in T_VERSIONS. */
bool mvcc_ever_existed(struct tx *tx, struct mvcc_row row);

/* An entry of T_VERSIONS: the state of a row before the change @number. */
struct mvcc_entry {
    struct mvcc_row row;
    uint64_t number;
    struct slice value; /* as stored (enum mvcc_form), unless a function returns it decoded */
};
/* Advance @entry, which is initially zero, to the next version that a change after @after ended, of
 * a row that starts with the key of @prefix. Versions are sorted by key and number. For a table
 * without stamps (mvcc_rows.h) they cover all changes. The decoded value of an absent row is empty.
 */
bool mvcc_next_version(struct tx *tx,
                       struct mvcc_row prefix,
                       uint64_t after,
                       struct mvcc_entry *entry);

#endif
