#include "api/agent/identity.h"

#include <stdatomic.h>

#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/ownership.h"
#include "api/json/registration.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "base/net/host.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/superseded.h"

enum {
    ENDPOINT_ROWS_MAX = 256, /* instances and checks that one registration is compared with */
    WARNING_INTERVAL_MS = 60000
};

/* ---- Unique IDs ---- */

bool identity_is_unique(const struct api_req *r, const struct reg_service *s)
{
    return r->server->settings.unique_service_ids && s->origin == REG_ORIGIN_CLUSTER;
}

struct replacement {
    struct api_req *request;
    struct reg_register *command;
    struct slice client;
    struct slice address;
    const char *denial;
};

static void identity_authorize_entry(void *arg, const struct reg_service *old)
{
    struct replacement *replacement = arg;
    struct reg_register *c = replacement->command;
    if (replacement->denial != NULL) {
        return;
    }
    replacement->denial =
        api_denial_stored(replacement->request, ACL_SERVICE, old->name, ACL_WRITE);
    c->flags |= slice_ieq(old->name, c->service.name) ? 0 : REG_REG_REPLACE_AUTHORIZED;
    c->flags |= reg_same_ip(old->address, replacement->client) ? REG_REG_BY_OLD_HOST : 0;
    if (replacement->address.len == 0) {
        replacement->address = api_copy(replacement->request, old->address);
    }
}

static const char *identity_authorize_entries(struct api_req *r,
                                              struct reg_register *c,
                                              struct slice *replaced)
{
    struct replacement replacement = {.request = r, .command = c, .client = api_client(r)};
    reg_read_begin(r->reader);
    reg_each_replaced(r->reader, &c->service, identity_authorize_entry, &replacement);
    reg_read_end(r->reader);
    *replaced = replacement.address;
    return replacement.denial;
}

const char *identity_authorize_ids(struct api_req *r,
                                   struct reg_register *c,
                                   struct slice *replaced)
{
    const uint64_t index = reg_published_index(r->server->store); /* before both reads */
    const char *denial = authorize_ids(r, c);
    *replaced = slice_of(NULL, 0);
    if (denial == NULL && (c->flags & REG_REG_UNIQUE_ID) != 0) {
        denial = identity_authorize_entries(r, c, replaced);
        c->authorized_index = (c->flags & REG_REG_REPLACE_AUTHORIZED) != 0 ? index : 0;
    }
    return denial;
}

void identity_log_replacement(const struct reg_service *s, struct slice old_address)
{
    log_info("agent",
             "Replaced an instance because unique_service_ids is set: service=%.*s "
             "old_address=%.*s new_address=%.*s",
             (int)s->id.len, s->id.p, (int)old_address.len, old_address.p, (int)s->address.len,
             s->address.p);
}

/* ---- Shared endpoints ---- */

static bool identity_has_network_target(const struct reg_check *c)
{
    const uint8_t kind = c->probe.kind;
    return kind == REG_PROBE_HTTP || kind == REG_PROBE_TCP || kind == REG_PROBE_UDP ||
           kind == REG_PROBE_GRPC || kind == REG_PROBE_H2PING;
}

struct endpoint_search {
    const struct reg_check *checks;
    unsigned n_checks;
    unsigned rows;
};

/* Returns the searched check whose target is also that of a check of @other, or NULL. */
static const struct reg_check *identity_shared_check(struct reg_reader *reader,
                                                     struct endpoint_search *search,
                                                     const struct reg_service *other)
{
    const struct reg_check *found = NULL;
    struct reg_iter it;
    struct reg_check theirs;
    reg_instance_checks(reader, &it, other->node, other->id);
    while (found == NULL && search->rows++ < ENDPOINT_ROWS_MAX && reg_checks_next(&it, &theirs)) {
        for (unsigned i = 0; found == NULL && i < search->n_checks; i++) {
            const struct reg_check *ours = &search->checks[i];
            if (identity_has_network_target(ours) && ours->probe.kind == theirs.probe.kind &&
                slice_eq(ours->probe.target, theirs.probe.target)) {
                found = ours;
            }
        }
    }
    reg_iter_end(&it);
    return found;
}

void identity_advise_endpoint(struct api_req *r,
                              const struct reg_service *s,
                              const struct reg_check *checks,
                              unsigned n_checks,
                              struct advice *a)
{
    struct endpoint_search search = {.checks = checks, .n_checks = n_checks};
    const struct reg_check *shared = NULL;
    struct reg_service other;
    struct reg_iter it;
    bool probed = false;
    for (unsigned i = 0; i < n_checks; i++) {
        probed = probed || identity_has_network_target(&checks[i]);
    }
    if (!probed) {
        return;
    }
    const bool is_ip = define_address_family(host_of(s->address)) != 0;
    if (is_ip) {
        reg_owned_at(r->reader, &it, s->address);
    } else { /* host names and empty addresses have no index */
        reg_node_services(r->reader, &it, handler_node(r));
    }
    while (shared == NULL && search.rows++ < ENDPOINT_ROWS_MAX && reg_instances_next(&it, &other)) {
        if (other.port == s->port &&
            (is_ip || slice_ieq(host_of(other.address), host_of(s->address))) &&
            !slice_ieq(other.name, s->name) && !slice_eq(other.id, s->id) &&
            acl_may(r->acl, ACL_SERVICE, other.name, ACL_READ)) {
            shared = identity_shared_check(r->reader, &search, &other);
        }
    }
    if (shared != NULL) {
        advise_shared_endpoint(a, shared, &other);
    }
    reg_iter_end(&it);
}

/* ---- Requests from another host ---- */

struct identity_removal {
    struct slice id;
    struct slice address;
    struct slice client;
};

struct identity_removal *identity_foreign_removal(struct api_req *r,
                                                  struct slice node,
                                                  struct slice id)
{
    struct identity_removal *removal = NULL;
    struct reg_service s;
    struct reg_iter checks;
    const struct slice client = api_client(r);
    if (r->server->lists_by_host || !ownership_is_cluster_address(r, client)) {
        return NULL;
    }
    reg_read_begin(r->reader);
    if (reg_service_find(r->reader, node, id, &s) && s.origin == REG_ORIGIN_CLUSTER &&
        !reg_same_ip(s.address, client)) {
        reg_instance_checks(r->reader, &checks, node, id);
        if (!reg_checks_bar(&checks, true)) {
            removal = api_alloc(r, sizeof *removal);
            *removal = (struct identity_removal){id, api_copy(r, s.address), client};
        }
    }
    reg_read_end(r->reader);
    return removal;
}

void identity_warn_of_removal(const struct identity_removal *removal)
{
    static _Atomic uint64_t next_ms;
    const uint64_t now_ms = clock_mono_ms();
    uint64_t due_ms = atomic_load(&next_ms);
    if (now_ms < due_ms ||
        !atomic_compare_exchange_strong(&next_ms, &due_ms, now_ms + WARNING_INTERVAL_MS)) {
        return;
    }
    log_warn("agent",
             "A client deregistered a passing instance of another host. If clients such as Nomad "
             "remove each other's instances, set registration_scope to \"host\" on all servers: "
             "service=%.*s address=%.*s client=%.*s",
             (int)removal->id.len, removal->id.p, (int)removal->address.len, removal->address.p,
             (int)removal->client.len, removal->client.p);
}
