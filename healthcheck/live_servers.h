/* The servers that share external checks and confirm failures. */
#ifndef HEALTHCHECK_LIVE_SERVERS_H_
#define HEALTHCHECK_LIVE_SERVERS_H_

#include "registry/query/query.h"

enum { HC_SERVERS_MAX = 64 };

struct hc_servers {
    struct slice names[HC_SERVERS_MAX];
    unsigned n;
};

/* Lists the servers whose serfHealth passes. The names are valid during the read transaction. */
void hc_servers_list(struct reg_reader *reader, struct hc_servers *out);

#endif
