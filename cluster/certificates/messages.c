/* The decoders ignore trailing bytes, so that a later version can append fields. */
#include "cluster/certificates/messages.h"

void certificate_request_encode(struct buf *out, const struct certificate_request *request)
{
    buf_put_u8(out, request->due);
    buf_put_bytes(out, request->node);
    buf_put_bytes(out, request->token);
    buf_put_bytes(out, request->public_key);
    buf_put_bytes(out, request->dns_names);
    buf_put_bytes(out, request->addresses);
}

int certificate_request_decode(struct slice in, struct certificate_request *out)
{
    struct rd rd = rd_of(in);
    out->due = rd_u8(&rd) != 0;
    out->node = rd_bytes(&rd);
    out->token = rd_bytes(&rd);
    out->public_key = rd_bytes(&rd);
    out->dns_names = rd_bytes(&rd);
    out->addresses = rd_bytes(&rd);
    return rd_ok(&rd) ? 0 : E_PROTO;
}

void certificate_grant_encode(struct buf *out, const struct certificate_grant *grant)
{
    buf_put_bytes(out, grant->chain);
    buf_put_bytes(out, grant->error);
}

int certificate_grant_decode(struct slice in, struct certificate_grant *out)
{
    struct rd rd = rd_of(in);
    out->chain = rd_bytes(&rd);
    out->error = rd_bytes(&rd);
    return rd_ok(&rd) ? 0 : E_PROTO;
}
