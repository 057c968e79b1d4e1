/* The flags that select an agent and qualify a query, and the hints that name these flags. */
#ifndef CLI_HTTP_OPTIONS_H_
#define CLI_HTTP_OPTIONS_H_

#include "base/net/http_client.h"
#include "base/text/flags.h"

/* Both tables fill a struct http_flag_values. */
extern const struct flag cli_http_flags[];  /* the agent's address, TLS and the token */
extern const struct flag cli_query_flags[]; /* -datacenter, -stale and -at */

/* Returns the remedy for a request that failed with @rc and the message @error, or "". This is the
 * `hint` function of a command's client. */
const char *cli_connection_hint(int rc, const char *error);

#endif
