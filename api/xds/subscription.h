/* The targets that one stream requests, and the resources that it still lacks.
 *
 * The four resources of a target have the same name, so a target has one subscription. It lasts as
 * long as the client wants any of them. Each further cluster of a split has its own. */
#ifndef API_XDS_SUBSCRIPTION_H_
#define API_XDS_SUBSCRIPTION_H_

#include "api/xds/access.h"
#include "api/xds/clients.h"
#include "api/xds/source.h"

struct xds_subscriptions {
    /* The owner sets these fields, which are borrowed, and zeroes the others. */
    struct xds_context *context;
    struct xds_client *client;
    const struct xds_access *access;
    struct slice zone;
    const void *listener; /* grpc_call_listener() */
    /* Reports that a resource has become outdated, or that the targets or their state changed. */
    void (*changed)(struct xds_subscriptions *all);
    /* The client may have instances from an earlier stream, which a denial must not remove. */
    bool is_resumed;
    /* The client keeps connecting to the addresses of an omitted locality or cluster. */
    bool retains_localities;
    /* An encoded assignment was empty because of the token. The owner resets this field. */
    bool has_new_denial;
    /* Private. */
    struct hash_table by_name;
    unsigned outdated_types; /* a bit for each type but the assignment */
    struct list outdated;    /* the subscriptions whose assignment must be sent */
    uint64_t n_requests;
};

void xds_subscriptions_init(struct xds_subscriptions *all);
void xds_subscriptions_fini(struct xds_subscriptions *all);

/* Replaces the names of @type by those in @request. Returns 0, or E_FULL or E_NOMEM, which @e
 * explains. The sources of new targets start only if the client is admitted. */
int xds_subscriptions_update(struct xds_subscriptions *all,
                             enum xds_type type,
                             const struct xds_request *request,
                             struct errmsg *e);
/* Starts the sources after the admission, with the same results. */
int xds_subscriptions_start(struct xds_subscriptions *all, struct errmsg *e);

/* Returns true if some target has an assignment that may be sent. */
bool xds_subscriptions_can_serve(const struct xds_subscriptions *all);
/* Returns GRPC_OK, unless there are targets and all of them are denied, hidden or have failed. It
 * then appends the cause of one. */
enum grpc_status xds_subscriptions_error(const struct xds_subscriptions *all, struct buf *cause);
/* Returns a target that the permissions @who do not cover, and appends the denial. Returns NULL if
 * there is none. */
const struct xds_client_target *xds_subscriptions_find_denial(const struct xds_subscriptions *all,
                                                              const struct acl_who *who,
                                                              struct buf *denial);

/* Returns true if the client lacks a resource of @type. */
bool xds_subscriptions_are_outdated(const struct xds_subscriptions *all, enum xds_type type);
/* Appends such resources to the response in @out, and records them as sent. Returns NULL, or a
 * borrowed body that must follow @out and end the response. */
struct answer *xds_subscriptions_encode(struct xds_subscriptions *all,
                                        enum xds_type type,
                                        struct buf *out);

/* Counts the client as a consumer of its services. */
void xds_subscriptions_count_lookups(const struct xds_subscriptions *all);

#endif
