#include "api/history/feed.h"
#include "api/json/render.h"
#include "registry/acl/visibility.h"

/* ---- lines ---- */

static void close_line(struct feed_target *t)
{
    if (t->open) {
        buf_add_str(t->out, t->query.events ? "}\n\n" : "}\n");
        t->open = false;
    }
}

void feed_add(struct feed_target *t, struct slice object)
{
    close_line(t);
    buf_add_str(t->out, t->query.events ? "data: " : "");
    if (t->add != NULL) {
        t->add(t, object);
    } else {
        buf_add_slice(t->out, object);
    }
    t->open = true;
}

void feed_end(struct feed_target *t, uint64_t index)
{
    if (t->open) {
        buf_add_str(t->out, ",\"Index\":");
    } else {
        buf_add_str(t->out, t->query.events ? "data: {\"Index\":" : "{\"Index\":");
    }
    buf_add_u64(t->out, index);
    buf_add_str(t->out, "}\n");
    if (t->query.events) { /* the browser sends it when it comes again */
        buf_add_str(t->out, "id: ");
        buf_add_u64(t->out, index);
        buf_add_str(t->out, "\n\n");
    }
    t->open = false;
    if (t->mark != NULL) {
        t->mark(t, index);
    }
}

void feed_end_if_open(struct feed_target *t, uint64_t index)
{
    if (t->open) {
        feed_end(t, index);
    }
}

/* ---- what is told ---- */

static struct json line_begin(struct buf *b, const char *kind)
{
    struct json j = json_to(b);
    json_obj(&j);
    json_put_cstr(&j, "Kind", kind);
    return j;
}

static void put_condition(struct json *j, const struct reg_condition *c)
{
    json_put_cstr(j, "State", reg_state_name(c->state));
    if (c->why.len > 0) {
        json_put_str(j, "Why", c->why);
    }
}

static void put_instance_id(struct json *j, const struct reg_service *s)
{
    json_put_str(j, "Service", s->name);
    json_put_str(j, "ID", s->id);
    json_put_str(j, "Node", s->node);
}

void feed_put_instance(struct buf *b,
                       struct reg_reader *rd,
                       const struct reg_service *s,
                       const struct reg_condition *c)
{
    struct json j = line_begin(b, "instance");
    struct reg_node n;
    const bool own = s->address.len > 0;
    put_instance_id(&j, s);
    json_put_str(&j, "Address", !own && reg_node_find(rd, s->node, &n) ? n.address : s->address);
    json_put_i64(&j, "Port", s->port);
    json_key(&j, "Tags");
    render_strings(&j, s->tags);
    json_key(&j, "Meta");
    render_map(&j, s->meta);
    json_key(&j, "Weights");
    json_obj(&j);
    json_put_i64(&j, "Passing", s->weight_passing);
    json_put_i64(&j, "Warning", s->weight_warning);
    json_obj_end(&j);
    put_condition(&j, c);
}

void feed_put_instance_gone(struct buf *b, const struct reg_service *s)
{
    struct json j = line_begin(b, "instance");
    put_instance_id(&j, s);
    json_put_bool(&j, "Gone", true);
}

void feed_put_node(struct buf *b, struct reg_reader *rd, const struct reg_node *n)
{
    struct json j = line_begin(b, "node");
    struct reg_condition c;
    json_put_str(&j, "Node", n->name);
    json_put_str(&j, "Address", n->address);
    json_key(&j, "Meta");
    render_map(&j, n->meta);
    reg_node_condition(rd, n->name, &c);
    put_condition(&j, &c);
}

void feed_put_node_gone(struct buf *b, struct slice name)
{
    struct json j = line_begin(b, "node");
    json_put_str(&j, "Node", name);
    json_put_bool(&j, "Gone", true);
}

void feed_put_key(struct buf *b, const struct reg_kv *e)
{
    struct json j = line_begin(b, "key");
    json_put_str(&j, "Key", e->key);
    json_key(&j, "Value");
    json_base64(&j, e->value);
    json_put_u64(&j, "Flags", e->flags);
    if (e->session.len > 0) {
        json_put_str(&j, "Session", e->session);
    }
}

void feed_put_key_gone(struct buf *b, struct slice key)
{
    struct json j = line_begin(b, "key");
    json_put_str(&j, "Key", key);
    json_put_bool(&j, "Gone", true);
}

/* ---- who gets it ---- */

bool feed_wants_instance(const struct feed_target *t, const struct reg_service *s)
{
    const bool asked =
        t->query.catalog || (t->query.service.len > 0 && slice_ieq(t->query.service, s->name));
    return asked && reg_instance_is_visible(t->acl, s->name, s->node);
}

bool feed_wants_node(const struct feed_target *t, struct slice name)
{
    return t->query.catalog && acl_may(t->acl, ACL_NODE, name, ACL_READ);
}

bool feed_wants_key(const struct feed_target *t, struct slice key)
{
    return t->query.keys && slice_starts(key, t->query.prefix) &&
           key_listing_includes(&t->listing, key);
}

/* ---- everything ---- */

static void tell_object(struct feed_target *t, struct buf *object)
{
    feed_add(t, buf_slice(object));
    t->out->failed = t->out->failed || !buf_ok(object);
    buf_reset(object);
}

static void tell_nodes(struct feed_target *t, struct reg_reader *rd, struct buf *object)
{
    struct reg_iter it;
    struct reg_node n;
    reg_nodes(rd, &it);
    while (reg_nodes_next(&it, &n)) {
        feed_put_node(object, rd, &n);
        tell_object(t, object);
    }
    reg_iter_end(&it);
}

static void tell_instances(struct feed_target *t, struct reg_reader *rd, struct buf *object)
{
    struct reg_iter it;
    struct reg_service s;
    if (t->query.catalog) {
        reg_all_instances(rd, &it);
    } else {
        reg_instances(rd, &it, t->query.service);
    }
    while (reg_instances_next(&it, &s)) {
        struct reg_condition c;
        reg_condition(rd, &s, &c);
        feed_put_instance(object, rd, &s, &c);
        tell_object(t, object);
    }
    reg_iter_end(&it);
}

static void tell_keys(struct feed_target *t, struct reg_reader *rd, struct buf *object)
{
    struct reg_iter it;
    struct reg_kv e;
    reg_kvs(rd, &it, t->query.prefix, slice_of(NULL, 0));
    while (reg_kvs_next(&it, &e)) {
        if (feed_wants_key(t, e.key)) {
            feed_put_key(object, &e);
            tell_object(t, object);
        }
    }
    reg_iter_end(&it);
}

void feed_tell_all(struct feed_target *t, struct reg_reader *rd)
{
    struct buf object = BUF_INIT;
    feed_add(t, SLICE_LIT("{\"Reset\":true"));
    if (t->query.catalog) {
        tell_nodes(t, rd, &object);
    }
    if (t->query.catalog || t->query.service.len > 0) {
        tell_instances(t, rd, &object);
    }
    if (t->query.keys) {
        tell_keys(t, rd, &object);
    }
    close_line(t);
    buf_fini(&object);
}
