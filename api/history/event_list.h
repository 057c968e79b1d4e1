/* A limited list of events, newest first, that merges related events. Pure. */
#ifndef API_HISTORY_EVENT_LIST_H_
#define API_HISTORY_EVENT_LIST_H_

#include "api/history/event.h"

struct event_list;

/* Returns a list for at most @limit events, or NULL without memory. With @lists_keys, different
 * keys are merged only if one command deleted them. */
struct event_list *event_list_new(unsigned limit, bool lists_keys);
void event_list_free(struct event_list *list);
/* Returns false if the list is full, and a change at @ms is too old to be merged into it. A
 * full list also accepts nothing once it has dropped a few hundred events. */
bool event_list_accepts(const struct event_list *list, int64_t ms);
/* Adds a copy of @e, which is not newer than the previous event. An event that exceeds the limit
 * and cannot be merged is dropped. A key with a count of 0 only widens its event's prefix. */
void event_list_add(struct event_list *list, const struct event *e);
/* Appends the list to @out as a JSON array. @out fails if an allocation of the list has failed. */
void event_list_write(struct event_list *list, struct buf *out);

#endif
