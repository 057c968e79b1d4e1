/* The join addresses: retry_join_wan, and `rollcall join -wan`.
 *
 * An attempt resolves the address, and probes its IP addresses in turn until one responds. A
 * configured address is tried until it has succeeded, and again while a datacenter is unreachable,
 * because its servers may have moved. All addresses of a `provider=srv` or `exec=` entry are
 * probed, because they can belong to several datacenters, including this one. */
#include "cluster/federation/federation_private.h"

#include <stdio.h>

#include "base/log/log.h"
#include "cluster/client/dial/join_lookup.h"
#include "transport/discovery/discovery.h"

enum { SEEDS_MAX = 512, RETRY_TICKS_MAX = 10, PROBE_TIMEOUT_TICKS = 8 };

struct seed {
    struct list link;
    struct federation *federation;
    struct reg_cluster_req *request; /* NULL for a configured address */
    char text[SERVER_ADDRESS_SIZE];
    struct discovery *discovery; /* NULL: @text is the address; otherwise it is a label */
    bool discovery_failed;
    bool joined;
    unsigned failures;   /* in a row */
    unsigned wait_ticks; /* until the next attempt, or until a probe has timed out */
    /* The attempt: */
    struct join_lookup *lookup;
    struct wan_link *probe;
    struct join_result result; /* `why` has the first failure, or the last refusal by a server */
    unsigned n_probed;
    bool has_response;
};

static void seed_reply(struct reg_cluster_req *request, int code, const char *why)
{
    request->code = err_set(&request->why, code, "%s", why);
    (void)queue_push_reply(request->reply.to, &request->reply.link); /* the requester waits */
}

static void seed_free(struct seed *seed)
{
    join_lookup_cancel(seed->lookup);
    discovery_close(seed->discovery);
    wan_link_close(seed->probe);
    list_remove(&seed->link);
    seed->federation->n_seeds--;
    free(seed);
}

/* Ends the attempt. @failure is NULL after a success. */
static void seed_finish(struct seed *seed, const char *failure)
{
    seed->federation->dirty = true;
    if (seed->request != NULL) {
        /* The caller expects the new datacenter in its next request. */
        snapshot_publish(seed->federation);
        seed_reply(seed->request, failure == NULL ? 0 : E_CONN, failure == NULL ? "" : failure);
        seed_free(seed);
        return;
    }
    if (failure != NULL && seed->failures++ == 0) {
        log_warn(WAN_LOG, "Cannot join a WAN address; retrying: address=%s error=\"%s\"",
                 seed->text, failure);
    } else if (failure == NULL) {
        seed->joined = true;
        seed->failures = 0;
    }
    seed->wait_ticks =
        seed->joined ? RETRY_TICKS_MAX : MIN(seed->failures, (unsigned)RETRY_TICKS_MAX);
}

static void seed_probe_next(struct seed *seed);

static void seed_on_probed(void *arg, const char *failure, bool is_authenticated)
{
    struct seed *seed = arg;
    seed->probe = NULL;
    if (failure == NULL && seed->discovery == NULL) {
        seed_finish(seed, NULL);
        return;
    }
    if (failure == NULL) {
        seed->has_response = true;
    } else if (is_authenticated || seed->result.why.text[0] == '\0') {
        (void)err_set(&seed->result.why, E_CONN, "%s", failure);
    }
    seed_probe_next(seed);
}

static bool seed_is_own_address(const struct seed *seed, const char *address)
{
    const struct reg_wan_server *self = &seed->federation->directory.self.server;
    char own[SERVER_ADDRESS_SIZE];
    return server_address_format(self->host, self->port, own) && strcmp(own, address) == 0;
}

static void seed_probe_next(struct seed *seed)
{
    while (seed->n_probed < seed->result.count) {
        const char *address = seed->result.addresses[seed->n_probed++];
        if (seed_is_own_address(seed, address) && seed->result.count == 1) {
            seed_finish(seed, NULL);
            return;
        }
        seed->probe = wan_link_probe(seed->federation, address, seed_on_probed, seed);
        seed->wait_ticks = PROBE_TIMEOUT_TICKS;
        if (seed->probe != NULL) {
            return;
        }
        (void)err_set(&seed->result.why, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    seed_finish(seed, seed->has_response ? NULL : seed->result.why.text);
}

static void seed_on_resolved(void *arg, const struct join_result *result)
{
    struct seed *seed = arg;
    seed->lookup = NULL;
    seed->result = *result;
    seed->n_probed = 0;
    seed->has_response = false;
    seed_probe_next(seed);
}

static struct join_ports seed_ports(const struct seed *seed)
{
    const struct reg_wan_server *self = &seed->federation->directory.self.server;
    return (struct join_ports){.server = self->port, .serf = self->serf_port, .is_wan = true};
}

static void seed_on_discovered(void *arg, const struct discovery_result *found)
{
    struct seed *seed = arg;
    struct join_result result;
    join_result_from_discovery(&result, found, seed_ports(seed));
    if (result.status == 0) {
        seed_on_resolved(seed, &result);
    } else { /* the failure has been logged */
        seed->discovery_failed = true;
        seed->federation->dirty = true;
    }
}

static void seed_start(struct seed *seed)
{
    if (seed->discovery != NULL) {
        discovery_start(seed->discovery);
        return;
    }
    struct join_result known;
    struct join_lookup *lookup =
        join_lookup_start(seed->federation->options.loop, seed->text, seed_ports(seed), &known,
                          seed_on_resolved, seed);
    if (lookup == NULL) {
        seed_on_resolved(seed, &known);
    } else {
        seed->lookup = lookup;
    }
}

static struct seed *seed_new(struct federation *federation)
{
    struct seed *seed = federation->n_seeds < SEEDS_MAX ? calloc(1, sizeof *seed) : NULL;
    if (seed != NULL) {
        seed->federation = federation;
        list_push(&federation->seeds, &seed->link);
        federation->n_seeds++;
    }
    return seed;
}

void seeds_add(struct federation *federation, struct slice text, struct reg_cluster_req *request)
{
    struct seed *seed = seed_new(federation);
    if (seed == NULL) {
        if (request != NULL) {
            seed_reply(request, E_BUSY, "too many joins are in progress; try again later");
        }
        return;
    }
    seed->request = request;
    /* A truncated address fails to resolve. */
    (void)snprintf(seed->text, sizeof seed->text, "%.*s", SLICE_ARGS(text));
}

void seeds_add_configured(struct federation *federation, const char *entry)
{
    if (discovery_kind_of(entry) == DISCOVERY_NONE) {
        seeds_add(federation, slice_str(entry), NULL);
        return;
    }
    struct seed *seed = seed_new(federation);
    if (seed == NULL) {
        return;
    }
    seed->discovery =
        discovery_new(federation->options.loop, entry, AF_UNSPEC, seed_on_discovered, seed);
    if (seed->discovery == NULL) {
        log_error(WAN_LOG, "Cannot set up the discovery of WAN join addresses");
        seed_free(seed);
        return;
    }
    (void)snprintf(seed->text, sizeof seed->text, "%s", discovery_label(seed->discovery));
}

/* Sets *@is_alone if no other datacenter is known. */
static bool seeds_are_needed_again(struct federation *federation, bool *is_alone)
{
    struct reg_datacenter datacenters[REG_DATACENTERS_MAX];
    const unsigned count = federation->port.datacenters(&federation->port, datacenters);
    *is_alone = count == 0;
    for (unsigned i = 0; i < count; i++) {
        if (datacenters[i].generation == 0) {
            return true;
        }
    }
    return false;
}

void seeds_update(struct federation *federation)
{
    bool is_alone;
    const bool again = seeds_are_needed_again(federation, &is_alone);
    struct list *next;
    for (struct list *link = federation->seeds.next; link != &federation->seeds; link = next) {
        struct seed *seed = container_of(link, struct seed, link);
        next = link->next;
        /* A lookup may have found only the servers of this datacenter so far. */
        const bool is_done = seed->joined && !again && !(is_alone && seed->discovery != NULL);
        if (seed->lookup != NULL || seed->probe != NULL || seed->wait_ticks > 0 || is_done) {
            continue;
        }
        if (federation->has_cluster) {
            seed_start(seed);
        } else if (seed->request != NULL) {
            seed_finish(seed, "this server has not joined a cluster yet");
        }
    }
}

bool seeds_are_pending(const struct federation *federation)
{
    const struct list *seeds = &federation->seeds;
    for (struct list *link = seeds->next; link != seeds; link = link->next) {
        const struct seed *seed = container_of(link, struct seed, link);
        if (seed->request == NULL && !seed->joined && seed->failures == 0 &&
            !seed->discovery_failed) {
            return true;
        }
    }
    return false;
}

void seeds_tick(struct federation *federation)
{
    struct list *next;
    for (struct list *link = federation->seeds.next; link != &federation->seeds; link = next) {
        struct seed *seed = container_of(link, struct seed, link);
        next = link->next;
        seed->wait_ticks -= seed->wait_ticks > 0;
        if (seed->probe != NULL && seed->wait_ticks == 0) {
            wan_link_close(seed->probe);
            seed_on_probed(seed, "the server does not respond", false);
        }
    }
}

void seeds_close_all(struct federation *federation)
{
    struct list *next;
    for (struct list *link = federation->seeds.next; link != &federation->seeds; link = next) {
        struct seed *seed = container_of(link, struct seed, link);
        next = link->next;
        if (seed->request != NULL) {
            seed_reply(seed->request, E_CANCELED, "the server is stopping");
        }
        seed_free(seed);
    }
}
