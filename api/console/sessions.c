/* x/list/sessions: who holds which lock. With ?all also the sessions that hold none. */
#include <stdlib.h>

#include "api/console/listings.h"
#include "api/endpoints/common.h"
#include "api/endpoints/key_listing.h"
#include "registry/kv/held.h"

struct session_row {
    struct slice key;
    struct reg_session session;
};

static void sessions_find(struct api_req *r, struct api_resource *res)
{
    const struct slice none = {NULL, 0};
    handler_resource(r, res, REG_W_SESSIONS, none);
    handler_depend(r, res, REG_W_KVS, none);
}

static void sessions_add(struct listing *l, struct slice key, const struct reg_session *s)
{
    const struct session_row row = {key, *s};
    const struct listing_cell cells[] = {{.text = key},
                                         {.text = s->name},
                                         {.text = s->node},
                                         {.text = s->id},
                                         {.number = s->ttl_ns}};
    listing_add(l, cells, &row);
}

static int sessions_by_id(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* The ids in @held have had their rows. */
static void add_others(struct api_req *r, struct listing *l, const struct buf *held)
{
    struct reg_iter it;
    struct reg_session s;
    const size_t n = held->len / sizeof(struct slice);
    if (n > 1) {
        qsort(held->p, n, sizeof(struct slice), sessions_by_id);
    }
    reg_sessions(r->reader, &it);
    while (reg_sessions_next(&it, &s)) {
        if (n == 0 || bsearch(&s.id, held->p, n, sizeof(struct slice), sessions_by_id) == NULL) {
            sessions_add(l, slice_of(NULL, 0), &s);
        }
    }
    reg_iter_end(&it);
}

static void sessions_each(struct api_req *r, struct listing *l)
{
    struct buf *held = api_buf(r); /* struct slice: ids */
    struct reg_iter it;
    struct reg_kv e;
    struct reg_session s;
    const struct key_listing listing = key_listing_of(r->server, r->acl, slice_of(NULL, 0));
    reg_held(r->reader, &it);
    while (reg_held_next(&it, &e)) {
        if (key_listing_includes(&listing, e.key) && reg_session_find(r->reader, e.session, &s)) {
            sessions_add(l, e.key, &s);
            buf_add(held, &s.id, sizeof s.id);
        }
    }
    reg_iter_end(&it);
    if (api_flag(r, "all")) {
        add_others(r, l, held);
    }
}

static void sessions_write(struct api_req *r, const void *at, struct json *j)
{
    const struct session_row *row = at;
    const struct reg_session *s = &row->session;
    (void)r;
    json_obj(j);
    json_put_str(j, "Key", row->key);
    json_put_str(j, "ID", s->id);
    json_put_str(j, "Name", s->name);
    json_put_str(j, "Node", s->node);
    json_put_str(j, "TTL", s->ttl);
    json_put_cstr(j, "Behavior", s->behavior == REG_SESSION_DELETE ? "delete" : "release");
    json_obj_end(j);
}

const struct listing_kind listing_sessions = {
    .name = "sessions",
    .columns = {{"Key", false}, {"Name", false}, {"Node", false}, {"ID", false}, {"TTL", true}},
    .sort = "Key",
    .row_size = sizeof(struct session_row),
    .find = sessions_find,
    .each = sessions_each,
    .write = sessions_write,
};
