/* For api/ only: reads of the past, ?at= (registry/history/history.h).
 *
 * It takes the index of a change, or a moment as base/text/moment.h reads it. The answer is what this
 * read would have been answered then, for who asks now: the rights are today's. It says by
 * X-Rollcall-At and X-Rollcall-At-Time which change it shows. */
#ifndef API_HTTP_READ_PAST_H_
#define API_HTTP_READ_PAST_H_

#include "api/http/request/request.h"

/* Does the request ask for the past? Then it never waits, and no answer is kept. */
bool read_past_asked(const struct request *r);
/* Within the reader's bracket: go back. False: @res says why not. */
bool read_past_go(struct request *r, struct api_resource *res);

#endif
