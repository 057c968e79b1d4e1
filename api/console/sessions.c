/* x/list/sessions: one row for each held lock. ?all adds the sessions without a lock, and ?node
 * limits the list to one node. */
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

static void add_session_row(struct api_req *r,
                            struct listing *l,
                            struct slice key,
                            const struct reg_session *s)
{
    const struct slice node = listing_param(r, "node");
    const struct session_row row = {key, *s};
    const struct listing_cell cells[] = {{.text = key},
                                         {.text = s->name},
                                         {.text = s->node},
                                         {.text = s->id},
                                         {.number = s->ttl_ns}};
    if (node.len == 0 || slice_ieq(node, s->node)) {
        listing_add(l, cells, &row);
    }
}

static int compare_ids(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* Add the sessions whose IDs are not in @held. */
static void add_sessions_without_lock(struct api_req *r, struct listing *l, const struct buf *held)
{
    struct reg_iter it;
    struct reg_session s;
    const size_t n = held->len / sizeof(struct slice);
    if (n > 1) {
        qsort(held->p, n, sizeof(struct slice), compare_ids);
    }
    reg_sessions(r->reader, &it);
    while (reg_sessions_next(&it, &s)) {
        if (n == 0 || bsearch(&s.id, held->p, n, sizeof(struct slice), compare_ids) == NULL) {
            add_session_row(r, l, slice_of(NULL, 0), &s);
        }
    }
    reg_iter_end(&it);
}

static void sessions_each(struct api_req *r, struct listing *l)
{
    struct buf *held = api_buf(r); /* struct slice: session IDs */
    struct reg_iter it;
    struct reg_kv e;
    struct reg_session s;
    const struct key_listing listing = key_listing_of(r->server, r->acl, slice_of(NULL, 0));
    reg_held(r->reader, &it);
    while (reg_held_next(&it, &e)) {
        if (key_listing_includes(&listing, e.key) && reg_session_find(r->reader, e.session, &s)) {
            add_session_row(r, l, e.key, &s);
            buf_add(held, &s.id, sizeof s.id);
        }
    }
    reg_iter_end(&it);
    if (api_flag(r, "all")) {
        add_sessions_without_lock(r, l, held);
    }
}

static void put_checks(struct json *j, const struct reg_session *s)
{
    struct slice id;
    struct slice namespace;
    json_key(j, "Checks");
    json_arr(j);
    for (struct rd it = reg_list_iter(s->node_checks); reg_list_next(&it, &id);) {
        json_str(j, id);
    }
    for (struct rd it = reg_list_iter(s->service_checks);
         reg_list_next(&it, &id) && reg_list_next(&it, &namespace);) {
        json_str(j, id);
    }
    json_arr_end(j);
}

static void sessions_write(struct api_req *r, const void *data, struct json *j)
{
    const struct session_row *row = data;
    const struct reg_session *s = &row->session;
    (void)r;
    json_obj(j);
    json_put_str(j, "Key", row->key);
    json_put_str(j, "ID", s->id);
    json_put_str(j, "Name", s->name);
    json_put_str(j, "Node", s->node);
    json_put_str(j, "TTL", s->ttl);
    json_put_cstr(j, "Behavior", s->behavior == REG_SESSION_DELETE ? "delete" : "release");
    json_put_duration(j, "LockDelay", s->lock_delay_ns);
    put_checks(j, s);
    json_obj_end(j);
}

const struct listing_kind listing_sessions = {
    .name = "sessions",
    .columns = {{"Key", false}, {"Name", false}, {"Node", false}, {"ID", false}, {"TTL", true}},
    .sort = "Key",
    .resources = API_OF(ACL_SESSION) | API_OF(ACL_KEY),
    .row_size = sizeof(struct session_row),
    .find = sessions_find,
    .each = sessions_each,
    .write = sessions_write,
};
