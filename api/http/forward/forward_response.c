#include "api/http/forward/forward_response.h"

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

/* The reader accepts some control characters, which could split a line that is passed on. */
static bool forward_response_is_printable(struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if ((unsigned char)text.p[i] < ' ' && text.p[i] != '\t') {
            return false;
        }
    }
    return true;
}

static int forward_response_add_header(struct http_response *http,
                                       struct slice name,
                                       struct slice value)
{
    struct forward_response *response = container_of(http, struct forward_response, http);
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
    if (response->http.has_head || forward_response_add_header(&response->http, name, value) != 0) {
        return E_PROTO;
    }
    for (size_t i = 0; response->headers.len > start && i < name.len; i++) {
        if ((i == 0 || name.p[i - 1] == '-') && name.p[i] >= 'a' && name.p[i] <= 'z') {
            response->headers.p[start + i] = (char)(name.p[i] - 'a' + 'A');
        }
    }
    return 0;
}

void forward_response_init(struct forward_response *response)
{
    static const struct http_response_type type = {
        .header = forward_response_add_header, .body_max = FORWARD_BODY_MAX, .is_strict = true};
    http_response_init(&response->http, &type);
    response->headers = (struct buf){.max = FORWARD_HEADERS_MAX};
    response->routed = false;
}

void forward_response_fini(struct forward_response *response)
{
    http_response_fini(&response->http);
    buf_fini(&response->headers);
}

int forward_response_feed(struct forward_response *response, struct slice bytes)
{
    if (bytes.len > 0 && !response->http.complete &&
        http_response_feed(&response->http, &bytes) != 0) {
        return E_PROTO;
    }
    for (size_t i = 0; i < bytes.len; i++) {
        if (bytes.p[i] != '\r' && bytes.p[i] != '\n') {
            return E_PROTO; /* only empty lines may follow the response */
        }
    }
    return 0;
}

struct slice forward_response_header(const struct forward_response *response, const char *name)
{
    const size_t size = strlen(name);
    for (struct slice rest = buf_slice(&response->headers); rest.len > 0;) {
        const char *end = memchr(rest.p, '\n', rest.len);
        const struct slice line =
            slice_of(rest.p, end != NULL ? (size_t)(end - rest.p) + 1 : rest.len);
        if (line.len >= size + 4 && line.p[size] == ':' && slice_istarts(line, slice_str(name))) {
            return slice_of(line.p + size + 2, line.len - size - 4); /* without ": " and CRLF */
        }
        rest = slice_from(rest, line.len);
    }
    return slice_of(NULL, 0);
}
