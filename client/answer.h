/* One HTTP answer, read from bytes as they come.
 *
 * A list that is empty because the token may read nothing of its kind (X-Acl-Missing-Rule) is given
 * back as what it is, a refusal with status 403: else all instances would seem to be gone.
 *
 * Keeps status, X-Consul-Index and body; the body has a bound. Knows no socket. One thread at a
 * time.
 *
 * Invariant: after answer_read() returned something else than 0, it is not called again. */
#ifndef CLIENT_ANSWER_H_
#define CLIENT_ANSWER_H_

#include <http_parser.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"

enum { ANSWER_MAX = 16 * 1024 * 1024 }; /* bytes of a body */

struct answer {
    int status;
    uint64_t index; /* X-Consul-Index; 0: none, or no number */
    struct buf body;
    char warnings[400];     /* X-Definition-Warnings; cut to fit */
    char route_errors[300]; /* X-Route-Errors */
    /* private */
    http_parser parser;
    char field[24]; /* the name of the header field that comes, as far as it fits */
    size_t field_len;
    bool in_value;
    bool no_number;    /* the index */
    char missing[128]; /* the rule that the token lacks, cut to fit; empty: none */
    bool complete;
    bool keep;
};

enum answer_state {
    ANSWER_MORE = 0,
    ANSWER_DONE = 1,
    ANSWER_BROKEN = -1, /* no HTTP, or cut off */
    ANSWER_TOO_BIG = -2,
};

/* Be ready for an answer. Call answer_fini() before doing so again. */
void answer_init(struct answer *a);
void answer_fini(struct answer *a);

/* Read the next @n bytes at @p; 0 bytes: the connection has ended. */
enum answer_state answer_read(struct answer *a, const char *p, size_t n);

/* True when the server will take another request on this connection. Only after ANSWER_DONE. */
bool answer_keeps_connection(const struct answer *a);

#endif
