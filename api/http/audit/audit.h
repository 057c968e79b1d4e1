/* The audit trail: one line of JSON for each request that changes or reveals something, with who
 * asked and how it ended (docs/guides/audit-log.md lists the fields).
 *
 * Never makes a request wait for the disk: lines go to a buffer of bounded size, which a thread of
 * its own writes. What finds no room is lost, and the gap in the numbers tells how much. Values,
 * query strings and secrets are never in it. */
#ifndef API_HTTP_AUDIT_H_
#define API_HTTP_AUDIT_H_

#include "api/http/audit/audit_file.h"
#include "api/http/endpoint.h"

struct audit;

/* @o's strings are borrowed until audit_close(); without a path lines go to the log. @o NULL: no
 * trail is kept, *@out is NULL. E_IO and others: the file cannot be written, @e says why; E_NOMEM.
 */
int audit_open(struct audit **out, const struct audit_options *o, struct errmsg *e);
/* Write what waits, once, and end the thread. NULL is fine. */
void audit_close(struct audit *a);

/* Queues @line, a JSON object without its start, under the next sequence number. Any thread. */
void audit_append(struct audit *a, const struct buf *line);

#endif
