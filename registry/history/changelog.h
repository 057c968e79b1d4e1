/* The story of what is registered: each change of a node, an instance, a check or a key, with what
 * was before, what came of it, and whose doing it was.
 *
 * It is read between reg_read_begin() and reg_read_end(), up to the moment that the reader is at
 * (history.h), as far back as history goes. A record that the caller cannot see (reg_read_as()) is
 * reported as absent, separately for the state before and the state after the change. */
#ifndef REGISTRY_HISTORY_CHANGELOG_H_
#define REGISTRY_HISTORY_CHANGELOG_H_

#include "registry/history/author.h"
#include "registry/history/history.h"
#include "registry/model.h"

enum reg_kind { REG_KIND_NODE, REG_KIND_SERVICE, REG_KIND_CHECK, REG_KIND_KV };

struct reg_record {
    union {
        struct reg_node node;
        struct reg_service service;
        struct reg_check check;
        struct reg_kv kv;
    };
};

struct reg_change {
    uint64_t index;
    int64_t ms; /* Unix time */
    struct reg_author by;
    enum reg_kind kind;
    bool existed, exists; /* before, after; not both are false */
    struct reg_record before, after;
};

/* In progress; from malloc(). Any number may be at once, each ended by reg_changelog_end() within
 * the bracket. What reg_changelog_next() yields, and what the reader looked up since, lives until
 * the next call of it, or reg_changelog_end(). */
struct reg_changelog;

/* All changes: those behind @index, oldest first; or from @index down, newest first. */
struct reg_changelog *reg_changelog_forward(struct reg_reader *rd, uint64_t index);
struct reg_changelog *reg_changelog_backward(struct reg_reader *rd, uint64_t index);
/* Only those of these kinds, 1 << enum reg_kind each; the others cost little then. NOTED: any that
 * came with a note. */
enum { REG_CHANGELOG_NOTED = 1 << 8 };
void reg_changelog_filter_kinds(struct reg_changelog *s, unsigned kinds);
/* Of keys only those that begin with @prefix, of at most 440 bytes; borrowed. */
void reg_changelog_filter_prefix(struct reg_changelog *s, struct slice prefix);
/* Those of one thing, newest first, also of earlier ones by that name: a node (@id is empty), an
 * instance or check of a node, or a key. */
struct reg_changelog *reg_changelog_of(struct reg_reader *rd,
                                       enum reg_kind kind,
                                       struct slice node_or_key,
                                       struct slice id);
bool reg_changelog_next(struct reg_changelog *s, struct reg_change *out);
/* Until the next call of reg_changelog_next(), or reg_changelog_end(), the reader shows what was
 * before the change that was told last; or after it. */
void reg_changelog_read_before(struct reg_changelog *s);
void reg_changelog_read_after(struct reg_changelog *s);
void reg_changelog_end(struct reg_changelog *s);
/* Has somebody deleted many rows at once, some of which are still to go? A story tells of each when
 * it goes, with changes to come that touch no watch key. */
bool reg_changelog_lag(const struct reg_reader *rd);

/* The change by which @c, which is there now, came to its status. False: that is not remembered,
 * and only its index and time are told, if they are known (reg_since_of()). It lives as long as @c.
 */
bool reg_check_since(struct reg_reader *rd, const struct reg_check *c, struct reg_change *out);

/* Who made the change @index; all is empty if nobody did, or it is not remembered. It lives until
 * the next call, or as long as the bracket. */
struct reg_author reg_author_of(struct reg_reader *rd, uint64_t index);

#endif
