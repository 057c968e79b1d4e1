/* x/list/sessions: one row for each held lock. ?all adds the sessions without a lock, and ?node
 * limits the list to one node. */

#include "api/console/listing.h"
#include "api/endpoints/common.h"
#include "api/endpoints/key_listing.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/text/json_emit.h"
#include "registry/query/held.h"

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
    const struct slice node = api_value(r, "node");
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

static void sessions_each(struct api_req *r, struct listing *l)
{
    struct hash_map holders = {0}; /* the set of the listed sessions */
    struct reg_iter it;
    struct reg_kv e;
    struct reg_session s;
    const struct key_listing listing = key_listing_of(r->server, r->acl, slice_of(NULL, 0));
    reg_held(r->reader, &it);
    while (reg_held_next(&it, &e)) {
        if (key_listing_includes(&listing, e.key) && reg_session_find(r->reader, e.session, &s)) {
            add_session_row(r, l, e.key, &s);
            (void)hash_map_put(&holders, hash64(HASH64_INIT, s.id), 0);
        }
    }
    reg_iter_end(&it);
    reg_sessions(r->reader, &it);
    while (api_flag(r, "all") && reg_sessions_next(&it, &s)) {
        if (hash_map_find(&holders, hash64(HASH64_INIT, s.id)) == NULL) {
            add_session_row(r, l, slice_of(NULL, 0), &s);
        }
    }
    reg_iter_end(&it);
    if (holders.failed) {
        listing_fail(l);
    }
    hash_map_fini(&holders);
}

static void put_checks(struct json *j, const struct reg_session *s)
{
    struct slice id;
    struct slice namespace;
    json_arr_member(j, "Checks");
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
    json_emit(j, "{Key:?,ID:?,Name:?,Node:?", J(row->key), J(s->id), J(s->name), J(s->node));
    json_emit(j, "TTL:?,Behavior:?,LockDelay:?", J(s->ttl),
              J(s->behavior == REG_SESSION_DELETE ? "delete" : "release"),
              J_DURATION(s->lock_delay_ns));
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
