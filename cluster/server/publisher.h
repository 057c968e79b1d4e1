/* The publisher sends changed records to the client agents that subscribe to them.
 *
 * It reads and encodes each change once for all subscribers of a name. All functions run on the
 * agent listener's thread. */
#ifndef CLUSTER_SERVER_PUBLISHER_H_
#define CLUSTER_SERVER_PUBLISHER_H_

#include <uv.h>

#include "cluster/protocol.h"
#include "registry/acl/acl_book.h"

struct publisher;
struct subscriber;

/* All pointers are borrowed until publisher_close(). */
struct publisher_options {
    uv_loop_t *loop;
    struct reg *store;
    struct reg_reader *reader; /* the listener calls reg_reader_sync() when it is woken */
    struct acl_book *tokens;   /* NULL: ACLs are off */
};

/* Returns NULL without memory. */
struct publisher *publisher_new(const struct publisher_options *options);
/* All subscribers must be freed. The memory is freed while the loop runs to its end. */
void publisher_close(struct publisher *publisher);

/* These functions must not free the subscriber. */
struct subscriber_output {
    /* Queues an AGENT_UPDATE. If that fails, the owner closes the connection later. */
    void (*send)(void *owner, struct slice payload);
    /* Returns the number of bytes that wait to be sent. */
    size_t (*backlog)(void *owner);
};

/* Creates the subscriber of an admitted agent. @hello is copied. Returns NULL without memory. */
struct subscriber *subscriber_new(struct publisher *publisher,
                                  const struct agent_hello *hello,
                                  const struct subscriber_output *output,
                                  void *owner);
void subscriber_free(struct subscriber *subscriber);

/* Authorizes the subscriptions again with @tokens, which are copied. */
void subscriber_set_tokens(struct subscriber *subscriber, const struct agent_tokens *tokens);
/* Handles AGENT_SUBSCRIBE or AGENT_UNSUBSCRIBE. Returns 0, E_PROTO or E_NOMEM. */
int subscriber_on_frame(struct subscriber *subscriber, uint8_t type, struct slice payload);
/* Sends the updates that were held back. Call it when the connection has drained. */
void subscriber_resume(struct subscriber *subscriber);
/* Queues every update up to the store's published index. Returns false if the backlog holds some
 * back; the owner then calls it again after subscriber_resume(). */
bool subscriber_flush(struct subscriber *subscriber);

#endif
