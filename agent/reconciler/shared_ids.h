/* The cluster-owned instances that share a service name and an ID, and the timers that decide when
 * such an entry is stale.
 *
 * The table is derived from the state, so a new leader needs nothing from its predecessor. Its
 * timers then start again. The caller supplies the time and the probe results. One thread. */
#ifndef AGENT_SHARED_IDS_H_
#define AGENT_SHARED_IDS_H_

#include "registry/query/query.h"

enum {
    SHARED_IDS_MAX = 262144, /* entries; further ones wait until there is space */
    SHARED_GRACE_MS = 10000, /* an entry is stale when it has not responded for this long */
    /* An entry that responds for this long next to a newer one is a separate host. It is probed
     * less often, and its grace period is long enough for a reboot. */
    SHARED_ESTABLISHED_MS = 120000,
    SHARED_ESTABLISHED_GRACE_MS = 600000
};

enum shared_result {
    SHARED_UNKNOWN,  /* no evidence, or the entry must be kept for another reason */
    SHARED_RESPONDS, /* the entry responds */
    SHARED_SILENT    /* the entry does not respond, and a newer one does */
};

struct shared_entry {
    uint64_t group;      /* hash of the service name and the plain ID */
    uint64_t key;        /* hash of the group, the listed ID and the address */
    uint64_t registered; /* index of the latest registration */
    size_t names_at;     /* offset of the node name and the ID in shared_ids.names */
    size_t newest;       /* position of the group's newest entry */
    struct shared_timers {
        uint64_t probe_due_ms;
        uint64_t responds_since_ms; /* first response next to a newer entry; 0: none yet */
        uint64_t silent_since_ms;   /* 0: the last result was not SHARED_SILENT */
        bool established;
        bool failed; /* it did not respond to its last probe */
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

/* Records @result, and schedules the next probe. Returns true if the entry is stale. */
bool shared_timers_step(struct shared_timers *timers, enum shared_result result, uint64_t now_ms);

#endif
