/* A move copies the instance and its checks to the new node, and then deregisters the original. The
 * registration that follows in the same command replaces the definitions in the copies.
 *
 * The new owner cannot run a check that it did not define. Such a check is therefore dropped,
 * except for maintenance and for checks that were written through the catalog. */
#include "registry/catalog/handover.h"

#include "base/net/host.h"
#include "base/net/ip.h"
#include "registry/catalog/agent_marks.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned_move.h"
#include "registry/catalog/warmup.h"
#include "registry/catalog/write/addresses.h"
#include "registry/catalog/write/writer.h"
#include "registry/kv/sessions.h"
#include "registry/query/members.h"
#include "registry/query/rows.h"

enum { NODES_AT_ADDRESS_MAX = 256 }; /* that one registration examines */

struct handover {
    struct reg *r;
    const struct reg_register *command;
    struct slice address; /* the effective address */
    struct slice id;      /* without an address suffix */
    bool to_client;
};

struct handover_copy {
    const struct handover *handover;
    const struct reg_service *original;
};

bool handover_is_client_node(struct reg *r, struct slice node)
{
    struct reg_check health;
    return !rows_node_is_server(r, node) &&
           rows_find_check(r, node, SLICE_LIT("serfHealth"), &health) &&
           health.origin == REG_ORIGIN_SYSTEM;
}

/* Returns the ID of the registered check that corresponds to @old, or an empty slice. */
static struct slice handover_defined_id(const struct handover *h, const struct reg_check *old)
{
    const struct slice wanted = shared_id_plain(old->check_id, h->address);
    for (unsigned i = 0; i < h->command->n_checks; i++) {
        const struct reg_check *check = &h->command->checks[i];
        if (slice_eq(check->service_id, h->command->service.id) &&
            slice_eq(shared_id_plain(check->check_id, h->address), wanted)) {
            return check->check_id;
        }
    }
    return slice_of(NULL, 0);
}

/* Adapts @check to the new node. Returns false if it does not move. A new ID is kept in @id. */
static bool handover_adapt_check(const struct handover *h, struct reg_check *check, struct buf *id)
{
    const struct slice defined = handover_defined_id(h, check);
    if (defined.len > 0) {
        check->check_id = defined;
        return true;
    }
    if (!reg_is_maintenance(check)) {
        return check->origin == REG_ORIGIN_CATALOG;
    }
    const char *colon = memchr(check->check_id.p, ':', check->check_id.len);
    const unsigned slot = reg_maintenance_slot(check);
    if (slot < REG_MAINTENANCE_SLOTS) {
        check->check_id = reg_maintenance_id(id, h->command->service.id, slot);
    } else if (colon != NULL) { /* the instance's ID follows */
        buf_add(id, check->check_id.p, (size_t)(colon + 1 - check->check_id.p));
        buf_add_slice(id, h->command->service.id);
        stored_must(buf_ok(id) ? 0 : E_NOMEM, "ID of a check");
        check->check_id = buf_slice(id);
    }
    /* A client agent deregisters each check of an agent origin that is not in its local state. */
    check->origin = h->to_client ? REG_ORIGIN_CATALOG : REG_ORIGIN_AGENT;
    return true;
}

/* Returns true if the check was copied and has kept its ID. */
static bool handover_copy_check(const struct handover *h, struct slice from, struct slice check_id)
{
    struct buf storage = BUF_INIT;
    struct buf new_id = BUF_INIT;
    struct reg_check check;
    struct reg_check existing;
    const bool moves = rows_keep_check(h->r, from, check_id, &storage, &check) &&
                       handover_adapt_check(h, &check, &new_id) &&
                       !rows_find_check(h->r, h->command->node.name, check.check_id, &existing);
    if (moves) {
        check.node = h->command->node.name;
        check.service_id = h->command->service.id;
        catalog_write_check(h->r, (struct check_change){.after = &check, .cause = CHANGE_HANDOVER});
    }
    const bool same_id = moves && slice_eq(check.check_id, check_id);
    buf_fini(&new_id);
    buf_fini(&storage);
    return same_id;
}

static void handover_copy_checks(const struct handover *h, const struct reg_service *old)
{
    struct buf ids = BUF_INIT;
    struct buf kept_ids = BUF_INIT;
    rows_instance_check_ids(h->r, old->node, old->id, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        const struct slice id = rd_bytes(&it);
        if (handover_copy_check(h, old->node, id)) {
            buf_put_bytes(&kept_ids, id);
        }
    }
    stored_must(buf_ok(&kept_ids) ? 0 : E_NOMEM, "list of checks");
    /* A session can move only after all its checks exist on the new node. */
    for (struct rd it = rd_of(buf_slice(&kept_ids)); rd_left(&it) > 0;) {
        sessions_follow_check(h->r, old->node, h->command->node.name, rd_bytes(&it));
    }
    buf_fini(&kept_ids);
    buf_fini(&ids);
}

static void on_instance_copied(struct reg *r, const struct instance_change *change, const void *arg)
{
    const struct handover_copy *copy = arg;
    const struct reg_service *old = copy->original;
    handover_copy_checks(copy->handover, old);
    if (slice_eq(old->id, change->after->id)) {
        warmup_follow(r, old->node, change->after->node, old->id);
    }
}

static void handover_copy_instance(const struct handover *h, const struct reg_service *old)
{
    const struct handover_copy copy = {h, old};
    struct reg_service moved = *old;
    moved.node = h->command->node.name;
    moved.id = h->command->service.id;
    catalog_write_instance(h->r, (struct instance_change){.after = &moved,
                                                          .cause = CHANGE_HANDOVER,
                                                          .on_stored = on_instance_copied,
                                                          .arg = &copy});
}

static bool handover_has_address(const struct handover *h, struct slice address)
{
    if (h->r->feature_version < FEATURE_URL_ADDRESSES &&
        (ip_version(address) == 0 || ip_version(h->address) == 0)) {
        return slice_ieq(address, h->address);
    }
    return slice_ieq(host_of(address), host_of(h->address)) || reg_same_ip(address, h->address);
}

static bool handover_is_same_instance(const struct handover *h, const struct reg_service *old)
{
    const struct reg_register *c = h->command;
    const bool has_acls = (c->flags & REG_REG_FREE_IDS) != 0;
    struct reg_node node;
    if (old->port != c->service.port || (has_acls && !slice_ieq(old->name, c->service.name))) {
        return false;
    }
    if (old->address.len > 0) {
        return handover_has_address(h, old->address);
    }
    return rows_find_node(h->r, old->node, &node) && handover_has_address(h, node.address);
}

/* Returns true if the instance's address is that of the client agent @name. Any other address can
 * be a virtual one, which instances on several hosts share. */
static bool handover_is_host(const struct handover *h, struct slice name)
{
    struct reg_node node;
    return rows_find_node(h->r, name, &node) && handover_has_address(h, node.address);
}

/* Returns true if @old, on the node @from, is the registered instance and can move. */
static bool handover_matches(const struct handover *h,
                             struct slice from,
                             const struct reg_service *old)
{
    return (h->to_client ? old->origin == REG_ORIGIN_CLUSTER : reg_origin_is_agent(old->origin)) &&
           handover_is_same_instance(h, old) &&
           handover_is_host(h, h->to_client ? h->command->node.name : from);
}

/* Returns true if the instance matches on several of the @nodes, as it can behind a NAT. */
static bool handover_is_ambiguous(const struct handover *h, struct slice nodes)
{
    struct slice previous = {NULL, 0};
    struct reg_service old;
    for (struct rd it = rd_of(nodes); rd_left(&it) > 0;) {
        const struct slice node = rd_bytes(&it);
        if (!slice_ieq(node, previous) && handover_is_client_node(h->r, node) &&
            rows_find_service(h->r, node, h->id, &old) && handover_matches(h, node, &old)) {
            if (previous.len > 0) {
                return true;
            }
            previous = node;
        }
    }
    return false;
}

/* Moves the instance @id of the node @from, if it is the registered instance. */
static void handover_try(const struct handover *h, struct slice from, struct slice id)
{
    struct buf storage = BUF_INIT;
    struct reg_service old;
    struct reg_service existing;
    if (id.len > 0 && rows_keep_service(h->r, from, id, &storage, &old) &&
        handover_matches(h, from, &old)) {
        if (!rows_find_service(h->r, h->command->node.name, h->command->service.id, &existing)) {
            handover_copy_instance(h, &old);
        } else if (h->r->feature_version >= FEATURE_SAVED_CHECKS) {
            handover_copy_checks(h, &old);
        }
        agent_marks_add(h->r, &(struct reg_deregister){.node = from, .service_id = id},
                        REG_MARK_DEREGISTERED);
        catalog_drop_copied_service(h->r, from, id);
    }
    buf_fini(&storage);
}

static void handover_to_client(struct reg *r, const struct reg_register *c)
{
    struct buf storage = BUF_INIT;
    struct buf servers = BUF_INIT;
    struct reg_node node;
    struct shared_id_text with_suffix;
    struct handover h = {.r = r,
                         .command = c,
                         .address = c->service.address,
                         .id = c->service.id,
                         .to_client = true};
    if (h.address.len == 0 && rows_keep_node(r, c->node.name, &storage, &node)) {
        h.address = node.address;
    }
    rows_server_nodes(r, &servers);
    for (struct rd it = rd_of(buf_slice(&servers)); rd_left(&it) > 0;) {
        const struct slice server = rd_bytes(&it);
        handover_try(&h, server, h.id);
        handover_try(&h, server,
                     shared_id_format((struct shared_id){h.id, h.address}, &with_suffix));
    }
    buf_fini(&servers);
    buf_fini(&storage);
}

static void handover_to_server(struct reg *r, const struct reg_register *c)
{
    struct buf nodes = BUF_INIT;
    const struct handover h = {.r = r,
                               .command = c,
                               .address = c->service.address,
                               .id = shared_id_plain(c->service.id, c->service.address)};
    addresses_nodes_using(r->tx, h.address, NODES_AT_ADDRESS_MAX, &nodes);
    stored_must(buf_ok(&nodes) ? 0 : E_NOMEM, "list of nodes");
    const bool ambiguous = handover_is_ambiguous(&h, buf_slice(&nodes));
    for (struct rd it = rd_of(buf_slice(&nodes)); !ambiguous && rd_left(&it) > 0;) {
        const struct slice node = rd_bytes(&it);
        if (!slice_ieq(node, c->node.name) && handover_is_client_node(r, node)) {
            handover_try(&h, node, h.id);
        }
    }
    buf_fini(&nodes);
}

void handover_take(struct reg *r, const struct reg_register *c)
{
    if (handover_is_client_node(r, c->node.name)) {
        handover_to_client(r, c);
        return;
    }
    owned_take(r, c->node.name, &c->service);
    /* After a restore, the agents themselves remove the instances that they no longer have. */
    if (r->command_type == REG_CMD_REGISTER && c->service.origin == REG_ORIGIN_CLUSTER) {
        handover_to_server(r, c);
    }
}

bool reg_handover_find(struct reg_reader *rd, const struct reg_service *s, struct reg_service *out)
{
    struct reg_node node;
    if (s->origin != REG_ORIGIN_CLUSTER) {
        return reg_origin_is_agent(s->origin) && reg_node_is_client_agent(rd, s->node) &&
               reg_node_find(rd, s->node, &node) &&
               reg_owned_find_at(rd, node.address, s->id, NULL, out) &&
               out->create_index == s->create_index;
    }
    uint8_t ip[IP_MAX];
    const size_t size = reg_ip_parse(s->address, ip);
    if (size == 0) {
        return false;
    }
    struct reg_iter it;
    bool found = false;
    reg_nodes_at(rd, &it, ip, size);
    for (unsigned n = 0; !found && n < NODES_AT_ADDRESS_MAX && reg_nodes_next(&it, &node); n++) {
        found = reg_node_is_client_agent(rd, node.name) &&
                reg_service_find(rd, node.name, shared_id_plain(s->id, s->address), out) &&
                out->create_index == s->create_index;
    }
    reg_iter_end(&it);
    return found;
}
