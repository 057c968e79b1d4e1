/* The conditions for following a Consul cluster. Each error says how to meet its condition. */
#include "agent/migration/migrator_private.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_mode.h"
#include "registry/acl/acl_replica.h"
#include "registry/kv/reserved_keys.h"
#include "registry/prepared/prepared.h"
#include "registry/query/members.h"

static bool preconditions_is_management(const json_t *token)
{
    const json_t *policies = json_object_get(token, "Policies");
    for (size_t i = 0; i < json_array_size(policies); i++) {
        const char *id = json_string_value(json_object_get(json_array_get(policies, i), "ID"));
        if (id != NULL && strcmp(id, ACL_MANAGEMENT_ID) == 0) {
            return true;
        }
    }
    return false;
}

/* With different ACL modes, one cluster would expose the data that the other protects. */
static int preconditions_check_token(struct migrator *m, unsigned position, struct errmsg *e)
{
    json_t *token;
    int status = 0;
    const int rc = consul_api_inspect(m, position, "/v1/acl/token/self", &status, &token, e);
    const bool is_management = preconditions_is_management(token);
    json_decref(token);
    if (rc != 0) {
        return rc;
    }
    if (status != 200 && status != 401 && status != 403) {
        return err_set(e, E_CONN,
                       "Consul has returned %d for /v1/acl/token/self. Check the address, and "
                       "that Consul has a leader",
                       status);
    }
    reg_read_begin(m->reader);
    const bool has_acls = m->options.acl != NULL && acl_mode(m->reader, m->options.acl).on;
    reg_read_end(m->reader);
    if (has_acls != (status != 401)) {
        return err_set(e, E_INVAL,
                       "ACLs are enabled only in %s. Give both clusters the same acl settings",
                       has_acls ? "Rollcall" : "Consul");
    }
    if (has_acls && !is_management) {
        return err_set(e, E_DENIED,
                       "set -consul-token to a Consul token with the policy global-management");
    }
    return 0;
}

static int preconditions_check_agent(struct migrator *m, const json_t *self, struct errmsg *e)
{
    const json_t *config = json_object_get(self, "Config");
    const char *datacenter = json_string_value(json_object_get(config, "Datacenter"));
    const char *policy = json_string_value(json_object_get(
        json_object_get(json_object_get(self, "DebugConfig"), "ACLResolverSettings"),
        "ACLDefaultPolicy"));
    if (datacenter == NULL) {
        return err_set(e, E_INVAL, "the address does not belong to a Consul agent");
    }
    /* A client agent retries a rejected write for several seconds, which would prolong the pause.
     */
    if (!json_is_true(json_object_get(config, "Server"))) {
        return err_set(
            e, E_INVAL,
            "the address belongs to a client agent. Give the addresses of Consul's servers");
    }
    if (strcasecmp(datacenter, m->options.datacenter) != 0) {
        return err_set(e, E_INVAL,
                       "Consul's datacenter is \"%s\", but Rollcall's is \"%s\". Start Rollcall "
                       "with the same datacenter",
                       datacenter, m->options.datacenter);
    }
    reg_read_begin(m->reader);
    const struct acl_mode mode = m->options.acl == NULL ? (struct acl_mode){.on = false}
                                                        : acl_mode(m->reader, m->options.acl);
    reg_read_end(m->reader);
    if (mode.on && policy != NULL && (strcmp(policy, "allow") == 0) != mode.allow) {
        return err_set(e, E_INVAL,
                       "acl.default_policy differs between the clusters. Set it to Consul's "
                       "value on the Rollcall servers");
    }
    const char *primary = json_string_value(json_object_get(config, "PrimaryDatacenter"));
    (void)snprintf(m->consul_primary, sizeof m->consul_primary, "%s",
                   mode.on && primary != NULL ? primary : ""); /* a valid name fits */
    return 0;
}

static int preconditions_check_secrets(struct migrator *m, struct errmsg *e)
{
    json_t *tokens = NULL;
    int status = 0;
    int rc = consul_api_inspect(m, CONSUL_ANY_SERVER, "/v1/acl/tokens?policy=" ACL_MANAGEMENT_ID,
                                &status, &tokens, e);
    const json_t *first = json_array_get(tokens, 0);
    if (first != NULL && json_object_get(first, "SecretID") == NULL) {
        rc = err_set(e, E_INVAL,
                     "this version of Consul does not list the secrets of its tokens. Upgrade it "
                     "to 1.15 or later, or move with `rollcall snapshot restore`");
    }
    json_decref(tokens);
    return rc;
}

/* Without token replication, a secondary datacenter of Consul stores no tokens. */
static int preconditions_check_replication(struct migrator *m, struct errmsg *e)
{
    json_t *replication;
    int status = 0;
    if (m->consul_primary[0] == '\0' || strcasecmp(m->consul_primary, m->options.datacenter) == 0) {
        return 0;
    }
    int rc =
        consul_api_inspect(m, CONSUL_ANY_SERVER, "/v1/acl/replication", &status, &replication, e);
    const char *type = json_string_value(json_object_get(replication, "ReplicationType"));
    if (type != NULL && strcmp(type, "tokens") != 0) {
        rc = err_set(e, E_INVAL,
                     "this Consul datacenter does not replicate tokens. Set "
                     "acl.enable_token_replication and acl.tokens.replication on its servers, and "
                     "restart them");
    }
    json_decref(replication);
    return rc;
}

int preconditions_check_replica(const struct migrator *m, struct errmsg *e)
{
    struct reg_federation *federation = m->options.federation;
    struct reg_acl token;
    if (!migrator_is_replica(m)) {
        return 0;
    }
    const struct reg_acl_replication state = federation != NULL
                                                 ? federation->acl_replication(federation)
                                                 : (struct reg_acl_replication){0};
    if (state.last_error_ns > state.last_success_ns) {
        return err_set(e, E_BUSY,
                       "global tokens come from the Rollcall cluster in %s, but ACL replication "
                       "fails: %s",
                       m->options.primary_datacenter, state.last_error);
    }
    reg_read_begin(m->reader);
    const bool has_token = acl_find_by_secret(m->reader, buf_slice(&m->access.token), &token);
    reg_read_end(m->reader);
    return has_token
               ? 0
               : err_set(e, E_BUSY,
                         "the token for Consul has not been replicated from the Rollcall "
                         "cluster in %s. Run `rollcall follow` there first, and use a global token",
                         m->options.primary_datacenter);
}

/* Only Rollcall has /v1/status/cluster. */
static int preconditions_check_server(struct migrator *m, unsigned position, struct errmsg *e)
{
    json_t *body;
    int status = 0;
    int rc = consul_api_inspect(m, position, "/v1/status/cluster", &status, &body, e);
    json_decref(body);
    if (rc == 0 && status == 200) {
        return err_set(e, E_INVAL,
                       "the address belongs to Rollcall. Give the addresses of Consul's servers");
    }
    rc = rc == 0 ? preconditions_check_token(m, position, e) : rc;
    if (rc != 0) {
        return rc;
    }
    rc = consul_api_inspect(m, position, "/v1/agent/self", &status, &body, e);
    if (rc == 0) {
        rc = preconditions_check_agent(m, body, e);
    }
    json_decref(body);
    return rc;
}

int preconditions_check_consul(struct migrator *m, struct errmsg *e)
{
    int rc = consul_api_connect(m, e);
    if (rc != 0 || m->verified) {
        return rc;
    }
    /* A server that is down or has no leader must not stop the mirror. */
    for (unsigned i = 0; i < m->access.connection->client.to->n; i++) {
        rc = preconditions_check_server(m, i, e);
        if (rc != 0 && rc != E_CONN) {
            m->verified = false;
            return rc;
        }
        m->verified = m->verified || rc == 0;
    }
    return m->verified ? 0 : rc;
}

/* ---- before the first comparison ---- */

/* Returns the kind of data that the mirror or the take-over would remove, or NULL. */
static const char *preconditions_find_own_data(struct reg_reader *reader)
{
    const char *found = NULL;
    struct reg_iter all;
    struct reg_kv entry;
    struct reg_session session;
    struct reg_prepared query;
    struct reg_node node;
    reg_nodes(reader, &all);
    while (found == NULL && reg_nodes_next(&all, &node)) {
        found = migration_is_member(reader, node.name) ? NULL : "external nodes";
    }
    reg_iter_end(&all);
    reg_prepareds(reader, &all);
    found = reg_prepareds_next(&all, &query) ? "prepared queries" : found;
    reg_iter_end(&all);
    reg_sessions(reader, &all);
    found = reg_sessions_next(&all, &session) ? "sessions" : found;
    reg_iter_end(&all);
    reg_kvs(reader, &all, slice_of(NULL, 0), slice_of(NULL, 0));
    while (found == NULL && reg_kvs_next(&all, &entry)) {
        found = kv_is_local_report(entry.key) ? NULL : "keys";
    }
    reg_iter_end(&all);
    return found;
}

static int preconditions_check_node(struct migrator *m,
                                    const struct rj_value *node,
                                    struct slice name,
                                    struct errmsg *e)
{
    struct slice stripped = name;
    if (mirror_is_exported(node, &stripped)) {
        return 0;
    }
    if (migration_strip_suffix(&stripped) || slice_ieq(name, SLICE_LIT(MIGRATION_SHARED_NODE))) {
        return err_set(e, E_EXISTS,
                       "the Consul node %.*s has a name that the migration needs. Rename it",
                       SLICE_ARGS(name));
    }
    reg_read_begin(m->reader);
    const bool is_server = reg_node_is_server(m->reader, name);
    reg_read_end(m->reader);
    return is_server ? err_set(e, E_EXISTS,
                               "a Rollcall server and a Consul node are both named %.*s. Give "
                               "the server another node_name",
                               SLICE_ARGS(name))
                     : 0;
}

int preconditions_check_start(struct migrator *m, struct errmsg *e)
{
    reg_read_begin(m->reader);
    const char *own_data = preconditions_find_own_data(m->reader);
    reg_read_end(m->reader);
    if (own_data != NULL) {
        return err_set(e, E_EXISTS,
                       "this Rollcall cluster has %s, which Consul's data would replace. "
                       "Delete them, or use a new cluster",
                       own_data);
    }
    struct http_answer catalog;
    int rc = preconditions_check_consul(m, e);
    rc = rc == 0 ? preconditions_check_secrets(m, e) : rc;
    rc = rc == 0 ? preconditions_check_replication(m, e) : rc;
    rc = rc == 0 ? preconditions_check_replica(m, e) : rc;
    rc = rc == 0 ? consul_api_get(m, "/v1/internal/ui/nodes", &catalog, e) : rc;
    if (rc != 0) {
        return rc;
    }
    struct buf name = BUF_INIT;
    struct rj_iter nodes;
    struct rj_value node;
    rc = mirror_open_list(buf_slice(&catalog.body), &nodes, e);
    while (rc == 0 && rj_next(&nodes, NULL, &node)) {
        rc = preconditions_check_node(m, &node, mirror_member_text(&node, "Node", &name), e);
    }
    buf_fini(&name);
    buf_fini(&catalog.body);
    return rc;
}
