/* Flags that `routes render` and `routes sync` share. The functions print their errors. */
#ifndef CLI_GATEWAY_GATEWAY_FLAGS_H_
#define CLI_GATEWAY_GATEWAY_FLAGS_H_

#include "cli/gateway/route_hold.h"

/* Return the value @text of the flag @name in seconds, @default_s for NULL, or 0 on an error. */
unsigned gateway_flag_seconds(const char *name, const char *text, unsigned default_s);
/* Store the values of -share and -after, which may be NULL, in @policy. Returns false on an error.
 */
bool gateway_flag_share(const char *share, const char *after, struct hold_policy *policy);

#endif
