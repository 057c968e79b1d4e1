/* The check uses the client's address, not the listener's, so it also covers a wildcard listener
 * that is reached over loopback. */
#include "api/http/rebinding.h"

#include <string.h>

/* PowerShell's user agent starts like a browser's. */
static bool is_browser_agent(struct slice agent)
{
    static const char powershell[] = "PowerShell/";
    return slice_starts(agent, SLICE_LIT("Mozilla/")) &&
           memmem(agent.p, agent.len, powershell, sizeof powershell - 1) == NULL;
}

/* A same-origin GET over plain HTTP has no Origin and no Sec-Fetch-* header, and Firefox lets a
 * page replace User-Agent. A page cannot remove Accept-Language or Connection, however, and cannot
 * add Sec-Fetch-Mode. Node's fetch() sends all three, and Deno's sends no Connection. */
static bool is_from_browser(const struct http_head *head)
{
    bool language = false;
    bool connection = false;
    bool fetch_mode = false;
    for (unsigned i = 0; i < head->n_fields; i++) {
        const struct slice name = head->fields[i].name;
        if (slice_ieq(name, SLICE_LIT("origin")) || slice_ieq(name, SLICE_LIT("sec-fetch-site")) ||
            (slice_ieq(name, SLICE_LIT("user-agent")) && is_browser_agent(head->fields[i].value))) {
            return true;
        }
        language = language || slice_ieq(name, SLICE_LIT("accept-language"));
        connection = connection || slice_ieq(name, SLICE_LIT("connection"));
        fetch_mode = fetch_mode || slice_ieq(name, SLICE_LIT("sec-fetch-mode"));
    }
    return language && connection && !fetch_mode;
}

/* Returns the authority of an absolute request target, or an empty slice for a path. */
static struct slice target_authority(struct slice target)
{
    const bool absolute = target.len > 0 && target.p[0] != '/';
    const char *separator = absolute ? memmem(target.p, target.len, "://", 3) : NULL;
    if (separator == NULL) {
        return SLICE_LIT("");
    }
    const struct slice rest = slice_from(target, (size_t)(separator - target.p) + 3);
    size_t n = 0;
    while (n < rest.len && rest.p[n] != '/' && rest.p[n] != '?') {
        n++;
    }
    return slice_of(rest.p, n);
}

static struct slice without_port(struct slice authority)
{
    size_t n = authority.len;
    while (n > 0 && authority.p[n - 1] >= '0' && authority.p[n - 1] <= '9') {
        n--;
    }
    return n > 0 && authority.p[n - 1] == ':' ? slice_of(authority.p, n - 1) : authority;
}

static struct slice without_final_dot(struct slice name)
{
    return name.len > 0 && name.p[name.len - 1] == '.' ? slice_of(name.p, name.len - 1) : name;
}

static bool is_ip_address(struct slice host)
{
    unsigned char address[ACCESS_ADDRESS];
    if (host.len > 2 && host.p[0] == '[' && host.p[host.len - 1] == ']') {
        host = slice_of(host.p + 1, host.len - 2);
    }
    return access_address_parse(host, address);
}

static bool is_allowed(const struct api_access *access, struct slice host)
{
    const struct slice name = without_final_dot(host);
    if (host.len == 0 || is_ip_address(host) || slice_ieq(name, SLICE_LIT("localhost"))) {
        return true;
    }
    for (size_t i = 0; access != NULL && i < access->n_hosts; i++) {
        const struct slice allowed = slice_str(access->hosts[i]);
        if (slice_is(allowed, "*") || slice_ieq(name, without_final_dot(allowed))) {
            return true;
        }
    }
    return false;
}

bool rebinding_suspected(const struct api_access *access,
                         const unsigned char *client,
                         const struct http_head *head,
                         struct slice *host)
{
    if ((client != NULL && !access_is_loopback(client)) || !is_from_browser(head)) {
        return false;
    }
    *host = without_port(target_authority(head->target));
    if (!is_allowed(access, *host)) {
        return true;
    }
    /* An HTTP/2 request can have two of these fields, because :authority is stored as one. */
    for (unsigned i = 0; i < head->n_fields; i++) {
        if (!slice_ieq(head->fields[i].name, SLICE_LIT("host"))) {
            continue;
        }
        *host = without_port(head->fields[i].value);
        if (!is_allowed(access, *host)) {
            return true;
        }
    }
    return false;
}
