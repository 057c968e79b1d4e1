/* The structures that publisher.c and publisher_group.c share.
 *
 *     subscriber ──< subscription >── group
 *
 * A group holds the last reading of one name. A subscription is current or pending. A current one
 * has the group's last reading, and receives the differences of the next one. A pending one is new
 * or has missed an update, and receives all records when its connection has room.
 *
 * An update is always sent directly after its reading. Each connection therefore carries updates
 * in the order of the store, which the agent relies on for records that several names share. */
#ifndef CLUSTER_SERVER_PUBLISHER_PRIVATE_H_
#define CLUSTER_SERVER_PUBLISHER_PRIVATE_H_

#include "cluster/server/publisher.h"
#include "cluster/server/publisher_rights.h"

enum { GROUP_WATCHES = 4, ACL_WATCHES = 3, RETAINED_GROUPS = 8, OVERSIZED_SLOTS = 64 };

struct publisher_watch {
    struct reg_sub sub;
    struct publisher *publisher;
    struct publisher_group *group; /* NULL for the publisher's own watches */
};

struct publisher {
    struct publisher_options options;
    void *groups; /* a tree for tsearch() */
    size_t n_subscribers;
    size_t n_subscriptions;
    /* The highest index at which the store was read, and the restore index at that time. */
    uint64_t store_index;
    uint64_t restored_index;
    /* The table-wide indexes, as of the store index @wide_read_at. */
    struct reg_wide_indexes wide;
    uint64_t wide_read_at;

    struct list changed;    /* groups that wait for the next pass */
    struct list due;        /* groups of the current pass */
    struct list authorized; /* subscribers */
    struct list unverified; /* subscribers whose permissions may have changed */
    uint64_t acl_generation;
    struct publisher_watch acl_watches[ACL_WATCHES];

    /* These two tables keep many agents from making the server read a large service again. */
    struct publisher_group *retained[RETAINED_GROUPS]; /* groups with `complete`, or NULL */
    unsigned next_retained;
    struct oversized_service {
        uint64_t key; /* its watch key */
        uint64_t until_ms;
        bool fits_abridged;
    } oversized[OVERSIZED_SLOTS];

    uv_timer_t pass_timer;
    uv_timer_t expiry_timer;
    int64_t expiry_ns; /* when the expiry timer fires, as Unix time; INT64_MAX: never */
    uint64_t next_pass_ms;
    uint64_t pass_ns; /* the time that the current pass has used */
    unsigned open_handles;
};

struct publisher_group {
    struct reg_export records; /* first, because it is the key in the tree */
    struct publisher *publisher;
    struct list subscriptions;
    struct list link; /* in `changed` or `due`, unless the last reading is current */
    struct publisher_watch watches[GROUP_WATCHES];
    struct buf complete; /* all items of the last reading, if they are retained */
    char name[];
};

struct subscriber {
    struct publisher *publisher;
    struct subscriber_output output;
    void *owner;
    struct buf node;
    struct list link; /* in `authorized` or `unverified` */
    struct publisher_rights rights;
    uint64_t acl_generation; /* at which @rights were resolved */
    bool rights_changed;     /* since all subscriptions were last authorized */
    bool saw_lost_writes;    /* the agent's index was above the store's when it connected */
    bool accepts_abridged;   /* reg_update_is_abridged() */
    struct list subscriptions;
    struct list pending;
    size_t n_subscriptions;
    size_t complete_bytes;        /* of the last complete update, while it may be in the backlog */
    uint64_t system_hash;         /* of the last REG_CACHE_SYSTEM that it has received, or 0 */
    struct reg_wide_indexes wide; /* that it has received */
};

struct subscription {
    struct subscriber *subscriber;
    struct publisher_group *group;
    struct list in_subscriber;
    struct list in_group;
    struct list in_pending; /* empty: the subscription is current */
    uint64_t hash;          /* of the records that the agent has */
};

/* ---- publisher.c ---- */

/* Starts the timer if there is work for a pass. */
void publisher_schedule(struct publisher *publisher);
/* Returns whether the agent may receive @records. Call it outside a read transaction. */
bool subscriber_may_read(struct subscriber *subscriber, const struct reg_export *records);
/* Returns whether the connection can take another update. */
bool subscriber_has_room(struct subscriber *subscriber, enum reg_update_status status);
/* Frees @subscription, but not its group. With a @denial other than 0, it informs the agent. */
void subscription_end(struct subscription *subscription, uint8_t denial);

/* ---- publisher_group.c ---- */

/* Returns the group of a name, or NULL. */
struct publisher_group *publisher_group_find(struct publisher *publisher,
                                             enum reg_cache_kind kind,
                                             struct slice name);
/* Creates a group that has not been read. Returns NULL without memory. */
struct publisher_group *publisher_group_new(struct publisher *publisher,
                                            enum reg_cache_kind kind,
                                            struct slice name);
/* Returns whether @service was recently found to be too large for @subscriber. */
bool publisher_is_oversized(const struct subscriber *subscriber, struct slice service);
/* Frees @group if it has no subscriptions. */
void publisher_group_release(struct publisher_group *group);
/* Sends the changes of @group to its current subscriptions, and makes the pending subscription
 * @joining current, which may be NULL. It may end subscriptions of this group, and free it. */
void publisher_group_publish(struct publisher_group *group, struct subscription *joining);

#endif
