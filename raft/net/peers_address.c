/* Addresses of peers, with this server's ports as the defaults (transport/address.h). */
#include <string.h>

#include "raft/net/peers_parts.h"
#include "transport/address.h"

_Static_assert((int)WIRE_ADDRESS == (int)SERVER_ADDRESS_SIZE, "both hold the same addresses");

bool address_text(const char *host, uint16_t port, char out[WIRE_ADDRESS])
{
    return server_address_format(host, port, out);
}

int address_parse(const struct peers *p, const char *text, struct address *out)
{
    struct server_address parsed;
    const int rc = server_address_parse(text, p->default_port, p->serf_port, &parsed);
    if (rc != 0) {
        return rc;
    }
    memcpy(out->host, parsed.host, strlen(parsed.host) + 1);
    out->port = parsed.port;
    return 0;
}
