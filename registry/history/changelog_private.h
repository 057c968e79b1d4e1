/* The parts of the change log. Only the changelog*.c files may include this header. */
#ifndef REGISTRY_HISTORY_CHANGELOG_PRIVATE_H_
#define REGISTRY_HISTORY_CHANGELOG_PRIVATE_H_

#include "registry/history/changelog.h"
#include "registry/storage/keys.h"
#include "registry/storage/mvcc.h"

struct tombstone_events;

/* The table of each enum reg_kind. */
extern const enum table changelog_tables[];
/* Return in @out the kind of the records in @table, or false if the change log omits the table. */
bool changelog_kind_of(enum table table, enum reg_kind *out);
/* Fill both states of @out, whose index and kind are set, for the row @key. The range tombstones in
 * @lazy apply to them. Returns false if the row did not change. */
bool changelog_read_row(struct tx *tx,
                        struct slice key,
                        const struct tombstone_events *lazy,
                        struct reg_change *out);
/* Return the service of an instance or check. The result is empty for other records. */
struct slice changelog_service_of(enum reg_kind kind, const struct reg_record *record);
/* Return whether reg_changelog_filter_transitions() selects @change. */
bool changelog_is_transition(const struct reg_change *change);
/* Return the first component of a composite key. */
struct slice changelog_first_part(struct slice key);

/* The index (changelog_index_lmdb.c) maps a subject to the numbers of its changes. The values are
 * stored, and each enum reg_kind is a subject too. */
enum subject_type {
    SUBJECT_NOTED = 16,
    SUBJECT_TRANSITION,
    SUBJECT_SERVICE,
    SUBJECT_NODE,       /* the node's record and its node checks */
    SUBJECT_NODE_BOUND, /* its instances and their checks */
    SUBJECT_DIRECTORY,
};
/* Return the hash of a subject. @name is in the form of a stored key (keys.h), or empty. */
uint32_t changelog_subject(unsigned type, struct slice name);
/* Return the most specific subject that covers all keys that start with @prefix. */
uint32_t changelog_prefix_subject(struct slice prefix);
/* Return the number up to which the index is complete. */
uint64_t changelog_indexed_until(struct tx *tx);
/* Return the nearest number of @subject from @number on in the given direction, or 0. */
uint64_t changelog_index_seek(struct tx *tx, uint32_t subject, uint64_t number, bool backward);

/* The creations and removals of range tombstones (changelog_lazy.c), sorted by index. */
struct tombstone_events {
    VECTOR(struct tombstone_event) list;
    struct buf ranges;
};
/* Load the events of the tombstones that existed at or after the change @from. */
void tombstone_events_load(struct tombstone_events *events, struct tx *tx, uint64_t from);
void tombstone_events_fini(struct tombstone_events *events);
/* Return whether a tombstone existed after the change @index. */
bool tombstone_events_pending(const struct tombstone_events *events, uint64_t index);
/* Return the nearest index of an event from @index on in the given direction, or 0. */
uint64_t tombstone_events_seek(const struct tombstone_events *events,
                               uint64_t index,
                               bool backward);

/* A selection of rows. */
struct row_filter {
    unsigned kinds;   /* 1 << enum reg_kind for each kind that is wanted */
    unsigned bounded; /* the kinds whose keys must be in [from, to) */
    struct key from, to;
};
/* Call @each for at least the rows in @filter that tombstones deleted or revived at @index. */
struct expansion {
    struct tx *tx;
    uint64_t index;
    struct row_filter filter;
    mvcc_row_fn each;
    void *arg;
};
void tombstone_events_expand(const struct tombstone_events *events, const struct expansion *x);

#endif
