#include "api/console/health/service_row.h"

#include <stdio.h>

#include "api/console/consumers.h"
#include "api/console/health/health_request.h"
#include "api/console/health/health_service.h"
#include "registry/history/history.h"
#include "registry/routes/route.h"

enum { SERVICE_PATIENCE_MS = 30000 /* of an instance that fails, while others answer */ };

int64_t service_since(struct api_req *r, const struct view *v)
{
    return v->by->since_ms != 0 ? v->by->since_ms : reg_time_of(r->reader, v->by->index);
}

struct service_contact service_contact_of(struct api_req *r, const struct view *v)
{
    struct service_contact contact = {.owner = {NULL, 0}};
    struct reg_service s;
    if (v->total == v->s->n) {
        return (struct service_contact){.owner = v->s->owner, .notes = v->s->notes};
    }
    /* The picture's values may be those of a hidden instance. Both fields are optional. */
    if (reg_service_find(r->reader, health_instance_node(v->s, v->first),
                         health_instance_id(v->s, v->first), &s)) {
        (void)reg_map_get(s.meta, "owner", &contact.owner);
        (void)reg_map_get(s.meta, "notes", &contact.notes);
    }
    return contact;
}

/* Is @id an instance that the caller sees? */
static bool service_shows(const struct api_req *r, const struct view *v, uint64_t id)
{
    for (uint32_t i = 0; r->acl != NULL && i < v->s->n; i++) {
        if (v->s->instances[i].id == id) {
            return view_includes(r->acl, v->s, &v->s->instances[i]);
        }
    }
    return r->acl == NULL;
}

uint32_t service_flaps(const struct api_req *r,
                       const struct health_snapshot *p,
                       const struct view *v,
                       int64_t now_ms)
{
    const uint64_t name = p->n_flaps > 0 ? health_name_hash(v->s->name) : 0;
    uint32_t most = 0;
    for (uint32_t i = 0; i < p->n_flaps; i++) {
        const struct flap *f = &p->flaps[i];
        if (f->service == name && f->changes > most && f->until_ms >= now_ms &&
            service_shows(r, v, f->instance)) {
            most = f->changes;
        }
    }
    return most;
}

bool service_is_unhealthy(struct api_req *r,
                          const struct health_snapshot *p,
                          const struct view *v,
                          int64_t now_ms)
{
    const uint32_t failing = v->count[REG_IS_CRITICAL] + v->count[REG_IS_AWAY];
    if (v->count[REG_IS_WARNING] > 0 || (failing > 0 && v->healthy == 0) ||
        service_flaps(r, p, v, now_ms) > 0) {
        return true;
    }
    if (failing == 0) {
        return false;
    }
    return now_ms - service_since(r, v) > SERVICE_PATIENCE_MS; /* also if that is unknown */
}

unsigned service_routes(struct api_req *r, const struct view *v)
{
    struct reg_iter it;
    struct reg_route route;
    unsigned n = 0;
    reg_routes(r->reader, &it, v->s->name);
    while (reg_routes_next(&it, &route)) {
        n += route.disabled ? 0 : 1;
    }
    reg_iter_end(&it);
    return n;
}

static bool service_fails(const struct view *v)
{
    return v->state == REG_IS_CRITICAL || v->state == REG_IS_AWAY;
}

const struct health_service *service_cause(struct api_req *r,
                                           const struct health_snapshot *p,
                                           const struct view *v)
{
    const struct consumer_row *reads;
    const unsigned n = service_fails(v) ? dependencies_of(r, v->s->name, &reads) : 0;
    const struct health_service *cause = NULL;
    uint64_t first = v->by->index;
    for (unsigned i = 0; i < n; i++) {
        const struct health_service *s = health_snapshot_find(p, reads[i].name);
        struct view other;
        if (s != NULL && view_of(&other, s, r->acl) && service_fails(&other) &&
            other.by->index < first) {
            first = other.by->index;
            cause = s;
        }
    }
    return cause;
}

/* A rough picture may not know since when a service passes. */
static int64_t since_exactly(struct api_req *r, const struct view *v)
{
    bool ok;
    struct view exact;
    const struct acl *as =
        reg_read_as(r->reader, NULL); /* the view leaves out what is not theirs */
    struct health_service *s = health_service_new(r->reader, v->s->key, &ok);
    (void)reg_read_as(r->reader, as);
    const int64_t ms = s != NULL && view_of(&exact, s, r->acl) ? service_since(r, &exact) : 0;
    if (s != NULL) {
        health_service_unref(s);
    }
    return ms;
}

enum { SERVICE_READERS_NAMED = 3, SERVICE_READERS_COMPARED = 16 };

/* One that reads by HTTP and by DNS has two rows. Of very many some may count twice. */
static bool is_named_before(const struct consumer_row *rows, unsigned at)
{
    const unsigned from = at > SERVICE_READERS_COMPARED ? at - SERVICE_READERS_COMPARED : 0;
    for (unsigned i = from; i < at; i++) {
        if (slice_eq(rows[i].name, rows[at].name)) {
            return true;
        }
    }
    return false;
}

static unsigned readers_count(const struct consumer_row *rows, unsigned n)
{
    unsigned readers = 0;
    for (unsigned i = 0; i < n; i++) {
        readers += !is_named_before(rows, i);
    }
    return readers;
}

static int64_t last_read(const struct consumer_row *rows, unsigned n)
{
    int64_t last_ms = 0;
    for (unsigned i = 0; i < n; i++) {
        last_ms = rows[i].last_ms > last_ms ? rows[i].last_ms : last_ms;
    }
    return last_ms;
}

unsigned service_consumers(struct api_req *r, const struct view *v, int64_t *last_ms)
{
    const struct consumer_row *rows;
    const unsigned n = consumers_of(r, v->s->name, &rows);
    *last_ms = last_read(rows, n);
    return readers_count(rows, n);
}

static void put_readers(struct api_req *r, struct json *j, const struct view *v)
{
    const struct consumer_row *rows;
    const unsigned n = consumers_of(r, v->s->name, &rows);
    unsigned named = 0;
    json_put_u64(j, "Readers", readers_count(rows, n));
    json_key(j, "ReaderNames");
    json_arr(j);
    for (unsigned i = 0; i < n && named < SERVICE_READERS_NAMED; i++) {
        if (!is_named_before(rows, i)) {
            json_str(j, rows[i].name);
            named++;
        }
    }
    json_arr_end(j);
    json_put_ms(j, "LastRead", last_read(rows, n));
}

static void put_cause(struct json *j, const struct health_service *cause)
{
    json_key(j, "Cause");
    if (cause == NULL) {
        json_nil(j);
    } else {
        json_obj(j);
        json_put_str(j, "Service", cause->name);
        json_obj_end(j);
    }
}

static void put_why(struct json *j, const struct view *v, uint32_t flaps)
{
    char text[96];
    const struct slice why = view_why(v);
    if (flaps == 0 || why.len > 0) {
        json_put_str(j, "Why", why);
    } else {
        (void)snprintf(text, sizeof text, "flapping: %u status changes in 10 minutes", flaps);
        json_put_cstr(j, "Why", text);
    }
}

void service_members(struct api_req *r,
                     struct json *j,
                     const struct health_snapshot *p,
                     const struct view *v,
                     uint32_t marks)
{
    char text[VIEW_MARKS_MAX];
    const uint32_t flaps = service_flaps(r, p, v, request_time_ms(r));
    json_put_str(j, "Service", v->s->name);
    json_put_cstr(
        j, "State",
        reg_state_name(flaps > 0 && v->state == REG_IS_PASSING ? REG_IS_WARNING : v->state));
    json_put_u64(j, "Healthy", v->healthy);
    json_put_u64(j, "Total", v->total);
    json_put_str(j, "Marks", slice_of(text, view_marks(v, text, marks)));
    json_put_ms(j, "Since",
                p->rough && v->state == REG_IS_PASSING ? since_exactly(r, v) : service_since(r, v));
    put_why(j, v, flaps);
    json_put_u64(j, "Flaps", flaps);
    put_cause(j, service_cause(r, p, v));
    const struct service_contact contact = service_contact_of(r, v);
    json_put_str(j, "Owner", contact.owner);
    json_put_str(j, "Notes", contact.notes);
    put_readers(r, j, v);
    json_put_u64(j, "Routes", service_routes(r, v));
}
