/* The request that `kv undo` and `services undo` send, with its progress and error reporting. */
#ifndef CLI_UNDO_REQUEST_H_
#define CLI_UNDO_REQUEST_H_

#include <jansson.h>

#include "base/net/http_client.h"

struct undo_request {
    const struct http_client *client;
    struct slice path; /* ends in "?" or "&" */
    struct slice body;
    bool dry_run;
    const char *unit;           /* for the progress line: "keys" */
    const char *refusal_prefix; /* starts the error message if nothing was changed */
    bool filtered;              /* result: ACLs hid something */
};

/* Sends the PUT request, and shows its progress on standard error while it runs. Returns the JSON
 * of the response, which the caller releases, or NULL after it has printed an error. */
json_t *undo_request_send(struct undo_request *request);

#endif
