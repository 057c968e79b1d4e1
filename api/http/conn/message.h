/* The handling of a request's head and of a response that HTTP/1 and HTTP/2 have in common. */
#ifndef API_HTTP_CONN_MESSAGE_H_
#define API_HTTP_CONN_MESSAGE_H_

#include "api/http/request/exchange.h"

/* Initializes the zeroed exchange @x. @client may be NULL. */
void exchange_init(struct exchange *x,
                   const struct exchange_ops *ops,
                   struct api_loop *a,
                   const unsigned char *client);
/* Passes @head to the `open` of the exchange handler, and returns its result. */
int exchange_open(struct exchange *x, const struct http_head *head);
/* Returns the seconds that the client has left for the next part of the body. */
uint64_t exchange_patience_s(const struct exchange *x);

/* Appends the head of @answer in the format of HTTP/1.1, without the fields that frame its body. */
void exchange_add_head(struct api_loop *a, struct buf *out, const struct answer *answer);
/* Appends the default ACL policy and the configured headers that belong to @answer. */
void exchange_add_policy(struct api_loop *a, struct buf *out, const struct answer *answer);
/* Returns the body in the encoding that the client accepts. Sets *@packed if that is gzip. */
struct slice exchange_body(const struct exchange *x, struct answer *answer, bool *packed);

#endif
