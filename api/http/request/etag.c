/* The tag is a hash of the body, so equal bodies of different servers have equal tags. */
#include "api/http/request/etag.h"

#include <stdio.h>

#include "base/hash.h"

void etag_add(struct answer *a)
{
    char tag[20];
    /* Two bodies of one length with one CRC are as good as never seen by one client. */
    a->etag = (uint64_t)a->body.len << 32 | crc32c(0, a->body.p, a->body.len);
    (void)snprintf(tag, sizeof tag, "\"%016llx\"", (unsigned long long)a->etag);
    answer_header(&a->head, "ETag", slice_str(tag));
}

struct answer *etag_check(struct request *r, struct answer *a)
{
    char tag[20];
    struct slice known = a->etag == 0 ? slice_of(NULL, 0) : api_header(&r->pub, "If-None-Match");
    if (known.len == 0) {
        return a;
    }
    (void)snprintf(tag, sizeof tag, "\"%016llx\"", (unsigned long long)a->etag);
    if (!slice_is(known, "*") && memmem(known.p, known.len, tag, strlen(tag)) == NULL) {
        return a;
    }
    struct answer *same = answer_new();
    if (same == NULL) {
        return a;
    }
    const char *fields = memchr(a->head.p, '\n', a->head.len); /* behind the status line */
    same->status = 304;
    same->meta = a->meta;
    same->stale = a->stale;
    same->routed = a->routed;
    same->index = a->index;
    answer_status_line(&same->head, 1, 304);
    buf_add(&same->head, fields + 1, a->head.len - (size_t)(fields + 1 - a->head.p));
    answer_unref(a);
    return same;
}
