/* An address with more than one colon and no brackets is IPv6 without a port, as in Consul's
 * retry_join. */
#include "transport/address.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"

bool server_address_format(const char *host, uint16_t port, char out[SERVER_ADDRESS_SIZE])
{
    const bool v6 = strchr(host, ':') != NULL;
    const int n =
        snprintf(out, SERVER_ADDRESS_SIZE, "%s%s%s:%u", v6 ? "[" : "", host, v6 ? "]" : "", port);
    return n > 0 && n < SERVER_ADDRESS_SIZE;
}

/* Returns the port in @text, or 0 unless it consists of digits for 1 to 65535. */
static uint16_t server_address_port(const char *text)
{
    const size_t digits = strspn(text, "0123456789");
    const unsigned long port =
        digits > 0 && digits <= 5 && text[digits] == '\0' ? strtoul(text, NULL, 10) : 0;
    return port <= UINT16_MAX ? (uint16_t)port : 0;
}

int server_address_parse(const char *text,
                         uint16_t server_port,
                         uint16_t serf_port,
                         struct server_address *out)
{
    const char *host = text;
    const char *end = text + strlen(text);
    const char *colon = NULL;
    if (text[0] == '[') {
        host = text + 1;
        end = strchr(host, ']');
        if (end == NULL || (end[1] != '\0' && end[1] != ':')) {
            return E_INVAL;
        }
        colon = end[1] == ':' ? end + 1 : NULL;
    } else if (strchr(text, ':') == strrchr(text, ':')) {
        colon = strchr(text, ':');
        end = colon != NULL ? colon : end;
    }
    const size_t length = (size_t)(end - host);
    if (length == 0 || length >= sizeof out->host) {
        return E_INVAL;
    }
    memcpy(out->host, host, length);
    out->host[length] = '\0';
    out->port = colon != NULL ? server_address_port(colon + 1) : server_port;
    if (out->port == 0) {
        return E_INVAL;
    }
    if (out->port == serf_port) {
        out->port = server_port;
    }
    return 0;
}
