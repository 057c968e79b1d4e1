/* GET /v1/x/dns?name=&type=&at=: what DNS answers, or answered then. */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "base/text/moment.h"
#include "registry/history/history.h"

/* The index that ?at= means; 0: now. False: the request was answered. */
static bool dns_when(struct api_req *r, uint64_t *index)
{
    struct slice at;
    int64_t ms;
    *index = 0;
    if (!api_param(r, "at", &at)) {
        return true;
    }
    reg_read_begin(r->reader);
    const bool number = handler_uint(at, index);
    const bool good = number || api_moment(r, at, &ms);
    if (!good) {
        reg_read_end(r->reader);
        api_reply_error(r, 400, "Invalid value for ?at: must be " MOMENT_FORMS ", or an index");
        return false;
    }
    *index = number ? *index : reg_index_at(r->reader, ms);
    const char *why = reg_read_at(r->reader, *index) == 0 ? NULL : api_forgotten(r, *index);
    reg_read_end(r->reader);
    if (why != NULL) {
        api_reply_error(r, 410, "%s", why);
    }
    return why == NULL;
}

static void dns_answer(struct api_req *r)
{
    struct slice name = {NULL, 0};
    struct slice type = {NULL, 0};
    struct errmsg e;
    struct buf *out = api_buf(r);
    uint64_t index;
    (void)api_param(r, "type", &type); /* there may be none */
    if (!api_param(r, "name", &name) || name.len == 0) {
        api_reply_error(r, 400, "Missing ?name: specify the DNS name to query");
        return;
    }
    if (!dns_when(r, &index)) {
        return;
    }
    const int rc = r->server->dns(r->server->arg, r->acl, index, name, type, out, &e);
    if (rc != 0) {
        api_reply_error(r, rc == E_INVAL ? 400 : 503, "%s", e.text);
    } else {
        api_reply_json(r, buf_slice(out));
    }
}

void console_dns_get(struct api_req *r)
{
    api_await_read(r, dns_answer);
}
