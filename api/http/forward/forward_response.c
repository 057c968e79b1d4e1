/* libhttp_parser delivers names and values in pieces. A header is complete when the next name
 * begins or the head ends. */
#include "api/http/forward/forward_response.h"

#include "base/err.h"
#include "base/list.h"

bool forward_is_hop_header(struct slice name)
{
    static const char *const names[] = {
        "Connection",          "Content-Length",   "Keep-Alive", "Proxy-Authenticate",
        "Proxy-Authorization", "Proxy-Connection", "TE",         "Trailer",
        "Transfer-Encoding",   "Upgrade"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (slice_ieq(name, slice_str(names[i]))) {
            return true;
        }
    }
    return false;
}

static struct forward_response *forward_response_of(http_parser *parser)
{
    return container_of(parser, struct forward_response, parser);
}

/* The library accepts some control characters, which could split a line that is passed on. */
static bool forward_response_is_printable(struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if ((unsigned char)text.p[i] < ' ' && text.p[i] != '\t') {
            return false;
        }
    }
    return true;
}

static int forward_response_add_header(struct forward_response *response,
                                       struct slice name,
                                       struct slice value)
{
    if (!forward_response_is_printable(name) || !forward_response_is_printable(value)) {
        return E_PROTO;
    }
    if (slice_ieq(name, SLICE_LIT("X-Consul-Default-Acl-Policy"))) {
        response->routed = true;
    } else if (name.len > 0 && !forward_is_hop_header(name) &&
               !slice_ieq(name, SLICE_LIT("Date"))) {
        buf_add_slice(&response->headers, name);
        buf_add_str(&response->headers, ": ");
        buf_add_slice(&response->headers, value);
        buf_add_str(&response->headers, "\r\n");
    }
    return buf_ok(&response->headers) ? 0 : E_PROTO;
}

int forward_response_add_h2_header(struct forward_response *response,
                                   struct slice name,
                                   struct slice value)
{
    const size_t start = response->headers.len;
    name = slice_is(name, "etag") ? SLICE_LIT("ETag") : name;
    if (response->has_head || forward_response_add_header(response, name, value) != 0) {
        return E_PROTO;
    }
    for (size_t i = 0; response->headers.len > start && i < name.len; i++) {
        if ((i == 0 || name.p[i - 1] == '-') && name.p[i] >= 'a' && name.p[i] <= 'z') {
            response->headers.p[start + i] = (char)(name.p[i] - 'a' + 'A');
        }
    }
    return 0;
}

/* Returns 0, or -1 to stop the parser. */
static int forward_response_end_header(struct forward_response *response)
{
    if (!buf_ok(&response->name) || !buf_ok(&response->value) ||
        forward_response_add_header(response, buf_slice(&response->name),
                                    buf_slice(&response->value)) != 0) {
        return -1;
    }
    buf_reset(&response->name);
    buf_reset(&response->value);
    response->in_value = false;
    return 0;
}

static int on_response_begin(http_parser *parser)
{
    return forward_response_of(parser)->complete ? -1 : 0;
}

static int on_response_name(http_parser *parser, const char *at, size_t size)
{
    struct forward_response *response = forward_response_of(parser);
    if (response->has_head) {
        return -1; /* servers send no trailers */
    }
    if (response->in_value && forward_response_end_header(response) != 0) {
        return -1;
    }
    buf_add(&response->name, at, size);
    return 0;
}

static int on_response_value(http_parser *parser, const char *at, size_t size)
{
    struct forward_response *response = forward_response_of(parser);
    response->in_value = true;
    buf_add(&response->value, at, size);
    return 0;
}

static int on_response_head(http_parser *parser)
{
    struct forward_response *response = forward_response_of(parser);
    if (parser->status_code < 200 || forward_response_end_header(response) != 0) {
        return -1;
    }
    response->has_head = true;
    response->status = (int)parser->status_code;
    response->keep_alive = http_should_keep_alive(parser) != 0;
    return 0;
}

static int on_response_body(http_parser *parser, const char *at, size_t size)
{
    struct forward_response *response = forward_response_of(parser);
    buf_add(&response->body, at, size);
    return buf_ok(&response->body) ? 0 : -1;
}

static int on_response_complete(http_parser *parser)
{
    forward_response_of(parser)->complete = true;
    return 0;
}

void forward_response_init(struct forward_response *response)
{
    *response =
        (struct forward_response){.headers.max = FORWARD_HEADERS_MAX, .body.max = FORWARD_BODY_MAX};
    http_parser_init(&response->parser, HTTP_RESPONSE);
}

void forward_response_fini(struct forward_response *response)
{
    buf_fini(&response->headers);
    buf_fini(&response->body);
    buf_fini(&response->name);
    buf_fini(&response->value);
}

int forward_response_feed(struct forward_response *response, struct slice bytes)
{
    static const http_parser_settings settings = {.on_message_begin = on_response_begin,
                                                  .on_header_field = on_response_name,
                                                  .on_header_value = on_response_value,
                                                  .on_headers_complete = on_response_head,
                                                  .on_body = on_response_body,
                                                  .on_message_complete = on_response_complete};
    if (bytes.len == 0) {
        return 0; /* the library would take it for the end of the connection */
    }
    const size_t used = http_parser_execute(&response->parser, &settings, bytes.p, bytes.len);
    return used == bytes.len && response->parser.http_errno == HPE_OK ? 0 : E_PROTO;
}
