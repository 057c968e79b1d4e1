/* The headers are collected in one buffer and then parsed line by line. A line ends with LF or
 * CRLF. http_parser is not used for them because it rejects responses that other clients accept,
 * such as one that repeats its Content-Length. */
#include "healthcheck/probes/http_head.h"

#include <string.h>

#include "base/err.h"

/* The headers that determine the framing and the reuse of the connection. */
struct framing_headers {
    bool has_length;
    bool has_encoding; /* Transfer-Encoding */
    bool chunked;
    bool close;
    bool keep_alive;
};

static bool head_is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* Removes the text up to and including @separator from *@rest, and returns it trimmed. */
static struct slice head_next_item(struct slice *rest, char separator)
{
    const char *end = rest->len == 0 ? NULL : memchr(rest->p, separator, rest->len);
    const struct slice item = slice_of(rest->p, end == NULL ? rest->len : (size_t)(end - rest->p));
    *rest = slice_from(*rest, end == NULL ? item.len : item.len + 1);
    return slice_trim(item, " \t\r");
}

static bool head_ends_with(const struct buf *text, struct slice end)
{
    return text->len >= end.len && memcmp(text->p + text->len - end.len, end.p, end.len) == 0;
}

int hc_http_head_collect(struct buf *text, struct slice *data)
{
    const struct slice prefix = SLICE_LIT("HTTP/");
    while (text->len == 0 && data->len > 0 && (data->p[0] == '\r' || data->p[0] == '\n')) {
        *data = slice_from(*data, 1);
    }
    while (data->len > 0) {
        const char *end = memchr(data->p, '\n', data->len);
        const size_t n = end == NULL ? data->len : (size_t)(end - data->p) + 1;
        buf_add(text, data->p, n);
        *data = slice_from(*data, n);
        if (!buf_ok(text)) {
            return E_NOMEM;
        }
        if (text->len >= prefix.len && !slice_starts(buf_slice(text), prefix)) {
            return E_PROTO;
        }
        if (head_ends_with(text, SLICE_LIT("\n\r\n")) || head_ends_with(text, SLICE_LIT("\n\n"))) {
            return 0;
        }
    }
    return E_AGAIN;
}

/* Replaces each line break before a continuation line with spaces (RFC 9112, section 5.2). */
static void unfold(char *p, size_t n)
{
    for (size_t i = 1; i + 1 < n; i++) {
        if (p[i] == '\n' && (p[i + 1] == ' ' || p[i + 1] == '\t')) {
            p[i] = ' ';
            if (p[i - 1] == '\r') {
                p[i - 1] = ' ';
            }
        }
    }
}

/* Parses "HTTP/1.1 200 OK". Sets keep_alive to the default of the protocol version. */
static bool parse_status_line(struct slice line, struct hc_http_head *head)
{
    const struct slice version = head_next_item(&line, ' ');
    if (version.len != 8 || !head_is_digit(version.p[5]) || version.p[6] != '.' ||
        !head_is_digit(version.p[7])) {
        return false;
    }
    head->keep_alive = version.p[5] != '0' && version.p[7] != '0';
    line = slice_trim(line, " \t\r");
    uint64_t status;
    if (!slice_to_u64(head_next_item(&line, ' '), 999, &status)) {
        return false;
    }
    head->status = (unsigned)status;
    head->reason = line;
    return true;
}

/* Accepts repeated lengths if they are equal (RFC 9110, section 8.6). */
static bool parse_length(struct slice value, struct framing_headers *seen, uint64_t *length)
{
    while (value.len > 0) {
        uint64_t n;
        if (!slice_to_u64(head_next_item(&value, ','), INT64_MAX - 8, &n) ||
            (seen->has_length && n != *length)) {
            return false;
        }
        seen->has_length = true;
        *length = n;
    }
    return true;
}

static bool parse_header(struct slice line, struct framing_headers *seen, struct hc_http_head *head)
{
    if (memchr(line.p, ':', line.len) == NULL) {
        return false;
    }
    const struct slice name = head_next_item(&line, ':');
    struct slice value = slice_trim(line, " \t\r");
    if (slice_ieq(name, SLICE_LIT("content-length"))) {
        return parse_length(value, seen, &head->length);
    }
    if (slice_ieq(name, SLICE_LIT("location")) && head->location.p == NULL) {
        head->location = value;
    } else if (slice_ieq(name, SLICE_LIT("content-encoding"))) {
        head->gzip = hc_http_is_gzip(value);
    } else if (slice_ieq(name, SLICE_LIT("transfer-encoding"))) {
        while (value.len > 0) { /* the last coding determines the framing */
            seen->has_encoding = true;
            seen->chunked = slice_ieq(head_next_item(&value, ','), SLICE_LIT("chunked"));
        }
    } else if (slice_ieq(name, SLICE_LIT("connection")) ||
               slice_ieq(name, SLICE_LIT("proxy-connection"))) {
        while (value.len > 0) {
            const struct slice option = head_next_item(&value, ',');
            seen->close = seen->close || slice_ieq(option, SLICE_LIT("close"));
            seen->keep_alive = seen->keep_alive || slice_ieq(option, SLICE_LIT("keep-alive"));
        }
    }
    return true;
}

int hc_http_head_parse(struct buf *text, struct hc_http_head *head)
{
    *head = (struct hc_http_head){.framing = HC_HTTP_UNTIL_CLOSE};
    struct slice rest = buf_slice(text);
    if (!parse_status_line(head_next_item(&rest, '\n'), head)) {
        return E_PROTO;
    }
    unfold(text->p + (text->len - rest.len), rest.len);
    struct framing_headers seen = {.close = false};
    while (rest.len > 0) {
        const struct slice line = head_next_item(&rest, '\n');
        if (line.len > 0 && !parse_header(line, &seen, head)) {
            return E_PROTO;
        }
    }
    if (seen.chunked) { /* Transfer-Encoding overrides Content-Length: RFC 9112, section 6.3 */
        head->framing = HC_HTTP_CHUNKED;
    } else if (seen.has_length && !seen.has_encoding) {
        head->framing = HC_HTTP_LENGTH;
    }
    head->keep_alive = (head->keep_alive || seen.keep_alive) && !seen.close;
    return 0;
}

bool hc_http_is_gzip(struct slice encoding)
{
    return slice_ieq(encoding, SLICE_LIT("gzip")) || slice_ieq(encoding, SLICE_LIT("x-gzip"));
}
