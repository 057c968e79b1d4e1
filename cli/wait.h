/* Repeats a blocking query until a deadline, for a command that waits for a state.
 *
 *     struct cli_wait wait = cli_wait_begin(call, timeout_ns);
 *     while (cli_wait_next(&wait, model)) {
 *         if (is_done(wait.result->json)) {
 *             return 0;
 *         }
 *     }
 *     return cli_error("Error: %s", wait.error.text[0] != '\0' ? wait.error.text : "timeout");
 *
 * A request that fails because a server or the leader is lost is repeated. Reads are consistent
 * unless the user gave -stale, so a client agent's cache cannot end a wait. */
#ifndef CLI_WAIT_H_
#define CLI_WAIT_H_

#include "cli/request.h"

struct cli_wait {
    /* The last response, or NULL before the first. It stays valid until the next one. */
    const struct cli_request *result;
    struct errmsg error; /* of the last request; empty if that has succeeded */
    bool is_refused;     /* the error is final, as with a missing permission */
    /* The caller may change these. */
    unsigned block_ms; /* the longest time without a response */
    bool accepts_404;  /* a 404 with an index is a response, whose `json` is NULL */
    /* Private. */
    uint64_t deadline_ms;
    uint64_t sent_ms; /* of the last request; 0: none yet */
    struct cli_request *kept;
};

/* Parses @text, the value of @flag, as a positive duration. Returns false after it has printed an
 * error. */
bool cli_wait_parse(struct cli_call *call, const char *flag, const char *text, int64_t *ns);

/* Starts a wait of @timeout_ns. The call owns its memory. */
struct cli_wait cli_wait_begin(struct cli_call *call, int64_t timeout_ns);
/* Starts another wait with the deadline of @other. */
struct cli_wait cli_wait_beside(const struct cli_wait *other);

/* Sends a request like @model, and returns true when it has a response. The first one returns at
 * once, and the later ones after a change or `block_ms`. Returns false after the deadline or a
 * final error. Each wait sends at least one request. */
bool cli_wait_next(struct cli_wait *wait, const struct cli_request *model);
/* Like cli_wait_next(), but does not wait for a change, and sends a request also after the
 * deadline. */
bool cli_wait_read(struct cli_wait *wait, const struct cli_request *model);

#endif
