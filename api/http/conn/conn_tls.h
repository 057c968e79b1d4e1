/* For api/ only: what is different on a connection that is encrypted. Uses the buffers of the loop;
 * touches no socket. */
#ifndef API_HTTP_CONN_TLS_H_
#define API_HTTP_CONN_TLS_H_

#include "api/http/conn/conn_uv.h"

enum { CONN_PARTS = 3 }; /* what leaves in one write */

/* Decrypt what was read; @plain is valid until the next call on this loop. 0, E_EOF: the client has
 * ended; E_PROTO, E_DENIED: the session is over. What is to be answered stands in loop->sealed. */
int conn_unseal(struct conn *c, struct slice in, struct slice *plain);
/* Encrypt the parts: together they become the first one, in loop->sealed. False: the session is
 * over, or there is no memory. */
bool conn_seal(struct conn *c, struct slice parts[CONN_PARTS]);

#endif
