/* For api/console/ only: what a change of the catalog or of a key means to people. */
#ifndef API_HISTORY_EVENT_OF_H_
#define API_HISTORY_EVENT_OF_H_

#include "api/history/event_list.h"
#include "registry/history/changelog.h"

struct event_source {
    struct api_req *r;
    struct reg_changelog *story; /* that told the change last */
    struct slice service;    /* that is asked for: its machines count as its instances; or empty */
    struct buf *room;        /* for texts of the event */
};

/* False: it means nothing, such as a check that says the same in other words. The event lives until
 * the next one; it lacks who did it. */
bool event_of(const struct event_source *from, const struct reg_change *c, struct event *e);

#endif
