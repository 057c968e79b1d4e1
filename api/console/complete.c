/* GET /v1/x/complete: names that begin with what was typed, for who writes rules and questions. */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "base/text/json.h"
#include "registry/acl/visibility.h"

enum { NAMES = 8, NAMES_MAX = 100 };

enum complete_kind { COMPLETE_KEYS, COMPLETE_SERVICES, COMPLETE_NODES };

struct complete {
    enum complete_kind kind;
    struct slice typed;
    uint64_t limit;
};

static const char *complete_parse(struct api_req *r, struct complete *c)
{
    static const char *const kinds[] = {"key", "service", "node"};
    struct slice s = {NULL, 0};
    *c = (struct complete){.limit = NAMES};
    (void)api_param(r, "q", &c->typed); /* else all names begin so */
    (void)api_param(r, "resource", &s);
    while (c->kind < COMPLETE_NODES && !slice_is(s, kinds[c->kind])) {
        c->kind++;
    }
    if (!slice_is(s, kinds[c->kind])) {
        return "Missing or invalid ?resource: must be key, service or node";
    }
    if (api_param(r, "limit", &s) && s.len > 0 && !handler_uint(s, &c->limit)) {
        return "Invalid value for ?limit: must be a number";
    }
    c->limit = c->limit < NAMES_MAX ? c->limit : NAMES_MAX;
    return NULL;
}

void complete_find(struct api_req *r, struct api_resource *res)
{
    static const enum reg_watch_kind kinds[] = {REG_W_KVS, REG_W_SERVICES, REG_W_NODES};
    struct complete c;
    const char *fault = complete_parse(r, &c);
    if (fault != NULL) {
        res->status = 400;
        res->error = fault;
    } else {
        handler_depend(r, res, kinds[c.kind], slice_of(NULL, 0));
    }
}

static bool complete_fits(const struct complete *c, struct slice name)
{
    return name.len >= c->typed.len && slice_ieq(slice_of(name.p, c->typed.len), c->typed);
}

/* The part of @key up to the first "/" behind what was typed; the key itself without one. */
static struct slice complete_key(const struct complete *c, struct slice key)
{
    const char *slash =
        key.len == c->typed.len ? NULL : memchr(key.p + c->typed.len, '/', key.len - c->typed.len);
    return slice_of(key.p, slash == NULL ? key.len : (size_t)(slash + 1 - key.p));
}

/* Keys up to the next "/": what is below one that was named is passed over. */
static void complete_keys(struct api_req *r, const struct complete *c, struct json *j)
{
    struct buf *after = api_buf(r);
    struct reg_kv e;
    bool more = true;
    for (uint64_t n = 0; more && n < c->limit && buf_ok(after);) {
        struct reg_iter it;
        reg_kvs(r->reader, &it, c->typed, buf_slice(after));
        more = reg_kvs_next(&it, &e);
        const bool listed = more && handler_lists_key(r, e.key);
        buf_reset(after);
        if (listed) {
            const struct slice name = complete_key(c, e.key);
            json_str(j, name);
            n++;
            buf_add_slice(after, name);
            if (name.len < e.key.len) { /* no key has a byte above this one, if it is text */
                buf_add_char(after, '\xff');
            }
        } else if (more) {
            buf_add_slice(after, e.key);
        }
        reg_iter_end(&it);
    }
}

static void complete_services(struct api_req *r, const struct complete *c, struct json *j)
{
    struct reg_iter it;
    struct reg_service s;
    struct slice last = {NULL, 0};
    uint64_t n = 0;
    reg_all_instances(r->reader, &it);
    while (n < c->limit && reg_instances_next_on_any_node(&it, &s)) {
        if (!slice_ieq(s.name, last) && complete_fits(c, s.name)) {
            json_str(j, s.name);
            n++;
        }
        last = s.name;
    }
    reg_iter_end(&it);
}

static void complete_nodes(struct api_req *r, const struct complete *c, struct json *j)
{
    struct reg_iter it;
    struct reg_node node;
    uint64_t n = 0;
    reg_nodes(r->reader, &it);
    while (n < c->limit && reg_nodes_next(&it, &node)) {
        if (complete_fits(c, node.name)) {
            json_str(j, node.name);
            n++;
        }
    }
    reg_iter_end(&it);
}

void complete_render(struct api_req *r, struct buf *out)
{
    struct complete c;
    struct json j = json_to(out);
    (void)complete_parse(r, &c); /* find has refused what is wrong */
    json_arr(&j);
    switch (c.kind) {
        case COMPLETE_KEYS:
            complete_keys(r, &c, &j);
            break;
        case COMPLETE_SERVICES:
            complete_services(r, &c, &j);
            break;
        case COMPLETE_NODES:
            complete_nodes(r, &c, &j);
            break;
    }
    json_arr_end(&j);
}
