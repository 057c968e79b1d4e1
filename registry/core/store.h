/* The store: the replicated state in LMDB, with one writer and many readers.
 *
 * machine/machine.h opens the store and applies log entries, reader.h reads it, and disk/disk.h
 * makes it durable. Any thread may call the functions here, unless their comment says otherwise. */
#ifndef REGISTRY_CORE_STORE_H_
#define REGISTRY_CORE_STORE_H_

#include "registry/command.h"

struct reg;

struct reg_options {
    const char *dir;        /* must exist and be writable */
    uint64_t map_size;      /* bytes; 0 selects 64 GiB */
    unsigned readers_max;   /* 0 selects 126 */
    uint64_t history_bytes; /* the size limit of the history; 0 disables history */
    int64_t history_ms;     /* its age limit */
};

/* Makes the applied entries visible together, and notifies the readers. It does nothing if no write
 * transaction is open. Only the writer thread may call it. A failed write exits the process. */
void reg_commit(struct reg *r);
/* Gets the last applied log entry. Call it after reg_open(), and later only on the writer thread.
 */
void reg_applied(const struct reg *r, uint64_t *raft_index, uint64_t *raft_term);

/* Returns the registry index of the last commit that readers can see. */
uint64_t reg_published_index(const struct reg *r);
/* Returns an index after which no published commit has changed a token, a policy or a role. */
uint64_t reg_acl_change_index(const struct reg *r);
/* Returns the feature version of the newest entry, or 0 if none was applied. All servers supported
 * that version when the entry was written, including those that are now unreachable. */
uint8_t reg_feature_version(const struct reg *r);

enum { REG_HASH_EVERY = 1024 }; /* the log entries that one state hash covers */

enum { REG_HASH_MARKS = 4 };

struct state_mark {
    uint64_t raft_index; /* a multiple of REG_HASH_EVERY, before which the hash ends; 0: none */
    uint64_t hash;       /* 0: unknown */
};

struct reg_state_marks {
    uint8_t version;                         /* hashes of different versions are not comparable */
    struct state_mark marks[REG_HASH_MARKS]; /* as of the last commit; the newest is last */
};

/* Gets the latest state hashes. */
void reg_state_marks(struct reg *r, struct reg_state_marks *out);

#endif
