/* What an agent is and where it listens, worked out before anything runs (daemon.h), and
 * the later changes of its address. */
#include <string.h>

#include "agent/config/config_addresses.h"
#include "agent/daemon/daemon.h"
#include "agent/daemon/daemon_parts.h"
#include "registry/feature.h"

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
    id->xds = at.xds;
    id->xds_tls = at.xds_tls;
    return datadir_node_id(d, c->node_id, id->node_id, e);
}

static void daemon_on_address_change(void *arg,
                                     const struct address_status *status,
                                     bool is_replaced)
{
    static const enum client_address states[] = {[ADDRESS_PRESENT] = CLIENT_ADDRESS_PRESENT,
                                                 [ADDRESS_MISSING] = CLIENT_ADDRESS_MISSING,
                                                 [ADDRESS_LOST] = CLIENT_ADDRESS_LOST};
    const struct daemon *d = arg;
    if (d->config->server) {
        repl_set_address_lost(d->repl, status->state == ADDRESS_LOST ? status->missing_ms : 0);
        return;
    }
    cluster_client_set_address_state(d->client, states[status->state]);
    if (is_replaced) {
        cluster_client_announce(d->client);
    }
}

int daemon_create_address_monitor(struct daemon *d, struct errmsg *e)
{
    d->address =
        address_monitor_new(&(struct address_monitor_options){.config = d->config,
                                                              .address = d->id->address,
                                                              .directory = d->dir->path,
                                                              .on_change = daemon_on_address_change,
                                                              .arg = d});
    return d->address != NULL ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

void daemon_free_address_monitor(struct daemon *d)
{
    address_monitor_free(d->address);
}

int daemon_start_address_monitor(struct daemon *d, struct errmsg *e)
{
    const int rc = address_monitor_start(d->address);
    return rc == 0 ? 0 : err_set(e, rc, "cannot start the thread of the address monitor");
}

void daemon_stop_address_monitor(struct daemon *d)
{
    address_monitor_stop(d->address);
}

void daemon_current_address(const struct daemon *d, char out[ADDRESS_SIZE])
{
    const struct address_status status = address_monitor_status(d->address);
    memcpy(out, status.address, ADDRESS_SIZE);
}

/* A booting machine gets its addresses in any order, and a running one gains bridges and tunnels.
 * Another result of the detection is therefore not enough: the connections must support it. */
bool daemon_find_better_address(const struct daemon *d, char out[ADDRESS_SIZE])
{
    if (d->repl == NULL) {
        return false;
    }
    const struct address_status status = address_monitor_status(d->address);
    if (status.replacement[0] != '\0') {
        memcpy(out, status.replacement, ADDRESS_SIZE);
        return true;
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
    const bool may_choose = address_is_any(now.bind) &&
                            (configured == NULL || *configured == '\0') &&
                            address_is_candidate(reach->other);
    /* A second private IPv4 address has appeared, and all connections use that one. */
    const bool is_superseded =
        rc == E_EXISTS && !reach->in_use && ip_version(slice_str(reach->other)) == 4;
    const char *best = d->id->address;
    if (may_choose && (is_unusable || is_superseded)) {
        best = reach->other;
    } else if (rc == 0 && (is_unjoined || strcmp(now.advertised, reach->other) == 0)) {
        best = now.advertised;
    }
    memcpy(out, best, strlen(best) + 1);
    return strcmp(best, d->id->address) != 0 && !address_monitor_is_floating(d->address, best);
}
