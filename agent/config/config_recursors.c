/* Names are looked up when the configuration is read, at the start and at each reload: a server
 * that answers DNS must not need DNS to do so. One that is not found then does not end the start,
 * since the registry is of use without it. */
#include "agent/config/config_recursors.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

#include "agent/config/address_template.h"
#include "agent/config/config_load.h"
#include "base/net/localhost.h"
#include "dns/dns.h"

enum { HOST_SIZE = 254 };

static bool look_up(const char *host, char address[INET6_ADDRSTRLEN])
{
    const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_DGRAM};
    struct addrinfo *list = NULL;
    if (getaddrinfo(localhost_fallback(host), NULL, &hints, &list) != 0) {
        return false;
    }
    bool found = getnameinfo(list->ai_addr, list->ai_addrlen, address, INET6_ADDRSTRLEN, NULL, 0,
                             NI_NUMERICHOST) == 0;
    freeaddrinfo(list);
    return found;
}

/* Is @text "name" or "name:port", and no address? The name goes to @host, what follows to @port. */
static bool is_name(const char *text, char host[HOST_SIZE], const char **port)
{
    size_t n = strcspn(text, ":");
    bool letter = false;
    for (size_t i = 0; i < n; i++) {
        const unsigned char c = (unsigned char)text[i];
        letter = letter || isalpha(c) != 0;
        if (isalnum(c) == 0 && strchr("-_.", c) == NULL) {
            return false;
        }
    }
    *port = text + n;
    const char *digits = text[n] == ':' ? text + n + 1 : "53";
    if (!letter || n >= HOST_SIZE || digits[0] == '\0' ||
        digits[strspn(digits, "0123456789")] != '\0') {
        return false;
    }
    memcpy(host, text, n);
    host[n] = '\0';
    return true;
}

static int add_once(struct config *c, const char *recursor)
{
    for (size_t i = 0; i < c->dns.recursors.n; i++) {
        if (strcmp(c->dns.recursors.items[i], recursor) == 0) {
            return 0;
        }
    }
    return config_list_add(c, &c->dns.recursors, recursor);
}

static int add_recursor(struct config *c, const char *text, config_lookup_fn *look)
{
    char host[HOST_SIZE];
    char ip[INET6_ADDRSTRLEN];
    char out[HOST_SIZE + 128];
    const char *port;
    if (!is_name(text, host, &port)) {
        return add_once(c, text); /* an address, or a fault that is told later */
    }
    if (!look(host, ip)) {
        (void)snprintf(out, sizeof out,
                       "recursors: cannot resolve \"%s\"; ignoring it until the next reload", host);
        (void)config_list_add(c, &c->warnings, out); /* past the bound it is left out */
        return 0;
    }
    const bool v6 = port[0] != '\0' && strchr(ip, ':') != NULL;
    (void)snprintf(out, sizeof out, v6 ? "[%s]%s" : "%s%s", ip, port);
    return add_once(c, out);
}

int config_expand_recursors(struct config *c, config_lookup_fn *look, struct errmsg *e)
{
    const struct config_list from = c->dns.recursors;
    int rc = 0;
    c->dns.recursors = (struct config_list){NULL, 0};
    for (size_t i = 0; rc == 0 && i < from.n; i++) {
        struct buf text = BUF_INIT;
        rc = address_template(&text, "recursors", from.items[i], e);
        buf_add_char(&text, '\0');
        rc = rc == 0 && !buf_ok(&text) ? err_set(e, E_NOMEM, "recursors: %s", err_text(E_NOMEM))
                                       : rc;
        char *rest = rc == 0 ? text.p : NULL;
        for (char *one; rc == 0 && (one = strsep(&rest, " \t\r\n")) != NULL;) {
            rc = one[0] == '\0' ? 0 : add_recursor(c, one, look);
        }
        buf_fini(&text);
    }
    return rc;
}

int config_finish_recursors(struct config *c, struct errmsg *e)
{
    int rc = config_expand_recursors(c, look_up, e);
    if (rc != 0) {
        return rc;
    }
    const struct dns_options dns = {.settings = c->dns};
    return dns_options_check(&dns, e);
}
