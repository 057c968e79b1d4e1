/* Widens the path of a route to the spellings that web frameworks treat as the same path. Pure. */
#ifndef API_GATEWAYS_RULES_SPELLING_H_
#define API_GATEWAYS_RULES_SPELLING_H_

#include "registry/routes/route_forward.h"

/* Makes @route match its paths with or without a final slash, and, after the first @exact bytes, in
 * any letter case and with ";NAME=VALUE" after a segment. It also adds HEAD to GET. Gateways index
 * routes by their literal prefix, so a long exact part keeps matching fast. The new path is in
 * @storage, which can fail. */
void route_add_spellings(struct reg_route *route, size_t exact, struct buf *storage);
/* Lets the parameters of @route span segments, as a parameter with an encoded slash does in a
 * decoded path. Returns false, and leaves @route unchanged, if it has no parameter. */
bool route_add_encoded_slashes(struct reg_route *route, size_t exact, struct buf *storage);

#endif
