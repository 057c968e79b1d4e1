#include "api/agent/shared_ids.h"

#include <string.h>

#include "api/endpoints/client_address.h"
#include "api/endpoints/ownership.h"
#include "base/net/host.h"

static bool shared_ids_is_readable(const struct api_req *r, const struct reg_service *service)
{
    return acl_may(r->acl, ACL_SERVICE, service->name, ACL_READ);
}

static bool shared_ids_has_suffix(struct slice id, struct slice client)
{
    return slice_eq(shared_id_parse(id).address, client);
}

/* Returns @id unchanged if the result would be too long. */
static struct slice shared_ids_add_suffix(struct api_req *r, struct slice id, struct slice client)
{
    struct shared_id_text storage;
    const struct slice suffixed = shared_id_format((struct shared_id){id, client}, &storage);
    return suffixed.len > 0 ? api_copy(r, suffixed) : id;
}

/* ---- Checks ---- */

/* The instance that a check is registered for. */
struct check_owner {
    struct slice client;
    struct slice node;
    struct slice service_id;
    bool is_unique; /* it replaces the other instances with its ID, which frees their check IDs */
};

/* Returns true if the check @id on the owner's node belongs to another host, which can be the
 * server's own. */
static bool shared_ids_is_foreign_check(struct api_req *r,
                                        const struct check_owner *owner,
                                        struct slice id)
{
    struct reg_check check;
    struct reg_service other;
    if (!reg_check_find(r->reader, owner->node, id, &check) ||
        slice_eq(check.service_id, owner->service_id)) {
        return false;
    }
    if (check.service_id.len == 0 ||
        !reg_service_find(r->reader, owner->node, check.service_id, &other) ||
        other.origin != REG_ORIGIN_CLUSTER) {
        return client_address_is_remote(r);
    }
    const bool is_replaced =
        owner->is_unique && slice_eq(shared_id_plain(other.id, other.address), owner->service_id);
    return !reg_same_ip(other.address, owner->client) && !is_replaced;
}

static struct slice shared_ids_select_check_id(struct api_req *r,
                                               const struct check_owner *owner,
                                               struct slice id)
{
    if (shared_ids_has_suffix(id, owner->client)) {
        return id;
    }
    struct reg_check stored;
    if (reg_owned_find_check_at(r->reader, owner->client, id, NULL, &stored) &&
        slice_eq(stored.service_id, owner->service_id)) {
        return api_copy(r, stored.check_id);
    }
    if (shared_ids_has_suffix(owner->service_id, owner->client) ||
        shared_ids_is_foreign_check(r, owner, id)) {
        return shared_ids_add_suffix(r, id, owner->client);
    }
    return id;
}

/* A retry needs the parsed checks, so they are copied before the first change. */
static void shared_ids_assign_checks(struct api_req *r,
                                     struct reg_register *command,
                                     struct slice client)
{
    const struct check_owner owner = {.client = client,
                                      .node = command->node.name,
                                      .service_id = command->service.id,
                                      .is_unique = (command->flags & REG_REG_UNIQUE_ID) != 0};
    struct reg_check *copy = NULL;
    for (unsigned i = 0; i < command->n_checks; i++) {
        const struct reg_check *check = &command->checks[i];
        const struct slice id = shared_ids_select_check_id(r, &owner, check->check_id);
        if (slice_eq(id, check->check_id) && slice_eq(owner.service_id, check->service_id)) {
            continue;
        }
        if (copy == NULL) {
            const size_t size = command->n_checks * sizeof *copy;
            copy = memcpy(api_alloc(r, size), command->checks, size);
            command->checks = copy;
        }
        copy[i].check_id = id;
        copy[i].service_id = owner.service_id;
    }
}

struct slice shared_ids_added_check_id(struct api_req *r,
                                       const struct reg_service *service,
                                       struct slice id)
{
    if (!ownership_is_at_client(r, service)) {
        return id;
    }
    const struct check_owner owner = {
        .client = api_client(r), .node = service->node, .service_id = service->id};
    return shared_ids_select_check_id(r, &owner, id);
}

/* ---- Instances ---- */

/* Finds a cluster-owned instance that is stored under @id, and has another address than @address.
 */
static bool shared_ids_find_elsewhere(struct reg_reader *reader,
                                      struct slice address,
                                      struct slice id,
                                      struct reg_service *out)
{
    struct shared_id_iter it;
    bool found = false;
    shared_id_search(reader, &it, id, SHARED_ID_EXACT);
    while (!found && shared_id_next(&it, out)) {
        found = !reg_same_ip(out->address, address);
    }
    shared_id_end(&it);
    return found;
}

/* Finds an instance of the server's own host that the remote registration @command would replace.
 */
static bool shared_ids_find_on_server(struct api_req *r,
                                      const struct reg_register *command,
                                      struct reg_service *out)
{
    return reg_service_find(r->reader, command->node.name, command->service.id, out) &&
           out->origin != REG_ORIGIN_CLUSTER && client_address_is_remote(r);
}

/* Keeps the stored ID of a registered instance, and selects a free ID for a new one. */
static void shared_ids_assign_service(struct api_req *r,
                                      struct reg_register *command,
                                      struct slice client,
                                      struct advice *advice)
{
    const struct slice id = command->service.id;
    struct reg_service own;
    struct reg_service other;
    const bool is_registered = reg_owned_find_at(r->reader, client, id, r->acl, &own);
    const bool is_shared = (command->flags & REG_REG_UNIQUE_ID) == 0 &&
                           (shared_ids_find_elsewhere(r->reader, client, id, &other) ||
                            shared_ids_find_on_server(r, command, &other));
    if (is_registered && is_shared && slice_eq(own.id, id)) {
        /* Both are stored under the plain ID, on different servers, so this one must not move. */
        command->node.name = api_copy(r, own.node);
        command->flags &= ~(uint32_t)REG_REG_NODE;
        command->flags |= REG_REG_BY_HOST;
        return;
    }
    command->flags |= REG_REG_OWN_IDS;
    if (is_registered) {
        command->service.id = api_copy(r, own.id);
    } else if (is_shared) {
        command->service.id = shared_ids_add_suffix(r, id, client);
    }
    if (is_shared && !slice_eq(command->service.id, id)) {
        const struct slice host = shared_ids_is_readable(r, &other) && other.address.len > 0
                                      ? other.address
                                      : SLICE_LIT("another host");
        advise_shared_id(advice, id, host, command->service.id);
    }
}

/* Warns if a registration that keeps its ID replaces another host's instance, or shares its ID. */
static void shared_ids_warn(struct api_req *r,
                            const struct reg_register *command,
                            struct advice *advice)
{
    const struct reg_service *service = &command->service;
    struct reg_service other;
    if (reg_service_find(r->reader, command->node.name, service->id, &other) &&
        other.origin == REG_ORIGIN_CLUSTER) {
        if (!slice_eq(host_of(other.address), host_of(service->address))) {
            advise_shared_id(advice, service->id, other.address, slice_of(NULL, 0));
        }
    } else if (shared_ids_find_elsewhere(r->reader, service->address, service->id, &other) &&
               shared_ids_is_readable(r, &other)) {
        advise_doubtful_id(advice, service->id, host_of(other.address));
    }
}

void shared_ids_assign(struct api_req *r, struct reg_register *command, struct advice *advice)
{
    if (ownership_is_at_client(r, &command->service)) {
        const struct slice client = api_client(r);
        shared_ids_assign_service(r, command, client, advice);
        shared_ids_assign_checks(r, command, client);
    } else if ((command->flags & REG_REG_UNIQUE_ID) == 0) { /* else a replacement is intended */
        shared_ids_warn(r, command, advice);
    }
}
