/* One request to one server and its answer, on a socket that never blocks, encrypted or not.
 *
 * Owns the connection while it goes on. The caller polls for exchange_events() and calls
 * exchange_step(); nothing here waits or reads a clock. One thread at a time. */
#ifndef CLIENT_EXCHANGE_H_
#define CLIENT_EXCHANGE_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/net/tcp_progress.h"
#include "base/tls/tls.h"
#include "client/answer.h"
#include "client/servers.h"

enum { EXCHANGE_WHY_SIZE = 256 };

enum exchange_state { EXCHANGE_GOING, EXCHANGE_DONE, EXCHANGE_FAILED, EXCHANGE_TOO_BIG };

struct connection {
    int fd;          /* -1: not yet */
    struct tls *tls; /* NULL: in the clear */
};
#define NO_CONNECTION ((struct connection){.fd = -1})

void connection_close(struct connection *c); /* may be none */

struct exchange {
    uint64_t server;             /* its id */
    struct buf out;              /* what is sent */
    struct answer answer;        /* complete after EXCHANGE_DONE */
    bool sent_any;               /* the server may have seen the request */
    bool connecting;             /* the connection is not established */
    bool reused;                 /* on a connection that served before */
    bool distrusted;             /* it has failed for what one side thinks of the other */
    char why[EXCHANGE_WHY_SIZE]; /* after EXCHANGE_FAILED */
    uint64_t active_ms;          /* when it began, or last received bytes */
    uint64_t extra_ms;           /* set by the caller: what is left of request.extra_ms */
    /* private */
    struct connection connection;
    const char *name;  /* the server's, for complaints */
    struct buf unsent; /* the request, until hands are shaken */
    bool more;         /* came behind the answer */
    size_t sent;
    uint64_t connect_by_ms;
    uint64_t deadline_ms;
    struct tcp_progress progress;
    uint64_t check_ms; /* of the next check of the progress */
};

/* What an exchange is before its first request. */
#define EXCHANGE_IDLE ((struct exchange){.connection = {.fd = -1}})

/* Begin to send x->out, which the caller has filled, to @to: on @c, which is taken over. That is an
 * idle connection to it, or a new one, without a socket yet, but with a session if @to speaks
 * HTTPS. All has to be over at @now_ms + @limit_ms. Returns false with x->why when no socket can be
 * had, or memory has run out; exchange_end() is due in any case. */
bool exchange_begin(struct exchange *x,
                    const struct server *to,
                    struct connection c,
                    uint64_t now_ms,
                    uint32_t limit_ms);

/* What to poll the socket for. */
int exchange_fd(const struct exchange *x);
short exchange_events(const struct exchange *x);

/* Returns the time at which the exchange times out. */
uint64_t exchange_deadline(const struct exchange *x);
/* Returns the time at which to call exchange_step(), so that it finds a dropped connection. */
uint64_t exchange_wake_ms(const struct exchange *x);

/* Go on, given what poll() found (0: nothing). Does a bounded amount of work. */
enum exchange_state exchange_step(struct exchange *x, short found, uint64_t now_ms);

/* Take the connection out to use it again; none when the server will not have that. */
struct connection exchange_take_connection(struct exchange *x);

/* Free everything, the answer too; it is idle then. */
void exchange_end(struct exchange *x);

#endif
