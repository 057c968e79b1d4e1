/* One cut after the other: scheme, path, user, host, port. Errors quote what stands behind the
 * user, whose password is nobody's business. */
#include "base/net/http_address.h"

#include <string.h>
#include <strings.h>

#include "base/encoding.h"

void http_add_basic(struct buf *out, const char *name, struct slice user)
{
    struct buf plain = BUF_INIT;
    buf_add_slice(&plain, user);
    if (user.len == 0 || memchr(user.p, ':', user.len) == NULL) {
        buf_add_char(&plain, ':');
    }
    buf_printf(out, "%s: Basic ", name);
    base64_add(out, buf_slice(&plain));
    out->failed = out->failed || plain.failed;
    buf_add_str(out, "\r\n");
    buf_fini(&plain);
}

/* Copy @s with a NUL. False when it does not fit, or holds what ends a line or a word. */
static bool address_take(char *to, size_t size, struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        if ((unsigned char)s.p[i] <= ' ' || s.p[i] == 0x7f) {
            return false;
        }
    }
    if (s.len >= size) {
        return false;
    }
    memcpy(to, s.len == 0 ? "" : s.p, s.len);
    to[s.len] = '\0';
    return true;
}

static bool address_take_user(struct http_address *a, struct slice escaped)
{
    struct buf plain = BUF_INIT;
    percent_decode(&plain, escaped);
    bool good = buf_ok(&plain) && plain.len < sizeof a->user &&
                (plain.len == 0 || memchr(plain.p, '\0', plain.len) == NULL);
    if (good) {
        memcpy(a->user, plain.len == 0 ? "" : plain.p, plain.len);
        a->user[plain.len] = '\0';
    }
    buf_fini(&plain);
    return good;
}

/* The length of @s before the first of @ends. */
static size_t length_to(struct slice s, const char *ends)
{
    size_t n = 0;
    while (n < s.len && (s.p[n] == '\0' || strchr(ends, s.p[n]) == NULL)) {
        n++;
    }
    return n;
}

static struct slice from(struct slice s, size_t at)
{
    return slice_of(s.p + at, s.len - at);
}

static bool address_is_port(struct slice s)
{
    return slice_to_u64_or(s, UINT16_MAX, 0) != 0;
}

/* "host:port" without the rest. */
static bool take_host(struct http_address *a, struct slice s, bool is_url)
{
    bool brackets = s.len > 0 && s.p[0] == '[';
    s = brackets ? from(s, 1) : s;
    size_t n = length_to(s, brackets ? "]" : ":");
    struct slice host = slice_of(s.p, n);
    if (brackets && n == s.len) {
        return false;
    }
    s = from(s, n + (brackets ? 1 : 0));
    if (is_url && brackets) {
        host.len = length_to(host, "%"); /* the client does not use an IPv6 zone */
    }
    bool gateway = is_url || a->path[0] != '\0';
    struct slice port =
        a->https ? slice_str(gateway ? "443" : "8501") : slice_str(gateway ? "80" : "8500");
    if (s.len > 0 && !(is_url && slice_is(s, ":"))) {
        port = s.p[0] == ':' ? from(s, 1) : slice_of(NULL, 0);
    }
    return host.len > 0 && address_is_port(port) && address_take(a->host, sizeof a->host, host) &&
           address_take(a->port, sizeof a->port, port);
}

static int address_parse(struct http_address *a,
                         struct slice text,
                         bool https,
                         bool is_url,
                         struct errmsg *e)
{
    struct slice s = text;
    size_t scheme = s.len >= 7 && strncasecmp(s.p, "http://", 7) == 0    ? 7
                    : s.len >= 8 && strncasecmp(s.p, "https://", 8) == 0 ? 8
                                                                         : 0;
    *a = (struct http_address){.https = https || scheme == 8};
    if (s.len > 0 && s.p[s.len - 1] == '\r') {
        return err_set(e, E_INVAL,
                       "the address ends with a carriage return: convert the file that sets it "
                       "from CRLF to LF line endings");
    }
    if (s.len >= 7 && strncasecmp(s.p, "unix://", 7) == 0) {
        s = from(s, 7);
        return s.len > 1 && s.p[0] == '/' && address_take(a->host, HTTP_SOCKET_PATH_MAX, s)
                   ? 0
                   : err_set(e, E_INVAL,
                             "address %.*s: expected unix:///path, with a path of at most %d bytes",
                             text.len > 256 ? 256 : (int)text.len, text.p,
                             (int)HTTP_SOCKET_PATH_MAX - 1);
    }
    s = from(s, scheme);
    size_t n = length_to(s, "/?#");
    struct slice path = slice_of(s.p + n, length_to(from(s, n), "?#"));
    s.len = n;
    while (path.len > 0 && path.p[path.len - 1] == '/') {
        path.len--;
    }
    struct slice user = slice_of(NULL, 0);
    for (size_t at = s.len; at > 0; at--) {
        if (s.p[at - 1] == '@') {
            user = slice_of(s.p, at - 1);
            s = from(s, at);
            break;
        }
    }
    bool good = address_take(a->path, sizeof a->path, path) && address_take_user(a, user) &&
                take_host(a, s, is_url);
    return good ? 0
                : err_set(e, E_INVAL,
                          "address %.*s: expected host:port, with a port from 1 to 65535",
                          s.len > 256 ? 256 : (int)s.len, s.len == 0 ? "" : s.p);
}

int http_address_parse(struct http_address *a, struct slice text, bool https, struct errmsg *e)
{
    return address_parse(a, text, https, false, e);
}

int http_address_parse_url(struct http_address *a, struct slice text, struct errmsg *e)
{
    return address_parse(a, text, false, true, e);
}
