/* Creates responses and sends them. A function that sends can free the request (wait.h). */
#ifndef API_HTTP_REQUEST_RESPONSE_H_
#define API_HTTP_REQUEST_RESPONSE_H_

#include "api/http/answer.h"

struct request;

/* The next four functions return a new reference, and never NULL. */

/* Returns an empty response of an endpoint. @content_type may be NULL. */
struct answer *response_new(int status, const char *content_type);
/* Returns a plain text response of an endpoint. @text may be NULL. */
struct answer *response_text(int status, const char *text);
/* Like response_text(), with the index headers that Consul adds to the errors of some reads. */
struct answer *response_failure(const struct request *r, int status, const char *text);
/* Returns a response without an endpoint's headers, as Go's net/http sends it for Consul. */
struct answer *response_plain(int status, const char *text);

/* Appends @json to the body, and indents it if the request or the configuration asks for that. */
void response_add_json(const struct request *r, struct answer *a, struct slice json);
/* Adds the headers of a read at @index. */
void response_add_index(const struct request *r, struct answer *a, uint64_t index);

/* Sends @answer, and takes over the caller's reference. */
void request_respond(struct request *r, struct answer *answer);
/* Sends the head of @answer as the start of a stream, and takes over the caller's reference.
 * @ends is false for a stream that ends only with its connection. The caller must hold @r. */
void request_begin_stream(struct request *r, struct answer *answer, bool ends);
/* These two send response_text() and response_failure(). */
void request_reject(struct request *r, int status, const char *text);
void request_fail(struct request *r, int status, const char *text);
/* Sends 503 with Retry-After. */
void request_reject_busy(struct request *r);
/* Sends an error before the body has been read, and discards the rest of the body. */
void request_abort(struct request *r, int status, const char *text);
/* Sends 413 and returns true if a body of @length bytes exceeds the limit of @r. */
bool request_reject_oversized(struct request *r, uint64_t length);

/* On a client agent, returns why @r cannot be served without servers. It lives as long as @r. */
const char *request_explain_outage(struct request *r);
/* Likewise, but the text begins with @summary. */
const char *request_describe_outage(struct request *r, const char *summary);

/* Writes the audit log's record of @r. @status is 0 if @r waits; @text explains a refusal. */
void request_audit(const struct request *r, int status, struct slice text);
/* Adds the encoded @command, which may have changed the state, to that record. */
void request_audit_change(struct request *r, struct slice command);

#endif
