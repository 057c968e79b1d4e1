/* The health of the agent's own services for load balancers: the status code tells it, and a line
 * of text for those that ask for text (docs/internals/consul.md 1.2). The agent's node checks count for
 * each service. */
#include <stdio.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/json/render.h"
#include "registry/catalog/maintenance.h"
#include "registry/query/visibility.h"

/* From best to worst. */
enum verdict { PASSING, WARNING, CRITICAL, MAINTENANCE };

static const struct {
    int code;
    const char *text;
} verdicts[] = {
    [PASSING] = {200, "passing"},
    [WARNING] = {429, "warning"},
    [CRITICAL] = {503, "critical"},
    [MAINTENANCE] = {503, "maintenance"},
};

static enum verdict verdict_of(const struct reg_check *c)
{
    if (reg_is_maintenance(c)) {
        return MAINTENANCE;
    }
    switch (reg_status_of(c->status)) {
        case REG_PASSING:
            return PASSING;
        case REG_WARNING:
            return WARNING;
        case REG_CRITICAL:
        case REG_STATUS_OTHER:
            return CRITICAL;
    }
    return CRITICAL;
}

/* Append the checks that count for @s to @checks (an array in JSON), and give the worst verdict. */
static enum verdict judge(struct api_req *r,
                          const struct reg_probe_req *live,
                          const struct reg_service *s,
                          struct buf *checks)
{
    enum verdict worst = PASSING;
    struct json j = json_to(checks);
    json_arr(&j);
    for (int own = 0; own < 2; own++) {
        struct reg_iter it;
        struct reg_check c;
        if (own == 1) {
            reg_instance_checks(r->reader, &it, s->node, s->id);
        } else {
            reg_host_checks(r->reader, &it, s);
        }
        while (reg_checks_next(&it, &c)) {
            if (!reg_check_is_local(r->reader, &c)) {
                continue;
            }
            live_apply(r, live, &c);
            enum verdict v = verdict_of(&c);
            worst = v > worst ? v : worst;
            if (own == 1 && !reg_check_is_visible_on_any_node(r->acl, &c)) {
                reg_check_redact(&c, s->name);
            }
            render_agent_health_check(&j, &c);
        }
        reg_iter_end(&it);
    }
    json_arr_end(&j);
    return worst;
}

static enum verdict render_one(struct api_req *r,
                               const struct reg_probe_req *live,
                               const struct reg_service *s,
                               struct json *j)
{
    struct buf checks = BUF_INIT;
    enum verdict v = judge(r, live, s, &checks);
    json_emit(j, "{AggregatedStatus:?,Service:", J(verdicts[v].text));
    render_agent_service(j, handler_datacenter(r), s, slice_of(NULL, 0));
    json_emit(j, "Checks:?}", J_RAW(buf_slice(&checks)));
    j->b->failed = j->b->failed || !buf_ok(&checks);
    buf_fini(&checks);
    return v;
}

static bool wants_text(const struct api_req *r)
{
    struct slice format;
    return slice_starts(api_header(r, "Accept"), SLICE_LIT("text/plain")) ||
           (api_param(r, "format", &format) && slice_is(format, "text"));
}

static void reply(struct api_req *r, int code, const char *reason, struct slice json)
{
    api_set_header(r, "X-Consul-Reason", slice_str(reason));
    if (wants_text(r)) {
        api_reply(r, code, "text/plain", slice_str(reason));
    } else {
        api_reply(r, code, "application/json", json);
    }
}

/* @what: "ServiceId" or "ServiceName"; the text as Consul words it for each. */
static const char *not_found(struct api_req *r, const char *what, const char *end)
{
    struct buf *b = api_buf(r);
    buf_add_str(b, what);
    buf_add_slice(b, r->tail);
    buf_add_str(b, end);
    buf_add_char(b, '\0');
    return buf_ok(b) ? b->p : "Not Found";
}

static void reply_unknown_id(struct api_req *r)
{
    reply(r, 404, not_found(r, "ServiceId ", " not found"),
          SLICE_LIT("{\"AggregatedStatus\":\"critical\",\"Service\":null,\"Checks\":null}"));
}

static void on_live_id(struct api_req *r, struct reg_probe_req *live)
{
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    struct reg_service s;
    enum verdict v = CRITICAL;
    live_sort(live);
    reg_read_begin(r->reader);
    bool found = owned_service(r, r->tail, &s);
    const char *denial = found ? api_denial_stored(r, ACL_SERVICE, s.name, ACL_READ) : NULL;
    if (found && denial == NULL) {
        v = render_one(r, live, &s, &j);
    }
    reg_read_end(r->reader);
    /* Another server may have registered, changed or removed a cluster-owned instance. */
    if ((!found || s.origin == REG_ORIGIN_CLUSTER) && owned_try_fresh(r, agent_health_by_id)) {
        return;
    }
    if (denial != NULL) {
        api_reply_denied(r, denial);
    } else if (found) {
        reply(r, verdicts[v].code, verdicts[v].text, buf_slice(b));
    } else {
        reply_unknown_id(r);
    }
}

void agent_health_by_id(struct api_req *r)
{
    if (r->tail.len == 0) {
        api_reply_error(r, 500, "Missing serviceID");
    } else {
        live_ask(r, on_live_id);
    }
}

/* r->user: what the prober knows. */
static void render_by_name(struct api_req *r, struct buf *out)
{
    const struct reg_probe_req *live = r->user;
    struct json j = json_to(out);
    struct own_services own;
    struct reg_service s;
    enum verdict worst = PASSING;
    bool found = false;
    (void)reg_read_as(r->reader, NULL); /* as in Consul, service:read includes the node's checks */
    json_arr(&j);
    own_services(r, &own);
    while (own_services_next(&own, &s)) {
        if (slice_eq(s.name, r->tail)) {
            enum verdict v = render_one(r, live, &s, &j);
            worst = v > worst ? v : worst;
            found = true;
        }
    }
    reg_iter_end(&own.it);
    json_arr_end(&j);
    const char *reason = found ? verdicts[worst].text : not_found(r, "ServiceName ", " Not Found");
    r->status = found ? verdicts[worst].code : 404;
    r->type = "application/json";
    api_set_header(r, "X-Consul-Reason", slice_str(reason));
    if (wants_text(r) && buf_ok(out)) {
        r->type = "text/plain";
        out->len = 0;
        buf_add_str(out, reason);
    }
}

static void on_live_name(struct api_req *r, struct reg_probe_req *live)
{
    struct reg_probe_req *kept = api_alloc(r, sizeof *kept);
    *kept = *live;
    live_sort(kept);
    r->user = kept;
    api_reply_render(r, render_by_name);
}

void agent_health_by_name(struct api_req *r)
{
    if (r->tail.len == 0) {
        api_reply_error(r, 500, "Missing service Name");
    } else if (!own_behind(r, agent_health_by_name) &&
               api_allowed(r, ACL_SERVICE, r->tail, ACL_READ)) {
        live_ask(r, on_live_name);
    }
}
