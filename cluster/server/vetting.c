/* A command is decoded, validated, authorized and encoded again. The log therefore receives only
 * fields that were examined here, whatever else the agent has sent. */
#include "cluster/server/vetting.h"

#include "base/net/ip.h"
#include "base/text/json_reader.h"
#include "base/utf8.h"
#include "registry/acl/acl_denial.h"
#include "registry/catalog/agent_marks.h"
#include "registry/catalog/catalog_acl.h"
#include "registry/catalog/maintenance.h"
#include "registry/machine/command_table.h"
#include "registry/machine/write_scope.h"
#include "registry/ports.h"

enum {
    VERSION_TEXT_MAX = 31,
    META_KEY_MAX = 128,
    META_VALUE_MAX = 512,
    SYSTEM_META_PAIRS = 2, /* consul-network-segment and consul-version */
    LOCALITY_MAX = 1024,
    WEIGHT_MAX = 65535,
    NAME_SHOWN_MAX = 128,
    /* The flags that an agent may choose. */
    AGENT_FLAGS = REG_REG_SERVICE | REG_REG_KEEP_STATUS | REG_REG_REPLACE_CHECKS |
                  REG_REG_CHECK_SERVICE | REG_REG_KEPT_BY_AGENT,
    /* The flags that an agent's handlers may have set, but that the server decides. */
    SERVER_FLAGS = REG_REG_MOVE | REG_REG_FREE_IDS | REG_REG_REPLACE_AUTHORIZED
};

/* The state of one call of vet_command(). */
struct vetting {
    const struct vet_context *context;
    bool has_acls;
    struct acl_who *token; /* NULL if ACLs are off or the token is unusable */
    int token_status;      /* the result of acl_book_find() */
    bool needs_scope;      /* the authorization depends on stored records */
    struct buf *out;
    struct errmsg *e;
};

static struct slice vet_truncate(struct slice text, size_t max)
{
    return slice_of(text.p, text.len < max ? text.len : max);
}

/* Returns true for 1 to @max bytes of UTF-8 without control characters. */
static bool vet_is_text(struct slice text, size_t max)
{
    for (size_t at = 0, n = 0; at < text.len; at += n) {
        const unsigned char *next = (const unsigned char *)text.p + at;
        n = utf8_len(next, text.len - at);
        if (n == 0 || *next < ' ' || *next == 0x7f) {
            return false;
        }
    }
    return text.len > 0 && text.len <= max;
}

/* Returns true for an IP address other than the unspecified one. */
static bool vet_is_address(struct slice address)
{
    struct ip ip;
    return ip_parse(address, &ip) && !ip_is_unspecified(ip);
}

/* Responses include such a field verbatim. */
static bool vet_is_json(struct slice text)
{
    struct rj_value value;
    return text.len == 0 || rj_parse_nested(text, RJ_DEPTH_MAX, &value);
}

static bool vet_is_list(struct reg_list list)
{
    return reg_list_absent(list) || reg_list_valid(list);
}

static bool vet_is_map(struct reg_list map)
{
    return vet_is_list(map) && reg_list_count(map) % 2 == 0;
}

static bool vet_is_meta_key(struct slice key)
{
    for (size_t i = 0; i < key.len; i++) {
        const char c = slice_lower(key.p[i]);
        if ((c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_') {
            return false;
        }
    }
    return key.len > 0 && key.len <= META_KEY_MAX;
}

static bool vet_is_meta(struct reg_list meta, unsigned pairs_max)
{
    struct slice key;
    struct slice value;
    if (!vet_is_map(meta) || reg_list_count(meta) > 2 * pairs_max) {
        return false;
    }
    struct rd it = reg_list_iter(meta);
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        if (!vet_is_meta_key(key) || value.len > META_VALUE_MAX) {
            return false;
        }
    }
    return true;
}

/* ---- HELLO ---- */

/* Returns the setting that is invalid, or NULL. */
static const char *vet_invalid_setting(const struct agent_hello *hello)
{
    const struct reg_node *node = &hello->node;
    const struct agent_tokens *tokens = &hello->tokens;
    if (!vet_is_text(node->name, VET_NODE_NAME_MAX)) {
        return "node_name";
    }
    if (!uuid_valid(node->id)) {
        return "node_id";
    }
    if (!vet_is_address(node->address)) {
        return "advertise_addr";
    }
    if (!vet_is_meta(node->tagged, REG_META_PAIRS_MAX)) {
        return "tagged_addresses";
    }
    if (!vet_is_meta(node->meta, REG_META_PAIRS_MAX + SYSTEM_META_PAIRS)) {
        return "node_meta";
    }
    if (node->locality.len > LOCALITY_MAX || !vet_is_json(node->locality)) {
        return "locality";
    }
    if (!vet_is_text(hello->version, VERSION_TEXT_MAX) ||
        !vet_is_text(hello->release, VERSION_TEXT_MAX)) {
        return "version";
    }
    if (tokens->agent.len > ACL_SECRET_MAX || tokens->fallback.len > ACL_SECRET_MAX ||
        tokens->dns.len > ACL_SECRET_MAX) {
        return "acl.tokens";
    }
    return NULL;
}

int vet_hello(const struct agent_hello *hello,
              const char *datacenter,
              const char *certified_node,
              struct errmsg *e)
{
    const char *setting = vet_invalid_setting(hello);
    if (setting != NULL) {
        return err_set(e, E_INVAL, "the agent's %s is invalid: correct its configuration", setting);
    }
    if (hello->feature_version < FEATURE_FLOOR) {
        return err_set(e, E_INVAL,
                       "the agent is older than Rollcall " FEATURE_FLOOR_RELEASE
                       ": install that release or a later one on it");
    }
    if (!slice_ieq(hello->datacenter, slice_str(datacenter))) {
        const struct slice shown = vet_truncate(hello->datacenter, NAME_SHOWN_MAX);
        return err_set(e, E_INVAL,
                       "the agent is in datacenter \"%.*s\", but the server is in \"%s\": correct "
                       "datacenter or retry_join on the agent",
                       SLICE_ARGS(shown), datacenter);
    }
    if (certified_node[0] != '\0' && !slice_ieq(hello->node.name, slice_str(certified_node))) {
        return err_set(e, E_INVAL,
                       "the agent's certificate was issued for node \"%s\", not for \"%.*s\": "
                       "delete agent-cert.pem in its data directory and restart it",
                       certified_node, SLICE_ARGS(hello->node.name));
    }
    return 0;
}

/* ---- tokens ---- */

bool vet_has_acls(const struct vet_context *context)
{
    return context->tokens != NULL && acl_book_mode(context->tokens).on;
}

/* Finds the token @secret. This server's default token never applies to an agent's caller. */
static int vet_find_token(const struct vet_context *context,
                          struct slice secret,
                          struct acl_who **out)
{
    return acl_book_find(context->tokens, secret.len > 0 ? secret : SLICE_LIT("anonymous"),
                         context->now_ns, out);
}

bool vet_may_write_node(const struct vet_context *context,
                        struct slice secret,
                        struct slice node_id)
{
    struct acl_who *token = NULL;
    if (!vet_has_acls(context)) {
        return true;
    }
    bool allowed = vet_find_token(context, secret, &token) == 0 &&
                   acl_check(token->acl, ACL_NODE, context->node, ACL_WRITE);
    struct reg_node holder;
    reg_read_begin(context->reader);
    if (allowed && reg_node_find_id(context->reader, node_id, &holder)) {
        allowed = acl_check(token->acl, ACL_NODE, holder.name, ACL_WRITE);
    }
    reg_read_end(context->reader);
    acl_who_unref(token);
    return allowed;
}

static const char *vet_deny(void *arg, enum acl_resource resource, struct slice name, bool stored)
{
    const struct vetting *v = arg;
    struct buf text = BUF_INIT;
    const bool visible = !stored || acl_check(v->token->acl, resource, name, ACL_READ);
    acl_denial_format(&text, v->token, resource, visible ? &name : NULL, ACL_WRITE);
    (void)err_set(v->e, E_DENIED, "%.*s", SLICE_ARGS(text)); /* the caller returns the code */
    buf_fini(&text);
    return v->e->text;
}

/* Describes the command's token for catalog_acl.h. Returns 0, or E_DENIED if it is unusable. */
static int vet_caller(struct vetting *v, struct catalog_caller *out)
{
    *out = (struct catalog_caller){.store = v->context->store,
                                   .reader = v->context->reader,
                                   .acl = v->token != NULL ? v->token->acl : NULL,
                                   .deny = vet_deny,
                                   .arg = v};
    if (!v->has_acls || v->token != NULL) {
        return 0;
    }
    if (v->token_status == E_NOTFOUND) {
        return err_set(v->e, E_DENIED, "ACL not found");
    }
    return err_set(v->e, v->token_status == E_NOMEM ? E_NOMEM : E_DENIED,
                   "The rules of this token cannot be used: %s", err_text(v->token_status));
}

int vet_token(const struct vet_context *context,
              struct slice secret,
              struct slice service,
              struct errmsg *e)
{
    struct vetting v = {.context = context, .has_acls = vet_has_acls(context), .e = e};
    struct catalog_caller caller;
    if (!v.has_acls) {
        return 0;
    }
    v.token_status = vet_find_token(context, secret, &v.token);
    int rc = vet_caller(&v, &caller);
    const enum acl_resource resource = service.len > 0 ? ACL_SERVICE : ACL_NODE;
    const struct slice name = service.len > 0 ? service : context->node;
    if (rc == 0 && !acl_may(caller.acl, resource, name, ACL_WRITE)) {
        (void)vet_deny(&v, resource, name, false); /* it sets @e */
        rc = E_DENIED;
    }
    acl_who_unref(v.token);
    return rc;
}

/* ---- commands ---- */

static int vet_forbid(const struct vetting *v, const char *action)
{
    return err_set(v->e, E_DENIED, "Permission denied: a client agent cannot %s", action);
}

static int vet_own_node(const struct vetting *v, struct slice node)
{
    return slice_ieq(node, v->context->node) ? 0 : vet_forbid(v, "write to another node");
}

static bool vet_is_local_origin(uint8_t origin)
{
    return origin == REG_ORIGIN_AGENT || origin == REG_ORIGIN_FILE;
}

static bool vet_is_weight(int32_t weight)
{
    return weight >= 0 && weight <= WEIGHT_MAX;
}

/* Returns the field of @service that is invalid, or NULL. */
static const char *vet_invalid_service_field(const struct reg_service *service)
{
    if (!vet_is_list(service->tags)) {
        return "Tags";
    }
    if (!vet_is_map(service->tagged)) {
        return "TaggedAddresses";
    }
    if (!vet_is_meta(service->meta, REG_META_PAIRS_MAX)) {
        return "Meta";
    }
    if (!vet_is_weight(service->weight_passing) || !vet_is_weight(service->weight_warning)) {
        return "Weights";
    }
    if (!reg_ports_valid(service->ports)) {
        return "Ports";
    }
    if (!vet_is_json(service->proxy) || !vet_is_json(service->connect) ||
        !vet_is_json(service->locality) || !vet_is_json(service->routes)) {
        return "Proxy, Connect, Locality or Routes";
    }
    return NULL;
}

/* Validates @service, and removes the fields that the catalog must not get from an agent. */
static int vet_service(const struct vetting *v, struct reg_service *service)
{
    if (!vet_is_local_origin(service->origin)) {
        return vet_forbid(v, "register a service for another owner");
    }
    const char *field = vet_invalid_service_field(service);
    if (field != NULL) {
        return err_set(v->e, E_INVAL, "Invalid service: the field %s is malformed", field);
    }
    service->node = v->context->node;
    service->token = slice_of(NULL, 0);
    service->create_index = service->modify_index = 0;
    return 0;
}

static int vet_status(const struct vetting *v, struct slice status)
{
    if (reg_status_of(status) == REG_STATUS_OTHER) {
        return err_set(v->e, E_INVAL, "Invalid check status: use passing, warning or critical");
    }
    return 0;
}

/* Validates @check, and keeps only the fields that the catalog shows. */
static int vet_check(const struct vetting *v, struct reg_check *check)
{
    if (!vet_is_local_origin(check->origin) || slice_is(check->type, "session")) {
        return vet_forbid(v, "register a check for another owner");
    }
    if (slice_ieq(check->check_id, SLICE_LIT("serfHealth"))) {
        return vet_forbid(v, "change serfHealth");
    }
    const bool is_period =
        reg_maintenance_until(check) != 0 || reg_maintenance_period(check).len > 0;
    *check = (struct reg_check){
        .node = v->context->node,
        .check_id = check->check_id,
        .name = check->name,
        .status = check->status,
        .notes = check->notes,
        .output = vet_truncate(check->output, VET_OUTPUT_MAX),
        .service_id = check->service_id,
        .type = check->type,
        .interval = check->interval,
        .timeout = check->timeout,
        .exposed_port = check->exposed_port,
        .definition = is_period ? check->definition : slice_of(NULL, 0),
        .origin = check->origin,
    };
    return check->status.len == 0 ? 0 : vet_status(v, check->status);
}

static int vet_registered_records(const struct vetting *v, struct reg_register *c)
{
    const bool has_service = (c->flags & REG_REG_SERVICE) != 0;
    if ((c->flags & ~(uint32_t)(AGENT_FLAGS | SERVER_FLAGS)) != 0) {
        return vet_forbid(v, "register a node or use a server's options");
    }
    if (!has_service && c->n_checks == 0) {
        return err_set(v->e, E_INVAL, "The registration has no service and no check");
    }
    int rc = has_service ? vet_service(v, &c->service) : 0;
    for (unsigned i = 0; rc == 0 && i < c->n_checks; i++) {
        rc = vet_check(v, &v->context->decoded->room.checks[i]);
    }
    c->flags = (c->flags & AGENT_FLAGS) | (has_service ? REG_REG_MOVE : 0);
    c->node = (struct reg_node){.name = v->context->node};
    c->authorized_index = 0;
    return rc;
}

static int vet_register(struct vetting *v, struct reg_register *c)
{
    struct catalog_caller caller;
    int rc = vet_registered_records(v, c);
    if (rc != 0) {
        return rc;
    }
    rc = vet_caller(v, &caller);
    if (rc != 0) {
        return rc;
    }
    if (catalog_acl_register(&caller, c) != NULL || catalog_acl_ids(&caller, c) != NULL) {
        return E_DENIED;
    }
    v->needs_scope = true;
    reg_command_register(v->out, c);
    return 0;
}

/* Finds the origin of the instance @service_id, or of @check_id if @service_id is empty. */
static bool vet_find_origin(const struct vet_context *context,
                            struct slice service_id,
                            struct slice check_id,
                            uint8_t *origin)
{
    struct reg_service service = {0};
    struct reg_check check = {0};
    reg_read_begin(context->reader);
    const bool found = service_id.len > 0
                           ? reg_service_find(context->reader, context->node, service_id, &service)
                           : reg_check_find(context->reader, context->node, check_id, &check);
    reg_read_end(context->reader);
    *origin = service_id.len > 0 ? service.origin : check.origin;
    return found;
}

static int vet_foreign_removal(struct vetting *v, const struct reg_deregister *c, uint8_t origin)
{
    struct catalog_caller caller;
    if (origin != REG_ORIGIN_CATALOG) {
        return vet_forbid(v, "deregister an entry that the servers own");
    }
    const int rc = vet_caller(v, &caller);
    if (rc != 0) {
        return rc;
    }
    v->needs_scope = !acl_may(caller.acl, ACL_NODE, c->node, ACL_WRITE);
    return catalog_acl_deregister(&caller, c) == NULL ? 0 : E_DENIED;
}

/* An agent needs no token to remove its own entry. The agent has authorized its caller, and the
 * token of the registration may no longer exist. */
static int vet_deregister(struct vetting *v, const struct reg_deregister *c)
{
    uint8_t origin = 0;
    if (c->service_id.len == 0 && c->check_id.len == 0) {
        return vet_forbid(v, "deregister its node; it must leave the cluster");
    }
    if (c->decided_index != 0) {
        return vet_forbid(v, "send a deregistration with a condition");
    }
    if (agent_is_reservation(c)) {
        agent_reservation_encode(v->out, v->context->node);
        return 0;
    }
    if (!vet_find_origin(v->context, c->service_id, c->check_id, &origin)) {
        return 0;
    }
    const int rc = vet_is_local_origin(origin) ? 0 : vet_foreign_removal(v, c, origin);
    if (rc == 0) {
        reg_command_deregister(v->out, c);
    }
    return rc;
}

static int vet_check_result(const struct vetting *v, struct reg_check_status *c)
{
    uint8_t origin = 0;
    if (vet_status(v, c->status) != 0) {
        return E_INVAL;
    }
    if (c->check_id.len == 0 ||
        !vet_find_origin(v->context, slice_of(NULL, 0), c->check_id, &origin)) {
        const struct slice shown = vet_truncate(c->check_id, NAME_SHOWN_MAX);
        return err_set(v->e, E_NOTFOUND, "Unknown check ID \"%.*s\"", SLICE_ARGS(shown));
    }
    if (!vet_is_local_origin(origin)) {
        return vet_forbid(v, "set the status of a check that it did not register");
    }
    c->output = vet_truncate(c->output, VET_OUTPUT_MAX);
    reg_command_check_status(v->out, c);
    return 0;
}

static int vet_coordinate(struct vetting *v, const struct reg_coord *coordinate)
{
    struct catalog_caller caller;
    const int rc = vet_caller(v, &caller);
    if (rc != 0) {
        return rc;
    }
    if (catalog_acl_node(&caller, &(struct reg_node){.name = v->context->node}) != NULL) {
        return E_DENIED;
    }
    reg_command_coord(v->out, coordinate);
    return 0;
}

static int vet_decoded(struct vetting *v, struct reg_decoded *d)
{
    switch (d->type) {
        case REG_CMD_REGISTER:
            return vet_own_node(v, d->reg.node.name) != 0 ? E_DENIED : vet_register(v, &d->reg);
        case REG_CMD_DEREGISTER:
            return vet_own_node(v, d->dereg.node) != 0 ? E_DENIED : vet_deregister(v, &d->dereg);
        case REG_CMD_CHECK_STATUS:
            return vet_own_node(v, d->status.node) != 0 ? E_DENIED
                                                        : vet_check_result(v, &d->status);
        case REG_CMD_COORD:
            return vet_own_node(v, d->coord.node) != 0 ? E_DENIED : vet_coordinate(v, &d->coord);
        default:
            return vet_forbid(v, "propose this type of command");
    }
}

/* A result or a removal can arrive without its caller's token, so an empty token there does not
 * mean that the caller was anonymous. */
static void vet_sign(const struct vetting *v, const struct agent_command *command)
{
    const bool registers = v->context->decoded->type == REG_CMD_REGISTER;
    const bool has_caller = command->token.len > 0 || (registers && command->address.len > 0);
    const struct reg_author author = {
        .accessor = slice_str(has_caller && v->token != NULL ? v->token->accessor : ""),
        .address = command->address,
        .server = v->context->node,
        .note = command->note,
    };
    reg_command_sign(v->out, &author);
}

int vet_command(const struct vet_context *context,
                const struct agent_command *command,
                struct buf *out,
                struct errmsg *e)
{
    int rc = reg_command_validate(context->decoded, command->command, e);
    if (rc != 0) {
        return rc == E_DENIED ? E_DENIED : E_INVAL;
    }
    struct vetting v = {.context = context, .has_acls = vet_has_acls(context), .out = out, .e = e};
    if (v.has_acls) {
        v.token_status = vet_find_token(context, command->token, &v.token);
    }
    rc = vet_decoded(&v, context->decoded);
    if (rc == 0 && out->len > 0) {
        vet_sign(&v, command);
        if (v.needs_scope && v.token != NULL) {
            /* The state machine reports an exceeded scope. */
            (void)write_scope_attach(context->reader, v.token->acl, context->decoded, out);
        }
    }
    acl_who_unref(v.token);
    if (rc == 0 && !buf_ok(out)) {
        return err_set(e, E_NOMEM, "The server cannot encode the command: it is out of memory");
    }
    return rc;
}
