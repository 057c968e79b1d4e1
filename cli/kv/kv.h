/* The parts that the `kv` commands share. */
#ifndef CLI_KV_KV_H_
#define CLI_KV_KV_H_

#include "cli/request.h"

/* Returns the key in argument @position without one leading slash, or "" if there is none. */
const char *kv_key_arg(const struct cli_call *call, int position);

/* Sends a read whose response may be 404. Returns false after it has printed an error. */
bool kv_send_read(struct cli_request *q);

#endif
