/* Converts changes to events. The state of an instance depends on all its checks and on those of
 * its node, so it is computed from the tables before and after the change. */
#include "api/history/event_of.h"

#include "api/console/health/deregistration.h"
#include "api/console/health/summary.h"
#include "api/endpoints/common.h"
#include "api/history/revision.h"
#include "base/hash.h"
#include "base/net/host.h"
#include "registry/acl/acl_builtin.h"
#include "registry/catalog/maintenance.h"
#include "registry/kv/reserved_keys.h"
#include "registry/query/members.h"

/* A cluster-owned instance keeps its identity when it moves to another server. */
static void set_instance(struct event *e, const struct reg_service *s)
{
    const bool is_cluster_owned = s->origin == REG_ORIGIN_CLUSTER;
    e->service = s->name;
    e->instance = s->id;
    e->node = s->node;
    e->subject = hash64_pair(is_cluster_owned ? host_of(s->address) : s->node, s->id);
    e->shows_node = !is_cluster_owned && slice_eq(s->id, s->name);
}

static enum reg_state state_of(const struct event_source *source, const struct reg_service *s)
{
    struct reg_condition condition;
    reg_condition(source->r->reader, s, &condition);
    return condition.state;
}

/* Returns the number of instances of the requested service on @node, and the first in @first. */
static unsigned count_instances(const struct event_source *source,
                                struct slice node,
                                struct reg_service *first)
{
    struct reg_iter it;
    struct reg_service s;
    unsigned n = 0;
    reg_node_services(source->r->reader, &it, node);
    while (reg_node_services_next(&it, &s)) {
        if (slice_ieq(s.name, source->service) && n++ == 0) {
            *first = s;
        }
    }
    reg_iter_end(&it);
    return n;
}

/* Sets the states of @s around the change. Returns false if they are equal. */
static bool set_transition(const struct event_source *source,
                           const struct reg_service *s,
                           struct event *e)
{
    struct reg_condition after;
    reg_condition(source->r->reader, s, &after);
    reg_changelog_read_before(source->log);
    set_instance(e, s);
    e->from = state_of(source, s);
    e->to = after.state;
    e->reason = after.why;
    e->until_ms = e->to == REG_IS_MAINTAINED ? reg_maintenance_until(&after.by) / 1000000 : 0;
    if (after.why.len > 0) {
        buf_reset(source->text);
        e->short_reason = summary_of_check(&after.by, source->text);
    }
    return e->from != e->to;
}

static bool event_of_node_check(const struct event_source *source,
                                const struct reg_change *c,
                                struct slice node,
                                struct event *e)
{
    struct reg_service s;
    if (source->service.len > 0) {
        reg_changelog_read_after(source->log);
        e->count = count_instances(source, node, &s);
        const bool changed = e->count > 0 && set_transition(source, &s, e);
        e->shows_node = true;
        return changed;
    }
    e->node = node;
    e->subject = hash64_pair(node, SLICE_LIT(""));
    e->from = c->existed ? reg_state_of_check(&c->before.check) : REG_IS_PASSING;
    e->to = c->exists ? reg_state_of_check(&c->after.check) : REG_IS_PASSING;
    if (c->exists) {
        e->reason = reg_check_line(&c->after.check);
        e->until_ms =
            e->to == REG_IS_MAINTAINED ? reg_maintenance_until(&c->after.check) / 1000000 : 0;
        return e->from != e->to;
    }
    /* A failed node that is deregistered has not recovered. */
    struct reg_node record;
    reg_changelog_read_after(source->log);
    return e->from != e->to && reg_node_find(source->r->reader, node, &record);
}

/* A failed client agent returns in two steps: REG_AGENT_SYNC replaces its critical serfHealth, and
 * is deleted when the check results arrive. Only the second step is an event. */
static bool event_of_liveness(const struct event_source *source,
                              const struct reg_change *c,
                              const struct reg_check *check,
                              struct event *e)
{
    struct reg_check sync;
    reg_changelog_read_after(source->log);
    if (reg_state_of_check(check) != REG_IS_AWAY &&
        reg_check_find(source->r->reader, check->node, SLICE_LIT(REG_AGENT_SYNC), &sync)) {
        return false;
    }
    const bool changed = event_of_node_check(source, c, check->node, e);
    if (slice_is(check->check_id, REG_AGENT_SYNC) && e->from == REG_IS_CRITICAL) {
        e->from = REG_IS_AWAY;
        return changed || e->to == REG_IS_CRITICAL;
    }
    return changed;
}

static bool event_of_check(const struct event_source *source,
                           const struct reg_change *c,
                           struct event *e)
{
    const struct reg_check *check = c->exists ? &c->after.check : &c->before.check;
    struct reg_service s;
    if (c->existed && c->exists && slice_eq(c->before.check.status, check->status)) {
        return false;
    }
    if (check->service_id.len == 0) {
        const bool is_liveness =
            slice_is(check->check_id, REG_SERF_HEALTH) || slice_is(check->check_id, REG_AGENT_SYNC);
        return is_liveness ? event_of_liveness(source, c, check, e)
                           : event_of_node_check(source, c, check->node, e);
    }
    /* A check that is created or deleted with its instance is part of that event. */
    reg_changelog_read_before(source->log);
    if (!reg_service_find(source->r->reader, check->node, check->service_id, &s)) {
        return false;
    }
    reg_changelog_read_after(source->log);
    if (!reg_service_find(source->r->reader, check->node, check->service_id, &s) ||
        !set_transition(source, &s, e)) {
        return false;
    }
    if (e->from == REG_IS_CRITICAL && c->existed && reg_check_has_not_run(&c->before.check)) {
        e->from = REG_STATES;
    }
    return true;
}

static bool event_of_registration(const struct event_source *source,
                                  const struct reg_change *c,
                                  struct event *e)
{
    const struct reg_service *s = &c->after.service;
    const struct reg_service *before = c->existed ? &c->before.service : NULL;
    struct reg_service elsewhere;
    reg_changelog_read_before(source->log);
    if (before == NULL && deregistration_is_move(source->r->reader, s, &elsewhere)) {
        before = &elsewhere;
        e->previous_node = elsewhere.node;
    }
    buf_reset(source->text);
    revision_describe(source->text, before, s);
    e->reason = buf_slice(source->text);
    if (e->reason.len > 0) {
        e->type = before == NULL ? EVENT_REGISTERED : EVENT_UPDATED;
    } else if (before == &elsewhere) {
        e->type = EVENT_MOVED;
    } else {
        return false;
    }
    set_instance(e, s);
    reg_changelog_read_after(source->log);
    e->from = c->existed ? REG_STATES : REG_IS_AWAY;
    e->to = state_of(source, s);
    return true;
}

static bool event_of_deregistration(const struct event_source *source,
                                    const struct reg_change *c,
                                    struct event *e)
{
    const struct reg_service *s = &c->before.service;
    struct reg_service elsewhere;
    reg_changelog_read_after(source->log);
    if (deregistration_is_move(source->r->reader, s, &elsewhere)) {
        e->type = EVENT_MOVED;
        e->previous_node = s->node;
        set_instance(e, &elsewhere);
        return source->reports_departures;
    }
    const enum deregistration_cause cause =
        deregistration_cause(source->r->reader, source->log, &c->by, s);
    reg_changelog_read_before(source->log);
    e->type = EVENT_DEREGISTERED;
    set_instance(e, s);
    e->reason = slice_str(deregistration_cause_texts[cause]);
    e->from = state_of(source, s);
    e->to = REG_IS_AWAY;
    return true;
}

static bool event_of_key(struct api_req *r, const struct reg_change *c, struct event *e)
{
    e->type = EVENT_KEY;
    e->key = c->exists ? c->after.kv.key : c->before.kv.key;
    e->keys = 1;
    e->subject = hash64(HASH64_INIT, e->key);
    e->action = event_action_of(c->existed, c->exists);
    /* Routine reports are events only for a request that selects keys. */
    return (!kv_is_report(e->key) || api_value(r, "key").len > 0) && handler_lists_key(r, e->key);
}

bool event_of_change(const struct event_source *source, const struct reg_change *c, struct event *e)
{
    *e = event_at(EVENT_HEALTH, c->index, c->ms);
    switch (c->kind) {
        case REG_KIND_NODE:
            return false; /* the node's instances and checks have the events */
        case REG_KIND_SERVICE:
            return c->exists ? event_of_registration(source, c, e)
                             : event_of_deregistration(source, c, e);
        case REG_KIND_CHECK:
            return event_of_check(source, c, e);
        case REG_KIND_KV:
            return event_of_key(source->r, c, e);
    }
    return false;
}

/* ---- ACL objects ---- */

/* Appends "@verb policy NAME" for each ID in @ids that @except lacks. A deleted policy or role is
 * shown by its ID. */
static void event_add_links(struct api_req *r,
                            struct buf *out,
                            const char *verb,
                            enum reg_acl_kind kind,
                            struct reg_list ids,
                            struct reg_list except)
{
    struct rd it = reg_list_iter(ids);
    struct slice id;
    struct reg_acl linked;
    while (reg_list_next(&it, &id)) {
        if (!reg_list_has(except, id, true)) {
            buf_printf(out, "%s%s %s ", out->len > 0 ? ", " : "", verb,
                       kind == REG_ACL_ROLE ? "role" : "policy");
            const struct acl_builtin_policy *builtin = acl_builtin_policy(id);
            buf_add_slice(out, reg_acl_find(r->reader, kind, id, &linked) ? linked.name
                               : builtin != NULL                          ? slice_str(builtin->name)
                                                                          : id);
        }
    }
}

static void add_acl_name(struct buf *out, const struct reg_acl *object)
{
    static const char *const kinds[REG_ACL_KINDS] = {[REG_ACL_TOKEN] = "token ",
                                                     [REG_ACL_POLICY] = "policy ",
                                                     [REG_ACL_ROLE] = "role ",
                                                     [REG_ACL_METHOD] = "auth method ",
                                                     [REG_ACL_BINDING] = "a binding rule"};
    buf_add_str(out, kinds[object->kind] == NULL ? "the ACL settings" : kinds[object->kind]);
    if (object->kind == REG_ACL_TOKEN) {
        buf_add_slice(out, object->description.len > 0 ? object->description : object->id);
    } else if (object->kind == REG_ACL_METHOD) {
        buf_add_slice(out, object->id);
    } else if (object->kind != REG_ACL_BINDING) {
        buf_add_slice(out, object->name);
    }
}

struct event event_of_acl(struct api_req *r, const struct reg_acl_change *c)
{
    struct event e = event_at(EVENT_ACL, c->index, c->ms);
    struct buf *name = api_buf(r);
    struct buf *difference = api_buf(r);
    add_acl_name(name, c->exists ? &c->after : &c->before);
    if (c->existed && c->exists) {
        event_add_links(r, difference, "removed", REG_ACL_POLICY, c->before.policies,
                        c->after.policies);
        event_add_links(r, difference, "removed", REG_ACL_ROLE, c->before.roles, c->after.roles);
        event_add_links(r, difference, "added", REG_ACL_POLICY, c->after.policies,
                        c->before.policies);
        event_add_links(r, difference, "added", REG_ACL_ROLE, c->after.roles, c->before.roles);
        buf_add_str(difference, slice_eq(c->before.rules, c->after.rules) ? "" : "rules changed");
    }
    e.action = c->has_expired ? EVENT_EXPIRED : event_action_of(c->existed, c->exists);
    e.object = buf_slice(name);
    e.reason = buf_slice(difference);
    return e;
}

/* ---- The cluster ---- */

struct event event_of_cluster(const struct reg_cluster_event *c)
{
    const struct reg_election *election = &c->election;
    struct event e = event_at(EVENT_RESTORE, c->index, c->ms);
    if (c->kind == REG_EVENT_LEADER) {
        e.type = EVENT_LEADER;
        e.node = election->leader;
        e.previous_node = election->previous;
    } else if (c->kind == REG_EVENT_QUORUM) {
        e.type = EVENT_QUORUM;
        e.missing = election->missing;
        e.is_approximate = election->finding == REG_QUORUM_LOST_UNOBSERVED;
    }
    if (election->finding >= REG_QUORUM_KEPT) {
        e.duration_ms = election->duration_ms;
        e.start_ms = c->ms - (int64_t)(election->age_ms + election->duration_ms);
    }
    return e;
}
