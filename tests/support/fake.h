/* An HTTP server for tests of clients, which does with each request what the test says: answer, or
 * misbehave.
 *
 * Listens on a loopback port of its own; each connection has a thread. The test's function runs in
 * it, several at a time, so what it touches is atomic or locked. */
#ifndef TESTS_SUPPORT_FAKE_H_
#define TESTS_SUPPORT_FAKE_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/tls/tls_pipe.h"

enum { FAKE_HEAD_MAX = 8192, FAKE_BODY_MAX = 1024 * 1024 };

struct fake;

struct fake_request {
    struct fake *fake;
    void *arg;
    int fd;
    struct tls_pipe pipe;     /* private: what passes over it */
    unsigned nth;             /* of all requests of this server, from 0 */
    unsigned on_connection;   /* of this connection, from 0 */
    char head[FAKE_HEAD_MAX]; /* "PUT /v1/kv/a HTTP/1.1\r\n..." */
    char *body;               /* ended by NUL */
    size_t body_len;
};

/* Start one that gives each request to @serve. That returns true to go on with the connection,
 * false to close it. Ends the test when it cannot. */
struct fake *fake_start(bool (*serve)(struct fake_request *r), void *arg);

/* The same over HTTPS, with @tls as its identity, which must outlive it. Who does not pass the
 * handshake makes no request. */
struct fake *fake_start_tls(bool (*serve)(struct fake_request *r),
                            void *arg,
                            struct tls_identity *tls);

/* The same at the unix socket @path, which must not be there. */
struct fake *fake_start_at(bool (*serve)(struct fake_request *r), void *arg, const char *path);

/* Close everything and wait for all threads. */
void fake_stop(struct fake *f);

uint16_t fake_port(const struct fake *f);

/* How many connections there have been. */
unsigned fake_connections(struct fake *f);

/* True if the request line begins with @start ("GET /v1/kv/"). */
bool fake_is(const struct fake_request *r, const char *start);

/* Answer with @status and @body, and X-Consul-Index unless @index is 0. Returns true. */
bool fake_reply(struct fake_request *r, int status, uint64_t index, const char *body);

/* Send bytes as they are. Returns false when nobody reads them. */
bool fake_send(struct fake_request *r, const void *p, size_t n);

/* Say nothing until the client has gone or the server stops. Returns false. */
bool fake_hang(struct fake_request *r);

/* Close the connection so that the client gets a reset. Returns false. */
bool fake_reset(struct fake_request *r);

#endif
