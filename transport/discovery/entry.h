/* The syntax of the join entries that describe how to find servers: `provider=NAME key=value ...`
 * as in HashiCorp's go-discover, and `exec=PROGRAM ARGUMENT...` as in its go-netaddrs.
 *
 * An entry can contain credentials. Labels and error messages contain only the provider, the SRV
 * name or the program. All functions are pure. */
#ifndef TRANSPORT_DISCOVERY_ENTRY_H_
#define TRANSPORT_DISCOVERY_ENTRY_H_

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

enum { DISCOVERY_ENTRY_SIZE = 4096, DISCOVERY_NAME_SIZE = 256, DISCOVERY_LABEL_SIZE = 128 };

enum discovery_kind { DISCOVERY_NONE, DISCOVERY_PROVIDER, DISCOVERY_COMMAND };

struct discovery_entry {
    enum discovery_kind kind;
    char label[DISCOVERY_LABEL_SIZE];   /* names the entry in messages */
    char provider[DISCOVERY_NAME_SIZE]; /* DISCOVERY_PROVIDER */
    char srv_name[DISCOVERY_NAME_SIZE]; /* the provider "srv" */
    char words[DISCOVERY_ENTRY_SIZE];   /* DISCOVERY_COMMAND: each is followed by a NUL */
    size_t n_words;
};

/* Returns DISCOVERY_NONE if @text is meant as an address or a host name. */
enum discovery_kind discovery_kind_of(const char *text);

/* Parses @text, whose kind is not DISCOVERY_NONE. Returns 0, E_INVAL, or E_UNSUPPORTED for a
 * provider other than "srv", whose name is then in @out. */
int discovery_entry_parse(struct discovery_entry *out, const char *text, struct errmsg *e);

#endif
