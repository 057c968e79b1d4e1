/* What was counted (registry/lookups/demand.h), as the caller may see it. */
#include "api/console/consumers.h"

#include "registry/history/history.h"
#include "registry/routes/route.h"

/* Is this name of a client for the caller? Else its address is. */
static bool readers_tells_name(const struct api_req *r, const struct demand_row *row)
{
    const struct slice name = slice_str(row->name);
    switch ((enum demand_asker)row->by) {
        case DEMAND_BY_SERVICE:
            return acl_may(r->acl, ACL_SERVICE, name, ACL_READ);
        case DEMAND_BY_TOKEN:
            return acl_may(r->acl, ACL_ACL, slice_of(NULL, 0), ACL_READ);
        case DEMAND_BY_NODE:
            return acl_may(r->acl, ACL_NODE, name, ACL_READ);
        case DEMAND_BY_ADDRESS:
            break;
    }
    return true;
}

static void readers_add(struct buf *b,
                        const struct demand_row *row,
                        struct slice name,
                        bool service)
{
    const struct consumer_row out = {.name = name,
                                     .is_service = service,
                                     .how = demand_way_names[row->way],
                                     .per_minute = row->per_minute,
                                     .last_ms = row->last_s * 1000};
    buf_add(b, &out, sizeof out);
}

static unsigned readers_taken(const struct buf *b, const struct consumer_row **out)
{
    *out = (const struct consumer_row *)(const void *)b->p;
    return buf_ok(b) ? (unsigned)(b->len / sizeof **out) : 0;
}

/* The clients that have read @subject. */
static void readers_gather(struct api_req *r,
                           const struct demand_view *v,
                           uint64_t subject,
                           struct buf *to)
{
    const struct demand_row *row;
    const size_t n = demand_find(v, subject, &row);
    for (size_t i = 0; i < n && i < CONSUMERS_SHOWN_MAX; i++) {
        const bool told = readers_tells_name(r, &row[i]);
        struct slice name = slice_str(row[i].name);
        if (!told) {
            struct buf *address = api_buf(r);
            demand_add_address(address, row[i].address);
            name = buf_slice(address);
        }
        readers_add(to, &row[i], name, told && row[i].by == DEMAND_BY_SERVICE);
    }
}

/* Has @service any route? Then gateways read it with all others. */
static bool readers_has_routes(struct api_req *r, struct slice service)
{
    struct reg_iter it;
    struct reg_route any;
    reg_routes(r->reader, &it, service);
    const bool found = reg_routes_next(&it, &any);
    reg_iter_end(&it);
    return found;
}

static unsigned readers_of_subject(struct api_req *r,
                                   enum demand_kind kind,
                                   struct slice name,
                                   const struct consumer_row **out)
{
    const enum acl_resource resource = kind == DEMAND_KEYS ? ACL_KEY : ACL_SERVICE;
    struct buf *rows = api_buf(r);
    struct demand_view *v =
        reg_read_is_historical(r->reader) ? NULL : demand_view(r->server->store);
    if (v != NULL && acl_may(r->acl, resource, name, ACL_READ)) {
        readers_gather(r, v, demand_subject(kind, name), rows);
        if (kind == DEMAND_SERVICE && readers_has_routes(r, name)) {
            readers_gather(r, v, demand_subject(DEMAND_ROUTES, name), rows);
        }
    }
    demand_view_unref(v);
    return readers_taken(rows, out);
}

unsigned consumers_of(struct api_req *r, struct slice service, const struct consumer_row **out)
{
    return readers_of_subject(r, DEMAND_SERVICE, service, out);
}

unsigned consumers_of_key(struct api_req *r, struct slice key, const struct consumer_row **out)
{
    return readers_of_subject(r, DEMAND_KEYS, key, out);
}

unsigned dependencies_of(struct api_req *r, struct slice reader, const struct consumer_row **out)
{
    struct buf *rows = api_buf(r);
    struct demand_view *v =
        reg_read_is_historical(r->reader) ? NULL : demand_view(r->server->store);
    const uint32_t *place;
    size_t n = 0;
    if (v != NULL && acl_may(r->acl, ACL_SERVICE, reader, ACL_READ)) {
        n = demand_find_asker(v, demand_subject(DEMAND_SERVICE, reader), &place);
    }
    for (size_t i = 0; i < n && i < CONSUMERS_SHOWN_MAX; i++) {
        const struct demand_row *row = &v->rows[place[i]];
        if (row->by == DEMAND_BY_SERVICE && row->service != NULL &&
            acl_may(r->acl, ACL_SERVICE, slice_str(row->service), ACL_READ)) {
            readers_add(rows, row, slice_str(row->service), true);
        }
    }
    demand_view_unref(v);
    return readers_taken(rows, out);
}
