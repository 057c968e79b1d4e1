/* Converts the errors of the route parsers to messages for users.
 *
 * The state machine stores a parser's error text, and compares it to decide whether the routes
 * changed. Servers of different versions must therefore produce the same text, and the parsers
 * cannot be reworded. Code that shows such an error passes it through route_message(). */
#ifndef REGISTRY_ROUTE_MESSAGE_H_
#define REGISTRY_ROUTE_MESSAGE_H_

#include "base/err.h"
#include "base/slice.h"

/* Return the message for the parser's error @stored. Any thread. */
struct errmsg route_message(struct slice stored);

#endif
