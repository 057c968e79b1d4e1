/* Host names in the configuration of a gateway that refuses all of it when it does not find one.
 *
 * The registry marks the lines in question (api/gateways/formats/nginx.c). They are looked up
 * here, where the gateway runs, and each address gets a line: so the gateway starts without DNS,
 * too. */
#ifndef CLI_GATEWAY_NAMES_H_
#define CLI_GATEWAY_NAMES_H_

#include <stdbool.h>

#include "base/buf.h"

enum {
    GATEWAY_NAMES_MAX = 4096,   /* in one text; further ones count as not found */
    GATEWAY_ADDRESSES_MAX = 16, /* of one name */
    GATEWAY_NAME_SIZE = 256,
    GATEWAY_ADDRESS_SIZE = 46
};

struct gateway_name {
    char name[GATEWAY_NAME_SIZE];
    bool known; /* there was an answer, even if it says that there is no such name */
    unsigned n;
    char addresses[GATEWAY_ADDRESSES_MAX][GATEWAY_ADDRESS_SIZE];
};

/* Fill in what is known of @n names. */
typedef void gateway_look_up(struct gateway_name *names, size_t n);
/* By the resolver of the system, all at once and for some seconds at most. One thread. */
void gateway_look_up_names(struct gateway_name *names, size_t n);

/* In each line "    server NAME:PORT MORE; # name" put an address of NAME, one line for each, with
 * NAME behind the "#". A name that is not found gets a line that is down. While nobody answers,
 * names keep the addresses that they have in @before, a text that was made here, too. The addresses
 * of a name divide its weight, so all weights of that upstream are multiplied by a common factor. A
 * failure fails @text. Returns the number of names, or GATEWAY_NAMES_MAX + 1 if there are more
 * than it looks up. */
size_t gateway_names_resolve(struct buf *text, struct slice before, gateway_look_up *look_up);
/* The same, where @file has the text of last time, if there is one. NULL: there is no file. */
size_t gateway_names_settle(struct buf *text, const char *file);

#endif
