/* What an agent is and where it listens, worked out before anything runs (agent/daemon.h). */
#include <string.h>

#include "agent/config/config_addresses.h"
#include "agent/daemon.h"
#include "agent/daemon_parts.h"

int daemon_identify(struct daemon_identity *id,
                    struct config *c,
                    const struct datadir *d,
                    struct errmsg *e)
{
    struct config_addresses at;
    *id = (struct daemon_identity){.node_id = ""};
    int rc = config_find_addresses(&at, c, e);
    if (rc != 0) {
        return rc;
    }
    memcpy(id->address, at.advertised, sizeof id->address);
    memcpy(id->bind, at.bind, sizeof id->bind);
    id->http = at.http;
    id->https = at.https;
    id->dns = at.dns;
    return datadir_node_id(d, c->node_id, id->node_id, e);
}

/* A booting machine gets its addresses in any order, and a running one gains bridges and tunnels.
 * Another result of the detection is therefore not enough: the connections must support it. */
bool daemon_find_better_address(const struct daemon *d, char out[ADDRESS_SIZE])
{
    if (d->repl == NULL) {
        return false;
    }
    struct repl_info info;
    repl_info(d->repl, &info);
    const struct reach *reach = &info.reach;
    const bool is_unjoined = info.peers == 0 && !reach->in_use && reach->other[0] == '\0';
    if (!is_unjoined && (reach->other[0] == '\0' || (reach->in_use && !reach->one_way))) {
        return false;
    }
    const char *configured = d->config->advertise_addr;
    struct config scratch = {.bind_addr = d->config->bind_addr, .advertise_addr = configured};
    struct config_addresses now = {.bind = ""};
    struct errmsg unused;
    const int rc = config_find_addresses(&now, &scratch, &unused);
    config_fini(&scratch);

    const bool is_unusable = reach->one_way && !reach->in_use;
    const bool may_choose = address_is_any(now.bind) && (configured == NULL || *configured == '\0') &&
                            address_is_candidate(reach->other);
    /* A second private IPv4 address has appeared, and all connections use that one. */
    const bool is_superseded =
        rc == E_EXISTS && !reach->in_use && ip_version(slice_str(reach->other)) == 4;
    const char *best = d->id->address;
    if (may_choose && (is_unusable || is_superseded)) {
        best = reach->other;
    } else if (rc == 0 &&
               (is_unjoined || is_unusable || strcmp(now.advertised, reach->other) == 0)) {
        best = now.advertised;
    }
    memcpy(out, best, strlen(best) + 1);
    return strcmp(best, d->id->address) != 0;
}
