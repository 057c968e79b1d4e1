/* One pass for each part: scheme, authority, rest. Errors follow net/url, whose words users of
 * Consul search for. */
#include "base/net/url.h"

#include <string.h>

#include "base/encoding.h"
#include "base/net/ip.h"

static bool find_char(struct slice s, const char *set, size_t *at)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] != '\0' && strchr(set, s.p[i]) != NULL) {
            *at = i;
            return true;
        }
    }
    return false;
}

static struct slice head(struct slice s, size_t n)
{
    return slice_of(s.p, n);
}

static struct slice tail(struct slice s, size_t from)
{
    return slice_of(s.p + from, s.len - from);
}

/* The length of "scheme:" at the start of @s; 0 when it has none. */
static size_t scheme_len(struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        char c = slice_lower(s.p[i]);
        bool alpha = c >= 'a' && c <= 'z';
        bool more = (c >= '0' && c <= '9') || c == '+' || c == '-' || c == '.';
        if (c == ':') {
            return i == 0 ? 0 : i + 1;
        }
        if (!alpha && (i == 0 || !more)) {
            return 0;
        }
    }
    return 0;
}

/* Returns the part of an invalid URL that may be a user and a password: everything between the
 * scheme and the last '@', because an unescaped password may contain any delimiter. */
static struct slice guess_userinfo(struct slice s)
{
    const size_t n = scheme_len(s);
    if (n > 0 && slice_starts(tail(s, n), SLICE_LIT("//"))) {
        s = tail(s, n);
    }
    const char *at = s.len == 0 ? NULL : memrchr(s.p, '@', s.len);
    return head(s, at == NULL ? 0 : (size_t)(at - s.p));
}

/* A decimal port; an empty one leaves *@port alone. */
static bool parse_port(struct slice s, uint16_t *port)
{
    uint64_t number = *port;
    const bool valid = s.len == 0 || slice_to_u64(s, UINT16_MAX, &number);
    *port = (uint16_t)number;
    return valid;
}

static bool is_host_text(struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        unsigned char c = (unsigned char)s.p[i];
        if (c <= ' ' || c == 0x7f || strchr("\"<>\\^`{|}%", (char)c) != NULL) {
            return false;
        }
    }
    return true;
}

static int parse_authority(struct slice a, struct url *u, struct errmsg *e)
{
    for (size_t i = a.len; i > 0; i--) {
        if (a.p[i - 1] == '@') {
            u->userinfo = head(a, i - 1);
            a = tail(a, i);
            break;
        }
    }
    u->hostport = a;
    struct slice port = slice_of(NULL, 0);
    size_t at;
    if (a.len > 0 && a.p[0] == '[') {
        if (!find_char(a, "]", &at)) {
            return err_set(e, E_INVAL, "missing ']' in host");
        }
        u->host = slice_of(a.p + 1, at - 1);
        u->ipv6 = true;
        a = tail(a, at + 1);
        const char *zone = memmem(u->host.p, u->host.len, "%25", 3); /* RFC 6874 */
        if (zone != NULL) {
            at = (size_t)(zone - u->host.p);
            u->zone = tail(u->host, at + 3);
            u->host.len = at;
        }
    } else {
        /* As in Go, the port follows the last colon, so an IPv6 address needs no brackets. */
        const char *colon = a.len == 0 ? NULL : memrchr(a.p, ':', a.len);
        u->host = colon != NULL ? head(a, (size_t)(colon - a.p)) : a;
        if (ip_version(u->host) != 6 && find_char(a, ":", &at)) {
            u->host = head(a, at);
        }
        a = tail(a, u->host.len);
    }
    if (a.len > 0) {
        if (a.p[0] != ':' || !parse_port(tail(a, 1), &u->port)) {
            return err_set(e, E_INVAL, "invalid port \"%.*s\" after host",
                           (int)(a.len < 64 ? a.len : 64), a.p);
        }
        port = tail(a, 1);
    }
    if (port.len == 0 && a.len > 0) { /* "host:" means the default port, and Host omits the colon */
        u->hostport.len--;
    }
    if (!is_host_text(u->host) || !is_host_text(u->zone)) {
        return err_set(e, E_INVAL, "invalid character in host name");
    }
    if (u->host.len > URL_HOST_MAX) {
        return err_set(e, E_INVAL, "host name is longer than %d bytes", URL_HOST_MAX);
    }
    return 0;
}

int url_parse(struct slice s, struct url *u, struct errmsg *e)
{
    *u = (struct url){0};
    if (s.len > URL_MAX) {
        return err_set(e, E_TOOBIG, "URL is longer than %d bytes", URL_MAX);
    }
    for (size_t i = 0; i < s.len; i++) {
        if ((unsigned char)s.p[i] < ' ' || s.p[i] == 0x7f) {
            return err_set(e, E_INVAL, "net/url: invalid control character in URL");
        }
    }
    size_t n = scheme_len(s);
    struct slice scheme = head(s, n == 0 ? 0 : n - 1);
    u->tls = slice_ieq(scheme, SLICE_LIT("https"));
    if (!u->tls && !slice_ieq(scheme, SLICE_LIT("http"))) {
        const struct slice userinfo = guess_userinfo(s);
        if (userinfo.len > 0 && userinfo.p == s.p) {
            scheme.len = 0; /* in "user:password@host", it is the user name */
        }
        return err_set(e, E_INVAL, "unsupported protocol scheme \"%.*s\"", (int)scheme.len,
                       scheme.len == 0 ? "" : scheme.p);
    }
    u->port = u->tls ? 443 : 80;
    struct slice rest = tail(s, n);
    if (!slice_starts(rest, SLICE_LIT("//"))) {
        return err_set(e, E_INVAL, "http: no Host in request URL");
    }
    rest = tail(rest, 2);
    size_t at = rest.len;
    (void)find_char(rest, "/?#", &at); /* none: the authority is all */
    int rc = parse_authority(head(rest, at), u, e);
    size_t later;
    if (rc != 0 && find_char(tail(rest, at), "@", &later)) { /* the "port" may be a password */
        return err_set(e, rc,
                       "invalid host or port: percent-encode '/', '?' and '#' in a password");
    }
    if (rc != 0) {
        return rc;
    }
    if (u->host.len == 0 && (u->ipv6 || u->hostport.len == 0)) {
        return err_set(e, E_INVAL, "http: no Host in request URL");
    }
    rest = tail(rest, at);
    at = rest.len;
    (void)find_char(rest, "#", &at); /* none: all of it is path */
    u->path = head(rest, at);
    return 0;
}

/* Append scheme and authority of @u. */
static void add_origin(struct buf *out, const struct url *u)
{
    buf_add_str(out, u->tls ? "https://" : "http://");
    if (u->userinfo.len > 0) {
        buf_add_slice(out, u->userinfo);
        buf_add_char(out, '@');
    }
    buf_add_slice(out, u->hostport);
}

/* Append @path (which begins with "/") without its "." and ".." segments (RFC 3986 5.2.4). */
static void add_without_dots(struct buf *out, struct slice path)
{
    size_t start = out->len;
    while (path.len > 0 && buf_ok(out)) {
        size_t n = 0; /* one "/segment" */
        do {
            n++;
        } while (n < path.len && path.p[n] != '/');
        struct slice seg = head(path, n);
        path = tail(path, n);
        bool up = slice_is(seg, "/..");
        if (!up && !slice_is(seg, "/.")) {
            buf_add_slice(out, seg);
            continue;
        }
        if (up) {
            while (out->len > start && out->p[--out->len] != '/') {
            }
        }
        if (path.len == 0) {
            buf_add_char(out, '/');
        }
    }
}

/* The path of @u without its query; "/" when empty. */
static struct slice plain_path(const struct url *u)
{
    size_t at = u->path.len;
    (void)find_char(u->path, "?", &at); /* none: all of it */
    return at == 0 ? SLICE_LIT("/") : head(u->path, at);
}

bool url_has_host(struct slice ref)
{
    return scheme_len(ref) > 0 || slice_starts(ref, SLICE_LIT("//"));
}

void url_resolve(struct buf *out, const struct url *base, struct slice ref)
{
    if (scheme_len(ref) > 0) {
        buf_add_slice(out, ref);
        return;
    }
    if (slice_starts(ref, SLICE_LIT("//"))) {
        buf_add_str(out, base->tls ? "https:" : "http:");
        buf_add_slice(out, ref);
        return;
    }
    add_origin(out, base);
    size_t at = ref.len;
    (void)find_char(ref, "?#", &at); /* none: all of it is path */
    struct slice path = head(ref, at);
    if (path.len == 0) {
        bool query = ref.len > 0 && ref.p[0] == '?';
        buf_add_slice(out, query || base->path.len == 0 ? plain_path(base) : base->path);
    } else if (path.p[0] == '/') {
        add_without_dots(out, path);
    } else {
        struct slice dir = plain_path(base);
        while (dir.len > 1 && dir.p[dir.len - 1] != '/') {
            dir.len--;
        }
        struct buf joined = BUF_INIT;
        buf_add_slice(&joined, dir);
        buf_add_slice(&joined, path);
        add_without_dots(out, buf_slice(&joined));
        out->failed = out->failed || joined.failed;
        buf_fini(&joined);
    }
    buf_add_slice(out, tail(ref, at));
}

void url_target(struct buf *out, const struct url *u)
{
    if (u->path.len == 0 || u->path.p[0] != '/') {
        buf_add_char(out, '/');
    }
    for (size_t i = 0; i < u->path.len; i++) {
        unsigned char c = (unsigned char)u->path.p[i];
        if (c <= ' ' || c >= 0x7f || c == '"' || c == '<' || c == '>') {
            percent_add(out, (char)c);
        } else {
            buf_add_char(out, (char)c);
        }
    }
}

void url_show(struct buf *out, struct slice s)
{
    struct url u;
    const struct slice userinfo = url_parse(s, &u, NULL) == 0 ? u.userinfo : guess_userinfo(s);
    size_t query;
    if (userinfo.len > 0) {
        const size_t start = (size_t)(userinfo.p - s.p);
        buf_add_slice(out, head(s, start));
        buf_add_str(out, "***");
        if (find_char(userinfo, "?#", &query)) {
            return; /* the URL is invalid, and its '@' may be part of the query */
        }
        s = tail(s, start + userinfo.len);
    }
    if (find_char(s, "?#", &query) && query + 1 < s.len) {
        buf_add_slice(out, head(s, query + 1));
        buf_add_str(out, "***");
    } else {
        buf_add_slice(out, s);
    }
}

int url_hostport_split(struct slice s, struct slice *host, uint16_t *port, struct errmsg *e)
{
    int shown = (int)(s.len < URL_HOST_MAX ? s.len : URL_HOST_MAX);
    const char *text = s.len == 0 ? "" : s.p;
    if (s.len == 0) {
        return err_set(e, E_INVAL, "missing address");
    }
    for (size_t i = 0; i < s.len; i++) {
        if ((unsigned char)s.p[i] <= ' ' || s.p[i] == 0x7f) {
            return err_set(e, E_INVAL, "invalid character in address");
        }
    }
    if (memchr(s.p, '@', s.len) != NULL) { /* the errors below would quote the password */
        return err_set(e, E_INVAL, "address must be host:port, without a user or password");
    }
    if (memchr(s.p, '?', s.len) != NULL) {
        return err_set(e, E_INVAL, "address must be host:port, without a query string");
    }
    size_t colon = s.len;
    while (colon > 0 && s.p[colon - 1] != ':') {
        colon--;
    }
    if (colon == 0) {
        return err_set(e, E_INVAL, "address %.*s: missing port in address", shown, text);
    }
    *host = head(s, colon - 1);
    if (s.p[0] == '[') {
        size_t end;
        if (!find_char(s, "]", &end)) {
            return err_set(e, E_INVAL, "address %.*s: missing ']' in address", shown, text);
        }
        if (end + 1 != colon - 1) {
            return err_set(e, E_INVAL, "address %.*s: missing port in address", shown, text);
        }
        *host = slice_of(s.p + 1, end - 1);
    } else {
        size_t first;
        if (find_char(*host, ":", &first)) {
            return err_set(e, E_INVAL, "address %.*s: too many colons in address", shown, text);
        }
    }
    struct slice digits = tail(s, colon);
    *port = 0;
    if (digits.len == 0 || !parse_port(digits, port)) {
        return err_set(e, E_INVAL, "address %.*s: invalid port", shown, text);
    }
    if (host->len > URL_HOST_MAX) {
        return err_set(e, E_INVAL, "host name is longer than %d bytes", URL_HOST_MAX);
    }
    return 0;
}

struct slice url_zone_split(struct slice *host)
{
    size_t at;
    size_t colon;
    if (!find_char(*host, "%", &at) || !find_char(head(*host, at), ":", &colon)) {
        return slice_of(NULL, 0);
    }
    const struct slice zone = tail(*host, at + 1);
    host->len = at;
    return zone;
}

bool url_is_loopback(struct slice host)
{
    return slice_ieq(host, SLICE_LIT("localhost")) || slice_starts(host, SLICE_LIT("127.")) ||
           slice_is(host, "::1");
}
