/* The cluster-owned instances that share a service name and an ID, and the timers that decide when
 * such an entry is stale.
 *
 * The table is derived from the state, so a new leader needs nothing from its predecessor. Its
 * timers then start again. The caller supplies the time and the probe results. One thread. */
#ifndef AGENT_SHARED_IDS_H_
#define AGENT_SHARED_IDS_H_

#include "registry/query/query.h"

enum { SHARED_IDS_MAX = 262144 }; /* entries; further ones wait until there is space */

struct shared_entry {
    uint64_t group;      /* hash of the service name and the plain ID */
    uint64_t key;        /* hash of the group, the listed ID and the address */
    uint64_t registered; /* index of the latest registration */
    size_t names_at;     /* offset of the node name and the ID in shared_ids.names */
    size_t newest;       /* position of the group's newest entry */
    struct shared_timers {
        uint64_t probe_due_ms;
        uint64_t silent_since_ms; /* 0: the last result was no silence */
        bool failed;              /* it did not respond to its last probe */
    } timers;
};

/* A zeroed table is empty. */
struct shared_ids {
    struct shared_entry *entries; /* by group, and newest first within a group */
    size_t count;
    struct buf names;
};

void shared_ids_fini(struct shared_ids *table);

/* Rebuilds @table from the state in O(n log n), and keeps the timers of the entries that remain.
 * Call it in a read transaction. Returns 0, or E_NOMEM and leaves @table unchanged. */
int shared_ids_load(struct shared_ids *table, struct reg_reader *reader);

/* Finds the current record of @entry in a read transaction. Returns false if it has moved or has
 * been removed. */
bool shared_ids_find(const struct shared_ids *table,
                     const struct shared_entry *entry,
                     struct reg_reader *reader,
                     struct reg_service *out);

/* Returns the position of the newer entry that is most likely to respond. The entry at @position
 * must not be the newest of its group. */
size_t shared_ids_successor(const struct shared_ids *table, size_t position);

/* Records the result of a probe, and schedules the next one. Returns true if the entry has been
 * silent for @grace_ms. */
bool shared_timers_step(struct shared_timers *timers,
                        bool is_silent,
                        uint64_t grace_ms,
                        uint64_t now_ms);

#endif
