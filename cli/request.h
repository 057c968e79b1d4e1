/* The requests of a command to the agent. The call owns each request and its response.
 *
 *     struct cli_request *q = cli_get(call, "/v1/catalog/service/%s", name);
 *     cli_param(q, "near", v->near);
 *     if (!cli_send(q, "Error listing nodes")) {
 *         return 1;
 *     }
 *     columns_print(&call->out, COLUMNS(columns), q->json);
 *     return cli_flush(call); */
#ifndef CLI_REQUEST_H_
#define CLI_REQUEST_H_

#include "cli/command.h"
#include "cli/object.h"

struct cli_request {
    /* A command may change these fields before it sends the request. */
    struct http_client client;            /* a shallow copy of the call's client */
    struct slice body;                    /* borrowed */
    const struct http_transfer *transfer; /* streams the bodies; may be NULL */
    bool any_status;                      /* a status other than 200 is not an error */
    bool is_auxiliary;                    /* its result is not shown, so it causes no notice */
    bool trailing_separator;              /* the URL ends in "?" or "&" */

    /* The result. */
    int rc;
    struct errmsg error;
    struct http_answer response;
    json_t *json; /* the parsed body, after cli_get() or cli_json() */

    struct cli_call *call;
    /* Private. */
    const char *method;
    struct buf target;
    bool has_query;
    bool needs_json;
};

/* Creates a request. Each %s in @path is replaced with an argument, escaped for a path. No other
 * conversion is allowed. A final "?" sets `trailing_separator`. */
struct cli_request *cli_request(struct cli_call *call, const char *method, const char *path, ...)
    __attribute__((format(printf, 3, 4)));
/* Creates a GET request that fails unless its response is JSON. */
struct cli_request *cli_get(struct cli_call *call, const char *path, ...)
    __attribute__((format(printf, 2, 3)));

/* Creates a request with the path and the parameters of @model. */
struct cli_request *cli_request_like(const struct cli_request *model, const char *method);

/* Appends @name, which may contain NUL, to the path. Call it before adding a parameter. */
void cli_path_add(struct cli_request *q, struct slice name);
/* Adds a query parameter, unless @value is NULL. */
void cli_param(struct cli_request *q, const char *name, const char *value);
void cli_param_u64(struct cli_request *q, const char *name, uint64_t value);
/* Makes @q a blocking query for changes after @index. @duration is its timeout, such as "5s". */
void cli_param_wait(struct cli_request *q, uint64_t index, const char *duration);
/* Adds a constant parameter, such as "force" or "wan=1", if @condition is true. */
void cli_param_if(struct cli_request *q, bool condition, const char *parameter);
/* Returns the path and the query. */
const char *cli_target(struct cli_request *q);

/* Sends the request, which may be repeated. Returns false if it fails. `rc` and `error` are then
 * those of http_call_ok(), E_PROTO for invalid JSON, or E_UNSUPPORTED if -at was ignored. */
bool cli_try(struct cli_request *q);
/* Like cli_try(), but prints a failure as "MESSAGE: reason". */
bool cli_send(struct cli_request *q, const char *message, ...)
    __attribute__((format(printf, 2, 3)));
/* Like cli_try(), but returns `rc`, and copies the message of a failure to @e. */
int cli_perform(struct cli_request *q, struct errmsg *e);
/* Replaces the body of the response with its JSON value, and returns that value. Returns NULL if
 * the body is invalid or the request has failed. */
json_t *cli_json(struct cli_request *q);
/* Returns true if the body is "true", as after a successful check-and-set. */
bool cli_response_is_true(const struct cli_request *q);

/* If the server knows no leader, makes later requests stale and prints a warning. Commands that
 * diagnose an outage call this first. */
void cli_allow_stale_without_leader(struct cli_call *call);

#endif
