/* The comparison of Consul with Rollcall, and the changes that make them equal. Only files in this
 * folder may include this header. */
#ifndef AGENT_MIGRATION_MIRROR_H_
#define AGENT_MIGRATION_MIRROR_H_

#include "api/migration/node_content.h"
#include "base/hash_map.h"
#include "base/text/json_reader.h"

struct migrator;

enum mirror_mode {
    MIRROR_BOTH_WAYS,
    MIRROR_FROM_CONSUL, /* nothing is exported */
    MIRROR_FINAL, /* likewise, and checks keep their definitions, so that Rollcall runs them */
    MIRROR_REMOVE /* removes the mirrored and exported nodes, queries and routes */
};

enum {
    MIRROR_OBJECT_KINDS = 6,
    /* Of each pass, so that a large export or many policies do not delay other changes: */
    MIRROR_EXPORT_MS = 300,
    MIRROR_POLICIES_MS = 500
};

/* The cache for one kind of ACL object, or for the prepared queries. */
struct mirror_kind {
    uint64_t index;           /* of Consul's list when all of it was last mirrored */
    uint64_t seen_index;      /* of the last list */
    struct hash_map settled;  /* the hashes of the texts that need no change */
    struct hash_map unusable; /* the IDs of policies that Rollcall cannot read, or of their roles */
};

/* The state of the export between passes. */
struct export_state {
    /* For each node that differs: how often it was written since it last changed in Rollcall. */
    struct hash_map attempts;
    struct errmsg error; /* why Consul has rejected a write of those nodes */
    unsigned passes;
    bool has_written;   /* since the catalog was last read */
    bool was_throttled; /* a rate limit has rejected a registration in the last pass */
};

/* The caches that let a comparison skip unchanged data. Zeroed at first. */
struct mirror {
    struct buf catalog;            /* the last response of /v1/internal/ui/nodes */
    VECTOR(struct rj_value) nodes; /* its elements */
    uint64_t catalog_index;
    uint64_t leader_index;         /* of the catalog on Consul's leader, at the last pass */
    uint64_t catalog_signature;    /* of both catalogs when they were last equal */
    struct hash_map settled_nodes; /* the signatures of the nodes that need no change */
    struct hash_map contested;     /* since when Consul has had a running agent for a member */
    struct mirror_kind kinds[MIRROR_OBJECT_KINDS];
    uint64_t routes_index;
    struct export_state export;
};

/* One comparison. */
struct mirror_pass {
    struct migrator *migrator;
    enum mirror_mode mode;
    unsigned differences; /* nodes and objects that still differ */
    struct errmsg error;  /* the first reason for one; empty if they are only delayed */
    /* The commands that were not proposed yet. */
    struct buf commands;
    unsigned n_commands;
    unsigned rejections; /* batches in which the state machine has rejected a command */
};

/* Compares the clusters once. An error means that the comparison is incomplete. Otherwise @pass has
 * its result. */
int mirror_run(struct migrator *m,
               enum mirror_mode mode,
               struct mirror_pass *pass,
               struct errmsg *e);
/* Frees the caches, and leaves @mirror as new. */
void mirror_fini(struct mirror *mirror);

/* ---- for the parts of a comparison ---- */

/* Counts a node or object that differs because of @why. */
void mirror_note_difference(struct mirror_pass *pass, const struct errmsg *why);
/* Counts the command that was appended to pass->commands, and proposes the batch if it is full.
 * Call it outside of a read transaction. */
int mirror_add_command(struct mirror_pass *pass, struct errmsg *e);
/* Proposes the batch. A command that the state machine rejects is noted as a difference. */
int mirror_flush(struct mirror_pass *pass, struct errmsg *e);
/* Starts to iterate over the JSON array in @body. An empty body and null are empty arrays. */
int mirror_open_list(struct slice body, struct rj_iter *items, struct errmsg *e);
/* Returns the member @name of @object, or null. @object may be of any type. */
struct rj_value mirror_member(const struct rj_value *object, const char *name);
/* Replaces the content of @out with the string member @name of @object. */
struct slice mirror_member_text(const struct rj_value *object, const char *name, struct buf *out);
/* Starts to iterate over the array @name of @object. Any other value has no elements. */
struct rj_iter mirror_member_items(const struct rj_value *object, const char *name);
/* Returns true if the array @list of @object has an element whose member @name is @value. */
bool mirror_member_lists(const struct rj_value *object,
                         const char *list,
                         const char *name,
                         const char *value);

int mirror_objects(struct mirror_pass *pass, struct errmsg *e);
/* Deletes the mirrored copy of the token for Consul, if Consul no longer has that token. */
void mirror_revoke_own_token(struct migrator *m);
int mirror_routes(struct mirror_pass *pass, struct errmsg *e);
int mirror_catalog(struct mirror_pass *pass, struct errmsg *e);
/* Returns true if @node, from /v1/internal/ui/nodes, is a member that Rollcall has exported, and
 * then removes the suffix from *@name. */
bool mirror_is_exported(const struct rj_value *node, struct slice *name);

/* ---- mirror_hosts.c ---- */

/* Examines the member @name, for which Consul lists @node too. If Consul's agent is running, it
 * adds the member to @contested, and removes it if its Rollcall agent has failed. */
void mirror_examine_member(struct mirror_pass *pass,
                           struct slice name,
                           const struct rj_value *node,
                           struct hash_map *contested);

/* ---- mirror_record.c ---- */

/* Converts the ACL object or prepared query in @text, and appends the commands that store it, if
 * it differs. */
int mirror_record_put(struct mirror_pass *pass,
                      enum consul_record_type type,
                      const struct rj_value *text,
                      struct errmsg *e);
/* Appends the command that deletes an object. @kind is that of an ACL object, or 0 for a query. */
void mirror_record_remove(struct mirror_pass *pass, uint8_t kind, struct slice id);

/* ---- export.c ---- */

/* The writes to Consul in one pass. Their errors become differences of the pass. */
struct export_pass {
    struct mirror_pass *pass;
    /* Private. */
    struct buf operations; /* not sent yet, each as buf_put_bytes() writes it */
    unsigned n_operations;
    uint64_t register_until_ms;
    bool is_stopped; /* Consul accepts no more writes in this pass */
    bool has_skipped;
    struct errmsg error; /* of the first write that has failed */
    struct errmsg stuck; /* about the first node whose writes have no effect */
    struct hash_map attempts;
};

void export_pass_begin(struct export_pass *x, struct mirror_pass *pass);
/* Writes the changes that make @have equal to @want. @version changes whenever @want does. Returns
 * true if there are none. */
bool export_node(struct export_pass *x,
                 const struct node_content *want,
                 const struct node_content *have,
                 uint64_t version);
void export_remove_node(struct export_pass *x, struct slice name);
/* Sends the remaining operations, and frees the members of @x. */
void export_pass_end(struct export_pass *x);

#endif
