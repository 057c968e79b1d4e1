/* Readers: a read transaction, an inbox of changes and a watch table for each reading thread.
 * Header for registry/ only; the public part is in reader.h. */
#ifndef REGISTRY_CORE_READER_STATE_H_
#define REGISTRY_CORE_READER_STATE_H_

#include "base/rand.h"
#include "registry/core/reader.h"
#include "registry/core/state.h"

/* Compiled rights of a token, see acl_of_accessor(). */
struct reader_rights {
    char accessor[UUID_LEN + 1]; /* "": of those that count for nothing */
    uint64_t index;              /* of the ACLs that they were compiled from ... */
    uint64_t restored;           /* ... and of the restore before */
    struct acl *acl;             /* NULL: a free place */
};
enum { READER_RIGHTS = 8 };

/* Its thread reads; or another one lets it go over to new tables. */
enum reader_use { READER_IDLE, READER_READS, READER_MOVES };

struct reg_reader {
    struct reg *reg;
    struct tx *tx;
    struct state state; /* as of reg_read_begin() */
    uint64_t change_position; /* reg_change_position() */
    atomic_int use;     /* enum reader_use */
    uint64_t rows_left; /* reg_read_bound() */
    bool cut;
    const struct acl *as; /* reg_read_as() */
    bool hid;
    /* reg_read_select() */
    bool (*selects)(void *arg, struct slice node, const struct reg_service *instance);
    void *selects_arg;
    uint64_t stays_at; /* reg_reader_stay() */
    struct reader_rights rights[READER_RIGHTS];
    unsigned next_rights; /* the place to be used next */
    struct reg_watch *watch;
    void (*wake)(void *);
    void *wake_arg;
    uint64_t seen;
    struct list link;            /* in reg.readers */
    struct demand_table *demand; /* demand.h; NULL: it has counted nothing yet */
    /* The inbox: written by the writer, read by the owner. */
    pthread_mutex_t lock;
    struct reg_changes **inbox;
    unsigned n_inbox;
    bool overflow; /* changes were dropped: everything may have changed */
    uint64_t inbox_index;
};

static inline bool reader_reads(struct reg_reader *rd)
{
    return atomic_load(&rd->use) == READER_READS;
}

/* May this be shown to whom @rd reads for? */
static inline bool shows(struct reg_reader *rd, enum acl_resource resource, struct slice name)
{
    bool may = acl_may(rd->as, resource, name, ACL_READ);
    rd->hid = rd->hid || !may;
    return may;
}

/* A range is about to yield one more row; false: there were enough (reg_read_bound()). */
bool reader_count_row(struct reg_reader *rd);

/* Writer thread: put @c into every inbox, publish its index, wake who waits for it. */
void readers_announce(struct reg *r, struct reg_changes *c);

/* Any thread: the tables are others now. Let nobody keep the old ones. */
void readers_move(struct reg *r);

#endif
