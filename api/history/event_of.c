/* How an instance is follows from all its checks, and from those of its node. So it is looked at as
 * of before the change and after it. */
#include "api/history/event_of.h"

#include "api/endpoints/common.h"
#include "api/explain/deregistered.h"
#include "api/history/revision.h"
#include "registry/catalog/condition.h"

static enum reg_state event_state(struct api_req *r, const struct reg_service *s, struct slice *why)
{
    struct reg_condition c;
    reg_condition(r->reader, s, &c);
    *why = api_copy(r, c.why);
    return c.state;
}

/* ---- checks ---- */

/* How many instances of the service that is asked for are on the node: @first is one of them. */
static unsigned event_hosted(const struct event_source *from,
                             struct slice node,
                             struct reg_service *first)
{
    struct reg_iter it;
    struct reg_service s;
    unsigned n = 0;
    reg_node_services(from->r->reader, &it, node);
    while (reg_node_services_next(&it, &s)) {
        if (slice_ieq(s.name, from->service)) {
            *first = n == 0 ? s : *first;
            n++;
        }
    }
    reg_iter_end(&it);
    return n;
}

/* A check of a whole node. Who asks for a service is told what that did to its instances there. */
static bool event_of_machine(const struct event_source *from,
                             const struct reg_change *c,
                             struct event *e)
{
    struct reg_service s;
    struct slice before;
    if (from->service.len == 0) {
        e->from = c->existed ? reg_state_of_check(&c->before.check) : REG_IS_PASSING;
        e->to = c->exists ? reg_state_of_check(&c->after.check) : REG_IS_PASSING;
        e->why = c->exists ? reg_check_line(&c->after.check) : slice_of(NULL, 0);
        return e->from != e->to;
    }
    reg_changelog_read_after(from->story);
    e->count = event_hosted(from, e->node, &s);
    if (e->count == 0) {
        return false;
    }
    e->service = s.name;
    e->instance = s.id;
    e->to = event_state(from->r, &s, &e->why);
    reg_changelog_read_before(from->story);
    e->from = event_state(from->r, &s, &before);
    return e->from != e->to;
}

/* An instance whose check changed: did that change how the instance is? */
static bool event_of_check(const struct event_source *from,
                           const struct reg_change *c,
                           struct event *e)
{
    const struct reg_check *check = c->exists ? &c->after.check : &c->before.check;
    struct api_req *r = from->r;
    struct reg_service s;
    struct slice before;
    if (c->existed && c->exists && slice_eq(c->before.check.status, c->after.check.status)) {
        return false;
    }
    e->node = check->node;
    e->kind = EVENT_HEALTH;
    if (check->service_id.len == 0) {
        return event_of_machine(from, c, e);
    }
    reg_changelog_read_before(from->story);
    if (!reg_service_find(r->reader, check->node, check->service_id, &s)) {
        return false; /* it came with its instance */
    }
    e->from = event_state(r, &s, &before);
    reg_changelog_read_after(from->story);
    if (!reg_service_find(r->reader, check->node, check->service_id, &s)) {
        return false;
    }
    e->to = event_state(r, &s, &e->why);
    e->service = s.name;
    e->instance = s.id;
    const bool changed = e->from != e->to;
    const bool is_first = c->existed && c->before.check.output.len == 0;
    e->from = is_first && e->from == REG_IS_CRITICAL ? REG_STATES : e->from;
    return changed;
}

/* ---- instances ---- */

/* What the instance was before: it may have been on another node. NULL: it was not there. */
static const struct reg_service *event_before(const struct event_source *from,
                                              const struct reg_change *c,
                                              struct reg_service *other)
{
    if (c->existed) {
        return &c->before.service;
    }
    reg_changelog_read_before(from->story);
    return deregistered_has_moved(from->r->reader, &c->after.service, other) ? other : NULL;
}

/* An instance that came, or is registered otherwise. */
static bool event_of_registration(const struct event_source *from,
                                  const struct reg_change *c,
                                  struct event *e)
{
    const struct reg_service *s = &c->after.service;
    struct buf *why = from->room;
    struct reg_service other;
    struct slice unused;
    const struct reg_service *before = event_before(from, c, &other);
    buf_reset(why);
    revision_tell(why, before, s);
    if (why->len == 0 && before == &other) {
        buf_printf(why, "owning server changed from %.*s to %.*s", (int)other.node.len,
                   other.node.p, (int)s->node.len, s->node.p);
    }
    if (why->len == 0) {
        return false;
    }
    e->kind = EVENT_VERSION;
    e->from = c->existed ? REG_STATES : REG_IS_AWAY;
    reg_changelog_read_after(from->story);
    e->to = event_state(from->r, s, &unused);
    e->why = buf_slice(why);
    return true;
}

static bool event_of_instance(const struct event_source *from,
                              const struct reg_change *c,
                              struct event *e)
{
    const struct reg_service *s = c->exists ? &c->after.service : &c->before.service;
    struct reg_service other;
    struct slice unused;
    e->service = s->name;
    e->instance = s->id;
    e->node = s->node;
    if (c->exists) {
        return event_of_registration(from, c, e);
    }
    reg_changelog_read_after(from->story);
    if (deregistered_has_moved(from->r->reader, s, &other)) {
        return false; /* that is told of where it is */
    }
    const enum deregistered_cause way = deregistered_cause(from->r->reader, from->story, &c->by, s);
    e->kind = EVENT_HEALTH;
    e->why = slice_str(deregistered_cause_texts[way]);
    e->from = event_state(from->r, s, &unused);
    e->to = REG_IS_AWAY;
    return true;
}

/* ---- keys ---- */

static bool event_of_key(struct api_req *r, const struct reg_change *c, struct event *e)
{
    struct buf *text = api_buf(r);
    e->key = c->exists ? c->after.kv.key : c->before.kv.key;
    if (!handler_lists_key(r, e->key)) {
        return false;
    }
    e->kind = EVENT_NOTE;
    e->why = c->by.note;
    buf_add_str(text, !c->exists ? "deleted " : c->existed ? "changed " : "created ");
    buf_add_slice(text, e->key);
    e->text = buf_slice(text);
    return true;
}

bool event_of(const struct event_source *from, const struct reg_change *c, struct event *e)
{
    *e = (struct event){.index = c->index,
                        .ms = c->ms,
                        .first_ms = c->ms,
                        .count = 1,
                        .from = REG_STATES,
                        .to = REG_STATES};
    switch (c->kind) {
        case REG_KIND_NODE:
            return false; /* what is on it tells more */
        case REG_KIND_SERVICE:
            return event_of_instance(from, c, e);
        case REG_KIND_CHECK:
            return event_of_check(from, c, e);
        case REG_KIND_KV:
            return event_of_key(from->r, c, e);
    }
    return false;
}
