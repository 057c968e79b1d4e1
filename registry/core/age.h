/* Ages and deadlines on the log clock (registry/README.md, "Time").
 *
 * A date in a record comes from another server's wall clock, so a decision must not compare it
 * with the local one. These functions measure from a registry index instead. Their results are the
 * same on all servers, whatever their wall clocks show. Time during which all servers were stopped
 * is not counted.
 *
 * The log clock has not measured the changes before its first mark or the last restore. Only for
 * those, the functions use the dates that the caller passes.
 *
 * Call each function with a reader in a read transaction. */
#ifndef REGISTRY_CORE_AGE_H_
#define REGISTRY_CORE_AGE_H_

#include "registry/core/reader.h"

/* The present by both clocks. */
struct reg_now {
    int64_t wall_ns;
    int64_t clock_ms; /* the log clock; without an epoch, the wall clock */
    uint64_t epoch;   /* identifies this cluster's log clock; 0 before its first mark */
    int64_t entry_ms; /* the log clock of the last entry; no later entry has a lower one */
};

/* The end of a period on the log clock. A record that has one also has a date, for the cases in
 * which the deadline does not apply. */
struct reg_deadline {
    uint64_t epoch; /* 0: there is no deadline */
    int64_t start_ms, end_ms;
};

/* Returns the deadline of a period that begins at @now. */
static inline struct reg_deadline reg_deadline_after(struct reg_now now, int64_t duration_ms)
{
    return (struct reg_deadline){now.epoch, now.entry_ms, now.clock_ms + duration_ms};
}

/* Returns false if @deadline is from another cluster, or if its period has not begun. That happens
 * when servers return from old disks, and restore a newer snapshot. */
static inline bool reg_deadline_applies(struct reg_deadline deadline, struct reg_now now)
{
    return now.epoch != 0 && deadline.epoch == now.epoch && deadline.start_ms <= now.clock_ms;
}

/* Returns the log clock of the last entry plus the time since this server applied it. After a
 * start, the result can be behind by up to REG_CLOCK_TICK_MS until the next entry. */
struct reg_now reg_now(struct reg_reader *reader, int64_t wall_ns);

/* The limits of an age. They differ by up to a tenth, and by up to REG_CLOCK_TICK_MS for a change
 * that followed a pause. */
struct reg_age {
    int64_t min_ms, max_ms;
};

/* Returns the age of the change @index, which has the date @date_ns. */
struct reg_age reg_age(struct reg_reader *reader, uint64_t index, int64_t date_ns, int64_t wall_ns);

/* Returns the last index that is known to be at least @age_ms old, or 0 if it precedes the
 * retained history. */
uint64_t reg_index_before(struct reg_reader *reader, int64_t age_ms, int64_t wall_ns);

/* The leader writes an entry at least this often, so that a restart loses little time. */
enum { REG_CLOCK_TICK_MS = 60000 };

/* ---- For registry/ only. These functions run on the writer thread. ---- */

struct reg;

/* Records the previous entry, whose log clock was @previous_ns. Call it when r->clock_ns is set for
 * the next one. */
void age_record_entry(struct reg *r, int64_t previous_ns);

/* Returns the time of the entry that is being applied, which is the same on all servers. */
struct reg_now age_entry_time(struct reg *r);

#endif
