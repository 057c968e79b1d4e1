/* An agent without node:write sets only the name, ID and address of its node. The other fields keep
 * their stored values, so that an expired token does not erase the node's metadata. */
#include "cluster/server/membership_catalog.h"

static bool claim_names_server(const struct reg_cluster_view *view, struct slice text, bool as_id)
{
    for (unsigned i = 0; view != NULL && i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        if (server->status != REG_SERVER_LEFT &&
            slice_ieq(text, slice_str(as_id ? server->node_id : server->name))) {
            return true;
        }
    }
    return false;
}

uint8_t claim_check_servers(struct reg_reader *rd,
                            const struct reg_cluster_view *view,
                            const struct member_claim *claim,
                            struct errmsg *why)
{
    const struct reg_node *node = &claim->node;
    struct reg_node holder;
    if (claim_names_server(view, node->name, false) || reg_node_is_server(rd, node->name)) {
        (void)err_set(why, E_EXISTS,
                      "node name \"%.*s\" belongs to a server; give this agent another node_name",
                      SLICE_ARGS(node->name));
        return AGENT_REFUSED_SAME_NAME;
    }
    if (claim_names_server(view, node->id, true) ||
        (reg_node_find_id(rd, node->id, &holder) && reg_node_is_server(rd, holder.name))) {
        (void)err_set(why, E_EXISTS,
                      "node ID %.*s belongs to a server; give this agent another node_id",
                      SLICE_ARGS(node->id));
        return AGENT_REFUSED_SAME_ID;
    }
    return 0;
}

/* Node IDs and addresses are public, so the agent also needs the secret of its data directory. A
 * token is not required, because an agent without one must be able to return after a failure. */
static bool claim_is_same_agent(struct reg_reader *rd,
                                const struct member_claim *claim,
                                const struct reg_node *holder)
{
    struct reg_member member;
    return slice_ieq(holder->id, claim->node.id) &&
           slice_eq(holder->address, claim->node.address) && reg_member_read(rd, holder, &member) &&
           (member.settings.secret_hash.len == 0 ||
            slice_eq(member.settings.secret_hash, claim->settings.secret_hash));
}

uint8_t claim_check_catalog(struct reg_reader *rd,
                            const struct reg_cluster_view *view,
                            const struct member_claim *claim,
                            struct errmsg *why)
{
    const struct reg_node *node = &claim->node;
    struct reg_node holder;
    const uint8_t reason = claim_check_servers(rd, view, claim, why);
    if (reason != 0) {
        return reason;
    }
    if (reg_node_find_id(rd, node->id, &holder) && !slice_ieq(holder.name, node->name) &&
        (!claim->may_write_node || !reg_node_is_client_agent(rd, holder.name))) {
        (void)err_set(why, E_EXISTS,
                      "node ID %.*s belongs to another node in the catalog; deregister that node, "
                      "or give this agent another node_id",
                      SLICE_ARGS(node->id));
        return AGENT_REFUSED_SAME_ID;
    }
    if (!claim->may_write_node && reg_node_find(rd, node->name, &holder) &&
        !claim_is_same_agent(rd, claim, &holder)) {
        (void)err_set(why, E_EXISTS,
                      "node name \"%.*s\" belongs to another node, address or data directory; "
                      "to replace its Consul agent, start with -from-consul; otherwise deregister "
                      "that node, or set acl.tokens.agent to a token with node:write on the name",
                      SLICE_ARGS(node->name));
        return AGENT_REFUSED_SAME_NAME;
    }
    return 0;
}

/* Returns true if @holder belongs to an agent that may be running, and differs from @node. */
static bool claim_may_displace(struct reg_reader *rd,
                               const struct reg_node *node,
                               const struct reg_node *holder)
{
    struct reg_member member;
    return reg_member_read(rd, holder, &member) && member.status == REG_SERVER_ALIVE &&
           !(slice_ieq(holder->name, node->name) && slice_ieq(holder->id, node->id) &&
             slice_eq(holder->address, node->address));
}

uint8_t claim_check_without_leader(struct reg_reader *rd,
                                   const struct reg_cluster_view *view,
                                   const struct member_claim *claim,
                                   struct errmsg *why)
{
    const struct reg_node *node = &claim->node;
    struct reg_node holder;
    if (claim_check_catalog(rd, view, claim, why) != 0) {
        return AGENT_REFUSED_BUSY;
    }
    if ((reg_node_find(rd, node->name, &holder) && claim_may_displace(rd, node, &holder)) ||
        (reg_node_find_id(rd, node->id, &holder) && claim_may_displace(rd, node, &holder))) {
        (void)err_set(why, E_NOTLEADER,
                      "another agent may have this node name or ID, and there is no cluster "
                      "leader to decide that");
        return AGENT_REFUSED_BUSY;
    }
    return 0;
}

/* Returns the record that the catalog must have. It may point into the store. */
static struct reg_node claim_record(struct reg_reader *rd, const struct member_claim *claim)
{
    if (claim->may_write_node) {
        return claim->node;
    }
    struct reg_node record = {0};
    if (reg_node_find(rd, claim->node.name, &record) &&
        !slice_eq(record.address, claim->node.address)) {
        record.tagged = (struct reg_list){{NULL, 0}}; /* they repeat the previous address */
    }
    record.name = claim->node.name;
    record.id = claim->node.id;
    record.address = claim->node.address;
    return record;
}

bool claim_is_registered(struct reg_reader *rd, const struct member_claim *claim)
{
    const struct reg_node record = claim_record(rd, claim);
    const struct reg_member_settings *settings = &claim->settings;
    struct reg_node stored;
    struct reg_member member;
    return reg_node_find(rd, record.name, &stored) && reg_node_same(&stored, &record) &&
           reg_member_read(rd, &stored, &member) && member.status == REG_SERVER_ALIVE &&
           member.settings.reconnect_timeout_ms == settings->reconnect_timeout_ms &&
           member.settings.port == settings->port &&
           slice_eq(member.settings.version, settings->version);
}

/* Returns true if @node has failed, and one of its agent's checks is not critical. */
static bool claim_has_old_results(struct reg_reader *rd, struct slice node)
{
    struct reg_iter it;
    struct reg_check check;
    if (!reg_check_find(rd, node, SLICE_LIT(REG_SERF_HEALTH), &check) ||
        reg_status_of(check.status) != REG_CRITICAL) {
        return false;
    }
    bool found = false;
    reg_node_checks(rd, &it, node);
    while (!found && reg_checks_next(&it, &check)) {
        found = reg_origin_is_agent(check.origin) && reg_status_of(check.status) != REG_CRITICAL;
    }
    reg_iter_end(&it);
    return found;
}

void claim_encode_registration(struct reg_reader *rd,
                               const struct member_claim *claim,
                               struct buf *command)
{
    struct buf storage = BUF_INIT;
    const struct reg_check checks[] = {
        reg_member_health(claim->node.name, &claim->settings, &storage),
        {.check_id = SLICE_LIT(REG_AGENT_SYNC),
         .name = SLICE_LIT("Agent Synchronization"),
         .status = SLICE_LIT("critical"),
         .output = SLICE_LIT("The agent is back, and has not sent its check results yet"),
         .origin = REG_ORIGIN_AGENT}};
    struct reg_register registration = {
        .flags = REG_REG_NODE,
        .node = claim_record(rd, claim),
        .checks = checks,
        .n_checks = claim_has_old_results(rd, claim->node.name) ? 2 : 1};
    registration.node.create_index = 0;
    registration.node.modify_index = 0;
    reg_command_register(command, &registration);
    command->failed = command->failed || !buf_ok(&storage);
    buf_fini(&storage);
}
