/* Advice on standard error after a query of history has returned a full page, or nothing. */
#ifndef CLI_HISTORY_HINT_H_
#define CLI_HISTORY_HINT_H_

#include "cli/request.h"

/* Suggests a higher limit if @q has reached @limit, which is NULL without -limit. A script that
 * sets -limit gets no suggestion. */
void history_hint_limit(const struct cli_request *q, const char *limit, size_t default_limit);

/* If @q has found nothing, says that @name has no history, and suggests a similar name. @kind is
 * "service", "node" or "key". @name may be NULL. */
void history_hint_name(const struct cli_request *q, const char *kind, const char *name);

#endif
