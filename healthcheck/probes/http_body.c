/* The decompressor is allocated for the first byte of a gzip body, so other probes do not pay for
 * it. A body that is labelled as gzip but does not begin like gzip is shown unchanged. */
#include "healthcheck/probes/http_body.h"

#include <stdlib.h>
#define ZLIB_CONST
#include <zlib.h>

enum { GZIP_FIRST_BYTE = 0x1f, GZIP_WINDOW_BITS = 16 + MAX_WBITS, INFLATE_STEP = 4096 };

static z_stream *inflater_new(void)
{
    z_stream *z = calloc(1, sizeof *z);
    if (z != NULL && inflateInit2(z, GZIP_WINDOW_BITS) != Z_OK) {
        free(z);
        return NULL;
    }
    return z;
}

static bool add_inflated(struct hc_probe *probe, struct slice bytes)
{
    struct hc_http *http = &probe->http;
    z_stream *z = http->inflater;
    z->next_in = (const Bytef *)bytes.p;
    z->avail_in = (uInt)bytes.len;
    do { /* each iteration consumes input or produces output */
        char plain[INFLATE_STEP];
        const size_t allowed = HC_HTTP_INFLATED_MAX - http->inflated_bytes;
        const size_t size = allowed < sizeof plain ? allowed : sizeof plain;
        z->next_out = (Bytef *)plain;
        z->avail_out = (uInt)size;
        int rc = inflate(z, Z_NO_FLUSH);
        hc_tail_add(&probe->tail, slice_of(plain, size - z->avail_out));
        http->inflated_bytes += size - z->avail_out;
        if (rc == Z_STREAM_END) { /* another gzip member may follow */
            rc = inflateReset(z);
        }
        if ((rc != Z_OK && rc != Z_BUF_ERROR) || http->inflated_bytes == HC_HTTP_INFLATED_MAX) {
            return false;
        }
    } while (z->avail_in > 0 || z->avail_out == 0);
    return true;
}

bool hc_http_body_add(struct hc_probe *probe, struct slice bytes)
{
    struct hc_http *http = &probe->http;
    if (http->gzip && http->body_bytes == 0 && bytes.len > 0 && bytes.p[0] == GZIP_FIRST_BYTE) {
        http->inflater = inflater_new();
        if (http->inflater == NULL) {
            return false;
        }
    }
    http->body_bytes += bytes.len;
    if (http->inflater == NULL) {
        hc_tail_add(&probe->tail, bytes);
    } else if (!add_inflated(probe, bytes)) {
        return false;
    }
    return http->body_bytes <= HC_HTTP_BODY_MAX;
}

void hc_http_body_reset(struct hc_probe *probe)
{
    struct hc_http *http = &probe->http;
    if (http->inflater != NULL) {
        (void)inflateEnd(http->inflater); /* fails only for an uninitialized stream */
        free(http->inflater);
    }
    http->inflater = NULL;
    http->gzip = false;
    http->body_bytes = 0;
    http->inflated_bytes = 0;
}
