/* The lineage of a log: the terms that it consists of, each with a unique ID. Pure.
 *
 * Raft assumes that two entries with the same index and term are equal. That fails if servers lose
 * their votes, as after a forced recovery or a restored disk, because a term number can then be
 * used twice. Each leader therefore writes a random ID into the barrier that starts its term. Two
 * entries with the same index and term ID are equal, and so are all entries before them. */
#ifndef RAFT_ADMISSION_LINEAGE_H_
#define RAFT_ADMISSION_LINEAGE_H_

#include <stdbool.h>

#include "base/buf.h"
#include "raft/log/entrymap.h"

enum { LINEAGE_TERMS_MAX = 1024 }; /* older terms are dropped */

struct log_position {
    uint64_t index;
    uint64_t term;
};

struct lineage {
    uint64_t last; /* the index of the last entry; 0 if there is none */
    uint32_t n;
    struct entrymap_term terms[LINEAGE_TERMS_MAX]; /* ascending by index and by term */
};

/* Returns the number of forced recoveries before @term (raft/membership/recover.c). */
static inline uint64_t lineage_epoch(uint64_t term)
{
    return term >> 32;
}

/* Returns the term of the last entry, or zeros. */
struct entrymap_term lineage_last_term(const struct lineage *lineage);
/* Returns the term of the entry @index, or 0 if @lineage does not cover it. */
uint64_t lineage_term_at(const struct lineage *lineage, uint64_t index);

/* Shortens or extends @lineage so that it ends with the entry @index of @term. If it does not lead
 * to that entry, only the entry remains, with an unknown ID. */
void lineage_end_at(struct lineage *lineage, uint64_t index, uint64_t term);
/* Fits a stored @base to the files of a starting server. It then ends at the @snapshot, or at the
 * last @applied entry if a state transfer has put the store ahead of the @log. */
void lineage_resume(struct lineage *base,
                    const struct entrymap *log,
                    struct log_position snapshot,
                    struct log_position applied);
/* Returns true if @log reaches the end of @base. After a state transfer, it may not yet. */
bool lineage_is_in_log(const struct lineage *base, const struct entrymap *log);
/* Sets @lineage to @base, which is committed, and the entries of @log that continue it. Returns
 * true if the last term has changed since the previous call. */
bool lineage_update(struct lineage *lineage,
                    const struct lineage *base,
                    const struct entrymap *log);

/* Returns true if @a and @b use one term number for different entries. */
bool lineage_reuses_term(const struct lineage *a, const struct lineage *b);
/* Returns true if no log can contain both the entries of @lineage up to @end, and the entry @index
 * of @term. */
bool lineage_excludes(const struct lineage *lineage, uint64_t end, uint64_t index, uint64_t term);

void lineage_encode(struct buf *out, const struct lineage *lineage);
/* Returns false if the input is truncated or out of order. @lineage is then empty. */
bool lineage_decode(struct rd *in, struct lineage *lineage);

#endif
