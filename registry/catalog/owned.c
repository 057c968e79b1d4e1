/* The encoding of REG_CMD_REHOME, and the lookups. owned_move.c moves the instances. */
#include "registry/catalog/owned.h"

#include "base/err.h"
#include "base/net/host.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/write/addresses.h"
#include "registry/codec.h"
#include "registry/core/reader_state.h"

COMMAND_CODEC(reg_rehome, reg_command_rehome, REG_CMD_REHOME, BYTES(node), VALID_LIST(to));

bool reg_service_same_place(const struct reg_service *a, const struct reg_service *b)
{
    return a->address.len > 0 && slice_eq(a->address, b->address) && a->port == b->port;
}

bool reg_owned_same(const struct reg_service *a, const struct reg_service *b)
{
    return a->origin == REG_ORIGIN_CLUSTER && b->origin == REG_ORIGIN_CLUSTER &&
           a->address.len > 0 &&
           (slice_eq(host_of(a->address), host_of(b->address)) ||
            reg_same_ip(a->address, b->address));
}

/* ---- Lookups by ID ---- */

/* Finds the first result of @it that @writer may write, and ends the search. */
static bool owned_first_writable(struct shared_id_iter *it,
                                 const struct acl *writer,
                                 struct reg_service *out)
{
    bool found = false;
    while (!found && shared_id_next(it, out)) {
        found = acl_may(writer, ACL_SERVICE, out->name, ACL_WRITE);
    }
    shared_id_end(it);
    return found;
}

static bool owned_first_writable_check(struct shared_id_iter *it,
                                       const struct acl *writer,
                                       struct reg_check *out)
{
    struct reg_service instance;
    bool found = false;
    while (!found && shared_id_next_check(it, out, &instance)) {
        found = acl_may(writer, ACL_SERVICE, instance.name, ACL_WRITE);
    }
    shared_id_end(it);
    return found;
}

bool reg_owned_find_at(struct reg_reader *reader,
                       struct slice address,
                       struct slice id,
                       const struct acl *writer,
                       struct reg_service *out)
{
    struct shared_id_iter it;
    shared_id_search_host(reader, &it, (struct shared_id){id, address});
    return owned_first_writable(&it, writer, out);
}

bool reg_owned_find_check_at(struct reg_reader *reader,
                             struct slice address,
                             struct slice id,
                             const struct acl *writer,
                             struct reg_check *out)
{
    struct shared_id_iter it;
    shared_id_search_host(reader, &it, (struct shared_id){id, address});
    return owned_first_writable_check(&it, writer, out);
}

bool reg_owned_find(struct reg_reader *reader,
                    struct slice id,
                    const struct acl *writer,
                    struct reg_service *out)
{
    struct shared_id_iter it;
    shared_id_search(reader, &it, id, SHARED_ID_EXACT);
    return owned_first_writable(&it, writer, out) ||
           (writer != NULL && reg_owned_find(reader, id, NULL, out));
}

bool reg_owned_find_check(struct reg_reader *reader,
                          struct slice id,
                          const struct acl *writer,
                          struct reg_check *out)
{
    struct shared_id_iter it;
    shared_id_search(reader, &it, id, SHARED_ID_EXACT);
    return owned_first_writable_check(&it, writer, out) ||
           (writer != NULL && reg_owned_find_check(reader, id, NULL, out));
}

bool reg_owned_find_nearest(struct reg_reader *reader,
                            struct slice node,
                            struct slice id,
                            struct slice address,
                            struct reg_service *out)
{
    struct reg_service other;
    bool found = reg_service_find(reader, node, id, out);
    if ((found && (address.len == 0 || slice_eq(address, out->address))) ||
        !reg_service_find(reader, node, SLICE_LIT("consul"), &other) ||
        other.origin != REG_ORIGIN_SYSTEM) {
        return found;
    }
    struct shared_id_iter it;
    bool is_best = false;
    shared_id_search(reader, &it, id, SHARED_ID_EXACT);
    while (!is_best && shared_id_next(&it, &other)) {
        is_best = address.len == 0 || slice_eq(address, other.address);
        if (is_best || !found) {
            *out = other;
            found = true;
        }
    }
    shared_id_end(&it);
    return found;
}

void reg_owned_displaced_names(struct reg_reader *reader,
                               const struct reg_service *service,
                               struct buf *names)
{
    struct reg_iter it;
    struct slice node;
    struct reg_service other;
    reg_server_nodes(reader, &it);
    while (reg_server_nodes_next(&it, &node)) {
        if (reg_service_find(reader, node, service->id, &other) &&
            reg_origin_is_agent(other.origin) &&
            (reg_service_same_place(&other, service) || reg_owned_same(&other, service))) {
            buf_put_bytes(names, other.name);
        }
    }
    reg_iter_end(&it);
}

bool reg_owned_departed(const struct reg_reader *reader, struct slice address, struct slice id)
{
    return departed_has(reader->tx, address, id);
}

bool reg_owned_check_departed(struct reg_reader *reader,
                              struct slice address,
                              struct slice id,
                              const struct reg_check *other)
{
    struct reg_service instance;
    return other->service_id.len > 0 &&
           departed_has_check(reader->tx, address, id, other->service_id) &&
           reg_service_find(reader, other->node, other->service_id, &instance) &&
           instance.origin == REG_ORIGIN_CLUSTER;
}

/* ---- Lookups by address and node ---- */

void reg_owned_at(struct reg_reader *reader, struct reg_iter *it, struct slice address)
{
    uint8_t ip[IP_MAX];
    const size_t size = reg_ip_parse(address, ip);
    reg_instances_at(reader, it, ip, size);
}

static bool owned_next(struct reg_iter *it, struct reg_service *out)
{
    while (reg_instances_next(it, out)) {
        if (out->origin == REG_ORIGIN_CLUSTER) {
            return true;
        }
    }
    return false;
}

bool reg_owned_ids_at(struct reg_reader *reader,
                      struct slice address,
                      unsigned max,
                      struct buf *ids)
{
    struct reg_iter it;
    struct reg_service service;
    reg_owned_at(reader, &it, address);
    bool has_more = owned_next(&it, &service);
    for (unsigned count = 0; has_more && count < max; count++) {
        buf_put_bytes(ids, service.id);
        has_more = owned_next(&it, &service);
    }
    reg_iter_end(&it);
    return has_more;
}

bool reg_owned_any(struct reg_reader *reader, struct slice node)
{
    struct reg_iter it;
    struct reg_service service;
    reg_node_services(reader, &it, node);
    const bool found = owned_next(&it, &service);
    reg_iter_end(&it);
    return found;
}
