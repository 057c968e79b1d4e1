/* Resolves a name with the C library that this program is linked with.
 *
 *     lookup TYPE NAME [COUNT]
 *
 * TYPE is A, AAAA, BOTH or SRV. Each of the COUNT lookups prints one line with its addresses. For
 * SRV, they are the addresses of all targets, each followed by "#" and the port. */
#include <arpa/nameser.h>
#include <netdb.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

enum { SRV_PORT_OFFSET = 4, SRV_TARGET_OFFSET = 6 };

static void print_addresses(const char *name, int family, const char *suffix)
{
    const struct addrinfo hints = {.ai_family = family, .ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    if (getaddrinfo(name, NULL, &hints, &list) != 0) {
        return;
    }
    for (const struct addrinfo *item = list; item != NULL; item = item->ai_next) {
        char text[NI_MAXHOST];
        if (getnameinfo(item->ai_addr, item->ai_addrlen, text, sizeof text, NULL, 0,
                        NI_NUMERICHOST) == 0) {
            printf("%s%s ", text, suffix);
        }
    }
    freeaddrinfo(list);
}

static void print_srv_targets(const char *name)
{
    static unsigned char response[NS_MAXMSG];
    const int size = res_query(name, ns_c_in, ns_t_srv, response, sizeof response);
    ns_msg message;
    if (size < 0 || ns_initparse(response, size, &message) != 0) {
        return;
    }
    for (int i = 0; i < ns_msg_count(message, ns_s_an); i++) {
        ns_rr record;
        char target[NS_MAXDNAME];
        char port[sizeof "#65535"];
        if (ns_parserr(&message, ns_s_an, i, &record) == 0 && ns_rr_type(record) == ns_t_srv &&
            dn_expand(response, response + size, ns_rr_rdata(record) + SRV_TARGET_OFFSET, target,
                      sizeof target) > 0) {
            (void)snprintf(port, sizeof port, "#%u",
                           ns_get16(ns_rr_rdata(record) + SRV_PORT_OFFSET));
            print_addresses(target, AF_UNSPEC, port);
        }
    }
}

int main(int argc, char **argv)
{
    if (argc < 3) {
        (void)fputs("usage: lookup A|AAAA|BOTH|SRV NAME [COUNT]\n", stderr);
        return 2;
    }
    const char *type = argv[1];
    const int family = strcmp(type, "A") == 0      ? AF_INET
                       : strcmp(type, "AAAA") == 0 ? AF_INET6
                                                   : AF_UNSPEC;
    for (long count = argc > 3 ? strtol(argv[3], NULL, 10) : 1; count > 0; count--) {
        if (strcmp(type, "SRV") == 0) {
            print_srv_targets(argv[2]);
        } else {
            print_addresses(argv[2], family, "");
        }
        printf("\n");
    }
    return 0;
}
