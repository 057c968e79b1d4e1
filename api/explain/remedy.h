/* For api/console/ only: what brings an instance back into answers, as a sentence, and as a command
 * that can be copied.
 *
 * Commands are for a shell on a server. What comes from registrations is quoted there, so that a
 * name cannot become a command. No secret of a check is told: addresses without user and password.
 */
#ifndef API_EXPLAIN_REMEDY_H_
#define API_EXPLAIN_REMEDY_H_

#include "api/http/endpoint.h"
#include "registry/catalog/condition.h"

struct remedy {
    struct buf *text;
    struct buf *command; /* may stay empty */
};

/* Append @s as one word of a shell. */
void remedy_word(struct buf *b, struct slice s);
/* Append "curl ..." for @path, which needs no quotes, at this server, by ?here= or as a shell on
 * its machine reaches it. The token is the shell's $CONSUL_HTTP_TOKEN. @method: NULL for GET. */
void remedy_curl(struct api_req *r, struct buf *b, const char *method, const char *path);
/* Append " -d 'JSON'". */
void remedy_body(struct buf *b, struct slice json);

/* For the check that keeps @s out of an answer. */
void remedy_for_check(struct api_req *r,
                      const struct reg_service *s,
                      const struct reg_condition *c,
                      struct remedy *out);

#endif
