/* What to say when the past has nothing of a name: it may be mistyped. */
#ifndef CLI_ABSENT_H_
#define CLI_ABSENT_H_

#include "base/net/http_client.h"

/* Tell on standard error that nothing is remembered of the @kind ("service", "node", "key") called
 * @name, and which one was probably meant. @name: NULL is nothing to tell of. */
void absent_tell(const struct http_client *c, const char *kind, const char *name);

#endif
