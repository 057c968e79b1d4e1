/* For api/console/ only: what people do to many instances at once, such as maintenance.
 *
 * An act is a list of operations on the catalog. They go through the log in transactions of up to
 * REG_TXN_OPS_MAX, one after the other; what an agent looks after is deleted by a command for each
 * (registry/catalog/owner.h). So a bound on one command is none for them, and an act that fails midway says
 * how far it came. */
#ifndef API_CONSOLE_BULK_H_
#define API_CONSOLE_BULK_H_

#include "api/endpoints/common.h"
#include "registry/catalog/condition.h"

enum { BULK_MAX = 10000 }; /* instances */

/* The body of both. */
struct bulk_request {
    struct slice service;
    struct reg_list ids; /* absent: all instances */
    struct slice node;   /* empty: on any. Several may each have an instance of one name */
    bool enable;
    struct slice reason;
    struct slice until;
    bool undo;
};

struct bulk {
    struct bulk_request in;
    struct slice *ids; /* those of @in, sorted */
    unsigned n_ids;
    int64_t until_ns;
    struct buf *ops; /* struct reg_txn_op; what they point to is the request's */
    unsigned n;
    unsigned sent;
    unsigned sending;                /* so many are under way */
    const char *what;                /* for the log, a literal */
    void (*done)(struct api_req *r); /* all is applied */
};

/* Decode the body into a new r->user, a struct bulk; look whether the caller may do it. False: the
 * request was answered. */
bool bulk_begin(struct api_req *r);
/* Is the instance with this id among those that are meant? */
bool bulk_selects(const struct bulk *a, struct slice node, struct slice id);
void bulk_add(struct bulk *a, const struct reg_txn_op *op);
const struct reg_txn_op *bulk_op(const struct bulk *a, unsigned i);
/* Send the operations, then call done(). */
void bulk_send(struct api_req *r);

/* Return true if the response may name and count @op. An act needs only service:write, so it also
 * changes instances on nodes that the token cannot read. */
bool bulk_op_is_visible(const struct api_req *r, const struct reg_txn_op *op);
/* Add the header that marks the response as filtered by ACLs. Call it at most once. */
void bulk_mark_filtered(struct api_req *r);
/* Return the text of a 403 response if an operation would replace a check of a service or node that
 * the token cannot write, or else NULL. Call it outside a read transaction. */
const char *bulk_replacement_denial(struct api_req *r);

/* Answer what the act would change, and who would be hurt. @after: would @s be in answers then? */
void bulk_preview(struct api_req *r, api_render_fn render);
void bulk_render_preview(struct api_req *r,
                         struct buf *out,
                         bool (*after)(struct api_req *r, const struct reg_service *s));

#endif
