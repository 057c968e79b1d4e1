/* In an outage hundreds of instances say the same within minutes. Those become one event with a
 * count; an instance that comes and goes is another one. None counts twice in an event: which are
 * in one is kept as a table of hashes, which is doubled when it is half full. */
#include "api/history/event_list.h"

#include <string.h>

#include "base/hash.h"
#include "base/text/json.h"

enum {
    NEAR_MS = 4 * 60 * 1000, /* between two that are one */
    FLAPS_BACK = 8,          /* so many events before are looked at */
    SAME_BACK = 6,
    MEMBERS = 8192 /* bytes of the first table */
};

void event_list_init(struct event_list *l, struct buf *room, unsigned limit)
{
    *l = (struct event_list){.events = room, .limit = limit};
}

static struct event *events_of(const struct event_list *l)
{
    return (struct event *)(void *)l->events->p;
}

bool event_list_wants(const struct event_list *l, int64_t ms)
{
    bool near = l->n < l->limit;
    for (unsigned i = l->n > FLAPS_BACK ? l->n - FLAPS_BACK : 0; !near && i < l->n; i++) {
        near = events_of(l)[i].first_ms - ms < NEAR_MS;
    }
    return near && buf_ok(l->events);
}

/* ---- who is in an event ---- */

static uint64_t member_hash(unsigned at, const struct event *e)
{
    uint64_t h = hash64(hash64_step(HASH64_INIT + at, 0), e->node);
    h = hash64_mix(hash64(hash64_step(h, 0), e->instance));
    return h != 0 ? h : 1;
}

/* The place of @hash, or where it would be. @table has room. */
static uint64_t *member_seat(const struct buf *table, uint64_t hash)
{
    uint64_t *seats = (uint64_t *)(void *)table->p;
    const size_t n = table->len / sizeof *seats; /* a power of two */
    size_t i = hash & (n - 1);
    while (seats[i] != 0 && seats[i] != hash) {
        i = (i + 1) & (n - 1);
    }
    return &seats[i];
}

static bool event_has_member(const struct event_list *l, unsigned at, const struct event *e)
{
    return e->instance.len > 0 && l->members != NULL &&
           *member_seat(l->members, member_hash(at, e)) != 0;
}

static void members_grow(struct event_list *l, struct api_req *r)
{
    const struct buf *old = l->members;
    const size_t n = old == NULL ? MEMBERS : 2 * old->len;
    struct buf *table = api_buf(r);
    char *room = buf_reserve(table, n);
    if (room == NULL) {
        l->events->failed = true;
        return;
    }
    memset(room, 0, n);
    table->len = n;
    for (size_t i = 0; old != NULL && i < old->len / sizeof(uint64_t); i++) {
        const uint64_t hash = ((const uint64_t *)(const void *)old->p)[i];
        if (hash != 0) {
            *member_seat(table, hash) = hash;
        }
    }
    l->members = table;
}

static void event_add_member(struct event_list *l,
                             struct api_req *r,
                             unsigned at,
                             const struct event *e)
{
    if (l->members == NULL || l->n_members * 2 * sizeof(uint64_t) >= l->members->len) {
        members_grow(l, r);
    }
    if (buf_ok(l->events) && e->instance.len > 0) {
        const uint64_t hash = member_hash(at, e);
        *member_seat(l->members, hash) = hash;
        l->n_members++;
    }
}

/* ---- which are one ---- */

static bool event_same_act(const struct event *a, const struct event *b);

/* The newest of the last @back events that is about the same and near. */
static struct event *event_near(const struct event_list *l,
                                const struct event *e,
                                unsigned back,
                                bool (*same)(const struct event *a, const struct event *b))
{
    const unsigned from = l->n > back ? l->n - back : 0;
    for (unsigned i = from; i < l->n; i++) {
        struct event *other = &events_of(l)[i];
        if (other->first_ms - e->ms < NEAR_MS && same(other, e) &&
            (same != event_same_act || !event_has_member(l, i, e))) {
            return other;
        }
    }
    return NULL;
}

static bool by_hand(const struct event *e)
{
    return e->from == REG_IS_MAINTAINED || e->to == REG_IS_MAINTAINED || e->to == REG_IS_AWAY;
}

/* It failed and came back, before @a did so again. Where the last change is a failure that is told
 * by itself: since then it has not been back. */
static bool event_same_instance(const struct event *a, const struct event *b)
{
    return a->kind <= EVENT_FLAPS && a->to == REG_IS_PASSING && b->from != REG_STATES &&
           b->kind == EVENT_HEALTH && !by_hand(a) && !by_hand(b) && slice_eq(a->node, b->node) &&
           slice_eq(a->instance, b->instance) && (a->kind == EVENT_FLAPS || a->count == 1);
}

static bool is_letter(char c)
{
    return slice_lower(c) >= 'a' && slice_lower(c) <= 'z';
}

/* Do checks complain of the same? Each names its own address, so only letters are compared. */
static bool event_same_complaint(struct slice a, struct slice b)
{
    size_t i = 0;
    size_t k = 0;
    for (;; i++, k++) {
        while (i < a.len && !is_letter(a.p[i])) {
            i++;
        }
        while (k < b.len && !is_letter(b.p[k])) {
            k++;
        }
        if (i == a.len || k == b.len || a.p[i] != b.p[k]) {
            return i == a.len && k == b.len;
        }
    }
}

static bool event_same_act(const struct event *a, const struct event *b)
{
    const bool complains = a->to == REG_IS_CRITICAL || a->to == REG_IS_WARNING;
    return a->kind == b->kind && slice_eq(a->service, b->service) && a->to == b->to &&
           slice_eq(a->by, b->by) && slice_eq(a->server, b->server) && slice_eq(a->text, b->text) &&
           ((a->key.len == 0 && a->kind != EVENT_VERSION) || slice_eq(a->why, b->why)) &&
           (a->kind != EVENT_HEALTH || !complains || event_same_complaint(a->why, b->why)) &&
           (b->service.len > 0 || slice_eq(a->node, b->node));
}

static void event_join(struct event *to, const struct event *e)
{
    to->count += e->count;
    to->first_ms = e->ms;
}

void event_list_add(struct event_list *l, struct api_req *r, const struct event *e)
{
    struct event *flaps = event_near(l, e, FLAPS_BACK, event_same_instance);
    if (flaps != NULL) {
        const bool failed = e->to == REG_IS_CRITICAL;
        flaps->kind = EVENT_FLAPS;
        flaps->from = e->to; /* what it was in between */
        flaps->why = flaps->why.len == 0 || failed ? api_copy(r, e->why) : flaps->why;
        event_join(flaps, e);
        return;
    }
    struct event *same = event_near(l, e, SAME_BACK, event_same_act);
    if (same != NULL) {
        event_join(same, e);
        event_add_member(l, r, (unsigned)(same - events_of(l)), e);
        return;
    }
    if (l->n == l->limit) {
        return;
    }
    struct event copy = *e;
    copy.service = api_copy(r, e->service);
    copy.instance = api_copy(r, e->instance);
    copy.node = api_copy(r, e->node);
    copy.key = api_copy(r, e->key);
    copy.why = api_copy(r, e->why);
    copy.server = api_copy(r, e->server);
    buf_add(l->events, &copy, sizeof copy);
    if (buf_ok(l->events)) {
        event_add_member(l, r, l->n++, e);
    }
}

static void event_put(struct json *j, const char *key, struct slice s)
{
    if (s.len > 0) {
        json_key(j, key);
        json_str(j, s);
    }
}

static void event_put_state(struct json *j, const char *key, enum reg_state s)
{
    if (s != REG_STATES) {
        json_put_cstr(j, key, reg_state_name(s));
    }
}

static void event_put_date(struct json *j, const char *key, int64_t ms)
{
    json_key(j, key);
    json_date(j, ms * 1000000);
}

static void event_write(struct json *j, const struct event *e)
{
    static const char *const kinds[] = {"health", "flaps", "version", "note"};
    json_obj(j);
    json_put_u64(j, "Index", e->index);
    event_put_date(j, "Time", e->ms);
    if (e->count > 1) {
        event_put_date(j, "First", e->first_ms);
    }
    json_put_cstr(j, "Kind", kinds[e->kind]);
    event_put(j, "Service", e->service);
    event_put(j, "Instance", e->instance);
    event_put(j, "Node", e->node);
    event_put_state(j, "From", e->from);
    event_put_state(j, "To", e->to);
    event_put(j, "Text", e->text);
    event_put(j, "Why", e->why);
    event_put(j, "By", e->by);
    event_put(j, "Server", e->server);
    if (e->key.len > 0) {
        json_key(j, "Go");
        json_arr(j);
        json_cstr(j, "keys");
        json_str(j, e->key);
        json_arr_end(j);
    }
    json_put_u64(j, "Count", e->count);
    json_obj_end(j);
}

void event_list_write(const struct event_list *l, struct buf *out)
{
    struct json j = json_to(out);
    json_arr(&j);
    for (unsigned i = 0; i < l->n; i++) {
        event_write(&j, &events_of(l)[i]);
    }
    json_arr_end(&j);
}
