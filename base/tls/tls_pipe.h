/* TLS over something that waits: a socket with time limits, or one that is polled. For threads that
 * may block; event loops use base/tls/tls.h.
 *
 * Owns the session and what was read ahead. Without a session bytes pass as they are. */
#ifndef BASE_TLS_PIPE_H_
#define BASE_TLS_PIPE_H_

#include "base/tls/tls.h"

struct tls_pipe {
    /* The caller's: send all; receive what is there. An error ends the pipe and is passed on. */
    int (*send)(struct tls_pipe *p, struct slice bytes, struct errmsg *e);
    int (*receive)(struct tls_pipe *p, char *to, size_t size, struct errmsg *e); /* 0: the end */
    struct tls *tls; /* NULL: in the clear */
    /* Private. */
    struct buf in; /* encrypted bytes, of which those from @at on are not used yet */
    size_t at;
    struct buf out;
};

/* Shake hands. 0, the errors of tls_read(), E_EOF. */
int tls_pipe_shake(struct tls_pipe *p, struct errmsg *e);
int tls_pipe_send(struct tls_pipe *p, struct slice bytes, struct errmsg *e);
/* > 0: bytes; 0: the end; else an error. */
int tls_pipe_receive(struct tls_pipe *p, char *to, size_t size, struct errmsg *e);
void tls_pipe_fini(struct tls_pipe *p);

#endif
