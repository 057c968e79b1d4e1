/* The text form of a server's address, as in retry_join. All functions are pure. */
#ifndef TRANSPORT_ADDRESS_H_
#define TRANSPORT_ADDRESS_H_

#include <stdbool.h>
#include <stdint.h>

enum { SERVER_ADDRESS_SIZE = 128 };

struct server_address {
    char host[SERVER_ADDRESS_SIZE]; /* without brackets */
    uint16_t port;
};

/* Parses "host", "host:port", "v6", "[v6]" or "[v6]:port". A missing port and @serf_port both mean
 * @server_port. Returns 0 or E_INVAL. */
int server_address_parse(const char *text,
                         uint16_t server_port,
                         uint16_t serf_port,
                         struct server_address *out);

/* Writes "host:port", with brackets around an IPv6 address. Returns false if it does not fit. */
bool server_address_format(const char *host, uint16_t port, char out[SERVER_ADDRESS_SIZE]);

#endif
