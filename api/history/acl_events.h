/* For api/console/ only: what happened to the ACLs, as events among others. */
#ifndef API_HISTORY_ACL_EVENTS_H_
#define API_HISTORY_ACL_EVENTS_H_

#include "api/history/event_list.h"

struct reg_acl_changelog;

/* Those that the caller may know of, newest first; NULL: they may know of none. It looks at many
 * versions: only on the thread of a long read, in its bracket. */
struct reg_acl_changelog *acl_events_begin(struct api_req *r);
/* The next one, if it is newer than the change @index. @story may be NULL. The event lives as long
 * as
 * @r. */
bool acl_events_next(struct api_req *r,
                     struct reg_acl_changelog *story,
                     uint64_t index,
                     struct event *out);
void acl_events_end(struct reg_acl_changelog *story);

#endif
