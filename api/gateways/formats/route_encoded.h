/* For api/gateways/ only: expressions for gateways that look at paths as clients wrote them.
 *
 * Others, and many services, decode a path first, so "/admin%2Fx" is "/admin/x" to them. What is
 * protected takes it either way, and no "{name}" takes an encoded slash. Pure. */
#ifndef API_GATEWAYS_ROUTE_ENCODED_H_
#define API_GATEWAYS_ROUTE_ENCODED_H_

#include "api/gateways/route_match.h"
#include "api/gateways/route_pattern.h"

/* Append what route_regex() says of @route, in the syntax of RE2. */
void route_encoded_regex(struct buf *b, const struct reg_route *route, const char *rest);
/* Need it be an expression, though its path is a plain text? */
bool route_encoded_needs_regex(const struct reg_route *route);
/* The text with which every path begins that the expression takes, at least "/": to look at before
 * the expression, which costs many times as much. */
struct slice route_encoded_front(const struct reg_route *route);

#endif
