/* Formats events as text and JSON. Pure. */
#include "api/history/event.h"

#include "api/json/render.h"
#include "base/duration.h"

/* `Kind` has only the values that released clients know. `Type` is more specific. */
static const struct {
    const char *type;
    const char *kind;
} type_names[] = {
    [EVENT_HEALTH] = {"health", "health"},
    [EVENT_FLAPPING] = {"flapping", "flaps"},
    [EVENT_REGISTERED] = {"registered", "version"},
    [EVENT_UPDATED] = {"updated", "version"},
    [EVENT_DEREGISTERED] = {"deregistered", "health"},
    [EVENT_MOVED] = {"moved", "version"},
    [EVENT_KEY] = {"key", "note"},
    [EVENT_ACL] = {"acl", "note"},
    [EVENT_LEADER] = {"leader", "note"},
    [EVENT_QUORUM] = {"quorum", "note"},
    [EVENT_RESTORE] = {"restore", "note"},
};

static const char *const action_names[] = {
    [EVENT_CREATED] = "created",
    [EVENT_CHANGED] = "changed",
    [EVENT_DELETED] = "deleted",
    [EVENT_EXPIRED] = "expired",
};

struct event event_at(enum event_type type, uint64_t index, int64_t ms)
{
    return (struct event){.type = type,
                          .index = index,
                          .ms = ms,
                          .first_ms = ms,
                          .count = 1,
                          .from = REG_STATES,
                          .to = REG_STATES};
}

enum event_action event_action_of(bool existed, bool exists)
{
    if (!exists) {
        return EVENT_DELETED;
    }
    return existed ? EVENT_CHANGED : EVENT_CREATED;
}

bool event_parse_types(struct slice names, unsigned *types)
{
    const unsigned count = sizeof type_names / sizeof type_names[0];
    *types = names.len == 0 ? ~0U : 0;
    while (names.len > 0) {
        const char *comma = memchr(names.p, ',', names.len);
        const size_t len = comma != NULL ? (size_t)(comma - names.p) : names.len;
        unsigned type = 0;
        while (type < count && !slice_is(slice_of(names.p, len), type_names[type].type)) {
            type++;
        }
        if (type == count) {
            return false;
        }
        /* A flapping event is merged from health changes after they have been filtered. */
        *types |= 1U << (type == EVENT_FLAPPING ? EVENT_HEALTH : type);
        names = slice_from(names, len + (comma != NULL));
    }
    return true;
}

/* Appends @text between @before and @after, unless @text is empty. */
static void add_between(struct buf *out, const char *before, struct slice text, const char *after)
{
    if (text.len > 0) {
        buf_add_str(out, before);
        buf_add_slice(out, text);
        buf_add_str(out, after);
    }
}

static const char *state_text(enum reg_state state)
{
    return state == REG_IS_AWAY ? "unreachable" : reg_state_name(state);
}

static void add_state_change(struct buf *out, const struct event *e)
{
    const char *to = e->type == EVENT_DEREGISTERED ? "deregistered" : state_text(e->to);
    if (e->from != REG_STATES) {
        buf_printf(out, " %s -> %s", state_text(e->from), to);
    } else {
        buf_printf(out, " %s %s", e->service.len > 0 && e->count > 1 ? "are" : "is", to);
    }
}

/* An odd number of changes starts within a failure. */
static void event_add_flapping(struct buf *out, const struct event *e)
{
    if (e->count > 2) {
        buf_printf(out, " failed %u times within ", (e->count + 1) / 2);
    } else {
        buf_add_str(out, e->from == REG_IS_WARNING ? " had a warning for " : " failed for ");
    }
    duration_format(out, (e->ms - e->first_ms) / 1000 * 1000000000);
}

static void summarize_catalog(struct buf *out, const struct event *e)
{
    const bool is_group = e->count > 1 && e->type != EVENT_FLAPPING;
    if (e->service.len == 0) {
        add_between(out, "node ", e->node, "");
    } else if (is_group) {
        buf_printf(out, "%u instances of ", e->count);
        buf_add_slice(out, e->service);
    } else {
        buf_add_slice(out, e->service);
        if (!slice_eq(e->service, e->instance)) {
            add_between(out, " (", e->instance, ")");
        }
    }
    if (e->type == EVENT_FLAPPING) {
        event_add_flapping(out, e);
    } else if (e->type == EVENT_HEALTH || e->type == EVENT_DEREGISTERED) {
        add_state_change(out, e);
    }
    if (e->moved > 0) {
        buf_printf(out, ", %u instance%s moved", e->moved, e->moved == 1 ? "" : "s");
    } else if (e->service.len > 0 && (is_group || e->shows_node)) {
        add_between(out, " (", e->members, ")");
    }
}

static void summarize_keys(struct buf *out, const struct event *e)
{
    buf_printf(out, "%s ", action_names[e->action]);
    if (e->keys == 1) {
        buf_add_slice(out, e->key);
        return;
    }
    buf_printf(out, "%s%u keys", e->is_approximate ? "more than " : "", e->keys);
    add_between(out, " below ", e->key, "");
}

static void summarize_quorum(struct buf *out, const struct event *e)
{
    const uint64_t step_ms = e->duration_ms < 10000 ? 100 : 1000;
    buf_add_str(out, e->is_approximate ? "quorum lost for at least " : "quorum lost for ");
    duration_format(out, (int64_t)(e->duration_ms / step_ms * step_ms) * 1000000);
}

void event_summarize(struct buf *out, const struct event *e)
{
    switch (e->type) {
        case EVENT_HEALTH:
        case EVENT_FLAPPING:
        case EVENT_REGISTERED:
        case EVENT_UPDATED:
        case EVENT_DEREGISTERED:
        case EVENT_MOVED:
            summarize_catalog(out, e);
            break;
        case EVENT_KEY:
            summarize_keys(out, e);
            break;
        case EVENT_ACL:
            buf_printf(out, "%s ", action_names[e->action]);
            buf_add_slice(out, e->object);
            break;
        case EVENT_LEADER:
            add_between(out, "", e->node, " elected leader");
            break;
        case EVENT_QUORUM:
            summarize_quorum(out, e);
            break;
        case EVENT_RESTORE:
            buf_add_str(out, "snapshot restored");
            break;
    }
}

/* Appends the reason. Some reasons are derived from fields that merging can change. */
static void event_add_reason(struct buf *out, const struct event *e)
{
    struct rd missing = reg_list_iter(e->missing);
    struct slice name;
    if (e->type == EVENT_MOVED && e->service.len == 0) {
        buf_printf(out, "%u instances moved to other servers", e->count);
    } else if (e->type == EVENT_MOVED) {
        add_between(out, "owning server changed from ", e->previous_node, "");
        add_between(out, " to ", e->node, "");
    } else if (e->type == EVENT_LEADER) {
        add_between(out, "previous leader: ", e->previous_node, "");
    } else if (e->type == EVENT_QUORUM && e->is_approximate) {
        buf_add_str(out, "no server observed the start of the outage");
    }
    while (reg_list_next(&missing, &name)) {
        add_between(out, out->len == 0 ? "unreachable: " : ", ", name, "");
    }
    buf_add_slice(out, e->reason);
}

static void put_state(struct json *j, const char *key, enum reg_state state)
{
    if (state != REG_STATES) {
        json_put_cstr(j, key, reg_state_name(state));
    }
}

static void put_texts(struct json *j, const struct event *e)
{
    struct buf text = BUF_INIT;
    event_summarize(&text, e);
    if (e->type >= EVENT_KEY) {
        json_put_str(j, "Text", buf_slice(&text));
    }
    if ((e->type == EVENT_KEY && e->count > e->keys) || (e->type == EVENT_ACL && e->count > 1)) {
        buf_printf(&text, " (%u changes)", e->count);
    }
    json_put_str(j, "Summary", buf_slice(&text));
    const bool has_summary = buf_ok(&text);
    buf_reset(&text);
    event_add_reason(&text, e);
    json_put_optional_str(j, "Why", buf_slice(&text));
    j->b->failed = j->b->failed || !has_summary || !buf_ok(&text);
    buf_fini(&text);
}

static void put_outage(struct json *j, const struct event *e)
{
    json_emit(j, "Start:?,DurationMs:?", J_TIME_MS(e->start_ms), J(e->duration_ms));
    if (e->type == EVENT_QUORUM) {
        json_emit(j, "Missing:?", J_STRINGS(e->missing));
    }
}

void event_write(struct json *j, const struct event *e)
{
    json_emit(j, "{Index:?,Time:?", J(e->index), J_TIME_MS(e->ms));
    if (e->count > 1) {
        json_put_ms(j, "First", e->first_ms);
    }
    json_emit(j, "Kind:?,Type:?", J(type_names[e->type].kind), J(type_names[e->type].type));
    json_put_optional_str(j, "Service", e->service);
    json_put_optional_str(j, "Instance", e->instance);
    json_put_optional_str(j, "Node", e->node);
    json_put_optional_str(j, "PreviousNode", e->previous_node);
    put_state(j, "From", e->from);
    put_state(j, "To", e->to);
    if (e->until_ms != 0) {
        json_put_ms(j, "Until", e->until_ms);
    }
    if (e->count > 1 && e->type != EVENT_FLAPPING) {
        json_put_optional_str(j, "Members", e->members);
    }
    put_texts(j, e);
    if (!slice_eq(e->short_reason, e->reason)) {
        json_put_optional_str(j, "ShortWhy", e->short_reason);
    }
    json_put_optional_str(j, "By", e->author);
    json_put_optional_str(j, "Server", e->server);
    if (e->type == EVENT_KEY) {
        json_put_strs(j, "Go", (const struct slice[]){SLICE_LIT("keys"), e->key}, 2);
    }
    if (e->moved > 0) {
        json_put_u64(j, "Moved", e->moved);
    }
    if (e->start_ms != 0) {
        put_outage(j, e);
    }
    json_put_optional_bool(j, "Approximate", e->is_approximate);
    json_put_optional_bool(j, "Undo", e->is_undo);
    json_emit(j, "Count:?}", J(e->count));
}
