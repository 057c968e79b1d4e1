/* Converts changes of the catalog, of keys, of ACL objects and of the cluster to events. */
#ifndef API_HISTORY_EVENT_OF_H_
#define API_HISTORY_EVENT_OF_H_

#include "api/history/event.h"
#include "api/http/endpoint.h"
#include "registry/history/acl_changelog.h"
#include "registry/history/changelog.h"
#include "registry/history/cluster_event.h"

struct event_source {
    struct api_req *r;
    struct reg_changelog *log; /* the iterator that returned the change */
    struct slice service;      /* if set, a node check is reported as a change of its instances */
    bool reports_departures;   /* a move is also reported at the node that the instance left */
    struct buf *text;          /* scratch memory for the event's texts */
};

/* Converts @c to an event without an author, which is valid until the next change is read. Returns
 * false if @c is not worth an event, such as new output of a check with the same status. */
bool event_of_change(const struct event_source *source,
                     const struct reg_change *c,
                     struct event *e);

/* Converts @c to an event without an author, which lives as long as @r. */
struct event event_of_acl(struct api_req *r, const struct reg_acl_change *c);

/* Converts @c to an event without an author, which borrows from @c. */
struct event event_of_cluster(const struct reg_cluster_event *c);

#endif
