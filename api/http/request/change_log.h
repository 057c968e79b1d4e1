/* For api/ only: what a request changed, in the log, under the ids that it came with.
 *
 * Whoever sends X-Request-Id, X-Correlation-Id or traceparent wants to find the request again: each
 * change that it causes is then one line which carries them. Without them only those changes are
 * logged for which a handler has a sentence (api_log_as). */
#ifndef API_HTTP_CHANGE_LOG_H_
#define API_HTTP_CHANGE_LOG_H_

#include "api/http/endpoint.h"

/* What is said of a change. */
struct trace {
    const char *sentence; /* literal, as @key; NULL: method and path say it */
    const char *key;
    struct slice id;     /* lives as long as the request */
    const char *warning; /* likewise: what does not work as given; NULL: nothing */
};

/* @r changed what is stored; @index is the registry's since then, 0 if that is not known. */
void change_log_write(const struct api_req *r, uint64_t index);

#endif
