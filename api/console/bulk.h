/* Actions on many instances of a service: maintenance, deregistration and their undo. This header
 * is only for api/console/. */
#ifndef API_CONSOLE_BULK_H_
#define API_CONSOLE_BULK_H_

#include "api/steps/stepped_write.h"
#include "base/text/json_array.h"
#include "registry/catalog/period.h"
#include "registry/core/age.h"

enum { BULK_MAX = 10000 }; /* instances in one action; restoring instances has no such limit */

/* The request body. */
struct bulk_request {
    struct slice service;
    struct reg_list ids; /* absent: all instances */
    struct slice node;   /* empty: all nodes. An ID is unique only within a node */
    struct slice host;   /* empty: all addresses; it selects only cluster-owned instances */
    bool enable;
    struct slice reason, until, duration;
    struct slice period; /* limits the end of maintenance, or an undo, to this period */
    bool undo;
    struct slice since; /* with @undo: reverts only the changes after this time or index */
};

/* The effect of an action on a selected instance, for a dry run. */
enum bulk_effect { BULK_UNCHANGED, BULK_MAKES_HEALTHY, BULK_MAKES_UNHEALTHY };
typedef enum bulk_effect (*bulk_effect_fn)(struct api_req *r, const struct reg_service *s);

struct bulk {
    struct stepped_write write;
    struct bulk_request in;
    const struct api_server *server;
    struct slice *ids; /* of the request, sorted */
    unsigned n_ids;
    char caller[9];        /* a hash of the token's accessor ID and the client's address */
    char selection[11];    /* "-", a hash of IDs and Node, and "-"; part of the ID of a period */
    int64_t until_ns;      /* by the wall clock of @now; 0: no end */
    struct slice deadline; /* the same moment on the log clock */
    struct reg_now now;    /* when the planning began */
    uint64_t since_index;
    bool dry_run;

    /* Results of the planning. */
    uint64_t index; /* of the state before the action */
    unsigned n_matched;
    struct json listed; /* the visible instances, as elements of the array @list_name */
    const char *list_name;
    uint64_t n_restored_healthy;
    bulk_effect_fn effect;
    void (*extend_preview)(struct api_req *r, struct json *j); /* may be NULL */
    struct slice started_period;
    bool preview_filtered;
};

static inline struct bulk *bulk_of(const struct api_req *r)
{
    return container_of(r->user, struct bulk, write);
}

/* Decodes the request, but does not authorize it. Returns NULL if it has sent an error response. */
struct bulk *bulk_decode(struct api_req *r);
/* Decodes and authorizes the request. Returns NULL if it has sent an error response. With
 * @accepts_node, a request with the Period "node" or "agent" may have Node in place of Service, and
 * then needs node:write. It may also have Host, which the caller must authorize. */
struct bulk *bulk_begin(struct api_req *r, bool accepts_node);
/* Sets since_index, or refuses the write. Call it outside a read transaction. */
void bulk_parse_since(struct api_req *r);
bool bulk_selects(const struct bulk *bulk, const struct reg_service *s);

/* Calls @plan for each selected instance, in an unfiltered read transaction. An action needs only
 * service:write, so it includes instances on nodes that the token cannot read. @plan returns
 * whether the action applies to the instance. Refuses the write if that is true for no instance, or
 * for more than BULK_MAX. */
void bulk_plan_each(struct api_req *r,
                    bool (*plan)(struct api_req *r, const struct reg_service *s, bool visible));
/* Plans the write of a check. @counted adds it to the number of changes. */
void bulk_plan_check(struct api_req *r, const struct reg_check *check, bool counted);
void bulk_plan_period(struct bulk *bulk, const struct reg_period *period);
/* Plans the deletion of an instance or a check. @counted adds it to the number of changes. */
void bulk_plan_delete(struct api_req *r, const struct reg_txn_op *op, bool counted);
/* Returns the ModifyIndex of the check that @check would replace, or 0. Refuses the write if that
 * check belongs to a service or node that the token cannot write. @rd must be unfiltered. */
uint64_t bulk_replaced_check(struct bulk *bulk,
                             struct reg_reader *rd,
                             const struct reg_check *check);
/* Plans the undo of a deregistration for the struct bulk @arg. Runs on a worker thread. */
void bulk_plan_restore(void *arg);

/* Validates and applies the plan. @log_sentence is a literal. */
void bulk_apply(struct api_req *r, const char *log_sentence);
/* Responds to a dry run. Without @effect, the response describes the planned restore. */
void bulk_preview(struct api_req *r, bulk_effect_fn effect);

#endif
