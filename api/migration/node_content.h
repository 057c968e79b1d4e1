/* One node with its instances and checks, in a form that can be compared between the clusters.
 *
 * The records have no indexes, and only the fields that the chosen view keeps. Pure, except that
 * node_content_load() reads the store. */
#ifndef API_MIGRATION_NODE_CONTENT_H_
#define API_MIGRATION_NODE_CONTENT_H_

#include "api/migration/consul_fields.h"
#include "api/migration/consul_import.h"
#include "base/vector.h"
#include "registry/query/query.h"

enum node_view {
    NODE_VIEW_STORED,   /* all fields */
    NODE_VIEW_MIRRORED, /* Rollcall must not run the checks, so they have no probe */
    /* The fields that Consul gets for a Rollcall member, with MIGRATION_HEALTH_CHECK in place of
     * serfHealth. The node keeps its name. */
    NODE_VIEW_EXPORTED
};

/* Zeroed at first. It is empty until it is loaded. */
struct node_content {
    bool exists;
    bool has_agent; /* it has serfHealth */
    bool is_alive;  /* that check is passing */
    struct reg_node node;
    VECTOR(struct reg_service) services; /* by ID */
    VECTOR(struct reg_check) checks;     /* by service ID, then by ID */
    /* Private. */
    enum node_view view;
    struct buf records;
    struct buf scratch;
    struct fields memory; /* for the record that is being added */
};

/* Loads the node @name, which may not exist. Call it inside a read transaction. Returns 0 or
 * E_NOMEM. */
int node_content_load(struct node_content *content,
                      enum node_view view,
                      struct reg_reader *reader,
                      struct slice name);
/* Loads a node from the text that /v1/internal/ui/nodes has for it. */
int node_content_parse(struct node_content *content,
                       enum node_view view,
                       struct slice text,
                       struct errmsg *e);
/* Loads the node for cluster-owned sessions in the exported view. Returns 0 or E_NOMEM. */
int node_content_shared(struct node_content *content);
void node_content_fini(struct node_content *content);
/* Returns the instance @id of @content, or NULL. */
const struct reg_service *node_content_find_service(const struct node_content *content,
                                                    struct slice id);

/* Receives changes. An error ends the comparison. */
struct node_changes {
    int (*put)(void *arg, const struct reg_register *change);
    int (*remove)(void *arg, const struct reg_deregister *change);
    void *arg;
};

/* Lists the changes that make @have equal to @want, which must exist. A changed instance comes with
 * all of its checks. Removals come last, so that a replaced instance is never missing. */
int node_content_compare(const struct node_content *want,
                         const struct node_content *have,
                         const struct node_changes *changes);

#endif
