/* For api/ only: the metrics of one serving loop: which series a request or a command counts in.
 *
 * Declares a summary for each method of each endpoint ("consul.api.http", as in Consul, with the
 * path of the endpoint written `v1_kv_`) and for the commands that Consul measures. One loop only.
 */
#ifndef API_HTTP_HTTP_METRICS_H_
#define API_HTTP_HTTP_METRICS_H_

#include "api/http/endpoint.h"

struct measure;

/* NULL without memory. @endpoints outlives it. */
struct measure *measure_new(const struct api_endpoint *endpoints, unsigned n);
void measure_free(struct measure *m); /* NULL is fine */

/* The series of a request; 0 for a method that the endpoint does not have. */
unsigned measure_request(const struct measure *m,
                         const struct api_endpoint *endpoint,
                         enum api_method method);
/* The series of an encoded command (registry/command.h); 0 for one that nobody measures. */
unsigned measure_command(const struct measure *m,
                         const struct api_endpoint *endpoint,
                         struct slice command);
/* Calls acl_book_find() for the token of a request, and records its duration. */
int measure_token_lookup(const struct measure *m,
                         struct acl_book *tokens,
                         struct slice secret,
                         int64_t now_ns,
                         struct acl_who **who);

/* About once a second: what the loop holds right now. */
void measure_levels(struct measure *m, uint64_t parked, uint64_t connections);
/* How long the loop was busy in one turn: nobody else was served meanwhile. */
void measure_turn(struct measure *m, uint64_t ns);
/* A gateway that waited for it is told of a change that was made @ns ago. */
void measure_told(struct measure *m, uint64_t ns);

#endif
