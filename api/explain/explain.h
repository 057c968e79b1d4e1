/* Explains at which stage a query omits an instance, and why. For api/explain/ only.
 *
 * The stages use the code that builds real responses: reg_checks_bar(), reg_list_has(), acl_may(),
 * labels_encode(), route_decide(), route_backend_is_reachable() and registry/selection/.
 *
 * Call these functions inside a read transaction. Returned texts live as long as the request. */
#ifndef API_EXPLAIN_EXPLAIN_H_
#define API_EXPLAIN_EXPLAIN_H_

#include "api/console/gateways.h"
#include "api/gateways/render_options.h"
#include "api/gateways/split_state.h"
#include "api/kubernetes/outdated_syncs.h"
#include "registry/catalog/condition.h"
#include "registry/routes/route.h"
#include "registry/selection/last_resort.h"

enum explain_interface { EXPLAIN_HTTP, EXPLAIN_DNS, EXPLAIN_GATEWAY };

/* The conditions that an instance must meet, in order. Each interface has some of them. */
enum explain_stage {
    STAGE_REGISTERED,
    STAGE_ALIVE,
    STAGE_MAINTENANCE,
    STAGE_CHECKS,
    STAGE_TAG,
    STAGE_ACL,
    STAGE_ADDRESS,
    STAGE_ROUTE,
    STAGE_SPLIT,
    STAGE_ZONE,
    STAGE_GATEWAY,
    STAGE_RETURNED /* the instance has passed all stages */
};

/* The query that is being explained. The request's `user` field points to it. */
struct explain {
    struct api_req *r;
    enum explain_interface interface;
    struct slice service;
    struct slice tag;      /* empty: any tag */
    const struct acl *acl; /* of the query's token; NULL if that is the caller's, or ACLs are off */
    struct slice token_name;
    const char *dns_problem;                /* see explain_dns_token() */
    uint64_t limit;                         /* the number of instances to describe */
    const struct reg_cluster_view *cluster; /* loaded on first use */
    struct outdated_syncs *syncs;           /* of the instances' nodes */
    /* Set by explain_load_selection(): */
    struct route_split split; /* without groups if the service has no valid split */
    bool is_split;            /* the split applies to the query */
    uint64_t split_index;
    struct last_resort last_resort;
    bool zone_aware;
    struct slice zone;          /* of the caller; empty unless the service is zone-aware */
    struct selection selection; /* of a lookup; gateways have one for each route */
    /* Only for EXPLAIN_GATEWAY: */
    struct slice gateway; /* empty: all gateways */
    struct slice format;  /* of the gateway's configuration */
    struct render_options options;
    struct explain_route {
        struct reg_route route;
        const char *objection; /* why the route passes no request, or NULL */
        struct selection selection;
    } *routes;
    unsigned n_routes;
    const struct gateway_record *gateways;
    unsigned n_gateways;
    struct gateway_due due;
};

/* The evaluation of one instance. */
struct explain_result {
    const struct reg_service *service;
    struct slice address; /* of the instance, or otherwise of its node */
    struct slice zone;
    struct reg_condition condition;
    enum explain_stage stage;             /* the first stage that the instance fails */
    const struct gateway_record *gateway; /* for STAGE_GATEWAY */
    /* Set by explain_describe(): */
    struct slice why;
    const char *fix, *command;
};

/* ---- stages.c ---- */

/* Loads the routes of the service and the gateways that are out of date. */
void explain_load_gateways(struct explain *x);
struct explain_result explain_evaluate(const struct explain *x, const struct reg_service *s);
/* Adds the texts to @out. Those of a returned instance are empty, or name a problem for clients. */
void explain_describe(const struct explain *x, struct explain_result *out);

/* Returns the first of x->routes that selects the same instances as @entry. */
const struct explain_route *explain_first_alike(const struct explain *x,
                                                const struct explain_route *entry);

/* ---- selection_stages.c ---- */

/* Applies the last resort, the traffic split and the zone rule. Call it after
 * explain_load_gateways(). */
void explain_load_selection(struct explain *x);
/* Returns true if the query returns @instance only because no instance of the service passes. */
bool explain_is_last_resort(const struct explain *x, const struct reg_service *instance);
/* Returns STAGE_SPLIT or STAGE_ZONE if @selection omits the instance, or else STAGE_RETURNED. */
enum explain_stage explain_selection_stage(const struct selection *selection,
                                           const struct explain_result *result);

/* ---- split_stage.c ---- */

/* Loads the traffic split of the service, and decides whether it applies to the query. */
void explain_load_split(struct explain *x);
/* Adds the texts for an instance that fails STAGE_SPLIT. */
void explain_describe_split(const struct explain *x, struct explain_result *out);
/* Appends sentences about the shares of the split to @note. */
void explain_add_split_note(const struct explain *x, struct buf *note);

/* ---- zone_stage.c ---- */

/* Adds the texts for an instance that fails STAGE_ZONE. */
void explain_describe_zone(const struct explain *x, struct explain_result *out);
/* Returns sentences about the effect of zones on the query, or "". */
const char *explain_zone_note(const struct explain *x);

/* ---- sync_warning.c ---- */

/* Amends the texts of @out if an outdated Kubernetes sync has registered the instance. */
void explain_describe_sync(const struct explain *x, struct explain_result *out);
/* Appends sentences about the outdated syncs in x->syncs to @note. */
void explain_add_sync_note(const struct explain *x, struct buf *note);

/* ---- rejections.c ---- */

/* Appends sentences to @note if the servers reject a client agent's registration of @service. */
void explain_add_rejection_note(struct api_req *r, struct slice service, struct buf *note);

/* ---- xds_note.c ---- */

/* Appends a sentence to @note if connected gRPC clients do not get all instances of @service. */
void explain_add_xds_note(struct api_req *r, struct slice service, struct buf *note);

/* ---- remedy.c: commands for a shell on a server ---- */

/* Quotes @text as one shell word, so that a registered name cannot become a command. */
const char *remedy_quote(struct api_req *r, struct slice text);
/* Returns a curl command for @path on this server. */
const char *remedy_get(struct api_req *r, struct slice path);
/* Suggests how to fix the failing check of @out. Commands omit the credentials in a check's URL. */
void remedy_for_check(struct api_req *r, struct explain_result *out);

/* ---- dns.c, not_found.c ---- */

/* Returns the authorizer of @token, or one that denies everything if @token is NULL or unusable. */
const struct acl *explain_authorizer(struct api_req *r, const struct reg_acl *token);
/* Finds the token with which this server answers DNS queries, and returns false if there is none.
 * Sets @problem to a sentence if the server has no valid token of its own for DNS, or to NULL. */
bool explain_dns_token(struct api_req *r, struct reg_acl *token, const char **problem);
/* Returns the error text for a service without instances. Only on the thread of a long read. */
const char *explain_not_found(struct api_req *r, struct slice service);

#endif
