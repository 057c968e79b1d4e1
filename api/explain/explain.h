/* For api/console/ only: where an instance falls out of an answer, and why.
 *
 * An answer is a row of *stages*, which each instance passes one after the other. What decides them
 * is the code that makes the answers themselves: reg_checks_bar(), reg_list_has(), acl_may(),
 * labels_encode(), route_render_objection() and route_backend_is_reachable(). */
#ifndef API_EXPLAIN_EXPLAIN_H_
#define API_EXPLAIN_EXPLAIN_H_

#include "api/console/gateways.h"
#include "api/explain/remedy.h"
#include "registry/routes/route.h"

enum explain_as { EXPLAIN_HTTP, EXPLAIN_DNS, EXPLAIN_GATEWAY };

/* In the order in which they are looked at; an answer has some of them. */
enum explain_stage {
    STAGE_REGISTERED,
    STAGE_ALIVE,
    STAGE_MAINTENANCE,
    STAGE_CHECKS,
    STAGE_TAG,
    STAGE_SEEN,
    STAGE_TOLD,
    STAGE_ROUTE,
    STAGE_GATEWAY,
    STAGES /* it passed all: it is in the answer */
};

/* A route of the service. */
struct explain_route {
    struct reg_route route;
    const char *objection; /* why it lets no request through; NULL: it does */
};

struct explain {
    struct api_req *r;
    enum explain_as as;
    struct slice service;
    struct slice tag;     /* empty: any */
    struct slice gateway; /* that is asked about; empty: all */
    struct slice format;  /* of its configuration */
    bool only_passing;
    bool judges_rights;     /* @seer is somebody else than who asks here */
    const struct acl *seer; /* whose answer it is; NULL: they may see everything */
    struct slice seer_name;
    /* EXPLAIN_GATEWAY: */
    const struct explain_route *routes;
    unsigned n_routes;
    const struct gateway_record *late; /* gateways that do not run the newest configuration */
    unsigned n_late;
};

/* Whose rights @x is about, by ?accessor= or, with DNS, by the server's own token. False: there is
 * no such token. In a bracket, as all here. */
bool explain_rights(struct explain *x);
/* Take what ?gateway= says: the name of one that has reported, or a format. False: neither. */
bool explain_gateway(struct explain *x, struct slice name);
/* For EXPLAIN_GATEWAY: gather the routes of the service, and what gateways have reported. */
void explain_gateways(struct explain *x);

/* No service is called so: what to say, as long as the request. Only on the thread of a long read.
 */
const char *explain_absence(const struct explain *x);

enum explain_stage explain_judge(const struct explain *x, const struct reg_service *s);

struct explain_reason {
    struct buf *why;
    struct buf *by; /* whose doing it is; empty: nobody's */
    struct remedy remedy;
    int64_t since_ms; /* 0: not known */
    enum reg_state state;
};
/* Why @s fell out at @stage; with STAGES, what is odd about it all the same. Buffers are the
 * request's. */
void explain_tell(const struct explain *x,
                  const struct reg_service *s,
                  enum explain_stage stage,
                  struct explain_reason *out);

#endif
