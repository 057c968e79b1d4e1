#include "api/http/request/event_stream.h"

#include <string.h>

static const char media_type[] = "text/event-stream";

static bool is_temporary_error(const struct answer *response)
{
    const struct slice text = buf_slice(&response->body);
    const bool no_servers = slice_starts(text, SLICE_LIT("No cluster leader")) ||
                            slice_starts(text, SLICE_LIT("No known Consul servers"));
    return response->status == 429 || response->status == 503 ||
           (response->status == 500 && no_servers);
}

/* Only the header counts. Other clients select the format with ?as=events, and need the status. */
static bool is_event_source(struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    if (r->pub.method != API_GET || endpoint == NULL ||
        strcmp(endpoint->pattern, "/v1/x/feed") != 0) {
        return false;
    }
    const struct slice accept = api_header(&r->pub, "Accept");
    struct slice format = {NULL, 0};
    (void)api_param(&r->pub, "as", &format); /* optional */
    return (format.len == 0 || slice_is(format, "events")) && accept.len > 0 &&
           memmem(accept.p, accept.len, media_type, sizeof media_type - 1) != NULL;
}

struct answer *event_stream_convert_error(struct request *r, struct answer *response)
{
    if (!is_temporary_error(response) || !is_event_source(r)) {
        return response;
    }
    if (response->status == 503 && api_header(&r->pub, "X-Require-Leader").len > 0) {
        return response; /* a load balancer needs the status to try the next server */
    }
    struct answer *stream = response_new(200, media_type);
    const struct slice text = buf_slice(&response->body);
    buf_add_str(&stream->head, "Cache-Control: no-store\r\n");
    buf_printf(&stream->body, ": %d ", response->status);
    for (size_t i = 0; i < text.len && text.p[i] != '\r' && text.p[i] != '\n'; i++) {
        buf_add_char(&stream->body, text.p[i]);
    }
    /* No empty line follows, because it could clear the client's last event ID. */
    buf_add_str(&stream->body, "\nretry: 3000\n");
    answer_unref(response);
    return stream;
}
