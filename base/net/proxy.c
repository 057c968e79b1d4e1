/* After golang.org/x/net/http/httpproxy. The list of exceptions is read anew for each request: it
 * is short, and most agents have no proxy at all. */
#include "base/net/proxy.h"

#include <stdlib.h>
#include <string.h>

#include "base/net/ip.h"

/* Returns the address in @s, which may have brackets. Its length is 0 for a name. */
static struct ip ip_of(struct slice s)
{
    struct ip ip;
    if (s.len > 1 && s.p[0] == '[' && s.p[s.len - 1] == ']') {
        s = slice_of(s.p + 1, s.len - 2);
    }
    (void)ip_parse(s, &ip);
    return ip;
}

static bool proxy_is_loopback(struct slice host)
{
    return host.len == 0 || slice_ieq(host, SLICE_LIT("localhost")) || ip_is_loopback(ip_of(host));
}

/* "10.0.0.0/8", cut at @slash. */
static bool in_network(struct slice net, size_t slash, const struct ip *host)
{
    const struct ip of = ip_of(slice_of(net.p, slash));
    uint64_t bits;
    return of.len > 0 && of.len == host->len &&
           slice_to_u64(slice_from(net, slash + 1), of.len * 8ULL, &bits) &&
           ip_prefix_equal(of.bytes, host->bytes, bits);
}

/* Does one entry of NO_PROXY mean @url? */
static bool is_meant(struct slice entry, const struct url *url)
{
    struct ip host = ip_of(url->host);
    struct slice name = entry;
    uint16_t port = url->port;
    const char *slash = memchr(entry.p, '/', entry.len);
    if (slice_is(entry, "*")) {
        return true;
    }
    if (slash != NULL) {
        return in_network(entry, (size_t)(slash - entry.p), &host);
    }
    if (url_hostport_split(entry, &name, &port, NULL) != 0) {
        name = entry;
    }
    struct ip of = ip_of(name);
    if (name.len == 0 || port != url->port) {
        return false;
    }
    if (of.len > 0) {
        return ip_equal(of, host);
    }
    if (slice_starts(name, SLICE_LIT("*."))) {
        name = slice_of(name.p + 1, name.len - 1);
    }
    if (name.p[0] != '.' && slice_ieq(name, url->host)) {
        return true;
    }
    size_t dot = name.p[0] == '.' ? 0 : 1; /* "a.b" also means "x.a.b" */
    if (url->host.len <= name.len + dot) {
        return false;
    }
    struct slice end = slice_of(url->host.p + (url->host.len - name.len), name.len);
    return slice_ieq(end, name) && (dot == 0 || end.p[-1] == '.');
}

static bool is_exempt(struct slice none, const struct url *url)
{
    while (none.len > 0) {
        const char *comma = memchr(none.p, ',', none.len);
        size_t n = comma == NULL ? none.len : (size_t)(comma - none.p);
        struct slice entry = slice_trim(slice_of(none.p, n), " ");
        if (entry.len > 0 && is_meant(entry, url)) {
            return true;
        }
        n += comma != NULL;
        none = slice_of(none.p + n, none.len - n);
    }
    return false;
}

const struct proxy *proxy_of(const struct proxies *proxies, const struct url *url)
{
    const struct proxy *proxy = url->tls ? &proxies->https : &proxies->http;
    if (!proxy->set || proxy_is_loopback(url->host) || is_exempt(buf_slice(&proxies->none), url)) {
        return NULL;
    }
    return proxy;
}

/* A URL, or "host[:port]". */
static int proxy_read(struct proxy *proxy, const char *value)
{
    if (value == NULL || value[0] == '\0') {
        return 0;
    }
    proxy->set = true;
    if (strstr(value, "://") == NULL) {
        buf_add_str(&proxy->text, "http://");
    }
    buf_add_str(&proxy->text, value);
    if (!buf_ok(&proxy->text)) {
        return E_NOMEM;
    }
    if (url_parse(buf_slice(&proxy->text), &proxy->url, &proxy->error) != 0) {
        err_prefix(&proxy->error, "invalid proxy address");
    } else if (proxy->url.tls) {
        (void)err_set(&proxy->error, E_UNSUPPORTED, "only http:// proxies are supported");
    }
    return 0;
}

int proxies_init(struct proxies *proxies, const char *http, const char *https, const char *none)
{
    *proxies = (struct proxies){0};
    buf_add_str(&proxies->none, none == NULL ? "" : none);
    int rc = proxy_read(&proxies->http, http);
    if (rc != 0) {
        return rc;
    }
    rc = proxy_read(&proxies->https, https);
    if (rc != 0) {
        return rc;
    }
    return buf_ok(&proxies->none) ? 0 : E_NOMEM;
}

static int proxy_copy(struct proxy *to, const struct proxy *from)
{
    char *text = from->set ? strndup(from->text.p, from->text.len) : NULL;
    const int rc = from->set && text == NULL ? E_NOMEM : proxy_read(to, text);
    free(text);
    return rc;
}

int proxies_copy(struct proxies *to, const struct proxies *from)
{
    *to = (struct proxies){0};
    buf_add_slice(&to->none, buf_slice(&from->none));
    const bool copied = buf_ok(&to->none) && proxy_copy(&to->http, &from->http) == 0 &&
                        proxy_copy(&to->https, &from->https) == 0;
    return copied ? 0 : E_NOMEM;
}

/* Upper case first, as in Go. */
static const char *proxy_variable(const char *upper, const char *lower)
{
    const char *value = getenv(upper);
    return value != NULL && value[0] != '\0' ? value : getenv(lower);
}

int proxies_from_environment(struct proxies *proxies)
{
    const char *cgi = getenv("REQUEST_METHOD");
    bool trusted = cgi == NULL || cgi[0] == '\0';
    return proxies_init(proxies, trusted ? proxy_variable("HTTP_PROXY", "http_proxy") : NULL,
                        proxy_variable("HTTPS_PROXY", "https_proxy"),
                        proxy_variable("NO_PROXY", "no_proxy"));
}

void proxies_fini(struct proxies *proxies)
{
    buf_fini(&proxies->http.text);
    buf_fini(&proxies->https.text);
    buf_fini(&proxies->none);
}
