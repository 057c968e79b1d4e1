/* The comparison of Consul with Rollcall, and the changes that make them equal. Only files in this
 * folder may include this header. */
#ifndef AGENT_MIGRATION_MIRROR_H_
#define AGENT_MIGRATION_MIRROR_H_

#include "api/migration/node_content.h"
#include "base/hash_map.h"
#include "registry/routes/route_json.h"

struct migrator;

enum mirror_mode {
    MIRROR_BOTH_WAYS,
    MIRROR_FROM_CONSUL, /* nothing is exported */
    MIRROR_FINAL, /* likewise, and checks keep their definitions, so that Rollcall runs them */
    MIRROR_REMOVE /* removes the mirrored and exported nodes, queries and routes */
};

enum {
    MIRROR_OBJECT_KINDS = 6,
    MIRROR_EXPORT_MS = 300 /* of each pass, so that a large export does not delay the mirror */
};

/* The caches that let a comparison skip unchanged data. Zeroed at first. */
struct mirror {
    struct buf catalog;            /* the last response of /v1/internal/ui/nodes */
    VECTOR(struct rj_value) nodes; /* its elements */
    uint64_t catalog_index;
    uint64_t leader_index;         /* of the catalog on Consul's leader, at the last pass */
    uint64_t catalog_signature;    /* of both catalogs when they were last equal */
    struct hash_map settled_nodes; /* the signatures of the nodes that need no change */
    uint64_t object_indexes[MIRROR_OBJECT_KINDS];
    struct hash_map settled_objects[MIRROR_OBJECT_KINDS]; /* the hashes of their texts */
    uint64_t routes_index;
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
    /* The operations for Consul that were not sent yet. */
    struct buf operations;
    unsigned n_operations;
    uint64_t export_until_ms;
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
/* Replaces the content of @out with the string member @name of @object. */
struct slice mirror_member_text(const struct rj_value *object, const char *name, struct buf *out);

int mirror_objects(struct mirror_pass *pass, struct errmsg *e);
int mirror_routes(struct mirror_pass *pass, struct errmsg *e);
int mirror_catalog(struct mirror_pass *pass, struct errmsg *e);
/* Returns true if @node, from /v1/internal/ui/nodes, is a member that Rollcall has exported, and
 * then removes the suffix from *@name. */
bool mirror_is_exported(const struct rj_value *node, struct slice *name);

/* These write to Consul. They return E_AGAIN if the pass has no time left for the rest. */
int export_node(struct mirror_pass *pass,
                const struct node_content *want,
                const struct node_content *have,
                struct errmsg *e);
int export_remove_node(struct mirror_pass *pass, struct slice name, struct errmsg *e);
int export_flush(struct mirror_pass *pass, struct errmsg *e);

#endif
