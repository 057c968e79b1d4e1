/* Parses the status line and headers of an HTTP/1 response to a probe.
 *
 * Accepts the syntax that Go's net/http accepts, so that a target which passes in Consul passes
 * here. Does not read the body. Makes no system call. Used inside this folder only. */
#ifndef HEALTHCHECK_HTTP_HEAD_H_
#define HEALTHCHECK_HTTP_HEAD_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"

enum hc_http_framing { HC_HTTP_UNTIL_CLOSE, HC_HTTP_LENGTH, HC_HTTP_CHUNKED };

/* The slices point into the buffer that was parsed. */
struct hc_http_head {
    unsigned status;
    struct slice reason;
    struct slice location; /* the first Location header */
    enum hc_http_framing framing;
    uint64_t length; /* of the body, with HC_HTTP_LENGTH */
    bool gzip;
    bool keep_alive;
};

/* Moves bytes from *@data to @text, up to and including the empty line after the headers. The
 * caller limits the size of @text. Returns 0 when @text is complete, E_AGAIN when *@data is used
 * up before that, E_PROTO when @text does not begin like a response, or E_NOMEM. */
int hc_http_head_collect(struct buf *text, struct slice *data);

/* Parses the complete @text, and unfolds its continuation lines in place. Returns 0 or E_PROTO. */
int hc_http_head_parse(struct buf *text, struct hc_http_head *head);

/* Returns true if the value of a Content-Encoding header names gzip. */
bool hc_http_is_gzip(struct slice encoding);

#endif
