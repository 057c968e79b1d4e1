/* The head is stored as the fields of an HTTP/2 request. */
#include "api/http/forward/parked_request.h"

#include <assert.h>

#include "api/http/conn/head_h2.h"

bool parked_request_store(struct parked_request *parked, struct request *r)
{
    if (r->pub.method != API_GET || r->body.len > 0 || r->head_bytes > 0 || r->pub.who != NULL ||
        r->extra.len > 0) {
        return false;
    }
    struct buf *target = api_buf(&r->pub);
    buf_add_slice(target, r->raw_path);
    buf_add_char(target, '?');
    buf_add_slice(target, r->raw_query);
    head_h2_add(&parked->head, SLICE_LIT(":path"), buf_slice(target));
    for (unsigned i = 0; i < r->n_fields; i++) {
        head_h2_add(&parked->head, r->fields[i].name, r->fields[i].value);
    }
    if (!buf_ok(target) || !buf_ok(&parked->head)) {
        buf_fini(&parked->head);
        return false;
    }
    parked->major = r->major;
    parked->minor = r->minor;
    parked->exchange = r->exchange;
    parked->exchange->parked = parked;
    parked->exchange->request = NULL;
    return true;
}

struct request *parked_request_restore(struct parked_request *parked)
{
    struct exchange *x = parked->exchange;
    struct request *r = must(request_new(x->loop, x));
    struct http_head head;
    const char *unused;
    (void)head_h2_read(buf_slice(&parked->head), true, &head, &unused); /* it was accepted before */
    head.method = SLICE_LIT("GET");
    head.major = parked->major;
    head.minor = parked->minor;
    const int rc = request_open(r, &head);
    assert(rc == 0);
    parked_request_drop(parked);
    return r;
}

void parked_request_drop(struct parked_request *parked)
{
    parked->exchange->parked = NULL;
    parked->exchange = NULL;
    buf_fini(&parked->head);
}
