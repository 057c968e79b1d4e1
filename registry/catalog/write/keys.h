/* The watch keys that a change of a node, an instance or a check affects. Only registry/ may use
 * this header.
 *
 * The functions are pure. They derive the keys from the old and the new row. The state hash covers
 * the keys and their order, including repeated keys. */
#ifndef REGISTRY_CATALOG_WRITE_KEYS_H_
#define REGISTRY_CATALOG_WRITE_KEYS_H_

#include "registry/model.h"
#include "registry/watch.h"

struct reg;

/* ---- changes ---- */

/* In each change, @before is NULL for a new row, and @after is NULL for a deleted row. A check or
 * an instance with CHANGE_MOVE always has @before. The key functions distinguish the two rows by
 * their addresses. */
enum change_cause {
    CHANGE_COMMAND,   /* a registration or a deregistration */
    CHANGE_RESULT,    /* a check gets a new status or output */
    CHANGE_OVERWRITE, /* a catalog registration replaces the status that the check's owner wrote */
    CHANGE_REFRESH,   /* a check gets the new name or tags of its instance */
    CHANGE_MOVE,      /* the row moves to another node, or a node is created for such rows */
    CHANGE_HANDOVER,  /* the row arrives from another node, where it is deregistered next */
    CHANGE_REPLICA    /* a client agent stores or removes a server's row */
};

struct check_change {
    const struct reg_check *before;
    const struct reg_check *after;
    enum change_cause cause;
    bool expires_failure; /* the rows are equal, and the new one loses reg_since.failure */
    /* The name of each row's instance, or empty if it has none. The copy in the row can be
     * outdated. The writer sets these. */
    struct slice instance_before;
    struct slice instance_after;
};

struct instance_change {
    const struct reg_service *before;
    const struct reg_service *after;
    enum change_cause cause;
    /* The service of @before, or of @after for a new row, has no other instance. The writer sets
     * this if a key depends on it. */
    bool is_only_instance;
    /* If not NULL, the writer calls this between storing the row and announcing the keys. Released
     * feature versions write some dependent rows at that point. */
    void (*on_stored)(struct reg *r, const struct instance_change *change, const void *arg);
    const void *arg;
};

struct node_change {
    const struct reg_node *before;
    const struct reg_node *after;
    enum change_cause cause;
    void (*on_stored)(struct reg *r, const struct node_change *change); /* as for an instance */
};

/* ---- keys ---- */

/* Each effect notifies the watchers of the key. They differ in the change of its index. */
enum watch_effect {
    WATCH_RAISE,            /* raise the index */
    WATCH_DROP,             /* delete the index, because the resource is gone */
    WATCH_RAISE_OR_DROP,    /* raise it if the resource has other rows, or else delete it */
    WATCH_RAISE_IF_EXISTS,  /* raise it if the resource has rows, or else notify nobody */
    WATCH_SERVICES_OF_NODE, /* the name is a node's: raise the index of each service on it */
    WATCH_TOUCH,            /* change no index */
    WATCH_NOTIFY            /* change no index, and omit the key from the state hash */
};

struct watch_key {
    enum reg_watch_kind kind;
    enum watch_effect effect;
    struct slice name; /* borrowed from the change */
};

/* The number of keys depends only on the kind of change, never on the size of a row. */
enum { WATCH_KEYS_MAX = 24 };

struct watch_keys {
    unsigned n;
    /* The first keys, which are announced before the new row is stored. They are those of the
     * service that a renamed instance leaves. */
    unsigned n_early;
    struct watch_key key[WATCH_KEYS_MAX];
};

/* These replace the content of @out with the keys of @change. */
void check_change_keys(const struct check_change *change, struct watch_keys *out);
void instance_change_keys(const struct instance_change *change, struct watch_keys *out);
void node_change_keys(const struct node_change *change, struct watch_keys *out);

/* Returns true if @change moves an existing instance to another service. */
bool instance_change_renames(const struct instance_change *change);

#endif
