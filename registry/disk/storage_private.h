/* The in-memory state of the data file and its checkpoints. Only files in this folder may include
 * this header. The fields belong to the writer thread, unless they are atomic or name a lock. */
#ifndef REGISTRY_STORAGE_PRIVATE_H_
#define REGISTRY_STORAGE_PRIVATE_H_

#include "registry/core/state.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/erasure.h"
#include "registry/disk/shown.h"
#include "registry/disk/undo.h"

struct storage_state {
    uint64_t map_size;    /* for tables_open() */
    unsigned readers_max; /* for tables_open() */
    bool is_copy;         /* reg_is_copy() */
    struct shown shown;
    uint64_t since_reclaim; /* the writer's volume of writes since the last reg_reclaim() */

    pthread_mutex_t durable_lock; /* protects this group; taken before `turn` and `tables_lock` */
    struct checkpoint durable;    /* its number is set before the first checkpoint */
    struct tx *pin;               /* a reader at or after @durable; NULL without a checkpoint */
    struct undo undo;             /* the pages of @durable that were overwritten */
    uint64_t used;                /* the pages of @durable that are not free */
    uint64_t number;              /* the number of the current data file */
    uint64_t last_number;         /* the highest number of any data file */

    pthread_mutex_t erasure_lock; /* protects the next field; no other lock is taken inside it */
    struct reg_erasure erasure;
    pthread_rwlock_t copies_lock; /* reg_undo_copies_lock(); taken before all other locks */

    atomic_uint_fast64_t durable_index; /* durable.raft_index, for any thread */
    atomic_uint_fast64_t changed;       /* reg_changed() */
    atomic_uint_fast64_t given;         /* the bytes that reg_give_back() has reclaimed */
    atomic_bool leave;                  /* tells reg_give_back() to stop */
};

/* Record in @tables, a rewritten file, that it contains no data of purges up to @index. */
void erasure_mark_file(struct tables *tables, uint64_t index);

#endif
