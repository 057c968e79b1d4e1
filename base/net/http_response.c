/* libhttp_parser delivers names and values in pieces. A header is complete when the next name
 * begins, or when the head or the message ends. The parser is paused after the final response. */
#include "base/net/http_response.h"

#include <assert.h>

#include "base/list.h"

static struct http_response *http_response_of(http_parser *parser)
{
    return container_of(parser, struct http_response, parser);
}

/* Stores @error, and returns the value with which a callback continues or stops the parser. */
static int http_response_result(struct http_response *response, int error)
{
    response->error = error;
    return error == 0 ? 0 : -1;
}

static int http_response_collect(struct http_response *response, const char *piece, size_t size)
{
    const size_t room = HTTP_RESPONSE_HEADER_MAX - response->header.len;
    if (response->type->header != NULL) {
        buf_add(&response->header, piece, size < room ? size : room);
    }
    return buf_ok(&response->header) ? 0 : E_TOOBIG;
}

/* Delivers the collected header, if there is one. */
static int http_response_end_header(struct http_response *response)
{
    if (!response->in_value || response->type->header == NULL) {
        return 0;
    }
    const struct slice text = buf_slice(&response->header);
    response->in_value = false;
    buf_reset(&response->header);
    return response->type->header(response, slice_of(text.p, response->name_size),
                                  slice_from(text, response->name_size));
}

static int http_response_on_name(http_parser *parser, const char *piece, size_t size)
{
    struct http_response *response = http_response_of(parser);
    const bool is_rejected = response->has_head && response->type->is_strict;
    int rc = is_rejected ? E_PROTO : http_response_end_header(response);
    rc = rc == 0 ? http_response_collect(response, piece, size) : rc;
    response->name_size = response->header.len;
    return http_response_result(response, rc);
}

static int http_response_on_value(http_parser *parser, const char *piece, size_t size)
{
    struct http_response *response = http_response_of(parser);
    response->in_value = true;
    return http_response_result(response, http_response_collect(response, piece, size));
}

static int http_response_on_head(http_parser *parser)
{
    struct http_response *response = http_response_of(parser);
    const bool is_rejected = parser->status_code < 200 && response->type->is_strict;
    const int rc = is_rejected ? E_PROTO : http_response_end_header(response);
    response->has_head = rc == 0;
    response->status = (int)parser->status_code;
    response->keep_alive = http_should_keep_alive(parser) != 0;
    return http_response_result(response, rc);
}

static int http_response_on_body(http_parser *parser, const char *bytes, size_t size)
{
    struct http_response *response = http_response_of(parser);
    if (response->type->body != NULL) {
        return http_response_result(response,
                                    response->type->body(response, slice_of(bytes, size)));
    }
    buf_add(&response->body, bytes, size);
    return http_response_result(response, buf_ok(&response->body) ? 0 : E_TOOBIG);
}

static int http_response_on_complete(http_parser *parser)
{
    struct http_response *response = http_response_of(parser);
    const int rc = http_response_end_header(response);
    /* Another response follows an informational one (RFC 9110, section 15.2). */
    if (rc == 0 && (response->status >= 200 || response->status == 101)) {
        response->complete = true;
        response->keep_alive = http_should_keep_alive(parser) != 0; /* a trailer can change it */
        buf_fini(&response->header);
        http_parser_pause(parser, 1);
    }
    return http_response_result(response, rc);
}

void http_response_init(struct http_response *response, const struct http_response_type *type)
{
    *response = (struct http_response){.type = type, .body.max = type->body_max};
    http_parser_init(&response->parser, HTTP_RESPONSE);
}

void http_response_fini(struct http_response *response)
{
    buf_fini(&response->body);
    buf_fini(&response->header);
}

int http_response_feed(struct http_response *response, struct slice *bytes)
{
    static const http_parser_settings settings = {.on_header_field = http_response_on_name,
                                                  .on_header_value = http_response_on_value,
                                                  .on_headers_complete = http_response_on_head,
                                                  .on_body = http_response_on_body,
                                                  .on_message_complete = http_response_on_complete};
    assert(!response->complete);
    const bool has_ended = bytes->len == 0;
    const size_t used = http_parser_execute(&response->parser, &settings, bytes->p, bytes->len);
    if (!has_ended) {
        *bytes = slice_from(*bytes, used);
    }
    if (response->complete || response->error != 0) {
        return response->error;
    }
    if (has_ended) {
        return E_EOF;
    }
    return response->parser.http_errno == HPE_OK && bytes->len == 0 ? 0 : E_PROTO;
}

const char *http_response_error(const struct http_response *response)
{
    return http_errno_description(HTTP_PARSER_ERRNO(&response->parser));
}
