/* For api/console/ only: what can be put in order on a quiet day. */
#ifndef API_CONSOLE_SUGGESTIONS_H_
#define API_CONSOLE_SUGGESTIONS_H_

#include "api/console/health/view.h"
#include "api/http/endpoint.h"
#include "base/text/json.h"

/* Elements {"Text", "Go", "Query"} for the open array: a sentence, and where the console shows what
 * it speaks of. @all: what the caller sees. */
void suggestions_write(struct api_req *r, struct json *j, const struct view *all, uint32_t n);

/* The word by which x/list/services finds services that have an instance without a check. */
#define SEARCH_TERM_UNCHECKED "unchecked"

#endif
