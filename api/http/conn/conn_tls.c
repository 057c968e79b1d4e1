/* One read is decrypted as a whole before any of it is looked at, so requests that came together
 * are answered together, as in the clear. */
#include "api/http/conn/conn_tls.h"

#include <assert.h>

#include "base/log/log.h"

int conn_unseal(struct conn *c, struct slice in, struct slice *plain)
{
    struct api_loop *a = c->loop;
    struct errmsg e = {""};
    size_t got = 0;
    int n = 1;
    while (n > 0) {
        assert(got < LOOP_PLAIN_SIZE); /* TLS_KEPT_MAX says why */
        n = tls_read(c->tls, &in, a->plain + got, LOOP_PLAIN_SIZE - got, &a->sealed, &e);
        got += n > 0 ? (size_t)n : 0;
    }
    *plain = slice_of(a->plain, got);
    if (n != E_AGAIN && n != E_EOF) {
        log_debug("agent.https", "TLS session closed: error=\"%s\"", e.text);
    }
    return n == E_AGAIN ? 0 : n;
}

bool conn_seal(struct conn *c, struct slice parts[CONN_PARTS])
{
    struct buf *to = &c->loop->sealed;
    bool ok = true;
    for (int i = 0; i < CONN_PARTS; i++) {
        ok = ok && tls_write(c->tls, parts[i], to) == 0;
        parts[i] = slice_of(NULL, 0);
    }
    parts[0] = buf_slice(to);
    return ok;
}
