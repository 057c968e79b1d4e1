/* The line by which a service says what gateways shall route to it. Pure.
 *
 *     line  = route *( ";" route )
 *     route = [ method *( "," method ) " " ] path *( " " key [ "=" value ] )
 *
 * as in "GET,POST /v1/orders/{id} auth=required prio=10 scopes=orders.read". The registry reads the
 * same lines from a service's Meta, registers the service whatever they say, and lists those that
 * it cannot use; here the usual mistakes are refused before. What the registry takes always passes
 * (tests/fuzz/fuzz_client.c compares). */
#ifndef CLIENT_ROUTE_H_
#define CLIENT_ROUTE_H_

#include "client/rollcall.h"

/* 0 if @line may pass; else ROLLCALL_EINVAL, and @e says what is wrong with which part. Keys that
 * are not known here pass: a newer registry may know them. */
int route_check(const char *line, struct rollcall_error *e);

/* Returns true if @line starts with a path, or with methods and a path, and not with an ID. */
bool route_lacks_id(const char *line);

/* Returns true if the ID at the start of @line may be a misspelled method: "get /a", "DELTE /a". */
bool route_id_resembles_method(const char *line);

#endif
