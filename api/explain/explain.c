/* GET /v1/x/explain: evaluates every instance of a service, and describes the first ?limit of them.
 * Instances that fail an earlier stage come first. */
#include "api/explain/explain.h"

#include <stdlib.h>

#include "api/console/location.h"
#include "api/endpoints/common.h"
#include "api/explain/deregistered.h"
#include "api/explain/handlers.h"
#include "api/gateways/formats/formats.h"
#include "api/gateways/handlers.h"
#include "api/history/author_name.h"
#include "base/net/http_client.h"
#include "base/text/json_emit.h"
#include "registry/catalog/maintenance.h"
#include "registry/dns_settings.h"
#include "registry/history/changelog.h"
#include "registry/query/visibility.h"

enum { LIMIT_DEFAULT = 200, LIMIT_MAX = 10000, TAGS_SHOWN = 100 };

static const struct slice none = {NULL, 0};
static const char *const interface_names[] = {"http", "dns", "gateway"};

/* ---- the query ---- */

/* Selects a gateway that has reported, or a configuration format. Returns false for other names. */
static bool select_gateway(struct explain *x, struct slice name)
{
    struct gateway_record *gateways;
    const unsigned n = gateways_visible(x->r, &gateways);
    x->format = name;
    for (unsigned i = 0; i < n; i++) {
        const struct slice quoted = gateways[i].raw[REPORT_FORMAT];
        if (slice_eq(gateways[i].name, name)) {
            x->gateway = name;
            x->format = slice_of(quoted.p + 1, quoted.len - 2);
        }
    }
    return x->gateway.len > 0 || format_find(name) != NULL;
}

/* Returns an error text, or NULL. */
static const char *parse_explain_query(struct api_req *r, struct explain *x)
{
    const struct slice as = api_value(r, "as");
    const struct slice gateway = api_value(r, "gateway");
    *x = (struct explain){.r = r,
                          .service = api_value(r, "service"),
                          .tag = api_value(r, "tag"),
                          .format = SLICE_LIT("nginx")};
    if (x->service.len == 0) {
        return "Missing ?service: specify the name of the service";
    }
    while (as.len > 0 && !slice_is(as, interface_names[x->interface])) {
        if (x->interface++ == EXPLAIN_GATEWAY) {
            return "Invalid value for ?as: must be http, dns or gateway";
        }
    }
    if (gateway.len > 0 && !select_gateway(x, gateway)) {
        return "Invalid value for ?gateway: must be the name of a gateway that has reported, or a "
               "format of /v1/routes/render/";
    }
    const char *error = handler_limit(r, LIMIT_DEFAULT, LIMIT_MAX, &x->limit);
    return error != NULL ? error : render_options_parse(r, format_find(x->format), &x->options);
}

/* Loads the token @accessor, or for DNS the server's. Returns false if @accessor is unknown. */
static bool load_token(struct explain *x, struct slice accessor)
{
    struct api_req *r = x->r;
    struct reg_acl token;
    if (r->acl == NULL || (accessor.len == 0 && x->interface != EXPLAIN_DNS)) {
        return true;
    }
    const bool found = accessor.len > 0 ? reg_acl_find(r->reader, REG_ACL_TOKEN, accessor, &token)
                                        : explain_dns_token(r, &token, &x->dns_problem);
    x->acl = explain_authorizer(r, found ? &token : NULL);
    x->token_name = SLICE_LIT("dns");
    if (found && acl_may(r->acl, ACL_ACL, none, ACL_READ)) {
        x->token_name = token.description.len > 0 ? token.description : token.id;
    }
    return found || accessor.len == 0;
}

/* Leaves the query in r->user for explain_render(). */
void explain_find(struct api_req *r, struct api_resource *res)
{
    struct explain *x = r->user = api_alloc(r, sizeof *x);
    const struct slice accessor = api_value(r, "accessor");
    if (!handler_params_ok(res, parse_explain_query(r, x))) {
        return;
    }
    const char *denial = api_denial(r, ACL_SERVICE, x->service, ACL_READ);
    const char *acl_denial = accessor.len > 0 ? api_denial(r, ACL_ACL, none, ACL_READ) : NULL;
    if (!api_find_allowed(res, denial != NULL ? denial : acl_denial)) {
        api_suggest_nodes(r);
        return;
    }
    handler_depend(r, res, REG_W_SERVICE, x->service);
    handler_depend(r, res, REG_W_ROUTE_USE, none); /* each interface mentions routes and splits */
    if (x->interface == EXPLAIN_GATEWAY) {
        handler_depend(r, res, REG_W_PREFIX, SLICE_LIT(GATEWAY_PREFIX));
    }
    res->private_body = true; /* the index covers neither tokens nor silent gateways */
    res->is_long = true;      /* it reads the change log of the service */
    if (!api_is_long_read(r)) {
        return;
    }
    struct reg_service any;
    struct reg_iter it;
    reg_instances(r->reader, &it, x->service);
    res->missing = !reg_instances_next_on_any_node(&it, &any); /* as in catalog/services */
    reg_iter_end(&it);
    if (res->missing || !load_token(x, accessor)) {
        res->status = 404;
        res->error = res->missing ? explain_not_found(r, x->service)
                                  : "No token with this accessor ID exists";
    }
}

/* ---- the response ---- */

struct row {
    struct slice node, id;
    enum explain_stage stage;
};

struct summary {
    struct buf *rows;                /* struct row */
    unsigned passed[STAGE_RETURNED]; /* the number of instances that pass each stage */
    unsigned healthy;
    struct slice tags[TAGS_SHOWN]; /* distinct */
    unsigned n_tags;
};

static int compare_rows(const void *a, const void *b)
{
    const struct row *x = a;
    const struct row *y = b;
    if (x->stage != y->stage) {
        return x->stage < y->stage ? -1 : 1;
    }
    return slice_eq(x->node, y->node) ? slice_cmp(x->id, y->id) : slice_cmp(x->node, y->node);
}

/* Adds the new tags in @tags, and keeps the array sorted. */
static void collect_tags(struct summary *out, struct reg_list tags)
{
    struct slice tag;
    for (struct rd it = reg_list_iter(tags);
         out->n_tags < TAGS_SHOWN && reg_list_next(&it, &tag);) {
        if (bsearch(&tag, out->tags, out->n_tags, sizeof tag, slice_order) == NULL) {
            out->tags[out->n_tags++] = tag;
            qsort(out->tags, out->n_tags, sizeof tag, slice_order);
        }
    }
}

static void summarize_explanation(const struct explain *x, struct summary *out)
{
    struct reg_service s;
    struct reg_iter it;
    reg_instances(x->r->reader, &it, x->service);
    while (reg_instances_next(&it, &s)) {
        const struct explain_result result = explain_evaluate(x, &s);
        const struct row row = {s.node, s.id, result.stage};
        for (unsigned i = 0; i < (unsigned)row.stage; i++) {
            out->passed[i]++;
        }
        out->healthy += reg_state_is_healthy(result.condition.state);
        collect_tags(out, s.tags);
        (void)outdated_syncs_add_node(x->syncs, s.node); /* the set keeps the result */
        buf_add(out->rows, &row, sizeof row);
    }
    reg_iter_end(&it);
    if (out->rows->len > 0) {
        qsort(out->rows->p, out->rows->len / sizeof(struct row), sizeof(struct row), compare_rows);
    }
}

/* Writes the stages that the interface has, and sets the position of each stage in that list. */
static void put_stages(const struct explain *x,
                       struct json *j,
                       const struct summary *summary,
                       unsigned positions[STAGE_RETURNED + 1])
{
    const bool gateway = x->interface == EXPLAIN_GATEWAY;
    const char *tag =
        x->tag.len > 0 ? handler_printf(x->r, "tag %.*s", SLICE_ARGS(x->tag)) : "any tag";
    const char *checks = x->last_resort.group > HEALTH_WARNING ? "last resort" : "checks passing";
    const struct {
        const char *name, *failure;
        bool applies;
    } stages[STAGE_RETURNED] = {
        [STAGE_REGISTERED] = {"registered", "", true},
        [STAGE_ALIVE] = {"node alive", "node unreachable", true},
        [STAGE_MAINTENANCE] = {"not in maintenance", "in maintenance", true},
        [STAGE_CHECKS] = {checks, "check failing", true},
        [STAGE_TAG] = {tag, "tag missing", true},
        [STAGE_ACL] = {"allowed by ACLs", "denied by ACLs", !gateway || x->acl != NULL},
        [STAGE_ADDRESS] = {"valid address", "no valid address", x->interface != EXPLAIN_HTTP},
        [STAGE_ROUTE] = {"usable route", "no usable route", gateway},
        [STAGE_SPLIT] = {"share of the split", "no share", x->is_split},
        [STAGE_ZONE] = {"preferred zone", "other zone", x->zone.len > 0},
        [STAGE_GATEWAY] = {"gateways updated", "gateway out of date", gateway},
    };
    json_arr_member(j, "Stages");
    for (int i = 0; i < STAGE_RETURNED; i++) {
        positions[i + 1] = positions[i] + stages[i].applies;
        if (stages[i].applies) {
            json_emit(j, "{Name:?,Else:?,Left:?}", J(stages[i].name), J(stages[i].failure),
                      J(summary->passed[i]));
        }
    }
    json_arr_end(j);
}

/* Returns the author of the present reason of @check, if it is a maintenance whose reason was
 * replaced. Otherwise returns the author of @start, the change that has set its status. */
static struct reg_author explain_status_author(struct reg_reader *reader,
                                               const struct reg_check *check,
                                               const struct reg_change *start)
{
    enum { CHANGES_MAX = 16 };
    if (!reg_is_maintenance(check) || check->modify_index <= start->index) {
        return start->by;
    }
    uint64_t index = 0;
    struct reg_change c;
    struct reg_changelog *log =
        reg_changelog_of(reader, REG_KIND_CHECK, check->node, check->check_id);
    for (unsigned n = 0;
         index == 0 && n < CHANGES_MAX && reg_changelog_next(log, &c) && c.index > start->index;
         n++) {
        if (c.existed && c.exists && !slice_eq(c.before.check.notes, c.after.check.notes)) {
            index = c.index;
        }
    }
    reg_changelog_end(log);
    return index != 0 ? reg_author_of(reader, index) : start->by;
}

static void put_instance(const struct explain *x,
                         struct json *j,
                         const struct reg_service *s,
                         unsigned position)
{
    struct reg_reader *reader = x->r->reader;
    struct explain_result result = explain_evaluate(x, s);
    const struct reg_condition c = result.condition;
    explain_describe(x, &result);
    explain_describe_sync(x, &result);
    const bool unhealthy = result.stage <= STAGE_CHECKS;
    struct buf *address = api_buf(x->r);
    location_address(address, s, &(struct reg_node){.address = result.address});
    /* A status has an author only if a client, and not a probe, has set it. */
    struct reg_change change;
    /* A saved period returns with a registration, whose author has not started it. */
    const bool has_returned = reg_is_maintenance(&c.by) && c.by.create_index == s->create_index;
    const bool has_author = !has_returned && unhealthy && c.by.probe.kind == REG_PROBE_NONE &&
                            reg_check_since(reader, &c.by, &change);
    if (has_author) {
        change.by = explain_status_author(reader, &c.by, &change);
    }
    const bool is_split_newer = result.stage == STAGE_SPLIT && x->split_index > s->modify_index;
    json_emit(j, "{ID:?,Node:?,Address:?,In:?", J(s->id), J(s->node), J(buf_slice(address)),
              J_BOOL(result.stage == STAGE_RETURNED));
    json_emit(j, "Stage:?,State:?,Pending:?,Why:?", J(position), J(reg_state_name(c.state)),
              J_BOOL(result.stage == STAGE_CHECKS && reg_check_has_not_run(&c.by)), J(result.why));
    json_emit(
        j, "By:?,Fix:?,Command:?,Since:?}", J(has_author ? author_name(x->r, &change.by) : none),
        J(result.fix), J(result.command),
        J_TIME_MS(unhealthy || result.stage == STAGE_RETURNED
                      ? reg_condition_since(reader, &c)
                      : reg_time_of(reader, is_split_newer ? x->split_index : s->modify_index)));
}

/* Returns a command that sends the query. */
static const char *query_command(const struct explain *x)
{
    struct api_req *r = x->r;
    struct buf *text = api_buf(r);
    if (x->interface == EXPLAIN_DNS) {
        buf_printf(text, "%.*s%s%.*s.service.%s", SLICE_ARGS(x->tag), x->tag.len > 0 ? "." : "",
                   SLICE_ARGS(x->service), r->server->domain);
        return handler_printf(r, "dig @%s -p %u %s SRV",
                              r->server->local.dns != NULL ? r->server->local.dns : "127.0.0.1",
                              (unsigned)r->server->dns_port, remedy_quote(r, buf_slice(text)));
    }
    if (x->interface == EXPLAIN_HTTP) {
        buf_add_str(text, "/v1/health/service/");
        http_escape_path(text, x->service);
        buf_add_str(text, x->tag.len > 0 ? "?passing&tag=" : "?passing");
        http_escape_query(text, x->tag);
    } else {
        buf_add_str(text, "/v1/routes/render/");
        http_escape_path(text, x->format);
        buf_add_str(text, "?service=");
        http_escape_query(text, x->service);
    }
    if (x->zone_aware) {
        buf_add_str(text, "&zone=");
        http_escape_query(text, x->zone);
    }
    return remedy_get(r, buf_slice(text));
}

/* Returns the reasons why a DNS response has fewer records than the instances suggest. */
static struct slice dns_note(const struct explain *x, const struct summary *summary)
{
    const struct dns_settings *dns = x->r->server->dns_settings;
    const unsigned returned = summary->passed[STAGE_RETURNED - 1];
    struct buf *text = api_buf(x->r);
    if (x->dns_problem != NULL && summary->passed[STAGE_TAG] == 0 &&
        !acl_may(x->acl, ACL_SERVICE, x->service, ACL_READ)) {
        buf_add_str(text, x->dns_problem); /* no instance reaches the stage that would say so */
    }
    if (dns->a_record_limit != 0 && returned > dns->a_record_limit) {
        buf_printf(text,
                   "A response contains at most %u addresses, in random order (a_record_limit). ",
                   (unsigned)dns->a_record_limit);
    }
    if (dns->udp_answer_limit != 0 && returned > dns->udp_answer_limit) {
        buf_printf(text,
                   "Clients without EDNS receive %u records over UDP, in random order "
                   "(udp_answer_limit). This limit does not apply over TCP.",
                   (unsigned)dns->udp_answer_limit);
    }
    return buf_slice(text);
}

void explain_render(struct api_req *r, struct buf *out)
{
    struct explain *x = r->user;
    struct summary summary = {.rows = api_buf(r)};
    unsigned positions[STAGE_RETURNED + 1] = {0};
    struct json j = json_to(out);
    x->syncs = api_alloc(r, sizeof *x->syncs);
    *x->syncs = outdated_syncs_empty(r);
    if (x->interface == EXPLAIN_GATEWAY) {
        explain_load_gateways(x);
    }
    explain_load_selection(x);
    summarize_explanation(x, &summary);
    out->failed = out->failed || !buf_ok(summary.rows);
    json_emit(&j, "{Service:?,As:?,In:?", J(x->service), J(interface_names[x->interface]),
              J(summary.passed[STAGE_RETURNED - 1]));
    json_emit(&j, "Healthy:?,Total:?,Ask:?", J(summary.healthy),
              J(summary.passed[STAGE_REGISTERED]), J(query_command(x)));
    const struct slice limits = x->interface == EXPLAIN_DNS ? dns_note(x, &summary) : none;
    const char *zones = explain_zone_note(x);
    const char *gap = zones[0] != '\0' && limits.len > 0 ? " " : "";
    struct buf *note = api_buf(r);
    buf_printf(note, "%s%s%.*s", zones, gap, SLICE_ARGS(limits));
    explain_add_split_note(x, note);
    struct buf *routes = api_buf(r);
    routes_describe_problems(r, x->service, routes);
    buf_printf(note, "%s%.*s", note->len > 0 && routes->len > 0 ? " " : "", SLICE_ARGS(*routes));
    explain_add_sync_note(x, note);
    explain_add_rejection_note(r, x->service, note);
    explain_add_xds_note(r, x->service, note);
    json_emit(&j, "Note:?,ZoneNote:?,RouteNote:?", J(note), J(zones), J(routes));
    outdated_syncs_put(x->syncs, &j);
    json_put_strs(&j, "Tags", summary.tags, summary.n_tags);
    /* Without this list, a response that lacks deregistered instances would look complete. */
    deregistered_put(r, &j, x->service);
    put_stages(x, &j, &summary, positions);
    json_arr_member(&j, "Instances");
    const struct row *rows = (const void *)summary.rows->p;
    for (size_t i = 0; i < summary.rows->len / sizeof *rows && i < x->limit && buf_ok(out); i++) {
        struct reg_service s;
        if (reg_service_find(r->reader, rows[i].node, rows[i].id, &s)) {
            put_instance(x, &j, &s, positions[rows[i].stage]);
        }
    }
    json_emit(&j, "]}");
}
