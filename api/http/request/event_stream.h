/* Temporary errors for clients of server-sent events.
 *
 * An EventSource closes permanently on any status other than 200, but reconnects after a stream
 * ends. A temporary error is therefore sent as a stream without events. */
#ifndef API_HTTP_EVENT_STREAM_H_
#define API_HTTP_EVENT_STREAM_H_

#include "api/http/request/request.h"

/* Returns the response to send for @response, and takes over the caller's reference. The result is
 * @response itself, unless it is a temporary error and @r requested an event stream. */
struct answer *event_stream_convert_error(struct request *r, struct answer *response);

#endif
