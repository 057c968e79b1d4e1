/* Catalog registrations: taken as they are but for what would break an index. The Definition of a
 * check is kept as text, in the order and spelling in which Consul shows it, and as what the
 * servers probe if it stands on an external node (healthcheck/external.c). */
#include <stdio.h>

#include "api/json/objects.h"
#include "api/json/registration_parts.h"
#include "base/date.h"
#include "registry/catalog/maintenance.h"

int define_peer_check(struct slice peer, const char *verb, struct define_error *e)
{
    bool ours = peer.len == 0 || slice_is(peer, "local") || slice_is(peer, "~");
    return ours ? 0
                : define_refuse(e, 500,
                                "cannot %s requests with PeerName in them: this cluster has "
                                "no peers",
                                verb);
}

int define_catalog_service(const struct decode_memory *m,
                           const struct define_service *d,
                           struct slice node,
                           struct reg_service *s,
                           struct define_error *e)
{
    if (d->name.len == 0) {
        return define_refuse(
            e, 500,
            d->id.len > 0
                ? "Must provide service name (Service.Service) when service ID is provided"
                : "service name (Service.Service) is required; both Service ID (Service.ID) and "
                  "Service Name cannot be empty");
    }
    if (define_peer_check(d->peer, "register", e) != 0) {
        return E_INVAL;
    }
    if (define_address_is_any(d->address)) {
        return define_refuse(e, 500, "Invalid service address");
    }
    if (define_name_check(d->name, d->id, 500, e) != 0) {
        return E_INVAL;
    }
    define_service_fill(m, d, s);
    if (define_ports_take(m, d, s, 500, "1 error occurred:\n\t* ", e) != 0) {
        return E_INVAL;
    }
    char prefix[256];
    (void)snprintf(prefix, sizeof prefix,
                   "failed inserting service: Invalid Service Meta for node %.*s and serviceID "
                   "%.*s: ",
                   node.len > 64 ? 64 : (int)node.len, node.p, s->id.len > 64 ? 64 : (int)s->id.len,
                   s->id.p);
    s->origin = REG_ORIGIN_CATALOG;
    return define_meta_check(d->meta, 500, prefix, e);
}

/* The Definition as Consul marshals it: every field only where it is set. */
static struct slice probe_text(const struct decode_memory *m, const struct define_catalog_probe *d)
{
    struct buf b = BUF_INIT;
    struct json j = json_to(&b);
    schema_render(&j, definition_schema, d, SCHEMA_FOR_DETAIL);
    return define_keep(m, &b);
}

/* The Type that follows from a Definition; Interval counts where a probe needs one. */
static const char *probe_type(const struct define_catalog_probe *d)
{
    bool every = d->interval_ns > 0;
    bool script = reg_list_count(d->args) > 0;
    const struct {
        bool yes;
        const char *type;
    } types[] = {
        {d->grpc.len > 0 && every, "grpc"},
        {d->http.len > 0 && every, "http"},
        {d->ttl_ns > 0, "ttl"},
        {d->tcp.len > 0 && every, "tcp"},
        {d->udp.len > 0 && every, "udp"},
        {d->alias_node.len > 0 || d->alias_service.len > 0, "alias"},
        {script && every && d->docker_id.len > 0, "docker"},
        {script && every, "script"},
        {d->h2ping.len > 0 && every, "h2ping"},
        {d->os_service.len > 0 && every, "os_service"},
        {d->session_name.len > 0, "session"},
    };
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if (types[i].yes) {
            return types[i].type;
        }
    }
    return "";
}

/* What goes out to a target at an interval; the rest is only echoed. */
static struct reg_probe probe_of(const struct define_catalog_probe *d)
{
    const struct {
        struct slice target;
        enum reg_probe_kind kind;
        bool tls;
    } kinds[] = {
        {d->grpc, REG_PROBE_GRPC, d->grpc_use_tls > 0},
        {d->http, REG_PROBE_HTTP, false},
        {d->tcp, REG_PROBE_TCP, d->tcp_use_tls},
        {d->udp, REG_PROBE_UDP, false},
        {d->h2ping, REG_PROBE_H2PING, d->h2ping_use_tls >= 0},
    };
    for (size_t i = 0; d->interval_ns > 0 && i < sizeof kinds / sizeof kinds[0]; i++) {
        if (kinds[i].target.len > 0) {
            return (struct reg_probe){
                .kind = (uint8_t)kinds[i].kind,
                .target = kinds[i].target,
                .method = d->method,
                .body = d->body,
                .header = d->header,
                .tls_server_name = d->tls_server_name,
                .interval_ns = d->interval_ns,
                .timeout_ns = d->timeout_ns,
                .deregister_after_ns = d->deregister_after_ns,
                .output_max = d->output_max,
                .tls_skip_verify = d->tls_skip_verify,
                .use_tls = kinds[i].tls,
                .disable_redirects = d->disable_redirects,
            };
        }
    }
    return (struct reg_probe){.kind = REG_PROBE_NONE};
}

void define_check_definition(const struct decode_memory *m,
                             const struct define_catalog_probe *d,
                             struct reg_check *c)
{
    const struct slice text = probe_text(m, d);
    c->definition = slice_is(text, "{}") ? slice_of(NULL, 0) : text;
    c->probe = probe_of(d);
    if (c->probe.kind == REG_PROBE_NONE) {
        c->probe.target = d->session_name; /* registry/kv/session_check.c */
    }
    if (c->type.len == 0) {
        c->type = slice_str(probe_type(d));
    }
}

/* Keeps the end and the identity of a maintenance period that a client writes back. */
static int define_period(const struct decode_memory *m,
                         const struct define_catalog_probe *d,
                         struct reg_check *c,
                         struct define_error *e)
{
    enum { PERIOD_MAX = 64 };
    int64_t until_ns = 0;
    if (d->until.len > 0 && date_parse(d->until, &until_ns) != 0) {
        return define_refuse(
            e, 400, "Invalid Definition.Until: must be a time such as 2026-01-31T14:00:00Z");
    }
    if (d->period.len > PERIOD_MAX || slice_trim(d->period, "0123456789abcdef-").len > 0) {
        return define_refuse(e, 400,
                             "Invalid Definition.Period: use the value of the stored check");
    }
    if (d->deadline.len > PERIOD_MAX || slice_trim(d->deadline, "0123456789-").len > 0) {
        return define_refuse(e, 400,
                             "Invalid Definition.Deadline: use the value of the stored check");
    }
    struct buf b = BUF_INIT;
    reg_maintenance_define(&b, until_ns, d->deadline, d->period);
    c->definition = define_keep(m, &b);
    return 0;
}

int define_catalog_check(const struct decode_memory *m,
                         const struct define_catalog_check *d,
                         struct slice node,
                         struct reg_check *c,
                         struct define_error *e)
{
    if (d->node.len > 0 && !slice_ieq(d->node, node)) {
        return define_refuse(e, 500, "check node \"%.*s\" does not match node \"%.*s\"",
                             d->node.len > 128 ? 128 : (int)d->node.len, d->node.p,
                             node.len > 128 ? 128 : (int)node.len, node.p);
    }
    if (define_peer_check(d->peer, "register", e) != 0) {
        return E_INVAL;
    }
    if (d->definition != NULL && d->definition->output_max < 0) {
        return define_refuse(e, 400, "Invalid Definition.OutputMaxSize %d: it must not be negative",
                             d->definition->output_max);
    }
    struct slice id = d->check_id.len > 0 ? d->check_id : d->name;
    if (id.len == 0) {
        return define_refuse(
            e, 500,
            "failed inserting check: failed health check lookup: index error: object is "
            "missing a value for this index on node \"%.*s\"",
            node.len > 128 ? 128 : (int)node.len, node.p);
    }
    *c = (struct reg_check){
        .check_id = id,
        .name = d->name,
        .status = d->status.len > 0 ? d->status : SLICE_LIT("critical"),
        .notes = d->notes,
        .output = d->output,
        .service_id = d->service_id,
        .service_name = d->service_name,
        .service_tags = d->service_tags,
        .type = d->type,
        .interval = d->interval,
        .timeout = d->timeout,
        .exposed_port = d->exposed_port,
        .origin = REG_ORIGIN_CATALOG,
    };
    if (d->definition != NULL) {
        const struct define_catalog_probe *p = d->definition;
        if (reg_is_maintenance(c) && p->until.len + p->deadline.len + p->period.len > 0) {
            return define_period(m, d->definition, c, e);
        }
        define_check_definition(m, d->definition, c);
    }
    return 0;
}

int define_node_check(struct slice name, struct slice id, struct define_error *e)
{
    if (name.len == 0) {
        return define_refuse(e, 500, "Must provide node");
    }
    if (define_name_check(name, id, 500, e) != 0) {
        return E_INVAL;
    }
    if (id.len > 0 && id.len != 36) {
        return define_refuse(e, 400, "Bad node ID: uuid string is wrong length");
    }
    for (size_t i = 0; i < id.len; i++) {
        bool dash = i == 8 || i == 13 || i == 18 || i == 23;
        char c = slice_lower(id.p[i]);
        if (dash ? c != '-' : !((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'))) {
            return define_refuse(
                e, 400, "Bad node ID: %s",
                dash ? "uuid is improperly formatted" : "invalid byte in uuid string");
        }
    }
    return 0;
}

int define_txn_node_record(const struct define_register *d,
                           struct reg_node *n,
                           struct define_error *e)
{
    if (define_node_check(d->node, d->id, e) != 0 ||
        define_peer_check(d->peer, "register", e) != 0) {
        return E_INVAL;
    }
    *n = (struct reg_node){
        .id = d->id,
        .name = d->node,
        .address = d->address,
        .tagged = d->tagged,
        .meta = d->meta,
        .locality = d->locality,
    };
    return 0;
}

int define_catalog_node(const struct define_register *d, struct reg_node *n, struct define_error *e)
{
    if (d->node.len > 0 && d->address.len == 0 && !d->skip_node_update) {
        return define_refuse(e, 500, "Must provide address if SkipNodeUpdate is not set");
    }
    return define_txn_node_record(d, n, e);
}
